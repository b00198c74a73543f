//! Implements the lock traits through pointers.
//!
//! A method call looks at a pointer before it looks at the pointer's target. If `Arc<L>`, `Box<L>`
//! or `&L` were a [`Lock`], importing the trait would hide the mutex's own `lock` and `try_lock`,
//! which have other types. So only those pointers are locks for which the call stays the same.

use core::ops::Deref;

use crate::{
    Admission, AsyncLock, AsyncPermits, AsyncSharedLock, Deadline, DynLeaseLock, DynLock, Fence,
    Lock, Permits, SharedLock, TryError,
};

/// Makes a lock of a pointer to a lock, such as an `Arc` or a reference.
///
/// Use it where generic code wants to own its lock, and you want to keep using that lock. The
/// pointer itself is no lock, so that importing a trait does not change what `pointer.lock()`
/// calls.
///
/// ```
/// use lockset::{AsyncLock, ByRef, Mutex, OnThread, block_on};
/// use std::sync::Arc;
///
/// let for_threads = Arc::new(Mutex::new(()));
/// let for_tasks = OnThread::new(ByRef::new(Arc::clone(&for_threads)));
/// let _guard = block_on(for_tasks.lock_async())?;
/// assert!(for_threads.try_lock().is_none());
/// # Ok::<(), lockset::Error>(())
/// ```
#[derive(Clone, Copy, Debug, Default)]
pub struct ByRef<P>(P);

impl<P> ByRef<P> {
    /// Wraps `pointer`.
    pub const fn new(pointer: P) -> Self {
        Self(pointer)
    }

    /// Returns the pointer.
    pub const fn inner(&self) -> &P {
        &self.0
    }
}

/// Defines methods that call the method of the same name of the lock `$this`. Each passes on its
/// caller's source location, because some locks record that location.
macro_rules! methods {
    ($self:ident => $this:expr; $($name:ident($($arg:ident: $type:ty),*) -> $output:ty;)+) => { $(
        #[track_caller]
        fn $name(&$self, $($arg: $type),*) -> $output {
            $this.$name($($arg),*)
        }
    )+ };
}

/// Writes the body of a [`Lock`] that passes everything on to `$this`, whose type is `$lock`.
macro_rules! lock {
    ($self:ident => $this:expr, $lock:ty) => {
        type Guard<'a>
            = <$lock as Lock>::Guard<'a>
        where
            Self: 'a;
        type Error = <$lock as Lock>::Error;

        methods! {
            $self => $this;
            lock() -> Result<Self::Guard<'_>, Self::Error>;
            try_lock() -> Result<Self::Guard<'_>, TryError<Self::Error>>;
            lock_until(deadline: Deadline) -> Result<Self::Guard<'_>, TryError<Self::Error>>;
        }

        fn fence<'a>(guard: &Self::Guard<'a>) -> Option<Fence> where Self: 'a {
            <$lock>::fence(guard)
        }

        fn release<'a>(guard: Self::Guard<'a>) -> Result<(), Self::Error> where Self: 'a {
            <$lock>::release(guard)
        }

        fn admission_rules(&$self) -> Admission {
            <$lock>::admission_rules(&$this)
        }
    };
}

impl<P: Deref<Target: Lock>> Lock for ByRef<P> {
    lock!(self => *self.0, P::Target);
}

impl<'l> Lock for Box<dyn DynLock + 'l> {
    lock!(self => **self, dyn DynLock + 'l);
}

impl<'l> Lock for Box<dyn DynLeaseLock + 'l> {
    lock!(self => **self, dyn DynLeaseLock + 'l);
}

impl<'l> Lock for &(dyn DynLock + 'l) {
    lock!(self => **self, dyn DynLock + 'l);
}

impl<'l> Lock for &(dyn DynLeaseLock + 'l) {
    lock!(self => **self, dyn DynLeaseLock + 'l);
}

impl<P: Deref<Target: SharedLock>> SharedLock for ByRef<P> {
    type SharedGuard<'a>
        = <P::Target as SharedLock>::SharedGuard<'a>
    where
        Self: 'a;

    methods! {
        self => *self.0;
        read() -> Result<Self::SharedGuard<'_>, Self::Error>;
        try_read() -> Result<Self::SharedGuard<'_>, TryError<Self::Error>>;
        read_until(deadline: Deadline) -> Result<Self::SharedGuard<'_>, TryError<Self::Error>>;
    }

    fn release_shared<'a>(guard: Self::SharedGuard<'a>) -> Result<(), Self::Error>
    where
        Self: 'a,
    {
        P::Target::release_shared(guard)
    }
}

impl<P: Deref<Target: Permits>> Permits for ByRef<P> {
    type Permit<'a>
        = <P::Target as Permits>::Permit<'a>
    where
        Self: 'a;
    type Error = <P::Target as Permits>::Error;

    methods! {
        self => *self.0;
        acquire(n: usize) -> Result<Self::Permit<'_>, Self::Error>;
        try_acquire(n: usize) -> Result<Self::Permit<'_>, TryError<Self::Error>>;
        acquire_until(n: usize, deadline: Deadline)
            -> Result<Self::Permit<'_>, TryError<Self::Error>>;
    }

    fn release_permits<'a>(permits: Self::Permit<'a>) -> Result<(), Self::Error>
    where
        Self: 'a,
    {
        P::Target::release_permits(permits)
    }

    fn admission_rules(&self) -> Admission {
        self.0.admission_rules()
    }
}

/// Implements the async traits for `$pointer`, which passes everything on to `$this`.
macro_rules! forward_async {
    ($pointer:ty, $self:ident => $this:expr, $lock:ty, where $($bounds:tt)*) => {
        impl<P> AsyncLock for $pointer
        where
            $lock: AsyncLock,
            $($bounds)*
        {
            type Guard<'a>
                = <$lock as AsyncLock>::Guard<'a>
            where
                Self: 'a;
            type Error = <$lock as AsyncLock>::Error;

            methods! {
                $self => $this;
                lock_async() -> impl Future<Output = Result<Self::Guard<'_>, Self::Error>> + Send;
                try_lock_async()
                    -> impl Future<Output = Result<Self::Guard<'_>, TryError<Self::Error>>> + Send;
                lock_until_async(deadline: Deadline)
                    -> impl Future<Output = Result<Self::Guard<'_>, TryError<Self::Error>>> + Send;
            }

            fn fence<'a>(guard: &Self::Guard<'a>) -> Option<Fence> where Self: 'a {
                <$lock>::fence(guard)
            }

            fn release_async<'a>(guard: Self::Guard<'a>) -> impl Future<Output = Result<(), Self::Error>> + Send where Self: 'a {
                <$lock>::release_async(guard)
            }

            fn admission_rules(&$self) -> Admission {
                <$lock>::admission_rules(&$this)
            }
        }

        impl<P> AsyncSharedLock for $pointer
        where
            $lock: AsyncSharedLock,
            $($bounds)*
        {
            type SharedGuard<'a>
                = <$lock as AsyncSharedLock>::SharedGuard<'a>
            where
                Self: 'a;

            methods! {
                $self => $this;
                read_async()
                    -> impl Future<Output = Result<Self::SharedGuard<'_>, Self::Error>> + Send;
                try_read_async()
                    -> impl Future<Output = Result<Self::SharedGuard<'_>, TryError<Self::Error>>>
                        + Send;
                read_until_async(deadline: Deadline)
                    -> impl Future<Output = Result<Self::SharedGuard<'_>, TryError<Self::Error>>>
                        + Send;
            }

            fn release_shared_async<'a>(guard: Self::SharedGuard<'a>) -> impl Future<Output = Result<(), Self::Error>> + Send where Self: 'a {
                <$lock>::release_shared_async(guard)
            }
        }

        impl<P> AsyncPermits for $pointer
        where
            $lock: AsyncPermits,
            $($bounds)*
        {
            type Permit<'a>
                = <$lock as AsyncPermits>::Permit<'a>
            where
                Self: 'a;
            type Error = <$lock as AsyncPermits>::Error;

            methods! {
                $self => $this;
                acquire_async(n: usize)
                    -> impl Future<Output = Result<Self::Permit<'_>, Self::Error>> + Send;
                acquire_until_async(n: usize, deadline: Deadline)
                    -> impl Future<Output = Result<Self::Permit<'_>, TryError<Self::Error>>> + Send;
            }

            fn release_permits_async<'a>(permits: Self::Permit<'a>) -> impl Future<Output = Result<(), Self::Error>> + Send where Self: 'a {
                <$lock>::release_permits_async(permits)
            }

            fn admission_rules(&$self) -> Admission {
                <$lock>::admission_rules(&$this)
            }
        }
    };
}

forward_async!(ByRef<P>, self => *self.0, P::Target, where P: Deref + Sync);
// A lock's own methods that end in `_async` have the same results as those of the traits.
forward_async!(&P, self => **self, P, where P: Send);
