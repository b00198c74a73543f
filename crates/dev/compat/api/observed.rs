//! The names of metrics and spans, which dashboards refer to.
//!
//! This check also finds a change to another major version of `metrics` or `tracing`. Programs that
//! use the old version would still compile, but receive nothing.

use std::collections::BTreeSet;
use std::sync::Mutex;

use lockset_api::{Lease, Lock};
use lockset_remote::{Locks, sqlite::Sqlite};
use metrics::{Counter, Gauge, Histogram, Key, KeyName, Metadata, Recorder, SharedString, Unit};
use tracing::span::{Attributes, Id, Record};
use tracing::{Event, Subscriber};

use crate::Result;

static NAMES: Mutex<BTreeSet<String>> = Mutex::new(BTreeSet::new());

pub fn run() -> Result {
    metrics::set_global_recorder(Notes)?;
    tracing::subscriber::set_global_default(Notes)?;
    let dir = tempfile::tempdir()?;
    let lease = Locks::new(Sqlite::open(dir.path().join("locks.db"))?).lock("nightly")?.lock()?;
    lease.renew()?;
    let _ = lease.release()?;
    let names = NAMES.lock().map_err(|_| "it has panicked")?;
    for name in [
        "lockset_acquire_seconds outcome store",
        "lockset_hold_seconds outcome store",
        "lockset_renew_seconds outcome store",
        "lockset_waiting",
        "span lockset acquire",
        "span lockset lease",
    ] {
        assert!(names.contains(name), "{name} is gone: {names:?}");
    }
    Ok(())
}

struct Notes;

fn note(name: String) {
    NAMES.lock().expect("nobody panics here").insert(name);
}

fn metric(key: &Key) {
    let labels: BTreeSet<_> = key.labels().map(|label| format!(" {}", label.key())).collect();
    note(key.name().to_owned() + &labels.into_iter().collect::<String>());
}

impl Recorder for Notes {
    fn describe_counter(&self, _: KeyName, _: Option<Unit>, _: SharedString) {}
    fn describe_gauge(&self, _: KeyName, _: Option<Unit>, _: SharedString) {}
    fn describe_histogram(&self, _: KeyName, _: Option<Unit>, _: SharedString) {}

    fn register_counter(&self, key: &Key, _: &Metadata<'_>) -> Counter {
        metric(key);
        Counter::noop()
    }

    fn register_gauge(&self, key: &Key, _: &Metadata<'_>) -> Gauge {
        metric(key);
        Gauge::noop()
    }

    fn register_histogram(&self, key: &Key, _: &Metadata<'_>) -> Histogram {
        metric(key);
        Histogram::noop()
    }
}

impl Subscriber for Notes {
    fn enabled(&self, metadata: &tracing::Metadata<'_>) -> bool {
        metadata.target() == "lockset"
    }

    fn new_span(&self, span: &Attributes<'_>) -> Id {
        note(format!("span {} {}", span.metadata().target(), span.metadata().name()));
        Id::from_u64(1)
    }

    fn record(&self, _: &Id, _: &Record<'_>) {}
    fn record_follows_from(&self, _: &Id, _: &Id) {}
    fn event(&self, _: &Event<'_>) {}
    fn enter(&self, _: &Id) {}
    fn exit(&self, _: &Id) {}
}
