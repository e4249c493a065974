//! Stores the vendor of the BMC or its machine in `properties.vendor`, as Ironic does. A value that
//! an operator has set is never overwritten.

use baton_model::command::NodeChange;
use baton_model::json::Json;
use baton_model::machine::CallResponse;
use baton_model::node::edit::NodeEdit;
use baton_model::node::record::NodeRecord;
use serde_json::Value;

/// The key in `properties`.
const KEY: &str = "vendor";

/// Whether the properties name a vendor. As in Ironic, an empty string counts as none.
pub(super) fn is_named(properties: &Json) -> bool {
    // The substring check avoids parsing the JSON of nodes without this key.
    properties.text().contains("\"vendor\"")
        && match properties.to_map().get(KEY) {
            Some(Value::String(vendor)) => !vendor.is_empty(),
            Some(Value::Null) | None => false,
            Some(_) => true,
        }
}

/// Returns the change that stores the vendor; `None` if the response names none.
pub(super) fn change(node: &NodeRecord, response: Option<CallResponse>) -> Option<NodeChange> {
    let CallResponse::Model(identity) = response? else {
        return None;
    };
    let vendor = identity.vendor.filter(|vendor| !vendor.is_empty())?;
    let mut properties = node.properties.to_map();
    properties.insert(KEY.to_owned(), Value::String(vendor.into()));
    let properties = Json::from_map(&properties);
    Some(NodeChange::Edit(NodeEdit::Properties(properties)))
}
