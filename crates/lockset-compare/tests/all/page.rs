//! Tests the HTML page that plots the figures of a run. A browser renders the page, and every plot
//! must be present and readable. Also tests that the book shows the same figures.

use std::fs;
use std::path::Path;

use lockset_compare::internal::{Ratio, Report, Row, page, plots, results, table};
use lockset_compare::{Origin, Primitive};
use testbed::Chromium;

/// The stored figures of a run with all locks and servers.
pub(crate) const FIGURES: &str =
    concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/comparison/figures.json");

/// If the code that formats or draws has changed, set `LOCKSET_REDRAW` to write the page and its
/// plots again.
#[test]
fn the_book_shows_the_stored_figures() {
    let report = Report::load(Path::new(FIGURES)).unwrap();
    let book = Path::new(FIGURES).with_file_name("../src");
    let mut pages = ["results.md", "results-in-detail.md", "../../README.md"]
        .map(|name| (book.join(name), fs::read_to_string(book.join(name)).unwrap()));
    for (name, table) in results(&report).into_iter().filter(|(name, _)| *name != "rankings") {
        let head = format!("<!-- figures: {name} -->\n");
        let mut places = pages.iter_mut().filter(|(_, text)| text.contains(&head));
        let (_, text) = places.next().unwrap_or_else(|| panic!("no page has a place for {head}"));
        assert!(places.next().is_none(), "two pages have {head}");
        let begin = text.find(&head).unwrap() + head.len();
        let length = text[begin..].find("<!-- end of figures -->").unwrap();
        text.replace_range(begin..begin + length, &table);
    }
    let plots = plots(&report).into_iter().map(|(name, svg)| (book.join("plots").join(name), svg));
    let plots: Vec<_> = plots.filter(|(path, _)| path.exists()).collect();
    assert_eq!(plots.len(), fs::read_dir(book.join("plots")).unwrap().count());
    for (path, made) in plots.into_iter().chain(pages) {
        if std::env::var_os("LOCKSET_REDRAW").is_some() {
            fs::write(&path, &made).unwrap();
        }
        let is_current = fs::read_to_string(&path).unwrap() == made;
        assert!(is_current, "{} does not show the figures: set LOCKSET_REDRAW=1", path.display());
    }
}

#[test]
fn the_table_of_the_readme_has_the_worst_case() {
    let report = Report::load(Path::new(FIGURES)).unwrap();
    let rows = |name| &report.of(Primitive::Mutex).find(|lock| lock.name == name).unwrap().rows;
    let loss = |ours: &Row| {
        let others = ["std", "parking_lot", "parking_lot 0.12"].into_iter().flat_map(rows);
        let others = others.filter(|other| other.scenario == ours.scenario);
        others.map(|other| ours.time_ns() / other.time_ns()).fold(0.0, f64::max)
    };
    // These scenarios time a single step, and have no loop.
    let is_step = |row: &Row| ["handover", "abandon"].iter().any(|it| row.scenario.contains(it));
    let loops = rows("Mutex").iter().filter(|row| !is_step(row));
    let worst = loops.max_by(|one, other| loss(one).total_cmp(&loss(other))).unwrap();
    let last_rows = ["real, 8 threads", "contended, 8 threads, section 1 us, think 1 us, 2 busy"];
    assert!(last_rows.contains(&worst.scenario.as_str()), "{}", worst.scenario);
}

/// Makes `Mutex` far worse in one scenario after another, which the book must then show.
#[test]
fn the_worst_cases_show_the_worst_scenario() {
    let stored = Report::load(Path::new(FIGURES)).unwrap();
    for (scenario, words) in [
        (
            "contended, 8 threads, section 20 us, think 20 us",
            "8 threads, each holds it for 20 µs |",
        ),
        (
            "contended, 4 threads, section 1 us, think 20 us",
            "4 threads, each holds it for 1 µs, then works for 20 µs without it |",
        ),
        ("real, 8 threads", "8 threads book payments"),
    ] {
        let mut report = stored.clone();
        let mutex = report.locks.iter_mut().find(|lock| lock.name == "Mutex").unwrap();
        let row = mutex.rows.iter_mut().find(|row| row.scenario == scenario).unwrap();
        row.rate.iter_mut().for_each(|rate| *rate /= 1_000.0);
        let has_waits = row.longest_ns.iter().any(|ns| *ns > 0);
        row.longest_ns.iter_mut().for_each(|ns| *ns *= 10_000);

        let blocks = results(&report);
        let shows = |name| {
            let (_, table) = blocks.iter().find(|block| block.0 == name).unwrap();
            table.contains(&format!("`Mutex`: {words}"))
        };
        assert!(shows("worst time"), "{scenario}");
        assert_eq!(shows("worst wait"), has_waits, "{scenario}");
    }
}

/// A script that records which texts are too small, cut off or covered by another text. It also
/// records the lowest contrast of a text, and whether the background is dark or light. The test
/// adds this script to a copy of the page.
const SURVEY: &str = "<script>
const flaws = [];
for (const svg of document.querySelectorAll('svg')) {
  const frame = svg.getBoundingClientRect();
  const texts = [...svg.querySelectorAll('text')]
    .map(t => [t.textContent, t.getBoundingClientRect()]);
  for (const [text, box] of texts) {
    const name = svg.dataset.plot + ': ' + text;
    if (box.height < 11) flaws.push('too small: ' + name);
    if (box.left < frame.left - 1 || box.right > frame.right + 1
        || box.top < frame.top - 1 || box.bottom > frame.bottom + 1) flaws.push('cut off: ' + name);
  }
  texts.forEach(([text, a], nth) => texts.slice(nth + 1).forEach(([other, b]) => {
    const wide = Math.min(a.right, b.right) - Math.max(a.left, b.left);
    const high = Math.min(a.bottom, b.bottom) - Math.max(a.top, b.top);
    if (wide > 2 && high > 5) flaws.push('overlap: ' + text + ' / ' + other);
  }));
}
const luminance = colour => colour.match(/[0-9.]+/g).slice(0, 3).map(Number)
  .map(c => c / 255).map(c => c <= 0.03928 ? c / 12.92 : ((c + 0.055) / 1.055) ** 2.4)
  .reduce((sum, c, nth) => sum + c * [0.2126, 0.7152, 0.0722][nth], 0);
const ground = luminance(getComputedStyle(document.querySelector('figure')).backgroundColor);
const worst = Math.min(...[...document.querySelectorAll('svg text')].map(t => {
  const ink = luminance(getComputedStyle(t).fill);
  return (Math.max(ink, ground) + 0.05) / (Math.min(ink, ground) + 0.05);
}));
document.body.dataset.flaws = flaws.join('; ');
document.body.dataset.contrast = worst.toFixed(2);
document.body.dataset.ground = ground < 0.2 ? 'dark' : 'light';
</script></body>";

#[test]
fn in_the_stored_figures_at_most_one_twin_in_twenty_differs() {
    let report = Report::load(Path::new(FIGURES)).unwrap();
    let mut ratios = Vec::new();
    for twin in &report.locks {
        let Some(name) = twin.name.strip_suffix(" (again)") else { continue };
        let lock = report.of(twin.primitive).find(|lock| lock.name == name).unwrap();
        ratios.extend(report.scenarios().iter().filter_map(|scenario| {
            Some(Ratio::between(&twin.row(scenario)?.rate, &lock.row(scenario)?.rate))
        }));
    }
    let different = ratios.iter().filter(|ratio| ratio.is_decided()).count();
    println!("{different} of {} differ", ratios.len());
    assert!(ratios.len() > 100);
    assert!(20 * different <= ratios.len());
}

#[test]
fn the_terminal_and_the_page_show_every_measured_row() {
    let report = Report::load(Path::new(FIGURES)).unwrap();
    assert!(report.locks.iter().all(|lock| lock.fault.is_none() || lock.origin == Origin::Rival));
    assert_eq!(report.scenarios().len(), lockset_compare::internal::TABLE.len());
    let shown = report.locks.iter().filter(|lock| lock.origin != Origin::Twin);
    let rows: usize = shown.map(|lock| lock.rows.len()).sum();
    let text = table(&report, None);
    let (_, rankings) = text.split_once("\n\n").unwrap();
    let is_row = |line: &&str| line.starts_with([' ', '*']) && !line.starts_with("   ");
    assert_eq!(rankings.lines().filter(is_row).filter(|row| row.contains("s  ")).count(), rows);
    let page = page(&report, None);
    let (_summary, page) = page.split_once("</table>").unwrap();
    assert_eq!(
        page.matches("<tr><td>").count() - page.matches("<td>serving in order:").count(),
        rows
    );
    for kind in [Primitive::Mutex, Primitive::Semaphore, Primitive::File, Primitive::Lease] {
        assert!(page.contains(&format!("data-plot=\"{kind}-ratios\"")), "{kind}");
    }
}

#[test]
#[ignore = "slow: cargo xtask prove"]
fn every_label_can_be_read_in_light_and_dark() {
    let report = Report::load(Path::new(FIGURES)).unwrap();
    let page = page(&report, None);
    assert!(!page.contains("<script") && !page.contains("src="), "the page must load nothing");
    for scheme in ["light", "dark"] {
        let dom = dom_of(&page.replace("</body>", SURVEY), scheme);
        let noted = |name: &str| {
            let rest = dom.split(&format!("data-{name}=\"")).nth(1).expect("SURVEY did not run");
            rest.split('"').next().unwrap_or_default().to_owned()
        };
        assert_eq!(noted("ground"), scheme);
        assert_eq!(noted("flaws"), "", "{scheme}");
        // 4.5 is the minimum contrast of text in the accessibility guidelines (WCAG 2.1, level AA).
        assert!(
            noted("contrast").parse::<f64>().unwrap() >= 4.5,
            "{scheme}: {}",
            noted("contrast")
        );
    }
}

/// Returns the page's elements after the browser has rendered it in this colour scheme.
fn dom_of(page: &str, scheme: &str) -> String {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("index.html");
    fs::write(&path, page).unwrap();
    let preferred = if scheme == "dark" { 0 } else { 1 };
    let scheme = format!("--blink-settings=preferredColorScheme={preferred}");
    Chromium::new().unwrap().dom_of(&path, &["--window-size=1200,2000", &scheme]).unwrap()
}
