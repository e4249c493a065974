//! The JSON that the BMC simulator's control endpoint returns for machines, injected faults and
//! journals. A journal is a machine's log of power commands and power changes.

use crate::bmc::Bmc;
use crate::farm::Shared;
use crate::firmware::Component;
use crate::journal::{Entry, JournalEvent};
use baton_model::machine::PowerReading;
use serde_json::{Value, json};

/// Number of recent edges (actual changes of the power) in the details of one machine. The journal
/// route shows all edges that are still stored.
const RECENT: usize = 16;

const fn power(reading: PowerReading) -> &'static str {
    match reading {
        PowerReading::On => "on",
        PowerReading::Off => "off",
        PowerReading::PoweringOn => "powering-on",
        PowerReading::PoweringOff => "powering-off",
        PowerReading::Paused => "paused",
        PowerReading::Unknown => "unknown",
    }
}

/// Returns a machine's entry in the machine list.
pub(super) fn summary(farm: &Shared, machine: u32) -> Option<Value> {
    let info = farm.info(machine)?;
    let now = farm.now();
    let mut bmc = farm.bmc(machine)?;
    Some(json!({
        "machine": machine, "name": info.name, "personality": info.personality,
        "ipmi": info.ipmi, "redfish": info.redfish, "redfish_system_id": info.redfish_system_id,
        "power": power(bmc.core.machine.power(now)),
        "faults": faults(&bmc),
        "edges": bmc.core.machine.journal(now).edges(),
    }))
}

/// Everything about one machine.
pub(super) fn details(farm: &Shared, machine: u32) -> Option<Value> {
    let mut view = summary(farm, machine)?;
    let now = farm.now();
    let mut bmc = farm.bmc(machine)?;
    let ipmi: Vec<_> = bmc
        .ipmi()
        .each_session()
        .map(|(id, user)| json!({"id": id, "user": user}))
        .collect();
    let redfish: Vec<_> = bmc
        .redfish()
        .sessions
        .iter()
        .map(|(id, user)| json!({"id": id, "user": user}))
        .collect();
    bmc.settle(now);
    let versions = Component::ALL.map(|one| (one.name(), bmc.core.version(one)));
    view["firmware"] = versions.into_iter().collect();
    view["now_ms"] = now.0.into();
    view["sessions"] = json!({"ipmi": ipmi, "redfish": redfish});
    view["locked_until_ms"] = json!(bmc.core.guard.locked_until(now).map(|until| until.0));
    let events = &bmc.redfish().subscriptions;
    let destinations = Vec::from_iter(events.destinations());
    view["events"] = json!({"streams": events.streams(), "subscriptions": destinations});
    view["counters"] = json!(bmc.core.counters);
    let writes = bmc.core.writes.iter();
    view["writes"] = writes.map(|(user, count)| (&**user, *count)).collect();
    let boot = bmc.redfish().boot.clone();
    view["boot"] = json!({
        "target": boot.target, "enabled": boot.enabled, "mode": boot.mode, "secure": bmc.redfish().secure_boot,
    });
    view["ipmi_boot_flags"] = json!(bmc.ipmi().boot_flags());
    let journal = bmc.core.machine.journal(now);
    view["commands"] = journal.commands().into();
    let mut recent: Vec<_> = journal.kept_edges().map(|(one, _)| entry(one)).collect();
    recent.drain(..recent.len().saturating_sub(RECENT));
    view["recent_edges"] = recent.into();
    Some(view)
}

/// The faults of a BMC.
pub(super) fn faults(bmc: &Bmc) -> Value {
    bmc.core
        .faults
        .iter()
        .map(|(fault, since)| {
            let mut shown = json!(fault);
            shown["since_ms"] = since.0.into();
            shown
        })
        .collect()
}

/// Returns a journal entry as JSON.
pub(super) fn entry(entry: &Entry) -> Value {
    let mut shown = json!({
        "seq": entry.seq, "at_ms": entry.at.0, "via": entry.origin.via,
        "user": entry.origin.user.as_deref(), "session": entry.origin.session,
        "remote": entry.origin.remote,
    });
    match entry.event {
        JournalEvent::Edge(edge) => shown["edge"] = json!(edge),
        JournalEvent::Command(action, outcome) => {
            shown["command"] = action.to_string().into();
            shown["outcome"] = json!(outcome);
        }
    }
    shown
}
