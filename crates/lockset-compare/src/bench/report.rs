//! Completes criterion's report: makes its plots legible, shows them on its first page, and prints
//! what this run has measured.

use std::collections::BTreeMap;
use std::io::{self, ErrorKind, Write};
use std::path::{Path, PathBuf};
use std::time::SystemTime;
use std::{env, fs};

use lockset_trace::internal::escaped;

use super::estimates::{Estimate, written};
use super::summary::{Summary, tables};
use crate::text::time;

/// The sentence that introduces the list of benchmarks in criterion's index.
const LIST: &str = "See individual benchmark pages";
const INTRODUCTION: &str = "<p>Each plot shows the time to lock and unlock once, and each label \
    has criterion's estimate. Lower is better. With several threads or tasks, the time is that of \
    the whole run, divided by the number of locks taken. Locks that serve in order pay for that \
    with time; the table at the end of the run says which these are. \
    Criterion smooths the samples into a shape, which reaches beyond them: on a \
    logarithmic axis, a long tail to the left means only that the samples vary widely. A lock that \
    the latest run left out shows its earlier samples.</p>";

/// Criterion's folder, and what it had before this run.
pub(super) struct Report {
    home: PathBuf,
    earlier_estimates: Vec<Estimate>,
    /// When an earlier run wrote the index.
    earlier_index: Option<SystemTime>,
}

impl Report {
    /// Call this before criterion measures anything.
    pub(super) fn new(target_dir: &Path) -> Self {
        let given = env::var_os("CRITERION_HOME").map(PathBuf::from);
        let home = given.unwrap_or_else(|| target_dir.join("criterion"));
        Self::at(std::path::absolute(&home).unwrap_or(home))
    }

    fn at(home: PathBuf) -> Self {
        let earlier_estimates = Estimate::all(&home);
        let earlier_index = written(&index(&home));
        Self { home, earlier_estimates, earlier_index }
    }

    pub(super) fn home(&self) -> &Path {
        &self.home
    }

    /// Removes the latest figures of a lock from these groups, and the plots that show them. Saved
    /// baselines stay.
    pub(super) fn remove(&self, groups: &[String], lock: &str) -> io::Result<()> {
        let all = Estimate::all(&self.home);
        for Estimate { folder, .. } in
            all.iter().filter(|it| it.lock == lock && groups.contains(&it.group))
        {
            for part in [folder.join("new"), folder.join("report"), folder.with_file_name("report")]
            {
                if part.exists() {
                    fs::remove_dir_all(part)?;
                }
            }
        }
        Ok(())
    }

    /// Completes the report, and prints the tables of this run and the path of the report.
    /// Criterion writes no report with `--noplot`, and no estimates with `--list` or
    /// `--discard-baseline`.
    pub(super) fn finish(self, summaries: &[Summary]) -> io::Result<()> {
        let index = index(&self.home);
        let mut link = String::new();
        if written(&index) != self.earlier_index {
            let top = format!("{INTRODUCTION}\n{}{LIST}", plots(&Estimate::all(&self.home))?);
            fs::write(&index, fs::read_to_string(&index)?.replacen(LIST, &top, 1))?;
            link = format!("The report, with a plot for each group: {}\n", index.display());
        }
        match write!(io::stdout(), "{}{link}", self.tables(summaries)) {
            Err(error) if error.kind() == ErrorKind::BrokenPipe => Ok(()),
            printed => printed,
        }
    }

    fn tables(&self, summaries: &[Summary]) -> String {
        let mut estimates = Estimate::all(&self.home);
        estimates.retain(|estimate| !self.earlier_estimates.contains(estimate));
        tables(summaries, &estimates)
    }
}

fn index(home: &Path) -> PathBuf {
    home.join("report").join("index.html")
}

/// Makes the plot of each group legible, and returns HTML that shows all of them.
fn plots(estimates: &[Estimate]) -> io::Result<String> {
    let mut groups: BTreeMap<&Path, Vec<&Estimate>> = BTreeMap::new();
    for estimate in estimates {
        groups
            .entry(estimate.folder.parent().unwrap_or(&estimate.folder))
            .or_default()
            .push(estimate);
    }
    let mut html = String::new();
    for (folder, estimates) in groups {
        let plot = folder.join("report/violin.svg");
        let Ok(svg) = fs::read_to_string(&plot) else { continue };
        if let Some(svg) = legible(&svg, &estimates) {
            fs::write(plot, svg)?;
        }
        let name = escaped(&folder.file_name().unwrap_or_default().to_string_lossy());
        html += &format!(
            "<a href=\"../{name}/report/index.html\"><img width=\"960\" alt=\"{name}\" \
             src=\"../{name}/report/violin.svg\"></a>\n"
        );
    }
    Ok(html)
}

/// The room for each character of a label, in pixels. It is enough for the wide font DejaVu Sans.
const CHARACTER_WIDTH: usize = 8;

/// Mends the plot of a group. Criterion cuts off labels after 60 pixels, and draws nothing for a
/// lock whose samples are all alike. Returns `None` for a plot that has been mended already, or
/// that gnuplot has drawn.
fn legible(svg: &str, estimates: &[&Estimate]) -> Option<String> {
    let (before, after) = svg.split_once("viewBox=\"0 0 960 ")?;
    let label = |it: &Estimate| format!("{}: {}", it.lock, time(it.nanoseconds));
    let margin = CHARACTER_WIDTH * estimates.iter().map(|it| label(it).chars().count()).max()?;
    let mut svg = format!("{before}viewBox=\"-{margin} 0 {} ", 960 + margin);
    for line in after.lines().filter(|line| *line != "Input") {
        // Unlike `escaped`, criterion's backend also replaces apostrophes.
        let text = line.replace("&apos;", "'");
        let named =
            estimates.iter().find(|it| text == escaped(&format!("{}/{}", it.group, it.lock)));
        svg += &match named {
            Some(estimate) => escaped(&label(estimate)),
            None => line
                .replace("font-size=\"8.064516129032258\"", "font-size=\"13\"")
                .replace("<polygon ", "<polygon stroke=\"#1f78b4\" "),
        };
        svg.push('\n');
    }
    Some(svg)
}

#[cfg(test)]
mod tests {
    use std::fs::{self, File};
    use std::path::Path;
    use std::time::{Duration, SystemTime};

    use serde_json::json;

    use super::{Report, Summary};
    use crate::mutexes;

    /// Saves an estimate as criterion does, in the run that has the number `run`.
    fn save(home: &Path, run: u64, load: &str, lock: &str, mean: f64) {
        let folder = home.join(format!("mutex_{load}/{lock}/new"));
        fs::create_dir_all(&folder).unwrap();
        let names = json!({ "group_id": format!("mutex/{load}"), "function_id": lock });
        fs::write(folder.join("benchmark.json"), names.to_string()).unwrap();
        let file = folder.join("estimates.json");
        let estimates = json!({ "mean": { "point_estimate": mean }, "slope": null });
        fs::write(&file, estimates.to_string()).unwrap();
        let written = SystemTime::UNIX_EPOCH + Duration::from_secs(run);
        File::options().write(true).open(file).unwrap().set_modified(written).unwrap();
    }

    /// Returns the words of each line of the table, without the key and the first line of headings.
    fn table(report: &Report) -> Vec<String> {
        let mut summary = Summary::new("mutex");
        for load in ["uncontended", "2 threads", "8 threads"] {
            summary.add_column(&format!("mutex/{load}"), load);
        }
        mutexes().iter().for_each(|lock| summary.add_lock(&lock.name, lock));
        let text = report.tables(&[summary]);
        let lines = text.lines().skip_while(|line| !line.starts_with("mutex"));
        let lines = lines.take_while(|line| !line.is_empty());
        lines.map(|line| line.split_whitespace().collect::<Vec<_>>().join(" ")).collect()
    }

    #[test]
    fn the_table_has_only_what_this_run_has_measured() {
        let home = tempfile::tempdir().unwrap();
        let home = home.path();
        save(home, 1, "2 threads", "std", 1.0);
        save(home, 1, "8 threads", "spin", 2.0);
        save(home, 1, "8 threads", "std", 200.0);
        let report = Report::at(home.to_owned());
        assert_eq!(report.tables(&[]), "");
        assert!(table(&report).is_empty());

        save(home, 2, "8 threads", "std", 200.0);
        save(home, 2, "uncontended", "FairMutex", 15.0);
        save(home, 2, "8 threads", "FairMutex", 8_000.0);
        let right = [
            "mutex in order uncontended 8 threads",
            "FairMutex yes 15.0 ns 8.00 µs",
            "std no - 200 ns",
        ];
        assert_eq!(table(&report), right);

        report
            .remove(&["mutex/8 threads".into(), "mutex/uncontended".into()], "FairMutex")
            .unwrap();
        assert_eq!(table(&report), ["mutex in order 8 threads", "std no 200 ns"]);
    }
}
