//! Tests `Keyed` with keys whose own code misbehaves.

use std::hash::{Hash, Hasher};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::{LazyLock, mpsc};
use std::thread;
use std::time::Duration;

use lockset_semaphore::Keyed;

static MEDDLED: LazyLock<Keyed<Meddles>> = LazyLock::new(Keyed::new);

/// A key whose code locks another key of the same `Keyed`, unless it is that other key.
struct Meddles(u8);

impl Meddles {
    fn meddle(&self) {
        if self.0 != 0 {
            drop(MEDDLED.lock(Self(0)));
        }
    }
}

impl Hash for Meddles {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.meddle();
        self.0.hash(state);
    }
}

impl PartialEq for Meddles {
    fn eq(&self, other: &Self) -> bool {
        self.meddle();
        self.0 == other.0
    }
}

impl Eq for Meddles {}

impl Clone for Meddles {
    fn clone(&self) -> Self {
        self.meddle();
        Self(self.0)
    }
}

impl Drop for Meddles {
    fn drop(&mut self) {
        self.meddle();
    }
}

#[test]
fn the_code_of_a_key_may_use_the_same_keyed() {
    let (done, is_done) = mpsc::channel();
    thread::spawn(move || {
        let held: Vec<_> = (1..100).map(|key| MEDDLED.lock(Meddles(key))).collect();
        let is_refused = MEDDLED.try_lock(Meddles(7)).is_none();
        drop(held);
        done.send(is_refused && MEDDLED.is_empty())
    });
    assert_eq!(is_done.recv_timeout(Duration::from_secs(60)), Ok(true));
}

/// All these keys have one hash. A comparison with 13 panics.
#[derive(Clone, Eq)]
struct Collides(u8);

impl Hash for Collides {
    fn hash<H: Hasher>(&self, _: &mut H) {}
}

impl PartialEq for Collides {
    fn eq(&self, other: &Self) -> bool {
        assert!(self.0 != 13, "unlucky");
        assert!(other.0 != 13, "unlucky");
        self.0 == other.0
    }
}

#[test]
fn keys_with_one_hash_are_different_locks() {
    let locks = Keyed::new();
    let [first, second, third] = [1, 2, 3].map(|key| locks.lock(Collides(key)));
    drop(second);
    let is_free = [1, 2, 3].map(|key| locks.try_lock(Collides(key)).is_some());
    assert_eq!(is_free, [false, true, false]);
    catch_unwind(AssertUnwindSafe(|| locks.try_lock(Collides(13)).is_some())).unwrap_err();
    drop((first, third));
    assert!(locks.is_empty(), "the panic left a key behind");
}

/// All these keys are equal. A clone of `Original` panics when it is dropped.
#[derive(Eq)]
enum Fragile {
    Sturdy,
    Original,
    Copy,
}

impl Hash for Fragile {
    fn hash<H: Hasher>(&self, _: &mut H) {}
}

impl PartialEq for Fragile {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl Clone for Fragile {
    fn clone(&self) -> Self {
        if matches!(self, Self::Sturdy) { Self::Sturdy } else { Self::Copy }
    }
}

impl Drop for Fragile {
    fn drop(&mut self) {
        assert!(!matches!(self, Self::Copy), "broken");
    }
}

#[test]
fn a_key_whose_drop_panics_leaves_nothing_behind() {
    let locks = Keyed::new();
    let held = locks.lock(Fragile::Sturdy);
    catch_unwind(AssertUnwindSafe(|| locks.try_lock(Fragile::Original).is_some())).unwrap_err();
    drop(held);
    assert!(locks.is_empty());
}
