//! Uses the explorer's own page with the mouse, the keyboard and a screen reader.

use serde_json::json;

use crate::board::{MESSAGE, assert_shows, break_by_mouse, follow, text};
use crate::browser::Browser;
use crate::{DESKTOP, file_url};

#[test]
fn each_level_can_be_broken_and_repaired_with_the_mouse() {
    let mut browser = desktop("");
    for (nth, level) in explorer::levels().iter().enumerate() {
        follow(&mut browser, &format!("#explorer .levels a:nth-child({})", nth + 1));
        assert_eq!(text(&mut browser, "#explorer .title"), level.title);
        assert_eq!(
            browser.texts("#explorer .repairs a").len(),
            0,
            "offered before the bug is found"
        );
        let chapter = browser.eval("document.querySelector('#explorer .heading a').pathname");
        assert!(
            chapter.as_str().unwrap().ends_with(&format!("/book/course/{}.html", level.chapter))
        );
        break_by_mouse(&mut browser, &level.broken.graph);
        for (nth, repair) in level.repairs.iter().enumerate() {
            follow(&mut browser, &format!("#explorer .repairs li:nth-child({}) a", nth + 1));
            browser.click("#explorer-prove");
            let proof = text(&mut browser, "#explorer .proof");
            let states = repair.graph.states.len();
            let bad = repair.graph.bad_states();
            assert!(proof.contains(&format!("With this repair: {states} states")), "{proof}");
            assert_eq!(browser.texts("#explorer figure + figure .bad").len(), bad);
            let verdict = text(&mut browser, MESSAGE);
            assert_eq!(verdict.starts_with("No bad state is left."), bad == 0, "{verdict}");
            if bad > 0 {
                follow(&mut browser, "#explorer .message a");
                assert_shows(
                    &mut browser,
                    &repair.graph,
                    &repair.graph.shortest_failure().unwrap(),
                );
                assert!(text(&mut browser, MESSAGE).contains("This repair fails."));
            }
        }
    }
}

#[test]
fn the_hints_lead_to_a_bad_state_in_each_level_by_keyboard() {
    let mut browser = desktop("");
    for level in explorer::levels() {
        browser.open(&url(&format!("#{}", level.name)));
        let mut schedule = String::new();
        for left in (1..=level.broken.graph.states[0].distance.unwrap()).rev() {
            browser.press("h");
            assert!(text(&mut browser, MESSAGE).contains(&format!(" is {left} step")));
            let key = text(&mut browser, "#explorer .hinted .key");
            browser.press(&key);
            schedule += &key;
        }
        assert_shows(&mut browser, &level.broken.graph, &schedule);
        assert!(text(&mut browser, MESSAGE).contains("You broke it."));
    }
}

#[test]
fn tab_and_enter_are_enough_to_break_and_repair() {
    let mut browser = desktop("#counter");
    for thread in [1, 2, 1, 2] {
        tab_to(&mut browser, &format!("#explorer-run-{thread}"));
        browser.press(if thread == 1 { "Enter" } else { " " });
        assert_eq!(browser.eval("document.activeElement.id"), format!("explorer-run-{thread}"));
    }
    tab_to(&mut browser, "a[href='#counter:mutex']");
    browser.press("Enter");
    browser.wait_for("document.activeElement.matches('#explorer .heading')");
    tab_to(&mut browser, "#explorer-prove");
    browser.press("Enter");
    assert!(text(&mut browser, MESSAGE).starts_with("No bad state is left."));
}

#[test]
fn steps_can_be_refused_undone_and_reset() {
    let graph = explorer::level("counter").unwrap().broken.graph;
    let mut browser = desktop("#counter/11");
    browser.click("#explorer .actor-1");
    assert_eq!(text(&mut browser, MESSAGE), "Thread 1 has finished. Choose another.");
    for key in ["3", "2", "2", "2"] {
        browser.press(key);
    }
    assert!(text(&mut browser, MESSAGE).contains("This run ended well."));
    browser.click("#explorer-hint");
    assert!(text(&mut browser, MESSAGE).ends_with("Undo 3 steps."));
    browser.click("#explorer-undo");
    browser.press("u");
    assert_shows(&mut browser, &graph, "11");
    assert_eq!(browser.eval("location.hash"), "#counter/11");
    browser.click("#explorer-reset");
    browser.press("u");
    browser.press("2");
    assert_shows(&mut browser, &graph, "2");
    browser.press("r");
    assert_eq!(browser.eval("location.hash"), "#counter");

    // In mdBook's search field, the explorer's keys are text.
    browser.click("#mdbook-search-toggle");
    browser.wait_for(
        "document.activeElement.matches('input') && !document.querySelector('.searching')",
    );
    browser.press("1");
    assert_eq!(browser.eval("document.activeElement.value"), "1");
    assert_shows(&mut browser, &graph, "");
}

#[test]
fn a_copied_link_repeats_the_run() {
    let mut browser = desktop("#fencing:check/13");
    browser.call(
        "Browser.grantPermissions",
        json!({ "permissions": ["clipboardReadWrite", "clipboardSanitizedWrite"] }),
    );
    browser.press("5");
    browser.click("#explorer-share");
    browser.wait_for("document.querySelector('#explorer .message').textContent.includes('file:')");
    let link = browser.eval("navigator.clipboard.readText()");
    browser.open(link.as_str().unwrap());
    let level = explorer::level("fencing").unwrap();
    assert_shows(&mut browser, &level.repair("check").unwrap().graph, "135");
}

#[test]
fn a_malformed_link_is_explained_and_its_text_stays_text() {
    let mut browser = desktop("");
    let long = format!("#{}", "x".repeat(5000));
    let links = [
        ("#count", "no level “count”. The levels are counter, flag,"),
        ("#__proto__", "no level “__proto__”"),
        ("#%3Cem%3Eloud%3C", "no level “<em>loud<”"),
        ("#flag:%3Cem%3Eloud", "no repair “<em>loud”. It has twice, two-flags, swap."),
        ("#100%", "no level “100%”"),
        (&long, "xxx…”"),
        ("#counter/13", "Step 2 is impossible. “3” is not a digit from 1 to 2."),
        ("#counter/111", "Step 3 is impossible. Thread 1 has finished."),
        ("#counter/12121", "Step 5 is impossible. The run has ended."),
    ];
    for (link, expected) in links {
        browser.open(&url(link));
        let problem = text(&mut browser, "#explorer [role=alert]");
        assert!(problem.contains(expected), "{problem}");
        assert!(problem.len() < 250, "{problem}");
        assert_eq!(browser.texts("#explorer em").len(), 0);
        browser.press("r");
        assert_eq!(text(&mut browser, "#explorer [role=alert]"), "");
    }
    for link in ["#keys-and-links", &format!("#flag/11{}", "2".repeat(5000))] {
        browser.open(&url(link));
        assert_eq!(text(&mut browser, "#explorer [role=alert]"), "");
    }
    assert_eq!(browser.texts("#explorer tbody tr").len(), 100);
}

/// Returns each text whose contrast is below 4.5, the level AA of the accessibility guidelines.
const FAINT_TEXTS: &str = r#"{
    const canvas = new OffscreenCanvas(1, 1).getContext('2d', { willReadFrequently: true });
    const luminance = (colours) => {
        for (const colour of colours) { canvas.fillStyle = colour; canvas.fillRect(0, 0, 1, 1); }
        const [r, g, b] = [...canvas.getImageData(0, 0, 1, 1).data].map(byte => byte / 255)
            .map(part => part <= 0.04045 ? part / 12.92 : ((part + 0.055) / 1.055) ** 2.4);
        return 0.2126 * r + 0.7152 * g + 0.0722 * b + 0.05;
    };
    const behind = (element) =>
        element ? [...behind(element.parentElement), getComputedStyle(element).backgroundColor] : [];
    [...document.querySelectorAll('#explorer *')]
        .filter(element => [...element.childNodes].some(node => node.data?.trim()))
        .filter(element => {
            const ratio = luminance([getComputedStyle(element).color]) / luminance(behind(element));
            return Math.max(ratio, 1 / ratio) < 4.5;
        })
        .map(element => element.textContent)
}"#;

#[test]
fn all_text_is_legible_in_each_theme() {
    let mut browser = desktop("");
    let mut check = |theme: &str, prepare: &dyn Fn(&mut Browser)| {
        prepare(&mut browser);
        for link in ["#lease:renewal/132", "#fencing:check/123154432251"] {
            browser.open(&url(link));
            browser.wait_for(&format!("document.documentElement.classList.contains('{theme}')"));
            browser.click("#explorer-prove");
            assert_eq!(browser.eval(FAINT_TEXTS), json!([]), "in the theme {theme}");
        }
    };
    for (scheme, theme) in [("dark", "navy"), ("light", "light")] {
        let media = json!({ "features": [{ "name": "prefers-color-scheme", "value": scheme }] });
        check(theme, &|browser| _ = browser.call("Emulation.setEmulatedMedia", media.clone()));
    }
    for theme in ["rust", "coal", "ayu"] {
        // A script that runs before the page's own: the browser shares its storage among pages late.
        let choice = json!({ "source": format!(
            "if (location.protocol === 'file:') localStorage.setItem('mdbook-theme', '{theme}')"
        ) });
        check(theme, &|browser| {
            _ = browser.call("Page.addScriptToEvaluateOnNewDocument", choice.clone())
        });
    }
}

#[test]
fn a_screen_reader_hears_each_thread_and_each_step() {
    let mut browser = desktop("#deadlock/12");
    let tree = browser.call("Accessibility.getFullAXTree", json!({}));
    let description = |name: &str| {
        let mut nodes = tree["nodes"].as_array().unwrap().iter();
        let button =
            nodes.find(|node| node["role"]["value"] == "button" && node["name"]["value"] == name);
        button.expect(name)["description"]["value"].clone()
    };
    assert_eq!(description("Step Thread 1"), "waits for b, which Thread 2 holds");
    assert_eq!(description("Step Thread 2"), "next line: c.lock();");
    assert_eq!(browser.texts("#explorer [aria-disabled=true] .key"), ["1"]);
    assert_eq!(browser.texts("#explorer [role=status]")[0], "Thread 2 locks b. ");
}

fn url(anchor: &str) -> String {
    file_url(&format!("explorer.html{anchor}"))
}

fn desktop(anchor: &str) -> Browser {
    let url = url(anchor);
    let mut browser = Browser::start(DESKTOP);
    browser.open(&url);
    browser
}

fn tab_to(browser: &mut Browser, selector: &str) {
    // The focus runs through the table of contents, and then starts again.
    let is_reached = (0..500).any(|_| {
        browser.press("Tab");
        browser.eval(&format!("document.activeElement.matches({selector:?})")) == true
    });
    assert!(is_reached, "the Tab key does not reach {selector}");
}
