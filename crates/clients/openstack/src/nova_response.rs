//! Interprets the responses of the compute service.
//!
//! Power events are sent with `POST /os-server-external-events` (Nova 34.0.0
//! `server_external_events.py`). The status is 200 if Nova accepted every event, otherwise 207 with
//! a code for each event. It is 400 for a body that violates the schema, 413 for a body that is too
//! large, and 403 for a caller that the policy does not allow.

use crate::http::unavailable;
use baton_http::HttpResponse;
use baton_model::node::power::PowerState;
use baton_model::port::compute::UnavailableCause::Garbled;
use baton_model::port::compute::{
    ComputeError, ItemResult, PowerUpdate, ServerPower, StopAuthor, UnavailableCause,
};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use std::collections::BTreeMap;
use std::time::Duration;
use uuid::Uuid;

/// Maximum number of characters of a service's message that are quoted in an error.
const MESSAGE_MAX: usize = 200;
/// `OS-EXT-STS:power_state` of Nova (`nova/compute/power_state.py`).
const NOVA_RUNNING: u64 = 1;
const NOVA_SHUTDOWN: u64 = 4;

#[derive(Deserialize)]
struct Events {
    events: Vec<Event>,
}

#[derive(Deserialize)]
struct Event {
    server_uuid: Uuid,
    code: u16,
}

/// Returns the result of each event, in the order of `batch`.
pub(crate) fn events(
    batch: &[PowerUpdate],
    response: &HttpResponse,
) -> Result<Vec<ItemResult>, ComputeError> {
    if !matches!(response.status, 200..=299) {
        return Err(failure(response));
    }
    let garbled =
        |reason: String| unavailable(Garbled, format!("HTTP {} with {reason}", response.status));
    let parsed: Events = serde_json::from_slice(&response.body)
        .map_err(|error| garbled(format!("a body that is no list of events: {error}")))?;
    // A batch contains each server once, so results can be matched by server in any order.
    let codes: BTreeMap<Uuid, u16> = parsed
        .events
        .into_iter()
        .map(|event| (event.server_uuid, event.code))
        .collect();
    let result = |update: &PowerUpdate| {
        let code = codes.get(&update.instance).copied().map(ItemResult);
        code.ok_or_else(|| garbled(format!("no result for server {}", update.instance)))
    };
    batch.iter().map(result).collect()
}

#[derive(Deserialize)]
struct ServerBody {
    server: Server,
}

#[derive(Deserialize)]
struct Server {
    #[serde(rename = "OS-EXT-STS:power_state", default)]
    power_state: Option<u64>,
    #[serde(rename = "OS-EXT-STS:vm_state", default)]
    vm_state: Option<String>,
    #[serde(rename = "OS-EXT-STS:task_state", default)]
    task_state: Option<String>,
}

/// Parses the response to `GET /servers/{id}`.
pub(crate) fn server(response: &HttpResponse) -> Result<ServerPower, ComputeError> {
    match response.status {
        404 => return Ok(ServerPower::Gone),
        200..=299 => {}
        _ => return Err(failure(response)),
    }
    let ServerBody { server } = serde_json::from_slice(&response.body)
        .map_err(|error| unavailable(Garbled, format!("a body that is no server: {error}")))?;
    Ok(ServerPower::Known {
        // An event changes `vm_state`, and Nova's comparison acts on that. The comparison copies
        // only `power_state` from the machine (`compute/manager.py`, `_sync_instance_power_state`).
        state: match (server.vm_state.as_deref(), server.power_state) {
            (Some("stopped"), _) => Some(PowerState::Off),
            (Some("active"), _) | (_, Some(NOVA_RUNNING)) => Some(PowerState::On),
            (_, Some(NOVA_SHUTDOWN)) => Some(PowerState::Off),
            (_, Some(_) | None) => None,
        },
        busy: server.task_state.is_some(),
    })
}

/// What a server shows about its running stop.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Stop {
    By(StopAuthor),
    /// The server is active, and Nova's record has its machine as off. The comparison stops such a
    /// server, and so can a tenant.
    OfMachineThatWasOff,
}

fn parse<T: DeserializeOwned>(response: &HttpResponse) -> Option<T> {
    let is_success = (200..300).contains(&response.status);
    serde_json::from_slice(&response.body)
        .ok()
        .filter(|_| is_success)
}

/// Parses the response to `GET /servers/{id}`; `None` unless Nova is stopping the server. Nova lets
/// no user stop a server that is stopped (`compute/api.py`, `stop` and `force_stop`).
pub(crate) fn stop(response: &HttpResponse) -> Option<Stop> {
    let ServerBody { server } = parse(response)?;
    server.task_state.filter(|task| task == "powering-off")?;
    Some(match (&*server.vm_state?, server.power_state) {
        ("stopped", _) => Stop::By(StopAuthor::Comparison),
        ("active", Some(NOVA_SHUTDOWN)) => Stop::OfMachineThatWasOff,
        _ => Stop::By(StopAuthor::Tenant),
    })
}

/// Parses the response to `GET /servers/{id}/os-instance-actions`. Returns the stops, the newest
/// first: the request id of one by a user, and `None` for one by a periodic task.
pub(crate) fn stops(response: &HttpResponse) -> Option<Vec<Option<Uuid>>> {
    let body: serde_json::Value = parse(response)?;
    let actions = body["instanceActions"].as_array()?.iter();
    let request = |stop: &serde_json::Value| match stop.get("user_id")?.is_null() {
        true => Some(None),
        false => stop["request_id"]
            .as_str()?
            .strip_prefix("req-")?
            .parse()
            .ok()
            .map(Some),
    };
    actions
        .filter(|one| one["action"] == "stop")
        .map(request)
        .collect()
}

/// Parses the response to `GET /servers/{id}/os-instance-actions/{request}`, and returns whether
/// nova-compute has begun to stop the server for it. Nova also lists each `POWER_OFF` event as a
/// stop, by baton's user (`compute/api.py`, `external_instance_event`).
pub(crate) fn is_real_stop(response: &HttpResponse) -> Option<bool> {
    let body: serde_json::Value = parse(response)?;
    let mut events = body["instanceAction"]["events"].as_array()?.iter();
    Some(events.any(|one| one["event"] == "compute_stop_instance"))
}

/// Classifies an error status as an error of the whole request.
pub(crate) fn failure(response: &HttpResponse) -> ComputeError {
    let code = response.status;
    let reason = format!("HTTP {code} {}", error_message(&response.body)).into();
    match code {
        // A single event of the batch can be the cause of these statuses.
        400 | 404 | 413 | 500 => ComputeError::Batch { code, reason },
        408 | 409 | 425 | 429 | 501..=599 => ComputeError::Unavailable {
            cause: UnavailableCause::Status(code),
            reason,
            retry_after: response
                .headers
                .get("retry-after")
                .and_then(|value| value.to_str().ok()?.trim().parse().ok())
                .map(Duration::from_secs),
        },
        _ => ComputeError::Refused { code, reason },
    }
}

/// Returns the message in an error body, or else the beginning of the body.
pub(crate) fn error_message(body: &[u8]) -> String {
    let message = serde_json::from_slice::<serde_json::Value>(body)
        .ok()
        .and_then(|value| {
            // The message is below the only top-level key, whose name varies:
            // `{"itemNotFound": {"code": 404, "message": "…"}}` in Nova, `{"error": {…}}` in
            // Keystone.
            let inner = value.as_object()?.values().next()?;
            inner.get("message")?.as_str().map(str::to_owned)
        });
    let text = message.unwrap_or_else(|| String::from_utf8_lossy(body).into_owned());
    let clean: String = text
        .chars()
        .map(|c| if c.is_control() { ' ' } else { c })
        .take(MESSAGE_MAX)
        .collect();
    clean.trim().to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;
    use hyper::HeaderMap;

    fn response(status: u16, body: &str) -> HttpResponse {
        let mut headers = HeaderMap::new();
        headers.insert("retry-after", "7".parse().unwrap());
        HttpResponse {
            status,
            headers,
            body: body.to_owned().into(),
        }
    }

    fn batch() -> [PowerUpdate; 2] {
        [1, 2].map(|n| PowerUpdate {
            instance: Uuid::from_u128(n),
            state: PowerState::On,
        })
    }

    #[test]
    fn results_are_matched_by_server() {
        let body = r#"{"events": [
            {"name": "power-update", "status": "failed", "code": 404, "tag": "POWER_ON",
             "server_uuid": "00000000-0000-0000-0000-000000000002"},
            {"name": "power-update", "status": "completed", "code": 200, "tag": "POWER_ON",
             "server_uuid": "00000000-0000-0000-0000-000000000001"}]}"#;
        let results = events(&batch(), &response(207, body)).unwrap();
        assert_eq!(results, [ItemResult(200), ItemResult(404)]);
    }

    #[test]
    fn statuses_are_sorted_by_what_they_mean_for_the_batch() {
        for (code, label) in [
            (400, "Batch"),
            (404, "Batch"),
            (413, "Batch"),
            (500, "Batch"),
            (401, "Refused"),
            (403, "Refused"),
            (406, "Refused"),
            (302, "Refused"),
            (409, "Unavailable"),
            (429, "Unavailable"),
            (502, "Unavailable"),
            (503, "Unavailable"),
            (504, "Unavailable"),
        ] {
            let error = events(&batch(), &response(code, "{}")).unwrap_err();
            assert!(format!("{error:?}").starts_with(label), "{code}: {error:?}");
        }
        let busy = events(&batch(), &response(429, "")).unwrap_err();
        assert!(
            format!("{busy:?}").contains("retry_after: Some(7s)"),
            "{busy:?}"
        );
    }

    #[test]
    fn unexpected_bodies_are_garbled() {
        for body in [
            "",
            "[]",
            "{}",
            r#"{"events": []}"#,
            r#"{"events": [{"code": 200}]}"#,
        ] {
            let error = events(&batch(), &response(200, body)).unwrap_err();
            assert_eq!(error.label(), "garbled", "{body}");
        }
    }

    #[test]
    fn a_servers_state_and_task_are_read() {
        let shown = |body| server(&response(200, body)).unwrap();
        let known = |state, busy| ServerPower::Known { state, busy };
        let on = r#"{"server": {"OS-EXT-STS:power_state": 1, "OS-EXT-STS:task_state": null}}"#;
        assert_eq!(shown(on), known(Some(PowerState::On), false));
        let off =
            r#"{"server": {"OS-EXT-STS:power_state": 4, "OS-EXT-STS:task_state": "rebuilding"}}"#;
        assert_eq!(shown(off), known(Some(PowerState::Off), true));
        let missed =
            r#"{"server": {"OS-EXT-STS:power_state": 1, "OS-EXT-STS:vm_state": "stopped"}}"#;
        assert_eq!(shown(missed), known(Some(PowerState::Off), false));
        assert_eq!(shown(r#"{"server": {}}"#), known(None, false));
        assert_eq!(server(&response(404, "")).unwrap(), ServerPower::Gone);
    }

    #[test]
    fn an_active_server_has_not_applied_a_power_off_whatever_its_power_state() {
        let body = r#"{"server": {"OS-EXT-STS:power_state": 4, "OS-EXT-STS:vm_state": "active"}}"#;
        let shown = server(&response(200, body)).unwrap();
        assert!(shown.has_applied(PowerState::On) && !shown.has_applied(PowerState::Off));
    }

    #[test]
    fn the_author_of_a_stop_is_known_only_while_nova_stops_the_server() {
        use StopAuthor::{Comparison, Tenant};
        for (state, power, task, expected) in [
            (
                "stopped",
                1,
                Some("powering-off"),
                Some(Stop::By(Comparison)),
            ),
            ("active", 1, Some("powering-off"), Some(Stop::By(Tenant))),
            ("active", 0, Some("powering-off"), Some(Stop::By(Tenant))),
            ("error", 4, Some("powering-off"), Some(Stop::By(Tenant))),
            (
                "active",
                4,
                Some("powering-off"),
                Some(Stop::OfMachineThatWasOff),
            ),
            ("stopped", 1, Some("rescuing"), None),
            ("stopped", 1, None, None),
        ] {
            let body = serde_json::json!({"server": {
                "OS-EXT-STS:vm_state": state, "OS-EXT-STS:power_state": power, "OS-EXT-STS:task_state": task,
            }});
            assert_eq!(stop(&response(200, &body.to_string())), expected, "{body}");
            assert_eq!(stop(&response(403, &body.to_string())), None);
        }
        let id = Uuid::from_u128(7);
        let actions = serde_json::json!({"instanceActions": [
            {"action": "lock", "user_id": null},
            {"action": "stop", "user_id": "u", "request_id": format!("req-{id}")},
            {"action": "stop", "user_id": null},
        ]});
        assert_eq!(
            stops(&response(200, &actions.to_string())),
            Some(vec![Some(id), None])
        );
        assert_eq!(
            stops(&response(
                200,
                r#"{"instanceActions": [{"action": "stop"}]}"#
            )),
            None
        );
        for (event, expected) in [
            ("compute_stop_instance", true),
            ("compute_power_update", false),
        ] {
            let body = serde_json::json!({"instanceAction": {"events": [{"event": event}]}});
            assert_eq!(
                is_real_stop(&response(200, &body.to_string())),
                Some(expected)
            );
        }
    }

    #[test]
    fn error_messages_are_short_and_clean() {
        let body = br#"{"error": {"code": 401, "message": "The request\nneeds authentication."}}"#;
        assert_eq!(error_message(body), "The request needs authentication.");
        assert_eq!(error_message(&[b'x'; 9999]).len(), MESSAGE_MAX);
    }
}
