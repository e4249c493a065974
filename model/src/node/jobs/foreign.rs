//! `raid.clear_foreign_configuration`: frees disks that have volumes of another controller. No
//! other step does that.

use crate::machine::{Controller, Drive, Job};
use serde_json::Value;

/// Parses the controller that the step is limited to. An error is the rest of a sentence that
/// begins with the name of the step.
pub(in crate::node) fn parse_args(step: &Value) -> Result<Option<String>, String> {
    // A mistyped argument must not clear all controllers.
    let mut given = step["args"].as_object().into_iter().flatten();
    if given.any(|(key, value)| key != "controller" || !value.is_string()) {
        return Err("takes only args.controller, the id of a RAID controller.".to_owned());
    }
    Ok(step["args"]["controller"].as_str().map(str::to_owned))
}

/// Returns one job for each selected controller that has foreign disks.
pub(in crate::node) fn jobs(step: &Value, found: &[Controller]) -> Result<Vec<Job>, String> {
    let named = parse_args(step)?;
    let is_selected = |one: &Controller| named.as_deref().is_none_or(|id| *one.id == *id);
    if !found.iter().any(is_selected) {
        let ids: Vec<&str> = found.iter().map(|one| &*one.id).collect();
        return Err(format!(
            "args.controller is none of the RAID controllers: {}",
            ids.join(", ")
        ));
    }
    let foreign = found
        .iter()
        .filter(|one| is_selected(one) && one.drives.iter().any(Drive::is_foreign));
    Ok(foreign
        .map(|one| Job::ClearForeign(one.id.clone()))
        .collect())
}
