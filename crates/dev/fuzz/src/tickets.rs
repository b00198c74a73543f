//! The input is the text of a [`Ticket`].

use std::sync::LazyLock;

use lockset::remote::Ticket;
use lockset::remote::backend::Mode;
use lockset::remote::in_memory::InMemory;
use lockset::{ErrorKind, Locks};

use crate::assert_one_line;

/// Checks that a ticket survives a round trip, that it describes a lease that can exist, and that
/// no message shows its secret id.
///
/// # Panics
///
/// If a check fails.
pub fn check(input: &[u8]) {
    let text = String::from_utf8_lossy(input);
    let parsed = text.parse::<Ticket>();
    let deserialized = serde_json::from_value::<Ticket>(text.as_ref().into());
    assert_eq!(deserialized.as_ref().ok(), parsed.as_ref().ok());
    let ticket = match parsed {
        Ok(ticket) => ticket,
        Err(error) => {
            assert_eq!(error.kind(), ErrorKind::Config, "{error}");
            let for_any_text = "".parse::<Ticket>().unwrap_err();
            assert_eq!(error.to_string(), for_any_text.to_string(), "the refusal quotes the text");
            assert_one_line(&error.to_string());
            return;
        }
    };

    let written = ticket.to_string();
    assert_eq!(written.parse::<Ticket>().unwrap(), ticket);
    assert_eq!(serde_json::to_value(&ticket).unwrap(), written);

    // A store relies on requests that the other methods of `Locks` could have made.
    let (head, names) = written.split_once('\n').unwrap();
    let words: Vec<_> = head.split(' ').collect();
    let [_, id, _, _, mode] = words[..] else { panic!("not five words: {head}") };
    _ = LOCKS
        .mutex_of_all(&names.split('\n').collect::<Vec<_>>())
        .expect("no lock has these names");
    if let Some((n, of)) = mode.split_once('/') {
        let n: u32 = n.parse().unwrap();
        let of: u32 = of.parse().unwrap();
        assert!(of <= Mode::MOST, "no semaphore has {of} permits");
        assert!((1..=of).contains(&n), "no lease has {n} of {of} permits");
    }

    let debug = format!("{ticket:?}");
    let error = LOCKS.resume(ticket).expect_err("the store has granted no lease");
    assert!(matches!(error.kind(), ErrorKind::Lost | ErrorKind::Config), "{error}");
    // Messages show the names, and a name may contain the digits of the id.
    let is_secret = !format!("{names:?}").contains(id);
    for shown in [debug, error.to_string()] {
        assert_one_line(&shown);
        if is_secret {
            assert!(!shown.contains(id), "the id is in {shown}");
        }
    }
}

static LOCKS: LazyLock<Locks> = LazyLock::new(|| Locks::new(InMemory::new()));
