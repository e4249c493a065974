//! Fault injection for the fake interfaces.
//!
//! `driver_info/fake_failures` lists the operations that fail: `power`, `adopt`, `inspect`,
//! `tear_down`, `rescue`, `unrescue`, or a step such as `deploy.deploy`. An operation fails only if
//! the interface that performs it is `fake`. The list is read each time the node starts an
//! operation, so after an item is removed, the next attempt succeeds.

use super::{FAKE, Slot};
use crate::node::record::NodeRecord;
use serde_json::Value;

/// The key in `driver_info`.
pub const FAILURES: &str = "fake_failures";

/// Returns the error message if `operation` is configured to fail and the node's interface in
/// `slot` (such as `power` or `deploy`) is `fake`.
#[must_use]
pub fn failure(node: &NodeRecord, slot: Slot, operation: &str) -> Option<String> {
    let is_fake = slot.implementation(&node.interfaces) == FAKE;
    // Search the raw JSON text first. Most nodes have no such key, and this avoids parsing their
    // `driver_info`.
    if !is_fake || !node.driver_info.text().contains(FAILURES) {
        return None;
    }
    let info = node.driver_info.to_map();
    let is_listed = match info.get(FAILURES)? {
        Value::Array(entries) => entries.iter().any(|word| word.as_str() == Some(operation)),
        Value::String(entries) => entries.split(',').any(|word| word.trim() == operation),
        Value::Null | Value::Bool(_) | Value::Number(_) | Value::Object(_) => false,
    };
    is_listed
        .then(|| format!("the fake interface fails at {operation}, as driver_info/{FAILURES} says"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ids::{NodeId, WallMs};
    use crate::json::Json;
    use serde_json::json;
    use uuid::Uuid;

    fn node(failures: Value) -> NodeRecord {
        let mut node = NodeRecord::new(NodeId(Uuid::nil()), "fake-hardware".into(), WallMs(0));
        for slot in [Slot::Deploy, Slot::Inspect, Slot::Rescue] {
            slot.set(&mut node.interfaces, FAKE.into());
        }
        if let Value::Object(info) = json!({ FAILURES: failures }) {
            node.driver_info = Json::from_map(&info);
        }
        node
    }

    #[test]
    fn only_the_named_work_of_fake_interfaces_fails() {
        let list = node(json!(["inspect", "deploy.deploy"]));
        assert!(failure(&list, Slot::Inspect, "inspect").is_some());
        assert!(failure(&list, Slot::Deploy, "deploy.deploy").is_some());
        assert_eq!(failure(&list, Slot::Deploy, "deploy"), None);
        let mut real = list;
        real.interfaces.inspect = "redfish".into();
        assert_eq!(
            failure(&real, Slot::Inspect, "inspect"),
            None,
            "that one is real"
        );
        let text = node(json!("power, rescue"));
        assert!(failure(&text, Slot::Rescue, "rescue").is_some());
        assert_eq!(failure(&node(json!(7)), Slot::Rescue, "rescue"), None);
        let mut bare = text;
        bare.driver_info = Json::EMPTY;
        assert_eq!(failure(&bare, Slot::Rescue, "rescue"), None);
    }
}
