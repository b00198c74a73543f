//! Asks the sentinels which server is the master, and whether they are replacing it. Sentinels are
//! Redis processes that watch the master, and promote a replica if the master fails.
//!
//! Only the sentinel that leads a failover knows of it before the promotion. So a *survey* asks all
//! sentinels, also those that the URL does not list.

mod report;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use tokio::sync::{Mutex as AsyncMutex, OwnedMutexGuard, mpsc};
use tokio::time::timeout_at;

use crate::clock::now;
use crate::mutex::Mutex;
use crate::servers::redis::config;
use crate::servers::redis::connection::{Address, Lister};
use crate::store::StoreError;
use report::{Report, Sentinel};

/// How long a survey waits for the remaining sentinels, once enough have answered.
const GRACE: Duration = Duration::from_millis(150);

/// For how long the news of a failover outweighs sentinels that name an earlier master. They hear of
/// a failover within seconds. If they persist, they have been set up anew.
const REMEMBERED: Duration = Duration::from_secs(10);

/// Sentinels that watch over the same master.
#[derive(Clone)]
pub(crate) struct Sentinels {
    pub(crate) sentinels: Vec<Address>,
    /// The master's connection settings. In place of the host, the settings contain the name by
    /// which the sentinels know the master.
    pub(crate) master: Address,
}

/// A server's host and port.
pub(crate) type Place = (String, u16);

/// The result of a survey.
pub(crate) struct View {
    /// A point in time before any sentinel answered.
    pub(crate) asked: Instant,
    /// Whether any sentinel has named a master in this survey.
    pub(crate) is_answered: bool,
    /// An error if no survey so far has found a master.
    pub(crate) master: Result<Named, StoreError>,
}

/// The master, as the sentinels know it.
#[derive(Clone)]
pub(crate) struct Named {
    pub(crate) place: Place,
    pub(crate) standing: Standing,
    /// How many replicas could be promoted.
    pub(crate) replicas: u32,
    /// The number of the failover that made this server the master.
    epoch: u64,
    /// When a sentinel last named it.
    heard: Instant,
}

#[derive(Clone)]
pub(crate) enum Standing {
    /// So many sentinels vouch for the master that the others cannot have elected a leader.
    Vouched,
    /// A sentinel is promoting a replica.
    Promoting,
    /// The master is new, and too few sentinels have heard of it.
    Disputed,
    /// Too few sentinels vouch for the master, for this reason.
    Doubtful(String),
}

/// The connections to the sentinels, and the latest survey.
///
/// # Notes about memory ordering
///
/// `has_news` guards no other data, so all its accesses are relaxed.
pub(crate) struct Watch {
    settings: Sentinels,
    latest: Mutex<Option<Arc<View>>>,
    /// The listed sentinels, followed by those that they know. Locked during a survey.
    sentinels: Arc<AsyncMutex<Vec<Arc<Sentinel>>>>,
    /// Whether a sentinel has announced a new master since the latest survey began.
    has_news: Arc<AtomicBool>,
}

type Surveying = OwnedMutexGuard<Vec<Arc<Sentinel>>>;

impl Watch {
    pub(crate) fn new(settings: Sentinels) -> Self {
        let has_news = Arc::default();
        let listed = settings.sentinels.iter().map(|it| Sentinel::new(it.clone(), &has_news));
        let sentinels = Arc::new(AsyncMutex::new(listed.collect()));
        Self { settings, latest: Mutex::default(), sentinels, has_news }
    }

    /// Returns a survey that began at most `age` before `at`, or later.
    pub(crate) async fn view(self: &Arc<Self>, at: Instant, age: Duration) -> Arc<View> {
        loop {
            if let Some(view) = self.recent(at, age) {
                return view;
            }
            let surveying = Arc::clone(&self.sentinels).lock_owned().await;
            if self.recent(at, age).is_none() {
                // In a task of its own, so that it ends even if this caller gives up.
                if tokio::spawn(Arc::clone(self).survey(surveying)).await.is_err() {
                    // The runtime is shutting down. Let the caller's time limit end the loop.
                    tokio::task::yield_now().await;
                }
            }
        }
    }

    /// Starts a survey if the latest is older than `age`, and none is running.
    pub(crate) fn refresh(self: &Arc<Self>, age: Duration) {
        if self.recent(now(), age).is_none()
            && let Ok(surveying) = Arc::clone(&self.sentinels).try_lock_owned()
        {
            tokio::spawn(Arc::clone(self).survey(surveying));
        }
    }

    pub(crate) fn latest(&self) -> Option<Arc<View>> {
        self.latest.lock().clone()
    }

    pub(crate) fn has_news(&self) -> bool {
        self.has_news.load(Ordering::Relaxed)
    }

    /// Returns the address of a master at this place.
    pub(crate) fn address_at(&self, (host, port): &Place) -> Address {
        self.settings.master.listed(host, *port, Lister::Sentinels, &self.settings.sentinels)
    }

    fn recent(&self, at: Instant, age: Duration) -> Option<Arc<View>> {
        self.latest().filter(|view| view.asked + age >= at)
    }

    async fn survey(self: Arc<Self>, mut sentinels: Surveying) {
        let before = self.latest().and_then(|view| view.master.as_ref().ok().cloned());
        let mut survey = Survey::new(self.settings.sentinels.len(), before);
        self.has_news.store(false, Ordering::Relaxed);
        self.ask(&sentinels, &mut survey).await;
        let added = self.discover(&mut sentinels, &survey);
        self.ask(&added, &mut survey).await;
        *self.latest.lock() = Some(Arc::new(survey.view()));
    }

    /// Asks these sentinels at the same time, except those that still owe an answer. Once enough have
    /// answered, waits only briefly for the others, and not at all for those that failed last time.
    async fn ask(&self, sentinels: &[Arc<Sentinel>], survey: &mut Survey) {
        let (answer, mut answers) = mpsc::unbounded_channel();
        let mut expected = 0;
        for sentinel in sentinels {
            let is_expected = sentinel.has_answered();
            let name = config::host(&self.settings.master.settings);
            if let Some(report) = sentinel.ask(name, survey.listed) {
                expected += usize::from(is_expected);
                let answer = answer.clone();
                tokio::spawn(async move { drop(answer.send((is_expected, report.await))) });
            }
        }
        drop(answer);
        let mut until = None;
        loop {
            let is_enough = survey.is_enough();
            if is_enough && expected == 0 {
                return;
            }
            let knows_master = survey.before.is_some() || !survey.reports.is_empty();
            let next = if is_enough || (knows_master && expected == 0) {
                let until = *until.get_or_insert_with(|| now() + GRACE);
                timeout_at(until.into(), answers.recv()).await.ok().flatten()
            } else {
                answers.recv().await
            };
            let Some((was_expected, report)) = next else { return };
            expected -= usize::from(was_expected);
            survey.add(report);
        }
    }

    /// Updates the sentinels that the URL does not list, and returns the new ones. They get the
    /// settings of the first listed sentinel.
    fn discover(&self, sentinels: &mut Surveying, survey: &Survey) -> Vec<Arc<Sentinel>> {
        let known = survey.reports.iter().flat_map(|report| &report.others);
        let known: Vec<_> = known.collect();
        if known.is_empty() {
            return Vec::new();
        }
        let is_known = |it: &Sentinel| known.iter().any(|place| it.is_at(place));
        let found = sentinels.split_off(survey.listed);
        sentinels.extend(found.into_iter().filter(|it| is_known(it) || it.has_answered()));
        let before = sentinels.len();
        for place in known {
            if !sentinels.iter().any(|it| it.is_at(place)) {
                let named = &self.settings.sentinels;
                let address = named[0].listed(&place.0, place.1, Lister::Sentinels, named);
                sentinels.push(Sentinel::new(address, &self.has_news));
            }
        }
        sentinels[before..].to_vec()
    }
}

/// The answers of a survey so far.
struct Survey {
    asked: Instant,
    /// How many sentinels the URL lists.
    listed: usize,
    /// The master according to the earlier surveys.
    before: Option<Named>,
    /// One report of each sentinel that has named a master.
    reports: Vec<Report>,
    errors: Vec<StoreError>,
}

impl Survey {
    fn new(listed: usize, before: Option<Named>) -> Self {
        Self { asked: now(), listed, before, reports: Vec::new(), errors: Vec::new() }
    }

    fn add(&mut self, report: Result<Report, StoreError>) {
        match report {
            Ok(report) => self.reports.push(report),
            Err(error) => self.errors.push(error),
        }
    }

    /// Whether the outcome is clear, unless a remaining sentinel leads a failover.
    fn is_enough(&self) -> bool {
        self.best().is_some_and(|best| self.is_vouched(best))
    }

    /// Returns the report of the latest failover, or else the one with which most others agree.
    fn best(&self) -> Option<&Report> {
        let votes = |of: &Report| self.reports.iter().filter(|it| it.place == of.place).count();
        self.reports.iter().max_by_key(|report| (report.epoch, votes(report)))
    }

    /// A failover needs the votes of more than half of all sentinels.
    fn is_vouched(&self, best: &Report) -> bool {
        let vouching = self.reports.iter().filter(|it| it.place == best.place && !it.is_down);
        // A sentinel may have several addresses.
        let mut ids: Vec<_> = vouching.map(|report| &report.id).collect();
        ids.sort_unstable();
        ids.dedup();
        ids.len() * 2 >= best.sentinels.unwrap_or(self.listed)
    }

    fn view(self) -> View {
        let master = match (self.best(), &self.before) {
            (Some(best), Some(before))
                if best.epoch < before.epoch && self.asked < before.heard + REMEMBERED =>
            {
                Ok(Named { standing: Standing::Disputed, ..before.clone() })
            }
            (Some(best), _) => Ok(Named {
                place: best.place.clone(),
                standing: self.standing(best),
                replicas: best.replicas.unwrap_or(1),
                epoch: best.epoch,
                heard: self.asked,
            }),
            (None, Some(before)) => {
                let why = format!("no sentinel names it ({})", self.failure().text());
                Ok(Named { standing: Standing::Doubtful(why), ..before.clone() })
            }
            (None, None) => Err(self.failure()),
        };
        View { asked: self.asked, is_answered: !self.reports.is_empty(), master }
    }

    fn standing(&self, best: &Report) -> Standing {
        if self.reports.iter().any(|report| report.is_promoting) {
            Standing::Promoting
        } else if self.is_vouched(best) {
            Standing::Vouched
        } else if self.reports.iter().any(|report| report.epoch < best.epoch) {
            Standing::Disputed
        } else if self.reports.iter().any(|report| report.is_down) {
            Standing::Doubtful("the sentinels cannot reach it".to_owned())
        } else {
            let why = "fewer than half of the sentinels name it (they also count sentinels that \
                       are gone for good, until each has had SENTINEL RESET)";
            Standing::Doubtful(why.to_owned())
        }
    }

    fn failure(&self) -> StoreError {
        if self.errors.is_empty() {
            return StoreError::unreachable("no sentinel answers").timed_out();
        }
        StoreError::of_many(&self.errors, 1)
    }
}
