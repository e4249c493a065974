//! A cluster, machines that the test can look into, and runs of `baton qualify`.

#![expect(clippy::unwrap_used, reason = "helpers of tests")]

use crate::support::{BATON, Dev, eventually, exchange, get};
use baton_bmc_sim::redfish::{parts::mac, personality, tree::Tree};
use baton_bmc_sim::{Account, AgentVersion, Farm, FarmConfig, Guests, Layout};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;
use std::time::Duration;
use tempfile::TempDir;
use tokio::runtime::Runtime;

pub(super) const USER: &str = "plantedname";
pub(super) const PASSWORD: &str = "plantedsecret";

pub(super) type Verdicts = BTreeMap<String, String>;

pub(super) struct Site {
    pub(super) dev: Dev,
    runtime: Runtime,
    data: TempDir,
}

/// Runs `work` for all items at once.
pub(super) fn each<T: Send>(items: impl IntoIterator<Item = T>, work: impl Fn(T) + Sync) {
    std::thread::scope(|scope| {
        for item in items {
            scope.spawn(|| work(item));
        }
    });
}

/// Returns the checks with this verdict, in alphabetical order.
pub(super) fn with(verdicts: &Verdicts, verdict: &str) -> String {
    let found = verdicts.iter().filter(|(_, one)| *one == verdict);
    Vec::from_iter(found.map(|(check, _)| &**check)).join(" ")
}

impl Site {
    pub(super) fn start(conductors: &str) -> Self {
        let data = tempfile::tempdir().unwrap();
        let options = [
            ("BATON__CONDUCTOR__POWER_STATE_CHANGE_TIMEOUT", "20"),
            ("BATON__CONDUCTOR__FORCE_POWER_STATE_DURING_SYNC", "false"),
        ];
        let arguments = ["--conductors", conductors, "--sync-interval", "600"];
        let dev = Dev::start_configured(0, data.path(), &arguments, &options);
        eventually("the feature level", || {
            let members = get(dev.admin(1), "/admin/v1/members")?;
            (members["feature_level"] == baton_model::level::LEVEL).then_some(())
        });
        let runtime = Runtime::new().unwrap();
        Self { dev, runtime, data }
    }

    pub(super) fn path(&self, name: &str) -> PathBuf {
        self.data.path().join(name)
    }

    /// Starts machines that boot from the first conductor. Those with IPMI come first.
    pub(super) fn farm(&self, ipmi: u32, redfish: u32, vendor: &str) -> Farm {
        let personalities = vec![personality::named(vendor).unwrap()];
        self.start_farm(FarmConfig {
            ipmi,
            redfish,
            personalities,
            ..FarmConfig::default()
        })
    }

    fn start_farm(&self, config: FarmConfig) -> Farm {
        let text = std::fs::read_to_string(self.dev.config(1)).unwrap();
        let files = text
            .split("[deploy]")
            .nth(1)
            .unwrap()
            .split('"')
            .nth(1)
            .unwrap();
        let address = [127, 0, 0, 1].into();
        let config = FarmConfig {
            ipmi_layout: Layout::Ports { address, first: 0 },
            redfish_layout: Layout::Ports { address, first: 0 },
            tls: false,
            control: Some((address, 0).into()),
            accounts: vec![Account::administrator(USER, PASSWORD)],
            guests: Some(Guests::Agents {
                scripts: vec![format!("http://{files}/boot.ipxe")],
                address,
                version: AgentVersion::default(),
                step: Duration::from_millis(100),
                tls: false,
            }),
            ..config
        };
        self.runtime.block_on(Farm::start(config)).unwrap()
    }

    /// Sends a request to the Bare Metal API until it succeeds.
    pub(super) fn send(&self, method: &str, path: &str, body: &Value) {
        let port = self.dev.api(self.dev.conductors().last().unwrap());
        let body = Some(body).filter(|body| !body.is_null());
        let body = body.map(Value::to_string).unwrap_or_default();
        eventually(path, || exchange(port, method, path, &body));
    }

    /// Waits until the node is unlocked and fulfils a condition.
    pub(super) fn node(&self, name: &str, is_ready: impl Fn(&Value) -> bool) -> Value {
        let port = self.dev.api(self.dev.conductors().last().unwrap());
        eventually(&format!("the expected state of {name}"), || {
            let node = get(port, &format!("/v1/nodes/{name}"))?;
            (node["reservation"].is_null() && is_ready(&node)).then_some(node)
        })
    }

    /// Creates a manageable node. `address` is a URL for Redfish, and a port for IPMI.
    pub(super) fn enroll(&self, name: &str, address: &str) -> Value {
        let node = match address.parse::<u16>() {
            Ok(port) => json!({"name": name, "driver": "ipmi", "driver_info": {
                "ipmi_address": "127.0.0.1", "ipmi_port": port,
                "ipmi_username": USER, "ipmi_password": PASSWORD,
            }}),
            Err(_) => {
                json!({"name": name, "driver": "redfish", "boot_interface": "ipxe", "driver_info": {
                    "redfish_address": address, "redfish_username": USER, "redfish_password": PASSWORD,
                }})
            }
        };
        self.send("POST", "/v1/nodes", &node);
        let path = format!("/v1/nodes/{name}/states/provision");
        self.send("PUT", &path, &json!({"target": "manage"}));
        // The replay of a broken BMC stays in `enroll`.
        self.node(name, |node| node["target_provision_state"].is_null())
    }

    /// Enrolls a simulated machine with its port, and returns its name.
    pub(super) fn enroll_machine(&self, farm: &Farm, number: u32) -> String {
        let machine = farm.machine(number).unwrap();
        let port = machine.ipmi.map(|address| address.port().to_string());
        let node = self.enroll(&machine.name, &port.or(machine.redfish).unwrap());
        let port = json!({"node_uuid": node["uuid"], "address": mac(number, 1)});
        self.send("POST", "/v1/ports", &port);
        machine.name
    }

    pub(super) fn command(&self, arguments: &str) -> Command {
        let mut command = Command::new(BATON);
        command.current_dir(self.data.path()).arg("qualify");
        command.args(arguments.split_whitespace());
        command.arg("--config").arg(self.dev.config(1));
        command
    }

    pub(super) fn qualify(&self, arguments: &str) -> Verdicts {
        let output = self
            .command(arguments)
            .args(["--json", "--yes"])
            .output()
            .unwrap();
        eprintln!("{arguments}\n{}", String::from_utf8_lossy(&output.stderr));
        let report: Value = serde_json::from_slice(&output.stdout).unwrap();
        let text = |value: &Value| value.as_str().unwrap().to_owned();
        let checks = report["checks"].as_array().unwrap().iter();
        let verdicts = checks
            .map(|one| (text(&one["check"]), text(&one["verdict"])))
            .collect();
        let is_well = with(&verdicts, "failed").is_empty() && report["stopped"].is_null();
        assert_eq!(output.status.success(), is_well);
        verdicts
    }

    /// Replays recordings, those of IPMI first, in place of all nodes. Each has the options of its
    /// qualification. Asserts the recorded verdicts, except for the checks that pass by now.
    pub(super) fn replay(&self, recordings: &[(&Path, &str, &[&str])]) {
        for name in self.dev.nodes(1).keys() {
            self.send("DELETE", &format!("/v1/nodes/{name}"), &Value::Null);
        }
        let trees = Vec::from_iter(
            recordings
                .iter()
                .map(|one| Arc::new(Tree::read(one.0).unwrap())),
        );
        let ipmi: u32 = trees.iter().map(|tree| u32::from(tree.is_ipmi())).sum();
        let redfish = u32::try_from(trees.len()).unwrap() - ipmi;
        let farm = self.start_farm(FarmConfig {
            ipmi,
            redfish,
            trees,
            ..FarmConfig::default()
        });
        each(
            (0..).zip(recordings),
            |(number, (folder, options, corrected))| {
                let file = std::fs::read(folder.join("transcript.json")).unwrap();
                let mut transcript: Value = serde_json::from_slice(&file).unwrap();
                for check in *corrected {
                    transcript["verdicts"][check] = "passed".into();
                }
                let name = self.enroll_machine(&farm, number);
                let verdicts = self.qualify(&format!("{name} {options}"));
                assert_eq!(json!(verdicts), transcript["verdicts"], "{folder:?}");
            },
        );
    }
}
