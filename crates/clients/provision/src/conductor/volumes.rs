//! Attaches and detaches the volumes of a machine, and builds the script that boots from them.

use crate::boot::volume_script;
use baton_model::json::Json;
use baton_model::machine::{Network, ProvisionError};
use baton_model::node::provision::ProvisionState;
use baton_model::node::ramdisk::boots_from_volume;
use baton_model::node::record::NodeRecord;
use baton_model::object::volume::{Iscsi, connector, targets};
use baton_model::port::volume::{Attachments, Exports, Volumes};
use baton_model::state::StateView;
use serde_json::Value;

/// Attaches the volumes for the instance, and detaches them when the instance is gone.
pub(super) async fn connect(
    cinder: &dyn Volumes,
    state: &StateView,
    node: &NodeRecord,
    wanted: Network,
) -> Result<(), ProvisionError> {
    let targets = targets(&state.read(), node);
    let volumes = match wanted {
        Network::Instance => targets
            .iter()
            .map(|target| (target.volume.clone(), target.tenant.clone()))
            .collect(),
        // Keep the volumes attached after a failed rebuild, because the previous operating system
        // could still be writing to them.
        Network::Nothing if node.provision_state != ProvisionState::DeployFailed => Vec::new(),
        // The node is in a stable provision state and still runs its agent (fast track). Such a
        // node has no instance, so it needs no volumes.
        Network::Ramdisk if node.provision_state.is_stable() => Vec::new(),
        Network::Nothing | Network::Ramdisk => return Ok(()),
    };
    let connector = connector(&state.read(), node.id);
    let is_known = connector.contains_key("initiator") || connector.contains_key("wwpns");
    if wanted == Network::Instance && !is_known {
        // Without an initiator or WWPNs, no storage system can identify this machine.
        return Ok(());
    }
    let attachments = Attachments {
        node: node.id,
        instance: node.instance_uuid,
        connector: Json::from_map(&connector),
        volumes,
    };
    match cinder.attach(attachments).await {
        // Ignore the error if the node has no volumes, so that such a node also works in a cloud
        // without Cinder.
        Err(error) if error.is_final && targets.is_empty() => {
            tracing::warn!(node = %node.id, %error, "could not look for volumes that are still attached");
            Ok(())
        }
        done => done,
    }
}

/// The iPXE script of a machine whose instance is on a volume; `None` for any other.
pub(super) async fn script(
    cinder: Option<&dyn Volumes>,
    state: &StateView,
    node: &NodeRecord,
) -> Option<Result<String, String>> {
    let mut targets = targets(&state.read(), node);
    targets.retain(|target| target.is_iscsi);
    if !boots_from_volume(node) || targets.first()?.index != 0 {
        return None;
    }
    let exports = match cinder {
        Some(cinder) => cinder.exports(node.id).await,
        None => Ok(Exports::new()),
    };
    // If Cinder does not respond, use the properties of the volume target. Nova stores all
    // connection data there, so Nova's instances can boot while Cinder is down.
    let volumes = targets.iter().map(|target| match &exports {
        Ok(exports) => Iscsi::read(
            exports
                .get(&target.volume)
                .unwrap_or(&target.properties)
                .expose(),
        ),
        Err(error) => Iscsi::read(target.properties.expose()).map_err(|_| error.to_string()),
    });
    let volumes: Result<Vec<_>, _> = volumes.collect();
    let connector = connector(&state.read(), node.id);
    let initiator = connector.get("initiator").and_then(Value::as_str);
    let script = volumes.map(|volumes| volume_script(initiator.unwrap_or_default(), &volumes));
    Some(script.inspect_err(
        |error| tracing::warn!(node = %node.id, error, "a machine cannot boot from its volume"),
    ))
}
