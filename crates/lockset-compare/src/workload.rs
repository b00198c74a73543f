//! The user's workload: its options, and the scenarios that they describe.

use std::ops::RangeInclusive;
use std::thread;
use std::time::Duration;

use crate::Result;
use crate::entry::Primitive;
use crate::scenario::{CROWD, Group, Scenario};
use crate::text::time;

// The options of a workload. A doc comment here would replace the help text of the command.
#[derive(Clone, Debug, Default, PartialEq, Eq, clap::Args)]
#[group(id = "workload", multiple = true, conflicts_with_all = ["scenario", "agree"])]
pub(crate) struct Workload {
    /// Threads that compete: 48, 2,8 or 1..64
    ///
    /// This option and the next six describe your workload, which replaces the built-in scenarios.
    /// Each takes a value, a list or a range, and all combinations are measured. In a range, numbers
    /// double, and times and percentages grow tenfold. By default, threads double up to four times
    /// the processors. At most 1024
    #[arg(long, value_name = "N", allow_negative_numbers = true, value_parser = threads)]
    threads: Option<Sweep>,
    /// Work under the lock, such as 2us [default: 1us]
    ///
    /// The units are ns, us and ms. At most 100ms
    #[arg(long, value_name = "TIME", allow_hyphen_values = true, value_parser = times)]
    section: Option<Sweep>,
    /// Work between sections [default: as --section]
    #[arg(long, value_name = "TIME", allow_hyphen_values = true, value_parser = times)]
    think: Option<Sweep>,
    /// Share of sections that write; adds rwlocks
    ///
    /// Mutexes and reader-writer locks then stand in one table
    #[arg(long, value_name = "PERCENT", allow_negative_numbers = true, value_parser = percentages)]
    writers: Option<Sweep>,
    /// Holders at a time; compares semaphores
    #[arg(long, value_name = "N", allow_negative_numbers = true, value_parser = holders)]
    permits: Option<Sweep>,
    /// Async tasks that compete, in place of threads
    ///
    /// They run on tokio's multi-thread runtime, which has --threads workers, or one for each
    /// processor. Each task yields once while it holds the lock. At most 100000
    #[arg(long, value_name = "N", allow_negative_numbers = true, value_parser = holders)]
    tasks: Option<Sweep>,
    /// Further threads that compute and take no lock
    ///
    /// At most eight for each processor
    #[arg(long, value_name = "N", allow_negative_numbers = true, value_parser = neighbours)]
    busy: Option<Sweep>,
}

const MOST_THREADS: u32 = 1_024;
const MOST_TASKS: u32 = 100_000;
const MOST_WORKLOADS: usize = 200;
const LONGEST_WORK: Duration = Duration::from_millis(100);
/// A measurement needs several turns of each contender, and a run has hundreds of measurements.
const LONGEST_CYCLE: Duration = Duration::from_secs(1);

impl Workload {
    pub(crate) fn is_given(&self) -> bool {
        *self != Self::default()
    }

    /// Returns the kinds of lock that are made for this workload.
    pub(crate) fn kinds(&self) -> Vec<Primitive> {
        match self {
            Self { permits: Some(_), .. } => vec![Primitive::Semaphore],
            Self { tasks: Some(_), .. } => vec![Primitive::AsyncMutex],
            Self { writers: Some(_), .. } => vec![Primitive::Mutex, Primitive::RwLock],
            _ => vec![Primitive::Mutex],
        }
    }

    /// Returns a scenario for each combination of the options' values; none without any option.
    pub(crate) fn scenarios(&self) -> Result<Vec<Scenario>> {
        if !self.is_given() {
            return Ok(Vec::new());
        }
        if self.writers.is_some() && (self.permits.is_some() || self.tasks.is_some()) {
            return Err(
                "--writers is for the mutexes and reader-writer locks of threads; leave it \
                        out, or leave out --permits and --tasks"
                    .into(),
            );
        }
        let threads = Some(match (&self.threads, &self.tasks) {
            (Some(threads), _) => threads.clone(),
            (None, Some(_)) => Sweep(vec![processors()]),
            (None, None) => Sweep(steps(1, (4 * processors()).min(MOST_THREADS), 2)),
        });
        type Set = fn(Scenario, u32) -> Scenario;
        let options: [(&Option<Sweep>, Set); 7] = [
            (&threads, |it, threads| Scenario { threads, ..it }),
            (&self.tasks, |it, tasks| Scenario {
                group: Group::Tasks,
                workers: it.threads,
                threads: tasks,
                ..it
            }),
            (&self.section, |it, section| Scenario { section, think: section, ..it }),
            (&self.think, |it, think| Scenario { think, ..it }),
            (&self.writers, |it, writers| Scenario { group: Group::Mixed, writers, ..it }),
            (&self.permits, |it, permits| Scenario { permits, ..it }),
            (&self.busy, |it, busy| Scenario { busy, ..it }),
        ];
        let mut all = vec![Scenario { section: 1_000, think: 1_000, ..CROWD }];
        for (sweep, set) in options {
            let Some(Sweep(values)) = sweep else { continue };
            if all.len() * values.len() > MOST_WORKLOADS {
                let why = format!("the options make more than {MOST_WORKLOADS} workloads");
                return Err(format!("{why}; shorten their lists and ranges").into());
            }
            all = all.iter().flat_map(|it| values.iter().map(|value| set(*it, *value))).collect();
        }
        if let Some(slow) = all.iter().find(|scenario| scenario.cycle() > LONGEST_CYCLE) {
            return Err(format!(
                "one turn for each of {} is {} of work, and the limit is {LONGEST_CYCLE:?}; take \
                 fewer of them, or a shorter --section or --think",
                slow.contenders(),
                time(slow.cycle().as_nanos() as f64)
            )
            .into());
        }
        Ok(all)
    }
}

fn processors() -> u32 {
    thread::available_parallelism().map_or(1, |count| count.get() as u32)
}

/// The values of one option, in rising order.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Sweep(Vec<u32>);

type Parsed<T> = std::result::Result<T, String>;

/// Parses the value of `--duration`.
pub(crate) fn duration(text: &str) -> Parsed<Duration> {
    let allowed = Duration::from_millis(20)..=Duration::from_secs(600);
    let duration = with_unit(text).filter(|duration| allowed.contains(duration));
    duration.ok_or_else(|| "write a time from 20ms to 600s, with its unit".into())
}

fn threads(text: &str) -> Parsed<Sweep> {
    counts(text, 1..=MOST_THREADS)
}

fn holders(text: &str) -> Parsed<Sweep> {
    counts(text, 1..=MOST_TASKS)
}

fn neighbours(text: &str) -> Parsed<Sweep> {
    counts(text, 0..=8 * processors())
}

fn counts(text: &str, allowed: RangeInclusive<u32>) -> Parsed<Sweep> {
    let count = |text: &str| text.parse().ok().filter(|count| allowed.contains(count));
    sweep(text, 2, count).ok_or_else(|| {
        format!(
            "write a whole number from {} to {}, a list such as 2,8, or a range such as 2..16",
            allowed.start(),
            allowed.end()
        )
    })
}

fn percentages(text: &str) -> Parsed<Sweep> {
    let percent = |text: &str| {
        let number = text.strip_suffix('%').unwrap_or(text).trim_end();
        number.parse().ok().filter(|percent| *percent <= 100)
    };
    let form =
        "write a whole percentage from 0 to 100, a list such as 5,50, or a range such as 1..100";
    sweep(text, 10, percent).ok_or_else(|| form.into())
}

fn times(text: &str) -> Parsed<Sweep> {
    let nanoseconds = |text: &str| {
        with_unit(text).filter(|time| *time <= LONGEST_WORK).map(|time| time.subsec_nanos())
    };
    let form = "write a time up to 100ms with its unit (ns, us or ms), a list such as 50ns,2us, or \
                a range such as 100ns..10us";
    sweep(text, 10, nanoseconds).ok_or_else(|| form.into())
}

fn with_unit(text: &str) -> Option<Duration> {
    // humantime knows the micro sign, but not the Greek letter that looks the same.
    humantime::parse_duration(&text.replace('\u{3bc}', "u")).ok()
}

/// Parses a list of values and ranges. In a range, each value is `factor` times the previous one.
fn sweep(text: &str, factor: u32, value: impl Fn(&str) -> Option<u32>) -> Option<Sweep> {
    let value = |text: &str| value(text.trim());
    let mut all = Vec::new();
    for item in text.split(',') {
        let (first, last) =
            item.split_once("..=").or(item.split_once("..")).unwrap_or((item, item));
        let first = value(first)?;
        let last = value(last).filter(|last| *last >= first)?;
        all.extend(steps(first, last, factor));
    }
    all.sort_unstable();
    all.dedup();
    Some(Sweep(all))
}

/// Returns the values of a range, with both of its ends.
fn steps(first: u32, last: u32, factor: u32) -> Vec<u32> {
    let next = |value: &u32| (*value < last).then(|| value.saturating_mul(factor).clamp(1, last));
    std::iter::successors(Some(first), next).collect()
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::{Sweep, counts, duration, percentages, times};
    use crate::scenario::Short;

    #[test]
    fn lists_and_ranges_include_their_ends() {
        assert_eq!(counts("48, 3..20,6", 1..=99), Ok(Sweep(vec![3, 6, 12, 20, 48])));
        assert_eq!(times("0,50ns..=1.5 µs"), Ok(Sweep(vec![0, 50, 500, 1_500])));
        assert_eq!(percentages("0..100%"), Ok(Sweep(vec![0, 1, 10, 100])));
    }

    #[test]
    fn a_time_has_a_unit_and_may_have_a_fraction() {
        for text in ["1500ns", "1.5us", "1.5\u{b5}s", "1.5\u{3bc}s", "0.0015 ms"] {
            assert_eq!(times(text), Ok(Sweep(vec![1_500])), "{text}");
        }
        assert_eq!(duration("0.5s"), Ok(Duration::from_millis(500)));
        for text in ["2", "-1us", "1us...5ms", "101ms", "5m", "1s 1ns"] {
            assert!(times(text).is_err(), "{text}");
        }
    }

    #[test]
    fn each_time_is_read_as_the_name_of_a_scenario_shows_it() {
        let mut random = fastrand::Rng::with_seed(1);
        for digits in (1..=8).cycle().take(10_000) {
            let ns = random.u32(..10_u32.pow(digits));
            assert_eq!(times(&Short(ns).to_string()), Ok(Sweep(vec![ns])));
        }
    }

    #[test]
    fn any_text_is_refused_or_gives_rising_values_within_the_limits() {
        let parts =
            ["0", "7", "99999", "5us", "1ms", ",", "..", ".", "-", " ", "µ", "s", "e", "inf"];
        let mut random = fastrand::Rng::with_seed(2);
        let mut accepted = 0;
        for length in (0..6).cycle().take(20_000) {
            let text: String = (0..length).map(|_| parts[random.usize(..parts.len())]).collect();
            for (parsed, allowed) in
                [(counts(&text, 1..=99), 1..=99), (times(&text), 0..=100_000_000)]
            {
                let Ok(Sweep(values)) = parsed else { continue };
                assert!(values.is_sorted_by(|one, other| one < other), "{text}");
                assert!(values.iter().all(|value| allowed.contains(value)), "{text}");
                assert!(!values.is_empty(), "{text}");
                accepted += 1;
            }
        }
        assert!(accepted > 1_000, "only {accepted} texts were accepted");
    }
}
