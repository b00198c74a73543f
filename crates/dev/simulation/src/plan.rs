//! What the random seed of a simulated run decides in advance: the machines, their clocks, the
//! network, and the faults.

use std::time::Duration;

use fastrand::Rng;

use crate::servers::Clock;
use crate::world::{STEP, duration};
use crate::{CROWDED, FLEETS, FORGETFUL};

/// The plan of a run, drawn from its seed.
pub(crate) struct Plan {
    /// The source of random numbers during the run.
    pub(crate) rng: Rng,
    /// Each master's clock. The masters are the servers that keep the locks.
    pub(crate) clocks: Vec<Clock>,
    /// Whether the masters queue waiters and push grants to them.
    pub(crate) has_queues: bool,
    pub(crate) processes: usize,
    /// Each process's time of day.
    pub(crate) days: Vec<Day>,
    /// Whether every process's time of day is correct during the whole run.
    pub(crate) has_right_time: bool,
    pub(crate) ttl: Duration,
    /// The length of the period in which faults may begin. The period starts when the quorum is
    /// ready. A fault may be repaired after the period has ended.
    pub(crate) trouble: Duration,
    /// The latency from each process to each master. Each pair holds the minimum latency and the
    /// longest random delay that is added to that minimum.
    pub(crate) ways: Vec<Vec<(Duration, Duration)>>,
    /// Whether the masters get some questions twice while faults happen.
    pub(crate) has_copies: bool,
    /// Whether the run has no faults, so that no lease may be lost while it is being renewed.
    pub(crate) is_faultless: bool,
    /// Whether the only faults are those of a minority of the masters.
    pub(crate) is_fleet: bool,
    /// Whether a single master goes back to its snapshot now and then.
    pub(crate) forgets: bool,
    /// `None` if each process has one task.
    pub(crate) crowd: Option<Crowd>,
}

/// The tasks that share the `Locks` of each process, and what its store offers them.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Crowd {
    /// How many tasks take turns on one lock, mostly for a few milliseconds.
    pub(crate) contenders: usize,
    /// How many tasks keep other locks for long enough to renew them.
    pub(crate) keepers: usize,
    pub(crate) has_relay: bool,
    pub(crate) renewals_per_call: usize,
    /// Whether a waiter is sent without waiting for the releases of its lock, and may overtake them.
    pub(crate) pipelines_waiters: bool,
}

/// A time of day: its value at the start, and whether it advances.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Day {
    pub(crate) start: Duration,
    pub(crate) advances: bool,
}

/// The correct time of day at the start. Fences (fencing tokens) are derived from the time of day,
/// so a small value keeps the fences easy to read.
const EPOCH: Duration = Duration::from_secs(1);

impl Plan {
    pub(crate) fn of(seed: u64) -> Self {
        let plan = Self::with_quorum(seed);
        // With this TTL, the time limit of an exchange is several round trips.
        let ttl = Duration::from_millis(500);
        match seed {
            ..CROWDED => plan,
            CROWDED..FLEETS => plan.crowded(seed),
            FLEETS..FORGETFUL => {
                Self { ttl, trouble: ttl * 10, has_copies: false, is_fleet: true, ..plan }
            }
            FORGETFUL.. => Self { is_faultless: false, forgets: true, ..plan.crowded(seed) },
        }
    }

    fn with_quorum(seed: u64) -> Self {
        let mut rng = Rng::with_seed(seed);
        let masters = if rng.u8(..3) == 0 { 5 } else { 3 };
        let processes = rng.usize(2..=4);
        // Most TTLs are short, because each simulated millisecond takes computing time. Some are
        // long, because the clocks drift further apart during a long lease.
        let ttl = [200, 300, 300, 500, 1000, 2000][rng.usize(..6)];
        let ttl = Duration::from_millis(ttl);
        let rounds = if ttl.as_secs() > 0 { rng.u32(2..=4) } else { rng.u32(5..=10) };
        let drift = rng.u8(..4);
        let clocks = (0..masters).map(|_| clock(&mut rng, drift)).collect();
        // If the time of day stays zero, fences depend only on the masters' counters.
        let advances = rng.bool();
        let has_right_time = advances && rng.bool();
        let day = |rng: &mut Rng| {
            let skew = if has_right_time { Duration::ZERO } else { skew(rng) };
            let start = if advances { EPOCH + skew } else { Duration::ZERO };
            Day { start, advances }
        };
        let days = (0..processes).map(|_| day(&mut rng)).collect();
        let mut way = || {
            let least = Duration::from_millis(rng.u64(1..=3));
            (least, Duration::from_millis([0, 0, 1, 5][rng.usize(..4)]))
        };
        let ways = (0..processes).map(|_| (0..masters).map(|_| way()).collect()).collect();
        let has_queues = rng.bool();
        let trouble = ttl * rounds;
        let has_copies = seed.is_multiple_of(4);
        Self {
            clocks,
            has_queues,
            processes,
            days,
            has_right_time,
            ttl,
            trouble,
            ways,
            has_copies,
            is_faultless: false,
            is_fleet: false,
            forgets: false,
            crowd: None,
            rng,
        }
    }

    /// Gives each process several tasks. Most such plans have a single master, because a quorum
    /// does not pass leases on.
    fn crowded(mut self, seed: u64) -> Self {
        let rng = &mut self.rng;
        if rng.u8(..8) != 0 {
            self.clocks.truncate(1);
            self.ways.iter_mut().for_each(|ways| ways.truncate(1));
            self.has_queues = true;
            self.is_faultless = rng.u8(..6) == 0;
        }
        self.processes = self.processes.min(rng.usize(1..=3));
        // A crowd makes many more exchanges in the same time.
        self.ttl = self.ttl.min(Duration::from_millis(300));
        self.trouble = self.ttl * rng.u32(4..=8);
        self.has_copies = !self.is_faultless && rng.bool();
        let contenders = if self.clocks.len() == 1 { rng.usize(2..=7) } else { 2 };
        // So many leases need more batches than the engine sends at once.
        let is_throng = self.clocks.len() == 1 && self.processes == 1 && rng.u8(..4) == 0;
        self.crowd = Some(Crowd {
            contenders,
            keepers: if is_throng { 40 } else { rng.usize(1..=5) },
            has_relay: rng.u8(..6) != 0,
            renewals_per_call: [1, 2, 3, 64][rng.usize(..4)],
            pipelines_waiters: self.clocks.len() == 1 && !seed.is_multiple_of(2),
        });
        self
    }
}

/// Draws the clock of a master. The clock runs fast or slow by at most 1 %. Leases tolerate that
/// much drift. `drift` selects how to choose the rate: any rate in this range, one of the two
/// extremes, the fastest rate, or the exact rate.
fn clock(rng: &mut Rng, drift: u8) -> Clock {
    let rate = match drift {
        0 => rng.u32(990_000..=1_010_000),
        1 => [990_000, 1_010_000][rng.usize(..2)],
        2 => 1_010_000,
        _ => 1_000_000,
    };
    Clock { rate, offset: Duration::from_millis(rng.u64(..100_000)) }
}

/// Draws how far a process's time of day is ahead: less than a millisecond for about half of the
/// processes, and up to 20 seconds for the others.
fn skew(rng: &mut Rng) -> Duration {
    match rng.u8(..4) {
        0 => Duration::from_millis(rng.u64(..20_000)),
        1 => Duration::from_millis(rng.u64(..200)),
        _ => Duration::from_micros(rng.u64(..1000)),
    }
}

/// A fault or its repair. Processes and masters are identified by index.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Fault {
    Stop { process: usize },
    Resume { process: usize },
    Kill { process: usize },
    Start { process: usize },
    // Messages are held back until they are released or lost.
    Hold(Link),
    Release(Link),
    Lose(Link),
    // Messages in one direction are lost: those to the server, or those from it.
    Sever { link: Link, to_master: bool },
    Mend { link: Link, to_master: bool },
    // Messages take this long.
    Slow { link: Link, way: Duration },
    Quick(Link),
    // Messages in transit are sometimes lost.
    Shake { link: Link, rate: f64 },
    Calm(Link),
    // The master dies. Its stored data stays.
    Crash { master: usize },
    Restart { master: usize, with: Data },
    // The master saves a snapshot.
    Save { master: usize },
    // The master's clock is set forward by this time.
    Forward { master: usize, by: Duration },
    // The master's clock is set back by this time, but its offset does not fall below zero.
    Back { master: usize, by: Duration },
    // The process's `Day::start` is set to `to`, unless its time of day stands still.
    Skew { process: usize, to: Duration },
}

/// The data with which a master restarts.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Data {
    All,
    /// The data of its latest snapshot.
    Old,
    Nothing,
}

/// The link between a process and a server. `server` is the index of a master. For the link to the
/// storage that the locks protect, `server` equals the number of masters.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct Link {
    pub(crate) process: usize,
    pub(crate) server: usize,
}

/// Draws the faults in the order in which they happen, each with the simulation step at which it
/// happens. Step 0 is the moment at which the quorum is ready.
pub(crate) fn draw_faults(plan: &mut Plan) -> Vec<(u64, Fault)> {
    if plan.is_faultless {
        return Vec::new();
    }
    if plan.is_fleet {
        return draw_minorities(plan);
    }
    let rng = &mut plan.rng;
    let steps = plan.trouble.div_duration_f64(STEP);
    let rounds = plan.trouble.div_duration_f64(plan.ttl);
    let count = (rounds * rng.f64() * 5.0) as usize + 1;
    let mut draft = Draft {
        masters: plan.clocks.len(),
        processes: plan.processes,
        // The only master whose clock may be set. This master never loses its data. A master that
        // has lost its data must wait for some time before it grants locks again, and a clock that
        // jumps would measure that wait wrongly.
        unsteady: rng.usize(..plan.clocks.len()),
        may_set_clocks: rng.u8(..3) == 0 && !plan.forgets,
        has_right_time: plan.has_right_time,
        ttl: plan.ttl,
        faults: Vec::new(),
    };
    for _ in 0..count {
        let at = (steps * rng.f64()) as u64;
        let length = plan.ttl.mul_f64(rng.f64() * 2.5).div_duration_f64(STEP) as u64 + 1;
        draft.add(rng, at, length);
    }
    if plan.forgets && draft.masters == 1 {
        for _ in 0..3 {
            let at = (steps * rng.f64()) as u64;
            draft.faults.extend([
                (at.saturating_sub(rng.u64(..100)), Fault::Save { master: 0 }),
                (at, Fault::Crash { master: 0 }),
                (at + rng.u64(1..30), Fault::Restart { master: 0, with: Data::Old }),
            ]);
        }
    }
    draft.faults.sort_by_key(|(at, _)| *at);
    draft.faults
}

/// Draws outages of one minority after the other. Between them, the masters have time to rejoin.
fn draw_minorities(plan: &mut Plan) -> Vec<(u64, Fault)> {
    let rng = &mut plan.rng;
    let ttl = plan.ttl.div_duration_f64(STEP) as u64;
    let mut masters: Vec<_> = (0..plan.clocks.len()).collect();
    let mut faults = Vec::new();
    let mut at = rng.u64(..ttl * 2);
    while duration(at) < plan.trouble {
        let end = at + rng.u64(1..ttl * 3);
        rng.shuffle(&mut masters);
        for &master in &masters[..rng.usize(1..=masters.len() / 2)] {
            if rng.bool() {
                let with = if rng.bool() { Data::All } else { Data::Nothing };
                faults.extend([
                    (at, Fault::Crash { master }),
                    (end, Fault::Restart { master, with }),
                ]);
            } else {
                for link in (0..plan.processes).map(|process| Link { process, server: master }) {
                    faults.extend([(at, Fault::Hold(link)), (end, Fault::Release(link))]);
                }
            }
        }
        // A master begins to abstain with the next request, which may be that of the next job.
        at = end + ttl * 5;
    }
    faults.sort_by_key(|(at, _)| *at);
    faults
}

struct Draft {
    masters: usize,
    processes: usize,
    unsteady: usize,
    may_set_clocks: bool,
    /// If the processes' times of day are wrong, no master restarts with old data. The reason is
    /// that a majority could then forget the latest fences, and only a correct time of day would
    /// keep fences rising.
    has_right_time: bool,
    ttl: Duration,
    faults: Vec<(u64, Fault)>,
}

impl Draft {
    fn add(&mut self, rng: &mut Rng, at: u64, length: u64) {
        let process = rng.usize(..self.processes);
        let master = rng.usize(..self.masters);
        let mut pair = |from, to| self.faults.extend([(at, from), (at + length, to)]);
        match rng.u8(..20) {
            0..=2 => pair(Fault::Stop { process }, Fault::Resume { process }),
            3 | 12 => pair(Fault::Kill { process }, Fault::Start { process }),
            4..=10 => self.disturb(rng, at, length),
            11 => pair(Fault::Crash { master }, Fault::Restart { master, with: Data::All }),
            13 | 17 if master != self.unsteady => {
                let is_old = self.has_right_time && rng.bool();
                let with = if is_old { Data::Old } else { Data::Nothing };
                pair(Fault::Crash { master }, Fault::Restart { master, with });
                self.faults.push((rng.u64(..=at), Fault::Save { master }));
            }
            14 | 18..=19 if self.may_set_clocks => {
                let (master, by) = (self.unsteady, self.ttl.mul_f64(rng.f64() * 2.0));
                let fault = if rng.u8(..3) == 0 {
                    Fault::Back { master, by }
                } else {
                    Fault::Forward { master, by }
                };
                self.faults.push((at, fault));
            }
            15 => {
                let link = Link { process, server: self.masters };
                pair(Fault::Hold(link), Fault::Release(link));
            }
            16 if !self.has_right_time => {
                let to = Duration::from_millis(rng.u64(..30_000));
                self.faults.push((at, Fault::Skew { process, to }));
            }
            _ => {}
        }
    }

    /// Disturbs either the links between one process and some servers, or the links between one
    /// server and some processes.
    fn disturb(&mut self, rng: &mut Rng, at: u64, length: u64) {
        let (process, server) = (rng.usize(..self.processes), rng.usize(..=self.masters));
        let of_process = rng.bool();
        let links: Vec<Link> = if of_process {
            (0..=self.masters).map(|server| Link { process, server }).collect()
        } else {
            (0..self.processes).map(|process| Link { process, server }).collect()
        };
        let kind = rng.u8(..6);
        let (to_master, lost) = (rng.bool(), rng.bool());
        let way = self.ttl.mul_f64(rng.f64() / 4.0);
        let rate = rng.f64() / 10.0;
        for link in links {
            if rng.u8(..3) == 0 {
                continue;
            }
            let (from, to) = match kind {
                0..=2 if lost => (Fault::Hold(link), Fault::Lose(link)),
                0..=2 => (Fault::Hold(link), Fault::Release(link)),
                3 => (Fault::Sever { link, to_master }, Fault::Mend { link, to_master }),
                4 => (Fault::Slow { link, way }, Fault::Quick(link)),
                _ => (Fault::Shake { link, rate }, Fault::Calm(link)),
            };
            self.faults.extend([(at, from), (at + length, to)]);
        }
    }
}
