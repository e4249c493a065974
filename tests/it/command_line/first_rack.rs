//! Follows the tutorial for a first rack with simulated machines, as a person at a terminal does.

#![expect(clippy::expect_used, clippy::unwrap_used, reason = "helpers of tests")]

mod claims;
mod delivery;
mod kexec;
mod mistakes;
mod recipes;

use crate::repository::manual::{Example, page};
use crate::support::rack::Endpoint;
use crate::support::{BATON, Running, Timers, eventually, exchange, get, start_conductors};
use serde_json::{Value, json};
use std::fs::{self, File};
use std::io::Write as _;
use std::path::Path;
use std::process::{Command, Stdio};
use tempfile::TempDir;

pub(crate) const CONFIG: &str = "--config site/baton.toml";

/// The directory and the processes of a rehearsal.
pub(crate) struct Rehearsal {
    conductor: Option<Running>,
    simulator: Option<Running>,
    /// It is also the home directory.
    dir: TempDir,
    /// The first of the conductor's four ports. The simulator has the next three.
    port: u16,
    examples: Vec<Example>,
    timers: Timers,
}

impl Rehearsal {
    /// Follows the page until the machines are enrolled. `options` are for the simulator.
    pub(crate) fn enroll(options: &str) -> Self {
        Self::enroll_timed(Timers::Tuned, options)
    }

    fn enroll_timed(timers: Timers, options: &str) -> Self {
        let mut site = Self {
            timers,
            conductor: None,
            simulator: None,
            dir: tempfile::tempdir().expect("a directory"),
            port: Endpoint::loopback().port,
            examples: Example::all(&page("tutorial/first-rack.md")),
        };
        site.succeeds("mkdir .ssh && ssh-keygen -q -t ed25519 -N '' -f .ssh/id_ed25519");
        let [files, control, redfish, ipmi] = [3, 4, 5, 6].map(|offset| site.port + offset);
        site.simulator = Some(site.spawn(&format!(
            "{} --control-port {control} --redfish-port {redfish} --ipmi-port {ipmi} \
             --boot-script http://127.0.0.1:{files}/boot.ipxe {options} > simulator.log",
            site.shown("baton bmc-sim")
        )));
        let printed = eventually("the next commands", || {
            let printed = fs::read_to_string(site.dir.path().join("simulator.log")).ok()?;
            printed.contains("baton deploy").then_some(printed)
        });
        for start in ["baton setup", "baton run", "baton enroll", "baton deploy"] {
            assert!(printed.contains(&site.shown(start)), "{start}: {printed}");
        }
        site.succeeds(&format!(
            "{} --port {}",
            site.shown("baton setup"),
            site.port
        ));
        site.start_conductor();
        site.succeeds(&site.shown("baton enroll"));
        site
    }

    const fn control(&self) -> u16 {
        self.port + 4
    }

    fn example(&self, start: &str) -> &Example {
        let mut examples = self.examples.iter();
        let found = examples.find(|example| example.command.starts_with(start));
        found.unwrap_or_else(|| panic!("the page has no `{start}`"))
    }

    /// Returns the command of the page that begins with `start`, with the port of this simulator.
    pub(crate) fn shown(&self, start: &str) -> String {
        let command = &self.example(start).command;
        command.replace(":6390", &format!(":{}", self.control()))
    }

    pub(crate) fn shell(&self, line: &str) -> Command {
        let programs = Path::new(BATON).parent().expect("a directory").display();
        let root = env!("CARGO_MANIFEST_DIR");
        let mut shell = Command::new("bash");
        let script = format!("export PATH='{programs}':'{root}/.venv/bin':$PATH\n{line}");
        shell.args(["-c", &script]).current_dir(self.dir.path());
        shell.env("HOME", self.dir.path()).env("SHELL", "/bin/bash");
        shell
    }

    fn spawn(&self, line: &str) -> Running {
        let mut shell = self.shell(&format!("exec {line}"));
        Running(shell.stdin(Stdio::null()).spawn().expect("bash runs"))
    }

    fn start_conductor(&mut self) {
        let line = self.shown("baton run");
        let mut shell = self.shell(&format!("exec {}", line.trim_end_matches('&')));
        self.conductor = Some(start_conductors(&mut shell, self.timers));
        eventually("a ready conductor", || get(self.port + 1, "/readyz"));
    }

    /// Runs a command on a terminal, and answers its question with `y`. Returns whether it has
    /// succeeded, and its output.
    pub(crate) fn run(&self, line: &str) -> (bool, String) {
        let mut shell = self.shell(r#"exec script -qec "$LINE" /dev/null"#);
        let output = self.dir.path().join("output.log");
        shell.env("LINE", line).stdin(Stdio::piped());
        shell.stdout(File::create(&output).unwrap());
        let mut script = Running(shell.spawn().expect("bash runs"));
        let mut keyboard = script.0.stdin.take().expect("it is piped");
        let (mut printed, mut has_answered) = (String::new(), false);
        eprintln!("$ {line}");
        let status = loop {
            // Each line of progress starts the deadline again.
            let known = printed.len();
            let ended = eventually(&format!("progress of `{line}`"), || {
                let ended = script.0.try_wait().unwrap();
                printed = String::from_utf8_lossy(&fs::read(&output).unwrap()).into_owned();
                (ended.is_some() || printed.len() > known).then_some(ended)
            });
            eprint!("{}", printed.get(known..).unwrap_or_default());
            if let Some(status) = ended {
                break status;
            }
            if !has_answered && printed.contains("[y/N]") {
                keyboard.write_all(b"y\n").unwrap();
                has_answered = true;
            }
        };
        (status.success(), printed)
    }

    #[track_caller]
    pub(crate) fn succeeds(&self, line: &str) -> String {
        let (has_succeeded, printed) = self.run(line);
        assert!(has_succeeded, "`{line}` has failed");
        printed
    }

    /// Returns all nodes, sorted by name.
    pub(crate) fn nodes(&self) -> Vec<Value> {
        let line = format!("baton api 'nodes/detail?sort_key=name' {CONFIG}");
        let output = self.shell(&line).output().unwrap();
        assert!(output.status.success(), "{output:?}");
        let mut list: Value = serde_json::from_slice(&output.stdout).expect("JSON");
        let mut nodes: Vec<Value> = serde_json::from_value(list["nodes"].take()).expect("a list");
        // The conductor reads the health of a machine at a time of its own.
        for node in &mut nodes {
            (node["health"], node["updated_at"]) = (Value::Null, Value::Null);
        }
        nodes
    }

    pub(crate) fn machine(&self, number: usize, part: &str) -> Value {
        let path = format!("/v1/machines/{number}{part}");
        get(self.control(), &path).expect("the simulator responds")
    }

    fn key(&self) -> String {
        let key = fs::read_to_string(self.dir.path().join(".ssh/id_ed25519.pub"));
        key.unwrap().trim().to_owned()
    }

    /// Asserts that all `count` machines run from a disk that was written once, with their host
    /// name, the key, and a network.
    fn assert_deployed_once(&self, count: usize) {
        let nodes = self.nodes();
        assert_eq!(nodes.len(), count);
        for (number, node) in nodes.iter().enumerate() {
            assert_eq!(node["provision_state"], "active", "{node}");
            let driver = if number < count / 2 {
                "ipmi"
            } else {
                "redfish"
            };
            assert_eq!(node["driver"], driver);
            let disk = self.machine(number, "/disk");
            assert_eq!(disk["writes"], 1, "{disk}");
            let meta_data = &disk["config_drive"]["meta_data.json"];
            assert_eq!(meta_data["hostname"], format!("sim-{number:05}"));
            let keys = meta_data["public_keys"].as_object().expect("keys");
            assert!(keys.values().eq([&Value::from(self.key())]), "{disk}");
            eventually("a boot from the disk", || {
                let activity = self.machine(number, "/activity");
                (activity["entries"].as_array()?.last()?["device"] == "disk").then_some(())
            });
            assert_eq!(self.address(number), "dhcp", "{disk}");
        }
    }

    /// Waits until the installed system has configured its cabled port, and returns the address.
    pub(crate) fn address(&self, number: usize) -> String {
        eventually(&format!("the network of machine {number}"), || {
            let disk = self.machine(number, "/disk");
            disk["network"]["address"].as_str().map(str::to_owned)
        })
    }

    /// Runs Ironic's client with the `clouds.yaml` that `baton setup` has written.
    fn baremetal(&self, arguments: &str) -> String {
        self.succeeds(&format!(
            "OS_CLIENT_CONFIG_FILE=site/clouds.yaml OS_CLOUD=baton baremetal {arguments}"
        ))
    }
}

#[test]
#[ignore = "needs programs"]
fn three_commands_install_a_rack() {
    let site = Rehearsal::enroll_timed(Timers::Default, "");
    let deploy = site.shown("baton deploy");
    let printed = site.succeeds(&deploy);
    site.assert_deployed_once(40);
    let active = site.baremetal("node list --provision-state active -f value -c name");
    assert_eq!(active.matches("sim-").count(), 40, "{active}");
    let listed = site.succeeds(&format!("baton nodes {CONFIG}"));
    for number in 0..40 {
        let (name, up) = (
            format!("sim-{number:05}"),
            format!("up at 198.18.0.{}", number + 1),
        );
        let has = |text: &str| {
            text.lines()
                .any(|line| line.contains(&name) && line.trim_end().ends_with(&up))
        };
        assert!(has(&printed) && has(&listed), "{name}");
    }
    let disk = site.succeeds(&site.shown("curl"));
    assert!(site.example("curl").matches(&disk));

    // The commands for real hardware, as a second run, change nothing. Nor does another image.
    let commands = || get(site.control(), "/v1/counters").unwrap()["commands"].take();
    let before = (site.nodes(), commands());
    let real = |start: &str| site.shown(&format!("sudo {start}")).replace("sudo ", "");
    let setup = real("baton setup").replace("192.0.2.1", "127.0.0.1");
    site.succeeds(&format!("{setup} --dir site"));
    let enrolled = site.succeeds(&format!("{} {CONFIG}", real("baton enroll")));
    assert!(enrolled.contains("40 unchanged"));
    let images = format!("http://127.0.0.1:{}/images", site.control());
    let other = real("baton deploy").replace("https://images.example", &images);
    let same = other.replace("debian.raw", "disk.raw");
    site.succeeds(&format!("{same} {CONFIG}"));
    let (has_succeeded, refusal) = site.run(&format!("{other} {CONFIG}"));
    assert!(!has_succeeded && refusal.contains("--overwrite"));
    assert_eq!((site.nodes(), commands()), before);
    site.assert_deployed_once(40);

    // Ten machines get a static address in the spreadsheet, and one of them an image with Ignition.
    let path = site.dir.path().join("machines.csv");
    let rows = fs::read_to_string(&path).unwrap();
    let rows = rows.lines().enumerate().map(|(line, row)| match line {
        0 => format!("{row},ip_address,gateway\n"),
        31.. => format!("{row},203.0.113.{line}/24,203.0.113.1\n"),
        _ => format!("{row},,\n"),
    });
    fs::write(path, rows.collect::<String>()).unwrap();
    let enrolled = site.succeeds(&site.shown("baton enroll"));
    assert!(enrolled.contains("10 to update, 30 unchanged"));
    let overwrite = |name: &str| format!("{} --overwrite", deploy.replace("rack=r1", name));
    fs::write(
        site.dir.path().join("user-data"),
        "\u{feff}#cloud-config\r\nruncmd: [date]\r\n",
    )
    .unwrap();
    let printed = site.succeeds(&overwrite("'sim-[00030-00038]' --user-data user-data"));
    assert!(printed.contains("up at 203.0.113.31"));
    site.succeeds(&overwrite("sim-00039").replace("disk.raw", "fedora-coreos.raw"));
    let drive = |number| site.machine(number, "/disk")["config_drive"].take();
    for number in 30..40 {
        assert_eq!(site.address(number), format!("203.0.113.{}", number + 1));
    }
    let user_data = drive(30)["user_data"].to_string();
    assert!(
        user_data.starts_with(r##""#cloud-config"##) && user_data.contains("runcmd"),
        "{user_data}"
    );
    let ignition = &drive(39)["user_data"];
    let user = &ignition["passwd"]["users"][0];
    assert_eq!(user["sshAuthorizedKeys"][0], site.key(), "{ignition}");
    let file = |ending: &str| {
        let mut files = ignition["storage"]["files"].as_array().unwrap().iter();
        let file = files.find(|file| file["path"].as_str().unwrap().ends_with(ending));
        let source = file.expect(ending)["contents"]["source"].as_str().unwrap();
        let read = "import sys, urllib.request as r; print(r.urlopen(sys.argv[1]).read().decode())";
        assert!(source.starts_with("data:"), "{source}");
        site.succeeds(&format!("python3 -c '{read}' '{source}'"))
    };
    assert_eq!(file("/etc/hostname").trim(), "sim-00039");
    assert!(file(".nmconnection").contains("address1=203.0.113.40/24,203.0.113.1"));
    for number in 0..40 {
        let writes = if number < 30 { 1 } else { 2 };
        assert_eq!(site.machine(number, "/disk")["writes"], writes);
    }
}

#[test]
#[ignore = "needs programs"]
fn the_same_command_finishes_a_deployment_whose_conductor_was_killed() {
    let mut site = Rehearsal::enroll("--ipmi 5 --redfish 5");
    let deploy = site.shown("baton deploy");
    let mut interrupted = site.spawn(&deploy);
    // The machines start one after another, and those with IPMI are slower. So when the first has
    // its image, others are being written, and the rest are being cleaned.
    eventually("a written disk", || {
        (0..10).find(|number| site.machine(*number, "/disk")["writes"] == 1)
    });
    site.conductor = None;
    let status = eventually("the end of the command", || {
        interrupted.0.try_wait().unwrap()
    });
    assert!(!status.success());

    site.start_conductor();
    site.succeeds(&deploy);
    site.assert_deployed_once(10);
    let listed = site.succeeds(&format!("baton nodes {CONFIG}"));
    assert_eq!(listed.matches("up at 198.18.0.").count(), 10);
}

#[test]
#[ignore = "needs programs"]
fn a_link_to_the_bmc_is_ignored_and_a_named_port_is_used() {
    let site = Rehearsal::enroll("--ipmi 0 --redfish 4 --personality supermicro,xcc --step-ms 50");
    // Version 0.3 created these ports. Machine 2 has the first address too.
    let nodes = site.nodes();
    for (node, usb) in nodes.iter().zip(["be:3a:f2:b6:05:9f", "02:5a:00:00:01:00"]) {
        site.baremetal(&format!("port create {usb} --node {}", node["uuid"]));
    }
    // Machine 1 boots no agent before its deployment.
    site.baremetal("node set sim-00001 --no-automated-clean");
    let named = "02:5a:00:00:03:02";
    site.succeeds(&format!(
        "sed -i 's/\\r//; 1s/$/,mac/; 2,4s/$/,/; 5s/$/,{named}/' machines.csv"
    ));
    site.succeeds(&site.shown("baton enroll"));
    site.succeeds(&format!("{} --no-wait", site.shown("baton deploy")));
    for number in 0..3 {
        assert_eq!(site.address(number), "dhcp");
    }
    let disk = site.machine(3, "/disk");
    let link = &disk["config_drive"]["network_data.json"]["links"][0];
    assert_eq!(link["ethernet_mac_address"], named);
    assert_eq!(disk["network"]["address"], Value::Null, "it has no cable");

    // The same command waits for the systems, and names the one that does not report its start.
    let mut waiting = site.shell(&format!("{} --wait=1", site.shown("baton deploy")));
    let output = waiting.stdin(Stdio::null()).output().unwrap();
    let printed = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    let is_named =
        |line: &str| line.contains("sim-00003") && line.contains("has not reported a start");
    assert!(
        !output.status.success() && printed.lines().any(is_named),
        "{printed}"
    );
    let listed = site.succeeds(&format!("baton nodes {CONFIG}"));
    let count = |text| listed.matches(text).count();
    assert_eq!((count("up at"), count("system silent")), (3, 1));
}

#[test]
#[ignore = "needs programs"]
fn a_mirrored_root_is_created_once_and_a_lost_boot_device_is_reported() {
    let site = Rehearsal::enroll("--ipmi 1 --redfish 1 --personality idrac --step-ms 50");
    let mirror = r#"{"logical_disks": [{"size_gb": "MAX", "raid_level": "1", "controller": "software", "is_root_volume": true,
        "physical_disks": [{"serial": "DATA00000010"}, {"serial": "DATA00000011"}]}]}"#;
    site.baremetal(&format!(
        "node set sim-00001 --raid-interface agent --target-raid-config '{mirror}'"
    ));
    let deploy = site.shown("baton deploy");
    let printed = site.succeeds(&format!("{deploy} --dry-run"));
    assert!(printed.contains("not applied without --raid"));
    site.succeeds(&format!("{deploy} --raid"));
    let activity = site.machine(1, "/activity").to_string();
    let at = |step| {
        activity
            .find(step)
            .unwrap_or_else(|| panic!("{step}: {activity}"))
    };
    assert!(at("apply_configuration") < at("write_image"));

    // Without a cleaning, the RAID step would delete the arrays that the system has made.
    site.baremetal("node set sim-00001 --no-automated-clean");
    site.succeeds(&format!("{deploy} --raid --overwrite"));
    let raid_steps = |activity: &str| activity.matches("apply_configuration").count();
    let later = site.machine(1, "/activity").to_string();
    assert_eq!(raid_steps(&later), raid_steps(&activity), "{later}");
    let disk = site.machine(1, "/disk");
    assert!(disk["writes"] == 2 && disk["device"] == "/dev/md127");

    let fault = r#"{"machines": "all", "faults": [{"kind": "ignores-boot-device"}]}"#;
    exchange(site.control(), "PUT", "/v1/faults", fault).expect("the simulator accepts it");
    for name in ["sim-00000", "sim-00001"] {
        site.baremetal(&format!("node boot device set {name} pxe"));
        eventually("the warning", || {
            let node = get(site.port + 1, &format!("/admin/v1/nodes/{name}"))?;
            let timeline = node["live"]["timeline"].to_string();
            timeline
                .contains("boot device pxe, but does not show it")
                .then_some(())
        });
    }
}

#[test]
#[ignore = "needs programs"]
fn an_instance_stays_if_its_machine_alone_cannot_boot_the_agent() {
    let site = Rehearsal::enroll("--ipmi 0 --redfish 3 --personality idrac --step-ms 50");
    let deploy = site.shown("baton deploy");
    site.succeeds(&deploy);
    let images = site.dir.path().join("site/images");
    let arm = [&[0; 0x38][..], b"ARM\x64", &[0; 1024]].concat();
    fs::write(images.join("arm"), arm).unwrap();
    for (name, file) in [("sim-00000", "arm"), ("sim-00001", "missing")] {
        let url = format!("file://{}", images.join(file).display());
        site.baremetal(&format!(
            "node set {name} --driver-info deploy_kernel={url} --driver-info deploy_ramdisk={url}"
        ));
    }
    for options in ["--dry-run", ""] {
        let (has_succeeded, printed) = site.run(&format!("{deploy} --overwrite {options}"));
        assert!(!has_succeeded && printed.contains("1 of 3 machines succeeded"));
        assert!(printed.contains("the kernel is for aarch64") && printed.contains("/missing"));
    }
    for (number, writes) in [1, 1, 2].into_iter().enumerate() {
        assert_eq!(site.machine(number, "/disk")["writes"], writes);
        assert_eq!(site.machine(number, "")["power"], "on");
        let shown = site.succeeds(&format!("baton node sim-{number:05} {CONFIG}"));
        assert!(shown.contains(&format!("came up at 198.18.0.{}", number + 1)));
    }
}

#[test]
#[ignore = "needs programs"]
fn a_bond_is_used_and_the_preview_names_hints_and_networks_that_do_not_fit() {
    let site = Rehearsal::enroll("--ipmi 0 --redfish 4 --personality idrac --step-ms 50");
    let card = |id, mac| json!({"id": id, "type": "phy", "ethernet_mac_address": mac});
    let cabled = "02:5a:00:00:00:04";
    let bond = json!([card("a", "02:5a:00:00:00:03"), card("b", cabled), {
        "id": "bond0", "type": "bond", "ethernet_mac_address": cabled, "bond_mode": "802.3ad", "bond_links": ["a", "b"],
    }]);
    // Only the first machine has these cards.
    for (number, hints, links) in [
        (0, json!({"serial": "s== disk0000000", "size": 480}), &bond),
        (1, json!({"serial": "DISK0000000"}), &bond),
        (2, json!({"size": 515}), &json!([card("b", cabled)])),
        (3, json!({"serial": "<in> DISK", "wwn": "0x5000"}), &bond),
    ] {
        let data = json!({"links": links, "networks": [], "services": []});
        let address = json!({"address": format!("192.0.2.1{number}/24"), "vlan": 120});
        site.baremetal(&format!(
            "node set sim-{number:05} --property root_device='{hints}' --network-data '{data}' --extra static_address='{address}'"
        ));
    }
    site.baremetal("node secure boot on sim-00003");
    eventually("Secure Boot", || {
        let node = site.nodes().remove(3);
        (node["secure_boot"] == true && node["reservation"].is_null()).then_some(())
    });
    let deploy = site.shown("baton deploy");
    let printed = site.succeeds(&format!("{deploy} --dry-run"));
    for (warning, names) in [
        ("no inspected disk matches", "sim-00001 sim-00002"),
        ("is no port of the node", "sim-00001 sim-00003"),
        ("only the static address", "sim-00002"),
        ("Secure Boot is on", "sim-00003"),
    ] {
        let mut lines = printed.lines().skip_while(|line| !line.contains(warning));
        assert_eq!(lines.nth(1).map(str::trim), Some(names), "{warning}");
    }
    let row = [
        "sim-00000",
        "size=480",
        "the bond",
        "192.0.2.10/24 in VLAN 120",
    ];
    assert!(
        printed
            .lines()
            .any(|line| row.iter().all(|cell| line.contains(cell)))
    );

    let first = deploy.replace("rack=r1", "sim-00000");
    let config = r#"{"ignition": {"version": "3.4.0"}}"#;
    fs::write(site.dir.path().join("own.ign"), config).unwrap();
    let printed = site.succeeds(&format!(
        "{first} --dry-run --first-boot ignition --user-data own.ign"
    ));
    let line =
        "sim-00000: would be erased and deployed; warning: Ignition does not read network_data";
    assert!(printed.contains(line), "{printed}");
    assert!(site.succeeds(&first).contains("up at 192.0.2.10"));
    let data = &site.machine(0, "/disk")["config_drive"]["network_data.json"];
    assert_eq!(data["links"][3]["vlan_link"], "bond0");
    assert_eq!(data["networks"][0]["link"], data["links"][3]["id"]);
}

#[test]
#[ignore = "needs programs"]
fn a_restore_also_protects_machines_that_are_off() {
    let mut site = Rehearsal::enroll("--ipmi 1 --redfish 1 --step-ms 50");
    let (deploy, setup) = (site.shown("baton deploy"), "baton setup --dir site");
    site.succeeds(&format!("baton power off rack=r1 --yes {CONFIG}"));
    site.succeeds(&format!(
        "{setup} --backup && cp site/backups/*.backup saved"
    ));
    site.conductor = None;
    site.succeeds(&format!("rm -r site/data && {setup} --restore saved"));
    site.start_conductor();
    eventually("the first reads", || {
        site.nodes()
            .iter()
            .all(|node| node["power_state"] == "power off")
            .then_some(())
    });
    assert!(!site.run(&deploy).0);
    assert_eq!(site.machine(0, "/disk")["writes"], 0);
    site.succeeds(&format!(
        "baton corrections accept rack=r1 --yes {CONFIG} && {deploy} --dry-run"
    ));
}

#[test]
#[ignore = "needs programs"]
fn no_deployment_overwrites_a_system_that_is_newer_than_the_restored_backup() {
    let mut site = Rehearsal::enroll("--ipmi 1 --redfish 1 --step-ms 50");
    let (deploy, setup) = (site.shown("baton deploy"), "baton setup --dir site");
    // With the defaults of `baton setup`, a cleaned machine stays on, like a deployed one.
    site.succeeds(&format!("baton release rack=r1 {CONFIG}"));
    site.succeeds(&format!(
        "{setup} --backup && cp site/backups/*.backup saved"
    ));
    site.succeeds(&deploy);
    site.conductor = None;
    site.succeeds(&format!("rm -r site/data && {setup} --restore saved"));
    site.start_conductor();

    let refused = |site: &Rehearsal| {
        assert!(!site.run(&deploy).0);
        for number in 0..2 {
            assert_eq!(site.machine(number, "/disk")["writes"], 1);
            assert_eq!(site.machine(number, "")["power"], "on");
        }
    };
    refused(&site);
    eventually("the first reads", || {
        let nodes = site.nodes();
        nodes
            .iter()
            .all(|node| node["maintenance"] == true)
            .then_some(())
    });
    site.succeeds(&format!(
        "baton maintenance on rack=r1 --reason switch {CONFIG}"
    ));
    assert!(
        !site
            .run(&format!("baton maintenance off rack=r1 {CONFIG}"))
            .0
    );
    refused(&site);
    assert!(
        site.succeeds(&format!("baton status {CONFIG}"))
            .contains("may be in use")
    );
}
