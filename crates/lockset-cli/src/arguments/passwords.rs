//! Removes passwords from the list of processes, in which every user sees the arguments.
//!
//! The arguments of a wrapper include those of its command. A client such as mariadb(1) hides its
//! own password, so the wrapper must not go on showing it.

use std::ffi::OsString;
use std::ops::Range;

/// Overwrites each password in the arguments of this process with stars. `given` is a copy of these
/// arguments. Call this before a thread starts.
pub(super) fn hide(given: &[OsString]) {
    let given: Vec<_> = given.iter().map(|word| word.as_encoded_bytes()).collect();
    let hidden = without_passwords(&given);
    if hidden != given {
        overwrite(&given, &hidden);
    }
}

/// Returns the words with a star for each byte that may belong to a password.
fn without_passwords(words: &[&[u8]]) -> Vec<Vec<u8>> {
    let hidden = |(at, word): (usize, &&[u8])| {
        let mut hidden = word.to_vec();
        let option = option_of_a_client(&words[..at], word);
        for range in logins(word).chain(values(word)).chain(option) {
            hidden[range].fill(b'*');
        }
        hidden
    };
    words.iter().enumerate().map(hidden).collect()
}

/// Returns each `USER:PASSWORD` of a URL. A lone user may be a password or a token.
fn logins(word: &[u8]) -> impl Iterator<Item = Range<usize>> {
    ends_of(word, b"://").filter_map(|start| {
        let rest = &word[start..];
        let first = rest.iter().position(|byte| *byte == b'@')?;
        let user = rest[..first].split(|byte| *byte == b':').next()?;
        if user.iter().any(|byte| b" /?#".contains(byte)) {
            return None;
        }
        // A password may contain an `@`, so it ends at the last one before the name or the next URL.
        let tail = rest[first..].split(|byte| *byte == b'#').next()?;
        let tail = &tail[..ends_of(tail, b"://").next().unwrap_or(tail.len())];
        Some(start..start + first + tail.iter().rposition(|byte| *byte == b'@')?)
    })
}

/// Returns each value such as that of `?password=`, `--password=` and `PGPASSWORD=`.
fn values(word: &[u8]) -> impl Iterator<Item = Range<usize>> {
    let keys = [&b"pass="[..], b"passwd=", b"password=", b"pwd="];
    keys.into_iter().flat_map(|key| ends_of(word, key)).map(|start| {
        let is_in_url = word[..start].contains(&b'?');
        let length = word[start..].iter().position(|byte| is_in_url && b"&#".contains(byte));
        start..length.map_or(word.len(), |length| start + length)
    })
}

/// Returns the password in `--password PASSWORD` and in `-pPASSWORD` of MySQL's programs, or the
/// login in `-u LOGIN` of curl(1).
fn option_of_a_client(before: &[&[u8]], word: &[u8]) -> Option<Range<usize>> {
    let follows = |program: &[u8]| {
        let names = before.iter().filter_map(|path| path.rsplit(|byte| *byte == b'/').next());
        names.into_iter().any(|name| name.starts_with(program))
    };
    if word.starts_with(b"-p") && (follows(b"mysql") || follows(b"mariadb"))
        || word.starts_with(b"-u") && follows(b"curl")
    {
        return Some(2..word.len());
    }
    let option = *before.last()?;
    let is_secret =
        option == b"--password" || matches!(option, b"-u" | b"--user") && follows(b"curl");
    is_secret.then_some(0..word.len())
}

/// Returns the position after each occurrence of `part`, in capital or small letters.
fn ends_of(word: &[u8], part: &[u8]) -> impl Iterator<Item = usize> {
    let windows = word.windows(part.len()).enumerate();
    windows.filter(|(_, window)| window.eq_ignore_ascii_case(part)).map(|(at, _)| at + part.len())
}

/// Replaces the arguments in the memory from which the kernel reads them. There, each follows the
/// zero at the end of the one before.
#[cfg(any(target_os = "linux", target_os = "macos"))]
#[allow(unsafe_code, reason = "std only makes copies of the arguments")]
fn overwrite(given: &[&[u8]], hidden: &[Vec<u8>]) {
    use std::ffi::{CStr, c_char};

    unsafe extern "C" {
        #[cfg(target_os = "linux")]
        static program_invocation_name: *mut c_char;
        #[cfg(target_os = "macos")]
        fn _NSGetArgv() -> *mut *mut *mut c_char;
    }

    // SAFETY: the C library has set this to `argv[0]` before `main`, and nothing changes it.
    #[cfg(target_os = "linux")]
    let mut place = unsafe { program_invocation_name };
    // SAFETY: the call returns the address of `argv`, which has at least one entry.
    #[cfg(target_os = "macos")]
    let mut place = unsafe { **_NSGetArgv() };
    for (given, hidden) in given.iter().zip(hidden) {
        // SAFETY: `place` points to the first argument, or behind one that is not the last. The
        // arguments are writable and last as long as the process, and no other thread reads them.
        // The write covers only the bytes that were just compared.
        unsafe {
            if CStr::from_ptr(place).to_bytes() != *given {
                return;
            }
            place.copy_from_nonoverlapping(hidden.as_ptr().cast(), given.len());
            place = place.add(given.len() + 1);
        }
    }
}

/// Other systems keep a copy of the arguments that a process cannot overwrite in this way.
#[cfg(not(any(target_os = "linux", target_os = "macos")))]
const fn overwrite(_: &[&[u8]], _: &[Vec<u8>]) {}

#[cfg(test)]
mod tests {
    use super::*;

    fn shown(words: &[&str]) -> Vec<String> {
        let words: Vec<_> = words.iter().map(|word| word.as_bytes()).collect();
        without_passwords(&words).iter().map(|word| String::from_utf8_lossy(word).into()).collect()
    }

    #[test]
    fn passwords_become_stars() {
        for (given, hidden) in [
            ("redis://:hush@host#a@b", "redis://*****@host#a@b"),
            ("redis://hush@host#job", "redis://****@host#job"),
            ("--url=mysql://u:h@s/h@host/db", "--url=mysql://*******@host/db"),
            ("redlock:redis://:a@x,redis://:b@y#j", "redlock:redis://**@x,redis://**@y#j"),
            ("etcd://u:a@x,u:a@y#j", "etcd://*********@y#j"),
            ("zk://x?user=u&password=hush&a=b#j", "zk://x?user=u&password=****&a=b#j"),
            (
                "redis+sentinel://x/m?sentinel_password=a",
                "redis+sentinel://x/m?sentinel_password=*",
            ),
            ("env PGPASSWORD=a&b psql", "env PGPASSWORD=*** psql"),
            ("/bin/mariadb-dump -uroot -phush shop", "/bin/mariadb-dump -uroot -p**** shop"),
            ("mongodump --password hush -v", "mongodump --password **** -v"),
            ("curl -u a:b --user a:b -ua:b x", "curl -u *** --user *** -u*** x"),
        ] {
            assert_eq!(shown(&Vec::from_iter(given.split(' '))).join(" "), hidden);
        }
    }

    #[test]
    fn other_words_stay() {
        let words = [
            "redis://host#a@b",
            "postgres://host/db?password_file=/run/secret&passfile=x#job",
            "curl https://host/page | mail ops@host",
            "-print",
            "-u",
            "root",
        ];
        assert_eq!(shown(&words), words);
    }

    /// The parser of URLs accepts many characters that should have been encoded.
    #[test]
    fn no_character_lets_a_part_of_a_password_through() {
        let signs = ["", "@", ":", "/", "?", "&", "=", " ", ",", "%", "://", "ä"];
        for one in signs {
            for other in signs {
                let url = format!("redis://user:Q{one}Q{other}Q@host:1/2?a=b#job");
                // The parser refuses a URL that has another URL behind an `@`.
                if [one, other] != ["@", "://"] {
                    assert!(!shown(&[&url])[0].contains('Q'), "{url}");
                }
            }
        }
    }
}
