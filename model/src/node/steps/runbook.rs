//! Selects and validates the runbook for the automated cleaning of a node. Source: Ironic
//! `conductor/manager.py:_get_steps_for_automated_cleaning`.

use super::request;
use crate::authority::authors;
use crate::node::provision::Verb;
use crate::node::record::NodeRecord;
use crate::object::{Kind, Object, Objects, runbook};
use serde_json::{Map, Value};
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
    fn configured_name(&self, node: &NodeRecord) -> Option<Box<str>> {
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
        let body = found.body.to_map();
        let is_usable = !self.from_node
            || body.get("public") == Some(&Value::Bool(true))
            || authors::of_driver_info(node, "cleaning_runbook")
                .may_use(body.get("owner").and_then(Value::as_str));
        is_usable.then(|| Arc::clone(found))
    }

    /// Returns the validated steps of `found`, the node's runbook; `None` if the steps of the
    /// drivers are to be used.
    pub(crate) fn steps(
        &self,
        node: &NodeRecord,
        found: Option<&Arc<Object>>,
        wait_max: u32,
    ) -> Result<Option<Vec<Value>>, String> {
        let Some(wanted) = self.configured_name(node) else {
            return if self.required {
                Err("automated cleaning needs a runbook, and none is set for this node; see [conductor] \
                     automated_cleaning_runbook"
                    .to_owned())
            } else {
                Ok(None)
            };
        };
        let Some(found) = found else {
            return Err(format!(
                "the runbook {wanted} for automated cleaning does not exist"
            ));
        };
        if self.checks_traits && !runbook::suits(found, node) {
            return Err(format!(
                "the runbook {wanted} for automated cleaning is not approved for this node: the node has neither its name nor \
                 one of its traits among its own traits"
            ));
        }
        let steps = runbook::steps(found);
        let arguments = Map::from_iter([("clean_steps".to_owned(), Value::Array(steps.clone()))]);
        request::check(node, Verb::Clean, &arguments, wait_max)
            .map_err(|refused| format!("runbook {wanted}: {}", refused.text))?;
        Ok(Some(steps))
    }
}
