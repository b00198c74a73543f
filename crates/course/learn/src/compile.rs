//! Builds answers into a program, together with their judges.
//!
//! An answer is no part of the workspace, so a mistake in it breaks no other build. Cargo builds
//! this library, and rustc compiles the answer against it.

use std::fmt::Write as _;
use std::io::{BufRead, BufReader};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::{env, fs};

use serde_json::Value;

use crate::course::{Exercise, Judge};
use crate::story::Story;
use crate::{judge, shadow};

/// Returns the root of the repository.
pub fn root() -> &'static Path {
    let package = Path::new(env!("CARGO_MANIFEST_DIR"));
    package.ancestors().nth(3).unwrap_or(package)
}

/// This library as cargo has built it, and the folders of its dependencies.
#[derive(Debug)]
pub struct Library {
    file: PathBuf,
    folders: Vec<PathBuf>,
    stage: Stage,
}

/// What an answer is compiled against.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[allow(clippy::exhaustive_enums, reason = "the crate is not published")]
pub enum Stage {
    /// The types whose steps the judge controls.
    Model,
    /// The real types, with optimization. See [`race`](crate::race).
    Race,
    /// The real std, and this library with its feature `redis`.
    Redis,
}

impl Stage {
    /// Returns the stage on which an answer to this exercise is judged first.
    pub fn first(exercise: &Exercise) -> Self {
        if exercise.needs_redis() { Self::Redis } else { Self::Model }
    }
}

/// Answers that are compiled, together with their judges.
#[derive(Debug)]
pub struct Program {
    path: PathBuf,
    /// For each answer: why it is refused without a run.
    refusals: Vec<Option<String>>,
}

/// Why there is no program.
#[derive(Debug)]
#[allow(clippy::exhaustive_enums, reason = "either the answer is at fault, or it is not")]
pub enum Failure {
    /// An answer does not compile. This is the text for the reader.
    Answer(String),
    /// A tool or a file cannot be used.
    Tool(String),
}

/// The start of the program. Its macros take the place of std's, so that what an answer prints
/// becomes a step of the story.
const PRELUDE: &str = r#"#![allow(unused)]
macro_rules! println { () => {()}; ($($all:tt)*) => { learn::printed(&format!($($all)*)) } }
macro_rules! eprintln { ($($all:tt)*) => { println!($($all)*) } }
macro_rules! print { ($($all:tt)*) => { println!($($all)*) } }
macro_rules! eprint { ($($all:tt)*) => { println!($($all)*) } }
macro_rules! dbg {
    () => { println!("here") };
    ($value:expr $(,)?) => { match $value { it => { println!("{} = {:?}", stringify!($value), &it); it } } };
    ($($value:expr),+ $(,)?) => { ($(dbg!($value)),+) };
}
"#;

/// Puts [`shadow`] in the place of std, and the judge's `flock` in that of libc's.
const FOR_THE_MODEL: &str = r#"
extern crate self as core;
extern crate self as std;
extern crate course as learn;
pub use course::shadow::*;
#[cfg(target_os = "linux")]
#[unsafe(no_mangle)]
extern "C" fn flock(file: i32, operation: i32) -> i32 { course::judge::flock(file, operation) }
"#;

/// Makes the program itself the crate `learn`, with the real types and without output.
const FOR_THE_RACE: &str = r#"
extern crate self as learn;
pub use course::real_sync as sync;
pub fn printed(_: &str) {}
"#;

/// Only the compiler can refuse a bound on lifetimes. Its error shows these lines.
const BORROWING: &str = "
fn the_mutex_has_to_work_for_a_value_that_borrows<'short>() {
    course::race::is_shared_lock::<ANSWER::Mutex<&'short mut u32>>();
}
";

const FOR_REDIS: &str = "extern crate course as learn;\n";

const BUILDING: &str = "This judge has to be built first, which can take minutes.\n\n";

impl Library {
    /// Asks cargo to build the library, and where it is.
    ///
    /// # Errors
    ///
    /// Fails if cargo does.
    pub fn find(stage: Stage) -> Result<Self, Failure> {
        let mut cargo = Command::new(env::var_os("CARGO").unwrap_or_else(|| "cargo".into()));
        cargo.args(["build", "--quiet", "--package", "learn", "--lib"]).current_dir(root());
        cargo.args((stage == Stage::Race).then_some("--release"));
        cargo.args((stage == Stage::Redis).then_some("--features=redis"));
        cargo.arg("--message-format=json-render-diagnostics").stderr(Stdio::inherit());
        let cargo = cargo.stdout(Stdio::piped()).spawn();
        let mut cargo = cargo.map_err(|error| cannot("run cargo", &error))?;
        let mut notice = (stage != Stage::Model).then_some(BUILDING);
        let mut file = None;
        let mut folders = Vec::new();
        let lines = cargo.stdout.take().into_iter().flat_map(|pipe| BufReader::new(pipe).lines());
        for line in lines.map_while(Result::ok) {
            let message: Value = serde_json::from_str(&line).unwrap_or_default();
            if let Some(notice) = notice.take_if(|_| message["fresh"] == false) {
                eprint!("{notice}");
            }
            let files = message["filenames"].as_array().into_iter().flatten();
            for path in files.filter_map(Value::as_str).map(Path::new) {
                if message["target"]["name"] == "learn" {
                    // The `rlib` that cargo names is overwritten by a build with other features.
                    // The one beside the `rmeta` is not.
                    if path.extension() == Some("rmeta".as_ref()) {
                        file = Some(path.with_extension("rlib"));
                    }
                } else if message["target"]["kind"][0] != "custom-build" {
                    folders.extend(path.parent().map(Path::to_owned));
                }
            }
        }
        _ = cargo.wait();
        folders.sort();
        folders.dedup();
        let failed = || Failure::Tool("`cargo build --package learn --lib` failed".to_owned());
        Ok(Self { file: file.ok_or_else(failed)?, folders, stage })
    }

    /// Returns a folder for programs, among cargo's other results.
    pub fn scratch(&self) -> PathBuf {
        self.file.with_file_name("answers")
    }

    /// Compiles answers into a program in `folder`.
    ///
    /// # Errors
    ///
    /// Fails if an answer does not compile, or if rustc cannot be run.
    pub fn compile(
        &self,
        answers: &[(&Exercise, &Path)],
        folder: &Path,
    ) -> Result<Program, Failure> {
        let main = folder.join("judge.rs");
        let path = folder.join(format!("judge{}", env::consts::EXE_SUFFIX));
        let source = source(answers, self.stage);
        let written = fs::create_dir_all(folder).and_then(|()| fs::write(&main, source));
        written.map_err(|error| cannot(&format!("write {}", main.display()), &error))?;
        let output = self.rustc(&main).arg("-o").arg(&path).output();
        let output = output.map_err(|error| cannot("run rustc", &error))?;
        let messages = String::from_utf8_lossy(&output.stderr);
        let parsed: Vec<Value> =
            messages.lines().filter_map(|line| serde_json::from_str(line).ok()).collect();
        let refusals: Vec<_> =
            answers.iter().map(|(exercise, path)| escape(exercise, path, &parsed)).collect();
        match &refusals[..] {
            _ if output.status.success() => Ok(Program { path, refusals }),
            // std's types differ from the judge's, so they are often the cause of the errors.
            [Some(refusal)] => Err(Failure::Answer(refusal.clone())),
            _ => Err(explain(&parsed, &main)
                .unwrap_or_else(|| Failure::Tool(format!("rustc failed: {}", messages.trim())))),
        }
    }

    /// Returns a command that compiles `main` against this library, and reports in JSON.
    pub fn rustc(&self, main: &Path) -> Command {
        let mut rustc = Command::new(env::var_os("RUSTC").unwrap_or_else(|| "rustc".into()));
        rustc.args(["--edition=2024", "--error-format=json", "-Cstrip=debuginfo"]);
        rustc.args(["--force-warn=deprecated", "--force-warn=unsafe_code"]);
        rustc.args((self.stage == Stage::Race).then_some("-Copt-level=3"));
        rustc.current_dir(root()).arg(main);
        rustc.arg(format!("--extern=course={}", self.file.display()));
        rustc.args(self.folders.iter().map(|folder| format!("-Ldependency={}", folder.display())));
        rustc
    }
}

impl Program {
    /// Runs the judge of the answer with this index, with these environment variables. Returns its
    /// verdict, and whether the answer is right.
    ///
    /// # Errors
    ///
    /// Fails if the program cannot be started, or reports that it cannot do its work.
    pub fn run(&self, index: usize, variables: &[(&str, &str)]) -> Result<(String, bool), Failure> {
        if let Some(refusal) = &self.refusals[index] {
            return Ok((refusal.clone(), false));
        }
        let mut program = Command::new(&self.path);
        program.arg(index.to_string()).envs(variables.iter().copied()).stdin(Stdio::null());
        let output = program.output().map_err(|error| cannot("run the judge", &error))?;
        let verdict = String::from_utf8_lossy(&output.stdout).into_owned();
        if let Some(reason) = verdict.strip_prefix("error: ") {
            return Err(Failure::Tool(reason.trim_end().to_owned()));
        }
        if verdict.contains("Not yet.\n") || verdict.contains("Right.\n") {
            return Ok((verdict, output.status.success()));
        }
        Ok(judge::show(&Err(Story::of(format!(
            "Your code ends the judge's process ({}). Look for a function that calls itself without \
             end, or for a call of `exit`.",
            output.status
        )))))
    }
}

/// Returns a program that judges the answer whose index is its argument, prints the verdict, and
/// succeeds if the answer is right.
fn source(answers: &[(&Exercise, &Path)], stage: Stage) -> String {
    let mut modules = PRELUDE.to_owned();
    modules += match stage {
        Stage::Model => FOR_THE_MODEL,
        Stage::Race => FOR_THE_RACE,
        Stage::Redis => FOR_REDIS,
    };
    let mut arms = String::new();
    for (index, (exercise, path)) in answers.iter().enumerate() {
        let file = path.file_name().unwrap_or_default();
        let call = match (&exercise.judge, stage) {
            (Judge::Mutex(_), Stage::Race) => {
                modules += &BORROWING.replace("ANSWER", &format!("answer{index}"));
                format!("race::run(Mutex::<u64>::new, Mutex::<()>::new, {path:?})")
            }
            (Judge::Code(call) | Judge::Mutex(call), _) => {
                format!("judge::run({file:?}, include_str!({path:?}), || course::judge::{call})")
            }
            (Judge::Redis(call), _) => format!(
                "judge::redis::run({file:?}, include_str!({path:?}), || course::judge::redis::{call})"
            ),
            (Judge::Schedule(_) | Judge::Text(_), _) => continue,
        };
        _ = writeln!(modules, "#[path = {path:?}] mod answer{index};");
        _ = writeln!(arms, "Some(\"{index}\") => {{ use answer{index}::*; course::{call} }}");
    }
    format!(
        "{modules}fn main() -> std::process::ExitCode {{
            match std::env::args().nth(1).as_deref() {{ {arms} _ => 2.into() }}
        }}"
    )
}

/// Returns the verdict on an answer that shares data behind the back of the model, if rustc's
/// messages show that.
fn escape(exercise: &Exercise, path: &Path, messages: &[Value]) -> Option<String> {
    let sentence = messages.iter().filter(|_| exercise.is_modelled()).find_map(|message| {
        let mut spans = message["spans"].as_array()?.iter();
        let span = spans.find(|span| span["file_name"].as_str().map(Path::new) == Some(path))?;
        let line = &span["line_start"];
        let text = message["message"].as_str()?;
        if text.ends_with(shadow::UNSEEN) {
            let name = text.split('`').nth(1)?.rsplit("::").next()?;
            return Some(format!(
                "Line {line} uses std's `{name}`, whose steps the judge can neither see nor control. \
                 Use only the types of `learn::sync` to share, wait and wake."
            ));
        }
        let is_refused = message["code"]["code"] == "unsafe_code" && !exercise.has_race();
        is_refused.then(|| {
            format!(
                "Line {line} uses `unsafe`, with which threads can share data that the judge does \
                 not see. This exercise needs none: use the types of `learn::sync`."
            )
        })
    })?;
    Some(judge::show(&Err(Story::of(sentence))).0)
}

/// Picks the errors that the reader should see from rustc's messages.
fn explain(messages: &[Value], main: &Path) -> Option<Failure> {
    let is_error =
        |message: &&Value| message["level"] == "error" && message["spans"][0].is_object();
    let is_in_main = |error: &&Value| {
        let mut spans = error["spans"].as_array().into_iter().flatten();
        spans.any(|span| {
            let is_main = span["file_name"].as_str().map(Path::new) == Some(main);
            is_main && span["is_primary"] == true && span["expansion"].is_null()
        })
    };
    let (ours, theirs): (Vec<_>, Vec<_>) = messages.iter().filter(is_error).partition(is_in_main);
    let (sentence, shown) = match (theirs.is_empty(), ours.first()) {
        (false, _) => ("Your file does not compile.", &theirs[..theirs.len().min(3)]),
        (true, Some(error)) if error["rendered"].to_string().contains("'short") => (
            "Your mutex works only for a `T` that is `'static`. Threads of a `scope` also share\n\
             values that borrow, so remove that bound.",
            &ours[..1],
        ),
        (true, Some(_)) => (
            "The judge cannot call your code. Keep the names and signatures of the `pub` items,\n\
             and use only fields that threads may share.",
            &ours[..1],
        ),
        (true, None) => return None,
    };
    let rendered: String = shown.iter().filter_map(|error| error["rendered"].as_str()).collect();
    let rendered = rendered.replace(&root().join("").display().to_string(), "");
    let is_about_borrows =
        |error: &&Value| matches!(error["code"]["code"].as_str(), Some("E0499" | "E0502"));
    let hint = if shown.iter().any(is_about_borrows) {
        TWO_BORROWS
    } else if rendered.contains("missing: `fence`, `release`") {
        OLDER_TRAIT
    } else {
        ""
    };
    Some(Failure::Answer(format!("Not yet.\n\n{sentence}\n\n{}\n{hint}", rendered.trim_end())))
}

const TWO_BORROWS: &str = "
If both borrows go through one guard: each use of a guard borrows its whole value.
Copy a field into a variable first. Or write `let state = &mut *guard;`, which
lets you borrow the fields of `state` one by one.
";

const OLDER_TRAIT: &str = "
Your file seems to be for an earlier version of the trait `Lock`. Move it to
another folder, and run this command again to get a new file. Then copy your
code into that. The comment at its top says what to return for a busy lock.
";

fn cannot(what: &str, error: &std::io::Error) -> Failure {
    Failure::Tool(format!("cannot {what}: {error}"))
}
