//! Builds the book by `cargo book`, and uses its explorer in a real browser, from `file://`.

mod browser;

use std::process::{Command, Output};
use std::sync::LazyLock;

use browser::Browser;
use explorer::{Graph, Verdict};
use serde_json::json;

/// The result of `cargo book --check`. All tests share one build.
static BUILD: LazyLock<Output> = LazyLock::new(|| {
    Command::new(env!("CARGO_BIN_EXE_book")).arg("--check").output().expect("the program starts")
});

const MESSAGE: &str = "#explorer .message";

#[test]
fn no_link_is_dead() {
    let (stdout, stderr) = (&BUILD.stdout, &BUILD.stderr);
    let output = String::from_utf8_lossy(stdout) + String::from_utf8_lossy(stderr);
    assert!(BUILD.status.success() && output.contains(" 0 dead"), "{output}");
}

#[test]
fn each_level_can_be_broken_and_repaired_with_the_mouse() {
    let mut browser = desktop("");
    for (nth, level) in explorer::levels().iter().enumerate() {
        follow(&mut browser, &format!("#explorer .levels a:nth-child({})", nth + 1));
        assert_eq!(text(&mut browser, "#explorer .title"), level.title);
        assert_eq!(text(&mut browser, "#explorer .repairs"), "", "offered before the bug is found");
        let chapter = browser.eval("document.querySelector('#explorer .heading a').pathname");
        assert!(
            chapter.as_str().unwrap().ends_with(&format!("/book/learn/{}.html", level.chapter))
        );
        break_by_mouse(&mut browser, &level.broken.graph);
        for (nth, repair) in level.repairs.iter().enumerate() {
            follow(&mut browser, &format!("#explorer .repairs li:nth-child({}) a", nth + 1));
            browser.click("#explorer-prove");
            let proof = text(&mut browser, "#explorer .proof");
            let (states, bad) = (repair.graph.states.len(), repair.graph.bad_states());
            assert!(proof.contains(&format!("With this repair: {states} states")), "{proof}");
            assert_eq!(browser.texts("#explorer figure + figure .bad").len(), bad);
            assert_eq!(proof.starts_with("No bad state is left."), bad == 0, "{proof}");
            if bad > 0 {
                follow(&mut browser, "#explorer .proof a");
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
    assert!(text(&mut browser, "#explorer .proof").starts_with("No bad state is left."));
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
        assert!(problem.contains(expected) && problem.len() < 200, "{problem}");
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

#[test]
fn each_level_fits_a_phone() {
    let mut browser = Browser::start();
    let phone = json!({ "width": 360, "height": 640, "deviceScaleFactor": 1, "mobile": true });
    browser.call("Emulation.setDeviceMetricsOverride", phone);
    let count = |browser: &mut Browser, selector: &str, condition: &str| {
        browser.eval(&format!(
            "[...document.querySelectorAll('#explorer {selector}')]
                .map(element => element.getBoundingClientRect())
                .filter(box => box.width > 0 && ({condition})).length"
        ))
    };
    for level in explorer::levels() {
        browser.open(&url(&format!("#{}", level.name)));
        browser.click("#explorer-run-1");
        assert_eq!(count(&mut browser, ".panel", "box.top > 0 && box.bottom < 641"), 1, "hidden");
        browser.click("#explorer-reset");
        break_by_mouse(&mut browser, &level.broken.graph);
        follow(&mut browser, "#explorer .repairs li:last-child a");
        browser.click("#explorer-prove");
        browser.click("#explorer-run-1");
        assert_eq!(count(&mut browser, "*", "box.left < 0 || box.right > 360"), 0, "too wide");
        assert_eq!(count(&mut browser, "button", "box.height < 43.5"), 0, "too small to tap");
    }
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
    let stdout = String::from_utf8_lossy(&BUILD.stdout);
    let index = stdout.lines().find_map(|line| line.strip_prefix("The book: "));
    let index = index.unwrap_or_else(|| panic!("{}", String::from_utf8_lossy(&BUILD.stderr)));
    format!("file://{}explorer.html{anchor}", index.trim_end_matches("index.html"))
}

fn desktop(anchor: &str) -> Browser {
    let url = url(anchor);
    let mut browser = Browser::start();
    let screen = json!({ "width": 1280, "height": 800, "deviceScaleFactor": 1, "mobile": false });
    browser.call("Emulation.setDeviceMetricsOverride", screen);
    browser.open(&url);
    browser
}

fn text(browser: &mut Browser, selector: &str) -> String {
    let [text] = browser.texts(selector).try_into().expect(selector);
    text
}

/// Clicks a link to another position, and waits until the page has drawn it.
fn follow(browser: &mut Browser, selector: &str) {
    // Listeners run in the order of their registration, so this one runs after the explorer's.
    browser.eval("followed = false; addEventListener('hashchange', () => followed = true)");
    browser.click(selector);
    browser.wait_for("followed");
}

fn tab_to(browser: &mut Browser, selector: &str) {
    // The focus runs through the table of contents, and then starts again.
    let is_reached = (0..500).any(|_| {
        browser.press("Tab");
        browser.eval(&format!("document.activeElement.matches({selector:?})")) == true
    });
    assert!(is_reached, "the Tab key does not reach {selector}");
}

fn break_by_mouse(browser: &mut Browser, graph: &Graph) {
    let schedule = graph.shortest_failure().unwrap();
    for (taken, digit) in schedule.char_indices() {
        browser.click(&format!("#explorer .actor.actor-{digit} li"));
        assert_shows(browser, graph, &schedule[..=taken]);
    }
    assert!(text(browser, MESSAGE).contains("You broke it."));
}

/// Compares the steps, the memory, the marked lines and the verdict on the page with the graph.
fn assert_shows(browser: &mut Browser, graph: &Graph, schedule: &str) {
    let run = graph.replay(schedule).unwrap();
    let rows = run.steps.iter().zip(1..);
    let rows = rows.map(|(step, nth)| format!("{nth}{}{}{}", step.actor, step.code, step.effect));
    assert_eq!(browser.texts("#explorer tbody tr"), rows.collect::<Vec<_>>());

    let state = run.steps.iter().fold(&graph.states[0], |state, step| {
        &graph.states[state.places[step.number - 1].next.as_ref().unwrap().to]
    });
    let memory = state.memory.iter().map(|(name, value)| format!("{name}{value}"));
    assert_eq!(browser.texts("#explorer .memory div"), memory.collect::<Vec<_>>());
    let places = graph.actors.iter().zip(&state.places);
    let lines = places.filter_map(|(actor, place)| Some(actor.code[place.line?].as_str()));
    assert_eq!(browser.texts("#explorer li[aria-current]"), lines.collect::<Vec<_>>());
    if let Verdict::Bad(fault) = &run.verdict {
        assert!(text(browser, MESSAGE).contains(fault));
    }
}
