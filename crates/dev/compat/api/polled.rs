//! The teaching locks behind the traits, since 0.1.5.

use std::fmt::Debug;
use std::time::{Duration, Instant};

use lockset::lock_api::{Mutex, RawMutex, RawRwLock, RwLock};
use lockset::mutex::ladder as mutexes;
use lockset::semaphore::ladder::{self as semaphores, RawSemaphore};
use lockset::{AcquireError, Deadline, Lock, Permits, SharedLock};

use crate::Result;

const BRIEFLY: Duration = Duration::from_millis(1);

static VISITS: Mutex<lockset_mutex::ladder::Polled<mutexes::Ticket>, u32> = Mutex::new(0);

pub fn run() -> Result {
    exclusive(&VISITS)?;
    mutex::<mutexes::TestAndSet>()?;
    mutex::<mutexes::TestAndTestAndSet>()?;
    mutex::<mutexes::BackOff>()?;
    mutex::<mutexes::Ticket>()?;
    mutex::<mutexes::Clh>()?;
    mutex::<mutexes::Mcs>()?;
    mutex::<mutexes::YieldAndPark>()?;
    mutex::<mutexes::TwoState>()?;
    mutex::<mutexes::ThreeState>()?;
    mutex::<mutexes::ParkingTable>()?;
    mutex::<mutexes::BoundedBypass>()?;
    mutex::<mutexes::Asymmetric>()?;

    rw_lock::<mutexes::ReadersFirst>()?;
    rw_lock::<mutexes::WritersFirst>()?;
    rw_lock::<mutexes::InTurn>()?;

    semaphore::<semaphores::MutexCondvar>()?;
    semaphore::<semaphores::CountFutex>()?;
    semaphore::<semaphores::WaitersFlag>()?;
    semaphore::<semaphores::FifoQueue>()?;
    semaphore::<semaphores::GivingUp>()?;
    semaphore::<semaphores::Wakers>()?;
    let queued = lockset_semaphore::ladder::Polled::<semaphores::FifoQueue>::new(1);
    assert_eq!(queued.waiting(), 0);

    fn shared<T: Send + Sync + Debug>() {}
    shared::<mutexes::Polled<mutexes::Ticket>>();
    shared::<semaphores::Polled<semaphores::FifoQueue>>();
    Ok(())
}

fn mutex<R: RawMutex>() -> Result {
    let mutex = Mutex::<mutexes::Polled<R>, u32>::new(0);
    assert!(mutex.try_lock_for(BRIEFLY).is_some());
    assert!(mutex.try_lock_until(Instant::now()).is_some());
    Ok(exclusive(&mutex)?)
}

fn rw_lock<R: RawRwLock>() -> Result {
    let lock = RwLock::<mutexes::Polled<R>, u32>::new(0);
    exclusive(&lock)?;
    let _reader = SharedLock::read(&lock)?;
    assert!(SharedLock::try_read(&lock)?.is_some());
    assert!(lock.read_until(Deadline::after(BRIEFLY))?.is_some());
    assert!(lock.try_write_for(BRIEFLY).is_none());
    Ok(())
}

fn semaphore<S: RawSemaphore>() -> Result {
    exclusive(&semaphores::Polled::<S>::new(1))?;
    let gateway = semaphores::Polled::<S>::new(3);
    let _two: semaphores::Held<'_, S> = gateway.acquire(2)?;
    assert!(gateway.try_acquire(1)?.is_some());
    assert!(gateway.acquire_until(2, Deadline::after(BRIEFLY))?.is_none());
    assert!(matches!(gateway.acquire(4), Err(AcquireError::TooMany { .. })));
    Ok(())
}

fn exclusive<L: Lock>(lock: &L) -> std::result::Result<(), L::Error> {
    let guard = lock.lock()?;
    assert!(lock.try_lock()?.is_none());
    assert!(lock.lock_until(Deadline::after(BRIEFLY))?.is_none());
    L::release(guard)?;
    assert!(lock.try_lock()?.is_some());
    Ok(())
}
