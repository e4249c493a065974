//! Query strings, and the scalar arguments that Ironic takes from the query or the body alike.

use super::error::ApiError;
use axum::http::StatusCode;
use baton_model::driver::python;
use baton_model::json::{Size, VALUES_MAX};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::{Map, Value};

/// Maximum nesting depth of JSON in a request body. Ironic has the same limit.
pub(crate) const JSON_DEPTH_MAX: u32 = 25;

/// A decoded query string, in its order.
#[derive(Clone, Default, Debug, PartialEq, Eq)]
pub(crate) struct Query(Vec<(String, String)>);

impl Query {
    /// Decodes `a=b&c=d`. Invalid UTF-8 becomes replacement characters, which no valid value
    /// contains.
    pub(crate) fn parse(text: Option<&str>) -> Self {
        let pairs = form_urlencoded::parse(text.unwrap_or_default().as_bytes());
        Self(pairs.into_owned().collect())
    }

    /// The first value of a key.
    pub(crate) fn get(&self, key: &str) -> Option<&str> {
        let (_, value) = self.0.iter().find(|(name, _)| name == key)?;
        Some(value)
    }

    /// Every value of a key that may repeat.
    pub(crate) fn all<'a>(&'a self, key: &'a str) -> impl Iterator<Item = &'a str> {
        self.0
            .iter()
            .filter(move |(name, _)| name == key)
            .map(|(_, value)| value.as_str())
    }

    /// Returns the items of a list parameter, in either form: `key=a,b`, as Python clients send it,
    /// or `key=a&key=b`, as Go clients do.
    pub(crate) fn list<'a>(&'a self, key: &'a str) -> impl Iterator<Item = &'a str> {
        self.all(key)
            .flat_map(|list| list.split(','))
            .map(str::trim)
    }

    /// A boolean.
    pub(crate) fn flag(&self, key: &'static str) -> Result<Option<bool>, ApiError> {
        self.get(key).map(|text| parse_flag(key, text)).transpose()
    }

    /// Refuses keys that are not in `known`.
    pub(crate) fn only(&self, known: &[&str]) -> Result<(), ApiError> {
        refuse_unexpected(self.0.iter().map(|(key, _)| key), known)
    }

    /// Returns all key-value pairs except those with one of `keys`, to build the link to the next
    /// page.
    pub(crate) fn without(&self, keys: &[&str]) -> impl Iterator<Item = &(String, String)> {
        self.0
            .iter()
            .filter(move |(key, _)| !keys.contains(&key.as_str()))
    }
}

/// The arguments of a PUT: the members of the JSON body, plus the query parameters.
#[derive(Debug)]
pub(crate) struct Arguments(pub(crate) Map<String, Value>);

impl Arguments {
    /// Collects `known` arguments; anything else is refused.
    pub(crate) fn collect(query: &Query, body: &[u8], known: &[&str]) -> Result<Self, ApiError> {
        let mut map = parse_object(body)?;
        for (key, value) in &query.0 {
            map.entry(key.as_str())
                .or_insert_with(|| Value::String(value.clone()));
        }
        refuse_unexpected(map.keys(), known)?;
        Ok(Self(map))
    }

    /// Returns an argument that is present and not null.
    pub(crate) fn get(&self, key: &str) -> Option<&Value> {
        self.0.get(key).filter(|value| !value.is_null())
    }

    /// Takes an argument out.
    pub(crate) fn take(&mut self, key: &str) -> Option<Value> {
        self.0.remove(key).filter(|value| !value.is_null())
    }

    /// Returns the remaining arguments.
    pub(crate) fn into_map(self) -> Map<String, Value> {
        self.0
    }

    /// Returns a required string argument.
    pub(crate) fn text(&self, key: &'static str) -> Result<&str, ApiError> {
        self.opt_text(key)?.ok_or_else(|| ApiError::missing(key))
    }

    /// Returns an optional string argument.
    pub(crate) fn opt_text(&self, key: &'static str) -> Result<Option<&str>, ApiError> {
        match self.get(key) {
            None => Ok(None),
            Some(Value::String(text)) => Ok(Some(text)),
            Some(_) => Err(ApiError::bad(format!("Expected string for {key}."))),
        }
    }

    /// Returns an optional boolean argument.
    pub(crate) fn flag(&self, key: &'static str) -> Result<Option<bool>, ApiError> {
        self.get(key)
            .map(|value| flag_of(key, value).map_err(ApiError::bad))
            .transpose()
    }

    /// Returns a required boolean argument.
    pub(crate) fn needed_flag(&self, key: &'static str) -> Result<bool, ApiError> {
        self.flag(key)?.ok_or_else(|| ApiError::missing(key))
    }
}

fn refuse_unexpected<'a>(
    keys: impl Iterator<Item = &'a String>,
    known: &[&str],
) -> Result<(), ApiError> {
    let mut unknown: Vec<&str> = keys.map(String::as_str).collect();
    unknown.retain(|key| !known.contains(key));
    if unknown.is_empty() {
        return Ok(());
    }
    unknown.sort_unstable();
    unknown.dedup();
    let unknown = unknown.join(", ");
    Err(ApiError::bad(format!("Unexpected arguments: {unknown}")))
}

/// Parses a body, unless it is too deep or has too many values.
pub(crate) fn parse_json(body: &[u8]) -> Result<Value, ApiError> {
    let size = Size::of(body);
    if size.deepest > JSON_DEPTH_MAX || size.values > VALUES_MAX {
        return Err(too_complex(&size, VALUES_MAX));
    }
    serde_json::from_slice(body)
        .map_err(|error| ApiError::bad(format!("The request body is not valid JSON: {error}")))
}

/// Parses a body that is a JSON object. An empty body and `null` count as an empty object.
pub(crate) fn parse_object(body: &[u8]) -> Result<Map<String, Value>, ApiError> {
    if body.iter().all(u8::is_ascii_whitespace) {
        return Ok(Map::new());
    }
    match parse_json(body)? {
        Value::Object(map) => Ok(map),
        Value::Null => Ok(Map::new()),
        _ => Err(ApiError::bad("The request body must be a JSON object.")),
    }
}

/// The error for a body that is too deep, or has more than `values_max` values.
pub(super) fn too_complex(size: &Size, values_max: usize) -> ApiError {
    if size.deepest > JSON_DEPTH_MAX {
        let text = format!("The request body nests JSON deeper than {JSON_DEPTH_MAX} levels.");
        return ApiError::guard(StatusCode::BAD_REQUEST, text);
    }
    let text = format!("The request body has more than {values_max} JSON values.");
    ApiError::guard(StatusCode::PAYLOAD_TOO_LARGE, text)
}

/// A boolean as clients spell it in queries.
pub(crate) fn parse_flag(name: &str, text: &str) -> Result<bool, ApiError> {
    flag_of(name, &Value::String(text.to_owned())).map_err(ApiError::bad)
}

/// Parses a boolean in a body: a JSON boolean, 0, 1, or a string such as `yes`. The error is
/// Ironic's message.
pub(crate) fn flag_of(name: &str, value: &Value) -> Result<bool, String> {
    let found = match value {
        Value::Bool(flag) => Some(*flag),
        _ => python::bool_from_str(&python::display(value)),
    };
    found.ok_or_else(|| {
        let shown: String = python::display(value).chars().take(SHOWN_MAX).collect();
        format!(
            "Invalid {name}: Unrecognized value '{shown}', acceptable values are: '0', '1', 'f', 'false', 'n', 'no', \
             'off', 'on', 't', 'true', 'y', 'yes'"
        )
    })
}

/// Longest part of a wrong value that an error text repeats.
const SHOWN_MAX: usize = 255;

/// The characters that must be percent-encoded in a query value.
const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC
    .remove(b'-')
    .remove(b'.')
    .remove(b'_')
    .remove(b'~')
    .remove(b',')
    .remove(b':');

/// Encodes a value for a query string.
pub(crate) fn encode_into(text: &str, out: &mut String) {
    out.extend(utf8_percent_encode(text, ESCAPED));
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn decodes_and_refuses_what_it_does_not_know() {
        let query = Query::parse(Some("target=power%20on&a=1+2&flag&x=%zz"));
        assert_eq!(query.get("target"), Some("power on"));
        assert_eq!(query.get("a"), Some("1 2"));
        assert_eq!(query.get("flag"), Some(""));
        assert_eq!(query.get("x"), Some("%zz"));
        let error = query.only(&["target"]).expect_err("three are unknown");
        assert_eq!(error.text, "Unexpected arguments: a, flag, x");
    }

    #[test]
    fn arguments_come_from_body_or_query() {
        let query = Query::parse(Some("target=off"));
        let found = Arguments::collect(&query, b"{\"target\":\"on\"}", &["target"]).expect("fine");
        assert_eq!(found.text("target"), Ok("on"));
        let found = Arguments::collect(&query, b"", &["target"]).expect("fine");
        assert_eq!(found.text("target"), Ok("off"));
        assert_eq!(
            found.text("timeout").expect_err("missing").text,
            "Missing mandatory parameter: timeout"
        );
        for body in ["[]", "5", "{", "\"x\""] {
            let error = Arguments::collect(&query, body.as_bytes(), &["target"]);
            assert_eq!(error.expect_err("refused").status.as_u16(), 400, "{body}");
        }
    }

    #[test]
    fn depth_is_guarded_outside_strings() {
        let deep = format!("{}1{}", "[".repeat(26), "]".repeat(26));
        assert!(parse_json(deep.as_bytes()).is_err());
        let flat = format!("{{\"a\":\"{}\"}}", "[".repeat(100));
        assert!(parse_json(flat.as_bytes()).is_ok());
    }

    proptest! {
        #[test]
        fn values_survive_a_link(text in any::<String>()) {
            let mut encoded = String::from("k=");
            encode_into(&text, &mut encoded);
            let query = Query::parse(Some(&encoded));
            prop_assert_eq!(query.get("k"), Some(text.as_str()));
        }
    }
}
