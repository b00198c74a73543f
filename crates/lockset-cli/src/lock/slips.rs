//! Recognizes slips in the argument LOCK, such as a variable that no shell has expanded.
//!
//! Almost any text is the name of a file. So without these checks, each machine would lock a file of
//! its own, and the job would run on all of them. The messages quote only the names of variables,
//! because any other text may be a password.

use std::env;
use std::fs::File;
use std::io::Read;
use std::net::Ipv4Addr;
use std::path::Path;

use lockset::remote::url;

use super::is_path;

const WAY_OUT: &str = "for a file of this name, write ./NAME or /./PATH";
/// What templates and programs print for a missing value.
const NOTHING: [&str; 6] = ["null", "nil", "None", "undefined", "<nil>", "<no value>"];
const QUOTES: [char; 9] = ['"', '\'', '`', '“', '”', '„', '‘', '’', '«'];

/// Returns what to write instead, if the path or URL looks like a slip.
pub(super) fn check(text: &str) -> Result<(), String> {
    let text = text.trim();
    if is_literal(text) {
        return Ok(());
    }
    let before_name = text.split('#').next().unwrap_or(text);
    let why = if text.trim_start_matches('\\').starts_with(QUOTES) {
        "LOCK begins with a quote, which no shell has removed: leave out the quotes".into()
    } else if let Some(variable) = variable_in(before_name) {
        let name = if before_name == text { "" } else { "#NAME" };
        format!("LOCK is the name of a variable, not its value: write env:{variable}{name}")
    } else if NOTHING.contains(&before_name) {
        format!("LOCK is {before_name:?}, which stands for a missing value: give a path or a URL")
    } else if is_address(text) {
        "LOCK looks like the address of a server: write a URL, such as redis://HOST#NAME".into()
    } else if is_name(text) && is_in_capitals(text) {
        format!("LOCK looks like the name of a variable: write env:{text}")
    } else if is_path(text) {
        return check_path(text);
    } else {
        check_url(before_name)?;
        return slip_in_name(text).map_or(Ok(()), |why| Err(why.into()));
    };
    Err(format!("{why}; {WAY_OUT}"))
}

/// Checks `env:VARIABLE` and `env:VARIABLE#NAME`. `name` is empty, or begins with the `#`.
pub(super) fn check_variable(variable: &str, value: &str, name: &str) -> Result<(), String> {
    let advice = "put the URL itself into the variable, such as redis://HOST or sqlite:PATH";
    let is_file_url =
        value.split_once(':').is_some_and(|(one, _)| one.eq_ignore_ascii_case("file"));
    if !name.is_empty() && (is_path(value) || is_file_url) {
        Err(format!("{variable} is not the URL of a server, which #NAME needs: {advice}"))
    } else if is_path(value) && contains_a_url(value.as_ref()) {
        Err(format!("{variable} names a file that contains a URL: {advice}"))
    } else {
        Ok(())
    }
}

/// Returns whether the path has `.` as a component, or leads to a file. Either turns off all checks.
fn is_literal(text: &str) -> bool {
    let starts = ["./", "/./", ".\\"];
    let after_drive = text.get(2..).filter(|_| cfg!(windows)).unwrap_or_default();
    starts.iter().any(|start| text.starts_with(start))
        || after_drive.starts_with("\\.\\")
        || (is_path(text) && Path::new(text).exists())
}

fn check_path(path: &str) -> Result<(), String> {
    let why = if is_literal(path) {
        return Ok(());
    } else if path == "~" || path.starts_with('~') && path.contains(['/', '\\']) {
        "no shell has expanded the `~` in LOCK: write the whole path"
    } else if has_placeholder(path) {
        "no shell has expanded the variable in LOCK: write its value, or env:VARIABLE for all of LOCK"
    } else {
        return Ok(());
    };
    Err(format!("{why}; {WAY_OUT}"))
}

/// Checks a URL without its `#NAME`. Users, passwords and parameters may contain anything.
fn check_url(url: &str) -> Result<(), String> {
    if let Some((scheme, path)) = url.split_once(':')
        && ["file", "sqlite"].iter().any(|one| scheme.eq_ignore_ascii_case(one))
    {
        return check_path(path.strip_prefix("//").unwrap_or(path));
    }
    // A quorum has several URLs.
    let has_slip = url.split("://").any(|server| {
        let (login, address) = server.rsplit_once('@').unwrap_or(("", server));
        !login.contains('?') && has_placeholder(address.split('?').next().unwrap_or(address))
    });
    if has_slip {
        return Err("no shell has expanded the variable in the URL: write its value, or put the \
                    server's URL into a variable and write env:VARIABLE#NAME"
            .into());
    }
    Ok(())
}

/// Returns what to write instead, if the name or the prefix in a URL is probably not the one that
/// is meant.
pub(crate) fn slip_in_name(url: &str) -> Option<&'static str> {
    let (server, name) = url.split_once('#').unwrap_or((url, ""));
    let is_parameter = |text: &str| text.split_once('=').is_some_and(|(key, _)| is_name(key));
    let mut prefixes = server.split(['?', '&']).filter_map(|pair| pair.strip_prefix("prefix="));
    if name.split('?').skip(1).any(is_parameter) || url::has_parameter(name) {
        Some(url::PARAMETER_IN_NAME)
    } else if has_placeholder(name) {
        Some(
            "the lock's name has a variable that no shell has expanded: write its value, or \
             percent-encode the sign, as in %24 for a `$`",
        )
    } else if prefixes.any(has_placeholder) {
        Some(
            "the prefix has a variable that no shell has expanded: write its value, or \
             percent-encode the sign, as in %24 for a `$`",
        )
    } else {
        None
    }
}

/// Returns the name of a variable, if the text is nothing but that name or a reference to it.
fn variable_in(text: &str) -> Option<&str> {
    const FORMS: [(&str, &str); 12] = [
        ("${{", "}}"),
        ("{{", "}}"),
        ("${", "}"),
        ("$(", ")"),
        ("$env:", ""),
        ("$", ""),
        ("%", "%"),
        ("!", "!"),
        ("@", "@"),
        ("<", ">"),
        ("{", "}"),
        ("env.", ""),
    ];
    let inside = |(open, close): &(&str, &str)| text.strip_prefix(open)?.strip_suffix(close);
    // `env.lock` is an ordinary name.
    let mut names = FORMS.iter().filter_map(inside).map(str::trim).filter(|name| is_name(name));
    if let Some(name) = names.find(|name| !text.starts_with("env.") || is_in_capitals(name)) {
        return Some(name);
    }
    let has_a_place = || env::var(text).is_ok_and(|value| value.contains([':', '/']));
    let is_of_a_server =
        text.split('_').any(|word| ["URL", "URI", "DSN", "SERVER"].contains(&word));
    (is_name(text) && (is_of_a_server || has_a_place())).then_some(text)
}

/// Returns whether the text contains `$X`, `${X}`, `$(X)`, `%X%`, `{{ x }}` or a command in
/// backticks.
fn has_placeholder(text: &str) -> bool {
    let opens = |c: char| c.is_ascii_alphabetic() || "_{(".contains(c);
    let parts: Vec<_> = text.split('%').skip(1).collect();
    // In `caf%C3%A9`, each `%` begins an encoded byte.
    let is_byte = |part: &str| part.get(..2).is_some_and(|two| u8::from_str_radix(two, 16).is_ok());
    text.split('$').skip(1).any(|rest| rest.starts_with(opens))
        || text.contains("{{")
        || text.matches('`').count() > 1
        || parts.windows(2).any(|pair| is_name(pair[0]) && !(is_byte(pair[0]) && is_byte(pair[1])))
}

/// Returns whether the text is a host, or a URL that lacks its scheme or its colon.
fn is_address(text: &str) -> bool {
    let is_address = match text.split_once("//") {
        Some(("", rest)) => rest.contains([':', '#', '@']),
        Some((first, _)) => !first.contains([':', '/', '\\']) && !Path::new(first).is_dir(),
        None => text == "localhost" || text.parse::<Ipv4Addr>().is_ok(),
    };
    is_address && !has_placeholder(text)
}

fn contains_a_url(path: &Path) -> bool {
    let mut start = Vec::new();
    let read = |file: File| file.take(32).read_to_end(&mut start);
    if !path.is_file() || File::open(path).and_then(read).is_err() {
        return false;
    }
    let is_scheme = |text: &str| text.chars().all(|c| c.is_ascii_lowercase() || "+:".contains(c));
    String::from_utf8_lossy(&start).split_once("://").is_some_and(|(scheme, _)| is_scheme(scheme))
}

fn is_name(text: &str) -> bool {
    text.starts_with(|c: char| c.is_ascii_alphabetic() || c == '_')
        && text.chars().all(|c| c.is_ascii_alphanumeric() || c == '_')
}

fn is_in_capitals(name: &str) -> bool {
    !name.contains(|c: char| c.is_ascii_lowercase())
}
