//! A thread's own pages, and the records that never leave the thread.
//!
//! A thread retires its pages when its thread-locals are destroyed. A later destructor may still
//! lock. The thread then has a page only for as long as it uses one.

use core::cell::Cell;
use core::marker::PhantomData;
use core::ptr::NonNull;
use core::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::{panic, thread};

use super::entry::{BARS_READERS, BLOCKED, Call, ENDLESS, Entry, Flags, IDLE, Site, WAITS};
use super::pages::{self, ENTRIES, Owner, Page};
use super::slot::{Key, Slot};
use super::{ended, quota};
use crate::stacks::{self, allocator};

/// Records that this thread holds a lock, by a guard that cannot leave the thread.
#[inline]
pub fn hold(key: Key, site: Site) {
    let [first, second] = first_slots();
    match first.key() {
        Key::FREE => first.fill(key, site),
        other if other != key && second.key() == Key::FREE => second.fill(key, site),
        _ => hold_slow(key, site),
    }
}

/// Undoes [`hold`].
#[inline]
pub fn release(key: Key) {
    match first_slots().iter().find(|slot| slot.key() == key) {
        Some(slot) => slot.set_key(Key::FREE),
        None => release_slow(key),
    }
}

/// Records an upgrade or a downgrade of this thread's guard.
pub fn change(from: Key, to: Key) {
    if let Some(slot) = slot_of(from) {
        slot.set_key(to);
    }
}

/// Returns where this thread has taken a lock.
pub fn site_of(key: Key) -> Option<Site> {
    slot_of(key)?.site.get()
}

/// Captures the stack for this thread's next [`Wait`]s, if `LOCKSET_STACKS` is set.
#[inline]
pub fn capture_stack(call: Call) {
    if stacks::is_on() {
        let stack = stacks::capture(call, None);
        if let Some(page) = own_page().or_else(add_own_page).filter(|page| page.wait.is_free()) {
            page.wait.set_stack(stack);
        }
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
        let entry = free_wait()?;
        entry.start_clock();
        entry.fill(call, IDLE);
        Some(Self(PhantomData))
    }
}

impl Drop for Wait {
    #[inline]
    fn drop(&mut self) {
        if let Some(page) = own_page() {
            if !page.wait.has(ENDLESS) && page.wait.has(WAITS) {
                keep_ended(&page.wait);
            }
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

/// Leaves a copy of a wait that is about to end for the watcher.
#[cold]
pub(super) fn keep_ended(wait: &Entry) {
    if let Some(contents) = wait.read() {
        ended::keep(contents, owner());
    }
}

/// Runs `work`, which takes no recorded lock itself. Meanwhile, all holds take the slow path, where
/// [`allocator::notice`] sees them.
pub(crate) fn allocating<T>(work: impl FnOnce() -> T) -> T {
    struct Restore(bool);
    impl Drop for Restore {
        fn drop(&mut self) {
            IS_ALLOCATING.set(self.0);
            choose_first_slots();
        }
    }
    let _restore = Restore(IS_ALLOCATING.replace(true));
    choose_first_slots();
    work()
}

pub(crate) fn is_allocating() -> bool {
    IS_ALLOCATING.get()
}

/// Returns the holds of this thread whose guards cannot leave it.
pub(crate) fn own_holds() -> impl Iterator<Item = Call> {
    own_page().into_iter().flat_map(|page| &page.slots).filter_map(Slot::read)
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
    /// The first slots of `OWN`, which serve most guards. Without a page, and while the thread is
    /// ending or [`allocating`], `NO_SLOTS` sends all calls to the slow path.
    static FIRST: Cell<*const [Slot; 2]> = const { Cell::new(&NO_SLOTS) };
    /// The page for all other records. A new one replaces it when it is full.
    static MOVABLES: Cell<Option<NonNull<Page>>> = const { Cell::new(None) };
    /// The entry of `MOVABLES` that was filled last.
    static CURSOR: Cell<usize> = const { Cell::new(0) };
    static OWNER: Cell<Option<Owner>> = const { Cell::new(None) };
    static IS_ENDING: Cell<bool> = const { Cell::new(false) };
    static IS_ALLOCATING: Cell<bool> = const { Cell::new(false) };
    static END: End = const { End };
}

static NO_SLOTS: [Slot; 2] = [const { Slot::unusable() }; 2];

struct End;

impl Drop for End {
    fn drop(&mut self) {
        IS_ENDING.set(true);
        FIRST.set(&NO_SLOTS);
        if let Some(page) = own_page() {
            for slot in page.slots.iter().filter(|slot| slot.key() != Key::FREE) {
                if slot.site.get().is_some_and(quota::is_over) {
                    slot.set_key(Key::FREE);
                    pages::count_unrecorded();
                }
            }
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

#[inline]
fn first_slots<'a>() -> &'a [Slot; 2] {
    // SAFETY: the slots are static, or those of `OWN`, which only an ending thread retires.
    unsafe { &*FIRST.get() }
}

#[cold]
fn add_own_page<'a>() -> Option<&'a Page> {
    // This may run a panic hook, which may lock.
    let owner = owner();
    OWN.set(OWN.get().or_else(|| Page::add(owner)));
    choose_first_slots();
    own_page()
}

fn choose_first_slots() {
    let page = own_page().filter(|_| !IS_ENDING.get() && !IS_ALLOCATING.get());
    FIRST.set(page.and_then(|page| page.slots.first_chunk()).unwrap_or(&NO_SLOTS));
}

fn owner() -> Owner {
    static THREADS: AtomicU64 = AtomicU64::new(1);
    if let Some(owner) = OWNER.get() {
        return owner;
    }
    // Relaxed: the number only has to be unique.
    let number = THREADS.fetch_add(1, Relaxed);
    OWNER.set(Some(Owner::new(number, "")));
    // With MinGW, std destroys all thread-locals, in the reverse order of their first use. `END`
    // needs these, so they have to be used before it.
    let _ = (OWN.get(), FIRST.get(), MOVABLES.get(), IS_ENDING.get(), IS_ALLOCATING.get());
    // This panics once std has cleaned up after the thread. No further destructor would run then.
    let thread = panic::catch_unwind(thread::current).ok();
    IS_ENDING.set(thread.is_none() || END.try_with(|_| ()).is_err());
    let owner = Owner::new(number, thread.as_ref().and_then(|it| it.name()).unwrap_or_default());
    OWNER.set(Some(owner));
    owner
}

fn slot_of<'a>(key: Key) -> Option<&'a Slot> {
    own_page()?.slots.iter().find(|slot| slot.key() == key)
}

#[cold]
fn hold_slow(key: Key, mut site: Site) {
    allocator::notice(key.call(site));
    let slots = own_page().or_else(add_own_page).map_or(&[][..], |page| &page.slots);
    for slot in slots {
        let found = slot.key();
        if found == key && key.is_shared() {
            // The latest read is usually dropped first, and a release frees the first slot.
            let earlier = slot.site.get().unwrap_or(site);
            slot.fill(key, site);
            site = earlier;
        } else if found == key || found == Key::FREE {
            // The same key stems from an earlier lock at this address, which leaked its guard.
            return slot.fill(key, site);
        }
    }
    pages::count_unrecorded();
    if let Some(slot) = repeated_slot(slots, site) {
        slot.fill(key, site);
    }
}

/// Returns a slot that a hold at `site` may take over, because another slot has the same line. So a
/// line that leaks its guards does not keep the other lines from being recorded.
fn repeated_slot(slots: &[Slot], site: Site) -> Option<&Slot> {
    let line = |slot: &Slot| slot.site.get().map(NonNull::from);
    let is_repeated = |(index, slot): &(usize, &Slot)| {
        line(slot) != Some(site.into()) && slots[..*index].iter().any(|it| line(it) == line(slot))
    };
    slots.iter().enumerate().find(is_repeated).map(|(_, slot)| slot)
}

#[cold]
fn release_slow(key: Key) {
    change(key, Key::FREE);
    retire_if_ending();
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
    let is_unused = own_page().is_some_and(|page| page.wait.is_free() && page.is_empty());
    let own = if is_unused { OWN.take() } else { None };
    for page in own.into_iter().chain(MOVABLES.take()) {
        // SAFETY: this thread owned the page, and has forgotten it.
        unsafe { Page::retire(page) };
    }
}
