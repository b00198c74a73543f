//! Runs whole comparisons, with a process for each round.

#[expect(dead_code, reason = "its `main` would read the arguments of the test")]
#[path = "../../examples/own_lock.rs"]
mod own_lock;

use std::path::Path;
use std::process::{self, Command};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use std::{env, fs, io, thread};

use clap::Parser;
use lockset_compare::internal::{Changes, Options, OurFileLock, Report, TABLE, files};
use lockset_compare::{Entries, Entry, Origin, Place, Primitive, Rival, Timed};

use crate::broken::NoLock;

/// Runs the built-in locks, briefly. Returns the output, and the directory with the files.
fn program(words: &str) -> (String, tempfile::TempDir) {
    let out = tempfile::tempdir().unwrap();
    let mut command = Command::new(env!("CARGO_BIN_EXE_lockset-compare"));
    command.args(words.split(' ')).args(["--duration=20ms", "--out"]).arg(out.path());
    let done = command.output().unwrap();
    let stderr = String::from_utf8(done.stderr).unwrap();
    assert!(done.status.success(), "{stderr}");
    assert!(stderr.contains("s left"), "no progress: {stderr}");
    (String::from_utf8(done.stdout).unwrap(), out)
}

#[track_caller]
fn has_figures(text: &str, name: &str) {
    let row = text.lines().find(|line| line.starts_with(name));
    assert!(row.is_some_and(|row| row.contains("/s ")), "no figures for {name}: {text}");
}

#[test]
fn mutexes_and_reader_writer_locks_stand_in_one_table() {
    let (text, _out) = program("--threads 3 --section 1.5us --think 0 --writers 5 --against std");
    let title = "Workload: readers and writers, 3 threads, 5 % writers, section 1.5 us, think 0\n";
    assert_eq!(text.matches(title).count(), 1, "{text}");
    for name in ["* Mutex  ", "* RwLock  ", "  std (mutex)", "  std (rwlock)"] {
        has_figures(&text, name);
    }
}

#[test]
fn the_read_mostly_lock_is_ranked_beside_crossbeams_sharded_lock() {
    let (text, _out) = program("--threads 2 --writers 1 --only rwlock");
    has_figures(&text, "  crossbeam ShardedLock  ");
    has_figures(&text, "* ReadMostlyLock  ");
}

#[test]
fn a_sweep_has_a_ranking_for_each_workload_and_its_plots() {
    let (text, out) =
        program("--tasks 3,6 --threads 2 --permits 2 --section 1us..2us --against tokio");
    assert_eq!(text.matches("tasks on 2 threads, permits: 2").count(), 4, "{text}");
    assert!(text.contains("Fastest over all 4 workloads"), "{text}");
    has_figures(&text, "  tokio  ");
    let plot = |name| fs::read_to_string(out.path().join(name)).unwrap();
    assert_eq!(plot("semaphore-map.svg").matches("class=\"cell ").count(), 4);
    assert_eq!(plot("scaling.svg").matches(">tokio: ").count(), 2);
}

/// Set in the process of a round, which runs the calling test again.
const ROUND: &str = "LOCKSET_TEST_ROUND";

/// Returns a function that compares these locks. In the process of a round, it does not return.
fn comparison(entries: Entries) -> impl Fn(&[&str], &Path) -> (String, Report) {
    #[derive(Parser)]
    struct Words {
        #[command(flatten)]
        options: Options,
    }

    if env::var_os(ROUND).is_some() {
        lockset_compare::internal::round(io::stdin(), io::stdout(), entries).unwrap();
        process::exit(0);
    }
    let this_test = || {
        let mut command = Command::new(env::current_exe()?);
        command.args(["--quiet", "--exact", thread::current().name().unwrap()]).env(ROUND, "1");
        Ok(command)
    };
    move |words, out| {
        let mut options = Words::parse_from([&[""], words].concat()).options;
        options.out = out.to_owned();
        let mut text = Vec::new();
        lockset_compare::internal::compare(&options, entries, &[], this_test, &mut text).unwrap();
        (String::from_utf8(text).unwrap(), Report::load(&out.join("figures.json")).unwrap())
    }
}

#[test]
fn the_example_lock_is_ranked_and_a_baseline_watches_it() {
    let compare = comparison(own_lock::locks);
    let out = tempfile::tempdir().unwrap();
    let (text, run) = compare(&["--threads=2", "--against=std", "--duration=20ms"], out.path());
    has_figures(&text, "  MyLock");

    let mut baseline = run.clone();
    let mine = baseline.locks.iter_mut().find(|lock| lock.name == "MyLock").unwrap();
    mine.rows[0].rate.iter_mut().for_each(|rate| *rate *= 1e4);
    let changes = Changes::between(&baseline, &run);
    let changed: Vec<_> = changes.significant().map(|it| (&*it.lock, it.ratio < 1.0)).collect();
    assert_eq!(changed, [("mutex/MyLock", true)]);
}

#[test]
fn a_users_lock_has_to_exclude_although_the_workload_has_no_contention() {
    let compare = comparison(|_| vec![Entry::of_closure("none", (), |(), section| section.run())]);
    let out = tempfile::tempdir().unwrap();
    let (text, _) = compare(&["--threads=1", "--duration=20ms"], out.path());
    assert!(text.contains("mutex/none has no figures: broken"), "{text}");
}

#[test]
fn a_race_between_processes_measures_a_file_lock_and_finds_a_broken_one() {
    let compare = comparison(|_| {
        vec![files().remove(0), Entry::new::<NoLock>(Primitive::File, Origin::Yours, "none")]
    });
    let out = tempfile::tempdir().unwrap();
    let (text, _) = compare(&["--scenario=contended between processes"], out.path());
    has_figures(&text, "* FileLock");
    assert!(text.contains("file/none has no figures: broken"), "{text}");
}

#[test]
fn a_timed_handover_uses_the_wait_with_a_deadline() {
    /// A file lock whose waits with a deadline fail.
    struct BrokenIfTimed(OurFileLock);

    impl Rival for BrokenIfTimed {
        fn open(place: &Place) -> Self {
            Self(Rival::open(place))
        }
        fn another(&self) -> Self {
            Self(self.0.another())
        }
        fn section<T>(&mut self, inside: impl FnOnce() -> T) -> T {
            self.0.section(inside)
        }
    }

    impl Timed for BrokenIfTimed {
        fn section_within<T>(&mut self, _: Duration, _: impl FnOnce() -> T) -> Option<T> {
            None
        }
    }

    let compare = comparison(|_| {
        let broken = Entry::new::<BrokenIfTimed>(Primitive::File, Origin::Yours, "broken");
        vec![files().remove(0), broken.timed::<BrokenIfTimed>()]
    });
    let out = tempfile::tempdir().unwrap();
    let (text, _) = compare(&["--scenario=processes, timed", "--duration=20ms"], out.path());
    assert!(text.contains("* FileLock"), "{text}");
    assert!(text.contains("file/broken has no figures"), "{text}");
}

#[test]
fn at_a_lock_that_is_mostly_held_a_slow_unlock_counts_as_a_wait() {
    const UNLOCK: Duration = Duration::from_millis(5);
    struct SlowUnlock(Arc<Mutex<()>>);

    impl Rival for SlowUnlock {
        fn open(_: &Place) -> Self {
            Self(Arc::default())
        }
        fn another(&self) -> Self {
            Self(Arc::clone(&self.0))
        }
        #[expect(clippy::disallowed_methods, reason = "the test measures this time")]
        fn section<T>(&mut self, inside: impl FnOnce() -> T) -> T {
            let done = self.0.lock().map(|_guard| inside()).unwrap();
            thread::sleep(UNLOCK);
            done
        }
    }

    let lock = Entry::new::<SlowUnlock>(Primitive::Mutex, Origin::Yours, "slow");
    for name in ["mostly held", "held over I/O"] {
        let scenario = TABLE.iter().find(|it| it.group.name() == name).unwrap();
        let sample = lock.run(scenario, Path::new(""), String::new(), 1, 1).unwrap().unwrap();
        assert!(Duration::from_nanos(sample.waits.quantile(0.1)) > UNLOCK / 2, "{name}");
    }
}
