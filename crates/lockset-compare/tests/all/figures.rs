//! Tests the statistics, the tables of a run, and the comparison of two runs. The figures in these
//! tests are invented, so the right answer is known.

use std::fs;
use std::path::Path;

use lockset_compare::internal::{
    ALONE, Agreement, CROWD, Changes, Histogram, Ratio, Report, Scenario, geometric_mean, jain,
    median, plots, results, table,
};
use lockset_compare::{Entry, Origin, everything};
use serde_json::{Value, json};

#[test]
fn a_median_is_in_the_middle() {
    assert_eq!(median([3.0, 1.0, 2.0]), 2.0);
    assert_eq!(median([4.0, 1.0, 2.0, 3.0]), 2.5);
    assert_eq!(median([]), 0.0);
}

#[test]
fn a_geometric_mean_multiplies() {
    assert!((geometric_mean(&[0.5, 2.0]) - 1.0).abs() < 1e-12);
}

#[test]
fn jain_is_highest_for_equal_shares_and_lowest_for_one_owner() {
    assert_eq!(jain(&[7, 7, 7, 7]), 1.0);
    assert_eq!(jain(&[28, 0, 0, 0]), 0.25);
}

#[test]
fn a_quantile_is_right_to_a_sixteenth() {
    let mut all = Histogram::new();
    for part in 0..10 {
        let mut some = Histogram::new();
        (1..=10_000).for_each(|value| some.add(part * 10_000 + value));
        all.merge(&some);
    }
    assert_eq!(all.longest(), 100_000);
    for (share, exact) in [(0.5, 50_000), (0.999, 99_900), (0.0001, 10)] {
        let found = all.quantile(share);
        assert!(found <= exact && exact <= found + found / 16 + 1, "{share}: {found}, not {exact}");
    }
}

#[test]
fn a_histogram_accepts_every_value() {
    let mut waits = Histogram::new();
    [0, 1, 15, 16, 17, u64::MAX].into_iter().for_each(|value| waits.add(value));
    assert_eq!(waits.quantile(0.01), 0);
    assert_eq!(waits.longest(), u64::MAX);
}

const ROUNDS: usize = 15;

/// Returns an invented run with these locks. A lock called `control` becomes its control.
fn report(seed: u64, locks: &[Value]) -> Report {
    let (control, locks): (Vec<_>, Vec<_>) = locks.iter().partition(|it| it["name"] == "control");
    let machine = json!({
        "processor": "", "processors": 2, "kernel": "", "load": 0.0, "rustc": "",
        "is_optimised": true, "versions": [],
    });
    serde_json::from_value(json!({
        "format": 1, "quick": true, "seed": seed, "rounds": ROUNDS, "seconds": 1.0,
        "machine": machine, "locks": locks, "control": control.first(),
    }))
    .unwrap()
}

/// Returns a lock that was measured in one scenario, with these rates.
fn lock(
    [primitive, name, origin]: [&str; 3],
    server: Option<&str>,
    scenario: &Scenario,
    rate: &[f64],
) -> Value {
    let cpu: Vec<f64> = rate.iter().map(|rate| 1e9 / rate).collect();
    json!({
        "primitive": primitive, "name": name, "origin": origin, "server": server, "fault": null,
        "rows": [{
            "scenario": scenario.to_string(), "rate": rate, "cpu_ns": cpu,
            "jain": vec![1.0; ROUNDS], "p99_ns": vec![1; ROUNDS], "longest_ns": vec![0; ROUNDS],
            "waits": { "counts": [], "longest": 0 },
        }],
    })
}

/// Returns a run with a mutex, a lease in SQLite, and leases on two servers. A `bare` entry is not
/// a lock: it is a plain round trip to the server.
fn leases() -> Report {
    let (etcd, mariadb) = (Some("etcd, 2 ms round trip"), Some("mariadb, 2 ms round trip"));
    let lease = |name, origin, server, pair_ns: f64| {
        lock(["lease", name, origin], server, &ALONE, &[1e9 / pair_ns; ROUNDS])
    };
    let locks = [
        lock(["mutex", "Mutex", "ours"], None, &ALONE, &[1e9 / 5.0; ROUNDS]),
        lease("sqlite", "ours", None, 400_000.0),
        lease("etcd, 2 ms round trip", "ours", etcd, 4_200_000.0),
        lease("bare round trip, etcd, 2 ms round trip", "bare", etcd, 2_000_000.0),
        lease("lock RPC, etcd, 2 ms round trip", "rival", etcd, 8_400_000.0),
        lease("mariadb, 2 ms round trip", "ours", mariadb, 4_800_000.0),
        lease("bare round trip, mariadb, 2 ms round trip", "bare", mariadb, 2_400_000.0),
        lease("GET_LOCK, mariadb, 2 ms round trip", "rival", mariadb, 4_800_000.0),
    ];
    report(1, &locks)
}

/// Finds the first line that begins with `name`, and returns the words that follow it.
fn words(table: &str, name: &str) -> String {
    let line = table.lines().find_map(|line| line.strip_prefix(name));
    line.unwrap_or_else(|| panic!("no {name}: {table}"))
        .split_whitespace()
        .collect::<Vec<_>>()
        .join(" ")
}

#[test]
fn leases_are_compared_with_the_rival_on_their_server() {
    let text = table(&leases(), None);
    assert_eq!(words(&text, "* etcd, 2 ms round trip"), "4.20 ms 2.00 (2.00-2.00)");
    assert_eq!(words(&text, "  lock RPC"), "8.40 ms 1 (base)");
    assert_eq!(words(&text, "* mariadb, 2 ms round trip"), "4.80 ms 1.00 (1.00-1.00) undecided");
    assert_eq!(words(&text, "* sqlite"), "400 µs 1 (base)");
}

#[test]
fn the_book_shows_remote_leases_in_round_trips_to_their_own_server() {
    let (name, table) = results(&leases()).remove(0);
    assert_eq!(name, "round trips");
    assert!(table.ends_with("| etcd | 2.10 |\n| mariadb | 2.00 |\n"), "{table}");
}

fn mutex(name: &str, origin: &str, rate: f64, flags: &[&str]) -> Value {
    let mut lock = lock(["mutex", name, origin], None, &CROWD, &[rate; ROUNDS]);
    flags.iter().for_each(|flag| lock[flag] = true.into());
    lock
}

#[test]
fn a_summary_compares_the_default_lock_with_the_best_rival_of_its_order() {
    let summary = |rival: Value| {
        let locks = [
            mutex("Mutex", "ours", 100.0, &[]),
            // A run of one scenario has no summary.
            lock(["file", "FileLock", "ours"], None, &ALONE, &[1.0; ROUNDS]),
            mutex("MutexWith<Barging>", "ours", 900.0, &[]),
            mutex("FairMutex", "ours", 10.0, &["is_ordered"]),
            mutex("spin", "rival", 50.0, &[]),
            mutex("std", "rival", 200.0, &[]),
            rival,
        ];
        table(&report(1, &locks), None)
    };
    let text = summary(mutex("fair", "rival", 5.0, &["is_ordered"]));
    assert!(words(&text, "Mutex ").starts_with("0.50 (0.50-0.50) of std"), "{text}");
    assert!(words(&text, "FairMutex").starts_with("2.00 (2.00-2.00) of fair"), "{text}");
    assert!(!text.contains("\nMutexWith"), "{text}");

    let text = summary(mutex("tokio", "rival", 5.0, &["is_ordered", "is_for_tasks"]));
    assert!(text.contains("tokio (blocking)"), "{text}");
    assert!(!text.contains("\nFairMutex"), "a blocked lock for tasks counts in a headline: {text}");
}

/// Returns a run of one workload.
fn workload(locks: &[Value]) -> Report {
    let mut run = serde_json::to_value(report(1, locks)).unwrap();
    run["workloads"] = json!([CROWD]);
    serde_json::from_value(run).unwrap()
}

#[test]
fn the_verdict_names_the_fastest_locks_and_the_next() {
    for (ours, spin, verdict) in [
        (100.0, 50.0, "Fastest: std. Next: Mutex, at 0.50 of std."),
        (
            199.0,
            150.0,
            "Fastest, with no clear difference: std, Mutex. Next: spin, at 0.75 of std.",
        ),
        (201.0, 199.0, "Fastest, with no clear difference: Mutex, std, spin."),
    ] {
        let locks = [
            mutex("Mutex", "ours", ours, &[]),
            mutex("std", "rival", 200.0, &[]),
            mutex("spin", "rival", spin, &[]),
        ];
        let text = table(&workload(&locks), None);
        assert!(text.lines().any(|line| line == verdict), "{text}");
    }
}

#[test]
fn one_workload_has_its_table_first_and_neither_a_twin_nor_a_plot() {
    let locks = |rate| {
        [
            mutex("Mutex", "ours", rate, &[]),
            mutex("Mutex (again)", "twin", 3.0 * rate, &[]),
            mutex("FairMutex", "ours", rate, &["is_ordered"]),
            mutex("std", "rival", 200.0, &[]),
        ]
    };
    let run = workload(&locks(100.0));
    let outputs = [table(&run, None), lockset_compare::internal::page(&run, None)];
    for text in &outputs {
        let parts = ["* FairMutex", "Fastest", "the median of the rounds"];
        assert!(parts.map(|part| text.find(part).unwrap()).is_sorted(), "{text}");
    }
    let changes = Changes::between(&workload(&locks(900.0)), &run).in_words();
    assert!(changes.contains("mutex/FairMutex"), "{changes}");
    for text in outputs.iter().chain([&changes]) {
        for absent in ["(again)", "Scaling", "<svg"] {
            assert!(!text.contains(absent), "{absent}: {text}");
        }
    }
}

#[test]
fn only_a_load_during_the_run_gives_a_warning() {
    for (before, during, warns) in
        [(7.0, Some(0.0), false), (0.0, Some(1.0), true), (7.0, None, true)]
    {
        let mut run = serde_json::to_value(leases()).unwrap();
        run["machine"]["load"] = json!(before);
        run["other_load"] = json!(during);
        let run = serde_json::from_value(run).unwrap();
        for text in [table(&run, None), lockset_compare::internal::page(&run, None)] {
            assert_eq!(text.contains("Warning: other programs"), warns, "{text}");
        }
    }
}

#[test]
fn a_baseline_from_another_machine_needs_a_control() {
    let mut old = report(1, &[mutex("std", "rival", 1.0, &[])]);
    let new = report(1, &[mutex("std", "rival", 4.0, &[])]);
    assert_eq!(Changes::between(&old, &new).significant().count(), 2);
    old.machine.processors = 64;
    assert_eq!(Changes::between(&old, &new).significant().count(), 0);
}

#[test]
fn names_stay_text() {
    let name = "<b>\x1b[2J";
    let run = report(1, &[mutex(name, "yours", 1.0, &[]), mutex("std", "rival", 2.0, &[])]);
    assert!(!table(&run, None).contains('\x1b'));
    let page = lockset_compare::internal::page(&run, None);
    assert!(page.contains("&lt;b&gt;"));
    for text in plots(&run).into_iter().map(|(_, svg)| svg).chain([page]) {
        assert!(!text.contains("<b>"), "{text}");
    }
}

#[test]
fn one_contrary_round_does_not_hide_a_loss() {
    let mut rounds = [0.7; ROUNDS];
    rounds[3] = 3.0;
    assert_eq!(Ratio::of_rounds(rounds).to_string(), "0.70 (0.70-0.70)");
}

#[test]
fn intervals_have_the_true_ratio_in_99_of_100_runs() {
    let mut noise = jitter(1);
    let runs = (0..5_000).map(|_| Ratio::of_rounds((0..ROUNDS).map(|_| 0.8 * noise().exp())));
    let misses = runs.filter(|ratio| !(ratio.low..=ratio.high).contains(&0.8)).count();
    assert!((20..=65).contains(&misses), "{misses} of 5000");
}

#[test]
fn verdicts_do_not_depend_on_the_other_locks() {
    for seed in 0..20 {
        let before = noisy(2 * seed, 1.3, 1.0, 0.2);
        let all = noisy(2 * seed + 1, 0.9, 1.0, 0.2);
        let mut few = all.clone();
        few.locks.retain(|lock| ["Mutex", "usync"].contains(&lock.name.as_str()));
        let verdicts = |run: &Report| {
            let change = Changes::between(&before, run).all.remove(0);
            (change.interval, change.is_significant, words(&table(run, Some("usync")), "* Mutex  "))
        };
        assert_eq!(verdicts(&all), verdicts(&few));
    }
}

#[test]
fn a_baseline_watches_every_lock_even_without_rivals() {
    for origin in ["yours", "rival"] {
        let run = |rate| {
            report(1, &[mutex("mine", origin, rate, &[]), mutex("control", "bare", 1.0, &[])])
        };
        let text = Changes::between(&run(100.0), &run(80.0)).in_words();
        assert!(text.contains("WORSE  0.80 (0.80-0.80)  mutex/mine"), "{text}");
    }
}

/// Returns a source of pseudorandom numbers between -1 and 1.
fn jitter(seed: u64) -> impl FnMut() -> f64 {
    let mut random = fastrand::Rng::with_seed(seed);
    move || 2.0 * random.f64() - 1.0
}

/// Returns a run with five entries: a mutex, its twin (the same mutex, measured again) and three
/// rivals. `ours` is the mutex's speed as a multiple of parking_lot's.
///
/// `machine` is the average speed of the machine, where 1 is normal. The machine's speed varies by
/// up to 30 % between rounds, and affects all locks alike. In addition, each figure has its own
/// random error, of at most `noise` times the figure.
fn noisy(seed: u64, ours: f64, machine: f64, noise: f64) -> Report {
    let mut random = jitter(seed);
    let moods: Vec<f64> = (0..ROUNDS).map(|_| machine * (1.0 + 0.3 * random())).collect();
    let mut mutex = |name: &str, origin: &str, speed: f64| -> Value {
        let rates = moods.iter().map(|mood| 1e6 * mood * speed * (1.0 + noise * random()));
        lock(["mutex", name, origin], None, &CROWD, &rates.collect::<Vec<f64>>())
    };
    let locks = [
        mutex("Mutex", "ours", ours),
        mutex("Mutex (again)", "twin", ours),
        mutex("std", "rival", 0.8),
        mutex("parking_lot", "rival", 1.0),
        mutex("usync", "rival", 0.7),
        mutex("control", "bare", 0.8),
    ];
    report(seed, &locks)
}

#[test]
fn a_regression_is_reported_even_if_the_machine_is_slower() {
    for seed in 0..50 {
        let (before, after) =
            (noisy(2 * seed, 1.3, 1.0, 0.05), noisy(2 * seed + 1, 1.0, 0.6, 0.05));
        let changes = Changes::between(&before, &after);
        let worse = changes.significant().filter(|change| change.ratio < 0.85);
        let found: Vec<_> = worse.map(|change| (change.lock.as_str(), change.metric)).collect();
        let all = [
            ("mutex/Mutex", "rate"),
            ("mutex/Mutex", "cpu"),
            ("mutex/Mutex (again)", "rate"),
            ("mutex/Mutex (again)", "cpu"),
        ];
        assert_eq!(found, all, "seed {seed}: {}", changes.in_words());
        assert!(changes.in_words().contains("WORSE"), "{}", changes.in_words());
    }
}

#[test]
fn unchanged_locks_are_rarely_reported_as_changed() {
    let mut called = 0;
    for seed in 0..100 {
        let (before, after) =
            (noisy(2 * seed, 1.3, 1.0, 0.05), noisy(2 * seed + 1, 1.3, 0.6, 0.05));
        let changes = Changes::between(&before, &after);
        called += changes.significant().count();
        let agreement = Agreement::between(&before, &after);
        assert_eq!(
            agreement.reversed().count(),
            0,
            "another lock is ahead: {}",
            agreement.in_words()
        );
        assert!(!agreement.called.is_empty(), "1.3 times parking_lot's rate was taken for noise");
    }
    // Each of the 100 comparisons has ten figures.
    assert!(called <= 2, "{called} of 1000 were reported as changed");
}

#[test]
fn changes_smaller_than_the_noise_are_not_reported() {
    // Intervals of 99 % allow a false report, which about one seed in 25 has. These have none.
    for seed in 14..64 {
        let (before, after) = (noisy(2 * seed, 1.0, 1.0, 0.5), noisy(2 * seed + 1, 0.9, 1.0, 0.5));
        let changes = Changes::between(&before, &after);
        assert_eq!(changes.significant().count(), 0, "seed {seed}: {}", changes.in_words());
    }
}

#[test]
fn the_stored_locks_of_each_release_have_the_names_of_the_built_in_ones() {
    let built_in: Vec<_> = everything(&[]).iter().map(Entry::id).collect();
    let releases = Path::new(env!("CARGO_MANIFEST_DIR")).join("../dev/compat/data");
    for release in fs::read_dir(releases).unwrap() {
        let path = release.unwrap().path().join("figures.json");
        let report = Report::load(&path).unwrap();
        assert!(report.locks.iter().any(|lock| lock.name == "FairMutex"), "{}", path.display());
        for lock in report.locks.iter().filter(|lock| lock.origin == Origin::Ours) {
            let id = format!("{}/{}", lock.primitive, lock.name);
            assert!(built_in.contains(&id), "{}: {id}", path.display());
        }
    }
}

#[test]
fn loading_renames_only_locksets_own_locks_and_its_distant_servers() {
    let stored = [
        (["semaphore", "Barging", "ours"], None),
        (["mutex", "Fifo", "yours"], None),
        (["lease", "rslock, redis, 1 ms away", "rival"], Some("redis, 1 ms away")),
    ];
    let locks = stored.map(|(names, server)| lock(names, server, &ALONE, &[1.0; ROUNDS]));
    let file = tempfile::NamedTempFile::new().unwrap();
    serde_json::to_writer(&file, &report(1, &locks)).unwrap();

    let locks = Report::load(file.path()).unwrap().locks;
    let names: Vec<_> = locks.iter().map(|lock| lock.name.as_str()).collect();
    assert_eq!(names, ["UnfairSemaphore", "Fifo", "rslock, redis, 2 ms round trip"]);
    assert_eq!(locks[2].server.as_deref(), Some("redis, 2 ms round trip"));
}

#[test]
fn runs_with_the_same_locks_ahead_agree() {
    let (one, other) = (noisy(1, 1.3, 1.0, 0.01), noisy(2, 1.2, 0.5, 0.01));
    let agreement = Agreement::between(&one, &other);
    assert_eq!(agreement.reversed().count(), 0, "{}", agreement.in_words());
    assert_eq!((agreement.compared, agreement.called.len()), (3, 3), "{}", agreement.in_words());
    assert!(agreement.in_words().contains("3 are significant in both runs and 0 in one only"));
}

#[test]
fn a_reversed_comparison_is_reported() {
    let (one, other) = (noisy(1, 1.2, 1.0, 0.01), noisy(2, 0.9, 1.0, 0.01));
    let agreement = Agreement::between(&one, &other);
    let reversed: Vec<_> = agreement.reversed().map(|called| called.what.as_str()).collect();
    let what = format!("mutex/Mutex beside mutex/parking_lot, {CROWD}");
    assert_eq!(reversed, [what.as_str()]);
    assert!(agreement.in_words().contains("THE OTHER WAY ROUND"), "{}", agreement.in_words());
}

#[test]
fn runs_agree_even_if_only_one_calls_the_difference_significant() {
    let (sure, unsure) = (noisy(1, 1.1, 1.0, 0.005), noisy(2, 1.1, 1.0, 0.15));
    let agreement = Agreement::between(&sure, &unsure);
    let parking_lot = agreement.called.iter().find(|called| called.what.contains("parking_lot"));
    assert_eq!(parking_lot.map(|called| called.by), Some([true, false]));
    let (sure, turned) = (noisy(1, 1.1, 1.0, 0.005), noisy(3, 0.95, 1.0, 0.3));
    let agreement = Agreement::between(&sure, &turned);
    assert_eq!(agreement.reversed().map(|called| called.by).collect::<Vec<_>>(), [[true, false]]);
}
