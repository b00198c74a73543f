//! Runs contenders in other processes, and measures processes that lock repeatedly.
//!
//! Each of these processes is a further instance of this program. It reads orders from stdin, and
//! answers in lines of JSON.

use std::error::Error;
use std::hint::black_box;
use std::io::{self, BufRead, BufReader, Read, Write};
use std::process::{Child, ChildStdout, Command, Stdio};
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::mpsc::channel;
use std::thread;
use std::time::Duration;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::{Contender, Task, failed, handover};
use crate::Result;
use crate::entry::Entry;
use crate::report::{Fault, Outcome, Sample};
use crate::rival::Place;
use crate::scenario::{Group, Scenario};
use crate::stats::{Histogram, jain};
use crate::system::{monotonic as now, process_time};
use crate::work::{Hold, turns, without_overlap, work};

/// Measures processes that lock repeatedly. Counting starts when each has had a turn.
pub(crate) fn processes(task: &Task) -> Outcome {
    race(task).map_err(as_fault)
}

/// The first message to another process.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Peer {
    pub(crate) lock: String,
    place: Place,
    scenario: Scenario,
}

impl Peer {
    /// Runs in the other process, until `orders` ends.
    pub(crate) fn run(&self, entry: &Entry, orders: impl Read, answers: impl Write) -> Result<()> {
        let open = entry.opener(&self.scenario);
        match self.scenario.group {
            Group::Processes | Group::TimedProcesses => {
                handover::wait(open(&self.place), orders, answers)
            }
            _ => contend(open(&self.place), &self.scenario, orders, answers),
        }
    }
}

/// What a process has done.
#[derive(Serialize, Deserialize)]
struct Log {
    /// When it asked for the lock, got it, and released it, on the clock that all processes share.
    turns: Vec<[u64; 3]>,
    cpu: Duration,
}

fn race(task: &Task) -> Result<Sample> {
    let all = (0..task.scenario.threads).map(|_| Process::start(task));
    let mut all = all.collect::<Result<Vec<_>>>()?;
    // Each process answers when it is ready, and again after its first turn.
    all.iter_mut().try_for_each(Process::answer::<()>)?;
    all.iter_mut().try_for_each(Process::order)?;
    all.iter_mut().try_for_each(Process::answer::<()>)?;
    let began = now();
    thread::sleep(task.span);
    let counted = began..now();
    all.iter_mut().for_each(|process| drop(process.child.stdin.take()));
    let logs = all.iter_mut().map(Process::answer).collect::<Result<Vec<Log>>>()?;

    let mut waits = Histogram::new();
    let mut holds = Vec::new();
    for &[asked, acquired, released] in logs.iter().flat_map(|log| &log.turns) {
        waits.add(acquired - asked);
        holds.push(Hold { acquired, released });
    }
    without_overlap(&mut holds, 0)?;
    let count = |log: &Log| log.turns.iter().filter(|[.., end]| counted.contains(end)).count();
    let turns: Vec<u64> = logs.iter().map(|log| count(log) as u64).collect();
    let total: u64 = turns.iter().sum();
    let cpu: Duration = logs.iter().map(|log| log.cpu).sum();
    let cpu = cpu.mul_f64(total as f64 / holds.len() as f64);
    let elapsed = Duration::from_nanos(counted.end - counted.start);
    let sample = Sample { jain: jain(&turns), waits, ..Sample::plain(total, elapsed, cpu) };
    Ok(sample.clone().with_waits_of(sample))
}

fn contend(
    mut rival: Contender,
    scenario: &Scenario,
    mut orders: impl Read,
    mut answers: impl Write,
) -> Result<()> {
    let section = turns(scenario.section);
    let think = turns(scenario.think);
    let mut turn = move || {
        black_box(work(black_box(1), think));
        let asked = now();
        rival.section(|| {
            let acquired = now();
            black_box(work(acquired, section));
            [asked, acquired, now()]
        })
    };
    answer(&mut answers, &())?;
    orders.read_exact(&mut [0])?;
    let is_over = &AtomicBool::new(false);
    let (first_turn, had_first_turn) = channel();
    thread::scope(|scope| {
        let contender = scope.spawn(move || {
            let before = process_time();
            let mut turns = vec![turn()];
            let _ = first_turn.send(());
            // Relaxed: the flag publishes no data.
            while !is_over.load(Relaxed) {
                turns.push(turn());
            }
            Log { turns, cpu: process_time() - before }
        });
        // If the contender has panicked, `join` reports that.
        let _ = had_first_turn.recv();
        let ended = answer(&mut answers, &()).and_then(|()| io::copy(&mut orders, &mut io::sink()));
        is_over.store(true, Relaxed); // Relaxed: as above.
        let log = contender.join().map_err(failed)?;
        ended?;
        Ok(answer(&mut answers, &log)?)
    })
}

fn answer(answers: &mut impl Write, value: &impl Serialize) -> io::Result<()> {
    writeln!(answers, "{}", serde_json::to_string(value)?)?;
    answers.flush()
}

/// Another process. Dropping this value kills the process.
pub(super) struct Process {
    child: Child,
    answers: BufReader<ChildStdout>,
}

impl Process {
    /// Runs this program again with the same arguments. The first message tells the new process to
    /// contend for the lock instead of running a round of measurements.
    pub(super) fn start(task: &Task) -> Result<Self> {
        let mut command = Command::new(std::env::current_exe()?);
        command.args(std::env::args_os().skip(1)).stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut child = command.spawn()?;
        let answers = BufReader::new(child.stdout.take().ok_or("a process has no stdout")?);
        let mut process = Self { child, answers };
        let peer =
            Peer { lock: task.lock.clone(), place: task.place.clone(), scenario: task.scenario };
        process.write(&serde_json::to_vec(&peer)?)?;
        Ok(process)
    }

    pub(super) fn order(&mut self) -> Result<()> {
        self.write(b"\n")
    }

    /// Returns the next answer. Skips other lines, which the user's lock may print.
    pub(super) fn answer<T: DeserializeOwned>(&mut self) -> Result<T> {
        let mut lines = (&mut self.answers).lines().map_while(io::Result::ok);
        Ok(lines
            .find_map(|line| serde_json::from_str(&line).ok())
            .ok_or("a process ended early")?)
    }

    fn write(&mut self, bytes: &[u8]) -> Result<()> {
        Ok(self.child.stdin.as_mut().ok_or("a process has no stdin")?.write_all(bytes)?)
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        // Errors are ignored: the process may have ended already. It has no state to lose.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

pub(super) fn as_fault(error: Box<dyn Error + Send + Sync>) -> Fault {
    error.downcast().map_or_else(|error| Fault::Failed(error.to_string()), |fault| *fault)
}
