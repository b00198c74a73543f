//! Tests that a holder's record never costs the other data in a lock file.

use std::fs::{self, OpenOptions};
use std::io::Write;
use std::path::Path;

use lockset_api::{ErrorKind, block_on};
use lockset_file::{FileLock, Options};

use crate::lock_file;

const DATA: &str = "{\"balance\": 100}\n";
/// The record of a holder that has died.
const LEFT: &str = "lockset-file 1\npid 4123\nstart 99\nsince 5\nnote the nightly report\nend\n";

fn recording(path: &Path) -> FileLock {
    Options::new().record("import").open(path).expect("opens")
}

fn text(path: &Path) -> String {
    fs::read_to_string(path).expect("a readable file")
}

#[test]
fn a_file_with_other_data_is_refused_and_left_unlocked() {
    let followed = format!("{LEFT}{DATA}");
    let long = format!("lockset-file 1\n{}", DATA.repeat(100));
    for data in [DATA, "\n", "\0", "lockset", &followed, &long] {
        let (_dir, path) = lock_file();
        let lock = recording(&path);
        fs::write(&path, data).unwrap();
        assert_eq!(lock.lock().unwrap_err().kind(), ErrorKind::Config, "{data:?}");
        assert_eq!(block_on(lock.lock_async()).unwrap_err().kind(), ErrorKind::Config);
        assert_eq!(text(&path), data);
        assert_eq!(lock.status().unwrap().holders, []);
    }
}

#[test]
fn the_record_of_a_dead_holder_is_replaced() {
    for left in [LEFT, &LEFT[..30]] {
        let (_dir, path) = lock_file();
        fs::write(&path, left).unwrap();
        let guard = recording(&path).lock().unwrap();
        assert!(text(&path).ends_with("\nnote import\nend\n"), "{}", text(&path));
        drop(guard);
        assert_eq!(text(&path), "");
    }
}

#[test]
fn data_that_the_holder_writes_outlasts_an_unlock_and_a_downgrade() {
    let replace: fn(&Path) = |path| fs::write(path, DATA).unwrap();
    let append: fn(&Path) = |path| {
        let mut file = OpenOptions::new().append(true).open(path).unwrap();
        file.write_all(DATA.as_bytes()).unwrap();
    };
    for write in [replace, append] {
        for downgrades in [false, true] {
            let (_dir, path) = lock_file();
            let guard = recording(&path).lock().unwrap();
            write(&path);
            if downgrades {
                drop(guard.downgrade().unwrap());
            } else {
                drop(guard);
            }
            assert!(text(&path).ends_with(DATA), "{:?}", text(&path));
        }
    }
}

#[test]
fn a_reader_may_lock_a_file_with_data_but_not_upgrade() {
    let (_dir, path) = lock_file();
    fs::write(&path, DATA).unwrap();
    let lock = recording(&path);
    let reader = lock.read().unwrap();
    assert_eq!(
        lockset_api::Error::from(reader.try_upgrade().unwrap_err()).kind(),
        ErrorKind::Config
    );
    assert_eq!(text(&path), DATA);
    assert_eq!(lock.status().unwrap().holders, []);
}

// Not on Windows: `remove_on_release` is not supported.
#[cfg(unix)]
#[test]
fn a_file_with_other_data_is_not_removed_on_release() {
    let (_dir, path) = lock_file();
    let lock = Options::new().record("import").remove_on_release().open(&path).unwrap();
    let guard = lock.lock().unwrap();
    fs::write(&path, DATA).unwrap();
    drop(guard);
    assert_eq!(text(&path), DATA);
    assert_eq!(lock.lock().unwrap_err().kind(), ErrorKind::Config);
    assert_eq!(text(&path), DATA);
}

// Not on Windows: only regular files can be locked.
#[cfg(unix)]
#[test]
fn a_directory_is_locked_without_a_record() {
    let (dir, _) = lock_file();
    drop(Options::new().record("import").any_file().open(dir.path()).unwrap().lock().unwrap());
}
