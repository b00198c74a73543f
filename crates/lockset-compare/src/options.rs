//! The options of a comparison, and the locks and scenarios that they select.

use std::path::PathBuf;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use crate::Result;
use crate::entry::{Entry, Origin, Primitive, is_called};
use crate::measure::SHORTEST_RACE;
use crate::scenario::{Extent, Scenario, TABLE};
use crate::workload::{self, Workload};

/// The arguments on the command line.
#[derive(Clone, Debug, Default, clap::Args)]
#[non_exhaustive]
pub struct Options {
    #[command(flatten)]
    pub(crate) workload: Workload,
    /// Time to count each lock in each workload
    ///
    /// The rounds share this time, which is about 0.5s by default. A longer one narrows the
    /// intervals. There are at least eight rounds of 20ms. Timing the waits takes as long again
    #[arg(long, value_name = "TIME", allow_hyphen_values = true, value_parser = workload::duration)]
    pub(crate) duration: Option<Duration>,
    /// Only this kind of lock; may be repeated
    #[arg(long, value_enum, value_name = "KIND")]
    pub(crate) only: Vec<Primitive>,
    /// Only this rival, as the base of the ratios
    #[arg(long, value_name = "RIVAL")]
    pub(crate) against: Option<String>,
    /// Report the changes since this figures.json
    #[arg(long, value_name = "FILE")]
    pub(crate) baseline: Option<PathBuf>,
    /// Only the built-in scenarios with these words
    ///
    /// Such as "uncontended" or "8 threads". Variants of a scenario, such as the further cells of
    /// a map, are measured only if the words match nothing else
    #[arg(long, value_name = "WORDS")]
    pub scenario: Option<String>,
    /// Measure nothing, but check that two earlier runs agree: no lock that is significantly ahead
    /// in one run may be behind in the other
    #[arg(long, num_args = 2, value_name = "FILE", hide_short_help = true)]
    pub(crate) agree: Vec<PathBuf>,
    /// More rounds, and all built-in scenarios
    #[arg(long)]
    pub(crate) full: bool,
    /// Determines all random choices, such as the order of the measurements [default: the current
    /// time]
    #[arg(long, value_name = "NUMBER", hide_short_help = true)]
    pub(crate) seed: Option<u64>,
    /// Where the files go
    #[arg(long, value_name = "DIR", default_value = "lockset-compare")]
    pub out: PathBuf,
}

/// An interval of 99 % needs this many rounds.
pub(crate) const FEWEST_ROUNDS: u32 = 8;

impl Options {
    /// Returns whether leases are measured. If so, the caller may have to start servers first.
    #[must_use]
    pub fn has_leases(&self) -> bool {
        self.kinds().contains(&Primitive::Lease) && self.agree.is_empty()
    }

    /// Returns the number of rounds. Each round is a new process, which measures each lock once in
    /// each scenario. Additional rounds help more than longer rounds, since figures vary most
    /// between processes.
    pub(crate) fn rounds(&self) -> u32 {
        let most = match (self.workload.is_given(), self.full) {
            (false, false) => 15,
            (false, true) => 21,
            (true, false) => 25,
            (true, true) => 50,
        };
        let fit = |duration: Duration| duration.div_duration_f64(SHORTEST_RACE) as u32;
        self.duration.map_or(most, fit).clamp(FEWEST_ROUNDS, most)
    }

    pub(crate) fn seed(&self) -> u64 {
        let now = || SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |now| now.as_secs());
        // The seed is stored as JSON, where a number above 2^53 may be rounded. So this keeps only
        // 32 bits.
        self.seed.unwrap_or_else(now) & 0xFFFF_FFFF
    }

    /// Selects the requested locks, or says why the options select none.
    pub(crate) fn chosen(&self, mut all: Vec<Entry>, workloads: &[Scenario]) -> Result<Vec<Entry>> {
        for (nth, entry) in all.iter().enumerate() {
            if entry.server.is_none() && all[..nth].iter().any(|other| other.id() == entry.id()) {
                return Err(format!("two locks are called {:?}; rename one", entry.id()).into());
            }
        }
        let kinds = self.kinds();
        let against = self.against.as_deref();
        let is_named = |entry: &Entry| against.is_some_and(|name| is_called(&entry.name, name));
        // A server that the user has named takes part in a workload, too.
        all.retain(|it| {
            kinds.contains(&it.primitive) || self.only.is_empty() && it.server.is_some()
        });
        // Mutexes for tasks are a kind of their own. Threads block on them only on request.
        all.retain(|it| it.primitive != Primitive::Mutex || !it.is_for_tasks || is_named(it));
        let (mut all, others): (Vec<_>, Vec<_>) =
            all.into_iter().partition(|entry| !self.scenarios(entry, workloads).is_empty());
        let is_missing = |kind: &Primitive| !all.iter().any(|entry| entry.primitive == *kind);
        let is_unmeasured = |it: &Scenario| !all.iter().any(|entry| entry.fits(it));
        if all.is_empty()
            || workloads.iter().any(is_unmeasured)
            || !workloads.is_empty() && self.only.iter().any(is_missing)
        {
            let kind = kinds.iter().copied().find(is_missing).unwrap_or(kinds[0]);
            return Err(self.why_none(&[all, others].concat(), kind).into());
        }
        let Some(against) = against else { return Ok(all) };
        let is_rival = |entry: &Entry| [Origin::Rival, Origin::Bare].contains(&entry.origin);
        let kinds: Vec<_> = all.iter().filter(|it| is_named(it)).map(|it| it.primitive).collect();
        if kinds.is_empty() {
            let mut names: Vec<_> =
                all.iter().filter(|it| is_rival(it)).map(|it| &*it.name).collect();
            names.sort_unstable();
            names.dedup();
            return Err(format!("no rival {against:?}; there are {}", names.join("; ")).into());
        }
        all.retain(|it| {
            let is_left_out = is_rival(it) || it.origin == Origin::Stage;
            is_named(it) || kinds.contains(&it.primitive) && !is_left_out
        });
        Ok(all)
    }

    /// Returns the scenarios in which this run measures a lock.
    pub(crate) fn scenarios(&self, entry: &Entry, workloads: &[Scenario]) -> Vec<Scenario> {
        if self.workload.is_given() {
            let fits = |it: &Scenario| entry.origin != Origin::Stage && entry.fits(it);
            return workloads.iter().copied().filter(fits).collect();
        }
        let words = self.scenario.as_deref().unwrap_or_default();
        let mut all = TABLE.to_vec();
        all.retain(|it| it.to_string().contains(words));
        let is_main = |it: &Scenario| ![Extent::Variant, Extent::Map].contains(&it.extent);
        if self.scenario.is_some() && all.iter().any(is_main) {
            all.retain(is_main);
        }
        all.retain(|it| entry.has(it, !self.full));
        all
    }

    fn kinds(&self) -> Vec<Primitive> {
        match self.only[..] {
            [] if self.workload.is_given() => self.workload.kinds(),
            [] => Primitive::SHOWN.to_vec(),
            _ => self.only.clone(),
        }
    }

    /// Says why no lock of `kind` among `entries` can run what the options ask for.
    fn why_none(&self, entries: &[Entry], kind: Primitive) -> String {
        let has_kind = entries.iter().any(|entry| entry.primitive == kind);
        if entries.is_empty() || self.workload.is_given() && !has_kind {
            return format!(
                "this program has no lock of the kind {kind}; `lockset compare` has all kinds"
            );
        }
        if self.workload.is_given() {
            return format!(
                "no lock of the kind {kind} can run this workload: --permits is for semaphore, \
                 --tasks for semaphore and async-mutex, and async-mutex needs --tasks"
            );
        }
        let is_offered = |it: &&Scenario| entries.iter().any(|entry| entry.has(it, !self.full));
        let names: Vec<_> = TABLE.iter().filter(is_offered).map(ToString::to_string).collect();
        let words = self.scenario.as_deref().unwrap_or_default();
        format!(
            "no scenario of these locks contains {words:?}, but --threads and --section can \
             describe your own; there are {}",
            names.join("; ")
        )
    }
}

#[cfg(test)]
mod tests {
    use super::Options;
    use crate::scenario::{Group, Scenario, TABLE};

    fn selected(words: &str) -> Vec<String> {
        let options = Options { scenario: Some(words.into()), full: true, ..Options::default() };
        let all = crate::everything(&[]).into_iter().flat_map(|lock| options.scenarios(&lock, &[]));
        all.map(|scenario| scenario.to_string()).collect()
    }

    #[test]
    fn each_scenario_is_selected_by_its_name_and_a_variant_only_by_its_own_words() {
        let has_lock =
            |it: &&Scenario| it.hung == 0 && (it.group != Group::Many || cfg!(feature = "leases"));
        for name in TABLE.iter().filter(has_lock).map(ToString::to_string) {
            assert!(selected(&name).contains(&name), "{name}");
        }
        assert!(!selected("busy").is_empty());
        assert!(!selected("8 threads").concat().contains("busy"));
    }
}
