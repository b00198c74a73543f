//! The names of accounts, in any script: which text is a name, and when two names are the same.

use unicode_normalization::UnicodeNormalization;

use crate::error::Result;

/// The most characters in a name. Longer text is probably a note in the wrong column.
const LONGEST: usize = 100;

/// Checks a name, and returns it as the tour shows it: with composed accents and single spaces, and
/// without the controls that would change the direction of the text around it.
pub(super) fn checked(text: &str) -> Result<String> {
    let found = quoted(text);
    // Excel writes `?` for each character that its code page lacks. Different accounts would then
    // have the same name.
    if text.contains('?') {
        return Err(format!(
            "the account {found} has a question mark, which stands for a character that was lost \
             in saving; save the table as CSV in UTF-8"
        )
        .into());
    }
    let name =
        single_spaced(&text.chars().filter(|c| !sets_direction(*c)).nfc().collect::<String>());
    if trim(&name).is_empty() || name.chars().count() > LONGEST || text.contains(char::is_control) {
        return Err(format!(
            "expected an account of 1 to {LONGEST} characters, without control characters, found \
             {found}"
        )
        .into());
    }
    Ok(name)
}

/// Returns a key that is equal for all spellings of a name.
///
/// People and programs change these by mistake, so they make no difference: capital letters, the
/// way in which an accent is encoded, full-width and presentation forms, invisible characters, the
/// number of spaces, quotation marks, the shape of an apostrophe, and periods at the end. Accents
/// and vowel signs do make a difference.
pub(super) fn key(name: &str) -> String {
    let mut folded = String::new();
    for c in name.chars().filter(|c| !is_invisible(*c)).nfkd() {
        match c {
            // After a space, the quotes of a CSV field remain part of the field.
            '"' | '“' | '”' | '„' | '«' | '»' => {}
            '‘' | '’' | 'ʼ' => folded.push('\''),
            // Its capital is `I`, but in Turkish it is another letter than `i`.
            'ı' => folded.push(c),
            // The dot of the Turkish capital `İ`, which its small letter `i` has already.
            '\u{307}' if folded.ends_with('i') => {}
            // The detour through capitals also equates `ς` with `σ`, and `ß` with `ss`.
            _ => folded
                .extend(c.to_lowercase().flat_map(char::to_uppercase).flat_map(char::to_lowercase)),
        }
    }
    single_spaced(folded.trim_end_matches(['.', '。']))
}

/// Removes spaces and invisible characters from both ends of a field.
pub(super) fn trim(field: &str) -> &str {
    field.trim_matches(|c: char| c.is_whitespace() || is_invisible(c))
}

/// Quotes the start of a user's text for a message, and escapes what a terminal would not show.
/// `{:?}` would also escape combining marks, and so make Hindi or Thai unreadable.
pub(super) fn quoted(text: &str) -> String {
    const MOST: usize = 80;
    let start: String = text.chars().take(MOST).collect();
    let more = if start.len() < text.len() { "..." } else { "" };
    format!("\"{}\"{more}", start.escape_debug().to_string().replace("\\'", "'"))
}

fn single_spaced(text: &str) -> String {
    text.split_whitespace().collect::<Vec<_>>().join(" ")
}

/// Returns whether `c` is a bidirectional control. Programs put them around Arabic and Hebrew text.
fn sets_direction(c: char) -> bool {
    let is_mark = matches!(c, '\u{61c}' | '\u{200e}' | '\u{200f}');
    is_mark || matches!(c, '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
}

/// Returns whether `c` has no shape of its own.
fn is_invisible(c: char) -> bool {
    match c {
        // The soft hyphen, joiners, and spaces without width.
        '\u{ad}' | '\u{34f}' | '\u{200b}'..='\u{200d}' | '\u{2060}' | '\u{feff}' => true,
        // Variation selectors.
        '\u{180b}'..='\u{180f}' | '\u{fe00}'..='\u{fe0f}' | '\u{e0100}'..='\u{e01ef}' => true,
        _ => sets_direction(c),
    }
}

#[cfg(test)]
mod tests {
    use super::{LONGEST, checked, key, quoted};

    #[test]
    fn spellings_of_one_name_have_one_key() {
        for (one, other) in [
            ("Иван Петров", "ИВАН\u{a0} ПЕТРОВ."),
            ("Οδυσσεύς", "ΟΔΥΣΣΕΎΣ"),
            ("Zoë", "ZOE\u{308}"),
            ("Việt", "Vie\u{302}\u{323}t"),
            ("Straße", "STRASSE"),
            ("Straße", "STRAẞE"),
            ("İrem", "irem"),
            ("O'Neil", "\"O’Neil\""),
            ("ООО «Ромашка»", "ООО \"Ромашка\""),
            ("김민수", "\u{1100}\u{1175}\u{11b7}민수"),
            ("ガス", "ｶﾞｽ"),
            ("ABC商事", "ａｂｃ商事。"),
            ("שרה", "\u{202b}שרה\u{202c}\u{200f}"),
            ("علي\u{200c}رضا", "عليرضا"),
            ("\u{95b}रा", "ज\u{93c}रा"),
        ] {
            assert_eq!(key(one), key(other), "{one} and {other}");
        }
    }

    #[test]
    fn different_names_have_different_keys() {
        for (one, other) in [
            ("Zoë", "Zoe"),
            ("Kır", "Kir"),
            ("कमल", "कमला"),
            ("ป่า", "ป้า"),
            ("カス", "ガス"),
            ("Май", "Маи"),
            ("an na", "anna"),
        ] {
            assert_ne!(key(one), key(other), "{one} and {other}");
        }
    }

    #[test]
    fn the_length_of_a_name_counts_characters_and_not_bytes() {
        assert!(checked(&"語".repeat(LONGEST)).is_ok());
        assert!(checked(&"e\u{301}".repeat(LONGEST)).is_ok());
        assert!(checked(&"語".repeat(LONGEST + 1)).is_err());
    }

    #[test]
    fn a_name_keeps_its_joiners_and_cannot_turn_other_text_around() {
        assert_eq!(checked("علي\u{200c}رضا").unwrap(), "علي\u{200c}رضا");
        assert_eq!(checked("a\u{2069}\u{202e}b").unwrap(), "ab");
    }

    #[test]
    fn a_message_shows_marks_and_escapes_controls() {
        assert_eq!(quoted("कृष्ण O'Neil น้ำ"), "\"कृष्ण O'Neil น้ำ\"");
        assert_eq!(quoted("a\u{1b}\u{202e}"), r#""a\u{1b}\u{202e}""#);
    }
}
