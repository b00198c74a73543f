//! Reads a whole number of cents, as people, spreadsheets and programs write it.

/// The spaces that stand between thousands: the plain, the no-break, the figure, the thin and the
/// narrow no-break space.
const SPACES: [char; 5] = [' ', '\u{a0}', '\u{2007}', '\u{2009}', '\u{202f}'];
const DECIMAL_SIGNS: [char; 2] = ['.', ','];

/// Reads a whole number, such as `1200`, `1200.0`, `1 200,00` or `1.2E+03`.
///
/// Refuses a point or a comma between thousands, because `1.000` may be one or a thousand.
pub(super) fn whole(text: &str) -> Option<i64> {
    if let Some((mantissa, exponent)) = text.split_once(['e', 'E']) {
        return scaled(mantissa, exponent.parse().ok()?);
    }
    let (digits, fraction) = text.split_once(DECIMAL_SIGNS).unwrap_or((text, "0"));
    ungrouped(digits)?.parse().ok().filter(|_| matches!(fraction, "0" | "00"))
}

/// Returns whether `text` may be what follows a comma in a whole number: a group of three digits,
/// or decimal places with an exponent.
pub(super) fn may_end_a_number(text: &str) -> bool {
    let is_digits = |text: &str| !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit());
    match text.split_once(['e', 'E']) {
        Some((places, exponent)) => is_digits(places) && exponent.parse::<i32>().is_ok(),
        None => is_digits(text) && text.len() == 3,
    }
}

/// Returns `mantissa` times ten to the power of `exponent`, if that is a whole number. Computes on
/// the digits, because a float would round a small fraction away.
fn scaled(mantissa: &str, exponent: i32) -> Option<i64> {
    let (integer, fraction) = mantissa.split_once(DECIMAL_SIGNS).unwrap_or((mantissa, ""));
    if !fraction.bytes().all(|byte| byte.is_ascii_digit()) {
        return None;
    }
    let digits = [integer, fraction].concat();
    let significant = digits.trim_end_matches('0');
    let zeros = digits.len() - significant.len();
    let power = zeros.checked_add_signed(exponent as isize)?.checked_sub(fraction.len())?;
    significant.parse::<i64>().ok()?.checked_mul(10_i64.checked_pow(power.try_into().ok()?)?)
}

/// Removes the spaces between thousands. Returns `None` for other groups, as in `12 50`, which may
/// be euros and cents.
fn ungrouped(digits: &str) -> Option<String> {
    let Some((first, rest)) = digits.split_once(SPACES) else { return Some(digits.to_owned()) };
    let is_grouped = (1..=3).contains(&first.trim_start_matches('+').len())
        && rest.split(SPACES).all(|group| group.len() == 3);
    is_grouped.then(|| digits.replace(SPACES, ""))
}

#[cfg(test)]
mod tests {
    use super::{SPACES, whole};

    #[test]
    fn each_way_to_write_a_number_gives_that_number() {
        for cents in (1..=10_000_000_i64).step_by(4_999).chain([1_000, 10_000_000]) {
            let mut texts = vec![
                format!("{cents}"),
                format!("{cents:e}"),
                format!("{cents:.18e}"),
                format!("{cents:.7E}").replace('E', "E+0").replace('.', ","),
                format!("{cents}00e-2"),
            ];
            for space in SPACES {
                let mut grouped = cents.to_string();
                for at in (1..grouped.len()).rev().skip(2).step_by(3) {
                    grouped.insert(at, space);
                }
                texts.extend([format!("{grouped},00"), grouped]);
            }
            for text in texts {
                assert_eq!(whole(&text), Some(cents), "{text}");
            }
        }
    }

    #[test]
    fn fractions_and_ambiguous_forms_are_refused() {
        let fractions = ["1.5", "1 000,50", "2.365E+02", "12e-1", "1.0000000000000000001e3"];
        let ambiguous = ["1.000", "1,000", "1.000,00", "12 50", "1234 567", "1  000", "1 0e3"];
        let no_numbers = ["", "e3", "1e", "1e3e3", "1e1.5", ".+5e2", "1.2.3e3", "inf", "+ 000"];
        let too_great = ["1e19", "99e17", "1e2147483647", "1e99999999999", "1e-2147483648"];
        for text in [&fractions[..], &ambiguous, &no_numbers, &too_great].concat() {
            assert_eq!(whole(text), None, "{text}");
        }
    }
}
