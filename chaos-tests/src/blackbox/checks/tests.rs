//! Tests of the checks of provisioning flows and grey failures. Each check must accept a correct
//! history of events, and must report a violation for an incorrect variant of that history.

use super::{
    active, asked_for, at_rest, cleaned, held, jobs, networks, obeyed, reported, stays_on, survived,
};
use crate::blackbox::flows::{Flow, Interruption, Journal, Kind, NetworkChange};
use crate::blackbox::history::{Call, ClientRequest, ClientResult};
use crate::blackbox::services::{Entry, MACHINES, PowerActivity};
use crate::blackbox::views;
use crate::blackbox::world::{self, Injection, Outcome, Probe, ProbeResult, Records};
use baton_bmc_sim::activity::{self, Device, Event, Harm};
use serde_json::json;

/// A flow with one event each second.
fn flow(kind: Kind, state: &str, events: Vec<Event>) -> Flow {
    let entry = |(seq, event)| activity::Entry {
        seq,
        at_ms: seq * 1000,
        event,
    };
    Flow {
        name: "f0".to_owned(),
        kind,
        start: 0,
        end: 60_000,
        interruption: None,
        node: json!({"provision_state": state}),
        fast_track: false,
        journal: Journal {
            activity: (1..).zip(events).map(entry).collect(),
            ..Journal::default()
        },
        since: 0,
        began: 0,
        tenant: Some("tenant-a".to_owned()),
        networks: Vec::new(),
        is_token_valid: false,
        repaired_after: None,
    }
}

fn switch_off(flow: &mut Flow, at: u64) {
    let (by, event) = (Some(1), PowerActivity::Edge("off".to_owned()));
    flow.journal.power.push(Entry {
        machine: 0,
        number: 1,
        at,
        by,
        event,
    });
}

fn finished(step: &str) -> Event {
    Event::StepFinished {
        step: step.to_owned(),
    }
}

#[track_caller]
fn finds(found: Option<String>, expected: &str) {
    assert!(
        found.as_ref().is_some_and(|text| text.contains(expected)),
        "{found:?}"
    );
}

#[test]
fn only_an_erasure_in_the_flow_makes_a_node_available() {
    let mut provided = flow(Kind::Provide, "available", vec![finished("erase_devices")]);
    assert_eq!(cleaned::check(&provided), None);
    provided.began = 2000;
    finds(cleaned::check(&provided), "not erased");
}

#[test]
fn each_part_of_active_is_checked() {
    let boot = |device| Event::Boot { device };
    let events = vec![
        Event::MediumInserted,
        boot(Device::Medium),
        finished("write_image"),
        Event::MediumEjected,
        boot(Device::Disk),
    ];
    let mut deployed = flow(Kind::Deploy, "active", events);
    assert_eq!(active::check(&deployed), None);
    for (index, expected) in [(2, "image"), (3, "medium"), (4, "ramdisk")] {
        let mut without = deployed.clone();
        without.journal.activity.remove(index);
        finds(active::check(&without), expected);
    }
    deployed.is_token_valid = true;
    finds(active::check(&deployed), "token");
    switch_off(&mut deployed, 9000);
    finds(active::check(&deployed), "is off");
    assert_eq!(stays_on::check(&deployed), None);
    deployed.node["disable_power_off"] = true.into();
    finds(stays_on::check(&deployed), "switched off");
}

#[test]
fn a_job_is_sent_again_only_if_its_file_never_came_and_is_not_cut_off() {
    let job = || "bios-9".to_owned();
    let received = || Event::JobReceived {
        job: job(),
        accepted: true,
    };
    let running = Event::JobRunning {
        job: job(),
        for_ms: 4000,
    };
    let events = vec![
        received(),
        Event::JobNotFetched { job: job() },
        received(),
        running,
    ];
    let mut updated = flow(Kind::Firmware, "manageable", events);
    switch_off(&mut updated, 8000);
    assert_eq!(jobs::check(&updated), None);
    switch_off(&mut updated, 7000);
    finds(jobs::check(&updated), "3000 ms into the job");
    updated.journal.activity.remove(1);
    finds(jobs::check(&updated), "twice");
    let harm = Event::Harm {
        harm: Harm::BmcReset,
        job: job(),
    };
    finds(
        jobs::check(&flow(Kind::Firmware, "manageable", vec![harm])),
        "BmcReset",
    );
}

#[test]
fn a_machine_at_rest_is_in_the_networks_of_its_state() {
    for (state, network, is_right) in [
        ("active", Some("tenant-a"), true),
        ("active", Some("tenant-b"), false),
        ("active", None, false),
        ("available", None, true),
        ("available", Some("cleaning"), false),
        ("deploy failed", Some("tenant-a"), false),
    ] {
        let mut ended = flow(Kind::Deploy, state, Vec::new());
        ended.networks.extend(network.map(str::to_owned));
        let found = networks::left_behind(&ended);
        assert_eq!(found.is_none(), is_right, "{state}: {found:?}");
    }
}

#[test]
fn only_a_late_request_that_is_repaired_in_time_may_join_two_tenants() {
    let count = |late, repaired_at: Option<u64>| {
        let change = |at_ms, networks: &[&str], late| NetworkChange {
            at_ms,
            host: "node".to_owned(),
            networks: networks.iter().map(|name| (*name).to_owned()).collect(),
            sender: "c1".to_owned(),
            late,
        };
        let mut changes = vec![change(0, &["tenant-a", "tenant-b"], late)];
        changes.extend(repaired_at.map(|at| change(at, &["tenant-b"], false)));
        networks::two_tenants(&changes).len()
    };
    assert_eq!(count(true, Some(30_000)), 0);
    assert_eq!(count(true, Some(200_000)), 1);
    assert_eq!(count(true, None), 1);
    assert_eq!(count(false, Some(1)), 1);
}

#[test]
fn a_flow_fails_only_for_a_reason() {
    let check = |flow: &Flow| at_rest::check(&Records::default(), flow);
    finds(
        check(&flow(Kind::Deploy, "wait call-back", Vec::new())),
        "did not come to rest",
    );
    let running = Event::JobRunning {
        job: "bios-9".to_owned(),
        for_ms: 1,
    };
    let mut failed = flow(Kind::Firmware, "clean failed", vec![running]);
    finds(check(&failed), "nothing explains");
    failed.node["last_error"] = "the job has probably not arrived".into();
    finds(check(&failed), "nothing explains");
    failed.interruption = Some(Interruption::BrokenLock(Some("cleaning".to_owned())));
    finds(check(&failed), "still in `cleaning`");
    failed.interruption = Some(Interruption::BrokenLock(Some("clean failed".to_owned())));
    finds(check(&failed), "not in maintenance");
    failed.node["maintenance"] = true.into();
    assert_eq!(check(&failed), None);
    failed.is_token_valid = true;
    finds(check(&failed), "token");
}

/// Records with one fault, from 10 to 40 s.
fn with_fault(name: &'static str) -> Records {
    let injection = Injection {
        start: 10_000,
        end: 40_000,
        name,
        members: vec![2],
        detail: String::new(),
        outcome: Outcome::Installed,
    };
    Records {
        injections: vec![injection],
        ..Records::default()
    }
}

/// Records with one probe that baton has accepted.
fn with_probe(has_majority: bool, result: ProbeResult) -> Records {
    let mut records = with_fault("delay");
    records.probes.push(Probe {
        machine: 7,
        member: 1,
        start: 11_000,
        has_majority,
        response: ClientResult::Done,
        result,
    });
    records
}

#[test]
fn only_a_lost_majority_excuses_a_machine_that_does_not_obey() {
    let check = |has_majority, result| obeyed::check(&with_probe(has_majority, result)).pop();
    let failed = || ProbeResult::Failed(Ok(vec!["no leader".to_owned()]));
    assert_eq!(check(true, ProbeResult::ObeyedAfter(900)), None);
    assert_eq!(check(false, failed()), None);
    finds(check(true, failed()), "delay: m7 did not obey");
}

#[test]
fn status_lists_a_problem_whenever_a_machine_does_not_obey() {
    for has_majority in [true, false] {
        let check = |result| reported::check(&with_probe(has_majority, result)).pop();
        let failed = |status| check(ProbeResult::Failed(status));
        assert_eq!(check(ProbeResult::ObeyedAfter(900)), None);
        assert_eq!(failed(Ok(vec!["no leader".to_owned()])), None);
        finds(failed(Ok(Vec::new())), "listed no problem");
        finds(failed(Err("timeout".to_owned())), "failed: timeout");
    }
}

#[test]
fn no_conductor_corrects_a_machine_during_a_hold() {
    let check = |machine, at, by| {
        let mut records = with_fault("clock ahead");
        records.holds.push(11_000..20_000);
        let event = PowerActivity::Edge("on".to_owned());
        records.journal.push(Entry {
            machine,
            number: 1,
            at,
            by,
            event,
        });
        held::check(&records).pop()
    };
    finds(check(MACHINES, 12_000, Some(2)), "c2 switched m6 on");
    assert_eq!(check(MACHINES, 12_000, None), None);
    assert_eq!(check(MACHINES, 21_000, Some(2)), None);
    assert_eq!(check(0, 12_000, Some(2)), None);
}

#[test]
fn load_ends_no_conductor() {
    let check = |fault, at| {
        let mut records = with_fault(fault);
        let (member, text) = (3, "ended".to_owned());
        records.exits.push(world::Event { at, member, text });
        survived::check(&records).pop()
    };
    finds(check("memory limit", 12_000), "c3 ended");
    finds(check("large values", 12_000), "c3 ended");
    assert_eq!(check("memory limit", 9000), None);
    assert_eq!(check("full disk", 12_000), None);
}

#[test]
fn a_request_to_a_paused_member_counts_until_shortly_after_the_pause() {
    let idle = json!({"nodes": [{"name": "m0", "power_state": "power on"}]});
    for (member, at, violations) in [(2, 45_000, 0), (2, 52_000, 1), (1, 45_000, 1)] {
        let mut records = with_fault("late network request");
        let times = (0..60_000).step_by(100);
        records.views = times.flat_map(|at| views::of(&idle, at, at)).collect();
        records.calls.push(Call {
            node: "m0".to_owned(),
            member,
            start: 11_000,
            end: 19_000,
            request: ClientRequest::Power("rebooting"),
            result: ClientResult::Unknown(String::new()),
        });
        records.journal.push(Entry {
            machine: 0,
            number: 1,
            at,
            by: Some(2),
            event: PowerActivity::Edge("off".to_owned()),
        });
        let found = asked_for::check(&records);
        assert_eq!(found.len(), violations, "{member}, {at}: {found:?}");
        assert!(found.iter().all(|text| text.contains("rebooting")));
    }
}
