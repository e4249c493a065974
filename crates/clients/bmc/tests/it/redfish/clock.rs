//! Tests of setting `DateTime` and `DateTimeLocalOffset` of a manager (DSP2046).

use super::fake::{FakeBmc, json_response};
use super::server::{Server, http_response};
use super::{Calls as _, client, target};
use baton_model::machine::{BmcCommand, BmcError, ClockSetting};
use jiff::tz::offset;
use jiff::{SignedDuration, Timestamp};
use serde_json::{Value, json};
use std::sync::Mutex;

/// Sends the command to a BMC at UTC-6 whose clock is `error_s` ahead. Returns the PATCH, if any.
async fn set(setting: ClockSetting, error_s: i64, obeys: bool) -> Result<Option<Value>, BmcError> {
    let (bmc, error) = (
        FakeBmc::new(),
        Mutex::new(SignedDuration::from_secs(error_s)),
    );
    let system = bmc.state().system_path;
    let body = |text: &str| serde_json::from_str::<Value>(text).unwrap();
    let server = Server::plain(move |seen| {
        let mut error = error.lock().unwrap();
        if seen.path == system {
            json_response(
                &json!({"PowerState": "On", "Links": {"ManagedBy": [{"@odata.id": "/bmc"}]}}),
            )
        } else if seen.path != "/bmc" {
            bmc.respond(seen)
        } else if seen.method == "PATCH" {
            let time = body(&seen.body)["DateTime"].as_str().map(str::parse);
            if obeys {
                *error = Timestamp::now().duration_until(time.unwrap().unwrap());
            }
            http_response(204, &[], "")
        } else {
            let time = (Timestamp::now() + *error).display_with_offset(offset(-6));
            json_response(
                &json!({"DateTime": format!("{time:.0}"), "DateTimeLocalOffset": "-06:00"}),
            )
        }
    })
    .await;
    let command = BmcCommand::SetClock(Box::new(setting));
    client()
        .send(&target(&server.origin, json!({})), command)
        .await?;
    let patch = server
        .take_requests()
        .into_iter()
        .find(|seen| seen.method == "PATCH");
    Ok(patch.map(|seen| body(&seen.body)))
}

#[tokio::test]
async fn only_a_wrong_clock_is_corrected_and_the_result_is_checked() {
    let verify = || ClockSetting {
        time: None,
        offset: Some("+00:00".into()),
        only_if_wrong: true,
    };
    assert_eq!(set(verify(), 0, true).await.unwrap(), None);
    for error_s in [-60, 60] {
        let patch = set(verify(), error_s, true).await.unwrap().unwrap();
        let time = patch["DateTime"].as_str().unwrap();
        assert!(time.ends_with("+00:00") && !time.contains('.'), "{time}");
        assert!(
            Timestamp::now()
                .duration_since(time.parse().unwrap())
                .as_secs()
                .abs()
                < 30
        );
        assert_eq!(patch["DateTimeLocalOffset"], "+00:00");
        let error = set(verify(), error_s, false).await.unwrap_err();
        assert!(error.to_string().contains("its clock shows"), "{error}");
    }
}

#[tokio::test]
async fn a_given_time_is_sent_without_an_unchanged_offset() {
    let time = "2020-01-31T12:00:00+02:00";
    let setting = ClockSetting {
        time: Some(time.into()),
        offset: Some("-06:00".into()),
        only_if_wrong: false,
    };
    assert_eq!(
        set(setting, 0, true).await.unwrap(),
        Some(json!({"DateTime": time}))
    );
}
