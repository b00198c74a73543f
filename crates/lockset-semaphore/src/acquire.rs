//! One request for permits, from the call to the grant. Threads and tasks both wait by means of
//! [`Acquire`].

use core::cell::Cell;
use core::fmt;
use core::pin::{Pin, pin};
use core::task::{Context, Poll, Waker};
use core::time::Duration;

use lockset_api::{Deadline, Error, ErrorKind};

use crate::limit::{MAX_PERMITS, Try};
use crate::permit::Reach;
use crate::queue::{Fate, Joined, Node, Place, Wake};
use crate::sync::recording::{Caller, Record};
use crate::{Handle, Permit, Policy, SemaphoreWith, sync};

/// The future of [`SemaphoreWith::acquire_async`] and
/// [`acquire_owned_async`](SemaphoreWith::acquire_owned_async).
///
/// Nothing happens before the first poll. Cancel-safe: if the future is dropped, the request leaves
/// the queue, and permits that were already granted to it are released.
#[must_use = "a future does nothing unless it is awaited"]
pub struct Acquire<S: Handle> {
    semaphore: S,
    stage: Cell<Stage>,
    node: Node,
    caller: Caller,
}

// SAFETY: with a `&Acquire`, other threads can only print the requested number of permits, and that
// number never changes. The field `stage` is used only through a pinned reference, by the one
// thread or task that waits.
unsafe impl<S: Handle + Sync> Sync for Acquire<S> {}

impl<S: Handle> Acquire<S> {
    pub(crate) fn new(semaphore: S, wants: usize, caller: Caller) -> Self {
        Self { semaphore, stage: Cell::new(Stage::New), node: Node::new(wants), caller }
    }

    fn semaphore(&self) -> &SemaphoreWith<S::Policy> {
        self.semaphore.semaphore()
    }

    fn node(self: Pin<&Self>) -> Pin<&Node> {
        // SAFETY: the node is pinned if `self` is, because no code moves it out, not even `Drop`
        // below.
        unsafe { self.map_unchecked(|acquire| &acquire.node) }
    }

    /// Polls the request once. The waiter is the task that `waker` wakes. If there is no waker, the
    /// waiter is this thread. If the result is pending, that task or thread will be woken when the
    /// state of the request changes.
    #[inline]
    fn advance(self: Pin<&Self>, waker: Option<&Waker>) -> Advance<S> {
        let answer = match self.stage.get() {
            Stage::New => match self.semaphore().take(self.node.wants) {
                Try::Taken => Poll::Ready(Ok(self.permit(waker))),
                Try::Closed => Poll::Ready(Err(AcquireError::Closed)),
                Try::Busy => self.join(waker),
            },
            Stage::Queued { .. } => self.check_fate(waker),
            Stage::Done => panic!("{POLLED_AGAIN}"),
        };
        if answer.is_ready() {
            self.stage.set(Stage::Done);
            // SAFETY: a request that has its answer is in no queue.
            unsafe { self.node.set_record(Record::default()) };
        }
        answer
    }

    /// Wraps permits that were just taken, so that they are released even after a panic.
    fn permit(&self, waker: Option<&Waker>) -> Permit<S> {
        Permit::for_waiter(self.semaphore.clone(), self.node.wants, self.caller, waker)
    }

    #[cold]
    fn join(self: Pin<&Self>, waker: Option<&Waker>) -> Advance<S> {
        // Cloning and dropping a waker runs foreign code, so both happen while the queue is
        // unlocked.
        let mut wake = Some(Wake::of(waker));
        let semaphore = self.semaphore();
        let node = self.node();
        // SAFETY: the node is new.
        unsafe { node.set_record(self.caller.record_wait(semaphore, node.wants, waker)) };
        let mut queue = semaphore.queue.lock();
        // SAFETY: the node is new, and `Drop` removes it from the queue.
        let joined = unsafe { queue.join(&semaphore.context(), node, &mut wake) };
        let is_behind_called = S::Policy::RULES.has_grace && queue.has_called();
        drop(queue);
        match joined {
            Joined::Queued(place) => {
                self.stage.set(Stage::Queued { may_spin: place == Place::First });
                // The called waiter may get no processor. If its grace period is over, it gets its
                // permits now, and so do the waiters behind it.
                if is_behind_called {
                    semaphore.serve();
                }
                Poll::Pending
            }
            Joined::Granted => {
                let permit = self.permit(waker);
                drop(wake);
                Poll::Ready(Ok(permit))
            }
            Joined::Closed => Poll::Ready(Err(AcquireError::Closed)),
            Joined::TooMany => Poll::Ready(Err(self.too_many())),
        }
    }

    fn too_many(&self) -> AcquireError {
        AcquireError::TooMany { asked: self.node.wants, limit: self.semaphore().limit() }
    }

    fn check_fate(self: Pin<&Self>, waker: Option<&Waker>) -> Advance<S> {
        match self.node.fate() {
            Fate::Waits => self.wait_on(waker),
            Fate::Called if S::Policy::RULES.has_grace => self.answer_call(),
            Fate::Called => self.take_when_called(waker),
            Fate::Granted => Poll::Ready(Ok(self.permit(waker))),
            Fate::Closed => Poll::Ready(Err(AcquireError::Closed)),
            Fate::Refused => Poll::Ready(Err(self.too_many())),
            Fate::Left => panic!("{POLLED_AGAIN}"),
        }
    }

    /// Stores the current waker, since a task may have a different waker at each poll. A thread has
    /// no waker, so nothing is stored for it.
    fn wait_on(self: Pin<&Self>, waker: Option<&Waker>) -> Advance<S> {
        let Some(waker) = waker else { return Poll::Pending };
        let mut wake = Some(Wake::of(Some(waker)));
        let mut queue = self.semaphore().queue.lock();
        let still_waits = self.node.fate() == Fate::Waits;
        if still_waits {
            // SAFETY: the node's fate says that it is in the queue.
            wake = unsafe { queue.renew(&self.node, wake) };
        }
        drop(queue);
        drop(wake);
        if still_waits { Poll::Pending } else { self.check_fate(Some(waker)) }
    }

    /// Ends the grace period of this thread, which was woken without being granted its permits. If
    /// they are not free, the thread is granted the next ones that are released.
    fn answer_call(self: Pin<&Self>) -> Advance<S> {
        let mut wake = Some(Wake::of(None));
        self.semaphore().visit(|queue| {
            if self.node.fate() == Fate::Called {
                // SAFETY: the node's fate says that it is in the queue.
                unsafe { queue.call_off(&self.node, &mut wake) };
            }
        });
        self.stage.set(Stage::Queued { may_spin: true });
        self.check_fate(None)
    }

    /// Tries to take the permits, after the policy [`Barging`](crate::Barging) has woken this waiter
    /// without granting them. If another request was faster, the waiter has to wait again.
    fn take_when_called(self: Pin<&Self>, waker: Option<&Waker>) -> Advance<S> {
        let semaphore = self.semaphore();
        let mut found = semaphore.take(self.node.wants);
        if found == Try::Busy && waker.is_none() {
            let mut last = found;
            let is_over = sync::spin(SPIN_WOKEN, || {
                last = semaphore.take(self.node.wants);
                last != Try::Busy
            });
            if is_over {
                found = last;
            }
        }
        let permit = (found == Try::Taken).then(|| self.permit(waker));
        let mut wake = (found == Try::Busy).then(|| Wake::of(waker));
        let fate = semaphore.visit(|queue| {
            let fate = self.node.fate();
            if fate == Fate::Called {
                match found {
                    // SAFETY: the node's fate says that it is in the queue.
                    Try::Busy => unsafe { queue.call_off(&self.node, &mut wake) },
                    // SAFETY: as above.
                    _ => wake = unsafe { queue.leave(&semaphore.context(), &self.node) },
                }
            }
            fate
        });
        drop(wake);
        match (permit, found, fate) {
            (Some(permit), ..) => Poll::Ready(Ok(permit)),
            (_, Try::Closed, _) | (.., Fate::Closed) => Poll::Ready(Err(AcquireError::Closed)),
            (.., Fate::Refused) => Poll::Ready(Err(self.too_many())),
            _ => Poll::Pending,
        }
    }

    /// Leaves the queue. If permits were granted meanwhile, releases them. If this waiter was woken
    /// meanwhile, passes the wake-up on to another waiter.
    #[cold]
    fn give_up(&self) {
        let semaphore = self.semaphore();
        let mut wake = None;
        semaphore.visit(|queue| {
            let fate = self.node.fate();
            if fate.is_in_queue() {
                // SAFETY: the node's fate says that it is in the queue.
                wake = unsafe { queue.leave(&semaphore.context(), &self.node) };
            } else if fate == Fate::Granted {
                semaphore.give_back(self.node.wants);
            }
        });
        // SAFETY: the node has left the queue.
        unsafe { self.node.record_give_up() };
    }
}

impl<S: Handle> Future for Acquire<S> {
    type Output = Result<Permit<S>, AcquireError>;

    /// # Panics
    ///
    /// If polled again after completion. This call may also wake another waiter, and panics if that
    /// waiter's waker panics. No permit or wake-up is lost then.
    #[inline]
    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        let this = self.as_ref();
        this.advance(Some(context.waker()))
    }
}

impl<S: Handle> Drop for Acquire<S> {
    #[inline]
    fn drop(&mut self) {
        if matches!(self.stage.get(), Stage::Queued { .. }) {
            self.give_up();
        }
    }
}

impl<S: Handle> fmt::Debug for Acquire<S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Acquire").field("wants", &self.node.wants).finish_non_exhaustive()
    }
}

/// Why permits cannot be granted.
///
/// ```
/// use lockset::{AcquireError, Semaphore};
///
/// let gateway = Semaphore::new(3);
/// assert!(matches!(gateway.acquire(4), Err(AcquireError::TooMany { .. })));
/// gateway.close();
/// assert!(matches!(gateway.acquire(1), Err(AcquireError::Closed)));
/// ```
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum AcquireError {
    /// The semaphore was closed, and grants no more permits.
    Closed,
    /// The request was for more permits than the semaphore has in total. To wait for permits that
    /// are added later, create the semaphore with [`growing`](SemaphoreWith::growing).
    TooMany {
        /// The requested number of permits.
        asked: usize,
        /// The total number of permits at that time.
        limit: usize,
    },
}

impl fmt::Display for AcquireError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Closed => f.write_str("the semaphore is closed"),
            Self::TooMany { asked, limit } => {
                let permits = if *asked == 1 { "permit" } else { "permits" };
                // A growing semaphore, too, refuses a request beyond the maximum.
                let advice = if *limit == 0 && *asked <= MAX_PERMITS {
                    "; to wait for permits that are added later, create it with `growing`"
                } else {
                    ""
                };
                write!(
                    f,
                    "{asked} {permits} requested, but the semaphore has {limit} in total{advice}"
                )
            }
        }
    }
}

impl core::error::Error for AcquireError {}

impl From<AcquireError> for Error {
    fn from(error: AcquireError) -> Self {
        let kind = match error {
            AcquireError::Closed => ErrorKind::Closed,
            AcquireError::TooMany { .. } => ErrorKind::Config,
        };
        Self::new(kind, error.to_string())
    }
}

impl From<AcquireError> for std::io::Error {
    fn from(error: AcquireError) -> Self {
        Error::from(error).into()
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stage {
    /// Not polled yet.
    New,
    /// The node has joined the queue. Its fate says what has happened since.
    Queued {
        /// Whether the waiter has learnt that it is the first, and has not spun since.
        may_spin: bool,
    },
    Done,
}

/// The result of one step of waiting.
type Advance<S> = Poll<Result<Permit<S>, AcquireError>>;

const POLLED_AGAIN: &str = "`Acquire` was polled again after it was ready";

/// How long a thread spins before it goes to sleep: about the processor time that sleeping and
/// waking up take. So an unsuccessful spin costs no more than a successful one saves.
const SPIN: Duration = Duration::from_micros(5);
/// How much longer the first waiter spins, as long as that tends to succeed: about the time that an
/// idle processor needs to wake a thread. Permits that are granted to a sleeping thread are unused
/// for that long.
const SPIN_LONGER: Duration = Duration::from_micros(25);
/// How long a waiter spins if it was woken without being granted its permits, and has to take them
/// itself. This time is longer than `SPIN` for two reasons. Waking the waiter was expensive. And no
/// other waiter is woken until this waiter has its permits or sleeps again.
const SPIN_WOKEN: Duration = Duration::from_micros(20);

/// Blocks this thread until the permits are granted, or returns `None` when `deadline` has passed.
#[inline]
pub(crate) fn acquire_until<S: Handle>(
    semaphore: S,
    n: usize,
    deadline: Deadline,
    caller: Caller,
) -> Result<Option<Permit<S>>, AcquireError> {
    match semaphore.semaphore().take(n) {
        Try::Taken => Ok(Some(Permit::new(semaphore, n, caller))),
        Try::Closed => Err(AcquireError::Closed),
        Try::Busy => wait(semaphore, n, deadline, caller),
    }
}

#[cold]
fn wait<S: Handle>(
    semaphore: S,
    n: usize,
    deadline: Deadline,
    caller: Caller,
) -> Result<Option<Permit<S>>, AcquireError> {
    let may_overtake = S::Policy::RULES.is_open || S::Policy::RULES.has_grace;
    if may_overtake && overtake(semaphore.semaphore(), n, deadline) {
        return Ok(Some(Permit::new(semaphore, n, caller)));
    }
    let acquire = pin!(Acquire::new(semaphore, n, caller));
    let acquire = acquire.as_ref();
    loop {
        if let Poll::Ready(answer) = acquire.advance(None) {
            return answer.map(Some);
        }
        if sync::has_passed(deadline) {
            return Ok(None);
        }
        // If the policy is not open, a waiter spins only if it knows that it is the first. If a
        // waiter further back spun, it would take processor time from the waiters that are served
        // before it.
        let before = acquire.stage.replace(Stage::Queued { may_spin: false });
        let spins = before == Stage::Queued { may_spin: true } && !S::Policy::RULES.is_open;
        let is_over = || !acquire.node.still_waits();
        // With these policies, `advance` may have called a waker. If that waker has waited for a
        // lock, it may have consumed this thread's wake-up.
        if may_overtake && is_over() {
            continue;
        }
        // A thread that may overtake has had its brief spin before it joined the queue.
        let spin_briefly = || !may_overtake && sync::spin(SPIN, is_over);
        if !spins || !(spin_briefly() || sync::spin_if_it_pays(SPIN_LONGER, is_over)) {
            sync::park(deadline);
        }
    }
}

/// Tries for a moment to take `n` permits without joining the queue, and returns whether it has
/// taken them.
#[inline]
fn overtake<P: Policy>(semaphore: &SemaphoreWith<P>, n: usize, deadline: Deadline) -> bool {
    let spin = || {
        let mut found = semaphore.overtake(n);
        if found == Some(Try::Busy) && !sync::has_passed(deadline) {
            sync::spin(SPIN, || {
                found = semaphore.overtake(n);
                found != Some(Try::Busy)
            });
        }
        found
    };
    // A thread with a deadline does not yield, since it might not run again in time.
    let may_yield = || deadline.instant().is_none() && semaphore.awaits_called();
    let again = || (may_yield() && semaphore.grace.yield_after_overtaking()).then(spin)?;
    spin().or_else(again) == Some(Try::Taken)
}
