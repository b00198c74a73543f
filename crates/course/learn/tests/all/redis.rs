//! Tests what only the exercises on Redis have: a server that may be missing, processes that have
//! to end, and the pictures of their chapters.

/// The solutions, so that rustfmt and clippy see them.
#[cfg(feature = "redis")]
#[path = "../../solutions"]
#[allow(dead_code, unreachable_pub, unused_imports, reason = "only a judge uses them")]
mod solutions {
    #[path = "20-fence.rs"]
    mod fence;
    #[path = "17-redis.rs"]
    mod lock;
    #[path = "20-redlock.rs"]
    mod redlock;
}

use std::io::{self, BufRead, BufReader};
use std::os::unix::fs::symlink;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::mpsc::{self, Receiver, RecvTimeoutError};
use std::time::Duration;
use std::{env, fs, thread};

use learn::course::{EXERCISES, Exercise};

use crate::{command, exercise, output_of, pictures, scratch};

/// Returns `text` with a replacement, which has to fit.
#[track_caller]
fn patched(text: &str, old: &str, new: &str) -> String {
    assert!(text.contains(old), "the exercise has no {old:?}");
    text.replace(old, new)
}

/// Returns a folder in which all exercises are solved, except for those on Redis and `unsolved`.
fn nearly_finished(name: &str, unsolved: &str) -> PathBuf {
    let folder = scratch(name);
    output_of(&mut command(&folder, &["--list"]), 0);
    let solved = EXERCISES.iter().filter(|it| !it.needs_redis() && it.name() != unsolved);
    let solved: Vec<_> = solved.map(Exercise::name).collect();
    fs::write(folder.join("solved.txt"), solved.join("\n")).unwrap();
    folder
}

#[test]
fn without_a_server_the_exercise_says_how_to_get_one() {
    let folder = &scratch("redis-missing");
    fs::write(folder.join("17-redis.rs"), exercise("17-redis").solution()).unwrap();
    let text = output_of(command(folder, &["17-redis"]).env("PATH", folder), 2);
    assert!(text.contains("apt install redis-server"), "{text}");
    let list = output_of(&mut command(folder, &["--list"]), 0);
    assert!(list.contains("[ ] 17-redis"), "{list}");
    output_of(command(folder, &["17-redis", "--hint"]).env("PATH", folder), 0);
}

#[test]
fn without_a_server_the_course_goes_on() {
    for args in [&[][..], &["--watch"], &["17-redis", "--watch"]] {
        let folder = &nearly_finished("redis-left-out", "21-choose");
        fs::write(folder.join("21-choose.txt"), exercise("21-choose").solution()).unwrap();
        let text = output_of(command(folder, args).env("PATH", folder), 0);
        assert!(text.contains("Right."), "{text}");
        assert!(text.contains("Left out: 17-redis, 20-fence, 20-redlock."), "{text}");
        assert!(text.contains("apt install redis-server"), "{text}");
    }
}

#[test]
fn with_a_server_the_course_leads_to_redis() {
    let text = output_of(&mut command(&nearly_finished("redis-next", ""), &["--hint"]), 0);
    assert!(text.starts_with("17-redis: "), "is `redis-server` installed?\n{text}");
}

/// Returns a folder with a link to each program in `PATH`, except for the Redis servers.
fn programs_without_redis(folder: &Path) -> PathBuf {
    let links = folder.join("programs");
    fs::create_dir(&links).unwrap();
    for entry in path_folders().iter().flat_map(fs::read_dir).flatten().flatten() {
        if !["redis-server", "valkey-server"].iter().any(|name| entry.file_name() == *name) {
            // The first program of a name counts.
            _ = symlink(entry.path(), links.join(entry.file_name()));
        }
    }
    links
}

fn path_folders() -> Vec<PathBuf> {
    env::split_paths(&env::var_os("PATH").unwrap()).collect()
}

fn installed(name: &str) -> PathBuf {
    let mut places = path_folders().into_iter().map(|folder| folder.join(name));
    places.find(|path| path.is_file()).unwrap_or_else(|| panic!("install `{name}`"))
}

#[test]
#[ignore = "slow: cargo xtask prove"]
fn a_server_may_be_named_valkey_and_a_broken_one_is_no_verdict() {
    let folder = &scratch("redis-valkey");
    fs::write(folder.join("17-redis.rs"), exercise("17-redis").solution()).unwrap();
    let programs = &programs_without_redis(folder);
    symlink(installed("redis-server"), programs.join("valkey-server")).unwrap();
    output_of(command(folder, &["17-redis"]).env("PATH", programs), 0);

    symlink(installed("false"), programs.join("redis-server")).unwrap();
    let text = output_of(command(folder, &["17-redis"]).env("PATH", programs), 2);
    assert!(text.contains("redis-server does not start"), "{text}");
}

/// A run of `cargo learn 17-redis` in a process group of its own, as in a terminal.
struct Watched {
    learn: Child,
    /// The lines that its processes write to descriptor 9. Each of them inherits that pipe, so it
    /// is closed when the last has ended.
    lines: Receiver<String>,
    temporary: PathBuf,
}

impl Watched {
    fn start(name: &str, answer: &str, patience: &str) -> Self {
        let folder = scratch(name);
        let temporary = folder.join("tmp");
        fs::create_dir(&temporary).unwrap();
        fs::write(folder.join("17-redis.rs"), answer).unwrap();
        let (reader, writer) = io::pipe().unwrap();
        let mut shell = Command::new("/bin/sh");
        shell.args(["-c", r#"exec "$@" 9>&2 2>&1"#, "sh", env!("CARGO_BIN_EXE_learn")]);
        shell.arg("--folder").arg(&folder).arg("17-redis");
        shell.env("TMPDIR", &temporary).env("LOCKSET_PATIENCE", patience);
        let learn = shell.stdout(Stdio::piped()).stderr(writer).process_group(0).spawn().unwrap();
        let (sender, lines) = mpsc::channel();
        thread::spawn(move || {
            BufReader::new(reader).lines().map_while(Result::ok).try_for_each(|it| sender.send(it))
        });
        Self { learn, lines, temporary }
    }

    /// Waits for the end of all processes, and returns what the run has printed.
    fn finish(self) -> String {
        let output = self.learn.wait_with_output().unwrap();
        let end = self.lines.recv_timeout(Duration::from_secs(60));
        assert_eq!(end, Err(RecvTimeoutError::Disconnected), "a process is left");
        assert_eq!(fs::read_dir(self.temporary).unwrap().count(), 0, "a file is left");
        String::from_utf8(output.stdout).unwrap()
    }
}

/// Returns an answer in which Ben runs `code` while Ada is stopped.
fn while_ada_is_stopped(code: &str) -> String {
    let is_ben = r#"std::env::var("LOCKSET_LEARN_REDIS_SOCKETS").unwrap().contains("/Ben-")"#;
    let set = r#"redis::cmd("SET")"#;
    let new = format!(r#"if key == "report" && {is_ben} {{ {code} }} {set}"#);
    patched(&exercise("17-redis").unsolved(), set, &new)
}

#[test]
#[ignore = "slow: cargo xtask prove"]
fn no_process_outlives_a_verdict() {
    let child = r#"std::process::Command::new("sleep").arg("100").spawn(); panic!()"#;
    for (answer, patience, verdict) in [
        (exercise("17-redis").solution(), "120", "Right."),
        (while_ada_is_stopped(child), "120", "Ben panics"),
        (while_ada_is_stopped("loop {}"), "3", "Ben's `acquire` does not return"),
    ] {
        let text = Watched::start("redis-verdict", &answer, patience).finish();
        assert!(text.contains(verdict), "{text}");
    }
}

/// SIGKILL stands for Ctrl-C, which the judge does not handle either. A test that runs in the
/// background may ignore SIGINT.
#[test]
#[ignore = "slow: cargo xtask prove"]
fn no_process_outlives_a_judge_that_is_killed() {
    let answer = while_ada_is_stopped(r#"std::fs::write("/dev/fd/9", "looping\n"); loop {}"#);
    let run = Watched::start("redis-killed", &answer, "120");
    assert_eq!(run.lines.recv().unwrap(), "looping");
    let kill = format!("kill -s KILL -- -{}", run.learn.id());
    output_of(Command::new("/bin/sh").args(["-c", &kill]), 0);
    let text = run.finish();
    assert!(!text.contains("Not yet."), "{text}");
}

#[test]
#[ignore = "slow: cargo xtask prove"]
fn each_picture_shows_a_real_run() {
    let plain_del = patched(
        &exercise("17-redis").solution(),
        "script.key(&lease.key).arg(&lease.id).invoke(redis)",
        r#"redis::cmd("DEL").arg(&lease.key).query(redis)"#,
    );
    let redlock = exercise("20-redlock").solution();
    let redlock =
        patched(&redlock, "let mut votes = 0;", "let (mut votes, mut yes) = (0, vec![]);");
    let redlock = patched(&redlock, "votes += 1;", "votes += 1; yes.push(server.clone());");
    let only_voters = patched(&redlock, "release(servers, &lease", "release(&yes, &lease");
    for (picture, name, answer) in [
        ("17-late-release", "17-redis", plain_del),
        ("20-stale-write", "20-fence", exercise("20-fence").unsolved()),
        ("20-lost-vote", "20-redlock", only_voters),
    ] {
        let folder = &scratch("redis-pictures");
        let drawn = folder.join("drawn.svg");
        fs::write(folder.join(exercise(name).file), answer).unwrap();
        output_of(command(folder, &[name]).env("LOCKSET_LEARN_PICTURE", &drawn), 1);
        pictures::assert_kept(picture, &fs::read_to_string(drawn).unwrap());
    }
}
