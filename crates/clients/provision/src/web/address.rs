//! [`WebAddress`]: an `http` or `https` address as its user wrote it.

use baton_model::url::Url;
use hyper::Uri;
use percent_encoding::{AsciiSet, CONTROLS, NON_ALPHANUMERIC, percent_decode_str, percent_encode};
use std::fmt;

/// What a request line cannot contain, besides the bytes that are not ASCII.
const UNSENDABLE: &AsciiSet = &CONTROLS.add(b' ');

/// All characters of a path that play no part in resolving it.
const OPAQUE: &AsciiSet = &NON_ALPHANUMERIC.remove(b'/').remove(b'.');

/// Maximum length of a URL. Signed URLs have up to 2 KB, and web servers refuse more than 8 KB.
const CHARS_MAX: usize = 8192;

/// An `http` or `https` URL. It can contain credentials: `user:password@` before the host, or a
/// signature in the query. `Display` and `Debug` therefore leave out both parts.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct WebAddress(Box<str>);

impl WebAddress {
    /// Whether `text` has the scheme `http` or `https`, even if it is otherwise invalid.
    #[must_use]
    pub fn has_http_scheme(text: &str) -> bool {
        Url::split(text).is_web()
    }

    /// Parses and validates a URL.
    ///
    /// # Errors
    /// The reason why the URL is invalid. The caller is expected to prefix it with the name of the
    /// option that holds the URL.
    pub fn parse(text: &str) -> Result<Self, &'static str> {
        if text.len() > CHARS_MAX {
            return Err("the address has more than 8192 characters");
        }
        if !Self::has_http_scheme(text) {
            return Err("the address begins with neither http:// nor https://");
        }
        let text = text.split('#').next().unwrap_or_default();
        if Url::split(text).host.is_empty() {
            return Err("the address names no host");
        }
        let address = Self(text.into());
        // A bracket in the login could hide one in the host.
        let (Ok(uri), Ok(_)) = (text.parse::<Uri>(), address.to_string().parse::<Uri>()) else {
            return Err(
                "the address cannot be read; spaces and other special characters must be written as %20 and the like",
            );
        };
        if uri.host().is_none_or(str::is_empty) {
            return Err("the address names no host");
        }
        // If a password contains an unescaped `/`, `?` or `#`, then `user:start-of-password` is
        // parsed as a host with an invalid port. Without this check, the default port would be
        // used, and messages would show the start of the password.
        let host = address.host();
        let has_port = Some(host.strip_suffix(':').unwrap_or(&host)) != uri.host();
        if has_port && uri.port_u16().is_none() {
            return Err(
                "the port of the address is not a number up to 65535; in a password, /, ? and # must be written as %2F, %3F and %23",
            );
        }
        Ok(address)
    }

    /// Returns the whole URL, including any secrets in it.
    #[must_use]
    pub fn expose(&self) -> &str {
        &self.0
    }

    pub(super) fn uri(&self) -> Uri {
        self.0.parse().expect("it was checked when it was made")
    }

    /// Returns `user:password` from before the host, decoded. A user without a password has an
    /// empty one.
    pub(super) fn credentials(&self) -> Option<Vec<u8>> {
        let login = Url::split(&self.0).login?;
        let colon = (!login.contains(':')).then_some(b':');
        Some(percent_decode_str(login).chain(colon).collect())
    }

    /// Returns the path and the query for a request.
    pub(super) fn target(&self) -> String {
        let uri = self.uri();
        let query = uri.query().map(|query| format!("?{query}"));
        let target = format!("{}{}", resolve(uri.path(), ""), query.unwrap_or_default());
        percent_encode(target.as_bytes(), UNSENDABLE).to_string()
    }

    pub(crate) fn has_tls(&self) -> bool {
        Url::split(&self.0).has_scheme("https")
    }

    /// Host and port, as in the header `Host`.
    pub(crate) fn host(&self) -> String {
        Url::split(&self.0).host.to_owned()
    }

    /// Returns the path, without the query.
    #[must_use]
    pub fn path(&self) -> String {
        self.uri().path().to_owned()
    }

    /// Resolves a `Location` header relative to this URL (RFC 9110 §10.2.2).
    pub(super) fn join(&self, location: &[u8]) -> Result<Self, &'static str> {
        // Some servers send file names as they are.
        let location = &percent_encode(location, UNSENDABLE).to_string();
        if location
            .split(['/', '?', '#'])
            .next()
            .is_some_and(|head| head.contains(':'))
        {
            return Self::parse(location);
        }
        let Url {
            prefix, host, path, ..
        } = Url::split(&self.0);
        if let Some(rest) = location.strip_prefix("//") {
            return Self::parse(&format!("{prefix}{rest}"));
        }
        let end = location.find(['?', '#']).unwrap_or(location.len());
        let (reference, query) = location.split_at(end);
        Self::parse(&format!(
            "{prefix}{host}{}{query}",
            resolve(path, reference)
        ))
    }
}

/// Returns the path to which the path `reference` leads from the path `base` (RFC 3986 §5.2). It
/// has no segments `.` and `..`, which object stores would take literally.
///
/// A signature covers the host, path and query as they were written, and `url` normalizes all
/// three: for example, it takes `%2e` for a dot and `\` for a slash. So it gets only the paths,
/// escaped.
fn resolve(base: &str, reference: &str) -> String {
    let escaped = |path: &str| percent_encode(path.as_bytes(), OPAQUE).to_string();
    let resolved = url::Url::parse(&format!("http://host{}", escaped(base)))
        .and_then(|base| base.join(&escaped(reference)))
        .expect("escaped paths are valid");
    percent_decode_str(resolved.path())
        .decode_utf8_lossy()
        .into_owned()
}

impl fmt::Display for WebAddress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let url = Url::split(&self.0);
        write!(f, "{}{}{}", url.prefix, url.host, url.path)
    }
}

impl fmt::Debug for WebAddress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

#[cfg(test)]
mod properties;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn secrets_in_an_address_are_never_shown() {
        let address =
            WebAddress::parse("https://me:pw@images.example/a/b.raw?X-Signature=s#x").unwrap();
        assert_eq!(
            format!("{address} {address:?}"),
            "https://images.example/a/b.raw https://images.example/a/b.raw"
        );
        assert_eq!(address.credentials().unwrap(), b"me:pw");
        assert_eq!(address.path(), "/a/b.raw");
        assert_eq!(WebAddress::parse("http://h").unwrap().path(), "/");
        assert_eq!(WebAddress::parse("http://h/a?b=://").unwrap().path(), "/a");
    }

    #[test]
    fn odd_addresses_are_refused() {
        for odd in [
            "",
            "a.raw",
            "/a",
            "ftp://h/a",
            "http://",
            "http:///a",
            "http://h/a b",
            "http://[@h]h/",
            "oci://h/a",
        ] {
            assert!(WebAddress::parse(odd).is_err(), "{odd}");
        }
        assert!(WebAddress::parse(&format!("http://h/{}", "a".repeat(CHARS_MAX))).is_err());
    }

    #[test]
    fn the_host_and_a_default_port_stay_as_written() {
        let text = "https://Bucket.Example:443/a%7e?b='";
        let address = WebAddress::parse(text).unwrap();
        assert_eq!(address.host(), "Bucket.Example:443");
        for location in [text, "//Bucket.Example:443/a%7e?b='", "a%7e?b='", "?b='"] {
            assert_eq!(address.join(location.as_bytes()).unwrap().expose(), text);
        }
    }

    #[test]
    fn locations_are_followed_as_the_standard_says() {
        let from = WebAddress::parse("http://u:p@h:8080/a/b?c").unwrap();
        for (location, to) in [
            ("https://i/x", "https://i/x"),
            ("//i/x", "http://i/x"),
            ("/x?y", "http://h:8080/x?y"),
            ("x", "http://h:8080/a/x"),
            ("x/y:z", "http://h:8080/a/x/y:z"),
            ("?y", "http://h:8080/a/b?y"),
            ("../../x/./y/..?/../z", "http://h:8080/x/?/../z"),
        ] {
            assert_eq!(
                from.join(location.as_bytes()).unwrap().expose(),
                to,
                "{location}"
            );
        }
        assert!(from.join(b"file:///etc/passwd").is_err());
    }
}
