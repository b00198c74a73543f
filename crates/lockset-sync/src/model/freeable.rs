//! Lets a loom model check that no thread accesses a lock after another thread has freed it.

use core::cell::RefCell;
use core::ops::{Deref, Range};
use core::ptr;

use loom::cell::UnsafeCell;

use super::Word;

thread_local! {
    /// The addresses of the [`Freeable`] value, and a cell that stands for that memory. An access
    /// reads the cell, and freeing writes it. So loom reports a data race unless each access
    /// happens before the value is freed.
    static MEMORY: RefCell<Option<(Range<usize>, UnsafeCell<()>)>> = const { RefCell::new(None) };
}

/// A value with [`Word`]s, which a model pretends to free. A model may have one such value.
#[derive(Debug)]
pub struct Freeable<T>(Box<T>);

impl<T> Freeable<T> {
    pub fn new(value: T) -> Self {
        let value = Box::new(value);
        let start = ptr::from_ref(&*value).addr();
        MEMORY.set(Some((start..start + size_of::<T>(), UnsafeCell::new(()))));
        Self(value)
    }

    /// Fails the model if another thread may still access a word of the value.
    pub fn free(&self) {
        MEMORY.with_borrow(|memory| memory.as_ref().unwrap().1.with_mut(drop));
    }
}

impl<T> Deref for Freeable<T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.0
    }
}

impl<T> Drop for Freeable<T> {
    fn drop(&mut self) {
        MEMORY.take();
    }
}

/// Records an atomic operation on `word`. Sleeping and waking are the kernel's, and do not count.
pub(super) fn record_access(word: &Word) {
    MEMORY.with_borrow(|memory| match memory {
        Some((addresses, cell)) if addresses.contains(&ptr::from_ref(word).addr()) => {
            cell.with(drop)
        }
        _ => {}
    });
}
