//! Templates with placeholders for data of a machine, such as `rack-{node.properties[rack]}`.

use serde_json::{Map, Value};
use std::cell::Cell;

/// The maximum number of bytes that the rules of one inspection may insert through placeholders. A
/// rule can insert the output of earlier rules, so without a limit a few rules could exhaust the
/// memory.
pub(super) const INSERTED_BYTES_MAX: usize = 256 << 10;

/// Fills the placeholders in every string of `value`. If a string consists of just one placeholder,
/// the result keeps the JSON type of the inserted value, such as a number or a list. `left` is how
/// many bytes may still be inserted.
///
/// # Errors
/// A placeholder has no value, or the limit is exceeded.
pub(super) fn fill(
    value: &Value,
    view: &Map<String, Value>,
    left: &Cell<usize>,
) -> Result<Value, String> {
    Ok(match value {
        Value::String(text) => fill_text(text, view, left, |shown| shown)?,
        Value::Array(items) => {
            let items = items.iter().map(|item| fill(item, view, left));
            Value::Array(items.collect::<Result<_, _>>()?)
        }
        Value::Object(map) => {
            let items = map
                .iter()
                .map(|(key, item)| Ok((key.clone(), fill(item, view, left)?)));
            Value::Object(items.collect::<Result<_, String>>()?)
        }
        other => other.clone(),
    })
}

/// Fills the placeholders in the path and the query of a URL. Values are percent-encoded, so they
/// cannot add parameters or path segments.
pub(super) fn fill_url(url: &str, view: &Map<String, Value>) -> Result<String, String> {
    let filled = fill_text(url, view, &Cell::new(INSERTED_BYTES_MAX), |shown| {
        let is_dot_segment = shown == "." || shown == "..";
        let encoded = shown.bytes().map(|byte| {
            if byte.is_ascii_alphanumeric() || (b"-_.".contains(&byte) && !is_dot_segment) {
                char::from(byte).to_string()
            } else {
                format!("%{byte:02X}")
            }
        });
        encoded.collect()
    })?;
    Ok(filled.as_str().unwrap_or_default().to_owned())
}

fn fill_text(
    text: &str,
    view: &Map<String, Value>,
    left: &Cell<usize>,
    encode: fn(String) -> String,
) -> Result<Value, String> {
    let mut filled = String::new();
    let mut rest = text;
    while let Some(at) = rest.find(['{', '}']) {
        let (before, found) = rest.split_at(at);
        filled.push_str(before);
        // As in Python's format strings, `{{` and `}}` are escapes for one brace.
        if let Some(doubled) = ["{{", "}}"].iter().find(|two| found.starts_with(**two)) {
            filled.push_str(&doubled[1..]);
            rest = &found[2..];
            continue;
        }
        let place = found.strip_prefix('{').and_then(|it| it.split_once('}'));
        // A brace that does not start a placeholder with a known name is copied unchanged, because
        // the text could be a password that contains braces.
        let place =
            place.filter(|(place, _)| parts(place).next().is_some_and(|it| view.contains_key(it)));
        let Some((place, after)) = place else {
            filled.push_str(&found[..1]);
            rest = &found[1..];
            continue;
        };
        let value = find(place, view)
            .ok_or_else(|| format!("there is no `{{{place}}}` at this machine"))?;
        let shown = match value {
            Value::String(text) => text.clone(),
            other => other.to_string(),
        };
        let fewer = left.get().checked_sub(shown.len());
        left.set(fewer.ok_or_else(|| {
            format!(
                "inspection rules may insert {INSERTED_BYTES_MAX} bytes, and `{{{place}}}` is more"
            )
        })?);
        if filled.is_empty() && before.is_empty() && after.is_empty() && rest.len() == text.len() {
            return Ok(value.clone());
        }
        filled.push_str(&encode(shown));
        rest = after;
    }
    filled.push_str(rest);
    Ok(Value::String(filled))
}

fn parts(place: &str) -> impl Iterator<Item = &str> {
    place.split(['.', '[', ']']).filter(|part| !part.is_empty())
}

/// Returns the value of a placeholder such as `inventory[disks][0].size`.
fn find<'a>(place: &str, view: &'a Map<String, Value>) -> Option<&'a Value> {
    let mut parts = parts(place);
    let first = view.get(parts.next()?)?;
    parts.try_fold(first, |value, part| match value {
        Value::Array(items) => items.get(part.parse::<usize>().ok()?),
        _ => value.get(part),
    })
}

#[cfg(test)]
mod properties;
