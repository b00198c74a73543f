//! Finds the files of xtask that a proof runs. It follows the imports, so they need no list.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::PathBuf;

use crate::Result;
use crate::process::files_of_the_tree;
use crate::source::{SourceFile, has_word};

const SOURCES: &str = "crates/dev/xtask/src";

/// Returns the files of these modules, of their submodules, and of all modules that those use.
pub(super) fn files_of(modules: &[&str]) -> Result<Vec<PathBuf>> {
    let mut all = BTreeMap::<String, Vec<PathBuf>>::new();
    for file in files_of_the_tree()? {
        if let Some(first) = file.strip_prefix(SOURCES).ok().and_then(|path| path.iter().next()) {
            let module = first.to_string_lossy().trim_end_matches(".rs").to_owned();
            all.entry(module).or_default().push(file);
        }
    }
    let mut files = BTreeSet::new();
    let mut pending = modules.to_vec();
    while let Some(module) = pending.pop() {
        for file in all.get(module).ok_or_else(|| format!("xtask has no module `{module}`"))? {
            if files.insert(file.clone()) {
                let imports = imports(&String::from_utf8_lossy(&fs::read(file)?));
                pending.extend(all.keys().map(String::as_str).filter(|it| has_word(&imports, it)));
            }
        }
    }
    Ok(files.into_iter().collect())
}

/// Returns the code from each `crate::` to the end of its statement. An extra word there can only
/// select an extra proof.
fn imports(text: &str) -> String {
    let code = SourceFile::new("", text).code_lines.join(" ");
    let paths = code.split("crate::").skip(1).filter_map(|rest| rest.split(';').next());
    paths.collect::<Vec<_>>().join(" ")
}
