//! The types against conductors of other versions.

use baton_admin_types::*;
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, from_value, json};

const LAST_RELEASE: &str = include_str!("../../../../../tests/released/f422efe/responses.jsonl");

/// Returns the paths and the responses that were recorded from the last release.
fn recorded() -> impl Iterator<Item = (&'static str, Value)> {
    LAST_RELEASE
        .lines()
        .map(|line| serde_json::from_str(line).expect("JSON"))
}

/// Reads a response as the command line does, and writes it as a conductor does.
fn rewritten<T: Serialize + DeserializeOwned>(response: &Value) -> serde_json::Result<Value> {
    T::deserialize(response).map(|read| json!(read))
}

/// Returns the paths of the fields of `old` that `new` lacks.
fn missing(old: &Value, new: &Value, path: &str) -> Vec<String> {
    match old {
        Value::Object(fields) => fields
            .iter()
            .flat_map(|(name, old)| match new.get(name) {
                Some(new) => missing(old, new, &format!("{path}.{name}")),
                None => vec![format!("{path}.{name}")],
            })
            .collect(),
        Value::Array(items) => items
            .iter()
            .zip(new.as_array().into_iter().flatten())
            .flat_map(|(old, new)| missing(old, new, path))
            .collect(),
        _ => Vec::new(),
    }
}

fn error_of<T: DeserializeOwned>(response: Value) -> Option<String> {
    from_value::<T>(response)
        .err()
        .map(|error| error.to_string())
}

#[test]
fn the_responses_of_the_last_release_are_readable_and_their_fields_still_sent() {
    let mut gone = Vec::new();
    for (path, response) in recorded() {
        let rewritten = match path {
            "cluster" => rewritten::<Cluster>,
            "members" => rewritten::<Members>,
            "summary" => rewritten::<Summary>,
            "attention" => rewritten::<Vec<Problem>>,
            "fleet" => rewritten::<Fleet>,
            "locks" => rewritten::<Locks>,
            "nodes/sim-00001" => rewritten::<Node>,
            "nodes/sim-00001/sensors" => rewritten::<Sensors>,
            "baselines" => rewritten::<Baselines>,
            "corrections" => rewritten::<Corrections>,
            "racks" => rewritten::<Racks>,
            "rollouts" => rewritten::<Rollouts>,
            "rollouts/1" => rewritten::<RolloutDetail>,
            "bulk/off?select=*" => rewritten::<BulkPreview>,
            _ => panic!("no type for {path}"),
        };
        gone.extend(missing(&response, &rewritten(&response).expect(path), path));
    }
    gone.sort();
    // The command line of the last release does not require these.
    assert_eq!(
        gone,
        [
            "fleet.owner",
            "fleet.owners",
            "members.unowned_nodes",
            "summary.unowned"
        ]
    );
}

/// A conductor of the last release refuses a field that it does not know.
#[test]
fn a_bulk_request_has_no_new_fields_by_default() {
    let known = json!({"select": "*", "digest": null, "reason": null, "deploy": null, "at_once": 50, "failures": 5});
    assert_eq!(json!(BulkRequest::new("*".into())), known);
}

#[test]
fn unknown_values_are_kept_and_unknown_fields_ignored() {
    let mut preview = json!({"restart": "twice", "changes": [{"action": "erase", "disk": 1}]});
    let expected = preview.clone();
    preview["duration_s"] = json!(1);
    assert_eq!(json!(from_value::<StepPreview>(preview).unwrap()), expected);
    assert_eq!(error_of::<RolloutStatus>(json!("scheduled")), None);
    assert_eq!(error_of::<ConductorStatus>(json!("starting")), None);
    assert_eq!(error_of::<EnrollAction>(json!("adopt")), None);
}

#[test]
fn a_line_that_lacks_a_key_is_neither_a_result_nor_a_summary() {
    let is_unknown = |line| matches!(from_value(line), Ok(BulkLine::Other(_)));
    for line in [
        json!({"total": 1, "done": 1, "failed": 0, "stopped": false, "causes": []}),
        json!({"node": "a", "error": null}),
    ] {
        assert!(!is_unknown(line.clone()));
        let fields = line.as_object().unwrap();
        for key in fields.keys() {
            let mut rest = fields.clone();
            rest.remove(key);
            assert!(is_unknown(rest.into()), "{key}");
        }
    }
}
