//! The boot override and secure boot. Sources: DSP2046 ComputerSystem `Boot` and SecureBoot, Ironic
//! `redfish/management.py`. Vendor quirks are in `crates/clients/bmc/vendors/*.toml`.

use super::conversation::Conversation;
use super::decode;
use super::overrides::{HTTP_URI, Overrides};
use crate::vendor::{BootOverride, Vendor};
use baton_model::machine::{BmcError, BootDevice, BootMode, BootOrder, BootState};
use baton_model::node::ramdisk::is_medium_url;
use serde_json::{Map, Value, json};

/// `BootSourceOverrideTarget` of each device. Where a device has several values, the first is the
/// standard one.
const TARGETS: [(BootDevice, &str); 6] = [
    (BootDevice::Pxe, "Pxe"),
    (BootDevice::Disk, "Hdd"),
    (BootDevice::Cdrom, "Cd"),
    (BootDevice::Bios, "BiosSetup"),
    (BootDevice::UefiHttp, "UefiHttp"),
    (BootDevice::Cdrom, "UsbCd"),
];

const fn mode_name(mode: BootMode) -> &'static str {
    match mode {
        BootMode::Bios => "Legacy",
        BootMode::Uefi => "UEFI",
    }
}

/// Converts the boot override into a `BootState`.
fn state_of(overrides: &Overrides) -> BootState {
    let device_of = |target| TARGETS.iter().find(|(_, word)| *word == target);
    BootState {
        device: overrides
            .values("Target")
            .filter_map(device_of)
            .last()
            .map(|(device, _)| *device),
        persistent: match overrides.get("Enabled") {
            Some("Continuous") => Some(true),
            Some("Once") => Some(false),
            _ => None,
        },
        mode: match overrides.next_mode() {
            Some("UEFI") => Some(BootMode::Uefi),
            Some("Legacy") => Some(BootMode::Bios),
            _ => None,
        },
        secure_boot: None,
        has_unknown_device: matches!(overrides.get("Enabled"), Some("Continuous" | "Once"))
            && overrides
                .get("Target")
                .is_some_and(|target| target != "None" && device_of(target).is_none()),
    }
}

/// Returns the `BootSourceOverrideTarget` for `device`, or `None` if this machine cannot boot from
/// that device.
fn target_of<'a>(overrides: &Overrides, device: BootDevice, vendor: &'a Vendor) -> Option<&'a str> {
    let allowed = overrides.allowed();
    // A vendor-specific value is used only if the BMC lists it as allowed.
    let own = vendor
        .cd_target
        .as_deref()
        .filter(|word| device == BootDevice::Cdrom && allowed.contains(word));
    let usual = TARGETS.iter().find(|(known, _)| *known == device);
    let usual = usual.map(|(_, word)| *word);
    own.or_else(|| usual.filter(|word| allowed.is_empty() || allowed.contains(word)))
}

/// Returns the `Boot` properties to send in order to change the boot device.
fn boot_changes(
    overrides: &Overrides,
    order: BootOrder,
    target: &str,
    names: BootOverride,
) -> Map<String, Value> {
    let enabled = if order.persistent {
        "Continuous"
    } else {
        "Once"
    };
    let mut boot = Map::new();
    boot.insert("BootSourceOverrideTarget".to_owned(), target.into());
    let is_full = names == BootOverride::Full;
    if is_full || overrides.get("Enabled") != Some(enabled) {
        boot.insert("BootSourceOverrideEnabled".to_owned(), enabled.into());
    }
    if is_full && overrides.has_property("Mode") {
        let mode = mode_name(order.mode);
        boot.insert("BootSourceOverrideMode".to_owned(), mode.into());
    }
    boot
}

impl Conversation<'_> {
    /// Reads the boot device, the boot mode and the secure boot state.
    pub(super) async fn read_boot(&mut self) -> Result<BootState, BmcError> {
        let overrides = self.read_overrides().await?;
        let mut state = state_of(&overrides);
        let first = self.first_device(&overrides.system).await?;
        let persistent = first.and_then(|first| first.is_persistent());
        if persistent.is_some() {
            state.device = Some(BootDevice::Cdrom);
            state.persistent = persistent;
        }
        if let Some(secure) = self.linked(&overrides.system, "/SecureBoot").await? {
            state.secure_boot = secure.get("SecureBootEnable").and_then(Value::as_bool);
        }
        Ok(state)
    }

    /// Reads the boot override, and the URL for UEFI HTTP boot.
    pub(super) async fn read_http_boot(
        &mut self,
    ) -> Result<(BootState, Option<Box<str>>), BmcError> {
        let overrides = self.read_overrides().await?;
        let url = overrides.http_uri().and_then(Value::as_str);
        Ok((state_of(&overrides), url.map(Box::from)))
    }

    /// Sets the boot device.
    pub(super) async fn boot_from(&mut self, order: BootOrder) -> Result<(), BmcError> {
        let overrides = self.read_overrides().await?;
        if order.device == BootDevice::Cdrom
            && let Some(first) = self.first_device(&overrides.system).await?
            && self.boot_virtual_cd(first, order.persistent).await?
        {
            return Ok(());
        }
        // If `HttpBootUri` still has the URL of a ramdisk that baton served earlier, clear it,
        // because that URL no longer works. A URL that the operator has set is kept.
        let previous = overrides.http_uri().and_then(Value::as_str);
        let is_stale = order.device == BootDevice::UefiHttp && previous.is_some_and(is_medium_url);
        self.override_boot(overrides, order, is_stale.then_some(Value::Null))
            .await
    }

    /// Disables the boot override.
    pub(super) async fn clear_boot_device(&mut self) -> Result<(), BmcError> {
        let overrides = self.read_overrides().await?;
        if let Some(first) = self.first_device(&overrides.system).await? {
            self.clear_virtual_cd(first).await?;
        }
        let mut boot = Map::new();
        boot.insert("BootSourceOverrideEnabled".to_owned(), "Disabled".into());
        if self.link.vendor.boot_override == BootOverride::Full
            && let Some(mode) = overrides.next_mode()
        {
            boot.insert("BootSourceOverrideMode".to_owned(), mode.into());
        }
        if overrides.allowed().contains(&"None") {
            boot.insert("BootSourceOverrideTarget".to_owned(), "None".into());
        }
        self.change_overrides(overrides, boot).await
    }

    /// Configures UEFI HTTP boot from `image`.
    pub(super) async fn boot_over_http(
        &mut self,
        order: BootOrder,
        image: &str,
    ) -> Result<(), BmcError> {
        self.image = Some(image.into());
        let overrides = self.read_overrides().await?;
        // Fail if the system has no `HttpBootUri`, as sushy does. Some BMCs silently ignore an
        // unsupported property, and the machine would then boot the URL that it gets from DHCP.
        if overrides.http_uri().is_none() {
            return Err(self.unsupported(
                "its system has no HttpBootUri; set boot_interface to redfish-virtual-media",
            ));
        }
        self.override_boot(overrides, order, Some(image.into()))
            .await
    }

    async fn override_boot(
        &mut self,
        overrides: Overrides,
        order: BootOrder,
        uri: Option<Value>,
    ) -> Result<(), BmcError> {
        let vendor = self.link.vendor;
        let Some(target) = target_of(&overrides, order.device, vendor) else {
            return Err(self.unsupported(&format!(
                "it boots from [{}] and not from {}",
                overrides.allowed().join(", "),
                order.device
            )));
        };
        let mut changes = boot_changes(&overrides, order, target, vendor.boot_override);
        changes.extend(uri.map(|uri| (HTTP_URI.to_owned(), uri)));
        self.change_overrides(overrides, changes).await
    }

    /// Sets the boot mode.
    pub(super) async fn set_boot_mode(&mut self, mode: BootMode) -> Result<(), BmcError> {
        let overrides = self.read_overrides().await?;
        if overrides.get("Mode").is_none() {
            return Err(self.unsupported("it names no BootSourceOverrideMode"));
        }
        let mut boot = Map::new();
        boot.insert("BootSourceOverrideMode".to_owned(), mode_name(mode).into());
        if self.link.vendor.boot_override == BootOverride::Full {
            for field in ["Target", "Enabled"] {
                if let Some(value) = overrides.get(field) {
                    boot.insert(format!("BootSourceOverride{field}"), value.into());
                }
            }
        }
        self.change_overrides(overrides, boot).await
    }

    /// Switches secure boot on or off.
    pub(super) async fn set_secure_boot(&mut self, on: bool) -> Result<(), BmcError> {
        let system = self.read_system().await?;
        let path = match decode::link_at(&system, "/SecureBoot") {
            Some(path) => path,
            None if on => return Err(self.unsupported("its system has no SecureBoot")),
            // An error would also fail the undeployment of the instance that has asked for it.
            None => return Ok(()),
        };
        let body = json!({ "SecureBootEnable": on });
        self.change_unread(&path, &body).await
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn overrides(maker: &str, enabled: &str) -> Overrides {
        Overrides::of(json!({"Manufacturer": maker, "Boot": {
            "BootSourceOverrideTarget": "Hdd",
            "BootSourceOverrideEnabled": enabled,
            "BootSourceOverrideMode": "Legacy",
        }}))
    }

    fn order(persistent: bool) -> BootOrder {
        BootOrder {
            device: BootDevice::Pxe,
            persistent,
            mode: BootMode::Uefi,
        }
    }

    #[test]
    fn reads_what_the_override_says() {
        let state = state_of(&overrides("Dell Inc.", "Continuous"));
        assert_eq!(state.device, Some(BootDevice::Disk));
        assert_eq!(state.persistent, Some(true));
        assert_eq!(state.mode, Some(BootMode::Bios));
        assert_eq!(state_of(&overrides("x", "Disabled")).persistent, None);
        assert_eq!(state_of(&Overrides::of(json!({}))), BootState::default());
    }

    #[test]
    fn says_how_long_and_in_which_mode_only_where_that_changes_or_the_maker_wants_it() {
        let changes_for = |maker, enabled| {
            let vendor = Vendor::for_maker(maker).unwrap_or_else(Vendor::generic);
            let changes = boot_changes(
                &overrides(maker, enabled),
                order(false),
                "Pxe",
                vendor.boot_override,
            );
            Value::Object(changes)
        };
        let boot = json!({"BootSourceOverrideTarget": "Pxe"});
        assert_eq!(changes_for("Dell Inc.", "Once"), boot);
        let boot = json!({"BootSourceOverrideTarget": "Pxe", "BootSourceOverrideEnabled": "Once"});
        assert_eq!(changes_for("Dell Inc.", "Disabled"), boot);
        let boot = json!({
            "BootSourceOverrideTarget": "Pxe", "BootSourceOverrideEnabled": "Once", "BootSourceOverrideMode": "UEFI",
        });
        for maker in [
            "Supermicro",
            "American Megatrends International LLC.",
            "AMI",
        ] {
            assert_eq!(changes_for(maker, "Once"), boot, "{maker}");
        }
    }

    #[test]
    fn a_maker_s_word_for_the_virtual_drive_is_used_where_it_is_offered() {
        let target = |maker: &str, model: &str, allowed: &[&str]| {
            let overrides = Overrides::of(json!({
                "Model": model, "Boot": {"BootSourceOverrideTarget@Redfish.AllowableValues": allowed},
            }));
            let vendor = Vendor::for_maker(maker).unwrap_or_else(Vendor::generic);
            target_of(&overrides, BootDevice::Cdrom, vendor).map(str::to_owned)
        };
        let both = ["Pxe", "Cd", "UsbCd"];
        assert_eq!(
            target("Supermicro", "SYS-821GE-TNHR", &both).as_deref(),
            Some("UsbCd")
        );
        assert_eq!(
            target("Supermicro", "X10SDV", &["CD/DVD", "UsbCd"]).as_deref(),
            Some("UsbCd")
        );
        assert_eq!(
            target("Supermicro", "ARS-111GL-NHR", &both).as_deref(),
            Some("UsbCd")
        );
        assert_eq!(
            target("Supermicro", "SYS-1029P", &["Cd"]).as_deref(),
            Some("Cd")
        );
        assert_eq!(
            target("Supermicro", "SYS-1029P", &[]).as_deref(),
            Some("Cd")
        );
        assert_eq!(target("HPE", "x", &both).as_deref(), Some("Cd"));
        assert_eq!(target("HPE", "x", &["Pxe"]), None);
    }
}
