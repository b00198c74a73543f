//! The interface that each backend implements. It connects a server to the engine, the part of this
//! crate that is the same for all servers.

mod error;
mod hold_back;
mod limits;
mod notice;
mod page;

use core::pin::Pin;
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};

use lockset_api::{Error, ErrorKind, Fence, Name};
use tokio::time::sleep;

use crate::request::{Mode, Request, RequestId};
use crate::{SlotNotes, Slots};

pub use error::StoreError;
#[allow(unused_imports, reason = "only some servers need it")]
pub(crate) use error::with_causes;
pub(crate) use error::{Fault, NotForQuorums};
pub use hold_back::{HoldBack, HoldBackCause};
pub use limits::Limits;
pub use notice::LossNotice;
pub(crate) use notice::Revocable;
pub use page::{Cursor, Listed, Page};

/// An exchange with a server, in progress.
///
/// The future is boxed, so that a store can be chosen at run time. The allocation costs little
/// compared with a round trip.
pub type Op<'a, T> = Pin<Box<dyn Future<Output = Result<T, StoreError>> + Send + 'a>>;

/// A server that keeps leases: the trait that a backend implements.
///
/// The engine does everything else: deadlines, renewals, retries, clean-up and reports of lost
/// leases. So a store need not remember any leases, and most methods are one exchange with the
/// server. The engine calls the methods that return an [`Op`] inside a tokio runtime with time
/// enabled. Methods with a default body are optional: they are for servers that can do more. Such a
/// server may keep a queue of requests, grant shared locks, list holders, or belong to a quorum
/// (several servers that grant a lock by majority).
///
/// What a store promises:
/// 1. A name never has more holders at once than the holders' [`Mode`]s allow. A holder whose lease
///    has expired does not count; only the server's clock decides whether a lease has expired.
/// 2. Each grant of a name has a greater [fence](Fence) than all earlier grants of that name.
/// 3. [`renew`](Self::renew) and [`release`](Self::release) act only on the request with the given
///    id, however late they arrive.
/// 4. If a request has several names, they are granted together or not at all.
/// 5. If the store sends an exchange again, the server recognises the earlier copy. A copy of an
///    attempt that arrives after the request's release leaves nothing behind. The engine never
///    attempts with an id that it has released.
pub trait LeaseStore: Send + Sync + 'static {
    /// Returns the server's name for messages: its URL, without secrets. The URL has every setting
    /// that decides which lock a name means.
    fn label(&self) -> &str;

    /// Removes the store's passwords from `text`, which may quote the server. The engine passes the
    /// text of each [`StoreError`] through this method. By default, it changes nothing.
    ///
    /// The text also has the store's own words. To remove a password that is one of them would give
    /// it away. So Lockset's stores remove an ordinary word only from the answer to their login.
    fn redact(&self, text: &mut String) {
        let _ = text;
    }

    /// Returns an error for locks that this server cannot provide. Nothing is sent. By default, a
    /// store provides exclusive locks with one name, which may be any [`Name`].
    ///
    /// # Errors
    ///
    /// [`ErrorKind::Unsupported`] for the mode or the number of names, and
    /// [`ErrorKind::InvalidName`] for a name. The text gives the reason.
    fn check(&self, names: &[Name], mode: Mode) -> Result<(), Error> {
        let refuse =
            |what| Err(Error::new(ErrorKind::Unsupported, format!("this server has no {what}")));
        match (names, mode) {
            ([_], Mode::Exclusive) => Ok(()),
            (_, Mode::Exclusive) => refuse("locks on several names at once"),
            (_, Mode::Shared) => refuse("shared locks"),
            (_, Mode::Permits { .. }) => refuse("permits"),
        }
    }

    /// Takes the lock if it is free, in one atomic step on the server.
    ///
    /// If the lock is taken, a server with queues adds the request to the lock's queue, for at most
    /// `time_left`, the time until the caller's deadline. With no time left, the request does not
    /// join the queue.
    ///
    /// The engine repeats the attempt whenever [`wait`](Self::wait) returns [`Wake::Retry`], and
    /// may repeat it after an error. The request then keeps its place in the queue. If the request
    /// has been granted the lock meanwhile, the repeated attempt also renews the lease, because the
    /// engine counts the lease from the latest attempt.
    fn attempt<'a>(&'a self, request: &'a Request, time_left: Duration) -> Op<'a, Attempt>;

    /// Waits until the server grants the lock, or until there is a reason to attempt again. If the
    /// server sends no notifications, this is only a pause.
    ///
    /// `round` is the number of attempts so far, and `held` is the duration that the latest attempt
    /// returned. The engine sets no time limit except the caller's deadline. So the wait has to end
    /// by itself if no more news can arrive, for example because the connection broke.
    fn wait<'a>(&'a self, request: &'a Request, round: u32, held: Duration) -> Op<'a, Wake> {
        let _ = request;
        Pauses::COMMON.wait(round, held)
    }

    /// Returns what keeps a waiting request from a lock that may be free, such as the store's own
    /// limit of connections. Nothing is sent. The engine asks when the caller's deadline passes,
    /// and ends the wait with this error instead of a timeout. By default, there is no obstacle. A
    /// store that wraps another one has to pass this on.
    fn obstacle(&self, request: &Request) -> Option<StoreError> {
        let _ = request;
        None
    }

    /// Grants the lock to waiters that wait only because this request is ahead of them. The engine
    /// calls this now and then while a request for several names is queued. Such a waiter may hold
    /// one of the request's other names, so the two could wait for each other for ever.
    ///
    /// In each queue in which the request is first, the store visits the waiters in order. It grants
    /// the lock to each waiter for which all its names have room. It stops at the first waiter that
    /// has a single name and no room. The request keeps its places. By default, no waiter passes.
    #[doc(hidden)]
    fn let_pass<'a>(&'a self, request: &'a Request) -> Op<'a, Passed> {
        let _ = request;
        Box::pin(async { Ok(Passed::None) })
    }

    /// Makes the lease last for [`Request::ttl`] from now, if the request still holds the lock.
    fn renew<'a>(&'a self, request: &'a Request) -> Op<'a, Renewed>;

    /// Renews several leases, and returns an answer for each of them, in the same order. An error
    /// of the whole call counts for all of them. By default, this calls [`renew`](Self::renew) for
    /// one lease after the other.
    fn renew_many<'a>(
        &'a self,
        requests: &'a [&'a Request],
    ) -> Op<'a, Vec<Result<Renewed, StoreError>>> {
        Box::pin(async move {
            let mut answers = Vec::with_capacity(requests.len());
            for request in requests {
                answers.push(self.renew(request).await);
            }
            Ok(answers)
        })
    }

    /// Returns how many leases the engine may give to one call of [`renew_many`](Self::renew_many).
    /// A lease counts once for each of its names. Such a call should keep the server busy for a few
    /// milliseconds at most. The default is 1: the engine then renews each lease by itself, so that
    /// a slow answer delays no other lease.
    fn renewals_per_call(&self) -> usize {
        1
    }

    /// Releases everything that this request has acquired, including its place in the queue. The
    /// engine may call this at any time, and repeatedly.
    fn release<'a>(&'a self, request: &'a Request) -> Op<'a, Withdrawn>;

    /// Returns the exchanges that a caller can make on its own thread, if the store has such
    /// exchanges. By default, it has none.
    #[doc(hidden)]
    fn direct(&self) -> Option<&dyn Direct> {
        None
    }

    /// Returns the exchange with which a lease passes from one waiter of this process to the next,
    /// if the store has it. By default, it has none, and every waiter joins the server's queue.
    #[doc(hidden)]
    fn relay(&self) -> Option<&dyn Relay> {
        None
    }

    /// Returns the store's own bound on the calls that are under way. By default, it has the defaults
    /// of [`Limits`]. A store that wraps another one has to pass this on.
    fn limits(&self) -> Option<&dyn Limits> {
        None
    }

    /// Lets a lease outlive this process. The engine calls this before it puts the lease into a
    /// ticket, with which another holder can resume the lease. Only a store whose leases end with
    /// their process needs this method. The call may block the thread for the duration of one
    /// exchange.
    fn detach(&self, request: &Request) {
        let _ = request;
    }

    /// Renews a lease from a ticket. By default, this is [`renew`](Self::renew). A store that
    /// implements [`detach`](Self::detach) can also attach the lease to this process here, so that
    /// the lease ends with the process.
    fn resume<'a>(&'a self, request: &'a Request) -> Op<'a, Renewed> {
        self.renew(request)
    }

    /// Gives the store a way to report that the server has ended this request's lease early:
    /// [`LossNotice::tell`] informs the holder. This is for servers that report the end of a lease,
    /// and for servers that end a lease when its connection closes. The engine calls this method
    /// once after each grant, and after a lease is resumed from a ticket. By default, the notice is
    /// ignored.
    fn watch(&self, request: &Request, notice: LossNotice) {
        let _ = (request, notice);
    }

    /// Tells the store that the user has dropped its last [`Locks`](crate::Locks) and lock. Leases,
    /// waits and their releases may still use the store. A store that should be closed when that
    /// drop returns can block briefly here, until the releases are done. If leases are left, this
    /// is called again when [`release`](crate::RemoteLease::release) has released the last one. By
    /// default, nothing happens.
    fn wind_down(&self) {}

    /// Returns a store for the same server that a forked child can use. The new store shares no
    /// connection, thread or mutex with this store, which belongs to the child's parent.
    ///
    /// By default, returns `None`. The child then uses this store itself, but only if its parent
    /// has made no request before the fork. Otherwise, the child's requests fail.
    ///
    /// # Errors
    ///
    /// If the child cannot use the server. The text gives the reason.
    fn reopen(&self) -> Result<Option<Arc<dyn LeaseStore>>, Error> {
        Ok(None)
    }

    /// Returns whether the server counts its leases by this machine's monotonic clock, which may
    /// stand still while the machine is suspended. If so, the engine also ignores the time of a
    /// suspension. The default is `false`: the server is on another machine, so leases continue to
    /// run out during a suspension.
    fn is_suspended_with_client(&self) -> bool {
        false
    }

    /// Returns whether the store has just heard from other servers that can replace a failed one.
    /// If so, its address is right, and a waiter outlasts a failure even of its first attempt. The
    /// default is `false`.
    fn may_fail_over(&self) -> bool {
        false
    }

    /// Returns the text that the user has put before the store's keys. A store that wraps another
    /// one has to pass this on, because `etcd::while_held` names a lease's key. By default, it is empty.
    fn key_prefix(&self) -> &str {
        ""
    }

    /// Lists who holds a lock and who waits for it.
    fn inspect<'a>(&'a self, name: &'a Name) -> Op<'a, Status> {
        let _ = name;
        Box::pin(async { Err(StoreError::refused("it keeps no record of holders and waiters")) })
    }

    /// For `lockset status`: asks each server of a quorum about a lock. Returns an entry for each of
    /// them, which is an error if the server cannot vote. By default, there are no entries.
    #[doc(hidden)]
    fn check_servers<'a>(&'a self, name: &'a Name) -> Op<'a, Vec<Result<(), Error>>> {
        let _ = name;
        Box::pin(async { Ok(Vec::new()) })
    }

    /// Returns one page of the held locks whose names begin with `prefix`. `cursor` is `None` for
    /// the first page, and otherwise the [`next`](Page::next) of the previous page.
    ///
    /// A lock that is held during the whole listing must be on a page. Each page should cost the
    /// server about the same, however many locks there are: see [`Page::SIZE`]. A page may also
    /// have locks without a holder or with another prefix, which the engine leaves out.
    fn list<'a>(&'a self, prefix: &'a str, cursor: Option<&'a Cursor>) -> Op<'a, Page> {
        let _ = (prefix, cursor);
        Box::pin(async { Err(StoreError::refused("it cannot list its locks")) })
    }

    /// Ends the lease of a holder that [`inspect`](Self::inspect) has listed, usually a holder in
    /// another process. By default, this is a [`release`](Self::release) with the holder's id. Such
    /// a release is enough unless a lease belongs to a session.
    fn revoke<'a>(&'a self, name: &'a Name, holder: RequestId) -> Op<'a, Withdrawn> {
        Box::pin(async move {
            if holder == RequestId::FOREIGN {
                return Err(StoreError::refused(
                    "another program holds the lock: stop that program, or delete its key",
                ));
            }
            let request = Request::new(name.clone(), REVOCATION).map_err(StoreError::refused)?;
            self.release(&Request { id: holder, ..request }).await
        })
    }

    /// Records that the job of this name has begun in `slot`. A slot is the number of a period in
    /// which the job may run once. That number is at most `i64::MAX`. Of all calls with one name
    /// and slot, at most one may return [`SlotState::New`].
    ///
    /// The store keeps the thousand greatest slots of each name, without a time limit. A slot that
    /// is less than all of these thousand slots counts as recorded.
    fn record_slot<'a>(&'a self, name: &'a Name, slot: u64) -> Op<'a, SlotState> {
        let _ = (name, slot);
        Box::pin(async { Err(StoreError::refused("it keeps no record of slots")) })
    }

    /// Like [`record_slot`](Self::record_slot), for a slot that began at this time. A server that
    /// can lose writes fails if it has no record of the slot, and has lost writes since then.
    #[doc(hidden)]
    fn record_slot_since<'a>(
        &'a self,
        name: &'a Name,
        slot: u64,
        start: Option<SystemTime>,
    ) -> Op<'a, SlotState> {
        let _ = start;
        self.record_slot(name, slot)
    }

    /// Returns the error of [`record_slot_since`](Self::record_slot_since), or whether
    /// the slot is new, but records nothing. The default is for servers that cannot lose their data.
    #[doc(hidden)]
    fn check_slot<'a>(
        &'a self,
        name: &'a Name,
        slot: u64,
        start: Option<SystemTime>,
    ) -> Op<'a, SlotState> {
        let _ = (name, slot, start);
        Box::pin(async { Ok(SlotState::New) })
    }

    /// Returns the recorded slots of this name, and the notes on them. The answer includes every
    /// change that was confirmed before the call. The call changes nothing on the server.
    fn slots<'a>(&'a self, name: &'a Name) -> Op<'a, Slots> {
        let _ = name;
        Box::pin(async { Err(StoreError::refused("it does not show its slots")) })
    }

    /// Adds a note on the slots of this name, and then removes others. The store keeps a note until
    /// it is removed, and as safely as a slot.
    #[doc(hidden)]
    fn note_slots<'a>(&'a self, name: &'a Name, notes: &'a SlotNotes) -> Op<'a, ()> {
        let _ = (name, notes);
        Box::pin(async { Err(StoreError::refused("it keeps no notes on slots")) })
    }

    /// In a quorum: records a slot like [`record_slot`](Self::record_slot), and says how far the
    /// answer can be trusted. The default is for servers that cannot lose their data.
    #[doc(hidden)]
    fn vote_on_slot<'a>(&'a self, name: &'a Name, slot: u64) -> Op<'a, SlotVote> {
        Box::pin(async move {
            Ok(match self.record_slot(name, slot).await? {
                SlotState::New => SlotVote::New { intact: Duration::MAX },
                SlotState::Old => SlotVote::Old { age: Duration::MAX },
            })
        })
    }

    /// In a quorum: sets the fence of all the request's names to `fence`, if the request still
    /// holds these names and none of them has a greater fence.
    ///
    /// Both conditions and the change are one atomic step. A server can belong to a quorum only if
    /// its store implements this method and respects [`Request::floor`].
    fn raise<'a>(&'a self, request: &'a Request, fence: Fence) -> Op<'a, Raised> {
        let _ = (request, fence);
        unsupported_in_quorum()
    }

    /// In a quorum: returns what the server remembers of the quorum, or `None` if it remembers
    /// nothing. If the server is not a member, this memory is [outdated](Memory::outdated). This
    /// method is needed only for servers that can lose their data.
    #[doc(hidden)]
    fn recall(&self) -> Op<'_, Option<Memory>> {
        unsupported_in_quorum()
    }

    /// In a quorum: makes the server a member after a waiting period. The period lasts for
    /// `abstinence`. It begins with the server's restart if the server knows that time, and
    /// otherwise with the first call of this method. The server measures the period itself, and
    /// grants no locks in the quorum until the period is over. As a member, the server starts with
    /// `memory`, which combines what all servers of the quorum remember. If the server restarts or
    /// loses its data, it loses its membership, and the period starts anew.
    #[doc(hidden)]
    fn enroll(&self, abstinence: Duration, memory: Memory) -> Op<'_, Enrolled> {
        let _ = (abstinence, memory);
        unsupported_in_quorum()
    }
}

/// Exchanges for a caller that blocks its thread until the answer arrives.
///
/// The engine normally passes each exchange to a thread of its own, and passes the answer back. With
/// a database inside the process, these two thread switches take longer than the exchange. If a store
/// has this trait, the blocking caller polls the store's futures itself, including that of
/// [`wait`](LeaseStore::wait).
///
/// The caller calls these two methods and makes the *first* poll, so both may block briefly. Later
/// polls must not block, because the engine's thread finishes an exchange that the caller has given up.
#[doc(hidden)]
pub trait Direct: Sync {
    /// Like [`LeaseStore::attempt`]. `time_left` is the time until the caller's deadline, or zero
    /// if the caller only tries the lock. If the deadline is near, this method should not block.
    fn attempt_blocking<'a>(&'a self, request: &'a Request, time_left: Duration)
    -> Op<'a, Attempt>;

    /// Like [`LeaseStore::release`].
    fn release_blocking<'a>(&'a self, request: &'a Request) -> Op<'a, Withdrawn>;
}

/// The exchange with which a process keeps a lock for its own waiters.
///
/// While no other process waits for a lock, the engine passes the lease from one holder to the next
/// without an exchange. On the server, the lease stays under the id of its first holder. Each
/// holder needs a fence of its own, so the server reserves fences for several holders at a time. The
/// engine calls [`watch`](LeaseStore::watch) for each holder, with that one id.
#[doc(hidden)]
pub trait Relay: Sync {
    /// Keeps the lease for `successors` further holders, or releases it. `request` is exclusive and
    /// has one name. The server does the first of these that applies, in one atomic step:
    ///
    /// 1. If the request does not hold the lock, or its lease has expired, the server acts as for
    ///    [`release`](LeaseStore::release), and answers [`Relayed::Released`].
    /// 2. If the fence of the lease on the server is not `latest`, the call is a late or repeated
    ///    copy. The server changes nothing, and answers [`Relayed::Outdated`].
    /// 3. If the lock's queue is not empty, if `successors` is 0, or if the server may hold the
    ///    lock back, it acts as in case 1.
    /// 4. The server raises the fence of the lock and of the lease by at least `successors`, renews
    ///    the lease, and answers [`Relayed::Kept`].
    fn pass_on<'a>(
        &'a self,
        request: &'a Request,
        latest: Fence,
        successors: u32,
    ) -> Op<'a, Relayed>;
}

/// The server's answer to [`Relay::pass_on`].
#[doc(hidden)]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Relayed {
    /// The lease lasts for another TTL, and has this fence now. The successors get this fence and
    /// the fences directly below it.
    Kept(Fence),
    /// The server has released the request.
    Released {
        /// Whether the request held the lock.
        withdrawn: Withdrawn,
        /// The length of the lock's queue before the release, or more if places in it are empty.
        waiters: usize,
    },
    /// The lease has another fence than the call expected. Nothing has changed.
    Outdated,
}

/// The TTL of the request that revokes a lease. Stores derive their time limits from it.
const REVOCATION: Duration = Duration::from_secs(10);

fn unsupported_in_quorum<'a, T>() -> Op<'a, T> {
    Box::pin(async { Err(StoreError::refused(NotForQuorums)) })
}

/// The server's answer to an attempt.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Attempt {
    /// The request holds the lock, with this fence.
    Granted(Fence),
    /// The request holds the lock, but under this id instead of its own. This is for a store that
    /// makes several tries for one request, each with an id of its own.
    GrantedAs(Fence, RequestId),
    /// The lock is taken, or earlier requests wait for it. The attempt left nothing behind.
    Busy {
        /// How long to wait at most before the next attempt: usually until the next lease expires.
        /// The lock may be released earlier.
        held: Duration,
    },
    /// The lock is taken, or earlier requests wait for it. The request is in the lock's queue.
    Queued {
        /// As for [`Busy`](Self::Busy).
        held: Duration,
    },
    /// The server may have forgotten a lease on the lock. A request that waits may be in the lock's
    /// queue.
    #[doc(hidden)]
    HeldBack(HoldBack),
    /// The server is not a member of its quorum: it is new, has restarted, or has lost its data. It
    /// may have forgotten grants. Returned only for a request with a [floor](Request::floor).
    #[doc(hidden)]
    Stranger,
    /// Like [`Busy`](Self::Busy), for a lock that has a holder and no waiters. Returned only for a
    /// request with a [floor](Request::floor). With this answer, a quorum can tell a held lock from
    /// split votes. If its servers answer `Busy` instead, split votes count as a held lock.
    VotedFor {
        /// A hash of the holder's id, which is the same on all servers of the quorum.
        rival: u64,
        /// As for [`Busy`](Self::Busy).
        held: Duration,
    },
}

/// News for a waiter.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Wake {
    /// The server has granted the lock to the waiter.
    Granted(Grant),
    /// The waiter should attempt again.
    Retry,
}

/// A grant to a waiter.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Grant {
    /// As for [`Attempt::Granted`].
    pub fence: Fence,
    /// An instant that was certainly before the server started to count the TTL. The closer this
    /// instant is to that start, the more of the lease is left. A later instant could lead to two
    /// holders.
    pub since: Instant,
    /// The id that holds the lock, if it is not the request's own: see [`Attempt::GrantedAs`].
    pub held_as: Option<RequestId>,
}

impl Grant {
    /// Creates a grant with this fence. The server must have made the grant after `since`.
    #[must_use]
    pub const fn new(fence: Fence, since: Instant) -> Self {
        Self { fence, since, held_as: None }
    }

    /// Sets the id that holds the lock, if it is not the request's own.
    #[must_use]
    pub const fn held_as(self, id: RequestId) -> Self {
        Self { held_as: Some(id), ..self }
    }
}

/// Whether waiters have [passed](LeaseStore::let_pass) a request.
#[doc(hidden)]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[allow(clippy::exhaustive_enums, reason = "there is no third answer")]
pub enum Passed {
    /// At least one waiter was granted its lock.
    Some,
    /// No waiter could be served.
    None,
}

/// The server's answer to a renewal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Renewed {
    /// The lease lasts for another TTL.
    Yes,
    /// The request no longer holds the lock.
    Gone,
}

/// The server's answer to a release.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "serde", serde(rename_all = "snake_case"))]
#[non_exhaustive]
pub enum Withdrawn {
    /// The request held the lock, and has released it.
    Freed,
    /// The request did not hold the lock.
    NotHeld,
}

/// The server's answer to a request to record a slot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "serde", serde(rename_all = "snake_case"))]
#[allow(clippy::exhaustive_enums, reason = "there is no third answer")]
pub enum SlotState {
    /// This request has recorded the slot.
    New,
    /// The slot was recorded before, or is so old that it counts as recorded.
    Old,
}

impl SlotState {
    /// How many slots of each name a store keeps. With one slot a minute, the kept slots cover most
    /// of a day. That is far more than the usual difference between two machines' clocks.
    pub(crate) const KEPT: usize = 1000;

    #[expect(clippy::fn_params_excessive_bools, reason = "not a public function")]
    pub(crate) const fn new_if(is_new: bool) -> Self {
        if is_new { Self::New } else { Self::Old }
    }
}

/// The answer of a server in a quorum to a request to record a slot.
#[doc(hidden)]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum SlotVote {
    /// This request has recorded the slot.
    New {
        /// For how long the server has certainly forgotten nothing, or [`Duration::MAX`] if it has
        /// never forgotten anything.
        intact: Duration,
    },
    /// The slot was recorded before, or is so old that it counts as recorded.
    Old {
        /// How long ago the slot was recorded, or [`Duration::MAX`] if the server does not know.
        age: Duration,
    },
    /// The server did not know the slot, but is not a member of its quorum.
    Stranger,
}

/// The answer of a server in a quorum to a request to raise a lock's fence.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Raised {
    /// The server has set the lock's fence to the requested value.
    Yes,
    /// The request no longer holds the lock, or the lock's fence is greater already.
    No,
}

/// What a server remembers of its quorum. [`LeaseStore::enroll`] sets the first values.
#[doc(hidden)]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Memory {
    /// The greatest fence that the server has granted in the quorum, for any lock.
    pub top: Fence,
    /// The longest TTL that the server has granted in the quorum.
    pub longest: Duration,
    /// Whether the server may have forgotten later grants. It then grants nothing until it is
    /// [enrolled](LeaseStore::enroll).
    pub is_outdated: bool,
}

impl Memory {
    /// Creates the record of a server that is a member of its quorum.
    #[must_use]
    pub const fn new(top: Fence, longest: Duration) -> Self {
        Self { top, longest, is_outdated: false }
    }

    /// Marks the record as that of a server which is not a member.
    #[must_use]
    pub const fn outdated(self) -> Self {
        Self { is_outdated: true, ..self }
    }
}

/// The answer of a server that is asked to join a quorum.
#[doc(hidden)]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Enrolled {
    /// The server is a member.
    Yes,
    /// The server becomes a member if it is asked again after this time.
    In(Duration),
}

/// A server's record of one lock, at one moment. The lock may have changed since.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[non_exhaustive]
pub struct Status {
    /// The fence of the latest grant, if the server remembers one.
    pub fence: Option<Fence>,
    /// The holders of the lock.
    pub holders: Vec<Party>,
    /// The waiters, in the order in which they are served. With MySQL and with PostgreSQL's
    /// sessions, the list has only the first waiter from each of the other processes.
    pub waiters: Vec<Party>,
}

/// One holder, or one waiter.
#[derive(Clone, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[non_exhaustive]
pub struct Party {
    /// The request that holds or waits.
    pub id: RequestId,
    /// Who made the request: program, process and machine.
    pub holder: String,
    /// The note of the requester, see [`RemoteLock::with_note`](crate::RemoteLock::with_note).
    pub note: Option<String>,
    /// The [`weight`](Mode::weight) of the request's mode, which measures how much of the lock's
    /// capacity the request holds or asks for.
    pub weight: u32,
    /// How long the request has held the lock, or waited for it. With etcd and ZooKeeper, a
    /// holder's time includes its wait.
    pub since: Duration,
    /// Time until the lease or the wait expires, unless it is renewed. Not every server knows this
    /// time: ZooKeeper, for example, reports the whole timeout of the session.
    pub remaining: Duration,
    /// What the requester has recorded for `lockset status` and `lockset unlock`, such as the start
    /// time of its process. The format is private. The text is empty for a requester that has used
    /// [`with_holder`](crate::Locks::with_holder).
    #[cfg_attr(feature = "serde", serde(default))]
    pub details: String,
}

impl Party {
    /// Creates a party that has held or waited for `since`, and has `remaining` left. `holder` is
    /// the text of [`Request::holder`].
    #[must_use]
    pub fn new(
        id: RequestId,
        mut holder: String,
        weight: u32,
        since: Duration,
        remaining: Duration,
    ) -> Self {
        let (readable, details) = crate::holder::split(&holder);
        let details = details.unwrap_or_default().to_owned();
        holder.truncate(readable.len());
        Self { id, holder, note: None, weight, since, remaining, details }
    }

    /// Sets the note.
    #[must_use]
    pub fn with_note(self, note: Option<String>) -> Self {
        Self { note, ..self }
    }
}

/// The pauses of a waiter whose server sends no notifications.
///
/// Each pause is twice as long as the previous pause, up to a limit. The first pauses are short,
/// since most locks are held briefly. Later pauses are long, so that a waiter costs the server
/// little.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Pauses {
    pub(crate) first: Duration,
    pub(crate) longest: Duration,
}

impl Pauses {
    /// The first pause lasts for a few round trips, and the longest pause allows ten attempts a
    /// second.
    pub(crate) const COMMON: Self =
        Self { first: Duration::from_millis(5), longest: Duration::from_millis(100) };

    /// Waits after the `round`-th failed attempt, at most until the holder's lease can expire.
    pub(crate) fn wait<'a>(self, round: u32, held: Duration) -> Op<'a, Wake> {
        let pause = self.pause(round).min(held);
        Box::pin(async move {
            sleep(pause).await;
            Ok(Wake::Retry)
        })
    }

    /// Returns the pause after the `round`-th failed attempt.
    pub(crate) fn pause(self, round: u32) -> Duration {
        // Nine doublings, a factor of 512, are enough to reach `longest` in all uses.
        (self.first * 2_u32.pow(round.clamp(1, 10) - 1)).min(self.longest)
    }
}
