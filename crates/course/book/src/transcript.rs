//! Draws the lost update of chapter 15 from its transcript, which `tests/database.rs` checks against
//! a real server.

use explorer::picture::{Event, Timeline};

use crate::Result;

const NAMES: [&str; 2] = ["Ada", "Ben"];

/// Returns the first transcript of the page.
pub(crate) fn lost_update(page: &str) -> Result<Timeline> {
    let lines = page.lines().skip_while(|line| *line != "```text").skip(1);
    let mut lines = lines.take_while(|line| *line != "```");
    let mut timeline = Timeline::new("Two transactions lose an update", NAMES);
    let mut holders = Vec::new();
    while let Some(line) = lines.next() {
        let Some((name, statement)) = line.split_once("> ") else { continue };
        let actor = NAMES.iter().position(|known| *known == name).ok_or("an unknown name")?;
        let text = match statement.split(' ').collect::<Vec<_>>()[..] {
            ["BEGIN;"] => "begins".to_owned(),
            ["SELECT", ..] => format!("reads {}", lines.next().unwrap_or_default()),
            ["UPDATE", _, "SET", _, "=", cents, ..] => {
                holders.push(actor);
                format!("writes {cents}")
            }
            ["COMMIT;"] => {
                holders.retain(|holder| *holder != actor);
                "commits".to_owned()
            }
            _ => return Err(format!("no words for {statement:?}").into()),
        };
        timeline.events.push(Event { holders: holders.clone(), ..Event::new(actor, text) });
    }
    let last_write = timeline.events.iter_mut().rfind(|event| event.text.starts_with("writes"));
    last_write.ok_or("the transcript has no write")?.is_bad = true;
    timeline.holding = "has an uncommitted write".to_owned();
    timeline.fault = "Ada's payment is lost.".to_owned();
    Ok(timeline)
}
