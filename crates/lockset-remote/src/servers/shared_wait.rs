//! Queues waiters inside this process. Each store (the client of one server) has one queue for each
//! lock. Such a queue is called a *line*.
//!
//! On some servers, each waiter needs a session of its own, and the number of sessions is limited.
//! So only the first waiter of a line waits in the server's queue. The other waiters wait for their
//! turn in this process.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::{Duration, Instant};

use lockset_api::Name;
use tokio::sync::Notify;
use tokio::time::timeout;

use crate::clock::now;
use crate::mutex::Mutex;
use crate::request::{Mode, Request, RequestId};
use crate::servers::net::longest_silence;
use crate::servers::pool::{Pool, Pooled, Seat};
use crate::store::{Attempt, Party, StoreError, Wake};

#[derive(Default)]
pub(crate) struct SharedWaits(Mutex<HashMap<Name, Line>>);

/// The waiters for one lock. No operation searches them, so a turn costs the same in a long line.
#[derive(Default)]
struct Line {
    /// The waiters by their numbers, which rise in order of arrival.
    waiters: BTreeMap<u64, Waiter>,
    numbers: HashMap<RequestId, u64>,
    next_number: u64,
    /// The readers with lower numbers have had their [early try](Waiter::may_try).
    tried_below: u64,
    /// How the latest attempt of a first waiter ended. The other waiters get the same error, so they
    /// do not wait for a server that is gone.
    latest: Option<Result<(), StoreError>>,
    /// The latest refusal of an attempt out of turn. It counts until a first waiter has an outcome.
    refusal: Option<StoreError>,
    /// Whether the latest attempt of a first waiter has found no seat. This outlasts that waiter,
    /// because the next one may have the same deadline.
    lacks_seat: bool,
    /// Why the server holds back the lock, according to its latest answer.
    held_back: Option<StoreError>,
}

struct Waiter {
    request: Request,
    since: Instant,
    /// Whether the engine has been told that the request is queued. Only then is it certain to call
    /// `release`, and only then does the request outlast an outage.
    is_queued: bool,
    /// Whether the waiter has asked the server since it became first. If so, the waiter waits on
    /// the server.
    has_asked: bool,
    /// Whether the waiter may ask the server once before its turn, without waiting there. This lets
    /// a reader share the lock with the reader that was ahead of it in the line.
    may_try: bool,
    /// Notified when the waiter should attempt again.
    news: Arc<Notify>,
}

impl SharedWaits {
    /// Makes an attempt by calling `ask`. The argument of `ask` says how long the request may wait
    /// on the server. If other requests of this store wait for the same lock, the request joins
    /// their line instead.
    ///
    /// After the answer [`Attempt::Queued`], the request stays in the line until it is granted the
    /// lock or [leaves](Self::leave). That answer is given only if the first waiter's latest attempt
    /// has got through. Otherwise a new request shares the outcome of the first waiter's next one.
    pub(crate) async fn attempt<F>(
        &self,
        request: &Request,
        time_left: Duration,
        ask: impl FnOnce(Duration) -> F,
    ) -> Result<Attempt, StoreError>
    where
        F: Future<Output = Result<Attempt, StoreError>>,
    {
        if time_left.is_zero() {
            // The request does not wait, or its deadline has come.
            let answer = ask(time_left).await;
            if matches!(answer, Ok(Attempt::Granted(_) | Attempt::GrantedAs(..))) {
                self.granted(request);
            }
            return answer;
        }
        let began = now();
        let mut asking = Asking { lines: self, request, is_on_server: false };
        let queued = Attempt::Queued { held: request.ttl };
        let answer = loop {
            let turn = self.turn(request)?;
            if let Turn::Unknown(news) = &turn
                && timeout(longest_silence(request.ttl), news.notified()).await.is_ok()
            {
                continue;
            }
            match turn {
                Turn::Later => break queued,
                // Without news, either the server or the first waiter's connection is silent.
                // Only the server can show which.
                Turn::Try | Turn::Unknown(_) => match ask(Duration::ZERO).await {
                    Err(error) if error.is_not_now() => {
                        self.with_line(request, |line| line.refusal = Some(error));
                        break queued;
                    }
                    answer => break answer?,
                },
                Turn::Now => {
                    let left = time_left.saturating_sub(now().saturating_duration_since(began));
                    asking.is_on_server = true;
                    let answer = ask(left.max(Duration::from_millis(1))).await;
                    asking.is_on_server = false;
                    self.answered(request, answer.as_ref().err());
                    break answer?;
                }
            }
        };
        match answer {
            // If the server has not queued the request, the request is still queued in this line.
            Attempt::Busy { held } | Attempt::Queued { held } => {
                self.with_waiter(request, |waiter| waiter.is_queued = true);
                Ok(Attempt::Queued { held })
            }
            Attempt::Granted(_) | Attempt::GrantedAs(..) => {
                self.granted(request);
                Ok(answer)
            }
            Attempt::HeldBack(_) | Attempt::Stranger | Attempt::VotedFor { .. } => Ok(answer),
        }
    }

    /// Waits in the line for the request's turn. If the request already waits on the server, awaits
    /// `on_server` instead.
    pub(crate) async fn wait(
        &self,
        request: &Request,
        on_server: impl Future<Output = Result<Wake, StoreError>>,
    ) -> Result<Wake, StoreError> {
        if let Some(news) = self.news(request) {
            news.notified().await;
            return Ok(Wake::Retry);
        }
        let wake = on_server.await;
        match &wake {
            Ok(Wake::Granted(_)) => self.granted(request),
            // An error that ends the wait is for this request alone.
            Err(error) if error.is_not_now() && !error.ends_wait() => {
                self.answered(request, Some(error));
            }
            _ => {}
        }
        wake
    }

    /// Calls [`Pool::admit`], and records the outcome for the waiters behind the request.
    pub(crate) async fn admit(
        &self,
        pool: &Pool<impl Pooled>,
        request: &Request,
        time_left: Duration,
    ) -> Result<Option<Seat>, StoreError> {
        // The time in the line counts, or each of its waiters would wait anew for a stalled pool.
        let since = self.with_waiter(request, |waiter| waiter.since).unwrap_or_else(now);
        let seat = pool.admit(request, since, time_left).await?;
        // Only the first waiter asks with time left.
        if !time_left.is_zero() {
            self.with_line(request, |line| line.lacks_seat = seat.is_none());
        }
        Ok(seat)
    }

    /// Returns what keeps the request, or the first waiter of its line, from the server's queue.
    pub(crate) fn obstacle(
        &self,
        pool: &Pool<impl Pooled>,
        request: &Request,
    ) -> Option<StoreError> {
        // Without a line, the request may still wait for an earlier call, which waits for a seat.
        let line_lacks_seat =
            self.with_line(request, |line| line.lacks_seat).unwrap_or_else(|| pool.is_full());
        if line_lacks_seat || pool.lacks_seat(request.id) {
            return pool.obstacle(request);
        }
        self.failure(request).or_else(|| {
            self.with_line(request, |line| line.held_back.as_ref().map(StoreError::copy))?
        })
    }

    /// Records whether the server holds back the request's lock. Its waiters go on waiting, and get
    /// `error` at their deadlines.
    #[cfg(feature = "mysql")]
    pub(crate) fn hold_back(&self, request: &Request, error: Option<StoreError>) {
        self.with_line(request, |line| line.held_back = error);
    }

    /// Returns the error of the latest attempt in the request's line, if that attempt has failed.
    pub(crate) fn failure(&self, request: &Request) -> Option<StoreError> {
        self.with_line(request, |line| match &line.latest {
            Some(outcome) => outcome.as_ref().err().map(StoreError::copy),
            None => line.refusal.as_ref().map(StoreError::copy),
        })?
    }

    /// Removes a request that gives up. If it was first in the line, the next request's turn
    /// begins. If the two requests have the same mode, TTL and note, calls `pass` with the next
    /// request. `pass` can then hand over the place in the server's queue.
    ///
    /// Returns `true` if the request was waiting only in this process, and not on the server.
    pub(crate) fn leave(&self, request: &Request, pass: impl FnOnce(&Request)) -> bool {
        let waits_here = self.news(request).is_some();
        self.remove(request, |line| {
            // The engine might never release a request that is not queued yet.
            let next = line.waiters.values().next().filter(|next| next.is_queued);
            let Some(Waiter { request: next, .. }) = next else { return };
            if (next.mode, next.ttl, &next.note) == (request.mode, request.ttl, &request.note) {
                pass(next);
            }
        });
        waits_here
    }

    /// Returns, in order, the waiters that wait only in this process and not on the server.
    pub(crate) fn waiters(&self, name: &Name) -> Vec<Party> {
        let lines = self.0.lock();
        let waiters = lines.get(name).into_iter().flat_map(|line| line.waiters.values());
        let here = waiters.filter(|waiter| !waiter.has_asked);
        here.map(|Waiter { request, since, .. }| {
            let holder = request.holder.to_string();
            let weight = request.mode.weight();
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
        let known = line.numbers.get(&request.id).copied();
        let number = known.unwrap_or_else(|| line.join(request));
        let is_first = line.is_first(number);
        let waiter = line.waiters.get_mut(&number).expect("each number has a waiter");
        waiter.has_asked |= is_first;
        let may_try = core::mem::take(&mut waiter.may_try);
        match &line.latest {
            _ if is_first => Ok(Turn::Now),
            Some(Ok(())) if may_try => Ok(Turn::Try),
            Some(Ok(())) => Ok(Turn::Later),
            Some(Err(error)) if known.is_some() => Err(error.for_another()),
            None if waiter.is_queued => Ok(Turn::Later),
            // An error from before the request's arrival may be out of date.
            Some(Err(_)) | None => Ok(Turn::Unknown(Arc::clone(&waiter.news))),
        }
    }

    /// Returns the request's wake-up signal, or `None` if the request waits on the server or is not
    /// in a line.
    fn news(&self, request: &Request) -> Option<Arc<Notify>> {
        self.with_waiter(request, |waiter| (!waiter.has_asked).then(|| Arc::clone(&waiter.news)))?
    }

    fn with_line<T>(&self, request: &Request, act: impl FnOnce(&mut Line) -> T) -> Option<T> {
        self.0.lock().get_mut(&request.names[0]).map(act)
    }

    fn with_waiter<T>(&self, request: &Request, act: impl FnOnce(&mut Waiter) -> T) -> Option<T> {
        self.with_line(request, |line| line.waiter(request.id).map(act))?
    }

    /// Removes a request that was granted the lock. If that request is a reader, the readers right
    /// behind it can share the lock at once.
    fn granted(&self, request: &Request) {
        self.remove(request, |line| {
            line.record(Ok(()));
            if request.mode != Mode::Shared {
                return;
            }
            let untried = line.waiters.range_mut(line.tried_below..);
            let readers = untried.take_while(|(_, next)| next.request.mode == Mode::Shared);
            for (number, reader) in readers {
                reader.may_try = true;
                reader.news.notify_one();
                line.tried_below = number + 1;
            }
        });
    }

    /// Removes a request. If it was first in the line, calls `first_left` and then wakes the next
    /// waiter.
    fn remove(&self, request: &Request, first_left: impl FnOnce(&mut Line)) {
        let mut lines = self.0.lock();
        let Some(line) = lines.get_mut(&request.names[0]) else { return };
        let Some(number) = line.numbers.remove(&request.id) else { return };
        let was_first = line.is_first(number);
        line.waiters.remove(&number);
        if was_first {
            first_left(line);
            line.wake_first();
        }
        if line.waiters.is_empty() {
            lines.remove(&request.names[0]);
        }
    }

    /// Records how the first waiter's attempt ended.
    fn answered(&self, request: &Request, error: Option<&StoreError>) {
        if let Some(line) = self.0.lock().get_mut(&request.names[0]) {
            line.record(error.map(StoreError::for_another).map_or(Ok(()), Err));
        }
    }
}

impl Line {
    /// Adds a request at the end, and returns its number.
    fn join(&mut self, request: &Request) -> u64 {
        let number = self.next_number;
        self.next_number += 1;
        let waiter = Waiter {
            request: request.clone(),
            since: now(),
            is_queued: false,
            has_asked: false,
            may_try: false,
            news: Arc::default(),
        };
        self.waiters.insert(number, waiter);
        self.numbers.insert(request.id, number);
        number
    }

    fn waiter(&mut self, id: RequestId) -> Option<&mut Waiter> {
        self.waiters.get_mut(self.numbers.get(&id)?)
    }

    fn is_first(&self, number: u64) -> bool {
        self.waiters.keys().next() == Some(&number)
    }

    fn wake_first(&self) {
        if let Some(first) = self.waiters.values().next() {
            first.news.notify_one();
        }
    }

    /// Records the outcome of an attempt, and wakes the waiters for which it is news. One success
    /// after another is news for none.
    fn record(&mut self, outcome: Result<(), StoreError>) {
        let is_failure = outcome.is_err();
        let before = self.latest.replace(outcome);
        if is_failure || !matches!(before, Some(Ok(()))) {
            let here = self.waiters.values().filter(|waiter| !waiter.has_asked);
            let concerned = here.filter(|waiter| is_failure || !waiter.is_queued);
            concerned.for_each(|waiter| waiter.news.notify_one());
        }
    }
}

/// What a request may do.
enum Turn {
    /// Wait on the server.
    Now,
    /// Ask the server once, without waiting.
    Try,
    /// Wait in the line.
    Later,
    /// Wait for this signal, which comes when the first waiter's attempt has ended.
    Unknown(Arc<Notify>),
}

/// An attempt in progress.
struct Asking<'a> {
    lines: &'a SharedWaits,
    request: &'a Request,
    /// Whether the request is first, and awaits the server's answer.
    is_on_server: bool,
}

impl Drop for Asking<'_> {
    /// Records a failure if the attempt was not answered: the engine drops an attempt that takes
    /// too long. Removes a request that was never queued, which the engine might never release.
    fn drop(&mut self) {
        if self.is_on_server {
            let late = StoreError::interrupted("it does not answer");
            self.lines.answered(self.request, Some(&late));
        }
        if self.lines.with_waiter(self.request, |waiter| waiter.is_queued) == Some(false) {
            self.lines.remove(self.request, |_| {});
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
        lines: &SharedWaits,
        request: &Request,
        answer: Option<Attempt>,
    ) -> Result<Attempt, StoreError> {
        let answer = answer.ok_or_else(|| StoreError::unreachable("no answer"));
        run(lines.attempt(request, LONG, |_| ready(answer)))
    }

    /// Waits in the line until the request is told to make another attempt. Returns how long that
    /// took.
    fn turn(lines: &SharedWaits, request: &Request) -> Duration {
        run(async {
            let began = now();
            let wake = timeout(LONG, lines.wait(request, pending())).await;
            assert_eq!(wake.expect("the turn never came").unwrap(), Wake::Retry);
            now() - began
        })
    }

    #[test]
    fn only_first_waiter_asks_server() {
        let lines = SharedWaits::default();
        let [a, b, c] = [(); 3].map(|()| request(Mode::Exclusive));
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
        let lines = SharedWaits::default();
        let [a, b, c] = [(); 3].map(|()| request(Mode::Exclusive));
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

    /// Bug to avoid: a request that counts as queued outlasts an outage. With a wrong address, it
    /// would wait forever.
    #[test]
    fn failed_first_attempt_fails_those_behind() {
        let lines = SharedWaits::default();
        let [a, b, c] = [(); 3].map(|()| request(Mode::Exclusive));
        let fail = |_| async {
            tokio::task::yield_now().await;
            Err(StoreError::unreachable("no answer"))
        };
        let attempt = |request| lines.attempt(request, LONG, fail);
        let answers = run(async { tokio::join!(attempt(&a), attempt(&b), attempt(&c)) });
        for answer in <[_; 3]>::from(answers) {
            let error = answer.unwrap_err();
            assert!(error.to_string().contains("no answer"), "{error}");
        }
        assert!(lines.0.lock().is_empty());
    }

    /// Bug to avoid: if each grant let all readers try again, a turn would cost the server as many
    /// attempts as there are readers in the line.
    #[test]
    fn reader_tries_early_only_once() {
        let lines = SharedWaits::default();
        let readers = [(); 3].map(|()| request(Mode::Shared));
        for reader in &readers {
            assert_eq!(attempt(&lines, reader, Some(BUSY)).unwrap(), QUEUED);
        }
        assert_eq!(attempt(&lines, &readers[0], Some(GRANTED)).unwrap(), GRANTED);
        assert_eq!(attempt(&lines, &readers[2], Some(BUSY)).unwrap(), QUEUED);
        let last = request(Mode::Shared);
        assert_eq!(attempt(&lines, &last, None).unwrap(), QUEUED);
        assert_eq!(attempt(&lines, &readers[1], Some(GRANTED)).unwrap(), GRANTED);
        assert_eq!(lines.with_waiter(&readers[2], |waiter| waiter.may_try), Some(false));
        assert_eq!(lines.with_waiter(&last, |waiter| waiter.may_try), Some(true));
    }

    #[test]
    fn refusal_behind_a_silent_waiter_is_remembered() {
        let lines = SharedWaits::default();
        let [a, b] = [(); 2].map(|()| request(Mode::Exclusive));
        let refuse = |_| ready(Err(StoreError::not_now("full")));
        let second = async {
            assert_eq!(lines.attempt(&b, LONG, refuse).await.unwrap(), QUEUED);
            assert!(lines.failure(&b).is_some_and(|error| error.is_not_now()));
        };
        run(async {
            tokio::select! {
                biased;
                _ = lines.attempt(&a, LONG, |_| pending()) => unreachable!(),
                () = second => {}
            }
        });
    }

    #[test]
    fn readers_ask_together() {
        let lines = SharedWaits::default();
        let readers = [(); 3].map(|()| request(Mode::Shared));
        for reader in &readers {
            assert_eq!(attempt(&lines, reader, Some(BUSY)).unwrap(), QUEUED);
        }
        assert_eq!(attempt(&lines, &readers[0], Some(GRANTED)).unwrap(), GRANTED);
        assert_eq!(turn(&lines, &readers[2]), Duration::ZERO, "it waited for the second reader");
        assert_eq!(attempt(&lines, &readers[2], Some(GRANTED)).unwrap(), GRANTED);
    }
}
