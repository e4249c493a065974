//! The machines that run provisioning flows (deployment, cleaning and so on): their simulator,
//! their files, their networks and their nodes.

use super::Kind;
use crate::blackbox::Plan;
use crate::blackbox::history::Ms;
use crate::blackbox::network::{BMC_PORT, FILES_PORT, HUB, address};
use crate::blackbox::services::{Machine, change_compute, start_bmcs};
use anyhow::Context as _;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::{Mutex, MutexGuard, PoisonError};
use tokio::process::Child;

/// The control port of the BMC simulator that runs these machines.
pub(super) const CONTROL_PORT: u16 = 6391;
/// The name prefix of tenant networks.
pub(in crate::blackbox) const TENANT: &str = "tenant";
/// How long a step of the deploy agent takes. It is long enough that faults are often injected
/// during a step.
const STEP_MS: Ms = 500;

/// The personalities of the machines, in turns. In the default fleet, the Redfish machines that run
/// jobs are a Dell, a Lenovo, an HPE and an OpenBMC.
const VENDORS: &str = "ilo,supermicro,openbmc,idrac,xcc";

/// Whether the node of this name runs flows.
pub(in crate::blackbox) fn is_flow_node(name: &str) -> bool {
    name.starts_with('f')
}

/// A machine and its node.
#[derive(Clone, Debug)]
pub(in crate::blackbox) struct Node {
    pub(super) machine: Machine,
    pub(in crate::blackbox) name: String,
    pub(in crate::blackbox) uuid: String,
    /// For each tenant, the name of its network and the id of its port for this machine.
    pub(super) vifs: Vec<(String, String)>,
}

/// A conductor's request that the simulated Neutron has received, but delays until the test
/// releases it.
#[derive(Clone, Debug)]
pub(in crate::blackbox) struct HeldRequest {
    /// The UUID of the node that the request concerns.
    pub(in crate::blackbox) host: String,
    /// Whether provisioning has progressed so far that executing the request now would do harm. If
    /// so, the machine's simulated operator waits until the request is released.
    pub(in crate::blackbox) is_due: bool,
}

/// All machines that run flows; there can be none. Dropping this value kills their simulator.
#[derive(Default)]
pub(in crate::blackbox) struct Fleet {
    _bmcs: Option<Child>,
    pub(in crate::blackbox) nodes: Vec<Node>,
    /// The directory with the ramdisk, the image and the firmware.
    pub(super) files: PathBuf,
    pub(super) fast_track: bool,
    /// How often each flow was started.
    started: Mutex<BTreeMap<Kind, u64>>,
    late: Mutex<Option<HeldRequest>>,
}

/// Creates a resource in the simulated Neutron and returns its id.
async fn create(path: &str, body: &Value) -> anyhow::Result<String> {
    let created = change_compute("POST", path, body).await?;
    Ok(created["id"].as_str().context("no id")?.to_owned())
}

impl Fleet {
    /// Starts the simulator and creates networks, ports and files. Three eighths of the machines
    /// use IPMI. All machines start powered on, because those with `disable_power_off` must be on.
    pub(in crate::blackbox) async fn start(plan: &Plan) -> anyhow::Result<Self> {
        if plan.flow_machines == 0 {
            return Ok(Self::default());
        }
        let ipmi = plan.flow_machines * 3 / 8;
        let script = |member| {
            format!(
                "--boot-script http://{}:{FILES_PORT}/boot.ipxe",
                address(member)
            )
        };
        let scripts: Vec<String> = (1..=plan.members).map(script).collect();
        let options = format!(
            "--ipmi {ipmi} --redfish {} --ipmi-port {} --redfish-port {} --personality {VENDORS} \
             --power on --journal {} --agents {HUB} --step-ms {STEP_MS} {}",
            plan.flow_machines - ipmi,
            BMC_PORT + 50,
            BMC_PORT + 150,
            u16::MAX,
            scripts.join(" ")
        );
        let log = plan.dir.join("bmc-sim-flows.log");
        let (bmcs, machines) =
            start_bmcs(&plan.programs.baton, &log, CONTROL_PORT, &options).await?;
        for name in ["provisioning", "cleaning"] {
            create("/networks", &json!({ "name": name })).await?;
        }
        let mut tenants = Vec::new();
        for name in ["a", "b"].map(|tenant| format!("{TENANT}-{tenant}")) {
            tenants.push((create("/networks", &json!({ "name": name })).await?, name));
        }
        let mut nodes = Vec::new();
        for machine in machines {
            let mut vifs = Vec::new();
            for (id, name) in &tenants {
                vifs.push((
                    name.clone(),
                    create("/ports", &json!({ "network_id": id })).await?,
                ));
            }
            nodes.push(Node {
                name: format!("f{}", machine.number),
                uuid: format!("f0000000-0000-4000-8000-{:012}", machine.number),
                machine,
                vifs,
            });
        }
        let fleet = Self {
            _bmcs: Some(bmcs),
            nodes,
            files: plan.files(),
            fast_track: plan.fast_track,
            ..Self::default()
        };
        fleet.write_files()?;
        Ok(fleet)
    }

    /// Writes dummy boot files and a minimal disk image. That suffices: the simulated machines read
    /// only the kernel parameters, and baton reads only the image's MBR.
    fn write_files(&self) -> anyhow::Result<()> {
        std::fs::create_dir_all(&self.files)?;
        for name in ["kernel", "ramdisk", "bootloader"] {
            std::fs::write(self.files.join(name), name)?;
        }
        // One Linux partition of 1 MiB that begins after 1 MiB.
        let mut disk = vec![0; 2 << 20];
        disk[446..462].copy_from_slice(&[0x80, 0, 0, 0, 0x83, 0, 0, 0, 0, 8, 0, 0, 0, 8, 0, 0]);
        disk[510..512].copy_from_slice(b"\x55\xaa");
        Ok(std::fs::write(self.files.join("disk.raw"), disk)?)
    }

    pub(super) fn url(&self, file: &str) -> String {
        format!("file://{}", self.files.join(file).display())
    }

    pub(super) fn started(&self) -> MutexGuard<'_, BTreeMap<Kind, u64>> {
        self.started.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(in crate::blackbox) fn late(&self) -> MutexGuard<'_, Option<HeldRequest>> {
        self.late.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Node {
    pub(super) fn is_redfish(&self) -> bool {
        self.machine.driver == "redfish"
    }

    /// A simulated OpenBMC has no RAID controller.
    pub(super) fn is_openbmc(&self) -> bool {
        self.machine.personality == "openbmc"
    }

    /// Whether the node has `disable_power_off`. One node in four has it. In the default fleet of
    /// eight machines, that is one IPMI machine and one Redfish machine.
    pub(super) const fn stays_on(&self) -> bool {
        self.machine.number % 4 == 2
    }

    pub(super) fn path(&self, below: &str) -> String {
        format!("/v1/nodes/{}{below}", self.name)
    }
}
