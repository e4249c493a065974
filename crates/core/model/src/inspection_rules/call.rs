//! The `api-call` action of inspection rules. The action only records the HTTP request. The
//! inspection sends the request later, after it has stored its results.

use super::template::fill_url;
use crate::machine::WebCall;
use serde_json::{Map, Value};
use std::time::Duration;

/// The maximum number of requests in one inspection. If each takes [`TIMEOUT_SECONDS_MAX`], they
/// keep the node locked for eight minutes.
pub(super) const CALLS_MAX: usize = 8;
const TIMEOUT_SECONDS_MAX: f64 = 60.0;
/// Ironic's default.
const TIMEOUT_SECONDS: f64 = 5.0;
/// The maximum size of a request's URL and headers. Common web servers have the same limit.
const REQUEST_BYTES_MAX: usize = 8 << 10;

/// The optional arguments, in Ironic's order. `retries` and `backoff_factor` have no effect,
/// because a request is never retried.
pub(super) const OPTIONAL: &[&str] =
    &["headers", "proxies", "timeout", "retries", "backoff_factor"];

/// Builds the request from the arguments of an `api-call` action, filling placeholders from `view`.
/// Error messages do not repeat the values, which can be secret.
pub(super) fn read(
    arguments: &Map<String, Value>,
    view: &Map<String, Value>,
) -> Result<WebCall, String> {
    let given = |name: &str| arguments.get(name).filter(|value| !value.is_null());
    if given("proxies").is_some() {
        return Err("'api-call' cannot use 'proxies'".to_owned());
    }
    let url = given("url").and_then(Value::as_str).unwrap_or_default();
    let rest = url.strip_prefix("https://").or(url.strip_prefix("http://"));
    let host = rest.and_then(|rest| rest.split(['/', '?']).next());
    // The host must not contain a placeholder. Placeholders are filled with data that the machine
    // reports, so a machine could choose the host that the conductor calls.
    if host.is_none_or(|host| host.is_empty() || host.contains('{')) {
        return Err(
            "the 'url' of 'api-call' must begin with http:// or https:// and a fixed host"
                .to_owned(),
        );
    }
    let seconds = given("timeout").map_or(Some(TIMEOUT_SECONDS), |value| {
        value.as_f64().or_else(|| value.as_str()?.parse().ok())
    });
    let seconds = seconds
        .filter(|seconds| *seconds > 0.0 && *seconds <= TIMEOUT_SECONDS_MAX)
        .ok_or_else(|| format!("the 'timeout' of 'api-call' must be above 0 and at most {TIMEOUT_SECONDS_MAX} seconds"))?;
    let headers = given("headers").cloned().unwrap_or(Map::new().into());
    let url = fill_url(url, view)?;
    if url.len() + headers.to_string().len() > REQUEST_BYTES_MAX {
        return Err(format!(
            "'url' and 'headers' of 'api-call' have more than {REQUEST_BYTES_MAX} bytes"
        ));
    }
    Ok(WebCall {
        url: url.into(),
        headers: serde_json::from_value(headers)
            .map_err(|_| "the 'headers' of 'api-call' must be an object of texts")?,
        timeout: Duration::from_secs_f64(seconds),
    })
}
