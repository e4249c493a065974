//! Reports the paths that this client has found in a BMC, and uses those that a former conductor
//! has found (ADR 66). A path that has gone is handled like any other cached path.

use super::decode;
use super::pool::Link;
use super::task_cache::{TaskList, TaskSources};
use super::task_lists::can_expand;
use crate::vendor::Extensions;
use baton_model::driver::layout::{Layout, TaskPaths};
use baton_model::driver::redfish::RedfishTarget;
use hyper::Uri;
use serde_json::{Value, json};
use sha2::{Digest as _, Sha256};
use std::sync::Arc;

/// What identifies the service, and the links with which the search for the paths begins. Other
/// properties of the service root can change at any time, such as the clock of an iLO.
const ROOT_KEYS: [&str; 7] = [
    "UUID",
    "RedfishVersion",
    "Systems",
    "Managers",
    "Tasks",
    "JobService",
    "UpdateService",
];

/// Includes where baton looks for tasks, because a later version can know further places.
pub(super) fn fingerprint(target: &RedfishTarget, root: &Value) -> u64 {
    let places = Extensions::all(|oem| &oem.jobs.queues)
        .chain(Extensions::all(|oem| &oem.jobs.update_states));
    let address = (&target.origin, &target.root, &target.system_id);
    let service = (ROOT_KEYS.map(|key| &root[key]), can_expand(root));
    let hash = Sha256::digest(json!([address, service, Vec::from_iter(places)]).to_string());
    u64::from_be_bytes(std::array::from_fn(|index| hash[index]))
}

impl Link {
    /// Returns the layout if it belongs to the service root that this client has read.
    fn valid_layout(&self) -> Option<&Layout> {
        let layout = self.layout.as_deref();
        layout.filter(|layout| Some(layout.fingerprint) == self.fingerprint)
    }

    pub(super) fn known_system(&self) -> Option<Uri> {
        decode::link(&self.valid_layout()?.system)
    }

    /// Returns the former conductor's sources, at most once.
    pub(super) fn take_inherited_tasks(&mut self) -> Option<TaskSources> {
        let inherits = std::mem::take(&mut self.inherits_tasks);
        let paths = self.valid_layout().filter(|_| inherits)?.tasks.as_ref()?;
        let mut lists = Vec::new();
        for (paths, is_queue) in [(&paths.queues, true), (&paths.lists, false)] {
            for path in paths {
                lists.push(TaskList {
                    was_served: true,
                    ..TaskList::new(decode::link(path)?, is_queue)
                });
            }
        }
        Some(TaskSources {
            firmware: Some((decode::link(&paths.manager)?, paths.firmware.clone())),
            lists,
            can_expand: paths.can_expand,
            update_service: paths.update_service.as_deref().and_then(decode::link),
        })
    }

    /// Updates the layout after a search for the system or for the tasks.
    pub(super) fn update_layout(&mut self) {
        let (Some(fingerprint), Some(system)) = (self.fingerprint, &self.system) else {
            return;
        };
        let text = |path: &Uri| path.to_string().into();
        let tasks = self.tasks.as_deref().map(|sources| {
            let paths = |is_queue| {
                let lists = sources.lists.iter().filter(|one| one.is_queue == is_queue);
                lists.map(|list| text(&list.path)).collect()
            };
            let (manager, firmware) = sources.firmware.as_ref()?;
            Some(TaskPaths {
                manager: text(manager),
                firmware: firmware.clone(),
                queues: paths(true),
                lists: paths(false),
                can_expand: sources.can_expand,
                update_service: sources.update_service.as_ref().map(text),
            })
        });
        let layout = Layout {
            fingerprint,
            system: text(system),
            tasks: tasks.unwrap_or_else(|| self.valid_layout()?.tasks.clone()),
        };
        // An equal one shares its memory with the node's record.
        if self.layout.as_deref() != Some(&layout) {
            self.layout = Some(Arc::new(layout));
        }
    }
}
