//! `baton deploy --kexec` on simulated machines, over iPXE and virtual media.

use super::{CONFIG, Rehearsal};
use crate::support::eventually;
use serde_json::Value;

const MACHINES: usize = 4;

fn allow_kexec(site: &mut Rehearsal) {
    site.succeeds(r"sed -i 's/^\[deploy\]$/&\nkexec = true/' site/baton.toml");
    site.conductor = None;
    site.start_conductor();
}

/// Returns `kexec`, or the boot device, for each start of a machine.
fn starts(site: &Rehearsal, number: usize) -> Vec<String> {
    let activity = site.machine(number, "/activity");
    let start = |entry: &Value| match entry["event"].as_str()? {
        "boot" => entry["device"].as_str().map(str::to_owned),
        "kexec" => Some("kexec".to_owned()),
        _ => None,
    };
    activity["entries"]
        .as_array()
        .unwrap()
        .iter()
        .filter_map(start)
        .collect()
}

#[test]
#[ignore = "needs programs"]
fn systems_start_by_kexec_on_a_site_with_the_option_although_the_conductor_is_killed() {
    let mut site = Rehearsal::enroll("--ipmi 2 --redfish 2 --step-ms 200");
    let deploy = format!("{} --kexec", site.shown("baton deploy"));
    let (has_succeeded, refusal) = site.run(&deploy);
    assert!(!has_succeeded && refusal.contains("`kexec = true`"));
    assert_eq!(site.machine(0, "/disk")["writes"], 0);

    allow_kexec(&mut site);
    let _interrupted = site.spawn(&deploy);
    eventually("the first jump", || {
        (0..MACHINES).find(|number| starts(&site, *number).contains(&"kexec".to_owned()))
    });
    site.conductor = None;
    site.start_conductor();
    let printed = site.succeeds(&deploy);
    for number in 0..MACHINES {
        let name = format!("sim-{number:05}");
        assert!(
            printed
                .lines()
                .any(|line| line.contains(&name) && line.contains("started by kexec"))
        );
        let starts = starts(&site, number);
        assert_eq!(starts.last().unwrap(), "kexec", "{starts:?}");
        assert_eq!(site.machine(number, "/disk")["writes"], 1);
    }

    let node = format!("baton node sim-00003 {CONFIG}");
    assert!(site.succeeds(&node).contains("has not run yet"));
    site.succeeds(&format!("baton power reboot sim-00003 {CONFIG}"));
    assert!(!site.succeeds(&node).contains("has not run yet"));
    eventually("a boot from the disk", || {
        (starts(&site, 3).last()? == "disk").then_some(())
    });
}

#[test]
#[ignore = "needs programs"]
fn a_canary_boots_through_the_firmware() {
    let mut site = Rehearsal::enroll("--ipmi 0 --redfish 3 --personality idrac --step-ms 50");
    allow_kexec(&mut site);
    site.succeeds(&format!(
        "{} --kexec --detach --canary",
        site.shown("baton deploy")
    ));
    site.succeeds(&format!("baton rollout follow 1 {CONFIG}"));
    let mut last = Vec::from_iter((0..3).map(|number| starts(&site, number).pop().unwrap()));
    last.sort();
    assert_eq!(last, ["disk", "kexec", "kexec"]);
}
