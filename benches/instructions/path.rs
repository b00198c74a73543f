//! Defines paths, whose instructions are counted. A path is one operation on a lock, together with
//! the loop that repeats the operation.

use std::hint::black_box;
use std::pin::pin;
use std::task::{Context, Poll, Waker};

/// The same operation on several locks.
pub(crate) struct Group {
    pub(crate) what: &'static str,
    pub(crate) paths: &'static [Path],
}

/// One operation on one lock.
pub(crate) struct Path {
    pub(crate) who: &'static str,
    pub(crate) run: fn(times: u32),
}

impl Path {
    pub(crate) const fn new(who: &'static str, run: fn(u32)) -> Self {
        Self { who, run }
    }
}

/// The path that does nothing. Its instructions are the cost of the loop, which is subtracted from
/// the cost of every other path.
pub(crate) const NOTHING: Group = Group {
    what: "nothing",
    paths: &[Path::new("nothing", |times| repeat(times, &(), |()| black_box(())))],
};

/// Runs `path` this many times, each time in a function that is not inlined. So the loop does not
/// affect how the path is compiled.
pub(crate) fn repeat<L>(times: u32, lock: &L, path: impl Fn(&L) + Copy) {
    for _ in 0..times {
        once(black_box(lock), path);
    }
}

/// Returns the function that a [`Path`] runs. The function repeatedly acquires a lock and drops the
/// guard.
macro_rules! pair {
    ($new:expr, |$lock:ident| $guard:expr) => {
        |times| {
            $crate::path::repeat(times, &$new, |$lock| {
                let _guard = $guard;
                std::hint::black_box(());
            })
        }
    };
}
pub(crate) use pair;

/// Like [`repeat`], for locks that need `&mut`.
pub(crate) fn repeat_mut<L>(times: u32, lock: &mut L, path: impl Fn(&mut L) + Copy) {
    for _ in 0..times {
        once_mut(black_box(&mut *lock), path);
    }
}

/// Polls the future once, without a runtime. A runtime would add its own instructions to the count.
#[inline]
pub(crate) fn ready<T>(future: impl Future<Output = T>) -> T {
    let Poll::Ready(done) = pin!(future).poll(&mut Context::from_waker(Waker::noop())) else {
        panic!("the lock is free");
    };
    done
}

#[inline(never)]
fn once<L>(lock: &L, path: impl Fn(&L)) {
    path(lock);
}

#[inline(never)]
fn once_mut<L>(lock: &mut L, path: impl Fn(&mut L)) {
    path(lock);
}
