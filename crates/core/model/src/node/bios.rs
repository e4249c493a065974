//! How the BIOS settings and firmware versions of a machine are stored. The value of a BIOS setting
//! is stored as text, as in Ironic's database.

use super::record::NodeRecord;
use crate::command::NodeChange;
use crate::hardware::{BiosInterface, FirmwareInterface};
use crate::json::Json;
use crate::machine::Findings;
use crate::object::Kind;
use crate::state::ClusterState;
use serde_json::Value;

/// The field beside `value` that describes what a setting becomes at the next boot, if that may be
/// another value. Such a setting matches no wanted value.
pub const PENDING: &str = "pending";

/// Converts the value of a BIOS setting to the text that is stored; `None` for an array or object.
#[must_use]
pub fn as_text(value: &Value) -> Option<Value> {
    match value {
        Value::Null => Some(Value::Null),
        Value::String(text) => Some(text.as_str().into()),
        Value::Bool(true) => Some("True".into()),
        Value::Bool(false) => Some("False".into()),
        Value::Number(number) => Some(number.to_string().into()),
        Value::Array(_) | Value::Object(_) => None,
    }
}

/// Returns the changes that store a BMC's BIOS settings and firmware versions, if the node's
/// interfaces expose them.
pub fn findings(node: &NodeRecord, found: Findings) -> impl Iterator<Item = NodeChange> {
    let has_bios = node.interfaces.bios == BiosInterface::Redfish;
    let has_firmware = node.interfaces.firmware == FirmwareInterface::Redfish;
    let bios = found.bios.filter(|_| has_bios);
    let firmware = found.firmware.filter(|_| has_firmware);
    [(Kind::Bios, bios), (Kind::Firmware, firmware)]
        .into_iter()
        .filter_map(|(kind, body)| Some(NodeChange::Findings { kind, body: body? }))
}

/// Clears the body of each BIOS attribute registry in `changes` if the cluster has already stored
/// that registry. This keeps the body out of the Raft log.
pub fn omit_known_registry(changes: &mut [NodeChange], state: &ClusterState) {
    for change in changes {
        if let NodeChange::BiosRegistry(registry) = change
            && state
                .objects()
                .get(Kind::BiosRegistry, registry.id)
                .is_some()
        {
            registry.body = Json::EMPTY;
        }
    }
}
