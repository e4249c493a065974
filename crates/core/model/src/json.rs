//! [`Json`]: a free-form JSON object kept as text.
//!
//! Fields such as `driver_info`, `properties` and `extra` are stored as compact JSON text with
//! sorted keys. The text takes a tenth of the memory of a parsed tree. It can also be encoded with
//! bincode, which does not support `serde_json::Value`.

use crate::level::Since;
use serde::de::{Error as _, IgnoredAny};
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use serde_json::{Map, Value};
use std::borrow::Cow;
use std::fmt;

/// The text of an empty object, shared by all the many empty fields.
const EMPTY: &str = "{}";

/// A JSON object. `{}` is `None`, so that the many empty fields of a node need no heap allocation.
#[derive(Clone, Default, PartialEq, Eq, Hash)]
pub struct Json(Option<Box<str>>);

impl Json {
    /// The empty object.
    pub const EMPTY: Self = Self(None);

    /// Wraps a parsed object; keys come out sorted.
    #[must_use]
    pub fn from_map(map: &Map<String, Value>) -> Self {
        if map.is_empty() {
            return Self::EMPTY;
        }
        // Serialising a tree of JSON values cannot fail: every key is a string.
        serde_json::to_string(map).map_or(Self::EMPTY, |text| Self(Some(text.into())))
    }

    /// Wraps the [`Self::text`] of an object that is not empty.
    pub(crate) fn from_stored(text: String) -> Self {
        Self(Some(text.into()))
    }

    /// Parses a text that must be a JSON object.
    ///
    /// # Errors
    /// The parser's error, if the text is not a JSON object.
    pub fn parse(text: &str) -> Result<Self, serde_json::Error> {
        serde_json::from_str::<Map<String, Value>>(text).map(|map| Self::from_map(&map))
    }

    /// The compact text.
    #[must_use]
    pub fn text(&self) -> &str {
        self.0.as_deref().unwrap_or(EMPTY)
    }

    /// The parsed object.
    #[must_use]
    pub fn to_map(&self) -> Map<String, Value> {
        // Every constructor checked that the text is an object.
        serde_json::from_str(self.text()).unwrap_or_default()
    }

    /// The length of the text in bytes.
    #[must_use]
    pub fn len(&self) -> usize {
        self.text().len()
    }

    /// Whether the object has no keys.
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.0.is_none()
    }
}

impl From<Map<String, Value>> for Json {
    fn from(map: Map<String, Value>) -> Self {
        Self::from_map(&map)
    }
}

/// The content may hold credentials, so only its size is shown.
impl fmt::Debug for Json {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Json({} bytes)", self.len())
    }
}

impl Serialize for Json {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        if serializer.is_human_readable() {
            return self.to_map().serialize(serializer);
        }
        let text = self.text();
        // The standard library searches much faster for a pattern of at most 32 bytes.
        if text.contains(r#"{"$"#) && text.contains(r#"{"$serde_json::private::RawValue":"#) {
            // Versions of baton that support only feature level 1 (the first data format) cannot
            // parse JSON with this special key of serde_json. So mark the value as requiring
            // level 2.
            Since::<2>::variant(&text, serializer)
        } else {
            text.serialize(serializer)
        }
    }
}

impl<'de> Deserialize<'de> for Json {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        if deserializer.is_human_readable() {
            Map::<String, Value>::deserialize(deserializer).map(|map| Self::from_map(&map))
        } else {
            let text = <Box<str>>::deserialize(deserializer)?;
            if &*text == EMPTY || !text.starts_with('{') {
                return Self::parse(&text).map_err(D::Error::custom);
            }
            // A conductor wrote the text, so it is compact and sorted. Checking it needs no tree.
            serde_json::from_str::<IgnoredAny>(&text).map_err(D::Error::custom)?;
            Ok(Self(Some(text)))
        }
    }
}

/// The maximum number of JSON values in an untrusted document. When parsed, that many values take
/// up to 61 MiB (`VALUE_BYTES` each). The inventory of a large server has a few thousand values,
/// and an Ignition file has about ten for each file that it writes.
pub const VALUES_MAX: usize = 100_000;

/// The most memory that one parsed value takes, not counting its text. The worst case is an object
/// with one key, which allocates a whole B-tree node.
pub const VALUE_BYTES: usize = 640;

/// Measures a JSON text without parsing it. The text can be added in parts as it arrives.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Size {
    /// The number of values inside objects and lists. An empty object or list counts as if it
    /// contained one value.
    pub values: usize,
    /// The deepest nesting.
    pub deepest: u32,
    depth: u32,
    in_string: bool,
    escaped: bool,
}

impl Size {
    /// The size of a whole text.
    #[must_use]
    pub fn of(text: &[u8]) -> Self {
        let mut size = Self::default();
        size.add(text);
        size
    }

    /// Counts the next part of the text.
    pub fn add(&mut self, text: &[u8]) {
        for chunk in text.chunks(1024) {
            // Fast path for a chunk in the middle of a string. Most of a large body is one string,
            // and `contains` is much faster than the loop below.
            let is_plain = || !chunk.contains(&b'"') && !chunk.contains(&b'\\');
            if self.in_string && !self.escaped && is_plain() {
                continue;
            }
            for byte in chunk {
                match (self.in_string, byte) {
                    (true, _) if self.escaped => self.escaped = false,
                    (true, b'\\') => self.escaped = true,
                    (_, b'"') => self.in_string = !self.in_string,
                    (false, b',') => self.values += 1,
                    (false, b'{' | b'[') => {
                        self.values += 1;
                        self.depth = self.depth.saturating_add(1);
                        self.deepest = self.deepest.max(self.depth);
                    }
                    (false, b'}' | b']') => self.depth = self.depth.saturating_sub(1),
                    _ => {}
                }
            }
        }
    }
}

/// Parses the response of a server that could be under a tenant's control, such as the deploy
/// agent.
///
/// # Errors
/// The text is not JSON, or has more than [`VALUES_MAX`] values.
pub fn parse_bounded(text: &[u8]) -> Result<Value, serde_json::Error> {
    if Size::of(text).values > VALUES_MAX {
        let reason = format!("more than {VALUES_MAX} values");
        return Err(serde_json::Error::custom(reason));
    }
    serde_json::from_slice(text)
}

/// Returns the keys of a valid JSON object, each with the unparsed text of its value. The values
/// are not parsed because that can take thirty times the memory of the text.
pub fn members(mut rest: &str) -> impl Iterator<Item = (Cow<'_, str>, &str)> {
    /// Only a key with an escape sequence is copied.
    #[derive(Deserialize)]
    struct Key<'a>(#[serde(borrow)] Cow<'a, str>);

    fn next<'a, T: Deserialize<'a>>(rest: &mut &'a str) -> Option<(T, &'a str)> {
        let text = rest
            .trim_start()
            .strip_prefix(['{', ':', ','])?
            .trim_start();
        let mut values = serde_json::Deserializer::from_str(text).into_iter();
        let value = values.next()?.ok()?;
        let (read, after) = text.split_at(values.byte_offset());
        *rest = after;
        Some((value, read))
    }
    std::iter::from_fn(move || {
        let (Key(key), _) = next(&mut rest)?;
        let (IgnoredAny, text) = next(&mut rest)?;
        Some((key, text))
    })
}

/// Returns the text of one member of a valid JSON object, without reading those after it.
#[must_use]
pub fn member<'a>(object: &'a str, name: &str) -> Option<&'a str> {
    members(object).find_map(|(key, text)| (key == name).then_some(text))
}

/// Parses only the wanted members of a valid JSON object.
pub(crate) fn parse_members(text: &str, is_wanted: impl Fn(&str) -> bool) -> Map<String, Value> {
    let wanted = members(text).filter(|(key, _)| is_wanted(key));
    wanted
        .filter_map(|(key, value)| Some((key.into(), serde_json::from_str(value).ok()?)))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use proptest::test_runner::RngSeed;
    use serde_json::json;

    #[test]
    fn too_many_values_are_not_parsed() {
        let list = |values: usize| json!(vec![0; values]).to_string();
        assert!(parse_bounded(list(VALUES_MAX).as_bytes()).is_ok());
        let refused = parse_bounded(list(VALUES_MAX + 1).as_bytes()).unwrap_err();
        assert!(refused.to_string().contains("values"), "{refused}");
    }

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]
        #[test]
        fn the_size_depends_neither_on_strings_nor_on_how_the_text_arrives(
            odd in r#"[{}\[\]",\\ä]*"#, plain in 0..3000_usize, part in 1..2000_usize,
        ) {
            let text = format!("{odd}{}{odd}", ",".repeat(plain));
            let written = json!({&text: [text, {"a": null}, 1]}).to_string();
            let mut size = Size::default();
            written.as_bytes().chunks(part).for_each(|part| size.add(part));
            prop_assert_eq!((size.values, size.deepest), (5, 3));
        }

        #[test]
        fn members_are_those_of_the_parsed_object(key in r#"[{}",:\\ä ]*"#, text in ".*", number: i64) {
            let all = json!({&key: text, "n": number, "o": {&key: [null, text]}, "z": true});
            for written in [format!("{all}"), format!(" {all:#}\n")] {
                let found = members(&written).map(|(key, text)| (key, text.parse::<Value>().unwrap()));
                prop_assert_eq!(&found.collect::<Value>(), &all);
            }
        }
    }
}
