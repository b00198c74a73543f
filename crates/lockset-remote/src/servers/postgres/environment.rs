//! Completes a URL with the settings of security that `psql` would use.
//!
//! As in `libpq`, the URL comes first, then the service that `PGSERVICE` names, then the variables,
//! and then the usual files. A demand that the client cannot meet is refused.

use std::env;
use std::ffi::OsString;
use std::path::{Path, PathBuf};

use lockset_api::{Error, ErrorKind};

use crate::servers::credentials::{CERTIFICATE, KEY, ROOTS, read};
use crate::url::Url;

/// The settings of `libpq` outside of the URL.
pub(super) struct Environment {
    /// The lines of the service.
    service: Vec<(String, Setting)>,
    /// Where the parameters came from that were added to the URL.
    origins: Vec<String>,
}

#[derive(Clone)]
struct Setting {
    value: String,
    /// Names the setting in an error.
    origin: String,
}

impl Environment {
    pub(super) fn read() -> Result<Self, Error> {
        let service = Setting::of("PGSERVICE").map(|name| service(&name.value)).transpose()?;
        Ok(Self { service: service.unwrap_or_default(), origins: Vec::new() })
    }

    /// Adds the parameters that `url` lacks.
    pub(super) fn complete(&mut self, url: &mut Url) -> Result<(), Error> {
        self.add(url, &["channel_binding"], self.get("channel_binding"));
        let is_bound = url.parameter(&["channel_binding"]) == Some("require");
        // Channel binding allows no other login than SCRAM.
        unmet(
            self.get("require_auth").filter(|methods| !is_bound || !allows_scram(&methods.value)),
            "demand SCRAM with `channel_binding=require`",
        )?;
        unmet(
            self.get("sslcertmode").filter(|mode| mode.value == "require"),
            "check the server with `sslmode=verify-full`",
        )?;
        let hosts = url.parameters.iter().filter(|(key, _)| key == "host" || key == "hostaddr");
        let hosts = hosts.map(|(_, host)| &**host).chain(url.hosts.split_terminator(','));
        let (sockets, others): (Vec<_>, Vec<_>) =
            hosts.partition(|it| ["/", "%2F", "%2f"].iter().any(|start| it.starts_with(start)));
        if !sockets.is_empty() {
            unmet(self.get("requirepeer"), "protect the socket by the permissions of its folder")?;
        }
        // `libpq` encrypts nothing on a socket.
        if others.is_empty() { Ok(()) } else { self.add_encryption(url) }
    }

    /// Adds to an error in the completed URL which settings it was completed with.
    pub(super) fn explain(&self, error: Error) -> Error {
        if self.origins.is_empty() {
            return error;
        }
        let said = error.to_string();
        let detail = said.strip_prefix(&format!("{}: ", error.kind())).unwrap_or(&said);
        let origins = self.origins.join(" and ");
        Error::new(error.kind(), format!("{detail} (the URL was completed by {origins})"))
    }

    fn add_encryption(&mut self, url: &mut Url) -> Result<(), Error> {
        self.add(url, &["gssencmode"], self.get("gssencmode"));
        let required = Setting::of("PGREQUIRESSL").filter(|it| it.value.starts_with('1'));
        let required = required.map(|it| it.meaning("require"));
        // With `allow`, `libpq` first connects without TLS.
        let mode = self
            .get("sslmode")
            .map(|it| if it.value == "allow" { it.meaning("disable") } else { it });
        self.add(url, &["sslmode"], mode.or(required));

        // `libpq` does without a missing file, unless it has to verify the server.
        let verifies = url.parameter(&["sslmode"]).is_some_and(|it| it.starts_with("verify"));
        let roots = self.get("sslrootcert");
        let roots = roots.filter(|it| verifies || it.value == "system" || it.is_file());
        let is_hidden = self.get("sslcertmode").is_some_and(|mode| mode.value == "disable");
        let certificate = self.get("sslcert").filter(|it| it.is_file() && !is_hidden);
        let version = self.get("ssl_min_protocol_version");
        let binding = self.get("channel_binding").filter(|it| it.value == "require");

        // These settings rely on the default mode of `libpq`, which tries TLS.
        let named = url.parameter(ROOTS).or(roots.as_ref().map(|it| &*it.value));
        let default = if named == Some("system") { "verify-full" } else { "prefer" };
        let reason = [&roots, &certificate, &version, &binding].into_iter().find_map(Clone::clone);
        self.add(url, &["sslmode"], reason.map(|it| it.meaning(default)));

        let is_required = match url.parameter(&["sslmode"]) {
            None if default == "verify-full" => true,
            Some("allow" | "prefer") if cfg!(feature = "postgres-tls") => false,
            None | Some("disable" | "allow" | "prefer") => return Ok(()),
            Some(_) => true,
        };
        let usual = |name| Setting::usual_file(name).filter(|_| is_required);
        self.add(url, ROOTS, roots.or_else(|| usual("root.crt")));
        // A certificate that the URL names may have its key in the same file.
        let has_usual_key = url.parameter(CERTIFICATE).is_none();
        let key = Setting::usual_file("postgresql.key").filter(|_| has_usual_key);
        self.add(url, CERTIFICATE, certificate);
        if url.parameter(CERTIFICATE).is_some() {
            self.add(url, KEY, self.get("sslkey").or(key));
        }
        self.add(url, &["ssl_min_protocol_version"], version);
        let revoked = self.get("sslcrl").or(self.get("sslcrldir")).or_else(|| usual("root.crl"));
        unmet(
            revoked.filter(|_| verifies || url.parameter(ROOTS).is_some()),
            "trust only an authority that has revoked no certificate",
        )
    }

    /// Returns what the service or the variable says about this parameter.
    fn get(&self, key: &str) -> Option<Setting> {
        match self.service.iter().find(|(its_key, _)| its_key == key) {
            Some((_, setting)) => Some(setting.clone()).filter(|it| !it.value.is_empty()),
            None => Setting::of(&format!("PG{}", key.replace('_', "").to_uppercase())),
        }
    }

    /// Adds a parameter, unless `url` has it under one of its names.
    fn add(&mut self, url: &mut Url, keys: &[&str], setting: Option<Setting>) {
        if let Some(Setting { value, origin }) = setting
            && url.parameter(keys).is_none()
        {
            url.parameters.push((keys[0].to_owned(), value));
            if !self.origins.contains(&origin) {
                self.origins.push(origin);
            }
        }
    }
}

impl Setting {
    fn of(name: &str) -> Option<Self> {
        Some(Self { value: variable(name)?.display().to_string(), origin: name.to_owned() })
    }

    fn usual_file(name: &str) -> Option<Self> {
        let path = own_file(&format!(".postgresql/{name}"), name).filter(|path| path.is_file())?;
        Some(Self { value: path.display().to_string(), origin: format!("{path:?}") })
    }

    fn meaning(self, value: &str) -> Self {
        Self { value: value.to_owned(), ..self }
    }

    /// A file in a folder that cannot be read counts, so that the error is reported.
    fn is_file(&self) -> bool {
        Path::new(&self.value).try_exists().unwrap_or(true)
    }
}

/// Returns the value of a variable, unless it is empty.
pub(super) fn variable(name: &str) -> Option<OsString> {
    env::var_os(name).filter(|value| !value.is_empty())
}

/// Returns the path of one of the user's files for `libpq`.
pub(super) fn own_file(on_unix: &str, on_windows: &str) -> Option<PathBuf> {
    match cfg!(windows) {
        true => Some(Path::new(&variable("APPDATA")?).join("postgresql").join(on_windows)),
        false => Some(env::home_dir()?.join(on_unix)),
    }
}

/// Refuses a setting that the client cannot follow.
fn unmet(setting: Option<Setting>, instead: &str) -> Result<(), Error> {
    let Some(Setting { origin, .. }) = setting else { return Ok(()) };
    Err(refuse(format!(
        "{origin} demands a check of PostgreSQL that Lockset cannot make; remove it for this \
         program, and {instead}"
    )))
}

/// Whether a value of `require_auth` allows SCRAM. It lists either methods, or `!` and methods.
fn allows_scram(methods: &str) -> bool {
    let is_listed = methods.split(',').any(|it| it.trim_start_matches('!') == "scram-sha-256");
    is_listed != methods.starts_with('!')
}

/// Returns the lines of a service, from the user's file or else from the system's.
fn service(name: &str) -> Result<Vec<(String, Setting)>, Error> {
    let own = variable("PGSERVICEFILE").map(PathBuf::from);
    let own = own.or_else(|| own_file(".pg_service.conf", ".pg_service.conf"));
    // Each build of `libpq` has its own default. This is Debian's.
    let folder = variable("PGSYSCONFDIR").unwrap_or_else(|| "/etc/postgresql-common".into());
    let paths = own.into_iter().chain([Path::new(&folder).join("pg_service.conf")]);
    let heading = format!("[{name}]");
    for path in paths.filter(|path| path.is_file()) {
        let text = read(&path, "the service of PGSERVICE")?;
        let text = String::from_utf8_lossy(&text);
        let lines = text.trim_start_matches('\u{feff}').lines().map(str::trim);
        let mut lines = lines.filter(|line| !line.is_empty() && !line.starts_with('#'));
        if !lines.any(|line| line.starts_with(&heading)) {
            continue;
        }
        let is_key = |key: &str| key.bytes().all(|byte| byte.is_ascii_lowercase() || byte == b'_');
        let parse = |line: &str| {
            // The line may have a password, so the error does not quote it.
            let (key, value) =
                line.split_once('=').filter(|(key, _)| is_key(key)).ok_or_else(|| {
                    refuse(format!(
                        "write each line of the service {name:?} in {path:?} as KEY=VALUE"
                    ))
                })?;
            let origin = format!("`{key}` in {path:?}");
            Ok((key.to_owned(), Setting { value: value.to_owned(), origin }))
        };
        return lines.take_while(|line| !line.starts_with('[')).map(parse).collect();
    }
    Err(refuse(format!(
        "cannot find the service {name:?}, which may demand TLS; name its file in PGSERVICEFILE, or \
         remove PGSERVICE for this program"
    )))
}

fn refuse(why: String) -> Error {
    Error::new(ErrorKind::Config, why)
}
