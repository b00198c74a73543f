//! Parses the command-line argument LOCK, and opens the lock that it names.

use std::env;
use std::ffi::OsStr;
use std::path::{Component, Path, PathBuf};

use lockset::remote::url;
use lockset::{Error, ErrorKind, FileLock, Opened, RemoteLock};

/// The help for the argument LOCK.
pub(crate) const HELP: &str = "The path of a lock file, or the URL of a lock, such as \
    sqlite:locks.db#NAME or redis://HOST#NAME. With env:VARIABLE or env:VARIABLE#NAME, the URL comes \
    from the environment, so that the list of processes does not show its password";

/// An open lock of any kind.
pub(crate) enum AnyLock {
    File(FileLock),
    Lease(RemoteLock),
}

impl AnyLock {
    /// Opens the lock that the argument names. Creates a lock file if there is none.
    pub(crate) fn open(argument: &OsStr) -> Result<Self, Error> {
        match Place::of(argument)? {
            Place::Path(path) => FileLock::open(path).map(Self::File),
            Place::Url(url) => match lockset::open(&url)? {
                Opened::File(lock) => Ok(Self::File(lock)),
                other => other.into_lease_lock().map(Self::Lease),
            },
        }
    }

    /// Like [`open`](Self::open), but creates no lock file and no SQLite database. Returns `None`
    /// if the file is missing.
    pub(crate) fn open_existing(argument: &OsStr) -> Result<Option<Self>, Error> {
        let path = match Place::of(argument)? {
            Place::Path(path) => Some(path),
            Place::Url(url) => file_of(&url)?,
        };
        if path.is_some_and(|path| matches!(path.try_exists(), Ok(false))) {
            return Ok(None);
        }
        Self::open(argument).map(Some)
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
        match env::var(variable) {
            Ok(value) if !value.trim().is_empty() => {
                Self::of_text(&(value.trim().to_owned() + name))
            }
            _ => Err(refuse(format!("the environment variable {variable:?} is not set"))),
        }
    }

    /// A mistyped URL must not become the name of a file. That file would be a different lock, and
    /// its name could show a password. So a text that contains `:`, `#` or `=` counts as a path
    /// only if it begins with `/` or `.`.
    fn of_text(text: &str) -> Result<Self, Error> {
        if text.trim().is_empty() {
            Err(refuse("LOCK is empty: give the path of a file, or a URL"))
        } else if text.ends_with(['\r', '\n']) && !text.contains(':') {
            Err(refuse("the path ends with a line break: was the script saved on Windows?"))
        } else if text.starts_with('#') {
            Err(refuse("LOCK has no server before its `#`: is a variable not set?"))
        } else if text.bytes().all(|byte| byte.is_ascii_digit()) {
            Err(refuse(
                "LOCK is a number, but descriptors are not supported; for a file, write ./NAME",
            ))
        } else if text.starts_with(['/', '.'])
            || is_windows_path(text)
            || !text.contains([':', '#', '='])
        {
            Ok(Self::Path(text.into()))
        } else if text.contains(':') {
            Ok(Self::Url(text.into()))
        } else {
            Err(refuse("LOCK is no URL; if it is a file with `#` or `=` in its name, write ./NAME"))
        }
    }
}

/// Returns whether this is Windows, and the text begins with a drive, a share or a backslash.
fn is_windows_path(text: &str) -> bool {
    let first = Path::new(text).components().next();
    matches!(first, Some(Component::Prefix(_) | Component::RootDir))
}

/// Returns the file that a `file:` or `sqlite:` URL names.
fn file_of(url: &str) -> Result<Option<PathBuf>, Error> {
    let (server, host) = match &*url::scheme(url)? {
        "file" => (url, "//localhost"),
        "sqlite" => (url::split(url)?.0, "//"),
        _ => return Ok(None),
    };
    let (path, _) = url::path(server)?;
    Ok(Some(path.strip_prefix(host).unwrap_or(&path).into()))
}

pub(crate) fn refuse(why: impl Into<String>) -> Error {
    Error::new(ErrorKind::Config, why)
}
