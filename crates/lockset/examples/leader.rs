//! Three candidates compete in a leader election. The first leader is killed, the second leader
//! resigns, and then the third candidate leads.

mod workers;

use std::error::Error;
use std::io::stdin;
use std::path::Path;
use std::time::Duration;

use lockset::recipes::{Election, Leader};
use lockset::remote::sqlite::Sqlite;
use lockset::{Deadline, Locks};
use workers::Worker;

const CANDIDATES: u32 = 3;
/// How long a killed leader may keep the next leader waiting.
const TTL: Duration = Duration::from_secs(3);

fn election(dir: &Path, note: &str) -> Result<Election, lockset::Error> {
    let lock = Locks::new(Sqlite::open(dir.join("locks.db"))?).mutex("scheduler")?;
    Ok(Election::new(lock.with_ttl(TTL)?.with_note(note)))
}

/// Runs a candidate: waits until it is elected, and leads until the parent process closes the
/// candidate's standard input.
fn candidate(dir: &Path, number: u32) -> Result<(), Box<dyn Error>> {
    let leadership = election(dir, &number.to_string())?.campaign()?;
    let lost = leadership.lost();
    std::thread::spawn(move || {
        // The leader's work would be here. When the leadership ends, the work has a fifth of the
        // TTL left in which to stop.
        let _ = lost.wait(Deadline::NEVER);
    });
    stdin().read_line(&mut String::new())?;
    leadership.resign()?;
    Ok(())
}

fn name(leader: &Leader) -> &str {
    leader.note.as_deref().unwrap_or_default()
}

pub(crate) fn main() -> Result<(), Box<dyn Error>> {
    if let Some((dir, number)) = workers::this() {
        return candidate(&dir, number);
    }
    let dir = tempfile::tempdir()?;
    let mut candidates: Vec<Option<Worker>> = Vec::new();
    for number in 0..CANDIDATES {
        candidates.push(Some(Worker::start("leader", dir.path(), number)?));
    }

    let mut leaders = election(dir.path(), "observer")?.observe(Duration::from_millis(20));
    let mut next = || -> Result<Leader, lockset::Error> {
        loop {
            if let Some(leader) = leaders.changed()? {
                return Ok(leader);
            }
        }
    };
    let mut take = |leader: &Leader| -> Result<Worker, Box<dyn Error>> {
        let number: usize = name(leader).parse()?;
        Ok(candidates[number].take().ok_or("this candidate has led before")?)
    };

    let first = next()?;
    println!("candidate {} leads in term {}, and is killed", name(&first), first.term);
    take(&first)?.kill()?;

    let second = next()?;
    println!("candidate {} leads in term {}, and resigns", name(&second), second.term);
    take(&second)?.join()?;

    let third = next()?;
    println!("candidate {} leads in term {}", name(&third), third.term);
    take(&third)?.join()?;
    assert!(first.term < second.term && second.term < third.term, "terms only rise");
    Ok(())
}
