//! The judges of locks on real Redis servers.
//!
//! An exercise is a list of steps, and each step is a few tests. In a test, the reader's code runs
//! in processes of its own, and the judge passes each of its commands on to a server. So the judge
//! can stop or kill a client between any two commands. Time passes when the judge shortens the
//! lives of all keys.
//!
//! | module | job |
//! |---|---|
//! | `lock`, `fence`, `redlock` | the steps of each exercise |
//! | `scene` | what a test can do to clients and servers, and the story of it |
//! | `worker`, `client` | a process with the reader's code, and the judge's end of it |
//! | `server` | a Redis server |
//! | `wire` | Redis's protocol |
//! | `processes` | signals, and the end of all processes when the judge ends |
//! | `picture` | draws a story for the book |

mod client;
mod fence;
mod lock;
mod picture;
mod processes;
mod redlock;
mod scene;
mod server;
mod wire;
mod worker;

use std::process::ExitCode;
use std::{env, fs, io};

pub use fence::{Fencing, fence};
pub use lock::{Lock, lock};
pub use redlock::{Redlock, redlock};
pub(crate) use worker::forward_print;

use super::redis_program;
use crate::story::{self, Story, wrap};
use scene::Scene;

/// Names a file into which the judge draws the story of a failure, as SVG.
const PICTURE: &str = "LOCKSET_LEARN_PICTURE";

/// Runs a judge on the reader's file, which has this name and text, and prints the verdict. If the
/// judge cannot do its work, it prints `error: ` and the reason, and the exit code is 2.
pub fn run(file: &'static str, source: &'static str, judge: fn() -> Plan) -> ExitCode {
    _ = story::SOURCE.set((file, source));
    match judge().carry_out() {
        Ok(code) => code,
        Err(Stop::Broken(reason) | Stop::Wrong(reason) | Stop::Endless(reason)) => {
            println!("error: {reason}");
            ExitCode::from(2)
        }
    }
}

/// The steps of an exercise.
#[derive(Debug)]
pub struct Plan {
    setting: Setting,
    steps: &'static [Step],
    praise: &'static str,
}

/// What a step achieves, and its tests.
type Step = (&'static str, fn(&mut Scene) -> Outcome);

/// Which servers an exercise has.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Setting {
    OneServer,
    /// The first server keeps the lock, and the second is the resource.
    WithStore,
    Quorum,
}

/// Why a test ends early.
#[derive(Debug)]
enum Stop {
    /// The answer has a mistake, which this sentence explains.
    Wrong(String),
    /// Like `Wrong`, and the mistake is that a call does not return.
    Endless(String),
    /// The judge cannot use a process, a file or a server.
    Broken(String),
}

type Outcome<T = ()> = Result<T, Stop>;

impl Plan {
    fn carry_out(&self) -> Outcome<ExitCode> {
        let mut scene = Scene::new(redis_program::find().map_err(Stop::Broken)?, self.setting)?;
        for (passed, (_, tests)) in self.steps.iter().enumerate() {
            scene.story.sentence = match tests(&mut scene) {
                Ok(()) => continue,
                Err(Stop::Wrong(sentence) | Stop::Endless(sentence)) => sentence,
                Err(broken) => return Err(broken),
            };
            blame_refused_command(&mut scene.story);
            if let Some(path) = env::var_os(PICTURE) {
                fs::write(path, picture::draw(&scene.story))?;
            }
            print!("Not yet.\n\n{}\n{}", self.checklist(passed), scene.story);
            return Ok(ExitCode::FAILURE);
        }
        println!("Right.\n\n{}\n{}", self.checklist(self.steps.len()), wrap(self.praise));
        Ok(ExitCode::SUCCESS)
    }

    fn checklist(&self, passed: usize) -> String {
        let line = |(index, (title, _)): (usize, &Step)| {
            let mark = if index < passed { 'x' } else { ' ' };
            let pointer = if index == passed { "  <- you are here" } else { "" };
            format!("  [{mark}] {}. {title}{pointer}\n", index + 1)
        };
        self.steps.iter().enumerate().map(line).collect()
    }
}

/// Begins the verdict with a command that Redis has rejected, if the answer has hidden that error.
fn blame_refused_command(story: &mut Story) {
    let rejected = story.steps.iter().rposition(|step| step.text.contains("→ error: ERR"));
    if let Some(index) = rejected.filter(|_| !story.sentence.contains("although Redis is up")) {
        story.sentence = format!(
            "Redis rejects the command of step {}, and your code hides that error. Fix that \
             first. What follows from it: {}",
            index + 1,
            story.sentence
        );
    }
}

/// Ends a test, because the answer has the mistake that `sentence` explains.
fn wrong<T>(sentence: impl Into<String>) -> Outcome<T> {
    Err(Stop::Wrong(sentence.into()))
}

impl From<io::Error> for Stop {
    fn from(error: io::Error) -> Self {
        Self::Broken(format!("the judge cannot go on: {error}"))
    }
}

impl From<redis::RedisError> for Stop {
    fn from(error: redis::RedisError) -> Self {
        Self::Broken(format!("the judge cannot use its Redis server: {error}"))
    }
}
