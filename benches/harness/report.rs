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
const INTRODUCTION: &str = "<p>Each plot shows the time to lock and unlock once, and each label \
    has the mean. With several threads or tasks, the time is that of the whole run, divided by \
    their sections. Locks that serve in order (Fifo, Semaphore, AsyncMutex, tokio, and the fair \
    mutex of parking_lot) pay for that with throughput, so compare them with each other. \
    Criterion smooths the samples into a shape, which reaches beyond them: on a \
    logarithmic axis, a long tail to the left means only that the samples vary widely. A lock that \
    the latest run left out shows its earlier samples.</p>";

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
            if let Some(svg) = legible(&svg, &group.path()) {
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

/// Mends the plot of the group in `folder`. Criterion cuts off labels after 60 pixels, and draws
/// nothing for a lock whose samples are all alike. Returns `None` for a plot that has been mended
/// already, or that gnuplot has drawn.
fn legible(svg: &str, folder: &Path) -> Option<String> {
    let (before, after) = svg.split_once("viewBox=\"0 0 960 ")?;
    let group = svg.lines().find_map(|line| line.strip_suffix(": Violin plot"))?;
    let mut svg = format!("{before}viewBox=\"-260 0 1220 ");
    for line in after.lines().filter(|line| *line != "Input") {
        svg += &match line.strip_prefix(&format!("{group}/")) {
            Some(lock) => format!("{lock}: {}", mean(&folder.join(lock)).unwrap_or_default()),
            None => line
                .replace("font-size=\"8.064516129032258\"", "font-size=\"13\"")
                .replace("<polygon ", "<polygon stroke=\"#1f78b4\" "),
        };
        svg.push('\n');
    }
    Some(svg)
}

/// Returns the mean time of the benchmark in `folder`, as text.
fn mean(folder: &Path) -> Option<String> {
    let estimates = fs::read(folder.join("new/estimates.json")).ok()?;
    let estimates: serde_json::Value = serde_json::from_slice(&estimates).ok()?;
    let nanoseconds = estimates["mean"]["point_estimate"].as_f64()?;
    Some(match nanoseconds {
        ..1e3 => format!("{nanoseconds:.1} ns"),
        _ => format!("{:.1} µs", nanoseconds / 1e3),
    })
}
