//! The types against conductors of other versions.

use baton_admin_types::*;
use serde::de::DeserializeOwned;
use serde_json::{Value, from_value, json};
use std::fs;

fn error_of<T: DeserializeOwned>(response: Value) -> Option<String> {
    from_value::<T>(response)
        .err()
        .map(|error| error.to_string())
}

#[test]
fn the_responses_of_each_release_are_readable() {
    let releases = fs::read_dir("../../../tests/released").unwrap();
    let releases = releases.map(|entry| entry.unwrap().path());
    for release in releases.filter(|path| path.join("expected.json").is_file()) {
        let lines = fs::read_to_string(release.join("responses.jsonl")).unwrap();
        assert!(!lines.is_empty(), "{release:?}");
        for line in lines.lines() {
            let (path, response): (&str, Value) = serde_json::from_str(line).unwrap();
            let error_of = match path {
                "cluster" => error_of::<Cluster>,
                "members" => error_of::<Members>,
                "summary" => error_of::<Summary>,
                "attention" => error_of::<Vec<Problem>>,
                "fleet" => error_of::<Fleet>,
                "locks" => error_of::<Locks>,
                "nodes/sim-00001" => error_of::<Node>,
                "nodes/sim-00001/sensors" => error_of::<Sensors>,
                "baselines" => error_of::<Baselines>,
                "corrections" => error_of::<Corrections>,
                "racks" => error_of::<Racks>,
                "rollouts" => error_of::<Rollouts>,
                "rollouts/1" => error_of::<RolloutDetail>,
                "bulk/off?select=*" => error_of::<BulkPreview>,
                _ => panic!("no type for {path}"),
            };
            assert_eq!(error_of(response), None, "{release:?}: {path}");
        }
    }
}

#[test]
fn a_bulk_request_has_only_fields_of_0_3_by_default() {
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
