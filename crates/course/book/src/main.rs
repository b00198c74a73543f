//! `cargo book` draws the chapters' pictures, builds the book with mdBook, and opens it or checks
//! its links.

#[cfg(test)]
mod chapters;
mod figures;
mod graphs;
mod links;
mod lost_grant;
mod pictures;
mod replay;
mod transcript;

use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode, Stdio};
use std::{env, fs};

const USAGE: &str = "\
Builds the book and opens it in a browser. Installs mdBook into target/ if it is missing.

Usage: cargo book [OPTION]

Options:
      --no-open  Only build the book, and print its path
      --check    Build the book, and check its links and those of the other Markdown files
  -h, --help     Print this help";

/// The version of mdBook that gets installed. An mdBook in `PATH` is used if it is of the same
/// series.
const MDBOOK: &str = "0.5.4";
const SERIES: &str = "mdbook v0.5.";

type Result<T> = std::result::Result<T, Box<dyn std::error::Error>>;

fn main() -> ExitCode {
    let args: Vec<_> = env::args_os().skip(1).map(|arg| arg.display().to_string()).collect();
    let done = match args.iter().map(String::as_str).collect::<Vec<_>>()[..] {
        [] => build().map(|book| open(&book.join("index.html"))),
        ["--no-open"] => build().map(drop),
        ["--check"] => build().and_then(|book| check(&book)),
        ["-h" | "--help"] => {
            println!("{USAGE}");
            Ok(())
        }
        _ => {
            Err(format!("unexpected {:?}: give --no-open, --check or nothing", args.join(" "))
                .into())
        }
    };
    let Err(error) = done else { return ExitCode::SUCCESS };
    eprintln!("cargo book: {error}");
    ExitCode::FAILURE
}

fn root() -> &'static Path {
    let package = Path::new(env!("CARGO_MANIFEST_DIR"));
    package.ancestors().nth(3).expect("the package is in crates/course/")
}

/// Builds the book, and returns its folder.
fn build() -> Result<PathBuf> {
    let mdbook = mdbook()?;
    // Written beside the pages, so that a later `mdbook serve` finds the file, too.
    let script = root().join("docs/src/explorer/graphs.js");
    fs::write(&script, graphs::script(&explorer::levels()))
        .map_err(|error| format!("cannot write {}: {error}", script.display()))?;
    pictures::write()?;
    run(Command::new(mdbook).arg("build").arg(root().join("docs")).env("MDBOOK_LOG", "warn"))?;
    // The `build-dir` of docs/book.toml.
    let book = root().join("target").join("book");
    println!("The book: {}", book.join("index.html").display());
    Ok(book)
}

/// Returns the program mdBook, after installing it if necessary.
fn mdbook() -> Result<PathBuf> {
    let folder = root().join("target").join(format!("mdbook-{MDBOOK}"));
    let installed = folder.join("bin").join("mdbook");
    let fits = |program: &PathBuf| {
        let version = Command::new(program).arg("--version").output();
        version.is_ok_and(|version| version.stdout.starts_with(SERIES.as_bytes()))
    };
    if let Some(program) = [installed.clone(), "mdbook".into()].into_iter().find(fits) {
        return Ok(program);
    }
    println!(
        "mdBook is missing. Installing mdBook {MDBOOK} into {}; this happens once, and takes a \
         minute or two.",
        folder.display()
    );
    let mut install = Command::new(env::var_os("CARGO").unwrap_or_else(|| "cargo".into()));
    install.args(["install", "mdbook", "--locked", "--force", "--version", MDBOOK]);
    // Optimization and the web server would add minutes to this build, and save a second a book.
    install.args(["--debug", "--config", "profile.dev.debug=false"]);
    run(install.args(["--no-default-features", "--features", "search", "--root"]).arg(&folder))?;
    Ok(installed)
}

fn run(command: &mut Command) -> Result<()> {
    let program = Path::new(command.get_program()).file_stem().unwrap_or_default().to_owned();
    let verb = command.get_args().next().unwrap_or_default();
    let name = format!("`{} {}`", program.display(), verb.display());
    let status = command.status().map_err(|error| format!("cannot run {name}: {error}"))?;
    if status.success() { Ok(()) } else { Err(format!("{name} failed: see above").into()) }
}

/// Starts a browser without waiting for it, as some stay in the foreground until they are closed.
fn open(page: &Path) {
    let is_set = |name: &str| env::var_os(name).is_some_and(|value| !value.is_empty());
    let browser = match env::consts::OS {
        _ if is_set("BROWSER") => env::var_os("BROWSER"),
        "macos" => Some("open".into()),
        "windows" => Some("explorer".into()),
        _ => (is_set("DISPLAY") || is_set("WAYLAND_DISPLAY")).then(|| "xdg-open".into()),
    };
    let start = |browser| {
        let mut command = Command::new(browser);
        command.arg(page).stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null()).spawn()
    };
    if browser.and_then(|browser| start(browser).ok()).is_none() {
        println!("Found no browser. Open that file in one, or set BROWSER to its program.");
    }
}

fn check(book: &Path) -> Result<()> {
    let (pages, others): (Vec<_>, Vec<_>) =
        markdown_files()?.into_iter().partition(|file| file.starts_with("docs/src/"));
    // The summary becomes the table of contents.
    let built = pages.iter().map(|page| match &page["docs/src/".len()..] {
        "SUMMARY.md" => book.join("toc.html"),
        page => book.join(page).with_extension("html"),
    });
    let files: Vec<_> = built.chain(others.iter().map(|file| root().join(file))).collect();
    let report = links::check(&files);
    for finding in &report.dead {
        println!("{finding}");
    }
    println!("links: {} in {} files, {} dead", report.links, files.len(), report.dead.len());
    if report.dead.is_empty() { Ok(()) } else { Err("some links are dead: see above".into()) }
}

/// Returns the path of each Markdown file that Git does not ignore, relative to the root.
/// Leaves out the files among a crate's sources, whose links are rustdoc's.
fn markdown_files() -> Result<Vec<String>> {
    let mut git = Command::new("git");
    git.args(["ls-files", "--cached", "--others", "--exclude-standard", "-z", "*.md"]);
    let listed = git.current_dir(root()).output().ok().filter(|git| git.status.success());
    let listed = String::from_utf8(listed.ok_or("--check needs git, and a clone")?.stdout)?;
    let files = listed.split_terminator('\0').filter(|file| root().join(file).is_file());
    let is_rustdoc = |file: &str| file.starts_with("crates/") && file.contains("/src/");
    Ok(files.filter(|file| !is_rustdoc(file)).map(Into::into).collect())
}

#[cfg(test)]
mod tests {
    use super::{links, markdown_files, root};

    /// Checks the sources, so it needs no mdBook.
    #[test]
    fn every_link_leads_somewhere() {
        let files = markdown_files().unwrap().into_iter().map(|file| root().join(file));
        let report = links::check(&files.collect::<Vec<_>>());
        assert!(report.links > 0, "found no links");
        assert_eq!(report.dead, Vec::<String>::new());
    }
}
