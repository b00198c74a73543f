//! Tells a hold that lasts from a series of holds at the same line, at no cost to the holder.
//!
//! Each acquisition stores its site in a record. A snapshot sets a mark in the lowest bit of that
//! pointer. If a later snapshot still finds the mark, it sees the same hold.
//!
//! # Notes about memory ordering
//!
//! Stores are Release and loads are Acquire, as the records need. Setting the mark is Relaxed. The
//! mark guards no data, and any store after it removes it.

use core::panic::Location;
use core::ptr;
use core::sync::atomic::AtomicPtr;
use core::sync::atomic::Ordering::{Acquire, Relaxed, Release};

use super::entry::Site;

const MARK: usize = 1;
const _: () = assert!(align_of::<Location<'static>>() > MARK);

/// The site of a record, and its mark.
#[derive(Debug)]
pub(super) struct MarkedSite(AtomicPtr<Location<'static>>);

impl MarkedSite {
    pub(super) const fn none() -> Self {
        Self(AtomicPtr::new(ptr::null_mut()))
    }

    /// Stores a site without a mark.
    #[inline]
    pub(super) fn set(&self, site: Site) {
        self.0.store(ptr::from_ref(site).cast_mut(), Release);
    }

    #[inline]
    pub(super) fn get(&self) -> Option<Site> {
        // SAFETY: without the mark, the pointer is null, or comes from a static reference.
        unsafe { self.0.load(Acquire).map_addr(|address| address & !MARK).as_ref() }
    }

    pub(super) fn unmark(&self) {
        if let Some(site) = self.get() {
            self.set(site);
        }
    }

    /// Sets the mark, and returns whether it was set already.
    pub(super) fn mark(&self) -> bool {
        let is_marked = self.0.load(Acquire).addr() & MARK != 0;
        if !is_marked {
            self.0.fetch_or(MARK, Relaxed);
        }
        is_marked
    }
}
