//! The judges of locks between processes and between machines.

use std::io::{self, BufRead, BufReader, Write};
use std::path::{Path, PathBuf};
use std::process::{self, Child, Command, Stdio};
use std::sync::mpsc::{self, Receiver, RecvTimeoutError};
use std::time::Duration;
use std::{env, fs, thread};

use lockset_api::{Error, Fence, StaleFence};
use lockset_conformance::{FencedSubject, fenced};

use super::Runs;
use crate::model::{Rules, explore, threads};
use crate::story::{self, Phase, fail};

/// Names the lock file in a process that the judge of file locks has started.
const WORKER: &str = "LOCKSET_LEARN_WORKER";

/// Judges a lock between processes, with real processes.
pub fn file_lock<G>(try_lock: fn(&Path) -> io::Result<Option<G>>) -> String {
    if let Some(path) = env::var_os(WORKER) {
        work(Path::new(&path), try_lock);
    }
    let folder = env::temp_dir().join(format!("lockset-learn-{}", process::id()));
    _ = fs::remove_dir_all(&folder);
    if let Err(error) = fs::create_dir(&folder) {
        fail(format!("The judge cannot create {}: {error}. Set TMPDIR.", folder.display()));
    }
    story::with(|story| {
        story.test = "three processes try to lock one file, which is missing at first".to_owned();
        story.begin(&["Process 1", "Process 2", "Process 3"]);
    });
    let mut workers = Workers { path: folder.join("job.lock"), running: Vec::new() };
    let verdict = workers.start().and_then(|()| workers.take_turns());
    // A failure does not unwind, so the processes are ended first.
    for (child, _) in &mut workers.running {
        _ = (child.kill(), child.wait());
    }
    _ = fs::remove_dir_all(&folder);
    if let Err(sentence) = verdict {
        fail(sentence);
    }
    "One process at a time has the lock, and it is free when its holder is killed.".to_owned()
}

/// Marks a line that a worker writes for the judge.
const REPLY: &str = "reply: ";

/// Obeys the judge's commands, one a line, until the judge is gone.
fn work<G>(path: &Path, try_lock: fn(&Path) -> io::Result<Option<G>>) -> ! {
    let (commands, received) = mpsc::channel();
    thread::spawn(move || {
        io::stdin().lines().map_while(Result::ok).try_for_each(|line| commands.send(line))
    });
    let mut guards = Vec::new();
    loop {
        story::make_progress();
        let reply = match received.recv_timeout(Duration::from_millis(50)).as_deref() {
            Err(RecvTimeoutError::Timeout) => continue,
            Err(RecvTimeoutError::Disconnected) => process::exit(0),
            Ok("try") => match try_lock(path) {
                Ok(Some(guard)) => {
                    guards.push(guard);
                    "yes".to_owned()
                }
                Ok(None) => "no".to_owned(),
                Err(error) => error.to_string().replace('\n', " "),
            },
            Ok(_) => {
                guards.clear();
                "no".to_owned()
            }
        };
        println!("{REPLY}{reply}");
    }
}

struct Workers {
    path: PathBuf,
    running: Vec<(Child, Receiver<String>)>,
}

impl Workers {
    fn start(&mut self) -> Result<(), String> {
        let cannot = |error: io::Error| format!("The judge cannot start a process: {error}.");
        for _ in 0..3 {
            let mut command = Command::new(env::current_exe().map_err(cannot)?);
            command.args(env::args_os().skip(1)).env(WORKER, &self.path);
            let mut child =
                command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().map_err(cannot)?;
            let output = BufReader::new(child.stdout.take().expect("the output is a pipe"));
            let (lines, received) = mpsc::channel();
            thread::spawn(move || {
                output.lines().map_while(Result::ok).try_for_each(|line| lines.send(line))
            });
            self.running.push((child, received));
        }
        Ok(())
    }

    fn take_turns(&mut self) -> Result<(), String> {
        let expect = |is_so: bool, otherwise: &str| is_so.then_some(()).ok_or(otherwise.to_owned());
        expect(
            self.try_lock(0)?.is_some(),
            "Process 1 does not get the lock, although no process has it.",
        )?;
        expect(
            self.try_lock(1)?.is_none(),
            "Process 2 gets the lock while Process 1 still has it. The lock has to be exclusive, \
             and it lasts only while the `File` is open.",
        )?;
        story::act(0, Phase::Outside, "drops its guard");
        self.ask(0, "drop")?;
        let is_removed = !self.path.exists();
        expect(
            self.try_lock(1)?.is_some(),
            "The lock is still taken after its guard was dropped.",
        )?;
        expect(
            self.try_lock(2)?.is_none(),
            "Process 3 gets the lock while Process 2 still has it.",
        )?;
        let (holder, _) = &mut self.running[1];
        _ = (holder.kill(), holder.wait());
        story::act(1, Phase::Outside, "is killed, and runs no `drop`");
        expect(
            self.try_lock(2)?.is_some(),
            "Process 2 is dead, and its lock stays taken forever. Let the kernel keep the lock: it \
             frees the locks of a process that dies.",
        )?;
        expect(
            !is_removed,
            "Step 3 removes the lock file. A process that has just opened it then locks a file \
             without a name, while the next one creates a new file and locks that. Leave the file.",
        )
    }

    fn try_lock(&mut self, worker: usize) -> Result<Option<()>, String> {
        let reply = self.ask(worker, "try");
        let (phase, text) = match reply.as_deref() {
            Ok("yes") => (Phase::Holding, "tries to lock, and gets a guard"),
            Ok("no") => (Phase::Outside, "tries to lock, and gets `None`"),
            _ => (Phase::Asking, "tries to lock"),
        };
        story::act(worker, phase, text);
        match reply?.as_str() {
            "yes" => Ok(Some(())),
            "no" => Ok(None),
            error => Err(format!(
                "Process {} gets an error: {error}. A lock file that is missing or locked is no error.",
                worker + 1
            )),
        }
    }

    /// Sends a command, and waits for the reply. A worker that panics or hangs prints its own
    /// verdict instead, and ends.
    fn ask(&mut self, worker: usize, command: &str) -> Result<String, String> {
        let (child, lines) = &mut self.running[worker];
        _ = writeln!(child.stdin.as_mut().expect("the input is a pipe"), "{command}");
        let mut verdict = Vec::new();
        loop {
            story::make_progress();
            match lines.recv_timeout(Duration::from_millis(50)) {
                Ok(line) => match line.strip_prefix(REPLY) {
                    Some(reply) => return Ok(reply.to_owned()),
                    None => verdict.push(line),
                },
                Err(RecvTimeoutError::Timeout) => {}
                Err(RecvTimeoutError::Disconnected) => break,
            }
        }
        let sentence = verdict.split(String::is_empty).nth(1).map(|lines| lines.join(" "));
        Err(sentence.unwrap_or_else(|| format!("Process {} ends without an answer.", worker + 1)))
    }
}

/// The reader's lease server: `new`, `acquire`, `renew` and `release`.
pub type Leases<S> =
    (fn() -> S, fn(&mut S, u32, u64) -> bool, fn(&mut S, u32, u64) -> bool, fn(&mut S, u32));

/// How long a lease lasts in the exercises, in seconds.
const TTL: u64 = 10;

/// Judges a lease server by all short histories of two clients and a clock.
pub fn leases<S>(server: Leases<S>) -> String {
    const EVENTS: usize = 7;
    const LONGEST: u32 = 6;
    story::with(|story| story.test = format!("two clients, and leases of {TTL} s"));
    let mut histories = 0;
    for length in 1..=LONGEST {
        // A history is a number whose digits are its events. Client 1 is always the first to act.
        for history in 0..EVENTS.pow(length - 1) {
            let events = (0..length - 1).map(|digit| history / EVENTS.pow(digit) % EVENTS);
            histories += usize::from(play(server, std::iter::once(0).chain(events)).is_some());
        }
    }
    format!("In each of {histories} histories, a silent holder loses its lease, and only that.")
}

/// Plays a history, and compares each answer with the rules. Returns `None` if a holder acquires
/// again, on which the rules are silent.
fn play<S>(
    (new, acquire, renew, release): Leases<S>,
    events: impl Iterator<Item = usize>,
) -> Option<()> {
    story::make_progress();
    story::with(|story| story.begin(&["Clock", "Client 1", "Client 2"]));
    let (mut server, mut now, mut lease) = (new(), 0, None::<(usize, u64)>);
    // What a wrong answer may be due to.
    let (mut was_renewed, mut stranger_released) = (false, false);
    for event in events {
        let (client, holder) = (event % 2 + 1, lease.map(|(holder, _)| holder));
        let phase = if holder == Some(client) { Phase::Holding } else { Phase::Outside };
        let end = lease.map_or(0, |(_, end)| end);
        let answer = |verb: &str, is_granted: bool| {
            let (phase, word) =
                if is_granted { (Phase::Holding, "true") } else { (phase, "false") };
            story::act(client, phase, format!("{verb} at {now} s, and gets `{word}`"));
            is_granted
        };
        let blame = match (stranger_released, was_renewed) {
            (true, _) => " A release must end only the caller's own lease.",
            (_, true) => " A renewal makes the lease last for the TTL from that moment on.",
            _ => "",
        };
        match event / 2 {
            0 if holder == Some(client) => return None,
            0 => match (answer("acquires", acquire(&mut server, client as u32, now)), holder) {
                (true, None) => {
                    (lease, was_renewed, stranger_released) =
                        (Some((client, now + TTL)), false, false)
                }
                (false, Some(_)) => {}
                (true, Some(holder)) => fail(format!(
                    "Client {client} gets the lock at {now} s, but the lease of Client {holder} lasts until {end} s.{blame}"
                )),
                (false, None) => fail(format!(
                    "Client {client} is refused at {now} s, although no lease is running. A holder \
                     that is stopped or dead would block all others.{blame}"
                )),
            },
            1 => match (
                answer("renews", renew(&mut server, client as u32, now)),
                holder == Some(client),
            ) {
                (true, true) => (lease, was_renewed) = (Some((client, now + TTL)), true),
                (false, false) => {}
                (true, false) => fail(format!(
                    "Client {client} renews at {now} s, but it has no lease that is running. It \
                     would work on, and never learn that it is not the holder.{blame}"
                )),
                (false, true) => fail(format!(
                    "Client {client} cannot renew at {now} s, but its lease lasts until {end} s.{blame}"
                )),
            },
            2 => {
                story::act(client, Phase::Outside, format!("releases at {now} s"));
                release(&mut server, client as u32);
                stranger_released |= holder.is_some_and(|holder| holder != client);
                lease = lease.filter(|_| holder != Some(client));
            }
            _ => {
                // No lease ends exactly at a multiple of 6 s, so `<` and `<=` are both right.
                now += 6;
                let expired = lease.take_if(|_| end < now);
                expired.inspect(|(holder, _)| {
                    _ = story::with(|story| story.set_phase(*holder, Phase::Outside))
                });
                story::act(0, Phase::Outside, format!("moves on to {now} s"));
            }
        }
    }
    Some(())
}

struct Store<S> {
    store: S,
    write: fn(&S, u64, u64) -> Result<(), u64>,
    read: fn(&S) -> u64,
}

impl<S: Send + Sync + 'static> FencedSubject for Store<S> {
    const ROUNDS: usize = 50;

    fn write(&self, fence: Fence, value: u64) -> Result<(), Error> {
        let before = story::with(|story| story.steps.len());
        let result = (self.write)(&self.store, fence.value(), value);
        story::with(|story| story.steps.truncate(before));
        story::step(format!("writes {value} with fence {fence}, and gets {result:?}"), None);
        result.map_err(|newest| StaleFence::new(fence, Fence::new(newest)).into())
    }

    fn read(&self) -> u64 {
        let before = story::with(|story| story.steps.len());
        let value = (self.read)(&self.store);
        story::with(|story| story.steps.truncate(before));
        value
    }
}

/// Judges a store that checks fences, with the conformance suite. Loom takes the place of the
/// suite's check of concurrent writes, which finds a mistake only by chance.
pub fn store<S: Send + Sync + 'static>(
    new: fn() -> S,
    write: fn(&S, u64, u64) -> Result<(), u64>,
    read: fn(&S) -> u64,
) -> String {
    type Check<S> = fn(&Store<S>) -> Result<(), String>;
    let checks: [(Check<S>, &str); 4] = [
        (fenced::a_holder_may_write_again, "A holder must be able to write again with its fence"),
        (
            fenced::a_stale_write_is_refused_and_changes_nothing,
            "A stale write must change nothing, and get the newest fence as its error",
        ),
        (fenced::fences_are_compared_as_whole_numbers, "Fences must be compared with all 64 bits"),
        (fenced::writes_by_chance_end_as_they_would_in_memory, "Only a stale write may be refused"),
    ];
    for (check, rule) in checks {
        explore(
            "a check of the conformance suite",
            Rules { steps: 1000, ..Rules::PLAIN },
            move || {
                let subject = Store { store: new(), write, read };
                threads(1, &|_| {
                    if let Err(seen) = check(&subject) {
                        // The table shows the writes. The rest of the suite's text is for its own types.
                        let seen =
                            seen.split([':']).next().filter(|seen| seen.starts_with("fence"));
                        fail(format!(
                            "{rule}{}.",
                            seen.map_or(String::new(), |seen| format!(", but {seen}"))
                        ));
                    }
                });
            },
        );
    }
    let mut runs = Runs::default();
    runs.add(explore("two holders write their fences, 33 and 34, at once", Rules::PLAIN, move || {
        let store = new();
        threads(2, &|number| {
            let fence = 32 + number as u64;
            let result = write(&store, fence, fence);
            story::step(format!("has written with fence {fence}, and gets {result:?}"), None);
        });
        if read(&store) != 34 || write(&store, 33, 33).is_ok() {
            fail(
                "The write with fence 33 has overwritten the one with fence 34. Check the fence, \
                 and write value and fence, in one step.",
            );
        }
    }));
    format!("The conformance suite passes. {}", runs.praise("the newer of two writes stays."))
}

/// Judges the rule by which a client decides that it holds a lock on several servers.
///
/// In this model of the protocol, each server has voted for Ada, for Ben, or is down, and each
/// answer may be lost.
pub fn quorum(holds: fn(&[Option<bool>], u64) -> bool) -> String {
    const ADA: usize = 0;
    const BEN: usize = 1;
    let mut states = 0;
    for servers in [3, 5, 4, 2, 1] {
        let noun = if servers == 1 { "server" } else { "servers" };
        story::with(|story| story.test = format!("{servers} {noun}, and votes that last {TTL} s"));
        // Each digit is one server: 0 and 1 answer both clients, and vote for Ada and for Ben; 2
        // and 3 answer only the client for which they vote; 4 is down.
        for state in 0..5_usize.pow(servers) {
            story::make_progress();
            let digits: Vec<_> =
                (0..servers).map(|server| state / 5_usize.pow(server) % 5).collect();
            let answers = |client: usize| -> Vec<_> {
                let answer = |digit: &usize| match digit {
                    0 | 1 => Some(*digit == client),
                    _ => (*digit == client + 2).then_some(true),
                };
                digits.iter().map(answer).collect()
            };
            let decide = |client: usize, answers: &[Option<bool>], elapsed: u64| {
                let result = holds(answers, elapsed);
                let words = answers
                    .iter()
                    .map(|answer| answer.map_or("silence", |yes| if yes { "yes" } else { "no" }));
                let heard = words.collect::<Vec<_>>().join(", ");
                let (phase, belief) = if result {
                    (Phase::Holding, "holds the lock")
                } else {
                    (Phase::Outside, "gives up")
                };
                story::act(client, phase, format!("hears {heard} after {elapsed} s, and {belief}"));
                result
            };
            let begin = || story::with(|story| story.begin(&["Ada", "Ben"]));
            begin();
            let (ada, ben) = (decide(ADA, &answers(ADA), 1), decide(BEN, &answers(BEN), 1));
            if ada && ben {
                fail(
                    "Ada and Ben both hold the lock, and no server has voted twice. A client needs \
                     more than half of all servers, silent ones included.",
                );
            }
            let votes = answers(ADA).iter().filter(|answer| **answer == Some(true)).count();
            if !ada && 2 * votes > digits.len() {
                fail(format!(
                    "Ada gives up with {votes} of {servers} votes. That is a majority: the lock has \
                     to work while a minority of the servers is down or votes for another client."
                ));
            }
            begin();
            // Time is the same for any number of servers, and comes last, as in the chapter.
            if servers == 1
                && decide(ADA, &answers(ADA), TTL + 1)
                && decide(BEN, &vec![Some(true); digits.len()], 1)
            {
                fail(
                    "Ada and Ben both hold the lock. Ada's votes expired while they were on their \
                     way, and the servers have voted for Ben since. Count the time that has passed.",
                );
            }
            states += 1;
        }
    }
    format!("In each of {states} states of 1 to 5 servers, a majority wins, and two never do.")
}
