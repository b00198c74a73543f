//! Implements the lock traits for types of other crates: for pointers to locks, and for locks that
//! are built on `lock_api` and support timeouts, such as parking_lot's locks.

use core::any::type_name;
use core::convert::Infallible;
use std::sync::Arc;
use std::time::Instant;

use lock_api::{Mutex, MutexGuard, RawMutexTimed, RawRwLockTimed};
use lock_api::{RwLock, RwLockReadGuard, RwLockWriteGuard};

use crate::{
    Admission, AsyncLock, AsyncPermits, AsyncSharedLock, Deadline, Lock, Permits, Released,
    SharedLock,
};

impl<R, T: ?Sized> Lock for Mutex<R, T>
where
    R: RawMutexTimed<Instant = Instant>,
{
    type Guard<'a>
        = MutexGuard<'a, R, T>
    where
        Self: 'a;
    type Error = Infallible;

    #[track_caller]
    fn lock(&self) -> Result<Self::Guard<'_>, Infallible> {
        Ok(self.lock())
    }

    #[track_caller]
    fn try_lock(&self) -> Result<Option<Self::Guard<'_>>, Infallible> {
        Ok(self.try_lock())
    }

    #[track_caller]
    fn lock_until(&self, deadline: Deadline) -> Result<Option<Self::Guard<'_>>, Infallible> {
        Ok(match deadline.instant() {
            Some(instant) => self.try_lock_until(instant),
            None => Some(self.lock()),
        })
    }
}

impl<R, T: ?Sized> Lock for RwLock<R, T>
where
    R: RawRwLockTimed<Instant = Instant>,
{
    type Guard<'a>
        = RwLockWriteGuard<'a, R, T>
    where
        Self: 'a;
    type Error = Infallible;

    #[track_caller]
    fn lock(&self) -> Result<Self::Guard<'_>, Infallible> {
        Ok(self.write())
    }

    #[track_caller]
    fn try_lock(&self) -> Result<Option<Self::Guard<'_>>, Infallible> {
        Ok(self.try_write())
    }

    #[track_caller]
    fn lock_until(&self, deadline: Deadline) -> Result<Option<Self::Guard<'_>>, Infallible> {
        Ok(match deadline.instant() {
            Some(instant) => self.try_write_until(instant),
            None => Some(self.write()),
        })
    }

    fn admission_rules(&self) -> Admission {
        // This one implementation serves all raw locks, and stable Rust cannot specialize it. If
        // the name ever differs, `Checked` only reports less, and one of its tests fails.
        let name = type_name::<R>().trim_start_matches("lockset_mutex::ladder::polled::Polled<");
        if name.starts_with("lockset_mutex::") && !name.contains("::ReadersFirst") {
            Admission::WritersFirst
        } else {
            Admission::Unknown
        }
    }
}

impl<R, T: ?Sized> SharedLock for RwLock<R, T>
where
    R: RawRwLockTimed<Instant = Instant>,
{
    type SharedGuard<'a>
        = RwLockReadGuard<'a, R, T>
    where
        Self: 'a;

    #[track_caller]
    fn read(&self) -> Result<Self::SharedGuard<'_>, Infallible> {
        Ok(self.read())
    }

    #[track_caller]
    fn try_read(&self) -> Result<Option<Self::SharedGuard<'_>>, Infallible> {
        Ok(self.try_read())
    }

    #[track_caller]
    fn read_until(&self, deadline: Deadline) -> Result<Option<Self::SharedGuard<'_>>, Infallible> {
        Ok(match deadline.instant() {
            Some(instant) => self.try_read_until(instant),
            None => Some(self.read()),
        })
    }
}

/// Defines methods for a pointer to a lock. Each of them calls the lock's method of the same name.
/// Each method passes on its caller's source location, because some locks record that location.
macro_rules! methods {
    ($($name:ident($($arg:ident: $type:ty),*) -> $output:ty;)+) => { $(
        #[track_caller]
        fn $name(&self, $($arg: $type),*) -> $output {
            (**self).$name($($arg),*)
        }
    )+ };
}

/// Forwards the blocking traits through one kind of pointer.
macro_rules! forward {
    ($pointer:ty) => {
        impl<L: Lock + ?Sized> Lock for $pointer {
            type Guard<'a>
                = L::Guard<'a>
            where
                Self: 'a;
            type Error = L::Error;

            methods! {
                lock() -> Result<Self::Guard<'_>, Self::Error>;
                try_lock() -> Result<Option<Self::Guard<'_>>, Self::Error>;
                lock_until(deadline: Deadline) -> Result<Option<Self::Guard<'_>>, Self::Error>;
            }

            fn release<'a>(guard: Self::Guard<'a>) -> Result<Released, Self::Error>
            where
                Self: 'a,
            {
                L::release(guard)
            }

            fn admission_rules(&self) -> Admission {
                L::admission_rules(self)
            }
        }

        impl<L: SharedLock + ?Sized> SharedLock for $pointer {
            type SharedGuard<'a>
                = L::SharedGuard<'a>
            where
                Self: 'a;

            methods! {
                read() -> Result<Self::SharedGuard<'_>, Self::Error>;
                try_read() -> Result<Option<Self::SharedGuard<'_>>, Self::Error>;
                read_until(deadline: Deadline)
                    -> Result<Option<Self::SharedGuard<'_>>, Self::Error>;
            }
        }

        impl<L: Permits + ?Sized> Permits for $pointer {
            type Permit<'a>
                = L::Permit<'a>
            where
                Self: 'a;
            type Error = L::Error;

            methods! {
                acquire(n: usize) -> Result<Self::Permit<'_>, Self::Error>;
                try_acquire(n: usize) -> Result<Option<Self::Permit<'_>>, Self::Error>;
                acquire_until(n: usize, deadline: Deadline)
                    -> Result<Option<Self::Permit<'_>>, Self::Error>;
            }

            fn admission_rules(&self) -> Admission {
                L::admission_rules(self)
            }
        }
    };
}

forward!(&L);
forward!(Box<L>);
forward!(Arc<L>);

/// Like [`forward`], for the async traits. These traits are not forwarded through `Box`, because
/// there are no async `dyn` locks.
macro_rules! forward_async {
    ($pointer:ty) => {
        impl<L: AsyncLock + Send> AsyncLock for $pointer {
            type Guard<'a>
                = L::Guard<'a>
            where
                Self: 'a;
            type Error = L::Error;

            methods! {
                lock_async() -> impl Future<Output = Result<Self::Guard<'_>, Self::Error>> + Send;
                try_lock_async()
                    -> impl Future<Output = Result<Option<Self::Guard<'_>>, Self::Error>> + Send;
                lock_until_async(deadline: Deadline)
                    -> impl Future<Output = Result<Option<Self::Guard<'_>>, Self::Error>> + Send;
            }

            fn admission_rules(&self) -> Admission {
                L::admission_rules(self)
            }
        }

        impl<L: AsyncSharedLock + Send> AsyncSharedLock for $pointer {
            type SharedGuard<'a>
                = L::SharedGuard<'a>
            where
                Self: 'a;

            methods! {
                read_async()
                    -> impl Future<Output = Result<Self::SharedGuard<'_>, Self::Error>> + Send;
                try_read_async()
                    -> impl Future<Output = Result<Option<Self::SharedGuard<'_>>, Self::Error>>
                        + Send;
                read_until_async(deadline: Deadline)
                    -> impl Future<Output = Result<Option<Self::SharedGuard<'_>>, Self::Error>>
                        + Send;
            }
        }

        impl<L: AsyncPermits + Send> AsyncPermits for $pointer {
            type Permit<'a>
                = L::Permit<'a>
            where
                Self: 'a;
            type Error = L::Error;

            methods! {
                acquire_async(n: usize)
                    -> impl Future<Output = Result<Self::Permit<'_>, Self::Error>> + Send;
                acquire_until_async(n: usize, deadline: Deadline)
                    -> impl Future<Output = Result<Option<Self::Permit<'_>>, Self::Error>> + Send;
            }

            fn admission_rules(&self) -> Admission {
                L::admission_rules(self)
            }
        }
    };
}

forward_async!(&L);
forward_async!(Arc<L>);
