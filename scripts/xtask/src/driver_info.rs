//! Generates the reference of the `driver_info` keys. The descriptions are those of
//! `GET /v1/drivers/{driver}/properties`; keys that the API does not list are described here.

use baton_model::hardware::{self, Enabled, HARDWARE_TYPES, Slot};
use std::collections::{BTreeMap, BTreeSet};

const INTRODUCTION: &str = "\
# Keys of `driver_info`

<!-- Generated from the driver properties in crates/core/model/ and scripts/xtask/src/driver_info.rs by `cargo run -p baton-xtask -- docs`. Edit there. -->

Set a key with `baremetal node set NODE --driver-info KEY=VALUE`. `baremetal node validate NODE`
reports missing and invalid keys. baton stores other keys without using them. A default such as
`[ipmi] disable_boot_timeout` is an option of the [configuration](configuration.md).
";

/// A key, and a description that ends with "Required…" or "Optional…".
type Key = (&'static str, &'static str);

struct Section {
    title: &'static str,
    /// A sentence that states which nodes use the keys.
    scope: &'static str,
    /// The hardware interface whose driver properties this section lists. Properties that an
    /// earlier section lists are left out.
    interface: Option<(Slot, &'static str)>,
    /// Keys that are not among the driver properties.
    further: &'static [Key],
}

const SECTIONS: &[Section] = &[
    Section {
        title: "IPMI",
        scope: "For the interfaces `ipmitool`, `intel-ipmitool` and `ipmitool-socat`.",
        interface: Some((Slot::Power, "ipmitool")),
        further: &[],
    },
    Section {
        title: "Redfish",
        scope: "For the interfaces whose names contain `redfish`.",
        interface: Some((Slot::Power, "redfish")),
        further: &[],
    },
    Section {
        title: "Boot device",
        scope: "For the IPMI and Redfish management interfaces.",
        interface: Some((Slot::Management, "redfish")),
        further: &[],
    },
    Section {
        title: "Deploy ramdisk",
        scope: "For all boot interfaces except `fake`. To boot the deploy agent, a node needs a \
                kernel and a ramdisk, from these keys or from the configuration, or `deploy_iso`. \
                `kernel_append_params` replaces the option; `%default%` in it inserts the option.",
        interface: Some((Slot::Boot, "ipxe")),
        further: &[],
    },
    Section {
        title: "ISO images",
        scope: "For the boot interfaces `redfish-virtual-media` and `redfish-https`.",
        interface: Some((Slot::Boot, "redfish-virtual-media")),
        further: &[],
    },
    Section {
        title: "Image",
        scope: "For the deploy interfaces that write a disk image or a container.",
        interface: Some((Slot::Deploy, "direct")),
        further: &[],
    },
    Section {
        title: "Rescue",
        scope: "For the rescue interface `agent`.",
        interface: Some((Slot::Rescue, "agent")),
        further: &[],
    },
    Section {
        title: "Serial console over SSH",
        scope: "For the console interface `redfish-ssh`.",
        interface: Some((Slot::Console, "redfish-ssh")),
        further: &[],
    },
    Section {
        title: "Graphical console",
        scope: "For the console interface `redfish-graphical`.",
        interface: Some((Slot::Console, "redfish-graphical")),
        further: &[],
    },
    Section {
        title: "Networks",
        scope: "For the network interfaces `flat` and `neutron`, a network is a name or ID in \
                Neutron. For `ironic-networking`, it is a VLAN setting such as \
                `access/native_vlan=10`. Each network overrides the option of the same name in \
                `[neutron]` or `[ironic_networking]`.",
        interface: None,
        further: &[
            ("provisioning_network", "Network for deployment. Optional."),
            ("cleaning_network", "Network for cleaning. Optional."),
            ("inspection_network", "Network for inspection. Optional."),
            ("rescuing_network", "Network for rescue. Optional."),
            ("servicing_network", "Network for servicing. Optional."),
            (
                "idle_network",
                "Network of a machine that runs neither an instance nor the deploy agent; \
                 `ironic-networking` only. Optional.",
            ),
            (
                "fail_on_binding_failure",
                "Whether to wait until Neutron reports the ports as active, and to fail if it \
                 cannot bind them. Optional, defaults to [neutron]fail_on_port_binding_failure \
                 (false with `flat`).",
            ),
        ],
    },
    Section {
        title: "Any node",
        scope: "For all hardware types.",
        interface: None,
        further: &[
            (
                "cleaning_runbook",
                "Name or UUID of the runbook for automated cleaning. Used only if \
                 [conductor]automated_cleaning_runbook_from_node is true. Optional.",
            ),
            (
                "has_dedicated_power_supply",
                "Whether a child node has its own power supply, so that its power state does not \
                 depend on its parent. Optional, defaults to false.",
            ),
        ],
    },
    Section {
        title: "Fake hardware",
        scope: "For the interfaces `fake`.",
        interface: Some((Slot::Power, "fake")),
        further: &[],
    },
];

/// Defaults that the descriptions in the API omit. A key with a default is not required.
const DEFAULTS: &[(&str, &str)] = &[
    ("deploy_kernel", "[conductor]deploy_kernel"),
    ("deploy_ramdisk", "[conductor]deploy_ramdisk"),
    ("force_persistent_boot_device", "Default"),
    ("image_download_source", "[agent]image_download_source"),
    (
        "image_pull_secret",
        "the entry in [oci]authentication_config",
    ),
    ("kernel_append_params", "[pxe]kernel_append_params"),
    ("redfish_auth_type", "[redfish]auth_type"),
    (
        "redfish_tls_minimum_version",
        "[redfish]tls_minimum_version",
    ),
    ("rescue_kernel", "the deploy kernel"),
    ("rescue_ramdisk", "the deploy ramdisk"),
];

/// The driver properties of one interface.
fn properties(slot: Slot, interface: &str) -> BTreeMap<&'static str, &'static str> {
    let mut enabled = Enabled::everything();
    enabled.interfaces.values_mut().for_each(Vec::clear);
    enabled.interfaces.insert(slot, vec![interface.into()]);
    let types = HARDWARE_TYPES.iter();
    types
        .flat_map(|kind| hardware::properties(kind, &enabled))
        .collect()
}

/// Returns each section with its keys. A key that belongs to several sections is listed only in the
/// first.
fn sections() -> impl Iterator<Item = (&'static Section, Vec<Key>)> {
    let mut listed = BTreeSet::new();
    SECTIONS.iter().map(move |section| {
        let interface = section.interface.iter();
        let keys = interface.flat_map(|(slot, name)| properties(*slot, name));
        let keys = keys.chain(section.further.iter().copied());
        (
            section,
            keys.filter(|(key, _)| listed.insert(*key)).collect(),
        )
    })
}

/// All keys on the page.
pub(crate) fn keys() -> BTreeSet<&'static str> {
    let keys = sections().flat_map(|(_, keys)| keys);
    keys.map(|(key, _)| key).collect()
}

/// Rewrites each `[section]option` in `text` in the style of the manual: in backticks, and with a
/// space after the section.
fn with_options(text: &str) -> String {
    let words = text.split(' ').map(|word| match word.split_once(']') {
        Some((section, option)) if word.starts_with('[') && !option.is_empty() => {
            format!("`{section}] {option}`")
        }
        _ => word.to_owned(),
    });
    words.collect::<Vec<_>>().join(" ")
}

fn row((key, description): Key) -> String {
    let description = description.trim_end_matches('.');
    let (meaning, required, default) = match description.rsplit_once(" Required") {
        Some((meaning, "")) => (meaning, "yes", ""),
        Some((meaning, condition)) => (meaning, condition.trim_start(), ""),
        None => {
            let (meaning, rest) = description
                .rsplit_once(" Optional")
                .unwrap_or((description, ""));
            (
                meaning,
                "no",
                rest.strip_prefix(", defaults to ").unwrap_or_default(),
            )
        }
    };
    let omitted = DEFAULTS.iter().find(|(name, _)| *name == key);
    let (required, default) = omitted.map_or((required, default), |(_, default)| ("no", default));
    let (default, meaning) = (with_options(default), with_options(meaning));
    format!("| `{key}` | {required} | {default} | {meaning} |\n")
}

/// The text of the page.
pub(crate) fn page() -> String {
    let mut page = INTRODUCTION.to_owned();
    page.extend(sections().map(|(Section { title, scope, .. }, keys)| {
        let rows: String = keys.into_iter().map(row).collect();
        format!(
            "\n## {title}\n\n{scope}\n\n| key | required | default | meaning |\n|---|---|---|---|\n{rows}"
        )
    }));
    page
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_page_has_every_driver_property_of_the_api() {
        let (enabled, listed) = (Enabled::everything(), keys());
        let missing: BTreeSet<&str> = HARDWARE_TYPES
            .iter()
            .flat_map(|kind| hardware::properties(kind, &enabled).into_keys())
            .filter(|key| !listed.contains(key))
            .collect();
        // Placeholders of Ironic's fake vendor interface, which nothing reads.
        assert_eq!(missing, ["B1", "B2"].into());
    }

    #[test]
    fn the_options_that_the_page_names_exist() {
        let config = baton_config::Config::default();
        let options: BTreeSet<String> = config.specs().map(|spec| spec.name()).collect();
        let page = page();
        let named = page.split("`[").skip(1).filter_map(|rest| {
            let (section, option) = rest.split('`').next()?.split_once("] ")?;
            Some(format!("{section}.{option}"))
        });
        let named: BTreeSet<String> = named.collect();
        assert!(named.contains("conductor.deploy_kernel"), "{named:?}");
        assert_eq!(named.difference(&options).next(), None);
    }
}
