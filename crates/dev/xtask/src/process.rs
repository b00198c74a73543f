//! Runs other programs, and finds the files and the build directory of the workspace.

use std::ffi::OsStr;
use std::fs::{self, File};
use std::io::{BufRead, BufReader};
#[cfg(unix)]
use std::os::unix::process::ExitStatusExt as _;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};
use std::{env, thread};

use serde_json::Value;

use crate::report::{Kinds, Tally};
use crate::{Result, root};

/// [`run_bounded`] checks at this interval whether its process has ended. The interval is about as
/// long as the fastest loom model takes to run.
const INTERVAL: Duration = Duration::from_millis(5);

#[cfg(unix)]
const SIGKILL: i32 = 9;

/// Returns a `cargo` command. It uses the cargo binary that started this program, so that nested
/// builds use the same toolchain.
pub(crate) fn cargo(args: &[&str]) -> Command {
    let mut command = Command::new(env::var_os("CARGO").unwrap_or_else(|| "cargo".into()));
    command.args(args);
    // `cargo run` describes this package in variables, and some build scripts watch those. With
    // them, Cargo would rebuild what a plain `cargo test` has built, and the other way round.
    for (name, _) in env::vars_os() {
        let text = name.to_string_lossy();
        if text.starts_with("CARGO_PKG_") || text.starts_with("CARGO_MANIFEST_") {
            command.env_remove(&name);
        }
    }
    command
}

/// Removes the variables of libpq, such as `PGSSLMODE`. The caller has set them for another server,
/// and Lockset would apply them to the server of a test.
pub(crate) fn without_settings_of_clients(command: &mut Command) {
    for (name, _) in env::vars_os() {
        if name.as_encoded_bytes().starts_with(b"PG") {
            command.env_remove(name);
        }
    }
}

/// Prints a command as one would type it.
pub(crate) fn say(command: &Command) {
    println!("\n$ {}", as_typed(command));
}

/// Prints a command and runs it. Fails unless the command succeeds.
pub(crate) fn run(command: &mut Command) -> Result<()> {
    say(command);
    let status = command.status()?;
    if !status.success() {
        return Err(format!("`{}` failed: {status}", as_typed(command)).into());
    }
    Ok(())
}

/// Runs a command and returns its stdout. Its stderr is not captured. Fails unless the command
/// succeeds.
pub(crate) fn output_of(command: &mut Command) -> Result<String> {
    let output = command.stderr(Stdio::inherit()).output()?;
    if !output.status.success() {
        return Err(format!("`{}` failed: {}", as_typed(command), output.status).into());
    }
    Ok(String::from_utf8(output.stdout)?)
}

/// Runs `cargo test`, prints its output except the lines of passed tests, and adds up its results.
/// Prints the command only if it fails.
pub(crate) fn count_tests(cargo_test: &mut Command) -> Result<Tally> {
    let mut child = cargo_test.stdin(Stdio::null()).stdout(Stdio::piped()).spawn()?;
    let mut tally = Tally::default();
    for line in child.stdout.take().into_iter().flat_map(|stdout| BufReader::new(stdout).lines()) {
        let line = line?;
        let says_little = line.is_empty()
            || ["running ", "all doctests ran in ", "test result: ok"]
                .iter()
                .any(|start| line.starts_with(start))
            || line.ends_with("... ok");
        if !says_little {
            println!("{line}");
        }
        tally += Tally::from_line(&line).unwrap_or_default();
        tally.kinds += Kinds::of_doc_test(&line);
    }
    // If the code does not compile, or a test process aborts, the output has no count of failures.
    if !child.wait()?.success() && tally.failed == 0 {
        tally += Tally::FAILED;
    }
    if tally.failed > 0 {
        println!("This command has failed:\n$ {}", as_typed(cargo_test));
    }
    Ok(tally)
}

/// How a process under a time limit ended.
pub(crate) enum Ending {
    Success,
    Failure,
    /// The process was still running at the limit, and was killed.
    TimedOut,
}

/// Runs a command for at most `limit`, and writes its output to the file `log`.
pub(crate) fn run_bounded(command: &mut Command, limit: Duration, log: &Path) -> Result<Ending> {
    let file = File::create(log)?;
    let deadline = Instant::now() + limit;
    let mut child = command.stdin(Stdio::null()).stdout(file.try_clone()?).stderr(file).spawn()?;
    loop {
        match child.try_wait()? {
            Some(status) if status.success() => return Ok(Ending::Success),
            // The program has not failed by itself, so its end says nothing about the code.
            #[cfg(unix)]
            Some(status) if status.signal() == Some(SIGKILL) => {
                return Err("the program was killed; perhaps the memory ran out".into());
            }
            Some(_) => return Ok(Ending::Failure),
            None if Instant::now() >= deadline => {
                child.kill()?;
                child.wait()?;
                return Ok(Ending::TimedOut);
            }
            #[expect(
                clippy::disallowed_methods,
                reason = "std cannot wait for a child with a timeout"
            )]
            None => thread::sleep(INTERVAL),
        }
    }
}

pub(crate) fn is_installed(program: &str) -> bool {
    let file = format!("{program}{}", env::consts::EXE_SUFFIX);
    let path = env::var_os("PATH").unwrap_or_default();
    env::split_paths(&path).any(|dir| dir.join(&file).is_file())
}

/// Returns the files of the working tree: tracked files, and new files that are not ignored.
pub(crate) fn files_of_the_tree() -> Result<Vec<PathBuf>> {
    let arguments = ["ls-files", "--cached", "--others", "--exclude-standard", "-z"];
    let list = output_of(Command::new("git").args(arguments))?;
    let files = list.split_terminator('\0').map(PathBuf::from);
    // The list includes files that are deleted but still tracked.
    Ok(files.filter(|file| file.is_file()).collect())
}

/// Returns what `cargo metadata` says about each member of the workspace.
pub(crate) fn members() -> Result<Vec<Value>> {
    let metadata = output_of(&mut cargo(&["metadata", "--no-deps", "--format-version", "1"]))?;
    let mut metadata: Value = serde_json::from_str(&metadata)?;
    Ok(serde_json::from_value(metadata["packages"].take())?)
}

/// Returns the directory for build results, as an absolute path.
pub(crate) fn target_dir() -> Result<PathBuf> {
    let dir = env::var_os("CARGO_TARGET_DIR").map_or_else(|| root().join("target"), PathBuf::from);
    fs::create_dir_all(&dir)?;
    Ok(dir.canonicalize()?)
}

/// Creates a directory, or removes all that is in it. Returns its path.
pub(crate) fn empty_dir(dir: PathBuf) -> Result<PathBuf> {
    if dir.exists() {
        fs::remove_dir_all(&dir)?;
    }
    fs::create_dir_all(&dir)?;
    Ok(dir)
}

/// Returns a command as one would type it.
pub(crate) fn as_typed(command: &Command) -> String {
    let settings = command.get_envs().filter_map(|(name, value)| {
        Some(format!("{}='{}'", name.to_string_lossy(), value?.to_string_lossy()))
    });
    let program = Path::new(command.get_program()).file_name().unwrap_or_default();
    let words = std::iter::once(program).chain(command.get_args()).map(quoted);
    settings.chain(words).collect::<Vec<_>>().join(" ")
}

fn quoted(word: &OsStr) -> String {
    let word = word.to_string_lossy();
    if word.is_empty() || word.contains([' ', '*', '\'']) {
        format!("'{word}'")
    } else {
        word.into_owned()
    }
}

#[cfg(test)]
#[cfg(unix)]
mod tests {
    use super::{Command, Duration, Ending, run_bounded, target_dir};

    #[test]
    fn a_process_ends_by_itself_or_at_the_limit() {
        let log = target_dir().expect("exists").join("xtask-test.log");
        let run = |script: &str, limit| {
            run_bounded(Command::new("sh").args(["-c", script]), limit, &log).expect("starts")
        };
        let (short, long) = (Duration::from_millis(50), Duration::from_secs(60));
        assert!(matches!(run("exit 0", long), Ending::Success));
        assert!(matches!(run("kill -ABRT $$", long), Ending::Failure));
        assert!(matches!(run("exec sleep 600", short), Ending::TimedOut));
        assert!(run_bounded(Command::new("sh").args(["-c", "kill -KILL $$"]), long, &log).is_err());
    }
}
