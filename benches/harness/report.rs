//! Chooses the folder of criterion's report, shows its plots on its first page, and says where
//! that page is.

use std::fs::{self, DirEntry};
use std::path::{Path, PathBuf};
use std::time::SystemTime;
use std::{env, io};

/// The variable that names criterion's folder.
const HOME: &str = "CRITERION_HOME";

/// The sentence that introduces the list of benchmarks in criterion's index.
const LIST: &str = "See individual benchmark pages";
const INTRODUCTION: &str = "<p>Each plot shows the time to lock and unlock once. Further left is \
    faster, and some axes are logarithmic. With several threads or tasks, the time \
    is that of the whole run, divided by their sections.</p>";

pub(super) struct Report {
    home: PathBuf,
    /// When an earlier run wrote the index.
    earlier: Option<SystemTime>,
}

impl Report {
    /// Call this before the program starts a thread, and before it creates a `Criterion`.
    pub(super) fn new() -> Self {
        let usual = Path::new(env!("CARGO_TARGET_TMPDIR")).with_file_name("criterion");
        let home = env::var_os(HOME).map_or(usual, PathBuf::from);
        let home = std::path::absolute(&home).unwrap_or(home);
        // Without the variable, criterion asks `cargo metadata`, which downloads the dependencies
        // of the whole workspace for all systems.
        // SAFETY: The program has no other thread that could read the environment.
        unsafe { env::set_var(HOME, &home) };
        let earlier = written(&index(&home));
        Self { home, earlier }
    }

    /// Does nothing if criterion has written no report, as with `--list` or `--noplot`.
    pub(super) fn finish(self) {
        let index = index(&self.home);
        if written(&index) == self.earlier {
            return;
        }
        let plots = self.plots().expect("criterion's folder can be read and written");
        let page = fs::read_to_string(&index).expect("criterion has written the index");
        let page = page.replacen(LIST, &format!("{INTRODUCTION}\n{plots}{LIST}"), 1);
        fs::write(&index, page).expect("criterion's folder can be written");
        println!("The report, with a plot for each group: {}", index.display());
    }

    /// Makes the plot of each group legible, and returns HTML that shows all of them.
    fn plots(&self) -> io::Result<String> {
        let mut groups = fs::read_dir(&self.home)?.collect::<io::Result<Vec<_>>>()?;
        groups.sort_by_key(DirEntry::file_name);
        let mut html = String::new();
        for group in groups {
            let plot = group.path().join("report/violin.svg");
            let Ok(svg) = fs::read_to_string(&plot) else { continue };
            if let Some(svg) = with_whole_labels(&svg) {
                fs::write(plot, svg)?;
            }
            let name = group.file_name();
            let name = name.display();
            html += &format!(
                "<a href=\"../{name}/report/index.html\"><img width=\"960\" alt=\"{name}\" \
                 src=\"../{name}/report/violin.svg\"></a>\n"
            );
        }
        Ok(html)
    }
}

fn index(home: &Path) -> PathBuf {
    home.join("report").join("index.html")
}

fn written(path: &Path) -> Option<SystemTime> {
    fs::metadata(path).and_then(|file| file.modified()).ok()
}

/// Criterion leaves 60 pixels for the labels of a plot, and cuts off the rest. This adds room, and
/// drops the group's name from each label. Returns `None` for a plot that has been changed already,
/// or that gnuplot has drawn.
fn with_whole_labels(svg: &str) -> Option<String> {
    let (before, after) = svg.split_once("viewBox=\"0 0 960 ")?;
    let group = svg.lines().find_map(|line| line.strip_suffix(": Violin plot"))?;
    let after = after.replace(&format!("\n{group}/"), "\n").replace("\nInput\n", "\n");
    let after = after.replace("font-size=\"8.064516129032258\"", "font-size=\"13\"");
    Some(format!("{before}viewBox=\"-200 0 1160 {after}"))
}
