//! `cargo xtask bench` compares every lock with its rivals, which are locks of other projects. It
//! also counts the instructions of uncontended locks, and measures what each feature adds to a
//! build.
//!
//! The package [`PACKAGE`] measures the locks. This module installs the servers that the package
//! needs, and writes the figures into the book (`docs/src/results.md`) if `--write` is given.

mod criterion;
mod instructions;

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode};
use std::{env, fs};

use clap::{Args, ValueEnum};
pub(crate) use criterion::prove as prove_criterion;
pub(crate) use instructions::{inputs as inputs_of_instructions, prove as prove_instructions};

use crate::Result;
use crate::copy::Copy;
use crate::packages::{self, ensure};
use crate::process::{cargo, output_of, run as run_command, say, target_dir};
use crate::report::Tally;

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Part {
    /// All kinds of lock.
    Locks,
    Mutex,
    Rwlock,
    Condvar,
    AsyncMutex,
    Semaphore,
    File,
    Lease,
    /// Many leases, many tasks, hot locks, and small threaded programs.
    Load,
    /// What the feature `diagnostics` costs.
    Diagnostics,
    /// Deprecated: the same as `locks`.
    #[value(hide = true)]
    Goals,
    /// The instructions of uncontended locks, counted by callgrind and compared with
    /// `benches/instructions/README.md`.
    Instructions,
    /// What each feature adds to a build.
    BuildCost,
}

const KINDS: [Part; 7] = [
    Part::Mutex,
    Part::Rwlock,
    Part::Condvar,
    Part::AsyncMutex,
    Part::Semaphore,
    Part::File,
    Part::Lease,
];

/// Compares every lock with its rivals.
#[derive(Args)]
pub(crate) struct Bench {
    /// Compares the locks in about five minutes: in fewer rounds and scenarios, with Redis as the
    /// only server.
    #[arg(long)]
    quick: bool,
    /// Measures only this part; may be given several times.
    #[arg(long, value_enum, value_name = "PART")]
    only: Vec<Part>,
    /// Measures only scenarios with these words in their names, such as "uncontended".
    #[arg(long, value_name = "WORDS")]
    scenario: Option<String>,
    /// Leaves out all rivals but this one, and uses it as the base of every ratio.
    #[arg(long, value_name = "RIVAL")]
    against: Option<String>,
    /// Compares the figures with those of an earlier run, and reports the changes.
    #[arg(long, value_name = "FILE")]
    baseline: Option<PathBuf>,
    /// Measures nothing, but checks that two earlier runs agree: no lock that is significantly
    /// ahead in one run may be behind in the other.
    #[arg(long, num_args = 2, value_name = "FILE")]
    agree: Vec<PathBuf>,
    /// Checks that `--baseline` detects a regression, which is planted in a copy of the tree, and
    /// that a run tells a slower lock from a twin. With `--only instructions`, checks that the counts
    /// of instructions show regressions.
    #[arg(long)]
    planted: bool,
    /// Determines all random choices, such as the order of the measurements.
    #[arg(long, value_name = "NUMBER")]
    seed: Option<u64>,
    /// The directory for the Markdown page and the raw figures [default: target/lockset-compare]
    #[arg(long, value_name = "DIR")]
    out: Option<PathBuf>,
    /// Writes the measured figures into `docs/src/results.md`, and the counted instructions into
    /// their own page. The locks can only be written all together.
    #[arg(long, conflicts_with_all = ["quick", "scenario", "against", "agree", "planted"])]
    write: bool,
}

/// The package that measures the locks. Its manifest says why other builds exclude the package.
pub(crate) const PACKAGE: &str = "lockset-bench-leases";

/// The page of the book with all measured figures.
const PAGE: &str = "docs/src/results.md";
/// The folder of that page's plots.
const PLOTS: &str = "docs/src/plots";
/// The raw figures from which the page's tables of locks and its plots are made.
const FIGURES: &str = "docs/comparison/figures.json";

/// Begins a block of figures on the page. The block's name follows.
const BLOCK: &str = "<!-- figures: ";
/// Begins each block that belongs in [`README`].
const OF_README: &str = "<!-- figures: README";
const README: &str = "README.md";
/// Begins the last block, which is too long for the book.
const RANKINGS: &str = "<!-- figures: rankings";
/// Ends a block of figures.
const END: &str = "<!-- end of figures -->\n";

pub(crate) fn run(args: &Bench) -> Result<ExitCode> {
    let is_asked = |part: &Part| args.only.contains(part);
    let mut tally = Tally::default();
    if args.planted {
        tally = match args.only[..] {
            [Part::Instructions] => instructions::planted()?,
            _ => [calibrate(), detect_a_regression()].into_iter().sum::<Result<_>>()?,
        };
        println!("\n{tally}");
        return Ok(if tally.failed == 0 { ExitCode::SUCCESS } else { ExitCode::FAILURE });
    }
    // `--quick`, `--scenario`, `--against` and `--agree` are meant for the comparison of the locks.
    // If one of these options is given, the other parts run only if `--only` names those parts.
    let is_whole = args.only.is_empty()
        && !args.quick
        && args.scenario.is_none()
        && args.against.is_none()
        && args.agree.is_empty();
    let kinds: Vec<Part> = KINDS.into_iter().filter(is_asked).collect();
    let is_all =
        args.only.is_empty() || is_asked(&Part::Locks) || is_asked(&Part::Goals) || kinds == KINDS;
    if is_all {
        compare(args, &[])?;
    } else if !kinds.is_empty() {
        if args.write {
            let why =
                "the page shows one run of all locks: use `--only locks`, or leave out `--write`";
            return Err(why.into());
        }
        compare(args, &kinds)?;
    }
    if is_whole || is_asked(&Part::Load) {
        load(args)?;
    }
    if is_whole || is_asked(&Part::Diagnostics) {
        diagnostics(args)?;
    }
    if is_whole || is_asked(&Part::Instructions) {
        let counted = instructions::count_all()?;
        if args.write {
            write(instructions::PAGE, &counted)?;
        } else {
            tally += instructions::compare(&fs::read_to_string(instructions::PAGE)?, &counted);
        }
    }
    if is_whole || is_asked(&Part::BuildCost) {
        let costs = build_costs()?;
        if args.write {
            write(PAGE, &costs)?;
        }
    }
    Ok(if tally.failed == 0 { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

/// Compares the locks of these kinds, or all locks if `only` is empty.
fn compare(args: &Bench, only: &[Part]) -> Result<()> {
    let has_leases = args.agree.is_empty() && (only.is_empty() || only.contains(&Part::Lease));
    let is_full = has_leases && !args.quick;
    if is_full {
        ensure(packages::FOR_BUILDS)?;
        ensure(packages::SERVERS)?;
    } else if has_leases {
        ensure(&[packages::REDIS])?;
    }
    let mut program = cargo(&["run", "--release", "--package", PACKAGE, "--features"]);
    program.args([if is_full { "servers" } else { "redis" }, "--"]);
    if is_full {
        program.env("LOCKSET_RIVALS", rivals()?);
    }
    program.args((!args.quick).then_some("--full"));
    for part in only {
        program.args(part.to_possible_value().map(|part| format!("--only={}", part.get_name())));
    }
    let out = out_dir(args)?;
    let seed = args.seed.map(|seed| seed.to_string());
    for (flag, value) in
        [("--scenario", &args.scenario), ("--against", &args.against), ("--seed", &seed)]
    {
        program.args(value.as_ref().map(|value| format!("{flag}={value}")));
    }
    for (flag, paths) in [
        ("--baseline", args.baseline.as_slice()),
        ("--agree", &args.agree),
        ("--out", std::slice::from_ref(&out)),
    ] {
        program.args((!paths.is_empty()).then_some(flag)).args(paths);
    }
    run_command(&mut program)?;
    if args.write {
        fs::copy(out.join("figures.json"), FIGURES)?;
        for plot in fs::read_dir(PLOTS)? {
            let plot = plot?;
            fs::copy(out.join(plot.file_name()), plot.path())?;
        }
        let blocks = fs::read_to_string(out.join("results.md"))?;
        let (blocks, _) = blocks.split_once(RANKINGS).ok_or("the results have no rankings")?;
        let (of_readme, of_page): (String, String) =
            blocks.split_inclusive(END).partition(|block| block.starts_with(OF_README));
        write(PAGE, &of_page)?;
        fs::write(README, with_blocks(&fs::read_to_string(README)?, &of_readme, "")?)?;
    }
    Ok(())
}

/// Runs the scenarios of `benches/load`.
fn load(args: &Bench) -> Result<()> {
    ensure(packages::SERVERS)?;
    let mut program =
        cargo(&["run", "--release", "--package=lockset-bench-load", "--features=all"]);
    let out = out_dir(args)?;
    run_command(program.arg("--").arg(&out).args(&args.scenario))?;
    if args.write {
        write(PAGE, &fs::read_to_string(out.join("load.md"))?)?;
    }
    Ok(())
}

/// Builds one program without the feature `diagnostics` and with it, and lets it compare the two.
fn diagnostics(args: &Bench) -> Result<()> {
    let program = ["--release", "--package=lockset-bench-load", "--bin=diagnostics"];
    run_command(cargo(&["build", "--features=local"]).args(program))?;
    let release = target_dir()?.join("release");
    let [built, plain] = ["diagnostics", "no-diagnostics"]
        .map(|name| release.join(name).with_extension(env::consts::EXE_EXTENSION));
    fs::copy(built, &plain)?;
    let out = out_dir(args)?;
    run_command(cargo(&["run", "--features=diagnostics"]).args(program).args([&plain, &out]))?;
    if args.write {
        write(PAGE, &fs::read_to_string(out.join("diagnostics.md"))?)?;
    }
    Ok(())
}

/// Replaces the blocks of these names in the file `page`.
fn write(page: &str, blocks: &str) -> Result<()> {
    let text = with_blocks(&fs::read_to_string(page)?, blocks, &how()?);
    fs::write(page, text.map_err(|error| format!("{page}: {error}"))?)?;
    println!("\nThe page: {page}");
    Ok(())
}

fn out_dir(args: &Bench) -> Result<PathBuf> {
    args.out.clone().map_or_else(|| target_dir().map(|dir| dir.join("lockset-compare")), Ok)
}

/// The rivals in languages other than Rust. Each entry has the directory for one language's
/// packages, the command that installs the packages, and the list of packages.
const RIVALS: &[(&str, &[&str], &[&str])] = &[
    (
        "python",
        &["python3", "-m", "pip", "install", "--quiet", "--root-user-action=ignore", "--target"],
        &["redis==8.1.0", "python-redis-lock==4.0.1", "pottery==3.0.1"],
    ),
    (
        "node",
        &["npm", "install", "--no-audit", "--no-fund", "--ignore-scripts", "--prefix"],
        &["redlock@5.0.0-beta.2", "ioredis@5.11.1"],
    ),
];

/// Installs the packages of [`RIVALS`], and returns the directory that has a subdirectory for each
/// language. A language whose packages cannot be installed is reported and left out.
fn rivals() -> Result<PathBuf> {
    ensure(packages::FOR_LEASES)?;
    let home = target_dir()?.join("rivals");
    for (language, install, packages) in RIVALS {
        let (dir, wanted) = (home.join(language), packages.join("\n"));
        let list = dir.join("installed");
        if fs::read_to_string(&list).is_ok_and(|installed| installed == wanted) {
            continue;
        }
        fs::create_dir_all(&dir)?;
        let mut command = Command::new(install[0]);
        match run_command(command.args(&install[1..]).arg(&dir).args(*packages)) {
            Ok(()) => fs::write(list, wanted)?,
            Err(error) => {
                eprintln!("xtask: the rivals for {language} are left out: {error}");
                fs::remove_dir_all(&dir)?;
            }
        }
    }
    Ok(home)
}

/// Returns a sentence for the page: which command measured the figures, and when.
fn how() -> Result<String> {
    let words: Vec<String> = env::args().skip(1).collect();
    let date = output_of(Command::new("date").arg("+%F"))?;
    Ok(format!("Measured by `cargo xtask {}` on {}. ", words.join(" "), date.trim()))
}

/// Returns the page with each of `blocks` replacing the old block of the same name. The first new
/// block begins with the sentence `how`.
fn with_blocks(page: &str, blocks: &str, how: &str) -> Result<String> {
    let mut page = page.to_owned();
    for block in blocks.replacen('\n', &format!("\n{how}"), 1).split_inclusive(END) {
        let head = block.lines().next().unwrap_or_default();
        let begin = page.find(head).ok_or_else(|| format!("it has no place for {head}"))?;
        let length = page[begin..].find(END).ok_or_else(|| format!("{head} has no end"))?;
        page.replace_range(begin..begin + length + END.len(), block);
    }
    Ok(page)
}

fn block(name: &str, text: &str) -> String {
    format!("{BLOCK}{name} -->\n{text}{END}")
}

/// Compiles a program in `tree` as a user would, and returns the executable's path.
fn build(tree: &Path, target_dir: &Path, package: &str, program: &str) -> Result<PathBuf> {
    let mut build = cargo(&["build", "--release", "--quiet", "--package", package]);
    build.current_dir(tree).env("CARGO_TARGET_DIR", target_dir).env_remove("RUSTFLAGS");
    run_command(&mut build)?;
    Ok(target_dir.join("release").join(program))
}

/// Checks the verdicts within one run.
fn calibrate() -> Result<Tally> {
    let run = ["run", "--release", "--package=lockset-compare", "--example=calibration"];
    Tally::of_command(&mut cargo(&run))
}

/// Checks that `--baseline` detects a regression, for `cargo xtask bench --planted`.
///
/// In a copy of the tree, the unlock of `Mutex` gets an unnecessary memory fence. Three short runs
/// follow: without the fence, with it, and without it again. The second run must be reported as
/// worse than the first, and the third as unchanged.
///
/// Only the uncontended scenario is checked, because the fence dominates the time there.
fn detect_a_regression() -> Result<Tally> {
    let copy = Copy::new(0)?;
    let home = copy.target_dir.join("bench");
    fs::create_dir_all(&home)?;
    let program = |name| -> Result<_> {
        let kept = home.join(name);
        fs::copy(
            build(&copy.tree, &copy.target_dir, "lockset-compare", "lockset-compare")?,
            &kept,
        )?;
        Ok(kept)
    };
    let healthy = program("healthy")?;
    let planted = copy.with_patch(Path::new(FENCE), || program("planted"))?;

    let first = home.join("first");
    measure(&healthy, &first, None)?;
    let worse = measure(&planted, &home.join("second"), Some(&first))?;
    let same = measure(&healthy, &home.join("third"), Some(&first))?;
    let is_it = |line: &&String| line.starts_with("WORSE") && line.contains(FIGURE);
    let found = worse.iter().find(is_it);
    println!("\n{FENCE} ... {}", found.map_or("NOT REPORTED", String::as_str));
    let mut tally = if found.is_some() { Tally::PASSED } else { Tally::FAILED };
    println!("the unchanged program again ... figures reported as changed: {}", same.len());
    same.iter().for_each(|line| println!("  {line}"));
    tally += if same.is_empty() { Tally::PASSED } else { Tally::FAILED };
    Ok(tally)
}

/// Measures with this program, and returns the significant changes from the baseline.
fn measure(program: &Path, out: &Path, baseline: Option<&Path>) -> Result<Vec<String>> {
    let mut command = Command::new(program);
    command.args(WORDS).arg("--out").arg(out);
    if let Some(baseline) = baseline {
        command.arg("--baseline").arg(baseline.join("figures.json"));
    }
    say(&command);
    let text = output_of(&mut command)?;
    let changes = text.lines().map(str::trim);
    let changes = changes.filter(|line| line.starts_with("WORSE") || line.starts_with("better"));
    Ok(changes.map(str::to_owned).collect())
}

const FENCE: &str = "benches/instructions/regressions/unlock-with-fence.patch";

/// The arguments for a short run, which measures only our mutexes and one rival. With so few locks,
/// a round is short, and a disturbance of the machine slows all locks equally.
const WORDS: &[&str] =
    &["--full", "--only=mutex", "--against=parking_lot", "--scenario=uncontended"];

/// The figure that must be reported as worse.
const FIGURE: &str = "mutex/Mutex, uncontended: rate";

/// Measures a clean build of `lockset` with each feature alone: its crates, and its processor time.
fn build_costs() -> Result<String> {
    let mut table = String::from("| feature | crates | seconds |\n|---|---|---|\n");
    let others =
        ["etcd", "redis-tls", "sqlx-postgres", "sqlx-mysql", "serde", "tracing", "metrics"];
    for feature in [""].into_iter().chain(CLIENTS.iter().map(|client| client.0)).chain(others) {
        let name = if feature.is_empty() { "none".into() } else { format!("`{feature}`") };
        let seconds = processor_time_of_a_build(feature)?;
        table += &format!("| {name} | {} | {seconds:.0} |\n", crates(feature)?.len());
    }
    print!("\n{table}");
    Ok(block("build-cost", &format!("Processor time with the profile `dev`.\n\n{table}")))
}

/// Each feature that adds the client library of a server, and the crate of that library.
const CLIENTS: &[(&str, &str)] = &[
    ("sqlite", "rusqlite"),
    ("redis", "redis"),
    ("etcd-store", "tonic"),
    ("zookeeper", "zookeeper-client"),
    ("postgres", "tokio-postgres"),
    ("mysql", "mysql_async"),
];

fn lockset_with(feature: &str) -> [&str; 5] {
    ["--package", "lockset", "--no-default-features", "--features", feature]
}

fn crates(feature: &str) -> Result<Vec<String>> {
    let tree = ["tree", "--edges", "normal", "--prefix", "none", "--format", "{p}"];
    let tree = output_of(cargo(&tree).args(lockset_with(feature)))?;
    // A line begins with `name vVERSION`. It ends with ` (*)` if the crate's dependencies are
    // listed above. Two versions of a crate count as two crates.
    let crates: BTreeSet<_> = tree.lines().map(|line| line.trim_end_matches(" (*)")).collect();
    let name = |line: &str| line.split(' ').next().unwrap_or_default().to_owned();
    Ok(crates.into_iter().map(name).collect())
}

/// Returns the processor time of a clean build, in seconds. Linux counts 100 ticks a second.
fn processor_time_of_a_build(feature: &str) -> Result<f64> {
    let home = target_dir()?.join("lockset-features");
    if home.exists() {
        fs::remove_dir_all(&home)?;
    }
    let before = ticks_of_children()?;
    let mut build = cargo(&["build", "--quiet"]);
    run_command(build.args(lockset_with(feature)).env("CARGO_TARGET_DIR", &home))?;
    let after = ticks_of_children()?;
    fs::remove_dir_all(&home)?;
    Ok((after - before) / 100.0)
}

/// Returns the processor time of all child processes that have ended, and of their children, in
/// clock ticks.
fn ticks_of_children() -> Result<f64> {
    let stat = fs::read_to_string("/proc/self/stat")?;
    // The second field, the program's name, may contain spaces, so only the fields after it are
    // split. So `cutime` and `cstime` (fields 16 and 17) are words 14 and 15 of the split.
    let words = stat.rsplit_once(") ").map_or("", |(_, words)| words).split(' ');
    let ticks = words.skip(13).take(2).map(str::parse::<f64>).sum::<std::result::Result<f64, _>>();
    Ok(ticks?)
}

#[cfg(test)]
mod tests {
    use super::{CLIENTS, block, crates, with_blocks};

    #[test]
    fn a_block_replaces_only_the_block_of_the_same_name() {
        let page = format!("# Page\n{}prose\n{}end\n", block("a", "old\n"), block("b", "kept\n"));
        let written = with_blocks(&page, &block("a", "new\n"), "By hand. ").unwrap();
        let right =
            format!("# Page\n{}prose\n{}end\n", block("a", "By hand. new\n"), block("b", "kept\n"));
        assert_eq!(written, right);
        assert!(with_blocks(&page, &block("c", "new\n"), "").is_err());
    }

    #[test]
    fn each_feature_adds_only_its_own_client() {
        for feature in CLIENTS.iter().map(|(feature, _)| *feature).chain([""]) {
            let crates = crates(feature).unwrap();
            let is_brought = |client: &str| crates.iter().any(|name| name == client);
            let brought = CLIENTS.iter().filter(|(_, client)| is_brought(client));
            let brought: Vec<&str> = brought.map(|(feature, _)| *feature).collect();
            let right: Vec<&str> = [feature].into_iter().filter(|name| !name.is_empty()).collect();
            assert_eq!(brought, right);
        }
    }
}
