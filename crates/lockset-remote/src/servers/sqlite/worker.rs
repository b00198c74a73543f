//! The thread that runs a store's transactions, tells its waiters of their grants, and tidies up.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{self, Receiver, Sender, TryRecvError};
use std::sync::{Arc, MutexGuard, Weak};
use std::time::{Duration, Instant};
use std::{io, mem, slice};

use tokio::sync::oneshot;

use super::acquire::Ledger;
use super::connection::Database;
use super::shutdown::{self, StoreThread};
use super::tidy::Chores;
use super::wait::Waiting;
use super::wake::{Listener, Signal, Socket};
use crate::mutex::Mutex;
use crate::process::is_driver;
use crate::store::StoreError;

/// Runs jobs on one connection. The jobs of each [`Lane`] run in the order in which they were sent.
///
/// SQLite's calls block, and the thread that renews all leases must not block. So a separate worker
/// thread runs the jobs. The worker thread sleeps until a signal (a datagram) arrives on its
/// socket. A signal means that there is a new job, or that another process has granted a lock to a
/// waiter in this process. The worker thread ends when this value is dropped.
///
/// A caller that blocks anyway may borrow the connection while the worker thread does not need it.
#[derive(Debug)]
pub(super) struct Worker {
    /// `None` only during `drop`.
    lanes: Option<[Sender<Job>; 2]>,
    signal: Signal,
    /// Weak, so that the worker thread closes the database: closing may wait for the disk.
    shared: Weak<Shared>,
    store_thread: Arc<StoreThread>,
    /// Whether only leases and waits still refer to the store.
    is_left_to_leases: AtomicBool,
    /// Whether `drop` waits until the database is closed.
    waits_for_close: AtomicBool,
    /// Keeps the socket open if the worker thread panics. Otherwise other processes would conclude
    /// that this process is dead, and take over its leases, although the holders still rely on
    /// them.
    _socket: Arc<Socket>,
}

type Job = Box<dyn FnOnce(&mut State) + Send>;

/// A queue of jobs. The two lanes take turns, so a renewal never waits for a crowd of attempts.
#[derive(Clone, Copy)]
enum Lane {
    Common,
    Renewals,
}

/// The way to a job's caller. It is closed if the caller has given up.
pub(super) type Reply<T> = oneshot::Sender<Result<T, StoreError>>;

/// The state of the worker thread.
pub(super) struct State {
    pub(super) shared: Arc<Shared>,
    pub(super) waiting: Waiting,
    listener: Listener,
    chores: Chores,
}

/// What the worker thread shares with blocking callers.
#[derive(Debug)]
pub(super) struct Shared {
    database: Mutex<Database>,
    /// Set while the worker thread waits for `database`. The mutex is not fair, so without this
    /// flag, a busy caller could keep the worker thread from renewing leases.
    is_wanted: AtomicBool,
    /// The address at which the worker thread listens.
    pub(super) address: String,
}

impl Shared {
    /// Returns the database for the worker thread.
    pub(super) fn database(&self) -> MutexGuard<'_, Database> {
        // Relaxed: the flag is only a hint. The mutex guards the data.
        self.is_wanted.store(true, Ordering::Relaxed);
        let database = self.database.lock();
        self.is_wanted.store(false, Ordering::Relaxed);
        database
    }

    /// Calls [`Database::write`], for the worker thread.
    pub(super) fn write<T>(
        &self,
        until: Instant,
        work: impl Fn(&mut Ledger<'_>) -> rusqlite::Result<T>,
    ) -> Result<T, StoreError> {
        self.database().write(until, &self.address, work)
    }
}

/// How long a caller that has borrowed the connection waits for the transactions of others. A
/// longer wait is left to the worker thread, so that the caller notices its deadline and the
/// process's end.
const BORROWED: Duration = Duration::from_millis(2);

impl Worker {
    pub(super) fn start(database: Database) -> io::Result<Self> {
        let (common, common_jobs) = mpsc::channel();
        let (renewals, renewal_jobs) = mpsc::channel();
        let (listener, signal) = Listener::create()?;
        let socket = Arc::clone(&listener.socket);
        let shared = Arc::new(Shared {
            database: Mutex::new(database),
            is_wanted: AtomicBool::new(false),
            address: listener.address.clone(),
        });
        let weak = Arc::downgrade(&shared);
        let state = State { shared, waiting: Waiting::new(), listener, chores: Chores::new() };
        Ok(Self {
            lanes: Some([common, renewals]),
            signal,
            shared: weak,
            store_thread: StoreThread::start(move |store_thread| {
                state.work(&[common_jobs, renewal_jobs], store_thread)
            })?,
            is_left_to_leases: AtomicBool::new(false),
            waits_for_close: AtomicBool::new(true),
            _socket: socket,
        })
    }

    /// Like [`Database::write`], on the calling thread. Changes nothing and returns `None` if the
    /// connection is in use, or if the database refuses the transaction for now.
    pub(super) fn write_here<T>(
        &self,
        work: impl Fn(&mut Ledger<'_>) -> rusqlite::Result<T>,
    ) -> Option<Result<T, StoreError>> {
        // Relaxed: see `Shared::database`.
        let shared = self.shared.upgrade().filter(|it| !it.is_wanted.load(Ordering::Relaxed))?;
        let mut database = shared.database.try_lock()?;
        let work = |ledger: &mut Ledger<'_>| {
            Ok((work(ledger)?, ledger.signals.is_left_to_poll(&shared.address)))
        };
        match database.write(Instant::now() + BORROWED, &shared.address, work) {
            Err(error) => (!error.is_not_now()).then_some(Err(error)),
            Ok((answer, has_own_waiter)) => {
                // Where the address does not reach the worker thread, its own signal still does.
                if has_own_waiter {
                    self.signal.send();
                }
                Some(Ok(answer))
            }
        }
    }

    /// Runs a job and returns its answer. If the caller gives up before the job starts, the job is
    /// skipped.
    pub(super) async fn run<T: Send + 'static>(
        &self,
        job: impl FnOnce(&Shared) -> Result<T, StoreError> + Send + 'static,
    ) -> Result<T, StoreError> {
        self.ask(move |shared, reply| drop(reply.send(job(shared)))).await
    }

    /// Like [`run`](Self::run), for a transaction that renews leases. It may overtake other jobs.
    pub(super) async fn renew<T: Send + 'static>(
        &self,
        until: Instant,
        work: impl Fn(&mut Ledger<'_>) -> rusqlite::Result<T> + Send + 'static,
    ) -> Result<T, StoreError> {
        let job = move |shared: &Shared, reply: Reply<T>| {
            drop(reply.send(shared.write(until, work)));
        };
        self.ask_in(Lane::Renewals, job).await
    }

    /// Like [`run`](Self::run), for a job that must know whether its caller is still there.
    pub(super) async fn ask<T: Send + 'static>(
        &self,
        job: impl FnOnce(&Shared, Reply<T>) + Send + 'static,
    ) -> Result<T, StoreError> {
        self.ask_in(Lane::Common, job).await
    }

    async fn ask_in<T: Send + 'static>(
        &self,
        lane: Lane,
        job: impl FnOnce(&Shared, Reply<T>) + Send + 'static,
    ) -> Result<T, StoreError> {
        let (reply, answer) = oneshot::channel();
        let job = move |state: &mut State| {
            if !reply.is_closed() {
                job(&state.shared, reply);
            }
        };
        self.send_in(lane, Box::new(job))?;
        answer.await.map_err(StoreError::interrupted)?
    }

    pub(super) fn send(&self, job: Job) -> Result<(), StoreError> {
        self.send_in(Lane::Common, job)
    }

    fn send_in(&self, lane: Lane, job: Job) -> Result<(), StoreError> {
        let gone = || StoreError::unreachable("the thread of the connection has ended");
        self.store_thread.job_is_sent();
        if self.lanes.as_ref().is_none_or(|lanes| lanes[lane as usize].send(job).is_err()) {
            self.store_thread.job_is_done();
            return Err(gone());
        }
        self.signal.send();
        Ok(())
    }

    /// Lets the driver finish with the store, so that the caller is the one that drops it.
    pub(super) fn wind_down(&self) {
        if !is_driver() {
            shutdown::settle(slice::from_ref(&self.store_thread));
        }
        // Relaxed: here and below, the count of references to the store orders the flags before
        // `drop`.
        self.is_left_to_leases.store(true, Ordering::Relaxed);
        // Relaxed: as above. This caller blocks, whatever releases came before it.
        self.waits_for_close.store(true, Ordering::Relaxed);
    }

    /// Records a release whose caller does not block. That caller may turn out to drop the store.
    pub(super) fn releases_in_background(&self) {
        // Relaxed: see `wind_down`.
        if self.is_left_to_leases.load(Ordering::Relaxed) {
            self.waits_for_close.store(false, Ordering::Relaxed);
        }
    }
}

impl Drop for Worker {
    fn drop(&mut self) {
        if self.store_thread.process.is_gone() {
            // The thread runs only in the parent, and may have been using the channels.
            return mem::forget(self.lanes.take());
        }
        self.store_thread.begin_to_close();
        self.lanes = None;
        self.signal.send();
        // The driver has to renew the leases of other stores.
        if *self.waits_for_close.get_mut() && !is_driver() {
            self.store_thread.join();
        }
    }
}

impl State {
    fn work(mut self, lanes: &[Receiver<Job>; 2], store_thread: &StoreThread) {
        loop {
            let mut is_idle = true;
            let mut is_dropped = true;
            for lane in lanes {
                let job = lane.try_recv();
                is_dropped &= matches!(job, Err(TryRecvError::Disconnected));
                if let Ok(job) = job {
                    job(&mut self);
                    store_thread.job_is_done();
                    is_idle = false;
                }
            }
            if is_dropped {
                return;
            }
            // These run between jobs too, because the jobs of a busy store may never run out.
            self.chores.do_if_due(&self.shared);
            let until_check = self.waiting.check_if_due(&self.shared);
            if is_idle {
                self.waiting.report_grants(&self.shared);
                // If a job has been added meanwhile, its signal ends this sleep at once.
                self.listener.listen(until_check.unwrap_or(Duration::MAX).min(self.chores.pause()));
            }
        }
    }
}
