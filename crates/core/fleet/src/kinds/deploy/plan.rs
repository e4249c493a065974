//! The plan of one machine: its disk, its network and its config drive. The preview prints the
//! plan, the deployment is refused by its findings, and the provision request is made from it.

use super::disk::RootDisk;
use super::finding::Finding;
use super::network::Network;
use super::raid::{self, Arrays};
use super::{first_boot, fit, keep_data, mirror};
use baton_model::disks::keys::{NextImage, OnlyDisk, write_image_step};
use baton_model::disks::{DiskInventory, ImageNeeds, MachineDisks, RaidConfig, RemoteUse};
use baton_model::node::record::NodeRecord;
use baton_model::rollout::Deployment;
use baton_model::state::ClusterState;
use baton_model::stored_inventory::stored_inventory;
use serde_json::{Map, Value};

/// What a deployment does with one machine.
pub(super) struct Plan {
    pub(super) disk: RootDisk,
    /// `None` if its description is invalid.
    pub(super) network: Option<Network>,
    /// The arguments of the provision request. They are complete unless a finding is certain.
    pub(super) arguments: Map<String, Value>,
    pub(super) findings: Vec<Finding>,
    /// The volumes that `--raid` creates, whether or not it is given.
    pub(super) volumes: Option<RaidConfig>,
    /// The disk that `--raid` would write, if that option decides on the disk.
    pub(super) disk_with_raid: Option<String>,
    /// Set if `--raid` creates a software mirror that names no disks.
    mirror_disks_max: Option<u64>,
    arrays: Arrays,
}

impl Plan {
    pub(super) fn new(
        state: &ClusterState,
        node: &NodeRecord,
        wanted: &Deployment,
        arrays: Arrays,
    ) -> Self {
        let mut findings = Vec::new();
        let inventory = stored_inventory(state, node.id).unwrap_or_else(|error| {
            findings.push(Finding::doubt("its inventory was not compared").with(error.to_string()));
            Value::Null
        });
        let inspected = DiskInventory::of(&inventory);
        let node = &node.with_expected_remote_disks(state, &inspected, RemoteUse::DEPLOYMENT);

        let uses_target = !wanted.keeps_data && !wanted.mirror;
        let volumes = raid::wanted(node, arrays).filter(|_| uses_target);
        let created = volumes.as_ref().filter(|_| wanted.raid);
        let keeps_root_volume = uses_target && raid::keeps_root_volume(node, arrays);
        let raid_disk = match &volumes {
            Some(volumes) => Some(RootDisk::of_volumes(node, volumes, &inspected)),
            None => keeps_root_volume.then(RootDisk::of_root_volume),
        };
        let disk_with_raid = raid_disk.as_ref().map(|disk| disk.text.clone());
        let disk = match raid_disk {
            _ if wanted.keeps_data => RootDisk::of_system(node, &inspected),
            _ if wanted.mirror => RootDisk::of_mirror(node, &inspected),
            Some(disk) if wanted.raid => disk,
            _ => RootDisk::of(node, &inspected),
        };
        needed(fit::check(&wanted.facts, node, &inventory), &mut findings);
        findings.extend(disk.finding(wanted.facts.bytes));
        let doubts = fit::doubts(&wanted.facts, node, &inspected, disk.device.as_ref());
        findings.extend(doubts.map(Finding::doubt));

        findings.extend(first_boot::old_ignition(wanted));
        let has_file =
            (node.deployed_system()).is_some_and(|system| !system.network.cards.is_empty());
        if has_file && wanted.network.is_none() {
            findings.push(Finding::doubt(
                "its system has the network of a file, which a new system gets only with --network",
            ));
        }

        let mut arguments = Map::new();
        let network = needed(Network::of(state, node, &inventory, wanted), &mut findings);
        if let Some(network) = &network {
            findings.extend(super::network_checks::findings(
                state, node, network, &inventory, wanted,
            ));
            let drive = first_boot::config_drive(node, network, wanted);
            arguments
                .extend(needed(drive, &mut findings).map(|drive| ("configdrive".into(), drive)));
        }
        let mut steps =
            created.and_then(|volumes| needed(raid::steps(node, volumes), &mut findings));
        if created.is_some_and(RaidConfig::has_software_root)
            && arrays == Arrays::Kept
            && !RaidConfig::of(&node.raid_config).volumes.is_empty()
        {
            findings.push(Finding::doubt(
                "`--raid` deletes all its software RAID, also an array that its system has created; `--keep-data` keeps those",
            ));
        }
        let mirror_disks_max = raid::mirror_disks_max(node);
        let of_new_mirror = mirror_disks_max.filter(|_| created.is_some());
        if wanted.keeps_data {
            steps = Some(vec![write_image_step(Some(OnlyDisk::System), None)]);
            findings.extend(keep_data::findings(state, node));
        } else if wanted.mirror {
            steps = Some(mirror::steps());
        } else if wanted.raid && keeps_root_volume {
            let write = write_image_step(Some(OnlyDisk::RootVolume), mirror_disks_max);
            steps = Some([raid::renewal_steps(node), vec![write]].concat());
        } else if let Some((steps, disks_max)) = steps.as_mut().zip(of_new_mirror) {
            steps.push(write_image_step(None, of_new_mirror));
            let checked = MachineDisks::of(node, &inspected).check_unnamed_mirror(disks_max);
            let cause = "its inspected disks are too many for `--raid`, which then fails, and creates no mirror";
            findings.extend(
                checked
                    .err()
                    .map(|detail| Finding::doubt(cause).with(detail)),
            );
        }
        arguments.extend(steps.map(|steps| ("deploy_steps".into(), steps.into())));
        Self {
            disk,
            network,
            arguments,
            findings,
            volumes,
            disk_with_raid,
            mirror_disks_max: of_new_mirror,
            arrays,
        }
    }

    /// Returns the arguments of a request that begins a cleaning. Before it erases a system, that
    /// cleaning checks that the image can be written.
    pub(super) fn cleaning_arguments(
        &self,
        node: &NodeRecord,
        wanted: &Deployment,
    ) -> Map<String, Value> {
        let has_system = super::has_system(node) || node.has_intact_system;
        let has_raid_step = wanted.mirror || wanted.raid && self.disk_with_raid.is_some();
        let image = NextImage {
            needs: (has_system && !has_raid_step).then(|| ImageNeeds::from(&wanted.facts)),
            mirror_disks_max: self.mirror_disks_max.filter(|_| has_system),
            has_mirror: wanted.mirror,
            cards: match &self.network {
                Some(Network::File(file)) => file.wanted.clone(),
                _ => Vec::new(),
            },
        };
        let mut arguments = Map::new();
        image.add_to(&mut arguments);
        arguments
    }

    /// Returns why the machine is not deployed.
    pub(super) fn refusal(&self) -> Option<&Finding> {
        self.findings.iter().find(|one| one.is_certain)
    }

    /// Returns the findings that a preview shows. If `--raid` decides on the disk, it has none
    /// about that disk.
    pub(super) fn findings_without_request(&self) -> Vec<Finding> {
        let of_disk = self
            .disk
            .finding(None)
            .filter(|_| self.disk_with_raid.is_some());
        let all = self
            .findings
            .iter()
            .filter(|one| Some(*one) != of_disk.as_ref());
        all.cloned().collect()
    }

    /// Returns the findings that the preview has not shown, as one line.
    pub(super) fn warning_after_preview(
        &self,
        state: &ClusterState,
        node: &NodeRecord,
        wanted: &Deployment,
    ) -> Option<String> {
        self.findings.first()?;
        let previewed = Deployment {
            keeps_data: wanted.keeps_data,
            mirror: wanted.mirror,
            network: wanted.network.clone(),
            ..Deployment::default()
        };
        let preview = Self::new(state, node, &previewed, self.arrays);
        let shown = preview.findings_without_request();
        let new = self
            .findings
            .iter()
            .filter(|one| shown.iter().all(|old| old.cause != one.cause));
        let new: Vec<String> = new.map(Finding::to_string).collect();
        (!new.is_empty()).then(|| format!("warning: {}", new.join("; ")))
    }
}

/// Returns a part without which there is no deployment, or else adds its error to `findings`.
fn needed<T>(part: Result<T, String>, findings: &mut Vec<Finding>) -> Option<T> {
    part.map_err(|cause| findings.push(Finding::certain(cause)))
        .ok()
}
