//! Tests of leases that pass from one waiter of a process to the next. The server and the time are
//! simulated.

#![allow(clippy::disallowed_methods, reason = "time is simulated")]

use std::collections::VecDeque;
use std::future::pending;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use lockset_api::{Deadline, Error, Fence, Name, Optional, block_on};
use lockset_remote::backend::{Attempt, Mode, Op, Relay, Relayed, Renewed, Request, StoreError};
use lockset_remote::{Acquire, LeaseStore, Locks, RemoteLease, RemoteLock, RequestId, Withdrawn};
use tokio::runtime::{Builder, Handle, Runtime};

use crate::simulated::{CERTAIN, now, pass};

/// The time from a call to its answer. The server acts at the beginning of that time.
const ROUND_TRIP: Duration = Duration::from_millis(20);

/// The attempts of a request with this note never reach the server.
const SLOW: &str = "slow";

#[test]
fn successors_need_one_exchange_and_get_rising_fences() {
    simulate(async |lock, server| {
        let mut lease = lock.lock_async().await.unwrap();
        let waiters = [(); 7].map(|()| wait(&lock));
        let asked = now();
        for waiter in waiters {
            let fence = lease.fence();
            lease.release_async().await.unwrap();
            lease = granted(waiter).await;
            assert!(lease.fence() > fence);
            assert_eq!(now() + lease.remaining(), asked + CERTAIN, "it counts from the question");
        }
        assert_eq!(server.state().exchanges, 2);
        lease.release_async().await.unwrap();
        assert_eq!(server.state().holder, None);
    });
}

#[test]
fn waiters_behind_a_long_section_join_the_queue_in_order() {
    simulate(async |lock, server| {
        let _lease = lock.lock_async().await.unwrap();
        let _waiters = ["a", "b", "c"].map(|note| wait(&lock.clone().with_note(note)));
        pass(ROUND_TRIP * 2 + Duration::from_millis(5)).await;
        assert_eq!(server.notes_in_queue(), ["a", "b", "c"]);
    });
}

/// A local queue may be flushed on the runtime's thread, while a caller on another thread makes the
/// next request. The runtime has a queue of tasks for each, and this one prefers those from other
/// threads.
#[test]
fn request_from_another_thread_does_not_overtake() {
    let mut builder = Builder::new_current_thread();
    let runtime =
        builder.enable_time().start_paused(true).global_queue_interval(1).build().unwrap();
    runtime.block_on(async {
        let server = Server::default();
        let lock = server.connect();
        let _lease = server.connect().lock_async().await.unwrap();
        let _first = wait(&lock.clone().with_note("a"));
        let _second = std::thread::spawn(move || wait(&lock.with_note("b"))).join().unwrap();
        pass(ROUND_TRIP + Duration::from_millis(5)).await;
        assert_eq!(server.notes_in_queue(), ["a", "b"]);
    });
}

#[test]
fn later_waiter_does_not_overtake_another_process() {
    simulate(async |lock, server| {
        let first = lock.lock_async().await.unwrap();
        let early = wait(&lock);
        drop(first);
        pass(ROUND_TRIP / 2).await;
        let other = wait(&server.connect().with_note("other"));
        pass(ROUND_TRIP / 4).await;
        let late = wait(&lock);
        drop(granted(early).await);
        let others = granted(other).await;
        let fence = others.fence();
        drop(others);
        assert!(granted(late).await.fence() > fence);
    });
}

#[test]
fn all_join_the_queue_while_another_process_waits() {
    simulate(async |lock, server| {
        let first = lock.lock_async().await.unwrap();
        let _other = wait(&server.connect().with_note("other"));
        tokio::task::yield_now().await;
        let _early = wait(&lock.clone().with_note("early"));
        first.release_async().await.unwrap();
        let _late = wait(&lock.clone().with_note("late"));
        pass(ROUND_TRIP + Duration::from_millis(1)).await;
        assert_eq!(server.notes_in_queue(), ["early", "late"], "the other process has the lock");
    });
}

#[test]
fn reader_does_not_overtake_the_line() {
    simulate(async |_, server| {
        let lock = server.locks().rw_lock("job").unwrap();
        let _lease = lock.write_async().await.unwrap();
        let _writer = lock.clone().with_note("writer").request(Deadline::NEVER);
        let _reader = lock.clone().with_note("reader").request_shared(Deadline::NEVER);
        pass(ROUND_TRIP * 2).await;
        assert_eq!(server.notes_in_queue(), ["writer", "reader"]);
    });
}

#[test]
fn try_succeeds_after_the_only_successor_has_given_up() {
    simulate(async |lock, _| {
        let lease = lock.lock_async().await.unwrap();
        let waiter = wait(&lock);
        drop(lease);
        drop(waiter);
        assert!(lock.request(Deadline::after(Duration::ZERO)).await.optional().unwrap().is_some());
    });
}

#[test]
fn waiter_with_another_note_gets_a_grant_of_its_own() {
    simulate(async |lock, server| {
        let lease = lock.lock_async().await.unwrap();
        let id = server.state().holder;
        let waiter = wait(&lock.clone().with_note("another job"));
        drop(lease);
        let _lease = granted(waiter).await;
        assert_ne!(server.state().holder, id);
    });
}

#[test]
fn lease_is_not_passed_on_while_an_earlier_request_is_on_its_way() {
    simulate(async |lock, server| {
        let first = wait(&lock);
        let _earlier = wait(&lock.clone().with_note(SLOW));
        let lease = granted(first).await;
        let _later = wait(&lock);
        lease.release_async().await.unwrap();
        assert_eq!(server.state().holder, None);
    });
}

#[test]
fn lease_in_a_ticket_is_not_passed_on() {
    simulate(async |lock, server| {
        let first = lock.lock_async().await.unwrap();
        let second = wait(&lock);
        let _third = wait(&lock);
        drop(first);
        let _ticket = granted(second).await.into_ticket();
        pass(ROUND_TRIP).await;
        assert_eq!(server.state().queue.len(), 1);
    });
}

#[test]
fn revoked_lease_is_not_passed_to_later_waiters() {
    simulate(async |lock, server| {
        let first = lock.lock_async().await.unwrap();
        let second = wait(&lock);
        let third = wait(&lock);
        drop(first);
        let revoked = granted(second).await;
        server.state().holder = None;
        let current = granted(third).await;
        let waiter = wait(&lock);
        let fence = current.fence();
        drop(current);
        drop(revoked);
        assert!(granted(waiter).await.fence() > fence);
    });
}

#[test]
fn lost_answer_ends_in_a_release() {
    simulate(async |lock, server| {
        let lease = lock.lock_async().await.unwrap();
        let id = server.state().holder;
        let waiter = wait(&lock);
        server.state().answers = Answers::Lost;
        let began = now();
        drop(lease);
        let _lease = granted(waiter).await;
        assert_ne!(server.state().holder, id);
        assert!(now() - began < ROUND_TRIP * 5);
    });
}

#[test]
fn deadline_holds_while_the_question_hangs() {
    simulate(async |lock, server| {
        let lease = lock.lock_async().await.unwrap();
        let began = now();
        let waiter = lock.request(Deadline::after(ROUND_TRIP * 5));
        server.state().answers = Answers::Never;
        drop(lease);
        assert!(waiter.await.optional().unwrap().is_none());
        assert_eq!(now() - began, ROUND_TRIP * 5);
    });
}

#[test]
fn waiter_in_the_line_learns_that_the_runtime_is_gone() {
    let runtime = runtime();
    let (_lease, waiter) = runtime.block_on(async {
        let lock = Server::default().connect();
        (lock.lock_async().await.unwrap(), wait(&lock))
    });
    drop(runtime);
    assert!(block_on(waiter).unwrap_err().to_string().contains("shut down"));
}

fn runtime() -> Runtime {
    Builder::new_current_thread().enable_time().start_paused(true).build().unwrap()
}

fn simulate(test: impl AsyncFnOnce(RemoteLock, Server)) {
    runtime().block_on(async {
        let server = Server::default();
        let test = test(server.connect(), server);
        tokio::time::timeout(Duration::from_secs(60), test).await.expect("the test hangs");
    });
}

fn wait(lock: &RemoteLock) -> Acquire {
    lock.request(Deadline::NEVER)
}

async fn granted(waiter: Acquire) -> RemoteLease {
    waiter.await.unwrap()
}

/// One exclusive lock with a queue, whose waiters poll. Its leases never expire.
#[derive(Clone, Default)]
struct Server(Arc<Mutex<State>>);

#[derive(Default)]
struct State {
    holder: Option<RequestId>,
    fence: u64,
    queue: VecDeque<Request>,
    exchanges: u32,
    answers: Answers,
}

/// What becomes of the answers of `pass_on`.
#[derive(Clone, Copy, Default)]
enum Answers {
    #[default]
    Arrive,
    Lost,
    Never,
}

impl Server {
    /// Returns the locks of a further process.
    fn locks(&self) -> Locks {
        Locks::on(&Handle::current(), self.clone())
    }

    fn connect(&self) -> RemoteLock {
        self.locks().mutex("job").unwrap()
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap()
    }

    fn notes_in_queue(&self) -> Vec<String> {
        let note = |request: &Request| request.note.as_deref().unwrap_or_default().to_owned();
        self.state().queue.iter().map(note).collect()
    }

    fn exchange<'a, T: Send>(&'a self, act: impl FnOnce(&mut State) -> T + Send + 'a) -> Op<'a, T> {
        Box::pin(async move {
            self.state().exchanges += 1;
            let answer = act(&mut self.state());
            pass(ROUND_TRIP).await;
            Ok(answer)
        })
    }
}

impl State {
    fn release(&mut self, id: RequestId) -> Withdrawn {
        self.queue.retain(|waiter| waiter.id != id);
        let held = self.holder.take_if(|holder| *holder == id);
        held.map_or(Withdrawn::NotHeld, |_| Withdrawn::Freed)
    }
}

impl LeaseStore for Server {
    fn label(&self) -> &str {
        "simulated"
    }

    fn check(&self, _: &[Name], _: Mode) -> Result<(), Error> {
        Ok(())
    }

    fn attempt<'a>(&'a self, request: &'a Request, time_left: Duration) -> Op<'a, Attempt> {
        if request.note.as_deref() == Some(SLOW) {
            return Box::pin(pending());
        }
        self.exchange(move |state| {
            let place = state.queue.iter().position(|waiter| waiter.id == request.id);
            if state.holder.is_none() && (state.queue.is_empty() || place == Some(0)) {
                state.queue.pop_front();
                state.holder = Some(request.id);
                state.fence += 1;
                return Attempt::Granted(Fence::new(state.fence));
            }
            if time_left.is_zero() {
                return Attempt::Busy { held: ROUND_TRIP };
            }
            state.queue.extend(place.is_none().then(|| request.clone()));
            Attempt::Queued { held: ROUND_TRIP }
        })
    }

    fn renew<'a>(&'a self, request: &'a Request) -> Op<'a, Renewed> {
        let holds = |state: &State| state.holder == Some(request.id);
        self.exchange(move |state| if holds(state) { Renewed::Yes } else { Renewed::Gone })
    }

    fn release<'a>(&'a self, request: &'a Request) -> Op<'a, Withdrawn> {
        self.exchange(|state| state.release(request.id))
    }

    fn relay(&self) -> Option<&dyn Relay> {
        Some(self)
    }
}

impl Relay for Server {
    fn pass_on<'a>(
        &'a self,
        request: &'a Request,
        latest: Fence,
        successors: u32,
    ) -> Op<'a, Relayed> {
        let exchange = self.exchange(move |state| {
            let waiters = state.queue.len();
            if state.holder != Some(request.id) || waiters > 0 || successors == 0 {
                return Relayed::Released { withdrawn: state.release(request.id), waiters };
            }
            assert_eq!(latest.value(), state.fence);
            state.fence += u64::from(successors);
            Relayed::Kept(Fence::new(state.fence))
        });
        Box::pin(async move {
            let answer = exchange.await;
            let answers = self.state().answers;
            match answers {
                Answers::Arrive => answer,
                Answers::Lost => Err(StoreError::interrupted("the answer was lost")),
                Answers::Never => pending().await,
            }
        })
    }
}
