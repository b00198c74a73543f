//! Checks the pictures that show the run of a judge. Set `LOCKSET_REDRAW` to draw them again.

use std::{env, fs};

use explorer::picture::{Event, Timeline};
use learn::compile;

use crate::{command, output_of, scratch};

/// Fails unless the book has this picture.
pub(crate) fn assert_kept(name: &str, drawn: &str) {
    let kept = compile::root().join(format!("docs/src/course/pictures/{name}.svg"));
    if env::var_os("LOCKSET_REDRAW").is_some() {
        fs::write(&kept, drawn).unwrap();
    }
    let is_same = fs::read_to_string(&kept).unwrap() == drawn;
    assert!(is_same, "set LOCKSET_REDRAW to draw {} again", kept.display());
}

#[test]
#[ignore = "slow: cargo xtask prove"]
fn the_barrier_with_one_gate_fails_as_pictured() {
    let verdict = output_of(&mut command(&scratch("barrier-picture"), &["11-barrier"]), 1);
    let mut timeline = Timeline::new("A barrier with one gate", ["Thread 1", "Thread 2"]);
    let table = verdict.split_once("what happens\n").unwrap().1.lines();
    let mut sleepers = Vec::new();
    for row in table.take_while(|row| !row.is_empty()).filter(|row| !row.contains("locks count")) {
        let actor = timeline.actors.iter().position(|name| row.contains(name)).unwrap();
        let step = row.rsplit("  ").next().unwrap();
        let text = step.rsplit("() ").next().unwrap();
        sleepers.retain(|sleeper| *sleeper != actor);
        sleepers.extend(text.starts_with("waits").then_some(actor));
        timeline.events.push(Event { sleepers: sleepers.clone(), ..Event::new(actor, text) });
    }
    assert!(verdict.contains("before Thread 1 has arrived"), "{verdict}");
    timeline.events.last_mut().unwrap().is_bad = true;
    timeline.fault = "Thread 1 has not arrived in round 2.".to_owned();
    timeline.sleeping = "waits at the gate".to_owned();
    assert_kept("11-one-gate", &timeline.to_svg());
}
