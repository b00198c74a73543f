//! The items of `recording.rs`, for a build that records nothing. They compile to no code.

use core::task::Waker;

pub(crate) enum Kind {
    Semaphore,
    AsyncMutex,
    AsyncRwLock,
    Keyed,
}

pub(crate) enum Mode {
    Exclusive,
    Shared,
    Upgradable,
    Upgrade,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Caller;

impl Caller {
    #[inline]
    pub(crate) fn here(_: Kind, _: Mode) -> Self {
        Self
    }

    pub(crate) fn passing<S>(self, _: &S, _: &S) -> Self {
        self
    }

    pub(crate) fn record_hold<S>(self, _: &S, _: usize, _: Option<&Waker>) -> Record {
        Record {}
    }

    pub(crate) fn record_wait<S>(self, _: &S, _: usize, _: Option<&Waker>) -> Record {
        Record {}
    }
}

pub(crate) struct FirstWait;

impl FirstWait {
    pub(crate) const fn new() -> Self {
        Self
    }
}

#[derive(Debug, Default)]
pub(crate) struct Record {}

impl Record {
    pub(crate) fn grant(&mut self) {}

    pub(crate) fn give_up(&mut self) {}

    #[inline]
    pub(crate) fn set_mode(&mut self, _: Mode) {}

    #[inline]
    pub(crate) fn split(&mut self, _: usize, _: usize) -> Self {
        Self {}
    }

    #[inline]
    pub(crate) fn merge(&mut self, _: Self, _: usize) {}
}
