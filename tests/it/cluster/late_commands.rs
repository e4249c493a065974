//! Tests of late commands. A conductor checks its lease (its time-limited right to manage nodes)
//! right before it sends a command to a BMC. These tests pause the conductor between the check and
//! the sending, and resume it after other conductors have taken over its nodes. The late command
//! must change nothing on the machine, because the BMC itself refuses it.

#![expect(clippy::expect_used, reason = "helpers of tests")]

use crate::support::{Dev, Timers, eventually, exchange, get};
use rustix::process::Signal;
use serde_json::Value;
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::time::Instant;

fn commands(dev: &Dev, name: &str) -> Value {
    let number = dev.machine(name)["machine"].clone();
    let path = format!("/v1/machines/{number}/journal?after=0");
    get(dev.control(), &path).expect("the simulator answers")["entries"].clone()
}

fn request_power(port: u16, name: &str, target: &str) {
    eventually(&format!("{name} to accept {target}"), || {
        let path = format!("/v1/nodes/{name}/states/power");
        exchange(port, "PUT", &path, &format!("{{\"target\":\"{target}\"}}"))
    });
}

fn settle(dev: &Dev, conductor: u8, names: &[String], power: &str) {
    eventually(&format!("{names:?} to be {power}"), || {
        let nodes = dev.nodes(conductor);
        let settled = |name: &String| {
            let node = &nodes[name];
            node["power_state"] == power && node["reservation"].is_null()
        };
        (!nodes.is_empty() && names.iter().all(settled)).then_some(())
    });
}

#[test]
#[ignore = "slow"]
fn a_conductor_stopped_before_the_packet_and_continued_after_takeover_changes_nothing() {
    stopped_before_the_packet(Duration::ZERO);
}

/// Pauses a conductor right before it sends two power commands. The pause lasts until other
/// conductors have finished these power changes, and no less than `at_least`.
fn stopped_before_the_packet(at_least: Duration) {
    let data = tempfile::tempdir().expect("a directory");
    let mut dev = Dev::start_timed(Timers::Default, 12, data.path(), &[], &[]);

    // Restart a conductor that manages both an IPMI node and a Redfish node, with a test hook that
    // can block its power commands.
    let owned = |dev: &Dev, conductor: u8| -> BTreeMap<String, Vec<String>> {
        let mut by_driver = BTreeMap::<String, Vec<String>>::new();
        for (name, node) in dev.nodes(conductor % 3 + 1) {
            if node["conductor"] == format!("conductor-{conductor}").as_str() {
                let driver = node["driver"].as_str().unwrap_or_default().to_owned();
                by_driver.entry(driver).or_default().push(name);
            }
        }
        by_driver
    };
    let victim = eventually("a conductor with both kinds of machines", || {
        (1..=3).find(|conductor| owned(&dev, *conductor).len() == 2)
    });
    let survivor = victim % 3 + 1;
    let names: Vec<String> = owned(&dev, victim)
        .into_values()
        .filter_map(|names| names.into_iter().next())
        .collect();
    let hold = data.path().join("hold");
    let command = dev.kill(victim);
    dev.restart_with(&command, &[("BATON_HOLD_WRITES", &hold)]);
    // Until the session of the dead process ends, the records still name its conductor, and the
    // others can take the nodes over. Only a process with a session of its own reads the machines.
    for name in &names {
        eventually("the new process to manage the node", || {
            let node = get(dev.admin(victim), &format!("/admin/v1/nodes/{name}"))?;
            let is_read = node["live"]["confirmed_at"].is_string();
            (is_read && node["conductor"] == format!("conductor-{victim}")).then_some(())
        });
    }

    // Block both power commands after they have been recorded in the Raft log and have passed the
    // last lease check. Then pause the process.
    std::fs::write(&hold, "").expect("writable");
    for name in &names {
        request_power(dev.api(survivor), name, "power on");
    }
    let reached = hold.with_file_name("hold.reached");
    eventually("both commands to be held", || {
        let text = std::fs::read_to_string(&reached).ok()?;
        (text.lines().count() == 2).then_some(())
    });
    dev.signal_restarted(Signal::STOP);
    let stopped = Instant::now();

    // The other conductors finish the power-on, and then the user powers the machines off.
    settle(&dev, survivor, &names, "power on");
    for name in &names {
        request_power(dev.api(survivor), name, "power off");
    }
    settle(&dev, survivor, &names, "power off");
    let before: Vec<Value> = names.iter().map(|name| commands(&dev, name)).collect();

    #[expect(
        clippy::disallowed_methods,
        reason = "the length of the stop is what is tried here"
    )]
    std::thread::sleep(at_least.saturating_sub(stopped.elapsed()));
    std::fs::remove_file(&hold).expect("removable");
    dev.signal_restarted(Signal::CONT);
    let ended = hold.with_file_name("hold.ended");
    let text = eventually("the late commands to end", || {
        let text = std::fs::read_to_string(&ended).ok()?;
        (text.lines().count() == 2).then_some(text)
    });
    assert!(
        text.lines().all(|line| line.contains(": Err(")),
        "a late command succeeded: {text}"
    );
    eventually("it to be alive again", || {
        (owned(&dev, victim).len() == 2).then_some(())
    });
    let after: Vec<Value> = names.iter().map(|name| commands(&dev, name)).collect();
    assert_eq!(before, after, "a late command reached a machine");
    for name in &names {
        assert_eq!(dev.machine(name)["power"], "off");
    }
    // The resumed conductor works normally again.
    for name in &names {
        request_power(dev.api(victim), name, "power on");
    }
    settle(&dev, survivor, &names, "power on");
    dev.stop();
}

mod nightly {
    use super::*;

    /// A pause far beyond every timeout of sessions, elections and commands. The test runs in
    /// parallel with the other process tests.
    /// Quicker: `a_conductor_stopped_before_the_packet`.
    #[test]
    #[ignore = "slow"]
    fn the_same_after_a_minute() {
        stopped_before_the_packet(Duration::from_secs(60));
    }
}
