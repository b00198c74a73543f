//! Checks for the texts and files that Lockset parses itself.
//!
//! Each module is one fuzz target. Its function `check` takes any bytes, gives them to Lockset
//! through the public API, and panics if Lockset breaks a promise. libFuzzer calls these functions
//! with generated inputs, and the tests call them with the files in `inputs/`.

pub mod fenced_files;
pub mod holder_records;
pub mod slot_files;
pub mod tickets;
pub mod urls;

/// Asserts that a log or a terminal shows `text` as one line.
#[track_caller]
fn assert_one_line(text: &str) {
    assert!(!text.is_empty(), "the text is empty");
    assert!(!text.contains(char::is_control), "a control character in {text:?}");
}

/// Replaces the first `token` in `input`. A token stands for text that a fuzzer cannot guess.
fn expand(input: &[u8], token: &str, text: &str) -> Vec<u8> {
    match input.windows(token.len()).position(|bytes| bytes == token.as_bytes()) {
        Some(at) => [&input[..at], text.as_bytes(), &input[at + token.len()..]].concat(),
        None => input.to_vec(),
    }
}

/// Returns the first line of a fenced file, without its line end.
fn fence_line(fence: u64) -> String {
    format!("lockset-fence-1 {fence:020}")
}
