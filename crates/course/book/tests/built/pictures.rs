//! Checks that the pictures of the book can be read with any font, and the results on a phone.

use std::fs;
use std::path::{Path, PathBuf};

use serde_json::json;

use crate::browser::Browser;
use crate::layout::OVERFLOW;
use crate::{DESKTOP, PHONES, file_url};

const FLAWS: &str = include_str!("pictures.js");

/// Returns the width of ten digits in DejaVu Sans of 100 px, or in the font that replaces it.
const WIDTH_OF_DIGITS: &str = "{
    const canvas = new OffscreenCanvas(1, 1).getContext('2d');
    canvas.font = '100px \"DejaVu Sans\"';
    Math.round(canvas.measureText('0123456789').width)
}";

#[test]
fn no_picture_cuts_off_its_text_with_dejavu() {
    let mut browser = Browser::start(DESKTOP);
    assert_eq!(browser.eval(WIDTH_OF_DIGITS), json!(636), "install fonts-dejavu-core");
    // The build draws the pictures of the chapters again.
    crate::book();
    let pictures = pictures_below(&Path::new(env!("CARGO_MANIFEST_DIR")).join("../../../docs/src"));
    assert!(pictures.len() > 30, "{pictures:?}");
    let mut findings = Vec::new();
    for picture in pictures {
        let picture = picture.canonicalize().unwrap();
        browser.open(&format!("file://{}", picture.display()));
        let flaws: Vec<String> = serde_json::from_value(browser.eval(FLAWS)).unwrap();
        findings.extend(flaws.iter().map(|flaw| format!("{}: {flaw}", picture.display())));
    }
    assert!(findings.is_empty(), "{}", findings.join("\n"));
}

/// Returns the plots that the page shrinks by more than a tenth, and the cells that are too narrow
/// for their words.
const SQUEEZED: &str = "[
    ...[...document.querySelectorAll('main img')]
        .filter(it => it.checkVisibility() && it.width < 0.9 * it.naturalWidth).map(it => it.src),
    ...[...document.querySelectorAll('main :is(th, td)')]
        .filter(it => it.scrollWidth > it.clientWidth).map(it => it.textContent),
]";

#[test]
fn the_results_fit_a_phone_and_a_desktop() {
    for screen in PHONES.into_iter().chain([DESKTOP]) {
        let mut browser = Browser::start(screen);
        for page in ["results.html", "results-in-detail.html"] {
            browser.open(&file_url(page));
            assert_eq!(browser.eval(OVERFLOW), json!([]), "{page} on {screen:?}");
            assert_eq!(browser.eval(SQUEEZED), json!([]), "{page} on {screen:?}");
        }
    }
}

fn pictures_below(folder: &Path) -> Vec<PathBuf> {
    let mut pictures = Vec::new();
    for path in fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path()) {
        if path.is_dir() {
            pictures.extend(pictures_below(&path));
        } else if path.extension().is_some_and(|extension| extension == "svg") {
            pictures.push(path);
        }
    }
    pictures
}
