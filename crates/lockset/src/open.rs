//! Opens a lock that is chosen at run time, by its URL.

#[cfg(feature = "sqlite")]
use std::path::Path;
use std::path::PathBuf;
use std::sync::Arc;

use lockset_api::{Error, ErrorKind};
use lockset_file::FileLock;
use lockset_remote::{LeaseStore, Locks, url};

use crate::opened::{Opened, no_fence};

/// Opens the lock that `url` names.
///
/// | URL | lock |
/// |---|---|
/// | `file:PATH` | a [`FileLock`] on that file |
/// | `sqlite:PATH#NAME` | the lease NAME in that database (feature `sqlite`) |
/// | `redis://HOST:PORT/DB#NAME` | the lease NAME on that server (feature `redis`) |
/// | `redis+cluster://HOST:PORT,HOST:PORT#NAME` | the lease NAME in the Redis cluster of those nodes |
/// | `redis+sentinel://HOST,HOST/MASTER#NAME` | the lease NAME on the master that those sentinels report |
/// | `postgres://HOST:PORT/DATABASE#NAME` | the lease NAME in that database (feature `postgres`) |
/// | `mysql://HOST:PORT/DB#NAME` | the lease NAME in that database (feature `mysql`); the scheme may also be `mariadb:` |
/// | `etcd://HOST:PORT,HOST:PORT#NAME` | the lease NAME in that etcd cluster (feature `etcd`) |
/// | `zk://HOST:PORT,HOST:PORT/CHROOT#NAME` | the lease NAME in that ZooKeeper ensemble (feature `zookeeper`) |
/// | `redlock:URL,URL,URL#NAME` | the lease NAME on a quorum of those servers (feature `redlock`) |
///
/// A user and a password go before the first host, as in `redis://USER:PASSWORD@HOST`. The password
/// is never printed, and errors do not name the user. The book has a page with all forms, and with examples for the
/// common providers: `docs/src/urls.md`.
///
/// | parameter | meaning |
/// |---|---|
/// | `keys=plain` | in Redis, the lock is the key NAME, as for `SET NAME ID NX` |
/// | `keys=number` | in PostgreSQL, NAME is the number of an advisory lock |
/// | `leases=rows` | PostgreSQL keeps the leases in rows, which works behind any pooler |
/// | `prefix=TEXT` | stands before the keys of Redis and etcd, and the tables of PostgreSQL and MySQL |
/// | `hold_back=off` | grants a lock at once, even if the server may have forgotten a lease on it |
/// | `password_file=FILE` | the password |
/// | `sslrootcert=FILE`, `sslcert=FILE`, `sslkey=FILE` | a private authority, a client certificate and its key |
///
/// The following URLs use TLS, and check the server's identity. Some backends also offer weaker TLS
/// settings, which the backend's documentation lists.
///
/// | URL | feature |
/// |---|---|
/// | `rediss://`, `rediss+cluster://`, `rediss+sentinel://` | `redis-tls` |
/// | `postgres://HOST/DATABASE?sslmode=verify-full#NAME` | `postgres-tls` |
/// | `mysql://HOST/DB?ssl-mode=VERIFY_IDENTITY#NAME` | `mysql-tls` |
/// | `etcds://` | `etcd-tls` |
/// | `zks://` | `zookeeper-tls` |
///
/// The servers of a quorum (`redlock:`) are all Redis servers, or all SQLite files. List an odd
/// number of servers, at least three. Give each server's URL without `#NAME`. The parameters `keys`
/// and `prefix` of the last server apply to all of them.
///
/// NAME is everything after the `#`. As in every URL, write `%23` for a `#` within NAME, and `%25`
/// for a `%`. Spaces and line ends around the URL are ignored. This function locks nothing and
/// contacts no server.
///
/// # Errors
///
/// [`ErrorKind::Config`] for a URL of another form, such as one with a parameter behind the `#`.
/// [`ErrorKind::Unsupported`] if the URL needs a feature that is not enabled, and the errors of
/// opening the lock itself.
///
/// ```
/// let error = lockset::open("ftp://host/lock").unwrap_err();
/// assert_eq!(error.kind(), lockset::ErrorKind::Config);
/// assert!(error.to_string().contains("file:PATH"), "it lists the valid forms: {error}");
/// ```
pub fn open(url: &str) -> Result<Opened, Error> {
    let scheme = scheme(url)?;
    match scheme.kind {
        Kind::File => Ok(Opened::File(FileLock::open(file(url)?)?)),
        Kind::Server(connect) => {
            let (server, Some(name)) = url::split(url)? else {
                let form = scheme.form;
                return Err(refuse(format!("the URL does not say which lock: add #NAME ({form})")));
            };
            if url::has_parameter(name) {
                return Err(refuse(url::PARAMETER_IN_NAME));
            }
            let name = url::decode(name).map_err(refuse)?;
            Ok(Opened::Lease(locks(connect(server)?, server).mutex(&name)?))
        }
    }
}

/// Opens the server at `url`, so that the caller can create locks with any name on it. The URL has
/// one of the forms that [`open`] lists. The URL needs no `#NAME`.
///
/// # Errors
///
/// As [`open`], and [`ErrorKind::Unsupported`] for `file:`, which names a single lock, not a
/// server.
///
/// ```
/// # let dir = tempfile::tempdir().unwrap();
/// # std::env::set_current_dir(&dir).unwrap();
/// let locks = lockset::open_server("sqlite:locks.db")?;
/// let billing = locks.mutex("billing")?.lock()?;
/// let reports = locks.mutex("reports")?.lock()?;
/// # drop((billing, reports));
/// # Ok::<(), lockset::Error>(())
/// ```
pub fn open_server(url: &str) -> Result<Locks, Error> {
    match scheme(url)?.kind {
        Kind::Server(connect) => connect(url).map(|store| locks(store, url)),
        Kind::File => Err(no_fence()),
    }
}

/// Returns the path that a `file:` URL names. This is public only for the crate `lockset-cli`.
///
/// # Errors
///
/// [`ErrorKind::Config`] for a URL of another form.
#[doc(hidden)]
pub fn path_of(url: &str) -> Result<PathBuf, Error> {
    match scheme(url)?.kind {
        Kind::File => file(url).map(PathBuf::from),
        Kind::Server(_) => Err(refuse("not the URL of a lock file: write file:PATH")),
    }
}

/// Like [`open_server`], but a SQLite database is only read. This is public only for the crate
/// `lockset-cli`.
///
/// # Errors
///
/// As [`open_server`].
#[doc(hidden)]
pub fn open_server_to_read(url: &str) -> Result<Locks, Error> {
    #[cfg(feature = "sqlite")]
    if url::scheme(url)? == "sqlite" {
        return lockset_remote::sqlite::Sqlite::open_to_read(database(url)?).map(Locks::new);
    }
    open_server(url)
}

/// Returns the locks of the store that was opened by `url`.
fn locks(store: Store, url: &str) -> Locks {
    let label = store.label();
    let whole = match label.strip_prefix("redlock:").zip(url.split_once(':')) {
        Some((labels, (_, urls))) => {
            let pairs = nodes(labels).into_iter().zip(nodes(urls));
            let urls: Vec<_> = pairs.map(|(label, url)| url::with_access(label, url)).collect();
            format!("redlock:{}", urls.join(","))
        }
        None => url::with_access(label, url),
    };
    Locks::from(store).with_url(&whole)
}

/// One kind of URL.
struct Scheme {
    names: &'static [&'static str],
    /// The form of such a URL, for messages.
    form: &'static str,
    kind: Kind,
}

type Store = Arc<dyn LeaseStore>;

enum Kind {
    File,
    /// Creates the store for a server, without contacting it.
    Server(fn(&str) -> Result<Store, Error>),
}

/// All kinds of URL. A new backend adds its row here.
const SCHEMES: &[Scheme] = &[
    Scheme { names: &["file"], form: "file:PATH", kind: Kind::File },
    Scheme { names: &["sqlite"], form: "sqlite:PATH#NAME", kind: Kind::Server(sqlite) },
    Scheme {
        names: &["redis", "rediss", "valkey", "valkeys", "redis+unix", "valkey+unix", "unix"],
        form: "redis://HOST:PORT/DB#NAME",
        kind: Kind::Server(redis),
    },
    Scheme {
        names: &["redis+cluster", "rediss+cluster", "valkey+cluster", "valkeys+cluster"],
        form: "redis+cluster://HOST:PORT,HOST:PORT#NAME",
        kind: Kind::Server(redis),
    },
    Scheme {
        names: &["redis+sentinel", "rediss+sentinel", "valkey+sentinel", "valkeys+sentinel"],
        form: "redis+sentinel://HOST,HOST/MASTER#NAME",
        kind: Kind::Server(redis),
    },
    Scheme {
        names: &["postgres", "postgresql"],
        form: "postgres://HOST:PORT/DATABASE#NAME",
        kind: Kind::Server(postgres),
    },
    Scheme {
        names: &["mysql", "mariadb"],
        form: "mysql://HOST:PORT/DB#NAME",
        kind: Kind::Server(mysql),
    },
    Scheme {
        names: &["etcd", "etcds", "etcd+http", "etcd+https"],
        form: "etcd://HOST:PORT,HOST:PORT#NAME",
        kind: Kind::Server(etcd),
    },
    Scheme {
        names: &["zk", "zks", "zookeeper"],
        form: "zk://HOST:PORT,HOST:PORT/CHROOT#NAME",
        kind: Kind::Server(zookeeper),
    },
    Scheme { names: &["redlock"], form: "redlock:URL,URL,URL#NAME", kind: Kind::Server(redlock) },
];

fn scheme(url: &str) -> Result<&'static Scheme, Error> {
    let name = url::scheme(url)?;
    named(&name).ok_or_else(|| {
        // The error does not quote the URL, because the URL may contain a password.
        let mut names = SCHEMES.iter().flat_map(|scheme| scheme.names);
        let forms: Vec<_> = SCHEMES.iter().map(|scheme| scheme.form).collect();
        refuse(match names.find(|name| url.contains(&format!("{name}://"))) {
            Some(name) => format!("not the URL of a lock: remove what comes before {name}://"),
            None => format!("not the URL of a lock; known forms: {}", forms.join(", ")),
        })
    })
}

fn named(name: &str) -> Option<&'static Scheme> {
    SCHEMES.iter().find(|scheme| scheme.names.contains(&name))
}

fn refuse(why: impl Into<String>) -> Error {
    Error::new(ErrorKind::Config, why)
}

/// Returns the path in a `file:` URL.
fn file(url: &str) -> Result<String, Error> {
    let (path, parameters) = url::path(url)?;
    if !parameters.is_empty() {
        return Err(refuse("a file lock has no parameters; in the file's name, write `?` as %3F"));
    }
    match path.strip_prefix("//") {
        None => Ok(path),
        // `file:///PATH`, or `file://localhost/PATH`.
        Some(rest) => match rest.strip_prefix("localhost").unwrap_or(rest) {
            path if path.starts_with('/') => Ok(path.to_owned()),
            _ => Err(refuse("after `file://` comes the name of a machine: write file:PATH")),
        },
    }
}

#[cfg(feature = "sqlite")]
fn sqlite(url: &str) -> Result<Store, Error> {
    Ok(Arc::new(lockset_remote::sqlite::Sqlite::open(database(url)?)?))
}

/// Returns the path in a `sqlite:` URL.
#[cfg(feature = "sqlite")]
fn database(url: &str) -> Result<String, Error> {
    let (server, _) = url::split(url)?;
    let (path, parameters) = url::path(server)?;
    // As in sqlx and other libraries, `sqlite://app.db` is a file in the current folder.
    let path = path.strip_prefix("//").unwrap_or(&path);
    for (key, value) in &parameters {
        match (&**key, &**value) {
            ("mode", "rwc") | ("cache" | "connection_limit", _) => {}
            ("mode", "rw") if Path::new(path).exists() => {}
            ("mode", _) => {
                return Err(refuse("a lock has to create the file and write to it: mode=rwc"));
            }
            ("prefix", _) => {
                return Err(refuse(
                    "SQLite's locks take no `prefix`; for a separate set of locks, use another file",
                ));
            }
            _ => {
                return Err(refuse(format!(
                    "SQLite's locks have no parameter `{key}`; in a file's name, write `?` as %3F"
                )));
            }
        }
    }
    refuse_other_database(url, path)?;
    Ok(path.to_owned())
}

/// Refuses the URL if Lockset 0.1.0 has stored a database for it in another file. That version takes
/// everything after `sqlite:` for the file's name. In a new database, the fences would start again.
#[cfg(feature = "sqlite")]
fn refuse_other_database(url: &str, path: &str) -> Result<(), Error> {
    let (scheme, written) = url.split_once(':').unwrap_or_default();
    let file = |path: &str| Path::new(path).canonicalize().ok().filter(|path| path.is_file());
    if file(written).is_some_and(|other| Some(other) != file(path)) {
        return Err(refuse(format!(
            "this URL names the file {path:?}, but version 0.1.0 takes everything after \
             `{scheme}:` for the file's name, and there is such a file; if no program uses it, \
             rename it to {path:?}, or remove it"
        )));
    }
    Ok(())
}

#[cfg(not(feature = "sqlite"))]
fn sqlite(_: &str) -> Result<Store, Error> {
    Err(not_built_in("sqlite"))
}

/// Defines the function that creates a server's store. If the server's feature is not enabled, the
/// function returns an error.
macro_rules! stores {
    ($($feature:tt $name:ident: $store:ident;)+) => { $(
        #[cfg(feature = $feature)]
        fn $name(url: &str) -> Result<Store, Error> {
            Ok(Arc::new(lockset_remote::$name::$store::new(url)?))
        }

        #[cfg(not(feature = $feature))]
        fn $name(_: &str) -> Result<Store, Error> {
            Err(not_built_in($feature))
        }
    )+ };
}

stores! {
    "redis" redis: Redis;
    "postgres" postgres: Postgres;
    "mysql" mysql: Mysql;
    "etcd" etcd: Etcd;
    "zookeeper" zookeeper: ZooKeeper;
}

#[cfg(feature = "redlock")]
fn redlock(url: &str) -> Result<Store, Error> {
    let (urls, _) = url::split(url)?;
    let nodes = nodes(urls.split_once(':').map_or("", |(_, urls)| urls));
    let schemes = nodes.iter().map(|url| scheme(url)).collect::<Result<Vec<_>, _>>()?;
    let nodes = with_common_parameters(&nodes);
    let stores = nodes.iter().zip(&schemes).map(|(url, scheme)| match scheme.kind {
        Kind::Server(_) if scheme.names == ["redlock"] => {
            Err(refuse("a quorum cannot be part of another"))
        }
        Kind::Server(_) if scheme.names != schemes[0].names => {
            Err(refuse("the servers of a quorum must be of one kind"))
        }
        Kind::Server(connect) => connect(url),
        Kind::File => Err(no_fence()),
    });
    Ok(Arc::new(lockset_remote::redlock::Redlock::new(stores.collect::<Result<_, _>>()?)?))
}

/// Adds the parameters `keys`, `prefix` and `hold_back` of the last URL to all others. At the end of
/// a quorum's URL, they read as parameters of the whole quorum.
#[cfg(feature = "redlock")]
fn with_common_parameters(nodes: &[&str]) -> Vec<String> {
    // A `?` before the last `@` may be part of a password.
    fn query(url: &str) -> Option<&str> {
        url.rsplit('@').next()?.split_once('?').map(|(_, query)| query)
    }
    let last = nodes.last().and_then(|url| query(url)).unwrap_or_default();
    let is_common =
        |pair: &&str| ["keys=", "prefix=", "hold_back="].iter().any(|key| pair.starts_with(key));
    let common = last.split('&').filter(is_common).collect::<Vec<_>>().join("&");
    let complete = |url: &&str| match query(url) {
        _ if common.is_empty() => (*url).to_owned(),
        Some(_) => format!("{}&{common}", url.trim_end()),
        None => format!("{}?{common}", url.trim_end()),
    };
    nodes.iter().map(complete).collect()
}

/// Splits the URLs of a quorum. A comma ends a URL only if another URL follows, because a comma may
/// also be part of a list of hosts or of a password.
fn nodes(mut urls: &str) -> Vec<&str> {
    let is_url = |url: &str| url::scheme(url).is_ok_and(|name| named(&name).is_some());
    let mut nodes = Vec::new();
    while let Some((at, _)) = urls.match_indices(',').find(|&(at, _)| is_url(&urls[at + 1..])) {
        nodes.push(&urls[..at]);
        urls = &urls[at + 1..];
    }
    nodes.push(urls);
    nodes
}

#[cfg(not(feature = "redlock"))]
fn redlock(_: &str) -> Result<Store, Error> {
    Err(not_built_in("redlock"))
}

#[cfg(not(all(
    feature = "sqlite",
    feature = "redis",
    feature = "postgres",
    feature = "mysql",
    feature = "etcd",
    feature = "redlock",
    feature = "zookeeper"
)))]
fn not_built_in(feature: &str) -> Error {
    let why = format!("built without the feature `{feature}` of the crate lockset");
    Error::new(ErrorKind::Unsupported, why)
}
