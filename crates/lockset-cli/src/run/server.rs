//! How the wrapper deals with a server that is not there yet, or does not answer.

use std::thread;
use std::time::{Duration, Instant};

use lockset::{Deadline, Error, ErrorKind, Term};
use serde_json::json;
use tokio::sync::oneshot;

use super::{Run, Wrapper, fail_with_advice};
use crate::lock::AnyLock;
use crate::state::State;

/// The pause between two attempts to reach a server.
const PAUSE: Duration = Duration::from_millis(250);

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

    /// Each question has the library's time limit, however near the deadline is.
    async fn until_it_answers(&self, deadline: Deadline) -> Result<(), Error> {
        let mut is_first = true;
        while let Err(error) = self.look().await
            && self.is_outage(&error)
        {
            if deadline.has_passed() {
                return Err(error);
            }
            if std::mem::take(&mut is_first) {
                self.warn("retrying", &format!("waiting for the server: {error}"), json!({}));
            }
            pause(deadline.remaining().map_or(PAUSE, |left| left.min(PAUSE))).await;
        }
        Ok(())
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
