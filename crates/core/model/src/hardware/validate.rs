//! `GET /v1/nodes/{node}/validate`: checks each interface of a node, using only its record.

use super::{
    BootInterface, DeployInterface, FAKE, IPMITOOL, InspectInterface, ManagementInterface,
    NetworkInterface, PowerInterface, REDFISH, RescueInterface, Slot, StorageInterface,
};
use crate::driver::console::ConsoleTarget;
use crate::driver::python::is_truthy;
use crate::driver::{DriverInfoError, ipmi, redfish};
use crate::ids::glance_id;
use crate::machine::BootMode;
use crate::node::boot::{wanted_mode, wants_secure_boot};
use crate::node::ramdisk::{
    BootMethod, boots_from_volume, boots_iso, boots_rescue_ramdisk, external_url, named_medium,
};
use crate::node::record::NodeRecord;
use crate::node::{capabilities, live};
use crate::url::{is_file_url, is_web_url};
use serde_json::Value;

/// Which defaults and services the conductor's configuration provides. A node need not set a value
/// that has a default, and can only use a service that is configured.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Provided {
    /// A default kernel for booting the deploy agent, at least for one processor architecture.
    pub kernel: bool,
    /// A default ramdisk with the deploy agent.
    pub ramdisk: bool,
    /// Credentials for the image service (Glance).
    pub images: bool,
    /// A network service (Neutron) that connects machines.
    pub networks: bool,
    /// Credentials for the block storage service (Cinder).
    pub volumes: bool,
    /// Network switches whose ports baton configures itself, without Neutron.
    pub switches: bool,
    /// The site has its own PXE servers, which boot the agent for an inspection.
    pub unmanaged_boot: bool,
    /// Whether Neutron is allowed to move a machine to another network while the machine is powered
    /// on (`allow_disabling_power_off`).
    pub rewires_running: bool,
    /// `[conductor] disallowed_deployment_boot_modes` has `bios`.
    pub disallows_bios: bool,
    /// `[conductor] disallowed_deployment_boot_modes` has `uefi`.
    pub disallows_uefi: bool,
    /// `[deploy] kexec` is on.
    pub kexec: bool,
    /// `[conductor] automated_clean` is off.
    pub skips_cleaning: bool,
    /// What automated cleaning does to the disks.
    pub cleaning: crate::disks::CleaningSteps,
    /// Whether the disks are erased between projects.
    pub separation: crate::disks::Separation,
}

impl Provided {
    /// Whether the node has automated cleaning.
    #[must_use]
    pub fn cleans(self, node: &NodeRecord) -> bool {
        node.automated_clean.unwrap_or(!self.skips_cleaning)
    }

    /// Checks that a deployment in the node's boot mode is allowed. Ironic checks only
    /// `properties/boot_mode`, which does not decide how a machine boots, so baton checks both.
    ///
    /// # Errors
    /// Ironic's message.
    pub fn check_boot_mode(self, node: &NodeRecord) -> Result<(), String> {
        let properties = node.properties.to_map();
        let declared = properties
            .get("boot_mode")
            .and_then(|word| BootMode::parse(&word.as_str()?.trim().to_lowercase()));
        let mut modes = declared.into_iter().chain([wanted_mode(node)]);
        let disallowed = modes.find(|mode| match mode {
            BootMode::Bios => self.disallows_bios,
            BootMode::Uefi => self.disallows_uefi,
        });
        disallowed.map_or(Ok(()), |mode| {
            Err(format!(
                "'{mode}' boot mode is not allowed for provisioning operation."
            ))
        })
    }

    /// Whether Neutron connects this machine.
    #[must_use]
    pub fn has_networks(self, node: &NodeRecord) -> bool {
        self.networks
            && matches!(
                node.interfaces.network,
                NetworkInterface::Flat | NetworkInterface::Neutron
            )
    }

    /// Whether Cinder gives this machine its volumes.
    #[must_use]
    pub fn has_volumes(self, node: &NodeRecord) -> bool {
        self.volumes && node.interfaces.storage == StorageInterface::Cinder
    }

    /// Whether baton manages the networks or the volumes of this machine.
    #[must_use]
    pub fn connects(self, node: &NodeRecord) -> bool {
        let has_switch =
            self.switches && node.interfaces.network == NetworkInterface::IronicNetworking;
        has_switch || self.has_networks(node) || self.has_volumes(node)
    }
}

/// The validation result of one interface.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Validation {
    /// The interface is usable.
    Good,
    /// The interface is not usable, for this reason.
    Bad(Box<str>),
}

impl Validation {
    fn of<T>(parsed: Result<T, DriverInfoError>) -> Self {
        match parsed {
            Ok(_) => Self::Good,
            Err(error) => Self::Bad(error.to_string().into()),
        }
    }
}

/// Validates one interface of a node without contacting the BMC.
#[must_use]
pub fn validate(node: &NodeRecord, slot: Slot, provided: Provided) -> Validation {
    use DeployInterface::{
        Anaconda, Ansible, Autodetect, Bootc, CustomAgent, Direct, Noop, Ramdisk,
    };
    let info = || node.driver_info.to_map();
    let interfaces = &node.interfaces;
    let name = slot.implementation(interfaces);
    if let (Slot::Deploy, Err(reason)) = (slot, check_instance_traits(node)) {
        return Validation::Bad(reason.into());
    }
    if slot == Slot::Deploy
        && name != FAKE
        && interfaces.deploy != DeployInterface::Noop
        && let Err(reason) =
            capabilities::check(node).and_then(|()| super::root_device::check(node))
    {
        return Validation::Bad(reason.into());
    }
    if slot == Slot::Deploy && wants_secure_boot(node) && !switches_secure_boot(node) {
        let text = format!(
            "The instance of node {} requests secure_boot, which the management interface '{}' cannot switch on.",
            node.id, node.interfaces.management
        );
        return Validation::Bad(text.into());
    }
    match slot {
        _ if name == FAKE => Validation::Good,
        _ if name == IPMITOOL => Validation::of(ipmi::parse(node.id, &info())),
        _ if name == REDFISH => Validation::of(redfish::parse(node.id, &info())),
        _ if name.is_empty() || name.starts_with("no-") => unsupported(node, slot),
        Slot::Console if interfaces.console.is_served() => {
            Validation::of(ConsoleTarget::parse(node, &interfaces.console))
        }
        Slot::Boot if boots_iso(node) => iso(node, provided, boots_rescue_ramdisk(node)),
        Slot::Boot if BootMethod::of(node).is_some() => ramdisk(node, provided, false),
        Slot::Rescue if interfaces.rescue == RescueInterface::Agent => {
            if boots_iso(node) {
                iso(node, provided, true)
            } else {
                validate(node, Slot::Boot, provided)
            }
        }
        Slot::Inspect if interfaces.inspect == InspectInterface::Agent => {
            if provided.unmanaged_boot && !boots_iso(node) {
                Validation::Good
            } else {
                validate(node, Slot::Boot, provided)
            }
        }
        // Volumes are separate records, which `object::volume::check` validates.
        Slot::Deploy if boots_from_volume(node) => Validation::Good,
        Slot::Storage if interfaces.has_volumes() => Validation::Good,
        Slot::Storage if interfaces.storage == StorageInterface::Noop => Validation::Good,
        Slot::Management if interfaces.management == ManagementInterface::Noop => Validation::Good,
        Slot::Deploy => match interfaces.deploy {
            Noop | CustomAgent => Validation::Good,
            Direct | Autodetect => image(node, provided),
            Bootc => container(node),
            Ramdisk => live::check(node)
                .map_or_else(|why| Validation::Bad(why.into()), |()| Validation::Good),
            Anaconda | Ansible => Validation::Bad(
                format!(
                    "The deploy interface '{name}' of node {} is not supported by this version of baton. Set \
                     deploy_interface to direct.",
                    node.id
                )
                .into(),
            ),
            _ => not_implemented(node, slot, name),
        },
        Slot::Power if interfaces.power == PowerInterface::Agent => Validation::Bad(
            "Fast track mode must be enabled to use the agent power interface".into(),
        ),
        Slot::Network => match interfaces.network {
            NetworkInterface::Noop | NetworkInterface::Flat => Validation::Good,
            NetworkInterface::Neutron if provided.networks => Validation::Good,
            NetworkInterface::Neutron => Validation::Bad(
                format!("Node {} is to be connected by Neutron, which is not configured: set [neutron] provisioning_network.", node.id).into(),
            ),
            NetworkInterface::IronicNetworking if provided.switches => Validation::Good,
            NetworkInterface::IronicNetworking => Validation::Bad(
                format!("The switch ports of node {} cannot be set without [ironic_networking] switch_config_file and [deploy] listen.", node.id).into(),
            ),
            _ => not_implemented(node, slot, name),
        },
        _ => not_implemented(node, slot, name),
    }
}

fn not_implemented(node: &NodeRecord, slot: Slot, name: &str) -> Validation {
    let text = format!(
        "The {} interface '{name}' of node {} is not implemented in this version of baton.",
        slot.as_str(),
        node.id
    );
    Validation::Bad(text.into())
}

const fn switches_secure_boot(node: &NodeRecord) -> bool {
    matches!(
        node.interfaces.management,
        ManagementInterface::Redfish | ManagementInterface::Fake
    )
}

/// Whether the node has the traits that its instance wants (Ironic `conductor/utils.py`,
/// `validate_instance_info_traits`).
///
/// # Errors
/// Ironic's text.
pub fn check_instance_traits(node: &NodeRecord) -> Result<(), String> {
    let info = node.instance_info.summary_map();
    let wanted = info.get("traits").filter(|traits| is_truthy(traits));
    let Some(wanted) = wanted else {
        return Ok(());
    };
    let names = wanted.as_array().and_then(|all| {
        let names = all.iter().map(Value::as_str);
        names.collect::<Option<Vec<_>>>()
    });
    let names = names.ok_or_else(|| {
        format!(
            "Error parsing traits from Node {} instance_info field. A list of strings is expected.",
            node.id
        )
    })?;
    let has = |name: &str| node.traits.iter().any(|known| **known == *name);
    let missing: Vec<&str> = names.into_iter().filter(|name| !has(name)).collect();
    if missing.is_empty() {
        return Ok(());
    }
    Err(format!(
        "Cannot specify instance traits that are not also set on the node. Node {} is missing traits {}",
        node.id,
        missing.join(", ")
    ))
}

fn unsupported(node: &NodeRecord, slot: Slot) -> Validation {
    Validation::Bad(
        format!(
            "Driver {} does not support {} (disabled or not implemented).",
            node.driver,
            slot.as_str()
        )
        .into(),
    )
}

/// Validates a boot interface that has the BMC boot an ISO image.
fn iso(node: &NodeRecord, provided: Provided, is_rescue: bool) -> Validation {
    if node.interfaces.boot == BootInterface::RedfishHttps && wanted_mode(node) != BootMode::Uefi {
        let text = format!(
            "The boot interface redfish-https of node {} needs UEFI. Set boot_mode:uefi in its capabilities.",
            node.id
        );
        return Validation::Bad(text.into());
    }
    if external_url(node).is_some_and(|url| !is_web_url(&url)) {
        let text = format!(
            "driver_info/external_http_url of node {} must be an http:// or https:// URL.",
            node.id
        );
        return Validation::Bad(text.into());
    }
    match Validation::of(redfish::parse(node.id, &node.driver_info.to_map())) {
        Validation::Good => ramdisk(node, provided, is_rescue),
        bad @ Validation::Bad(_) => bad,
    }
}

/// Validates that the node has what it needs to boot the deploy agent: an ISO image, or a kernel
/// and a ramdisk (Ironic `deploy_utils.check_for_missing_params`).
fn ramdisk(node: &NodeRecord, provided: Provided, is_rescue: bool) -> Validation {
    if let Some((key, url)) = named_medium(node, is_rescue) {
        let text = format!(
            "driver_info/{key} of node {} must be the http://, https:// or file:// URL of an ISO \
             image, or its id in Glance.",
            node.id
        );
        return if is_web_url(&url) || is_file_url(&url) || glance_id(&url).is_some() {
            Validation::Good
        } else {
            Validation::Bad(text.into())
        };
    }
    let info = node.driver_info.to_map();
    let missing: Vec<String> = ["kernel", "ramdisk"]
        .into_iter()
        .zip([provided.kernel, provided.ramdisk])
        .filter(|(key, has_default)| {
            let has = |work| info.get(&format!("{work}_{key}")).is_some_and(is_truthy);
            !(*has_default || has("deploy") || is_rescue && has("rescue"))
        })
        .map(|(key, _)| format!("'driver_info.deploy_{key}'"))
        .collect();
    if missing.is_empty() {
        Validation::Good
    } else {
        Validation::Bad(
            format!(
                "Node {} failed to validate deploy image info. Some parameters were missing. Missing are: [{}]",
                node.id,
                missing.join(", ")
            )
            .into(),
        )
    }
}

/// Validates the deploy interface `bootc`.
fn container(node: &NodeRecord) -> Validation {
    let source = node.instance_info.summary_map().remove("image_source");
    let source = source.as_ref().and_then(Value::as_str);
    if source.is_some_and(|source| source.starts_with("oci://")) {
        return Validation::Good;
    }
    let text = format!(
        "\"image_source\", the oci:// address of a bootable container, must be provided in \
         instance_info for node {}",
        node.id
    );
    Validation::Bad(text.into())
}

/// Validates the image settings without contacting any service (Ironic `deploy_utils.py` and
/// `agent.py`).
fn image(node: &NodeRecord, provided: Provided) -> Validation {
    let info = node.instance_info.summary_map();
    let has = |key: &str| info.get(key).is_some_and(is_truthy);
    let source = info.get("image_source").and_then(Value::as_str);
    let missing = match source {
        None => "\"image_source\"",
        Some(source) if !provided.images && glance_id(source).is_some() => {
            let text = format!(
                "image_source of node {} is the id of an image in Glance, and baton has no credentials for it. Set [glance], or the URL \
                 of an image.",
                node.id
            );
            return Validation::Bad(text.into());
        }
        Some(source)
            if is_web_url(source)
                && !has("image_checksum")
                && !(has("image_os_hash_algo") && has("image_os_hash_value")) =>
        {
            "\"image_checksum\", or \"image_os_hash_algo\" and \"image_os_hash_value\""
        }
        Some(_) => return Validation::Good,
    };
    Validation::Bad(
        format!(
            "{missing} must be provided in instance_info for node {}",
            node.id
        )
        .into(),
    )
}
