//! Copies the records of all pages, for a snapshot.
//!
//! # Notes about memory ordering
//!
//! `life` and `marked_at` are Relaxed, for the reasons in `pages.rs`.

use core::ptr;
use core::sync::atomic::Ordering::Relaxed;
use std::collections::{BTreeMap, BTreeSet};

use super::{IN_PARENT, List, Owner, Page, RUNNING};
use crate::record::entry::{Contents, Entry, HOLDS, IDLE, WAITS, now};
use crate::{Kind, Thread};

/// A copy of an entry, with what its page says about it.
#[derive(Debug)]
pub(crate) struct Seen {
    pub(crate) contents: Contents,
    pub(crate) thread: Thread,
    pub(crate) has_ended: bool,
    /// Whether this is a page's `wait`, and stayed unchanged while all holds were copied.
    pub(crate) is_steady: bool,
    /// With `HOLDS`: the value of [`now`] when a snapshot first saw this hold.
    pub(crate) held_since: u64,
}

/// Which records a snapshot copies.
pub(crate) enum Scope {
    All,
    /// Those of the locks that have a waiter, and of the locks with these addresses. Of a
    /// semaphore's holds at one line, it copies only `permits`, because they may be leaked.
    Wanted {
        locks: BTreeSet<usize>,
        permits: usize,
    },
}

/// Copies the records of `scope`, and marks all holds. Also returns how many permits it left out.
pub(crate) fn copy(mut scope: Scope) -> (Vec<Seen>, u64) {
    let mut list = List::take();
    list.sweep();
    let is_here = |page: &Page| page.life.load(Relaxed) != IN_PARENT;
    let seen = |page: &Page, thread, contents| {
        let has_ended = page.life.load(Relaxed) != RUNNING;
        Seen { has_ended, ..Seen::of_thread(contents, thread) }
    };
    let waiting = || list.pages().filter(|page| is_here(page));
    let waits: Vec<_> = waiting().filter_map(|page| Some((page, page.wait.read()?))).collect();
    if let Scope::Wanted { locks, .. } = &mut scope {
        let movable = waiting().flat_map(|page| &page.entries).filter(|entry| entry.has(WAITS));
        let bound = waits.iter().map(|(_, wait)| *wait).filter(|wait| !wait.has(IDLE));
        locks.extend(movable.filter_map(Entry::read).chain(bound).map(|wait| wait.call.lock));
    }
    let mut filter = Filter { scope, permits: BTreeMap::new(), left_out: 0 };
    let mut all = Vec::new();
    for page in list.pages() {
        let mut thread = None;
        for (contents, site, marked_at) in page.records() {
            if contents.has(HOLDS) && !site.mark() {
                marked_at.store(now(), Relaxed);
            }
            if (contents.has(HOLDS) || is_here(page)) && filter.admit(&contents) {
                let thread = thread.get_or_insert_with(|| page.owner.to_thread());
                let held_since = marked_at.load(Relaxed);
                all.push(Seen { held_since, ..seen(page, thread.clone(), contents) });
            }
        }
    }
    for (page, contents) in waits {
        let is_steady = page.wait.is_still(&contents);
        all.push(Seen { is_steady, ..seen(page, page.owner.to_thread(), contents) });
    }
    (all, filter.left_out)
}

impl Seen {
    pub(in crate::record) fn new(contents: Contents, owner: Owner) -> Self {
        Self::of_thread(contents, owner.to_thread())
    }

    fn of_thread(contents: Contents, thread: Thread) -> Self {
        Self { contents, thread, has_ended: false, is_steady: false, held_since: 0 }
    }
}

struct Filter {
    scope: Scope,
    /// The holds so far, for each semaphore and the address of each site.
    permits: BTreeMap<(usize, usize), usize>,
    left_out: u64,
}

impl Filter {
    fn admit(&mut self, contents: &Contents) -> bool {
        let Scope::Wanted { locks, permits } = &self.scope else { return true };
        let call = contents.call;
        if !locks.contains(&call.lock) {
            return false;
        }
        if call.kind != Kind::Semaphore || !contents.has(HOLDS) {
            return true;
        }
        let count = self.permits.entry((call.lock, ptr::from_ref(call.site).addr())).or_default();
        *count += 1;
        self.left_out += u64::from(*count > *permits);
        *count <= *permits
    }
}
