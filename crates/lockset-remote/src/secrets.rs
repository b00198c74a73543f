//! Removes passwords from what a server has said.
//!
//! A server or a proxy that does not understand a login may quote it in its error.
//!
//! A password may also be an ordinary word. To remove that word from a known sentence would give the
//! password away. So such a password is removed only from an answer to the login that quotes it.

use core::fmt;
use core::iter::once;

use crate::url;

/// The passwords of a store.
#[derive(Clone, Default)]
pub(crate) struct Secrets {
    /// Each password in each form in which it may be quoted, [folded](fold).
    forms: Vec<Vec<char>>,
}

/// A server may cut a long password short. So a part of this many characters is removed, too.
/// Shorter parts are often ordinary words, such as "password".
const PART: usize = 12;

/// A password with fewer characters is removed only if it stands alone, not from within words.
const SHORT: usize = 4;

/// The most letters of a word in a message, as in "authentication".
const LONGEST_WORD: usize = 14;

/// What the servers say about any rejected login, [folded](fold).
const USUAL: &[&str] = &[
    "password authentication failed for user",
    "authentication failed, invalid user id or password",
    "invalid username-password pair or user is disabled",
    "access denied for user",
    "using password",
];

impl Secrets {
    /// Returns the secrets for any text. Leaves out the passwords that may be ordinary words.
    pub(crate) fn new<P: AsRef<str>>(passwords: impl IntoIterator<Item = P>) -> Self {
        Self::all(passwords.into_iter().filter(|password| !is_word(password.as_ref())))
    }

    /// Returns the secret that [`new`](Self::new) leaves out, if the `answer` to a login quotes it.
    pub(crate) fn quoted_in(answer: &str, password: &str) -> Option<Self> {
        // The user or the database may have the password as its name.
        let names = ["user", "role", "database"]
            .map(|kind| ['"', '\''].map(|quote| format!("{kind} {quote}{password}{quote}")));
        let mut rest: String = fold(answer).into_iter().collect();
        for name in names.as_flattened() {
            rest = rest.replace(&name.to_ascii_lowercase(), "user");
        }
        rest = USUAL.iter().fold(rest, |rest, usual| rest.replace(usual, ""));
        let mut words = rest.split(|c: char| !c.is_alphabetic());
        let is_quoted = is_word(password) && words.any(|word| is_part_of(word, password));
        is_quoted.then(|| Self::all([password]))
    }

    fn all<P: AsRef<str>>(passwords: impl IntoIterator<Item = P>) -> Self {
        let mut forms = Vec::new();
        for password in passwords {
            let password = password.as_ref();
            let quoted = format!("{password:?}");
            let escaped = [
                quoted[1..quoted.len() - 1].to_owned(),
                password.as_bytes().escape_ascii().to_string(),
                url::encode(password),
            ];
            let all = once(password).chain(escaped.iter().map(String::as_str));
            forms.extend(all.filter(|form| !form.is_empty()).map(fold));
        }
        forms.sort_unstable();
        forms.dedup();
        Self { forms }
    }

    /// Replaces each password in `text` with `***`.
    pub(crate) fn redact(&self, text: &mut String) {
        let folded = fold(text);
        let mut is_secret = vec![false; folded.len()];
        let is_in_word = |at: usize| folded.get(at).is_some_and(|c| c.is_alphanumeric());
        for form in &self.forms {
            let width = form.len().min(PART);
            for (start, window) in folded.windows(width).enumerate() {
                let end = start + width;
                let stands_alone =
                    !start.checked_sub(1).is_some_and(is_in_word) && !is_in_word(end);
                if (width >= SHORT || stands_alone)
                    && form.windows(width).any(|part| part == window)
                {
                    is_secret[start..end].fill(true);
                }
            }
        }
        let mut redacted = String::with_capacity(text.len());
        for (at, c) in text.chars().enumerate() {
            if !is_secret[at] {
                redacted.push(c);
            } else if at == 0 || !is_secret[at - 1] {
                redacted.push_str("***");
            }
        }
        *text = redacted;
    }
}

impl fmt::Debug for Secrets {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Secrets").finish_non_exhaustive()
    }
}

fn is_word(password: &str) -> bool {
    let mut letters = password.chars();
    password.len() <= LONGEST_WORD
        && letters.next().is_some_and(|first| first.is_ascii_alphabetic())
        && letters.all(|letter| letter.is_ascii_lowercase())
}

/// Whether `word` is the password, or a long [part](PART) of it.
fn is_part_of(word: &str, password: &str) -> bool {
    word.len() >= PART.min(password.len()) && password.to_ascii_lowercase().contains(word)
}

/// Removes the differences that servers make when they quote a text: they change the case of
/// letters, and put spaces in place of control characters. The number of characters stays the same.
fn fold(text: &str) -> Vec<char> {
    text.chars().map(|c| if c.is_control() { ' ' } else { c.to_ascii_lowercase() }).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn redacted(password: &str, text: &str) -> String {
        let mut text = text.to_owned();
        Secrets::new([password]).redact(&mut text);
        Secrets::quoted_in(&text, password).unwrap_or_default().redact(&mut text);
        text
    }

    #[test]
    fn password_is_removed_however_it_is_quoted() {
        for (password, said) in [
            ("Tr0ub4dor", "Tr0ub4dor"),
            ("Tr0ub4dor", "tr0ub4dor"),
            ("correct horse battery staple", "correct horse bat"),
            ("two\r\nlines", "two  lines"),
            ("a\"b\\c", "a\\\"b\\\\c"),
            ("größe", "gr\\xc3\\xb6\\xc3\\x9fe"),
            ("a@b/c", "a%40b%2Fc"),
            ("a", "a"),
            ("Sesame", "sesame"),
            ("unforgettable", "unforgettabl"),
        ] {
            assert_eq!(redacted(password, &format!("bad args: '{said}'")), "bad args: '***'");
        }
    }

    #[test]
    fn ordinary_words_stay() {
        for password in ["", "a", "wrong-password", "password", "pass", "user", "postgres"] {
            let text = "password authentication failed for user \"postgres\"";
            assert_eq!(redacted(password, text), text);
        }
    }
}
