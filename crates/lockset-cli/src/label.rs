//! How the command prints the name of a lock. Given as LOCK, the text means that same lock.

use std::path::Path;

use lockset::remote::url;

use crate::lock::{AnyLock, slips};

impl AnyLock {
    /// Returns the lock's absolute path or its URL, without passwords.
    pub(crate) fn label(&self) -> String {
        match self {
            Self::File(lock) => of_file(lock.path()),
            Self::Lease(lock) => {
                format!("{}#{}", lock.locks().url(), of_name(lock.name().as_str()))
            }
        }
    }
}

/// Returns a lock's name as it stands after the `#`. Encodes a name that would look like a slip.
pub(crate) fn of_name(name: &str) -> String {
    let text = url::of_name(name);
    if slips::slip_in_name(&format!("#{text}")).is_some() { url::encode(name) } else { text }
}

/// Returns an absolute path as it is, or as a URL if it would not survive a terminal or `env:`.
pub(crate) fn of_file(path: &Path) -> String {
    match path.to_str() {
        Some(text) if !text.contains(char::is_control) && text.trim() == text => text.to_owned(),
        _ => format!("file:{}", url::of_path(path)),
    }
}
