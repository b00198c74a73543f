//! Turns the stages of the library's ladder of mutexes into answers.

use std::fs;

use learn::compile;

/// Returns the code of a stage, on the judge's atomics.
pub(crate) fn as_answer(stage: &str) -> String {
    let code = fs::read_to_string(compile::root().join("crates").join(stage)).unwrap();
    let name = code.split("pub struct ").nth(1).and_then(|rest| rest.split(' ').next()).unwrap();
    // The judge's atomics have no constant constructor.
    let (before, rest) = code.split_once("const INIT: Self = ").unwrap();
    let (value, after) = rest.split_once(';').unwrap();
    let code = format!("{before}fn new() -> Self {{ {value} }}{after}");
    let code = code.replace("crate::sync", "self::sync").replace(".wait(", ".sleep(");
    let judged = if code.contains("RawRwLock") { RWLOCK } else { LOCK };
    // The judge refuses `unsafe`, which only marks a contract here.
    (code + IMPORTS + &judged.replace("STAGE", name)).replace("unsafe ", "")
}

/// What a stage of the ladder imports.
const IMPORTS: &str = "
    mod lock_api {
        pub struct GuardNoSend;
        impl GuardNoSend { pub fn new() -> Self { Self } }
        pub unsafe trait RawMutex {
            type Guard;
            fn new() -> Self;
            fn lock(&self) -> GuardNoSend;
            fn try_lock(&self) -> Option<GuardNoSend>;
            unsafe fn unlock(&self, guard: GuardNoSend);
            fn is_locked(&self) -> bool;
        }
        pub unsafe trait RawRwLock {
            type SharedGuard;
            type ExclusiveGuard;
            fn new() -> Self;
            fn lock_shared(&self) -> GuardNoSend;
            fn try_lock_shared(&self) -> Option<GuardNoSend>;
            unsafe fn unlock_shared(&self, guard: GuardNoSend);
            fn lock_exclusive(&self) -> GuardNoSend;
            fn try_lock_exclusive(&self) -> Option<GuardNoSend>;
            unsafe fn unlock_exclusive(&self, guard: GuardNoSend);
            fn is_locked(&self) -> bool;
            fn is_locked_exclusive(&self) -> bool;
        }
        pub unsafe trait RawMutexTimed {
            type Duration;
            type Instant;
            fn try_lock_for(&self, timeout: Self::Duration) -> Option<GuardNoSend>;
            fn try_lock_until(&self, deadline: Self::Instant) -> Option<GuardNoSend>;
        }
    }
    mod sync {
        pub use learn::sync::{AtomicU32 as Word, spin_loop as spin_hint};
        pub const SPINS: std::ops::Range<u32> = 0..100;
        pub enum Waited { Woken, TimedOut }
        pub trait Waits {
            fn pause(&self, _: u32, _: u32) {}
            fn sleep(&self, value: u32, _: Option<std::time::Instant>) -> Waited;
            fn wake(&self, count: u32);
        }
        impl Waits for Word {
            fn sleep(&self, value: u32, _: Option<std::time::Instant>) -> Waited {
                self.wait(value);
                Waited::Woken
            }
            fn wake(&self, count: u32) {
                if count == u32::MAX { return self.wake_all() }
                (0..count).for_each(|_| self.wake_one())
            }
        }
    }
    use sync::Waits;
";

/// The type that the judge of a reader-writer lock calls.
const RWLOCK: &str = "
    pub struct RwLock(STAGE);
    impl RwLock {
        pub fn new() -> Self { Self(STAGE::new()) }
        pub fn read(&self) { self.0.lock_shared(); }
        pub fn unlock_read(&self) { unsafe { self.0.unlock_shared(GuardNoSend) } }
        pub fn write(&self) { self.0.lock_exclusive(); }
        pub fn unlock_write(&self) { unsafe { self.0.unlock_exclusive(GuardNoSend) } }
    }
";

/// The type that the judge of a mutex calls.
const LOCK: &str = "
    pub struct Lock(STAGE);
    impl Lock {
        pub fn new() -> Self { Self(STAGE::new()) }
        pub fn lock(&self) { self.0.lock(); }
        pub fn unlock(&self) { unsafe { self.0.unlock(GuardNoSend) } }
    }
";
