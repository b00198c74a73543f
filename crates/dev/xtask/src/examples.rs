//! Checks the examples on the pages of the crate `lockset`, as rustdoc has written them.
//!
//! Most of these examples are in the crates that `lockset` re-exports. Their tests can import those
//! crates, but a user of `lockset` alone cannot.

use std::fs;
use std::path::Path;

use crate::Result;
use crate::inputs::RE_EXPORTED;
use crate::report::Tally;

/// Begins the HTML of an example.
const EXAMPLE: &str = "rust-example-rendered\">";

/// The front pages of the crates that users add alone. Their examples import only that crate.
const FRONT_PAGES: [&str; 3] = ["mutex/index.html", "semaphore/index.html", "file/index.html"];

/// Checks the pages in `folder`: each item at the root has an example, and no example imports a
/// crate that `lockset` re-exports, except on the [`FRONT_PAGES`].
pub(crate) fn check(folder: &Path) -> Result<Tally> {
    let mut tally = Tally::default();
    let mut folders = vec![folder.to_owned()];
    while let Some(current) = folders.pop() {
        for entry in fs::read_dir(&current)? {
            let path = entry?.path();
            if path.is_dir() {
                folders.push(path);
                continue;
            }
            let page = fs::read_to_string(&path)?;
            let is_item = page.contains("item-decl");
            let is_front = FRONT_PAGES.iter().any(|name| path == folder.join(name));
            let advice = if current == folder && is_item && examples(summary(&page)).count() == 0 {
                "give this item an example"
            } else if is_front && examples(&page).any(|example| example.contains("lockset::")) {
                "let the examples import only from their own crate"
            } else if !is_front && examples(&page).any(names_a_sibling) {
                "let the examples import from `lockset`"
            } else {
                tally += Tally::PASSED;
                continue;
            };
            println!("{}: {advice}", path.display());
            tally += Tally::FAILED;
        }
    }
    Ok(tally)
}

/// Returns the documentation of a page's item, without that of its methods.
fn summary(page: &str) -> &str {
    let rest = page.split("top-doc").nth(1).unwrap_or_default();
    rest.split("</details>").next().unwrap_or_default()
}

fn examples(html: &str) -> impl Iterator<Item = &str> {
    html.split(EXAMPLE).skip(1).filter_map(|rest| rest.split("</pre>").next())
}

fn names_a_sibling(example: &str) -> bool {
    RE_EXPORTED.iter().any(|name| example.contains(&name.replace('-', "_")))
}
