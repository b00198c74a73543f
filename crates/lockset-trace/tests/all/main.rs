//! Tests how histories are recorded, checked and drawn.

mod history;
mod svg;

use lockset_trace::{Event, History, Stamp, What};

const GOT: What = What::Got { fence: None };
const WANT: What = What::Want;
const RELEASED: What = What::Released;

fn fenced(fence: u64) -> What {
    What::Got { fence: Some(fence) }
}

/// Returns a write that was sent at `at` microseconds.
fn wrote(at: u64, fence: u64) -> What {
    What::Wrote { since: us(at), fence: Some(fence) }
}

fn us(at: u64) -> Stamp {
    Stamp::from_nanos(at * 1000)
}

/// Returns a history of one lock, `ledger`. Each event consists of its time in microseconds, its
/// actor, and what happened.
fn history(events: &[(u64, &str, What)]) -> History {
    events.iter().map(|&(at, actor, what)| Event::new(us(at), actor, "ledger", what)).collect()
}

/// Returns the history of a correct lock. In each turn, a random actor holds the lock. The fences
/// rise. Each turn has four events.
fn turns(actors: u64, turns: u64) -> History {
    let mut dice = fastrand::Rng::with_seed(7);
    let (mut now, mut free_since) = (10, vec![0; actors as usize]);
    let mut events = Vec::new();
    for turn in 0..turns {
        let who = dice.u64(..actors) as usize;
        let actor = format!("worker {}", who + 1);
        let want = free_since[who].max(now - dice.u64(..8).min(now));
        now += 1 + dice.u64(..3);
        let mut note = |at, what| events.push(Event::new(us(at), &*actor, "ledger", what));
        note(want, WANT);
        note(now, fenced(turn + 1));
        let sent = now;
        now += 2 + dice.u64(..9);
        note(now - 1, What::Wrote { since: us(sent), fence: Some(turn + 1) });
        note(now, RELEASED);
        free_since[who] = now;
    }
    events.into_iter().collect()
}
