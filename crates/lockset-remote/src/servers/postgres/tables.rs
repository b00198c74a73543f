//! Where a store keeps its tables, and which advisory lock a name stands for.

use core::fmt;
use std::sync::{Arc, OnceLock};

use lockset_api::{Error, ErrorKind, Name};

use super::sessions::LAST_SPECIAL;
use crate::servers::prefix;
use crate::transaction::postgres::key_of_text;

/// The schema and the prefix of a store's tables and functions.
///
/// It is displayed as the text that stands before a table's own name in SQL, such as `lockset.`.
#[derive(Clone)]
pub(super) struct Tables {
    schema: String,
    prefix: String,
    /// Set once the table of slots is known to exist. The first slot creates that table.
    has_slots: Arc<OnceLock<()>>,
}

/// How a name is turned into the key of an advisory lock.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Keys {
    Hashed,
    /// The name is the key, in decimal digits.
    Numbers,
}

const SCHEMA: &str = "lockset";

impl Default for Tables {
    fn default() -> Self {
        Self { schema: SCHEMA.into(), prefix: String::new(), has_slots: Arc::default() }
    }
}

impl Tables {
    pub(super) fn with_schema(self, schema: &str) -> Result<Self, Error> {
        // These characters need no escape in a quoted name, nor in a string around that name.
        let is_allowed = |c: char| c.is_ascii_alphanumeric() || "_-".contains(c);
        if !(1..=63).contains(&schema.len()) || !schema.chars().all(is_allowed) {
            let why = "the name of a schema for locks has 1 to 63 of the characters A to Z, a to z, \
                       0 to 9, `_` and `-`";
            return Err(Error::new(ErrorKind::Config, why));
        }
        Ok(Self { schema: schema.into(), ..self })
    }

    pub(super) fn with_prefix(self, prefix: &str) -> Result<Self, Error> {
        Ok(Self { prefix: prefix::of_tables(prefix)?, ..self })
    }

    pub(super) fn has_slots(&self) -> bool {
        self.has_slots.get().is_some()
    }

    pub(super) fn note_slots(&self) {
        self.has_slots.get_or_init(|| ());
    }

    /// Returns the schema's name for SQL.
    pub(super) fn schema(&self) -> String {
        if self.schema == SCHEMA { SCHEMA.into() } else { format!("\"{}\"", self.schema) }
    }

    /// Returns what the name of each table begins with. In another schema, that includes `lockset_`,
    /// because the application may have its own `leases` or `slots` there.
    pub(super) fn stem(&self) -> String {
        let mark = if self.schema == SCHEMA { "" } else { "lockset_" };
        [&self.prefix, mark].concat()
    }

    /// Puts this store's tables and functions in place of the default ones. `sql` must have no text
    /// of a user.
    pub(super) fn qualify(&self, sql: &str) -> String {
        let own = self.to_string();
        let mut parts = sql.split("lockset.");
        let mut qualified = parts.next().unwrap_or_default().to_owned();
        for part in parts {
            // The others are settings, such as `lockset.request`.
            let is_table =
                ["granted", "lease", "reserved", "slots"].iter().any(|it| part.starts_with(it));
            qualified += if is_table { &own } else { "lockset." };
            qualified += part;
        }
        qualified
    }

    /// Returns the parameters of a URL that choose these tables.
    pub(super) fn parameters(&self) -> impl Iterator<Item = String> {
        let schema = (self.schema != SCHEMA).then(|| format!("lockset_schema={}", self.schema));
        let prefix = (!self.prefix.is_empty()).then(|| format!("prefix={}", self.prefix));
        schema.into_iter().chain(prefix)
    }
}

/// Returns `text` as a string constant. Its meaning does not depend on any setting of the server.
///
/// Some statements have their values in their text, because only a message without parameters can
/// have several statements, and so choose the isolation level of its own transaction.
pub(super) fn literal(text: &str) -> String {
    format!("E'{}'", text.replace('\\', "\\\\").replace('\'', "''"))
}

impl fmt::Display for Tables {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}", self.schema(), self.stem())
    }
}

impl Keys {
    /// Returns the key of a name's advisory lock. Stores with other tables have other keys, because
    /// they do not share their fences.
    pub(super) fn of(self, tables: &Tables, name: &Name) -> Result<i64, Error> {
        let Tables { schema, prefix, .. } = tables;
        match self {
            Self::Hashed if schema == SCHEMA && prefix.is_empty() => Ok(key_of_text(name.as_str())),
            Self::Hashed => Ok(key_of_text(&format!("{schema}.{prefix}:{name}"))),
            Self::Numbers => {
                // With one spelling for each number, a lock has one name in its slots and its status.
                let is_usable = |key: &i64| *key > LAST_SPECIAL && key.to_string() == name.as_str();
                name.as_str().parse().ok().filter(is_usable).ok_or_else(|| {
                    let why = format!(
                        "with `keys=number`, a lock's name is one number from {} to {}, in decimal \
                         digits without leading zeros",
                        LAST_SPECIAL + 1,
                        i64::MAX,
                    );
                    Error::new(ErrorKind::InvalidName, why)
                })
            }
        }
    }
}
