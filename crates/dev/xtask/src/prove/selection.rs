//! Says which files each part of `prove` depends on, for `--since`.

use std::fs;

use super::{Part, portable_packages, shuttle_packages};
use crate::inputs::Inputs;
use crate::models::PACKAGES;
use crate::process::files_of_the_tree;
use crate::releases::{PUBLISHED, USER};
use crate::source::has_word;
use crate::{Result, asan, bench, mutants, packages, platforms, released_docs, survivors, tsan};

impl Part {
    /// Returns the files in which the part can notice a change.
    pub(super) fn inputs(self) -> Result<Inputs> {
        let inputs = self.own_inputs()?.run_by(&["report"])?;
        if self.requirements().is_empty() {
            return Ok(inputs);
        }
        inputs.reading(packages::APT).run_by(&["packages"])
    }

    fn own_inputs(self) -> Result<Inputs> {
        let published_and = |package| [PUBLISHED, &[package]].concat();
        let loom = |packages| Inputs::new(packages, &[]).map(|it| it.using(&["tests/loom"]));
        match self {
            Self::Slow => {
                let read = ["docs/comparison", "docs/src/cli-rules.md", "docs/src/run.md"];
                Inputs::new(&[PUBLISHED, &["testbed", "compat"]].concat(), &read)?
                    .using(&["tests/all", "tests/common", "tests/servers"])
                    .without(&without_slow_tests()?)
                    .run_by(&["test"])
            }
            Self::Newest => Inputs::new(&["lockset-remote", "testbed"], &[])?
                .using(&["tests/common", "tests/servers"])
                .run_by(&["test", "tools"]),
            Self::Portable => Ok(Inputs::new(&portable_packages(), &[])?.using(&[
                "README.md",
                "examples",
                "tests/all",
            ])),
            Self::Models | Self::DeeperModels => loom(PACKAGES)?.run_by(&["models"]),
            Self::Coverage => loom(survivors::PACKAGES)?.with_mutants().run_by(&["coverage"]),
            Self::Shuttle => Inputs::new(&shuttle_packages(), &[])?
                .using(&["tests/shuttle"])
                .run_by(&["models", "test"]),
            Self::Tsan => {
                Inputs::new(tsan::PACKAGES, &[])?.using(&["tests/tsan.rs"]).run_by(&["tsan"])
            }
            Self::Asan => {
                Inputs::new(&[asan::PACKAGES, &["lockset-diagnostics"]].concat(), asan::MUTANTS)?
                    .using(&["examples", "tests/all"])
                    .run_by(&["asan"])
            }
            Self::Protocols | Self::DeeperProtocols => Inputs::new(&["protocols"], &[]),
            Self::Seeds | Self::DeeperSeeds => Inputs::new(&["simulation"], &[]),
            Self::Learn => {
                let pages = ["docs/src/course", "docs/src/loom.md", "docs/src/own-lock.md"];
                // The crate of the last page depends on `lockset-compare`.
                Ok(Inputs::new(&["learn"], &pages)?
                    .reading("crates/lockset-compare/src")
                    .reading("crates/course/four-locks"))
            }
            Self::Mutants => mutants::inputs(),
            Self::Promises | Self::Upgrade | Self::Scripts => {
                Inputs::new(&["compat", "lockset-cli"], &[])?.using(&[]).run_by(&["promises"])
            }
            Self::ReleasedDocs => Inputs::new(PUBLISHED, &[released_docs::PATCH])?
                .using(&[])
                .run_by(&["released_docs"]),
            Self::Packages => {
                Inputs::new(&published_and("testbed"), &[USER, "LICENSE-APACHE", "LICENSE-MIT"])?
                    .using(&["README.md", "examples"])
                    .run_by(&["install", "packaged"])
            }
            Self::Features => Inputs::new(&published_and(bench::PACKAGE), &[".clippy.toml"])?
                .using(&[])
                .reading("benches/redis_rs.rs")
                .reading("crates/lockset-remote/tests/common")
                .reading("crates/lockset-remote/tests/servers")
                .run_by(&["features", "test"]),
            Self::Lowest => Inputs::new(PUBLISHED, &[USER])?.using(&[]).run_by(&["lowest"]),
            Self::Dependencies => {
                Inputs::new(&[], &["deny.toml", "*Cargo.toml"])?.run_by(&["tools"])
            }
            Self::Workflows => Inputs::new(&[], &[".github"])?.run_by(&["tools"]),
            Self::Instructions => bench::inputs_of_instructions(),
            Self::Benches => Inputs::new(&["lockset-bench"], &["*Cargo.toml"])?
                .using(&[])
                .reading("crates/lockset-compare/examples/own_lock.rs")
                .run_by(&["bench"]),
            Self::Platforms => {
                Inputs::new(PUBLISHED, &["crates", "benches", "docs", platforms::SCRIPT])?
                    .using(&["examples", "tests/all", "tests/common", "tests/loom"])
                    .without(platforms::NOT_UNDER_WINE)
                    // The gate compares pages with the code, which has the same result on each system.
                    .without(&[
                        "docs/src",
                        "crates/dev/evidence",
                        "crates/dev/compat/README.md",
                        "benches/README.md",
                    ])
                    // A test opens the URLs of this page, and paths differ on Windows.
                    .reading("docs/src/urls.md")
                    // With `--deep`, the features enable this program.
                    .reading("crates/lockset/tests/servers")
                    .run_by(&["platforms"])
            }
            Self::Types => Inputs::new(&[], platforms::NOT_UNDER_WINE),
            Self::Snippets => {
                let library = fs::read_to_string("docs/lib.rs")?;
                let pages = library.split('"').filter(|text| text.starts_with("src/"));
                let pages = pages.map(|page| format!("docs/{page}"));
                let readmes = PUBLISHED.iter().map(|name| format!("crates/{name}/README.md"));
                Ok(pages.chain(readmes).fold(Inputs::new(&[], &["README.md"])?, Inputs::reading))
            }
            Self::Book => Inputs::new(&["book"], &["docs", "*.md"]),
            Self::Orderings => loom(PACKAGES)?
                .with_mutants()
                .reading("crates/dev/evidence/orderings.md")
                .run_by(&["orderings"]),
            Self::Survivors => {
                Inputs::new(survivors::PACKAGES, &[])?.with_mutants().run_by(&["survivors"])
            }
        }
    }
}

/// Returns each folder `tests/all` that has no attribute `ignore`, and so no slow test.
fn without_slow_tests() -> Result<Vec<String>> {
    let mut folders: Vec<_> = PUBLISHED.iter().map(|it| format!("crates/{it}/tests/all")).collect();
    for file in files_of_the_tree()? {
        if let Some(index) = folders.iter().position(|folder| file.starts_with(folder))
            && has_word(&String::from_utf8_lossy(&fs::read(file)?), "ignore")
        {
            folders.remove(index);
        }
    }
    Ok(folders)
}

#[cfg(test)]
mod tests {
    use clap::ValueEnum;

    use crate::inputs::Changes;
    use crate::prove::{DEEP, Part};

    /// A changed file, and the parts that it selects.
    const EXPECTED: &[(&str, &str)] = &[
        (
            "crates/lockset-mutex/src/mutex.rs",
            "slow portable models coverage shuttle tsan asan learn mutants promises upgrade \
             scripts released-docs packages features lowest instructions benches platforms",
        ),
        (
            "crates/lockset-remote/src/servers/redis/scripts/queue.lua",
            "slow newest promises upgrade scripts released-docs packages features lowest benches \
             platforms",
        ),
        (
            "crates/lockset-remote/src/servers/redlock.rs",
            "slow newest seeds mutants promises upgrade scripts released-docs packages features \
             lowest benches platforms",
        ),
        // Tests and examples.
        ("crates/lockset-cli/tests/servers/cases.py", "slow"),
        ("crates/lockset-remote/tests/servers/redis.rs", "slow newest features"),
        ("crates/lockset-remote/tests/common/mod.rs", "slow newest features platforms"),
        ("crates/lockset-mutex/tests/all/main.rs", "portable asan platforms"),
        ("crates/lockset-file/tests/all/main.rs", "slow portable platforms"),
        ("crates/lockset-cli/tests/all/common.rs", "slow platforms"),
        ("crates/lockset-mutex/tests/loom/main.rs", "models coverage mutants platforms"),
        ("crates/lockset-mutex/tests/shuttle/main.rs", "shuttle mutants"),
        ("crates/lockset-mutex/tests/tsan.rs", "tsan"),
        ("crates/lockset-mutex/mutants/a.patch", "coverage mutants"),
        ("crates/lockset-diagnostics/tests/all/main.rs", "slow asan platforms"),
        ("crates/lockset/examples/any_lock.rs", "packages platforms"),
        // Pages.
        ("README.md", "snippets book"),
        ("crates/lockset-mutex/README.md", "portable packages snippets book"),
        ("docs/src/course/01-a-counter-that-forgets.md", "learn snippets book"),
        ("docs/src/cli-rules.md", "slow book"),
        ("docs/src/which-lock.md", "book"),
        ("crates/dev/evidence/guarantees.md", "book"),
        // Tools.
        ("crates/dev/xtask/src/tidy.rs", "types"),
        ("crates/dev/xtask/src/lowest.rs", "lowest types"),
        ("crates/dev/xtask/src/mutants.rs", "mutants types"),
        ("crates/dev/xtask/src/tsan.rs", "tsan asan types"),
        ("crates/dev/xtask/src/dist.rs", "packages types"),
        ("crates/dev/xtask/src/bench/criterion.rs", "instructions benches types"),
        ("crates/dev/xtask/platforms.sh", "platforms types"),
        ("crates/dev/protocols/src/lib.rs", "protocols types"),
        ("crates/dev/protocols/Cargo.toml", "protocols dependencies benches types"),
        ("crates/dev/compat/upgrade.diff", "slow promises upgrade scripts released-docs platforms"),
        (".github/workflows/gate.yml", "workflows"),
        (".clippy.toml", "features"),
        ("LICENSE-MIT", "packages"),
        (".gitignore", ""),
    ];

    #[test]
    fn a_change_selects_the_parts_that_it_can_affect() {
        std::env::set_current_dir(crate::root()).unwrap();
        let parts = Part::value_variants().iter().map(|part| (part, part.inputs().unwrap()));
        let parts: Vec<_> = parts.filter(|(part, _)| !DEEP.contains(part)).collect();
        let chosen = |file| {
            let changes = Changes::of(file);
            let chosen = parts.iter().filter(|(_, inputs)| changes.first_in(inputs).is_some());
            chosen.map(|(part, _)| part.name()).collect::<Vec<_>>()
        };
        for (file, names) in EXPECTED {
            assert_eq!(chosen(file).join(" "), *names, "{file}");
        }
        for file in ["Cargo.lock", "crates/dev/xtask/src/process.rs"] {
            assert_eq!(chosen(file).len(), parts.len(), "{file}");
        }
    }
}
