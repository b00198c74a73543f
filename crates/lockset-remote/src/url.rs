//! The parser of lock URLs, which `lockset::open` and all stores use:
//! `SCHEME://USER:PASSWORD@HOST:PORT,HOST:PORT/PATH?KEY=VALUE#NAME`.
//!
//! The parser follows the URL standard, and also accepts lists of hosts. Spaces and line ends
//! around a URL are ignored, because settings often come from files.
//!
//! # Secrets
//!
//! People forget to percent-encode passwords. A parser could then mistake part of the password for
//! a host, a path or a lock's name, all of which appear in messages. So the parser refuses a URL
//! that may contain an unencoded password. The exception is a URL that is also valid as written:
//! for example, `redis://HOST:6379#a@b` names the lock `a@b`. No error quotes a URL.
//!
//! This module is public only for the crates `lockset`, `lockset-compare` and `lockset-cli`.

use std::borrow::Cow;
use std::path::Path;

use lockset_api::{Error, ErrorKind};
use percent_encoding::{NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};

/// The reason why a URL is refused. The caller puts the reason at the end of its message, as in
/// "not the URL of etcd: a host is missing".
type Reason = &'static str;

/// The parameters of a URL, decoded.
type Parameters = Vec<(String, String)>;

/// The parameters that name a file which a client needs to connect.
const FILES: &str = "cacert cert key passfile password-file password_file sentinel_password_file \
    ssl-ca ssl-cert ssl-key ssl_ca ssl_ca_certs ssl_cert ssl_certfile ssl_key ssl_keyfile sslca \
    sslcert sslkey sslrootcert";

/// The other parameters that say how a client connects, except for its login.
const SETTINGS: &str = "allow_replica channel_binding eviction hold_back require_ssl \
    sentinel_username ssl-mode sslMode ssl_mode sslaccept sslmode sslnegotiation verify_ca \
    verify_identity gssencmode ssl_min_protocol_version";

/// Returns the scheme of a URL in lower case, or an empty text if there is none.
///
/// # Errors
///
/// [`ErrorKind::Config`] if the URL contains a control character.
pub fn scheme(url: &str) -> Result<String, Error> {
    let url = trimmed(url).map_err(refuse)?;
    Ok(url.split_once(':').map_or_else(String::new, |(scheme, _)| scheme.to_ascii_lowercase()))
}

/// Splits the URL of a lock into the URL of its server and the lock's name. The name is not
/// decoded.
///
/// # Errors
///
/// [`ErrorKind::Config`] if the URL contains a control character, or if it is unclear where the
/// name begins.
pub fn split(url: &str) -> Result<(&str, Option<&str>), Error> {
    halves(url).map_err(refuse)
}

/// Returns the path and the parameters of a URL that names a file: `SCHEME:PATH?KEY=VALUE`.
///
/// # Errors
///
/// [`ErrorKind::Config`] if the URL contains a control character, or encoded characters that are
/// not UTF-8.
pub fn path(url: &str) -> Result<(String, Parameters), Error> {
    let read = |url: &str| -> Result<(String, Parameters), Reason> {
        let (_, rest) = trimmed(url)?.split_once(':').unwrap_or_default();
        let (path, query) = rest.split_once('?').unwrap_or((rest, ""));
        let path = decode(path)?;
        // `file:///C:/locks` is the usual URL of `C:/locks`.
        let has_drive = |path: &&str| cfg!(windows) && path.get(1..2) == Some(":");
        let after_host = ["///", "//localhost/", "/"].iter().find_map(|it| path.strip_prefix(it));
        Ok((after_host.filter(has_drive).unwrap_or(&path).to_owned(), parameters(query)?))
    };
    read(url).map_err(refuse)
}

/// Encodes a text, such as a path, for use in a URL.
#[must_use]
pub fn encode(text: &str) -> String {
    utf8_percent_encode(text, NON_ALPHANUMERIC).to_string()
}

/// Returns a path as it stands in a URL. Unlike [`encode`], leaves it as readable as possible.
#[must_use]
pub fn of_path(path: &Path) -> String {
    escape(path.as_os_str().as_encoded_bytes(), "%?#")
}

/// Returns a lock's name as it stands after the `#` of a URL. Encodes only a name that needs it.
#[must_use]
pub fn of_name(name: &str) -> String {
    if has_parameter(name) {
        return escape(name.as_bytes(), "%#?&");
    }
    let is_plain = !name.contains('#')
        && !name.ends_with(is_blank)
        && decode(name).is_ok_and(|decoded| decoded == name);
    if is_plain { name.to_owned() } else { escape(name.as_bytes(), "%#") }
}

/// Why the name in a URL is refused if it [has a parameter](has_parameter).
pub const PARAMETER_IN_NAME: Reason = "all that follows the `#` is the lock's name: write \
    parameters before it; in a name, write `?` as %3F and `&` as %26";

/// Returns whether a name, as it stands after the `#`, has one of the parameters of a server's URL.
/// The store would ignore that parameter, and take another lock than is meant.
#[must_use]
pub fn has_parameter(name: &str) -> bool {
    const OTHERS: &str = "connection_limit db dbname keys leases pass password prefix \
        sentinel_password";

    let mut pairs = name.split(['?', '&']).skip(1).filter_map(|pair| pair.split_once('='));
    pairs.any(|(key, _)| [FILES, SETTINGS, OTHERS].iter().any(|keys| is_in(keys, key)))
}

/// Completes the `label` of the store that was opened by `url`. Adds the settings of `url` that
/// another client needs to connect in the same way, except for passwords.
#[must_use]
pub fn with_access(label: &str, url: &str) -> String {
    let (Some((scheme, rest)), Ok(url)) = (label.split_once("://"), Url::parse(url)) else {
        return label.to_owned();
    };
    // Only databases admit a user without a password. Some clients of Redis also read a lone user
    // as a password.
    let needs_user = ["postgres", "mysql"].contains(&scheme)
        || url.parameter(&["password_file", "password-file"]).is_some();
    let user = url.login().ok().and_then(|(user, _)| user).filter(|_| needs_user);
    let user = user.map(|user| part(&user) + "@").unwrap_or_default();
    let mut whole = format!("{scheme}://{user}{rest}");
    for (key, value) in &url.parameters {
        let value = if is_in(FILES, key) && value != "system" {
            file(Path::new(value))
        } else if is_in(FILES, key) || is_in(SETTINGS, key) {
            part(value)
        } else {
            continue;
        };
        whole = with_parameter(&whole, key, &value);
    }
    whole
}

/// Decodes a percent-encoded text. As in the URL standard, a `%` without two hexadecimal digits
/// stands for itself.
///
/// # Errors
///
/// The reason, if the decoded bytes are not UTF-8.
pub fn decode(text: &str) -> Result<String, Reason> {
    let decoded = percent_decode_str(text).decode_utf8().map(Cow::into_owned);
    decoded.map_err(|_| "its encoded characters are not UTF-8")
}

fn refuse(why: Reason) -> Error {
    Error::new(ErrorKind::Config, format!("not the URL of a lock: {why}"))
}

/// The URL of a server, or of several.
#[derive(Default)]
pub(crate) struct Url {
    /// In lower case. Empty if the text is not a URL with `//`.
    pub(crate) scheme: String,
    /// `USER:PASSWORD`, not decoded.
    pub(crate) user: Option<String>,
    /// `HOST:PORT,HOST:PORT`, as written.
    pub(crate) hosts: String,
    /// Not decoded. The path is either empty, or has a leading slash and no trailing slash.
    pub(crate) path: String,
    pub(crate) parameters: Parameters,
    /// Whether the URL ends with a lock's name. Stores do not need the name.
    pub(crate) has_name: bool,
}

impl Url {
    pub(crate) fn parse(url: &str) -> Result<Self, Reason> {
        let (url, name) = halves(url)?;
        if name.is_some_and(|name| name.contains('@')) {
            return Err("a server's URL has no lock name; in a password, write `#` as %23");
        }
        let (scheme, rest) = url.split_once(':').unwrap_or_default();
        // `unix:/PATH` is short for `unix:///PATH`.
        let short = || rest.starts_with('/').then_some(rest);
        let Some(rest) = rest.strip_prefix("//").or_else(short) else { return Ok(Self::default()) };
        if rest.contains(",password=") {
            return Err("the password stands before the host: USER:PASSWORD@HOST");
        }
        let scheme = scheme.to_ascii_lowercase();
        let rest = without_repetitions(&scheme, rest);
        let (user, rest) = split_user(&rest)?;
        let (rest, query) = rest.split_once('?').unwrap_or((rest, ""));
        let (hosts, path) = rest.split_at(rest.find('/').unwrap_or(rest.len()));
        if path.contains(',') {
            return Err("the path stands once, after the last host; in a path, write `,` as %2C");
        }
        Ok(Self {
            scheme,
            user: user.map(str::to_owned),
            hosts: hosts.to_owned(),
            path: path.trim_end_matches('/').to_owned(),
            parameters: parameters(query)?,
            has_name: name.is_some(),
        })
    }

    /// Returns each host as `HOST:PORT`. There is at least one host.
    pub(crate) fn addresses(&self, default: u16) -> Result<Vec<String>, Reason> {
        self.hosts.split(',').map(|host| with_port(host, default)).collect()
    }

    /// Returns the user and the password. They may also be given as parameters, as in the URLs of
    /// some clients.
    pub(crate) fn login(&self) -> Result<(Option<String>, Option<String>), Reason> {
        let user = self.user.as_deref().unwrap_or_default();
        let (user, password) = user.split_once(':').unwrap_or((user, ""));
        let read = |text: &str, keys: &[&str]| match text {
            "" => Ok(self.parameter(keys).map(str::to_owned)),
            text => decode(text).map(Some),
        };
        Ok((read(user, &["user", "username"])?, read(password, &["password", "pass"])?))
    }

    pub(crate) fn parameter(&self, keys: &[&str]) -> Option<&str> {
        let mut parameters = self.parameters.iter();
        parameters.find(|(key, _)| keys.contains(&&**key)).map(|(_, value)| &**value)
    }

    /// Returns the value of a parameter that decides which lock is meant.
    ///
    /// # Errors
    ///
    /// The reason, if the URL gives two different values. Clients differ in which of them counts.
    pub(crate) fn only(&self, key: &str) -> Result<Option<&str>, String> {
        let first = self.parameter(&[key]);
        let is_other = |(other, value): &(String, String)| other == key && Some(&**value) != first;
        if self.parameters.iter().any(is_other) {
            return Err(format!("the parameter `{key}` has two different values"));
        }
        Ok(first)
    }

    /// Returns whether a store waits for leases that its server may have forgotten.
    ///
    /// # Errors
    ///
    /// The reason, if the parameter `hold_back` is invalid.
    pub(crate) fn holds_back(&self) -> Result<bool, String> {
        match self.only("hold_back")? {
            None | Some("on") => Ok(true),
            Some("off") => Ok(false),
            Some(_) => Err("write `hold_back=off`, or leave `hold_back` out".into()),
        }
    }

    /// Returns the message for an unknown parameter. If a password contains an unencoded `&`, the
    /// rest of the password looks like another parameter. So the message omits a `key` that comes
    /// after a password.
    pub(crate) fn unknown(&self, key: &str) -> String {
        let mut before = self.parameters.iter().take_while(|(other, _)| other != key);
        if before.any(|(key, _)| key.contains("pass") && !key.ends_with("file")) {
            return "a parameter after the password is unknown; in a password, write `&` as %26"
                .into();
        }
        format!("the parameter `{key}` is unknown")
    }
}

/// Trims spaces, line ends, and the invisible characters that some editors put before a text.
fn trimmed(url: &str) -> Result<&str, Reason> {
    let url = url.trim_matches(is_blank);
    if url.contains(char::is_control) {
        return Err("it contains a line break or another control character");
    }
    Ok(url)
}

fn is_blank(c: char) -> bool {
    c.is_whitespace() || "\u{feff}\u{200b}".contains(c)
}

fn halves(url: &str) -> Result<(&str, Option<&str>), Reason> {
    let url = trimmed(url)?;
    let Some((server, name)) = url.split_once('#') else { return Ok((url, None)) };
    // This `#` may be part of a password, as in `redis://:a#b@HOST`. In that case, the text before
    // the `#` is not a valid list of hosts.
    let (_, rest) = server.rsplit_once("://").unwrap_or_default();
    let hosts = rest[..end_of_authority(rest)].rsplit('@').next().unwrap_or_default();
    let is_in_password = name.contains('@') && !hosts.is_empty() && !are_hosts(hosts);
    if is_in_password || name.contains('#') {
        return Err("`#` begins the name of the lock; write any other `#` as %23");
    }
    Ok((server, Some(name)))
}

/// Returns where the part `USER:PASSWORD@HOST:PORT` ends.
fn end_of_authority(rest: &str) -> usize {
    rest.find(['/', '?']).unwrap_or(rest.len())
}

/// Removes what some clients repeat for each host, as in `etcd+https://H1:2379,https://H2:2379` and
/// `USER:PASSWORD@H1,USER:PASSWORD@H2`.
fn without_repetitions(scheme: &str, rest: &str) -> String {
    let mut rest = rest.to_owned();
    if let Some((_, protocol)) = scheme.split_once('+') {
        let next = format!(",{protocol}://");
        rest = rest.replace(&format!("/{next}"), ",").replace(&next, ",");
    }
    // The password may contain an `@`, so try the longest candidate for `USER:PASSWORD` first.
    let mut users = rest.rmatch_indices('@').map(|(at, _)| format!(",{}@", &rest[..at]));
    match users.find(|user| rest.contains(user)) {
        Some(user) => rest.replace(&user, ","),
        None => rest,
    }
}

/// Splits off `USER:PASSWORD`. The password may contain characters that should have been encoded.
fn split_user(rest: &str) -> Result<(Option<&str>, &str), Reason> {
    let Some(last) = rest.rfind('@') else { return Ok((None, rest)) };
    let split_at = |at: usize| Ok((Some(&rest[..at]), &rest[at + 1..]));
    let end = end_of_authority(rest);
    if last < end {
        return split_at(last);
    }
    let own = rest[..end].rfind('@');
    let hosts = &rest[own.map_or(0, |at| at + 1)..end];
    match own {
        Some(own) if is_only_in_values(&rest[end..]) => split_at(own),
        // `hosts` is not a valid list of hosts, so the `/` or `?` after it is part of the password.
        _ if !hosts.is_empty() && !are_hosts(hosts) => split_at(last),
        _ => Err("in a user, a password, a path or a parameter, write `@` as %40, `/` as %2F and \
                  `?` as %3F"),
    }
}

fn are_hosts(hosts: &str) -> bool {
    hosts.split(',').all(|host| !host.ends_with(':') && with_port(host, 1).is_ok())
}

/// Whether each `@` is in the value of a parameter that often contains an `@`, such as
/// `application_name=billing@host`.
fn is_only_in_values(rest: &str) -> bool {
    const KEYS: [&str; 3] = ["application_name=", "password=", "user="];
    let (path, query) = rest.split_once('?').unwrap_or((rest, ""));
    let mut with_at = query.split('&').filter(|pair| pair.contains('@'));
    !path.contains('@') && with_at.all(|pair| KEYS.iter().any(|key| pair.starts_with(key)))
}

fn parameters(query: &str) -> Result<Parameters, Reason> {
    let read = |pair: &str| {
        let (key, value) = pair.split_once('=').unwrap_or((pair, ""));
        Ok((decode(key)?, decode(value)?))
    };
    query.split('&').filter(|pair| !pair.is_empty()).map(read).collect()
}

/// Returns `host` as `HOST:PORT` in lower case, with the default port if it has none.
fn with_port(host: &str, default: u16) -> Result<String, Reason> {
    let host = host.trim();
    // The colons of an IPv6 address are in brackets, so a colon after them belongs to the port.
    let end = host.rfind(']').unwrap_or_default();
    let (name, port) = match host[end..].rfind(':').map(|colon| end + colon) {
        Some(colon) if colon + 1 < host.len() => {
            (&host[..colon], host[colon + 1..].parse().unwrap_or(0))
        }
        Some(colon) => (&host[..colon], default),
        None => (host, default),
    };
    if name.is_empty() {
        return Err("a host is missing");
    }
    if name.contains(|c: char| !c.is_alphanumeric() && !"-._~%[]:".contains(c)) {
        return Err("the name of a host has no spaces and no signs such as `=`");
    }
    if name.contains(':') && !name.starts_with('[') {
        return Err("an IPv6 address needs brackets, as in [::1]:PORT");
    }
    // A name with encoded characters is the path of a socket.
    let is_path = name.contains('%');
    let bare = name.strip_prefix('[').and_then(|name| name.strip_suffix(']')).unwrap_or(name);
    let may_have_brackets = is_path && !name.starts_with(['[', ']']);
    if bare.is_empty() || (bare.contains(['[', ']']) && !may_have_brackets) {
        return Err("brackets enclose a whole IPv6 address, as in [::1]:PORT");
    }
    if port == 0 {
        return Err("a port is a number from 1 to 65535");
    }
    let name = if is_path { name.to_owned() } else { name.to_ascii_lowercase() };
    Ok(format!("{name}:{port}"))
}

/// Returns the host of `HOST:PORT` as a resolver and a certificate name it: without brackets.
pub(crate) fn host_of(address: &str) -> &str {
    address.rsplit_once(':').map_or(address, |(host, _)| host).trim_matches(['[', ']'])
}

/// Decodes `USER:PASSWORD` for a server that needs both.
pub(crate) fn credentials(user: &str) -> Result<(String, String), Reason> {
    let (name, password) = user.split_once(':').ok_or("a user needs a password: USER:PASSWORD@")?;
    let is_escape =
        |rest: &str| rest.len() > 1 && rest.bytes().take(2).all(|digit| digit.is_ascii_hexdigit());
    if name.is_empty() || !user.split('%').skip(1).all(is_escape) {
        return Err("the user has no name, or a % is not followed by two hexadecimal digits");
    }
    Ok((decode(name)?, decode(password)?))
}

/// Encodes one part of a label, such as the name of a database.
pub(crate) fn part(text: &str) -> String {
    escape(text.as_bytes(), "%?#&,@=/:+[]\\\"<> ")
}

/// Returns the absolute path of a file, for a label that also has hosts or parameters.
pub(crate) fn file(path: &Path) -> String {
    let path = std::path::absolute(path).unwrap_or_else(|_| path.into());
    escape(path.as_os_str().as_encoded_bytes(), "%?#&,@=+ ")
}

/// Appends a parameter to a URL. `value` must be encoded.
pub(crate) fn with_parameter(url: &str, key: &str, value: &str) -> String {
    format!("{url}{}{key}={value}", if url.contains('?') { '&' } else { '?' })
}

/// Percent-encodes `signs`, and whatever a URL or a terminal would not keep: control characters,
/// bytes that are not UTF-8, and a blank at the end.
fn escape(bytes: &[u8], signs: &str) -> String {
    let mut escaped = String::with_capacity(bytes.len());
    for chunk in bytes.utf8_chunks() {
        let mut characters = chunk.valid().chars().peekable();
        while let Some(c) = characters.next() {
            if c.is_control() || signs.contains(c) || (is_blank(c) && characters.peek().is_none()) {
                escaped += &encode(c.encode_utf8(&mut [0; 4]));
            } else {
                escaped.push(c);
            }
        }
        escaped.extend(percent_encoding::percent_encode(chunk.invalid(), NON_ALPHANUMERIC));
    }
    escaped
}

/// Whether `key`, the name of a parameter, is one of the words in `list`.
pub(crate) fn is_in(list: &str, key: &str) -> bool {
    list.split_whitespace().any(|word| word == key)
}

/// Returns the error for a URL that asks for TLS in a program that was built without `feature`.
pub(crate) fn built_without(feature: &str) -> Error {
    let why = format!("built without the feature `{feature}` of the crate lockset-remote");
    Error::new(ErrorKind::Unsupported, why)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// What a store reads from a URL: the user, the hosts and the path.
    fn read(url: &str) -> (Option<String>, Vec<String>, String) {
        let url = Url::parse(url).unwrap_or_else(|why| panic!("{url}: {why}"));
        (url.user.clone(), url.addresses(1).unwrap(), url.path)
    }

    #[test]
    fn password_may_have_signs_that_need_encoding() {
        for password in ["a@b", "a:b", "a,b", "ab/cd+ef==", "/a", "a?b", "a b", "a%b", "a[b", "1,2"]
        {
            let user = format!("me:{password}");
            let hosts = vec!["h1:2".to_owned(), "h2:1".to_owned()];
            for url in [format!("x://{user}@h1:2,H2/p/"), format!("x://{user}@h1:2,{user}@H2/p")] {
                assert_eq!(read(&url), (Some(user.clone()), hosts.clone(), "/p".into()), "{url}");
            }
        }
    }

    /// If these URLs were not refused, a part of the password would be read as a host, a path or a
    /// lock's name.
    #[test]
    fn unclear_urls_are_refused() {
        for url in [
            "x://me:a#b@h/p",
            "x://me:a@b#c@h/p",
            "x://me:12#b@h/p",
            "x://me:1#b@h",
            "x://me:a#b@h/p#job",
            "x://h#a#b",
            "x://me:a@b/c@h/p",
            "x://me:a@b?c@h/p",
            "x://me:1/b@h/p",
            "x://me:1?b=c@h/p",
            "x://h,password=a@b",
            "x://h1/p,h2/p",
            "x://h\ny",
        ] {
            assert!(Url::parse(url).is_err(), "{url}");
        }
        // Stores ignore the lock's name, so test separately how the name is split off.
        assert_eq!(halves("x://h:1#a@b"), Ok(("x://h:1", Some("a@b"))));
        assert!(halves("x://me:12#b@h/p#job").is_err());
        for host in ["", ":1", "::1", "h:0", "h:x", "h=1", "a b", "h(1)"] {
            assert!(with_port(host, 1).is_err(), "{host}");
        }
    }

    #[test]
    fn lists_may_repeat_protocol_and_user() {
        let both = (Some("me:word".to_owned()), vec!["h1:2".to_owned(), "h2:1".into()], "".into());
        for url in [
            "x+https://me:word@h1:2,h2",
            "x+https://me:word@h1:2,me:word@h2",
            "x+https://me:word@h1:2/,https://me:word@h2/",
            "X+HTTPS://me:word@H1:2, h2:",
        ] {
            assert_eq!(read(url), both, "{url}");
        }
    }
}
