//! The settings of an HTTP proxy for downloads.

use super::{Kind, Misfit, Raw, not_a};
use baton_model::inspection::subnet::is_in;
use baton_model::secret::Secret;
use baton_model::url::Url;
use percent_encoding::percent_decode_str;
use std::net::IpAddr;
use std::num::NonZeroU16;

/// An HTTP proxy, and the hosts for which it is used.
#[derive(Clone, Debug)]
pub struct Proxy {
    /// Its address and login.
    pub url: ProxyUrl,
    /// The hosts that are contacted without it.
    pub bypassed: Vec<HostPattern>,
    /// The hosts whose names it may resolve.
    pub trusted: Vec<HostPattern>,
}

impl Proxy {
    /// The proxy that `http_proxy`, `https_proxy`, `all_proxy` and `no_proxy` name for `url`. It
    /// may resolve all names, so it is only for URLs of the operator.
    ///
    /// # Errors
    /// The variable is not the URL of an HTTP proxy.
    pub fn of_process(url: &str) -> Result<Option<Self>, String> {
        Self::of_variables(url, |name| std::env::var_os(name)?.into_string().ok())
    }

    fn of_variables(
        url: &str,
        variable: impl Fn(&str) -> Option<String>,
    ) -> Result<Option<Self>, String> {
        let find = |prefix: &str| {
            let name = format!("{prefix}_proxy");
            let mut names = [name.to_lowercase(), name.to_uppercase()].into_iter();
            names.find_map(|name| {
                variable(&name)
                    .filter(|text| !text.is_empty())
                    .zip(Some(name))
            })
        };
        let url = Url::split(url);
        let (list, _) = find("no").unwrap_or_default();
        let bypassed: Vec<_> = list
            .split([',', ' '])
            .filter_map(HostPattern::parse)
            .collect();
        let is_used = !bypassed
            .iter()
            .any(|one| one.matches(url.host_and_port().0));
        let found = url.scheme().and_then(find).or_else(|| find("all"));
        let Some((text, name)) = found.filter(|_| is_used) else {
            return Ok(None);
        };
        Ok(Some(Self {
            url: ProxyUrl::parse(&text)
                .ok_or(format!("`{name}` is not like `http://host:port`"))?,
            bypassed,
            trusted: vec![HostPattern("*".into())],
        }))
    }
}

/// `http://user:password@host:port`. Scheme and login are optional.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ProxyUrl {
    /// A name, or an IP address without brackets.
    pub host: String,
    /// The TCP port; 80 if the URL has none.
    pub port: u16,
    /// `user:password`, decoded.
    pub login: Option<Secret<Vec<u8>>>,
    text: Secret<String>,
}

impl ProxyUrl {
    fn parse(text: &str) -> Option<Self> {
        let url = Url::split(text.trim());
        let (host, port) = url.host_and_port();
        let is_valid = url
            .scheme()
            .is_none_or(|scheme| scheme.eq_ignore_ascii_case("http"))
            && (is_name(host) || host.parse::<IpAddr>().is_ok())
            && matches!((url.path, url.query), ("" | "/", None));
        is_valid.then_some(Self {
            host: host.to_owned(),
            port: port.unwrap_or("80").parse::<NonZeroU16>().ok()?.get(),
            login: url
                .login
                .map(|login| Secret::new(percent_decode_str(login).collect())),
            text: Secret::new(text.to_owned()),
        })
    }
}

impl Kind for ProxyUrl {
    type Type = Self;
    const SECRET: bool = true;
    fn describe() -> String {
        "secret URL".into()
    }
    fn read(raw: &Raw) -> Result<Self, Misfit> {
        const MALFORMED: &str = "is not like `http://host:port` or `http://user:password@host:port`; \
            in a password, write `/`, `?` and `#` as `%2F`, `%3F` and `%23`";
        Self::parse(Secret::<String>::read(raw)?.expose()).ok_or_else(|| Misfit(MALFORMED.into()))
    }
    fn write(value: &Self) -> Raw {
        Raw::Hidden(value.text.clone())
    }
}

/// A domain with its subdomains, an IP address, a network, or `*` for all hosts.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HostPattern(String);

impl HostPattern {
    fn parse(text: &str) -> Option<Self> {
        let text = text.trim().to_ascii_lowercase();
        let text = text.strip_prefix("*.").unwrap_or(&text).trim_matches('.');
        let is_valid = text == "*" || is_name(text) || is_in("::", text).is_ok();
        is_valid.then(|| Self(text.to_owned()))
    }

    /// Whether the host of a URL matches. A name is not resolved.
    #[must_use]
    pub fn matches(&self, host: &str) -> bool {
        if host.parse::<IpAddr>().is_ok() {
            return self.0 == "*" || is_in(host, &self.0) == Ok(true);
        }
        let name = format!(".{}", host.trim_end_matches('.')).to_ascii_lowercase();
        // A proxy could end the name at any other character, and so read another domain.
        is_name(host) && (self.0 == "*" || name.ends_with(&format!(".{}", self.0)))
    }
}

impl Kind for HostPattern {
    type Type = Self;
    fn describe() -> String {
        "domain, IP address or network".into()
    }
    fn read(raw: &Raw) -> Result<Self, Misfit> {
        match raw {
            Raw::Text(text) => Self::parse(text).ok_or_else(not_a::<Self>),
            _ => Err(not_a::<Self>()),
        }
    }
    fn write(value: &Self) -> Raw {
        Raw::Text(value.0.clone())
    }
}

fn is_name(text: &str) -> bool {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-._".contains(&byte);
    !text.is_empty() && text.bytes().all(is_allowed)
}

#[cfg(test)]
mod tests {
    use super::*;
    use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
    use proptest::prelude::*;

    #[test]
    fn patterns_match_whole_labels_and_networks() {
        for (pattern, host, expected) in [
            ("example.org", "Example.ORG.", true),
            (".example.org", "a.b.example.org", true),
            ("*.example.org", "a.example.org", true),
            ("example.org", "badexample.org", false),
            ("example.org", "other;.example.org", false),
            ("192.0.2.0/24", "192.0.2.7", true),
            ("2.7", "192.0.2.7", false),
            ("2001:db8::7", "2001:db8:0::7", true),
            ("*", "a.example", true),
        ] {
            let found = HostPattern::parse(pattern).unwrap().matches(host);
            assert_eq!(found, expected, "{pattern} {host}");
        }
    }

    #[test]
    fn only_an_http_proxy_is_accepted() {
        for text in ["p:3128", "http://p:3128/", "HTTP://[::1]:3128"] {
            assert_eq!(ProxyUrl::parse(text).unwrap().port, 3128);
        }
        for text in ["", "socks5://p:1", "https://p", "p:0", "http://p/a.pac"] {
            assert_eq!(ProxyUrl::parse(text), None, "{text}");
        }
    }

    #[test]
    fn variables_choose_the_proxy_by_scheme_and_host() {
        let variable = |name: &str| match name {
            "HTTPS_PROXY" => Some("http://p:3128".to_owned()),
            "all_proxy" => Some("socks5://p:1080".to_owned()),
            "no_proxy" => Some("localhost, .site.example".to_owned()),
            _ => None,
        };
        let of = |url| Proxy::of_variables(url, variable);
        assert_eq!(of("https://a.example/k").unwrap().unwrap().url.port, 3128);
        assert!(of("https://a.site.example/k").unwrap().is_none());
        assert!(of("http://a.example/k").unwrap_err().contains("all_proxy"));
    }

    proptest! {
        #[test]
        fn every_encoded_password_is_read(text in ".{1,20}") {
            let encoded = utf8_percent_encode(&text, NON_ALPHANUMERIC);
            let url = ProxyUrl::parse(&format!("http://u:{encoded}@p:1")).unwrap();
            prop_assert_eq!(url.login, Some(Secret::new(format!("u:{text}").into_bytes())));
        }

        #[test]
        fn no_password_is_shown(noise in "[1a:@#/?%\\[\\]é]{0,6}") {
            let shown = format!("{:?}", ProxyUrl::parse(&format!("http://u:777{noise}777@p")));
            prop_assert!(!shown.contains("777"), "{}", shown);
        }
    }
}
