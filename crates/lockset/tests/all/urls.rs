//! Tests that all spellings of a URL name the same lock, and that no message shows a password.
//!
//! Nothing is sent to the servers in these URLs.

mod echoes;

use std::error::Error as _;
use std::iter::successors;
use std::{env, fs};

use fastrand::Rng;
use lockset::remote::redis::Redis;
use lockset::remote::url::encode;
use lockset::{Error, ErrorKind, Lock, Optional, open, open_server};

use crate::refused;

/// The parts from which the test builds passwords. No message may contain any of them.
const PARTS: [&str; 3] = ["qzeb", "vkwj", "xjup"];

/// Characters that people forget to percent-encode in a password. The test puts one of these
/// strings before each of the `PARTS`.
const SIGNS: &[&str] =
    &["", "@", ":", "/", "#", "%", "?", "&", "=", ",", ";", " ", "[", "\\", "+", "//", "://", "%4"];

/// Connection strings, in which the test replaces `SECRET` with a password. Some of the strings are
/// not URLs.
const SETTINGS: &[&str] = &[
    "redis://:SECRET@h/0",
    "rediss://app:SECRET@h:6380",
    "valkey://app:SECRET@h",
    "redis+cluster://:SECRET@h1:1,h2",
    "redis+cluster://app:SECRET@h1,app:SECRET@h2",
    "redis+sentinel://:SECRET@h1,h2/m",
    "redis+sentinel://h1/m?sentinel_password=SECRET",
    "redis+unix:///s?password=SECRET",
    "postgres://app:SECRET@h1,h2/db",
    "postgres://h/db?user=app&password=SECRET",
    "mysql://app:SECRET@h/db",
    "mariadb://h/db?user=app&password=SECRET",
    "etcd://app:SECRET@h1,h2",
    "etcd+http://app:SECRET@h1,http://app:SECRET@h2",
    "zk://app:SECRET@h1,h2/app",
    "redlock:redis://:SECRET@a,redis://:SECRET@b,redis://c",
    "redlock:etcd://app:SECRET@a,etcd://b,etcd://c",
    "sqlite:/no/such/folder/x.db?password=SECRET",
    "redis://h:6380,password=SECRET,ssl=True",
    "h:6380,password=SECRET,ssl=True,abortConnect=False",
    "host=h port=5432 user=app password=SECRET dbname=db",
    "Server=h;Database=db;Uid=app;password=SECRET",
    "jdbc:postgresql://h/db?user=app&password=SECRET",
    "https://app:SECRET@h1:2379",
    "redi://:SECRET@h",
    "redis:app:SECRET@h",
    "redis-cli -u redis://:SECRET@h",
    "REDIS_URL='redis://:SECRET@h'",
    "app:SECRET@h:5432/db",
    ":SECRET@h",
    "SECRET",
    "redis+quorum://app:SECRET@h",
];

#[test]
fn no_text_shows_a_part_of_a_password() {
    let mut random = Rng::with_seed(1);
    let (mut opened, mut refused) = (0, 0);
    for _ in 0..3_000 {
        // Digits at the start of a password could be mistaken for a port.
        let mut password = if random.bool() { "73".to_owned() } else { String::new() };
        for part in PARTS {
            password += SIGNS[random.usize(..SIGNS.len())];
            password += part;
        }
        let setting = SETTINGS[random.usize(..SETTINGS.len())];
        let end = ["", "#job", "\n"][random.usize(..3)];
        let setting = setting.replace("SECRET", &password);
        // If the password contains a `#`, always append a lock name. Otherwise the rest of the
        // password could rightly be read as the name: `redis://app:73#b@h` is the lock `b@h` on the
        // host `app`.
        let lock = format!("{setting}{}", if password.contains('#') { "#job" } else { end });
        let setting = setting + end;
        let shown = [
            open(&lock).map(|lock| format!("{lock:?}")),
            open_server(&setting).map(|locks| locks.label().to_owned()),
            Redis::sentinel(&[&setting], "main").map(|redis| format!("{redis:?}")),
        ];
        for shown in shown {
            let text = match shown {
                Ok(text) => {
                    opened += 1;
                    text
                }
                Err(error) => {
                    refused += 1;
                    texts(&error)
                }
            };
            assert!(!PARTS.iter().any(|part| text.contains(part)), "{setting:?}: {text}");
        }
    }
    assert!(opened > 500 && refused > 500, "{opened} opened, {refused} refused");
}

/// Returns all texts of an error and its causes.
fn texts(error: &Error) -> String {
    let causes = successors(error.source(), |&cause| cause.source());
    causes.fold(format!("{error} {error:?}"), |texts, cause| format!("{texts} {cause} {cause:?}"))
}

/// A server: the scheme, the host, the default port, the path, and harmless parameters.
type Server = (&'static str, &'static str, u16, &'static str, &'static [&'static str]);

const SERVERS: [Server; 7] = [
    ("redis", "cache", 6379, "/3", &["db=3", "timeout=5", "protocol=3"]),
    ("redis+cluster", "cache", 6379, "", &["timeout=5"]),
    ("redis+sentinel", "cache", 26379, "/main/3", &["db=3", "timeout=5"]),
    ("postgres", "db", 5432, "/app", &["schema=public", "connect_timeout=5", "pgbouncer=true"]),
    ("mysql", "db", 3306, "/app", &["charset=utf8mb4", "tcp_nodelay=true"]),
    ("etcd", "kv", 2379, "", &[]),
    ("zk", "kv", 2181, "/app/eu", &[]),
];

#[test]
fn every_spelling_is_the_same_lock() {
    let mut random = Rng::with_seed(2);
    for server in SERVERS {
        let (scheme, host, _, path, _) = server;
        let plain = open(&format!("{scheme}://me:word@{host}{path}#a b")).unwrap();
        let plain = format!("{plain:?}");
        for _ in 0..100 {
            let url = spelt(server, &mut random);
            let lock = open(&url).unwrap_or_else(|error| panic!("{url:?}: {error}"));
            assert_eq!(format!("{lock:?}"), plain, "{url:?}");
        }
    }
}

/// Returns a URL for the lock `a b` on this server, in a random spelling.
fn spelt((scheme, host, port, path, parameters): Server, random: &mut Rng) -> String {
    let mut parameters = parameters.to_vec();
    random.shuffle(&mut parameters);
    let port = if random.bool() { format!(":{port}") } else { String::new() };
    let slash = if random.bool() { "/" } else { "" };
    let query = if parameters.is_empty() { "" } else { "?" }.to_owned() + &parameters.join("&");
    let end = ["", " ", "\n", "\r\n"][random.usize(..4)];
    // ZooKeeper's clients do not decode paths.
    let path = if scheme == "zk" { path.to_owned() } else { partly_encoded(path, random) };
    let (scheme, host) = (in_any_case(scheme, random), in_any_case(host, random));
    let word = partly_encoded("word", random);
    format!("{end}{scheme}://me:{word}@{host}{port}{path}{slash}{query}#a b{end}")
}

fn in_any_case(text: &str, random: &mut Rng) -> String {
    text.chars().map(|c| if random.bool() { c.to_ascii_uppercase() } else { c }).collect()
}

fn partly_encoded(text: &str, random: &mut Rng) -> String {
    let one = |c: char| {
        if c == '/' || random.bool() { c.to_string() } else { format!("%{:02x}", u32::from(c)) }
    };
    text.chars().map(one).collect()
}

#[test]
fn every_spelling_is_the_same_file() {
    // The directory is created in the current directory, so that the relative path to it has no
    // `..`.
    let dir = tempfile::tempdir_in(".").unwrap();
    let from_here = format!("{}/locks", dir.path().file_name().unwrap().to_str().unwrap());
    let path = env::current_dir().unwrap().join(&from_here).display().to_string();
    let encoded = encode(&path);
    let after_host =
        if cfg!(windows) { format!("/{}", path.replace('\\', "/")) } else { path.clone() };
    let is_taken = |url: &str| {
        let lock = open(url).unwrap_or_else(|error| panic!("{url:?}: {error}")).into_lock();
        lock.try_lock().optional().unwrap().is_none()
    };

    let lease = open(&format!("sqlite:{path}#job")).unwrap().into_lease_lock().unwrap();
    let _held = lease.lock().unwrap();
    for url in [
        format!("\u{feff} SQLite:{path}#%6Aob\r\n"),
        format!("sqlite://{path}?mode=rwc#job"),
        format!("sqlite:{encoded}?cache=shared&mode=rw#job"),
        format!("sqlite://{from_here}?mode=rwc#job"),
    ] {
        assert!(is_taken(&url), "{url:?}");
    }
    assert!(!is_taken(&format!("sqlite:{path}#other")));

    let lock = open(&format!("file:{path}.lock")).unwrap().into_lock();
    let _held = lock.lock().unwrap();
    for url in [
        format!("File:{path}.lock\n"),
        format!("file://{after_host}.lock"),
        format!("file://localhost{after_host}.lock"),
        format!("file://{}.lock", after_host.replace(':', "%3A")),
        format!("file:{after_host}.lock"),
        format!("file:{encoded}.lock"),
    ] {
        assert!(is_taken(&url), "{url:?}");
    }
    assert!(!is_taken(&format!("file:{path}.other")));
}

/// Lockset 0.1.0 treats everything after the scheme as the file's name, and stores its fences there.
// Not on Windows: a file cannot have this name there.
#[cfg(unix)]
#[test]
fn database_of_version_0_1_0_is_not_ignored() {
    let dir = tempfile::tempdir().unwrap();
    let path = format!("{}?mode=rwc", dir.path().join("locks.db").display());
    let url = format!("sqlite:{path}#job");
    assert!(open(&url).is_ok());
    fs::write(&path, "").unwrap();
    let error = open(&url).unwrap_err();
    assert!(error.to_string().contains("0.1.0"), "{error}");
}

#[test]
fn name_begins_at_first_hash() {
    let names = |url: &str| -> Result<Vec<String>, Error> {
        let lock = open(url)?.into_lease_lock()?;
        Ok(lock.names().iter().map(ToString::to_string).collect())
    };
    for (written, read) in [
        ("order%2317", "order#17"),
        ("a%20b/Gr%C3%B6%C3%9Fe?", "a b/Größe?"),
        ("100%25", "100%"),
        ("100%", "100%"),
        ("me@home", "me@home"),
        ("page?id=1&size=2", "page?id=1&size=2"),
        ("job%3Fkeys=plain", "job?keys=plain"),
    ] {
        for server in [
            "redis://h:6379",
            "redis://me:word@h/0",
            "redis://h?keys=plain",
            "redis+sentinel://a:1,b/m",
            "redis+cluster://h",
            "postgres://h/db",
            "mysql://h/db",
            "etcd://h",
            "zk://h",
        ] {
            assert_eq!(names(&format!("{server}#{written}")).unwrap(), [read], "{server}");
        }
    }
    // The first `#` could also be part of a path or a password.
    let error = names("redis://h#order#17").unwrap_err();
    assert!(error.to_string().contains("%23"), "{error}");
    for url in ["redis://h#a?keys=plain", "postgres://h/db?prefix=p#a&leases=rows"] {
        let error = names(url).unwrap_err();
        assert!(error.to_string().contains("write parameters before it"), "{error}");
    }
}

#[test]
fn printed_url_opens_the_same_locks() {
    for (url, printed) in [
        ("redis://app:word@h/3?timeout=1", "redis://h:6379/3"),
        ("redis://[::1]/0?eviction=allow", "redis://[::1]:6379?eviction=allow"),
        ("redis://h/3?prefix=a", "redis://h:6379/3?prefix=a"),
        #[cfg(unix)]
        ("unix:///a%2Cb%23?db=2", "redis+unix:///a%2Cb%23?db=2"),
        ("redis+cluster://[::1]:1,b:2", "redis+cluster://[::1]:1,b:2"),
        ("redis+sentinel://a/m%3Fn/2", "redis+sentinel://a:26379/m%3Fn/2"),
        ("postgres://a%40b:word@h/c%2Fd", "postgres://a%40b@h:5432/c%2Fd"),
        #[cfg(unix)]
        ("postgres:///db?host=/run/pg&user=app", "postgres://app@%2Frun%2Fpg:5432/db"),
        ("postgres://app@h?sslmode=disable", "postgres://app@h:5432/app?sslmode=disable"),
        ("postgres://h/db?leases=rows", "postgres://h:5432/db?leases=rows"),
        ("postgres://h/db?hostaddr=::1", "postgres://h:5432/db?hostaddr=::1"),
        #[cfg(unix)]
        ("mariadb://app:word@h/a%3Fb?socket=/s", "mysql://app@h:3306/a%3Fb?socket=/s"),
        #[cfg(windows)]
        (r"mariadb://app:word@h/a%3Fb?socket=C:\s", r"mysql://app@h:3306/a%3Fb?socket=C:\s"),
        ("etcd://app:word@h?prefix=a", "etcd://h:2379?prefix=a"),
        ("zk://app:word@h/a%20b/", "zk://h:2181/a%20b"),
        (
            "redlock:redis://a/1,redis://:word@b/2?eviction=allow,redis://c",
            "redlock:redis://a:6379/1,redis://b:6379/2?eviction=allow,redis://c:6379",
        ),
    ] {
        let locks = open_server(url).unwrap_or_else(|error| panic!("{url}: {error}"));
        assert_eq!(locks.url(), printed);
        assert_eq!(open_server(printed).unwrap().url(), printed);
        assert_eq!(open_server(locks.label()).unwrap().label(), locks.label());
    }
}

#[test]
fn databases_of_one_redis_are_no_quorum() {
    for server in ["redis://h/", "unix:///s?db=", "redis+sentinel://h/m/"] {
        let error = open_server(&format!("redlock:{server}0,{server}1,{server}2")).unwrap_err();
        assert!(error.to_string().contains("twice"), "{server}: {error}");
    }
    assert!(open_server("redlock:unix:///a?db=1,unix:///b,unix:///c?db=2&prefix=p").is_ok());
}

#[test]
fn keys_at_the_end_apply_to_the_whole_quorum() {
    let url = "redlock:redis://:a?b@a,redis://b?timeout=1,redis://c?prefix=x%26&keys=plain#job";
    let lock = open(url).unwrap().into_lease_lock().unwrap();
    let label = ["a", "b", "c"].map(|host| format!("redis://{host}:6379?keys=plain&prefix=x%26"));
    assert_eq!(lock.locks().label(), format!("redlock:{}", label.join(",")));
    for url in [
        "redlock:redis://a?keys=plain,redis://b,redis://c#job",
        "redlock:redis://a?prefix=x,redis://b,redis://c?prefix=y#job",
    ] {
        assert!(open(url).unwrap_err().to_string().contains("`prefix`"), "{url}");
    }
}

#[test]
fn refusal_names_the_right_form() {
    for (url, form) in [
        ("redis://a,b#job", "redis+cluster://"),
        ("redis://h?ssl=true#job", "rediss://"),
        ("redis://h?db=3#job", "redis://HOST/0"),
        ("redis+unix://run/redis.sock#job", "redis+unix:///run/redis.sock"),
        ("redis://::1#job", "[::1]"),
        ("redis://h:6379,password=secret#job", "USER:PASSWORD@HOST"),
        ("postgres://h/db?ssl=true#job", "sslmode=verify-full"),
        ("postgres://h/db?sorcery=1#job", "`sorcery`"),
        ("mysql://a,b/db?connection_limit=many#job", "`connection_limit`"),
        ("mysql://h/db?ssl-mode=SOMETIMES#job", "VERIFY_IDENTITY"),
        ("mysql://h/db?hold_back=false#job", "`hold_back=off`"),
        ("mysql://h/app/job#job", "%2F"),
        ("zk://h1/app,h2/app#job", "after the last host"),
        ("zk://h/a?b#job", "no `?`"),
        ("sqlite:locks.db?prefix=shop#job", "use another file"),
        ("sqlite:locks.db?vfs=none#job", "`vfs`"),
        ("file:locks?mode=rwc", "%3F"),
        ("file://host/locks", "file:PATH"),
        ("jdbc:postgresql://h/db#job", "before postgresql://"),
        ("'redis://h#job'", "before redis://"),
        ("redis://h\n/0#job", "line break"),
    ] {
        refused(url, ErrorKind::Config, form);
    }
}

/// If a quorum accepted the same database file twice, that file would have two votes.
#[test]
fn quorum_refuses_file_that_it_has_twice() {
    let dir = tempfile::tempdir().unwrap();
    fs::create_dir(dir.path().join("b")).unwrap();
    let dir = dir.path().display();
    let url = format!("redlock:sqlite:{dir}/a,sqlite:{dir}/b/../a,sqlite:{dir}/c#job");
    assert!(open(&url).unwrap_err().to_string().contains("twice"));
}

#[test]
fn each_server_has_the_locks_that_the_book_lists() {
    let page = include_str!("../../../../docs/src/guarantees.md");
    let dir = tempfile::tempdir().unwrap();
    let sqlite = format!("sqlite:{}", dir.path().join("locks.db").display());
    for (server, url) in [
        ("`sqlite`", &*sqlite),
        ("`redis`", "redis://h"),
        ("`redis`", "redis+cluster://h"),
        ("`redis`", "redis+sentinel://h/main"),
        ("`redis` with `keys=plain`", "redis://h?keys=plain"),
        ("`redlock`", "redlock:redis://a,redis://b,redis://c"),
        ("`etcd`", "etcd://h"),
        ("`zookeeper`", "zk://h"),
        ("`postgres`", "postgres://h/db"),
        ("`postgres` with `leases=rows`", "postgres://h/db?leases=rows"),
        ("`mysql`", "mysql://h/db"),
    ] {
        let row = page.lines().find_map(|line| line.strip_prefix(&format!("| {server} |")));
        let refusal = |cell| (cell == " no ").then_some(ErrorKind::Unsupported);
        let listed: Vec<_> = row.expect(server).split('|').take(3).map(refusal).collect();
        let real = lockset::open_server(url).unwrap();
        for locks in [lockset::Locks::in_memory_like(&real), real] {
            let errors = [
                locks.rw_lock("a").err(),
                locks.semaphore("a", 2).err(),
                locks.mutex_of_all(&["{a}1", "{a}2"]).err(),
            ];
            assert_eq!(listed, errors.map(|error| Some(error?.kind())), "{url}");
        }
    }
}

#[test]
fn every_url_in_the_book_is_one() {
    let page = include_str!("../../../../docs/src/urls.md");
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("locks.db").display().to_string();
    let urls = page.split('`').filter(|span| span.ends_with("#nightly"));
    let mut count = 0;
    for url in urls {
        let url = url.replace("/var/lib/app/", "").replace("locks.db", &file);
        match open(&url) {
            Ok(lock) => assert!(!format!("{lock:?}").contains("secret"), "{url}"),
            // Not every build has TLS.
            Err(error) => assert_eq!(error.kind(), ErrorKind::Unsupported, "{url}: {error}"),
        }
        count += 1;
    }
    assert!(count > 30, "expected more than 30 URLs on the page, but found {count}");
}
