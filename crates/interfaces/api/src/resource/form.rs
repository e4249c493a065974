//! Validation of field values, with the error messages of Ironic's schema checks.

use crate::http::call::Call;
use crate::http::ident::{is_name, parse_uuid};
use crate::http::query::flag_of;
use baton_model::driver::python;
use baton_model::mask::{Audience, MASK, is_secret_key, mask};
use serde_json::Value;

/// Maximum number of items in a list of traits, candidate nodes or steps. The longest real firmware
/// updates have about forty steps.
const ITEMS_MAX: usize = 1000;

/// Longest part of a wrong value that an error text repeats.
const SHOWN_MAX: usize = 255;

/// The type and constraints of a field's value.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Form {
    /// Never set by clients.
    ReadOnly,
    /// A string with at most this many characters.
    Text(usize),
    /// A name of RFC 3986's unreserved characters.
    Name,
    /// The name of a trait.
    Trait,
    /// A list of traits.
    Traits,
    /// A list of texts.
    Texts,
    /// A boolean, also as a string such as `yes`.
    Flag,
    /// An integer with this minimum value.
    Int(i64),
    /// A JSON object.
    Object,
    /// A MAC address with colons; kept in lower case.
    Mac,
    /// A uuid.
    Uuid,
    /// A custom validator, which gets the field's name and the value.
    Own(fn(&Call, &str, &Value) -> Result<Value, String>),
    /// Like `Own`, for a field with a schema of its own: errors name the field, not the resource.
    Schema(fn(&Call, &str, &Value) -> Result<Value, String>),
}

impl Form {
    /// Validates a non-null value and normalizes it for storage. The error text is meant to be
    /// appended to the prefix `Schema error for …: `.
    pub(crate) fn validate(self, call: &Call, name: &str, value: &Value) -> Result<Value, String> {
        let text = || text(name, value);
        match self {
            Self::ReadOnly => Err(format!("{name} is read-only")),
            Self::Text(max) if text()?.chars().count() > max => Err(format!(
                "{} is too long (at most {max} characters) for {name}",
                show(value)
            )),
            Self::Text(_) => Ok(value.clone()),
            Self::Name if is_free_name(text()?) => Ok(value.clone()),
            Self::Name => Err(format!(
                "invalid name {}: use up to 255 letters, digits and the characters -._~, but no UUID",
                show(value)
            )),
            Self::Trait => check_trait(text()?).map(|()| value.clone()),
            Self::Traits => list(name, value, |item| check_trait(self::text(name, item)?)),
            Self::Texts => list(name, value, |item| self::text(name, item).map(drop)),
            Self::Flag => flag_of(name, value).map(Value::Bool),
            Self::Int(min) if value.as_i64().is_some_and(|number| number >= min) => {
                Ok(value.clone())
            }
            Self::Int(min) => Err(format!(
                "{} is not a whole number of at least {min} for {name}",
                show(value)
            )),
            Self::Object if value.is_object() => Ok(value.clone()),
            Self::Object => Err(wrong_type(name, value, "'object', 'null'")),
            Self::Mac => match text()? {
                text if is_mac(text, &[':']) => Ok(Value::from(text.to_ascii_lowercase())),
                text => Err(format!(
                    "Expected a MAC address for {name} but received {text}."
                )),
            },
            Self::Uuid => match parse_uuid(text()?) {
                Some(uuid) => Ok(Value::from(uuid.to_string())),
                None => Err(format!(
                    "Expected UUID for {name}: {}",
                    show(value).trim_matches('\'')
                )),
            },
            Self::Own(check) | Self::Schema(check) => check(call, name, value),
        }
    }
}

/// Whether the text is a valid name that cannot be mistaken for a UUID.
pub(crate) fn is_free_name(text: &str) -> bool {
    is_name(text) && parse_uuid(text).is_none()
}

/// Whether the text is a MAC address: six pairs of hexadecimal digits, with one of `separators`
/// between the pairs.
pub(crate) fn is_mac(text: &str, separators: &[char]) -> bool {
    let parts: Vec<&str> = text.split(separators).collect();
    let pair = |part: &&str| part.len() == 2 && part.bytes().all(|byte| byte.is_ascii_hexdigit());
    parts.len() == 6 && parts.iter().all(pair)
}

/// The prefixes of valid trait names (from the package os-traits). Ironic checks a name against
/// that package's full list. baton accepts any well-formed name with one of these prefixes, so that
/// a new hardware trait needs no new release of baton.
const FAMILIES: [&str; 6] = ["CUSTOM_", "HW_", "STORAGE_", "COMPUTE_", "MISC_", "OWNER_"];

/// Whether a text is a well-formed trait.
fn is_trait(name: &str) -> bool {
    let family = FAMILIES.iter().find(|family| name.starts_with(**family));
    let known = |byte: u8| byte.is_ascii_uppercase() || byte.is_ascii_digit() || byte == b'_';
    family.is_some_and(|family| name.len() > family.len())
        && name.len() <= 255
        && name.bytes().all(known)
}

/// Refuses a text that is not a well-formed trait.
pub(crate) fn check_trait(name: &str) -> Result<(), String> {
    if is_trait(name) {
        return Ok(());
    }
    Err(format!(
        "{} does not match '^CUSTOM_[A-Z0-9_]+$' with at most 255 characters, and is not a standard trait",
        show(&name.into())
    ))
}

/// Returns the value as a string, or a type error.
pub(crate) fn text<'a>(name: &str, value: &'a Value) -> Result<&'a str, String> {
    value
        .as_str()
        .ok_or_else(|| wrong_type(name, value, "'string'"))
}

/// Validates that the value is a list whose items pass `check`.
pub(crate) fn list(
    name: &str,
    value: &Value,
    check: impl Fn(&Value) -> Result<(), String>,
) -> Result<Value, String> {
    let items = value
        .as_array()
        .ok_or_else(|| wrong_type(name, value, "'array'"))?;
    if items.len() > ITEMS_MAX {
        return Err(format!("{name} has more than {ITEMS_MAX} items"));
    }
    items.iter().try_for_each(check)?;
    Ok(value.clone())
}

/// Returns the error message for an unknown key.
pub(crate) fn unexpected_key(key: &str) -> String {
    let key: String = key.chars().take(SHOWN_MAX).collect();
    format!("Additional properties are not allowed ('{key}' was unexpected)")
}

/// Returns the error message for a value of the wrong type.
pub(crate) fn wrong_type(name: &str, value: &Value, types: &str) -> String {
    let shown = if is_secret_key(name) {
        MASK.to_owned()
    } else {
        show(value)
    };
    format!("{shown} is not of type {types}")
}

/// Renders an invalid value for an error message: truncated, and with secrets masked.
pub(crate) fn show(value: &Value) -> String {
    let mut shown = value.clone();
    mask(&mut shown, Audience::Reader);
    let shown = match shown {
        Value::String(text) => format!("'{text}'"),
        other => python::display(&other),
    };
    shown.chars().take(SHOWN_MAX).collect()
}
