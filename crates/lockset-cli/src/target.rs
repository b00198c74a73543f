//! Opens the lock of `status` and `unlock`, and the server of `list`. None of them creates a file.

use std::env;
use std::ffi::OsStr;
use std::path::{self, Path, PathBuf};

use lockset::remote::url;
use lockset::{Error, Locks};

use crate::error::tell;
use crate::label;
use crate::lock::{self, AnyLock, refuse};
use crate::state::State;

/// The lock that an operator has named.
pub(crate) struct Target {
    /// `None` if the lock's file or database does not exist.
    pub(crate) lock: Option<AnyLock>,
    pub(crate) label: String,
}

/// What the caller is going to do.
#[derive(Clone, Copy)]
pub(crate) enum Access {
    Read,
    Change,
}

impl Target {
    pub(crate) fn open(argument: &OsStr, access: Access) -> Result<Self, Error> {
        let text = expanded(argument);
        if let Some(url) = text.as_deref().filter(|text| is_server(text)) {
            lock::check(argument)?;
            return Self::of_lease(url, access);
        }
        let lock = AnyLock::open_existing(argument)?;
        let label = match (&lock, text) {
            (Some(lock), _) => lock.label(),
            (None, Some(url)) if scheme(&url).as_deref() == Some("file") => {
                label::of_file(&path_in(&url, "//localhost")?)
            }
            (None, Some(path)) => label::of_file(&absolute(path.as_ref())),
            (None, None) => label::of_file(&absolute(argument.as_ref())),
        };
        Ok(Self { lock, label })
    }

    /// Says so if the lock's file is missing, because a slip would otherwise read as a free lock.
    pub(crate) fn mention_absence(&self) {
        if self.lock.is_none() {
            tell("there is no such file; a lock on a server needs its whole URL, with #NAME");
        }
    }

    pub(crate) fn state(&self) -> Result<State, Error> {
        self.lock.as_ref().map_or_else(|| Ok(State::default()), AnyLock::state)
    }

    /// Returns whether the lock is kept in a file of this machine.
    pub(crate) fn is_local(&self) -> bool {
        !matches!(self.lock, Some(AnyLock::Lease(_))) || self.label.starts_with("sqlite:")
    }

    fn of_lease(url: &str, access: Access) -> Result<Self, Error> {
        let (server, written) = url::split(url)?;
        let server = Server::open(server, access)?;
        let Some(written) = written.filter(|name| !name.is_empty()) else {
            return Err(refuse(
                "the URL does not say which lock: add #NAME; `lockset list SERVER` shows all held locks",
            ));
        };
        let label = format!("{}#{written}", server.label);
        let Some(locks) = server.locks else { return Ok(Self { lock: None, label }) };
        let name = url::decode(written).map_err(refuse)?;
        // As in `lockset::open`, an encoded name stands for two names. A server without such locks
        // may still have the decoded name, from a program that uses the library.
        let lock = locks.mutex_of_all(&[&name, written]).or_else(|_| locks.mutex(&name))?;
        Ok(Self { lock: Some(AnyLock::Lease(lock)), label })
    }
}

/// A server, or a SQLite database.
pub(crate) struct Server {
    /// `None` if the database does not exist.
    pub(crate) locks: Option<Locks>,
    pub(crate) label: String,
}

impl Server {
    /// Opens the server whose URL is the argument, or is in the variable that `env:VARIABLE` names.
    pub(crate) fn to_list(argument: &OsStr) -> Result<Self, Error> {
        match expanded(argument) {
            Some(url) if is_server(&url) => match lock::check(argument).and(url::split(&url))? {
                (server, None | Some("")) => Self::open(server, Access::Read),
                _ => Err(refuse(
                    "SERVER ends with the name of a lock: leave out #NAME, or use `lockset status`",
                )),
            },
            None if argument.as_encoded_bytes().starts_with(b"env:") => {
                Err(refuse("after `env:` comes the name of a variable that is set, without a `$`"))
            }
            _ => Err(refuse(
                "SERVER must be a URL such as redis://HOST or sqlite:PATH, or env:VARIABLE; a lock \
                 file is a single lock, which `lockset status` shows",
            )),
        }
    }

    fn open(url: &str, access: Access) -> Result<Self, Error> {
        if scheme(url).as_deref() == Some("sqlite") {
            let path = path_in(url, "//")?;
            if matches!(path.try_exists(), Ok(false)) {
                return Ok(Self { locks: None, label: format!("sqlite:{}", url::of_path(&path)) });
            }
        }
        let locks = match access {
            Access::Read => lockset::open_server_to_read(url)?,
            Access::Change => lockset::open_server(url)?,
        };
        Ok(Self { label: locks.url().to_owned(), locks: Some(locks) })
    }
}

/// Returns the argument, with the variable's value in place of `env:VARIABLE`. Returns `None` if
/// the argument is no text, or if the variable is not set.
fn expanded(argument: &OsStr) -> Option<String> {
    let text = argument.to_str()?;
    let Some(rest) = text.strip_prefix("env:") else { return Some(text.to_owned()) };
    let (variable, name) = rest.split_at(rest.find('#').unwrap_or(rest.len()));
    let value = env::var(variable).ok().filter(|value| !value.trim().is_empty())?;
    Some(value.trim().to_owned() + name)
}

fn is_server(text: &str) -> bool {
    scheme(text).is_some_and(|scheme| scheme != "file")
}

/// Returns the scheme of a URL, or `None` for a path. A single letter is a drive of Windows.
fn scheme(text: &str) -> Option<String> {
    let is_word = |scheme: &str| scheme.bytes().all(|c| c.is_ascii_lowercase() || c == b'+');
    url::scheme(text).ok().filter(|scheme| scheme.len() > 1 && is_word(scheme))
}

/// Returns the absolute path in a URL. `host` may stand before the path.
fn path_in(url: &str, host: &str) -> Result<PathBuf, Error> {
    let (path, _) = url::path(url)?;
    let path = path.strip_prefix(host).or_else(|| path.strip_prefix("//")).unwrap_or(&path);
    Ok(absolute(path.as_ref()))
}

fn absolute(path: &Path) -> PathBuf {
    path::absolute(path).unwrap_or_else(|_| path.into())
}
