//! The lost grant of chapter 13, which has no level in the explorer: a model of a semaphore whose
//! waiter only returns after a timeout, and a search for the shortest run that loses the permit.

use std::collections::VecDeque;

use explorer::picture::{Event, Timeline};

use crate::Result;

const WAITER: usize = 0;
const HOLDER: usize = 1;

/// Fails if no run loses the permit.
pub(crate) fn timeline() -> Result<Timeline> {
    // No step leads back to an earlier state, so the search ends.
    let mut runs = VecDeque::from([(State::default(), Vec::new())]);
    while let Some((state, events)) = runs.pop_front() {
        if state.has_lost_the_permit() {
            let mut timeline = Timeline::new("A lost grant", ["Waiter", "Holder"]);
            timeline.events = events;
            timeline.holding = "has the permit".to_owned();
            timeline.fault = "The permit is not free, and no thread will release it.".to_owned();
            return Ok(timeline);
        }
        for actor in [WAITER, HOLDER] {
            let mut next = state;
            let text = if actor == WAITER { next.step_waiter() } else { next.step_holder() };
            if let Some(text) = text {
                runs.push_back((next, [&events[..], &[next.event(actor, text)]].concat()));
            }
        }
    }
    Err("no run loses the permit".into())
}

/// A semaphore with one permit, which the holder has at first.
#[derive(Clone, Copy, Default)]
struct State {
    waiter: Waiter,
    holder: Holder,
    is_queued: bool,
    is_granted: bool,
}

#[derive(Clone, Copy, Default, PartialEq)]
enum Waiter {
    #[default]
    Arrives,
    Sleeps,
    Notified,
    TimedOut,
    GivesUp,
    ReturnedTrue,
    ReturnedFalse,
}

#[derive(Clone, Copy, Default, PartialEq)]
enum Holder {
    #[default]
    Works,
    Serves,
    Finished,
}

impl State {
    /// Takes the waiter's next step and describes it, or returns `None` if it has none.
    fn step_waiter(&mut self) -> Option<&'static str> {
        let (next, text) = match self.waiter {
            Waiter::Sleeps => (Waiter::TimedOut, "times out"),
            // The holder has the mutex.
            _ if self.holder == Holder::Serves => return None,
            Waiter::Arrives if self.holder == Holder::Finished => {
                (Waiter::ReturnedTrue, "takes the free permit")
            }
            Waiter::Arrives => {
                self.is_queued = true;
                (Waiter::Sleeps, "joins the queue, and falls asleep")
            }
            Waiter::Notified => (Waiter::ReturnedTrue, "returns true"),
            Waiter::TimedOut => (Waiter::GivesUp, "locks the mutex again"),
            Waiter::GivesUp => {
                self.is_queued = false;
                (Waiter::ReturnedFalse, "returns false")
            }
            Waiter::ReturnedTrue | Waiter::ReturnedFalse => return None,
        };
        self.waiter = next;
        Some(text)
    }

    /// Like `step_waiter`, for the holder.
    fn step_holder(&mut self) -> Option<&'static str> {
        let (next, text) = match self.holder {
            // The waiter has the mutex.
            _ if self.waiter == Waiter::GivesUp => return None,
            Holder::Works => (Holder::Serves, "locks the mutex, and releases the permit"),
            Holder::Serves if self.is_queued => {
                self.is_queued = false;
                self.is_granted = true;
                if self.waiter == Waiter::Sleeps {
                    self.waiter = Waiter::Notified;
                }
                (Holder::Finished, "grants it to the waiter, and unlocks")
            }
            Holder::Serves => (Holder::Finished, "finds no request, and unlocks"),
            Holder::Finished => return None,
        };
        self.holder = next;
        Some(text)
    }

    fn has_lost_the_permit(self) -> bool {
        self.is_granted && self.waiter == Waiter::ReturnedFalse
    }

    /// Returns the row of the step that has led to this state.
    fn event(self, actor: usize, text: &str) -> Event {
        let those = |is_so: [bool; 2]| (0..2).filter(|&actor| is_so[actor]).collect();
        let has_returned = matches!(self.waiter, Waiter::ReturnedTrue | Waiter::ReturnedFalse);
        Event {
            holders: those([self.is_granted, self.holder == Holder::Works]),
            sleepers: those([self.waiter == Waiter::Sleeps, false]),
            ended: those([has_returned, self.holder == Holder::Finished]),
            is_bad: self.has_lost_the_permit(),
            ..Event::new(actor, text)
        }
    }
}
