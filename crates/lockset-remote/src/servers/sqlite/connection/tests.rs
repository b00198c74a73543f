//! Simulates power cuts, and counts SQLite's work. After a power cut, only data that SQLite has
//! synced is certain to be on disk.

use std::fs;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

use lockset_api::{Fence, Name};
use rusqlite::hooks::{AuthContext, Authorization};
use tempfile::TempDir;

use super::*;
use crate::request::{Mode, Request};
use crate::sqlite::acquire::{Claim, Due};
use crate::store::{Attempt, Relayed, SlotState};

/// A database, and a copy of what is certain to be on disk.
struct Machine {
    database: Database,
    disk: TempDir,
    left: TempDir,
    syncs: u32,
}

const FILE: &str = "locks.db";
const MINUTE: Duration = Duration::from_secs(60);

impl Machine {
    fn on() -> Self {
        let [disk, left] = [(); 2].map(|()| tempfile::tempdir().unwrap());
        let database = Database::open(disk.path().join(FILE)).unwrap();
        let machine = Self { database, disk, left, syncs: 0 };
        machine.sync();
        machine
    }

    fn sync(&self) {
        for rest in ["", "-wal"] {
            let file = format!("{FILE}{rest}");
            fs::copy(self.disk.path().join(&file), self.left.path().join(&file)).unwrap();
        }
    }

    /// Runs a transaction. If its commit was synced, this transaction and all earlier ones are
    /// on disk.
    fn write<T>(&mut self, work: impl Fn(&mut Ledger<'_>) -> rusqlite::Result<T>) -> T {
        let changes = self.database.connection.total_changes();
        let answer = self.database.write(Instant::now() + MINUTE, "none/here", work).unwrap();
        let has_written = self.database.connection.total_changes() > changes;
        if self.database.synchronous == Outlives::PowerCut && has_written {
            self.sync();
            self.syncs += 1;
        }
        answer
    }

    fn attempt(&mut self, claim: &Claim) -> Option<u64> {
        match self.write(|ledger| ledger.attempt(claim, MINUTE)) {
            Attempt::Granted(fence) => Some(fence.value()),
            _ => None,
        }
    }

    fn fence_after_a_power_cut(&self, name: &str) -> u64 {
        let dir = tempfile::tempdir().unwrap();
        for file in fs::read_dir(self.left.path()).unwrap() {
            let file = file.unwrap();
            fs::copy(file.path(), dir.path().join(file.file_name())).unwrap();
        }
        let path = dir.path().join(FILE);
        start_anew(&path);
        let mut database = Database::open(path).unwrap();
        let wanted = claim(name);
        let soon = Instant::now() + MINUTE;
        let answer = database.write(soon, "", |ledger| ledger.attempt(&wanted, MINUTE)).unwrap();
        let Attempt::Granted(fence) = answer else { panic!("it is still locked: {answer:?}") };
        fence.value()
    }
}

/// Changes the file as if the machine had been restarted. Moves all expiry times a day ahead,
/// as if the clock had shown a day more before the restart.
fn start_anew(path: &Path) {
    let file = Connection::open(path).unwrap();
    let day = clock::nanos(MINUTE * 60 * 24);
    file.execute_batch(&format!(
        "UPDATE lockset_schema SET boot = 'earlier';
         UPDATE lockset_lease SET ends = ends + {day};
         UPDATE lockset_waiter SET ends = ends + {day}"
    ))
    .unwrap();
}

fn claim(name: &str) -> Claim {
    Claim::from(&Request::new(Name::new(name).unwrap(), MINUTE).unwrap())
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "only Linux reserves fences")]
fn no_fence_is_granted_again_after_a_power_cut() {
    let mut machine = Machine::on();
    for grant in 0..5 * u64::try_from(RESERVE).unwrap() / 2 {
        let syncs = machine.syncs;
        let holder = claim("job");
        let next = claim("job");
        let fence = machine.attempt(&holder).unwrap();
        // Copying is slow, so check only the grants that were synced, and a few others.
        if grant % 250 == 0 || machine.syncs > syncs {
            assert!(machine.fence_after_a_power_cut("job") > fence, "{fence} was granted again");
        }
        assert_eq!(machine.attempt(&next), None);
        // The release grants the lock to `next`.
        machine.write(|ledger| ledger.release(&holder));
        let handed_over = machine.attempt(&next).unwrap();
        assert_eq!(handed_over, fence + 1);
        if grant % 250 == 249 {
            assert!(machine.fence_after_a_power_cut("job") > handed_over);
        }
        machine.write(|ledger| ledger.release(&next));
    }
    // The loop made five thousand grants, which need one sync for each thousand.
    assert_eq!(machine.syncs, 5);
    // A quorum may raise a fence above all reserved fences.
    let holder = claim("job");
    machine.attempt(&holder).unwrap();
    machine.write(|ledger| ledger.raise(&holder, 1 << 40));
    assert!(machine.fence_after_a_power_cut("job") > 1 << 40);
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "only Linux reserves fences")]
fn fences_of_successors_are_not_granted_again_after_a_power_cut() {
    let mut machine = Machine::on();
    let holder = claim("job");
    let mut latest = Fence::new(machine.attempt(&holder).unwrap());
    for successors in [7, 900, 900, 5000, 7] {
        let relayed = machine.write(|ledger| ledger.pass_on(&holder, latest, successors));
        let Relayed::Kept(fence) = relayed else { panic!("{relayed:?}") };
        assert!(machine.fence_after_a_power_cut("job") > fence.value());
        latest = fence;
    }
    assert_eq!(machine.syncs, 3);
}

/// The first grants of a lock are not synced, so a power cut may lose the lock's whole row.
#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "only Linux reserves fences")]
fn fences_rise_even_if_a_power_cut_loses_a_new_lock() {
    let mut machine = Machine::on();
    machine.attempt(&claim("job")).unwrap();
    for name in ["a", "b", "c"] {
        for fence in 1..=3 {
            let holder = claim(name);
            assert_eq!(machine.attempt(&holder), Some(fence));
            machine.write(|ledger| ledger.release(&holder));
        }
        assert!(machine.fence_after_a_power_cut(name) > 3);
    }
    assert_eq!(machine.syncs, 1);
}

/// A power cut may undo a sweep, or keep it and lose the rows of later grants.
#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "only Linux reserves fences")]
fn forgotten_fences_rise_after_a_power_cut() {
    let mut machine = Machine::on();
    let mut take = |name: &str, forgotten: i64| {
        let fill = "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < 2000)
                    INSERT INTO lockset_lock (name, fence) SELECT ?1 || i, ?2 FROM n";
        machine.write(|ledger| ledger.execute(fill, rusqlite::params![name, forgotten]));
        machine.write(|ledger| ledger.sweep_after(0));
        let holder = claim(name);
        let fence = machine.attempt(&holder).unwrap();
        assert!(fence > forgotten.cast_unsigned());
        assert!(machine.fence_after_a_power_cut(name) > fence, "{fence} was granted again");
        machine.syncs
    };
    assert_eq!(take("a", 10), 1);
    assert_eq!(take("b", 20), 1, "a sweep has cost a sync");
    assert_eq!(take("c", 50_000), 2);
    assert_eq!(take("d", 50_010), 2, "a sweep has cost a sync");
}

/// SQLite syncs nothing for a commit that has changed nothing.
#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "only Linux reserves fences")]
fn known_slot_makes_no_reservation_count_as_synced() {
    let mut machine = Machine::on();
    machine.write(|ledger| ledger.record_slot("job", 1));
    let fill = "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < 2000)
                INSERT INTO lockset_lock (name, fence) SELECT 'old' || i, 50000 FROM n";
    machine.write(|ledger| ledger.execute(fill, []));
    machine.write(|ledger| ledger.sweep_after(0));
    assert_eq!(machine.write(|ledger| ledger.record_slot("job", 1)), SlotState::Old);
    let fence = machine.attempt(&claim("new")).unwrap();
    assert!(machine.fence_after_a_power_cut("new") > fence, "{fence} was granted again");
}

#[test]
fn slot_that_is_taken_back_frees_no_trimmed_slot() {
    let mut machine = Machine::on();
    let kept = SlotState::KEPT as i64;
    machine.write(|it| (0..=kept).try_for_each(|slot| it.record_slot("job", slot * 2).map(drop)));
    machine.write(|ledger| ledger.take_back_slot("job", kept * 2));
    assert_eq!(machine.write(|ledger| ledger.record_slot("job", 0)), SlotState::Old);
    assert_eq!(machine.write(|ledger| ledger.record_slot("job", kept * 2)), SlotState::New);
}

/// After a process was killed, other processes may see changes that it had not synced yet.
#[test]
fn fences_that_a_killed_process_reserved_are_synced_before_use() {
    let mut machine = Machine::on();
    let mut killed = Database::open(machine.disk.path().join(FILE)).unwrap();
    let first = claim("job");
    let soon = Instant::now() + MINUTE;
    killed.write(soon, "", |ledger| ledger.attempt(&first, MINUTE)).unwrap();
    killed.write(soon, "", |ledger| ledger.release(&first)).unwrap();
    assert_eq!(machine.attempt(&claim("job")), Some(2));
    assert_eq!(machine.syncs, 1);
    assert!(machine.fence_after_a_power_cut("job") > 2);
}

/// Returns a counter, and a function that increments it.
fn counter() -> (impl Fn() -> u32, impl Fn() + Send + 'static) {
    let count = Arc::new(AtomicU32::new(0));
    let same = Arc::clone(&count);
    // Relaxed: one thread.
    let increment = move || _ = same.fetch_add(1, Ordering::Relaxed);
    (move || count.swap(0, Ordering::Relaxed), increment)
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "only Linux reserves fences")]
fn statements_are_parsed_once() {
    let mut machine = Machine::on();
    let (parsed, count) = counter();
    // SQLite calls the authorizer while it parses a statement.
    let authorizer = move |_: AuthContext<'_>| (count(), Authorization::Allow).1;
    machine.database.connection.authorizer(Some(authorizer)).unwrap();
    let mut hand_over = || {
        let claims = [claim("job"), claim("job")];
        claims.iter().for_each(|claim| _ = machine.attempt(claim));
        claims.iter().for_each(|claim| _ = machine.write(|ledger| ledger.release(claim)));
        parsed()
    };
    // The first grant changes a setting, after which SQLite parses all statements again.
    assert!(hand_over() + hand_over() > 0);
    assert_eq!(hand_over(), 0);
}

/// Counts the steps of SQLite's virtual machine. If each reader's steps grew with the number of
/// readers, a crowd would keep the store busy until their requests time out.
#[test]
fn steps_for_each_reader_do_not_grow_with_their_number() {
    let steps_for = |number: u32| {
        let mut machine = Machine::on();
        let (steps, count) = counter();
        machine.database.connection.progress_handler(1, Some(move || (count(), false).1)).unwrap();
        let ttl = clock::nanos(MINUTE * 60);
        let reader = || Claim { weight: Mode::Shared.weight().into(), ttl, ..claim("book") };
        let writer = Claim { ttl, ..claim("book") };
        let last = reader();
        machine.attempt(&writer).unwrap();
        let mut queue = |claim| machine.write(|ledger| ledger.attempt(&claim, MINUTE * 60));
        (1..number).for_each(|_| _ = queue(reader()));
        steps();
        queue(last.clone());
        let queued = steps();
        machine.write(|ledger| ledger.release(&writer));
        let admitted = steps() / number;
        machine.attempt(&last).unwrap();
        [queued, admitted, steps()]
    };
    let few = steps_for(120);
    let many = steps_for(240);
    assert!(few.iter().zip(many).all(|(few, many)| many <= few + few / 10), "{few:?} {many:?}");
}

/// Returns a machine, and a function that returns SQLite's steps since its previous call.
fn counting() -> (Machine, impl Fn() -> u32) {
    let mut machine = Machine::on();
    // A transaction that needs a sync runs twice.
    machine.database.reserve = Reserve::of(0, 1 << 20);
    // A store sweeps in its first transaction.
    let first = claim("first");
    machine.attempt(&first);
    machine.write(|ledger| ledger.release(&first));
    let (steps, count) = counter();
    machine.database.connection.progress_handler(1, Some(move || (count(), false).1)).unwrap();
    (machine, steps)
}

/// In a turn, the first holder releases the lock, and a new request joins the queue.
#[test]
fn a_turn_costs_the_same_in_a_long_queue() {
    let steps_for = |number: u32, holders: &dyn Fn(u32) -> [Mode; 2]| {
        let (mut machine, steps) = counting();
        let of = |mode: Mode| Claim {
            weight: mode.weight().into(),
            limit: mode.limit().into(),
            ..claim("job")
        };
        let [early, late] = holders(number);
        let modes = (0..2 * number).map(|at| if at < number { early } else { late });
        let claims: Vec<_> = modes.map(of).collect();
        let stay = MINUTE * 60;
        machine.write(|it| claims.iter().try_for_each(|claim| it.attempt(claim, stay).map(drop)));
        steps();
        machine.write(|ledger| ledger.release(&claims[0]));
        machine.attempt(&of(late));
        steps()
    };
    let kinds: [&dyn Fn(u32) -> [Mode; 2]; 3] =
        [&|_| [Mode::Exclusive; 2], &|_| [Mode::Shared, Mode::Exclusive], &|of| {
            [Mode::Permits { n: 1, of }; 2]
        }];
    for kind in kinds {
        let few = steps_for(20, kind);
        let many = steps_for(1000, kind);
        println!("{:?}: {few} steps, and {many}", kind(1));
        assert!(many <= few + few / 10, "{:?}: {few} steps, and {many}", kind(1));
    }
}

#[test]
fn a_page_costs_the_same_among_many_locks() {
    let steps_for = |number: u32| {
        let (mut machine, steps) = counting();
        let holders: Vec<_> = (0..number).map(|at| claim(&format!("job/{at:05}"))).collect();
        machine.write(|it| holders.iter().try_for_each(|one| it.attempt(one, MINUTE).map(drop)));
        let middle = format!("job/{:05}", number / 2);
        [("job/", "job/"), ("job/", &middle), ("a", "a")].map(|(prefix, from)| {
            steps();
            machine.database.read(|ledger| ledger.page(prefix, from)).unwrap();
            steps()
        })
    };
    let few = steps_for(1100);
    let many = steps_for(4400);
    assert!(few.iter().zip(many).all(|(few, many)| many <= few + few / 100), "{few:?} {many:?}");
    assert!(many[2] < 100, "{} steps for a prefix without locks", many[2]);
}

#[test]
fn a_batch_of_renewals_costs_the_same_among_many_leases() {
    let steps_for = |number: u32| {
        let (mut machine, steps) = counting();
        let request = |at| Request::new(Name::new(format!("job/{at}")).unwrap(), MINUTE).unwrap();
        let requests: Vec<_> = (0..number).map(request).collect();
        let holders: Vec<_> = requests.iter().map(Claim::from).collect();
        machine.write(|it| holders.iter().try_for_each(|one| it.attempt(one, MINUTE).map(drop)));
        let batch: Vec<_> = requests[..100].iter().map(Due::from).collect();
        steps();
        machine.write(|ledger| ledger.renew_many(&batch));
        steps()
    };
    assert_eq!(steps_for(100), steps_for(2000));
}

/// Two requests wait for all names, whose holders release them one by one.
#[test]
fn steps_for_several_names_are_linear() {
    let steps_for = |number: u32| {
        let (mut machine, steps) = counting();
        let names: Vec<_> = (0..number).map(|at| format!("account/{at:05}")).collect();
        let holders: Vec<_> = names.iter().map(|name| claim(name)).collect();
        let batches = [(); 2].map(|()| Claim { names: names.clone(), ..claim("job") });
        machine.write(|it| holders.iter().try_for_each(|one| it.attempt(one, MINUTE).map(drop)));
        steps();
        for batch in &batches {
            assert_eq!(machine.attempt(batch), None);
        }
        machine.write(|it| holders.iter().try_for_each(|one| it.release(one).map(drop)));
        for batch in &batches {
            assert!(machine.attempt(batch).is_some());
            machine.write(|ledger| ledger.release(batch));
        }
        steps() / number
    };
    let few = steps_for(50);
    let many = steps_for(200);
    println!("{few} steps for each name, and {many}");
    assert!(many <= few + few / 10, "{few} steps for each name, and {many}");
}

#[test]
fn each_grant_is_synced_if_restarts_cannot_be_detected() {
    let mut machine = Machine::on();
    machine.database.reserve = Reserve::NONE;
    for grants in 1..10 {
        let holder = claim("job");
        machine.attempt(&holder).unwrap();
        assert_eq!(machine.syncs, grants);
        machine.write(|ledger| ledger.release(&holder));
        assert_eq!(machine.syncs, grants, "a release was synced");
    }
}

/// `cargo xtask prove --only lowest` sees a real SQLite of such a version refused.
#[test]
fn versions_with_the_wal_reset_bug_are_known() {
    for version in [3_041_002, 3_044_005, 3_045_000, 3_050_002, 3_050_006, 3_051_000, 3_051_002] {
        assert!(super::has_wal_reset_bug(version), "{version}");
    }
    for version in [3_044_006, 3_050_007, 3_051_003, 3_052_000, 4_000_000] {
        assert!(!super::has_wal_reset_bug(version), "{version}");
    }
}
