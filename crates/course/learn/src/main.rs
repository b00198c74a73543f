//! `cargo learn`: shows the next exercise of the book, and judges the reader's answer.

#![allow(clippy::disallowed_methods, reason = "`--watch` polls the file")]

use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::process::{self, ExitCode};
use std::time::Duration;
use std::{env, fs, thread};

use learn::compile::{self, Failure, Library, Stage};
use learn::course::{CHAPTERS, EXERCISES, Exercise};
use learn::four_locks;

const HELP: &str = "\
Judges your answer to the next exercise of the book. `cargo book` opens the book.

Usage: cargo learn [EXERCISE] [OPTION]

  EXERCISE       a name such as 02-swap, or a chapter's number; default: the first unsolved one

  --hint         shows a step towards the answer
  --solution     shows our answer
  --watch        judges each time that you save the file, and goes on to the next exercise
  --list         lists the exercises, and which of them you have solved
  --lab CHAPTER  runs the experiment of a chapter
  --folder PATH  keeps your files there instead of in exercises/

To start an exercise again, delete its file. The exit code is 0 for a right answer, 1 for a wrong
one, and 2 for an error.
";

/// The file that lists the solved exercises, one a line.
const PROGRESS: &str = "solved.txt";

type Result<T> = std::result::Result<T, String>;

fn main() -> ExitCode {
    run().unwrap_or_else(|error| {
        eprintln!("error: {error}");
        ExitCode::from(2)
    })
}

fn run() -> Result<ExitCode> {
    let mut name = None;
    let mut action = None;
    let mut folder = default_folder();
    let mut args = env::args_os().skip(1);
    while let Some(arg) = args.next() {
        let arg = arg.to_string_lossy().into_owned();
        let earlier = match arg.as_str() {
            "-h" | "--help" => return Ok(say(HELP)),
            "--folder" => {
                let path = args.next().and_then(|path| std::path::absolute(path).ok());
                folder = path.ok_or("--folder needs the path of a folder")?;
                continue;
            }
            "--hint" | "--solution" | "--watch" | "--list" | "--lab" => action.replace(arg.clone()),
            _ if arg.starts_with('-') => {
                return Err(format!("there is no option {arg:?}: see `cargo learn --help`"));
            }
            _ => name.replace(arg.clone()),
        };
        if let Some(earlier) = earlier {
            return Err(format!("give either {earlier:?} or {arg:?}, not both"));
        }
    }
    if action.as_deref() == Some("--lab") {
        let lab = name.and_then(|name| name.parse().ok()).and_then(learn::labs::lab);
        let lab = lab.ok_or_else(|| {
            let chapters = (1..=CHAPTERS.len()).filter(|it| learn::labs::lab(*it).is_some());
            let chapters: Vec<_> = chapters.map(|number| number.to_string()).collect();
            format!("--lab needs a chapter that has an experiment: {}", chapters.join(", "))
        })?;
        return Ok(say(&lab().map_err(|error| format!("the experiment failed: {error}"))?));
    }
    let mut desk = Desk { folder, library: None };
    desk.hand_out()?;
    let chosen = name.map(|name| desk.choose(&name)).transpose()?;
    if action.as_deref() == Some("--list") {
        return Ok(say(&desk.list()));
    }
    let Some(exercise) = chosen.or_else(|| desk.next_after(None)) else {
        return Ok(say(&desk.ending()));
    };
    match action.as_deref() {
        Some("--hint") => Ok(say(&format!("{}: {}\n", exercise.name(), exercise.hint))),
        Some("--solution") => {
            let stage =
                exercise.stage.map(|stage| format!("\n// In the library: crates/{stage}\n"));
            Ok(say(&(exercise.solution() + &stage.unwrap_or_default())))
        }
        _ if let Some(obstacle) = exercise.obstacle() => {
            say(&format!("{}{obstacle}\n", desk.heading(exercise)));
            say("This exercise stays unsolved, and `cargo learn` goes on without it.\n");
            match desk.next_after(Some(exercise)) {
                Some(next) if action.is_some() => {
                    say("\n");
                    desk.watch(next)
                }
                _ => Ok(ExitCode::from(2)),
            }
        }
        Some(_) => desk.watch(exercise),
        None if desk.attempt(exercise)? => Ok(say(&desk.directions_after(exercise))),
        None => Ok(ExitCode::FAILURE),
    }
}

const ALL_DONE: &str = "You have solved all exercises. `cargo learn --list` lists them.\n";

/// Prints text. If no program reads it any more, as after `| head`, the process ends.
fn say(text: &str) -> ExitCode {
    if io::stdout().write_all(text.as_bytes()).is_err() {
        process::exit(2);
    }
    ExitCode::SUCCESS
}

/// The reader's folder.
struct Desk {
    folder: PathBuf,
    library: Option<(Stage, Library)>,
}

/// Whether an answer is right.
type IsRight = bool;

impl Desk {
    /// Writes the file of each exercise that has none.
    fn hand_out(&self) -> Result<()> {
        fs::create_dir_all(&self.folder).map_err(|error| cannot("create", &self.folder, &error))?;
        for exercise in EXERCISES.iter().filter(|exercise| !self.path(exercise).exists()) {
            let path = self.path(exercise);
            fs::write(&path, exercise.unsolved())
                .map_err(|error| cannot("write", &path, &error))?;
            self.record(exercise, false)?;
        }
        learn::editor::prepare(&self.folder)
            .map_err(|error| cannot("write into", &self.folder, &error))
    }

    /// Writes the crate of the last chapter, and returns what the reader is told about it.
    fn hand_out_four_locks(&self) -> Result<String> {
        let folder = self.folder.join(four_locks::FOLDER);
        let ours = four_locks::hand_out(&self.folder, |exercise| self.is_solved(exercise))
            .map_err(|error| cannot("write", &folder, &error))?;
        let answers = if ours.is_empty() {
            "It has your four answers.".to_owned()
        } else {
            format!("It has our answer to each exercise that is unsolved: {}.", ours.join(", "))
        };
        Ok(format!("The crate of this chapter is in {}.\n{answers}\n\n", shown(&folder)))
    }

    fn path(&self, exercise: &Exercise) -> PathBuf {
        exercise.path_in(&self.folder)
    }

    fn solved(&self) -> Vec<String> {
        let text = fs::read_to_string(self.folder.join(PROGRESS)).unwrap_or_default();
        text.split_whitespace().map(str::to_owned).collect()
    }

    fn is_solved(&self, exercise: &Exercise) -> bool {
        self.solved().iter().any(|name| exercise.is_named(name))
    }

    #[expect(clippy::fn_params_excessive_bools, reason = "not a public function")]
    fn record(&self, exercise: &Exercise, is_right: bool) -> Result<()> {
        if self.is_solved(exercise) == is_right {
            return Ok(());
        }
        let mut solved = self.solved();
        solved.retain(|name| !exercise.is_named(name));
        solved.extend(is_right.then(|| exercise.name().to_owned()));
        let path = self.folder.join(PROGRESS);
        fs::write(&path, solved.join("\n") + "\n").map_err(|error| cannot("write", &path, &error))
    }

    /// Returns the first unsolved exercise after `last`, or else the first unsolved one. It
    /// leaves out those that this machine cannot judge.
    fn next_after(&self, last: Option<&Exercise>) -> Option<&'static Exercise> {
        let later =
            EXERCISES.iter().skip_while(|other| last.is_some_and(|last| last.file != other.file));
        later
            .chain(EXERCISES)
            .find(|exercise| !self.is_solved(exercise) && exercise.obstacle().is_none())
    }

    /// Returns how the reader goes on after a right answer.
    fn directions_after(&self, solved: &Exercise) -> String {
        let Some(next) = self.next_after(Some(solved)) else { return self.ending() };
        let passed: String = (solved.chapter() + 1..next.chapter())
            .filter(|chapter| EXERCISES.iter().all(|exercise| exercise.chapter() != *chapter))
            .map(|chapter| format!("On the way: chapter {chapter}, which has no file to judge.\n"))
            .collect();
        let folder =
            if self.folder == default_folder() { "" } else { ", with the same `--folder`" };
        let heading = self.heading(next);
        format!("{passed}Next: {heading}Then run `cargo learn {}`{folder}.\n", next.name())
    }

    /// Returns what the reader is told when there is no next exercise.
    fn ending(&self) -> String {
        let left: Vec<_> = EXERCISES.iter().filter(|exercise| !self.is_solved(exercise)).collect();
        let Some(obstacle) = left.iter().find_map(|exercise| exercise.obstacle()) else {
            return ALL_DONE.to_owned();
        };
        let names: Vec<_> = left.iter().map(|exercise| exercise.name()).collect();
        format!("Left out: {}. You have solved all others.\n\n{obstacle}", names.join(", "))
    }

    fn choose(&self, name: &str) -> Result<&'static Exercise> {
        let stem = Path::new(name).file_stem().and_then(|stem| stem.to_str()).unwrap_or(name);
        let fits = |exercise: &&Exercise| {
            exercise.is_named(stem)
                || stem == &exercise.name()[3..]
                || name.parse() == Ok(exercise.chapter())
        };
        let chosen = EXERCISES.iter().filter(fits).min_by_key(|exercise| self.is_solved(exercise));
        let chapter = (1..).zip(CHAPTERS).find(|(number, _)| name.parse() == Ok(*number));
        chosen.ok_or_else(|| match chapter {
            Some((number, page)) => format!(
                "chapter {number} has no file to judge: see \"Your turn\" in \
                 docs/src/course/{page}.md, or `cargo learn --list`"
            ),
            None => format!("there is no exercise {name:?}: see `cargo learn --list`"),
        })
    }

    fn list(&self) -> String {
        let line = |exercise: &Exercise| {
            let (mark, remark) = match exercise.obstacle() {
                _ if self.is_solved(exercise) => ('x', ""),
                Some(_) => ('-', " (needs redis-server)"),
                None => (' ', ""),
            };
            format!("[{mark}] {:<17} {}{remark}\n", exercise.name(), exercise.task())
        };
        EXERCISES.iter().map(line).collect()
    }

    fn heading(&self, exercise: &Exercise) -> String {
        let pages = exercise.reading().map(|chapter| {
            format!("  read  docs/src/course/{}.md, or `cargo book`\n", CHAPTERS[chapter - 1])
        });
        format!(
            "{}\n{}\n\n{}  edit  {}\n\n",
            exercise.name(),
            exercise.task(),
            pages.collect::<String>(),
            shown(&self.path(exercise))
        )
    }

    /// Judges the reader's answer, prints the verdict and records it.
    fn attempt(&mut self, exercise: &Exercise) -> Result<IsRight> {
        if exercise.chapter() == CHAPTERS.len() {
            say(&self.hand_out_four_locks()?);
        }
        say(&self.heading(exercise));
        let (verdict, is_right) = match self.judge(exercise) {
            Ok(verdict) => verdict,
            Err(Failure::Answer(verdict)) => (verdict, false),
            Err(Failure::Tool(error)) => return Err(error),
        };
        self.record(exercise, is_right)?;
        say(&format!("{verdict}\n"));
        if !is_right {
            say(&format!("For a hint: cargo learn {} --hint\n", exercise.name()));
        }
        Ok(is_right)
    }

    fn judge(&mut self, exercise: &Exercise) -> std::result::Result<(String, IsRight), Failure> {
        let path = self.path(exercise);
        let bytes =
            fs::read(&path).map_err(|error| Failure::Tool(cannot("read", &path, &error)))?;
        let Ok(answer) = String::from_utf8(bytes) else {
            return Err(Failure::Answer("Not yet.\n\nSave your file as UTF-8.\n".to_owned()));
        };
        if let Some(verdict) = exercise.judge_text(&answer) {
            return Ok(verdict);
        }
        let stage = Stage::first(exercise);
        self.library.take_if(|(found, _)| *found != stage);
        let (_, library) = match &mut self.library {
            Some(found) => found,
            missing => missing.insert((stage, Library::find(stage)?)),
        };
        let (verdict, is_right) = compile_and_run(library, exercise, &path)?;
        if !is_right || !exercise.has_race() {
            return Ok((verdict, is_right));
        }
        say(verdict.trim_start_matches("Right.\n\n"));
        say("\nNext come real threads.\n\n");
        compile_and_run(&Library::find(Stage::Race)?, exercise, &path)
    }

    fn watch(&mut self, mut exercise: &'static Exercise) -> Result<ExitCode> {
        loop {
            let path = self.path(exercise);
            let judged = fs::read(&path).ok();
            if self.attempt(exercise)? {
                let Some(next) = self.next_after(Some(exercise)) else {
                    return Ok(say(&self.ending()));
                };
                exercise = next;
            } else {
                say("Waiting for you to save the file. Ctrl-C ends this.\n");
                // An editor may empty or remove the file while it saves, so a change has to last.
                let mut last = judged.clone();
                loop {
                    thread::sleep(Duration::from_millis(200));
                    let now = fs::read(&path).ok();
                    if now != judged && now == last {
                        break;
                    }
                    last = now;
                }
                self.hand_out()?;
            }
            say(&format!("\n{}\n\n", "=".repeat(80)));
        }
    }
}

/// Returns a path as the reader would type it.
fn shown(path: &Path) -> String {
    let here = env::current_dir().unwrap_or_default();
    path.strip_prefix(here).unwrap_or(path).display().to_string()
}

fn default_folder() -> PathBuf {
    compile::root().join("exercises")
}

fn compile_and_run(
    library: &Library,
    exercise: &Exercise,
    path: &Path,
) -> std::result::Result<(String, IsRight), Failure> {
    // Another `cargo learn` may be running, for example with `--watch`.
    let folder = library.scratch().join(process::id().to_string());
    let program = library.compile(&[(exercise, path)], &folder);
    let verdict = program.and_then(|program| program.run(0, &[]));
    _ = fs::remove_dir_all(folder);
    verdict
}

fn cannot(verb: &str, path: &Path, error: &io::Error) -> String {
    format!("cannot {verb} {}: {error}", path.display())
}
