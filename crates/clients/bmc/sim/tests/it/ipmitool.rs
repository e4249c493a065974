//! Tests of the simulator with `ipmitool`, with cipher suites 3 and 17.

use crate::tool::{self, ToolOutput};
use baton_bmc_sim::fault::Fault;
use baton_bmc_sim::journal::{Edge, Via};
use baton_bmc_sim::{Farm, FarmConfig, Initial, Layout};
use baton_model::machine::PowerReading;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};

async fn farm(layout: Layout) -> Farm {
    let config = FarmConfig {
        ipmi: 3,
        ipmi_layout: layout,
        initial: Initial::On,
        ..FarmConfig::default()
    };
    Farm::start(config).await.unwrap()
}

const ADDRESSES: Layout = Layout::Addresses {
    first: Ipv4Addr::new(127, 1, 0, 1),
    port: 0,
};
const PORTS: Layout = Layout::Ports {
    address: IpAddr::V4(Ipv4Addr::LOCALHOST),
    first: 0,
};

async fn ipmitool(at: SocketAddr, suite: &str, password: &str, command: &[&str]) -> ToolOutput {
    let (host, port) = (at.ip().to_string(), at.port().to_string());
    let mut args = vec![
        "-I", "lanplus", "-H", &host, "-p", &port, "-U", "admin", "-P", password, "-C", suite,
    ];
    args.extend_from_slice(command);
    tool::run("ipmitool", "ipmitool", &args).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs programs"]
async fn power_commands_work_in_both_suites() {
    let farm = farm(ADDRESSES).await;
    for (machine, suite) in [(1, "3"), (2, "17")] {
        let at = farm.machine(machine).unwrap().ipmi.unwrap();
        for (command, state, edges) in [
            ("status", "on", 0),
            ("off", "off", 1),
            ("status", "off", 1),
            ("on", "on", 2),
            ("reset", "on", 3),
            ("diag", "on", 4),
            ("soft", "off", 5),
        ] {
            let output = ipmitool(at, suite, "password", &["power", command]).await;
            assert!(output.ok, "suite {suite}, power {command}: {output:?}");
            let status = ipmitool(at, suite, "password", &["power", "status"]).await;
            assert_eq!(
                status.out,
                format!("Chassis Power is {state}\n"),
                "after {command}"
            );
            let seen = farm
                .with(machine, |bmc, now| bmc.core.machine.journal(now).edges())
                .unwrap();
            assert_eq!(seen, edges, "after {command}");
        }
        farm.with(machine, |bmc, now| {
            let journal = bmc.core.machine.journal(now);
            let kinds: Vec<_> = journal.kept_edges().map(|(_, edge)| edge).collect();
            assert_eq!(
                kinds,
                [Edge::Off, Edge::On, Edge::Reset, Edge::Nmi, Edge::Off]
            );
            for (entry, _) in journal.kept_edges() {
                assert_eq!(entry.origin.via, Via::Ipmi);
                assert_eq!(entry.origin.user.as_deref(), Some("admin"));
                assert!(entry.origin.session.is_some() && entry.origin.remote.is_some());
            }
            assert_eq!(bmc.ipmi().sessions(), 0, "ipmitool closed what it opened");
        });
    }
    assert_eq!(
        farm.power(0),
        Some(PowerReading::On),
        "the neighbour is untouched"
    );
    farm.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs programs"]
async fn one_port_per_bmc_works_too() {
    let farm = farm(PORTS).await;
    let at = farm.machine(2).unwrap().ipmi.unwrap();
    let output = ipmitool(at, "17", "password", &["power", "off"]).await;
    assert!(output.ok, "{output:?}");
    assert_eq!(farm.power(2), Some(PowerReading::Off));
    assert_eq!(farm.power(1), Some(PowerReading::On));
    farm.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs programs"]
async fn device_id_and_guid_are_readable() {
    let farm = farm(ADDRESSES).await;
    let at = farm.machine(0).unwrap().ipmi.unwrap();
    for suite in ["3", "17"] {
        let output = ipmitool(at, suite, "password", &["mc", "info"]).await;
        assert!(output.ok, "{output:?}");
        assert!(
            output.out.contains("IPMI Version              : 2.0"),
            "{output:?}"
        );
    }
    let output = ipmitool(at, "3", "password", &["mc", "guid"]).await;
    assert!(output.ok, "{output:?}");
    farm.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs programs"]
async fn boot_devices_that_ipmitool_sets_are_kept_and_shown() {
    let farm = farm(ADDRESSES).await;
    let at = farm.machine(0).unwrap().ipmi.unwrap();
    for (device, options, flags, shown) in [
        (
            "pxe",
            "options=persistent,efiboot",
            [0xE0, 0x04],
            "Force PXE",
        ),
        (
            "disk",
            "options=efiboot",
            [0xA0, 0x08],
            "Force Boot from default Hard-Drive",
        ),
        (
            "bios",
            "options=persistent",
            [0xC0, 0x18],
            "Force Boot into BIOS Setup",
        ),
    ] {
        let command = ["chassis", "bootdev", device, options];
        let output = ipmitool(at, "3", "password", &command).await;
        assert!(output.ok, "{output:?}");
        let kept = farm.with(0, |bmc, _| bmc.ipmi().boot_flags()).unwrap();
        assert_eq!(kept[..2], flags, "{command:?}");
        let output = ipmitool(at, "17", "password", &["chassis", "bootparam", "get", "5"]).await;
        assert!(
            output.out.contains(shown) && output.out.contains("Boot Flag Valid"),
            "{output:?}"
        );
    }
    farm.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs programs"]
async fn a_wrong_password_is_refused() {
    let farm = farm(ADDRESSES).await;
    let at = farm.machine(0).unwrap().ipmi.unwrap();
    for suite in ["3", "17"] {
        let output = ipmitool(at, suite, "wrong", &["-v", "power", "off"]).await;
        assert!(!output.ok, "{output:?}");
        assert!(output.err.contains("RAKP 2 HMAC is invalid"), "{output:?}");
    }
    // When ipmitool 1.8.19 detects the wrong password in RAKP 2, it exits without reporting the
    // failure in a RAKP 3. So the BMC does not count a refused login.
    let totals = farm.totals();
    assert_eq!((totals.logins, totals.power_commands), (0, 0));
    assert_eq!(farm.edges(), 0);
    farm.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs programs"]
async fn a_machine_turned_off_behind_the_back_shows_off() {
    let farm = farm(ADDRESSES).await;
    let at = farm.machine(0).unwrap().ipmi.unwrap();
    farm.force_power(0, false);
    let output = ipmitool(at, "17", "password", &["power", "status"]).await;
    assert_eq!(output.out, "Chassis Power is off\n");
    farm.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs programs"]
async fn ipmitool_reports_injected_faults() {
    let farm = farm(ADDRESSES).await;
    let at = farm.machine(0).unwrap().ipmi.unwrap();
    farm.inject(0, Fault::SessionFull).unwrap();
    let output = ipmitool(at, "3", "password", &["power", "status"]).await;
    assert!(
        output.err.contains("insufficient resources for session"),
        "{output:?}"
    );
    farm.heal(0);
    farm.inject(
        0,
        Fault::Busy {
            retry_after_s: None,
        },
    )
    .unwrap();
    let output = ipmitool(at, "3", "password", &["power", "status"]).await;
    assert!(!output.ok && output.err.contains("Node busy"), "{output:?}");
    farm.heal(0);
    // The client retransmits lost datagrams, and the BMC responds again.
    farm.inject(0, Fault::Loss { fraction: 0.1 }).unwrap();
    let output = ipmitool(at, "17", "password", &["power", "status"]).await;
    assert_eq!(output.out, "Chassis Power is on\n", "{output:?}");
    farm.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs programs"]
async fn users_are_listed_and_a_password_is_changed() {
    let farm = farm(PORTS).await;
    let at = farm.machine(0).unwrap().ipmi.unwrap();
    let list = ipmitool(at, "17", "password", &["-c", "user", "list"]).await;
    let admin = "2,admin,true,false,true,ADMINISTRATOR";
    assert!(list.out.lines().any(|line| line == admin), "{list:?}");
    let mut present = "password";
    for (new, size, is_allowed) in [
        ("short", "16", false),
        ("Sixteen-bytes-16", "16", true),
        ("Twenty-bytes-long-20", "20", true),
    ] {
        let command = ["user", "set", "password", "2", new, size];
        let set = ipmitool(at, "17", present, &command).await;
        assert_eq!(set.ok, is_allowed, "{set:?}");
        if is_allowed {
            assert!(!ipmitool(at, "17", present, &["power", "status"]).await.ok);
            present = new;
        }
        let test = ipmitool(at, "17", present, &["user", "test", "2", size, new]).await;
        assert_eq!(test.ok, is_allowed, "{test:?}");
    }
    let neighbour = farm.machine(1).unwrap().ipmi.unwrap();
    let status = ipmitool(neighbour, "17", "password", &["power", "status"]).await;
    assert!(status.ok, "{status:?}");
    farm.stop().await;
}
