//! Reads the resources that make up the hardware inventory. The module `parts` parses them.
//!
//! Every collection is read up to a limit, and missing resources are skipped. Only the
//! ComputerSystem resource is required.

use super::chassis::Owners;
use super::conversation::Conversation;
use super::decode;
use super::parts::{
    Disk, Interface, Parts, Processor, Storage, gpu_model, module_mb, pci_function, volume,
};
use super::resource::links;
use super::system::hosts;
use baton_model::machine::{BmcError, Inventory};
use hyper::Uri;
use serde_json::Value;

/// Maximum members of `Processors` that are read. Machines have up to eight CPUs, and some BMCs
/// list up to eight GPUs before the CPUs.
const PROCESSORS_MAX: usize = 32;
/// Maximum number of network interfaces that are read. This equals the maximum number of Ironic
/// ports that one inspection can create.
const INTERFACES_MAX: usize = 48;
/// Maximum storage subsystems that are read. HPE shows each NVMe drive as a separate subsystem, and
/// machines have up to 36 such drives.
const STORAGES_MAX: usize = 64;
/// Maximum drives that are read, in total over all storage subsystems. This is enough for a server
/// with two full disk shelves.
const DRIVES_MAX: usize = 128;
/// Maximum number of volumes that are read, in total over all storage subsystems.
const VOLUMES_MAX: usize = 64;
/// Maximum PCI devices that are read. A server with eight GPUs and their PCIe switches lists about
/// fifty.
const PCI_DEVICES_MAX: usize = 64;
/// Maximum number of functions of one PCI device that are read. Any further functions are virtual
/// functions, which are all alike.
const PCI_FUNCTIONS_MAX: usize = 8;
/// Maximum number of boards with GPUs that are read. NVIDIA's servers have one.
const BASEBOARDS_MAX: usize = 2;
/// Maximum memory modules that are read. A server with eight sockets has 128 slots.
const MODULES_MAX: usize = 128;

impl Conversation<'_> {
    /// Reads the hardware inventory of the machine.
    pub(super) async fn read_inventory(&mut self) -> Result<Inventory, BmcError> {
        // Recorded responses of Cisco's BMCs have `null` for some controllers, drives and volumes.
        self.is_null_absent = true;
        let system = self.read_system().await?;
        let mut parts = Parts {
            serial: self.link.vendor.serial.as_deref(),
            ..Parts::default()
        };
        let processor = |one: &Value| Some((Processor::of(one), gpu_model(one)));
        for (cpu, gpu) in self
            .each_of(&system, "/Processors", PROCESSORS_MAX, processor)
            .await?
        {
            parts.processors.extend(cpu);
            parts.gpu_models.extend(gpu);
        }
        if parts.gpu_models.is_empty() {
            parts.gpu_models = unless_garbled(self.read_gpus_of_baseboard(&system).await)?;
        }
        parts.interfaces = self
            .each_of(
                &system,
                "/EthernetInterfaces",
                INTERFACES_MAX,
                Interface::of,
            )
            .await?;
        let mut room = DRIVES_MAX;
        let storages = match self.linked(&system, "/Storage").await {
            // OpenStack's emulator sushy-tools always returns 500 for a machine without storage.
            Err(BmcError::Garbled { .. }) => None,
            result => result?,
        };
        let storages = storages.as_ref().map(decode::members).unwrap_or_default();
        for path in storages.iter().take(STORAGES_MAX) {
            let Some(resource) = self.resource(path).await? else {
                continue;
            };
            let mut storage = Storage::of(&resource);
            let drives = links(&resource, "/Drives");
            storage.drives = self
                .each(&drives, room, |drive| Some(Disk::of(drive)))
                .await?;
            room = room.saturating_sub(storage.drives.len());
            let left = VOLUMES_MAX.saturating_sub(parts.volumes.len());
            if left > 0 {
                let volumes = self.each_of(&resource, "/Volumes", left, volume).await?;
                parts.volumes.extend(volumes);
            }
            parts.storages.push(storage);
        }
        if parts
            .storages
            .iter()
            .all(|storage| storage.drives.is_empty())
        {
            let devices = |storage: &Value| {
                let devices = decode::items(&storage["Devices"]).take(DRIVES_MAX);
                Some(devices.map(Disk::of).collect::<Vec<Disk>>())
            };
            let simple = self.each_of(&system, "/SimpleStorage", STORAGES_MAX, devices);
            let simple = simple.await?.into_iter().flatten();
            parts.devices = simple.take(DRIVES_MAX).collect();
        }
        parts.pci_functions = self.read_pci_functions(&system).await?;
        parts.system = system;
        if parts.memory_mb().is_none() {
            parts.modules_mb = self.read_modules_mb(&parts.system).await?;
        }
        Ok(parts.inventory())
    }

    /// Adds up the sizes of the memory modules. Returns `None` unless all of them can be read,
    /// because a part of the sum would be a wrong size. The inspection then uses the node's
    /// `memory_mb`, so an error of the BMC must not fail it.
    async fn read_modules_mb(&mut self, system: &Value) -> Result<Option<u64>, BmcError> {
        let sum = async {
            let paths = self.linked_members(system, "/Memory").await?;
            let sizes = self.each(&paths, MODULES_MAX, module_mb).await?;
            let sum = sizes.iter().copied().map(u64::from).sum();
            Ok((sizes.len() == paths.len() && sum > 0).then_some(sum))
        };
        match sum.await {
            Err(BmcError::Garbled { .. }) => Ok(None),
            result => result,
        }
    }

    /// Reads the functions of the PCI devices. A device is skipped if the BMC returns a server
    /// error or invalid JSON for it. That is acceptable, because no other part of the inventory
    /// depends on PCI functions.
    async fn read_pci_functions(&mut self, system: &Value) -> Result<Vec<Value>, BmcError> {
        let mut paths = links(system, "/PCIeDevices");
        if paths.is_empty() {
            paths = unless_garbled(self.pci_devices_of_chassis(system).await)?;
        }
        let mut found = Vec::new();
        for path in paths.iter().take(PCI_DEVICES_MAX) {
            let functions = async {
                let Some(device) = self.resource(path).await? else {
                    return Ok(Vec::new());
                };
                self.each_of(&device, "/PCIeFunctions", PCI_FUNCTIONS_MAX, pci_function)
                    .await
            };
            found.extend(unless_garbled(functions.await)?);
        }
        Ok(found)
    }

    /// Returns the PCI devices of the system's chassis, unless another system shares that.
    async fn pci_devices_of_chassis(&mut self, system: &Value) -> Result<Vec<Uri>, BmcError> {
        let Some(path) = links(system, "/Links/Chassis").into_iter().next() else {
            return Ok(Vec::new());
        };
        let chassis = self.resource(&path).await?.unwrap_or_default();
        match Owners::of(&chassis, system["@odata.id"].as_str().unwrap_or_default()) {
            Owners::Own | Owners::Unknown => self.linked_members(&chassis, "/PCIeDevices").await,
            Owners::Shared | Owners::Other => Ok(Vec::new()),
        }
    }

    /// Returns the GPUs of a board that NVIDIA's servers list as a further system.
    async fn read_gpus_of_baseboard(&mut self, system: &Value) -> Result<Vec<String>, BmcError> {
        let own = system["@odata.id"].as_str().unwrap_or_default();
        let parent = own.trim_end_matches('/').rsplit_once('/');
        let Some(collection) = parent.and_then(|(parent, _)| decode::link(parent)) else {
            return Ok(Vec::new());
        };
        let all = decode::members(&self.resource(&collection).await?.unwrap_or_default());
        let [host] = &hosts(all.clone())[..] else {
            return Ok(Vec::new());
        };
        let mut found = Vec::new();
        for path in all.iter().filter(|path| *path != host).take(BASEBOARDS_MAX) {
            let board = self.resource(path).await?.unwrap_or_default();
            found.extend(
                self.each_of(&board, "/Processors", PROCESSORS_MAX, gpu_model)
                    .await?,
            );
        }
        Ok(found)
    }
}

/// Leaves out a part on which nothing else depends, if the BMC responds to it with an error.
fn unless_garbled<T>(result: Result<Vec<T>, BmcError>) -> Result<Vec<T>, BmcError> {
    match result {
        Err(BmcError::Garbled { .. }) => Ok(Vec::new()),
        result => result,
    }
}
