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

    pub(crate) fn record_hold<L>(self, _: &L, _: Access) {}

    pub(crate) fn record_wait<L>(self, _: &L, _: Access, _: Option<Instant>) -> Wait {
        Wait
    }

    pub(crate) fn record_cancellable_wait<L>(self, _: &L) -> Wait {
        Wait
    }

    pub(crate) fn record_wait_to_resume<L>(self, _: &L) -> Wait {
        Wait
    }

    pub(crate) fn record_idle<L, T>(self, _: &L, sleep: impl FnOnce() -> T) -> T {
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

pub(crate) fn record_release<L>(_: &L, _: Access) {}

pub(crate) fn suspend_hold<L>(_: &L) -> Caller {
    Caller
}

pub(crate) fn record_change<L>(_: &L, _: Access, _: Access) {}

pub(crate) fn bar_readers() {}
