//! Checks the prefix under which a store keeps its keys or tables.

use lockset_api::{Error, ErrorKind};

/// The longest prefix of keys, in bytes.
const LONGEST_OF_KEYS: usize = 128;

/// The longest prefix of tables, in bytes. With it, the name of every table, index and function
/// fits into the 63 bytes that PostgreSQL allows.
const LONGEST_OF_TABLES: usize = 30;

/// Checks a prefix for the keys of Redis or etcd. An empty prefix is refused: it usually comes from
/// a variable that is not set, and would silently mean other locks.
pub(crate) fn of_keys(prefix: &str) -> Result<String, Error> {
    if prefix.is_empty() || prefix.len() > LONGEST_OF_KEYS || prefix.contains(char::is_control) {
        return Err(refuse(format!(
            "a prefix has 1 to {LONGEST_OF_KEYS} bytes and no control characters; for no prefix, \
             leave it out"
        )));
    }
    Ok(prefix.to_owned())
}

/// Checks a prefix for the tables of a database. The result needs no quotes in SQL, and means the
/// same table whether or not the server ignores case.
pub(crate) fn of_tables(prefix: &str) -> Result<String, Error> {
    let is_allowed = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '_';
    let begins_well = prefix.starts_with(|c: char| !c.is_ascii_digit());
    if !begins_well || prefix.len() > LONGEST_OF_TABLES || !prefix.chars().all(is_allowed) {
        return Err(refuse(format!(
            "a prefix of tables has 1 to {LONGEST_OF_TABLES} of the characters a to z, 0 to 9 and \
             `_`, and no digit first, as in `shop_`; for no prefix, leave it out"
        )));
    }
    Ok(prefix.to_owned())
}

fn refuse(why: String) -> Error {
    Error::new(ErrorKind::Config, why)
}
