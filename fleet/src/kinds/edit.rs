//! Changes fields of a node.

use crate::backend::Request;
use crate::kind::{Kind, Next, Step, View};
use crate::retry::Retries;
use baton_admin_types::EditRequest;
use baton_model::driver::BmcTarget;
use baton_model::hardware::bmc_target;
use baton_model::json::Json;
use baton_model::node::record::NodeRecord;
use baton_model::url::Url;
use serde_json::{Value, json};

const OTHER_SECRETS: [&str; 3] = [
    "ipmi_hex_kg_key",
    "redfish_ssh_password",
    "redfish_vnc_password",
];

pub(super) struct Edit<'a>(pub(super) &'a EditRequest);

impl Kind for Edit<'_> {
    type Stage = bool;
    const FIRST: bool = false;
    const RETRIES: Retries = Retries::TAKEOVER;

    fn next(&self, is_sent: &bool, view: &View<'_>) -> Next<bool> {
        if *is_sent {
            return Ok(Step::Done);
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
        Ok(Step::Send(Request::Patch(patch.into()), true))
    }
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
