//! How the wrapper deals with a server that is not there yet, or does not answer.

use std::thread;
use std::time::{Duration, Instant};

use lockset::remote::backend::Term;
use lockset::{Deadline, Error, ErrorKind, ErrorReason};
use serde_json::json;
use tokio::sync::oneshot;

use super::{Run, Stop, Wrapper, fail_with_advice};
use crate::lock::AnyLock;
use crate::state::State;

/// The pause between two attempts to reach a server.
pub(super) const PAUSE: Duration = Duration::from_millis(250);

impl Wrapper<'_> {
    /// With `--wait-for-server`, returns when the server answers or the time is over. `deadline` is
    /// the end of the wait for the lock.
    ///
    /// Only the request for the lock reports an outage or a missing permission. On a distant server,
    /// that request may succeed although the question about the state has timed out.
    pub(super) fn reach(&self, options: &Run, deadline: Deadline) -> Result<(), Stop> {
        if !options.wait_for_server || !self.is_lease() {
            return Ok(());
        }
        Ok(self.signals.run(self.until_it_answers(options.server_deadline(deadline)))??)
    }

    /// Reports an error, and returns its exit code. For an outage, names the option that waits.
    pub(super) fn report_failure(&self, options: &Run, error: &Error) -> u8 {
        // `-w` waits for a server that is silent, or that refuses for now.
        let has_waited = options.has_timeout() && error.reason().is_some();
        let would_help = self.is_outage(error)
            && !has_waited
            && !options.wait_for_server
            && !self.lock.label().starts_with("sqlite:");
        let advice = match would_help {
            // Such a server may answer all questions, and only hold the lock back.
            true if options.is_try() && error.reason() == Some(ErrorReason::Temporary) => {
                "; to wait, write -w TIME in place of -n"
            }
            true => "; to wait for the server, add --wait-for-server",
            false => "",
        };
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

    /// The deadline does not end a question. It would go on in the background, and keep the first
    /// connection from the request for the lock.
    async fn until_it_answers(&self, deadline: Deadline) -> Result<(), Error> {
        let mut is_first = true;
        while !deadline.has_passed()
            && let Err(error) = self.look().await
        {
            if !self.is_outage(&error) {
                return unless_login_failed::<()>(Err(error)).map(drop);
            }
            if std::mem::take(&mut is_first) {
                self.warn("retrying", &format!("waiting for the server: {error}"), json!({}));
            }
            pause(deadline.remaining().map_or(PAUSE, |left| left.min(PAUSE))).await;
        }
        Ok(())
    }
}

/// Returns the answer to a question that the wrapper can do without, or `None` after an error. Fails
/// only if the server has rejected the login, because further logins could block the account.
pub(super) fn unless_login_failed<T>(answer: Result<T, Error>) -> Result<Option<T>, Error> {
    match answer {
        Err(error) if error.reason() == Some(ErrorReason::Login) => Err(error),
        answer => Ok(answer.ok()),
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
