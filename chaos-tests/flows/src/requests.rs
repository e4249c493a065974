//! Builds the requests that API users send for a node, and the arguments of clean, deploy and
//! service steps.

use baton_model::json::Json;
use baton_model::node::power::{Caller, PowerRequest};
use baton_model::node::provision::Verb;
use baton_model::port::node::NodeRequest;
use serde_json::{Value, json};

/// Converts a JSON object to the form that a record stores. Any other value gives an empty object.
#[must_use]
pub fn object(value: &Value) -> Json {
    value.as_object().map_or(Json::EMPTY, Json::from_map)
}

/// A provision verb with arguments.
#[must_use]
pub fn provision(verb: Verb, arguments: &Value) -> NodeRequest {
    let arguments = object(arguments);
    NodeRequest::Provision { verb, arguments }
}

/// A provision verb without arguments.
#[must_use]
pub fn verb(verb: Verb) -> NodeRequest {
    provision(verb, &json!({}))
}

/// A rescue, with a password.
#[must_use]
pub fn rescue() -> NodeRequest {
    provision(Verb::Rescue, &json!({"hashed_rescue_password": "$6$a"}))
}

/// A power request with the default timeout.
#[must_use]
pub const fn power(request: PowerRequest, caller: Caller) -> NodeRequest {
    NodeRequest::Power {
        request,
        timeout_s: None,
        caller,
    }
}

/// Returns one element of a step list such as `clean_steps`. `name` is `<interface>.<step>`, such
/// as `deploy.burnin_cpu`.
#[must_use]
pub fn step(name: &str, args: &Value, priority: u32) -> Value {
    let (interface, step) = name.split_once('.').unwrap_or_default();
    json!({"interface": interface, "step": step, "args": args, "priority": priority})
}

/// The request that runs these steps.
#[must_use]
pub fn run_steps(verb: Verb, steps: Vec<Value>) -> NodeRequest {
    provision(verb, &json!({format!("{verb}_steps"): steps}))
}

/// The request that runs the named steps without arguments. In a deployment, these steps run before
/// the image is written.
#[must_use]
pub fn with_steps(verb: Verb, names: &[&str]) -> NodeRequest {
    let steps = names.iter().map(|name| step(name, &json!({}), 90));
    run_steps(verb, steps.collect())
}

/// A RAID configuration that fits the controller of the fake machine.
#[must_use]
pub fn volumes() -> Value {
    json!({"logical_disks": [{"raid_level": "1", "size_gb": "MAX", "is_root_volume": true}]})
}

/// The arguments of `raid.apply_configuration`.
#[must_use]
pub fn raid_arguments() -> Value {
    json!({"raid_config": volumes(), "delete_existing": true})
}

/// The arguments of `bios.apply_configuration`.
#[must_use]
pub fn bios_arguments() -> Value {
    json!({"settings": [{"name": "Hyperthreading", "value": "On"}]})
}

/// The arguments of `firmware.update`: first the BMC, then the BIOS.
#[must_use]
pub fn firmware_arguments() -> Value {
    json!({"settings": [
        {"component": "bmc", "url": "http://192.0.2.9/bmc.bin"},
        {"component": "bios", "url": "http://192.0.2.9/bios.bin"},
    ]})
}
