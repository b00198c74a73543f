//! Build: the trait `Lock` for your semaphore, your file lock and your lock on Redis.
//!
//! Replace each `todo!()`. Your mutex has its `impl Lock` from chapter 8.

use std::convert::Infallible;
use std::io;

use lockset_api::{Deadline, Fence, Lock, Optional, Permits, TryError};
use redis::RedisError;

use crate::answers::flock;
use crate::parts::{Permit, RedisGuard, poll};
use crate::{FileLock, RedisLock, Semaphore};

impl Lock for Semaphore {
    type Guard<'a> = Permit<'a>;
    type Error = Infallible;

    fn lock(&self) -> Result<Permit<'_>, Infallible> {
        //<
        Permits::acquire(self, 1)
        //=
        // todo!()
        //>
    }

    fn try_lock(&self) -> Result<Permit<'_>, TryError<Infallible>> {
        //<
        Permits::try_acquire(self, 1)
        //=
        // todo!()
        //>
    }

    fn lock_until(&self, deadline: Deadline) -> Result<Permit<'_>, TryError<Infallible>> {
        //<
        Permits::acquire_until(self, 1, deadline)
        //=
        // todo!()
        //>
    }

    fn fence<'a>(_guard: &Permit<'a>) -> Option<Fence>
    where
        Self: 'a,
    {
        //<
        None
        //=
        // todo!()
        //>
    }

    fn release<'a>(guard: Permit<'a>) -> Result<(), Infallible>
    where
        Self: 'a,
    {
        //<
        drop(guard);
        Ok(())
        //=
        // todo!()
        //>
    }
}

impl Lock for FileLock {
    type Guard<'a> = flock::Guard;
    type Error = io::Error;

    fn lock(&self) -> Result<flock::Guard, io::Error> {
        //<
        Ok(self.lock_until(Deadline::NEVER).optional()?.expect("this deadline never passes"))
        //=
        // todo!()
        //>
    }

    fn try_lock(&self) -> Result<flock::Guard, TryError<io::Error>> {
        //<
        flock::try_lock(&self.path)?.ok_or(TryError::busy())
        //=
        // todo!()
        //>
    }

    fn lock_until(&self, deadline: Deadline) -> Result<flock::Guard, TryError<io::Error>> {
        //<
        poll(deadline, || self.try_lock())
        //=
        // todo!()
        //>
    }

    fn fence<'a>(_guard: &flock::Guard) -> Option<Fence>
    where
        Self: 'a,
    {
        //<
        None
        //=
        // todo!()
        //>
    }

    fn release<'a>(guard: flock::Guard) -> Result<(), io::Error>
    where
        Self: 'a,
    {
        //<
        drop(guard);
        Ok(())
        //=
        // todo!()
        //>
    }
}

impl Lock for RedisLock {
    type Guard<'a> = RedisGuard<'a>;
    type Error = RedisError;

    fn lock(&self) -> Result<RedisGuard<'_>, RedisError> {
        //<
        Ok(self.lock_until(Deadline::NEVER).optional()?.expect("this deadline never passes"))
        //=
        // todo!()
        //>
    }

    fn try_lock(&self) -> Result<RedisGuard<'_>, TryError<RedisError>> {
        //<
        self.attempt()?.ok_or(TryError::busy())
        //=
        // todo!()
        //>
    }

    fn lock_until(&self, deadline: Deadline) -> Result<RedisGuard<'_>, TryError<RedisError>> {
        //<
        poll(deadline, || self.try_lock())
        //=
        // todo!()
        //>
    }

    fn fence<'a>(guard: &RedisGuard<'a>) -> Option<Fence>
    where
        Self: 'a,
    {
        //<
        Some(Fence::new(guard.lease.fence))
        //=
        // todo!()
        //>
    }

    fn release<'a>(guard: RedisGuard<'a>) -> Result<(), RedisError>
    where
        Self: 'a,
    {
        //<
        guard.unlock()
        //=
        // todo!()
        //>
    }
}
