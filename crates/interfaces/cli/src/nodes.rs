//! Finds the nodes that match a selector (names, patterns and filters), and lists their states.

use super::status::columns;
use super::{AdminClient, ClientError, parse};
use baton_admin_types as wire;
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};

/// A node as `/admin/v1/fleet` reports it.
pub(super) struct Node {
    pub(super) name: String,
    pub(super) state: String,
    pub(super) power: &'static str,
    pub(super) conductor: String,
    pub(super) rack: String,
    /// Where the installed system has reported its start.
    pub(super) address: Option<String>,
    /// Whether it has yet to do so.
    is_silent: bool,
    pub(super) is_in_maintenance: bool,
    pub(super) is_protected: bool,
    /// The requested fields by their paths.
    pub(super) fields: BTreeMap<String, Value>,
}

/// Turns the columns into nodes, sorted by name.
fn read(fleet: &wire::Fleet) -> Vec<Node> {
    let word = |words: &[Box<str>], column: &[u32], row: usize| {
        let word = column.get(row).and_then(|&index| words.get(index as usize));
        String::from(
            word.filter(|word| !word.is_empty())
                .map_or("-", |word| word),
        )
    };
    let [in_maintenance, protected, silent] =
        [&fleet.in_maintenance, &fleet.protected, &fleet.silent].map(BTreeSet::from_iter);
    let node = |(row, name): (usize, &str)| Node {
        name: name.to_owned(),
        state: word(&fleet.states, &fleet.state, row),
        power: match fleet.power.get(row) {
            Some(2) => "on",
            Some(1) => "off",
            _ => "unknown",
        },
        conductor: word(&fleet.conductors, &fleet.conductor, row),
        rack: word(&fleet.racks, &fleet.rack, row),
        address: fleet.address.get(row).cloned().flatten(),
        is_silent: silent.contains(&row),
        is_in_maintenance: in_maintenance.contains(&row),
        is_protected: protected.contains(&row),
        fields: (fleet.fields.iter())
            .filter_map(|(path, column)| Some((path.clone(), column.get(row)?.clone())))
            .collect(),
    };
    let names = fleet.name.iter().map(AsRef::as_ref);
    let mut nodes: Vec<Node> = names.enumerate().map(node).collect();
    nodes.sort_unstable_by(|one, other| one.name.cmp(&other.name));
    nodes
}

pub(super) fn table(nodes: Vec<Node>) -> String {
    let mut rows = vec![["NAME", "STATE", "POWER", "CONDUCTOR", "RACK", ""].map(str::to_owned)];
    rows.extend(nodes.into_iter().map(|node| {
        // Scripts split the columns before it, so whatever is optional shares the last one.
        let notes = [
            node.is_in_maintenance.then(|| "maintenance".to_owned()),
            node.address
                .filter(|_| node.power != "off")
                .map(|address| format!("up at {address}")),
            node.is_silent.then(|| "system silent".to_owned()),
        ];
        [
            node.name,
            node.state,
            node.power.to_owned(),
            node.conductor,
            node.rack,
            notes.into_iter().flatten().collect::<Vec<_>>().join(" "),
        ]
    }));
    columns(&rows)
}

impl AdminClient {
    /// Prints the warning about a selector, before a request whose response has none. That request
    /// reports any error.
    pub(super) async fn warn_of_patterns(&self, select: &str, warn: &dyn Fn(&str)) {
        if select.contains('*') {
            drop(self.selected(select, warn).await);
        }
    }

    /// Returns the nodes that match the selector, or all nodes if it is empty.
    pub(super) async fn selected(
        &self,
        select: &str,
        warn: &dyn Fn(&str),
    ) -> Result<Vec<Node>, ClientError> {
        self.selected_with(select, &[], warn).await
    }

    /// Like [`Self::selected`], with the fields at these paths.
    pub(super) async fn selected_with(
        &self,
        select: &str,
        paths: &[&str],
        warn: &dyn Fn(&str),
    ) -> Result<Vec<Node>, ClientError> {
        let query = wire::FleetQuery {
            select: select.to_owned(),
            limit: None,
            fields: paths.join(","),
        };
        let path = "/admin/v1/fleet";
        let fleet: wire::Fleet = parse(&self.get_selection(path, path, &query).await?)?;
        if let Some(path) = paths.iter().find(|path| !fleet.fields.contains_key(**path)) {
            let text = format!("the conductor's version has no column `{path}`");
            return Err(ClientError::new(text));
        }
        if let Some(warning) = &fleet.warning {
            warn(warning);
        }
        Ok(read(&fleet))
    }
}

/// Formats nodes as `baton nodes --json` does without `--columns`.
pub(super) fn json(nodes: Vec<Node>) -> String {
    let node = |node: Node| {
        json!({
            "name": node.name, "provision_state": node.state, "power": node.power, "conductor": node.conductor,
            "rack": node.rack, "maintenance": node.is_in_maintenance, "address": node.address,
            "system_started": (node.is_silent || node.address.is_some()).then_some(!node.is_silent),
        })
    };
    format!("{:#}", Value::from_iter(nodes.into_iter().map(node)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nodes_are_listed_by_name() {
        let fleet = json!({
            "name": ["b", "a"], "states": ["active", "available"], "state": [1, 0], "power": [2, 0], "conductors": ["", "c1"],
            "conductor": [1, 0], "in_maintenance": [0], "racks": ["r1"], "rack": [0, 0], "address": [null, "192.0.2.7"],
        });
        let wanted = "\
NAME  STATE      POWER    CONDUCTOR  RACK
a     active     unknown  -          r1    up at 192.0.2.7
b     available  on       c1         r1    maintenance
";
        assert_eq!(table(read(&crate::tests::with_defaults(&fleet))), wanted);
    }
}
