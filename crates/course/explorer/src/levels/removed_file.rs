//! The holder of a file lock removes the file, and two processes lock two files of the same name.

use super::{broken, list, repair, work};
use crate::program::{Line, Memory, Role, blocking, explore, step, text};
use crate::{Graph, Level};

pub(super) fn level() -> Level {
    Level {
        name: "removed-file",
        title: "A lock file is removed",
        chapter: "14-file-locks",
        story: "Three processes lock the file at one path, and create it if it is missing. Each \
                tidies up: it removes the file before it closes it, which releases the lock.",
        goal: "Get two processes inside at the same time.",
        broken: broken(
            "The lock belongs to the file, not to the path. One process has locked the removed \
             file, which it had open, and the other has locked a new file.",
            graph(|| vec![open(""), lock(""), work(), remove().inside(), close()]),
        ),
        repairs: vec![
            repair(
                "unlock-first",
                "Release the lock, and then remove the file",
                "Another process can lock the file between these two steps. Then the file is \
                 removed under its holder.",
                graph(|| vec![open(""), lock(""), work(), close().inside(), remove()]),
            ),
            repair(
                "exists",
                "After locking, check that the path exists",
                "The path exists again as soon as another process creates a new file there.",
                graph(|| checked("path.exists()", |path, _| path.is_some())),
            ),
            repair(
                "same-file",
                "After locking, check that the path leads to this file",
                "Only the holder of the file at the path removes it, so the check stays true until \
                 then. Every program that uses the path has to make this check.",
                graph(|| checked("is_at(path, file)", |path, file| path == Some(file))),
            ),
            repair(
                "keep",
                "Leave the file where it is",
                "The path always leads to the same file, so there is only one lock. A file that is \
                 left behind blocks no process.",
                graph(|| vec![open(""), lock(""), work(), close().inside()]),
            ),
        ],
    }
}

const PROCESSES: usize = 3;

/// Files have numbers, in the order of their creation.
#[derive(Clone, Default, PartialEq, Eq, Hash)]
struct Shared {
    /// The file that the path leads to.
    path: Option<u8>,
    created: u8,
    /// The file that each process has locked.
    locked: [Option<u8>; PROCESSES],
}

impl Memory for Shared {
    fn show(&self) -> Vec<(&'static str, String)> {
        let locks = self.locked.iter().enumerate().filter_map(|(holder, file)| {
            file.map(|file| format!("file {file} by {}", process_name(holder)))
        });
        let path = self.path.map(|file| format!("file {file}"));
        vec![("file at the path", list(path)), ("locked", list(locks))]
    }
}

fn graph(code: fn() -> Vec<Line<Shared>>) -> Graph {
    let roles: Vec<_> = (0..PROCESSES).map(|me| Role::worker(process_name(me), code())).collect();
    explore(Shared::default(), &roles)
}

fn process_name(index: usize) -> String {
    format!("Process {}", index + 1)
}

/// Returns a program that starts again unless `passes` accepts the file at the path and its own.
fn checked(condition: &str, passes: fn(Option<u8>, u8) -> bool) -> Vec<Line<Shared>> {
    let check = step::<Shared, _>(format!("  if {condition} {{ break; }}"), move |t| {
        let found = t.shared.path.map_or("no file".to_owned(), |file| format!("file {file}"));
        if passes(t.shared.path, t.local()) {
            return format!("finds {found} at the path, and goes on");
        }
        t.shared.locked[t.me] = None;
        t.jump("open", format!("finds {found} at the path, closes its file, and starts again"))
    });
    vec![
        text("loop {"),
        open("  "),
        lock("  "),
        check,
        text("}"),
        work(),
        remove().inside(),
        close(),
    ]
}

fn open(indent: &str) -> Line<Shared> {
    let line = step::<Shared, _>(format!("{indent}file = open_or_create(path);"), |t| {
        let verb = if t.shared.path.is_some() { "opens" } else { "creates" };
        let file = *t.shared.path.get_or_insert_with(|| {
            t.shared.created += 1;
            t.shared.created
        });
        t.assign(t.me, "file", file);
        format!("{verb} file {file}")
    });
    line.label("open")
}

fn lock(indent: &str) -> Line<Shared> {
    blocking::<Shared>(format!("{indent}file.lock();"), |t| {
        let file = t.local();
        if let Some(holder) = t.shared.locked.iter().position(|&locked| locked == Some(file)) {
            return Err(format!("waits for file {file}, which {} holds", process_name(holder)));
        }
        t.shared.locked[t.me] = Some(file);
        if t.shared.path == Some(file) {
            return Ok(format!("locks file {file}"));
        }
        Ok(format!("locks file {file}, which has no name any more"))
    })
}

fn remove() -> Line<Shared> {
    step::<Shared, _>("remove_file(path);", |t| match t.shared.path.take() {
        Some(file) => format!("removes file {file} from the path"),
        None => "finds no file to remove".to_owned(),
    })
}

fn close() -> Line<Shared> {
    step::<Shared, _>("drop(file); // unlocks", |t| {
        t.shared.locked[t.me] = None;
        format!("closes file {}, which releases its lock", t.local())
    })
}
