//! Builds the book by `cargo book`, and uses it in a real browser.

mod board;
mod browser;
mod chapters;
mod layout;
mod page;
mod pictures;
mod progress;
mod server;

use std::path::Path;
use std::process::{Command, Output};
use std::sync::LazyLock;

use browser::Screen;
use explorer::Level;

/// The result of `cargo book --check`. All tests share one build.
static BUILD: LazyLock<Output> = LazyLock::new(|| {
    Command::new(env!("CARGO_BIN_EXE_book")).arg("--check").output().expect("the program starts")
});

const DESKTOP: Screen = Screen { width: 1366, height: 800, is_phone: false };
const PHONES: [Screen; 2] = [
    Screen { width: 360, height: 640, is_phone: true },
    Screen { width: 390, height: 844, is_phone: true },
];

#[test]
fn no_link_is_dead() {
    let output = String::from_utf8_lossy(&BUILD.stdout) + String::from_utf8_lossy(&BUILD.stderr);
    assert!(BUILD.status.success(), "{output}");
    assert!(output.contains(" 0 dead"), "{output}");
}

/// Returns the folder of the built book.
fn book() -> &'static Path {
    let mut lines = str::from_utf8(&BUILD.stdout).unwrap().lines();
    let index = lines.find_map(|line| line.strip_prefix("The book: "));
    let index = index.unwrap_or_else(|| panic!("{}", String::from_utf8_lossy(&BUILD.stderr)));
    Path::new(index).parent().unwrap()
}

fn file_url(page: &str) -> String {
    format!("file://{}/{page}", book().display())
}

/// Returns the page that shows a level.
fn chapter(level: &Level) -> String {
    format!("course/{}.html", level.chapter)
}
