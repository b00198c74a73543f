//! The judge of a lock between processes, with real processes and the kernel's own lock.

use std::cell::Cell;
use std::fs::{self, File};
use std::io::{self, BufRead, BufReader, Write};
use std::path::{Path, PathBuf};
use std::process::{self, Child, Command, Stdio};
use std::sync::mpsc::{self, Receiver, RecvTimeoutError};
use std::time::Duration;
use std::{env, thread};

use crate::shadow::thread::HAS_SLEPT;
use crate::story::{self, Phase, fail};

/// Names the folder of the lock files, in a process that the judge has started.
const WORKER: &str = "LOCKSET_LEARN_WORKER";

/// The name of the lock file.
const LOCK: &str = "job.lock";

/// For how many missing files all processes try at once.
const RACES: usize = 200;

/// The judge's own lane in the story.
const JUDGE: usize = 3;

/// Judges a lock between processes, with real processes.
pub fn file_lock<G>(try_lock: fn(&Path) -> io::Result<Option<G>>) -> String {
    if let Some(folder) = env::var_os(WORKER) {
        work(Path::new(&folder), try_lock);
    }
    let folder = env::temp_dir().join(format!("lockset-learn-{}", process::id()));
    _ = fs::remove_dir_all(&folder);
    if let Err(error) = fs::create_dir(&folder) {
        fail(format!("The judge cannot create {}: {error}. Set TMPDIR.", folder.display()));
    }
    let mut workers = Workers { folder, running: Vec::new() };
    let tests = [
        Workers::start,
        Workers::take_turns,
        Workers::beside_the_kernel,
        Workers::with_errors,
        Workers::at_once,
    ];
    let verdict = tests.into_iter().try_for_each(|test| test(&mut workers));
    // A failure does not unwind, so the processes are ended first.
    workers.end();
    _ = fs::remove_dir_all(&workers.folder);
    if let Err(sentence) = verdict {
        fail(sentence);
    }
    "One process at a time has the lock, it is the kernel's, and it is free when its holder is \
     killed."
        .to_owned()
}

thread_local! {
    /// Whether the kernel seems to have no room for another lock.
    static IS_FULL: Cell<bool> = const { Cell::new(false) };
    /// Whether the reader's code has asked the kernel to wait for a lock.
    static MAY_HAVE_WAITED: Cell<bool> = const { Cell::new(false) };
}

/// Takes the place of the C library's `flock` in the judge's program, so that the judge sees each
/// call, and can make it fail.
#[cfg(target_os = "linux")]
pub fn flock(file: i32, operation: i32) -> i32 {
    if IS_FULL.get() {
        // SAFETY: the C library returns the address of this thread's `errno`.
        unsafe { *libc::__errno_location() = libc::ENOLCK };
        return -1;
    }
    if operation & (libc::LOCK_NB | libc::LOCK_UN) == 0 {
        MAY_HAVE_WAITED.set(true);
    }
    // SAFETY: this system call takes two numbers, and touches no memory.
    unsafe { libc::syscall(libc::SYS_flock, file, operation) as i32 }
}

/// Runs `work` without the right of root to open any file.
fn as_a_user<R>(work: impl FnOnce() -> R) -> R {
    // SAFETY: the call takes a number, and changes only this thread. It does nothing unless the
    // process is root's.
    #[cfg(target_os = "linux")]
    let before = unsafe { libc::setfsuid(NOBODY) };
    let result = work();
    // SAFETY: as above.
    #[cfg(target_os = "linux")]
    unsafe {
        libc::setfsuid(before.cast_unsigned());
    }
    result
}

#[cfg(target_os = "linux")]
const NOBODY: u32 = 65_534;

/// Returns the path of a lock file. On Linux, its name is not UTF-8, as a name need not be.
fn path_of(folder: &Path, name: &str) -> PathBuf {
    let mut path = folder.as_os_str().to_owned();
    path.push("/");
    #[cfg(target_os = "linux")]
    path.push(<std::ffi::OsStr as std::os::unix::ffi::OsStrExt>::from_bytes(b"caf\xe9 "));
    path.push(name);
    path.into()
}

/// Marks a line that a worker writes for the judge.
const REPLY: &str = "reply: ";

/// Obeys the judge's commands, one a line, until the judge is gone.
fn work<G>(folder: &Path, try_lock: fn(&Path) -> io::Result<Option<G>>) -> ! {
    let (commands, received) = mpsc::channel();
    thread::spawn(move || {
        io::stdin().lines().map_while(Result::ok).try_for_each(|line| commands.send(line))
    });
    let mut guards = Vec::new();
    loop {
        story::make_progress();
        let command = match received.recv_timeout(Duration::from_millis(50)) {
            Ok(command) => command,
            Err(RecvTimeoutError::Timeout) => continue,
            Err(RecvTimeoutError::Disconnected) => process::exit(0),
        };
        let mut attempt = |name: &str| {
            story::make_progress();
            let result = try_lock(&path_of(folder, name));
            if HAS_SLEPT.get() || MAY_HAVE_WAITED.get() {
                fail(
                    "`try_lock` sleeps, or calls `File::lock`, which may. It has to return at \
                     once.",
                );
            }
            match result {
                Ok(Some(guard)) => {
                    guards.push(guard);
                    "yes".to_owned()
                }
                Ok(None) => "no".to_owned(),
                Err(error) => format!("{error}.").replace(['\n', ','], " "),
            }
        };
        let reply = match command.split_once(' ') {
            Some(("try", name)) => attempt(name),
            Some(("fail", name)) => {
                IS_FULL.set(true);
                let reply = attempt(name);
                IS_FULL.set(false);
                reply
            }
            Some(("intrude", name)) => as_a_user(|| attempt(name)),
            Some(("race", name)) => {
                let replies = (0..RACES).map(|race| attempt(&format!("{name}{race}")));
                replies.collect::<Vec<_>>().join(",")
            }
            _ => {
                guards.clear();
                "no".to_owned()
            }
        };
        println!("{REPLY}{reply}");
    }
}

struct Workers {
    folder: PathBuf,
    running: Vec<(Child, Receiver<String>)>,
}

/// What `try_lock` has returned.
#[derive(PartialEq)]
enum Got {
    Guard,
    Nothing,
    Error(String),
}

type Verdict = Result<(), String>;

fn begin(test: &str) {
    story::with(|story| {
        test.clone_into(&mut story.test);
        story.begin(&["Process 1", "Process 2", "Process 3", "Judge"]);
    });
}

impl Workers {
    fn start(&mut self) -> Verdict {
        let cannot = |error: io::Error| format!("The judge cannot start a process: {error}.");
        for _ in 0..3 {
            let mut command = Command::new(env::current_exe().map_err(cannot)?);
            command.args(env::args_os().skip(1)).env(WORKER, &self.folder);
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

    fn end(&mut self) {
        for (mut child, _) in self.running.drain(..) {
            _ = child.kill();
            _ = child.wait();
        }
    }

    fn take_turns(&mut self) -> Verdict {
        begin("three processes try to lock one file, which is missing at first");
        self.expect(0, Got::Guard, "Process 1 does not get the lock, although no process has it.")?;
        self.expect(
            1,
            Got::Nothing,
            "Process 2 gets the lock while Process 1 still has it. The lock has to be exclusive, \
             and it lasts only while the `File` is open.",
        )?;
        let existed = path_of(&self.folder, LOCK).exists();
        self.drop_guards(0)?;
        let is_removed = existed && !path_of(&self.folder, LOCK).exists();
        self.expect(1, Got::Guard, "The lock is still taken after its guard was dropped.")?;
        self.expect(2, Got::Nothing, "Process 3 gets the lock while Process 2 still has it.")?;
        self.expect(0, Got::Nothing, "Process 1 gets the lock while Process 2 still has it.")?;
        let (holder, _) = &mut self.running[1];
        _ = holder.kill();
        _ = holder.wait();
        story::act(1, Phase::Outside, "is killed, and runs no `drop`");
        self.expect(
            2,
            Got::Guard,
            "Process 2 is dead, and its lock stays taken forever. Let the kernel keep the lock: it \
             frees the locks of a process that dies.",
        )?;
        if is_removed {
            return Err(
                "Step 3 removes the lock file. A process that has just opened it then locks \
                        a file without a name, while the next one creates a new file and locks \
                        that. Leave the file."
                    .to_owned(),
            );
        }
        self.expect(2, Got::Nothing, "Process 3 has two guards of one lock at once.")?;
        self.end();
        self.start()
    }

    fn beside_the_kernel(&mut self) -> Verdict {
        begin("the judge keeps the lock file open, and locks it with `File::try_lock`");
        let path = path_of(&self.folder, LOCK);
        let cannot = |error: io::Error| format!("The judge cannot use the lock file: {error}.");
        // Windows cannot lock a file that is open only for appending.
        let mut file =
            File::options().read(true).create(true).append(true).open(path).map_err(cannot)?;
        file.write_all(b"The content means nothing.").map_err(cannot)?;
        let advice = "Take the kernel's lock on the file at `path` itself, and never remove or \
                      replace that file. A note in the file, such as a process id, excludes no \
                      one: reading it and writing it are two steps.";
        for _ in 0..2 {
            self.expect(
                0,
                Got::Guard,
                "Process 1 does not get the lock, although no process has it.",
            )?;
            self.expect(1, Got::Nothing, "Process 2 gets the lock while Process 1 still has it.")?;
            if file.try_lock_shared().is_ok() {
                story::act(JUDGE, Phase::Holding, "locks the file");
                return Err(format!(
                    "The judge gets the kernel's lock while Process 1 has its guard. {advice}"
                ));
            }
            self.drop_guards(0)?;
            file.try_lock()
                .map_err(|_| "The kernel's lock is still taken after the guard was dropped.")?;
            story::act(JUDGE, Phase::Holding, "locks the file");
            let sentence =
                format!("Process 2 gets a guard while the judge has the kernel's lock. {advice}");
            self.expect(1, Got::Nothing, &sentence)?;
            file.unlock().map_err(cannot)?;
            story::act(JUDGE, Phase::Outside, "unlocks the file");
        }
        self.expect(0, Got::Guard, "Process 1 does not get the lock, although no process has it.")?;
        self.drop_guards(0)
    }

    fn with_errors(&mut self) -> Verdict {
        #[cfg_attr(
            not(target_os = "linux"),
            expect(unused_mut, reason = "only Linux has more tests")
        )]
        let mut tests = vec![(
            "the path leads through a file, so it cannot be opened",
            format!("try {LOCK}/x"),
        )];
        #[cfg(target_os = "linux")]
        {
            use std::os::unix::fs::OpenOptionsExt;
            let secret = File::options()
                .create(true)
                .append(true)
                .mode(0o000)
                .open(path_of(&self.folder, "secret"));
            secret.map_err(|error| format!("The judge cannot create a file: {error}."))?;
            tests.push((
                "the process has no permission to open the file",
                "intrude secret".to_owned(),
            ));
            tests.push((
                "the kernel answers that it has no room for a lock",
                format!("fail {LOCK}"),
            ));
        }
        for (test, command) in tests {
            begin(test);
            let belief = match self.attempt(0, &command)? {
                Got::Error(_) => continue,
                Got::Guard => "a guard, and works without the lock",
                Got::Nothing => "`None`, which says that another process is doing the work",
            };
            return Err(format!(
                "The lock cannot be taken at all, but the caller gets {belief}. Only `WouldBlock` \
                 means that the lock is held. Return each other error."
            ));
        }
        Ok(())
    }

    /// A right answer always passes this test. A wrong one fails it only if two processes meet.
    fn at_once(&mut self) -> Verdict {
        begin("three processes at once try to lock files that are missing");
        let workers = 0..self.running.len();
        workers.clone().for_each(|worker| self.send(worker, "race file"));
        let replies = workers.map(|worker| self.reply(worker)).collect::<Result<Vec<_>, _>>()?;
        let mut replies: Vec<_> = replies.iter().map(|reply| reply.split(',')).collect();
        for _ in 0..RACES {
            let race: Vec<_> = replies.iter_mut().filter_map(Iterator::next).collect();
            let what = match race.iter().find(|reply| !["yes", "no"].contains(reply)) {
                Some(error) => format!("One of them gets an error: {error}"),
                None => match race.iter().filter(|reply| **reply == "yes").count() {
                    1 => continue,
                    winners => format!("{winners} of them get the same lock."),
                },
            };
            return Err(format!(
                "{what} Looking for the file and creating it are two steps. Open it with \
                 `create(true)`, which does both in one."
            ));
        }
        Ok(())
    }

    /// Lets a worker try the lock, and fails with `otherwise` if it gets the opposite of
    /// `expected`.
    fn expect(&mut self, worker: usize, expected: Got, otherwise: &str) -> Verdict {
        match self.attempt(worker, &format!("try {LOCK}"))? {
            got if got == expected => Ok(()),
            Got::Error(error) => Err(format!(
                "Process {} gets an error: {error} A lock file that is missing or locked is no \
                 error.",
                worker + 1
            )),
            _ => Err(otherwise.to_owned()),
        }
    }

    fn attempt(&mut self, worker: usize, command: &str) -> Result<Got, String> {
        self.send(worker, command);
        let reply = self.reply(worker);
        let (phase, text) = match reply.as_deref() {
            Ok("yes") => (Phase::Holding, "tries to lock, and gets a guard"),
            Ok("no") => (Phase::Outside, "tries to lock, and gets `None`"),
            _ => (Phase::Asking, "tries to lock"),
        };
        story::act(worker, phase, text);
        Ok(match reply?.as_str() {
            "yes" => Got::Guard,
            "no" => Got::Nothing,
            error => Got::Error(error.to_owned()),
        })
    }

    fn drop_guards(&mut self, worker: usize) -> Verdict {
        story::act(worker, Phase::Outside, "drops its guard");
        self.send(worker, "drop");
        self.reply(worker).map(drop)
    }

    fn send(&mut self, worker: usize, command: &str) {
        let (child, _) = &mut self.running[worker];
        _ = writeln!(child.stdin.as_mut().expect("the input is a pipe"), "{command}");
    }

    /// Waits for a reply. A worker that panics or hangs prints its own verdict instead, and ends.
    fn reply(&self, worker: usize) -> Result<String, String> {
        let (_, lines) = &self.running[worker];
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
