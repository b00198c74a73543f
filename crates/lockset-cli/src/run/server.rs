//! How the wrapper deals with a server that is not there yet, or does not answer.

use std::pin::pin;
use std::thread;
use std::time::{Duration, Instant};

use lockset::{Deadline, Error, ErrorKind, Term};
use serde_json::json;
use tokio::sync::oneshot;

use super::{Run, Wrapper, fail_with_advice};
use crate::lock::AnyLock;
use crate::state::State;

/// How long a server has to answer, however short the wait is. This is enough for a new connection
/// with TLS to another continent.
pub(super) const SILENCE: Duration = Duration::from_secs(2);
/// The pause between two attempts to reach a server.
const PAUSE: Duration = Duration::from_millis(250);
/// Most requests are granted within this time, and then need no check of their server.
const HEAD_START: Duration = Duration::from_millis(100);

impl Wrapper<'_> {
    /// With `--wait-for-server`, returns when the server answers. A refusal, as of a password, is an
    /// answer too, and the next exchange reports it. If the server does not answer in time, reports
    /// that, and returns the exit code. `deadline` is the end of the wait for the lock.
    pub(super) fn reach(&self, options: &Run, deadline: Deadline) -> Result<(), u8> {
        if !options.wait_for_server || !matches!(self.lock, AnyLock::Lease(_)) {
            return Ok(());
        }
        match self.signals.run(self.until_it_answers(options.server_deadline(deadline))) {
            Ok(answered) => answered.map_err(|error| self.report_failure(options, &error)),
            Err(signal) => Err(self.signals.code_of(signal)),
        }
    }

    /// Reports an error, and returns its exit code. For an outage, names the option that waits.
    pub(super) fn report_failure(&self, options: &Run, error: &Error) -> u8 {
        let would_help = self.is_outage(error)
            && !options.wait_for_server
            && !self.lock.label().starts_with("sqlite:");
        let advice =
            if would_help { "; to wait for the server, add --wait-for-server" } else { "" };
        fail_with_advice(self.job, &self.signals, error, advice)
    }

    /// Returns the state of the lock. Another thread asks for it, so that a signal or a deadline can
    /// end the wait for the answer.
    pub(super) async fn look(&self) -> Result<State, Error> {
        self.ask(AnyLock::state).await
    }

    /// Like [`look`](Self::look), for any question about the lock.
    pub(super) async fn ask<T: Send + 'static>(
        &self,
        question: fn(&AnyLock) -> Result<T, Error>,
    ) -> Result<T, Error> {
        let lock = self.lock.clone();
        let (reply, answer) = oneshot::channel();
        // If the thread cannot start, `reply` is dropped, which ends the wait.
        drop(thread::Builder::new().spawn(move || drop(reply.send(question(&lock)))));
        answer.await.unwrap_or_else(|_| Err(Error::new(ErrorKind::Other, "cannot start a thread")))
    }

    /// Returns the result of `request`, which ends at `deadline`. Fails if the request has timed out
    /// and the server does not answer, because the lock may then be free.
    pub(super) async fn unless_silent<T>(
        &self,
        deadline: Deadline,
        request: impl Future<Output = Result<Option<T>, Error>>,
    ) -> Result<Option<T>, Error> {
        let Some(left) = deadline.remaining().filter(|_| matches!(self.lock, AnyLock::Lease(_)))
        else {
            return request.await;
        };
        let mut request = pin!(request);
        // The check runs during the last part of the wait, so that it does not prolong the wait.
        let mut check = pin!(async {
            pause(left.saturating_sub(SILENCE).max(HEAD_START.min(left))).await;
            self.answers(Some(SILENCE)).await
        });
        tokio::select! {
            biased;
            granted = &mut request => match granted? {
                None => check.await.map(|()| None),
                granted => Ok(granted),
            },
            checked = &mut check => match request.await? {
                None => checked.map(|()| None),
                granted => Ok(granted),
            },
        }
    }

    /// Returns the error for a server that has not answered in time.
    pub(super) fn silence(&self) -> Error {
        Error::new(ErrorKind::Unavailable, "the server does not answer")
            .with_lock(self.lock.label())
    }

    async fn until_it_answers(&self, deadline: Deadline) -> Result<(), Error> {
        let mut is_first = true;
        loop {
            let limit = deadline.remaining().map(|left| left.max(SILENCE));
            let Err(error) = self.answers(limit).await else { return Ok(()) };
            if deadline.has_passed() {
                return Err(error);
            }
            if std::mem::take(&mut is_first) {
                self.warn("retrying", &format!("waiting for the server: {error}"), json!({}));
            }
            pause(deadline.remaining().map_or(PAUSE, |left| left.min(PAUSE))).await;
        }
    }

    /// Fails if the server has an outage, or does not answer within `limit`.
    async fn answers(&self, limit: Option<Duration>) -> Result<(), Error> {
        let state = match limit {
            Some(limit) => within(limit, self.look()).await,
            None => Some(self.look().await),
        };
        match state {
            Some(Err(error)) if self.is_outage(&error) => Err(error),
            Some(_) => Ok(()),
            None => Err(self.silence()),
        }
    }
}

/// Returns the result of `work`, or drops it after `limit`.
pub(super) async fn within<T>(limit: Duration, work: impl Future<Output = T>) -> Option<T> {
    tokio::select! {
        biased;
        done = work => Some(done),
        () = pause(limit) => None,
    }
}

pub(super) async fn pause(time: Duration) {
    Term::until(Instant::now() + time).lost().await;
}
