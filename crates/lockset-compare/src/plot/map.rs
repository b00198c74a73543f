//! The map of who wins where: contenders against the length of a section.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write;

use super::{MARGIN, Svg, WIDTH, class_of_ratio};
use crate::entry::Primitive;
use crate::report::{LockReport, Report};
use crate::scenario::Short;
use crate::sweep::{common_name, maps};
use crate::verdict::{Standing, subjects};

const LEFT: f64 = 100.0;
const CELL: f64 = 52.0;
/// More sections continue below, so that the cells stay readable.
const MOST_COLUMNS: usize = 4;

/// The built-in scenarios fill a map only for these two kinds.
pub(super) fn has_map(report: &Report, kind: Primitive) -> bool {
    matches!(kind, Primitive::Mutex | Primitive::Semaphore) || !report.workloads.is_empty()
}

/// Draws a panel for each lock of a kind, against its best rival in each cell.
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
            let rival =
                if lock.is_ordered { "rival that serves in order" } else { "barging rival" };
            let note =
                format!("The winner, and the ratio of throughput ({}).", common_name(family));
            svg.heading(&format!("{} against the best {rival}", lock.title()), &note);
            for sections in Vec::from_iter(sections).chunks(MOST_COLUMNS) {
                grid(&mut svg, lock, sections, &cells);
            }
        }
    }
    svg
}

fn grid(svg: &mut Svg, lock: &LockReport, sections: &[u32], cells: &[Standing<'_>]) {
    let width = (WIDTH - LEFT - MARGIN) / sections.len() as f64;
    let middle = |column: usize| LEFT + width * (column as f64 + 0.5);
    for (column, section) in sections.iter().enumerate() {
        svg.text(middle(column), svg.y + 10.0, "middle", &format!("section {}", Short(*section)));
    }
    svg.y += 22.0;
    let rows: BTreeMap<_, _> =
        cells.iter().map(|it| (it.scenario.threads, it.scenario.contenders())).collect();
    for (threads, label) in rows {
        svg.text(LEFT - MARGIN, svg.y + CELL / 2.0, "end", &label);
        for cell in cells.iter().filter(|it| it.scenario.threads == threads) {
            let Ok(column) = sections.binary_search(&cell.scenario.section) else { continue };
            let class = class_of_ratio(&cell.ratio);
            let rival = cell.rival.label(&cell.scenario);
            let winner = match cell.ratio.is_decided() {
                true if cell.ratio.value > 1.0 => lock.title(),
                true => rival.clone(),
                false => "undecided".to_owned(),
            };
            let x = middle(column);
            let _ = writeln!(
                svg.body,
                r#"<rect class="cell {class}" x="{:.1}" y="{}" width="{:.1}" height="{}" rx="4"/>"#,
                x - width / 2.0 + 2.0,
                svg.y,
                width - 4.0,
                CELL - 4.0
            );
            svg.text(x, svg.y + 11.0, "strong middle", &winner);
            svg.text(x, svg.y + 25.0, "dim middle", &cell.ratio.figures());
            svg.text(x, svg.y + 38.0, "dim middle", &format!("of {rival}"));
        }
        svg.y += CELL;
    }
}
