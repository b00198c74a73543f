//! Queues waiters inside this process. Each store (the client of one server) has one queue for each
//! lock. Such a queue is called a *line*.
//!
//! On some servers, each waiter needs a session of its own, and the number of sessions is limited.
//! So only the first waiter of a line waits in the server's queue. The other waiters wait for their
//! turn in this process.

use core::pin::pin;
use std::collections::{HashMap, VecDeque};
use std::sync::Arc;
use std::time::{Duration, Instant};

use lockset_api::Name;
use tokio::sync::Notify;
use tokio::time::timeout;

use crate::clock::now;
use crate::mutex::Mutex;
use crate::store::{Attempt, Party, StoreError, Wake};
use crate::{Mode, Request, RequestId};

/// The interval at which a waiter records that its future is still being polled.
const SIGN_OF_LIFE: Duration = Duration::from_secs(10);

/// A waiter whose future was not polled for this long loses its place in the line. If the locks use
/// a runtime of the caller, a wait advances only while its future is polled. So a future that is
/// kept but not polled would block the waiters behind it.
const FORGOTTEN: Duration = Duration::from_secs(30);

#[derive(Default)]
pub(crate) struct Lines(Mutex<HashMap<Name, Line>>);

#[derive(Default)]
struct Line {
    waiters: VecDeque<Waiter>,
    /// Why the first waiter's latest attempt failed. The other waiters get the same error, so they
    /// do not wait for a server that is gone.
    trouble: Option<StoreError>,
    /// Whether any attempt from this line has got through: either the server has answered the
    /// attempt, or the server may have executed it. While this field is false, one failed attempt
    /// ends all waits at once, as if each waiter's own first attempt had failed.
    works: bool,
}

struct Waiter {
    request: Request,
    since: Instant,
    /// The latest recorded time at which the waiter's future was polled.
    polled: Instant,
    /// Whether the waiter has asked the server since it became first. If so, the waiter waits on
    /// the server.
    has_asked: bool,
    /// Whether the waiter may ask the server once before its turn, without waiting there. This lets
    /// a reader share the lock with the reader that was ahead of it in the line.
    may_try: bool,
    /// Notified when the waiter should attempt again.
    news: Arc<Notify>,
}

impl Lines {
    /// Makes an attempt by calling `ask`. The argument of `ask` says how long the request may wait
    /// on the server. If other requests of this store wait for the same lock, the request joins
    /// their line instead.
    ///
    /// After the answer [`Attempt::Queued`], the request stays in the line until it is granted the
    /// lock or [leaves](Self::leave).
    pub(crate) async fn attempt<F>(
        &self,
        request: &Request,
        patience: Duration,
        ask: impl FnOnce(Duration) -> F,
    ) -> Result<Attempt, StoreError>
    where
        F: Future<Output = Result<Attempt, StoreError>>,
    {
        if patience.is_zero() {
            // The request does not wait, or its deadline has come.
            let answer = ask(patience).await;
            if matches!(answer, Ok(Attempt::Granted(_) | Attempt::GrantedAs(..))) {
                self.granted(request);
            }
            return answer;
        }
        let turn = self.turn(request)?;
        let patience = match turn {
            Turn::Later => return Ok(Attempt::Queued { held: request.ttl }),
            Turn::Try => Duration::ZERO,
            Turn::Now => patience,
        };
        let mut asking = Asking { lines: self, request, turn, is_answered: false };
        let answer = ask(patience).await;
        asking.is_answered = true;
        match &answer {
            Ok(Attempt::Granted(_) | Attempt::GrantedAs(..)) => self.granted(request),
            _ if turn == Turn::Try => {}
            answer => self.answered(request, answer.as_ref().err()),
        }
        match answer {
            // The server has not queued the request, but the request is queued in this line.
            Ok(Attempt::Busy { held }) => Ok(Attempt::Queued { held }),
            answer => answer,
        }
    }

    /// Waits in the line for the request's turn. If the request already waits on the server, awaits
    /// `on_server` instead.
    pub(crate) async fn wait(
        &self,
        request: &Request,
        on_server: impl Future<Output = Result<Wake, StoreError>>,
    ) -> Result<Wake, StoreError> {
        let news = self.news(request);
        let mut wait = pin!(async {
            let Some(news) = news else { return on_server.await };
            news.notified().await;
            self.failure(request).map_or(Ok(Wake::Retry), Err)
        });
        let wake = loop {
            match timeout(SIGN_OF_LIFE, &mut wait).await {
                Ok(wake) => break wake,
                Err(_) => self.polled(request),
            }
        };
        if matches!(wake, Ok(Wake::Granted(_))) {
            self.granted(request);
        }
        wake
    }

    /// Removes a request that gives up. If it was first in the line, the next request's turn
    /// begins. If the two requests have the same mode, TTL and note, calls `pass` with the next
    /// request. `pass` can then hand over the place in the server's queue.
    ///
    /// Returns `true` if the request was waiting only in this process, and not on the server.
    pub(crate) fn leave(&self, request: &Request, pass: impl FnOnce(&Request)) -> bool {
        let waits_here = self.news(request).is_some();
        self.remove(request, |line| {
            let Some(Waiter { request: next, .. }) = line.waiters.front() else { return };
            if (next.mode, next.ttl, &next.note) == (request.mode, request.ttl, &request.note) {
                pass(next);
            }
        });
        waits_here
    }

    /// Returns, in order, the waiters that wait only in this process and not on the server.
    pub(crate) fn waiters(&self, name: &Name) -> Vec<Party> {
        let lines = self.0.lock();
        let waiters = lines.get(name).into_iter().flat_map(|line| &line.waiters);
        let here = waiters.filter(|waiter| !waiter.has_asked);
        here.map(|Waiter { request, since, .. }| {
            let (holder, weight) = (request.holder.to_string(), request.mode.weight());
            let waited = now().saturating_duration_since(*since);
            let party = Party::new(request.id, holder, weight, waited, Duration::MAX);
            party.with_note(request.note.as_deref().map(Into::into))
        })
        .collect()
    }

    /// Returns what the request may do. If the request is new, adds it to the line for its lock.
    fn turn(&self, request: &Request) -> Result<Turn, StoreError> {
        let mut lines = self.0.lock();
        let line = lines.entry(request.names[0].clone()).or_default();
        let (place, now) = (line.place(request.id), now());
        if place.is_none() {
            line.waiters.push_back(Waiter {
                request: request.clone(),
                since: now,
                polled: now,
                has_asked: false,
                may_try: false,
                news: Arc::default(),
            });
        }
        let (is_new, place) = (place.is_none(), place.unwrap_or(line.waiters.len() - 1));
        let waiter = &mut line.waiters[place];
        waiter.polled = now;
        waiter.has_asked |= place == 0;
        let may_try = core::mem::take(&mut waiter.may_try);
        match &line.trouble {
            _ if place == 0 => Ok(Turn::Now),
            Some(trouble) if !is_new => Err(trouble.for_another()),
            _ if may_try => Ok(Turn::Try),
            _ => Ok(Turn::Later),
        }
    }

    /// Returns the request's wake-up signal, or `None` if the request waits on the server or is not
    /// in a line.
    fn news(&self, request: &Request) -> Option<Arc<Notify>> {
        let lines = self.0.lock();
        let line = lines.get(&request.names[0])?;
        let waiter = &line.waiters[line.place(request.id)?];
        (!waiter.has_asked).then(|| Arc::clone(&waiter.news))
    }

    /// Returns the error that ends all waits in the request's line, if there is such an error.
    fn failure(&self, request: &Request) -> Option<StoreError> {
        let lines = self.0.lock();
        let line = lines.get(&request.names[0]).filter(|line| !line.works)?;
        line.trouble.as_ref().map(StoreError::for_another)
    }

    /// Records that a waiter's future is polled. Removes the waiters whose futures have not been
    /// polled for `FORGOTTEN`. A removed waiter joins the line again at its next poll.
    fn polled(&self, request: &Request) {
        let mut lines = self.0.lock();
        let Some(line) = lines.get_mut(&request.names[0]) else { return };
        let Some(place) = line.place(request.id) else { return };
        let now = now();
        line.waiters[place].polled = now;
        line.waiters.retain(|waiter| {
            let is_polled = now < waiter.polled + FORGOTTEN;
            if !is_polled {
                waiter.news.notify_one();
            }
            is_polled
        });
        // A removal may have made another waiter first, so wake the first waiter. The line is not
        // empty, because `request` is still in it.
        line.waiters[0].news.notify_one();
    }

    /// Removes a request that was granted the lock. If that request is a reader, the readers right
    /// behind it can share the lock at once.
    fn granted(&self, request: &Request) {
        self.remove(request, |line| {
            (line.trouble, line.works) = (None, true);
            if request.mode == Mode::Shared {
                let readers = line.waiters.iter_mut();
                for reader in readers.take_while(|next| next.request.mode == Mode::Shared) {
                    reader.may_try = true;
                    reader.news.notify_one();
                }
            }
        });
    }

    /// Removes a request. If it was first in the line, calls `first_left` and then wakes the next
    /// waiter.
    fn remove(&self, request: &Request, first_left: impl FnOnce(&mut Line)) {
        let mut lines = self.0.lock();
        let Some(line) = lines.get_mut(&request.names[0]) else { return };
        let Some(place) = line.place(request.id) else { return };
        line.waiters.remove(place);
        if place == 0 {
            first_left(line);
        }
        match line.waiters.front() {
            Some(next) if place == 0 => next.news.notify_one(),
            Some(_) => {}
            None => drop(lines.remove(&request.names[0])),
        }
    }

    /// Records how the first waiter's attempt ended. If it failed, notifies the other waiters.
    fn answered(&self, request: &Request, error: Option<&StoreError>) {
        let mut lines = self.0.lock();
        let Some(line) = lines.get_mut(&request.names[0]) else { return };
        line.works |= error.is_none_or(StoreError::may_have_acted);
        line.trouble = error.map(StoreError::for_another);
        if error.is_some() {
            line.waiters.iter().skip(1).for_each(|waiter| waiter.news.notify_one());
        }
        if !line.works {
            drop(lines);
            // The engine does not repeat a failed first attempt, and might never call `release` for
            // it. So remove the request here.
            self.leave(request, |_| {});
        }
    }
}

impl Line {
    fn place(&self, id: RequestId) -> Option<usize> {
        self.waiters.iter().position(|waiter| waiter.request.id == id)
    }
}

/// What a request may do.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Turn {
    /// Wait on the server.
    Now,
    /// Ask the server once, without waiting.
    Try,
    /// Wait in the line.
    Later,
}

struct Asking<'a> {
    lines: &'a Lines,
    request: &'a Request,
    turn: Turn,
    is_answered: bool,
}

impl Drop for Asking<'_> {
    /// Records a failure if the attempt was not answered. The engine drops an attempt that takes
    /// too long.
    fn drop(&mut self) {
        if !self.is_answered && self.turn == Turn::Now {
            let late = StoreError::interrupted("it does not answer");
            self.lines.answered(self.request, Some(&late));
        }
    }
}

#[cfg(test)]
mod tests {
    use core::future::{pending, ready};

    use lockset_api::Fence;
    use tokio::runtime::Builder;

    use super::*;

    const LONG: Duration = Duration::from_secs(60);
    const BUSY: Attempt = Attempt::Busy { held: LONG };
    const QUEUED: Attempt = Attempt::Queued { held: LONG };
    const GRANTED: Attempt = Attempt::Granted(Fence::new(1));

    fn request(mode: Mode) -> Request {
        Request::of(Arc::new([Name::new("job").unwrap()]), mode, LONG).unwrap()
    }

    /// Runs a test in simulated time.
    fn run<T>(test: impl Future<Output = T>) -> T {
        let mut runtime = Builder::new_current_thread();
        runtime.enable_time().start_paused(true).build().unwrap().block_on(test)
    }

    /// Makes an attempt. The server answers with `answer`, or fails if `answer` is `None`.
    fn attempt(
        lines: &Lines,
        request: &Request,
        answer: Option<Attempt>,
    ) -> Result<Attempt, StoreError> {
        let answer = answer.ok_or_else(|| StoreError::unreachable("no answer"));
        run(lines.attempt(request, LONG, |_| ready(answer)))
    }

    /// Waits in the line until the request is told to make another attempt. Returns how long that
    /// took.
    fn turn(lines: &Lines, request: &Request) -> Duration {
        run(async {
            let began = now();
            let wake = timeout(LONG, lines.wait(request, pending())).await;
            assert_eq!(wake.expect("the turn never came").unwrap(), Wake::Retry);
            now() - began
        })
    }

    #[test]
    fn only_first_waiter_asks_server() {
        let (lines, [a, b, c]) = (Lines::default(), [(); 3].map(|()| request(Mode::Exclusive)));
        assert_eq!(attempt(&lines, &a, Some(BUSY)).unwrap(), QUEUED);
        assert_eq!(attempt(&lines, &b, Some(GRANTED)).unwrap(), QUEUED, "`b` overtook `a`");
        assert_eq!(attempt(&lines, &c, None).unwrap(), QUEUED);
        assert!(lines.leave(&b, |_| {}), "`b` should have waited only in this process");
        let mut heir = None;
        assert!(!lines.leave(&a, |next| heir = Some(next.id)));
        assert_eq!(heir, Some(c.id));
        turn(&lines, &c);
        assert_eq!(attempt(&lines, &c, Some(GRANTED)).unwrap(), GRANTED);
        assert!(lines.0.lock().is_empty());
    }

    /// Bug to avoid: each waiter would wait until the waiters before it have failed, so the last
    /// waiter would learn very late that the server is gone.
    #[test]
    fn all_learn_of_failure() {
        let (lines, [a, b, c]) = (Lines::default(), [(); 3].map(|()| request(Mode::Exclusive)));
        for request in [&a, &b, &c] {
            assert_eq!(attempt(&lines, request, Some(QUEUED)).unwrap(), QUEUED);
        }
        attempt(&lines, &a, None).unwrap_err();
        for other in [&b, &c] {
            turn(&lines, other);
            let error = attempt(&lines, other, Some(QUEUED)).unwrap_err();
            assert!(error.to_string().contains("no answer"), "{error}");
        }
        attempt(&lines, &a, Some(QUEUED)).unwrap();
        assert_eq!(attempt(&lines, &c, Some(GRANTED)).unwrap(), QUEUED, "the error remained");
    }

    #[test]
    fn failed_first_attempt_ends_all_waits() {
        let (lines, [a, b]) = (Lines::default(), [(); 2].map(|()| request(Mode::Exclusive)));
        let asked = lines.attempt(&a, LONG, |_| async {
            assert_eq!(lines.attempt(&b, LONG, |_| pending()).await.unwrap(), QUEUED);
            Err(StoreError::unreachable("no answer"))
        });
        run(asked).unwrap_err();
        let error = run(lines.wait(&b, pending())).unwrap_err();
        assert!(error.to_string().contains("no answer"), "{error}");
        lines.leave(&b, |_| {});
        assert!(lines.0.lock().is_empty());
    }

    /// Bug to avoid: if a program kept the first waiter's future without polling it, all other
    /// waiters would wait forever.
    #[test]
    fn forgotten_future_blocks_no_other() {
        let (lines, [a, b]) = (Lines::default(), [(); 2].map(|()| request(Mode::Exclusive)));
        for request in [&a, &b] {
            assert_eq!(attempt(&lines, request, Some(QUEUED)).unwrap(), QUEUED);
        }
        turn(&lines, &b);
        assert_eq!(attempt(&lines, &b, Some(GRANTED)).unwrap(), GRANTED);
    }

    #[test]
    fn readers_ask_together() {
        let (lines, readers) = (Lines::default(), [(); 3].map(|()| request(Mode::Shared)));
        for reader in &readers {
            assert_eq!(attempt(&lines, reader, Some(BUSY)).unwrap(), QUEUED);
        }
        assert_eq!(attempt(&lines, &readers[0], Some(GRANTED)).unwrap(), GRANTED);
        assert_eq!(turn(&lines, &readers[2]), Duration::ZERO, "it waited for the second reader");
        assert_eq!(attempt(&lines, &readers[2], Some(GRANTED)).unwrap(), GRANTED);
    }
}
