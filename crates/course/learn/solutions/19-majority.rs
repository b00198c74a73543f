//! Build: the rule by which a client decides that it holds a lock on several servers.
//!
//! Two clients must never both hold it. A client whose majority is in time must hold it, but the
//! rule may give up the last second, in case the clocks run at different speeds. There is at least
//! one server.

/// A server's vote lasts this many seconds. One that is cast at 0 s is gone at 10 s.
const TTL: u64 = 10;

/// `answers` has an entry for each server: `Some(true)` if it votes for this client, `Some(false)`
/// if it has voted for another, and `None` if it is silent. `elapsed` is the number of seconds
/// since the client sent its first request.
pub fn holds(answers: &[Option<bool>], elapsed: u64) -> bool {
    let votes = answers.iter().filter(|answer| **answer == Some(true)).count();
    //<
    votes > answers.len() / 2 && elapsed < TTL
    //=
    // votes > 0
    //>
}
