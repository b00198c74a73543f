//! Counts the instructions of semaphores without contention. Each semaphore has two permits, and
//! one permit always stays free. So the counts do not include what a semaphore may do when its last
//! permit is taken.

use std::hint::black_box;
use std::time::Duration;

use lockset_api::{Deadline, Optional};
use lockset_semaphore::{Barging, Bounded, Fifo, Policy, SemaphoreWith, Turns};

use crate::path::{Group, Path, pair, ready, repeat};

const TOKIO: &str = "tokio";
const OPEN: &str = "never closed";
const FREE: &str = "two permits are free";
const PERMITS: usize = 2;

pub(crate) const GROUPS: &[Group] = &[
    Group {
        what: "Semaphore: try_acquire and release",
        paths: &[
            Path::new("Semaphore (Turns)", by_try::<Turns>),
            Path::new("Fifo", by_try::<Fifo>),
            Path::new("Barging", by_try::<Barging>),
            Path::new("Bounded", by_try::<Bounded>),
            Path::new(TOKIO, pair!(tokios(), |semaphore| semaphore.try_acquire().expect(FREE))),
            Path::new(
                "async-lock",
                pair!(async_locks(), |semaphore| semaphore.try_acquire().expect(FREE)),
            ),
            Path::new("saa", |times| {
                repeat(times, &saas(), |semaphore| {
                    assert!(semaphore.try_acquire(), "{FREE}");
                    black_box(());
                    semaphore.release();
                })
            }),
        ],
    },
    Group {
        what: "Semaphore: acquire().await and release",
        paths: &[
            Path::new("Semaphore (Turns)", by_await::<Turns>),
            Path::new("Fifo", by_await::<Fifo>),
            Path::new("Barging", by_await::<Barging>),
            Path::new("Bounded", by_await::<Bounded>),
            Path::new(TOKIO, pair!(tokios(), |semaphore| ready(semaphore.acquire()).expect(OPEN))),
            Path::new("async-lock", pair!(async_locks(), |semaphore| ready(semaphore.acquire()))),
            Path::new("saa", |times| {
                repeat(times, &saas(), |semaphore| {
                    ready(semaphore.acquire_async());
                    black_box(());
                    semaphore.release();
                })
            }),
        ],
    },
    Group {
        what: "Semaphore: blocking acquire and release",
        paths: &[
            Path::new("Semaphore (Turns)", by_blocking::<Turns>),
            Path::new("Fifo", by_blocking::<Fifo>),
            Path::new("Barging", by_blocking::<Barging>),
            Path::new("Bounded", by_blocking::<Bounded>),
            Path::new("async-lock", pair!(async_locks(), |semaphore| semaphore.acquire_blocking())),
            Path::new("saa", |times| {
                repeat(times, &saas(), |semaphore| {
                    semaphore.acquire_sync();
                    black_box(());
                    semaphore.release();
                })
            }),
        ],
    },
    Group {
        what: "Semaphore: acquire_until a second from now, and release",
        paths: &[Path::new("Semaphore (Turns)", |times| {
            repeat(times, &SemaphoreWith::<Turns>::new(PERMITS), |semaphore| {
                let deadline = Deadline::after(Duration::from_secs(1));
                let _permit =
                    semaphore.acquire_until(1, deadline).optional().expect(OPEN).expect(FREE);
                black_box(());
            });
        })],
    },
];

fn by_try<P: Policy>(times: u32) {
    repeat(times, &SemaphoreWith::<P>::new(PERMITS), |semaphore| {
        let _permit = semaphore.try_acquire(1).optional().expect(OPEN).expect(FREE);
        black_box(());
    });
}

fn by_await<P: Policy>(times: u32) {
    repeat(times, &SemaphoreWith::<P>::new(PERMITS), |semaphore| {
        let _permit = ready(semaphore.acquire_async(1)).expect(OPEN);
        black_box(());
    });
}

fn by_blocking<P: Policy>(times: u32) {
    repeat(times, &SemaphoreWith::<P>::new(PERMITS), |semaphore| {
        let _permit = semaphore.acquire(1).expect(OPEN);
        black_box(());
    });
}

fn tokios() -> tokio::sync::Semaphore {
    tokio::sync::Semaphore::new(PERMITS)
}

fn async_locks() -> async_lock::Semaphore {
    async_lock::Semaphore::new(PERMITS)
}

fn saas() -> saa::Semaphore {
    saa::Semaphore::with_permits(PERMITS)
}
