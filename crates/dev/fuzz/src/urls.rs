//! The input is first a URL, with the settings of any server, and then a password in a URL.
//!
//! Opening a server's URL contacts no server, and nothing here acquires a lock. But some URLs name
//! files, which Lockset opens at once. So every URL goes through [`confine`] first.

use std::error::Error as _;
use std::iter::successors;
use std::path::Path;

use lockset::remote::redis::Redis;
use lockset::remote::{LeaseStore, url};
use lockset::{Error, ErrorKind};
use percent_encoding::percent_decode_str;

use crate::assert_one_line;

/// Checks that spelling makes no difference, that each label and each refusal is one line, and that
/// neither shows a password.
///
/// # Panics
///
/// If a check fails.
pub fn check(input: &[u8]) {
    let text = String::from_utf8_lossy(input);
    let folder = tempfile::tempdir().unwrap();
    // Two levels are missing, because SQLite takes `FOLDER/` for the name of a file.
    let missing = folder.path().join("no/folder");

    assert_eq!(url::decode(&url::encode(&text)).as_deref(), Ok(&*text));
    if let Err(error) = url::path(&text) {
        assert_one_line(&error.to_string());
    }
    if let Some(url) = confine(&text, &missing) {
        check_url(&url);
    }

    let setting = SETTINGS[input.first().map_or(0, |&byte| usize::from(byte) % SETTINGS.len())];
    check_encoded_password(setting, &text);
    if let Some(url) = confine(&setting.replace("SECRET", &marked(&text)), &missing) {
        check_plain_password(&url);
    }
    assert_eq!(folder.path().read_dir().unwrap().count(), 0, "a URL has created a file");
}

/// Returns a URL that opens no file, or `None` if there is no such form of `text`.
///
/// Each path after `file:` or `sqlite:` moves into the folder `missing`, which does not exist. So
/// Lockset parses the whole URL, and then fails to create the file.
#[must_use]
pub fn confine(text: &str, missing: &Path) -> Option<String> {
    let decoded = percent_decode_str(text).decode_utf8_lossy();
    // The values of the parameters with these endings are paths, except for `sslrootcert=system`.
    let endings = ["ca=", "cert=", "certs=", "file=", "key="];
    let paths: usize = endings.iter().map(|ending| decoded.matches(ending).count()).sum();
    let checks = decoded.matches("verify_ca=").count();
    let ends = text.split("sslrootcert=system").skip(1);
    let harmless = ends.filter(|end| end.starts_with(['&', '#'])).count();
    if paths > harmless + checks {
        return None;
    }

    let folder = url::encode(&format!("{}/", missing.display()));
    let mut url = String::new();
    let mut rest = text;
    while let Some(colon) = rest.find(':') {
        let mut end = colon + 1;
        let scheme = rest[..colon].to_ascii_lowercase();
        let names_file = scheme.ends_with("file") || scheme.ends_with("sqlite");
        if names_file && decoded.contains("..") {
            return None;
        }
        if names_file && rest[end..].starts_with("//") {
            end += 2;
        }
        url += &rest[..end];
        if names_file {
            url += &folder;
        }
        rest = &rest[end..];
    }
    Some(url + rest)
}

/// Valid URLs of servers, in which a password takes the place of `SECRET`.
const SETTINGS: &[&str] = &[
    "redis://:SECRET@h/0",
    "rediss://app:SECRET@h:6380",
    "redis+cluster://app:SECRET@h1:1,app:SECRET@h2",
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
];

/// The letters of a password. No message contains them for another reason.
const MARK: &str = "qzvk";

fn check_url(url: &str) {
    let label = label_of(url);
    let (scheme, rest) = url.split_at(url.find(':').unwrap_or(0));
    let respelled = format!("\u{feff} {}{rest}\r\n", scheme.to_ascii_uppercase());
    assert_eq!(label_of(&respelled), label, "spelling matters in {url:?}");
    if let Some(label) = &label {
        check_label(label);
    }

    for shown in shown(url, url) {
        assert_one_line(&shown.unwrap_or_else(|error| error.to_string()));
    }
}

/// Checks that a label names its hosts, and that a label which is a whole URL names the same
/// servers again.
fn check_label(label: &str) {
    assert_one_line(label);
    let (scheme, rest) = label.split_once("://").unwrap();
    // The labels of the other kinds may have paths or URLs in place of hosts.
    if scheme == "postgres" || scheme == "redis+unix" || scheme.starts_with("redlock") {
        return;
    }
    for address in rest.split(['/', '?']).next().unwrap().split(',') {
        let (host, port) = address.rsplit_once(':').unwrap();
        assert!(!host.trim_matches(['[', ']']).is_empty(), "a host is missing in {label}");
        assert_ne!(port.parse::<u16>().unwrap(), 0, "{label}");
    }
    if scheme.starts_with("etcd") {
        assert_eq!(label_of(label).as_deref(), Some(label));
    }
}

/// Checks that any password can be encoded, and then leaves the rest of the URL as it is.
fn check_encoded_password(setting: &str, password: &str) {
    let plain = label_of(&setting.replace("SECRET", MARK)).unwrap();
    let url = setting.replace("SECRET", &url::encode(password));
    assert_eq!(label_of(&url), Some(plain), "{url}");
}

/// Checks that no text shows a part of a password that is not encoded.
fn check_plain_password(url: &str) {
    // Without a name at the end, a part of the password could rightly be read as the name.
    for shown in shown(url, &format!("{url}#job")) {
        let shown = shown.unwrap_or_else(|error| {
            let causes = successors(error.source(), |&cause| cause.source());
            causes.fold(error.to_string(), |all, cause| format!("{all} {cause} {cause:?}"))
        });
        assert!(!shown.contains(MARK), "{url:?} shows its password: {shown}");
    }
}

/// Returns a password with the signs and digits of `text`, and with [`MARK`] in place of each word.
/// Such a password cannot spell a scheme or a parameter, which could make it a valid part of a URL.
fn marked(text: &str) -> String {
    let mut password = String::new();
    for c in text.chars().skip(1) {
        if !c.is_ascii_alphabetic() {
            password.push(c);
        } else if !password.ends_with(MARK) {
            password += MARK;
        }
    }
    password + MARK
}

/// Returns the label of the server at `url`, or `None` if the URL is refused.
fn label_of(url: &str) -> Option<String> {
    match lockset::open_server(url) {
        Ok(locks) => Some(locks.label().to_owned()),
        Err(error) => {
            assert_ne!(error.kind(), ErrorKind::Other, "{url:?}: {error}");
            None
        }
    }
}

/// Returns what each function that takes a URL shows of it.
fn shown(server: &str, lock: &str) -> [Result<String, Error>; 4] {
    let label = |redis: Redis| redis.label().to_owned();
    [
        lockset::open(lock).map(|lock| format!("{lock:?}")),
        lockset::open_server(server).map(|locks| locks.label().to_owned()),
        Redis::sentinel(&[server], "main").map(label),
        Redis::sentinel(&["redis://h"], server).map(label),
    ]
}
