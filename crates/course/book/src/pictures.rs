//! The pictures of the chapters, and what each is drawn from.
//!
//! They are committed, so that a Git host shows them too. A test fails if one is out of date.

use std::fs;
use std::path::PathBuf;

use explorer::picture::Chart;

use crate::replay::{Holder, Replay};
use crate::{Result, figures, lost_grant, root, transcript};

/// Writes each picture that is missing or out of date.
pub(crate) fn write() -> Result<()> {
    for (path, svg) in out_of_date()? {
        fs::write(&path, svg)
            .map_err(|error| format!("cannot write {}: {error}", path.display()))?;
    }
    Ok(())
}

enum Source {
    Replay(Replay),
    /// The chapter's name, and the function that reads the chart from its text.
    Figures(&'static str, fn(&str) -> Result<Chart>),
    /// The chapter's name.
    Transcript(&'static str),
    LostGrant,
}

/// The name of each file in `docs/src/course/pictures`, without `.svg`, and its source.
const PICTURES: &[(&str, Source)] = &[
    (
        "01-lost-update",
        Source::Replay(Replay {
            title: "A lost update",
            program: "counter",
            schedule: "1 2 1 2!",
            claim: "An update is lost",
            variables: &["counter"],
            ..Replay::PLAIN
        }),
    ),
    (
        "02-two-inside",
        Source::Replay(Replay {
            title: "Two threads pass the check",
            program: "flag",
            schedule: "1 2 1 2!",
            claim: "inside at the same time",
            variables: &["locked"],
            holding: "is inside",
            ..Replay::PLAIN
        }),
    ),
    (
        "03-stale-read",
        Source::Replay(Replay {
            title: "The unlock arrives before the data",
            program: "store-buffer",
            schedule: "1 1 1! 2 2",
            claim: "stale data",
            variables: &["data"],
            ..Replay::PLAIN
        }),
    ),
    ("04-fairness", Source::Figures("04-spinning", figures::spinning)),
    (
        "05-forgotten-waiter",
        Source::Replay(Replay {
            title: "A forgotten waiter",
            program: "sleeping",
            schedule: "1 22 2 333 11 1 2! 22",
            claim: "Thread 3 is asleep",
            columns: &["1", "2", "3"],
            ..Replay::PLAIN
        }),
    ),
    (
        "06-lost-wake-up",
        Source::Replay(Replay {
            title: "A lost wake-up",
            program: "condvar",
            schedule: "1 1 1 2 2 2 2! 1",
            claim: "Thread 1 is asleep",
            holder: Holder::NamedBy(&["mutex"]),
            holding: "holds the mutex",
            ..Replay::PLAIN
        }),
    ),
    (
        "07-deadlock",
        Source::Replay(Replay {
            title: "Transfers from a to b, b to c, and c to a",
            program: "deadlock",
            schedule: "1 2 3!",
            claim: "Thread 3 waits for a",
            columns: &["1", "2", "3"],
            holder: Holder::NamedBy(&["a", "b", "c"]),
            holding: "holds one mutex",
            sleeper: &["waits for"],
            sleeping: "waits for its second mutex",
            ..Replay::PLAIN
        }),
    ),
    ("09-criterion", Source::Figures("09-test-and-measure", figures::criterion)),
    ("10-readers", Source::Figures("10-readers-and-writers", figures::readers)),
    (
        "12-starvation",
        Source::Replay(Replay {
            title: "A large request starves",
            program: "semaphore",
            schedule: "1 3 2! 1 1! 2 2!",
            claim: "have passed Thread 3",
            columns: &["1", "2", "3"],
            rewordings: &[("joins the queue", "finds too few, and falls asleep")],
            holder: Holder::Before("release"),
            holding: "has a permit",
            sleeping: "waits for both permits",
            ..Replay::PLAIN
        }),
    ),
    ("13-lost-grant", Source::LostGrant),
    (
        "14-removed-file",
        Source::Replay(Replay {
            title: "Two files with one name",
            program: "removed-file",
            schedule: "1 1 2 11! 1 2 3 3",
            claim: "Process 2 and Process 3 are inside",
            columns: &["1", "2", "3"],
            holder: Holder::NamedBy(&["locked"]),
            holding: "holds a lock",
            sleeper: &["waits for"],
            sleeping: "waits for a lock",
            ..Replay::PLAIN
        }),
    ),
    ("15-lost-update", Source::Transcript("15-locks-in-a-database")),
    (
        "16-dead-holder",
        Source::Replay(Replay {
            title: "A dead holder",
            program: "lease",
            schedule: "1 3 5! 2",
            claim: "Client 2 is asleep",
            columns: &["15", "3", "2"],
            rewordings: &[
                ("asks for the lock", "asks for the lock"),
                ("grants", "grants it to Client 1"),
                ("stops", "loses power"),
            ],
            holder: Holder::NamedBy(&["holder"]),
            holding: "holds the lock, as the server sees it",
            sleeping: "waits for the grant",
            ..Replay::PLAIN
        }),
    ),
    (
        "18-stale-write",
        Source::Replay(Replay {
            title: "A stale write",
            program: "fencing:check",
            schedule: "13 1 5 44 23 22 5 1!",
            claim: "Client 1 has lost its lease",
            columns: &["15", "34", "2"],
            rewordings: &[
                ("stops", "is paused"),
                ("ticks, and the lease of Client 1 expires", "lets the lease expire"),
                ("lets Client 1 go on", "goes on"),
            ],
            holder: Holder::NamedBy(&["holder"]),
            holding: "holds the lease, as the server sees it",
            sleeper: &["is paused"],
            sleeping: "is paused",
            ..Replay::PLAIN
        }),
    ),
    (
        "19-failover",
        Source::Replay(Replay {
            title: "A replica takes over",
            program: "failover",
            schedule: "1 5 4! 2",
            claim: "inside at the same time",
            columns: &["1", "35", "4", "2"],
            rewordings: &[("stops the server", "crashes")],
            variables: &["server", "replica"],
            ..Replay::PLAIN
        }),
    ),
    (
        "19-majority",
        Source::Replay(Replay {
            title: "Two clients ask the servers a, b and c",
            program: "failover:majority",
            schedule: "1 1 2 2 2 1 1 2",
            claim: "no majority",
            ..Replay::PLAIN
        }),
    ),
    ("21-costs", Source::Figures("21-choosing", figures::costs)),
    ("21-four-locks", Source::Figures("21-choosing", figures::four_locks)),
];

impl Source {
    fn draw(&self) -> Result<String> {
        let page = |name| fs::read_to_string(root().join(format!("docs/src/course/{name}.md")));
        Ok(match self {
            Self::Replay(replay) => replay.timeline()?.to_svg(),
            Self::Figures(chapter, chart) => chart(&page(chapter)?)?.to_svg(),
            Self::Transcript(chapter) => transcript::lost_update(&page(chapter)?)?.to_svg(),
            Self::LostGrant => lost_grant::timeline()?.to_svg(),
        })
    }
}

/// Returns the path and the right content of each picture whose file has another content.
fn out_of_date() -> Result<Vec<(PathBuf, String)>> {
    let mut pictures = Vec::new();
    for (name, source) in PICTURES {
        let svg = source.draw().map_err(|error| format!("cannot draw {name}.svg: {error}"))?;
        let path = root().join(format!("docs/src/course/pictures/{name}.svg"));
        // Git may have changed the line endings.
        if !fs::read_to_string(&path).is_ok_and(|kept| kept.lines().eq(svg.lines())) {
            pictures.push((path, svg));
        }
    }
    Ok(pictures)
}

#[cfg(test)]
mod tests {
    use super::{PICTURES, out_of_date};
    use crate::chapters::chapters;

    #[test]
    fn every_picture_is_up_to_date() {
        let paths: Vec<_> = out_of_date().unwrap().into_iter().map(|(path, _)| path).collect();
        assert!(paths.is_empty(), "run `cargo book --no-open` to draw these again: {paths:#?}");
    }

    #[test]
    fn every_picture_is_in_a_chapter() {
        let text: String = chapters().into_iter().map(|(_, page)| page).collect();
        for (name, _) in PICTURES {
            assert!(text.contains(&format!("](pictures/{name}.svg)")), "no chapter shows {name}");
        }
    }
}
