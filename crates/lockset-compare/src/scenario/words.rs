//! Describes a scenario to a reader who does not know its name.

use super::{Group, Scenario, Short, counted};

impl Scenario {
    /// Returns who locks and how, in words that need no key.
    pub(crate) fn in_words(&self) -> String {
        let who = self.who();
        let hold = format!("{who}, each holds it for {}", duration(self.section));
        let first = match self.group {
            Group::Uncontended => "1 thread, no waiting".to_owned(),
            Group::Reading => "1 reader, no waiting".to_owned(),
            Group::Awaited => "1 task, no waiting".to_owned(),
            Group::Handover if self.waiters > 1 => {
                format!("Passing the lock to one of {} waiting threads", self.waiters)
            }
            Group::Handover => "Passing the lock to a waiting thread".to_owned(),
            Group::Processes => "Passing the lock to a waiting process".to_owned(),
            Group::TimedProcesses => {
                "Passing the lock to a process that waits with a timeout".to_owned()
            }
            Group::Timed => "Returning from a wait that has timed out".to_owned(),
            Group::Cancelled => "Starting an async wait, and cancelling it".to_owned(),
            Group::Real => format!("{who} book payments in a ledger"),
            Group::Many => format!("{who}, each with a lock of its own"),
            Group::Hung => format!("1 thread, while {} servers hang", self.hung),
            Group::MostlyHeld => format!("{hold} and locks again at once"),
            Group::HeldOverIo => format!("{hold} of I/O and locks again at once"),
            Group::Tasks if (self.section, self.think) == (0, 0) => who,
            _ if self.think == self.section => hold,
            _ => format!("{hold}, then works for {} without it", duration(self.think)),
        };
        [vec![first], self.conditions()].concat().join(", ")
    }

    /// Returns the contenders, and for tasks also the threads that run them.
    pub(crate) fn who(&self) -> String {
        match self.group {
            Group::Tasks => {
                format!("{} on {}", self.contenders(), counted(self.workers.max(1), "thread"))
            }
            _ => self.contenders(),
        }
    }

    /// Returns what sets the scenario apart, besides its contenders and its times.
    pub(crate) fn conditions(&self) -> Vec<String> {
        let writes = match self.writers {
            _ if self.group != Group::Mixed => None,
            0 => Some("only reads".to_owned()),
            share => Some(format!("{share} % writes")),
        };
        let permits = (self.permits > 1).then(|| format!("{} permits", self.permits));
        let busy = (self.busy > 0).then(|| format!("beside {}", counted(self.busy, "busy thread")));
        [writes, permits, busy].into_iter().flatten().collect()
    }
}

/// Formats nanoseconds exactly.
pub(crate) fn duration(nanoseconds: u32) -> String {
    match nanoseconds {
        0 => "0 ns".to_owned(),
        _ => Short(nanoseconds).to_string().replace("us", "µs"),
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use crate::scenario::TABLE;

    #[test]
    fn no_two_scenarios_have_the_same_words() {
        let words: BTreeSet<_> = TABLE.iter().map(|scenario| scenario.in_words()).collect();
        assert_eq!(words.len(), TABLE.len());
    }
}
