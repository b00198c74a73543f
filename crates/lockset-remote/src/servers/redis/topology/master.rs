//! Runs scripts on the master that sentinels name, and follows a failover.
//!
//! A deposed master runs on as a master for about ten seconds, and grants and renews locks of which
//! its successor knows nothing. So its own word is not enough. An answer counts only if one of the
//! following shows that the next master has what the script wrote:
//!
//! 1. The sentinels still name this master, and promote no replica. They were asked at most
//!    [`WARNING`] before the answer came, or after it.
//! 2. Too few sentinels vouch for the master, but all its replicas have acknowledged the write.
//!
//! Any other answer is dropped, and the script is repeated on the new master.

use std::sync::Arc;
use std::time::{Duration, Instant};

use redis::FromRedisValue;
use tokio::sync::Mutex as AsyncMutex;
use tokio::time::{sleep, timeout};

use super::FOLLOW;
use super::sentinel::{Place, Sentinels, Standing, View, Watch};
use crate::clock::now;
use crate::mutex::Mutex;
use crate::servers::net::Tries;
use crate::servers::redis::config::parameters::Options;
use crate::servers::redis::connection::{Answer, SendMode, Server};
use crate::servers::redis::ops::wait::Waiting;
use crate::servers::redis::protocol::call::Call;
use crate::store::{StoreError, Wake};

/// For how long the sentinels' word holds.
///
/// A sentinel makes one step of a failover in each tick of its timer, and the ticks are more than
/// 50 ms apart. It reports the failover two steps before it promotes the replica. So at least
/// another 50 ms are left for the last accepted write to reach the replica.
const WARNING: Duration = Duration::from_millis(50);

/// How long a call waits for the end of a promotion, which usually takes a little over a second.
const PROMOTION: Duration = Duration::from_secs(3);

/// How often the sentinels are asked while the master leaves a call unanswered.
const RECHECK_PERIOD: Duration = Duration::from_millis(200);

/// The time limit for the replicas to acknowledge. The connection is blocked meanwhile.
const REPLICATION: Duration = Duration::from_millis(200);

pub(crate) struct Master {
    watch: Arc<Watch>,
    options: Options,
    waiting: Arc<Waiting>,
    current: Mutex<Option<Current>>,
    /// The latest question to the replicas. Locked while they are asked, so that concurrent calls
    /// ask only once.
    copied: AsyncMutex<Option<Copied>>,
}

/// The server that the sentinels have named last.
struct Current {
    place: Place,
    server: Arc<Server>,
    /// When the sentinels were asked.
    named: Instant,
    /// Whether its latest answer counted. If not, nothing is sent before it is confirmed again.
    is_trusted: bool,
}

struct Copied {
    place: Place,
    asked: Instant,
    copies: Copies,
}

/// Whether all replicas have all earlier writes of a master.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Copies {
    Complete,
    Unconfirmed,
    MasterIsSilent,
}

/// Why a try of a call has failed.
enum Failure {
    /// The master is changing, so another try is worth it.
    Passing(StoreError),
    Final(StoreError),
}

impl Master {
    pub(crate) fn new(sentinels: Sentinels, options: &Options, waiting: &Arc<Waiting>) -> Self {
        Self {
            watch: Arc::new(Watch::new(sentinels)),
            options: options.clone(),
            waiting: Arc::clone(waiting),
            current: Mutex::default(),
            copied: AsyncMutex::default(),
        }
    }

    /// Runs a script, and repeats it if the master changes meanwhile.
    pub(crate) async fn run<'s, T: FromRedisValue>(
        &self,
        call: &(impl Fn(&Arc<str>) -> Call<'s> + Send + Sync),
    ) -> Result<Answer<T>, StoreError> {
        let until = now() + PROMOTION;
        let mut tries = Tries::default();
        let mut is_first = true;
        loop {
            match self.run_once(call).await {
                Ok(answer) => {
                    let repeated = answer.repeated || tries.may_have_run();
                    return Ok(Answer { repeated, ..answer });
                }
                Err(Failure::Passing(error)) if is_first || now() < until => tries.failed(error),
                Err(Failure::Passing(error)) => return Err(tries.error(error).timed_out()),
                Err(Failure::Final(error)) => return Err(tries.error(error)),
            }
            if !core::mem::take(&mut is_first) {
                sleep(WARNING).await;
            }
        }
    }

    /// Waits for a waiter's `news`. Rejects a grant by a master that may be deposed.
    pub(crate) async fn wait(
        &self,
        news: impl Future<Output = Result<Wake, StoreError>>,
    ) -> Result<Wake, StoreError> {
        // If the master has changed since the attempt, the waiter expects no grant any more.
        let Some(server) = self.server() else { return Ok(Wake::Retry) };
        let wake = tokio::select! {
            biased;
            wake = news => wake?,
            () = self.replaced(&server, FOLLOW) => return Ok(Wake::Retry),
        };
        if matches!(wake, Wake::Granted(_)) {
            let master = self.confirm(now()).await;
            if !master.is_ok_and(|master| Arc::ptr_eq(&master, &server)) {
                return Ok(Wake::Retry);
            }
        }
        Ok(wake)
    }

    /// Leaves the master if the sentinels name another one.
    pub(crate) async fn check(&self) {
        self.follow(&*self.watch.view(now(), FOLLOW).await);
    }

    /// Whether a sentinel has answered lately, so that a master that has failed will be replaced.
    pub(crate) fn is_watched(&self) -> bool {
        self.watch.latest().is_some_and(|view| view.is_answered)
    }

    async fn run_once<'s, T: FromRedisValue>(
        &self,
        call: &(impl Fn(&Arc<str>) -> Call<'s> + Send + Sync),
    ) -> Result<Answer<T>, Failure> {
        let server = match self.trusted() {
            Some(server) => server,
            None => self.confirm(now()).await?,
        };
        // The sentinels answer while the script runs, so the call takes one round trip.
        self.watch.refresh(WARNING / 2);
        let replaced = || StoreError::interrupted("the sentinels have replaced the master");
        let answer = tokio::select! {
            biased;
            answer = server.run(SendMode::Plain, call) => answer,
            () = self.replaced(&server, RECHECK_PERIOD) => return Err(Failure::Passing(replaced())),
        };
        let doubt = match self.confirm(now()).await {
            Ok(master) if Arc::ptr_eq(&master, &server) => return answer.map_err(Failure::Final),
            Ok(_) => replaced(),
            Err(Failure::Passing(why) | Failure::Final(why)) => {
                StoreError::interrupted(why.text()).caused_by([&why])
            }
        };
        Err(Failure::Passing(answer.err().unwrap_or(doubt)))
    }

    /// Returns the master, if what it has written before `at` will survive a failover.
    async fn confirm(&self, at: Instant) -> Result<Arc<Server>, Failure> {
        let view = self.watch.view(at, WARNING).await;
        let master = self.judge(&view, at).await;
        if let Some(current) = &mut *self.current.lock() {
            current.is_trusted = master.as_ref().is_ok_and(|it| Arc::ptr_eq(it, &current.server));
        }
        master
    }

    async fn judge(&self, view: &View, at: Instant) -> Result<Arc<Server>, Failure> {
        let promoting = || {
            let why = "a failover is in progress: the sentinels are promoting a replica";
            Failure::Passing(StoreError::not_now(why))
        };
        let named = view.master.as_ref().map_err(|error| Failure::Final(error.for_another()))?;
        let server = self.follow(view).ok_or_else(promoting)?;
        match &named.standing {
            Standing::Vouched => Ok(server),
            Standing::Promoting => Err(promoting()),
            Standing::Disputed => Err(promoting()),
            Standing::Doubtful(why) => {
                let doubt = StoreError::not_now(format!(
                    "the master may be deposed: {why}, and its replicas do not confirm it either \
                     (that needs all of them, and the permission +wait)"
                ));
                match self.copies(&server, &named.place, named.replicas, at).await {
                    Copies::Complete => Ok(server),
                    Copies::Unconfirmed => Err(Failure::Final(doubt)),
                    Copies::MasterIsSilent => Err(Failure::Final(doubt.timed_out())),
                }
            }
        }
    }

    /// Asks whether this many replicas have all that `server` has written before `at`.
    async fn copies(
        &self,
        server: &Arc<Server>,
        place: &Place,
        replicas: u32,
        at: Instant,
    ) -> Copies {
        if replicas == 0 {
            // No server can be promoted.
            return Copies::Complete;
        }
        let mut copied = self.copied.lock().await;
        if let Some(copied) = copied.as_ref().filter(|it| it.asked >= at && it.place == *place) {
            return copied.copies;
        }
        let asked = now();
        let reached = tokio::select! {
            biased;
            reached = server.reach() => reached,
            () = self.replaced(server, RECHECK_PERIOD) => {
                Err(StoreError::not_now("it has been replaced").timed_out())
            }
        };
        let copies = match reached {
            Ok(()) => match timeout(REPLICATION * 3, server.copies(replicas, REPLICATION)).await {
                Ok(Ok(copies)) if copies >= replicas => Copies::Complete,
                Ok(_) => Copies::Unconfirmed,
                Err(_) => Copies::MasterIsSilent,
            },
            Err(error) if error.is_timeout() => Copies::MasterIsSilent,
            Err(_) => Copies::Unconfirmed,
        };
        *copied = Some(Copied { place: place.clone(), asked, copies });
        copies
    }

    /// Resolves when the sentinels name another master than `server`. Asks them after each `pause`.
    async fn replaced(&self, server: &Arc<Server>, pause: Duration) {
        loop {
            sleep(pause).await;
            let view = self.watch.view(now(), pause).await;
            if self.follow(&view).is_some_and(|master| !Arc::ptr_eq(&master, server)) {
                return;
            }
        }
    }

    /// Returns the master that `view` names, and leaves the previous master. Returns `None` if the
    /// view names none, or if a later view has named another master.
    fn follow(&self, view: &View) -> Option<Arc<Server>> {
        let place = &view.master.as_ref().ok()?.place;
        let mut current = self.current.lock();
        match &*current {
            Some(current) if current.place == *place => return Some(Arc::clone(&current.server)),
            Some(current) if current.named > view.asked => return None,
            // This comes first, so that no waiter takes the old master's grant for the new one's.
            Some(current) => current.server.close(),
            None => {}
        }
        let server = Server::new(self.watch.address_at(place), &self.options, &self.waiting);
        let server = Arc::new(server);
        *current = Some(Current {
            place: place.clone(),
            server: Arc::clone(&server),
            named: view.asked,
            is_trusted: false,
        });
        Some(server)
    }

    fn server(&self) -> Option<Arc<Server>> {
        self.current.lock().as_ref().map(|current| Arc::clone(&current.server))
    }

    fn trusted(&self) -> Option<Arc<Server>> {
        let current = self.current.lock();
        let trusted = current.as_ref().filter(|it| it.is_trusted && !self.watch.has_news());
        trusted.map(|current| Arc::clone(&current.server))
    }
}
