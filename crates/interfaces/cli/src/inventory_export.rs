//! `baton nodes --format inventory`: the whole records of nodes, as a file for `baton enroll`.

use super::{AdminClient, ClientError};
use baton_admin_types::Details;
use baton_inventory::{exported_node_fields, exported_port_fields, write_node, write_port};
use baton_terminal::output;
use serde::{Serialize, Serializer as _};
use serde_json::Value;
use std::collections::{BTreeMap, HashMap};

/// Two requests for each of so many nodes take as long as the lists of a large fleet.
const SINGLE_NODES_MAX: usize = 200;

/// Why serializing cannot fail.
const STRING_KEYS: &str = "the keys of a JSON value are strings";

/// Formats a list as indented JSON, with only one of its items in memory.
pub(super) fn pretty(items: impl Iterator<Item = impl Serialize>) -> String {
    let mut text = Vec::new();
    let written = serde_json::Serializer::pretty(&mut text).collect_seq(items);
    written.expect(STRING_KEYS);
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

/// One node of an export. Each record becomes text as soon as it arrives, because the parsed
/// records of a fleet would fragment the heap, which slows down every allocation.
struct Entry<'a> {
    details: &'a Details,
    /// One JSON object after another.
    ports: Vec<u8>,
    has_port_groups: bool,
    /// The indented JSON, and the settings that it lacks.
    written: Option<(String, Vec<String>)>,
}

/// The nodes of an export, by their UUIDs. Records of other nodes are ignored.
struct Export<'a>(HashMap<&'a str, Entry<'a>>);

impl<'a> Export<'a> {
    fn new(nodes: &[&'a Details]) -> Self {
        let entries = nodes.iter().map(|details| {
            let entry = Entry {
                details,
                ports: Vec::new(),
                has_port_groups: false,
                written: None,
            };
            (details.uuid.as_str(), entry)
        });
        Self(entries.collect())
    }

    fn add_port(&mut self, port: Value) {
        let entry = port["node_uuid"].as_str().and_then(|id| self.0.get_mut(id));
        let is_grouped = !port["portgroup_uuid"].is_null();
        if let (Some(entry), Value::Object(port)) = (entry, port) {
            entry.has_port_groups |= is_grouped;
            serde_json::to_writer(&mut entry.ports, &write_port(port)).expect(STRING_KEYS);
        }
    }

    /// The node's ports must have been added.
    fn add_node(&mut self, node: Value) {
        let entry = node["uuid"].as_str().and_then(|id| self.0.get_mut(id));
        if let (Some(entry), Value::Object(node)) = (entry, node) {
            let (mut fields, omitted) = write_node(node);
            let ports = serde_json::Deserializer::from_slice(&entry.ports).into_iter::<Value>();
            let ports = ports.map(|port| port.expect("`add_port` has written it"));
            fields.insert("ports".into(), ports.collect());
            let rack = entry.details.rack.as_deref();
            fields.extend(rack.map(|rack| ("rack".into(), rack.into())));
            let text = serde_json::to_string_pretty(&fields).expect(STRING_KEYS);
            entry.written = Some((text, omitted));
        }
    }

    /// Returns the file, with the nodes in this order.
    fn finish(mut self, nodes: &[&'a Details]) -> Result<String, ClientError> {
        let (mut file, mut omitted) = (String::from("{\n  \"nodes\": ["), Vec::new());
        for details in nodes {
            let name = &details.name;
            let deleted = || ClientError::new(format!("{name} was deleted meanwhile"));
            let entry = self.0.remove(details.uuid.as_str()).ok_or_else(deleted)?;
            let (text, settings) = entry.written.ok_or_else(deleted)?;
            if entry.has_port_groups {
                output::warn(&format!("{name}: the export lacks its port groups"));
            }
            if !omitted.is_empty() {
                file.push(',');
            }
            file.extend(text.lines().flat_map(|line| ["\n    ", line]));
            omitted.push((*details, settings));
        }
        warn_of_omitted(omitted.into_iter(), "set it again on another site");
        Ok(file + "\n  ]\n}")
    }
}

impl AdminClient {
    /// Formats the whole records of nodes as an inventory file.
    pub(super) async fn full_inventory(&self, nodes: &[&Details]) -> Result<String, ClientError> {
        let mut export = Export::new(nodes);
        let of_node = format!("fields={}", exported_node_fields());
        let of_port = format!("fields=node_uuid,portgroup_uuid,{}", exported_port_fields());
        if nodes.len() > SINGLE_NODES_MAX {
            self.list_each("ports", &of_port, |port| export.add_port(port))
                .await?;
            let query = format!("{of_node}&include_children=true");
            self.list_each("nodes", &query, |node| export.add_node(node))
                .await?;
        } else {
            for uuid in nodes.iter().map(|details| &details.uuid) {
                let node = self.get(&format!("/v1/nodes/{uuid}?{of_node}")).await?;
                let query = format!("{of_port}&node={uuid}");
                self.list_each("ports", &query, |port| export.add_port(port))
                    .await?;
                export.add_node(node);
            }
        }
        export.finish(nodes)
    }
}
