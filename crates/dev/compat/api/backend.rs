//! What a user's own store may leave out of `LeaseStore`, and what it may add, since 0.1.1.

use std::sync::Arc;
use std::time::Duration;

use lockset::remote::backend::{Passed, SlotVote};
use lockset::remote::in_memory::InMemory;
use lockset::remote::{
    Attempt, Direct, LeaseStore, Memory, Op, Renewed, Request, RequestId, SlotState, StoreError,
    Withdrawn,
};
use lockset::{Error, ErrorKind, Fence, Locks, Name, block_on};

use crate::Result;
use crate::api::leases;

pub fn run() -> Result {
    let least = Locks::new(Least(InMemory::new()));
    leases(&least.lock("nightly")?)?;
    let refused = least.rw_lock("catalogue").expect_err("it has only exclusive locks");
    assert_eq!(refused.kind(), ErrorKind::Unsupported);
    assert!(least.record_slot("nightly", 7).is_err());

    let most = Locks::new(Most(InMemory::new()));
    let lock = most.lock("nightly")?;
    leases(&lock)?;
    let ticket = lock.lock()?.into_ticket();
    let fence = ticket.fence();
    assert_eq!(most.resume(ticket)?.fence(), fence);
    assert_eq!(most.record_slot("nightly", 7)?, SlotState::New);
    limits();
    seam()
}

/// Calls the methods that the engine calls only in some situations.
fn seam() -> Result {
    let store = Most(InMemory::new());
    let name = Name::new("job")?;
    let request = Request::new(name.clone(), Duration::from_secs(60))?;
    let direct = store.direct().ok_or("it has direct calls")?;
    let attempt = block_on(direct.attempt_blocking(&request, Duration::ZERO))?;
    assert!(matches!(attempt, Attempt::Granted(_)));
    assert_eq!(block_on(store.revoke(&name, request.id))?, Withdrawn::Freed);
    assert_eq!(block_on(direct.release_blocking(&request))?, Withdrawn::NotHeld);
    assert!(store.reopen()?.is_some());
    assert!(store.is_suspended_with_client());
    assert_eq!(block_on(store.let_pass(&request))?, Passed::None);
    assert!(matches!(block_on(store.vote_on_slot(&name, 7))?, SlotVote::New { intact: _ }));
    assert!(matches!(block_on(store.vote_on_slot(&name, 7))?, SlotVote::Old { age: _ }));
    assert!(store.may_fail_over());
    store.wind_down();
    let mut said = "wrong password swordfish".to_owned();
    store.redact(&mut said);
    assert_eq!(said, "wrong password ***");

    let memory = Memory::new(Fence::new(1), Duration::from_secs(10));
    assert!(!memory.is_outdated);
    assert!(memory.outdated().is_outdated);
    let error: Box<dyn std::error::Error> = StoreError::not_now("it is loading").into();
    assert!(error.is::<StoreError>());
    Ok(())
}

/// Since 0.1.6, a store may let its waiters follow a release at once. It need not say so.
fn limits() {
    use lockset::remote::backend::Limits;

    struct Usual;
    impl Limits for Usual {}
    assert!(!Usual.pipelines_waiters());

    struct Pipelined;
    impl Limits for Pipelined {
        fn pipelines_waiters(&self) -> bool {
            true
        }
    }
    assert_eq!(Pipelined.calls_at_once(), Usual.calls_at_once());
}

/// A store with only the required methods.
struct Least(InMemory);

impl LeaseStore for Least {
    fn label(&self) -> &str {
        "least"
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
}

/// A store with each optional method that 0.1.0 did not have.
struct Most(InMemory);

impl LeaseStore for Most {
    fn label(&self) -> &str {
        "most"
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

    fn direct(&self) -> Option<&dyn Direct> {
        Some(self)
    }

    fn detach(&self, request: &Request) {
        self.0.detach(request);
    }

    fn resume<'a>(&'a self, request: &'a Request) -> Op<'a, Renewed> {
        self.0.resume(request)
    }

    fn reopen(&self) -> std::result::Result<Option<Arc<dyn LeaseStore>>, Error> {
        Ok(Some(Arc::new(Self(InMemory::new()))))
    }

    fn is_suspended_with_client(&self) -> bool {
        true
    }

    fn revoke<'a>(&'a self, name: &'a Name, holder: RequestId) -> Op<'a, Withdrawn> {
        self.0.revoke(name, holder)
    }

    fn record_slot<'a>(&'a self, name: &'a Name, slot: u64) -> Op<'a, SlotState> {
        self.0.record_slot(name, slot)
    }

    fn vote_on_slot<'a>(&'a self, name: &'a Name, slot: u64) -> Op<'a, SlotVote> {
        self.0.vote_on_slot(name, slot)
    }

    fn let_pass<'a>(&'a self, request: &'a Request) -> Op<'a, Passed> {
        self.0.let_pass(request)
    }

    fn may_fail_over(&self) -> bool {
        true
    }

    fn wind_down(&self) {
        self.0.wind_down();
    }

    fn redact(&self, text: &mut String) {
        *text = text.replace("swordfish", "***");
    }
}

impl Direct for Most {
    fn attempt_blocking<'a>(&'a self, request: &'a Request, patience: Duration) -> Op<'a, Attempt> {
        self.0.attempt(request, patience)
    }

    fn release_blocking<'a>(&'a self, request: &'a Request) -> Op<'a, Withdrawn> {
        self.0.release(request)
    }
}
