//! Checks that the chapters and the explorer fit a phone and a laptop.

use std::collections::VecDeque;
use std::fs;

use explorer::{Graph, Level, State, Verdict};
use serde_json::json;

use crate::browser::Browser;
use crate::{DESKTOP, PHONES, book, chapter, file_url};

pub(crate) const OVERFLOW: &str = include_str!("overflow.js");

/// Only source code may scroll sideways, inside its box.
#[test]
fn nothing_in_a_chapter_overflows_sideways() {
    let files = fs::read_dir(book().join("course")).unwrap();
    let files = files.map(|file| format!("course/{}", file.unwrap().file_name().display()));
    let mut pages: Vec<_> = files.filter(|file| file.ends_with(".html")).collect();
    assert!(!pages.is_empty(), "found no chapters");
    pages.sort();
    pages.push("explorer.html".to_owned());

    let mut findings = Vec::new();
    for screen in PHONES.into_iter().chain([DESKTOP]) {
        let mut browser = Browser::start(screen);
        for page in &pages {
            browser.open(&file_url(page));
            let found: Vec<String> = serde_json::from_value(browser.eval(OVERFLOW)).unwrap();
            let width = screen.width;
            findings.extend(found.iter().map(|what| format!("{page} at {width} px: {what}")));
        }
    }
    assert!(findings.is_empty(), "these overflow:\n{}", findings.join("\n"));
}

#[test]
fn no_code_breaks_inside_a_word_on_a_phone() {
    let summary = include_str!("../../../../../docs/src/SUMMARY.md");
    let pages = summary.split(".md)").filter_map(|entry| entry.rsplit_once("]("));
    let mut findings = Vec::new();
    let mut browsers = PHONES.map(Browser::start);
    for (_, page) in pages {
        for browser in &mut browsers {
            browser.open(&file_url(&format!("{page}.html")));
            let words = browser.eval(include_str!("broken_words.js"));
            findings.extend((words != json!([])).then(|| format!("{page}: {words}")));
        }
    }
    assert!(findings.is_empty(), "these words are broken:\n{}", findings.join("\n"));
}

#[test]
fn each_kind_of_overflow_is_noticed() {
    let line = "wide ".repeat(40);
    let block =
        |language| format!("<pre><code class='language-{language} hljs'>{line}</code></pre>");
    let cell = format!("<td style='white-space: nowrap'>{line}");
    let cases = [
        (block("rust"), false),
        (block("text"), true),
        (block("console"), true),
        (format!("<div class='table-wrapper'><table><tr>{cell}</table></div>"), true),
        (format!("<p style='white-space: nowrap'>{line}</p>"), true),
        (format!("<svg width='100' height='20'><text y='15'>{line}</text></svg>"), true),
        ("<svg width='900' height='20'></svg>".to_owned(), true),
    ];
    let mut browser = Browser::start(PHONES[0]);
    browser.open(&file_url("introduction.html"));
    for (html, overflows) in cases {
        browser.eval(&format!("document.querySelector('main').innerHTML = {html:?}"));
        assert_eq!(browser.eval(OVERFLOW) != json!([]), overflows, "{html}");
    }
}

#[test]
fn each_program_fits_a_laptop_on_the_explorers_page() {
    let mut browser = Browser::start(DESKTOP);
    for level in explorer::levels() {
        browser.open(&file_url(&format!("explorer.html#{}", level.name)));
        in_crowded_states(&mut browser, &level, |browser, name| {
            assert_eq!(browser.eval("scrollY"), 0, "{name}");
            assert_in_sight(browser, name);
        });
    }
}

#[test]
fn each_program_fits_a_laptop_in_its_chapter() {
    let mut browser = Browser::start(DESKTOP);
    for level in explorer::levels() {
        browser.open(&file_url(&chapter(&level)));
        browser.eval("document.querySelector('.explorer').scrollIntoView()");
        in_crowded_states(&mut browser, &level, assert_in_sight);
    }
}

#[test]
fn each_program_fits_a_phone() {
    for screen in PHONES {
        let mut browser = Browser::start(screen);
        for level in explorer::levels() {
            browser.open(&file_url(&format!("explorer.html#{}", level.name)));
            browser.click("#explorer-run-1");
            let panel = "document.querySelector('.explorer .panel').getBoundingClientRect()";
            let is_in_sight = browser.eval(&format!("{panel}.bottom < innerHeight + 1"));
            assert_eq!(is_in_sight, true, "a step hides the state of {}", level.name);
            in_crowded_states(&mut browser, &level, |browser, name| {
                assert_eq!(browser.eval(OVERFLOW), json!([]), "{name}");
                let small = browser.eval(
                    "[...document.querySelectorAll('.explorer :is(button, .repairs li a)')]
                        .filter(target => target.offsetHeight > 0 && target.offsetHeight < 44)
                        .map(target => target.textContent)",
                );
                assert_eq!(small, json!([]), "too small to tap in {name}");
            });
        }
    }
}

/// Fails unless all from the title to the repairs is between mdBook's menu and the window's end.
fn assert_in_sight(browser: &mut Browser, name: &str) {
    let hidden = browser.eval(
        "['heading', 'actors', 'panel', 'controls', 'repairs'].flatMap(part => {
            const box = document.querySelector(`.explorer .${part}`).getBoundingClientRect();
            return box.top < 50 || box.bottom > innerHeight ? [[part, box.top, box.bottom]] : [];
        })",
    );
    assert_eq!(hidden, json!([]), "{name}");
}

/// Calls `check` for each program of the open level: in the states that take the most room, and
/// after its proof. Does not scroll.
fn in_crowded_states(browser: &mut Browser, level: &Level, check: impl Fn(&mut Browser, &str)) {
    for (nth, version) in level.versions().enumerate() {
        let name = format!("{}:{}", level.name, version.name);
        if nth > 0 {
            let link =
                format!("document.querySelector('.explorer .repairs li:nth-child({nth}) a')");
            browser.eval(&format!("{link}.click()"));
            browser.wait_for(&format!("{link}.hasAttribute('aria-current')"));
            browser.eval("document.querySelector('.explorer .prove').click()");
            check(browser, &name);
        }
        for schedule in crowded_schedules(&version.graph) {
            let shown = browser.eval(&format!(
                "document.querySelector('.explorer .reset').click();
                for (const digit of '{schedule}') document.querySelector(`.actor-${{digit}}`).click();
                document.querySelector('.explorer .digits').textContent"
            ));
            assert_eq!(shown, schedule);
            check(browser, &format!("{name}/{schedule}"));
        }
    }
}

/// Returns schedules to the states with the longest values, the longest waits and the longest fault.
fn crowded_schedules(graph: &Graph) -> [String; 3] {
    let mut schedules = vec![None; graph.states.len()];
    let mut queue = VecDeque::from([(0, String::new())]);
    while let Some((index, schedule)) = queue.pop_front() {
        if schedules[index].is_some() {
            continue;
        }
        for (digit, place) in ('1'..).zip(&graph.states[index].places) {
            queue.extend(place.next.iter().map(|next| (next.to, format!("{schedule}{digit}"))));
        }
        schedules[index] = Some(schedule);
    }
    let lengths: [fn(&State) -> usize; 3] = [
        |state| state.memory.iter().map(|(_, value)| value.len()).sum(),
        |state| {
            state.places.iter().filter_map(|place| place.next.as_ref().err()).map(String::len).sum()
        },
        |state| if let Verdict::Bad(fault) = &state.verdict { fault.len() } else { 0 },
    ];
    lengths.map(|length| {
        let states = graph.states.iter().zip(&schedules);
        states.max_by_key(|(state, _)| length(state)).unwrap().1.clone().unwrap()
    })
}
