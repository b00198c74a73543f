//! The names of a store's tables and named locks.

use lockset_api::Name;

use super::sql::{digits, hex};

/// Where a store keeps its locks. Stores share their locks if the database and the prefix are equal.
#[derive(Clone)]
pub(super) struct Tables {
    pub(super) database: String,
    /// Empty, or checked by `prefix::of_tables`, so it needs no quotes.
    pub(super) prefix: String,
    /// The name of the table of leases.
    pub(super) leases: String,
    /// The name of the table of slots.
    pub(super) slots: String,
}

impl Tables {
    pub(super) fn new(database: &str, prefix: String) -> Self {
        Self {
            database: database.to_owned(),
            leases: format!("{prefix}lockset_lease"),
            slots: format!("{prefix}lockset_slot"),
            prefix,
        }
    }

    /// Returns the name for `GET_LOCK`, as SQL: readable where possible, and otherwise a hash. The
    /// section "Names" in `mysql.rs` gives the reasons.
    pub(super) fn user_lock(&self, name: &Name) -> String {
        let plain = format!("{}lockset/{}/{name}", self.prefix, self.database);
        let tame = |byte: u8| {
            byte.is_ascii_lowercase() || byte.is_ascii_digit() || b"/_.-:".contains(&byte)
        };
        if plain.len() <= 64 && plain.bytes().all(tame) {
            return format!("'{plain}'");
        }
        format!("CONCAT('lockset#', SHA2({}, 224))", hex(plain.as_bytes()))
    }

    /// Returns the word that names the lock in a waiter's statement. The dot separates the prefix
    /// from the digits, which it could otherwise be mistaken for.
    pub(super) fn word(&self, name: &Name) -> String {
        let dot = if self.prefix.is_empty() { "" } else { "." };
        [&self.prefix, dot, &digits(name.as_str().as_bytes())].concat()
    }

    /// Returns the privileges that a user needs, as advice in an error.
    pub(super) fn grants(&self) -> String {
        let Self { leases, slots, .. } = self;
        let database = self.database.replace('`', "``").replace(char::is_control, "?");
        format!(
            "the user needs these privileges, of which CREATE only until the table exists: \
             GRANT CREATE, SELECT, INSERT, UPDATE, DELETE ON `{database}`.{leases} TO USER; \
             GRANT CREATE, SELECT, INSERT, DELETE ON `{database}`.{slots} TO USER"
        )
    }
}
