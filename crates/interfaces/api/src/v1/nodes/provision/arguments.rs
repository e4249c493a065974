//! Validation of the arguments of each provision verb.

use crate::http::call::Call;
use crate::http::error::ApiError;
use crate::http::query::{Arguments, flag_of};
use crate::resource::form::list;
use crate::v1::steps::{Kind as Steps, check};
use baton_model::node::provision::Verb;
use serde_json::Value;

/// Checks that each argument is valid for the verb and the microversion.
pub(super) fn check_arguments(
    call: &Call,
    verb: Verb,
    arguments: &Arguments,
) -> Result<(), ApiError> {
    let deploys = matches!(verb, Verb::Deploy | Verb::Rebuild);
    let only = |key: &str, fits: bool, verbs: &str, since: u16| -> Result<bool, ApiError> {
        if arguments.get(key).is_none() {
            return Ok(false);
        }
        if !fits {
            return Err(ApiError::bad(format!(
                "\"{key}\" is only valid when setting the target provision state to {verbs}"
            )));
        }
        call.require_version(since).map(|()| true)
    };
    let rebuild_since = if verb == Verb::Rebuild { 35 } else { 1 };
    if only("configdrive", deploys, "active or rebuild", rebuild_since)? {
        check_configdrive(call, arguments)?;
    }
    let is_manual = matches!(verb, Verb::Clean | Verb::Service);
    let runbook = only("runbook", is_manual, "clean or service", 92)?;
    for (key, fits, verbs, since) in [
        ("clean_steps", verb == Verb::Clean, "clean", 15),
        ("service_steps", verb == Verb::Service, "service", 87),
        ("deploy_steps", deploys, "active or rebuild", 69),
    ] {
        if only(key, fits, verbs, since)? {
            if runbook {
                return Err(ApiError::bad(format!(
                    "Only one of \"runbook\" and \"{key}\" may be given"
                )));
            }
            check_step_list(key, arguments.get(key).unwrap_or(&Value::Null))?;
        } else if fits && !deploys && !runbook {
            return Err(ApiError::bad(format!(
                "\"{key}\" is required when setting target provision state to {verbs}"
            )));
        }
    }
    let ramdisk_since = if verb == Verb::Service { 108 } else { 70 };
    if only(
        "disable_ramdisk",
        is_manual,
        "clean or service",
        ramdisk_since,
    )? {
        let value = arguments.get("disable_ramdisk").unwrap_or(&Value::Null);
        flag_of("disable_ramdisk", value).map_err(ApiError::bad)?;
    }
    let password = only("rescue_password", verb == Verb::Rescue, "rescue", 38)?;
    if verb == Verb::Rescue {
        let given = arguments.opt_text("rescue_password")?.unwrap_or_default();
        if !password || given.trim().is_empty() {
            return Err(ApiError::bad(
                "A non-empty \"rescue_password\" is required when setting target provision state to rescue",
            ));
        }
    }
    Ok(())
}

fn check_configdrive(call: &Call, arguments: &Arguments) -> Result<(), ApiError> {
    match arguments.get("configdrive") {
        Some(Value::Object(parts)) => {
            call.require_version(56)?;
            let known = ["meta_data", "network_data", "user_data", "vendor_data"];
            if let Some(key) = parts.keys().find(|key| !known.contains(&key.as_str())) {
                return Err(ApiError::bad(format!(
                    "Unexpected key \"{key}\" in configdrive; it holds {}",
                    known.join(", ")
                )));
            }
            if parts.contains_key("vendor_data") {
                call.require_version(59)?;
            }
            let is_wrong = |(key, value): &(&String, &Value)| match key.as_str() {
                "user_data" => value.is_boolean() || value.is_number(),
                _ => !value.is_object(),
            };
            match parts.iter().find(is_wrong) {
                Some((key, _)) => Err(ApiError::bad(format!(
                    "Invalid configdrive format: {key} is not of type 'object'"
                ))),
                None => Ok(()),
            }
        }
        // A URL; base64 cannot contain `://`.
        Some(Value::String(text)) if text.contains("://") => Ok(()),
        // A config drive can be as large as 64 MiB, so only the characters are checked here. The
        // content is checked later.
        Some(Value::String(text)) if text.bytes().all(is_base64) => Ok(()),
        None => Ok(()),
        Some(Value::String(_)) => Err(ApiError::bad(
            "Invalid configdrive format: it is neither a JSON, nor a URL, nor a base64 string",
        )),
        Some(Value::Null | Value::Bool(_) | Value::Number(_) | Value::Array(_)) => Err(
            ApiError::bad("configdrive must be an object, a base64 string or a URL"),
        ),
    }
}

/// Whether the byte is valid in base64 text, which may contain whitespace.
const fn is_base64(byte: u8) -> bool {
    byte.is_ascii_alphanumeric()
        || matches!(byte, b'+' | b'/' | b'=' | b'\n' | b'\r' | b'\t' | b' ')
}

/// Checks the form of the steps in the argument `key`, such as `clean_steps`.
pub(crate) fn check_step_list(key: &str, steps: &Value) -> Result<(), ApiError> {
    let bad = |text: String| ApiError::bad(format!("Invalid {key}: {text}"));
    let kind = if key == "deploy_steps" {
        Steps::Prioritised
    } else if steps.as_array().is_some_and(Vec::is_empty) {
        return Err(bad("[] should be non-empty".to_owned()));
    } else {
        Steps::Ordered
    };
    list(key, steps, |step| check(kind, step)).map_err(bad)?;
    Ok(())
}
