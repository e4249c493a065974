//! Judges one observed machine: compares it with Ironic's record, and lists the findings.

use super::calls::{Power, Seen};
use crate::import::IronicNode;
use crate::status::display_text;
use baton_model::machine::ErrorClass;
use baton_model::node::power::PowerState;
use baton_model::node::provision::ProvisionState;
use serde::Serialize;
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::time::Duration;
use tokio::time::Instant;

/// The agent and the BMC count memory differently, by up to this share (5 %).
const MEMORY_TOLERANCE: u64 = 20;

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Kind {
    Error,
    Health,
    Difference,
    Correction,
    Obstacle,
    Note,
}

/// A row of the file, or a node of Ironic.
#[derive(Default)]
pub(super) struct Machine {
    pub(super) name: String,
    pub(super) ironic: Option<IronicNode>,
    /// The name of its node in the conductor, unless it cannot have one.
    pub(super) node: Option<String>,
    /// Whether its enrollment has ended, and is not tried again.
    pub(super) is_enrolled: bool,
    /// Why its enrollment has failed.
    pub(super) failure: Option<String>,
    /// What has been found so far. The texts have no times or counts, so there are only a few.
    pub(super) found: BTreeSet<(Kind, String)>,
    /// Since when Ironic has had another power state than the machine.
    pub(super) differs_since: Option<Instant>,
}

impl Machine {
    /// Compares the power state with the `fields` that Ironic shows `now`. Either side can be
    /// behind, so a difference counts only if a read of the BMC still shows it after `grace`.
    pub(super) fn compare(
        &mut self,
        fields: &Value,
        power: Option<Power>,
        now: Instant,
        grace: Duration,
    ) {
        let Some(node) = &mut self.ironic else { return };
        for (key, value) in fields.as_object().into_iter().flatten() {
            node.fields[key] = value.clone();
        }
        let is_synced = fields["maintenance"] == false
            && fields["reservation"].is_null()
            && fields["target_power_state"].is_null()
            && ProvisionState::parse(node.text("provision_state"))
                .is_some_and(|state| !state.is_excluded_from_power_sync());
        let recorded = node.text("power_state");
        let differs = |power: &Power| is_synced && recorded == power.state.opposite().as_str();
        let Some(power) = power.filter(differs) else {
            self.differs_since = None;
            return;
        };
        let since = self.differs_since.get_or_insert(now);
        if power.last >= power.first.max(*since) + grace {
            let text = format!(
                "power_state: Ironic has {recorded}, the BMC {}",
                power.state
            );
            self.found.insert((Kind::Difference, text));
            let correction = match power.state {
                _ if node.fields["disable_power_off"] == true => "record the BMC's power state",
                PowerState::On => "switch it off",
                _ => "switch it on",
            };
            self.found.insert((Kind::Correction, correction.into()));
        }
    }

    pub(super) fn findings(&self, seen: &Seen) -> BTreeSet<(Kind, String)> {
        let mut found = self.found.clone();
        let is_read = !seen.read_ms.is_empty();
        for (count, error) in seen.errors.values() {
            found.insert(match error.class() {
                ErrorClass::Transient | ErrorClass::Declined if is_read => (
                    Kind::Error,
                    format!("{error} ({count} of {} calls)", seen.calls),
                ),
                _ => (Kind::Obstacle, error.to_string()),
            });
        }
        for (name, health) in &seen.unhealthy {
            found.insert((Kind::Health, format!("{name}: {}", health.as_str())));
        }
        // The error of a call has the same cause, without the advice for `baton enroll`.
        if let Some(failure) = self.failure.clone().filter(|_| seen.errors.is_empty()) {
            found.insert((if is_read { Kind::Error } else { Kind::Obstacle }, failure));
        }
        if !is_read && found.is_empty() {
            found.insert((Kind::Note, "its BMC has not been read yet".into()));
        }
        if let Some(node) = &self.ironic {
            found.extend(
                node.obstacles()
                    .into_iter()
                    .map(|text| (Kind::Obstacle, text)),
            );
            found.extend(
                differences(node, seen)
                    .into_iter()
                    .map(|text| (Kind::Difference, text)),
            );
        } else if let count @ 1.. = seen.power_changes {
            let text =
                format!("undo each power change that was not requested from baton ({count} seen)");
            found.insert((Kind::Correction, text));
        }
        let has_difference = self.found.iter().any(|(kind, _)| *kind == Kind::Difference);
        if self.differs_since.is_some() && !has_difference {
            let text = "its power state differs from Ironic's, but not yet for --grace";
            found.insert((Kind::Note, text.into()));
        }
        found
    }
}

/// Compares the hardware, where both sides know it.
fn differences(node: &IronicNode, seen: &Seen) -> Vec<String> {
    let (fields, hardware, boot) = (&node.fields, &seen.hardware, seen.boot);
    let properties = &fields["properties"];
    let memory = display_text(&properties["memory_mb"]).parse().ok();
    let is_far = |mb: &u64| memory.is_some_and(|own| mb.abs_diff(own) > mb / MEMORY_TOLERANCE);
    let pairs = [
        (
            "memory_mb",
            properties,
            json!(hardware.memory_mb.filter(is_far)),
        ),
        ("cpu_arch", properties, json!(hardware.cpu_arch)),
        (
            "boot_mode",
            fields,
            json!(boot.and_then(|boot| Some(boot.mode?.as_str()))),
        ),
        (
            "secure_boot",
            fields,
            json!(boot.and_then(|boot| boot.secure_boot)),
        ),
    ];
    let mut found = Vec::new();
    for (key, record, actual) in pairs {
        if !record[key].is_null() && !actual.is_null() && record[key] != actual {
            let [recorded, actual] = [&record[key], &actual].map(display_text);
            found.push(format!("{key}: Ironic has {recorded}, the BMC {actual}"));
        }
    }
    // Many BMCs list only some of the cards, so one in common is enough.
    let is_listed = |mac: &String| hardware.ports.iter().any(|port| *port.mac == **mac);
    if let (Some(recorded), Some(listed)) = (node.macs.first(), hardware.ports.first())
        && !node.macs.iter().any(is_listed)
    {
        found.push(format!(
            "ports: none in common; Ironic has {recorded}, the BMC {}",
            listed.mac
        ));
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Ironic has `power on` and `further` at the seconds 0 and 200. Returns whether it counts that
    /// the machine was read as off from second `first` to `last`.
    fn is_reported(further: Option<(&str, Value)>, [first, last]: [u64; 2]) -> bool {
        let start = Instant::now();
        let at = |second| start + Duration::from_secs(second);
        let mut fields =
            json!({"power_state": "power on", "provision_state": "active", "maintenance": false});
        if let Some((key, value)) = further {
            fields[key] = value;
        }
        let mut machine = Machine {
            ironic: Some(IronicNode::default()),
            ..Machine::default()
        };
        for (now, first, last) in [(0, 0, 0), (200, first, last)] {
            let power = Power {
                state: PowerState::Off,
                first: at(first),
                last: at(last),
            };
            machine.compare(&fields, Some(power), at(now), Duration::from_secs(180));
        }
        !machine.found.is_empty()
    }

    #[test]
    fn only_a_lasting_difference_of_an_idle_node_is_reported() {
        assert!(is_reported(None, [0, 190]));
        assert!(!is_reported(None, [0, 100]), "the last read is too old");
        assert!(!is_reported(None, [100, 190]), "it was on in between");
        for further in [
            ("maintenance", json!(true)),
            ("reservation", json!("host")),
            ("target_power_state", json!("power off")),
            ("provision_state", json!("clean wait")),
            ("power_state", Value::Null),
        ] {
            assert!(!is_reported(Some(further.clone()), [0, 190]), "{further:?}");
        }
    }
}
