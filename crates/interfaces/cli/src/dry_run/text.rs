//! Formats the plans of a dry run for people. Machines with the same plan are shown together.

use crate::status::{cells, display_text};
use baton_admin_types as wire;
use std::collections::BTreeMap;

/// The names of machines, by a text that applies to all of them.
#[derive(Default)]
struct Groups(BTreeMap<String, Vec<String>>);

impl Groups {
    fn add(&mut self, plan: &wire::DryRun, text: &str) {
        // Messages that name their node would make each machine a group of its own.
        let uuid = display_text(&plan.node);
        let text = text.replace(&format!(" \"{uuid}\""), "");
        let text = text.replace(&format!(" {uuid}"), "");
        let names = self.0.entry(text).or_default();
        names.push(display_text(&plan.name));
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
pub(super) fn report(plans: &[wire::DryRun]) -> String {
    let [mut equal, mut warnings] = <[Groups; 2]>::default();
    for plan in plans {
        equal.add(plan, &describe(plan));
        for warning in &plan.warnings {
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

fn summary(plans: &[wire::DryRun]) -> String {
    let valid = Vec::from_iter(plans.iter().filter(|plan| plan.valid));
    let has_no_preview = |step: &wire::StepPlan| step.preview.is_none();
    let partial = valid.iter();
    let partial = partial.filter(|plan| plan.steps.iter().any(has_no_preview));
    let partial = match partial.count() {
        0 => String::new(),
        count => format!(", {count} of them with steps that have no preview"),
    };
    let (valid, all) = (valid.len(), plans.len());
    format!("{valid} of {all} machines have a valid plan{partial}; nothing was changed")
}

fn describe(plan: &wire::DryRun) -> String {
    let mut lines = Vec::new();
    for step in &plan.steps {
        let preview = step.preview.as_ref();
        let changes = preview.map_or(&[][..], |preview| &preview.changes);
        let effect = match preview.map(|preview| &preview.restart) {
            None => "no preview",
            Some(_) if changes.is_empty() => "nothing to do",
            Some(wire::Restart::No) => "no restart",
            Some(wire::Restart::Yes) => "restarts the machine",
            Some(_) => "restarts the machine if the BMC asks for it",
        };
        lines.push(format!("  {}: {effect}", display_text(&step.step)));
        let changes = changes.iter().map(|one| display_text(&change(one)));
        lines.extend(changes.map(|text| format!("    {text}")));
    }
    if !plan.valid {
        lines.push(format!("  error: {}", display_text(&plan.error)));
    }
    lines.join("\n")
}

fn change(change: &wire::Change) -> String {
    let installed = |file: &wire::FirmwareFile| {
        cells![
            file.component.as_deref().unwrap_or("firmware"),
            file.current_version
                .as_deref()
                .unwrap_or("an unknown version")
        ]
    };
    match change {
        wire::Change::DeleteVolume(one) => format!("delete {}", volume(one)),
        wire::Change::CreateVolume(one) => format!("create {}", volume(one)),
        wire::Change::ClearForeign(on) => format!("delete the foreign volumes on {}", disks(on)),
        wire::Change::UpdateFirmware(file) => {
            let [component, current] = installed(file);
            let to = file
                .version
                .as_ref()
                .map(|version| format!(" to {version}"));
            let (to, url) = (to.unwrap_or_default(), &file.url);
            format!("update {component} from {current}{to} with {url}")
        }
        wire::Change::SkipFirmware(file) => {
            let [component, current] = installed(file);
            format!("skip {component}: it has {current} already")
        }
        wire::Change::Other(unknown) => unknown.to_string(),
    }
}

/// Formats a volume: `root volume 1 "os": RAID 1, 100 GiB, on disks 1, 2 of controller A`.
fn volume(volume: &wire::Volume) -> String {
    let words = [
        volume.is_root_volume.then(|| "root".to_owned()),
        Some("volume".to_owned()),
        volume.id.as_deref().map(str::to_owned),
        volume.name.as_ref().map(|name| format!("\"{name}\"")),
    ];
    let title = Vec::from_iter(words.into_iter().flatten()).join(" ");
    let level = match volume.raid_level.as_deref().map(str::to_owned) {
        Some(level) if level.starts_with(|c: char| c.is_ascii_digit()) => format!("RAID {level}"),
        level => level.unwrap_or_else(|| "unknown level".to_owned()),
    };
    let size = match volume.size_gb {
        Some(size) => format!("{size} GiB"),
        None if volume.id.is_none() => "all free space".to_owned(),
        None => "unknown size".to_owned(),
    };
    format!("{title}: {level}, {size}, on {}", disks(&volume.disks))
}

fn disks(change: &wire::Disks) -> String {
    let ids = Vec::from_iter(change.physical_disks.iter().map(display_text));
    let disks = match ids.as_slice() {
        [] => "unknown disks".to_owned(),
        [id] => format!("disk {id}"),
        _ => format!("disks {}", ids.join(", ")),
    };
    let controller = display_text(&change.controller);
    format!("{disks} of controller {controller}")
}
