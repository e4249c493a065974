//! The BIOS settings and firmware versions that a baseline (a runbook with `extra.baseline`)
//! requires, and the lookup of a machine's actual values.

use baton_model::mask::is_secret_key;
use baton_model::node::bios::{PENDING, as_text};
use baton_model::node::steps::is_for_children;
use serde_json::{Deserializer, Value};
use std::collections::{BTreeMap, BTreeSet};

/// By how many bytes the position of a setting in the recorded JSON can differ between two machines
/// of one model, because of serial numbers and the like.
const NEAR: usize = 256;

const SHAPE: &str =
    r#"extra.baseline must be true, or an object of version strings, such as {"bios": "2.19.1"}"#;

/// One BIOS setting, or the version of one component.
pub(super) struct BaselineValue {
    pub(super) is_firmware: bool,
    pub(super) name: String,
    pub(super) value: String,
    /// The JSON text `"<name>":{`, which starts this value's row in a node's table (the JSON object
    /// with its recorded BIOS settings or firmware versions).
    key: String,
    /// Offset of the row in the previously searched table.
    offset: usize,
}

fn text(value: &Value) -> Option<String> {
    Some(as_text(value)?.as_str().unwrap_or_default().to_owned())
}

fn is_password(name: &str) -> bool {
    let name = name.to_ascii_lowercase();
    is_secret_key(&name)
        || ["pwd", "passwd", "pswd"]
            .iter()
            .any(|part| name.contains(part))
}

impl BaselineValue {
    /// Returns all required values, from the runbook's `extra.baseline` (`mark`) and its `steps`.
    /// Password settings are left out; their names are returned separately.
    pub(super) fn all(
        mark: &Value,
        steps: &[Value],
    ) -> Result<(Vec<Self>, BTreeSet<String>), &'static str> {
        if !mark.is_object() && *mark != true {
            return Err(SHAPE);
        }
        let (mut all, mut passwords) = (BTreeMap::new(), BTreeSet::new());
        for (name, version) in mark.as_object().into_iter().flatten() {
            all.insert(
                (true, name.as_str()),
                version.as_str().ok_or(SHAPE)?.to_owned(),
            );
        }
        for step in steps {
            if step["interface"] != "bios"
                || step["step"] != "apply_configuration"
                || is_for_children(step)
            {
                continue;
            }
            for setting in step["args"]["settings"].as_array().into_iter().flatten() {
                let both = setting["name"]
                    .as_str()
                    .zip(setting.get("value").and_then(text));
                let (name, value) = both.ok_or("each BIOS setting needs a name and a value")?;
                if is_password(name) {
                    passwords.insert(name.to_owned());
                } else {
                    all.insert((false, name), value);
                }
            }
        }
        if all.is_empty() {
            return Err("the runbook has no BIOS setting or firmware version that can be compared");
        }
        let all = all.into_iter().map(|((is_firmware, name), value)| Self {
            is_firmware,
            name: name.to_owned(),
            value,
            key: format!("{}:{{", Value::from(name)),
            offset: 0,
        });
        Ok((all.collect(), passwords))
    }

    /// Returns the actual value in a node's table. The tables of 10,000 servers are 400 MB of
    /// compact JSON, so only this value's row is parsed. The search for the row begins near the
    /// offset at which the row was found in the previous node's table.
    ///
    /// The text also names a different value that waits for the next boot, and so does not match.
    pub(super) fn found_in(&mut self, table: &str) -> Option<String> {
        let search = |start: usize| {
            let rest = table.get(start..).filter(|rest| rest.contains(&self.key))?;
            let mut places = rest.match_indices(&self.key).map(|(at, _)| start + at);
            // Skips matches inside strings, where a backslash precedes the quote.
            places.find(|at| table[..*at].ends_with(['{', ',']))
        };
        self.offset = search(self.offset.saturating_sub(NEAR)).or_else(|| search(0))?;
        let row = Deserializer::from_str(&table[self.offset + self.key.len() - 1..]);
        let row: Value = row.into_iter().next()?.ok()?;
        let field = if self.is_firmware {
            "current_version"
        } else {
            "value"
        };
        let current = text(row.get(field)?)?;
        Some(match row[PENDING].as_str() {
            Some(pending) => format!("{current} (pending: {pending})"),
            None => current,
        })
    }

    /// Whether `found` is the required value. Booleans are compared case-insensitively, as the step
    /// that applies BIOS settings does.
    pub(super) fn matches(&self, found: &str) -> bool {
        found == self.value
            || matches!(found, "True" | "False") && found.eq_ignore_ascii_case(&self.value)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::collection::{btree_map, vec};
    use proptest::prelude::*;
    use proptest::test_runner::RngSeed;
    use serde_json::json;

    #[test]
    fn a_setting_matches_only_while_no_other_value_is_pending() {
        let settings = json!([{"name": "A", "value": "On"}]);
        let step = json!({"interface": "bios", "step": "apply_configuration", "args": {"settings": settings}});
        let (mut all, _) = BaselineValue::all(&json!(true), &[step]).expect("a baseline");
        for (table, shown) in [
            (
                json!({"A": {"value": "On"}, "B": {"value": "On", "pending": "Off"}}),
                "On",
            ),
            (
                json!({"A": {"value": "On", "pending": "Off"}}),
                "On (pending: Off)",
            ),
        ] {
            let found = all[0].found_in(&table.to_string()).expect("a row");
            assert_eq!(found, shown);
            assert_eq!(all[0].matches(&found), shown == "On");
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig { cases: 100, rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]
        #[test]
        fn the_search_finds_what_a_parser_finds(
            name in r#"[aé",\\]{1,2}"#,
            tables in vec(btree_map(r#"[aé",\\]{1,3}"#, r#"[aé":,{}\\]{0,20}"#, 0..30), 3),
        ) {
            let (mut all, _) = BaselineValue::all(&json!({&name: "1"}), &[]).expect("a baseline");
            for table in tables {
                let rows = table.iter().map(|(name, version)| (name.clone(), json!({"current_version": version})));
                prop_assert_eq!(all[0].found_in(&Value::Object(rows.collect()).to_string()), table.get(&name).cloned());
            }
        }
    }
}
