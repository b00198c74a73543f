//! Tests that a reader can go on in a folder that 0.1.2 has handed out.

use std::fs;
use std::path::PathBuf;

use learn::course::{EXERCISES, Exercise};

use crate::{command, exercise, learn, output_of, scratch, solution};

const RELEASED_FILES: &str = "01-lose.txt 01-smallest.txt 01-account.rs 02-two-inside.txt \
    02-swap.rs 03-orderings.rs 04-ticket.rs 05-forget.txt 05-three-states.rs 05-write-the-test.rs \
    06-queue.rs 07-semaphore.rs 08-order.rs 08-timeout.rs 09-flock.rs 10-lease.rs 11-overwrite.txt \
    11-store.rs 12-majority.rs 13-choose.txt 14-mutex.rs 15-redis.rs 16-fence.rs 16-redlock.rs";

/// Returns the name and the file of each exercise in 0.1.2, and today's exercise.
fn released() -> impl Iterator<Item = (&'static str, &'static str, &'static Exercise)> {
    RELEASED_FILES.split(' ').map(|file| {
        let exercise = EXERCISES.iter().find(|it| it.file[2..] == file[2..]).unwrap();
        (file.split_once('.').unwrap().0, file, exercise)
    })
}

/// Returns a folder in which all exercises of 0.1.2 are solved.
fn finished(name: &str) -> PathBuf {
    let folder = scratch(name);
    for (_, file, exercise) in released() {
        fs::write(folder.join(file), exercise.solution()).unwrap();
    }
    let names: Vec<_> = released().map(|(name, ..)| name).collect();
    fs::write(folder.join("solved.txt"), names.join("\n")).unwrap();
    folder
}

#[test]
fn names_files_and_progress_stay_in_use() {
    let folder = &finished("saved-all");
    let list = output_of(&mut command(folder, &["--list"]), 0);
    let manifest = fs::read_to_string(folder.join("Cargo.toml")).unwrap();
    for (name, file, exercise) in released() {
        learn(folder, &[name, "--hint"], 0, exercise.hint);
        assert!(list.contains(&format!("[x] {}", exercise.name())), "{list}");
        assert_eq!(fs::read_to_string(folder.join(file)).unwrap(), exercise.solution());
        assert_eq!(folder.join(exercise.file).exists(), file == exercise.file, "{file}");
        assert_eq!(manifest.contains(file), file.ends_with(".rs"), "{file}");
    }
    learn(folder, &["--hint"], 0, "10-rwlock");
    learn(folder, &["10", "--hint"], 0, "10-rwlock");
}

#[test]
fn the_file_that_the_reader_has_worked_on_is_judged() {
    let folder = &finished("saved-one");
    let former = folder.join("13-choose.txt");
    learn(folder, &["21-choose"], 0, "13-choose.txt");
    fs::remove_file(&former).unwrap();
    learn(folder, &["--list"], 0, "[ ] 21-choose");
    // The reader restores a backup, beside the file that was just handed out.
    fs::write(&former, solution("21-choose")).unwrap();
    learn(folder, &["13-choose"], 0, "13-choose.txt");
    fs::write(folder.join("21-choose.txt"), "visits: mutex").unwrap();
    learn(folder, &["21-choose"], 1, "21-choose.txt");
}

#[test]
fn a_task_in_older_words_does_not_displace_an_answer() {
    let folder = &finished("saved-reworded");
    let untouched = exercise("18-store").unsolved().replacen("//! ", "//! Older words. ", 1);
    fs::write(folder.join("18-store.rs"), untouched).unwrap();
    assert_eq!(exercise("18-store").path_in(folder), folder.join("11-store.rs"));
}

#[test]
#[ignore = "slow: cargo xtask prove"]
fn a_verdict_has_the_lines_of_a_file_with_its_former_name() {
    let folder = &scratch("saved-lines");
    fs::write(folder.join("14-mutex.rs"), exercise("08-mutex").unsolved()).unwrap();
    learn(folder, &["14-mutex"], 1, "`todo!()` in line");
}
