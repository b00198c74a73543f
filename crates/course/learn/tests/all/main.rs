//! Tests the judges with right and wrong answers, and `cargo learn` as a reader uses it.
//!
//! No test reads `exercises/` at the root, so a reader's answers cannot break one.

mod answers;
mod ladder;
mod mutants;
#[cfg(unix)]
mod own_crate;
mod peterson;
mod pictures;
#[cfg(unix)]
mod redis;
mod saved_work;

use std::fs;
use std::io::{BufRead, BufReader};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use learn::course::{CHAPTERS, EXERCISES, Exercise, Version};
use learn::{compile, four_locks};

/// Returns the exercises whose judges are tested: those whose names start with the value of
/// `EXERCISE`, or all.
fn chosen() -> impl Iterator<Item = &'static Exercise> {
    let start = std::env::var("EXERCISE").unwrap_or_default();
    EXERCISES.iter().filter(move |exercise| exercise.name().starts_with(&start))
}

/// Returns an empty folder for one test.
fn scratch(name: &str) -> PathBuf {
    let folder = Path::new(env!("CARGO_TARGET_TMPDIR")).join("learn").join(name);
    _ = fs::remove_dir_all(&folder);
    fs::create_dir_all(&folder).unwrap();
    folder
}

#[test]
fn each_exercise_is_in_its_chapter() {
    for exercise in EXERCISES {
        let page = format!("docs/src/course/{}.md", CHAPTERS[exercise.chapter() - 1]);
        let text = fs::read_to_string(compile::root().join(&page)).unwrap();
        assert!(text.contains(&format!("cargo learn {}", exercise.name())), "{page}");
        let lab = format!("cargo learn --lab {}\n", exercise.chapter());
        assert_eq!(text.contains(&lab), learn::labs::lab(exercise.chapter()).is_some(), "{page}");
        let stage = exercise.stage.map(|stage| compile::root().join("crates").join(stage));
        assert!(stage.is_none_or(|stage| stage.exists()), "{}", exercise.name());
    }
}

/// The exercises whose solutions are no locks. Their chapters do not show them.
const NO_LOCKS: [&str; 2] = ["01-account", "05-write-the-test"];

#[test]
fn each_chapter_quotes_its_finished_lock_in_a_fold() {
    for exercise in EXERCISES.iter().filter(|exercise| exercise.file.ends_with(".rs")) {
        let page = format!("docs/src/course/{}.md", CHAPTERS[exercise.chapter() - 1]);
        let text = fs::read_to_string(compile::root().join(&page)).unwrap().replace("\r\n", "\n");
        let start = format!("solutions/{} -->\n```rs\n", exercise.file);
        let mut is_shown = false;
        for (place, _) in text.match_indices(&start) {
            let (quote, _) = text[place + start.len()..].split_once("```").unwrap();
            let is_folded = text[..place].rfind("<details>") > text[..place].rfind("</details>");
            // Outside a fold, a chapter may show only the code that the exercise starts from.
            let code = if is_folded { exercise.solution() } else { exercise.unsolved() };
            assert!(code.contains(quote), "{page} has a quote that is not in its file:\n{quote}");
            is_shown |= is_folded;
        }
        assert_eq!(is_shown, !NO_LOCKS.contains(&exercise.name()), "{}", exercise.name());
    }
}

#[test]
fn the_last_chapter_quotes_its_crate() {
    let page = fs::read_to_string(compile::root().join("docs/src/course/21-choosing.md")).unwrap();
    let page = page.replace("\r\n", "\n");
    let quotes: Vec<_> = page.split("<!-- quoted from crates/course/four-locks/").skip(1).collect();
    assert_eq!(quotes.len(), page.matches("```rs\n").count());
    for quoted in quotes {
        let (file, rest) = quoted.split_once(" -->\n```rs\n").unwrap();
        let (quote, _) = rest.split_once("```").unwrap();
        let code = Version::Solved.of(&four_locks::original(file).unwrap());
        assert!(code.contains(quote), "this quote is not in {file}:\n{quote}");
    }
}

#[test]
fn the_crate_of_the_last_chapter_follows_the_answers_and_keeps_the_readers_work() {
    let folder = scratch("four-locks");
    let read = |file| fs::read_to_string(folder.join("four-locks").join(file)).unwrap();
    let own_mutex = format!("{:?}", folder.join("08-mutex.rs"));

    learn(&folder, &["21"], 1, "unsolved: 08-mutex, 13-timeout, 14-flock, 20-fence.");
    assert!(read("src/locks.rs").contains("        todo!()\n"));
    assert!(!read("src/locks.rs").contains("Permits::acquire"));
    assert!(!read("src/answers.rs").contains(&own_mutex));

    fs::write(folder.join("four-locks/src/locks.rs"), "the reader's work").unwrap();
    fs::write(folder.join("solved.txt"), "08-mutex\n").unwrap();
    learn(&folder, &["21"], 1, "unsolved: 13-timeout, 14-flock, 20-fence.");
    assert_eq!(read("src/locks.rs"), "the reader's work");
    assert!(read("src/answers.rs").contains(&own_mutex));
}

fn command(folder: &Path, args: &[&str]) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_learn"));
    command.arg("--folder").arg(folder).args(args).env("LOCKSET_PATIENCE", "120");
    command
}

/// Runs a command, checks its exit code, and returns what it prints.
#[track_caller]
fn output_of(command: &mut Command, code: i32) -> String {
    let output = command.output().unwrap();
    let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
    assert_eq!(output.status.code(), Some(code), "{text}");
    text
}

/// Runs `cargo learn`, and checks its exit code and a part of what it prints.
#[track_caller]
fn learn(folder: &Path, args: &[&str], code: i32, part: &str) {
    let text = output_of(&mut command(folder, args), code);
    assert!(text.contains(part), "{text}");
}

#[test]
fn progress_is_kept_and_a_deleted_file_comes_back() {
    let folder = &scratch("progress");
    let first = folder.join("01-lose.txt");
    learn(folder, &[], 1, "Write your answer");
    learn(folder, &["--hint"], 0, "Let both read");
    learn(folder, &["--solution"], 0, "schedule: 1212");
    fs::write(&first, "schedule: 1212").unwrap();
    learn(folder, &[], 0, "Next: 01-smallest");
    learn(folder, &["--list"], 0, "[x] 01-lose");
    learn(folder, &["1"], 1, "after `smallest:`");
    learn(folder, &["exercises/04-ticket.rs", "--solution"], 0, "ladder/ticket.rs");
    fs::write(&first, b"\xff\xfes\0").unwrap();
    learn(folder, &["lose"], 1, "UTF-8");
    fs::remove_file(&first).unwrap();
    learn(folder, &["--list"], 0, "[ ] 01-lose");
    assert_eq!(fs::read_to_string(first).unwrap(), EXERCISES[0].unsolved());
}

#[test]
fn the_reader_is_sent_to_each_chapter_in_order() {
    let mut chapters: Vec<_> = EXERCISES.iter().flat_map(Exercise::reading).collect();
    chapters.dedup();
    assert_eq!(chapters, Vec::from_iter(1..=CHAPTERS.len()));
}

#[test]
fn next_names_its_exercise_and_the_chapters_without_one() {
    let folder = &scratch("next");
    fs::write(folder.join("05-forget.txt"), solution("05-forget")).unwrap();
    let text = output_of(&mut command(folder, &["05-forget"]), 0);
    assert!(text.contains("`cargo learn 05-three-states`, with the same `--folder`."), "{text}");
    assert!(!text.contains("On the way"), "{text}");

    let solved = EXERCISES.iter().filter(|it| (5..=14).contains(&it.chapter()));
    let solved: Vec<_> = solved.map(Exercise::name).collect();
    fs::write(folder.join("solved.txt"), solved.join("\n")).unwrap();
    let text = output_of(&mut command(folder, &["05-forget"]), 0);
    assert!(text.contains("`cargo learn 16-lease`"), "{text}");
    let passed =
        text.lines().filter_map(|line| line.strip_prefix("On the way: ")?.split(',').next());
    assert_eq!(passed.collect::<Vec<_>>(), ["chapter 9", "chapter 15"]);
}

#[test]
#[ignore = "slow: cargo xtask prove"]
fn the_praise_says_whether_readers_pass_a_writer() {
    let folder = &scratch("policy");
    let file = folder.join("10-rwlock.rs");
    fs::write(&file, solution("10-rwlock")).unwrap();
    let praise = || output_of(&mut command(folder, &["10"]), 0).replace('\n', " ");
    assert!(praise().contains("passes a waiting writer"));
    let with_line = solution("10-rwlock")
        .replace("state: AtomicU32,", "state: AtomicU32, line: learn::sync::Mutex<()>")
        .replace("Self { state", "Self { line: Default::default(), state")
        .replace("fn read(&self) {", "fn read(&self) { let _head = self.line.lock();")
        .replace("fn write(&self) {", "fn write(&self) { let _head = self.line.lock();");
    fs::write(&file, with_line).unwrap();
    assert!(praise().contains("waits behind a waiting writer"));
}

#[test]
fn bad_arguments_are_refused() {
    let folder = &scratch("arguments");
    learn(folder, &["22"], 2, "there is no exercise \"22\"");
    learn(folder, &["9"], 2, "09-test-and-measure.md");
    learn(folder, &["--lab", "0"], 2, "has an experiment: 1, 2, ");
    learn(folder, &["--hnit"], 2, "there is no option");
    learn(folder, &["--hint", "--watch"], 2, "not both");
    learn(&folder.join("01-lose.txt"), &[], 2, "cannot create");
}

#[test]
fn watching_judges_a_saved_file_and_goes_on() {
    let folder = &scratch("watch");
    let mut watcher = command(folder, &["--watch"]).stdout(Stdio::piped()).spawn().unwrap();
    let mut lines = BufReader::new(watcher.stdout.take().unwrap()).lines().map(Result::unwrap);
    let mut until_it_waits =
        || -> String { lines.by_ref().take_while(|line| !line.starts_with("Waiting")).collect() };
    let before = until_it_waits();
    fs::write(folder.join("saved"), "schedule: 1212").unwrap();
    fs::rename(folder.join("saved"), folder.join("01-lose.txt")).unwrap();
    let after = until_it_waits();
    watcher.kill().unwrap();
    watcher.wait().unwrap();
    assert!(before.contains("Not yet."), "{before}");
    assert!(after.contains("Right.") && after.contains("01-smallest"), "{after}");
}

fn exercise(name: &str) -> &'static Exercise {
    EXERCISES.iter().find(|exercise| exercise.name() == name).unwrap()
}

fn solution(name: &str) -> String {
    exercise(name).solution()
}

#[test]
#[ignore = "slow: cargo xtask prove"]
fn a_mutex_that_loom_accepts_meets_real_threads() {
    let folder = &scratch("race");
    let file = folder.join("08-mutex.rs");
    // The model has no panic, and only one type of value.
    let unlock = "if self.mutex.state";
    let try_lock = "let got_it = ";
    for (old, new, verdict) in [
        (unlock, "if !std::thread::panicking() && self.mutex.state", "a panic releases"),
        ("== CONTENDED {", "== CONTENDED && !std::thread::panicking() {", "a panic wakes a"),
        (try_lock, "let got_it = size_of::<T>() == 0 || ", "around `()`"),
        ("<T: Send>", "<T: Send + 'static>", "remove that bound"),
    ] {
        fs::write(&file, solution("08-mutex").replace(old, new)).unwrap();
        learn(folder, &["8"], 1, verdict);
    }
    fs::write(&file, solution("08-mutex")).unwrap();
    learn(folder, &["8"], 0, "parking_lot");
    let picture = fs::read_to_string(folder.join("08-mutex.svg")).unwrap();
    for name in ["yours", "std", "parking_lot", "Lockset"] {
        assert_eq!(picture.matches(&format!(">{name}<")).count(), 3, "{name}");
    }
}

/// This is the command with which rust-analyzer finds the errors.
#[test]
#[ignore = "slow: cargo xtask prove"]
fn the_readers_folder_is_a_package() {
    let folder = &scratch("package");
    learn(folder, &["--list"], 0, "[ ] 02-swap");
    let check = || {
        let mut cargo = Command::new(env!("CARGO"));
        cargo.args(["check", "--offline", "--all-targets", "--keep-going", "--target-dir"]);
        cargo.arg(Path::new(env!("CARGO_TARGET_TMPDIR")).join("learn-editor"));
        let output = cargo.current_dir(folder).output().unwrap();
        (output.status.success(), String::from_utf8(output.stderr).unwrap())
    };
    let (is_clean, messages) = check();
    assert!(is_clean, "{messages}");
    fs::write(folder.join("02-swap.rs"), solution("02-swap").replace("swap(true", "swap(1"))
        .unwrap();
    let (_, messages) = check();
    assert!(messages.contains("--> 02-swap.rs:"), "{messages}");
}

#[test]
fn a_manifest_of_the_reader_stays() {
    let folder = &scratch("manifest");
    fs::write(folder.join("Cargo.toml"), "mine").unwrap();
    learn(folder, &["--list"], 0, "[ ] 02-swap");
    assert_eq!(fs::read_to_string(folder.join("Cargo.toml")).unwrap(), "mine");
}

#[test]
#[ignore = "slow: cargo xtask prove"]
fn the_compiler_speaks_about_the_readers_file() {
    let folder = &scratch("compiler");
    let file = folder.join("02-swap.rs");
    let solution = solution("02-swap");
    fs::write(&file, solution.replace("swap(true", "swap(1")).unwrap();
    learn(folder, &["swap"], 1, "02-swap.rs:23:");
    fs::write(&file, solution.replace("fn unlock", "fn release")).unwrap();
    learn(folder, &["swap"], 1, "Keep the names and signatures");
    fs::write(&file, solution).unwrap();
    learn(folder, &["swap"], 0, "Right.");
}

#[test]
#[ignore = "slow: cargo xtask prove"]
fn two_borrows_through_one_guard_get_a_hint() {
    let folder = &scratch("borrows");
    let answer = solution("12-semaphore").replace("back((id,", "back((state.next_id - 1,");
    fs::write(folder.join("12-semaphore.rs"), answer).unwrap();
    learn(folder, &["12"], 1, "let state = &mut *guard;");
}

#[test]
#[ignore = "slow: cargo xtask prove"]
fn a_mutex_for_an_earlier_trait_gets_a_hint() {
    let folder = &scratch("earlier-trait");
    let mut answer = solution("08-mutex").replace("TryError<Infallible>", "Infallible");
    let start = answer.find("    /// Only a lock that can be lost").unwrap();
    let end = answer.find("}\n\n/// Gives access").unwrap();
    answer.replace_range(start..end, "");
    fs::write(folder.join("08-mutex.rs"), answer).unwrap();
    learn(folder, &["8"], 1, "an earlier version of the trait");
}

/// What a chapter shows of its experiment has the labels that the experiment prints. Counts that
/// are the same on every machine are compared too.
#[test]
#[ignore = "slow: cargo xtask prove"]
fn each_chapter_shows_what_its_experiment_prints() {
    for (number, chapter) in (1..).zip(CHAPTERS).filter(|(n, _)| learn::labs::lab(*n).is_some()) {
        let page = compile::root().join(format!("docs/src/course/{chapter}.md"));
        let page = fs::read_to_string(page).unwrap();
        let call = format!("$ cargo learn --lab {number}\n");
        let blocks = page.split(&call).skip(1).flat_map(|block| block.split("```").next());
        let shown = blocks.flat_map(str::lines).filter(|line| *line != "...");
        let output =
            command(Path::new("unused"), &["--lab", &number.to_string()]).output().unwrap();
        assert!(output.status.success(), "{output:?}");
        let printed = String::from_utf8(output.stdout).unwrap();
        let essence = |line: &str| {
            let varies = [" ns", " µs", " lost", " turns", " runs", " wake-ups"]
                .iter()
                .any(|unit| line.contains(unit));
            let label = line.split("  ").next().unwrap_or(line);
            if varies { label.replace(char::is_numeric, "") } else { line.to_owned() }
        };
        let printed: Vec<_> = printed.lines().map(essence).collect();
        assert_eq!(shown.map(essence).collect::<Vec<_>>(), printed, "{chapter}");
    }
}
