//! Listings, and the settings of PostgreSQL and of leases in memory, since 0.1.2.

use std::sync::Arc;
use std::time::Duration;

use lockset::remote::backend::{Attempt, Cursor, Op, Page, Renewed, Request};
use lockset::remote::in_memory::InMemory;
use lockset::remote::postgres::Postgres;
use lockset::remote::{LeaseStore, Listed, Listing, Status, Withdrawn};
use lockset::{Locks, Name, block_on};

use crate::Result;

pub fn run() -> Result {
    let locks = Locks::new(Paged(InMemory::new()));
    let _lease = locks.mutex("job")?.lock()?;
    let mut listing: Listing = locks.list("j");
    let Listed { name, status, .. } = listing.next().expect("a lock")?;
    assert_eq!((name.as_str(), status.holders.len()), ("job", 1));
    assert!(block_on(listing.next_async()).is_none());

    let postgres = || Postgres::new("postgres://127.0.0.1:1/db");
    let _: Postgres = postgres()?.with_number_keys()?.with_schema("app")?.with_prefix("shop_")?;
    assert!(postgres()?.with_password_file("").is_err());
    assert!(postgres()?.with_client_certificate(b"", b"").is_err());
    for query in ["leases=sessions", "keys=number", "leases=rows&lockset_schema=app&prefix=shop_"] {
        lockset::open_server(&format!("postgres://127.0.0.1:1/db?{query}"))?;
    }

    let rows = Locks::new(postgres()?.with_row_leases()?);
    assert!(Locks::in_memory_like(&rows).semaphore("pool", 2).is_ok());
    let sessions = InMemory::new().like(Arc::new(postgres()?));
    assert!(Locks::new(sessions).semaphore("pool", 2).is_err());
    Ok(())
}

/// A store whose first page has no held lock.
struct Paged(InMemory);

impl LeaseStore for Paged {
    fn label(&self) -> &str {
        "paged"
    }

    fn key_prefix(&self) -> &str {
        self.0.key_prefix()
    }

    fn attempt<'a>(&'a self, request: &'a Request, patience: Duration) -> Op<'a, Attempt> {
        self.0.attempt(request, patience)
    }

    fn renew<'a>(&'a self, request: &'a Request) -> Op<'a, Renewed> {
        self.0.renew(request)
    }

    fn release<'a>(&'a self, request: &'a Request) -> Op<'a, Withdrawn> {
        self.0.release(request)
    }

    fn list<'a>(&'a self, prefix: &'a str, cursor: Option<&'a Cursor>) -> Op<'a, Page> {
        if cursor.and_then(Cursor::get::<usize>).is_some() {
            return self.0.list(prefix, None);
        }
        let free = Listed::new(Name::new("jam").expect("a name"), Status::default());
        let page = Page::new(vec![free], Some(Cursor::new(Page::SIZE)));
        assert!(page.next.is_some() && page.locks.len() == 1);
        Box::pin(async { Ok(page) })
    }
}
