//! The README's table of speed: what each of the four locks gains and costs beside named rivals.

use crate::entry::Primitive;
use crate::report::Report;
use crate::scenario::{
    ALONE, AWAITED, HANDED_OVER, HELD_OVER_IO, MANY_THREADS, Scenario, TIMED_ELSEWHERE,
};
use crate::text::{Table, time};
use crate::verdict::{Standing, ratio};

/// Has a row for each lock whose figures are complete.
pub(crate) fn headlines(report: &Report) -> Table {
    let mut table = Table::new(&["lock", "gain", "cost"]);
    for row in [mutex, semaphore, file, lease].iter().filter_map(|row| row(report)) {
        table.push(row);
    }
    table
}

fn mutex(report: &Report) -> Option<[String; 3]> {
    let lock = |name| report.lock(Primitive::Mutex, name);
    let wait = |name, scenario| Some(lock(name)?.row(scenario)?.longest().replace('≥', "over"));
    let gain = format!(
        "If 8 threads each hold it over 100 µs of I/O, the longest wait is {}. std: {}; \
         parking_lot: {}; parking_lot 0.12: {}.",
        wait("Mutex", &HELD_OVER_IO)?,
        wait("std", &HELD_OVER_IO)?,
        wait("parking_lot", &HELD_OVER_IO)?,
        wait("parking_lot 0.12", &HELD_OVER_IO)?,
    );
    let worst = |rival| worst_percent(report, Primitive::Mutex, "Mutex", rival);
    let cost = format!(
        "Waiters use more processor time. At worst, it has {:.0} % of std's throughput, {:.0} % of \
         parking_lot 0.12's, and {:.0} % of spin's. Among 32 threads, the longest wait is {}; \
         parking_lot: {}.",
        worst("std")?,
        worst("parking_lot 0.12")?,
        worst("spin")?,
        wait("Mutex", &MANY_THREADS)?,
        wait("parking_lot", &MANY_THREADS)?,
    );
    Some(["`Mutex`".into(), gain, cost])
}

fn semaphore(report: &Report) -> Option<[String; 3]> {
    let [ours, tokio] = times(report, Primitive::Semaphore, ["Semaphore", "tokio"], &AWAITED)?;
    let gain = format!("A task takes and returns a free permit in {ours}; with tokio, in {tokio}.");
    let cost = format!(
        "Like tokio's, it serves in order, so at worst it has {:.0} % of async-lock's throughput. \
         Without order, as `UnfairSemaphore`, it has at worst {:.0} %.",
        worst_percent(report, Primitive::Semaphore, "Semaphore", "async-lock")?,
        worst_percent(report, Primitive::Semaphore, "Barging", "async-lock")?,
    );
    Some(["`Semaphore`".into(), gain, cost])
}

fn file(report: &Report) -> Option<[String; 3]> {
    let kind = Primitive::File;
    let [ours, polled] = times(report, kind, ["FileLock", "std, polled"], &TIMED_ELSEWHERE)?;
    let gain = format!(
        "A waiter with a deadline gets a released lock in {ours}; polling std's each millisecond, in \
         {polled}."
    );
    let [ours, std] = times(report, kind, ["FileLock", "std"], &ALONE)?;
    let cost = format!(
        "It also checks its path, so lock and unlock take {ours}; with std, {std}. At worst, it has \
         {:.0} % of the poller's throughput.",
        worst_percent(report, kind, "FileLock", "std, polled")?
    );
    Some(["`FileLock`".into(), gain, cost])
}

fn lease(report: &Report) -> Option<[String; 3]> {
    let kind = Primitive::Lease;
    let far = ["redis, 1 ms away", "rslock, redis, 1 ms away"];
    let [ours, rslock] = times(report, kind, far, &HANDED_OVER)?;
    let best = Standing::of(report, report.lock(kind, far[0])?, HANDED_OVER)?.rival;
    let gain = format!(
        "With the server 1 ms away, a waiter gets a released lock in {ours}; with rslock, which \
         polls, in {rslock}; with the best rival, {}, in {}.",
        best.label(&HANDED_OVER),
        time(best.row(&HANDED_OVER)?.time_ns()),
    );
    let [ours, rslock] = times(report, kind, ["redis", "rslock, redis"], &ALONE)?;
    let cost = format!(
        "It keeps a queue and a fence. With a local server, lock and unlock take {ours}; with \
         rslock, {rslock}."
    );
    Some(["a lease in Redis".into(), gain, cost])
}

/// Returns the time of one operation for each of two locks.
fn times(
    report: &Report,
    kind: Primitive,
    names: [&str; 2],
    scenario: &Scenario,
) -> Option<[String; 2]> {
    let of = |name| Some(time(report.lock(kind, name)?.row(scenario)?.time_ns()));
    Some([of(names[0])?, of(names[1])?])
}

/// Returns a lock's throughput as a percentage of a rival's, in the scenario where that is lowest.
fn worst_percent(report: &Report, kind: Primitive, name: &str, rival: &str) -> Option<f64> {
    let lock = report.lock(kind, name)?;
    let rival = report.lock(kind, rival)?;
    let scenarios = report.scenarios().into_iter().filter(|it| it.group.is_throughput());
    scenarios.filter_map(|it| Some(100.0 * ratio(lock, rival, &it)?.value)).reduce(f64::min)
}
