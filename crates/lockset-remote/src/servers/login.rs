//! The login at etcd and ZooKeeper, where a user always has a password.

use std::path::Path;

use lockset_api::{Error, ErrorKind};

use super::credentials::{self, Password};
use crate::secrets::Secrets;
use crate::url::{self, Url};

/// A user and a password, or neither.
///
/// A URL may name only the user, because `with_password_file` can add the password later. So a
/// store [checks](Self::complete) its login when a lock is created, and before it connects.
#[derive(Clone)]
pub(crate) struct Login {
    user: Option<String>,
    password: Option<Password>,
}

impl Login {
    /// Reads `USER:PASSWORD@`, or `USER@` and `password_file`. `refuse` creates the error for an
    /// invalid URL.
    pub(crate) fn of(url: &Url, refuse: fn(&str) -> Error) -> Result<Self, Error> {
        let (_, password) = credentials::login(url)?;
        let Some(text) = url.user.as_deref() else {
            return match password {
                Some(_) => Err(refuse(NO_USER)),
                None => Ok(Self { user: None, password }),
            };
        };
        let has_colon = text.contains(':');
        let pair = if has_colon { text } else { &format!("{text}:") };
        let (user, written) = url::credentials(pair).map_err(refuse)?;
        if has_colon && written.is_empty() && password.is_some() {
            return Err(refuse("with `password_file`, write the user without a colon: USER@HOST"));
        }
        let written = has_colon.then(|| Password::fixed(written));
        Ok(Self { user: Some(user), password: password.or(written) })
    }

    /// Returns the same user with the password in this file.
    pub(crate) fn with_password_file(&self, path: &Path) -> Result<Self, Error> {
        if self.user.is_none() {
            return Err(Error::new(ErrorKind::Config, NO_USER));
        }
        Ok(Self { user: self.user.clone(), password: Some(credentials::password_in(path)?) })
    }

    /// Returns the user and the password. Fails if the user has no password.
    pub(crate) fn complete(&self) -> Result<Option<(&str, &Password)>, Error> {
        let Some(user) = self.user.as_deref() else { return Ok(None) };
        let why = "a user needs a password: USER:PASSWORD@HOST, or USER@HOST?password_file=FILE";
        let password = self.password().ok_or_else(|| Error::new(ErrorKind::Config, why))?;
        Ok(Some((user, password)))
    }

    #[cfg(feature = "zookeeper")]
    pub(crate) fn user(&self) -> Option<&str> {
        self.user.as_deref()
    }

    pub(crate) fn password(&self) -> Option<&Password> {
        self.password.as_ref()
    }

    pub(crate) fn secrets(&self) -> Secrets {
        Secrets::new(self.password.iter().flat_map(Password::recent))
    }
}

const NO_USER: &str = "a password file needs a user in the URL: USER@HOST";
