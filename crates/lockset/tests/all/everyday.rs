//! Tests what a first program relies on: methods without imported traits, `?`, conversions and
//! serde. No trait of a lock may be imported at the top of this file.

#![deny(unused_must_use)]

use std::collections::HashSet;
use std::error::Error as _;
use std::sync::Arc;
use std::time::Duration;

use lockset::recipes::{OncePerSlot, Slot, Turn};
use lockset::remote::SlotState;
use lockset::{
    Deadline, DynLeaseLock, Error, ErrorKind, FileLock, Locks, Loss, Mutex, Opened, Optional,
    Renewal,
};

const HOUR: Duration = Duration::from_secs(60 * 60);

/// Calls all twelve methods of a lock that readers can share, and checks the mode of each.
macro_rules! readers_share_and_writers_do_not {
    ($lock:expr) => {{
        let (lock, passed) = ($lock, Deadline::after(Duration::ZERO));
        let readers = (lock.read()?, lock.read_async().await?);
        assert!(
            lock.try_read().optional()?.is_some()
                && lock.try_read_async().await.optional()?.is_some()
        );
        assert!(lock.read_until(passed).optional()?.is_some());
        assert!(lock.read_until_async(passed).await.optional()?.is_some());
        assert!(
            lock.try_lock().optional()?.is_none()
                && lock.try_lock_async().await.optional()?.is_none()
        );
        assert!(lock.lock_until(passed).optional()?.is_none());
        assert!(lock.lock_until_async(passed).await.optional()?.is_none());
        drop(readers);
        let writer = lock.lock()?;
        assert!(lock.try_read().optional()?.is_none());
        drop(writer);
        let _writer = lock.lock_async().await?;
        assert!(lock.try_read().optional()?.is_none());
    }};
}

#[tokio::test]
async fn locks_need_no_imported_trait() -> Result<(), Error> {
    let (dir, locks) = (tempfile::tempdir().unwrap(), Locks::in_memory());
    readers_share_and_writers_do_not!(Arc::new(FileLock::open(dir.path().join("file"))?));
    #[cfg(target_os = "linux")]
    readers_share_and_writers_do_not!(
        lockset::file::RangeLock::open(dir.path().join("pages"))?.range(..64)?
    );
    readers_share_and_writers_do_not!(locks.rw_lock("book")?);

    let pool = locks.semaphore("pool", 3)?;
    let _all = (pool.acquire(1)?, pool.acquire_async(2).await?);
    assert!(
        pool.try_acquire(1).optional()?.is_none()
            && pool.try_acquire_async(1).await.optional()?.is_none()
    );

    let boxed: Box<dyn DynLeaseLock> = Box::new(locks.mutex("boxed")?);
    let lease = boxed.lock()?;
    assert!(!lease.lost().is_lost() && boxed.try_lock().optional()?.is_none());
    lease.release()?;

    // With the trait `Lock` in scope, this would return a `Result`.
    let counter = Arc::new(Mutex::new(0));
    *counter.lock() += 1;
    Ok(())
}

#[tokio::test]
async fn opened_lock_is_used_as_it_is() -> Result<(), Error> {
    let dir = tempfile::tempdir().unwrap();
    let file = Opened::File(FileLock::open(dir.path().join("file"))?);
    for (lock, fence) in [(file, None), (Opened::Lease(Locks::in_memory().mutex("job")?), Some(1))]
    {
        let guard = lock.lock_async().await?;
        assert_eq!(guard.fence().map(u64::from), fence);
        assert!(
            lock.try_lock().optional()?.is_none()
                && lock.try_lock_async().await.optional()?.is_none()
        );
        tokio::spawn(guard.release_async()).await.unwrap()?;
        lock.lock_until(HOUR.into()).optional()?.unwrap().release()?;
        lock.into_lock().lock()?.release()?;
    }
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn loss_passes_through_the_question_mark() {
    let job = async || -> Result<(), Error> {
        let lock = Locks::in_memory().mutex("job")?.with_renewal(Renewal::Never);
        lock.lock_async().await?.run(std::future::pending()).await
    };
    let error = job().await.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::Lost);
    assert_eq!(error.source().unwrap().downcast_ref(), Some(&Loss::Expired));
}

#[test]
fn deadlines_with_one_instant_are_equal() {
    let after = Deadline::from(HOUR);
    let at = Deadline::from(after.instant().unwrap());
    assert_eq!((after.timeout(), at.timeout()), (Some(HOUR), None));
    assert_eq!(HashSet::from([after, at]).len(), 1);
    assert!(matches!(Duration::MAX.into(), Deadline::NEVER));
}

#[tokio::test(start_paused = true)]
async fn slot_in_a_store_is_run_once() -> Result<(), Error> {
    let locks = Locks::in_memory();
    let job = OncePerSlot::in_store(locks.mutex("nightly")?);
    let begin = |slot| {
        let job = job.clone();
        tokio::spawn(async move { job.begin_async(Slot::new(slot), HOUR.into()).await })
    };
    let running = begin(1).await.unwrap()?;
    assert!(matches!(running, Turn::Ours(_)));
    assert_eq!(begin(2).await.unwrap().unwrap_err().kind(), ErrorKind::TimedOut);
    drop(running);
    assert!(matches!(begin(1).await.unwrap()?, Turn::Taken));
    assert!(matches!(begin(2).await.unwrap()?, Turn::Ours(_)), "a timeout used up its slot");
    assert_eq!(locks.record_slot_async("nightly", 2).await?, SlotState::Old);
    Ok(())
}

#[cfg(feature = "serde")]
mod stored {
    use std::fmt::Debug;

    use lockset::remote::{RequestId, Ticket, backend::Mode};
    use lockset::{Fence, Name};
    use serde::{Serialize, de::DeserializeOwned};
    use serde_json::{Value, from_value, json, to_value};

    use super::*;

    fn both_ways<T: Serialize + DeserializeOwned + PartialEq + Debug>(value: &T) -> Value {
        let written = to_value(value).unwrap();
        assert_eq!(from_value::<T>(written.clone()).unwrap(), *value);
        written
    }

    #[test]
    fn values_keep_their_form() -> Result<(), Error> {
        let values = (Fence::new(3), Slot::new(4), Name::new("job")?, Mode::Shared);
        assert_eq!(both_ways(&values), json!([3, 4, "job", "shared"]));

        let locks = Locks::in_memory();
        let lease = locks.mutex("job")?.with_ttl(HOUR)?.lock()?;
        let status = locks.inspect("job")?;
        assert_eq!(both_ways(&status)["holders"][0]["id"], status.holders[0].id.to_string());
        let ticket = lease.into_ticket();
        assert_eq!(both_ways(&ticket), ticket.to_string());

        let holder =
            json!({ "pid": 7, "command": "a", "mode": "shared", "since": null, "note": "b" });
        let file = json!({ "holders": [holder], "waiting": [], "scope": "machine" });
        assert_eq!(both_ways(&from_value::<lockset::file::Status>(file.clone()).unwrap()), file);
        Ok(())
    }

    #[test]
    fn invalid_texts_are_refused() {
        let text = json!("two\nlines");
        assert!(from_value::<Name>(text.clone()).is_err());
        assert!(from_value::<RequestId>(text.clone()).is_err());
        assert!(from_value::<Ticket>(text).is_err());
    }
}
