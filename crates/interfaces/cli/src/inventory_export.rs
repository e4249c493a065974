//! `baton nodes --format inventory`: the whole records of nodes, as a file for `baton enroll`.

use super::{AdminClient, ClientError};
use baton_admin_types::Details;
use baton_inventory::{exported_node_fields, exported_port_fields, write_node, write_port};
use baton_terminal::output;
use serde::{Serialize, Serializer as _};
use serde_json::Value;
use std::collections::{BTreeMap, HashMap, HashSet};

/// Two requests for each of so many nodes take as long as the lists of a large fleet.
const SINGLE_NODES_MAX: usize = 200;

/// Formats a list as indented JSON, with only one of its items in memory.
pub(super) fn pretty(items: impl Iterator<Item = impl Serialize>) -> String {
    let mut text = Vec::new();
    let written = serde_json::Serializer::pretty(&mut text).collect_seq(items);
    written.expect("the keys of a JSON value are strings");
    String::from_utf8(text).expect("JSON is UTF-8")
}

/// Warns once of each setting that an export lacks. `omitted` has those of each node.
pub(super) fn warn_of_omitted<'a>(
    omitted: impl Iterator<Item = (&'a Details, Vec<String>)>,
    advice: &str,
) {
    let mut groups = BTreeMap::new();
    for (details, settings) in omitted {
        for setting in settings {
            groups.entry(setting).or_insert((0_usize, &details.name)).0 += 1;
        }
    }
    for (setting, (count, first)) in groups {
        output::warn(&format!(
            "the export lacks `{setting}` for {count} of the nodes, such as {first}; {advice}"
        ));
    }
}

fn text(record: &Value, key: &str) -> String {
    record[key].as_str().unwrap_or_default().to_owned()
}

impl AdminClient {
    /// Formats the whole records of nodes as an inventory file.
    pub(super) async fn full_inventory(&self, nodes: &[&Details]) -> Result<String, ClientError> {
        let (mut entries, mut grouped) = (HashMap::new(), HashSet::new());
        let mut ports = HashMap::<String, Vec<Value>>::new();
        let mut add_node = |node: Value| {
            if let (uuid, Value::Object(node)) = (text(&node, "uuid"), node) {
                entries.insert(uuid, write_node(node));
            }
        };
        let mut add_port = |port: Value| {
            let node = text(&port, "node_uuid");
            grouped.extend((!port["portgroup_uuid"].is_null()).then(|| node.clone()));
            if let Value::Object(port) = port {
                ports.entry(node).or_default().push(write_port(port));
            }
        };
        let of_node = format!("fields={}", exported_node_fields());
        let of_port = format!("fields=node_uuid,portgroup_uuid,{}", exported_port_fields());
        if nodes.len() > SINGLE_NODES_MAX {
            let query = format!("{of_node}&include_children=true");
            self.list_each("nodes", &query, &mut add_node).await?;
            self.list_each("ports", &of_port, &mut add_port).await?;
        } else {
            for uuid in nodes.iter().map(|details| &details.uuid) {
                add_node(self.get(&format!("/v1/nodes/{uuid}?{of_node}")).await?);
                let query = format!("{of_port}&node={uuid}");
                self.list_each("ports", &query, &mut add_port).await?;
            }
        }
        let (mut complete, mut omitted) = (Vec::new(), Vec::new());
        for details in nodes {
            let Details { name, uuid, .. } = details;
            let deleted = || ClientError::new(format!("{name} was deleted meanwhile"));
            let (mut entry, settings) = entries.remove(uuid).ok_or_else(deleted)?;
            if grouped.contains(uuid) {
                output::warn(&format!("{name}: the export lacks its port groups"));
            }
            entry.insert(
                "ports".into(),
                ports.remove(uuid).unwrap_or_default().into(),
            );
            entry.extend((details.rack.as_deref()).map(|rack| ("rack".into(), rack.into())));
            complete.push(entry);
            omitted.push((*details, settings));
        }
        warn_of_omitted(omitted.into_iter(), "set it again on another site");
        let file = BTreeMap::from([("nodes", complete)]);
        serde_json::to_string_pretty(&file).map_err(ClientError::because("the export has failed"))
    }
}
