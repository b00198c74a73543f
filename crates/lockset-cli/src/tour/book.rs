//! Finds the book for the page's links.
//!
//! The book has no web address, and a browser does not render its sources. So the page links only
//! to files that `cargo book` has built, and otherwise says how to build them.

use std::env;
use std::path::{Path, PathBuf};

/// A file that marks the root of Lockset's sources.
const MARK: &str = "docs/src/course/01-a-counter-that-forgets.md";
/// The folder into which `cargo book` builds, relative to that root.
const BUILT: &str = "target/book";

/// The book, as the page in one folder can reach it.
pub(crate) struct Book {
    /// The root of Lockset's sources, if the tour runs in them.
    sources: Option<PathBuf>,
    /// The folder of the page.
    out: PathBuf,
}

impl Book {
    /// Looks for Lockset's sources in the current folder and above it. `out` is the absolute path
    /// of the page's folder.
    pub(crate) fn find(out: &Path) -> Self {
        let here = env::current_dir().unwrap_or_default();
        let sources = here.ancestors().find(|folder| folder.join(MARK).is_file());
        Self { sources: sources.map(Path::to_owned), out: out.to_owned() }
    }

    pub(crate) fn sources(&self) -> Option<&Path> {
        self.sources.as_deref()
    }

    /// Returns the URL of a page such as `course/18-fencing`, or `None` if that page is not built.
    ///
    /// Inside the sources, the URL is relative. So it also works if the browser reaches the folder
    /// by another path, such as through a web server or from outside of a container.
    pub(crate) fn url(&self, page: &str) -> Option<String> {
        let sources = self.sources()?;
        let built = format!("{BUILT}/{page}.html");
        let path = sources.join(&built);
        if !path.is_file() {
            return None;
        }
        Some(match self.out.strip_prefix(sources) {
            Ok(below) => "../".repeat(below.components().count()) + &built,
            Err(_) => file_url(&path),
        })
    }
}

fn file_url(path: &Path) -> String {
    let bytes = path.as_os_str().as_encoded_bytes().iter().map(|&byte| match char::from(byte) {
        c if std::path::is_separator(c) => "/".to_owned(),
        c if c.is_ascii_alphanumeric() || ":-._".contains(c) => c.to_string(),
        _ => format!("%{byte:02X}"),
    });
    format!("file:///{}", bytes.collect::<String>().trim_start_matches('/'))
}

// Not on Windows: under Wine, the tests start in a folder outside of the workspace.
#[cfg(all(test, unix))]
mod tests {
    use clap::ValueEnum;

    use super::MARK;
    use crate::tour::steps::Step;

    #[test]
    fn each_step_names_a_chapter_of_the_book() {
        let root = std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
        assert!(root.join(MARK).is_file(), "{MARK} is gone");
        let summary = std::fs::read_to_string(root.join("docs/src/SUMMARY.md")).unwrap();
        for step in Step::value_variants() {
            let (title, name) = step.chapter();
            let (number, title) = title.split_once(". ").unwrap();
            let entry = format!("\n{number}. [{title}](course/{name}.md)");
            assert!(summary.contains(&entry), "the book has no chapter {entry}");
        }
    }
}
