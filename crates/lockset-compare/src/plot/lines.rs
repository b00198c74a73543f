//! The plot of scaling, which has a line for each lock.

use super::{Axis, Svg, class_of_origin, without_decimals};
use crate::sweep::Scaling;
use crate::text::rate;

const LEFT: f64 = 70.0;
const RIGHT: f64 = 470.0;
/// The smallest readable distance between two labels.
const LABEL: f64 = 16.0;

/// Draws a panel for each plot.
pub(super) fn draw(plots: &[Scaling<'_>]) -> Svg {
    let is_single_point = plots.iter().all(|plot| plot.steps.len() == 1);
    let mut svg = Svg { is_single_point, is_wide: true, ..Svg::default() };
    for plot in plots {
        svg.heading("Scaling: locks taken in a second. Higher is better.", &plot.title);
        panel(&mut svg, plot);
    }
    svg
}

fn panel(svg: &mut Svg, Scaling { steps, lines, .. }: &Scaling<'_>) {
    let top = svg.y + 10.0;
    let bottom = top + (LABEL * lines.len() as f64).max(240.0);
    let axis = Axis::around(lines.iter().flat_map(|line| &line.2).copied(), [bottom, top]);
    for tick in axis.ticks(LABEL) {
        let y = axis.at(tick);
        svg.line("grid", &[(LEFT, y), (RIGHT, y)]);
        svg.text(LEFT - 8.0, y, "dim end", &without_decimals(&rate(tick)));
    }
    let x = |nth: usize| LEFT + (RIGHT - LEFT) * (nth as f64 + 0.5) / steps.len() as f64;
    // Five labels fit under the axis.
    for (nth, step) in steps.iter().enumerate().step_by(steps.len().div_ceil(5)) {
        svg.text(x(nth), bottom + 16.0, "dim middle", step);
    }
    let last = steps.len() - 1;
    let ends: Vec<f64> = lines.iter().map(|line| axis.at(line.2[last])).collect();
    let labels = apart(&ends, bottom);
    for (nth, (lock, name, rates)) in lines.iter().enumerate() {
        let class = class_of_origin(lock.origin);
        let points: Vec<_> =
            rates.iter().enumerate().map(|(nth, it)| (x(nth), axis.at(*it))).collect();
        svg.line(&format!("{class} dash{}", nth % 4), &points);
        svg.line(
            &format!("{class} thin"),
            &[points[last], (RIGHT, ends[nth]), (RIGHT + 24.0, labels[nth])],
        );
        points.iter().for_each(|(x, y)| svg.dot(*x, *y, class));
        svg.text(RIGHT + 28.0, labels[nth], class, &format!("{name}: {}", rate(rates[last])));
    }
    svg.y = bottom + 28.0;
}

/// Moves labels from their `wanted` heights so that none covers another, or lies below `bottom`.
fn apart(wanted: &[f64], bottom: f64) -> Vec<f64> {
    let mut order: Vec<usize> = (0..wanted.len()).collect();
    order.sort_by(|one, other| wanted[*one].total_cmp(&wanted[*other]));
    let mut places = wanted.to_vec();
    let mut least = 0.0;
    for nth in &order {
        places[*nth] = places[*nth].max(least);
        least = places[*nth] + LABEL;
    }
    // Labels below the bottom move up, and push the others up.
    let mut most = bottom;
    for nth in order.iter().rev() {
        places[*nth] = places[*nth].min(most);
        most = places[*nth] - LABEL;
    }
    places
}

#[cfg(test)]
mod tests {
    use super::{LABEL, apart};

    #[test]
    fn no_label_covers_another() {
        let mut places = apart(&[300.0, 100.0, 101.0, 370.0, 371.0, 372.0, 102.0], 372.0);
        places.sort_by(f64::total_cmp);
        assert!(places.windows(2).all(|two| two[1] - two[0] > LABEL - 0.01), "{places:?}");
        assert!(places.iter().all(|place| (0.0..=372.0).contains(place)), "{places:?}");
    }
}
