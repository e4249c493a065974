//! Stages faults on real conductors, and checks that the rules of `docs/alerts.yml` fire. The tests
//! of some faults do that themselves.

#![expect(clippy::unwrap_used, reason = "helpers of tests")]

use crate::support::{
    Dev, GRAFANA, Monitor, RULES, Timers, eventually, exchange, get, outcome, reaches, rewrite,
};
use baton_cluster::peer::certs::{CertsRequest, make};
use baton_model::ids::WallMs;
use rustix::process::Signal;
use serde_json::{Value, json};
use std::process::Command;

fn names(numbers: std::ops::Range<usize>) -> impl Iterator<Item = String> + Clone {
    numbers.map(|number| format!("sim-{number:05}"))
}

fn baton(dev: &Dev, line: &str) {
    let output = dev.baton(1, &Vec::from_iter(line.split(' ')));
    assert!(output.status.success(), "{line}: {output:?}");
}

fn inject(dev: &Dev, machines: &str, fault: &Value) {
    let body = json!({"machines": machines, "faults": fault});
    exchange(dev.control(), "PUT", "/v1/faults", &body.to_string()).unwrap();
}

#[test]
fn each_rule_is_named_by_a_test() {
    let mut grep = Command::new("grep");
    let tests = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/it");
    let (_, tested) = outcome(grep.args(["-rhoE", "--include=*.rs", "\"Baton[A-Za-z]+\"", tests]));
    let rules = RULES
        .lines()
        .filter_map(|line| line.split_once("- alert: "));
    let untested =
        Vec::from_iter(rules.filter(|(_, name)| !tested.contains(&format!("\"{name}\""))));
    assert!(
        untested.is_empty() && RULES.contains("- alert: "),
        "{untested:?}"
    );
}

#[test]
#[ignore = "needs programs"]
fn a_healthy_site_is_calm_and_failures_and_lost_conductors_raise_alerts() {
    let data = tempfile::tempdir().unwrap();
    let dev = Dev::start_timed(Timers::Takeover, 12, data.path(), &[], &[]);
    for name in names(0..12) {
        reaches(&dev, 1, &name, "available");
    }
    let mut monitor = Monitor::of_dev(&dev);
    monitor.await_calm();
    let grafana: Value = serde_json::from_str(GRAFANA).unwrap();
    for panel in grafana["panels"].as_array().unwrap() {
        let query = panel["targets"][0]["expr"].as_str().unwrap();
        assert!(
            monitor.has_data(&query.replace("$site", "a").replace("$job", "baton")),
            "{query}"
        );
    }

    let silent = ("baton_attention", "cause=\"silent_bmc\"", 3.0);
    assert_eq!(monitor.alerts_with(&[silent]), [""; 0]);
    let lasting = monitor.alerts_with(&[silent, ("baton_power_state_stale_nodes", "", 1.0)]);
    assert!(lasting.concat().contains("silent_bmc"), "{lasting:?}");

    // Nova undeploys a failed node at once, so a scrape may never see its state.
    for name in names(0..6) {
        dev.set(
            &name,
            "/instance_info/image_source",
            &format!("http://127.0.0.1:{}/none", dev.control()),
        );
        dev.set(&name, "/instance_info/image_checksum", &"0".repeat(64));
        dev.provision(&name, "active");
    }
    for name in names(6..12) {
        dev.provision(&name, "manage");
        reaches(&dev, 1, &name, "manageable");
        let steps = json!([{"interface": "deploy", "step": "unheard_of"}]);
        let path = format!("/v1/nodes/{name}/states/provision");
        dev.send(
            1,
            "PUT",
            &path,
            &json!({"target": "clean", "clean_steps": steps}),
        );
    }
    monitor.await_alerts(&[
        "BatonDeploymentsFail",
        "BatonCleaningsFail",
        "BatonNeedsAttention",
        "failed_operation",
    ]);

    // No test can stage these quickly, so one value of a real scrape is replaced.
    monitor.await_after(
        20,
        &[
            "BatonTwoClusters",
            "BatonMemoryFills",
            "BatonOpenFilesRunOut",
            "BatonStoreTooLarge",
            "BatonConductorLags",
            "BatonLongRoundTrip",
        ],
        |samples| {
            for ((name, _), value) in samples {
                let replaced = [
                    "cluster_has_intruder",
                    "memory_bytes",
                    "open_files",
                    "store_unreserved_bytes",
                    "cluster_lag_entries",
                    "cluster_round_trip_seconds",
                ];
                if replaced.contains(&name.trim_start_matches("baton_")) {
                    *value = 1e18;
                }
            }
        },
    );

    for (conductor, alert) in [
        (3, "BatonConductorDown"),
        (2, "BatonClusterWithoutLeader"),
        (1, "BatonSilent"),
    ] {
        dev.kill(conductor);
        monitor.await_alerts(&[alert]);
    }
}

#[test]
#[ignore = "needs programs"]
fn a_failed_rack_and_repeated_crashes_raise_critical_alerts_and_orderly_restarts_none() {
    let data = tempfile::tempdir().unwrap();
    let mut dev = Dev::start_with(3, data.path(), &["--conductors=1", "--sync-interval=1"]);
    for name in names(0..3) {
        reaches(&dev, 1, &name, "available");
    }
    let monitor = Monitor::of_dev(&dev);
    let restart = dev.terminate(1);
    let mut start = |signal: Option<Signal>| {
        if let Some(signal) = signal {
            dev.signal_restarted(signal);
            dev.await_restarted_exit();
        }
        dev.restart(&restart);
        eventually("a ready conductor", || get(dev.admin(1), "/readyz"));
        get(dev.admin(1), "/admin/v1/attention")
            .unwrap()
            .to_string()
    };
    for signal in [
        None,
        Some(Signal::TERM),
        Some(Signal::TERM),
        Some(Signal::KILL),
        Some(Signal::KILL),
    ] {
        assert!(!start(signal).contains("crashed"));
    }
    start(Some(Signal::KILL));
    monitor.await_alerts(&["BatonConductorCrashes"]);
    let status = dev.baton(1, &["status"]).stdout;
    assert!(String::from_utf8_lossy(&status).contains("crashed 3 times"));

    baton(&dev, "rack set r1 *");
    inject(&dev, "all", &json!({"kind": "broken", "part": "fan"}));
    monitor.await_alerts(&["BatonRackFails"]);

    baton(&dev, "power off sim-00000 --emergency --lockout");
    baton(&dev, "edit sim-00000 --set disable_power_off:=true --yes");
    let button = json!({"machines": "0", "state": "on"}).to_string();
    exchange(dev.control(), "PUT", "/v1/power", &button).unwrap();
    monitor.await_alerts(&["BatonMachineStillRuns"]);
}

#[test]
#[ignore = "needs programs"]
fn an_expired_certificate_raises_a_critical_alert_and_blocks_no_local_command() {
    let (data, files) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let mut dev = Dev::start_with(1, data.path(), &["--conductors=1"]);
    reaches(&dev, 1, "sim-00000", "available");
    let request = CertsRequest {
        hosts: vec!["conductor-1".into()],
        shared: Vec::new(),
        dir: files.path().to_owned(),
        days: 1,
        ca_days: 36_500,
    };
    make(&request, WallMs(1_000_000_000_000)).unwrap();
    let mut monitor = Monitor::of_dev(&dev);
    let (restart, dir) = (dev.terminate(1), files.path().display());
    let options = format!(
        "[admin]\nca_file = \"{dir}/ca.pem\"\ncert_file = \"{dir}/conductor-1.pem\"\nkey_file = \"{dir}/conductor-1.key\"\n"
    );
    rewrite(&dev.config(1), "[admin]\n", &options);
    dev.restart(&restart);
    eventually("the cause", || {
        let status = dev.baton(1, &["status"]).stdout;
        String::from_utf8_lossy(&status)
            .contains("certificate has expired")
            .then_some(())
    });
    baton(&dev, "power off --emergency sim-00000 --yes");
    // Prometheus gets no sample after the expiry.
    monitor.assume("baton_certificate_expiry_timestamp_seconds", 3600.0);
    monitor.await_after(120, &["BatonCertificateExpired"], |_| {});
}

mod nightly {
    use super::*;
    use crate::cluster::faults::{SMALL_MIB, SmallDisk, faults_library, incarnation};
    use crate::support::rack::{Endpoint, Rack};
    use crate::support::{BATON, succeeds};

    fn switch_off(dev: &Dev, machines: std::ops::Range<usize>) {
        let body =
            json!({"machines": format!("{}-{}", machines.start, machines.end - 1), "state": "off"});
        exchange(dev.control(), "PUT", "/v1/power", &body.to_string()).unwrap();
    }

    /// Quicker: `a_healthy_site_is_calm_and_failures_and_lost_conductors_raise_alerts`.
    #[test]
    #[ignore = "needs programs"]
    fn faults_of_machines_raise_alerts() {
        let data = tempfile::tempdir().unwrap();
        let options = [
            ("BATON__CONDUCTOR__POWER_CORRECTIONS_MAX", "8"),
            ("BATON__DEFAULT__NOTIFICATION_LEVEL", "info"),
            (
                "BATON__DEFAULT__TRANSPORT_URL",
                "rabbit://guest:guest@127.0.0.1:1/",
            ),
        ];
        let dev = Dev::start_configured(16, data.path(), &["--sync-interval=1"], &options);
        for name in names(0..16) {
            reaches(&dev, 1, &name, "available");
        }
        let monitor = Monitor::of_dev(&dev);
        baton(&dev, "power on * --yes");
        monitor.await_alerts(&["BatonNotificationsWait"]);

        for _ in 0..3 {
            eventually("a running machine", || {
                let is_read = dev.nodes(1)["sim-00000"]["reservation"].is_null();
                (dev.machine("sim-00000")["power"] == "on" && is_read).then_some(())
            });
            switch_off(&dev, 0..1);
        }
        monitor.await_alerts(&["BatonMachinesKeepGoingOff"]);
        switch_off(&dev, 1..12);
        monitor.await_alerts(&["BatonManyPowerCorrections", "BatonCorrectionsBraked"]);

        baton(&dev, "corrections hold --reason work");
        switch_off(&dev, 12..13);
        monitor.await_after(13 * 60, &["BatonCorrectionsHeldLong"], |_| {});
        baton(&dev, "corrections hold --reason work --for 1s");
        monitor.await_alerts(&["BatonMachinesLeftAfterHold"]);

        crate::hardware::rollouts::define_baseline(&dev);
        // The node is not active, so the rollout fails.
        let rollout = json!({"runbook": "CUSTOM_WEB", "nodes": {"sim-00014": {"provision_state": "active"}, "sim-00015": {"provision_state": "active"}}, "at_once": 1});
        exchange(
            dev.admin(1),
            "POST",
            "/admin/v1/rollouts",
            &rollout.to_string(),
        )
        .unwrap();
        monitor.await_alerts(&["BatonRolloutStopped"]);

        inject(&dev, "13", &json!({"kind": "broken", "part": "fan"}));
        monitor.await_alerts(&["BatonHardwareCritical", "health"]);
        inject(&dev, "all", &json!({"kind": "silent"}));
        monitor.await_alerts(&["BatonStalePowerStates", "silent_bmc"]);
        monitor.await_alerts(&["BatonManyBmcsFail", "power_failure"]);

        for conductor in dev.conductors() {
            rewrite(
                &dev.config(conductor),
                "[conductor]\n",
                "[conductor]\nconductor_group = \"blue\"\n",
            );
        }
        monitor.await_alerts(&["options_not_in_effect"]);
        dev.conductors()
            .for_each(|one| dev.signal(one, Signal::HUP));
        monitor.await_alerts(&["BatonNodesWithoutConductor"]);
    }

    /// Quicker: `a_healthy_site_is_calm_and_failures_and_lost_conductors_raise_alerts`.
    #[test]
    #[ignore = "needs root"]
    fn faults_of_hosts_raise_alerts() {
        let dir = tempfile::tempdir().unwrap();
        let certificates = dir.path().join("certificates");
        let mut make = Command::new(BATON);
        succeeds(
            make.args("cluster certs c1 c2 c3 --days 10 --out".split(' '))
                .arg(&certificates),
        );
        let _disk = SmallDisk::mount(dir.path().join("c1/data"), SMALL_MIB);
        let places = [(); 3].map(|()| Endpoint::loopback());
        let mut rack = Rack::configure(dir.path(), &places, Some(&certificates));
        let library = faults_library(dir.path());
        for conductor in &mut rack.conductors {
            conductor.preload = Some(library.clone());
        }
        rack.start_all();
        rack.write(1);
        let monitor = Monitor::of_rack(&rack);
        monitor.await_alerts(&["BatonCertificateExpires", "BatonDiskFills"]);

        let fault = |rack: &Rack, name: &str| rack.at(3).dir.join("faults").join(name);
        std::fs::write(fault(&rack, "clock"), "3600").unwrap();
        monitor.await_alerts(&["BatonClockWrong"]);
        std::fs::remove_file(fault(&rack, "clock")).unwrap();
        std::fs::write(fault(&rack, "hang"), "").unwrap();
        rack.write(1);
        monitor.await_alerts(&["BatonSlowDisk", "BatonConductorImpaired"]);
        std::fs::remove_file(fault(&rack, "hang")).unwrap();

        for _ in 0..3 {
            rack.settle();
            let before = incarnation(&rack, 3);
            rack.at(3).signal(Signal::STOP);
            eventually("a takeover", || {
                (!rack.at(1).alive()?.contains("c3")).then_some(())
            });
            rack.at(3).signal(Signal::CONT);
            eventually("a new session", || {
                (incarnation(&rack, 3) > before).then_some(())
            });
        }
        for _ in 0..5 {
            let leader = rack.leader();
            rack.at(leader).cluster_ok(&["transfer-leader"]);
            eventually("another leader", || (rack.leader() != leader).then_some(()));
        }
        monitor.await_alerts(&["BatonConductorFlaps", "BatonManyElections"]);
    }

    /// Quicker: `a_healthy_site_is_calm_and_failures_and_lost_conductors_raise_alerts`.
    #[test]
    #[ignore = "needs programs"]
    fn a_restore_raises_an_alert() {
        let dir = tempfile::tempdir().unwrap();
        let mut dev = Dev::start_with(1, &dir.path().join("dev"), &["--conductors=1"]);
        reaches(&dev, 1, "sim-00000", "available");
        let (monitor, backup) = (Monitor::of_dev(&dev), dir.path().join("backup"));
        baton(&dev, &format!("cluster backup {}", backup.display()));
        baton(&dev, "power on sim-00000");
        let restart = dev.terminate(1);
        std::fs::remove_dir_all(dev.config(1).with_file_name("data")).unwrap();
        baton(&dev, &format!("cluster restore {}", backup.display()));
        dev.restart(&restart);
        monitor.await_alerts(&["BatonRestoredMachinesWait"]);
    }
}
