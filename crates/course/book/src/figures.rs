//! Charts of the figures that chapters quote from their experiments. The figures are read from the
//! page, so that each stands in one place.

use explorer::picture::{Bar, Chart, Group};

use crate::Result;

/// Returns the chart of chapter 4. Its rows are two locks with few threads, and then with many.
pub(crate) fn spinning(page: &str) -> Result<Chart> {
    let waits: [Bar; 4] = bars(page, ";")?;
    let mut turns: [Bar; 4] = bars(page, " turns")?;
    turns[3].is_highlighted = true;
    let groups = vec![
        group("Longest wait in turns, with few threads", "", &waits[..2]),
        group("Longest wait in turns, with many threads", "", &waits[2..]),
        group("Turns in 0.5 s", "", &turns),
    ];
    Ok(Chart { title: "What a ticket gains, and what it costs".to_owned(), groups })
}

/// Returns the chart of chapter 9, from rows like `locks/std/4  time:  [64 ns 66 ns 67 ns]`.
pub(crate) fn criterion(page: &str) -> Result<Chart> {
    let mut groups = vec![group("1 thread", "ns", &[]), group("4 threads", "ns", &[])];
    for row in page.lines().filter_map(|line| line.strip_prefix("locks/")) {
        let words: Vec<_> = row.split([' ', '/']).filter(|word| !word.is_empty()).collect();
        let [name, threads @ ("1" | "4"), "time:", _, _, time, "ns", ..] = words[..] else {
            return Err(format!("{row:?} is not a time in ns for 1 or 4 threads").into());
        };
        let bar = Bar { is_highlighted: name == "mine", ..Bar::new(name, time.parse()?) };
        groups[usize::from(threads == "4")].bars.push(bar);
    }
    Ok(Chart { title: "Time for one turn; less is better".to_owned(), groups })
}

/// Returns the chart of chapter 10.
pub(crate) fn readers(page: &str) -> Result<Chart> {
    let (_, measured) = page.split_once("## Measure it").ok_or("the page measures nothing")?;
    let times: [Bar; 4] = bars(&in_nanoseconds(measured), " ns")?;
    let groups = vec![group("Long", "ns", &times[..2]), group("Short", "ns", &times[2..])];
    Ok(Chart { title: "Time per read, with two readers".to_owned(), groups })
}

/// Returns the chart of the experiment of chapter 21.
pub(crate) fn costs(page: &str) -> Result<Chart> {
    let mut times: [Bar; 4] = bars(&in_nanoseconds(page), " ns")?;
    times[0].is_highlighted = true;
    Ok(Chart { title: "The time for one use".to_owned(), groups: vec![group("", "ns", &times)] })
}

/// Returns the chart of the benchmark of chapter 21, from rows like `my mutex   no   9.1 ns`.
pub(crate) fn four_locks(page: &str) -> Result<Chart> {
    let mut times = Vec::new();
    for row in in_nanoseconds(page).lines().filter(|line| line.starts_with("my ")) {
        times.push(bar(row, " ns").ok_or_else(|| format!("{row:?} has no time"))?);
    }
    if times.len() != 4 {
        return Err(format!("the benchmark has {} rows, not 4", times.len()).into());
    }
    let title = "Time to lock and unlock; less is better".to_owned();
    Ok(Chart { title, groups: vec![group("", "ns", &times)] })
}

/// Converts each time in µs that ends a line.
fn in_nanoseconds(page: &str) -> String {
    let convert = |line: &str| {
        let (start, time) = line.strip_suffix(" µs")?.rsplit_once(' ')?;
        Some(format!("{start} {:.0} ns", time.parse::<f64>().ok()? * 1000.0))
    };
    page.lines().map(|line| convert(line).unwrap_or_else(|| line.to_owned()) + "\n").collect()
}

fn group(title: &str, unit: &str, bars: &[Bar]) -> Group {
    Group { title: title.to_owned(), unit: unit.to_owned(), bars: bars.to_vec() }
}

/// Returns a bar for each row of the experiment: its label, and the number in front of `marker`.
fn bars<const N: usize>(page: &str, marker: &str) -> Result<[Bar; N]> {
    let blocks = page.split("\n$ cargo learn --lab ").skip(1);
    let rows = blocks.flat_map(|block| block.lines().skip(1).take_while(|line| *line != "```"));
    let mut bars = Vec::new();
    for row in rows.filter(|row| *row != "...") {
        let bar = bar(row, marker);
        bars.push(bar.ok_or_else(|| format!("{row:?} has no number before {marker:?}"))?);
    }
    let count = bars.len();
    Ok(bars.try_into().map_err(|_| format!("the experiment has {count} rows, not {N}"))?)
}

fn bar(row: &str, marker: &str) -> Option<Bar> {
    let (label, figures) = row.split_once("  ")?;
    let (before, _) = figures.split_once(marker)?;
    Some(Bar::new(label, before.rsplit(' ').next()?.parse().ok()?))
}

#[cfg(test)]
mod tests {
    use super::{bars, in_nanoseconds};

    #[test]
    fn only_a_time_in_microseconds_is_converted() {
        assert_eq!(
            in_nanoseconds("a  51.9 µs\nb  5.3 ns\nin µs"),
            "a  51900 ns\nb  5.3 ns\nin µs\n"
        );
    }

    #[test]
    fn the_rows_of_all_blocks_become_bars() {
        let page = "```console\n$ cargo learn --lab 4\na, 2 threads  wait 7; 1.5 ns\n...\n```\n\
                    text  9 ns\n```console\n$ cargo learn --lab 4\n...\nb    20 ns\n```\n";
        let found = bars(page, " ns").unwrap().map(|bar| (bar.label, bar.value));
        assert_eq!(found, [("a, 2 threads".to_owned(), 1.5), ("b".to_owned(), 20.0)]);
        assert!(bars::<2>(page, ";").is_err());
        assert!(bars::<3>(page, " ns").is_err());
    }
}
