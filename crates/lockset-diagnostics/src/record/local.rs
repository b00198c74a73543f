//! A thread's own pages, and the records that never leave the thread.
//!
//! A thread retires its pages when its thread-locals are destroyed. A later destructor may still
//! lock. The thread then has a page only for as long as it uses one.

use core::cell::Cell;
use core::iter;
use core::marker::PhantomData;
use core::ptr::NonNull;
use core::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::{panic, thread};

use super::entry::{
    BARS_READERS, BLOCKED, BOUND, Call, ENDLESS, Entry, Flags, HOLDS, IDLE, Site, WAITS,
};
use super::pages::{self, ENTRIES, Owner, Page};
use crate::Mode;

/// Records that this thread holds a lock, by a guard that cannot leave the thread.
#[inline]
pub fn hold(call: Call) {
    let Some(page) = own_page().or_else(add_own_page) else { return pages::count_unrecorded() };
    let used = USED.get();
    let Some(entry) = page.entries.get(used.trailing_ones() as usize) else {
        return pages::count_unrecorded();
    };
    entry.fill(call, HOLDS | BOUND);
    USED.set(used | (used + 1));
}

/// Undoes [`hold`], and returns where the lock was taken.
#[inline]
pub fn release(lock: usize, mode: Mode) -> Option<Site> {
    let first = &own_page()?.entries[0];
    if USED.get() != 1 || first.lock() != lock || IS_ENDING.get() {
        return release_slow(lock, mode);
    }
    first.free();
    USED.set(0);
    first.site()
}

/// Records an upgrade or a downgrade of this thread's guard.
pub fn change_mode(lock: usize, from: Mode, to: Mode) {
    if let Some((_, entry)) = holds_of(lock).find(|(_, entry)| entry.has_mode(from)) {
        entry.set_mode(to);
    }
}

/// Whether anything but a grant can end a wait.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Patience {
    Endless,
    Limited,
}

/// Records that this thread waits, until it is dropped.
#[derive(Debug)]
#[must_use = "dropping it ends the record"]
pub struct Wait(NotSend);

impl Wait {
    /// Records a wait for a lock.
    pub fn begin(call: Call, patience: Patience) -> Option<Self> {
        let entry = free_wait()?;
        entry.start_clock();
        entry.fill(call, if patience == Patience::Endless { WAITS | ENDLESS } else { WAITS });
        Some(Self(PhantomData))
    }

    /// Records a wait on a condition variable.
    pub fn idle(call: Call) -> Option<Self> {
        free_wait()?.fill(call, IDLE);
        Some(Self(PhantomData))
    }
}

impl Drop for Wait {
    fn drop(&mut self) {
        if let Some(page) = own_page() {
            page.wait.free();
        }
        retire_if_ending();
    }
}

/// Promises that this thread's [`Wait`] does not acquire its lock before this value is dropped.
#[derive(Debug)]
#[must_use = "dropping it ends the promise"]
pub struct Blocked(NotSend);

impl Blocked {
    pub fn begin() -> Self {
        change_wait(0, BLOCKED);
        Self(PhantomData)
    }
}

impl Drop for Blocked {
    fn drop(&mut self) {
        change_wait(BLOCKED, 0);
    }
}

/// Promises that no [`Blocked`] reader acquires the lock before this thread's [`Wait`] ends.
pub fn bar_readers() {
    change_wait(0, BARS_READERS);
}

/// Calls `fill` with a free entry that any thread may free. `fill` has to put it to use.
#[inline]
pub(super) fn fill_movable(fill: impl FnOnce(&Entry)) -> Option<NonNull<Entry>> {
    let latest = page_for_movables().map(|page| &page.entries[CURSOR.get() % ENTRIES]);
    let entry = latest.filter(|entry| entry.is_free()).or_else(next_movable)?;
    fill(entry);
    retire_if_ending();
    Some(NonNull::from(entry))
}

#[cfg(unix)]
pub(crate) fn own_number() -> Option<u64> {
    OWNER.get().map(|owner| owner.number)
}

type NotSend = PhantomData<*const ()>;

// Only `END` has a destructor, so the others work until the thread's last instruction.
thread_local! {
    /// The page for the thread's wait, and for the guards that cannot leave the thread.
    static OWN: Cell<Option<NonNull<Page>>> = const { Cell::new(None) };
    /// Has a bit for each entry of `OWN` that is in use.
    static USED: Cell<u64> = const { Cell::new(0) };
    /// The page for all other records. A new one replaces it when it is full.
    static MOVABLES: Cell<Option<NonNull<Page>>> = const { Cell::new(None) };
    /// The entry of `MOVABLES` that was filled last.
    static CURSOR: Cell<usize> = const { Cell::new(0) };
    static OWNER: Cell<Option<Owner>> = const { Cell::new(None) };
    static IS_ENDING: Cell<bool> = const { Cell::new(false) };
    static END: End = const { End };
}

struct End;

impl Drop for End {
    fn drop(&mut self) {
        IS_ENDING.set(true);
        if let Some(page) = own_page() {
            page.mark_ended();
        }
        retire_unused_pages();
    }
}

#[inline]
fn own_page<'a>() -> Option<&'a Page> {
    // SAFETY: the page lives until this thread retires it. Only this file does that, and each of its
    // functions is done with the page by then.
    OWN.get().map(|page| unsafe { page.as_ref() })
}

#[inline]
fn page_for_movables<'a>() -> Option<&'a Page> {
    // SAFETY: as in `own_page`.
    MOVABLES.get().map(|page| unsafe { page.as_ref() })
}

#[cold]
fn add_own_page<'a>() -> Option<&'a Page> {
    // This may run a panic hook, which may lock.
    let owner = owner();
    OWN.set(OWN.get().or_else(|| Page::add(owner)));
    own_page()
}

fn owner() -> Owner {
    static THREADS: AtomicU64 = AtomicU64::new(1);
    if let Some(owner) = OWNER.get() {
        return owner;
    }
    // Relaxed: the number only has to be unique.
    let number = THREADS.fetch_add(1, Relaxed);
    OWNER.set(Some(Owner::new(number, "")));
    // This panics once std has cleaned up after the thread. No further destructor would run then.
    let thread = panic::catch_unwind(thread::current).ok();
    IS_ENDING.set(thread.is_none() || END.try_with(|_| ()).is_err());
    let owner = Owner::new(number, thread.as_ref().and_then(|it| it.name()).unwrap_or_default());
    OWNER.set(Some(owner));
    owner
}

/// Returns this thread's entries for `lock`, each with its bit of `USED`, from the highest.
#[inline]
fn holds_of<'a>(lock: usize) -> impl Iterator<Item = (u64, &'a Entry)> {
    let page = own_page();
    let mut rest = USED.get();
    let used = iter::from_fn(move || {
        let index = rest.checked_ilog2()?;
        rest ^= 1 << index;
        Some((1 << index, &page?.entries[index as usize]))
    });
    used.filter(move |(_, entry)| entry.lock() == lock)
}

fn release_slow(lock: usize, mode: Mode) -> Option<Site> {
    let mut site = None;
    for (bit, entry) in holds_of(lock) {
        let is_released = site.is_none() && entry.has_mode(mode);
        // An entry that contradicts this guard was leaked by an earlier lock at the same address.
        if is_released || mode == Mode::Exclusive || entry.has_mode(Mode::Exclusive) {
            entry.free();
            USED.set(USED.get() & !bit);
        }
        if is_released {
            site = entry.site();
        }
    }
    retire_if_ending();
    site
}

/// Returns the entry for this thread's wait, unless a signal handler has interrupted another wait.
fn free_wait<'a>() -> Option<&'a Entry> {
    let page = own_page().or_else(add_own_page).filter(|page| page.wait.is_free());
    if page.is_none() {
        pages::count_unrecorded();
    }
    Some(&page?.wait)
}

fn change_wait(clear: Flags, set: Flags) {
    if let Some(page) = own_page().filter(|page| !page.wait.is_free()) {
        page.wait.change_flags(clear, set);
    }
}

/// Moves `CURSOR` to a free entry, in a new page if necessary.
fn next_movable<'a>() -> Option<&'a Entry> {
    if let Some(page) = page_for_movables() {
        let cursor = CURSOR.get();
        let mut indices = (1..ENTRIES).map(|step| (cursor + step) % ENTRIES);
        if let Some(index) = indices.find(|index| page.entries[*index].is_free()) {
            CURSOR.set(index);
            return Some(&page.entries[index]);
        }
    }
    let Some(new) = Page::add(owner()) else {
        pages::count_unrecorded();
        return None;
    };
    if let Some(full) = MOVABLES.replace(Some(new)) {
        // SAFETY: this thread owned the page, and has forgotten it.
        unsafe { Page::retire(full) };
    }
    CURSOR.set(0);
    Some(&page_for_movables()?.entries[0])
}

#[inline]
fn retire_if_ending() {
    if IS_ENDING.get() {
        retire_unused_pages();
    }
}

#[cold]
fn retire_unused_pages() {
    let is_unused = USED.get() == 0 && own_page().is_some_and(|page| page.wait.is_free());
    let own = if is_unused { OWN.take() } else { None };
    for page in own.into_iter().chain(MOVABLES.take()) {
        // SAFETY: this thread owned the page, and has forgotten it.
        unsafe { Page::retire(page) };
    }
}
