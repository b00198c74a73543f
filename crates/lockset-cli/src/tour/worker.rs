//! The tour's worker processes: both the code that controls a worker and the code that runs in it.
//! The tour starts a `Worker`, gives it orders, can pause it, and always kills it in the end. In
//! the worker process, [`run`] reads one task from stdin and reports on stdout.
//!
//! Orders and reports are JSON, one value per line. The task is not passed as an argument, because
//! it may contain a server's password, and all users of a machine can read the arguments of a
//! process.

use std::io::{self, BufRead, BufReader, Write};
use std::process::{Child, ChildStdin, ChildStdout, Command, ExitCode, Stdio};
use std::sync::Arc;
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, channel};
use std::time::Duration;
use std::{env, thread};

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::steps::Task;
use super::system::{self, Tie};
use crate::error::{Context, Result, in_one_line};
use crate::tour::Progress;

/// A worker process. The process is killed when this value is dropped, even if the process is
/// stopped.
pub(crate) struct Worker {
    name: String,
    process: Child,
    _tie: Tie,
    orders: ChildStdin,
    news: Receiver<News>,
}

impl Worker {
    /// Starts this program as a worker, and sends it its task.
    pub(crate) fn start(name: &str, task: Task, progress: &Arc<Progress>) -> Result<Self> {
        let cannot = || format!("cannot start {name}");
        let program = env::current_exe().context(cannot())?;
        let mut command = Command::new(program);
        command.arg("worker").stdin(Stdio::piped()).stdout(Stdio::piped());
        let (tie, mut process) = system::start(&mut command).context(cannot())?;
        let pipes = process.stdin.take().zip(process.stdout.take());
        let (orders, stdout) = pipes.ok_or("a pipe is missing").context(cannot())?;
        let (sender, news) = channel();
        let counter = Arc::clone(progress);
        thread::spawn(move || listen(stdout, &sender, &counter));
        let mut worker = Self { name: name.to_owned(), process, _tie: tie, orders, news };
        worker.order(&serde_json::to_string(&Order::Task(task))?)?;
        Ok(worker)
    }

    /// Waits until the worker reports that it is ready.
    pub(crate) fn until_ready(&self) -> Result<()> {
        match self.news()? {
            News::Ready => Ok(()),
            other => self.unexpected(&other),
        }
    }

    /// Tells the worker to continue after it has reported that it is ready.
    pub(crate) fn go(&mut self) -> Result<()> {
        self.order(&serde_json::to_string(&Order::Go)?)
    }

    /// Waits until the task is done, and returns its result.
    pub(crate) fn until_done<T: DeserializeOwned>(&self) -> Result<T> {
        match self.news()? {
            News::Done(value) => serde_json::from_value(value)
                .context(format!("{} sent an invalid result", self.name)),
            other => self.unexpected(&other),
        }
    }

    /// Pauses the worker, and returns once it has stopped.
    pub(crate) fn pause(&self) -> Result<()> {
        system::pause(&self.process, TIMEOUT).context(format!("cannot pause {}", self.name))
    }

    /// Lets the worker continue.
    pub(crate) fn resume(&self) -> Result<()> {
        system::resume(&self.process).context(format!("cannot resume {}", self.name))
    }

    fn order(&mut self, line: &str) -> Result<()> {
        writeln!(self.orders, "{line}").context(format!("{} does not listen", self.name))
    }

    /// Returns the next message that is not a report of progress.
    fn news(&self) -> Result<News> {
        let name = &self.name;
        let mut silent = Duration::ZERO;
        while silent < TIMEOUT {
            match self.news.recv_timeout(PIECE) {
                Ok(News::Booked(_)) => silent = Duration::ZERO,
                Ok(News::Failed(why)) => return Err(format!("{name}: {why}").into()),
                Ok(news) => return Ok(news),
                Err(RecvTimeoutError::Timeout) => silent += PIECE,
                Err(RecvTimeoutError::Disconnected) => {
                    return Err(format!("{name} has ended before its task was done").into());
                }
            }
        }
        Err(format!("{name} has sent nothing for {} s", TIMEOUT.as_secs()).into())
    }

    fn unexpected<T>(&self, news: &News) -> Result<T> {
        Err(format!("{} sent {news:?} at the wrong time", self.name).into())
    }
}

impl Drop for Worker {
    fn drop(&mut self) {
        // Errors are ignored, because the process may have ended already. SIGKILL also ends a
        // stopped process.
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

/// Waits until all workers are ready, lets them continue together, and returns their results.
pub(crate) fn together<T: DeserializeOwned>(mut workers: Vec<Worker>) -> Result<Vec<T>> {
    workers.iter().try_for_each(Worker::until_ready)?;
    workers.iter_mut().try_for_each(Worker::go)?;
    workers.iter().map(Worker::until_done).collect()
}

/// A worker counts as stuck if it sends nothing for this long, or if it takes this long to stop.
/// This is far longer than a worker needs, even on a busy machine.
const TIMEOUT: Duration = Duration::from_secs(30);

/// The tour waits for a worker's message in intervals of this length, and counts the intervals. So
/// if the tour itself is stopped, for example by Ctrl-Z, the whole stop counts as only one
/// interval.
const PIECE: Duration = Duration::from_secs(1);

/// Forwards a worker's messages until its stdout ends. Updates the progress counter here, because
/// the receiver of the messages may be waiting for another worker.
fn listen(stdout: ChildStdout, news: &Sender<News>, counter: &Progress) {
    for line in BufReader::new(stdout).lines().map_while(io::Result::ok) {
        let heard = serde_json::from_str(&line)
            .unwrap_or_else(|_| News::Failed(format!("sent an invalid message: {line:.100}")));
        if let News::Booked(more) = heard {
            counter.add(more);
        }
        if news.send(heard).is_err() {
            return;
        }
    }
}

/// An order from the tour to a worker.
#[derive(Serialize, Deserialize)]
pub(crate) enum Order {
    /// The task to run.
    Task(Task),
    /// Continue after [`News::Ready`].
    Go,
}

/// A report from a worker to the tour.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum News {
    /// The worker waits for [`Order::Go`].
    Ready,
    /// The worker has done this many more payments or jobs. The tour adds the number to its
    /// progress counter.
    Booked(usize),
    /// The worker has finished its task, with this result.
    Done(Value),
    /// The worker has failed, for this reason.
    Failed(String),
}

/// Runs the task that arrives on stdin, and reports its result on stdout.
pub(crate) fn run() -> ExitCode {
    die_with_the_tour();
    let mut link = TourLink;
    match work(&mut link) {
        Ok(done) => {
            link.tell(&News::Done(done));
            ExitCode::SUCCESS
        }
        Err(error) => {
            link.tell(&News::Failed(in_one_line(&*error)));
            ExitCode::FAILURE
        }
    }
}

fn work(link: &mut TourLink) -> Result<Value> {
    match TourLink::order()? {
        Order::Task(task) => task.work(link),
        Order::Go => Err("the tour sent `Go` before a task".into()),
    }
}

/// The connection to the tour, in a worker.
pub(crate) struct TourLink;

impl TourLink {
    /// Reports that the worker is ready, and waits for [`Order::Go`].
    pub(crate) fn ready(&mut self) -> Result<()> {
        self.tell(&News::Ready);
        match Self::order()? {
            Order::Go => Ok(()),
            Order::Task(_) => Err("the tour sent a second task".into()),
        }
    }

    /// Sends a report to the tour. Errors are ignored: if the tour has ended, the next wait for an
    /// order returns an error.
    pub(crate) fn tell(&mut self, news: &News) {
        if let Ok(line) = serde_json::to_string(news) {
            let _ = writeln!(io::stdout(), "{line}");
        }
    }

    fn order() -> Result<Order> {
        let mut line = String::new();
        match io::stdin().read_line(&mut line).context("cannot read the tour's orders")? {
            0 => Err("the tour has ended".into()),
            _ => serde_json::from_str(&line).context("the tour sent an invalid order"),
        }
    }
}

/// Makes the kernel kill this process when the tour ends, because a stopped process would not
/// notice that the tour has ended. This works only on Linux. On Windows, the tour arranges it. On
/// other systems, a running process ends after its task, or when it next waits for an order.
fn die_with_the_tour() {
    #[cfg(target_os = "linux")]
    {
        use rustix::process::{Signal, set_parent_process_death_signal};
        // If this fails, the process ends as on other systems.
        let _ = set_parent_process_death_signal(Some(Signal::KILL));
    }
}
