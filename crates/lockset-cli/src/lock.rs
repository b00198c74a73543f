//! Parses the command-line argument LOCK, and opens the lock that it names.

pub(crate) mod slips;

use std::ffi::OsStr;
use std::path::{Component, Path, PathBuf};
use std::sync::Once;
use std::{env, fs};

use lockset::file::{NetworkFs, Options};
use lockset::remote::url;
use lockset::{Error, ErrorKind, FileLock, RemoteLock};

use crate::error::tell;

/// The help for the argument LOCK in `-h`.
pub(crate) const SUMMARY: &str = "A path, a URL such as redis://HOST#NAME, or env:VARIABLE#NAME";

/// The whole help for the argument LOCK.
pub(crate) const HELP: &str = "The path of a lock file, or the URL of a lock, such as \
    sqlite:locks.db#NAME or redis://HOST#NAME. With env:VARIABLE or env:VARIABLE#NAME, the URL comes \
    from the environment, so that the list of processes does not show its password";

/// An open lock of any kind.
#[derive(Clone)]
pub(crate) enum AnyLock {
    File(FileLock),
    Lease(RemoteLock),
}

impl AnyLock {
    /// Opens the lock that the argument names. Creates a lock file if there is none.
    pub(crate) fn open(argument: &OsStr, options: Options) -> Result<Self, Error> {
        match Place::of(argument)? {
            Place::Path(path) => open_file(&path, options).map(Self::File),
            Place::Url(url) if url::scheme(&url)? == "file" => {
                open_file(&lockset::path_of(&url)?, options).map(Self::File)
            }
            Place::Url(url) => lockset::open(&url)?.into_lease_lock().map(Self::Lease),
        }
    }

    /// Like [`open`](Self::open), but creates no lock file. Returns `None` if the file is missing.
    /// A file on a network file system is opened with a warning.
    pub(crate) fn open_existing(argument: &OsStr) -> Result<Option<Self>, Error> {
        static WARNING: Once = Once::new();

        let path = match Place::of(argument)? {
            Place::Path(path) => Some(path),
            Place::Url(url) => file_of(&url)?,
        };
        if path.is_some_and(|path| matches!(path.try_exists(), Ok(false))) {
            return Ok(None);
        }
        match Self::open(argument, Options::new()) {
            Err(error) if error.kind() == ErrorKind::Unsupported => {
                let lock = Self::open(argument, Options::new().network(NetworkFs::Allow))?;
                WARNING.call_once(|| {
                    tell("the file is on a network file system: other machines may hold it unseen");
                });
                Ok(Some(lock))
            }
            opened => opened.map(Some),
        }
    }
}

/// Fails if the argument LOCK looks like a slip.
pub(crate) fn check(argument: &OsStr) -> Result<(), Error> {
    Place::of(argument).map(drop)
}

/// Opens any file that flock(1) can lock. A symbolic link gives the lock of its target, under the
/// target's name.
pub(crate) fn open_file(path: &Path, options: Options) -> Result<FileLock, Error> {
    let open = |path: &Path| options.clone().any_file().open(path);
    // The kernel follows the link first, because it may refuse a link of another user.
    let lock = open(path).map_err(|error| {
        let allowing = || Options::new().any_file().network(NetworkFs::Allow).open(path);
        if error.kind() != ErrorKind::Unsupported || allowing().is_err() {
            return error;
        }
        let why = "the file is on a network file system, where a lock may not exclude other \
                   machines; use a local disk or a server, or add --network-fs";
        Error::new(ErrorKind::Unsupported, why).with_lock(path.display())
    })?;
    match path.is_symlink().then(|| fs::canonicalize(path)) {
        Some(Ok(target)) => open(&target),
        _ => Ok(lock),
    }
}

#[derive(Debug, PartialEq)]
enum Place {
    Path(PathBuf),
    Url(String),
}

impl Place {
    fn of(argument: &OsStr) -> Result<Self, Error> {
        let Some(text) = argument.to_str() else { return Ok(Self::Path(argument.into())) };
        let Some(rest) = text.strip_prefix("env:") else { return Self::of_text(text) };
        let (variable, name) = rest.split_at(rest.find('#').unwrap_or(rest.len()));
        if !variable.chars().all(|c| c.is_ascii_alphanumeric() || c == '_') {
            return Err(refuse("after `env:` comes the name of a variable, without a `$`"));
        }
        let value = env::var(variable).unwrap_or_default();
        let value = value.trim();
        if value.is_empty() {
            return Err(refuse(format!("the environment variable {variable:?} is not set")));
        }
        slips::check_variable(variable, value, name).map_err(refuse)?;
        Self::of_text(&format!("{value}{name}"))
    }

    /// A mistyped URL must not become the name of a file. That file would be a different lock, and
    /// its name could show a password. So a text that contains `:`, `#` or `=` counts as a path
    /// only if it begins with `/` or `.`.
    fn of_text(text: &str) -> Result<Self, Error> {
        slips::check(text).map_err(refuse)?;
        if text.trim().is_empty() {
            Err(refuse("LOCK is empty: give the path of a file, or a URL"))
        } else if text.ends_with(['\r', '\n']) && !text.contains(':') {
            Err(refuse("the path ends with a line break: was the script saved on Windows?"))
        } else if text.trim_start_matches('/').starts_with('#') {
            Err(refuse("LOCK has no server before its `#`: is a variable not set?"))
        } else if text.bytes().all(|byte| byte.is_ascii_digit()) {
            Err(refuse(
                "LOCK is a number: only `run` without a command locks a descriptor; for a file, \
                 write ./NAME",
            ))
        } else if is_path(text) {
            Ok(Self::Path(text.into()))
        } else if text.contains(':') {
            Ok(Self::Url(text.into()))
        } else {
            Err(refuse("LOCK is no URL; if it is a file with `#` or `=` in its name, write ./NAME"))
        }
    }
}

fn is_path(text: &str) -> bool {
    text.starts_with(['/', '.']) || is_windows_path(text) || !text.contains([':', '#', '='])
}

/// Returns whether this is Windows, and the text begins with a drive, a share or a backslash.
fn is_windows_path(text: &str) -> bool {
    let first = Path::new(text).components().next();
    matches!(first, Some(Component::Prefix(_) | Component::RootDir))
}

/// Returns the file that a `file:` URL names, or `None` for any other URL.
fn file_of(url: &str) -> Result<Option<PathBuf>, Error> {
    if url::scheme(url)? != "file" {
        return Ok(None);
    }
    let (path, _) = url::path(url)?;
    Ok(Some(path.strip_prefix("//localhost").unwrap_or(&path).into()))
}

pub(crate) fn refuse(why: impl Into<String>) -> Error {
    Error::new(ErrorKind::Config, why)
}
