//! Data in a mutex, with condition variables whose waits end when the race does.

use crate::programs::locks::Kind;

/// Data in a mutex, and `N` condition variables.
pub(crate) struct Monitor<K: Kind, T: Send, const N: usize> {
    state: K::Mutex<State<T>>,
    condvars: [K::Condvar; N],
}

pub(crate) struct State<T> {
    pub(crate) data: T,
    is_closed: bool,
}

impl<K: Kind, T: Send, const N: usize> Monitor<K, T, N> {
    pub(crate) fn new(data: T) -> Self {
        let state = K::mutex(State { data, is_closed: false });
        Self { state, condvars: std::array::from_fn(|_| K::Condvar::default()) }
    }

    pub(crate) fn lock(&self) -> K::Guard<'_, State<T>> {
        K::lock(&self.state)
    }

    /// Waits on the condition variable with this number until `is_ready`. Returns `None` once the
    /// monitor is closed.
    pub(crate) fn wait<'a>(
        &self,
        condvar: usize,
        guard: K::Guard<'a, State<T>>,
        is_ready: impl Fn(&T) -> bool,
    ) -> Option<K::Guard<'a, State<T>>> {
        let has_to_wait = |state: &mut State<T>| !state.is_closed && !is_ready(&state.data);
        Some(K::wait_while(&self.condvars[condvar], guard, has_to_wait))
            .filter(|state| !state.is_closed)
    }

    /// Locks the mutex, and then [`wait`](Self::wait)s.
    pub(crate) fn lock_when(
        &self,
        condvar: usize,
        is_ready: impl Fn(&T) -> bool,
    ) -> Option<K::Guard<'_, State<T>>> {
        self.wait(condvar, self.lock(), is_ready)
    }

    pub(crate) fn notify_one(&self, condvar: usize) {
        K::notify_one(&self.condvars[condvar]);
    }

    pub(crate) fn notify_all(&self, condvar: usize) {
        K::notify_all(&self.condvars[condvar]);
    }

    pub(crate) fn close(&self) {
        self.lock().is_closed = true;
        self.condvars.iter().for_each(K::notify_all);
    }
}
