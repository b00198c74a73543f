//! The judges of mutexes: their use, their insides, their tests and their order.

use super::Runs;
use crate::bank::{self, Account};
use crate::model::{self, Rules, Wakes, explore, threads};
use crate::planted::{self, Bug, Data};
use crate::story::{self, Phase, fail};

/// Judges an account whose methods each have to be one step.
pub fn account<A: Sync + 'static>(
    new: fn(u32) -> A,
    deposit: fn(&A, u32),
    withdraw: fn(&A, u32) -> bool,
    balance: fn(&A) -> u32,
) -> String {
    let tests: [(&str, &[i64]); 6] = [
        ("one thread withdraws all 100 cents", &[-100]),
        ("one thread asks for 101 of 100 cents", &[-101]),
        ("two threads each deposit 10 cents, on top of 100", &[10, 10]),
        ("two threads each withdraw 30 of 100 cents", &[-30, -30]),
        ("two threads each ask for 70 of 100 cents", &[-70, -70]),
        ("one thread deposits 10 cents on top of 100, and one withdraws 30", &[10, -30]),
    ];
    let mut runs = Runs::default();
    for (what, changes) in tests {
        let advice = "Check the balance and change it under one guard.";
        runs.add(explore_or_advise(what, Rules::PLAIN, ("with overflow", advice), move || {
            let (account, expected) = (new(100), std::cell::Cell::new(100));
            threads(changes.len(), &|number| {
                let change = changes[number - 1];
                let cents = change.unsigned_abs() as u32;
                if change > 0 {
                    deposit(&account, cents);
                    story::step(format!("has deposited {cents}"), None);
                } else if withdraw(&account, cents) {
                    story::step(format!("has withdrawn {cents}"), None);
                } else if expected.get() + change >= 0 && changes != [-70, -70] {
                    fail(format!("A withdrawal of {cents} cents is refused, but the money is there."));
                } else {
                    story::step(format!("is refused {cents}"), None);
                    return;
                }
                expected.set(expected.get() + change);
            });
            let (found, expected) = (balance(&account), expected.get());
            if expected < 0 {
                fail(format!(
                    "The account pays out {} cents, and had only 100. {advice}",
                    100 - expected
                ));
            } else if changes == [-101] && found != 100 {
                fail(format!(
                    "The balance ends at {found} instead of 100. A refused withdrawal must change \
                     nothing."
                ));
            } else if i64::from(found) != expected {
                fail(format!(
                    "The balance ends at {found} instead of {expected}: an update is lost. Read the \
                     balance and write it under one guard."
                ));
            }
        }));
    }
    runs.praise("no update is lost and no cent is paid twice.")
}

/// The reader's `new`, `lock` and `unlock`.
pub type RawLock<L> = (fn() -> L, fn(&L), fn(&L));

/// The tests of a lock: how often each thread locks it.
const ALONE: (&str, &[usize]) = ("one thread locks twice, one time after the other", &[2]);
pub(crate) const TWO: (&str, &[usize]) = ("two threads lock once each", &[1, 1]);
const AGAIN: (&str, &[usize]) = ("two threads lock, one of them twice", &[2, 1]);
pub(crate) const THREE: (&str, &[usize]) = ("three threads lock once each", &[1, 1, 1]);

/// Runs one test of a lock, and returns how many interleavings it had.
pub(crate) fn contend<L: 'static>(
    (new, lock, unlock): RawLock<L>,
    (what, turns): (&str, &'static [usize]),
    rules: Rules,
) -> usize {
    explore(what, rules, move || {
        let (subject, data) = (new(), Data::new(0));
        threads(turns.len(), &|number| {
            for _ in 0..turns[number - 1] {
                model::ask(1);
                lock(&subject);
                model::enter();
                model::interruption();
                if rules.orderings {
                    data.set(data.get() + 1);
                }
                model::leave(None, 1);
                unlock(&subject);
            }
        });
    })
}

pub(crate) const SPINNING: Rules = Rules { may_spin: true, ..Rules::PLAIN };

fn all_tests<L: 'static>(lock: RawLock<L>, rules: Rules, runs: &mut Runs) {
    for test in [ALONE, TWO, AGAIN] {
        runs.add(contend(lock, test, rules));
    }
    runs.add(contend(lock, THREE, Rules { preemptions: Some(2), ..rules }));
}

/// Judges a spin lock, without regard to its orderings.
pub fn swap<L: Sync + 'static>(lock: RawLock<L>) -> String {
    let mut runs = Runs::default();
    all_tests(lock, SPINNING, &mut runs);
    // A mistake that only a waiter makes takes one more preemption: the one that makes it wait.
    runs.add(contend(lock, THREE, SPINNING));
    runs.praise("one thread at most is inside, and every thread gets in.")
}

/// Judges a spin lock and its orderings.
pub fn orderings<L: Sync + 'static>(lock: RawLock<L>) -> String {
    let mut runs = Runs::default();
    all_tests(lock, SPINNING, &mut runs);
    all_tests(lock, Rules { orderings: true, ..SPINNING }, &mut runs);
    runs.praise(
        "each holder sees all that the holder before it wrote. One `Acquire` and one `Release` are \
         enough for that. If you have used more, try to do without.",
    )
}

/// Judges a spin lock that has to serve its waiters in order.
pub fn ticket<L: Sync + 'static>(lock: RawLock<L>) -> String {
    let mut runs = Runs::default();
    all_tests(lock, SPINNING, &mut runs);
    all_tests(lock, Rules { orderings: true, ..SPINNING }, &mut runs);
    all_tests(lock, Rules { in_order: true, ..SPINNING }, &mut runs);
    runs.praise("no thread passes a waiter. So the longest wait is one turn of each other thread.")
}

/// Judges a mutex whose waiters sleep.
pub fn sleeping<L: Sync + 'static>(lock: RawLock<L>) -> String {
    let mut runs = Runs::default();
    for test in [ALONE, TWO, AGAIN] {
        runs.add(contend(lock, test, Rules::PLAIN));
    }
    runs.add(contend(lock, TWO, Rules { wakes: Wakes::Spuriously, ..Rules::PLAIN }));
    runs.add(contend(lock, TWO, Rules { orderings: true, ..Rules::PLAIN }));
    runs.add(explore("one thread locks and unlocks, and no other is there", Rules::PLAIN, move || {
        let subject = lock.0();
        threads(1, &|_| {
            lock.1(&subject);
            lock.2(&subject);
        });
        if model::wake_ups() > 0 {
            fail(
                "The lock calls the kernel although no thread has ever waited. That is safe, but \
                 slow: wake only if the state says that a thread may sleep.",
            );
        }
    }));
    for orderings in [false, true] {
        let rules = Rules { orderings, preemptions: Some(2), ..Rules::PLAIN };
        match nested(move || contend(lock, THREE, rules)) {
            Ok(count) => runs.add(count),
            Err(story) => {
                retell(story, "It needs three threads; that is why the tests with two passed.")
            }
        }
    }
    runs.praise("no sleeper is forgotten, and a lock without waiters never calls the kernel.")
}

/// Runs a test whose failure does not end the judge.
pub(crate) fn nested(test: impl FnOnce() -> usize + Send + 'static) -> Result<usize, story::Story> {
    story::tell(move || test().to_string()).map(|runs| runs.parse().unwrap_or_default())
}

/// Like [`explore`], but adds `advice` to a failure whose sentence contains `symptom`.
pub(crate) fn explore_or_advise(
    what: &'static str,
    rules: Rules,
    (symptom, advice): (&str, &str),
    test: impl Fn() + Send + Sync + 'static,
) -> usize {
    nested(move || explore(what, rules, test)).unwrap_or_else(|failure| {
        let remark = if failure.sentence.contains(symptom) { advice } else { "" };
        retell(failure, remark)
    })
}

/// Ends the judge with the failure of a nested test, and one more sentence.
fn retell(failure: story::Story, remark: &str) -> ! {
    // The message of a panic need not end in a period.
    let sentence = format!("{}. {remark}", failure.sentence.trim_end_matches('.'));
    story::with(|story| *story = failure);
    fail(sentence.trim_end())
}

/// Judges a test, which has to pass for a correct lock and fail for each planted bug.
pub fn test(test: fn(&planted::Lock)) -> String {
    let run = |bug: Option<Bug>| {
        let rules = Rules { orderings: true, preemptions: Some(2), ..Rules::PLAIN };
        nested(move || explore("yours", rules, move || test(&planted::Lock::new(bug))))
    };
    if let Err(story) = run(None) {
        retell(story, "So your test fails for the correct lock.");
    }
    let missed: Vec<_> = Bug::ALL.iter().filter(|(bug, _)| run(Some(*bug)).is_ok()).collect();
    if let Some((_, advice)) = missed.first() {
        let found = Bug::ALL.len() - missed.len();
        fail(format!("Your test finds {found} of the 8 bugs. It passes although {advice}."));
    }
    "Your test passes for the correct lock, and fails for each of the 8 bugs.".to_owned()
}

/// Judges a transfer between two accounts, with `Checked`.
pub fn transfer(transfer: fn(&Account, &Account, i64)) -> String {
    lockset_checked::on_cycle(|cycle| {
        let steps: Vec<_> = (cycle.steps().iter().rev())
            .map(|step| format!("holds {} and asks for {}", step.held, step.wanted))
            .collect();
        fail(match &steps[..] {
            [step] => format!("A transfer {step}, and would wait for itself forever."),
            _ => format!(
                "One transfer {}. If they run at once, they wait in a circle: a deadlock.",
                steps.join(", and another ")
            ),
        })
    });
    let accounts = [1, 2, 3].map(|number| Account::new(number, 100));
    let pairs = [(0, 1), (1, 0), (1, 1), (1, 2), (2, 0), (2, 1), (0, 2)];
    story::with(|story| {
        story.test = "transfers of 10 cents, one after the other, watched by `Checked`".to_owned();
        story.begin(&[]);
    });
    let mut expected = [100; 3];
    for (actor, (from, to)) in pairs.into_iter().enumerate() {
        story::with(|story| story.add_actor(format!("Transfer {}", actor + 1)));
        story::act(actor, Phase::Holding, format!("is from account {} to {}", from + 1, to + 1));
        bank::HELD.set((0, 0));
        transfer(&accounts[from], &accounts[to], 10);
        story::with(|story| story.set_phase(actor, Phase::Outside));
        expected[from] -= 10;
        expected[to] += 10;
        let found = accounts.each_ref().map(|account| *account.cents.lock());
        if found != expected {
            fail(format!(
                "The balances are {found:?} after this transfer, and should be {expected:?}."
            ));
        }
        if from != to && bank::HELD.get().1 < 2 {
            fail(
                "The transfer never holds both accounts. That cannot deadlock, but in between, \
                 another thread can see the money in neither account. Hold both guards.",
            );
        }
    }
    "All transfers lock their accounts in one order, so no circle of waiters can form.".to_owned()
}
