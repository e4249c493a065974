//! Tests of deployment and other operations with a scripted deploy agent, from the boot of the
//! ramdisk to its shutdown.

use super::*;
use baton_model::disks::{AgentErasure, Device, DiskInventory, RemoteDisks};
use baton_model::machine::{
    AgentCall, AgentSteps, BootDevice, Flow, Inventory, Network, ProvisionCall, ProvisionError,
};
use baton_model::node::intent::EarlyBoot;
use baton_model::node::ramdisk::{Heartbeat, Ramdisk};
use baton_model::object::ObjectCommand;
use baton_model::port::provision::{Preparation, PreparationStage};
use baton_model::settings::CleaningRunbooks;
use baton_model::timeline::{Entry, EntryKind, Item};
use serde_json::json;

/// How long each step of the agent takes.
pub(super) const STEP: Duration = Duration::from_secs(40);

/// A scripted deploy agent that runs each step once.
#[derive(Default)]
pub(super) struct Agent {
    pub(super) done: Vec<String>,
    /// Steps that the agent offers besides the usual ones.
    pub(super) offers: Vec<serde_json::Value>,
    /// The entries of its inventory. Without any, it reports nothing about disks.
    pub(super) disks: Vec<serde_json::Value>,
    /// Whether it reports an empty list instead.
    pub(super) is_diskless: bool,
    /// Whether a site's own hardware manager has the RAID steps of a cleaning.
    pub(super) has_own_raid_steps: bool,
    /// The name of a disk that a site's own erasure leaves out.
    pub(super) spared: Option<&'static str>,
    /// How many erasures an array of `disks` outlasts; with `None`, the agent can delete it.
    pub(super) array_lives: Option<u32>,
    /// How many of the steps in `done` belong to earlier boots.
    pub(super) earlier: usize,
    /// The version of the agent's list of steps.
    pub(super) version: u32,
    /// When the most recently started step ends.
    ends: Mono,
    /// The one of `disks` that another node has shown too.
    pub(super) shared: Option<serde_json::Value>,
    /// The output of `lsblk`.
    pub(super) lsblk: &'static str,
    prepared: u32,
    finished: u32,
    pub(super) rescued: u32,
    /// Whether it has started the installed kernel.
    pub(super) has_jumped: bool,
    /// The number of HTTP requests that inspection rules have made.
    pub(super) web_calls: u32,
    /// The base URL of another running conductor.
    pub(super) peer_url: Option<&'static str>,
    /// The step that fails.
    pub(super) fails: Option<&'static str>,
    /// The networks that the machine was connected to, in order.
    pub(super) connected: Vec<Network>,
    /// Neutron is unreachable until this time.
    pub(super) neutron_down_until: Mono,
}

impl Agent {
    fn inventory(&self) -> DiskInventory {
        let disks = (!self.disks.is_empty() || self.is_diskless).then_some(&self.disks);
        let mut inventory = DiskInventory::of_list(&json!(disks));
        inventory.add_lsblk(self.lsblk);
        inventory
    }

    fn remote_disks(&self) -> RemoteDisks {
        let mut remote = RemoteDisks::of(&self.inventory());
        let other = NodeRecord {
            name: Some("other".into()),
            ..NodeRecord::default()
        };
        if let Some(shared) = self.shared.clone() {
            remote.mark_shared(&other, &Device::of(shared).disk);
        }
        remote
    }

    fn list(&self, flow: Flow) -> AgentSteps {
        let step = |name: &str, priority: u32| {
            // These steps run by default only in cleaning.
            let priority = if flow == Flow::Clean { priority } else { 0 };
            let interface = if name.ends_with("_configuration") {
                "raid"
            } else {
                "deploy"
            };
            object(json!({
                "interface": interface, "step": name, "priority": priority, "abortable": true,
            }))
        };
        let usual = [
            step("erase_devices", 10),
            step("erase_devices_metadata", 99),
            step("write_image", 0),
            step("create_configuration", 0),
        ];
        AgentSteps {
            port: None,
            network: baton_model::nic::cards::FromFile::default(),
            boot_mode: None,
            of_cleaning: (flow == Flow::Deploy).then(|| Box::new(self.list(Flow::Clean))),
            remote_disks: Some(Box::new(self.remote_disks())),
            inventory: self.inventory(),
            has_own_raid_steps: self.has_own_raid_steps && flow == Flow::Clean,
            steps: usual
                .into_iter()
                .chain(self.offers.iter().cloned().map(object))
                .collect(),
            version: object(json!({"manager": self.version})),
        }
    }

    pub(super) fn respond(
        &mut self,
        now: Mono,
        call: &ProvisionCall,
    ) -> Result<CallResponse, CallError> {
        match call {
            ProvisionCall::PrepareMedium(Some(url)) if self.peer_url == Some(&**url) => {
                return Ok(CallResponse::ServedByPeer);
            }
            ProvisionCall::PrepareImage
            | ProvisionCall::PrepareLive { .. }
            | ProvisionCall::PrepareMedium(_)
                if self.fails == Some("prepare") =>
            {
                return Err(ProvisionError::permanent("no such image").into());
            }
            ProvisionCall::PrepareImage if self.fails == Some("slow image") => {
                return Err(CallError::Postponed("no response yet".into()));
            }
            ProvisionCall::PrepareImage | ProvisionCall::PrepareLive { .. } => self.prepared += 1,
            ProvisionCall::PrepareRamdisk if self.fails == Some("ramdisk") => {
                return Err(ProvisionError::permanent("no such kernel").into());
            }
            ProvisionCall::Agent(AgentCall::FinishDisk) => self.finished += 1,
            ProvisionCall::Agent(AgentCall::Rescue) => self.rescued += 1,
            ProvisionCall::Connect(_) if now < self.neutron_down_until => {
                let error = ProvisionError::transient("Neutron: connection refused");
                return Err(CallError::Provision(error));
            }
            ProvisionCall::Connect(network) => self.connected.push(*network),
            ProvisionCall::PrepareRamdisk
            | ProvisionCall::PrepareMedium(_)
            | ProvisionCall::FindVif(_)
            | ProvisionCall::Agent(AgentCall::LockDown) => {}
            ProvisionCall::Agent(AgentCall::LoadKernel) if self.fails == Some("load") => {
                return Ok(CallResponse::KexecRefused(
                    "its signature is refused".into(),
                ));
            }
            ProvisionCall::Agent(AgentCall::LoadKernel) => {}
            ProvisionCall::Agent(AgentCall::StartKernel) => {
                return Ok(match self.fails {
                    Some("start") => CallResponse::KexecRefused("no kernel is loaded".into()),
                    Some("slow start") => CallResponse::Running("no answer yet".into()),
                    _ if std::mem::replace(&mut self.has_jumped, true) => {
                        CallResponse::MayHaveJumped
                    }
                    _ => CallResponse::Done,
                });
            }
            ProvisionCall::CallWeb(_) => {
                self.web_calls += 1;
                match self.fails {
                    Some("web") => return Err(ProvisionError::permanent("HTTP 500").into()),
                    Some("slow web") => return Ok(CallResponse::Running("no answer yet".into())),
                    _ => {}
                }
            }
            ProvisionCall::PrepareFirmware(_) => {
                return Ok(CallResponse::FirmwareFile(Default::default()));
            }
            ProvisionCall::Agent(AgentCall::ReadInventory) => {
                return Ok(CallResponse::Inventory(Box::new(Inventory {
                    memory_mb: Some(4096),
                    cpu_arch: Some("x86_64".into()),
                    ports: vec!["52:54:00:00:00:01".into()],
                    ..Inventory::default()
                })));
            }
            ProvisionCall::Agent(AgentCall::ListSteps(flow)) => {
                // An erasure is repeated in a new boot, whose steps are counted from 0.
                if self.array_lives.is_some() || self.spared.is_some() {
                    self.earlier = self.done.len();
                }
                if let Some(lives) = self.array_lives {
                    let erasures = self
                        .done
                        .iter()
                        .filter(|one| *one == "deploy.erase_devices");
                    if erasures.count() >= lives as usize {
                        self.disks.retain(|disk| disk["name"] != "/dev/md127");
                    }
                }
                return Ok(CallResponse::Steps(self.list(*flow)));
            }
            ProvisionCall::Agent(AgentCall::RunStep { flow, version, .. })
                if *version != self.list(*flow).version =>
            {
                return Ok(CallResponse::Steps(self.list(*flow)));
            }
            ProvisionCall::Agent(AgentCall::RunStep { number, step, .. }) => {
                let name = baton_model::node::steps::name_of(step);
                let number = self.earlier + usize::try_from(*number).expect("few");
                if number == self.done.len() {
                    self.done.push(name.clone());
                    self.ends = now + STEP;
                }
                assert_eq!(
                    self.done.get(number),
                    Some(&name),
                    "it asks for another step"
                );
                if now < self.ends {
                    return Ok(CallResponse::Running("writing".into()));
                }
                if self.fails.is_some_and(|fails| name.contains(fails)) {
                    let error = ProvisionError::permanent("the disk is broken");
                    return Err(CallError::Provision(error));
                }
                if name == "deploy.erase_devices" && !self.disks.is_empty() {
                    let names = self.disks.iter().filter_map(|disk| disk["name"].as_str());
                    let names = names.filter(|name| Some(*name) != self.spared);
                    return Ok(CallResponse::Erased(Box::new(AgentErasure {
                        handled: Some(names.map(Into::into).collect()),
                        inventory: self.inventory(),
                        ..AgentErasure::default()
                    })));
                } else if name == "raid.delete_configuration" && !self.disks.is_empty() {
                    let is_array = |disk: &serde_json::Value| disk["name"] == "/dev/md127";
                    if self.array_lives.is_some() && self.disks.iter().any(is_array) {
                        return Ok(CallResponse::StepFailed("the array is busy".into()));
                    }
                    self.disks.retain(|disk| !is_array(disk));
                    if self.has_own_raid_steps {
                        self.disks.retain(|disk| disk["model"] != "RAID volume");
                    }
                    return Ok(CallResponse::Raid(Json::EMPTY));
                } else if name.starts_with("raid.") {
                    let volume = json!({"size_gb": 99, "raid_level": "1", "is_root_volume": true});
                    return Ok(CallResponse::Raid(object(
                        json!({"logical_disks": [volume]}),
                    )));
                }
            }
        }
        Ok(CallResponse::Done)
    }
}

fn machine(node: &mut NodeRecord) {
    node.driver = "redfish".into();
    node.interfaces.power = "redfish".into();
    node.interfaces.management = "redfish".into();
    node.interfaces.boot = "redfish-virtual-media".into();
    node.interfaces.network = "noop".into();
    node.driver_info = object(json!({
        "redfish_address": "https://192.0.2.1", "redfish_username": "a", "redfish_password": "b",
        "deploy_kernel": "http://h/k", "deploy_ramdisk": "http://h/r",
    }));
    node.instance_info = object(json!({"image_source": "file:///a.raw"})).into();
    node.provision_state = ProvisionState::Available;
    node.power_state = Some(PowerState::Off);
}

pub(super) fn object(value: serde_json::Value) -> Json {
    Json::from_map(value.as_object().expect("an object"))
}

impl World {
    pub(super) fn deployable(edit: impl FnOnce(&mut NodeRecord)) -> Self {
        let mut world = Self::new(|node| {
            machine(node);
            edit(node);
        });
        world.bmc = Ok(PowerReading::Off);
        world.settings.files_url = Some("http://192.0.2.9:8089".into());
        world
    }

    fn heartbeat(&mut self, caller: CallerId, token: &str) -> Result<NodeResponse, NodeError> {
        self.request(
            caller,
            NodeRequest::Heartbeat(Heartbeat {
                token: token.into(),
                url: "https://192.0.2.1:9999".into(),
                version: "13.0.0".into(),
                certificate: Some("pem".into()),
            }),
        );
        let found = self.responses.iter().rfind(|(who, _)| *who == caller);
        found.map(|(_, answer)| answer.clone()).expect("an answer")
    }

    /// Sends the heartbeat of the agent, as after a boot of the ramdisk.
    pub(super) fn send_heartbeat(&mut self) {
        let ramdisk = Ramdisk::of(self.record()).expect("it boots a ramdisk");
        let token = ramdisk.token().to_owned();
        assert_eq!(self.heartbeat(500, &token), Ok(NodeResponse::Accepted));
    }

    pub(super) fn operations(&self) -> Vec<&'static str> {
        self.commands.iter().map(BmcCommand::operation).collect()
    }
}

#[test]
fn a_deployment_writes_its_image_once_and_boots_the_disk() {
    let mut world = World::deployable(|_| {});
    assert_eq!(
        world.verb(Verb::Deploy, json!({})),
        Ok(NodeResponse::Accepted)
    );
    world.advance(Duration::from_secs(5));
    assert_eq!(world.state(), ProvisionState::WaitCallBack);
    assert_eq!(world.agent.prepared, 1);
    let token = Ramdisk::of(world.record())
        .expect("it boots")
        .files_token()
        .to_owned();
    let medium = format!("http://192.0.2.9:8089/{NODE}/{token}/boot.iso");
    assert!(
        world
            .commands
            .contains(&BmcCommand::InsertMedia(medium.into()))
    );
    // A wrong token is refused, and a repeated heartbeat writes nothing to the Raft log.
    assert!(
        matches!(world.heartbeat(7, "wrong"), Err(NodeError::Refused(refused)) if refused.status == 400)
    );
    world.send_heartbeat();
    assert_eq!(world.state(), ProvisionState::WaitCallBack);
    let index = world.index;
    world.send_heartbeat();
    assert_eq!(world.index, index);
    world.advance(STEP + Duration::from_secs(15));
    assert_eq!(
        world.state(),
        ProvisionState::Active,
        "{}",
        world.last_error()
    );
    assert_eq!(world.agent.done, ["deploy.write_image"]);
    assert_eq!(world.agent.finished, 1);
    assert_eq!(
        world.operations(),
        [
            "power off",
            "insert virtual media",
            "set boot device",
            "power on",
            "power off",
            "eject virtual media",
            "set boot device",
            "power on",
        ]
    );
    assert!(matches!(
        world.commands.get(6),
        Some(BmcCommand::SetBootDevice(order)) if order.device == BootDevice::Disk
    ));
    assert_eq!(world.record().power_state, Some(PowerState::On));
    assert!(Ramdisk::of(world.record()).is_none());
    assert!(world.record().intent.is_none());
}

#[test]
fn a_machine_that_would_lose_its_uefi_boot_entry_gets_no_override_to_the_disk() {
    for (vendor, mode, gets_override) in [
        ("LENOVO", "uefi", false),
        ("Lenovo", "bios", true),
        ("HPE", "uefi", true),
    ] {
        let properties = json!({"vendor": vendor, "capabilities": format!("boot_mode:{mode}")});
        let mut world = World::deployable(|node| node.properties = object(properties));
        world.settings.makers_without_disk_override = vec!["lenovo".into()];
        assert_eq!(
            world.verb(Verb::Deploy, json!({})),
            Ok(NodeResponse::Accepted)
        );
        world.advance(Duration::from_secs(5));
        world.send_heartbeat();
        world.advance(STEP + Duration::from_secs(15));
        assert_eq!(world.state(), ProvisionState::Active);
        let is_disk = |one: &BmcCommand| matches!(one, BmcCommand::SetBootDevice(order) if order.device == BootDevice::Disk);
        assert_eq!(
            world.commands.iter().any(is_disk),
            gets_override,
            "{vendor} {mode}"
        );
    }
}

#[test]
fn the_vendor_is_stored_before_a_new_node_can_be_deployed() {
    let mut world = World::deployable(|node| node.provision_state = ProvisionState::Enroll);
    world.vendor = Some("Lenovo".into());
    world.settings.makers_without_disk_override = vec!["lenovo".into()];
    assert_eq!(
        world.verb(Verb::Manage, json!({})),
        Ok(NodeResponse::Accepted)
    );
    world.advance(Duration::from_secs(2));
    assert_eq!(world.state(), ProvisionState::Manageable);
    assert_eq!(world.record().properties.to_map()["vendor"], "Lenovo");
}

#[test]
fn a_new_owner_goes_on_wherever_the_former_one_was() {
    for after in [0, 1, 4, 20, 39, 41, 45] {
        let mut world = World::deployable(|_| {});
        assert_eq!(
            world.verb(Verb::Deploy, json!({})),
            Ok(NodeResponse::Accepted)
        );
        world.advance(Duration::from_millis(100 * after));
        if after < 4 {
            world.rebuild();
        }
        world.advance(Duration::from_secs(30));
        world.send_heartbeat();
        world.advance(Duration::from_secs(after));
        world.rebuild();
        world.advance(Duration::from_secs(120));
        assert_eq!(
            world.state(),
            ProvisionState::Active,
            "{after}: {}",
            world.last_error()
        );
        assert_eq!(world.agent.done, ["deploy.write_image"], "{after}");
    }
}

#[test]
fn a_boot_that_takes_longer_than_usual_is_tried_again_soon() {
    let mut world = World::deployable(|_| {});
    world.usual_boot = Some(Duration::from_secs(100));
    assert_eq!(
        world.verb(Verb::Deploy, json!({})),
        Ok(NodeResponse::Accepted)
    );
    let boots = |world: &World| {
        let operations = world.operations();
        operations
            .iter()
            .filter(|told| **told == "power on")
            .count()
    };
    world.advance(Duration::from_secs(150));
    assert_eq!(boots(&world), 1);
    let waits = world.core.live(world.now).waiting_for.unwrap_or_default();
    assert!(waits.ends_with("such machines took up to 100 s"), "{waits}");
    world.advance(Duration::from_secs(30));
    assert_eq!(boots(&world), 2);
    // Each of the two boots is allowed half of the configured timeout. The first boot was cut short
    // because it took longer than usual. The second boot gets its full time, because a machine can
    // occasionally be slower than usual.
    world.advance(Duration::from_secs(800));
    assert_eq!(world.state(), ProvisionState::WaitCallBack);
    world.advance(Duration::from_secs(200));
    assert_eq!(world.state(), ProvisionState::DeployFailed);
}

/// Returns a machine that has booted early for `seconds`, and whose agent has not called.
fn booting_early(seconds: u64) -> World {
    let mut world = World::deployable(|node| node.interfaces.network = "noop".into());
    world.request(1, NodeRequest::EarlyBoot(EarlyBoot::Start));
    world.advance(Duration::from_secs(seconds));
    assert!(Ramdisk::is_early(world.record()));
    world
}

#[test]
fn the_time_limit_of_an_early_boot_counts_from_its_start() {
    let mut world = booting_early(100);
    world.usual_boot = Some(Duration::from_secs(100));
    world.verb(Verb::Deploy, json!({})).expect("accepted");
    let starts = |world: &World| world.commands.iter().filter(|sent| **sent == ON).count();
    world.advance(Duration::from_secs(50));
    assert_eq!(starts(&world), 1);
    world.advance(Duration::from_secs(30));
    assert_eq!(starts(&world), 2);
}

#[test]
fn the_learned_boot_time_is_that_of_the_whole_boot() {
    let mut world = booting_early(200);
    world.verb(Verb::Deploy, json!({})).expect("accepted");
    world.advance(Duration::from_secs(10));
    world.send_heartbeat();
    let times = world.log_events.iter().filter_map(|event| match event {
        LogEvent::Booted { took } => Some(took.as_secs()),
        _ => None,
    });
    let times = Vec::from_iter(times);
    assert!(matches!(times[..], [200..=210]), "{times:?}");
}

#[test]
fn a_machine_that_is_loading_its_boot_files_is_not_restarted() {
    // The last machine reads without end.
    for (item, reports, restart_s) in [
        (Item::Ramdisk, 11, 460),
        (Item::Medium, 11, 460),
        (Item::Medium, 50, 1060),
    ] {
        let mut world = World::deployable(|_| {});
        world.usual_boot = Some(Duration::from_secs(100));
        world.verb(Verb::Deploy, json!({})).expect("accepted");
        let mut restarted_s = None;
        for step in 1..=40 {
            world.advance(Duration::from_secs(30));
            let operations = world.operations();
            if operations
                .iter()
                .filter(|told| **told == "power on")
                .count()
                > 1
            {
                restarted_s.get_or_insert(step * 30);
            } else if (2..2 + reports).contains(&step) {
                let entry = Entry::fetched([192, 0, 2, 7].into(), item, step);
                world.request(8, NodeRequest::Observed(entry));
            }
        }
        let restarted_s = restarted_s.expect("a second boot");
        assert!(
            (restart_s..restart_s + 60).contains(&restarted_s),
            "{item:?}: {restarted_s}"
        );
    }
}

#[test]
fn the_preparation_of_an_image_times_out_only_without_progress() {
    let mut world = World::deployable(|_| {});
    world.agent.fails = Some("slow image");
    world.verb(Verb::Deploy, json!({})).expect("accepted");
    for bytes in 1..=4 {
        world.advance(Duration::from_secs(1500));
        assert_eq!(world.state(), ProvisionState::Deploying);
        let entry = Preparation::entry(Preparation {
            stage: PreparationStage::Converting,
            bytes: bytes << 30,
            length: None,
        });
        world.request(8, NodeRequest::Observed(entry));
    }
    world.advance(Duration::from_secs(1900));
    assert_eq!(world.state(), ProvisionState::DeployFailed);
}

#[test]
fn a_machine_whose_agent_never_calls_is_booted_once_more_and_then_given_up_with_its_last_sign() {
    let mut world = World::deployable(|_| {});
    assert_eq!(
        world.verb(Verb::Deploy, json!({})),
        Ok(NodeResponse::Accepted)
    );
    world.advance(Duration::from_secs(60));
    world.request(8, NodeRequest::Observed(Entry::plain("fetched boot.iso")));
    world.advance(Duration::from_secs(1000));
    assert_eq!(world.state(), ProvisionState::WaitCallBack);
    assert_eq!(
        world
            .operations()
            .iter()
            .filter(|operation| **operation == "power on")
            .count(),
        2
    );
    world.request(
        9,
        NodeRequest::Observed(Entry::plain("fetched half of boot.iso")),
    );
    world.advance(Duration::from_secs(1000));
    assert_eq!(world.state(), ProvisionState::DeployFailed);
    assert!(
        world.last_error().contains("fetched half of boot.iso"),
        "{}",
        world.last_error()
    );
    assert!(
        world
            .last_error()
            .contains("Timeout reached while waiting for callback")
    );
}

#[test]
fn a_boot_without_progress_names_how_far_it_has_come() {
    let fetched = |item, percent| Entry::fetched([192, 0, 2, 7].into(), item, percent);
    let subject = "baton refused the deploy agent of an unknown machine";
    let unknown = Entry::new(EntryKind::UnknownAgent, subject, "52:54:00:00:00:99");
    for (seen, cause) in [
        (vec![], "has not requested its boot script"),
        (vec![fetched(Item::Script, 100)], "but not the kernel"),
        (
            vec![fetched(Item::Kernel, 100), fetched(Item::Ramdisk, 40)],
            "but not the whole ramdisk",
        ),
        (vec![fetched(Item::Ramdisk, 100)], "agent has not called"),
        (vec![fetched(Item::Ramdisk, 100), unknown], "00:99"),
    ] {
        let mut world = World::deployable(|node| node.interfaces.boot = "ipxe".into());
        world.verb(Verb::Deploy, json!({})).expect("accepted");
        world.advance(Duration::from_secs(60));
        for entry in seen {
            world.request(8, NodeRequest::Observed(entry));
        }
        world.advance(Duration::from_secs(200));
        assert_eq!(world.core.problem(), None, "it is too early");
        world.advance(Duration::from_secs(120));
        let problem = world.core.live(world.now).boot_problem.unwrap_or_default();
        assert!(problem.contains(cause), "{cause}: {problem}");
        world.advance(Duration::from_secs(2000));
        assert!(world.last_error().contains(cause), "{}", world.last_error());
        assert_eq!(world.core.problem(), None, "the record has it now");
    }
}

#[test]
fn a_wrong_token_does_not_hide_why_the_agent_has_none() {
    let mut world = World::deployable(|_| {});
    world.verb(Verb::Deploy, json!({})).expect("accepted");
    world.advance(Duration::from_secs(60));
    for (kind, details) in [
        (EntryKind::AgentRefused, "foreign network"),
        (EntryKind::WrongToken, "wrong token"),
    ] {
        let entry = Entry::new(kind, "refused", details);
        world.request(8, NodeRequest::Observed(entry));
    }
    let cause = "refused: foreign network";
    assert_eq!(world.core.live(world.now).boot_problem, Some(cause.into()));
    world.send_heartbeat();
    assert_eq!(world.core.problem(), None);
}

#[test]
fn automated_cleaning_runs_what_the_agent_offers_and_switches_the_machine_off() {
    let mut world = World::deployable(|node| node.provision_state = ProvisionState::Manageable);
    world.settings.clean_priorities = [("deploy.erase_devices".into(), 0)].into();
    assert_eq!(
        world.verb(Verb::Provide, json!({})),
        Ok(NodeResponse::Accepted)
    );
    world.advance(Duration::from_secs(5));
    assert_eq!(world.state(), ProvisionState::CleanWait);
    world.send_heartbeat();
    assert_eq!(
        world.record().clean_step.to_map()["step"],
        "erase_devices_metadata"
    );
    world.advance(STEP + Duration::from_secs(15));
    assert_eq!(
        world.state(),
        ProvisionState::Available,
        "{}",
        world.last_error()
    );
    assert_eq!(world.agent.done, ["deploy.erase_devices_metadata"]);
    assert_eq!(world.record().power_state, Some(PowerState::Off));
    assert!(
        world
            .record()
            .driver_internal_info
            .to_map()
            .keys()
            .all(|key| !key.contains("agent"))
    );
}

/// Covers the option `automated_cleaning_step_source`.
#[test]
fn a_runbook_cleans_instead_of_what_the_agent_would_do() {
    let runbooks = CleaningRunbooks {
        required: true,
        by_class: [("gold".into(), "CUSTOM_GENTLE".into())].into(),
        checks_traits: true,
        ..CleaningRunbooks::default()
    };
    let cleaned = |edit: &dyn Fn(&mut NodeRecord)| {
        let mut world = World::deployable(|node| {
            node.provision_state = ProvisionState::Manageable;
            edit(node);
        });
        let mut runbook = Object::new(Kind::Runbook, uuid::Uuid::from_u128(1), WallMs(0));
        runbook.name = Some("CUSTOM_GENTLE".into());
        let steps = json!([{"interface": "deploy", "step": "erase_devices_metadata", "args": {}, "order": 1}]);
        runbook.body = object(json!({ "steps": steps })).into();
        world.commit(Command::Object(ObjectCommand::Create(Box::new(runbook))));
        world.settings.cleaning_runbooks = Some(runbooks.clone());
        assert_eq!(
            world.verb(Verb::Provide, json!({})),
            Ok(NodeResponse::Accepted)
        );
        world.advance(Duration::from_secs(5));
        world
    };
    let mut world = cleaned(&|node| {
        node.resource_class = Some("gold".into());
        node.traits = vec!["CUSTOM_GENTLE".into()];
    });
    world.send_heartbeat();
    world.advance(STEP + Duration::from_secs(15));
    assert_eq!(
        world.state(),
        ProvisionState::Available,
        "{}",
        world.last_error()
    );
    assert_eq!(world.agent.done, ["deploy.erase_devices_metadata"]);

    for (class, reason) in [
        ("gold", "is not approved"),
        ("iron", "none is set for this node"),
    ] {
        let world = cleaned(&|node| node.resource_class = Some(class.into()));
        assert_eq!(world.state(), ProvisionState::CleanFailed);
        assert!(
            world.last_error().contains(reason),
            "{}",
            world.last_error()
        );
        assert!(world.commands.is_empty(), "the machine is left alone");
    }
}

/// Covers the option `fast_track`.
#[test]
fn the_agent_that_cleaned_a_machine_deploys_it_too_while_it_calls() {
    for (silence, is_rebooted) in [(60, false), (400, false), (60, true)] {
        let mut world = World::deployable(|node| node.provision_state = ProvisionState::Manageable);
        world.settings.fast_track = Some(Duration::from_secs(300));
        let began = world.verb(Verb::Provide, json!({}));
        assert_eq!(began, Ok(NodeResponse::Accepted));
        world.advance(Duration::from_secs(5));
        world.send_heartbeat();
        world.advance(STEP * 2 + Duration::from_secs(30));
        assert_eq!(
            world.state(),
            ProvisionState::Available,
            "{}",
            world.last_error()
        );
        assert_eq!(world.record().power_state, Some(PowerState::On));
        if is_rebooted {
            // The heartbeat was sent before the reboot, and arrives after it.
            world.power(9, PowerRequest::Reboot);
            world.advance(Duration::from_secs(10));
        }
        world.send_heartbeat();
        assert_eq!(world.state(), ProvisionState::Available);
        world.advance(Duration::from_secs(silence));
        world.commands.clear();
        let began = world.verb(Verb::Deploy, json!({}));
        assert_eq!(began, Ok(NodeResponse::Accepted));
        world.advance(Duration::from_secs(5));
        let boots = world.operations().contains(&"insert virtual media");
        assert_eq!(boots, silence > 300 || is_rebooted);
        if boots {
            world.agent = Agent::default();
            world.send_heartbeat();
        }
        world.advance(STEP + Duration::from_secs(15));
        assert_eq!(
            world.state(),
            ProvisionState::Active,
            "{}",
            world.last_error()
        );
        assert!(Ramdisk::of(world.record()).is_none());
    }
}

#[test]
fn work_that_was_held_goes_on_with_the_same_agent() {
    let mut world = World::deployable(|node| node.provision_state = ProvisionState::Manageable);
    let steps = json!({"clean_steps": [
        {"interface": "deploy", "step": "erase_devices"}, {"step": "hold"},
    ]});
    assert_eq!(world.verb(Verb::Clean, steps), Ok(NodeResponse::Accepted));
    world.advance(Duration::from_secs(5));
    world.send_heartbeat();
    world.advance(STEP + Duration::from_secs(15));
    assert_eq!(world.state(), ProvisionState::CleanHold);
    let went_on = world.verb(Verb::Unhold, json!({}));
    assert_eq!(went_on, Ok(NodeResponse::Accepted));
    world.advance(Duration::from_secs(15));
    assert_eq!(world.state(), ProvisionState::Manageable);
    assert_eq!(world.record().power_state, Some(PowerState::Off));
    assert!(world.operations().contains(&"eject virtual media"));
}

#[test]
fn raid_volumes_that_the_agent_has_made_are_recorded_and_images_go_there() {
    let mut world = World::deployable(|node| {
        node.provision_state = ProvisionState::Manageable;
        node.interfaces.raid = "agent".into();
    });
    let steps = json!({"clean_steps": [{"interface": "raid", "step": "create_configuration"}]});
    assert_eq!(world.verb(Verb::Clean, steps), Ok(NodeResponse::Accepted));
    world.advance(Duration::from_secs(5));
    world.send_heartbeat();
    world.advance(STEP + Duration::from_secs(15));
    assert_eq!(
        world.state(),
        ProvisionState::Manageable,
        "{}",
        world.last_error()
    );
    assert_eq!(
        world.record().raid_config.to_map()["logical_disks"][0]["size_gb"],
        99
    );
    let properties = world.record().properties.to_map();
    assert_eq!(properties["local_gb"], 99);
    assert_eq!(properties["capabilities"], "raid_level:1");
}

#[test]
fn a_step_that_fails_in_the_machine_says_why() {
    let mut world = World::deployable(|_| {});
    world.agent.fails = Some("write_image");
    assert_eq!(
        world.verb(Verb::Deploy, json!({})),
        Ok(NodeResponse::Accepted)
    );
    world.advance(Duration::from_secs(5));
    world.send_heartbeat();
    world.advance(STEP + Duration::from_secs(15));
    assert_eq!(world.state(), ProvisionState::DeployFailed);
    assert!(
        world
            .last_error()
            .contains("deploy.write_image failed: the disk is broken")
    );
}

#[test]
fn the_former_image_is_on_the_disk_until_the_agent_may_have_written() {
    let run = |world: &mut World, verb| {
        assert_eq!(world.verb(verb, json!({})), Ok(NodeResponse::Accepted));
        world.advance(Duration::from_secs(90));
        if world.state() == ProvisionState::WaitCallBack {
            world.send_heartbeat();
            world.advance(STEP + Duration::from_secs(15));
        }
        world.record().image_on_disk().remove("image_source")
    };
    let mut world = World::deployable(|_| {});
    let former = run(&mut world, Verb::Deploy);
    assert!(former.is_some());
    let mut info = world.record().instance_info.summary_map();
    info.insert("image_source".into(), json!("file:///b.raw"));
    world.edit(NodeEdit::InstanceInfo(object(info.into())));
    for (failure, expected) in [
        (Some("prepare"), former.clone()),
        (Some("ramdisk"), former),
        (Some("write_image"), None),
        (Some("prepare"), None),
        (None, Some(json!("file:///b.raw"))),
    ] {
        world.agent.fails = failure;
        assert_eq!(run(&mut world, Verb::Rebuild), expected, "{failure:?}");
    }
}

#[test]
fn inspection_by_the_agent_stores_the_inventory_and_powers_off() {
    for is_taken_over in [false, true] {
        let mut world = World::deployable(|node| {
            node.provision_state = ProvisionState::Manageable;
            node.interfaces.inspect = "agent".into();
        });
        assert_eq!(
            world.verb(Verb::Inspect, json!({})),
            Ok(NodeResponse::Accepted)
        );
        world.advance(Duration::from_secs(5));
        assert_eq!(world.state(), ProvisionState::InspectWait);
        if is_taken_over {
            world.rebuild();
            world.advance(Duration::from_secs(60));
        }
        world.send_heartbeat();
        world.advance(Duration::from_secs(5));
        assert_eq!(
            world.state(),
            ProvisionState::Manageable,
            "{}",
            world.last_error()
        );
        assert_eq!(world.record().properties.to_map()["memory_mb"], 4096);
        assert_eq!(world.record().power_state, Some(PowerState::Off));
        assert!(Ramdisk::of(world.record()).is_none());
    }
}

#[test]
fn a_rescued_machine_runs_the_ramdisk_until_it_boots_its_disk_again() {
    let mut world = World::deployable(|node| {
        node.provision_state = ProvisionState::Active;
        node.interfaces.rescue = "agent".into();
    });
    let hash = json!({"hashed_rescue_password": "$6$x"});
    assert_eq!(world.verb(Verb::Rescue, hash), Ok(NodeResponse::Accepted));
    world.advance(Duration::from_secs(5));
    assert_eq!(world.state(), ProvisionState::RescueWait);
    let info = &world.record().instance_info;
    assert!(
        info.summary().text().contains("$6$x"),
        "the agent is to be told"
    );
    world.send_heartbeat();
    world.advance(Duration::from_secs(5));
    assert_eq!(
        world.state(),
        ProvisionState::Rescue,
        "{}",
        world.last_error()
    );
    assert_eq!(world.agent.rescued, 1);
    let info = &world.record().instance_info;
    assert!(
        !info.summary().text().contains("rescue"),
        "nobody needs it now"
    );
    assert_eq!(world.record().power_state, Some(PowerState::On));

    world.commands.clear();
    assert_eq!(
        world.verb(Verb::Unrescue, json!({})),
        Ok(NodeResponse::Accepted)
    );
    world.advance(Duration::from_secs(5));
    assert_eq!(
        world.state(),
        ProvisionState::Active,
        "{}",
        world.last_error()
    );
    assert_eq!(
        world.operations(),
        [
            "power off",
            "eject virtual media",
            "set boot device",
            "power on"
        ]
    );
}

#[test]
fn an_inspection_survives_a_takeover_at_any_time() {
    for after in [0, 20, 300, 320, 340, 400, 700] {
        let mut world = World::deployable(|node| {
            node.provision_state = ProvisionState::Manageable;
            node.interfaces.inspect = "agent".into();
        });
        assert_eq!(
            world.verb(Verb::Inspect, json!({})),
            Ok(NodeResponse::Accepted)
        );
        world.advance(Duration::from_secs(5));
        world.send_heartbeat();
        world.advance(Duration::from_millis(after));
        world.rebuild();
        world.advance(Duration::from_secs(60));
        if world.state() == ProvisionState::InspectWait {
            world.send_heartbeat();
            world.advance(Duration::from_secs(5));
        }
        assert_eq!(
            world.state(),
            ProvisionState::Manageable,
            "{after}: {}",
            world.last_error()
        );
    }
}

#[test]
fn a_machine_that_a_failure_has_left_off_is_not_switched_on() {
    let mut world = World::deployable(|node| {
        node.provision_state = ProvisionState::Active;
        node.power_state = Some(PowerState::On);
        node.interfaces.rescue = "agent".into();
    });
    world.bmc = Ok(PowerReading::On);
    // The BMC accepts the shutdown and the power-off, and declines the virtual media.
    world.command_results = [Ok(()), Ok(()), Err(declined())].into();
    assert_eq!(
        world.verb(Verb::Rescue, json!({})),
        Ok(NodeResponse::Accepted)
    );
    world.advance(Duration::from_secs(600));
    assert_eq!(world.state(), ProvisionState::RescueFailed);
    assert_eq!(world.record().power_state, Some(PowerState::Off));
    assert_eq!(
        world.operations(),
        [
            "power soft",
            "power off",
            "insert virtual media",
            "eject virtual media"
        ],
        "only the medium is cleaned up"
    );
}

#[test]
fn a_live_medium_is_booted_from_until_the_instance_is_gone() {
    let mut world = World::deployable(|node| {
        node.interfaces.deploy = "ramdisk".into();
        node.interfaces.rescue = "agent".into();
        node.instance_info = object(json!({"boot_iso": "http://h/live.iso"})).into();
        node.automated_clean = Some(false);
    });
    assert_eq!(
        world.verb(Verb::Deploy, json!({})),
        Ok(NodeResponse::Accepted)
    );
    world.advance(Duration::from_secs(5));
    assert_eq!(
        world.state(),
        ProvisionState::Active,
        "{}",
        world.last_error()
    );
    let medium = BmcCommand::InsertMedia("http://h/live.iso".into());
    assert!(world.commands.contains(&medium));
    assert!(matches!(
        world.commands.get(2),
        Some(BmcCommand::SetBootDevice(order)) if order.device == BootDevice::Cdrom && order.persistent
    ));
    assert_eq!(world.record().power_state, Some(PowerState::On));
    world.commands.clear();
    assert_eq!(
        world.verb(Verb::Rescue, json!({})),
        Ok(NodeResponse::Accepted)
    );
    world.advance(Duration::from_secs(5));
    world.send_heartbeat();
    world.advance(Duration::from_secs(5));
    assert_eq!(world.state(), ProvisionState::Rescue);
    assert_eq!(
        world.verb(Verb::Unrescue, json!({})),
        Ok(NodeResponse::Accepted)
    );
    world.advance(Duration::from_secs(5));
    assert_eq!(
        world.state(),
        ProvisionState::Active,
        "{}",
        world.last_error()
    );
    assert!(world.commands.contains(&medium), "it runs from there again");
    world.commands.clear();
    assert_eq!(
        world.verb(Verb::Delete, json!({})),
        Ok(NodeResponse::Accepted)
    );
    world.advance(Duration::from_secs(5));
    assert_eq!(world.state(), ProvisionState::Available);
    assert_eq!(world.operations(), ["power off", "eject virtual media"]);

    let mut world = World::deployable(|node| node.interfaces.deploy = "ramdisk".into());
    let refused = world.refused(Verb::Deploy, json!({}));
    assert!(refused.text.contains("boot_iso"), "{}", refused.text);
}

#[test]
fn a_live_instance_keeps_its_medium_if_that_of_a_rebuild_is_missing() {
    let mut world = World::deployable(|node| {
        node.interfaces.deploy = "ramdisk".into();
        node.instance_info = object(json!({"boot_iso": "file:///live.iso"})).into();
    });
    let token = |world: &mut World, verb, state| {
        assert_eq!(world.verb(verb, json!({})), Ok(NodeResponse::Accepted));
        world.advance(Duration::from_secs(15));
        assert_eq!(world.state(), state, "{}", world.last_error());
        baton_model::node::live::Served::of(world.record()).map(|served| served.token)
    };
    let first = token(&mut world, Verb::Deploy, ProvisionState::Active);
    assert!(first.is_some());
    world.commands.clear();
    world.agent.fails = Some("prepare");
    let kept = token(&mut world, Verb::Rebuild, ProvisionState::DeployFailed);
    assert_eq!((kept, world.commands.len()), (first, 0));
}

#[test]
fn a_missing_kernel_fails_the_work_before_the_machine_is_touched() {
    let steps = json!({"service_steps": [{"interface": "deploy", "step": "burnin_cpu"}]});
    for (state, verb, arguments) in [
        (ProvisionState::Available, Verb::Deploy, json!({})),
        (ProvisionState::Active, Verb::Service, steps),
        (ProvisionState::Active, Verb::Rescue, json!({})),
    ] {
        let mut world = World::deployable(|node| {
            (node.provision_state, node.interfaces.rescue) = (state, "agent".into());
        });
        world.agent.fails = Some("ramdisk");
        assert_eq!(world.verb(verb, arguments), Ok(NodeResponse::Accepted));
        world.advance(Duration::from_secs(5));
        assert!(world.state().is_failed(), "{verb}");
        assert!(world.last_error().contains("no such kernel"), "{verb}");
        assert_eq!(world.commands, [], "{verb}");
        assert!(
            !world.record().maintenance && !world.record().unfinished.ramdisk,
            "{verb}"
        );
    }
}

#[test]
fn a_user_can_end_the_wait_at_any_time() {
    for (verb, end) in [
        (Verb::Abort, ProvisionState::DeployFailed),
        (Verb::Delete, ProvisionState::CleanWait),
    ] {
        for is_writing in [false, true] {
            let mut world = World::deployable(|_| {});
            assert_eq!(
                world.verb(Verb::Deploy, json!({})),
                Ok(NodeResponse::Accepted)
            );
            world.advance(Duration::from_secs(5));
            if is_writing {
                world.send_heartbeat();
                world.advance(Duration::from_secs(5));
            }
            assert_eq!(world.verb(verb, json!({})), Ok(NodeResponse::Accepted));
            world.advance(Duration::from_secs(5));
            assert_eq!(world.state(), end, "{}", world.last_error());
        }
    }
}

#[test]
fn a_deployment_without_an_image_is_refused_at_once() {
    let mut world = World::deployable(|node| node.instance_info = Json::EMPTY.into());
    let refused = world.refused(Verb::Deploy, json!({}));
    assert_eq!(refused.status, 400);
    assert!(refused.text.contains("image_source"), "{}", refused.text);
}
