//! Reads a ledger from a CSV file, as people, editors and spreadsheets save it.
//!
//! Files may differ in their separator, their encoding, the order of their columns, and the rows
//! around the table. If a payment has two possible meanings, the file is refused.

use std::collections::HashMap;
use std::fs::{self, File};
use std::io::Read;
use std::path::Path;

use csv::{ReaderBuilder, StringRecord, StringRecordsIntoIter};
use encoding_rs::{Encoding, UTF_8};

use super::cents::{may_end_a_number, whole};
use super::name::{self, quoted, trim};
use super::{Ledger, Payment};
use crate::error::{Context, Result};

/// The columns of a ledger, for messages. The tour does not use the notes.
const HEADER: &str = "from,to,cents,note";
/// The characters that spreadsheets put between two fields. The choice depends on the file format
/// and the user's language.
const SEPARATORS: &[u8] = b",;\t";
/// The minimum number of payments in a ledger. With fewer payments, the workers would hardly
/// conflict.
const FEWEST: usize = 400;
/// The maximum number of payments in a ledger, so that the tour takes only seconds.
const MOST: usize = 50_000;
/// The maximum amount of one payment, in cents. [`MemoryBook`](super::MemoryBook) packs a balance
/// and a payment's number into 64 bits. So this constant and [`MOST`] must be small enough that
/// both numbers fit.
const MOST_CENTS: i64 = 10_000_000;
/// The greatest size of a ledger file: 160 bytes for each line of the longest ledger.
const MOST_MEGABYTES: u64 = 8;

impl Ledger {
    /// Reads the ledger at `path`. Without a path, returns the built-in ledger.
    pub(crate) fn load(path: Option<&Path>, encoding: Option<&'static Encoding>) -> Result<Self> {
        let Some(path) = path else {
            let own = include_str!("../../../assets/payments.csv");
            return parse(own).context("the built-in ledger");
        };
        let name = path.display();
        let bytes = read(path).context(format!("cannot read the ledger {name}"))?;
        let ledger = parse_bytes(&bytes, encoding).context(format!("the ledger {name}"))?;
        match ledger.payments.len() {
            FEWEST..=MOST => Ok(ledger),
            n => Err(format!(
                "the ledger {name} has {n} payments, but the tour needs {FEWEST} to {MOST}"
            )
            .into()),
        }
    }
}

/// Returns the encoding with this name, for the command line.
pub(crate) fn encoding(name: &str) -> std::result::Result<&'static Encoding, &'static str> {
    Encoding::for_label_no_replacement(name.as_bytes())
        .ok_or("expected an encoding such as utf-8, windows-1251, shift_jis, gbk, big5 or euc-kr")
}

fn read(path: &Path) -> Result<Vec<u8>> {
    // This check comes first, because opening a pipe would wait for a writer, and a device may have
    // no end.
    if !fs::metadata(path)?.is_file() {
        return Err("it is not a regular file".into());
    }
    let most = MOST_MEGABYTES * 1_000_000;
    let mut bytes = Vec::new();
    // Count the bytes, since the length in the metadata may be wrong.
    if File::open(path)?.take(most + 1).read_to_end(&mut bytes)? as u64 > most {
        return Err(format!("it has more than {MOST_MEGABYTES} MB").into());
    }
    Ok(bytes)
}

/// Decodes and parses a file. A byte order mark determines the encoding. Without one, the file is
/// in `encoding`, or else in UTF-8.
///
/// Bytes that cannot be decoded become U+FFFD. That does no harm in a note, but is an error in a
/// field that the tour uses.
fn parse_bytes(bytes: &[u8], encoding: Option<&'static Encoding>) -> Result<Ledger> {
    let (text, ..) = encoding.unwrap_or(UTF_8).decode(bytes);
    parse(&text.replace("\r\n", "\n").replace('\r', "\n"))
}

/// Fails if `text` had bytes that could not be decoded. `what` names the text in the message.
fn check_decoded(what: &str, text: &str) -> Result<()> {
    if !text.contains(char::REPLACEMENT_CHARACTER) {
        return Ok(());
    }
    Err(format!(
        "cannot decode {what} {}; save the table as CSV in UTF-8, or name its encoding, as in \
         --encoding windows-1252",
        quoted(text)
    )
    .into())
}

fn parse(text: &str) -> Result<Ledger> {
    let table = SEPARATORS.iter().find_map(|separator| table(text, *separator));
    let Some((header, rows)) = table else { return no_header(text) };
    let (mut accounts, mut payments) = (Accounts::default(), Vec::new());
    for row in rows {
        let row = row?;
        if filled(&row) == 0 {
            continue;
        }
        let (byte, line) =
            row.position().map_or((0, 0), |at| (at.byte() as usize, at.line() as usize));
        // If empty lines precede a row, the parser reports the position of the first empty line. So
        // add those lines to the line number.
        let empty = text[byte..].bytes().take_while(|byte| *byte == b'\n').count();
        let number = u32::try_from(payments.len() + 1).unwrap_or(u32::MAX);
        let payment = check_quotes(&row, &text[byte..])
            .and_then(|()| header.fields(&row))
            .and_then(|fields| payment(fields, number, &mut accounts));
        payments.push(payment.context(format!("line {}", line + empty))?);
    }
    Ok(Ledger { accounts: accounts.names, payments })
}

/// Returns the header and the rows after it, or `None` if there is no header with this separator.
///
/// The header is the first row with at least three fields. Above the header, there may be a title,
/// or the line `sep=;`, which tells Excel the separator. A payment has at least three fields, so
/// skipping the rows above the header never skips a payment.
fn table(text: &str, separator: u8) -> Option<(Header, StringRecordsIntoIter<&[u8]>)> {
    let reader = ReaderBuilder::new()
        .delimiter(separator)
        .has_headers(false)
        .flexible(true)
        .from_reader(text.as_bytes());
    let mut rows = reader.into_records();
    let header = rows.find_map(|row| row.ok().filter(|row| filled(row) >= 3))?;
    Some((Header::new(&header)?, rows))
}

/// Returns how many fields are not blank.
fn filled(row: &StringRecord) -> usize {
    row.iter().filter(|field| !trim(field).is_empty()).count()
}

/// Fails with the reason why `text` has no header.
fn no_header(text: &str) -> Result<Ledger> {
    let mut lines = text.lines().zip(1..).filter(|(line, _)| !line.trim().is_empty());
    let Some((first, at)) = lines.clone().next() else {
        return Err(format!("it is empty; expected the header `{HEADER}`").into());
    };
    // For example, the file is a workbook, or is UTF-16 without a byte order mark.
    if text.contains('\0') {
        return Err("it is not a text file; save the table as CSV".into());
    }
    if let Some((line, at)) = lines.find(|(line, _)| line.to_lowercase().contains("cents")) {
        check_decoded("the header", line).context(format!("line {at}"))?;
    }
    Err(format!("line {at}: expected the header `{HEADER}`, found {}", quoted(first)).into())
}

/// The layout of a row, according to the file's header.
struct Header {
    /// The indices of the columns `from`, `to` and `cents`.
    places: [usize; 3],
    /// The total number of columns.
    width: usize,
}

impl Header {
    /// Returns `None` if one of the columns is missing, or is there twice.
    fn new(row: &StringRecord) -> Option<Self> {
        let place = |column: &str| {
            let mut places = row
                .iter()
                .zip(0..)
                .filter_map(|(field, place)| (name::key(field) == column).then_some(place));
            places.next().filter(|_| places.next().is_none())
        };
        Some(Self { places: [place("from")?, place("to")?, place("cents")?], width: row.len() })
    }

    /// Returns the account that pays, the account that receives, and the cents.
    fn fields<'r>(&self, row: &'r StringRecord) -> Result<[&'r str; 3]> {
        let fields = self.places.map(|place| row.get(place).map(trim));
        let [Some(from), Some(to), Some(cents)] = fields else {
            let row = row.iter().collect::<Vec<_>>().join(",");
            check_decoded("the row", &row)?;
            return Err(format!("expected `{HEADER}`, found {}", quoted(&row)).into());
        };
        if row.len() > self.width {
            // A comma in a note needs no quotes if the note comes last. But a row that ends in
            // `1,234,rent` or `1,2E+03,rent` is ambiguous: the first comma may be part of the cents.
            if self.places != [0, 1, 2] || may_end_a_number(&row[3]) {
                return Err("it has more fields than the header; put a field that contains a \
                            separator into quotes, and write numbers without separators"
                    .into());
            }
        }
        Ok([from, to, cents])
    }
}

/// Checks that a field with several lines begins and ends with a quote. `text` begins with the row.
///
/// The parser accepts a quote that is never closed. Without this check, such a field would contain
/// the payments of the next lines.
fn check_quotes(row: &StringRecord, text: &str) -> Result<()> {
    let mut long = row.iter().filter(|field| field.contains('\n'));
    let is_quoted = |field: &str| text.contains(&format!("\"{}\"", field.replace('"', "\"\"")));
    match long.all(is_quoted) {
        true => Ok(()),
        false => Err("a field begins with a quote, but does not end with one".into()),
    }
}

fn payment([from, to, cents]: [&str; 3], number: u32, accounts: &mut Accounts) -> Result<Payment> {
    check_decoded("the account", from)?;
    check_decoded("the account", to)?;
    check_decoded("the cents", cents)?;
    let (payer, receiver) = (accounts.index(from)?, accounts.index(to)?);
    if payer == receiver {
        return Err(format!("{} pays itself", quoted(from)).into());
    }
    let cents = whole(cents).filter(|cents| (1..=MOST_CENTS).contains(cents)).ok_or_else(|| {
        format!(
            "expected a number of cents from 1 to {MOST_CENTS}, with only the digits 0 to 9, \
             found {}",
            quoted(cents)
        )
    })?;
    Ok(Payment { number, from: payer, to: receiver, cents })
}

/// The accounts, in the order in which the ledger first names them.
#[derive(Default)]
struct Accounts {
    names: Vec<String>,
    /// The index of each account, by the [key](name::key) of its name.
    by_key: HashMap<String, usize>,
    /// The index for each spelling so far, so that a spelling is checked only once.
    by_spelling: HashMap<String, usize>,
}

impl Accounts {
    /// Returns the index of an account. A new account gets the name that its first spelling has.
    fn index(&mut self, spelling: &str) -> Result<usize> {
        if let Some(&index) = self.by_spelling.get(spelling) {
            return Ok(index);
        }
        let name = name::checked(spelling)?;
        let index = *self.by_key.entry(name::key(&name)).or_insert(self.names.len());
        if index == self.names.len() {
            self.names.push(name);
        }
        self.by_spelling.insert(spelling.to_owned(), index);
        Ok(index)
    }
}

#[cfg(test)]
mod tests {
    use encoding_rs::WINDOWS_1252;

    use super::*;
    use crate::error::in_one_line;

    const PLAIN: &str = "from,to,cents,note\nanna,Ben,1200,café\nBen,chen,5,\"milk, eggs\"\n";

    /// Variants of [`PLAIN`], as people, editors and spreadsheets might save it.
    const SAVED_AGAIN: &[(&str, &str)] = &[
        ("semicolons", "from;to;cents;note\nanna;Ben;1200;café\nBen;chen;5;milk, eggs\n"),
        ("tabs", "from\tto\tcents\tnote\nanna\tBen\t1200\tcafé\nBen\tchen\t5\tmilk, eggs\n"),
        ("a line for Excel", "sep=;\nfrom;to;cents\nanna;Ben;1200\nBen;chen;5\n"),
        (
            "quotes",
            "\"from\",\"to\",\"cents\"\n\"anna\",\"Ben\",\"1200\"\n\"Ben\",\"chen\",\"5\"\n",
        ),
        ("a title", "Payments of May,,\n,,\nfrom,to,cents\nanna,Ben,1200\nBen,chen,5\n"),
        ("names of groups", "Accounts,,Values\nfrom,to,cents\nanna,Ben,1200\nBen,chen,5\n"),
        ("a comment", "# Exported: 2024-05-31\nfrom,to,cents\nanna,Ben,1200\nBen,chen,5\n"),
        ("empty rows", "\nfrom,to,cents\n\nanna,Ben,1200\n  \nBen,chen,5\n,,\n,,\n\n"),
        ("another header", "FROM, To ,Cents\nanna,Ben,1200\nBen,chen,5"),
        ("another order", "note,cents,to,from\ncafé,1200,Ben,anna\n\"milk, eggs\",5,chen,Ben\n"),
        ("more columns", "id,from,to,cents,paid\n1,anna,Ben,1200,yes\n2,Ben,chen,5,\n"),
        ("spaces", "from, to, cents\n anna , Ben\u{a0}, 1200 \nBen, chen, 5\n"),
        (
            "a line end in a note",
            "from,to,cents,note\nanna,Ben,1200,\"so \"\"it\"\"\nis\"\nBen,chen,5,\n",
        ),
        (
            "a comma without quotes",
            "from,to,cents,note\nanna,Ben,1200,tea\nBen,chen,5,milk, eggs\n",
        ),
        ("changed names", "from,to,cents\nanna,Ben,1200\nBEN,chen,5\n"),
        (
            "marks of direction",
            "\u{200f}from,to\u{200e},cents\nanna,Ben,\u{200e}1200\nBen,chen,5\n",
        ),
        ("a header in full width", "ｆｒｏｍ,ｔｏ,ｃｅｎｔｓ\nanna,Ben,1200\nBen,chen,5\n"),
        ("a period", "from,to,cents\nanna,Ben,1200\nBen.,chen,5\n"),
        ("decimal places", "from,to,cents\nanna,Ben,1200.00\nBen,chen,\"5,0\"\n"),
        ("exponents", "from,to,cents\nanna,Ben,1.20E+03\nBen,chen,5.000000e+00\n"),
        ("spaces between thousands", "from;to;cents\nanna;Ben;1\u{202f}200,00\nBen;chen;5\n"),
    ];

    #[test]
    fn a_ledger_means_the_same_however_it_was_saved() {
        let expected = parse(PLAIN).unwrap();
        assert_eq!(expected.accounts, ["anna", "Ben", "chen"]);
        let payments = expected.payments.iter().map(|p| (p.number, p.from, p.to, p.cents));
        assert_eq!(payments.collect::<Vec<_>>(), [(1, 0, 1, 1200), (2, 1, 2, 5)]);

        let marked = format!("\u{feff}{PLAIN}");
        let encoded = [
            ("Windows line ends", PLAIN.replace('\n', "\r\n").into_bytes()),
            ("old Mac line ends", PLAIN.replace('\n', "\r").into_bytes()),
            ("a byte order mark", marked.clone().into_bytes()),
            ("UTF-16", marked.encode_utf16().flat_map(u16::to_le_bytes).collect()),
            ("a code page", WINDOWS_1252.encode(PLAIN).0.into_owned()),
        ];
        let saved_again = SAVED_AGAIN.iter().map(|(how, text)| (*how, text.as_bytes().to_vec()));
        for (how, bytes) in encoded.into_iter().chain(saved_again) {
            match parse_bytes(&bytes, None) {
                Ok(ledger) => assert_eq!(ledger, expected, "{how}"),
                Err(error) => panic!("{how}: {}", in_one_line(&*error)),
            }
        }
    }

    #[test]
    fn a_code_page_is_named_and_never_guessed() {
        for (label, names) in [
            ("windows-1252", ["Zoë", "José"]),
            ("windows-1251", ["Иван", "Анна"]),
            ("windows-1253", ["Νίκος", "Ελένη"]),
            ("windows-1255", ["שרה", "דוד"]),
            ("windows-1256", ["علي", "مريم"]),
            ("windows-874", ["สมศักดิ์", "น้ำ"]),
            ("shift_jis", ["山田", "ソニー"]),
            ("gbk", ["王伟", "李娜"]),
            ("euc-kr", ["김민수", "이서연"]),
        ] {
            let text = format!("from,to,cents\n{},5\n", names.join(","));
            let encoding = encoding(label).unwrap();
            let bytes = encoding.encode(&text).0;
            assert_eq!(parse_bytes(&bytes, Some(encoding)).unwrap().accounts, names);
            let error = in_one_line(&*parse_bytes(&bytes, None).unwrap_err());
            assert!(error.starts_with("line 2: cannot decode the account"), "{label}: {error}");

            let marked = format!("\u{feff}{text}");
            let utf_16: Vec<_> = marked.encode_utf16().flat_map(u16::to_be_bytes).collect();
            assert_eq!(parse_bytes(&utf_16, Some(encoding)).unwrap().accounts, names);
        }
    }

    /// A spreadsheet may put a no-break space into any field.
    #[test]
    fn a_field_that_cannot_be_decoded_names_the_option() {
        for (text, start) in [
            ("from;to;cents\nanna;Ben\u{a0};1200\n", "line 2: cannot decode the account"),
            ("from;to;cents\nanna;Ben;1\u{a0}200\n", "line 2: cannot decode the cents"),
            ("from;to;cents\nanna;Ben;1200\n\u{a0}\n", "line 3: cannot decode the row"),
            ("May\nfrom;to;Cents\u{a0}\nanna;Ben;1200\n", "line 2: cannot decode the header"),
        ] {
            let bytes = WINDOWS_1252.encode(text).0;
            let error = in_one_line(&*parse_bytes(&bytes, None).unwrap_err());
            assert!(error.starts_with(start), "{error}");
            assert!(error.contains("--encoding"), "{error}");
            assert_eq!(parse_bytes(&bytes, Some(WINDOWS_1252)).unwrap(), parse(text).unwrap());
        }
    }

    #[test]
    fn a_broken_note_does_not_change_the_names() {
        let bytes = ["from,to,cents,note\nИван,Анна,5,ча".as_bytes(), b"\xd0\n"].concat();
        assert_eq!(parse_bytes(&bytes, None).unwrap().accounts, ["Иван", "Анна"]);
    }
}
