//! [`Kept`]: fields that baton stores for its users without acting on them.

use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::collections::BTreeMap;
use std::fmt;

/// A map from API field names to values. Each value is JSON text, so a list of thousands of nodes
/// can be written to a response without parsing any value. A new field needs no new stored format:
/// it is one more name in this map.
#[derive(Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Kept(BTreeMap<Box<str>, Box<str>>);

impl Kept {
    /// The names of the fields.
    pub fn names(&self) -> impl Iterator<Item = &str> {
        self.0.keys().map(AsRef::as_ref)
    }

    /// One field.
    #[must_use]
    pub fn field(name: &str, value: &Value) -> Self {
        Self(BTreeMap::from([(
            Box::from(name),
            value.to_string().into_boxed_str(),
        )]))
    }

    /// The JSON text of a field.
    #[must_use]
    pub fn get(&self, name: &str) -> Option<&str> {
        self.0.get(name).map(|text| &**text)
    }

    /// The value of a field that is a text.
    #[must_use]
    pub fn text(&self, name: &str) -> Option<String> {
        serde_json::from_str(self.get(name)?).ok()
    }

    /// Merges in the fields of `changes`. Null or an empty object removes a field.
    pub fn update(&mut self, changes: Self) {
        for (name, text) in changes.0 {
            if matches!(&*text, "null" | "{}") {
                self.0.remove(&name);
            } else {
                self.0.insert(name, text);
            }
        }
    }

    /// Removes a field.
    pub fn remove(&mut self, name: &str) {
        self.0.remove(name);
    }
}

/// The values may hold credentials, so only the names are shown.
impl fmt::Debug for Kept {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_set().entries(self.0.keys()).finish()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn what_is_empty_is_not_kept() {
        let mut kept = Kept::default();
        kept.update(Kept::field("description", &json!("a \"quoted\" text")));
        kept.update(Kept::field("extra", &json!({"password": 1})));
        assert_eq!(
            kept.text("description").as_deref(),
            Some("a \"quoted\" text")
        );
        assert_eq!(kept.get("extra"), Some(r#"{"password":1}"#));
        assert_eq!(format!("{kept:?}"), r#"{"description", "extra"}"#);
        kept.update(Kept::field("extra", &json!({})));
        kept.update(Kept::field("description", &Value::Null));
        assert_eq!(kept, Kept::default());
    }
}
