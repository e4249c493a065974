//! Converts the hardware resources of a machine into Ironic's inventory format. Sources: DSP2046
//! ComputerSystem, Processor, EthernetInterface, Storage, Drive; Ironic `redfish/inspect.py` for
//! the selection of fields and their names.
//!
//! Each resource is converted as soon as it arrives, so a large machine or a verbose BMC costs
//! little memory.

use super::decode;
use baton_model::host_interface::{HOST_INTERFACE, is_host_interface};
use baton_model::json::Json;
use baton_model::machine::{BootMode, Inventory};
use serde_json::{Map, Value, json};

/// A disk smaller than this is assumed to be a USB boot stick, and is ignored when `local_gb` is
/// calculated. Ironic does the same.
const DISK_BYTES_MIN: u64 = 4 << 30;

/// Maximum entries of one list of strings, such as the protocols of a controller.
const STRINGS_MAX: usize = 16;
/// Most controllers of one storage subsystem that are shown.
const CONTROLLERS_MAX: usize = 8;

/// Ironic's names for the values of `InstructionSet`.
const INSTRUCTION_SETS: [(&str, &str); 7] = [
    ("x86-64", "x86_64"),
    ("x86", "i686"),
    ("ARM-A64", "aarch64"),
    ("ARM-A32", "arm"),
    ("IA-64", "ia64"),
    ("MIPS32", "mips"),
    ("MIPS64", "mips64"),
];

/// Inserts `value` unless it is `None`.
fn put(map: &mut Map<String, Value>, key: &str, value: Option<impl Into<Value>>) {
    if let Some(value) = value {
        map.insert(key.to_owned(), value.into());
    }
}

fn text(resource: &Value, key: &str) -> Option<String> {
    decode::text(resource, key).map(str::into_string)
}

fn number(resource: &Value, key: &str) -> Option<u64> {
    decode::integer(&resource[key])
}

fn strings(resource: &Value, key: &str) -> Vec<String> {
    let items = decode::items(&resource[key]).filter_map(Value::as_str);
    items.take(STRINGS_MAX).map(decode::printable).collect()
}

/// `Status` of a resource.
fn status(resource: &Value) -> Option<Value> {
    let status = resource.get("Status")?;
    let mut shown = Map::new();
    for (key, field) in [
        ("health", "Health"),
        ("state", "State"),
        ("health_rollup", "HealthRollup"),
    ] {
        put(&mut shown, key, text(status, field));
    }
    (!shown.is_empty()).then_some(Value::Object(shown))
}

// --- Processors ----------------------------------------------------------------------------------

/// A processor that runs the operating system.
pub(super) struct Processor {
    arch: Option<&'static str>,
    threads: u64,
    model: Option<String>,
    speed: Option<u64>,
}

impl Processor {
    /// Parses a Processor resource. Returns `None` for a processor that is not a CPU, such as a
    /// GPU; some BMCs list those before the CPUs.
    pub(super) fn of(processor: &Value) -> Option<Self> {
        let word = |key: &str| processor.get(key).and_then(Value::as_str);
        if word("ProcessorType").is_some_and(|kind| kind != "CPU") {
            return None;
        }
        let known = |set: &str| INSTRUCTION_SETS.iter().find(|(word, _)| *word == set);
        let by_set = word("InstructionSet")
            .and_then(known)
            .map(|(_, arch)| *arch);
        let arch = by_set.or_else(|| match word("ProcessorArchitecture")? {
            // A processor without a known instruction set is assumed to be recent, and so 64-bit.
            "x86" => Some("x86_64"),
            "ARM" => Some("aarch64"),
            _ => None,
        });
        Some(Self {
            arch,
            threads: number(processor, "TotalThreads").unwrap_or(0),
            model: text(processor, "Model"),
            speed: number(processor, "MaxSpeedMHz"),
        })
    }
}

/// Returns the model of a Processor resource that is a GPU.
pub(super) fn gpu_model(processor: &Value) -> Option<String> {
    let is_present = processor["Status"]["State"] != "Absent";
    let model = || text(processor, "Model").unwrap_or_else(|| "unknown".to_owned());
    (processor["ProcessorType"] == "GPU" && is_present).then(model)
}

// --- Network -------------------------------------------------------------------------------------

/// Normalises a MAC address to lower case with colons. Returns `None` for invalid text, and for
/// addresses that no NIC has: all zeros, and multicast.
fn mac(text: &str) -> Option<String> {
    let pairs: Vec<&str> = text.trim().split([':', '-']).collect();
    let bytes: Option<Vec<u8>> = pairs
        .iter()
        .map(|pair| {
            let is_pair = pair.len() == 2 && pair.bytes().all(|byte| byte.is_ascii_hexdigit());
            is_pair.then(|| u8::from_str_radix(pair, 16).ok())?
        })
        .collect();
    let bytes = bytes.filter(|bytes| bytes.len() == 6)?;
    let is_group = bytes.first().is_none_or(|first| first & 1 == 1);
    let is_card = !is_group && bytes.iter().any(|byte| *byte != 0);
    is_card.then(|| pairs.join(":").to_ascii_lowercase())
}

/// A network interface.
pub(super) struct Interface {
    mac: String,
    shown: Value,
}

impl Interface {
    /// Parses an interface even if its link is down, because the deploy agent (ironic-python-agent)
    /// can use any of the machine's MAC addresses to look up its node. Returns `None` if the
    /// interface has no MAC address.
    pub(super) fn of(interface: &Value) -> Option<Self> {
        let mac = ["MACAddress", "PermanentMACAddress"]
            .into_iter()
            .find_map(|key| mac(&decode::text(interface, key)?))?;
        let mut shown = Map::new();
        put(&mut shown, "name", text(interface, "Id"));
        put(&mut shown, "mac_address", Some(mac.clone()));
        put(&mut shown, "speed_mbps", number(interface, "SpeedMbps"));
        // Some BMCs report `LinkDown` for every port, so only a link means something.
        let has_link = interface["LinkStatus"] == "LinkUp";
        put(&mut shown, "has_carrier", has_link.then_some(true));
        let to_bmc = decode::link_at(interface, "/Links/HostInterface");
        put(&mut shown, HOST_INTERFACE, to_bmc.map(|_| true));
        Some(Self {
            mac,
            shown: Value::Object(shown),
        })
    }
}

// --- Storage -------------------------------------------------------------------------------------

/// A drive, or a device of the older SimpleStorage.
pub(super) struct Disk {
    bytes: Option<u64>,
    /// The entry in the inventory's `disks`.
    shown: Value,
    /// The entry in the `drives` of its storage controller.
    part: Value,
}

impl Disk {
    pub(super) fn of(disk: &Value) -> Self {
        let bytes = number(disk, "CapacityBytes");
        let kind = text(disk, "MediaType");
        let mut shown = Map::new();
        put(&mut shown, "name", text(disk, "Name"));
        put(&mut shown, "size", bytes);
        put(&mut shown, "vendor", text(disk, "Manufacturer"));
        put(&mut shown, "model", text(disk, "Model"));
        put(&mut shown, "serial", text(disk, "SerialNumber"));
        let rotates = kind.as_ref().map(|kind| kind == "HDD");
        put(&mut shown, "rotational", rotates);
        let mut part = json!({
            "name": text(disk, "Name"), "size": bytes, "id": text(disk, "Id"), "media_type": kind,
            "serial_number": text(disk, "SerialNumber"), "manufacturer": text(disk, "Manufacturer"),
            "model": text(disk, "Model"), "revision": text(disk, "Revision"),
        });
        if let Some(part) = part.as_object_mut() {
            put(part, "protocol", text(disk, "Protocol"));
            put(part, "status", status(disk));
        }
        Self {
            bytes,
            shown: Value::Object(shown),
            part,
        }
    }
}

/// Returns the size of a volume in bytes. The inventory needs nothing else from a volume.
pub(super) fn volume(volume: &Value) -> Option<u64> {
    number(volume, "CapacityBytes")
}

/// A storage subsystem with its drives.
pub(super) struct Storage {
    shown: Map<String, Value>,
    pub(super) drives: Vec<Disk>,
}

impl Storage {
    pub(super) fn of(storage: &Value) -> Self {
        let controllers = decode::items(&storage["StorageControllers"]).take(CONTROLLERS_MAX);
        let controllers = controllers.map(|controller| {
            let mut shown = json!({
                "member_id": text(controller, "MemberId"), "name": text(controller, "Name"),
                "raid_types": strings(controller, "SupportedRAIDTypes"),
                "speed_gbps": controller.get("SpeedGbps").filter(|speed| speed.is_number()),
                "controller_protocols": strings(controller, "SupportedControllerProtocols"),
                "device_protocols": strings(controller, "SupportedDeviceProtocols"),
            });
            if let Some(shown) = shown.as_object_mut() {
                put(shown, "status", status(controller));
            }
            shown
        });
        let mut shown = Map::new();
        let id = text(storage, "Id").unwrap_or_default();
        put(&mut shown, "id", Some(id));
        put(&mut shown, "name", Some(json!(text(storage, "Name"))));
        let controllers: Vec<Value> = controllers.collect();
        put(&mut shown, "storage_controllers", Some(controllers));
        Self {
            shown,
            drives: Vec::new(),
        }
    }
}

// --- PCI -----------------------------------------------------------------------------------------

/// Converts a function of a PCI device. The JSON keys are those of the inventory that the deploy
/// agent (ironic-python-agent) reports.
pub(super) fn pci_function(function: &Value) -> Option<Value> {
    let mut shown = Map::new();
    for (key, field) in [
        ("class", "DeviceClass"),
        ("product_id", "DeviceId"),
        ("vendor_id", "VendorId"),
        ("subsystem_id", "SubsystemId"),
        ("subsystem_vendor_id", "SubsystemVendorId"),
        ("revision", "RevisionId"),
    ] {
        put(&mut shown, key, text(function, field));
    }
    (!shown.is_empty()).then_some(Value::Object(shown))
}

/// Returns the smallest size that is at least `DISK_BYTES_MIN`.
fn smallest(sizes: impl Iterator<Item = u64>) -> Option<u64> {
    sizes.filter(|bytes| *bytes >= DISK_BYTES_MIN).min()
}

/// Returns how much a memory module adds to the main memory; `None` if it does not say. An empty
/// slot and persistent memory add nothing.
pub(super) fn module_mb(module: &Value) -> Option<u32> {
    let is_unused = ["Absent", "Disabled"]
        .map(Some)
        .contains(&module["Status"]["State"].as_str());
    if is_unused
        || module["MemoryType"]
            .as_str()
            .is_some_and(|kind| kind != "DRAM")
    {
        return Some(0);
    }
    number(module, "CapacityMiB")?.try_into().ok()
}

/// All hardware information that was read from one machine's BMC.
#[derive(Default)]
pub(super) struct Parts {
    pub(super) system: Value,
    /// The name of the vendor-specific ComputerSystem property whose value is the serial number
    /// printed on the machine's label.
    pub(super) serial: Option<&'static str>,
    pub(super) processors: Vec<Processor>,
    pub(super) interfaces: Vec<Interface>,
    pub(super) storages: Vec<Storage>,
    pub(super) volumes: Vec<u64>,
    /// `Devices` of the older SimpleStorage.
    pub(super) devices: Vec<Disk>,
    pub(super) pci_functions: Vec<Value>,
    /// The GPUs that the BMC lists as processors.
    pub(super) gpu_models: Vec<String>,
    /// The sum of the memory modules, for a system that gives no total.
    pub(super) modules_mb: Option<u64>,
}

impl Parts {
    fn drives(&self) -> impl Iterator<Item = &Disk> {
        self.storages.iter().flat_map(|storage| &storage.drives)
    }

    pub(super) fn memory_mb(&self) -> Option<u64> {
        self.summary_mb().or(self.modules_mb)
    }

    fn summary_mb(&self) -> Option<u64> {
        let gib = self.system["MemorySummary"]["TotalSystemMemoryGiB"].as_f64()?;
        // Some BMCs report fractions. Implausibly large values are rejected.
        let mib = (gib * 1024.0).round();
        (mib > 0.0 && mib < 1e15).then(|| {
            #[expect(
                clippy::cast_possible_truncation,
                clippy::cast_sign_loss,
                reason = "it is positive and below 2^50, as was just checked"
            )]
            let whole = mib as u64;
            whole
        })
    }

    fn cpus(&self) -> Option<u64> {
        let counts = &self.system["ProcessorSummary"];
        let summary = |key: &str| decode::integer(&counts[key]).filter(|count| *count > 0);
        let threads = self.processors.iter().map(|processor| processor.threads);
        let threads = threads.fold(0_u64, u64::saturating_add);
        summary("LogicalProcessorCount")
            .or_else(|| Some(threads).filter(|count| *count > 0))
            .or_else(|| summary("Count"))
    }

    fn cpu_arch(&self) -> Option<&'static str> {
        self.processors.iter().find_map(|processor| processor.arch)
    }

    fn local_gb(&self) -> u64 {
        let drives = self.drives().filter_map(|drive| drive.bytes);
        let full = smallest(self.volumes.iter().copied()).or_else(|| smallest(drives));
        let simple = smallest(self.devices.iter().filter_map(|device| device.bytes));
        let bytes = match (simple, full) {
            (Some(simple), Some(full)) => simple.min(full),
            (one, other) => one.or(other).unwrap_or(0),
        };
        (bytes >> 30).saturating_sub(1)
    }

    fn boot_mode(&self) -> Option<BootMode> {
        match self.system["Boot"]["BootSourceOverrideMode"].as_str()? {
            "UEFI" => Some(BootMode::Uefi),
            "Legacy" => Some(BootMode::Bios),
            _ => None,
        }
    }

    fn cpu(&self) -> Value {
        let mut cpu = Map::new();
        put(&mut cpu, "count", Some(self.cpus().unwrap_or(0)));
        let arch = self.cpu_arch().unwrap_or_default();
        put(&mut cpu, "architecture", Some(arch));
        let first = self.processors.first();
        let model = first.and_then(|one| one.model.clone());
        put(&mut cpu, "model_name", model);
        put(&mut cpu, "frequency", first.and_then(|one| one.speed));
        Value::Object(cpu)
    }

    fn vendor(&self) -> Map<String, Value> {
        let system = &self.system;
        let own = self.serial.and_then(|field| text(system, field));
        let mut vendor = Map::new();
        put(&mut vendor, "product_name", text(system, "Model"));
        let serial = own.or_else(|| text(system, "SerialNumber"));
        put(&mut vendor, "serial_number", serial);
        put(&mut vendor, "manufacturer", text(system, "Manufacturer"));
        put(&mut vendor, "system_uuid", text(system, "UUID"));
        vendor
    }

    fn document(&self) -> Json {
        let mut all = Map::new();
        let memory = self.memory_mb().map(|mb| json!({"physical_mb": mb}));
        put(&mut all, "memory", memory);
        put(&mut all, "cpu", Some(self.cpu()));
        let interfaces = self.interfaces.iter().map(|one| one.shown.clone());
        let interfaces: Vec<Value> = interfaces.collect();
        put(&mut all, "interfaces", Some(interfaces));
        let disks = self.drives().chain(&self.devices);
        let disks: Vec<Value> = disks.map(|disk| disk.shown.clone()).collect();
        put(&mut all, "disks", (!disks.is_empty()).then_some(disks));
        let storages = self.storages.iter().map(|storage| {
            let mut shown = storage.shown.clone();
            let drives = storage.drives.iter().map(|drive| drive.part.clone());
            let drives: Vec<Value> = drives.collect();
            put(&mut shown, "drives", Some(drives));
            Value::Object(shown)
        });
        let storages: Vec<Value> = storages.collect();
        let storages = (!storages.is_empty()).then_some(storages);
        put(&mut all, "storage_controllers", storages);
        let functions = (!self.pci_functions.is_empty()).then(|| self.pci_functions.clone());
        put(&mut all, "pci_devices", functions);
        let gpus = (!self.gpu_models.is_empty()).then(|| self.gpu_models.clone());
        put(&mut all, "gpu_models", gpus);
        let vendor = self.vendor();
        let vendor = (!vendor.is_empty()).then_some(vendor);
        put(&mut all, "system_vendor", vendor);
        let boot = self.boot_mode();
        let boot = boot.map(|mode| json!({"current_boot_mode": mode.as_str()}));
        put(&mut all, "boot", boot);
        Json::from_map(&all)
    }

    pub(super) fn inventory(&self) -> Inventory {
        let cards = self.interfaces.iter();
        let cards = cards.filter(|one| !is_host_interface(&one.shown));
        let mut macs: Vec<&str> = cards.map(|one| &*one.mac).collect();
        macs.sort_unstable();
        macs.dedup();
        Inventory {
            memory_mb: self.memory_mb(),
            cpus: self.cpus(),
            cpu_arch: self.cpu_arch().map(Into::into),
            local_gb: self.local_gb(),
            boot_mode: self.boot_mode(),
            vendor: decode::text(&self.system, "Manufacturer"),
            ports: macs.into_iter().map(Into::into).collect(),
            document: self.document(),
        }
    }
}

#[cfg(test)]
mod tests;
