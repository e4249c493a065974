//! Mistakes in the list of machines reach no second machine. The simulator shows the outcome.

use super::*;

#[test]
#[ignore = "needs programs"]
fn a_bmc_under_a_second_name_gives_no_second_node_its_machine() {
    let site = Rehearsal::enroll("--ipmi 0 --redfish 1");
    // Its UUID is that of the first machine of any simulator.
    site.succeeds(&format!("baton remove sim-00000 {CONFIG}"));
    // Only this address has a name on every host.
    let first_port = Endpoint::loopback().port;
    let [redfish, ipmi, control] = [0, 1, 2].map(|offset| first_port + offset);
    let _simulator = site.spawn(&format!(
        "baton bmc-sim --address 127.0.0.1 --ipmi 1 --redfish 1 --no-tls --power on \
         --redfish-port {redfish} --ipmi-port {ipmi} --control-port {control}"
    ));
    let journal = |number| get(control, &format!("/v1/machines/{number}/journal"));
    let journals =
        || [0, 1].map(|number| eventually("the simulator", || journal(number))["entries"].take());
    for (name, host) in [("web", "127.0.0.1"), ("twin", "localhost")] {
        let rows = format!(
            "name,bmc,username,password\n{name}-0,ipmi://{host}:{ipmi},admin,password\n\
             {name}-1,http://{host}:{redfish},admin,password\n"
        );
        fs::write(site.dir.path().join(format!("{name}s.csv")), rows).unwrap();
    }
    let before = journals();
    assert!(before[0].is_array(), "{before:?}");
    site.succeeds(&format!("baton enroll webs.csv {CONFIG}"));
    let (is_enrolled, printed) = site.run(&format!("baton enroll twins.csv {CONFIG}"));
    assert!(
        !is_enrolled && printed.contains("its machine already belongs to node"),
        "{printed}"
    );
    for command in [
        site.shown("baton deploy").replace("rack=r1", "'twin-*'"),
        format!("baton power off 'twin-*' {CONFIG}"),
        format!("baton power off --emergency 'twin-*' {CONFIG}"),
    ] {
        assert!(!site.run(&command).0, "{command}");
    }
    assert_eq!(journals(), before);
    site.succeeds(&format!("baton power off 'web-*' {CONFIG}"));
    assert_ne!(journals(), before);
}

#[test]
#[ignore = "needs programs"]
fn two_boards_with_one_uuid_are_enrolled_and_each_node_switches_its_own() {
    let site = Rehearsal::enroll("--ipmi 0 --redfish 1");
    // The first machines of all simulators have one UUID.
    site.succeeds(&format!("baton remove sim-00000 {CONFIG}"));
    let ipmi = Endpoint::loopback().port;
    let boards = [
        ("a", "127.0.0.2", "127.0.0.2", ipmi + 1),
        ("b", "localhost", "127.0.0.1", ipmi + 2),
    ];
    let power = |control| get(control, "/v1/machines/0").map(|machine| machine["power"].clone());
    let _simulators = boards.map(|(name, host, address, control)| {
        let simulator = site.spawn(&format!(
            "baton bmc-sim --address {address} --ipmi 1 --redfish 0 --power on \
             --ipmi-port {ipmi} --control-port {control}"
        ));
        eventually("the simulator", || power(control));
        let rows =
            format!("name,bmc,username,password\n{name},ipmi://{host}:{ipmi},admin,password");
        fs::write(site.dir.path().join("board.csv"), rows).unwrap();
        site.succeeds(&format!("baton enroll board.csv {CONFIG}"));
        simulator
    });
    for (name, expected) in [("b", ["on", "off"]), ("a", ["off", "off"])] {
        site.succeeds(&format!("baton power off --emergency {name} {CONFIG}"));
        assert_eq!(
            boards.map(|(.., control)| power(control).unwrap()),
            expected
        );
    }
}

#[test]
#[ignore = "needs programs"]
fn machines_with_swapped_mac_addresses_are_not_erased() {
    let site = Rehearsal::enroll("--ipmi 2 --redfish 0 --step-ms 50");
    // It stands for a system on the disks, which a cleaning would erase.
    site.succeeds(&site.shown("baton deploy"));
    site.succeeds(&format!(
        "baton edit 'sim-*' --set automated_clean:=false --yes {CONFIG}"
    ));
    site.succeeds(&format!("baton release rack=r1 {CONFIG}"));
    site.succeeds(&format!(
        "baton edit 'sim-*' --unset automated_clean --yes {CONFIG}"
    ));
    site.succeeds(&format!("baton power off rack=r1 {CONFIG}"));
    let nodes = site.nodes();
    for line in site
        .baremetal("port list --long -f value -c UUID -c Address")
        .lines()
    {
        let (port, mac) = line.trim().split_once(' ').unwrap();
        let other = &nodes[usize::from(mac.starts_with("02:5a:00:00:00"))]["uuid"];
        site.baremetal(&format!("port set {port} --node {other}"));
    }
    let (is_deployed, printed) = site.run(&site.shown("baton deploy"));
    assert!(
        !is_deployed && printed.contains("has the BMC of node"),
        "{printed}"
    );
    for number in 0..2 {
        let disk = site.machine(number, "/disk");
        assert_eq!(disk["writes"], 1, "{disk}");
        assert_eq!(
            disk["config_drive"]["meta_data.json"]["hostname"],
            format!("sim-{number:05}")
        );
    }
}

#[test]
#[ignore = "needs programs"]
fn the_agent_takes_the_disk_of_the_preview_and_fails_without_one() {
    let site = Rehearsal::enroll("--ipmi 0 --redfish 2 --personality idrac --step-ms 50");
    for (name, hints) in [
        ("sim-00000", r#"{"serial":"data00000001"}"#),
        ("sim-00001", r#"{"name":"/dev/sda1"}"#),
    ] {
        site.succeeds(&format!(
            "baton edit {name} --set properties/root_device:='{hints}' {CONFIG}"
        ));
    }
    let (is_deployed, printed) = site.run(&site.shown("baton deploy"));
    assert!(
        !is_deployed && printed.contains("serial=data00000001: 1919 GB"),
        "{printed}"
    );
    assert_eq!(site.machine(0, "/disk")["device"], "/dev/sdc");
    assert_eq!(site.nodes()[1]["provision_state"], "manageable");

    // Ironic's API takes the request, and the doubt is in the history.
    let image = format!("http://127.0.0.1:{}/images/disk.raw", site.control());
    let checksum = &site.nodes()[0]["instance_info"]["image_checksum"];
    site.baremetal(&format!("node set sim-00001 --instance-info image_source={image} --instance-info image_checksum={checksum}"));
    site.baremetal("node provide sim-00001 --wait");
    site.baremetal("node deploy sim-00001");
    let error = eventually("the failure", || {
        site.nodes()[1]["last_error"].as_str().map(str::to_owned)
    });
    assert!(error.contains("No suitable device"), "{error}");
    let history = site.succeeds(&format!("baton history sim-00001 {CONFIG}"));
    assert!(
        history.contains("the root device is a partition"),
        "{history}"
    );
}
