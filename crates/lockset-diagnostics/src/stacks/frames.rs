//! Picks the program's own frames from the text of a `Backtrace`. Stable Rust offers only that
//! text.

use core::fmt::{self, Display, Formatter, Write};
use std::env;
use std::path::Path;

/// The frames of a stack, from the innermost, without those of std, the locks and the runtime.
#[derive(Debug, PartialEq, Eq, Hash)]
pub(crate) struct Frames {
    frames: Vec<Frame>,
    /// Whether the program has line tables.
    pub(crate) has_lines: bool,
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct Frame {
    function: String,
    /// The file, the line and the column.
    place: Option<String>,
}

/// A longer stack is cut.
const MOST_FRAMES: usize = 32;

/// The crates of the standard library, whose sources are in the folder `library`.
const STANDARD: &[&str] = &["alloc", "core", "std", "test"];
/// The packages of the locks and of the usual runtimes.
const PACKAGES: &[&str] = &[
    "lockset",
    "lockset-api",
    "lockset-diagnostics",
    "lockset-mutex",
    "lockset-semaphore",
    "lockset-sync",
    "lock_api",
    "async-executor",
    "async-io",
    "async-task",
    "futures-executor",
    "futures-lite",
    "futures-util",
    "tokio",
];

impl Frames {
    /// Reads the format `{:#}`, which has whole paths. It skips lines that it does not know.
    pub(super) fn parse(text: &str) -> Self {
        let mut frames: Vec<Frame> = Vec::new();
        for line in text.lines().map(str::trim) {
            if let Some(place) = line.strip_prefix("at ") {
                if let Some(frame) = frames.last_mut() {
                    frame.place = Some(place.to_owned());
                }
            } else if let Some(function) = function_of(line) {
                frames.push(Frame { function, place: None });
            }
        }
        // The standard library and the system may have line tables although the program has none.
        let mut places = frames.iter().filter_map(|frame| frame.place.as_deref());
        let has_lines =
            places.any(|place| place.contains(".rs:") && !is_in_standard_library(place));
        let is_inner = |frame: &Frame| !frame.function.contains("__rust_begin_short_backtrace");
        let own = frames.into_iter().take_while(is_inner).filter(Frame::is_own);
        Self { frames: own.filter(|it| has_lines || it.place.is_none()).collect(), has_lines }
    }
}

/// Begins a line for each frame. As in a panic's stack, paths start at the current directory.
impl Display for Frames {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let directory = env::current_dir().unwrap_or_default();
        for Frame { function, place } in self.frames.iter().take(MOST_FRAMES) {
            write!(f, "\n      in {}", printable(function))?;
            if let Some(place) = place {
                let relative = Path::new(place).strip_prefix(&directory).ok();
                write!(f, " at {}", printable(relative.and_then(Path::to_str).unwrap_or(place)))?;
            }
        }
        if self.frames.len() > MOST_FRAMES {
            write!(f, "\n      in {} more", self.frames.len() - MOST_FRAMES)?;
        }
        Ok(())
    }
}

impl Frame {
    fn is_own(&self) -> bool {
        if let Some(place) = &self.place {
            return !is_in_standard_library(place) && !is_in_package(place);
        }
        // The function of a trait is `<Type as Trait>::name`. It is ours if either name is.
        let is_ours = |path: &str| {
            let path = path.trim_start_matches(['<', '&']).trim_start_matches("mut ");
            let Some((name, _)) = path.split_once("::") else { return false };
            !STANDARD.contains(&name) && !PACKAGES.iter().any(|it| it.replace('-', "_") == name)
        };
        if self.function.contains("::") {
            self.function.splitn(2, " as ").any(is_ours)
        } else {
            // Such names belong to the compiler and the C library, as `__rust_try` does.
            self.function != "<unknown>" && !self.function.starts_with('_')
        }
    }
}

/// Returns the name in a line such as `3: 0x55d0 - shop[1f2e]::sell::h0123456789abcdef`, without
/// its hashes.
fn function_of(line: &str) -> Option<String> {
    // A function that was inlined has no number and no address.
    let name = match line.split_once(": ") {
        Some((number, rest)) if number.parse::<usize>().is_ok() => rest.split_once(" - ")?.1,
        _ => line.strip_prefix("- ")?,
    };
    let is_hash = |it: &str| it.len() >= 8 && it.bytes().all(|byte| byte.is_ascii_hexdigit());
    let name = name.rsplit_once("::h").filter(|(_, it)| is_hash(it)).map_or(name, |(it, _)| it);
    let mut parts = name.split('[');
    let mut function = parts.next()?.to_owned();
    for part in parts {
        match part.split_once(']') {
            Some((hash, rest)) if is_hash(hash) => function += rest,
            _ => function += &format!("[{part}"),
        }
    }
    Some(function)
}

fn is_in_standard_library(place: &str) -> bool {
    let folders: Vec<_> = place.split(['/', '\\']).collect();
    folders.windows(3).any(|it| it[0] == "library" && STANDARD.contains(&it[1]) && it[2] == "src")
}

/// Returns whether the last folder `src` is in one of [`PACKAGES`], with or without a version.
fn is_in_package(place: &str) -> bool {
    let mut outer = place.rsplit(['/', '\\']).skip_while(|folder| *folder != "src");
    let Some(folder) = outer.nth(1) else { return false };
    let is_version = |it: &str| it.starts_with(|c: char| c.is_ascii_digit()) && it.contains('.');
    PACKAGES
        .iter()
        .filter_map(|package| folder.strip_prefix(package))
        .any(|rest| rest.is_empty() || rest.strip_prefix('-').is_some_and(is_version))
}

fn printable(text: &str) -> impl Display {
    fmt::from_fn(|f| {
        text.chars().try_for_each(|c| f.write_char(if c.is_control() { '?' } else { c }))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    const WITH_LINES: &str = r"
   0:     0x55d0 - capture
                       at /tmp/lockset/crates/lockset-diagnostics/src/stacks.rs:9:5
   1:     0x55d1 - lock<u8>
                       at C:\cargo\registry\src\index\lock_api-0.5.0\src\mutex.rs:2:1
   2:     0x55d2 - edit
                       at /tmp/lockset/core/src/lib.rs:3:4
   3:     0x55d3 - core::ops::function::FnOnce::call_once::h0123456789abcdef
                       at /rustc/5980/library/core/src/ops/function.rs:250:5
   4:     0x55d4 - tokio_shop[0123456789abcdef]::serve::<[u8]>
                       at /tmp/tokio/src/tokio-shop/src/main.rs:5:6
   5:     0x55d5 - std::sys::backtrace::__rust_begin_short_backtrace::h0123456789abcdef
   6:     0x55d6 - start_thread";

    const WITH_SYMBOLS: &str = "
   0:     0x55d0 - lockset_mutex::mutex::RawMutex<P>::lock_slow::h0123456789abcdef
   1:     0x55d1 - <lockset_mutex::Mutex<T> as shop::Store>::save::h0123456789abcdef
   2:     0x55d2 - <F as core::future::Future>::poll::h0123456789abcdef
   3:     0x55d3 - <unknown>
   4:     0x55d4 - lockset_shop::sell::h0123456789abcdef
   5:     0x55d5 - __rust_try
   6:     0x55d6 - on_click
   7:     0x7f00 - start_thread
                       at ./nptl/pthread_create.c:442:8";

    fn lines(frames: &Frames) -> Vec<String> {
        frames.to_string().split("\n      in ").skip(1).map(str::to_owned).collect()
    }

    #[test]
    fn frames_of_the_program_stay_whatever_its_folders_are_called() {
        let frames = Frames::parse(WITH_LINES);
        let serve = "tokio_shop::serve::<[u8]> at /tmp/tokio/src/tokio-shop/src/main.rs:5:6";
        assert_eq!(lines(&frames), ["edit at /tmp/lockset/core/src/lib.rs:3:4", serve]);
        assert!(frames.has_lines);
    }

    #[test]
    fn symbols_alone_give_the_functions() {
        let frames = Frames::parse(WITH_SYMBOLS);
        let save = "<lockset_mutex::Mutex<T> as shop::Store>::save";
        assert_eq!(lines(&frames), [save, "lockset_shop::sell", "on_click"]);
        assert!(!frames.has_lines);
    }

    #[test]
    fn any_text_gives_printable_frames() {
        let mut random = fastrand::Rng::with_seed(94);
        let pieces =
            ["\n", "1: ", " - ", "at ", "::h", "[", "]", "<", " as ", "/", "src", "é", "\x1b"];
        for _ in 0..if cfg!(miri) { 20 } else { 5_000 } {
            let text: String = (0..40).map(|_| pieces[random.usize(..pieces.len())]).collect();
            assert!(!lines(&Frames::parse(&text)).concat().contains(char::is_control), "{text:?}");
        }
    }
}
