//! Selects the runbook for the automated cleaning of a node. Source: Ironic
//! `conductor/manager.py:_get_steps_for_automated_cleaning`.

use crate::authority::authors;
use crate::node::record::NodeRecord;
use crate::object::{Kind, Object, Objects};
use serde_json::Value;
use std::collections::BTreeMap;
use std::sync::Arc;
use uuid::Uuid;

/// The options `automated_cleaning_runbook…`. Each runbook is a name or a UUID.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct CleaningRunbooks {
    /// Whether cleaning fails for a node without a runbook, instead of using the steps of its
    /// drivers.
    pub required: bool,
    /// The default runbook, for nodes without a more specific one.
    pub default: Option<Box<str>>,
    /// The runbooks by resource class.
    pub by_class: BTreeMap<Box<str>, Box<str>>,
    /// Whether the node's `driver_info.cleaning_runbook` takes precedence.
    pub from_node: bool,
    /// Whether the runbook must match one of the node's traits.
    pub checks_traits: bool,
}

impl CleaningRunbooks {
    /// Returns the name or UUID that is configured for this node, whether or not it exists.
    #[must_use]
    pub fn configured_name(&self, node: &NodeRecord) -> Option<Box<str>> {
        let own = || {
            let info = node.driver_info.to_map();
            info.get("cleaning_runbook")?.as_str().map(Box::from)
        };
        let of_class = || self.by_class.get(node.resource_class.as_ref()?).cloned();
        let own = self.from_node.then(own).flatten();
        own.or_else(of_class).or_else(|| self.default.clone())
    }

    /// Returns the runbook for this node, if it exists and the node may use it.
    #[must_use]
    pub fn find(&self, objects: &Objects, node: &NodeRecord) -> Option<Arc<Object>> {
        let wanted = self.configured_name(node)?;
        let by_name = objects.by_name(Kind::Runbook, &wanted);
        let by_id = || objects.get(Kind::Runbook, Uuid::try_parse(&wanted).ok()?);
        let found = by_name.or_else(by_id)?;
        let body = found.fields();
        let is_usable = !self.from_node
            || body.get("public") == Some(&Value::Bool(true))
            || authors::of_driver_info(node, "cleaning_runbook")
                .may_use(body.get("owner").and_then(Value::as_str));
        is_usable.then(|| Arc::clone(found))
    }
}
