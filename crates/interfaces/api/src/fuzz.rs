//! Checks of the parsers of requests, for the fuzzer in `chaos-tests/fuzz`. A check panics if it
//! fails.

pub use crate::admin::fuzz::selector;
pub use crate::http::policy::fuzz::policy;

use crate::http::patch::Patch;
use serde_json::{Value, json};

/// A patch changes only the fields that it names, and no error shows a stored password.
pub fn patch(body: &[u8]) {
    // Made at run time, so that no dictionary of the fuzzer has it.
    let password = u64::MAX.isqrt().pow(2).to_string();
    let before = json!({
        "name": "a", "extra": {"a": [1, {"b": null}]}, "driver_info": {"ipmi_password": password},
    });
    let (Ok(patch), Value::Object(mut after)) = (Patch::parse(body), before.clone()) else {
        return;
    };
    if let Err(error) = patch.apply(&mut after) {
        return assert!(!error.text.contains(&password));
    }
    let roots = patch.roots();
    let mut others = after
        .iter()
        .filter(|(key, _)| !roots.contains(key.as_str()));
    assert!(others.all(|(key, value)| before[key] == *value));
    let is_new = |value: &Value| value.is_string() && *value != password && *value != "******";
    let set = after.get("driver_info").map(|info| &info["ipmi_password"]);
    assert!(!set.is_some_and(is_new) || patch.sets_value("driver_info", "ipmi_password"));
}
