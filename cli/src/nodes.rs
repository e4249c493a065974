//! `baton nodes`: lists nodes. For other commands, this module also finds the nodes that match a
//! selector (names, patterns and filters).

use super::status::columns;
use super::{AdminClient, ClientError, list};
use serde_json::{Value, json};
use std::collections::BTreeSet;

/// A node as `/admin/v1/fleet` reports it.
pub(super) struct Node {
    pub(super) name: String,
    pub(super) state: String,
    power: &'static str,
    conductor: String,
    rack: String,
    pub(super) is_in_maintenance: bool,
    pub(super) is_protected: bool,
}

/// Parses the response of `/admin/v1/fleet` and sorts the nodes by name. The response has one array
/// per field, with one element per node. For a text field, the element is an index into an array of
/// strings.
pub(super) fn read(fleet: &Value) -> Vec<Node> {
    let cell = |key: &str, row: usize| fleet[key].get(row).and_then(Value::as_u64).unwrap_or(0);
    let word = |strings: &str, key: &str, row: usize| {
        let index = usize::try_from(cell(key, row)).unwrap_or(usize::MAX);
        let word = fleet[strings].get(index).and_then(Value::as_str);
        String::from(word.filter(|word| !word.is_empty()).unwrap_or("-"))
    };
    let row_set = |key: &str| -> BTreeSet<usize> {
        let places = list(&fleet[key]).iter().filter_map(Value::as_u64);
        places
            .filter_map(|place| usize::try_from(place).ok())
            .collect()
    };
    let (in_maintenance, protected) = (row_set("in_maintenance"), row_set("protected"));
    let names = list(&fleet["name"]).iter().filter_map(Value::as_str);
    let node = |(row, name): (usize, &str)| Node {
        name: name.to_owned(),
        state: word("states", "state", row),
        power: match cell("power", row) {
            2 => "on",
            1 => "off",
            _ => "unknown",
        },
        conductor: word("conductors", "conductor", row),
        rack: word("racks", "rack", row),
        is_in_maintenance: in_maintenance.contains(&row),
        is_protected: protected.contains(&row),
    };
    let mut nodes: Vec<Node> = names.enumerate().map(node).collect();
    nodes.sort_unstable_by(|one, other| one.name.cmp(&other.name));
    nodes
}

fn table(nodes: Vec<Node>) -> String {
    let mut rows = vec![["NAME", "STATE", "POWER", "CONDUCTOR", "RACK", ""].map(str::to_owned)];
    rows.extend(nodes.into_iter().map(|node| {
        let special = if node.is_in_maintenance {
            "maintenance"
        } else {
            ""
        };
        [
            node.name,
            node.state,
            node.power.to_owned(),
            node.conductor,
            node.rack,
            special.to_owned(),
        ]
    }));
    columns(&rows)
}

/// Encodes a selector as the query of a URL.
pub(super) fn select_query(select: &str) -> String {
    form_urlencoded::Serializer::new(String::new())
        .append_pair("select", select)
        .finish()
}

/// Returns the number of machines in the preview of a bulk action. An older conductor lists all.
pub(super) fn matching(preview: &Value) -> u64 {
    let listed = list(&preview["names"]).len() as u64;
    preview["matching"].as_u64().unwrap_or(listed)
}

impl AdminClient {
    /// Returns the nodes that match the selector, or all nodes if it is empty.
    pub(super) async fn selected(
        &self,
        select: &str,
        warn: &dyn Fn(&str),
    ) -> Result<Vec<Node>, ClientError> {
        let query = select_query(select);
        let fleet = self.get(&format!("/admin/v1/fleet?{query}")).await?;
        if let Some(warning) = fleet["warning"].as_str() {
            warn(warning);
        }
        Ok(read(&fleet))
    }

    /// Formats the selected nodes as a table or as JSON.
    pub(super) async fn nodes(
        &self,
        select: &str,
        json: bool,
        warn: &dyn Fn(&str),
    ) -> Result<String, ClientError> {
        let nodes = self.selected(select, warn).await?;
        if !json {
            return Ok(table(nodes));
        }
        let node = |node: Node| {
            json!({
                "name": node.name, "provision_state": node.state, "power": node.power, "conductor": node.conductor,
                "rack": node.rack, "maintenance": node.is_in_maintenance,
            })
        };
        let nodes: Vec<Value> = nodes.into_iter().map(node).collect();
        Ok(format!("{:#}", Value::Array(nodes)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nodes_are_listed_by_name() {
        let fleet = json!({
            "name": ["b", "a"], "states": ["active", "available"], "state": [1, 0], "power": [2, 0], "conductors": ["", "c1"],
            "conductor": [1, 0], "in_maintenance": [0], "racks": ["r1"], "rack": [0, 0],
        });
        let wanted = "\
NAME  STATE      POWER    CONDUCTOR  RACK
a     active     unknown  -          r1
b     available  on       c1         r1    maintenance
";
        assert_eq!(table(read(&fleet)), wanted);
    }
}
