//! The values of a network file. Each can take parts from a node's `extra`, as in `{extra/ip}/24`.

use crate::address;
use ipnet::IpNet;
use serde::de::{Deserialize, Deserializer, Error, MapAccess, Visitor};
use std::fmt;
use std::marker::PhantomData;
use std::net::IpAddr;

/// Returns the text that a node has for a key of `extra`, or why it has none.
pub type Lookup<'a> = &'a dyn Fn(&str) -> Result<String, String>;

const FIELD: &str = "extra/";

/// A kind of value.
pub(super) trait Kind: Clone {
    /// Completes "it must be".
    const EXPECTED: &'static str;

    fn parse(text: &str) -> Option<Self>;

    /// Keeps a node's text from having a meaning in the value.
    fn escape(text: &str) -> String {
        text.to_owned()
    }
}

pub(super) enum Param<T> {
    Fixed(T),
    /// Each text is followed by the value of its key, if it has one.
    OfNode(Vec<(String, Option<String>)>),
}

impl<T: Kind> Param<T> {
    fn parse(text: &str) -> Result<Self, String> {
        if !text.contains(['{', '}']) {
            let invalid = || format!("`{text:.60}` is not {}", T::EXPECTED);
            return T::parse(text).map(Self::Fixed).ok_or_else(invalid);
        }
        let invalid =
            || format!("`{text:.60}`: braces take only a key of `extra`, as in {{{FIELD}address}}");
        let mut parts = Vec::new();
        let mut rest = text;
        while let Some((before, after)) = rest.split_once('{') {
            let (path, after) = after.split_once('}').ok_or_else(invalid)?;
            let key = path.trim().strip_prefix(FIELD).ok_or_else(invalid)?;
            if key.is_empty() || key.contains(['/', '{']) || before.contains('}') {
                return Err(invalid());
            }
            parts.push((before.to_owned(), Some(key.to_owned())));
            rest = after;
        }
        if rest.contains('}') {
            return Err(invalid());
        }
        parts.push((rest.to_owned(), None));
        Ok(Self::OfNode(parts))
    }

    /// Returns the value for one node. An error does not quote `extra`, which can have secrets.
    pub(super) fn of(&self, extra: Lookup<'_>) -> Result<T, String> {
        let parts = match self {
            Self::Fixed(value) => return Ok(value.clone()),
            Self::OfNode(parts) => parts,
        };
        let mut text = String::new();
        for (before, key) in parts {
            text += before;
            if let Some(key) = key {
                text += &T::escape(extra(key)?.trim());
            }
        }
        T::parse(&text).ok_or_else(|| {
            let keys = parts.iter().filter_map(|(_, key)| key.as_ref());
            let keys = Vec::from_iter(keys.map(|key| format!("{FIELD}{key}"))).join(" with ");
            format!("{keys} does not give {}", T::EXPECTED)
        })
    }
}

impl<'de, T: Kind> Deserialize<'de> for Param<T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(ParamVisitor(PhantomData))
    }
}

struct ParamVisitor<T>(PhantomData<T>);

impl<'de, T: Kind> Visitor<'de> for ParamVisitor<T> {
    type Value = Param<T>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(T::EXPECTED)
    }

    fn visit_str<E: Error>(self, text: &str) -> Result<Self::Value, E> {
        Param::parse(text).map_err(E::custom)
    }

    fn visit_u64<E: Error>(self, number: u64) -> Result<Self::Value, E> {
        self.visit_str(&number.to_string())
    }

    fn visit_i64<E: Error>(self, number: i64) -> Result<Self::Value, E> {
        self.visit_str(&number.to_string())
    }

    fn visit_map<A: MapAccess<'de>>(self, _: A) -> Result<Self::Value, A::Error> {
        let expected = T::EXPECTED;
        Err(A::Error::custom(format!(
            "expected {expected}; put a value in braces into quotes"
        )))
    }
}

/// Defines a kind of value that wraps another type.
macro_rules! kind {
    ($name:ident($inner:ty), $expected:literal, $parse:expr) => {
        #[derive(Clone)]
        pub(super) struct $name(pub(super) $inner);

        impl Kind for $name {
            const EXPECTED: &'static str = $expected;

            fn parse(text: &str) -> Option<Self> {
                let parse: fn(&str) -> Option<$inner> = $parse;
                parse(text).map(Self)
            }
        }
    };
}

fn is_word(text: &str, others: &str) -> bool {
    let is_allowed = |letter: char| letter.is_ascii_alphanumeric() || others.contains(letter);
    (1..=253).contains(&text.len()) && text.chars().all(is_allowed)
}

kind!(
    StaticAddress(IpNet),
    "an address with its prefix length, such as 192.0.2.7/24",
    |text| {
        text.parse()
            .ok()
            .filter(|cidr: &IpNet| cidr.prefix_len() > 0)
    }
);
kind!(
    Destination(Option<IpNet>),
    "`default`, or a subnet such as 198.51.100.0/24",
    |text| match text {
        "default" => Some(None),
        _ => (text
            .parse()
            .ok()
            .or_else(|| Some(text.parse::<IpAddr>().ok()?.into())))
        .map(Some),
    }
);
kind!(Mac(String), "a MAC address", address::mac);
kind!(VlanId(u16), "a VLAN ID from 1 to 4094", |text| text
    .parse()
    .ok()
    .filter(|id| (1..=4094).contains(id)));
kind!(Mtu(u16), "an MTU from 68 to 65535", |text| text
    .parse()
    .ok()
    .filter(|mtu| *mtu >= 68));
kind!(Domain(String), "a domain", |text| is_word(text, ".-_")
    .then(|| text.to_owned()));
kind!(BondOption(String), "an option of a bond", |text| is_word(
    text, ".-+"
)
.then(|| text.to_owned()));

/// A shell pattern.
#[derive(Clone)]
pub(super) struct Glob(pub(super) String);

impl Kind for Glob {
    const EXPECTED: &'static str = "a name, or a pattern such as ens1f*";

    fn parse(text: &str) -> Option<Self> {
        let is_valid = is_word(text, "._-*?[]!") && glob::Pattern::new(text).is_ok();
        is_valid.then(|| Self(text.to_owned()))
    }

    fn escape(text: &str) -> String {
        glob::Pattern::escape(text)
    }
}

impl Kind for IpAddr {
    const EXPECTED: &'static str = "an IP address";

    fn parse(text: &str) -> Option<Self> {
        text.parse().ok()
    }
}

impl Kind for u32 {
    const EXPECTED: &'static str = "a number without a unit";

    fn parse(text: &str) -> Option<Self> {
        text.parse().ok()
    }
}
