//! Tests the comparison's verdicts on this machine, in 20 workloads. `Mutex` stands beside its twin,
//! and beside a copy that takes 25 % longer. `cargo xtask bench --planted` runs this program.

use std::hint::black_box;
use std::process::Command;
use std::sync::Arc;
use std::{env, io};

use clap::Parser;
use lockset_compare::internal::{Options, Ratio, Result, turns, work};
use lockset_compare::{Entry, Origin, Place, Primitive, Rival, Server, mutexes};

/// The variable that tells a round's process how many nanoseconds a section takes.
const SECTION: &str = "LOCKSET_CALIBRATION_SECTION";

#[derive(Parser)]
struct Words {
    #[command(flatten)]
    options: Options,
}

fn main() -> Result<()> {
    if env::var_os(SECTION).is_some() {
        return lockset_compare::internal::round(io::stdin(), io::stdout(), locks);
    }
    let mut false_alarms = 0;
    let mut found = 0;
    for section in ["200", "1000", "5000", "20000"] {
        let words = Words::parse_from(["", "--threads=1..16", &format!("--section={section}ns")]);
        let command = || {
            let mut command = Command::new(env::current_exe()?);
            command.env(SECTION, section);
            Ok(command)
        };
        let report = lockset_compare::internal::run(&words.options, locks, &[], command, |_| ())?;
        for scenario in report.scenarios() {
            let rates = |nth: usize| report.locks[nth].row(&scenario).ok_or("a lock has a fault");
            let twin = Ratio::between(&rates(1)?.rate, &rates(0)?.rate);
            let slowed = Ratio::between(&rates(2)?.rate, &rates(0)?.rate);
            println!("{scenario}: twin {twin}; slowed {slowed}");
            false_alarms += u32::from(twin.is_decided());
            found += u32::from(slowed.is_decided() && slowed.value < 1.0);
        }
    }
    println!(
        "Of 20 workloads, the twin differs in {false_alarms}, and the slowdown is found in {found}."
    );
    if false_alarms > 1 || found < 18 {
        return Err("the twin may differ in one, and the slowdown has to be found in 18".into());
    }
    Ok(())
}

fn locks(_: &[Server]) -> Vec<Entry> {
    let mut all = mutexes();
    all.retain(|lock| ["mutex/Mutex", "mutex/Mutex (again)"].contains(&lock.id().as_str()));
    all.push(Entry::new::<Slowed>(Primitive::Mutex, Origin::Yours, "slowed"));
    all
}

/// A `Mutex` whose threads take a fifth turn after every four, which is not counted.
#[derive(Clone)]
struct Slowed {
    mutex: Arc<lockset::Mutex<()>>,
    work: u32,
    sections: u64,
}

impl Rival for Slowed {
    fn open(_: &Place) -> Self {
        let section = env::var(SECTION).ok().and_then(|ns| ns.parse().ok());
        Self { mutex: Arc::default(), work: turns(section.expect("`main` sets it")), sections: 0 }
    }
    fn another(&self) -> Self {
        self.clone()
    }
    fn section<T>(&mut self, inside: impl FnOnce() -> T) -> T {
        self.sections += 1;
        if self.sections.is_multiple_of(4) {
            let guard = self.mutex.lock();
            let value = black_box(work(black_box(1), self.work));
            drop(guard);
            black_box(work(value, self.work));
        }
        let _guard = self.mutex.lock();
        inside()
    }
}
