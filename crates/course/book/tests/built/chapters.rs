//! Uses the levels that the chapters show.

use serde_json::json;

use crate::board::{MESSAGE, assert_shows, break_by_mouse, text};
use crate::browser::Browser;
use crate::server::http_url;
use crate::{DESKTOP, PHONES, chapter, file_url};

#[test]
fn each_level_can_be_broken_and_repaired_in_its_chapter() {
    let mut browser = Browser::start(DESKTOP);
    for level in explorer::levels() {
        browser.open(&file_url(&chapter(&level)));
        assert_eq!(browser.texts(".explorer .title"), [level.title], "in {}", level.chapter);
        break_by_mouse(&mut browser, &level.broken.graph);
        browser.click(".explorer .repairs li:last-child a");
        browser.click(".explorer .prove");
        let is_proved = text(&mut browser, MESSAGE).starts_with("No bad state is left.");
        assert_eq!(is_proved, level.repairs.last().unwrap().graph.bad_states() == 0);
        assert_eq!(browser.eval("location.href"), file_url(&chapter(&level)));
    }
}

/// A click fails if the panel, which stays in sight on a phone, covers its target.
#[test]
fn each_level_can_be_broken_on_a_phone_and_a_repair_brings_its_program_into_sight() {
    let mut browser = Browser::start(PHONES[0]);
    for level in explorer::levels() {
        browser.open(&file_url(&chapter(&level)));
        break_by_mouse(&mut browser, &level.broken.graph);
        browser.click(".explorer .repairs li:last-child a");
        let top = browser.eval("document.querySelector('.actor').getBoundingClientRect().top");
        let window = 0.0..f64::from(PHONES[0].height);
        assert!(window.contains(&top.as_f64().unwrap()), "{}: {top}", level.name);
    }
}

#[test]
fn a_level_leaves_the_address_the_scroll_position_and_the_keys_to_its_chapter() {
    let level = explorer::level("counter").unwrap();
    let mut browser = Browser::start(DESKTOP);
    browser.open(&http_url(&chapter(&level)));
    assert_eq!(browser.eval("scrollY"), 0);
    browser.press("1");
    assert_shows(&mut browser, &level.broken.graph, "");

    browser.click(".explorer .actor-1 li");
    let position = "[location.href, history.length, scrollY]";
    let before = browser.eval(position);
    for key in ["2", "1", "2"] {
        browser.press(key);
    }
    assert_shows(&mut browser, &level.broken.graph, "1212");
    browser.eval("document.querySelector('.explorer .repairs li:nth-child(2) a').click()");
    browser.press("2");
    assert_shows(&mut browser, &level.repairs[1].graph, "2");
    assert_eq!(browser.eval(position), before);

    browser.click("main > p:not(:has(a, img))");
    browser.press("r");
    assert_shows(&mut browser, &level.repairs[1].graph, "2");
}

/// The level appears late, and moves all that follows it.
#[test]
fn a_link_to_a_heading_below_a_level_shows_that_heading() {
    let heading = "document.querySelector('.explorer ~ h2')";
    let is_at_end = "scrollY + innerHeight + 1 >= document.documentElement.scrollHeight";
    let mut browser = Browser::start(DESKTOP);
    for page in explorer::levels().iter().map(chapter) {
        browser.open(&http_url(&page));
        let id = browser.eval(&format!("{heading}.id"));
        browser.open(&http_url(&format!("{page}#{}", id.as_str().unwrap())));
        let top = browser.eval(&format!("{heading}.getBoundingClientRect().top")).as_f64().unwrap();
        // The last heading of a page cannot reach the top of the window.
        let lowest = if browser.eval(is_at_end) == true { DESKTOP.height } else { 100 };
        assert!((0.0..f64::from(lowest)).contains(&top), "the heading is at {top} in {page}");
        assert_eq!(text(&mut browser, ".explorer [role=alert]"), "");
    }
}

#[test]
fn the_schedule_and_a_link_to_the_run_can_be_copied() {
    let level = explorer::level("flag").unwrap();
    let mut browser = Browser::start(DESKTOP);
    browser.open(&http_url(&chapter(&level)));
    let permissions = json!({ "permissions": ["clipboardReadWrite", "clipboardSanitizedWrite"] });
    browser.call("Browser.grantPermissions", permissions);
    break_by_mouse(&mut browser, &level.broken.graph);
    let schedule = level.broken.graph.shortest_failure().unwrap();
    let link = http_url(&format!("explorer.html#flag/{schedule}"));
    for (button, expected) in [(".explorer .copy", schedule), (".explorer .share", link)] {
        browser.click(button);
        let message = format!("document.querySelector('{MESSAGE}').textContent");
        browser.wait_for(&format!("{message} === 'Copied: {expected}'"));
        assert_eq!(browser.eval("navigator.clipboard.readText()"), expected);
    }
}

#[test]
fn only_a_page_with_a_level_loads_the_graphs() {
    let mut browser = Browser::start(DESKTOP);
    let pages = [("explorer.html", true), ("introduction.html", false), ("print.html", false)];
    for (page, expected) in pages {
        browser.open(&http_url(page));
        let files = "performance.getEntriesByType('resource')";
        let loads =
            browser.eval(&format!("{files}.some(file => file.name.endsWith('/graphs.js'))"));
        assert_eq!(loads, expected, "{page}");
    }
}

/// `mdbook build` alone does not write the graphs.
#[test]
fn without_the_graphs_a_level_says_how_to_get_them() {
    let mut browser = Browser::start(DESKTOP);
    browser.call("Network.enable", json!({}));
    browser.call("Network.setBlockedURLs", json!({ "urls": ["*/graphs.js"] }));
    for page in [&chapter(&explorer::level("counter").unwrap()), "explorer.html"] {
        browser.open(&http_url(page));
        assert!(text(&mut browser, ".explorer").contains("Run cargo book"), "{page}");
    }
}
