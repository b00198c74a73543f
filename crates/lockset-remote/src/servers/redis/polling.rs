//! Decides whether a leader of a [pipe](super::pipe) polls for its answer.
//!
//! A server on the same machine answers in about the time that it takes to sleep and be woken. So a
//! leader stays awake for that long, as a thread spins for a mutex. That is wasted if the server is
//! far or busy, so each miss doubles the number of leaders that do not try it.

use std::time::Duration;

use super::batch;

#[derive(Default)]
pub(super) struct Polling {
    /// How many leaders skip polling after the next miss.
    penalty: u32,
    /// How many leaders are still to skip it.
    skips: u32,
}

impl Polling {
    /// About twice what a server on the same machine takes for a call, and for each further entry.
    const FIRST: Duration = Duration::from_micros(150);
    const FURTHER: Duration = Duration::from_micros(15);
    const MOST_SKIPS: u32 = 1023;

    /// Returns how long to poll, with this many calls in flight.
    pub(super) fn begin(&mut self, calls: u64) -> Option<Duration> {
        if let Some(skips) = self.skips.checked_sub(1) {
            self.skips = skips;
            return None;
        }
        let further = u32::try_from(calls.min(2 * batch::MOST as u64)).ok()?.saturating_sub(1);
        Some(Self::FIRST + Self::FURTHER * further)
    }

    pub(super) fn succeeded(&mut self) {
        self.penalty /= 2;
    }

    pub(super) fn missed(&mut self) {
        self.skips = self.penalty;
        self.penalty = (self.penalty * 2 + 1).min(Self::MOST_SKIPS);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns how many of 10,000 leaders poll.
    fn polls(polling: &mut Polling, outcome: fn(&mut Polling)) -> usize {
        (0..10_000).filter(|_| polling.begin(1).inspect(|_| outcome(polling)).is_some()).count()
    }

    #[test]
    fn leaders_poll_only_while_the_server_answers_in_time() {
        let mut polling = Polling::default();
        assert_eq!(polls(&mut polling, Polling::succeeded), 10_000);
        assert!(polls(&mut polling, Polling::missed) <= 20);
        assert!(polls(&mut polling, Polling::succeeded) >= 10_000 - 1023);
    }
}
