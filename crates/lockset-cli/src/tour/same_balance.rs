//! Finds two threads that have read the same balance, and draws them: the tour's first picture.

use std::collections::HashMap;
use std::fmt::{self, Display, Formatter};

use lockset_trace::internal::escaped;

use super::ledger::{Book, Entry, Ledger};
use super::report::money;

/// Two payments that started from the same balance of one account.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct SameBalance {
    account: String,
    cents: i64,
    /// The change that is part of the account's final balance.
    kept: Change,
    lost: Change,
}

/// What one payment did to one account.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Change {
    /// The thread's number, from 1.
    thread: usize,
    cents: i64,
}

impl SameBalance {
    /// Returns the earliest such pair of the first account that has lost a payment. `entries` has
    /// one list for each thread.
    pub(crate) fn find(ledger: &Ledger, book: &impl Book, entries: &[Vec<Entry>]) -> Option<Self> {
        // For each account and payment: the payment before it, and the balance that it read.
        let mut reads = HashMap::new();
        // For each account and payment: the changes of the threads that read its result.
        let mut readers: HashMap<_, Vec<Change>> = HashMap::new();
        for (thread, entries) in (1..).zip(entries) {
            for &Entry { payment, after, read } in entries {
                let paid = ledger.payments[payment as usize - 1];
                for (side, account, cents) in
                    [(0, paid.from, -paid.cents), (1, paid.to, paid.cents)]
                {
                    let change = Change { thread, cents };
                    reads.insert((account, payment), (change, after[side], read[side]));
                    readers.entry((account, after[side])).or_default().push(change);
                }
            }
        }
        ledger.accounts.iter().enumerate().find_map(|(account, name)| {
            // Follows the account's payments backwards from its final balance, as the audit does.
            let (mut last, mut earliest) = (book.read(account).ok()?.last, None);
            while let Some((kept, before, cents)) = last.and_then(|n| reads.remove(&(account, n))) {
                let others = &readers[&(account, before)];
                if let Some(&lost) = others.iter().find(|other| other.thread != kept.thread) {
                    earliest = Some(Self { account: name.clone(), cents, kept, lost });
                }
                last = before;
            }
            earliest
        })
    }
}

/// Writes the picture as HTML.
impl Display for SameBalance {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let Self { account, cents, kept, lost } = self;
        let read = signed(*cents);
        writeln!(
            f,
            "<figure class=\"same-balance\">\n\
             <figcaption>Two threads read the same balance: one case from this run</figcaption>\n\
             <p class=\"balance\">The account “<bdi>{}</bdi>” has <b>{read}</b></p>\n\
             <div class=\"threads\">\n\
             <p class=\"arrow\" aria-hidden=\"true\">↓</p><p class=\"arrow\" aria-hidden=\"true\">↓</p>",
            escaped(account)
        )?;
        let fates = [
            (kept, "kept", "<b>This write counts.</b>"),
            (lost, "lost", "<b class=\"bad\">This write is overwritten.</b>"),
        ];
        for (change, class, fate) in fates {
            writeln!(
                f,
                "<p class=\"thread {class}\"><b>thread {}</b><br>reads <b>{read}</b><br>{} {}<br>\
                 writes {}<br>{fate}</p>",
                change.thread,
                if change.cents < 0 { "subtracts" } else { "adds" },
                money(change.cents.unsigned_abs()),
                signed(cents + change.cents),
            )?;
        }
        writeln!(
            f,
            "</div>\n<p>After both payments, the balance should be {}. The account goes on from \
             {}, so the payment of thread {} is lost. The lanes below show how the threads \
             overlap.</p>\n</figure>",
            signed(cents + kept.cents + lost.cents),
            signed(cents + kept.cents),
            lost.thread,
        )
    }
}

fn signed(cents: i64) -> String {
    format!("{}{}", if cents < 0 { "−" } else { "" }, money(cents.unsigned_abs()))
}

#[cfg(test)]
mod tests {
    use super::SameBalance;
    use crate::tour::ledger::{Balance, Book, Entry, Ledger, MemoryBook, Payment};

    /// Thread 1 books the payments 1 and 2, and thread 2 books payment 3 on top of `before`.
    fn found(before: u32) -> Option<SameBalance> {
        let payment = |number| Payment { number, from: 0, to: 1, cents: i64::from(number) * 100 };
        let accounts = vec!["<ada>".to_owned(), "ben".to_owned()];
        let ledger = Ledger { accounts, payments: (1..=3).map(payment).collect() };
        let entry = |payment, after: Option<u32>| {
            let paid = [0, 100, 300][after.unwrap_or(0) as usize];
            Entry { payment, after: [after; 2], read: [200 - paid, paid] }
        };
        let book = MemoryBook::open(2);
        book.write(0, Balance { cents: 0, last: Some(3) }).unwrap();
        let entries = [vec![entry(1, None), entry(2, Some(1))], vec![entry(3, Some(before))]];
        SameBalance::find(&ledger, &book, &entries)
    }

    #[test]
    fn the_picture_shows_the_write_that_counts_and_the_one_that_is_lost() {
        assert_eq!(found(2), None);
        let html = found(1).unwrap().to_string();
        for text in [
            "“<bdi>&lt;ada&gt;</bdi>” has <b>1.00</b>",
            "kept\"><b>thread 2</b><br>reads <b>1.00</b><br>subtracts 3.00<br>writes −2.00",
            "lost\"><b>thread 1</b><br>reads <b>1.00</b><br>subtracts 2.00<br>writes −1.00",
            "should be −4.00",
        ] {
            assert!(html.contains(text), "{text} is not in {html}");
        }
    }
}
