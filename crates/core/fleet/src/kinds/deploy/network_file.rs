//! The network that the file of `--network` gives one node.

use baton_inventory::netplan::Netplan;
use baton_model::authority::authors::is_extra_of_former_project;
use baton_model::nic::cards::{self, Card, CardMatch};
use baton_model::nic::{self, links};
use baton_model::node::record::NodeRecord;
use serde_json::Value;

pub(super) struct FileNetwork {
    /// The conductor puts the cards into it when the agent runs.
    pub(super) data: Value,
    pub(super) wanted: Vec<CardMatch>,
    /// The cards of the last inspection; `None` unless an agent has listed them.
    pub(super) inspected: Option<Result<Vec<Card>, String>>,
}

impl FileNetwork {
    /// `file` is that of the deployment.
    pub(super) fn of(file: &str, node: &NodeRecord, inventory: &Value) -> Result<Self, String> {
        let extra = nic::extra(node);
        let value = |key: &str| match &extra[key] {
            _ if is_extra_of_former_project(node, key) => Err(format!(
                "a former lessee has written extra/{key}; unset it, and set it again"
            )),
            Value::String(text) => Ok(text.clone()),
            Value::Number(number) => Ok(number.to_string()),
            _ => Err(format!("extra/{key} has no text or number")),
        };
        let found = Netplan::read(file)?.of_node(&value);
        let (mut data, wanted) = found.map_err(|cause| format!("for the network file, {cause}"))?;
        links::complete(&mut data, &Value::Null);
        // A BMC has other names for the cards, and no drivers.
        let is_from_agent = inventory["interfaces"][0].get("ipv4_address").is_some();
        let inspected = is_from_agent.then(|| cards::find(&wanted, inventory));
        Ok(Self {
            data,
            wanted,
            inspected,
        })
    }

    /// Names the cards for a preview.
    pub(super) fn describe_cards(&self) -> String {
        match &self.inspected {
            Some(Ok(cards)) => Vec::from_iter(cards.iter().map(|card| &*card.name)).join(" "),
            Some(Err(_)) => "not found".to_owned(),
            None => "the ramdisk finds them".to_owned(),
        }
    }
}
