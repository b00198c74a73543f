//! The judges of answers that are not code: a prediction, a schedule, a decision.

use explorer::Verdict;

use crate::story::{Phase, Story};

/// Returns the text after `label:` in the reader's file.
fn answer<'a>(text: &'a str, label: &str) -> Result<&'a str, Story> {
    let mut lines = text.lines().filter_map(|line| line.split_once(':'));
    match lines.find(|(name, _)| name.trim().eq_ignore_ascii_case(label)) {
        Some((_, answer)) if !answer.trim().is_empty() => Ok(answer.trim()),
        Some(_) => Err(Story::of(format!("Write your answer after `{label}:`."))),
        None => Err(Story::of(format!("Add a line that starts with `{label}:`, and your answer."))),
    }
}

/// Judges a schedule that has to break a level of the explorer.
pub(crate) fn schedule(level: &str, text: &str) -> Result<String, Story> {
    let level = explorer::level(level).map_err(|error| Story::of(error.to_string()))?;
    let graph = &level.broken.graph;
    // The link that the explorer shares ends in the schedule.
    let schedule = answer(text, "schedule")?.rsplit('/').next().unwrap_or_default();
    let error = graph.replay(schedule).err();
    // The story of an impossible schedule shows the steps that are possible.
    let mut possible = schedule.chars();
    let run = loop {
        match graph.replay(possible.as_str()) {
            Ok(run) => break run,
            Err(error) if possible.next_back().is_none() => {
                return Err(Story::of(error.to_string()));
            }
            Err(_) => {}
        }
    };
    let sentence = match (&run.verdict, run.distance) {
        _ if let Some(error) = error => format!("At {error}."),
        (Verdict::Bad(what), _) => return Ok(format!("{what} {}", level.broken.lesson)),
        (Verdict::Finished, _) => "This schedule ends well.".to_owned(),
        (Verdict::Running, None) => "After these steps, nothing can go wrong any more.".to_owned(),
        (Verdict::Running, Some(1)) => {
            "Nothing is wrong yet, but one more step can do it.".to_owned()
        }
        (Verdict::Running, Some(left)) => {
            format!("Nothing is wrong yet, but {left} more steps can do it.")
        }
    };
    let digits = (1..).zip(&graph.actors).map(|(digit, actor)| format!("{} ({digit})", actor.name));
    let digits = digits.collect::<Vec<_>>().join(", ");
    let mut story = Story::of(format!("{sentence} {} The digits stand for {digits}.", level.goal));
    story.begin(&graph.actors.iter().map(|actor| actor.name.as_str()).collect::<Vec<_>>());
    let mut state = &graph.states[0];
    for step in run.steps {
        if let Ok(next) = &state.places[step.number - 1].next {
            state = &graph.states[next.to];
        }
        for (actor, place) in state.places.iter().enumerate() {
            story.set_phase(actor, if place.is_inside { Phase::Holding } else { Phase::Outside });
        }
        story.add(step.number - 1, step.effect, None);
    }
    Err(story)
}

/// Judges a prediction of the smallest sum that two threads can reach with three increments each.
pub(crate) fn smallest(text: &str) -> Result<String, Story> {
    const STEPS: u32 = 12;
    let guess = answer(text, "smallest")?;
    let guess: u32 =
        guess.parse().map_err(|_| Story::of(format!("{guess:?} is not a number such as 6.")))?;
    // Each bit of a schedule says which thread takes that step.
    let schedules = (0..1_u32 << STEPS).filter(|schedule| schedule.count_ones() == STEPS / 2);
    let play = |schedule: u32| {
        let (mut story, mut counter, mut seen) = (Story::default(), 0, [None; 2]);
        story.begin(&["Thread 1", "Thread 2"]);
        for thread in (0..STEPS).map(|step| (schedule >> step & 1) as usize) {
            let text = if let Some(seen) = seen[thread].take() {
                counter = seen + 1;
                format!("stores {counter}")
            } else {
                seen[thread] = Some(counter);
                format!("loads {counter}")
            };
            story.add(thread, text, None);
        }
        (counter, story)
    };
    let runs: Vec<_> = schedules.map(play).collect();
    let count = runs.len();
    match runs.iter().filter(|(sum, _)| *sum < guess).max_by_key(|(sum, _)| *sum) {
        Some((sum, story)) => {
            let mut story = story.clone();
            story.sentence =
                format!("It can be less than {guess}: this interleaving ends at {sum}.");
            Err(story)
        }
        None if runs.iter().any(|(sum, _)| *sum == guess) => Ok(format!(
            "None of the {count} interleavings ends lower. One late store can undo any number of \
             increments, so the answer is the same for a million of them."
        )),
        None => Err(Story::of(format!(
            "None of the {count} interleavings ends as low as {guess}. The last store adds 1 to what \
             its thread loaded, and that thread has stored before."
        ))),
    }
}

/// The choices, from the cheapest to the dearest, and what each costs.
const CHOICES: [(&str, &str); 6] = [
    ("atomic", "one instruction"),
    ("mutex", "two atomic operations, and waiting"),
    ("semaphore", "a queue, and a thread switch for each waiter"),
    ("file", "two system calls"),
    ("lease", "two round trips to a server that has to be up"),
    ("fence", "a lease, and a check in every write"),
];

/// Each case: its label, the cheapest choice that is enough, and why the cheaper ones are not.
const CASES: [(&str, &str, &str); 6] = [
    ("visits", "atomic", ""),
    (
        "cache",
        "mutex",
        "An atomic changes one number, but the map and the list must change together.",
    ),
    (
        "downloads",
        "semaphore",
        "Eight may run at once, and the ninth has to wait: that takes permits.",
    ),
    ("backup", "file", "Each backup is a process, and processes share no memory."),
    ("thumbnails", "lease", "The workers share no kernel, so only a server can keep their lock."),
    (
        "ledger",
        "fence",
        "A stopped holder on another machine may write late, and only the resource can refuse that.",
    ),
];

/// Judges the choice of a lock for each case: it has to be enough, and the cheapest that is.
pub(crate) fn choices(text: &str) -> Result<String, Story> {
    let rank =
        |choice: &str| CHOICES.iter().position(|(name, _)| name.eq_ignore_ascii_case(choice));
    for (case, best, why) in CASES {
        let choice = answer(text, case)?;
        let (Some(chosen), Some(needed)) = (rank(choice), rank(best)) else {
            let names = CHOICES.map(|(name, _)| name).join(", ");
            return Err(Story::of(format!("For `{case}`, choose one of {names}, not {choice:?}.")));
        };
        if chosen < needed {
            return Err(Story::of(format!("For `{case}`, `{choice}` is not enough. {why}")));
        }
        if chosen > needed {
            let cost = CHOICES[chosen].1;
            return Err(Story::of(format!(
                "For `{case}`, `{choice}` costs more than is needed: {cost}. A cheaper choice is enough."
            )));
        }
    }
    Ok("Each choice is enough for its case, and no cheaper one is.".to_owned())
}
