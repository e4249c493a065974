//! Parses the JSON that a BMC sends. No function here panics: any input gives a value or an error,
//! and all output is bounded.
//!
//! The power state has its own parser, which reads two fields and skips the rest without
//! allocating, because it runs for every machine every minute. Everything else is read once per
//! machine and goes through `serde_json::Value`, whose nesting is limited to 128.

use super::reset_type::{ResetSet, ResetType};
use baton_model::machine::{Health, PowerRead, PowerReading, SystemUuid};
use baton_model::text::is_printable;
use baton_model::url::Url;
use hyper::Uri;
use serde::de::{Deserialize, Deserializer, IgnoredAny, MapAccess, SeqAccess, Visitor};
use serde_json::Value;
use std::borrow::Cow;
use std::fmt;

/// Longest link that is followed; real ones stay under 100 bytes.
pub(super) const LINK_BYTES_MAX: usize = 1024;
/// Maximum number of members read from a collection, such as `Systems`. The largest blade
/// enclosures hold 64 systems.
pub(super) const MEMBERS_MAX: usize = 1024;
/// Maximum number of characters of a BMC's text that go into an error message, so that a node's
/// `last_error` stays readable.
pub(super) const TEXT_CHARS_MAX: usize = 300;
/// Maximum entries of an error's `@Message.ExtendedInfo` that are shown. The first entry names the
/// cause, and the others repeat it.
const MESSAGES_MAX: usize = 3;

/// Parses the power state, the health and the UUID from a ComputerSystem.
///
/// # Errors
/// A description of the problem, if `body` is not a JSON object.
pub(super) fn power_read(body: &[u8]) -> Result<PowerRead, String> {
    #[derive(serde::Deserialize)]
    struct System {
        #[serde(rename = "PowerState", default)]
        power_state: Reading,
        #[serde(rename = "Status", default)]
        status: Value,
        #[serde(rename = "UUID", default)]
        uuid: Value,
    }
    /// Fallback for a BMC whose `Status` cannot be parsed, for example because the key appears
    /// twice.
    #[derive(serde::Deserialize)]
    struct OnlyPower {
        #[serde(rename = "PowerState", default)]
        power_state: Reading,
    }
    require_object(body)?;
    let text = text_of(body);
    serde_json::from_str(&text)
        .map(|system: System| PowerRead {
            health: health(&system.status),
            uuid: system.uuid.as_str().and_then(SystemUuid::parse),
            ..PowerRead::new(system.power_state.0, None)
        })
        .or_else(|_| {
            serde_json::from_str(&text).map(|only: OnlyPower| PowerRead {
                uuid: resource(body)
                    .ok()
                    .and_then(|system| SystemUuid::parse(system["UUID"].as_str()?)),
                ..PowerRead::new(only.power_state.0, None)
            })
        })
        .map_err(|error| format!("not a JSON object: {error}"))
}

/// The health in a `Status`.
pub(super) fn health(status: &Value) -> Option<Health> {
    Health::from_name(status.get("Health")?.as_str()?)
}

/// The parsed value of `PowerState`. Parsing accepts any JSON type.
struct Reading(PowerReading);

impl Default for Reading {
    fn default() -> Self {
        Self(PowerReading::Unknown)
    }
}

impl<'de> Deserialize<'de> for Reading {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct AnyType;
        /// The result for any JSON type other than a string. The visitor still consumes such a
        /// value completely.
        const UNKNOWN: Reading = Reading(PowerReading::Unknown);
        impl<'de> Visitor<'de> for AnyType {
            type Value = Reading;
            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("a power state")
            }
            fn visit_str<E>(self, word: &str) -> Result<Reading, E> {
                Ok(Reading(reading_of(word)))
            }
            fn visit_unit<E>(self) -> Result<Reading, E> {
                Ok(UNKNOWN)
            }
            fn visit_bool<E>(self, _: bool) -> Result<Reading, E> {
                Ok(UNKNOWN)
            }
            fn visit_i64<E>(self, _: i64) -> Result<Reading, E> {
                Ok(UNKNOWN)
            }
            fn visit_u64<E>(self, _: u64) -> Result<Reading, E> {
                Ok(UNKNOWN)
            }
            fn visit_f64<E>(self, _: f64) -> Result<Reading, E> {
                Ok(UNKNOWN)
            }
            fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> Result<Reading, A::Error> {
                while items.next_element::<IgnoredAny>()?.is_some() {}
                Ok(UNKNOWN)
            }
            fn visit_map<A: MapAccess<'de>>(self, mut entries: A) -> Result<Reading, A::Error> {
                while entries.next_entry::<IgnoredAny, IgnoredAny>()?.is_some() {}
                Ok(UNKNOWN)
            }
        }
        deserializer.deserialize_any(AnyType)
    }
}

/// Converts a value of `PowerState` (DSP2046, `Resource.PowerState`). Other values give `Unknown`.
fn reading_of(word: &str) -> PowerReading {
    match word {
        "On" => PowerReading::On,
        "Paused" => PowerReading::Paused,
        "Off" => PowerReading::Off,
        "PoweringOn" => PowerReading::PoweringOn,
        "PoweringOff" => PowerReading::PoweringOff,
        _ => PowerReading::Unknown,
    }
}

/// Decodes a body as text. Invalid UTF-8 is replaced: some BMCs send uninitialised serial numbers
/// (DMTF/libredfish issue 108), or names in Latin-1.
fn text_of(body: &[u8]) -> Cow<'_, str> {
    // The strict check is several times faster, and every power read has a body of kilobytes.
    str::from_utf8(body).map_or_else(|_| String::from_utf8_lossy(body), Cow::Borrowed)
}

/// Checks that the body is a JSON object. The check is needed because serde would also accept a
/// JSON array for a struct.
fn require_object(body: &[u8]) -> Result<(), String> {
    #[cfg(feature = "testkit")]
    assert!(!body.starts_with(b"planted panic"), "a planted bug");
    match body.iter().find(|byte| !byte.is_ascii_whitespace()) {
        Some(b'{') => Ok(()),
        Some(b'<') => Err("a page of HTML or XML instead of JSON".to_owned()),
        Some(_) => Err("not a JSON object".to_owned()),
        None => Err("an empty answer".to_owned()),
    }
}

/// Parses any resource.
///
/// # Errors
/// A description of the problem, if `body` is not a JSON object.
pub(super) fn resource(body: &[u8]) -> Result<Value, String> {
    require_object(body)?;
    serde_json::from_str(&text_of(body)).map_err(|error| format!("not a JSON object: {error}"))
}

/// Reads a count or a size. A Lenovo XCC writes the size of a large volume as a float, and sushy
/// also accepts a string.
#[expect(clippy::cast_possible_truncation, reason = "the cast saturates")]
pub(super) fn integer(value: &Value) -> Option<u64> {
    value.as_u64().or_else(|| {
        let float = value
            .as_f64()
            .or_else(|| value.as_str()?.trim().parse().ok())?;
        u64::try_from(float as i128)
            .ok()
            .filter(|_| float.is_finite())
    })
}

/// Converts a link into a path on the BMC that sent it. Any host in the link is dropped, for two
/// reasons. The host is wrong if the BMC is behind a port forward, and a request to another host
/// would send the credentials there. A link with a fragment is refused: it names an object within a
/// resource, and the whole resource would be taken for that object.
#[must_use]
pub(super) fn link(text: &str) -> Option<Uri> {
    let url = Url::split(text);
    let path = if url.is_web() {
        &url.path_and_query()
    } else {
        text
    };
    let fits = path.len() <= LINK_BYTES_MAX
        && path.starts_with('/')
        && !path.starts_with("//")
        && path.bytes().all(|byte| byte.is_ascii_graphic())
        && !path.contains('#');
    if fits { path.parse().ok() } else { None }
}

/// Returns the link in the `@odata.id` of the object at the JSON `pointer`.
#[must_use]
pub(super) fn link_at(resource: &Value, pointer: &str) -> Option<Uri> {
    link(resource.pointer(pointer)?["@odata.id"].as_str()?)
}

/// Returns the last segment of a path, which is the id of the resource.
#[must_use]
pub(super) fn last_segment(path: &str) -> &str {
    path.rsplit('/')
        .find(|word| !word.is_empty())
        .unwrap_or(path)
}

/// Returns the path to which the action `name` of `resource` is posted.
#[must_use]
pub(super) fn action_target(resource: &Value, name: &str) -> Option<Uri> {
    link(resource["Actions"][name]["target"].as_str()?)
}

/// Returns the items of a JSON array. Any other value has none.
pub(super) fn items(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}

/// Returns the link to the next page of the list `key`.
#[must_use]
pub(super) fn next_page(page: &Value, key: &str) -> Option<Uri> {
    link(page[format!("{key}@odata.nextLink")].as_str()?)
}

/// Returns the links in `Members` of one page; malformed entries are skipped.
#[must_use]
pub(super) fn members(collection: &Value) -> Vec<Uri> {
    items(&collection["Members"])
        .take(MEMBERS_MAX)
        .filter_map(|member| link_at(member, ""))
        .collect()
}

/// The reset action of a ComputerSystem.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct ResetAction {
    /// Where to post.
    pub(super) target: Uri,
    /// The allowed values of `ResetType`; `None` if the resource lists none.
    pub(super) allowed: Option<ResetSet>,
    /// The ActionInfo resource that lists the allowed values, if there is one.
    pub(super) action_info: Option<Uri>,
}

/// The reset action of a ComputerSystem (DSP0266 §Actions).
#[must_use]
pub(super) fn reset_action(system: &Value) -> Option<ResetAction> {
    let action = system.get("Actions")?.get("#ComputerSystem.Reset")?;
    Some(ResetAction {
        target: action.get("target")?.as_str().and_then(link)?,
        allowed: reset_set(&action["ResetType@Redfish.AllowableValues"]),
        action_info: action["@Redfish.ActionInfo"].as_str().and_then(link),
    })
}

/// The allowed values of `ResetType` in an ActionInfo (DSP0266 §ActionInfo).
#[must_use]
pub(super) fn action_info(info: &Value) -> Option<ResetSet> {
    let parameter = items(&info["Parameters"]).find(|one| one["Name"] == "ResetType")?;
    reset_set(&parameter["AllowableValues"])
}

/// Converts a list of `ResetType` values into a set; `None` for an empty list.
fn reset_set(values: &Value) -> Option<ResetSet> {
    let values = values.as_array().filter(|values| !values.is_empty())?;
    let words = values.iter().filter_map(Value::as_str);
    Some(words.filter_map(ResetType::from_word).collect())
}

/// Returns a text field, trimmed and truncated; `None` if it is absent, empty or not a string.
#[must_use]
pub(super) fn text(resource: &Value, key: &str) -> Option<Box<str>> {
    let text = printable(resource.get(key)?.as_str()?.trim());
    (!text.is_empty()).then(|| text.into_boxed_str())
}

/// Returns the messages of an object. Some iDRACs send one message in place of a list (sushy
/// release note fix-extended-info-error-handling).
pub(super) fn extended_info(object: &Value) -> &[Value] {
    match object.get("@Message.ExtendedInfo") {
        Some(Value::Array(list)) => list,
        Some(one) => std::slice::from_ref(one),
        None => &[],
    }
}

/// Returns the text of an error response: code, message and the extended messages. Empty if the
/// body is not a Redfish error.
#[must_use]
pub(super) fn error_message(body: &[u8]) -> String {
    let Ok(response) = resource(body) else {
        return String::new();
    };
    // DSP0266 wraps the error in an `error` object; some BMCs omit the wrapper.
    let error = response.get("error").unwrap_or(&response);
    let texts = ["code", "message"].map(|key| error[key].as_str());
    let mut parts: Vec<&str> = texts.into_iter().flatten().collect();
    for message in extended_info(error).iter().take(MESSAGES_MAX) {
        for key in ["MessageId", "Message"] {
            if let Some(text) = message.get(key).and_then(Value::as_str)
                && !parts.contains(&text)
            {
                parts.push(text);
            }
        }
    }
    parts.join(": ")
}

/// Sanitises untrusted text: one line, without control characters, truncated to [`TEXT_CHARS_MAX`].
#[must_use]
pub(super) fn printable(text: &str) -> String {
    let shown = text.chars().map(|c| if is_printable(c) { c } else { ' ' });
    let mut out: String = shown.take(TEXT_CHARS_MAX).collect();
    if text.chars().nth(TEXT_CHARS_MAX).is_some() {
        out.push('…');
    }
    out
}

#[cfg(test)]
mod tests;
