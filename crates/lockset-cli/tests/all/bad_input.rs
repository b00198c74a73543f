//! Checks that the command `lockset` reports bad input in one line, and then exits.

// Not on Windows: these tests use the paths, devices and error texts of Linux.
#![cfg(target_os = "linux")]

use std::fs;
use std::net::TcpListener;
use std::process::Command;
use std::time::{Duration, Instant};

use testbed::ClosedPort;

use crate::common::lockset;

/// How long a refusal may take. This is enough for a machine under load.
const SOON: Duration = Duration::from_secs(30);

/// Runs `lockset tour` with these arguments, and checks that it fails and prints only one line,
/// which contains all of `words`.
#[track_caller]
fn refuses(args: &[&str], words: &[&str]) {
    let out = tempfile::tempdir().unwrap();
    let out = out.path().join("tour");
    let started = Instant::now();
    let out = if args.contains(&"--out") { vec![] } else { vec!["--out", out.to_str().unwrap()] };
    let done = lockset(&[&["tour"], args, &out].concat());
    assert!(started.elapsed() < SOON, "it took {:?}", started.elapsed());
    let stderr = String::from_utf8(done.stderr).unwrap();
    assert!(!done.status.success(), "{stderr}");
    assert!(done.stdout.is_empty(), "{:?}", String::from_utf8_lossy(&done.stdout));
    assert_eq!(stderr.lines().count(), 1, "{stderr}");
    assert!(stderr.starts_with("lockset: "), "{stderr}");
    for word in words {
        assert!(stderr.contains(word), "no {word:?} in {stderr}");
    }
}

/// Runs the tour with `text` as its ledger, a CSV file of payments. The tour must refuse that file.
#[track_caller]
fn refuses_ledger(text: &str, words: &[&str]) {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("ledger.csv");
    fs::write(&path, text).unwrap();
    refuses(&["--ledger", path.to_str().unwrap()], &[&["ledger.csv"], words].concat());
}

/// Runs `lockset compare` with these arguments, and checks that it fails with one line on stderr,
/// which contains every string in `told`. If the comparison started to measure, it would print more
/// lines, about its progress.
#[track_caller]
fn compare_refuses(words: &[&str], told: &[&str]) {
    let out = tempfile::tempdir().unwrap();
    let path = out.path().join("out");
    let done = lockset(&[&["compare", "--out", path.to_str().unwrap()], words].concat());
    let stderr = String::from_utf8(done.stderr).unwrap();
    assert!(!done.status.success(), "{stderr}");
    assert_eq!(stderr.lines().count(), 1, "{stderr}");
    assert!(told.iter().all(|word| stderr.contains(word)), "{stderr}");
}

/// Returns the address of a port that refuses connections, and a guard that keeps other programs
/// from using the port.
fn closed_port() -> (ClosedPort, String) {
    let port = ClosedPort::take().unwrap();
    let address = port.addr().unwrap().to_string();
    (port, address)
}

#[test]
fn unknown_step_is_refused() {
    refuses(&["spinlock"], &["spinlock", "none, mutex, semaphore, file, remote, lease"]);
}

#[test]
fn unknown_option_is_refused() {
    refuses(&["--fast"], &["--fast"]);
}

#[test]
fn unknown_encoding_is_refused() {
    refuses(&["--ledger", "a.csv", "--encoding", "runes"], &["runes", "windows-1251"]);
    refuses(&["--encoding", "gbk"], &["--ledger"]);
}

#[test]
fn unknown_scheme_is_refused() {
    refuses(&["--url", "ftp://127.0.0.1/x"], &["not the URL of a lock", "sqlite:PATH#NAME"]);
}

#[test]
fn unreachable_server_is_reported() {
    let (_port, address) = closed_port();
    refuses(&["--url", &format!("redis://{address}")], &[&address, "Connection refused"]);
}

#[test]
fn server_that_does_not_answer_is_reported() {
    // The operating system accepts connections for this listener, but nothing answers them.
    let mute = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = mute.local_addr().unwrap().to_string();
    refuses(&["--url", &format!("redis://{address}")], &[&address]);
}

#[test]
fn errors_do_not_show_the_password() {
    let out = tempfile::tempdir().unwrap();
    let (_port, address) = closed_port();
    let url = format!("redis://:hush@{address}#x");
    let done = lockset(&["tour", "lease", "--url", &url, "--out", out.path().to_str().unwrap()]);
    let stderr = String::from_utf8(done.stderr).unwrap();
    assert!(stderr.contains(&address) && !stderr.contains("hush"), "{stderr}");

    // If the URL is in an environment variable, the list of processes does not show the password
    // either.
    let mut command = Command::new(env!("CARGO_BIN_EXE_lockset"));
    let command = command.args(["tour", "lease", "--url", "MY_LOCK", "--out"]).arg(out.path());
    let stderr = String::from_utf8(command.env("MY_LOCK", url).output().unwrap().stderr).unwrap();
    assert!(stderr.contains(&address) && !stderr.contains("hush"), "{stderr}");
}

#[test]
fn misplaced_url_is_not_shown() {
    let url = "redis://:hush@127.0.0.1:1/0#x";
    let option = format!("--only={url}");
    for args in [&[url][..], &["tour", url], &["tour", "--ledger", url], &["compare", &option]] {
        let done = lockset(args);
        let stderr = String::from_utf8(done.stderr).unwrap();
        assert!(!done.status.success() && stderr.contains("--url"), "{args:?}: {stderr}");
        assert!(!stderr.contains("hush"), "{args:?}: {stderr}");
    }
}

#[test]
fn missing_variable_is_named() {
    refuses(&["--url", "NO_SUCH_LOCK"], &["no environment variable", "NO_SUCH_LOCK"]);
}

#[test]
fn invalid_lock_name_is_refused() {
    let (_port, address) = closed_port();
    refuses(&["--url", &format!("redis://{address}#}}x")], &["invalid name", "}x"]);
    let dir = tempfile::tempdir().unwrap();
    let database = dir.path().join("leases.db");
    let long = format!("sqlite:{}#{}", database.display(), "x".repeat(600));
    refuses(&["--url", &long], &["invalid name", "512"]);
}

#[test]
fn lock_without_leases_is_refused() {
    let dir = tempfile::tempdir().unwrap();
    let url = format!("file:{}", dir.path().join("a.lock").display());
    refuses(&["lease", "--url", &url], &["a file lock has no fence"]);
}

#[test]
fn database_that_cannot_be_opened_is_reported() {
    refuses(&["--url", "sqlite:/nonexistent/leases.db"], &["/nonexistent/leases.db"]);
}

#[test]
fn ledger_that_cannot_be_read_is_reported() {
    refuses(&["--ledger", "/nonexistent.csv"], &["/nonexistent.csv", "No such file"]);
    refuses(&["--ledger", "/"], &["ledger /:", "not a regular file"]);
}

#[test]
fn endless_or_too_large_ledger_is_refused() {
    let dir = tempfile::tempdir().unwrap();
    let path = |name: &str| dir.path().join(name).to_str().unwrap().to_owned();
    let pipe = path("pipe");
    assert!(Command::new("mkfifo").arg(&pipe).status().unwrap().success());
    refuses(&["--ledger", &pipe], &[&pipe, "not a regular file"]);
    refuses(&["--ledger", "/dev/zero"], &["/dev/zero", "not a regular file"]);

    let large = path("large.csv");
    fs::File::create(&large).unwrap().set_len(1 << 40).unwrap();
    refuses(&["--ledger", &large], &[&large, "more than 8 MB"]);
    // A file of exactly the allowed size is read.
    fs::File::create(&large).unwrap().set_len(8_000_000).unwrap();
    refuses(&["--ledger", &large], &[&large, "not a text file"]);
}

#[test]
fn malformed_ledger_is_refused() {
    let line = |line: &str| format!("from,to,cents,note\nanna,ben,5,lunch\n{line}\n");
    refuses_ledger("", &["empty", "from,to,cents,note"]);
    refuses_ledger("who,what\n", &["line 1", "from,to,cents,note", "who,what"]);
    refuses_ledger(&line("anna,ben"), &["line 3", "from,to,cents,note", "anna,ben"]);
    refuses_ledger(&line("anna,ben,1.50,tea"), &["line 3", "number of cents", "1.50"]);
    refuses_ledger(&line("anna,ben,-3,tea"), &["line 3", "number of cents", "-3"]);
    refuses_ledger(&line("anna,anna,3,tea"), &["line 3", "anna", "itself"]);
    refuses_ledger(&line("an\u{1b}na,ben,3,tea"), &["line 3", "account", r"an\u{1b}na"]);
    refuses_ledger(&line("\u{200b},ben,3,tea"), &["line 3", "expected an account"]);
    refuses_ledger(&line("????,ben,3,tea"), &["line 3", "????", "UTF-8"]);
    refuses_ledger(&line("Zoë,ZOE\u{308},3,tea"), &["line 3", "Zoë", "itself"]);
    refuses_ledger(&line("कृष्ण,कृष्ण,3,tea"), &["line 3", "\"कृष्ण\" pays itself"]);
    refuses_ledger("от,кому,сумма\n", &["line 1", "from,to,cents,note", "от,кому,сумма"]);
    refuses_ledger(&line("anna,ben,3,tea"), &["2 payments"]);
    refuses_ledger(&line("Total,,8,"), &["line 3", "account", "\"\""]);
    refuses_ledger("PK\u{3}\u{4}\0\0", &["save the table as CSV"]);
}

/// A more tolerant parser would misread these ledgers.
#[test]
fn ambiguous_ledger_is_refused() {
    let line = |line: &str| format!("from,to,cents,note\n\nanna,ben,5,lunch\r\n\r\n{line}\n");
    // These numbers may have separators between thousands, or fractions of a cent.
    for cents in ["\"1,000\"", "1.000", "12\u{a0}50", "2.365E+02"] {
        refuses_ledger(&line(&format!("anna,ben,{cents},tea")), &["line 5", "number of cents"]);
    }
    for cents in ["1,000", "1,2E+03"] {
        refuses_ledger(&line(&format!("anna,ben,{cents},tea")), &["line 5", "more fields"]);
    }
    // The comma in the note shifts the following fields by one column.
    let moved = "note,cents,to,from\nmilk, 5,100,ben,anna\n";
    refuses_ledger(moved, &["line 2", "more fields", "quotes"]);
    // The closing quote is missing, so the next payment would become part of the note.
    for next in ["anna,ben,3,tea", "anna,ben,3,\"tea\"", "\"anna\",\"ben\",\"3\",\"tea\""] {
        let hidden = format!("anna,ben,3,\"tea\n{next}");
        refuses_ledger(&line(&hidden), &["line 5", "begins with a quote"]);
    }
    let without_header = "anna,ben,5,lunch\nfrom,to,cents,note\n";
    refuses_ledger(without_header, &["line 1", "expected the header", "anna"]);
    refuses_ledger("from,to,cents,from\n", &["line 1", "expected the header"]);
}

#[cfg(target_os = "linux")]
#[test]
fn help_that_cannot_be_written_is_an_error() {
    let full = fs::File::options().write(true).open("/dev/full").unwrap();
    let mut command = Command::new(env!("CARGO_BIN_EXE_lockset"));
    let done = command.arg("--help").stdout(full).output().unwrap();
    let stderr = String::from_utf8(done.stderr).unwrap();
    assert_eq!(done.status.code(), Some(1), "{stderr}");
    assert!(stderr.starts_with("lockset: cannot write to stdout"), "{stderr}");
}

#[test]
fn folder_that_cannot_be_written_is_reported() {
    let file = tempfile::NamedTempFile::new().unwrap();
    let out = file.path().to_str().unwrap();
    refuses(&["--out", out], &["cannot write", out]);
    refuses(&["--out", "/proc/tour"], &["cannot write", "/proc/tour"]);
}

#[test]
fn bad_options_of_the_comparison_are_refused() {
    compare_refuses(&["--only", "spinlock"], &["spinlock", "mutex, semaphore, file, lease"]);
    compare_refuses(&["--against", "unheard-of"], &["unheard-of", "parking_lot", "std pair"]);
    compare_refuses(&["--baseline", "/nonexistent.json"], &["/nonexistent.json", "No such file"]);
    for (words, told) in [
        ("--threads 0", "from 1 to 1024"),
        ("--threads -3", "from 1 to 1024"),
        ("--threads 8..2", "such as 2..16"),
        ("--section 2", "with its unit"),
        ("--think -1us", "with its unit"),
        ("--busy 100000", "from 0 to"),
        ("--writers 101", "from 0 to 100"),
        ("--duration 1h", "to 600s"),
        ("--threads 1000 --section 50ms", "100 s of work"),
        ("--threads 1..64 --permits 1..64 --tasks 1..64", "200 workloads"),
        ("--writers 10 --tasks 4", "leave out"),
        ("--permits 1,4 --only mutex", "--permits is for semaphore"),
        ("--threads 4 --scenario real", "--scenario"),
    ] {
        compare_refuses(&words.split(' ').collect::<Vec<_>>(), &[told]);
    }
    compare_refuses(&["--baseline", "/dev/null"], &["/dev/null", "no figures"]);
    let (_port, address) = closed_port();
    compare_refuses(&["--server", "ftp://127.0.0.1/x"], &["not the URL of a lock", "redis://"]);
    let redis = format!("redis://:hush@{address}");
    compare_refuses(&["--server", &redis], &[&address, "refused"]);
}

#[test]
fn bad_arguments_of_run_are_refused() {
    let (dir, (_port, address)) = (tempfile::tempdir().unwrap(), closed_port());
    fs::write(dir.path().join("data"), "precious").unwrap();
    let down = format!("run redis://:hush@{address}#job true");
    for (line, code, told) in [
        ("run a.lock", 64, "COMMAND"),
        ("run -w soon a.lock true", 64, "such as 30"),
        ("run -E 256 a.lock true", 64, "256"),
        ("run -c true a.lock true", 64, "cannot be used with"),
        ("run --ttl 1ms sqlite:a.db#job true", 64, "a TTL must be"),
        ("run --permits 0 sqlite:a.db#job true", 64, "from 1 to"),
        ("run --note hello data true", 64, "overwrite"),
        ("run sqlite:a.db true", 64, "add #NAME"),
        ("run localhost:6379#job true", 64, "known forms"),
        ("run #job true", 64, "no server"),
        ("run 9 true", 64, "descriptor"),
        ("run 99", 64, "is not open"),
        ("run -u a.lock", 64, "lockset unlock"),
        ("run -u 9 true", 64, "cannot be used with"),
        ("run -F sqlite:a.db#job true", 64, "needs a lock file"),
        ("run -F -o a.lock true", 64, "cannot be used with"),
        ("run --note hello . true", 64, "regular file"),
        ("run -- nice true", 64, "LOCK is missing"),
        ("once --every 1d a.lock no-such-program", 127, "not in PATH"),
        ("run host=db,password=hush true", 64, "no URL"),
        ("run a.lock redis://:hush@cache#job", 64, "write LOCK first"),
        ("run env:NO_SUCH_VARIABLE#job true", 64, "NO_SUCH_VARIABLE"),
        ("run env:redis://:hush@cache true", 64, "name of a variable"),
        ("run missing/a.lock true", 69, "missing"),
        (&down, 69, "refused"),
        (&down, 69, "add --wait-for-server"),
        ("run env:SERVER#job true", 69, &address),
        ("status env:SERVER#job", 69, &address),
        ("once a.lock true", 64, "--every"),
        ("once --every 0 a.lock true", 64, "whole seconds"),
        ("once --every 1d -s a.lock true", 64, "--shared"),
        ("once --every 1d --at 25:00 a.lock true", 64, "01:30"),
        ("once --every 1d --zone Berlin a.lock true", 64, "Europe/Berlin"),
        ("lead --on-lost ignore a.lock true", 64, "has to stop"),
    ] {
        let mut command = Command::new(env!("CARGO_BIN_EXE_lockset"));
        command.args(line.split(' ')).current_dir(dir.path());
        let done = command.env("SERVER", format!("redis://:hush@{address}\r\n")).output().unwrap();
        let stderr = String::from_utf8(done.stderr).unwrap();
        assert_eq!(
            (done.status.code(), stderr.lines().count()),
            (Some(code), 1),
            "{line}: {stderr}"
        );
        assert!(stderr.contains(told) && !stderr.contains("hush"), "{line}: {stderr}");
    }
    assert_eq!(fs::read_to_string(dir.path().join("data")).unwrap(), "precious");
    assert!(!dir.path().join("a.lock.slots").exists(), "a refused command should use no slot");
}

#[test]
fn slip_in_a_name_is_refused() {
    let (_port, address) = closed_port();
    for (rest, refusal) in [
        ("#a?prefix=shop:", Some("write parameters before it")),
        ("#a?timeout=3", Some("write parameters before it")),
        ("?db=1#a&keys=plain", Some("write parameters before it")),
        ("#${JOB}", Some("name has a variable")),
        ("?prefix=${APP}#a", Some("prefix has a variable")),
        ("?prefix=shop:#why?", None),
        ("#%24JOB%3Fa=b", None),
        ("#caf%C3%A9", None),
        ("#a%26keys=plain", None),
    ] {
        let done = lockset(&["run", &format!("redis://{address}{rest}"), "true"]);
        let stderr = String::from_utf8(done.stderr).unwrap();
        let code = if refusal.is_some() { 64 } else { 69 };
        assert_eq!(done.status.code(), Some(code), "{rest}: {stderr}");
        assert_eq!(stderr.lines().count(), 1, "{rest}: {stderr}");
        assert!(stderr.contains(refusal.unwrap_or_default()), "{rest}: {stderr}");
    }
}

#[test]
fn slip_is_not_a_local_lock() {
    let dir = tempfile::tempdir().unwrap();
    let secret = tempfile::NamedTempFile::new().unwrap();
    fs::write(&secret, "redis://:hush@127.0.0.1:1\n").unwrap();
    let call = |words: &[&str]| {
        let mut command = Command::new(env!("CARGO_BIN_EXE_lockset"));
        command.args(words).current_dir(dir.path()).env("URL_FILE", secret.path());
        command.env("lock_url", "redis://:hush@127.0.0.1:1#job").env("NESTED", "${OTHER}");
        command.env("QUOTED", "\"redis://:hush@127.0.0.1:1\"").env("HOST", "cache");
        command.output().unwrap()
    };
    for (lock, told) in [
        ("$LOCK_URL", "write env:LOCK_URL;"),
        ("${LOCK_URL}", "write env:LOCK_URL;"),
        ("$(LOCK_URL)", "write env:LOCK_URL;"),
        ("%LOCK_URL%", "write env:LOCK_URL;"),
        ("{{ lock_url }}", "write env:lock_url;"),
        ("$SERVER#job", "write env:SERVER#NAME"),
        ("SERVER#job", "write env:SERVER#NAME"),
        ("UNSET_URL", "write env:UNSET_URL;"),
        ("DEPLOY_LOCK", "write env:DEPLOY_LOCK;"),
        ("lock_url", "write env:lock_url;"),
        ("${{ secrets.LOCK }}", "expanded"),
        ("${LOCK:-job.lock}", "expanded"),
        ("job-$USER.lock", "expanded"),
        ("/nonexistent/%DB_NAME%.lock", "expanded"),
        ("file:$LOCK", "expanded"),
        ("sqlite:${DB}#job", "expanded"),
        ("redis://:hush@$HOST:1#job", "expanded"),
        ("redlock:redis://{{a}},redis://:hush@127.0.0.1:1#job", "expanded"),
        ("~/job.lock", "whole path"),
        ("sqlite:~/locks.db#job", "whole path"),
        ("'redis://:hush@127.0.0.1:1#job'", "quotes"),
        ("\"job.lock\"", "quotes"),
        ("env:QUOTED#job", "quotes"),
        ("env:NESTED", "write env:OTHER"),
        ("env:URL_FILE#job", "URL of a server"),
        ("env:HOST#job", "URL of a server"),
        ("env:URL_FILE", "contains a URL"),
        ("cache:6379", "known forms"),
        ("redis//cache", "redis://HOST#NAME"),
        ("//cache:6379#job", "redis://HOST#NAME"),
        ("127.0.0.1", "redis://HOST#NAME"),
        ("null", "missing value"),
        ("/#job", "no server"),
    ] {
        for words in [&["run", lock, "true"][..], &["status", lock], &["unlock", lock]] {
            let done = call(words);
            let stderr = String::from_utf8(done.stderr).unwrap();
            assert_eq!(done.status.code(), Some(64), "{words:?}: {stderr}");
            assert!(stderr.contains(told), "{words:?}: {stderr}");
            assert!(!stderr.contains("hush"), "{words:?}: {stderr}");
        }
    }
    assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 0, "a refused lock should leave no file");

    fs::create_dir(dir.path().join("locks")).unwrap();
    let absolute = format!("/.{}/$X", dir.path().display());
    let ordinary = ["job.lock", "mylock", "Job", "JOB.lock", "env.lock", "locks//a", "50%", "a$"];
    let spelled_out = ["./$X", "./LOCK", "./~", "file:./$X", "file:caf%C3%A9", &absolute];
    for lock in ordinary.into_iter().chain(spelled_out) {
        let done = call(&["run", lock, "true"]);
        assert!(done.status.success(), "{lock}: {}", String::from_utf8_lossy(&done.stderr));
    }
    // A password may contain anything, so this URL gets as far as its server.
    let (_port, address) = closed_port();
    let url = format!("redis://:a$b@{address}#job");
    assert_eq!(call(&["run", &url, "true"]).status.code(), Some(69));
}
