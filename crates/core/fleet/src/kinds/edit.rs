//! Changes fields of a node.

use crate::backend::Request;
use crate::differences;
use crate::kind::{Failure, Kind, Next, Step, View};
use crate::retry::Retries;
use baton_admin_types::EditRequest;
use baton_model::driver::BmcTarget;
use baton_model::hardware::{Provided, bmc_target};
use baton_model::json::Json;
use baton_model::nic;
use baton_model::node::keys;
use baton_model::node::record::NodeRecord;
use baton_model::url::Url;
use serde_json::{Value, json};
use std::collections::BTreeSet;

const OTHER_SECRETS: [&str; 3] = [
    "ipmi_hex_kg_key",
    "redfish_ssh_password",
    "redfish_vnc_password",
];

pub(super) struct Edit<'a>(pub(super) &'a EditRequest, pub(super) Provided);

pub(super) enum Editing {
    Warn,
    Describe,
    Send,
    End,
}

impl Kind for Edit<'_> {
    type Stage = Editing;
    const FIRST: Editing = Editing::Warn;
    const RETRIES: Retries = Retries::TAKEOVER;

    fn next(&self, stage: &Editing, view: &View<'_>) -> Next<Editing> {
        let (lines, next) = match stage {
            Editing::Warn => (self.warnings(), Editing::Describe),
            Editing::Describe => {
                let lines = differences::of(view.state, view.node, &self.request(view)?, self.1);
                (lines, Editing::Send)
            }
            Editing::Send => return Ok(Step::Send(self.request(view)?, Editing::End)),
            Editing::End => return Ok(Step::Done),
        };
        Ok(if lines.is_empty() {
            Step::Enter(next)
        } else {
            Step::Report(lines.join("; "), next)
        })
    }
}

impl Edit<'_> {
    fn warnings(&self) -> Vec<String> {
        let mut all = Vec::new();
        for (at, change) in self.0.patch.iter().enumerate() {
            if let (Some(path), Some(value)) = (change["path"].as_str(), change.get("value")) {
                all.extend(keys::warnings(path, value));
                let (field, text) = (path.trim_start_matches('/'), value.as_str());
                let has_second = |text: &str| {
                    text.split_once(',')
                        .is_some_and(|(first, rest)| !first.contains('=') && rest.contains('='))
                };
                if self.0.patch[..at].iter().any(|other| other["path"] == path) {
                    all.push(format!("{field} is set twice, and the last value counts"));
                } else if text == Some("") {
                    all.push(format!("{field} becomes empty"));
                } else if text.is_some_and(has_second) {
                    all.push(format!(
                        "a comma is part of {field}; each field needs its own --set"
                    ));
                }
            }
        }
        all.iter().map(|text| format!("warning: {text}")).collect()
    }

    fn request(&self, view: &View<'_>) -> Result<Request, Failure> {
        if self.0.patch.iter().any(is_of_traits) {
            if !self.0.patch.iter().all(is_of_traits) || self.0.bmc.is_some() {
                return Err("traits need an edit of their own".into());
            }
            return Ok(Request::SetTraits(edited_traits(view.node, &self.0.patch)?));
        }
        if let Some(request) = self.0.patch.iter().find_map(|one| own_request(one, view)) {
            // Of two requests, the second could be refused after the first has changed the node.
            if self.0.patch.len() > 1 || self.0.bmc.is_some() {
                return Err("target_raid_config and each port need an edit of their own".into());
            }
            return request.map_err(Failure::from);
        }
        let mut patch = self.0.patch.clone();
        if let Some(bmc) = &self.0.bmc {
            patch.extend(moved(view.node, &bmc.address, &bmc.password)?);
            // The API would remove them with the former address.
            let info = view.node.driver_info.to_map();
            let is_set = |key| {
                patch
                    .iter()
                    .any(|one| one["path"] == format!("/driver_info/{key}"))
            };
            if let Some(key) = OTHER_SECRETS
                .iter()
                .find(|key| info.contains_key(**key) && !is_set(**key))
            {
                return Err(
                    format!("the new address also needs `--set driver_info/{key}=VALUE`").into(),
                );
            }
        }
        Ok(Request::Patch(patch.into()))
    }
}

/// Returns the request for a change that the Bare Metal API does not take as a patch of the node.
fn own_request(change: &Value, view: &View<'_>) -> Option<Result<Request, String>> {
    match (change["op"].as_str()?, change["path"].as_str()?) {
        ("add" | "replace", "/target_raid_config") => {
            Some(Ok(Request::SetRaid(change["value"].clone())))
        }
        ("remove", "/target_raid_config") => Some(Ok(Request::SetRaid(json!({})))),
        ("remove", path) => {
            let mac = nic::normalized(path.strip_prefix("/ports/")?);
            let ports = nic::ports(view.state, view.node.id);
            let port = ports.iter().find(|(own, _)| *own == mac);
            let request = port.map(|(_, port)| Request::DeletePort(port.id.to_string()));
            Some(request.ok_or_else(|| format!("it has no port {mac}")))
        }
        _ => None,
    }
}

fn is_of_traits(change: &Value) -> bool {
    let path = change["path"].as_str().unwrap_or_default();
    path == "/traits" || path.starts_with("/traits/")
}

fn flag(value: &Value) -> Option<bool> {
    match value.as_str() {
        Some("yes" | "true") => Some(true),
        Some("no" | "false") => Some(false),
        _ => value.as_bool(),
    }
}

/// Applies changes of `/traits`, which is a list, and of `/traits/NAME`, which is a flag.
fn edited_traits(node: &NodeRecord, patch: &[Value]) -> Result<Vec<Value>, &'static str> {
    const USAGE: &str =
        "write `--set traits/NAME=yes`, `--unset traits/NAME` or `--set traits=A,B`";
    let mut traits = BTreeSet::from_iter(node.traits.iter().map(|name| &**name));
    for change in patch {
        let value = match change["op"].as_str() {
            Some("add" | "replace") => Some(&change["value"]),
            Some("remove") => None,
            _ => return Err(USAGE),
        };
        let path = change["path"].as_str().unwrap_or_default();
        match (path.strip_prefix("/traits/"), value) {
            (Some(name), Some(value)) if flag(value).ok_or(USAGE)? => drop(traits.insert(name)),
            (Some(name), _) => drop(traits.remove(name)),
            (None, None) => traits.clear(),
            (None, Some(Value::String(names))) => traits = names.split(',').collect(),
            (None, Some(Value::Array(names))) => {
                let names: Option<_> = names.iter().map(Value::as_str).collect();
                traits = names.ok_or(USAGE)?;
            }
            (None, Some(_)) => return Err(USAGE),
        }
    }
    Ok(traits.into_iter().map(Value::from).collect())
}

/// Returns the patch for a BMC that has a new address, and is otherwise the same.
fn moved(node: &NodeRecord, address: &str, password: &str) -> Result<Vec<Value>, String> {
    let target = bmc_target(node).map_err(|error| error.to_string())?;
    let new = Url::split(address.trim());
    let (host, port) = match new.host.parse::<std::net::Ipv6Addr>() {
        Ok(_) => (new.host, None),
        Err(_) => new.host_and_port(),
    };
    let mut values = match &target {
        BmcTarget::Ipmi(old) => vec![
            ("ipmi_address", json!(host)),
            (
                "ipmi_port",
                port.map_or(json!(old.port), |port| json!(port)),
            ),
            ("ipmi_password", json!(password)),
        ],
        BmcTarget::Redfish(_) => {
            let info = node.driver_info.to_map();
            let old = info.get("redfish_address").and_then(Value::as_str);
            let old = Url::split(old.unwrap_or_default());
            let address = match (new.prefix, port.or(old.host_and_port().1)) {
                ("", port) => {
                    let host = if host.contains(':') {
                        format!("[{host}]")
                    } else {
                        host.to_owned()
                    };
                    let port = port.map(|port| format!(":{port}")).unwrap_or_default();
                    format!("{}{host}{port}{}", old.prefix, old.path)
                }
                _ => address.to_owned(),
            };
            vec![
                ("redfish_address", json!(address)),
                ("redfish_password", json!(password)),
            ]
        }
        BmcTarget::Fake => return Err("it has no BMC".to_owned()),
    };
    // A mistyped address must not lead to commands for another machine.
    values.extend(
        target
            .system_uuid()
            .map(|uuid| (target.system_uuid_key(), json!(uuid))),
    );
    let mut info = node.driver_info.to_map();
    info.extend(
        values
            .iter()
            .map(|(key, value)| ((*key).to_owned(), value.clone())),
    );
    let changed = NodeRecord {
        driver_info: Json::from_map(&info),
        ..node.clone()
    };
    bmc_target(&changed).map_err(|error| error.to_string())?;
    let add =
        |(key, value)| json!({"op": "add", "path": format!("/driver_info/{key}"), "value": value});
    Ok(values.into_iter().map(add).collect())
}
