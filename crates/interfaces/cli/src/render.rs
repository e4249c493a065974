//! Renders the responses of a conductor as text for the terminal.

use super::status::{cells, display_text};
use baton_admin_types as wire;
use baton_admin_types::ConductorStatus::{Unknown, Up};
use std::collections::BTreeMap;

/// Maximum number of names in one line. The rest are only counted.
pub(super) const NAMES_MAX: usize = 5;

/// Formats a duration for people: `3 min 12 s`.
pub(super) fn span(ms: u64) -> String {
    let seconds = ms / 1000;
    let (days, hours) = (seconds / 86_400, seconds / 3600 % 24);
    match (days, hours, seconds / 60 % 60, seconds % 60) {
        (0, 0, 0, s) => format!("{s} s"),
        (0, 0, m, s) => format!("{m} min {s} s"),
        (0, h, m, _) => format!("{h} h {m} min"),
        (d, h, ..) => format!("{d} d {h} h"),
    }
}

/// Formats the first few of `names`, followed by the number of omitted names. `all` is the total
/// number of names.
pub(super) fn names(names: &[Box<str>], all: u64) -> String {
    let mut shown: Vec<String> = names.iter().take(NAMES_MAX).map(display_text).collect();
    let others = all.saturating_sub(u64::try_from(shown.len()).unwrap_or(u64::MAX));
    if others > 0 && !shown.is_empty() {
        shown.push(format!("and {others} more"));
    }
    shown.join(", ")
}

/// Formats counts, such as `3 on, 2 off`.
fn counts(map: &BTreeMap<String, u64>) -> String {
    let counts: Vec<String> = map.iter().map(|(name, n)| format!("{n} {name}")).collect();
    counts.join(", ")
}

/// Formats the fleet summary, followed by each problem that needs attention and its remedy.
pub(super) fn fleet(
    summary: &wire::Summary,
    members: &wire::Members,
    problems: &[wire::Problem],
) -> String {
    let conductors = &members.members;
    let up = conductors.iter().filter(|one| one.status == Some(Up));
    let mut lines = Vec::from_iter(
        summary
            .site
            .iter()
            .map(|site| format!("site        {}", display_text(site))),
    );
    lines.push(format!("nodes       {}", summary.nodes));
    let kinds = [&summary.power_state, &summary.provision_state].map(counts);
    let kinds = kinds.iter().filter(|kinds| !kinds.is_empty());
    lines.extend(kinds.map(|kinds| format!("            {kinds}")));
    if summary.maintenance > 0 {
        lines.push(format!(
            "            {} in maintenance (selector `maintenance=yes`; unless listed below, `baton maintenance off NAME` ends it)",
            summary.maintenance
        ));
    }
    let (up, all) = (up.count(), conductors.len());
    lines.push(
        if conductors.iter().any(|one| one.status == Some(Unknown)) {
            format!("conductors  {all}; their status is unknown without a leader")
        } else {
            format!("conductors  {up} of {all} up")
        },
    );
    lines.push(if problems.is_empty() {
        "nothing needs attention".to_owned()
    } else {
        "\nneeds attention".to_owned()
    });
    for problem in problems {
        let count = problem.count;
        let headline = display_text(&problem.headline);
        let mut line = match headline.strip_prefix(&format!("{count} ")) {
            Some(rest) => format!("{count:>6} {rest}"),
            None => format!("       {headline}"),
        };
        if let Some(since) = problem.since.as_deref() {
            line = format!("{}, since {since}", line.trim_end_matches('.'));
        }
        lines.push(line);
        let names = names(&problem.names, count);
        lines.extend((!names.is_empty()).then(|| format!("       {names}")));
        let select = problem.select.as_deref();
        lines.extend(select.map(|select| format!("       selector: '{select}'")));
        lines.push(format!("       {}", display_text(&problem.help)));
    }
    lines.join("\n")
}

/// The operation that holds a lock: `node deployment (active, step deploy.write_image)`.
fn operation(lock: &wire::Lock) -> String {
    let [purpose, action] = cells![lock.purpose, lock.action];
    match lock.step.as_deref() {
        Some(step) => format!("{purpose} ({action}, step {step})"),
        None => format!("{purpose} ({action})"),
    }
}

/// Returns the fields of a record that `baton edit --set` can change, in the form of that option.
fn settings(record: &serde_json::Value) -> Vec<String> {
    use serde_json::Value::{Array, Null, Object, String as Text};
    let assignment = |field: &str, value: &serde_json::Value| match value {
        Null => None,
        Array(items) if items.is_empty() => None,
        Text(text) => (!text.is_empty()).then(|| format!("{field}={text}")),
        other => Some(format!("{field}:={other}")),
    };
    let (mut lines, mut interfaces) = (Vec::new(), Vec::new());
    for (field, value) in record.as_object().into_iter().flatten() {
        match value {
            _ if field.ends_with("_interface") => interfaces.extend(assignment(field, value)),
            _ if !baton_inventory::is_setting(field) && !field.starts_with("protected") => {}
            Object(map) => lines.extend(
                map.iter()
                    .filter_map(|(key, value)| assignment(&format!("{field}/{key}"), value)),
            ),
            _ => lines.extend(assignment(field, value)),
        }
    }
    lines.extend(interfaces.chunks(3).map(|some| some.join(" ")));
    lines
}

/// Formats the state, running operation and recent events of a node. `record` is the node in the
/// Bare Metal API, or null.
pub(super) fn node(
    node: &wire::Node,
    record: &serde_json::Value,
    hardware: &[(&str, Vec<String>)],
) -> String {
    let unknown = wire::Live::default();
    let live = node.live.as_ref().unwrap_or(&unknown);
    let [name, uuid] = cells![node.name, node.uuid];
    let mut lines = vec![format!("{name} ({uuid})")];
    // Indent continuation lines, so that a line feed in a value cannot fake another field.
    let mut line = |name: &str, text: String| {
        let text = text.replace('\n', &format!("\n{:14}", ""));
        lines.push(format!("  {name:<11} {text}"));
    };
    let mut power = display_text(&node.power_state);
    if let Some(wire::PowerSource { cause, at, .. }) = &node.power_state_from {
        power = format!("{power}, since {} by {cause}", display_text(at));
    }
    line("state", display_text(&node.provision_state));
    line("power", power);
    if let Some(system) = &node.system {
        let port = system.port.as_deref();
        let port = port.map_or_else(String::new, |mac| format!(", port {mac}"));
        let text = match (&system.address, &system.started_at) {
            (Some(address), Some(at)) => format!("came up at {address} on {at}{port}"),
            _ => format!("has not reported a start{port}"),
        };
        line("system", text);
        if system.boot_loader_is_untried {
            let text = "has not run yet, because kexec has started the system; `baton power reboot` tries it";
            line("boot loader", text.to_owned());
        }
    }
    if let Some(held) = &node.held {
        let (expected, why) = (&held.expected, &held.explanation);
        let fault = held.fault.as_deref();
        let fault = fault.map_or_else(String::new, |fault| format!(": {fault}"));
        let text = format!("{expected}; not corrected because {why}{fault}");
        line("expected", text);
    }
    if let Some(request) = node.queued.as_deref() {
        line("queued", format!("{request}, until its turn in the rack"));
    }
    line("rack", display_text(&node.rack));
    if let Some(health) = node.health.as_deref() {
        line("health", health.to_owned());
    }
    let reason = |key: &str| match &record[key] {
        serde_json::Value::Null => String::new(),
        text => format!(", reason: {}", display_text(text)),
    };
    if node.maintenance {
        let fault = display_text(&node.fault);
        line(
            "maintenance",
            format!("yes, fault: {fault}{}", reason("maintenance_reason")),
        );
    }
    for protection in &node.protections {
        let holder = protection.holder.as_deref();
        let holder = holder.map_or_else(String::new, |user| format!(" by {user}"));
        let reason = protection.reason.as_deref();
        let reason = reason.map_or_else(String::new, |reason| format!(": {reason}"));
        let (kind, since) = (&protection.kind, display_text(&protection.since));
        line(
            "protection",
            format!("{kind}{holder} since {since}{reason}. {}", protection.help),
        );
    }
    for (action, name) in [("on", "cannot start"), ("deploy", "cannot deploy")] {
        if let Some(refusal) = node.refusals.get(action) {
            line(name, display_text(refusal));
        }
    }
    if record["retired"] == true {
        line("retired", format!("yes{}", reason("retired_reason")));
    }
    line("conductor", display_text(&node.conductor));
    if let Some(lock) = &node.lock {
        let (age, request) = (span(lock.age_ms), display_text(&lock.request_id));
        let text = format!("{} for {age}, request {request}", operation(lock));
        line("operation", text);
    }
    if let Some(what) = live.waiting_for.as_deref() {
        line("waiting for", what.to_owned());
    }
    match live.confirmed_age_ms {
        Some(confirmed) => line("last read", format!("{} ago", span(confirmed))),
        None => line("last read", "not yet by this conductor".to_owned()),
    }
    match (live.events.as_deref(), live.no_events_because.as_deref()) {
        (Some(how), _) => line("events", format!("by {how}")),
        (None, Some(why)) => line("events", format!("none: {why}")),
        (None, None) => {}
    }
    for (name, value) in [
        ("last error", node.last_error.as_deref()),
        ("BMC", live.bmc_error.as_deref()),
        ("unknown", node.live_unknown_because.as_deref()),
    ] {
        if let Some(text) = value {
            line(name, text.to_owned());
        }
    }
    if matches!(&node.previous_password, Some(previous) if previous.in_use) {
        let text = "with the previous password; the BMC refuses the one in driver_info";
        line("login", text.to_owned());
    }
    for host in &node.unreachable_from {
        line("route", format!("conductor {host} cannot reach the BMC"));
    }
    if let Some(wire::RefusedLogin { username: user, .. }) = &node.login_refused {
        line(
            "login",
            format!(
                "refused for user `{user}`; run `baton password set`, or `baton maintenance off` to try again"
            ),
        );
    }
    for (name, texts) in hardware {
        for (row, text) in texts.iter().enumerate() {
            line(if row == 0 { name } else { "" }, text.clone());
        }
    }
    for (row, text) in settings(record).into_iter().enumerate() {
        line(if row == 0 { "settings" } else { "" }, text);
    }
    for event in &live.timeline {
        let [at, what] = cells![event.at, event.what];
        lines.push(format!("  {at}  {what}"));
    }
    lines.join("\n")
}

/// Formats the node locks, the oldest first.
pub(super) fn locks(locks: &wire::Locks) -> String {
    let held = &locks.locks;
    if held.is_empty() {
        return "no node is locked".to_owned();
    }
    let row = |lock: &wire::Lock| {
        let late = if lock.overdue {
            ", past its deadline"
        } else {
            ""
        };
        let job = if lock.break_warning.is_some() {
            "; the BMC may be writing"
        } else {
            ""
        };
        let [name, uuid, holder] = cells![lock.name, lock.node, lock.holder];
        let node = if lock.name.is_none() { uuid } else { name };
        let (operation, age) = (operation(lock), span(lock.age_ms));
        format!("{node}  {operation} by {holder} for {age}{late}{job}")
    };
    held.iter().map(row).collect::<Vec<_>>().join("\n")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::with_defaults;
    use serde_json::json;

    #[test]
    fn what_is_wrong_is_listed_and_nothing_else() {
        let summary =
            json!({"nodes": 9, "power_state": {"power on": 9}, "provision_state": {"active": 9}});
        let summary = with_defaults(&summary);
        let members =
            ["up", "down"].map(|status| with_defaults::<wire::Member>(&json!({"status": status})));
        let members = with_defaults(&json!({"members": members}));
        let calm = fleet(&summary, &members, &[]);
        assert!(calm.ends_with("nothing needs attention"), "{calm}");
        let names: Vec<String> = (0..7).map(|n| format!("r{n}")).collect();
        let problem = json!({"count": 5000, "headline": "5000 BMCs refuse the login", "names": names, "help": "Correct them."});
        let text = fleet(&summary, &members, &[with_defaults(&problem)]);
        for part in [
            "1 of 2 up",
            "  5000 BMCs refuse the login\n",
            "r0, r1, r2, r3, r4, and 4995 more\n",
            "Correct them.",
        ] {
            assert!(text.contains(part), "{part}: {text}");
        }
    }

    #[test]
    fn a_node_tells_what_it_waits_for() {
        let mut known = json!({
            "name": "rack1-07", "provision_state": "wait call-back", "power_state": "power on",
            "conductor": "c1", "last_error": null,
            "lock": {"purpose": "node deployment", "action": "deploy", "age_ms": 192_000, "request_id": "req-1"},
            "live": {
                "waiting_for": "the machine to boot the ramdisk", "confirmed_age_ms": 3000,
                "timeline": [{"at": "12:00", "what": "sent to the BMC: power on"}],
            },
        });
        known["lock"] = json!(with_defaults::<wire::Lock>(&known["lock"]));
        known["live"] = json!(with_defaults::<wire::Live>(&known["live"]));
        let text = node(&with_defaults(&known), &serde_json::Value::Null, &[]);
        for part in [
            "deploy) for 3 min 12 s",
            "waiting for the machine",
            "12:00  sent to the BMC",
        ] {
            assert!(text.contains(part), "{part}: {text}");
        }
    }
}
