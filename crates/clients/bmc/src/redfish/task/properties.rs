//! Property tests with generated Redfish tasks. baton must treat a task as done only if the BMC
//! reports success. It must treat a firmware update as safe to repeat only if the BMC reports that
//! it could not download the file.

use super::*;
use crate::redfish::strategies::damaged;
use proptest::collection::vec;
use proptest::prelude::*;
use serde_json::json;

const FAILED: [&str; 7] = [
    "Suspended",
    "Interrupted",
    "CompletedWithErrors",
    "Exception",
    "Killed",
    "Cancelled",
    "Failed",
];

fn any_task() -> impl Strategy<Value = Value> {
    let state =
        "Completed|CompletedWithErrors|Exception|Killed|Running|New|Suspended|[A-Za-z]{0,9}";
    let id = "Base\\.1\\.8\\.(CouldNotEstablishConnection|ResetRequired|TransferFailed)|IDRAC\\.2\\.RED006";
    let message = (id, "No way to http://h/(firmware|other)/a\\.bin")
        .prop_map(|(id, text)| json!({"MessageId": id, "Message": text}));
    ("TaskState|JobState", state, "OK|Warning|Critical", vec(message, 0..3)).prop_map(
        |(key, state, status, messages)| {
            json!({key: state, "TaskStatus": status, "PercentComplete": 100, "Messages": messages})
        },
    )
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(1000))]

    #[test]
    fn a_task_ends_only_as_its_state_says(resource in prop_oneof![any_task(), damaged(any_task())]) {
        let word = resource["JobState"].as_str().or(resource["TaskState"].as_str());
        let state = task(&resource).map(|task| task.state);
        prop_assert_eq!(state.is_some(), word.is_some());
        let is_completed = word == Some("Completed");
        let is_critical = resource["TaskStatus"] == "Critical"
            || messages(&resource).iter().any(|one| message_id(one) == Some("TransferFailed"));
        let is_paused = word == Some("Suspended") && wants_restart(&resource, "Suspended");
        let has_failed = word.is_some_and(|word| FAILED.contains(&word)) && !is_paused || is_completed && is_critical;
        prop_assert_eq!(state == Some(TaskState::Done), is_completed && !is_critical);
        prop_assert_eq!(matches!(state, Some(TaskState::Failed | TaskState::NotReceived)), has_failed);
    }

    /// After `TaskState::NotReceived`, baton sends the firmware file again. So that state must be
    /// reported only if the BMC really failed to download the file.
    #[test]
    fn a_file_was_not_received_only_if_the_task_failed_to_fetch_it(mut resource in any_task()) {
        resource["TaskState"] = "Exception".into();
        resource["JobState"] = Value::Null;
        let is_about_the_file = resource["Messages"].as_array().unwrap().iter().any(|message| {
            let (id, text) = (message["MessageId"].as_str().unwrap(), message["Message"].as_str().unwrap());
            id.ends_with("RED006") || id.ends_with("Connection") && text.contains("firmware")
        });
        prop_assert_eq!(task(&resource).unwrap().state == TaskState::NotReceived, is_about_the_file);
    }

    #[test]
    fn the_address_of_the_firmware_is_never_quoted(
        before in "[a-z ]{0,12}['\"(\n]?",
        token in "[A-Z]{8}",
        after in "['\").\n]?[a-z ]{0,12}",
    ) {
        let message = format!("{before}http://h/node/{token}/firmware/a.bin{after}");
        let text = task(&json!({"TaskState": "Exception", "Messages": [{"Message": message}]})).unwrap().message;
        let shown = without_addresses(&text);
        prop_assert!(shown.starts_with("Exception") && !shown.contains(&token), "{}", shown);
    }

    /// The text of an error response is truncated before firmware URLs are masked, so a URL can be
    /// cut off after its secret token.
    #[test]
    fn the_token_in_a_shortened_address_is_not_quoted_either(padding in 250..300_usize, token in "[A-Z]{8}") {
        let message = format!("{} http://h/node/{token}/firmware/a.bin", "a".repeat(padding));
        let shown = without_addresses(&decode::printable(&message));
        prop_assert!(!shown.contains(|c: char| c.is_ascii_uppercase()), "{}", shown);
    }
}
