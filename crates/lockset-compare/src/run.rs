//! Runs the comparison of locks in several rounds, each in a separate process, and combines their
//! results.
//!
//! Some things are fixed for the lifetime of a process, such as its memory layout, and the
//! processor on which its first thread starts. If one process ran all rounds, the rounds would
//! agree with each other, but not with the rounds of the next run.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::io::{self, BufRead, BufReader, Read, Write};
use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};
use std::{env, fs, panic, process};

use serde::{Deserialize, Serialize};

use crate::baseline::control_scenario;
use crate::entry::{Entry, Origin};
use crate::measure::{Figures, Peer, SHORTEST_RACE, Task};
use crate::mutexes::control;
use crate::options::{FEWEST_ROUNDS, Options};
use crate::report::{Outcome, Report};
use crate::scenario::{CROWD, Scenario};
use crate::stats::median;
use crate::{Result, Server};

/// A function that returns the locks to compare. Its argument lists the servers that can keep
/// leases.
pub type Entries = fn(&[Server]) -> Vec<Entry>;

/// The progress of a run.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct Progress {
    /// The number of finished measurements, and the total number of measurements.
    pub done: (usize, usize),
    /// The time since the run began.
    pub elapsed: Duration,
}

/// Measures the locks that `options` selects, in several rounds.
///
/// `command` returns a command that starts this program again, for a round. The started program has
/// to call [`round`], with the same `entries`.
///
/// # Errors
///
/// If the options select no lock, name an unknown rival or exceed a limit, or if the process of a
/// round cannot be started or fails. If a lock fails during a measurement, that is not an error: the
/// report shows the fault as that lock's result.
pub fn run(
    options: &Options,
    entries: Entries,
    servers: &[Server],
    command: impl Fn() -> Result<Command>,
    mut progress: impl FnMut(Progress),
) -> Result<Report> {
    let started = Instant::now();
    let workloads = options.workload.scenarios()?;
    let chosen = options.chosen(entries(servers), &workloads)?;
    let mut report = Report::new(&chosen, workloads);
    report.quick = !options.full;
    report.seed = options.seed();
    let steps = |round| order(options, &chosen, &report, round);
    let mut rounds: VecDeque<_> = (0..options.rounds()).map(steps).collect();
    let has_budget = !report.workloads.is_empty() && !options.full && options.duration.is_none();
    let budget = BUDGET * report.workloads.len() as u32;
    let mut done = 0;
    let mut loads = Vec::new();
    while let Some(mut steps) = rounds.pop_front() {
        for faulty in report.locks.iter().filter(|lock| lock.fault.is_some()) {
            steps.retain(|(lock, _)| *lock != Some(faulty.id()));
        }
        // The number of rounds that follow this one.
        let mut left = rounds.len();
        if has_budget && report.rounds > 0 {
            let fit = budget.div_duration_f64(started.elapsed() / report.rounds) as u32;
            left = left.min(fit.max(FEWEST_ROUNDS).saturating_sub(report.rounds + 1) as usize);
        }
        let all = done + steps.len() + rounds.iter().take(left).map(Vec::len).sum::<usize>();
        let plan = Plan {
            steps,
            span: options.duration.map(|duration| SHORTEST_RACE.max(duration / options.rounds())),
            seed: report.seed,
            round: report.rounds,
            servers: servers.to_vec(),
        };
        loads.extend(other_running_threads());
        run_round(command()?, &plan, |answer| {
            done += 1;
            let lock = match answer.lock {
                Some(id) => report.locks.iter_mut().find(|lock| lock.id() == id),
                None => report.control.as_mut(),
            };
            if let Some(lock) = lock {
                progress(Progress { done: (done, all), elapsed: started.elapsed() });
                lock.add(&answer.scenario, answer.outcome);
            }
        })?;
        report.rounds += 1;
        if left == 0 {
            break;
        }
    }
    report.other_load = Some(median(loads));
    report.seconds = started.elapsed().as_secs_f64();
    Ok(report)
}

/// The time for each workload, unless the user asks for more. A slow workload gets fewer rounds.
const BUDGET: Duration = Duration::from_secs(24);

/// Runs one round: reads the instructions from `plan`, and writes the measurements to `answers`.
/// The instructions may instead tell this process to compete for a lock with other processes.
/// That is how locks between processes are measured.
///
/// # Errors
///
/// If the instructions cannot be read or do not fit `entries`, if no directory for files can be
/// created, or if the answers cannot be written.
pub fn round(mut plan: impl Read, mut answers: impl Write, entries: Entries) -> Result<()> {
    let role = serde_json::Deserializer::from_reader(&mut plan).into_iter().next();
    let plan = match role.ok_or("no instructions arrived")?? {
        Role::Round(plan) => plan,
        Role::Peer(peer) => return peer.run(find(&entries(&[]), &peer.lock)?, plan, answers),
    };
    // If a lock panics, the result tables show the message. So the panic hook need not print it.
    panic::set_hook(Box::new(|_| {}));
    let entries = entries(&plan.servers);
    let control = control();
    let dir = tempfile::Builder::new().prefix("lockset-compare").tempdir_in(directory_on_disk())?;
    let mut random = fastrand::Rng::with_seed(plan.seed + u64::from(plan.round));
    let mut faulty = Vec::new();
    let mut checked = BTreeSet::new();
    for (nth, (lock, scenario)) in plan.steps.into_iter().enumerate() {
        if faulty.contains(&lock) {
            continue;
        }
        let entry = lock.as_ref().map_or(Ok(&control), |id| find(&entries, id))?;
        let name = format!("lockset-compare-{}-{}-{nth}", process::id(), plan.seed);
        let is_unchecked =
            plan.round == 0 && entry.origin == Origin::Yours && checked.insert(entry.id());
        // The check has no more threads than the workload, because a lock may be built for only two.
        let threads = scenario.threads.clamp(2, CROWD.threads);
        let check = is_unchecked
            .then(|| entry.check_exclusion(threads, dir.path(), format!("{name}-check")));
        let task = Task {
            span: plan.span.unwrap_or(entry.span(&scenario)),
            figures: if plan.round == 0 { Figures::AllAfterTryOut } else { Figures::All },
            seed: random.u64(..1 << 32),
            ..entry.task(&scenario, dir.path(), name)
        };
        let outcome = match check {
            Some(Err(fault)) => Some(Err(fault)),
            _ => entry.run_task(task),
        };
        let Some(outcome) = outcome else { continue };
        if outcome.is_err() {
            faulty.push(lock.clone());
        }
        let answer = Answer { lock, scenario: scenario.to_string(), outcome };
        // The user's lock may have printed the beginning of a line.
        writeln!(answers, "\n{}", serde_json::to_string(&answer)?)?;
        answers.flush()?;
    }
    Ok(())
}

fn find<'e>(entries: &'e [Entry], id: &str) -> Result<&'e Entry> {
    let entry = entries.iter().find(|entry| entry.id() == id);
    Ok(entry
        .ok_or_else(|| format!("the round has no lock {id:?}; give it the entries of the run"))?)
}

/// One measurement: the id of a lock, or `None` for the [`control`], and the scenario.
type Step = (Option<String>, Scenario);

/// The instructions for a round's process.
#[derive(Debug, Serialize, Deserialize)]
struct Plan {
    steps: Vec<Step>,
    /// The time for each step, if the user has chosen it.
    span: Option<Duration>,
    seed: u64,
    round: u32,
    servers: Vec<Server>,
}

/// One measurement, which the round's process reports in a line of its own.
#[derive(Debug, Serialize, Deserialize)]
struct Answer {
    lock: Option<String>,
    scenario: String,
    outcome: Outcome,
}

/// The first message to a child process. It says what the process has to do.
#[derive(Debug, Deserialize)]
#[serde(untagged)]
enum Role {
    Peer(Peer),
    Round(Plan),
}

/// Runs one round in another process.
fn run_round(mut command: Command, plan: &Plan, mut receive: impl FnMut(Answer)) -> Result<()> {
    let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn()?;
    if let Some(mut stdin) = child.stdin.take() {
        stdin.write_all(serde_json::to_string(plan)?.as_bytes())?;
    }
    let mut answers = 0;
    if let Some(stdout) = child.stdout.take() {
        // Other lines are skipped, since the user's lock may print some.
        for line in BufReader::new(stdout).split(b'\n').map_while(io::Result::ok) {
            if let Ok(answer) = serde_json::from_slice(&line) {
                answers += 1;
                receive(answer);
            }
        }
    }
    let status = child.wait()?;
    if !status.success() {
        return Err(format!("the process of round {} ended with {status}", plan.round + 1).into());
    }
    if answers == 0 && !plan.steps.is_empty() {
        return Err("the process of a round has measured nothing; it has to call `round`".into());
    }
    Ok(())
}

/// Returns the measurements of a round in random order. Measurements that are compared with each
/// other run one after another. Every round has a different order, since each measurement affects
/// the next.
fn order(options: &Options, entries: &[Entry], report: &Report, round: u32) -> Vec<Step> {
    let is_table = report.workloads.is_empty();
    let spares_servers = is_table && options.rounds().div_ceil(2) >= FEWEST_ROUNDS;
    let mut cells: BTreeMap<_, Vec<Step>> = BTreeMap::new();
    for entry in entries {
        // A measurement on a server takes ten times as long as another.
        if spares_servers && entry.server.is_some() && round % 2 == 1 {
            continue;
        }
        let server = entry.server.as_ref().map(|server| &server.name);
        let kind = is_table.then_some((entry.primitive, server));
        for scenario in options.scenarios(entry, &report.workloads) {
            let cell = cells.entry((kind, scenario.to_string())).or_default();
            cell.push((Some(entry.id()), scenario));
            let control = control_scenario(&scenario);
            let cell = cells.entry((None, control.to_string())).or_default();
            if cell.iter().all(|(lock, _)| lock.is_some()) {
                cell.push((None, control));
            }
        }
    }
    let mut cells: Vec<_> = cells.into_values().collect();
    let mut random = fastrand::Rng::with_seed(report.seed + u64::from(round));
    random.shuffle(&mut cells);
    cells.iter_mut().for_each(|cell| random.shuffle(cell));
    cells.concat()
}

/// Returns how many threads besides the caller run or wait for a processor now; only on Linux. The
/// load average would also count a build or a comparison that has just ended.
fn other_running_threads() -> Option<f64> {
    let text = fs::read_to_string("/proc/loadavg").ok()?;
    let (running, _all) = text.split(' ').nth(3)?.split_once('/')?;
    Some(running.parse::<u32>().ok()?.saturating_sub(1).into())
}

/// Returns `/var/tmp` if it exists, since it is usually on a disk. The default directory for
/// temporary files is often kept in memory.
fn directory_on_disk() -> PathBuf {
    let on_disk = PathBuf::from("/var/tmp");
    if on_disk.is_dir() { on_disk } else { env::temp_dir() }
}
