//! Finds the password for a URL that has none, where `psql` looks for it.

use std::env;
use std::path::{Path, PathBuf};

use lockset_api::Error;
use tokio_postgres::Config;
use tokio_postgres::config::Host;

use super::environment::{own_file, variable};
use crate::servers::credentials::{Password, Rotating, read};

/// Where the passwords of a store's hosts come from.
#[derive(Clone)]
pub(super) enum Passwords {
    /// From the URL, its `password_file`, or `PGPASSWORD`.
    One(Password),
    /// From a password file of `libpq`, in the order of the URL's hosts.
    PerHost(Rotating<Vec<Option<String>>>),
}

/// What the error for a missing password advises.
pub(super) const ADVICE: &str = "put the password into the URL, into a file that `?password_file=` \
    names, into PGPASSWORD, or into ~/.pgpass, which counts only if others cannot read it (chmod 600)";

impl Passwords {
    /// Reads the environment. `passfile` is that parameter of the URL. Only a file that the URL
    /// names has to be readable.
    pub(super) fn read(passfile: Option<&str>, hosts: Vec<Config>) -> Result<Self, Error> {
        let variable = env::var("PGPASSWORD").ok().filter(|password| !password.is_empty());
        let of_file = match (passfile.map(Path::new), usual_file()) {
            (Some(path), _) => Self::follow(&content(path)?, path, hosts),
            (None, Some(path)) => Self::follow(&content(&path).unwrap_or_default(), &path, hosts),
            (None, None) => Self::PerHost(Rotating::fixed(vec![None; hosts.len()])),
        };
        Ok(variable.map_or(of_file, |password| Self::One(Password::fixed(password))))
    }

    /// Returns the password for a new connection to the host with this position in the URL.
    pub(super) fn current(&self, host: usize) -> Option<String> {
        match self {
            Self::One(password) => Some(password.current()),
            Self::PerHost(passwords) => passwords.current().swap_remove(host),
        }
    }

    /// Returns the passwords that a host may still quote in an error.
    pub(super) fn recent(&self) -> Vec<String> {
        match self {
            Self::One(password) => password.recent(),
            Self::PerHost(passwords) => {
                passwords.recent().into_iter().flatten().flatten().collect()
            }
        }
    }

    /// Follows the file at `path`, whose content is `first` now. A host keeps its last password if
    /// another program rewrites the file without that host's line.
    fn follow(first: &str, path: &Path, hosts: Vec<Config>) -> Self {
        let first: Vec<_> = hosts.iter().map(|host| password(first, host)).collect();
        Self::PerHost(Rotating::of_file(first, path, move |path, last| {
            let file = content(path).ok()?;
            let hosts = hosts.iter().zip(last.clone());
            Some(hosts.map(|(host, last)| password(&file, host).or(last)).collect())
        }))
    }
}

fn content(path: &Path) -> Result<String, Error> {
    let content = read(path, "the passwords")?;
    Ok(if is_private(path) {
        String::from_utf8_lossy(&content).into_owned()
    } else {
        String::new()
    })
}

/// Returns the password that `file` has for the only host of `config`.
fn password(file: &str, config: &Config) -> Option<String> {
    let hosts = match config.get_hosts().first()? {
        Host::Tcp(name) => vec![name.clone()],
        #[cfg(unix)]
        Host::Unix(path) => {
            let path = path.display().to_string();
            let is_usual = ["/run/postgresql", "/var/run/postgresql", "/tmp"].contains(&&*path);
            is_usual.then(|| "localhost".to_owned()).into_iter().chain([path]).collect()
        }
    };
    let port = config.get_ports().first().unwrap_or(&5432).to_string();
    let user = config.get_user().map(str::to_owned).or_else(own_name).unwrap_or_default();
    let database = config.get_dbname().unwrap_or(&user);
    let lines = file.trim_start_matches('\u{feff}').lines();
    let lines = lines.map(|line| line.trim_end_matches('\r'));
    lines.filter(|line| !line.starts_with('#')).find_map(|line| {
        let [host, its_port, its_database, its_user, password, ..] = &fields(line)[..] else {
            return None;
        };
        let is_meant = |field: &Field, text: &str| field.is_any || field.text == text;
        let is_ours = (host.is_any || hosts.iter().any(|it| it.eq_ignore_ascii_case(&host.text)))
            && is_meant(its_port, &port)
            && is_meant(its_database, database)
            && is_meant(its_user, &user);
        is_ours.then(|| password.text.clone())
    })
}

/// A field of a line `HOST:PORT:DATABASE:USER:PASSWORD`.
struct Field {
    text: String,
    /// Whether it is a `*` without a backslash, which stands for any value.
    is_any: bool,
}

/// Splits a line at its colons. A backslash takes the special meaning from the next character.
fn fields(line: &str) -> Vec<Field> {
    let mut fields = Vec::new();
    let mut text = String::new();
    let mut has_escape = false;
    let mut characters = line.chars();
    loop {
        match characters.next() {
            Some('\\') => {
                text.push(characters.next().unwrap_or('\\'));
                has_escape = true;
            }
            end @ (Some(':') | None) => {
                let is_any = text == "*" && !has_escape;
                fields.push(Field { text: core::mem::take(&mut text), is_any });
                has_escape = false;
                if end.is_none() {
                    return fields;
                }
            }
            Some(other) => text.push(other),
        }
    }
}

fn usual_file() -> Option<PathBuf> {
    let path = variable("PGPASSFILE").map(PathBuf::from);
    let path = path.or_else(|| own_file(".pgpass", "pgpass.conf"));
    // To open a pipe could block for ever.
    path.filter(|path| path.is_file())
}

/// Returns the user as which the client logs in if the URL names none.
#[cfg(unix)]
fn own_name() -> Option<String> {
    use nix::unistd::{Uid, User};
    Some(User::from_uid(Uid::effective()).ok()??.name)
}

#[cfg(not(unix))]
fn own_name() -> Option<String> {
    env::var("USERNAME").ok()
}

#[cfg(unix)]
fn is_private(path: &Path) -> bool {
    use std::os::unix::fs::PermissionsExt;
    path.metadata().is_ok_and(|metadata| metadata.permissions().mode() & 0o077 == 0)
}

/// Windows keeps the usual file in a folder that is private.
#[cfg(not(unix))]
fn is_private(_: &Path) -> bool {
    true
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn first_matching_line_counts() {
        let config = "postgres://me@db.example/app".parse().unwrap();
        for (file, expected) in [
            ("db.example:5432:app:me:right\n*:*:*:*:later", Some("right")),
            ("\u{feff}*:*:*:*:right\r\n", Some("right")),
            ("#*:*:*:*:comment\n\nshort:line\n*:5433:*:*:port\n*:*:*:me: r:ight", Some(" r")),
            ("other:*:*:*:host\n*:*:other:*:database\n*:*:*:other:user\n\\*:*:*:*:star", None),
        ] {
            assert_eq!(password(file, &config).as_deref(), expected, "{file}");
        }
    }

    #[test]
    fn each_host_keeps_its_last_password() {
        let hosts = ["postgres://me@a", "postgres://me@b"].map(|url| url.parse().unwrap());
        let file = tempfile::NamedTempFile::new().unwrap();
        let passwords = Passwords::follow("*:*:*:me:first", file.path(), hosts.into());
        for text in ["b:*:*:me:second", "*:*:*:you:third", "*:*:*:you:fourth", ""] {
            std::fs::write(&file, text).unwrap();
            assert_eq!([0, 1].map(|host| passwords.current(host).unwrap()), ["first", "second"]);
        }
    }

    /// Tries all texts of up to four of the characters that have a meaning in the file.
    #[test]
    fn escaped_fields_are_read_back() {
        let signs = ['a', ':', '\\', '*', '#', 'ü'];
        let escape = |text: &str| {
            text.chars()
                .flat_map(|c| ['\\', c].into_iter().skip(usize::from(c.is_alphabetic())))
                .collect::<String>()
        };
        let mut texts = vec![String::new()];
        for _ in 0..4 {
            texts = texts.iter().flat_map(|text| signs.map(|c| format!("{text}{c}"))).collect();
            for text in &texts {
                let mut config = Config::new();
                config.host(text).user(text).dbname(text);
                let field = escape(text);
                let file = format!("{field}a:*:*:*:wrong\n{field}:*:{field}:{field}:{field}");
                assert_eq!(password(&file, &config).as_ref(), Some(text), "{file}");
            }
        }
    }
}
