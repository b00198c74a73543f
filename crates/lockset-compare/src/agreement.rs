//! Checks that two runs agree about which locks are faster.

use std::fmt::Write;

use crate::entry::Origin;
use crate::report::Report;
use crate::stats::Ratio;
use crate::text::one_line;
use crate::verdict::ratio;

/// Whether two runs agree about our locks and their rivals.
///
/// If a lock is significantly ahead in one run, it must not be behind in the other run, not even
/// slightly.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Agreement {
    /// The comparisons that both runs contain, and that at least one run calls significant.
    pub called: Vec<Called>,
    /// The number of comparisons that both runs contain, significant or not.
    pub compared: usize,
}

impl Agreement {
    /// Compares two runs, in either order.
    #[must_use]
    pub fn between(one: &Report, other: &Report) -> Self {
        let others = comparisons(other);
        let in_both = comparisons(one).into_iter().filter_map(|(what, a)| {
            let (_, b) = others.iter().find(|(other, _)| *other == what)?;
            Some(Called { what, ratios: [a.value, b.value], by: [a.is_decided(), b.is_decided()] })
        });
        let all: Vec<Called> = in_both.collect();
        let compared = all.len();
        let called = all.into_iter().filter(|called| called.by != [false, false]).collect();
        Self { called, compared }
    }

    /// Returns the comparisons about which the runs disagree.
    pub fn reversed(&self) -> impl Iterator<Item = &Called> {
        self.called.iter().filter(|called| called.is_reversed())
    }

    /// Returns a sentence that says how many comparisons are significant, and in how many of them
    /// the runs disagree.
    pub(crate) fn summary(&self) -> String {
        let compared = self.compared;
        let both = self.called.iter().filter(|called| called.is_by_both()).count();
        let one = self.called.len() - both;
        let reversed = self.reversed().count();
        format!(
            "Of {compared} comparisons with rivals, {both} are significant in both runs and {one} \
             in one only; in {reversed} of these, the runs disagree about which lock is faster."
        )
    }

    /// Returns a list of all significant comparisons, as text for a terminal.
    #[must_use]
    pub fn in_words(&self) -> String {
        let by_both = |called: &&Called| called.is_by_both() && !called.is_reversed();
        let by_one = |called: &&Called| !called.is_by_both() && !called.is_reversed();
        let mut text = String::new();
        list(&mut text, "Significant in both", self.called.iter().filter(by_both));
        list(&mut text, "Significant in one only", self.called.iter().filter(by_one));
        list(&mut text, "THE OTHER WAY ROUND", self.reversed());
        text + &self.summary() + "\n"
    }
}

/// One of our locks compared with one rival in one scenario, in two runs. At least one run calls
/// the difference significant.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Called {
    /// The two locks and the scenario.
    pub what: String,
    /// Our rate as a multiple of the rival's, in each run.
    pub ratios: [f64; 2],
    /// Which of the runs call the difference significant.
    pub by: [bool; 2],
}

impl Called {
    /// Returns whether our lock is ahead in one run and behind in the other.
    pub(crate) fn is_reversed(&self) -> bool {
        self.ratios[0].ln() * self.ratios[1].ln() < 0.0
    }

    /// Returns whether both runs call the difference significant.
    pub(crate) fn is_by_both(&self) -> bool {
        self.by == [true, true]
    }
}

/// Writes the comparisons with a title, or nothing if there are none.
fn list<'c>(text: &mut String, title: &str, called: impl Iterator<Item = &'c Called>) {
    let mark = |is_significant| if is_significant { '*' } else { ' ' };
    let mut called = called.peekable();
    if called.peek().is_none() {
        return;
    }
    let _ = writeln!(text, "{title} (ours as a multiple of the rival's; *: significant)");
    for Called { what, ratios: [one, other], by: [in_one, in_other] } in called {
        let in_one = mark(*in_one);
        let in_other = mark(*in_other);
        let _ = writeln!(text, "  {one:>8.2}{in_one} {other:>8.2}{in_other}  {what}");
    }
    text.push('\n');
}

/// Compares each of our locks with every rival that has the same kind and the same server. Each
/// ratio comes with the names of the two locks and of the scenario.
fn comparisons(report: &Report) -> Vec<(String, Ratio)> {
    let scenarios = report.scenarios();
    let mut all = Vec::new();
    for ours in
        report.locks.iter().filter(|lock| matches!(lock.origin, Origin::Ours | Origin::Yours))
    {
        let rivals = report.of(ours.primitive).filter(|lock| {
            matches!(lock.origin, Origin::Rival | Origin::Bare) && lock.server == ours.server
        });
        for rival in rivals {
            all.extend(scenarios.iter().filter_map(|scenario| {
                let what = format!("{} beside {}, {scenario}", ours.id(), rival.id());
                Some((one_line(&what), ratio(ours, rival, scenario)?))
            }));
        }
    }
    all
}
