//! [`Records`]: derives two things from the node records: the files that a machine is allowed to
//! fetch, and the description of the node that is sent to the deploy agent (the node document).
//!
//! An `Attempt` describes the files for one boot of the agent's ramdisk. The URLs of these files
//! contain a key, a token that grants access to the files.

use super::ramdisks::Ramdisks;
use super::{document, first_boot, live, networks, volumes};
use crate::agent::NodeDocument;
use crate::boot::Parameters;
use crate::config_drive::ConfigDrive;
use crate::image::ImageRules;
use crate::serve::{Attempt, Attempts, NetworkData};
use crate::signing::sign;
use baton_config::sections::{CollectLogs, DeploySection};
use baton_model::boot_report::{
    BootReport, BootReporter, booting_without_ports, expected_uuid, is_found_by_bmc,
    is_found_by_medium, list_macs,
};
use baton_model::hardware::{NetworkInterface, StorageInterface};
use baton_model::ids::NodeId;
use baton_model::json::Json;
use baton_model::machine::{FirmwareFile, FirmwareSource, Flow, SystemUuid};
use baton_model::node::architecture::ARM64;
use baton_model::node::jobs;
use baton_model::node::live::Served;
use baton_model::node::provision::ProvisionState;
use baton_model::node::ramdisk::{BootMethod, Ramdisk, boots_iso};
use baton_model::node::record::NodeRecord;
use baton_model::node::system::is_marked;
use baton_model::object::Kind;
use baton_model::port::BoxFuture;
use baton_model::port::cluster::Proposer;
use baton_model::port::network::Networks;
use baton_model::port::volume::Volumes;
use baton_model::secret::{Secret, is_same};
use baton_model::state::StateView;
use baton_model::text::one_line;
use baton_model::timeline::EntryKind;
use data_encoding::HEXLOWER;
use serde_json::Value;
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use uuid::Uuid;

/// The key in the URLs of the boot files for unknown machines, which have no key of their own. They
/// share this key, which is safe because these files contain no secrets.
const DISCOVERY: &str = "discovery";
/// The same for ARM64 machines.
const ARM_DISCOVERY: &str = "discovery-aarch64";

/// Maximum length of the error in a report; enough for a URL and its cause.
const ERROR_CHARS_MAX: usize = 300;

/// How long a machine waits for records that lag: a conductor that returns from a reboot catches up
/// within this time. Afterwards the machine gets what the records say, so that an instance also
/// boots while the cluster has no majority.
const CATCH_UP_WAIT: Duration = Duration::from_secs(10);
/// The pause after a failed barrier: a fraction of an election.
const BARRIER_PAUSE: Duration = Duration::from_millis(200);

/// The configuration options for deployments.
pub(super) struct Options {
    pub(super) files_url: Box<str>,
    pub(super) append: Box<str>,
    pub(super) external_callback_url: Option<Box<str>>,
    pub(super) external_http_url: Option<Box<str>>,
    pub(super) ramdisks: Ramdisks,
    /// Whether the deploy interface `autodetect` may select `bootc`.
    pub(super) detects_bootc: bool,
    /// Further kernel parameters for inspection and discovery.
    pub(super) inspection_append: Box<str>,
    /// Whether machines without a node boot the agent for discovery.
    pub(super) discovers: bool,
    pub(super) rules: ImageRules,
    pub(super) collect: CollectLogs,
    pub(super) deploy: DeploySection,
}

impl Options {
    /// Returns the kernel parameters of an inspection. The agent lists GPUs only with a collector,
    /// which it gets unless the site or the node names the collectors.
    fn for_inspection(&self, append: &str) -> String {
        const COLLECTORS: &str = "ipa-inspection-collectors=";
        let given = format!("{append} {}", self.inspection_append);
        if given.contains(COLLECTORS) {
            return given;
        }
        format!("{given} {COLLECTORS}default,pci-devices")
    }

    /// Returns the URL at which the node's agent calls the API.
    fn api_url(&self, node: &NodeRecord) -> &str {
        let external = self.external_callback_url.as_deref();
        external
            .filter(|_| boots_iso(node))
            .unwrap_or(&self.files_url)
    }

    /// Returns the URL from which the node's agent fetches images.
    pub(super) fn agent_files_url(&self, node: &NodeRecord) -> &str {
        let is_external = boots_iso(node) && self.external_callback_url.is_some();
        let external = self.external_http_url.as_deref();
        external.filter(|_| is_external).unwrap_or(&self.files_url)
    }
}

/// A view of the records that provides the boot and deployment data of machines.
pub(super) struct Records {
    pub(super) cluster: OnceLock<Arc<dyn Proposer>>,
    pub(super) state: StateView,
    pub(super) options: Options,
    pub(super) neutron: Option<Arc<dyn Networks>>,
    pub(super) cinder: Option<Arc<dyn Volumes>>,
    pub(super) reporter: BootReporter,
}

impl Records {
    /// Returns the block storage service if the node's storage interface is `cinder`.
    pub(super) fn cinder(&self, node: &NodeRecord) -> Option<&dyn Volumes> {
        self.cinder
            .as_deref()
            .filter(|_| node.interfaces.storage == StorageInterface::Cinder)
    }

    /// Returns the node that has a port with one of these MAC addresses.
    fn node_of(&self, macs: &[Box<str>]) -> Option<Arc<NodeRecord>> {
        let state = self.state.read();
        macs.iter()
            .find_map(|mac| baton_model::nic::node_of(&state, mac).cloned())
    }

    /// Describes all files that the machine of `node` may fetch. The error is worded for
    /// `last_error`.
    pub(super) fn attempt(&self, node: &NodeRecord) -> Result<Attempt, String> {
        let info = node.driver_info.to_map();
        let is_inspection = matches!(
            node.provision_state,
            ProvisionState::Inspecting | ProvisionState::InspectWait
        );
        let ramdisk = Ramdisk::of(node);
        let append = info.get("kernel_append_params").and_then(Value::as_str);
        let append = append.map(|text| text.replace("%default%", &self.options.append));
        let mut append = append.unwrap_or_else(|| self.options.append.to_string());
        if is_inspection {
            append = self.options.for_inspection(&append);
        }
        let drive = node
            .load_config_drive()
            .map_err(|error| error.to_string())?;
        let mut drive = drive.filter(|drive| !drive.is_null());
        if let (Some(drive), Some(system)) =
            (drive.as_mut().filter(|one| is_marked(one)), &node.system)
        {
            first_boot::complete(drive, node.id, system, self.options.agent_files_url(node));
        }
        let token = ramdisk.as_ref().and_then(|it| it.token_for_medium(node));
        let api_url = self.options.api_url(node);
        let needs_uuid = is_inspection || is_found_by_medium(&self.state.read(), node);
        Ok(Attempt {
            node: node.id,
            name: node.name.clone(),
            key: ramdisk.as_ref().map_or("", Ramdisk::files_token).into(),
            agent_key: agent_key(node),
            image: self.options.ramdisks.of(node)?,
            parameters: Parameters {
                append: append.into(),
                api_url: Some(api_url.into()),
                // Put the node's UUID into the URL, because the node possibly has no ports yet, and
                // then cannot be found by MAC address.
                inspection_url: needs_uuid.then(|| {
                    format!("{api_url}/v1/continue_inspection?node_uuid={}", node.id).into()
                }),
                token: token.map(|token| Secret::new(token.into())),
                network_data: network_data(node),
            },
            config_drive: drive
                .map(|drive| ConfigDrive::read(&drive).map_err(|error| error.to_string()))
                .transpose()?,
        })
    }

    /// Whether unknown machines may boot the agent: for discovery, or because one of them belongs
    /// to a node without ports that is being inspected.
    pub(super) fn boots_unknown(&self) -> bool {
        self.options.discovers || booting_without_ports(&self.state.read()).next().is_some()
    }

    /// Decides whether the unknown machine with this UUID boots the agent, and tells the nodes
    /// without ports for which that matters.
    fn admits_unknown(&self, uuid: Option<SystemUuid>) -> bool {
        let state = self.state.read();
        let nodes = booting_without_ports(&state).map(|node| (node, expected_uuid(node)));
        let mut nodes = Vec::from_iter(nodes);
        let is_admitted = self.options.discovers
            || nodes
                .iter()
                .any(|(_, expected)| expected.is_none() || *expected == uuid);
        // Projects can read these reports, so they say nothing about the machine.
        let report = if is_admitted {
            nodes.retain(|(_, expected)| expected.is_some() && *expected == uuid);
            BootReport {
                kind: EntryKind::ExpectedMachine,
                details: "it has the UUID that the BMC reports".to_owned(),
                advice: "It now boots the ramdisk",
            }
        } else {
            BootReport {
                kind: EntryKind::UnexpectedMachine,
                details: "it has another UUID than the BMC reports".to_owned(),
                advice: "If it is this node's machine, the second boot serves it",
            }
        };
        for send in nodes
            .iter()
            .filter_map(|(node, _)| self.reporter.send(node, &report))
        {
            tokio::spawn(send);
        }
        is_admitted
    }

    /// Returns the boot data for an unknown machine, whose agent then reports the hardware
    /// inventory. It never has the files of a node, because projects can choose those. The error is
    /// worded for `last_error`.
    pub(super) fn for_unknown(&self, is_arm: bool) -> Result<Attempt, String> {
        let options = &self.options;
        let url = &options.files_url;
        let image = options
            .ramdisks
            .for_discovery(is_arm.then_some(ARM64), options.deploy.kexec)
            .ok_or(
                "the node has no port, so its machine boots the default ramdisk; set deploy_kernel \
             and deploy_ramdisk in [conductor], or create a port",
            )?;
        Ok(Attempt {
            node: NodeId(Uuid::nil()),
            name: None,
            key: if is_arm { ARM_DISCOVERY } else { DISCOVERY }.into(),
            agent_key: None,
            image,
            parameters: Parameters {
                append: options.for_inspection(&options.append).into(),
                api_url: Some(url.clone()),
                inspection_url: Some(format!("{url}/v1/continue_inspection").into()),
                token: None,
                network_data: Json::EMPTY,
            },
            config_drive: None,
        })
    }

    /// Builds the document of the node and its ports for the agent.
    pub(super) fn document(&self, node: &NodeRecord) -> NodeDocument {
        let state = self.state.read();
        let ports = state.objects().of_node(node.id, Kind::Port, None);
        let ports = ports.map(|port| {
            let mut map = port.fields();
            map.insert("uuid".to_owned(), port.id.to_string().into());
            Json::from_map(&map)
        });
        NodeDocument {
            node: document::of(node, &self.options.deploy),
            ports: ports.collect(),
        }
    }
}

/// Returns the URL key that grants access to the image. It is derived from the
/// agent token, so every conductor can compute it.
fn agent_key(node: &NodeRecord) -> Option<Secret<Box<str>>> {
    let is_deployment = Flow::of(node.provision_state) == Some(Flow::Deploy);
    let ramdisk = Ramdisk::of(node).filter(|_| is_deployment)?;
    let key = HEXLOWER.encode(&sign(ramdisk.token().as_bytes(), "files"));
    Some(Secret::new(key.into()))
}

/// Whether `key` opens any file of the node's ramdisk or deployment.
fn has_key(node: &NodeRecord, key: &str) -> bool {
    let ramdisk = Ramdisk::of(node).filter(|ramdisk| !ramdisk.files_token().is_empty());
    let is_agent = || agent_key(node).is_some_and(|own| is_same(key, own.expose()));
    ramdisk.is_some_and(|ramdisk| is_same(key, ramdisk.files_token()) || is_agent())
}

/// Returns the node's `network_data`, for machines that get no address by DHCP.
fn network_data(node: &NodeRecord) -> Json {
    let text = node.kept.get("network_data");
    text.and_then(|text| Json::parse(text).ok())
        .unwrap_or_default()
}

impl Attempts for Records {
    fn catch_up(&self) -> BoxFuture<'_, ()> {
        let barrier = async {
            while let Some(cluster) = self.cluster.get()
                && cluster.barrier().await.is_err()
            {
                tokio::time::sleep(BARRIER_PAUSE).await;
            }
        };
        Box::pin(async { drop(tokio::time::timeout(CATCH_UP_WAIT, barrier).await) })
    }

    fn firmware(&self, node: NodeId, key: &str) -> Option<(FirmwareSource, FirmwareFile)> {
        let node = self.record(node)?;
        jobs::offered(&node, key)
    }

    fn instance_script(&self, macs: &[Box<str>]) -> BoxFuture<'_, Option<Result<String, String>>> {
        use ProvisionState::{Deploying, Servicing, Unrescuing};
        let node = self.node_of(macs).filter(|node| {
            let state = node.provision_state;
            state.is_deployed() || matches!(state, Deploying | Servicing | Unrescuing)
        });
        Box::pin(async move {
            let node = node?;
            match live::script(&node, &self.options.append) {
                Some(script) => Some(script),
                None => volumes::script(self.cinder(&node), &self.state, &node).await,
            }
        })
    }

    fn find(&self, node: NodeId, key: &str) -> Option<Attempt> {
        if node.0.is_nil() {
            return self
                .for_unknown(key == ARM_DISCOVERY)
                .ok()
                .filter(|_| self.boots_unknown());
        }
        let node = self.record(node)?;
        if let Some(served) = Served::of(&node).filter(|served| is_same(key, &served.token)) {
            return live::attempt(&node, served, &self.options.append).ok();
        }
        // Otherwise anybody could make this conductor read the config drive from disk.
        has_key(&node, key).then(|| self.attempt(&node).ok())?
    }

    fn is_current(&self, node: NodeId, key: &str) -> bool {
        let Some(record) = self.record(node) else {
            return node.0.is_nil();
        };
        Served::of(&record).is_some_and(|served| is_same(key, &served.token))
            || has_key(&record, key)
    }

    fn network_data(&self, node: NodeId) -> Option<NetworkData<'_>> {
        use NetworkInterface::{Flat, Neutron};
        let node = self.record(node)?;
        let vifs = networks::vifs(&self.state.read(), &node);
        let has_vifs = matches!(node.interfaces.network, Flat | Neutron) && !vifs.is_empty();
        Some(
            self.neutron
                .as_ref()
                .filter(|_| has_vifs)?
                .network_data(vifs),
        )
    }

    fn ramdisk_network_data(&self, node: NodeId) -> Option<NetworkData<'_>> {
        let record = self.record(node)?;
        let vifs = match record.interfaces.network {
            NetworkInterface::Flat => networks::vifs(&self.state.read(), &record),
            NetworkInterface::Neutron => Vec::new(),
            _ => return None,
        };
        Some(self.neutron.as_ref()?.ramdisk_network_data(node, vifs))
    }

    fn record(&self, node: NodeId) -> Option<Arc<NodeRecord>> {
        self.state.read().node(node).cloned()
    }

    fn find_by_macs(
        &self,
        macs: &[Box<str>],
        is_arm: bool,
        uuid: Option<SystemUuid>,
    ) -> Option<Attempt> {
        let found = self.node_of(macs);
        if found.is_none() && !macs.is_empty() {
            let attempt = self
                .for_unknown(is_arm)
                .ok()
                .filter(|_| self.admits_unknown(uuid));
            let outcome = match attempt {
                Some(_) => "got the inspection ramdisk",
                None => "was sent on to its next boot device",
            };
            let report = BootReport {
                kind: EntryKind::UnknownMachine,
                details: format!("it has {} and {outcome}", list_macs(macs)),
                advice: "If it is this node's machine, compare the node's ports",
            };
            let state = self.state.read();
            for send in self.reporter.broadcast(&state, &report, |_| true) {
                tokio::spawn(send);
            }
            return attempt;
        }
        found
            .filter(|node| BootMethod::of(node) == Some(BootMethod::Network))
            .filter(|node| Ramdisk::of(node).is_some_and(|ramdisk| ramdisk.url.is_none()))
            .and_then(|node| {
                let attempt = self.attempt(&node);
                let report = |error: &String| self.report_failure(node.id, error);
                attempt.inspect_err(report).ok()
            })
    }

    fn report_failure(&self, node: NodeId, error: &str) {
        let report = BootReport {
            kind: EntryKind::NotServed,
            details: one_line(error, ERROR_CHARS_MAX),
            advice: "`baton doctor NODE` checks the boot files",
        };
        let state = self.state.read();
        let sends = match state.node(node) {
            Some(node) => Vec::from_iter(self.reporter.send(node, &report)),
            None => (self.reporter).broadcast(&state, &report, |one| is_found_by_bmc(&state, one)),
        };
        for send in sends {
            tokio::spawn(send);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use baton_model::ids::WallMs;

    fn deploying(token: &str) -> NodeRecord {
        let mut node = NodeRecord::new(NodeId(Uuid::from_u128(7)), "redfish".into(), WallMs(0));
        let boot = format!(
            r#"{{"agent_secret_token": "{token}", "agent_boot": {{"files_token": "public"}}}}"#
        );
        node.driver_internal_info = Json::parse(&boot).unwrap();
        node.provision_state = ProvisionState::WaitCallBack;
        node
    }

    #[test]
    fn the_agent_has_a_key_of_its_own_during_its_deployment() {
        let mut node = deploying("a");
        let own = agent_key(&node).unwrap();
        assert!(own != Secret::new("public".into()) && own != agent_key(&deploying("b")).unwrap());
        let opens = ["public", own.expose(), "other", ""].map(|key| has_key(&node, key));
        assert_eq!(opens, [true, true, false, false]);
        // The record keeps the config drive for the lifetime of the instance, but the URL key for
        // the drive must become invalid when the deployment ends.
        node.provision_state = ProvisionState::RescueWait;
        assert_eq!(agent_key(&node), None);
    }

    #[test]
    fn no_medium_has_a_token_that_was_looked_up() {
        let mut node = deploying("a");
        node.interfaces.boot = "redfish-virtual-media".into();
        let ramdisk = Ramdisk::of(&node).unwrap();
        assert_eq!(ramdisk.token_for_medium(&node), Some("a"));
        node.driver_internal_info = ramdisk.after_lookup(&node);
        assert_eq!(Ramdisk::of(&node).unwrap().token_for_medium(&node), None);
    }
}
