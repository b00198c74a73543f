//! The ledger of payments that every step of the tour uses, and the audit that finds the payments
//! that were lost.
//!
//! The steps `none`, `mutex` and `file` book each payment in the same way: [`pay`] reads two
//! balances, computes the new ones and writes them back. If another worker changes one of these
//! balances between the reading and the writing, [`pay`] overwrites that change, and the other
//! worker's payment is lost. This cannot happen if each worker holds a lock while it reads and
//! writes.
//!
//! [`audit`] compares the balances at the end with the correct balances, which result from booking
//! the same payments one after another.

mod cents;
mod file;
mod name;

use std::convert::Infallible;
use std::fs::{self, File};
use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use std::{io, mem, thread};

use lockset::{Deadline, Fence, Lock, TryError};
use lockset_trace::Actor;
use serde::{Deserialize, Serialize};

pub(crate) use self::file::encoding;
use super::system::FileExt;
use crate::error::{Context, Result};
use crate::tour::report::Figures;

/// The balance of each account before the first payment.
pub(crate) const OPENING_CENTS: i64 = 10_000_000;

/// All payments, and their accounts.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Ledger {
    pub(crate) accounts: Vec<String>,
    pub(crate) payments: Vec<Payment>,
}

impl Ledger {
    /// Returns the payments that worker `nth` of `workers` has to book.
    pub(crate) fn share(&self, nth: usize, workers: usize) -> Vec<Payment> {
        self.payments.iter().skip(nth).step_by(workers).copied().collect()
    }

    /// Returns the balances after these payments, booked one after another.
    pub(crate) fn after<'p>(&self, payments: impl IntoIterator<Item = &'p Payment>) -> Vec<i64> {
        let mut balances = vec![OPENING_CENTS; self.accounts.len()];
        for payment in payments {
            balances[payment.from] -= payment.cents;
            balances[payment.to] += payment.cents;
        }
        balances
    }
}

/// One payment: moves cents from one account to another.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Payment {
    /// Its position in the ledger, from 1.
    pub(crate) number: u32,
    /// The account that pays.
    pub(crate) from: usize,
    /// The account that receives.
    pub(crate) to: usize,
    pub(crate) cents: i64,
}

/// The balance of an account, and its last payment, for the audit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Balance {
    pub(crate) cents: i64,
    /// The number of the last payment; `None` before the account's first payment.
    pub(crate) last: Option<u32>,
}

/// A booked payment.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct Entry {
    pub(crate) payment: u32,
    /// The payments that came before this payment, as the worker found them: first on the paying
    /// account, then on the receiving account.
    pub(crate) after: [Option<u32>; 2],
    /// The cents that the worker read, in the same order.
    pub(crate) read: [i64; 2],
}

/// Accounts that can be read and written one at a time.
pub(crate) trait Book {
    fn read(&self, account: usize) -> io::Result<Balance>;
    fn write(&self, account: usize, balance: Balance) -> io::Result<()>;
}

/// Books the payments of one worker. Holds `lock` for each payment, and records when the worker
/// waits for the lock and when it holds the lock.
///
/// `booked` is called with the number of payments booked since the last call.
pub(crate) fn pay<L: Lock>(
    payments: &[Payment],
    lock: &L,
    book: &impl Book,
    mut actor: Actor,
    mut booked: impl FnMut(usize),
) -> Result<Vec<Entry>> {
    let mut entries = Vec::with_capacity(payments.len());
    for batch in payments.chunks(PROGRESS_EVERY) {
        for payment in batch {
            actor.want();
            let guard = lock.lock()?;
            actor.got();
            entries.push(transfer(book, payment).context("cannot book a payment")?);
            actor.released();
            drop(guard);
        }
        booked(batch.len());
    }
    Ok(entries)
}

/// Compares the accounts with the ledger, after all workers have ended.
///
/// Each account stores the number of its last payment, and each payment has an [`Entry`]. For both
/// accounts of the payment, the entry records which payment came before. So the audit can follow
/// the payments of an account backwards. A payment that the audit does not find was overwritten,
/// and is lost.
pub(crate) fn audit(ledger: &Ledger, book: &impl Book, entries: &[Entry]) -> Result<Figures> {
    let accounts = 0..ledger.accounts.len();
    let ends: Vec<Balance> = accounts
        .map(|account| book.read(account))
        .collect::<io::Result<_>>()
        .context("cannot read the accounts")?;
    let balances: Vec<i64> = ends.iter().map(|end| end.cents).collect();
    let lost = ledger.payments.len() - still_there(ledger, &ends, entries);
    Ok(Figures { payments_lost: Some(lost), ..compare(ledger, &balances) })
}

/// Compares these balances with the correct ones.
pub(crate) fn compare(ledger: &Ledger, balances: &[i64]) -> Figures {
    let truth = ledger.after(&ledger.payments);
    let errors = truth.iter().zip(balances).map(|(truth, balance)| truth.abs_diff(*balance));
    let errors: Vec<u64> = errors.filter(|error| *error > 0).collect();
    Figures {
        payments: Some(ledger.payments.len()),
        accounts: Some(ledger.accounts.len()),
        accounts_out_of_balance: Some(errors.len()),
        cents_out_of_balance: Some(errors.iter().sum()),
        ..Figures::default()
    }
}

/// No lock at all: it admits every worker at once.
///
/// It implements `Lock`, so that the steps with and without a lock run the same code.
pub(crate) struct NoLock;

impl Lock for NoLock {
    type Guard<'a> = ();
    type Error = Infallible;

    fn lock(&self) -> std::result::Result<(), Infallible> {
        Ok(())
    }

    fn try_lock(&self) -> std::result::Result<(), TryError<Infallible>> {
        Ok(())
    }

    fn lock_until(&self, _: Deadline) -> std::result::Result<(), TryError<Infallible>> {
        Ok(())
    }

    fn fence<'a>(_: &()) -> Option<Fence>
    where
        Self: 'a,
    {
        None
    }

    fn release<'a>(_: ()) -> std::result::Result<(), Infallible>
    where
        Self: 'a,
    {
        Ok(())
    }
}

/// Accounts that the threads of a process share: one atomic word for each account.
///
/// # Notes about memory ordering
///
/// The words are atomic because one step of the tour runs without a lock. That step should lose
/// updates, but do nothing worse. With plain variables, the step would have a data race, which is
/// undefined behaviour. Every access is relaxed, because the words guard no other data. In the step
/// with a lock, each worker sees all earlier writes, because each release of the lock happens
/// before the next acquisition.
pub(crate) struct MemoryBook(Vec<AtomicU64>);

impl MemoryBook {
    pub(crate) fn open(accounts: usize) -> Self {
        let opening = Balance { cents: OPENING_CENTS, last: None };
        Self((0..accounts).map(|_| AtomicU64::new(pack(opening))).collect())
    }
}

impl Book for MemoryBook {
    fn read(&self, account: usize) -> io::Result<Balance> {
        Ok(unpack(self.0[account].load(Ordering::Relaxed)))
    }

    fn write(&self, account: usize, balance: Balance) -> io::Result<()> {
        self.0[account].store(pack(balance), Ordering::Relaxed);
        Ok(())
    }
}

/// Accounts that processes share: a file with one line for each account.
///
/// A line has a label, the cents, and the number of the last payment or 0, each in a column of
/// fixed width. The label is the account's name if that is short and plain ASCII. Otherwise the
/// label is the account's number, and the name ends the line. So the columns line up in every
/// script.
pub(crate) struct FileBook {
    file: File,
    /// For each account, the position of its numbers in the file.
    places: Vec<u64>,
}

impl FileBook {
    /// Creates a file in which each account has its opening balance.
    pub(crate) fn create(path: &Path, accounts: &[String]) -> io::Result<()> {
        let opening = numbers(Balance { cents: OPENING_CENTS, last: None });
        let line = |(nth, name): (usize, &String)| match name.len() <= LABEL
            && name.bytes().all(|byte| byte.is_ascii_graphic())
        {
            true => format!("{name:<LABEL$} {opening}\n"),
            false => format!("{:<LABEL$} {opening} {name}\n", format!("#{nth}")),
        };
        fs::write(path, (1..).zip(accounts).map(line).collect::<String>())
    }

    pub(crate) fn open(path: &Path) -> io::Result<Self> {
        let file = File::options().read(true).write(true).open(path)?;
        // A write never changes the length of a line, so the places stay valid.
        let mut places = Vec::new();
        let mut start = 0;
        for line in fs::read(path)?.split_inclusive(|byte| *byte == b'\n') {
            places.push((start + LABEL + 1) as u64);
            start += line.len();
        }
        Ok(Self { file, places })
    }

    fn place(&self, account: usize) -> io::Result<u64> {
        Ok(*self.places.get(account).ok_or(io::ErrorKind::UnexpectedEof)?)
    }
}

impl Book for FileBook {
    fn read(&self, account: usize) -> io::Result<Balance> {
        let mut numbers = [0; CENTS + 1 + LAST];
        for _ in 0..TORN_READS {
            self.file.read_exact_at(&mut numbers, self.place(account)?)?;
            if let Some(balance) = parse_balance(&String::from_utf8_lossy(&numbers)) {
                return Ok(balance);
            }
        }
        let found = String::from_utf8_lossy(&numbers).into_owned();
        Err(io::Error::new(io::ErrorKind::InvalidData, format!("not a balance: {found:?}")))
    }

    fn write(&self, account: usize, balance: Balance) -> io::Result<()> {
        self.file.write_all_at(numbers(balance).as_bytes(), self.place(account)?)
    }
}

/// How many payments a worker books between two reports of progress. The reports are frequent
/// enough for a live counter, and rare enough not to slow the workers down.
const PROGRESS_EVERY: usize = 50;

/// Stands for the work of a real program between reading and writing, such as computing interest,
/// checking a limit or writing a log line. The worker sleeps for this time, so that other workers
/// run meanwhile, even on one processor. It does not call `yield_now` instead: on a busy machine, a
/// thread that yields may have to wait for milliseconds until it runs again.
const WORK: Duration = Duration::from_micros(20);

/// Moves the cents of one payment. Only the caller's lock keeps other workers out.
fn transfer(book: &impl Book, payment: &Payment) -> io::Result<Entry> {
    let (from, to) = (book.read(payment.from)?, book.read(payment.to)?);
    // Without a lock, another worker may read or write the same balances here.
    thread::sleep(WORK);
    let last = Some(payment.number);
    book.write(payment.from, Balance { cents: from.cents - payment.cents, last })?;
    book.write(payment.to, Balance { cents: to.cents + payment.cents, last })?;
    Ok(Entry { payment: payment.number, after: [from.last, to.last], read: [from.cents, to.cents] })
}

/// Returns how many payments can still be found on both of their accounts.
fn still_there(ledger: &Ledger, ends: &[Balance], entries: &[Entry]) -> usize {
    let mut after = vec![[None; 2]; ledger.payments.len()];
    for entry in entries {
        after[entry.payment as usize - 1] = entry.after;
    }
    let mut met = vec![[false; 2]; ledger.payments.len()];
    for (account, end) in ends.iter().enumerate() {
        let mut last = end.last;
        while let Some(number) = last {
            let index = number as usize - 1;
            // Without a lock, a worker may have read a line that was half old and half new, and
            // found a wrong payment number in it. The loop ends if such a number leads to a payment
            // of other accounts, or to a payment that the loop has already visited.
            let side = match ledger.payments.get(index) {
                Some(payment) if payment.from == account => 0,
                Some(payment) if payment.to == account => 1,
                _ => break,
            };
            if mem::replace(&mut met[index][side], true) {
                break;
            }
            last = after[index][side];
        }
    }
    met.iter().filter(|sides| **sides == [true; 2]).count()
}

/// How many low bits of an account's word hold the number of its last payment. The other bits hold
/// the cents.
const LAST_BITS: u32 = 24;

fn pack(balance: Balance) -> u64 {
    let last = u64::from(balance.last.unwrap_or(0));
    (balance.cents << LAST_BITS).cast_unsigned() | last
}

fn unpack(word: u64) -> Balance {
    let last = u32::try_from(word & ((1 << LAST_BITS) - 1)).unwrap_or(0);
    Balance { cents: word.cast_signed() >> LAST_BITS, last: (last > 0).then_some(last) }
}

/// The width of the label in a line of the file of accounts.
const LABEL: usize = 16;
/// The width of the cents in a line.
const CENTS: usize = 14;
/// The width of the number of the last payment in a line.
const LAST: usize = 6;

/// How many times to try to read a line. Without a lock, a read may overlap a write, and return a
/// mixture of the old line and the new one.
const TORN_READS: usize = 10;

fn numbers(balance: Balance) -> String {
    format!("{:>CENTS$} {:>LAST$}", balance.cents, balance.last.unwrap_or(0))
}

fn parse_balance(numbers: &str) -> Option<Balance> {
    let mut fields = numbers.split_whitespace();
    let cents = fields.next()?.parse().ok()?;
    let last: u32 = fields.next()?.parse().ok()?;
    Some(Balance { cents, last: (last > 0).then_some(last) })
}
