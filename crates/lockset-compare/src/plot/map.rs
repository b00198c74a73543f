//! The map of who wins where: contenders against the length of a section.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write;

use super::{LINE, MARGIN, NARROW, Svg, class_of_ratio, wrapped};
use crate::entry::Primitive;
use crate::report::Report;
use crate::scenario::Scenario;
use crate::scenario::words::duration;
use crate::sweep::maps;
use crate::verdict::{Standing, subjects};

/// More sections continue below, so that the cells stay readable.
const MOST_COLUMNS: usize = 3;

/// The built-in scenarios fill a map only for these two kinds.
pub(super) fn has_map(report: &Report, kind: Primitive) -> bool {
    matches!(kind, Primitive::Mutex | Primitive::Semaphore) || !report.workloads.is_empty()
}

/// Draws a panel for each lock of a kind, against the fastest other library in each cell.
pub(super) fn draw(report: &Report, kind: Primitive) -> Svg {
    let mut svg = Svg::default();
    for family in maps(report).iter().filter(|_| has_map(report, kind)) {
        for lock in subjects(report).into_iter().filter(|lock| lock.primitive == kind) {
            let cells: Vec<_> =
                family.iter().filter_map(|it| Standing::of(report, lock, *it)).collect();
            let sections: BTreeSet<u32> = cells.iter().map(|it| it.scenario.section).collect();
            if sections.is_empty() {
                continue;
            }
            let order = if lock.is_ordered { "serves in order" } else { "keeps no order" };
            let title = format!(
                "{}: throughput, as a multiple of the fastest other library that {order}",
                lock.title()
            );
            svg.heading(&title, &note(family));
            for sections in Vec::from_iter(sections).chunks(MOST_COLUMNS) {
                grid(&mut svg, sections, &cells);
            }
        }
    }
    svg
}

/// Says what all cells of a map have in common.
fn note(family: &[Scenario]) -> String {
    let pause = if family.iter().all(|it| it.think == it.section) {
        "as long as under the lock".to_owned()
    } else {
        format!("for {}", duration(family[0].think))
    };
    let conditions = family[0].conditions().join(", ");
    let conditions =
        if conditions.is_empty() { conditions } else { format!(" All: {conditions}.") };
    format!(
        "Higher is better. Brackets have the 99 % interval. Between two locks, each works \
         {pause}.{conditions}"
    )
}

fn grid(svg: &mut Svg, sections: &[u32], cells: &[Standing<'_>]) {
    let width = (NARROW - 2.0 * MARGIN) / sections.len() as f64;
    let middle = |column: usize| MARGIN + width * (column as f64 + 0.5);
    for (column, section) in sections.iter().enumerate() {
        svg.text(middle(column), svg.y + 10.0, "middle", &format!("held {}", duration(*section)));
    }
    svg.y += 20.0;
    let rows: BTreeMap<_, _> =
        cells.iter().map(|it| (it.scenario.threads, it.scenario.who())).collect();
    for (threads, label) in rows {
        svg.paragraph("", &label);
        let row = cells.iter().filter(|it| it.scenario.threads == threads).filter_map(|cell| {
            let column = sections.binary_search(&cell.scenario.section).ok()?;
            let other = format!("of {}", cell.rival.plain_label(&cell.scenario));
            let lines = [cell.ratio.figures(), other].map(|it| wrapped("dim", &it, width - 6.0));
            Some((middle(column), cell, lines.concat()))
        });
        let row: Vec<_> = row.collect();
        let most_lines = row.iter().map(|(_, _, lines)| lines.len()).max().unwrap_or(0);
        let height = LINE * (1 + most_lines) as f64 + 4.0;
        for (x, cell, lines) in row {
            let _ = writeln!(
                svg.body,
                r#"<rect class="cell {}" x="{:.1}" y="{}" width="{:.1}" height="{height}" rx="4"/>"#,
                class_of_ratio(&cell.ratio),
                x - width / 2.0 + 2.0,
                svg.y,
                width - 4.0,
            );
            let verdict = match cell.ratio.is_decided() {
                true if cell.ratio.value > 1.0 => "faster",
                true => "slower",
                false => "undecided",
            };
            svg.text(x, svg.y + 10.0, "strong middle", verdict);
            for (nth, line) in (1..).zip(lines) {
                svg.text(x, svg.y + 10.0 + LINE * f64::from(nth), "dim middle", &line);
            }
        }
        svg.y += height + 6.0;
    }
}
