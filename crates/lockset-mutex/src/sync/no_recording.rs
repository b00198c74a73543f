//! The items of `recording.rs`, for a build that records nothing. They compile to no code.

use std::time::Instant;

#[derive(Clone, Copy, Debug)]
pub(crate) enum Access {
    Exclusive,
    Shared,
    Upgradable,
    Upgrade,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Caller;

impl Caller {
    #[inline]
    pub(crate) fn here() -> Self {
        Self
    }

    pub(crate) fn holds<L>(self, _: &L, _: Access) {}

    pub(crate) fn waits<L>(self, _: &L, _: Access, _: Option<Instant>) -> Wait {
        Wait
    }

    pub(crate) fn waits_unless_cancelled<L>(self, _: &L) -> Wait {
        Wait
    }

    pub(crate) fn idles<L, T>(self, _: &L, sleep: impl FnOnce() -> T) -> T {
        sleep()
    }
}

pub(crate) struct Wait;

pub(crate) struct Blocked;

impl Blocked {
    pub(crate) fn begin() -> Self {
        Self
    }
}

pub(crate) fn releases<L>(_: &L, _: Access) {}

pub(crate) fn suspends<L>(_: &L) -> Caller {
    Caller
}

pub(crate) fn changes<L>(_: &L, _: Access, _: Access) {}

pub(crate) fn bar_readers() {}
