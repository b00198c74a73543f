//! A copy of the workspace that a proof may change, for example to plant bugs.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use crate::Result;
use crate::process::{files_of_the_tree, output_of, target_dir};

/// A copy of the workspace, in which bugs do no harm. It has its own target directory, because
/// Cargo gives a crate's build results the same names in every copy. In a shared directory, Cargo
/// would mistake the broken crate for the healthy crate.
pub(crate) struct Copy {
    pub(crate) tree: PathBuf,
    pub(crate) target_dir: PathBuf,
}

impl Copy {
    /// Creates a copy of the tree. It reuses what the workspace, or an earlier copy, has compiled.
    pub(crate) fn new(number: usize) -> Result<Self> {
        let compiled = target_dir()?;
        let base = compiled.join("mutants").join(number.to_string());
        let copy = Self { tree: base.join("tree"), target_dir: base.join("target") };
        if copy.tree.exists() {
            fs::remove_dir_all(&copy.tree)?;
        }
        for file in files_of_the_tree()? {
            let to = copy.tree.join(&file);
            fs::create_dir_all(to.parent().unwrap_or(&copy.tree))?;
            fs::copy(&file, &to)?;
        }
        let release = compiled.join("release");
        if release.exists() && !copy.target_dir.exists() {
            fs::create_dir_all(&copy.target_dir)?;
            output_of(Command::new("cp").arg("-a").arg(release).arg(&copy.target_dir))?;
        }
        Ok(copy)
    }

    /// Applies a patch to this copy.
    pub(crate) fn apply(&self, patch: &Path) -> Result<()> {
        self.git_apply(patch, &["--allow-empty"]).map(drop)
    }

    /// Runs `work` while a patch is applied, and then restores the files that it has changed.
    ///
    /// To reverse the patch would not do: git may put a removed line back in another place that has
    /// the same context. The models would then fail on that bug, and seem to refute all later ones.
    pub(crate) fn with_patch<T>(
        &self,
        patch: &Path,
        work: impl FnOnce() -> Result<T>,
    ) -> Result<T> {
        let mut originals = Vec::new();
        // Each entry has two numbers and a path.
        for entry in self.git_apply(patch, &["--numstat", "-z"])?.split_terminator('\0') {
            let file = self.tree.join(entry.splitn(3, '\t').last().unwrap_or(entry));
            originals.push((fs::read(&file)?, file));
        }
        self.apply(patch)?;
        let result = work();
        for (content, file) in originals {
            fs::write(file, content)?;
        }
        result
    }

    fn git_apply(&self, patch: &Path, options: &[&str]) -> Result<String> {
        let mut git = Command::new("git");
        git.arg("apply").args(options).arg(fs::canonicalize(patch)?).current_dir(&self.tree);
        // Otherwise git treats the copy as part of the surrounding repository, and skips the patch.
        git.env(
            "GIT_CEILING_DIRECTORIES",
            fs::canonicalize(&self.tree)?.parent().unwrap_or(&self.tree),
        );
        output_of(&mut git).map_err(|_| "the patch does not fit the code".into())
    }
}

#[cfg(test)]
mod tests {
    use std::{env, process};

    use super::{Copy, fs};

    /// The patch's line numbers are out of date, and point at another place with its context.
    #[test]
    fn a_removed_line_returns_to_its_place() {
        let tree = env::temp_dir().join(format!("lockset-mutant-{}", process::id()));
        fs::create_dir_all(&tree).unwrap();
        let code = "top\n{\n}\n{\nunlock\n}\n";
        let file = tree.join("code");
        fs::write(&file, code).unwrap();
        let patch = tree.join("patch");
        fs::write(&patch, "--- a/code\n+++ b/code\n@@ -2,3 +2,2 @@\n {\n-unlock\n }\n").unwrap();

        let copy = Copy { target_dir: tree.join("target"), tree };
        let planted = copy.with_patch(&patch, || Ok(fs::read_to_string(&file)?));
        let restored = fs::read_to_string(&file);
        fs::remove_dir_all(&copy.tree).unwrap();
        assert!(!planted.unwrap().contains("unlock"));
        assert_eq!(restored.unwrap(), code);
    }
}
