//! [`Url`]: the parts of a URL (RFC 3986 §3), and how it is shown without its secrets.

use std::fmt;

/// The text that replaces a secret in output.
pub const MASK: &str = "******";

/// A URL in its parts, none of them checked or decoded. The scheme can be missing, as in the
/// address of a BMC or a file share (`//user@host/path`).
///
/// `Display` and `Debug` mask the login. They also mask the query, which can contain the signature
/// of a signed URL.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct Url<'a> {
    /// `scheme://`, `//` or nothing.
    pub prefix: &'a str,
    /// `user:password`
    pub login: Option<&'a str>,
    /// The host with its port.
    pub host: &'a str,
    /// Everything between the host and the query.
    pub path: &'a str,
    /// What follows the first `?`.
    pub query: Option<&'a str>,
}

/// Returns what follows `scheme://` in `text`. The scheme can be written in any case.
#[must_use]
pub fn strip_scheme<'a>(text: &'a str, scheme: &str) -> Option<&'a str> {
    let (found, rest) = text.split_once("://")?;
    found.eq_ignore_ascii_case(scheme).then_some(rest)
}

fn has_scheme(text: &str, scheme: &str) -> bool {
    strip_scheme(text.trim(), scheme).is_some()
}

/// Whether `text` begins with `http://` or `https://`.
#[must_use]
pub fn is_web_url(text: &str) -> bool {
    has_scheme(text, "http") || has_scheme(text, "https")
}

/// Whether `text` begins with `file://`.
#[must_use]
pub fn is_file_url(text: &str) -> bool {
    has_scheme(text, "file")
}

/// Returns a URL that contains `text` (RFC 2397). MAC addresses stay readable in it.
#[must_use]
pub fn data_url(text: &str) -> String {
    let encoded = text.bytes().map(|byte| match byte {
        b'0'..=b'9' | b'A'..=b'Z' | b'a'..=b'z' | b':' | b'.' | b'-' => char::from(byte).into(),
        other => format!("%{other:02X}"),
    });
    format!("data:,{}", encoded.collect::<String>())
}

impl<'a> Url<'a> {
    /// Splits any text.
    #[must_use]
    pub fn split(text: &'a str) -> Self {
        let start = match text.split_once("://") {
            Some((scheme, _)) if !scheme.contains(['/', '?', '#', '@']) => scheme.len() + 3,
            _ if text.starts_with("//") => 2,
            _ => 0,
        };
        let (prefix, rest) = text.split_at(start);
        let (rest, query) = rest
            .split_once('?')
            .map_or((rest, None), |(rest, query)| (rest, Some(query)));
        let (authority, path) = rest.split_at(rest.find(['/', '#']).unwrap_or(rest.len()));
        let (login, host) = authority
            .rsplit_once('@')
            .map_or((None, authority), |(login, host)| (Some(login), host));
        Self {
            prefix,
            login,
            host,
            path,
            query,
        }
    }

    /// The scheme as it was written.
    #[must_use]
    pub fn scheme(&self) -> Option<&'a str> {
        self.prefix.strip_suffix("://")
    }

    /// Whether the URL has this scheme, written in any case.
    #[must_use]
    pub fn has_scheme(&self, scheme: &str) -> bool {
        strip_scheme(self.prefix, scheme).is_some()
    }

    /// Whether the scheme is `http` or `https`.
    #[must_use]
    pub fn is_web(&self) -> bool {
        self.has_scheme("http") || self.has_scheme("https")
    }

    /// The port of an `http` or `https` URL, by default that of its scheme; `None` if invalid.
    #[must_use]
    pub fn web_port(&self) -> Option<u16> {
        match self.host_and_port().1 {
            Some(port) => port.parse().ok(),
            None if self.has_scheme("http") => Some(80),
            None => Some(443),
        }
    }

    /// Everything after the host.
    #[must_use]
    pub fn path_and_query(&self) -> String {
        match self.query {
            Some(query) => format!("{}?{query}", self.path),
            None => self.path.to_owned(),
        }
    }

    /// The host without brackets, and its port.
    #[must_use]
    pub fn host_and_port(&self) -> (&'a str, Option<&'a str>) {
        let literal = self.host.strip_prefix('[');
        match literal.and_then(|rest| rest.split_once(']')) {
            Some((address, rest)) => (address, rest.strip_prefix(':')),
            None => self
                .host
                .split_once(':')
                .map_or((self.host, None), |(name, port)| (name, Some(port))),
        }
    }
}

impl fmt::Display for Url<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self {
            prefix, host, path, ..
        } = self;
        let (_, port) = self.host_and_port();
        let is_host = port.is_none_or(|port| port.parse::<u16>().is_ok());
        // If a password contains an unencoded `/`, `?` or `#`, `split` takes the start of the login
        // for the host, and the rest of the password lands in the path or query. This case is
        // recognised by an invalid port with an `@` somewhere after it. Mask the password in the
        // path or query too.
        if !is_host && self.query.is_some_and(|query| query.contains('@')) {
            return write!(f, "{prefix}{MASK}");
        }
        let has_login = self.login.is_some();
        match path.rsplit_once('@').filter(|_| has_login || !is_host) {
            Some((_, rest)) => write!(f, "{prefix}{MASK}@{rest}")?,
            None if has_login => write!(f, "{prefix}{MASK}@{host}{path}")?,
            None => write!(f, "{prefix}{host}{path}")?,
        }
        self.query.map_or(Ok(()), |_| write!(f, "?{MASK}"))
    }
}

impl fmt::Debug for Url<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

/// Replaces each URL in a text with the result of `show`. The part before `//` is kept as it is. A
/// query extends to the next space.
pub fn replace_urls(text: &str, show: impl Fn(Url<'_>) -> String) -> String {
    let mut shown = String::new();
    let mut rest = text;
    while let Some(colon) = rest.find("://") {
        let (before, url) = rest.split_at(colon + 1);
        let next = url.find("://").unwrap_or(url.len());
        let (first, _) = url.split_at(next);
        let end = match first.find([' ', '?']) {
            Some(_) => url.find(' ').unwrap_or(url.len()),
            None => next,
        };
        let (url, after) = url.split_at(end);
        shown.push_str(before);
        shown.push_str(&show(Url::split(url)));
        rest = after;
    }
    shown + rest
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::option::of;
    use proptest::prelude::*;

    #[test]
    fn a_scheme_can_be_written_in_any_case() {
        assert_eq!(strip_scheme("File:///A?b", "file"), Some("/A?b"));
        assert_eq!(strip_scheme("/a?file://b", "file"), None);
        for (text, port) in [
            ("HTTP://h/a", Some(80)),
            ("Https://[::1]", Some(443)),
            ("http://u:1@[::1]:8", Some(8)),
            ("http://h:65536", None),
        ] {
            let url = Url::split(text);
            assert_eq!((url.is_web(), url.web_port()), (true, port), "{text}");
        }
    }

    proptest! {
        #[test]
        fn the_parts_make_up_the_text(text in "[a:/@?#\\[\\]ä1]{0,14}") {
            let url = Url::split(&text);
            let login = url.login.map(|login| format!("{login}@")).unwrap_or_default();
            let query = url.query.map(|query| format!("?{query}")).unwrap_or_default();
            prop_assert_eq!(&[url.prefix, &login, url.host, url.path, &query].concat(), &text);
        }

        /// Also covers addresses without a scheme, because BMCs accept file shares in that form.
        #[test]
        fn only_the_login_and_the_query_are_masked(
            start in "((https?|nfs|cifs)://|//)?",
            login in of("[A-Z]{1,3}(:[A-Z:@%]{0,4}(/[A-Z])?)?"),
            place in "(h|h:80|\\[::1\\])(/[a-z.]{1,4}){0,2}",
            query in of("[A-Z:/@&=?]{0,8}"),
        ) {
            let address = |login: Option<&str>, query: Option<&str>| {
                let login = login.map(|login| format!("{login}@")).unwrap_or_default();
                let query = query.map(|query| format!("?{query}")).unwrap_or_default();
                format!("{start}{login}{place}{query}")
            };
            let shown = Url::split(&address(login.as_deref(), query.as_deref())).to_string();
            let masked = address(login.as_ref().map(|_| MASK), query.as_ref().map(|_| MASK));
            // With a `/` in the login and an `@` in the query, it is unclear which `@` ends the
            // login, so everything after the scheme may be masked.
            let is_ambiguous = login.is_some_and(|login| login.contains('/'))
                && query.is_some_and(|query| query.contains('@'));
            prop_assert!(shown == masked || is_ambiguous && shown == format!("{start}{MASK}"), "{}", shown);
        }

        #[test]
        fn a_password_that_was_not_encoded_is_masked(password in "[A-Z]{1,3}[/?#][A-Z]{0,3}") {
            let shown = Url::split(&format!("http://user:{password}@host/a")).to_string();
            prop_assert!(!shown.contains(char::is_uppercase), "{}", shown);
        }
    }
}
