//! Why an exchange has failed, and how that is explained to the user.

use core::fmt;
use core::iter::successors;
use std::error::Error as StdError;
use std::io;

use lockset_api::{Error, ErrorKind, ErrorReason};
use tokio::time::error::Elapsed;

use super::LeaseStore;

/// Why an exchange with the server failed, as far as the engine needs to know.
///
/// The error counts as a [timeout](ErrorReason::Timeout) if one of its causes is tokio's
/// [`Elapsed`], or an I/O error of the kind [`TimedOut`](io::ErrorKind::TimedOut).
#[derive(Debug)]
pub struct StoreError {
    fault: Fault,
    reason: Option<ErrorReason>,
    /// Whether the error came before the store had sent the request.
    is_before_requests: bool,
    ends_wait: bool,
    /// The server that has failed, if the store has several.
    server: Option<Box<str>>,
    source: Box<dyn StdError + Send + Sync>,
}

impl StoreError {
    /// Creates the error for a server that could not be reached, and so has not seen the request.
    pub fn unreachable(source: impl Into<Box<dyn StdError + Send + Sync>>) -> Self {
        Self::new(Fault::Unreachable, source)
    }

    /// Creates the error for a request that may have reached the server, but was not answered.
    pub fn interrupted(source: impl Into<Box<dyn StdError + Send + Sync>>) -> Self {
        Self::new(Fault::Interrupted, source)
    }

    /// Creates the error for a server that refused, cannot do what was asked, or answered nonsense.
    pub fn refused(source: impl Into<Box<dyn StdError + Send + Sync>>) -> Self {
        Self::new(Fault::Refused, source)
    }

    /// Creates the error for a server that has rejected the login, or wants one. It is a
    /// [refusal](Self::refused) with the reason [`Login`](ErrorReason::Login).
    pub fn rejected_login(source: impl Into<Box<dyn StdError + Send + Sync>>) -> Self {
        Self { reason: Some(ErrorReason::Login), ..Self::refused(source) }
    }

    /// Creates the error for a handshake in which either side has rejected the other's certificate.
    /// The server counts as [unreachable](Self::unreachable), with the reason
    /// [`Certificate`](ErrorReason::Certificate).
    pub fn rejected_certificate(source: impl Into<Box<dyn StdError + Send + Sync>>) -> Self {
        Self::unreachable(source).of_certificate()
    }

    /// Creates the error for a server that refuses only temporarily, for example because it is out
    /// of memory. The refused request must have changed nothing. The exception is an attempt
    /// whose `source` is an [`interrupted`](Self::interrupted) error: the engine undoes it.
    ///
    /// The engine repeats a release that fails in this way, and a waiter continues to wait, even
    /// if this is the answer to its first attempt.
    pub fn not_now(source: impl Into<Box<dyn StdError + Send + Sync>>) -> Self {
        Self::new(Fault::NotNow, source)
    }

    fn new(fault: Fault, source: impl Into<Box<dyn StdError + Send + Sync>>) -> Self {
        let source = source.into();
        let is_timeout = fault != Fault::Refused && has_timed_out(&*source);
        let reason = is_timeout.then_some(ErrorReason::Timeout);
        Self { fault, reason, is_before_requests: false, ends_wait: false, server: None, source }
    }

    /// Marks the error as a timeout, which its source does not show.
    pub(crate) fn timed_out(self) -> Self {
        Self { reason: Some(ErrorReason::Timeout), ..self }
    }

    /// Marks the error as the rejection of a certificate.
    pub(crate) fn of_certificate(self) -> Self {
        Self { reason: Some(ErrorReason::Certificate), ..self }
    }

    /// Creates the error for a slot that a server may have forgotten.
    #[cfg(feature = "redis")]
    pub(crate) fn unknown_slot() -> Self {
        let why = "a restart, a failover or a flush may have lost its writes since the slot \
                   began; to run the job all the same, add hold_back=off to the URL for one call";
        Self { reason: Some(ErrorReason::Forgotten), ..Self::refused(why) }
    }

    pub(crate) fn is_unknown_slot(&self) -> bool {
        self.reason == Some(ErrorReason::Forgotten)
    }

    /// Takes over the reason of the errors from which this one was made, unless that reason belongs
    /// to another kind of error.
    pub(crate) fn caused_by<'a>(self, causes: impl IntoIterator<Item = &'a Self>) -> Self {
        let fitting = if self.is_refusal() { ErrorReason::Login } else { ErrorReason::Timeout };
        let mut reasons = causes.into_iter().filter_map(|cause| cause.reason);
        Self { reason: reasons.find(|&reason| reason == fitting), ..self }
    }

    /// Marks the error of an attempt that was never sent. If its login was refused, the engine has
    /// nothing to undo, and need not log in again.
    #[allow(dead_code, reason = "only servers with a login need it")]
    pub(crate) fn before_requests(self) -> Self {
        Self { is_before_requests: true, ..self }
    }

    /// Marks a refusal that a waiter must not outlast: its own wait may be the cause, or it has only
    /// seemed to be queued.
    #[cfg(any(feature = "mysql", feature = "postgres"))]
    pub(crate) fn ending_wait(self) -> Self {
        Self { ends_wait: true, ..self }
    }

    /// Whether the request has to fail, even if its deadline has not passed.
    pub(crate) const fn ends_wait(&self) -> bool {
        self.ends_wait
    }

    pub(crate) const fn fault(&self) -> Fault {
        self.fault
    }

    /// Whether the request may have reached the server, but was not answered.
    pub(crate) fn may_have_acted(&self) -> bool {
        self.fault == Fault::Interrupted
    }

    /// Whether an attempt that failed in this way may have left something on the server.
    pub(crate) fn may_leave_trace(&self) -> bool {
        // Even a server that refuses may have done a part of the work.
        self.may_have_acted()
            || self.is_refusal() && !self.is_before_requests
            || self.is_not_now() && self.source.downcast_ref().is_some_and(Self::may_have_acted)
    }

    /// Whether the server has not answered in time.
    pub(crate) fn is_timeout(&self) -> bool {
        self.reason == Some(ErrorReason::Timeout)
    }

    /// Whether waiting does not mend the error.
    pub(crate) fn is_final(&self) -> bool {
        self.is_refusal() || self.is_of_certificate()
    }

    fn is_of_certificate(&self) -> bool {
        self.reason == Some(ErrorReason::Certificate)
    }

    /// Whether the server has rejected the login, so that each further request is another try of it.
    #[allow(dead_code, reason = "only servers with a login need it")]
    pub(crate) fn is_of_login(&self) -> bool {
        self.reason == Some(ErrorReason::Login)
    }

    /// Whether the server refuses only temporarily.
    pub(crate) fn is_not_now(&self) -> bool {
        self.fault == Fault::NotNow
    }

    /// Whether the server has certainly not seen the request.
    pub(crate) fn is_unreachable(&self) -> bool {
        self.fault == Fault::Unreachable
    }

    /// Whether the server refused, so that another try is pointless.
    pub(crate) fn is_refusal(&self) -> bool {
        self.fault == Fault::Refused
    }

    /// Returns a copy of this error for a second request, which could not be sent because the first
    /// request failed.
    #[allow(dead_code, reason = "only some stores need it")]
    pub(crate) fn for_another(&self) -> Self {
        let fault = if self.may_have_acted() { Fault::Unreachable } else { self.fault };
        Self { fault, ..self.copy() }
    }

    /// Returns an error of the same kind, with the same text.
    pub(crate) fn copy(&self) -> Self {
        let copy = Self::new(self.fault, with_causes(String::new(), self.source()));
        Self { reason: self.reason, server: self.server.clone(), ..copy }
    }

    /// Returns the server that has failed, if it is known, and the causes.
    pub(crate) fn text(&self) -> String {
        let causes = with_causes(String::new(), self.source());
        match &self.server {
            Some(server) => format!("{server}: {causes}"),
            None => causes,
        }
    }

    /// Returns an error of the same kind and reason, whose text is changed by `change`.
    #[allow(dead_code, reason = "only some stores need it")]
    pub(crate) fn reworded(self, change: impl FnOnce(String) -> String) -> Self {
        Self { source: change(with_causes(String::new(), self.source())).into(), ..self }
    }

    /// Names the one of several servers that has failed.
    #[allow(dead_code, reason = "only stores with several servers need it")]
    pub(crate) fn at(self, server: impl fmt::Display) -> Self {
        let server = server.to_string();
        let server = match &self.server {
            // A node of a quorum may have several servers itself.
            Some(inner) if **inner != server => format!("{server}: {inner}"),
            _ => server,
        };
        Self { server: Some(server.into()), ..self }
    }

    /// Combines the errors of several servers, each of which is [named](Self::at). A request needs
    /// `needed` servers: a majority of a quorum, or one of several that replace each other.
    ///
    /// The result is [final](Self::is_final) if that many errors are, unless as many servers refuse
    /// only for now. A server that is down or silent does not count against that: to wait for it
    /// would repeat a rejected login on the others.
    #[allow(dead_code, reason = "only stores with several servers need it")]
    pub(crate) fn of_many(errors: &[Self], needed: usize) -> Self {
        let count = |is: fn(&Self) -> bool| errors.iter().filter(|error| is(error)).count();
        let is_passing = count(Self::is_not_now) >= needed;
        let is_final = count(Self::is_final) >= needed && !is_passing;
        let fault = if is_final && count(Self::is_refusal) > 0 {
            Fault::Refused
        } else if !is_final && count(Self::may_have_acted) > 0 {
            Fault::Interrupted
        } else if !is_passing && count(Self::is_unreachable) > 0 {
            Fault::Unreachable
        } else {
            Fault::NotNow
        };
        let mut texts: Vec<_> = errors.iter().map(Self::text).collect();
        texts.sort_unstable();
        texts.dedup();
        let combined = Self::new(fault, texts.join("; "));
        if is_final && count(Self::is_of_certificate) == count(Self::is_final) {
            return combined.of_certificate();
        }
        combined.caused_by(errors)
    }

    /// Converts the error into an [`Error`] for the user. `doing` says what was attempted.
    pub(crate) fn explain(self, store: &dyn LeaseStore, doing: &str) -> Error {
        Self { source: redacted(self.source, store), ..self }.explain_as(store.label(), doing)
    }

    /// Like [`explain`](Self::explain), for a server with this label, whose passwords are unknown.
    pub(crate) fn explain_as(self, label: &str, doing: &str) -> Error {
        let is_unknown_slot = self.is_unknown_slot();
        let store = match self.server {
            Some(server) => &format!("{label} (at {server})"),
            None => label,
        };
        let (kind, detail) = match self.fault {
            _ if is_unknown_slot => {
                (ErrorKind::Unknown, format!("{store} does not know whether the slot has run"))
            }
            Fault::Unreachable => {
                (ErrorKind::Unavailable, format!("cannot {doing}: {store} cannot be reached"))
            }
            Fault::Interrupted => {
                (ErrorKind::Unknown, format!("{store} did not answer when asked to {doing}"))
            }
            Fault::NotNow => {
                (ErrorKind::Unavailable, format!("cannot {doing}: {store} refuses for now"))
            }
            Fault::Refused => (ErrorKind::Denied, format!("{store} refused to {doing}")),
        };
        let error = Error::new(kind, detail).with_source(self.source);
        match self.reason.or((self.fault == Fault::NotNow).then_some(ErrorReason::Temporary)) {
            Some(reason) => error.with_reason(reason),
            None => error,
        }
    }
}

impl fmt::Display for StoreError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let what = match self.fault {
            Fault::Unreachable => "the server cannot be reached",
            Fault::Interrupted => "the server did not answer",
            Fault::NotNow => "the server refuses for now",
            Fault::Refused => "the server refused",
        };
        write!(f, "{what}: {}", self.text())
    }
}

impl StdError for StoreError {
    fn source(&self) -> Option<&(dyn StdError + 'static)> {
        Some(&*self.source)
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Fault {
    Unreachable,
    Interrupted,
    NotNow,
    Refused,
}

/// The refusal of a store that lacks one of the methods for quorums.
#[derive(Debug)]
pub(crate) struct NotForQuorums;

impl fmt::Display for NotForQuorums {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("it cannot belong to a quorum")
    }
}

impl StdError for NotForQuorums {}

fn has_timed_out(source: &(dyn StdError + 'static)) -> bool {
    successors(Some(source), |&cause| cause.source()).any(|cause| {
        cause.is::<Elapsed>()
            || cause.downcast_ref().is_some_and(StoreError::is_timeout)
            || cause.downcast_ref().map(io::Error::kind) == Some(io::ErrorKind::TimedOut)
    })
}

/// Returns `source` itself, or its text without passwords if it shows any.
fn redacted(
    source: Box<dyn StdError + Send + Sync>,
    store: &dyn LeaseStore,
) -> Box<dyn StdError + Send + Sync> {
    let first: &(dyn StdError + 'static) = &*source;
    let mut texts = Vec::new();
    let mut has_secret = false;
    for cause in successors(Some(first), |&cause| cause.source()) {
        let shown = [cause.to_string(), format!("{cause:?}")];
        let mut clean = shown.clone();
        clean.iter_mut().for_each(|text| store.redact(text));
        has_secret |= clean != shown;
        let [text, _] = clean;
        if !texts.iter().any(|outer: &String| outer.contains(&text)) {
            texts.push(text);
        }
    }
    if has_secret { texts.join(": ").into() } else { source }
}

/// Appends an error's causes to its text, except those that the text already contains. Joins the
/// lines of each cause, since the errors of some databases have several lines.
pub(crate) fn with_causes(mut text: String, first: Option<&(dyn StdError + 'static)>) -> String {
    let mut next = first;
    while let Some(cause) = next {
        let cause_text = cause.to_string().lines().map(str::trim).collect::<Vec<_>>().join(" ");
        if !text.contains(&cause_text) {
            let colon = if text.is_empty() { "" } else { ": " };
            text = [&text, colon, &cause_text].concat();
        }
        next = cause.source();
    }
    text
}
