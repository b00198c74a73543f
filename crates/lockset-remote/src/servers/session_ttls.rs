//! Limits the number of sessions of a store whose server has one timeout for each session.
//!
//! A lease may belong to a session with a longer TTL than its own, because its process ends the
//! lease in time. Only a dead holder then keeps the lock for longer than it has asked.

use std::time::Duration;

/// While a store has fewer sessions than this, each TTL gets a session of its own. Most programs
/// use no more different TTLs.
pub(crate) const EXACT: usize = 4;

/// Returns the TTL of the session for a lease with this `ttl`. `living` has the TTLs of the store's
/// sessions. If the result is not among them, the store has to create that session.
///
/// The result is at least `ttl`, and at most twice `ttl` or one second. TTLs are at most a day,
/// which is less than 2^17 seconds. So a store has at most [`EXACT`] + 18 sessions.
pub(crate) fn session_ttl(ttl: Duration, living: &[Duration]) -> Duration {
    if living.len() < EXACT {
        return ttl;
    }
    let suitable = living.iter().copied().filter(|living| (ttl..=ttl * 2).contains(living));
    suitable.min().unwrap_or_else(|| Duration::from_secs(whole_seconds(ttl).next_power_of_two()))
}

/// Rounds up to whole seconds.
pub(crate) fn whole_seconds(ttl: Duration) -> u64 {
    ttl.as_secs() + u64::from(ttl.subsec_nanos() > 0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn any_ttls_share_few_sessions() {
        let rising =
            || (20..86_400_000_u32).step_by(997).map(|ms| Duration::from_millis(ms.into()));
        for ttls in [rising().collect::<Vec<_>>(), rising().rev().collect()] {
            let mut living = Vec::new();
            for ttl in ttls {
                let session = session_ttl(ttl, &living);
                assert!(session >= ttl);
                assert!(session <= (ttl * 2).max(Duration::from_secs(1)));
                if !living.contains(&session) {
                    living.push(session);
                }
            }
            assert!(living.len() <= 22, "{living:?}");
        }
    }
}
