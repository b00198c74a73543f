//! The names of locks on a server.

use core::fmt;
use core::str::FromStr;
use std::sync::Arc;

use crate::{Error, ErrorKind};

/// The name of a lock that a server keeps: 1 to 512 bytes without control characters.
///
/// All servers accept names of this length. If a server has further restrictions, its locks refuse
/// the name with the same error, [`ErrorKind::InvalidName`].
///
/// ```
/// use lockset::{ErrorKind, Name};
///
/// assert_eq!(Name::new("billing/nightly").unwrap().as_str(), "billing/nightly");
/// assert_eq!(Name::new("two\nlines").unwrap_err().kind(), ErrorKind::InvalidName);
/// assert_eq!("billing".parse::<Name>().unwrap().as_str(), "billing");
/// ```
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Name(Arc<str>);

impl Name {
    /// The longest name, in bytes.
    pub const MAX_LEN: usize = 512;

    /// Creates a name after checking it.
    ///
    /// # Errors
    ///
    /// [`ErrorKind::InvalidName`] if it is empty, longer than [`Name::MAX_LEN`] bytes, or contains
    /// a control character.
    pub fn new(name: impl Into<String>) -> Result<Self, Error> {
        let name = name.into();
        let refuse = |why: String| Err(Error::new(ErrorKind::InvalidName, why));
        if name.is_empty() {
            return refuse("a lock's name cannot be empty".into());
        }
        if name.len() > Self::MAX_LEN {
            let has = name.len();
            let most = Self::MAX_LEN;
            return refuse(format!("a lock's name has at most {most} bytes, this one has {has}"));
        }
        if let Some(at) = name.find(char::is_control) {
            return refuse(format!("{name:?} has a control character at byte {at}"));
        }
        Ok(Self(name.into()))
    }

    /// Returns the name.
    #[must_use]
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl fmt::Display for Name {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl FromStr for Name {
    type Err = Error;

    fn from_str(name: &str) -> Result<Self, Error> {
        Self::new(name)
    }
}

/// Writes the name as a string.
#[cfg(feature = "serde")]
impl serde::Serialize for Name {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

/// Refuses the same texts as [`FromStr`].
#[cfg(feature = "serde")]
impl<'de> serde::Deserialize<'de> for Name {
    fn deserialize<D: serde::Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        String::deserialize(deserializer)?.parse().map_err(serde::de::Error::custom)
    }
}
