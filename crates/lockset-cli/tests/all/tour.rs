//! Tests the command `lockset tour`.

use std::ffi::OsStr;
use std::fs;
#[cfg(target_os = "linux")]
use std::os::unix::ffi::OsStrExt;
#[cfg(target_os = "linux")]
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Child, Command, Output, Stdio};

use lockset::FileLock;
use lockset_trace::{History, What};
#[cfg(target_os = "linux")]
use rustix::process::{Pid, Signal, kill_process_group};
use testbed::eventually;

use crate::common::{figure, lockset, part, tour};

#[test]
fn every_step_loses_something_only_without_its_lock() {
    let out = tempfile::tempdir().unwrap();
    let report = tour(out.path(), &[]);
    assert_eq!(report["ok"], true, "{report:#}");
    assert_eq!(report["payments"], 4000);
    assert_eq!(report["parts"].as_array().unwrap().len(), 10);

    for step in ["none", "file"] {
        let without = part(&report, step, "without");
        assert!(figure(without, "payments_lost") > 0, "{without:#}");
        assert!(figure(without, "accounts_out_of_balance") > 0, "{without:#}");
        assert_eq!(without["trace"]["held"], false, "{without:#}");
    }
    for step in ["mutex", "file"] {
        let with = part(&report, step, "with");
        for name in ["payments_lost", "accounts_out_of_balance", "cents_out_of_balance"] {
            assert_eq!(figure(with, name), 0, "{with:#}");
        }
        assert_eq!(with["trace"]["grants"], 4000, "{with:#}");
    }

    let without = part(&report, "semaphore", "without");
    assert!(figure(without, "peak_concurrency") > 3, "{without:#}");
    assert!(figure(without, "refused") > 0, "{without:#}");
    let with = part(&report, "semaphore", "with");
    assert_eq!(figure(with, "peak_concurrency"), 3, "{with:#}");
    assert_eq!(figure(with, "refused"), 0, "{with:#}");

    let without = part(&report, "remote", "without");
    assert!(figure(without, "jobs_run_twice") > 0, "{without:#}");
    let with = part(&report, "remote", "with");
    assert_eq!(figure(with, "jobs_run_twice"), 0, "{with:#}");
    assert_eq!(figure(with, "jobs_never_run"), 0, "{with:#}");

    let without = part(&report, "lease", "without");
    assert_eq!(figure(without, "stale_writes_accepted"), 1, "{without:#}");
    assert_eq!(figure(without, "payments_lost"), 1, "{without:#}");
    let with = part(&report, "lease", "with");
    assert_eq!(figure(with, "stale_writes_accepted"), 0, "{with:#}");
    assert_eq!(figure(with, "stale_writes_refused"), 1, "{with:#}");
    assert_eq!(figure(with, "payments_lost"), 0, "{with:#}");

    for part in report["parts"].as_array().unwrap() {
        assert!(part["waits_us"]["max"].as_f64().unwrap() >= 0.0, "{part:#}");
        for file in ["picture", "log"] {
            let name = part[file].as_str().unwrap();
            assert!(out.path().join(name).metadata().unwrap().len() > 0, "{name} is empty");
        }
    }
    let page = fs::read_to_string(report["page"].as_str().unwrap()).unwrap();
    assert_eq!(page.matches("<svg ").count(), 30, "each part has a picture in three widths");
    let places = ["How to read", "Two threads read the same balance", "<svg ", "takes longer"];
    assert!(places.map(|text| page.find(text).expect(text)).is_sorted());
    assert!(!page.contains("held:"), "a verdict looks like a worker that held the lock");
    assert_eq!(page.matches("In the book: chapter ").count(), 6);
}

#[test]
fn the_stale_write_is_labelled_with_the_times_of_its_log() {
    let out = tempfile::tempdir().unwrap();
    tour(out.path(), &["lease"]);
    for (side, answer) in [("without", "accepted"), ("with", "refused")] {
        let read =
            |end| fs::read_to_string(out.path().join(format!("lease-{side}.{end}"))).unwrap();
        let history = History::from_jsonl(&read("jsonl")).unwrap();
        let events = history.events();
        let of_a = events.iter().filter(|event| event.actor == "process A");
        // The pause, the expiry, the end of the pause, and the write.
        let times: Vec<_> = of_a
            .skip_while(|event| event.what != What::Paused)
            .map(|event| event.at.since(events[0].at).as_secs_f64())
            .collect();
        let svg = read("svg");
        let words: Vec<_> =
            svg.split(['<', '>']).step_by(2).flat_map(str::split_whitespace).collect();
        let text = words.join(" ");
        let write = format!("stale write {answer} at ");
        let labels = [("paused from ", 0), ("lease expires at ", 1), (write.as_str(), 3)];
        for (label, nth) in labels {
            let (_, after) = text.rsplit_once(label).expect(label);
            let mut words = after.split(' ');
            let number: f64 = words.next().unwrap().parse().unwrap();
            let shown = if words.next() == Some("ms") { number / 1e3 } else { number };
            // A label has three significant digits.
            assert!((shown / times[nth] - 1.0).abs() < 0.006, "{label}{shown}, but {times:?}");
        }
    }
}

/// Runs a step in the folder `here`, and returns the links of its page that lead to other files.
/// Checks that all other links lead to a part of the page.
fn links(here: &Path, out: &Path) -> Vec<String> {
    let mut command = Command::new(env!("CARGO_BIN_EXE_lockset"));
    let done =
        command.args(["tour", "mutex", "--out"]).arg(out).current_dir(here).output().unwrap();
    assert!(done.status.success(), "{}", String::from_utf8_lossy(&done.stderr));
    let page = fs::read_to_string(here.join(out).join("index.html")).unwrap();
    assert!(page.contains("<code>cargo book</code>"), "the page does not lead to the book");
    let mut links = Vec::new();
    for link in page.split("href=\"").skip(1).map(|rest| rest.split('"').next().unwrap()) {
        match link.strip_prefix('#') {
            Some(id) => assert!(page.contains(&format!(" id=\"{id}\"")), "{link} is dead"),
            None => links.push(link.to_owned()),
        }
    }
    links
}

#[test]
fn the_page_links_only_to_built_pages_of_the_book() {
    let parent = tempfile::tempdir().unwrap();
    let clone = parent.path().join("a #1 я");
    let create = |file: &str| {
        let path = clone.join(file);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, "").unwrap();
    };
    let out = Path::new("out");
    let chapter = "target/book/course/01-a-counter-that-forgets.html";
    let index = "target/book/index.html";
    assert_eq!(links(parent.path(), out), [""; 0], "outside of a clone");

    create("docs/src/course/01-a-counter-that-forgets.md");
    assert_eq!(links(&clone, out), [""; 0], "the book is not built");

    create(index);
    assert_eq!(links(&clone, out), [format!("../{index}")], "the book lacks the chapter");

    create(chapter);
    assert_eq!(links(&clone, out), [chapter, index].map(|page| format!("../{page}")));
    let from_below = links(&clone.join("docs"), out);
    assert_eq!(from_below, [chapter, index].map(|page| format!("../../{page}")));
    let from_outside = &links(&clone, &parent.path().join(out))[0];
    assert!(from_outside.starts_with("file:///"), "{from_outside}");
    assert!(from_outside.ends_with(&format!("/a%20%231%20%D1%8F/{chapter}")), "{from_outside}");
}

#[test]
fn accounts_may_have_names_in_any_script() {
    let names = [
        "anna",
        "Иван Петров",
        "Οδυσσεύς",
        "محمد عبد الله",
        "שָׂרָה",
        "कृष्ण",
        "สมศักดิ์",
        "山田・太郎",
        "김민수",
        "Zoë O'Neil",
    ];
    let parent = tempfile::tempdir().unwrap();
    let out = parent.path().join("結果 שלי");
    let ledger = parent.path().join("платежи.csv");
    let mut text = "from,to,cents\n".to_owned();
    for n in 0..500 {
        let to = names[(n + 1) % names.len()].to_uppercase().replace('Ë', "E\u{308}");
        text += &format!("{},{to},{}\n", names[n % names.len()], n + 1);
    }
    fs::write(&ledger, text).unwrap();
    let report = tour(&out, &["file", "--ledger", ledger.to_str().unwrap()]);
    assert_eq!(report["accounts"], names.len());
    assert_eq!(figure(part(&report, "file", "with"), "accounts_out_of_balance"), 0);

    // Only ASCII stands before the end of the numbers, so they line up in any terminal.
    let accounts = fs::read_to_string(out.join("file-with.accounts")).unwrap();
    for (line, name) in accounts.lines().zip(names).skip(1) {
        let (columns, rest) = line.split_at(38);
        assert!(columns.is_ascii(), "{line}");
        assert_eq!(rest, format!(" {}", name.to_uppercase()));
    }
    assert_eq!(accounts.lines().next().unwrap().len(), 38);
}

#[test]
fn a_ledger_in_a_code_page_needs_the_name_of_its_encoding() {
    let out = tempfile::tempdir().unwrap();
    let ledger = out.path().join("excel.csv");
    let text = format!("from;to;cents\r\n{}", "Иван;Анна;5\r\n".repeat(400));
    fs::write(&ledger, encoding_rs::WINDOWS_1251.encode(&text).0).unwrap();
    let args = ["none", "--ledger", ledger.to_str().unwrap()];
    let refused = lockset(&[&["tour", "--out", out.path().to_str().unwrap()], &args[..]].concat());
    let stderr = String::from_utf8(refused.stderr).unwrap();
    assert!(stderr.contains("line 2: cannot decode the account"), "{stderr}");
    assert!(stderr.contains("--encoding"), "{stderr}");

    tour(out.path(), &[&args[..], &["--encoding", "cp1251"]].concat());
    let page = fs::read_to_string(out.path().join("index.html")).unwrap();
    assert!(page.contains("<bdi>Иван</bdi>"), "the page does not show the account");
}

#[test]
fn a_single_step_prints_its_result_as_text() {
    let out = tempfile::tempdir().unwrap();
    let done = lockset(&["tour", "mutex", "--out", out.path().to_str().unwrap()]);
    let stdout = String::from_utf8(done.stdout).unwrap();
    assert!(done.status.success(), "{stdout}");
    let result = "accounts\n  with     ok     all 4,000 payments booked; all 12 accounts right\n";
    assert!(stdout.contains(result), "{stdout}");
    assert!(stdout.contains("The step `none` shows the other result."), "{stdout}");
    let page = stdout.lines().find_map(|line| line.split_once("what they show: ")).unwrap().1;
    assert!(fs::read_to_string(page).unwrap().contains("<svg "), "{stdout}");
}

#[test]
fn a_log_has_both_results_of_each_lock_and_the_next_command() {
    let out = tempfile::tempdir().unwrap();
    let mut command = Command::new(env!("CARGO_BIN_EXE_lockset"));
    let done = command.arg("tour").current_dir(&out).env_remove("CARGO").output().unwrap();
    assert_eq!(String::from_utf8(done.stderr).unwrap(), "");
    let stdout = String::from_utf8(done.stdout).unwrap();
    let paragraphs: Vec<_> = stdout.split("\n\n").collect();
    let locks = ["Mutex: ", "Semaphore: ", "File lock: ", "Remote lock: ", "Fence check: "];
    assert_eq!(paragraphs.len(), locks.len() + 2, "{stdout}");
    for (lock, paragraph) in locks.iter().zip(&paragraphs[1..]) {
        let places = [lock, "\n  without  WRONG  ", "\n  with     ok     "];
        assert!(places.map(|text| paragraph.find(text).expect(text)).is_sorted(), "{paragraph}");
    }

    let (_, next) = stdout.trim_end().rsplit_once(": lockset ").expect("a next command");
    let words = next.split('"').enumerate().flat_map(|(nth, text)| match nth % 2 {
        0 => text.split_whitespace().collect(),
        _ => vec![text],
    });
    let mut command = Command::new(env!("CARGO_BIN_EXE_lockset"));
    let done = command.args(words).current_dir(&out).env_remove("SHELL").output().unwrap();
    assert_eq!(done.stdout.trim_ascii(), b"alone", "{done:?}");
}

#[test]
fn the_progress_names_each_step_while_stdout_waits_for_json() {
    let out = tempfile::tempdir().unwrap();
    assert_eq!(String::from_utf8(step("mutex", out.path()).stderr).unwrap(), "step mutex ...\n");
}

#[test]
fn the_tour_books_the_ledger_that_the_user_names() {
    let out = tempfile::tempdir().unwrap();
    let ledger = out.path().join("mine.csv");
    let lines = (0..500).map(|n| format!("anna,ben,{},\"no. {n}, with a comma\"\n", n + 1));
    // Excel begins the file with a byte order mark.
    let header = ["\u{feff}from,to,cents,note\n".to_owned()];
    fs::write(&ledger, header.into_iter().chain(lines).collect::<String>()).unwrap();
    let report = tour(out.path(), &["--ledger", ledger.to_str().unwrap()]);
    assert_eq!((&report["payments"], &report["accounts"]), (&500.into(), &2.into()));
}

#[test]
fn the_tour_fails_if_nothing_is_lost_without_a_lock() {
    let out = tempfile::tempdir().unwrap();
    let ledger = out.path().join("strangers.csv");
    // No two payments touch the same account, so no balance can be overwritten.
    let lines = (0..400).map(|n| format!("payer{n},paid{n},100,alone\n"));
    let header = ["from,to,cents,note\n".to_owned()];
    fs::write(&ledger, header.into_iter().chain(lines).collect::<String>()).unwrap();
    let [ledger, out] = [ledger.as_path(), out.path()].map(|path| path.to_str().unwrap());
    let done = lockset(&["tour", "none", "--json", "--ledger", ledger, "--out", out]);
    assert_eq!(done.status.code(), Some(1));
    let report: serde_json::Value = serde_json::from_slice(&done.stdout).unwrap();
    assert_eq!(report["ok"], false, "{report:#}");
    let stderr = String::from_utf8(done.stderr).unwrap();
    let complaint =
        "lockset: step none (no lock) should have shown losses: all 400 payments booked";
    assert!(stderr.lines().last().unwrap().starts_with(complaint), "{stderr}");
}

/// Runs one step of the tour in the folder `out`, whose name need not be valid UTF-8.
fn step(step: &str, out: &Path) -> Output {
    let mut command = Command::new(env!("CARGO_BIN_EXE_lockset"));
    command.args(["tour", step, "--json", "--out"]).arg(out).output().unwrap()
}

fn names_in(dir: &Path) -> Vec<String> {
    let entries = fs::read_dir(dir).unwrap();
    entries.map(|entry| entry.unwrap().file_name().into_string().unwrap()).collect()
}

#[test]
fn a_folder_is_for_one_tour_at_a_time() {
    let out = tempfile::tempdir().unwrap();
    let lock = FileLock::open(out.path().join("tour.lock")).unwrap();
    let another = lock.lock().unwrap();
    let done = step("mutex", out.path());
    let stderr = String::from_utf8(done.stderr).unwrap();
    let shown = out.path().display();
    let expected =
        format!("lockset: another tour is writing to {shown}; give --out another folder\n");
    assert_eq!((stderr, done.status.code()), (expected, Some(1)));
    assert_eq!(names_in(out.path()), ["tour.lock"], "the tour changed the other tour's files");

    drop(another);
    tour(out.path(), &["mutex"]);
}

#[test]
fn the_name_of_the_folder_may_contain_a_hash_sign() {
    let parent = tempfile::tempdir().unwrap();
    let out = parent.path().join("a#b");
    tour(&out, &["lease"]);
    assert_eq!(names_in(parent.path()), ["a#b"]);
    assert!(names_in(&out).contains(&"leases.db".to_owned()));
}

/// Runs only on Linux, because other systems may refuse names that are not valid UTF-8.
// Not on Windows: it needs a name that is not Unicode.
#[cfg(target_os = "linux")]
#[test]
fn only_steps_with_processes_need_a_folder_name_in_utf8() {
    let parent = tempfile::tempdir().unwrap();
    let out = parent.path().join(OsStr::from_bytes(b"\xff-tour"));
    let done = step("mutex", &out);
    assert!(done.status.success(), "{}", String::from_utf8_lossy(&done.stderr));
    assert!(fs::read_to_string(out.join("index.html")).unwrap().contains("<svg "));
    let report: serde_json::Value = serde_json::from_slice(&done.stdout).unwrap();
    assert!(report["page"].as_str().unwrap().ends_with("-tour/index.html"), "{report:#}");

    for with_processes in ["file", "lease"] {
        let done = step(with_processes, &out);
        let stderr = String::from_utf8(done.stderr).unwrap();
        assert_eq!(done.status.code(), Some(1), "{stderr}");
        assert!(stderr.contains("not valid UTF-8") && stderr.lines().count() == 1, "{stderr}");
    }
}

// Not on Windows: it reads `/proc`.
#[cfg(target_os = "linux")]
#[test]
fn a_killed_tour_leaves_no_stopped_child() {
    let out = tempfile::tempdir().unwrap();
    let (mut tour, child) = tour_with_a_stopped_child(out.path());
    tour.kill().unwrap();
    tour.wait().unwrap();
    eventually("the stopped process is gone", || match state_of(&child) {
        None => true,
        // A zombie is dead as well. Its new parent has not waited for it yet.
        Some((_, state)) => state == "Z",
    });
}

/// Stops and continues the tour's whole process group, as if the user pressed Ctrl-Z and then typed
/// `fg`.
// Not on Windows: it reads `/proc`.
#[cfg(target_os = "linux")]
#[test]
fn a_tour_can_be_stopped_and_continued() {
    let out = tempfile::tempdir().unwrap();
    let (mut tour, _) = tour_with_a_stopped_child(out.path());
    let group = Pid::from_child(&tour);
    kill_process_group(group, Signal::STOP).unwrap();
    let pid = tour.id().to_string();
    eventually("the tour stops", || state_of(&pid).is_some_and(|(_, state)| state == "T"));
    kill_process_group(group, Signal::CONT).unwrap();
    // CONT must not reach the process that the tour has paused. If it did, that process would write
    // before its lease expires, and the tour would fail.
    assert!(tour.wait().unwrap().success());
}

/// Starts the step in which the tour stops one of its processes, and waits until that process has
/// stopped.
#[cfg(target_os = "linux")]
fn tour_with_a_stopped_child(out: &Path) -> (Child, String) {
    let tour = Command::new(env!("CARGO_BIN_EXE_lockset"))
        .args(["tour", "lease", "--out", out.to_str().unwrap()])
        .stdout(Stdio::null())
        .stderr(Stdio::null())
        .process_group(0)
        .spawn()
        .unwrap();
    let mut stopped = None;
    eventually("the tour stops one of its processes", || {
        stopped = children_of(tour.id()).into_iter().find(|(_, state)| state == "T");
        stopped.is_some()
    });
    (tour, stopped.unwrap().0)
}

/// Returns the processes whose parent is `parent`, and the state of each.
fn children_of(parent: u32) -> Vec<(String, String)> {
    let processes = fs::read_dir("/proc").unwrap().flatten();
    let names = processes.filter_map(|entry| entry.file_name().into_string().ok());
    names
        .filter_map(|pid| {
            let (its_parent, state) = state_of(&pid)?;
            (its_parent == parent).then_some((pid, state))
        })
        .collect()
}

/// Returns the parent and the state of a process, or `None` if the process is gone.
fn state_of(pid: &str) -> Option<(u32, String)> {
    let stat = fs::read_to_string(format!("/proc/{pid}/stat")).ok()?;
    // The program's name is in parentheses, and may itself contain spaces and parentheses.
    let mut fields = stat.rsplit_once(')')?.1.split_whitespace();
    let state = fields.next()?.to_owned();
    Some((fields.next()?.parse().ok()?, state))
}
