//! Formats the plans of a dry run for people. Machines with the same plan are shown together.

use crate::list;
use crate::status::{display_text, fields};
use serde_json::Value;
use std::collections::BTreeMap;

/// The names of machines, by a text that applies to all of them.
#[derive(Default)]
struct Groups(BTreeMap<String, Vec<String>>);

impl Groups {
    fn add(&mut self, plan: &Value, text: &str) {
        // Messages that name their node would make each machine a group of its own.
        let uuid = display_text(&plan["node"]);
        let text = text.replace(&format!(" \"{uuid}\""), "");
        let text = text.replace(&format!(" {uuid}"), "");
        let names = self.0.entry(text).or_default();
        names.push(display_text(&plan["name"]));
    }

    /// Returns each text with its machines, the largest group first. All names are listed, so that
    /// an operator can look up what happens to any machine.
    fn sorted(self) -> impl Iterator<Item = (String, String)> {
        let mut groups = Vec::from_iter(self.0);
        groups.sort_by(|(_, one), (_, other)| other.len().cmp(&one.len()).then(one.cmp(other)));
        groups.into_iter().map(|(text, names)| match names.len() {
            1 => (text, names.concat()),
            count => (text, format!("{count} machines: {}", names.join(", "))),
        })
    }
}

/// Formats the plans, followed by their warnings and a summary.
pub(super) fn report(plans: &[Value]) -> String {
    let [mut equal, mut warnings] = <[Groups; 2]>::default();
    for plan in plans {
        equal.add(plan, &describe(plan));
        for warning in list(&plan["warnings"]) {
            warnings.add(plan, &display_text(warning));
        }
    }
    let summary = summary(plans);
    let plans = equal.sorted();
    let plans = plans.map(|(text, names)| format!("{names}\n{text}"));
    let warnings = warnings.sorted();
    let warnings = warnings.map(|(text, names)| format!("warning for {names}\n  {text}"));
    Vec::from_iter(plans.chain(warnings).chain([summary])).join("\n\n")
}

fn summary(plans: &[Value]) -> String {
    let valid = Vec::from_iter(plans.iter().filter(|plan| plan["valid"] == true));
    let has_no_preview = |step: &Value| step["preview"].is_null();
    let partial = valid.iter();
    let partial = partial.filter(|plan| list(&plan["steps"]).iter().any(has_no_preview));
    let partial = match partial.count() {
        0 => String::new(),
        count => format!(", {count} of them with steps that have no preview"),
    };
    let (valid, all) = (valid.len(), plans.len());
    format!("{valid} of {all} machines have a valid plan{partial}; nothing was changed")
}

fn describe(plan: &Value) -> String {
    let mut lines = Vec::new();
    for step in list(&plan["steps"]) {
        let changes = list(&step["preview"]["changes"]);
        let effect = match step["preview"]["restart"].as_str() {
            None => "no preview",
            Some(_) if changes.is_empty() => "nothing to do",
            Some("no") => "no restart",
            Some("yes") => "restarts the machine",
            Some(_) => "restarts the machine if the BMC asks for it",
        };
        lines.push(format!("  {}: {effect}", display_text(&step["step"])));
        lines.extend(changes.iter().map(|one| format!("    {}", change(one))));
    }
    if plan["valid"] != true {
        lines.push(format!("  error: {}", display_text(&plan["error"])));
    }
    lines.join("\n")
}

/// Formats a field that can be null.
fn optional(object: &Value, key: &str) -> Option<String> {
    (!object[key].is_null()).then(|| display_text(&object[key]))
}

fn change(change: &Value) -> String {
    let [action, url] = fields(change, ["action", "url"]);
    let component = optional(change, "component").unwrap_or_else(|| "firmware".to_owned());
    let current = optional(change, "current_version");
    let current = current.unwrap_or_else(|| "an unknown version".to_owned());
    match action.as_str() {
        "delete_volume" => format!("delete {}", volume(change)),
        "create_volume" => format!("create {}", volume(change)),
        "clear_foreign" => format!("delete the foreign volumes on {}", disks(change)),
        "update_firmware" => {
            let to = optional(change, "version").map(|version| format!(" to {version}"));
            let to = to.unwrap_or_default();
            format!("update {component} from {current}{to} with {url}")
        }
        "skip_firmware" => format!("skip {component}: it has {current} already"),
        // A newer conductor can know more actions.
        _ => change.to_string(),
    }
}

/// Formats a volume: `root volume 1 "os": RAID 1, 100 GiB, on disks 1, 2 of controller A`.
fn volume(volume: &Value) -> String {
    let words = [
        (volume["is_root_volume"] == true).then(|| "root".to_owned()),
        Some("volume".to_owned()),
        optional(volume, "id"),
        optional(volume, "name").map(|name| format!("\"{name}\"")),
    ];
    let title = Vec::from_iter(words.into_iter().flatten()).join(" ");
    let level = match optional(volume, "raid_level") {
        Some(level) if level.starts_with(|c: char| c.is_ascii_digit()) => format!("RAID {level}"),
        level => level.unwrap_or_else(|| "unknown level".to_owned()),
    };
    let size = match optional(volume, "size_gb") {
        Some(size) => format!("{size} GiB"),
        None if volume["id"].is_null() => "all free space".to_owned(),
        None => "unknown size".to_owned(),
    };
    format!("{title}: {level}, {size}, on {}", disks(volume))
}

fn disks(change: &Value) -> String {
    let ids = Vec::from_iter(list(&change["physical_disks"]).iter().map(display_text));
    let disks = match ids.as_slice() {
        [] => "unknown disks".to_owned(),
        [id] => format!("disk {id}"),
        _ => format!("disks {}", ids.join(", ")),
    };
    let controller = display_text(&change["controller"]);
    format!("{disks} of controller {controller}")
}
