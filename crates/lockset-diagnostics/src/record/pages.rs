//! The pages of records, and the list of all pages.
//!
//! Invariants:
//! 1. Only a page's owner fills its free slots and entries, and only until it *retires* the page.
//! 2. A page is freed only when it is retired, and all its slots and entries are free.
//! 3. Any thread may add a page at the head of the list. Only the holder of [`List`] follows or
//!    changes the other links, and frees pages.
//!
//! # Notes about memory ordering
//!
//! Adding a page, retiring it and giving up [`List`] are Release, and their readers are Acquire. So
//! a reader sees a whole page, and a page is freed after its last use. The counters and `life` are
//! Relaxed, since they guard no data. So are `next` and `marked_at`, which the head or `List`
//! orders.

mod copy;

use core::alloc::{GlobalAlloc, Layout};
use core::iter;
use core::ptr::{self, NonNull};
use core::sync::atomic::Ordering::{AcqRel, Acquire, Relaxed, Release};
use core::sync::atomic::{AtomicBool, AtomicPtr, AtomicU8, AtomicU64, AtomicUsize};
use core::time::Duration;
use std::alloc::System;
use std::collections::BTreeSet;

pub(crate) use self::copy::{Scope, Seen, copy};
use super::entry::{Contents, Entry, GRANTED, HOLDS, Site, WAITS};
use super::mark::MarkedSite;
use super::slot::{Key, Slot};
use super::{ended, quota};
use crate::stacks::StackId;
use crate::{Thread, system};

/// How many guards a thread can record at a time, of those that cannot move. It is enough to lock all
/// shards of a usual table.
const SLOTS: usize = 64;
/// With this many, a page has about 6 KiB.
pub(super) const ENTRIES: usize = 64;

/// Aligned so that two threads' pages share no cache line. Zeros are a valid, empty page.
#[repr(C, align(128))]
pub(super) struct Page {
    pub(super) slots: [Slot; SLOTS],
    pub(super) entries: [Entry; ENTRIES],
    /// The owner's wait for a mutex, an `RwLock` or a `Condvar`.
    pub(super) wait: Entry,
    owner: Owner,
    life: AtomicU8,
    is_retired: AtomicBool,
    next: AtomicPtr<Page>,
    /// For each slot and each entry, when a snapshot has marked its hold.
    marked_at: [AtomicU64; SLOTS + ENTRIES],
}

// The values of `life`.
const RUNNING: u8 = 0;
const ENDED: u8 = 1;
/// The owner is a thread of the process from which this one was forked.
const IN_PARENT: u8 = 2;

static HEAD: AtomicPtr<Page> = AtomicPtr::new(ptr::null_mut());
static IS_LIST_TAKEN: AtomicBool = AtomicBool::new(false);
static PAGES: AtomicUsize = AtomicUsize::new(0);
static UNRECORDED: AtomicU64 = AtomicU64::new(0);

impl Page {
    /// Adds a page to the list. Returns `None` if there is no memory.
    pub(super) fn add(owner: Owner) -> Option<NonNull<Self>> {
        // SAFETY: a page is not empty.
        let memory = unsafe { System.alloc_zeroed(Layout::new::<Self>()) };
        let page = NonNull::new(memory)?.cast::<Self>();
        // A page that was built as a value would overflow a small stack.
        // SAFETY: zeros are an empty page of a running thread, and no other thread knows it yet.
        let next = unsafe {
            (*page.as_ptr()).owner = owner;
            &page.as_ref().next
        };
        PAGES.fetch_add(1, Relaxed);
        HEAD.update(Release, Relaxed, |head| {
            next.store(head, Relaxed);
            page.as_ptr()
        });
        Some(page)
    }

    /// Lets the page be freed once its entries are free.
    ///
    /// # Safety
    ///
    /// The caller owns the page. Afterwards, it touches only entries that are in use.
    pub(super) unsafe fn retire(page: NonNull<Self>) {
        // SAFETY: the page is not retired yet (invariant 2).
        unsafe { &page.as_ref().is_retired }.store(true, Release);
        quota::count_left_page();
        // Retired pages then make up at most a quarter of the list before the next sweep.
        pay_for_sweep(4);
    }

    pub(super) fn mark_ended(&self) {
        self.life.store(ENDED, Relaxed);
        if !self.is_empty() {
            quota::count_left_page();
            count_lines_if_due();
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.entries.iter().all(Entry::is_free) && self.slots.iter().all(|it| it.key() == Key::FREE)
    }

    /// Returns whether the owner has ended, or has replaced the page.
    fn is_left(&self) -> bool {
        self.is_retired.load(Acquire) || self.life.load(Relaxed) != RUNNING
    }

    /// Returns the site of the first hold.
    fn first_hold(&self) -> Option<Site> {
        self.records().find(|(contents, ..)| contents.has(HOLDS)).map(|(it, ..)| it.call.site)
    }

    /// Returns a copy of each slot and entry in use, with its mark and the time of that mark.
    fn records(&self) -> impl Iterator<Item = (Contents, &MarkedSite, &AtomicU64)> {
        let slots = self.slots.iter().map(|it| Some((Contents::bound(it.read()?), &it.site)));
        let entries = self.entries.iter().map(|it| Some((it.read()?, &it.site)));
        let records = slots.chain(entries).zip(&self.marked_at);
        records.filter_map(|(record, at)| record.map(|(contents, site)| (contents, site, at)))
    }
}

/// A [`Thread`] that needs no allocation.
#[derive(Clone, Copy)]
pub(super) struct Owner {
    pub(super) number: u64,
    name: [u8; LONGEST_NAME],
    length: usize,
}

const LONGEST_NAME: usize = 128;

impl Owner {
    pub(super) fn new(number: u64, name: &str) -> Self {
        let length = name.floor_char_boundary(LONGEST_NAME);
        let mut owner = Self { number, name: [0; LONGEST_NAME], length };
        owner.name[..length].copy_from_slice(&name.as_bytes()[..length]);
        owner
    }

    fn to_thread(self) -> Thread {
        let name = String::from_utf8_lossy(&self.name[..self.length]);
        Thread { number: self.number, name: (self.length > 0).then(|| name.into()) }
    }
}

/// Returns how many holds and waits have found no entry.
pub(crate) fn unrecorded() -> u64 {
    UNRECORDED.load(Relaxed)
}

#[cold]
pub(super) fn count_unrecorded() {
    UNRECORDED.fetch_add(1, Relaxed);
}

/// Sweeps the list if [`quota`] needs a new count. Returns `false` if that count is still missing.
pub(super) fn count_lines_if_due() -> bool {
    if !quota::needs_count() {
        return true;
    }
    let Some(mut list) = List::try_take() else { return false };
    list.sweep();
    true
}

/// Returns the stacks that records name, or `None` if another call walks the list.
pub(crate) fn stacks_in_use() -> Option<BTreeSet<StackId>> {
    let list = List::try_take()?;
    let entries = list.pages().flat_map(|page| &page.entries);
    let waits = entries.filter(|entry| entry.has(WAITS) || entry.has(GRANTED));
    let stacks = waits.chain(list.pages().map(|page| &page.wait)).map(Entry::stack);
    Some(stacks.chain(ended::contents().map(|wait| wait.stack)).collect())
}

/// Pays for looking at this many pages, and sweeps the list once all its pages are paid for. So
/// sweeping has a constant cost for each call, on average.
#[cold]
pub(super) fn pay_for_sweep(pages: usize) {
    static PAID: AtomicUsize = AtomicUsize::new(0);
    if PAID.fetch_add(pages, Relaxed).saturating_add(pages) >= PAGES.load(Relaxed)
        && let Some(mut list) = List::try_take()
    {
        PAID.store(0, Relaxed);
        list.sweep();
    }
}

/// Retires the pages of all threads but the one with the number `survivor`.
///
/// # Safety
///
/// The process has just been forked, and that thread is its only one.
#[cfg(unix)]
pub(crate) unsafe fn after_fork(survivor: Option<u64>) {
    // A thread of the parent may have held the list. Each of its changes is a single store.
    let list = List;
    for page in list.pages().filter(|page| Some(page.owner.number) != survivor) {
        page.life.store(IN_PARENT, Relaxed);
        page.is_retired.store(true, Release);
    }
}

/// The right to walk the list. Unlike a mutex of std, it can be taken over after a fork.
struct List;

impl List {
    fn try_take() -> Option<Self> {
        if IS_LIST_TAKEN.swap(true, Acquire) { None } else { Some(Self) }
    }

    fn take() -> Self {
        loop {
            match Self::try_take() {
                Some(list) => return list,
                None => system::pause(Duration::from_micros(50)),
            }
        }
    }

    fn pages(&self) -> impl Iterator<Item = &Page> {
        // SAFETY: no page of the list is freed while `self` is borrowed (invariant 3).
        let follow = |link: &AtomicPtr<Page>| unsafe { link.load(Acquire).as_ref() };
        iter::successors(follow(&HEAD), move |page| follow(&page.next))
    }

    /// Frees the pages that are retired and empty, and counts the left pages that remain.
    fn sweep(&mut self) {
        self.free_unused();
        let left = || self.pages().filter(|page| page.is_left());
        quota::count(left().count(), left().filter_map(Page::first_hold));
    }

    fn free_unused(&mut self) {
        let mut link = &HEAD;
        loop {
            let pointer = link.load(Acquire);
            // SAFETY: only this thread frees pages (invariant 3), after it has unlinked them.
            let Some(page) = (unsafe { pointer.as_ref() }) else { return };
            let next = page.next.load(Relaxed);
            if !(page.is_retired.load(Acquire) && page.is_empty()) {
                link = &page.next;
            } else if link.compare_exchange(pointer, next, AcqRel, Relaxed).is_ok() {
                PAGES.fetch_sub(1, Relaxed);
                // SAFETY: `add` allocated the page, and no thread uses it any more (invariant 1).
                unsafe { System.dealloc(pointer.cast(), Layout::new::<Page>()) };
            }
        }
    }
}

impl Drop for List {
    fn drop(&mut self) {
        IS_LIST_TAKEN.store(false, Release);
    }
}

#[cfg(test)]
mod tests {
    use std::panic::Location;
    use std::{mem, thread};

    use super::*;
    use crate::record::{self, Call, Record};
    use crate::{Kind, Mode};

    #[track_caller]
    fn call(lock: usize) -> Call {
        Call { lock, kind: Kind::Mutex, mode: Mode::Exclusive, site: Location::caller() }
    }

    fn lock_in_every_way(lock: usize) {
        let key = Key::new(&lock, Kind::Mutex, Mode::Exclusive);
        record::hold(key, Location::caller());
        assert!(record::site_of(key).is_some());
        record::release(key);
        record::hold_sendable(call(lock));
        assert!(record::release_sendable(lock).is_some());
        drop(record::Wait::idle(call(lock)));
    }

    #[test]
    fn memory_follows_the_living_threads_and_guards() {
        struct LocksLate;
        impl Drop for LocksLate {
            fn drop(&mut self) {
                lock_in_every_way(8);
            }
        }
        thread_local!(static LATE: LocksLate = const { LocksLate });
        let many = if cfg!(miri) { 1_000 } else { 100_000 };
        let assert_few = || assert!(PAGES.load(Relaxed) < 8, "{PAGES:?} pages");

        (1..many).for_each(|lock| lock_in_every_way(8 * lock));
        assert_few();

        for _ in 0..many / 200 {
            thread::spawn(|| LATE.with(|_| lock_in_every_way(8))).join().unwrap();
        }
        assert_few();

        let burst = move || (0..many).map(|_| Record::hold(call(8), 1, None)).collect::<Vec<_>>();
        let guards = thread::spawn(burst).join().unwrap();
        assert_eq!(copy(Scope::All).0.len(), many);
        drop(guards);
        assert_few();
        assert_eq!(unrecorded(), 0);

        if cfg!(miri) {
            return;
        }
        // Leaks: in a row, one for each page, and one for each thread.
        let assert_bounded = || assert!(PAGES.load(Relaxed) < 2_400, "{PAGES:?} pages");
        (0..3 * many).for_each(|_| mem::forget(Record::hold(call(8), 1, None)));
        assert_bounded();
        for _ in 0..1_000 {
            mem::forget(Record::hold(call(8), 1, None));
            drop([(); ENTRIES].map(|()| Record::wait(call(8), 1, None)));
        }
        assert_bounded();
        let leak = || {
            mem::forget(Record::hold(call(8), 1, None));
            record::hold(Key::new(&8_usize, Kind::Mutex, Mode::Exclusive), Location::caller());
        };
        (0..1_000).for_each(|_| thread::spawn(leak).join().unwrap());
        assert_bounded();
        assert!(Record::hold(call(8), 1, None).entry().is_some(), "a new line has room");
    }
}
