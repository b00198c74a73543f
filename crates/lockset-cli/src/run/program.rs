//! How a command is found and started, by the rules of each system.

pub(super) use system::{command, find, script, shell};

#[cfg(unix)]
mod system {
    use std::ffi::{OsStr, OsString};
    use std::path::PathBuf;
    use std::process::Command;
    use std::{env, fs, io};

    use rustix::fs::{Access, access};

    pub(crate) fn shell() -> OsString {
        env::var_os("SHELL").filter(|shell| !shell.is_empty()).unwrap_or_else(|| "/bin/sh".into())
    }

    pub(crate) fn script(script: &OsStr) -> Command {
        let mut command = Command::new(shell());
        command.arg("-c").arg(script);
        command
    }

    pub(crate) fn command(program: &OsStr) -> Command {
        Command::new(program)
    }

    /// Returns the program's file, if it exists and may be run.
    pub(crate) fn find(program: &OsStr) -> io::Result<PathBuf> {
        let check = |path: PathBuf| {
            let is_runnable =
                fs::metadata(&path)?.is_file() && access(&path, Access::EXEC_OK).is_ok();
            if is_runnable { Ok(path) } else { Err(io::ErrorKind::PermissionDenied.into()) }
        };
        if program.as_encoded_bytes().contains(&b'/') {
            return check(program.into());
        }
        let folders = env::var_os("PATH").unwrap_or_else(|| "/bin:/usr/bin".into());
        let found = env::split_paths(&folders).find_map(|folder| check(folder.join(program)).ok());
        found.ok_or_else(|| io::Error::new(io::ErrorKind::NotFound, "it is not in PATH"))
    }
}

#[cfg(windows)]
mod system {
    use std::ffi::{OsStr, OsString};
    use std::os::windows::process::CommandExt;
    use std::path::{Path, PathBuf};
    use std::process::Command;
    use std::{env, io};

    pub(crate) fn shell() -> OsString {
        env::var_os("ComSpec").filter(|shell| !shell.is_empty()).unwrap_or_else(|| "cmd.exe".into())
    }

    /// With `/s`, the shell removes the outer quotes, and leaves the script as it is.
    pub(crate) fn script(script: &OsStr) -> Command {
        let mut command = Command::new(shell());
        command.raw_arg([OsStr::new("/d /s /c \""), script, OsStr::new("\"")].join(OsStr::new("")));
        command
    }

    /// std would find only programs that end with `.exe`, and so miss `npm.cmd`, for example.
    pub(crate) fn command(program: &OsStr) -> Command {
        Command::new(locate(program.as_ref()).as_ref().map_or(program, |path| path.as_os_str()))
    }

    /// Returns the program's file, if it exists.
    pub(crate) fn find(program: &OsStr) -> io::Result<PathBuf> {
        let missing = || io::Error::new(io::ErrorKind::NotFound, "it is not in PATH");
        locate(program.as_ref()).ok_or_else(missing)
    }

    fn locate(program: &Path) -> Option<PathBuf> {
        const ENDINGS: [&str; 4] = ["com", "exe", "bat", "cmd"];
        let complete = |path: PathBuf| {
            let is_one =
                |ending: &OsStr| ENDINGS.iter().any(|one| ending.eq_ignore_ascii_case(one));
            if path.extension().is_some_and(is_one) {
                return path.is_file().then_some(path);
            }
            ENDINGS
                .iter()
                .map(|ending| path.with_added_extension(ending))
                .find(|path| path.is_file())
        };
        if program.components().count() > 1 {
            return complete(program.into());
        }
        let folders = env::var_os("PATH")?;
        let mut folders = env::split_paths(&folders).filter(|folder| folder.is_absolute());
        folders.find_map(|folder| complete(folder.join(program)))
    }
}
