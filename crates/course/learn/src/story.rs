//! Records the steps of a run, ends the run at its first failure, and draws it.
//!
//! A failed run is never unwound: loom aborts the process if a thread of a deadlocked model drops a
//! guard. So each run has a thread of its own, which hands over its story and then sleeps forever.

use std::cell::RefCell;
use std::panic::{self, Location, PanicHookInfo};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::mpsc::{self, RecvTimeoutError, Sender};
use std::sync::{Once, OnceLock};
use std::time::Duration;
use std::{env, fmt, thread};

use lockset_trace::internal::lines;

/// A failure: what went wrong, and the steps that led there.
#[derive(Clone, Debug, Default)]
pub struct Story {
    pub(crate) sentence: String,
    /// What the judge was trying.
    pub(crate) test: String,
    /// How many interleavings of this test have begun.
    pub(crate) runs: usize,
    /// The name of each actor, and what it is doing.
    actors: Vec<(String, Phase)>,
    pub(crate) steps: Vec<Step>,
    /// The actor that is running.
    pub(crate) current: usize,
}

#[derive(Clone, Debug)]
pub(crate) struct Step {
    pub(crate) actor: usize,
    pub(crate) text: String,
    /// The line in the reader's file.
    line: Option<u32>,
    /// What each actor is doing after this step.
    pub(crate) phases: Vec<Phase>,
}

/// What an actor is doing, as its lane shows it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Phase {
    Outside,
    Asking,
    Spinning,
    Asleep,
    Holding,
}

impl Phase {
    const KEY: [(Self, char, &str); 4] = [
        (Self::Asking, '-', "asks"),
        (Self::Spinning, '~', "spins"),
        (Self::Asleep, 'z', "sleeps"),
        (Self::Holding, '#', "holds"),
    ];

    fn symbol(self) -> char {
        Self::KEY.iter().find(|(phase, ..)| *phase == self).map_or(' ', |(_, symbol, _)| *symbol)
    }
}

impl Story {
    /// Creates a story without steps.
    pub(crate) fn of(sentence: impl Into<String>) -> Self {
        Self { sentence: sentence.into(), ..Self::default() }
    }

    /// Forgets the steps, and starts again with these actors.
    pub(crate) fn begin(&mut self, actors: &[&str]) {
        self.actors = actors.iter().map(|name| ((*name).to_owned(), Phase::Outside)).collect();
        self.steps.clear();
        self.current = 0;
    }

    pub(crate) fn add_actor(&mut self, name: String) {
        self.actors.push((name, Phase::Outside));
    }

    pub(crate) fn name(&self, actor: usize) -> String {
        self.actors.get(actor).map_or_else(|| "Your code".to_owned(), |(name, _)| name.clone())
    }

    /// Changes an actor's lane from the next step on, and returns what it showed before.
    pub(crate) fn set_phase(&mut self, actor: usize, phase: Phase) -> Phase {
        std::mem::replace(&mut self.actors[actor].1, phase)
    }

    /// Adds a step, and returns its number.
    pub(crate) fn add(&mut self, actor: usize, text: String, at: Option<&Location>) -> usize {
        let phases = self.actors.iter().map(|(_, phase)| *phase).collect();
        self.steps.push(Step { actor, text, line: at.and_then(readers_line), phases });
        self.steps.len()
    }

    fn write_table(&self, f: &mut fmt::Formatter<'_>, shown: &[(usize, &Step)]) -> fmt::Result {
        let width = self.actors.iter().map(|(name, _)| name.len()).max().unwrap_or(0);
        let has_lines = shown.iter().any(|(_, step)| step.line.is_some());
        let column = |text: &str| if has_lines { format!("{text:>4}  ") } else { String::new() };
        writeln!(f, "  step  {:width$}  {}what happens", "who", column("line"))?;
        for (number, step) in shown {
            let line = column(&step.line.map_or_else(String::new, |line| line.to_string()));
            writeln!(f, "  {number:>4}  {:width$}  {line}{}", self.name(step.actor), step.text)?;
        }
        Ok(())
    }

    fn write_lanes(&self, f: &mut fmt::Formatter<'_>, shown: &[(usize, &Step)]) -> fmt::Result {
        let width = self.actors.iter().map(|(name, _)| name.len()).max().unwrap_or(0).max(4);
        let label = |number: usize| {
            let is_labelled = number == shown[0].0 || number.is_multiple_of(5);
            format!("{:<2}", if is_labelled { (number % 100).to_string() } else { String::new() })
        };
        let scale: String = shown.iter().map(|(number, _)| label(*number)).collect();
        writeln!(f, "  {:width$}  {}", "step", scale.trim_end())?;
        let mut lanes = String::new();
        for (actor, (name, _)) in self.actors.iter().enumerate() {
            let mut lane = String::new();
            for (_, step) in shown {
                let symbol = step.phases.get(actor).map_or(' ', |phase| phase.symbol());
                lane.extend([if step.actor == actor { 'o' } else { symbol }, symbol]);
            }
            if !lane.trim().is_empty() {
                writeln!(f, "  {name:width$}  {}", lane.trim_end())?;
            }
            lanes += &lane;
        }
        write!(f, "\n  o takes a step")?;
        for (_, symbol, meaning) in Phase::KEY.iter().filter(|(_, key, _)| lanes.contains(*key)) {
            write!(f, "   {symbol} {meaning}")?;
        }
        writeln!(f)
    }
}

/// The most steps that are shown: as many as fit into a lane of 100 columns.
pub(crate) const SHOWN: usize = 44;

impl fmt::Display for Story {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "{}", wrap(&self.sentence))?;
        if !self.test.is_empty() {
            writeln!(f, "\n{}", wrap(&format!("The test: {}.", self.test)))?;
        }
        let skipped = self.steps.len().saturating_sub(SHOWN);
        let shown: Vec<_> = (1..).zip(&self.steps).skip(skipped).collect();
        if shown.is_empty() {
            return Ok(());
        }
        writeln!(f)?;
        self.write_table(f, &shown)?;
        writeln!(f)?;
        self.write_lanes(f, &shown)
    }
}

/// Breaks a paragraph into lines of at most 80 columns, and escapes its control characters.
pub(crate) fn wrap(text: &str) -> String {
    let words = text.split_whitespace().map(|word| format!(" {}", plain(word)));
    lines(words, |line| line.chars().count() <= 80).join("\n")
}

pub(crate) fn plain(text: &str) -> String {
    let escape = |c: char| if c.is_control() { c.escape_default().to_string() } else { c.into() };
    text.chars().map(escape).collect()
}

/// The name and the text of the reader's file.
pub(crate) static SOURCE: OnceLock<(&str, &str)> = OnceLock::new();

pub(crate) fn readers_line(at: &Location) -> Option<u32> {
    SOURCE.get().filter(|(file, _)| at.file().ends_with(file)).map(|_| at.line())
}

/// Returns the name of the field or variable that the reader initializes at this place.
pub(crate) fn name_at(at: &Location) -> Option<&'static str> {
    let line = SOURCE.get()?.1.lines().nth(readers_line(at)? as usize - 1)?;
    let before = line.get(..at.column() as usize - 1)?.trim_end();
    let before = before.strip_suffix([':', '='])?.trim_end();
    before.rsplit(|c: char| !c.is_alphanumeric() && c != '_').next().filter(|name| !name.is_empty())
}

thread_local! {
    static STORY: RefCell<Story> = RefCell::default();
    static ENDING: RefCell<Option<Sender<Result<String, Story>>>> = const { RefCell::new(None) };
}

/// Gives access to the story of this run. `access` must not let another actor run.
pub(crate) fn with<R>(access: impl FnOnce(&mut Story) -> R) -> R {
    STORY.with_borrow_mut(access)
}

/// Adds a step of the running actor, and returns its number.
pub(crate) fn step(text: String, at: Option<&Location>) -> usize {
    with(|story| story.add(story.current, text, at))
}

/// Makes `actor` the running one, and adds a step of it after which it is in `phase`.
pub(crate) fn act(actor: usize, phase: Phase, text: impl Into<String>) -> usize {
    with(|story| {
        story.current = actor;
        story.set_phase(actor, phase);
        story.add(actor, text.into(), None)
    })
}

/// Shows what the reader's code prints as a step. A judge runs that code thousands of times, and
/// only the failing run is of interest.
#[track_caller]
pub fn printed(text: &str) {
    #[cfg(all(unix, feature = "redis"))]
    if crate::judge::redis::forward_print(text, Location::caller()) {
        return;
    }
    let (text, at) = (format!("prints: {}", plain(text.trim_end())), Some(Location::caller()));
    // A thread that spins prints the same line thousands of times.
    let is_new = with(|story| story.steps.iter().rev().take(4).all(|step| step.text != text));
    if is_new && step(text, at) > 100_000 {
        with(|story| story.steps.truncate(SHOWN / 2));
        fail("Your code prints in a loop that does not end. The table shows the first steps.");
    }
}

/// Ends this run with a failure.
pub(crate) fn fail(sentence: impl Into<String>) -> ! {
    let story = STORY.with(|story| story.try_borrow().map(|story| story.clone()));
    let story = Story { sentence: sentence.into(), ..story.unwrap_or_default() };
    ENDING.with_borrow(|ending| ending.as_ref().map(|ending| ending.send(Err(story))));
    loop {
        thread::park();
    }
}

/// Rises as long as a judge gets on.
static PROGRESS: AtomicUsize = AtomicUsize::new(0);

pub(crate) fn make_progress() {
    // Relaxed: the number guards no data.
    PROGRESS.fetch_add(1, Ordering::Relaxed);
}

/// Returns for how many seconds the reader's code may run without a step: three, or the value of
/// `LOCKSET_PATIENCE`.
pub(crate) fn patience() -> u64 {
    env::var("LOCKSET_PATIENCE").ok().and_then(|seconds| seconds.parse().ok()).unwrap_or(3)
}

/// Runs `judge`, and returns its praise or the story of its failure.
pub(crate) fn tell(judge: impl FnOnce() -> String + Send + 'static) -> Result<String, Story> {
    static HOOK: Once = Once::new();
    HOOK.call_once(|| {
        let usual = panic::take_hook();
        let is_judged = || ENDING.with_borrow(Option::is_some);
        panic::set_hook(Box::new(
            move |info| if is_judged() { explain(info) } else { usual(info) },
        ));
    });
    let (ending, ended) = mpsc::channel();
    thread::spawn(move || {
        ENDING.set(Some(ending.clone()));
        _ = ending.send(Ok(judge()));
    });
    // Short waits are counted, so that a process that is suspended does not run out of time.
    let (mut seen, mut idle) = (0, 0);
    while idle < patience().saturating_mul(10) {
        match ended.recv_timeout(Duration::from_millis(100)) {
            Ok(verdict) => return verdict,
            Err(RecvTimeoutError::Timeout) => {}
            // Loom ends the thread, without a panic message, if the stack of a model overflows.
            Err(RecvTimeoutError::Disconnected) => {
                return Err(Story::of(
                    "Your code overflows its stack. Look for a function that calls itself.",
                ));
            }
        }
        // Relaxed: the number guards no data.
        let now = PROGRESS.load(Ordering::Relaxed);
        idle = if now == seen { idle + 1 } else { 0 };
        seen = now;
    }
    Err(Story::of(
        "Your code does not return. Look for a loop that reads nothing anew, or for a call that \
         waits: nothing outside the loop or the call can end it.",
    ))
}

/// Turns a panic into a failure.
fn explain(info: &PanicHookInfo) -> ! {
    let message = info.payload_as_str().unwrap_or("no message");
    if message.starts_with("Causality violation") {
        fail(crate::model::explain_race());
    }
    let line = info.location().and_then(readers_line);
    let place = line.map_or_else(String::new, |line| format!(" in line {line}"));
    if message.starts_with("not yet implemented") {
        STORY.take();
        fail(format!("There is a `todo!()`{place}. Replace it with your code."));
    }
    let who = with(|story| story.name(story.current));
    step("panics".to_owned(), info.location());
    fail(format!("{who} panics{place}: {message}"))
}
