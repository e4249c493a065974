//! Parses the `transport_url` option of oslo.messaging. Such a URL can list several hosts, each
//! with its own user name and password, so standard URL parsers cannot read it.
//!
//! Error messages never quote a part of the URL: in a malformed URL, any part could be the
//! password.

use super::{Kind, Misfit, Raw};
use baton_model::secret::Secret;
use baton_model::url::strip_scheme;
use percent_encoding::percent_decode_str;
use std::net::Ipv6Addr;
use std::num::NonZeroU16;

/// Longest name of a virtual host, an exchange or a queue in bytes (AMQP 0-9-1 §4.2.5.3).
pub(crate) const AMQP_NAME_MAX: usize = 255;

/// The servers of one RabbitMQ cluster.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct TransportUrl {
    /// The servers; there is at least one.
    pub hosts: Vec<TransportHost>,
    /// The virtual host.
    pub vhost: String,
    text: Secret<String>,
}

/// The address and login of one RabbitMQ server.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct TransportHost {
    /// Name or address; IPv6 in brackets.
    pub name: String,
    /// The TCP port; 5672 if the URL gives none. As in oslo.messaging, that default also applies
    /// with TLS.
    pub port: u16,
    /// The user name; `guest` if the URL gives none.
    pub user: String,
    /// The password; `guest` if the URL has no login.
    pub password: Secret<String>,
}

impl Kind for TransportUrl {
    type Type = Self;
    const SECRET: bool = true;
    fn describe() -> String {
        "secret URL".into()
    }
    fn read(raw: &Raw) -> Result<Self, Misfit> {
        parse(Secret::<String>::read(raw)?.expose()).map_err(|reason| Misfit(reason.into()))
    }
    fn write(value: &Self) -> Raw {
        Raw::Hidden(value.text.clone())
    }
}

fn parse(text: &str) -> Result<TransportUrl, &'static str> {
    const MALFORMED: &str = "is not like `rabbit://user:password@host:port,user:password@host:port/vhost`; in a password, write \
                             `,` as `%2C` and `/` as `%2F`";
    let rest = strip_scheme(text, "rabbit");
    let rest = rest.ok_or("does not begin with `rabbit://`: baton supports only RabbitMQ")?;
    if rest.contains('?') {
        return Err(
            "contains `?`: set options in `[oslo_messaging_rabbit]`, and in a password write `%3F`",
        );
    }
    let (hosts, vhost) = rest.split_once('/').unwrap_or((rest, ""));
    // If the URL has a login (`user:password@`), every host must have one. An item without `@` is
    // probably a piece of a password that contains an unescaped `,` or `/`. If it were accepted,
    // that piece would be logged as a host name.
    if rest.contains('@') && !hosts.split(',').all(|host| host.contains('@')) {
        return Err(MALFORMED);
    }
    let hosts: Option<_> = hosts.split(',').map(host).collect();
    let vhost = decode(if vhost.is_empty() { "/" } else { vhost }).ok_or(MALFORMED)?;
    if vhost.len() > AMQP_NAME_MAX {
        return Err("has a virtual host of more than 255 bytes");
    }
    Ok(TransportUrl {
        hosts: hosts.ok_or(MALFORMED)?,
        vhost,
        text: Secret::new(text.to_owned()),
    })
}

fn host(text: &str) -> Option<TransportHost> {
    let (login, address) = text.rsplit_once('@').unwrap_or(("guest:guest", text));
    let (user, password) = login.split_once(':')?;
    let with_port = address.rsplit_once(':').filter(|_| !address.ends_with(']'));
    let (name, port) = with_port.unwrap_or((address, "5672"));
    let is_valid = match name.strip_prefix('[') {
        Some(rest) => rest.strip_suffix(']')?.parse::<Ipv6Addr>().is_ok(),
        None => name
            .chars()
            .all(|c| c.is_ascii_alphanumeric() || "-._".contains(c)),
    };
    (is_valid && !name.is_empty()).then_some(TransportHost {
        name: name.to_owned(),
        port: port.parse::<NonZeroU16>().ok()?.get(),
        user: decode(user)?,
        password: Secret::new(decode(password)?),
    })
}

fn decode(text: &str) -> Option<String> {
    Some(percent_decode_str(text).decode_utf8().ok()?.into_owned())
}

#[cfg(test)]
mod tests {
    use super::*;
    use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
    use proptest::prelude::*;
    use proptest::test_runner::RngSeed;

    #[test]
    fn hosts_ports_and_the_default_virtual_host_are_read() {
        for end in ["", "/", "//", "/%2F"] {
            let url = parse(&format!("rabbit://a:b@one:5671,c:d@[::1],e:f@[::1]:7{end}")).unwrap();
            let hosts = url
                .hosts
                .iter()
                .map(|h| format!("{} {} {}", h.user, h.name, h.port));
            assert_eq!(
                hosts.collect::<Vec<_>>(),
                ["a one 5671", "c [::1] 5672", "e [::1] 7"]
            );
            assert_eq!(url.vhost, "/");
        }
    }

    #[test]
    fn mistakes_are_refused_with_their_cause() {
        for (url, cause) in [
            ("kafka://one", "only RabbitMQ"),
            ("rabbit://one/?ssl=1", "contains `?`"),
            ("rabbit://", "is not like"),
            ("rabbit://one:0", "is not like"),
            ("rabbit://user:12/34@one", "%2F"),
            ("rabbit://user:12,3:4@one", "%2C"),
            (&format!("rabbit://one/{}", "v".repeat(256)), "255 bytes"),
        ] {
            assert!(parse(url).unwrap_err().contains(cause), "{url}");
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

        #[test]
        fn every_encoded_password_and_virtual_host_is_read(text in ".{1,20}") {
            let encoded = utf8_percent_encode(&text, NON_ALPHANUMERIC);
            let url = parse(&format!("rabbit://user:{encoded}@one/{encoded}")).unwrap();
            prop_assert_eq!((url.hosts[0].password.expose(), &url.vhost), (&text, &text));
        }

        #[test]
        fn a_password_that_is_not_encoded_is_never_shown(noise in "[1a:,/?%\\[\\]é]{0,6}") {
            let shown = format!("{:?}", parse(&format!("rabbit://user:777{noise}777@one")));
            prop_assert!(!shown.contains("777"), "{}", shown);
        }
    }
}
