//! Builds answers into a program, together with their judges.
//!
//! An answer is no part of the workspace, so a mistake in it breaks no other build. Cargo builds
//! this library, and rustc compiles the answer against it.

use std::fmt::Write as _;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::{env, fs};

use serde_json::Value;

use crate::course::{Exercise, Judge};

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

impl Library {
    /// Asks cargo to build the library, and where it is.
    ///
    /// # Errors
    ///
    /// Fails if cargo does.
    pub fn find() -> Result<Self, Failure> {
        let mut cargo = Command::new(env::var_os("CARGO").unwrap_or_else(|| "cargo".into()));
        cargo.args(["build", "--quiet", "--package", "learn", "--lib"]).current_dir(root());
        cargo.arg("--message-format=json-render-diagnostics").stderr(Stdio::inherit());
        let output = cargo.output().map_err(|error| cannot("run cargo", &error))?;
        let (mut file, mut folders) = (None, Vec::new());
        for line in String::from_utf8_lossy(&output.stdout).lines() {
            let message: Value = serde_json::from_str(line).unwrap_or_default();
            let files = message["filenames"].as_array().into_iter().flatten();
            for path in files.filter_map(Value::as_str).map(Path::new) {
                if message["target"]["name"] == "learn" && path.extension() == Some("rlib".as_ref())
                {
                    file = Some(path.to_owned());
                } else if message["target"]["kind"][0] != "custom-build" {
                    folders.extend(path.parent().map(Path::to_owned));
                }
            }
        }
        folders.sort();
        folders.dedup();
        let failed = || Failure::Tool("`cargo build --package learn --lib` failed".to_owned());
        Ok(Self { file: file.ok_or_else(failed)?, folders })
    }

    /// Returns a folder for programs, among cargo's other results.
    pub fn scratch(&self) -> PathBuf {
        self.file.with_file_name("answers")
    }

    /// Compiles answers into a program in `folder`, and returns its path. The program judges the
    /// answer whose index is its argument, prints the verdict, and succeeds if the answer is right.
    ///
    /// # Errors
    ///
    /// Fails if an answer does not compile, or if rustc cannot be run.
    pub fn compile(
        &self,
        answers: &[(&Exercise, &Path)],
        folder: &Path,
    ) -> Result<PathBuf, Failure> {
        let main = folder.join("judge.rs");
        let program = folder.join(format!("judge{}", env::consts::EXE_SUFFIX));
        let written = fs::create_dir_all(folder).and_then(|()| fs::write(&main, source(answers)));
        written.map_err(|error| cannot(&format!("write {}", main.display()), &error))?;
        let mut rustc = Command::new(env::var_os("RUSTC").unwrap_or_else(|| "rustc".into()));
        rustc.args(["--edition=2024", "--error-format=json", "-Cstrip=debuginfo"]);
        rustc.current_dir(root()).arg(&main).arg("-o").arg(&program);
        rustc.arg(format!("--extern=learn={}", self.file.display()));
        rustc.args(self.folders.iter().map(|folder| format!("-Ldependency={}", folder.display())));
        let output = rustc.output().map_err(|error| cannot("run rustc", &error))?;
        if output.status.success() {
            return Ok(program);
        }
        Err(explain(&String::from_utf8_lossy(&output.stderr), &main))
    }
}

fn source(answers: &[(&Exercise, &Path)]) -> String {
    let (mut modules, mut arms) = (PRELUDE.to_owned(), String::new());
    for (index, (exercise, path)) in answers.iter().enumerate() {
        let (Judge::Code(call), file) = (&exercise.judge, exercise.file) else { continue };
        _ = writeln!(modules, "#[path = {path:?}] mod answer{index};");
        _ = writeln!(
            arms,
            "Some(\"{index}\") => learn::judge::run({file:?}, include_str!({path:?}), || {{
                use answer{index}::*;
                learn::judge::{call}
            }}),"
        );
    }
    format!(
        "{modules}fn main() -> std::process::ExitCode {{
            match std::env::args().nth(1).as_deref() {{ {arms} _ => 2.into() }}
        }}"
    )
}

/// Picks the errors that the reader should see from rustc's messages.
fn explain(messages: &str, main: &Path) -> Failure {
    let parsed = messages.lines().filter_map(|line| serde_json::from_str::<Value>(line).ok());
    let errors =
        parsed.filter(|message| message["level"] == "error" && message["spans"][0].is_object());
    let is_in_main = |error: &Value| {
        let mut spans = error["spans"].as_array().into_iter().flatten();
        spans.any(|span| {
            let is_main = span["file_name"].as_str().map(Path::new) == Some(main);
            is_main && span["is_primary"] == true && span["expansion"].is_null()
        })
    };
    let (ours, theirs): (Vec<_>, Vec<_>) = errors.partition(is_in_main);
    let (sentence, shown) = match (theirs.is_empty(), ours.first()) {
        (false, _) => ("Your file does not compile.", &theirs[..theirs.len().min(3)]),
        (true, Some(_)) => (
            "The judge cannot call your code. Keep the names and signatures of the `pub` items,\n\
             and use only fields that threads may share.",
            &ours[..1],
        ),
        (true, None) => return Failure::Tool(format!("rustc failed: {}", messages.trim())),
    };
    let rendered: String = shown.iter().filter_map(|error| error["rendered"].as_str()).collect();
    let rendered = rendered.replace(&root().join("").display().to_string(), "");
    Failure::Answer(format!("Not yet.\n\n{sentence}\n\n{}\n", rendered.trim_end()))
}

fn cannot(what: &str, error: &std::io::Error) -> Failure {
    Failure::Tool(format!("cannot {what}: {error}"))
}

/// Runs the judge of the answer with this index, and returns its verdict and whether the answer is
/// right.
///
/// # Errors
///
/// Fails if the program cannot be started.
pub fn run(program: &mut Command, index: usize) -> Result<(String, bool), Failure> {
    let output = program.arg(index.to_string()).stdin(Stdio::null()).output();
    let output = output.map_err(|error| cannot("run the judge", &error))?;
    let verdict = String::from_utf8_lossy(&output.stdout).into_owned();
    Ok(if verdict.contains("Not yet.\n") || verdict.contains("Right.\n") {
        (verdict, output.status.success())
    } else {
        let sentence = format!(
            "Your code ends the judge's process ({}). Look for a function that\ncalls itself \
             without end, or for a call of `exit`.",
            output.status
        );
        (format!("Not yet.\n\n{sentence}\n"), false)
    })
}
