//! Property tests of parsing the reports that the deploy agent sends about its commands. Only a
//! successful command has a result, and no step is lost from a list of steps.

use super::*;
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::{Index, select};
use serde_json::json;

fn text() -> impl Strategy<Value = String> {
    ("(?s:.){0,30}", select(vec![1, 1, 200])).prop_map(|(text, times)| text.repeat(times))
}

/// Generates a JSON value that is neither a list nor an object.
fn scalar() -> impl Strategy<Value = Value> {
    prop_oneof![
        Just(Value::Null),
        any::<i64>().prop_map(Value::from),
        text().prop_map(Value::from),
    ]
}

fn steps_of(managers: &Map<String, Value>) -> Option<Vec<Value>> {
    let report =
        json!({"command_status": "SUCCEEDED", "command_result": {"clean_steps": managers}});
    let steps = CommandReport::read(&report)
        .unwrap()
        .steps(Flow::Clean)?
        .steps;
    Some(steps.iter().map(|step| step.to_map().into()).collect())
}

proptest! {
    #[test]
    fn only_a_command_that_succeeded_has_a_result(
        status in "SUCCEEDED|RUNNING|FAILED|(CLEAN_)?VERSION_MISMATCH|succeeded|SUCCEEDED.|.{0,9}",
        logs in vec(any::<u8>(), 12..40),
    ) {
        let result = json!({"system_logs": STANDARD.encode(&logs)});
        let report = CommandReport::read(&json!({"command_status": status, "command_result": result}));
        let shown = format!("{report:?}");
        prop_assert!(!shown.contains(&STANDARD.encode(&logs)));
        let found = report.ok().and_then(|report| report.system_logs());
        prop_assert_eq!(found, (status == "SUCCEEDED").then_some(logs));
    }

    #[test]
    fn a_failure_is_one_short_line_whatever_the_agent_says(
        error in prop_oneof![
            scalar(),
            (scalar(), scalar()).prop_map(|(message, details)| json!({"message": message, "details": details})),
        ],
    ) {
        let report = CommandReport::read(&json!({"command_status": "FAILED", "command_error": error}));
        let CommandState::Failed(failure) = report.unwrap().state else {
            panic!("it is no failure");
        };
        let shown = failure.to_string();
        prop_assert!(!shown.contains(char::is_control));
        prop_assert!(shown.chars().count() <= 4096, "it does not fit into last_error");
    }

    /// The texts are those of the agent for a refused request and for a refused connection.
    #[test]
    fn a_failure_does_not_show_the_secrets_of_a_url(secret in "Z[0-9a-f]{8}", padding in 0..2100_usize) {
        for details in [
            format!("Received status code 401 from https://me:{secret}@h/a?temp_url_sig={secret}, expected 200."),
            format!("{} Max retries exceeded with url: /a?temp_url_sig={secret} (Caused by", "x".repeat(padding)),
        ] {
            let report = json!({"command_status": "FAILED", "command_error": {"details": details}});
            let shown = format!("{:?}", CommandReport::read(&report));
            prop_assert!(shown.contains("Failed") && !shown.contains('Z'), "{}", shown);
        }
    }

    /// The agent lists its cleaning steps per hardware manager. If baton silently dropped steps
    /// that it cannot parse, a cleaning would succeed without erasing the disks.
    #[test]
    fn the_steps_of_all_managers_are_read_or_none(
        names in vec(vec("[a-z]{1,5}", 0..3), 1..4),
        wrong in scalar(),
        is_in_list in any::<bool>(),
        which in any::<Index>(),
    ) {
        let step = |name: &String| json!({"step": name, "priority": 10});
        let lists = names.iter().map(|names| names.iter().map(step).collect::<Value>());
        let mut managers: Map<String, Value> = lists.enumerate().map(|(n, list)| (n.to_string(), list)).collect();
        prop_assert_eq!(steps_of(&managers), Some(names.iter().flatten().map(step).collect()));

        managers[&which.index(names.len()).to_string()] = if is_in_list { json!([wrong]) } else { wrong };
        prop_assert_eq!(steps_of(&managers), None);
    }
}
