//! Finds the machines in JSON and YAML: Bifrost's inventory, TripleO's `instackenv.json`, and files
//! for `baremetal create`. Files of other tools go to their own modules.

use crate::ansible;
use crate::entry::Entries;
use crate::list::{FileError, Inventory, List};
use crate::machine::Place;
use crate::metal3;
use crate::tree::Tree;
use serde_json::Value;

pub(crate) fn read(tree: Tree) -> Result<Inventory, FileError> {
    let mut list = List::default();
    let is_node_list = |(key, value): &(String, Value)| {
        matches!(key.as_str(), "nodes" | "chassis") && value.is_array()
    };
    let is_bifrost_host = |(_, value): &(String, Value)| {
        let keys = ["driver_info", "driver", "nics", "ipv4_address"];
        keys.iter().any(|key| value.get(key).is_some())
    };
    let (format, nodes) = match tree {
        Tree::Map(top) if top.iter().any(is_node_list) => unnamed(listed(top, &mut list)),
        Tree::Stream(all, _) | Tree::Other(Value::Array(all))
            if all.iter().any(metal3::is_manifest) =>
        {
            return metal3::read(all);
        }
        Tree::Stream(_, line) => {
            return Err(FileError::new(format!(
                "line {line}: a second YAML document begins, but only Kubernetes manifests may have several"
            )));
        }
        Tree::Other(Value::Array(nodes)) if nodes.iter().any(Value::is_object) => unnamed(nodes),
        Tree::Map(top) if top.iter().any(is_bifrost_host) => {
            let hosts = top.into_iter().map(|(name, host)| (Some(name), host));
            ("Bifrost", hosts.collect())
        }
        Tree::Map(top) if ansible::is_inventory(&top) => return ansible::read(top),
        Tree::Map(top)
            if top
                .iter()
                .any(|(key, _)| key == "kind" || key == "platform") =>
        {
            return metal3::read(vec![single(top)?]);
        }
        _ => {
            return Err(FileError::new(
                "the file has neither a list `nodes`, nor a map of machines as in Bifrost, nor a \
                 header such as `Name,BMC address,Username,Password`",
            ));
        }
    };
    let mut entries = Entries::default();
    for (at, (name, node)) in nodes.into_iter().enumerate() {
        let machine = entries.machine(name, node);
        list.push(Place::Entry(at + 1), machine)?;
    }
    entries.warn(&mut list);
    list.finish(format)
}

/// Files that were joined without `---` repeat their keys, and all but the last would be lost.
fn single(top: Vec<(String, Value)>) -> Result<Value, FileError> {
    let count = top.len();
    let map: serde_json::Map<String, Value> = top.into_iter().collect();
    if map.len() < count {
        return Err(FileError::new(
            "a key at the top level is given twice: between manifests, put a line `---`",
        ));
    }
    Ok(map.into())
}

fn unnamed(nodes: Vec<Value>) -> (&'static str, Vec<(Option<String>, Value)>) {
    let is_tripleo = |node: &Value| node.get("pm_addr").or(node.get("pm_type")).is_some();
    let format = if nodes.iter().any(is_tripleo) {
        "instackenv.json"
    } else {
        "baremetal create"
    };
    (format, nodes.into_iter().map(|node| (None, node)).collect())
}

/// The nodes at the top level and in chassis, in the order of the file.
fn listed(top: Vec<(String, Value)>, list: &mut List) -> Vec<Value> {
    let mut nodes = Vec::new();
    for (key, value) in top {
        match (key.as_str(), value) {
            ("nodes", Value::Array(own)) => nodes.extend(own),
            ("chassis", Value::Array(all)) => {
                for mut chassis in all {
                    list.warn("chassis are not created, only their nodes");
                    if let Some(Value::Array(own)) = chassis.get_mut("nodes") {
                        nodes.append(own);
                    }
                }
            }
            _ => list.warn("keys at the top level other than `nodes` and `chassis` are ignored"),
        }
    }
    nodes
}
