//! The work that contenders do inside and outside their critical sections. This module also checks
//! that the lock never admits too many holders.
//!
//! # Notes about memory ordering
//!
//! All operations are Relaxed. An atomic that only the holder may change is updated like a plain
//! variable, with a load and then a store. So updates can be lost if the lock admits two holders
//! at once, or if it does not make the previous holder's writes visible to the next holder.

use std::hint::black_box;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicI64, AtomicU64, Ordering::Relaxed};
use std::thread;
use std::time::{Duration, Instant};

use crate::report::Fault;
use crate::scenario::{Group, Scenario};

/// Does `turns` multiplications, each of which needs the previous result.
#[inline(never)]
#[must_use]
pub fn work(mut value: u64, turns: u32) -> u64 {
    for _ in 0..turns {
        value = value.wrapping_mul(0x2545_F491_4F6C_DD1D).rotate_left(7);
    }
    value
}

/// Returns how many `turns` of [`work`] take `nanoseconds`. The first call measures the speed.
#[must_use]
pub fn turns(nanoseconds: u32) -> u32 {
    const TURNS: u32 = 20_000;
    static RATE: OnceLock<f64> = OnceLock::new();
    let rate = RATE.get_or_init(|| {
        let once = || {
            let start = Instant::now();
            black_box(work(black_box(1), TURNS));
            start.elapsed().as_nanos() as f64
        };
        f64::from(TURNS) / (0..30).map(|_| once()).fold(f64::MAX, f64::min)
    });
    (f64::from(nanoseconds) * rate) as u32
}

/// A job for several contenders that share a lock.
pub(crate) trait Job: Sync {
    /// What a contender prepares outside the lock.
    type Item;
    /// What a contender does without the lock, before each critical section. `turn` is the number
    /// of that section, counted from 0.
    fn outside(&self, contender: usize, turn: u64) -> Self::Item;
    /// Returns whether the section for this item may share the lock with other readers.
    fn only_reads(_: &Self::Item) -> bool {
        false
    }
    /// What a contender does while it holds the lock.
    fn inside(&self, contender: usize, item: Self::Item);
    /// Checks the result of the whole job, given how many turns each contender has had.
    fn verdict(&self, turns: &[u64]) -> Result<(), Fault>;
}

/// A job that works for a fixed time inside the lock, and for a fixed time outside it.
pub(crate) struct Work {
    section: u32,
    think: u32,
    /// How long a section sleeps, if it does so instead of computing.
    sleep: Option<Duration>,
    /// What the sections do. Each contender repeats this list, from a place of its own.
    modes: [Mode; MODES],
    witness: Witness,
}

const MODES: usize = 1024;

/// What a section does with the shared data.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Mode {
    Read,
    Write,
}

impl Work {
    pub(crate) fn new(scenario: &Scenario) -> Self {
        let mut modes = [Mode::Read; MODES];
        modes[..MODES * scenario.writers.min(100) as usize / 100].fill(Mode::Write);
        fastrand::Rng::with_seed(0).shuffle(&mut modes);
        let witness = Witness::of(scenario.permits);
        let sleep = (scenario.group == Group::HeldOverIo)
            .then(|| Duration::from_nanos(scenario.section.into()));
        Self {
            section: turns(scenario.section),
            think: turns(scenario.think),
            sleep,
            modes,
            witness,
        }
    }

    fn mode(&self, contender: usize, turn: u64) -> Mode {
        self.modes[(contender * 131 + turn as usize) % MODES]
    }
}

// The steps are never inlined, so that they cost a lock of another crate the same as a built-in one.
impl Job for Work {
    type Item = Mode;

    #[inline(never)]
    fn outside(&self, contender: usize, turn: u64) -> Mode {
        black_box(work(turn, self.think));
        self.mode(contender, turn)
    }

    #[inline]
    fn only_reads(mode: &Mode) -> bool {
        *mode == Mode::Read
    }

    #[inline(never)]
    fn inside(&self, contender: usize, mode: Mode) {
        let work = |value| {
            let Some(time) = self.sleep else { return work(value, self.section) };
            thread::sleep(time);
            value
        };
        match mode {
            Mode::Read => self.witness.read_section(work),
            Mode::Write => self.witness.section(contender, work),
        }
    }

    fn verdict(&self, turns: &[u64]) -> Result<(), Fault> {
        let length = MODES as u64;
        let writes = turns.iter().enumerate().map(|(contender, turns)| {
            let is_write = |turn: &u64| self.mode(contender, *turn) == Mode::Write;
            let in_first = |turns: u64| (0..turns).filter(is_write).count() as u64;
            turns / length * in_first(length) + in_first(turns % length)
        });
        self.witness.verdict(writes.sum())
    }
}

const ACCOUNTS: usize = 64;
const PAYMENTS: usize = 1_000;
const OPENING_CENTS: i64 = 1_000_000;

/// The ledger job: reads two balances, computes the new balances, and writes them back.
///
/// Each payment is stored as a line of text, which is parsed before the lock is taken, as in a real
/// program.
pub(crate) struct Ledger {
    /// Each line is `from,to,cents,note`.
    lines: Vec<String>,
    accounts: Vec<AtomicI64>,
}

/// A payment, parsed from its line.
#[derive(Clone, Copy)]
pub(crate) struct Payment {
    from: usize,
    to: usize,
    cents: i64,
}

impl Ledger {
    /// Creates the same payments each time.
    pub(crate) fn new() -> Self {
        let mut random = fastrand::Rng::with_seed(2_026);
        let line = |nth| {
            let from = random.usize(..ACCOUNTS);
            let to = (from + random.usize(1..ACCOUNTS)) % ACCOUNTS;
            format!("{from},{to},{},invoice {nth}", random.u32(1..10_000))
        };
        let accounts = (0..ACCOUNTS).map(|_| AtomicI64::new(OPENING_CENTS)).collect();
        Self { lines: (0..PAYMENTS).map(line).collect(), accounts }
    }

    fn payment(&self, contender: usize, turn: u64) -> Payment {
        // Each contender starts at a different line. Otherwise all contenders would book the same
        // payment at the same time.
        let line = &self.lines[(contender * 131 + turn as usize) % PAYMENTS];
        let mut fields = line.split(',').map(|field| field.parse::<i64>().unwrap_or_default());
        let mut next = || fields.next().unwrap_or_default();
        Payment { from: next() as usize, to: next() as usize, cents: next() }
    }
}

impl Job for Ledger {
    type Item = Payment;

    #[inline(never)]
    fn outside(&self, contender: usize, turn: u64) -> Payment {
        self.payment(contender, turn)
    }

    #[inline(never)]
    fn inside(&self, _: usize, payment: Payment) {
        let (from, to) = (&self.accounts[payment.from], &self.accounts[payment.to]);
        let (paying, paid) = (from.load(Relaxed), to.load(Relaxed));
        from.store(paying - payment.cents, Relaxed);
        to.store(paid + payment.cents, Relaxed);
    }

    /// The expected balances do not depend on the order of the payments.
    fn verdict(&self, turns: &[u64]) -> Result<(), Fault> {
        let mut right = vec![OPENING_CENTS; ACCOUNTS];
        for (contender, turns) in turns.iter().enumerate() {
            let all_times = turns / PAYMENTS as u64;
            for turn in 0..PAYMENTS.min(*turns as usize) as u64 {
                let times = all_times + u64::from(turn < turns % PAYMENTS as u64);
                let Payment { from, to, cents } = self.payment(contender, turn);
                right[from] -= cents * times as i64;
                right[to] += cents * times as i64;
            }
        }
        let wrong = right.iter().zip(&self.accounts);
        let wrong = wrong.filter(|(right, account)| **right != account.load(Relaxed)).count();
        match wrong {
            0 => Ok(()),
            wrong => Err(Fault::Broken(format!("{wrong} of {ACCOUNTS} accounts are wrong"))),
        }
    }
}

/// Checks that a lock never admits too many holders. Holders that overlap can overwrite each
/// other's updates of these fields, or see each other in the field `inside`. The fields share no
/// cache line with the lock, so the check slows down all locks equally.
#[derive(Debug, Default)]
#[repr(align(128))]
pub(crate) struct Witness {
    sections: AtomicU64,
    /// The holder's number, counted from 1; 0 if there is no holder. With several permits, this is
    /// how many holders there are.
    inside: AtomicU64,
    overlaps: AtomicU64,
    work: AtomicU64,
    /// The number of permits, if there are several.
    several: Option<u64>,
}

impl Witness {
    pub(crate) fn of(permits: u32) -> Self {
        Self { several: (permits > 1).then_some(permits.into()), ..Self::default() }
    }

    /// Counts a section. If two sections run at once, the final count can be too low.
    #[inline]
    pub(crate) fn add_one(&self) {
        self.sections.store(self.sections.load(Relaxed) + 1, Relaxed);
    }

    /// Runs a whole section. Increments `overlaps` if there are more holders than permits.
    pub(crate) fn section(&self, contender: usize, work: impl FnOnce(u64) -> u64) {
        if let Some(permits) = self.several {
            // Several holders may change this word at once, so each change is one atomic step.
            let others = self.inside.fetch_add(1, Relaxed);
            if others >= permits {
                self.overlaps.fetch_add(1, Relaxed);
            }
            black_box(work(others));
            self.inside.fetch_sub(1, Relaxed);
            return;
        }
        let me = contender as u64 + 1;
        let found = self.inside.load(Relaxed);
        self.inside.store(me, Relaxed);
        self.add_one();
        self.work.store(work(self.work.load(Relaxed)), Relaxed);
        if found != 0 || self.inside.load(Relaxed) != me {
            // Atomic, since holders that overlap may count at the same time.
            self.overlaps.fetch_add(1, Relaxed);
        }
        self.inside.store(0, Relaxed);
    }

    /// Runs a reader's section. Increments `overlaps` if a writer is inside at the same time.
    pub(crate) fn read_section(&self, work: impl FnOnce(u64) -> u64) {
        let before = (self.inside.load(Relaxed), self.sections.load(Relaxed));
        black_box(work(self.work.load(Relaxed)));
        if before != (0, self.sections.load(Relaxed)) {
            self.overlaps.fetch_add(1, Relaxed);
        }
    }

    /// Fails if an increment was lost, or a section had too many holders. `sections` is how many
    /// sections were run. The threads that ran them must have been joined.
    pub(crate) fn verdict(&self, sections: u64) -> Result<(), Fault> {
        let (mut counted, overlaps) = (self.sections.load(Relaxed), self.overlaps.load(Relaxed));
        if self.several.is_some() {
            counted = sections;
        }
        if counted == sections && overlaps == 0 {
            return Ok(());
        }
        let lost = sections.abs_diff(counted);
        Err(Fault::Broken(format!(
            "it does not exclude: {overlaps} of {sections} sections had too many holders, and \
             {lost} increments of a counter were lost"
        )))
    }
}

/// An interval in which one contender held the lock. The times are nanoseconds since an instant
/// that all contenders share.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Hold {
    pub(crate) acquired: u64,
    /// The time just before the release.
    pub(crate) released: u64,
}

/// Fails if two holds overlap, or are less than `least` nanoseconds apart.
///
/// `least` is the shortest round trip to the server that keeps the lock, or 0 without a server. The
/// release and the next grant take at least that long. So this check detects two simultaneous
/// holders even if each releases the lock immediately.
pub(crate) fn without_overlap(holds: &mut [Hold], least: u64) -> Result<(), Fault> {
    holds.sort_unstable_by_key(|hold| hold.acquired);
    let is_overlap = |two: &&[Hold]| two[1].acquired < two[0].released + least;
    let overlaps = holds.windows(2).filter(is_overlap).count();
    if overlaps == 0 {
        return Ok(());
    }
    let all = holds.len();
    Err(Fault::Broken(format!("{overlaps} of {all} holds began before the previous one had ended")))
}

#[cfg(test)]
mod tests {
    use super::{Hold, Job, Ledger, Witness, without_overlap};

    #[test]
    fn a_missing_payment_is_detected() {
        let ledger = Ledger::new();
        let book = |contender, turn| ledger.inside(contender, ledger.outside(contender, turn));
        (0..2_500).for_each(|turn| book(0, turn));
        (0..3).for_each(|turn| book(1, turn));
        assert!(ledger.verdict(&[2_500, 3]).is_ok());
        assert!(ledger.verdict(&[2_501, 3]).is_err());
        assert!(ledger.verdict(&[2_500, 2]).is_err());
    }

    #[test]
    fn overlapping_holds_fail_and_successive_holds_pass() {
        let hold = |acquired, released| Hold { acquired, released };
        assert!(without_overlap(&mut [hold(5, 9), hold(0, 5)], 0).is_ok());
        assert!(without_overlap(&mut [hold(4, 9), hold(0, 5)], 0).is_err());
        assert!(without_overlap(&mut [hold(0, 0), hold(3, 3)], 4).is_err());
    }

    #[test]
    fn a_section_inside_another_is_detected() {
        let witness = Witness::default();
        witness.section(0, |work| work);
        assert!(witness.verdict(1).is_ok());
        assert!(witness.verdict(2).is_err(), "a missing increment must be detected");
        witness.section(0, |work| {
            witness.section(1, |work| work);
            work
        });
        assert!(witness.verdict(3).is_err());
    }

    #[test]
    fn one_holder_more_than_permits_is_detected() {
        let witness = Witness::of(2);
        let two = |more: &dyn Fn()| {
            witness.section(0, |work| {
                witness.section(1, |work| {
                    more();
                    work
                });
                work
            });
        };
        two(&|| ());
        assert!(witness.verdict(2).is_ok());
        two(&|| witness.section(2, |work| work));
        assert!(witness.verdict(5).is_err());
    }
}
