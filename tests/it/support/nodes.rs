//! Prepares nodes of `baton dev`, and waits for their provision states.

use super::{Dev, eventually, get};
use serde_json::Value;

/// Finds a node with this driver, sets its `image_source` to the image of `baton dev`, and returns
/// the node's name.
pub(crate) fn machine(dev: &Dev, driver: &str) -> String {
    let nodes = dev.nodes(1);
    let node = nodes.values().find(|node| node["driver"] == driver);
    let name = node.expect("one is enrolled")["name"]
        .as_str()
        .expect("a name");
    let line = dev.line("image ");
    let image = line.split_whitespace().last().expect("it is told");
    dev.set(name, "/instance_info/image_source", image);
    name.to_owned()
}

/// Waits until the node is unlocked and is either in `state` or in a failed state. Then asserts
/// that the node is in `state`.
pub(crate) fn reaches(dev: &Dev, conductor: u8, name: &str, state: &str) -> Value {
    let node = eventually(&format!("{name} to be {state}"), || {
        let node = get(dev.api(conductor), &format!("/v1/nodes/{name}"))?;
        let now = node["provision_state"].as_str()?;
        let has_ended = now == state || now.ends_with("failed") || now == "error";
        (has_ended && node["reservation"].is_null()).then_some(node)
    });
    assert_eq!(node["provision_state"], state, "{}", node["last_error"]);
    node
}
