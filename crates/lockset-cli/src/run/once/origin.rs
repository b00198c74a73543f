//! Tells apart two jobs without a name whose commands read the same, such as `shop/backup.sh` and
//! `blog/backup.sh`, or `make backup` in two folders. The second of them fails.
//!
//! Machines may have one job in different folders. So paths decide only on the same host. Between
//! hosts, two programs differ only if both their paths and their contents do.

use std::fs::{self, File};
use std::io::Read;
use std::path::{Path, PathBuf};
use std::{env, io};

use lockset::remote::holder::{hash, host};

use crate::history::note::{Origin, Run};
use crate::run::options::Job;

/// How many bytes of a program are compared, besides its length. Each call reads them.
const COMPARED: u64 = 64 * 1024;

/// Where a call has found its command.
pub(super) struct Site {
    pub(super) origin: Origin,
    /// Like [`Origin::path`], with the links to the program's folder resolved, as from `/bin` to
    /// `/usr/bin`.
    real_path: u32,
}

impl Site {
    /// `program` is the file that the job's command names.
    pub(super) fn of(job: &Job, program: &Path) -> Self {
        let folder = working_folder();
        let mut origin = Origin { folder: hash_of_path(&folder), path: 0, content: 0 };
        // The shell of `-c` depends on the caller, and says nothing about the job.
        if job.is_script() {
            return Self { origin, real_path: 0 };
        }
        let path = folder.join(program);
        let real = || Some(fs::canonicalize(path.parent()?).ok()?.join(path.file_name()?));
        origin.path = hash_of_path(&path);
        origin.content = hash_of_content(&path).unwrap_or_default();
        Self { origin, real_path: real().map_or(origin.path, |real| hash_of_path(&real)) }
    }

    /// Returns whether the run's program is another file than this call's.
    pub(super) fn has_other_program(&self, run: &Run) -> bool {
        run.origin.is_some_and(|other| {
            ![self.origin.path, self.real_path].contains(&other.path)
                && (is_here(run) || other.content != self.origin.content)
        })
    }

    /// Returns whether the run had another working folder on this host.
    pub(super) fn has_other_folder(&self, run: &Run) -> bool {
        is_here(run) && run.origin.is_some_and(|other| other.folder != self.origin.folder)
    }
}

fn is_here(run: &Run) -> bool {
    run.is_on(&host())
}

/// Returns the working folder as the shell names it. That name stays the same when a deployment
/// points a link such as `current` to a new release.
fn working_folder() -> PathBuf {
    let real = env::current_dir().unwrap_or_default();
    let named = env::var_os("PWD").map(PathBuf::from).filter(|named| named.is_absolute());
    named.filter(|named| fs::canonicalize(named).is_ok_and(|it| it == real)).unwrap_or(real)
}

fn hash_of_path(path: &Path) -> u32 {
    // This removes each `.` and each repeated `/`.
    let plain: PathBuf = path.components().collect();
    short_hash(&super::exact(plain.as_os_str()))
}

fn hash_of_content(path: &Path) -> io::Result<u32> {
    let file = File::open(path)?;
    let length = file.metadata()?.len();
    let mut start = Vec::new();
    file.take(COMPARED).read_to_end(&mut start)?;
    Ok(short_hash(&format!("{length} {}", start.escape_ascii())))
}

fn short_hash(text: &str) -> u32 {
    (hash(text) % u64::from(Origin::HASHES)) as u32
}
