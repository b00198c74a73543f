//! The tests that every store passes if it renews in batches and passes leases on.

use lockset_remote::Locks;
use lockset_remote::sqlite::Sqlite;

use super::open;
use crate::common::crowd;

#[test]
fn batch_renews_what_is_held() {
    crowd::batch_renews_what_is_held(&open().0);
}

#[test]
fn batch_renews_no_expired_lease() {
    crowd::batch_renews_no_expired_lease(&open().0);
}

#[test]
fn lease_is_kept_only_without_waiters() {
    crowd::lease_is_kept_only_without_waiters(&open().0);
}

#[test]
fn threads_take_turns() {
    let folder = tempfile::tempdir().unwrap();
    crowd::threads_take_turns(|| Locks::new(Sqlite::open(folder.path().join("locks.db")).unwrap()));
}
