//! Changes each solution in many small ways, and hands the mutants to the judge.
//!
//! A mutant that the judge accepts has to be right. The exercise's file in `tests/answers` lists it
//! as `survivor: THE CHANGED LINE`, below a comment that says why it is.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use learn::compile::{Library, Program, Stage};
use learn::course::Exercise;

use crate::{answers, scratch};

/// A piece of code, and what can stand in its place. No ordering is made stronger.
const CHANGES: &[(&str, &[&str])] = &[
    (" == ", &[" != ", " < ", " <= ", " > ", " >= "]),
    (" != ", &[" == ", " < ", " > "]),
    (" < ", &[" <= ", " > ", " == ", " != "]),
    (" <= ", &[" < ", " >= ", " == "]),
    (" > ", &[" >= ", " < ", " == ", " != "]),
    (" >= ", &[" > ", " <= ", " == "]),
    ("&& ", &["|| "]),
    (" || ", &[" && "]),
    (" + ", &[" - ", " * ", " + 1 + "]),
    (" += ", &[" -= ", " = ", " += 1 + "]),
    (" -= ", &[" += ", " = ", " -= 1 + "]),
    (" = ", &[" += ", " = 1 + "]),
    (" / 2", &[" / 3", "", " / 2 + 1"]),
    ("true", &["false"]),
    ("false", &["true"]),
    ("(0)", &["(1)"]),
    ("(1,", &["(0,", "(2,"]),
    ("(3,", &["(2,", "(4,"]),
    ("TTL", &["(TTL - 1)", "(TTL + 1)", "(TTL / 2)"]),
    ("count", &["1", "(count + 1)"]),
    ("Acquire", &["Relaxed", "Release"]),
    ("Release", &["Relaxed", "Acquire"]),
    ("UNLOCKED", &["LOCKED", "CONTENDED"]),
    (" LOCKED", &[" UNLOCKED", " CONTENDED"]),
    ("CONTENDED", &["UNLOCKED", "LOCKED"]),
    ("while ", &["if "]),
    ("if ", &["if true || ", "if false && "]),
    ("if !", &["if "]),
    ("front", &["back"]),
    ("back", &["front"]),
    ("notify_all", &["notify_one"]),
    ("not_full", &["not_empty"]),
    ("not_empty", &["not_full"]),
    (".acquire()", &[".release()"]),
    (".release()", &[".acquire()"]),
    (".left_", &[".right_"]),
    (".right_", &[".left_"]),
    (".vacant", &[".filled"]),
    (".filled", &[".vacant"]),
    (".entry", &[".exit"]),
    (".exit", &[".entry"]),
    ("new(capacity)", &["new(capacity - 1)", "new(capacity + 1)", "new(1)"]),
    ("0..self", &["1..self", "0..=self"]),
    ("fetch_add", &["fetch_sub", "swap"]),
    ("compare_exchange", &["compare_exchange_weak"]),
    ("is_ok", &["is_err"]),
    ("try_lock()", &["try_lock_shared()"]),
    ("Err(error),", &["Ok(None),"]),
    ("?;", &[".unwrap();"]),
    ("Ok(None)", &["Err(std::io::ErrorKind::Other.into())"]),
    ("from.", &["to."]),
    ("to.", &["from."]),
    (": Send", &["", ": Sync"]),
    ("&'a mut T", &["&'a T", "()"]),
    ("then(||", &["then_some("]),
    ("u64", &["u8"]),
    // Redis's commands, and Lua.
    (r#".arg("NX")"#, &["", r#".arg("XX")"#]),
    (r#""EX""#, &[r#""PX""#]),
    (" 'NX',", &["", " 'XX',"]),
    ("'EX'", &["'PX'"]),
    ("'EXPIRE'", &["'PEXPIRE'"]),
    ("'GET'", &["'EXISTS'", "'GETDEL'"]),
    ("'SET'", &["'SETNX'", "'APPEND'"]),
    ("'DEL'", &["'EXISTS'", "'PERSIST'"]),
    ("'INCR'", &["'DECR'", "'EXISTS'"]),
    ("redis.call", &["redis.pcall"]),
    ("[1]", &["[2]"]),
    ("[2]", &["[1]"]),
    ("== ARGV", &["~= ARGV"]),
    (" then", &[" or true then", " and false then"]),
    (" and ", &[" or "]),
    ("tonumber", &[""]),
    ("return 0", &["return 1"]),
    ("return 1", &["return 0"]),
    ("return redis", &["redis"]),
    ("as_secs", &["as_millis", "subsec_millis"]),
    ("random_id()", &["String::new()"]),
    ("{key}:", &["all:"]),
    ("lease.id", &["lease.key"]),
    ("lease.key", &["lease.id"]),
    ("in servers", &["in servers.iter().skip(1)", "in servers.iter().take(4)"]),
    ("Some(timeout)", &["None"]),
];

struct Mutant {
    /// The changed line, or `without` and the line that is left out.
    label: String,
    path: PathBuf,
}

/// Writes the mutants of a solution into a folder.
fn mutants(exercise: &Exercise, folder: &Path) -> Vec<Mutant> {
    let solution = exercise.solution();
    let lines: Vec<_> = solution.lines().collect();
    let mut mutants = Vec::new();
    for (index, line) in lines.iter().enumerate() {
        let code = line.trim();
        if ["//", "#", "use ", "const ", "pub fn ", "fn "].iter().any(|it| code.starts_with(it)) {
            continue;
        }
        let mut changed = Vec::new();
        for (old, news) in CHANGES {
            for (at, _) in line.match_indices(old) {
                let with = |new| format!("{}{new}{}", &line[..at], &line[at + old.len()..]);
                changed.extend(news.iter().map(with));
            }
        }
        changed.extend(code.ends_with(';').then(String::new));
        for new in changed {
            let label = if new.is_empty() { format!("without {code}") } else { new.trim().into() };
            let path = folder.join(format!("mutant{}-{}", mutants.len(), exercise.file));
            let text = [&lines[..index], &[new.as_str()], &lines[index + 1..]].concat().join("\n");
            fs::write(&path, text).unwrap();
            mutants.push(Mutant { label, path });
        }
    }
    mutants
}

/// Removes the mutants that do not compile, and compiles the others.
fn compile(
    library: &Library,
    exercise: &Exercise,
    mutants: &mut Vec<Mutant>,
    folder: &Path,
) -> Program {
    loop {
        let files: Vec<_> = mutants.iter().map(|it| (exercise, it.path.as_path())).collect();
        let failure = match library.compile(&files, folder) {
            Ok(program) => return program,
            Err(failure) => failure,
        };
        let mut rustc = library.rustc(&folder.join("judge.rs"));
        let output = rustc.arg("--emit=metadata").arg("--out-dir").arg(folder).output().unwrap();
        let messages = String::from_utf8(output.stderr).unwrap();
        let errors: String =
            messages.lines().filter(|it| it.contains(r#""level":"error""#)).collect();
        let before = mutants.len();
        mutants.retain(|it| !errors.contains(it.path.file_name().unwrap().to_str().unwrap()));
        assert!(mutants.len() < before, "{failure:?}");
    }
}

#[test]
#[ignore = "slow: cargo xtask prove"]
fn each_mutant_is_refused_or_right() {
    let mut findings = String::new();
    for exercise in crate::chosen().filter(|exercise| exercise.file.ends_with(".rs")) {
        let library = Library::find(Stage::first(exercise)).unwrap();
        let folder = scratch(&format!("mutants/{}", exercise.name()));
        let mut mutants = mutants(exercise, &folder);
        let program = compile(&library, exercise, &mut mutants, &folder);
        let survives = |index: &usize| program.run(*index, &[]).unwrap().1;
        let survivors = (0..mutants.len()).filter(survives);
        let survivors: BTreeSet<_> = survivors.map(|index| mutants[index].label.as_str()).collect();
        println!("{}: {} mutants, {} survive", exercise.name(), mutants.len(), survivors.len());
        assert!(mutants.len() > survivors.len(), "{}: no mutant is refused", exercise.name());
        let (file, text) = answers::file_of(exercise);
        let listed = text.lines().filter_map(|line| line.strip_prefix("survivor: ")).collect();
        for label in survivors.symmetric_difference(&listed) {
            let finding =
                if listed.contains(label) { "is listed, but refused" } else { "survives" };
            findings += &format!("{file}: {finding}: {label}\n");
        }
    }
    assert!(findings.is_empty(), "{findings}");
}
