//! Compares what an image contains with what is known of a machine. A machine is refused only for
//! its architecture, which no repair changes, and for the boot mode that the deployment asks for.

use baton_model::disks::{Device, DiskInventory};
use baton_model::hardware::PowerDriver;
use baton_model::image_facts::ImageFacts;
use baton_model::machine::BootMode;
use baton_model::node::architecture;
use baton_model::node::boot::wanted_mode;
use baton_model::node::ramdisk::BootMethod;
use baton_model::node::record::NodeRecord;
use serde_json::Value;

/// Fails if the machine certainly cannot boot the image. `inventory` is that of its inspection.
pub(super) fn check(
    image: &ImageFacts,
    node: &NodeRecord,
    inventory: &Value,
) -> Result<(), String> {
    if let (Some(wanted), Some(own)) = (
        image.architecture.as_deref(),
        architecture::certain(node, inventory),
    ) && wanted != own
    {
        return Err(format!(
            "the image is for {wanted}, and the machine is {own}"
        ));
    }
    // Over IPMI, baton can only ask for a mode, and the BMC does not know the real one.
    let mode = wanted_mode(node);
    let is_certain = match PowerDriver::of(node) {
        PowerDriver::Redfish => node.boot_mode.is_some(),
        _ => {
            inventory["boot"]["current_boot_mode"]
                .as_str()
                .and_then(BootMode::parse)
                == Some(mode)
        }
    };
    match is_certain.then_some(mode).filter(|_| !has_no_loader(image)) {
        Some(BootMode::Uefi) if image.boots_with_uefi == Some(false) => {
            Err("the machine boots with UEFI, and the image has no EFI system partition".into())
        }
        Some(BootMode::Bios) if image.boots_with_bios == Some(false) => {
            Err("the machine boots with a BIOS, and the image has no boot code for it".into())
        }
        _ => Ok(()),
    }
}

/// Such an image is for no boot mode. People write it on purpose, for data or in a rehearsal.
fn has_no_loader(image: &ImageFacts) -> bool {
    (image.boots_with_uefi, image.boots_with_bios) == (Some(false), Some(false))
}

/// Whether the image is for other sectors than `disk` had at the inspection. If the inspection does
/// not show which disk that is, all its disks count.
fn has_other_sectors(image: &ImageFacts, inspected: &DiskInventory, disk: Option<&Device>) -> bool {
    let differs = |disk: &Device| {
        let sizes = image.sector_size.zip(disk.sector_bytes());
        sizes.is_some_and(|(wanted, own)| u64::from(wanted) != own)
    };
    disk.is_some_and(differs) || inspected.devices().len() > 0 && inspected.devices().all(differs)
}

/// Returns what probably keeps the machine from booting the image from `disk`.
pub(super) fn doubts(
    image: &ImageFacts,
    node: &NodeRecord,
    inspected: &DiskInventory,
    disk: Option<&Device>,
) -> impl Iterator<Item = &'static str> {
    let is_secure = node.secure_boot == Some(true);
    let all = [
        (
            image.is_iso,
            "the image is an ISO file; if it is an installer, take an image of an installed system instead",
        ),
        (
            has_no_loader(image),
            "the image has neither boot code nor an EFI system partition",
        ),
        (
            is_secure && image.has_signed_loader == Some(false),
            "Secure Boot is on, and the boot loader of the image is not signed",
        ),
        (
            is_secure && BootMethod::of(node) == Some(BootMethod::Network),
            "Secure Boot is on, and refuses an iPXE that is not signed: switch it off, or boot by virtual media",
        ),
        (
            has_other_sectors(image, inspected, disk),
            "the image is for another sector size than the inspected root disk has",
        ),
    ];
    all.into_iter()
        .filter_map(|(holds, text)| holds.then_some(text))
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn warning(image: &ImageFacts, node: &NodeRecord) -> Option<&'static str> {
        doubts(image, node, &DiskInventory::default(), None).next()
    }

    #[test]
    fn disks_with_other_sectors_give_a_warning() {
        let image = ImageFacts {
            sector_size: Some(512),
            ..ImageFacts::default()
        };
        for (second, root, warns) in [
            (json!(4096), None, true),
            (json!(512), Some(0), true),
            (json!(512), Some(1), false),
            (json!(512), None, false),
            (Value::Null, None, false),
        ] {
            let disks = json!([{"logical_sectors": 4096}, {"logical_sectors": second}]);
            let inspected = DiskInventory::of_list(&disks);
            let disk = root.and_then(|root| inspected.devices().nth(root));
            let (node, inventory) = (NodeRecord::default(), json!({"disks": disks}));
            let found = doubts(&image, &node, &inspected, disk).next();
            assert_eq!(found.is_some(), warns, "{root:?} of {disks}");
            assert_eq!(check(&image, &node, &inventory), Ok(()));
        }
    }

    #[test]
    fn only_a_certain_mismatch_is_refused() {
        let image = ImageFacts {
            boots_with_uefi: Some(true),
            boots_with_bios: Some(false),
            architecture: Some("x86_64".into()),
            sector_size: Some(512),
            has_signed_loader: Some(false),
            bytes: None,
            is_iso: false,
            partitions_end: None,
        };
        for (mode, inventory, expected) in [
            (None, json!({}), ""),
            (Some("uefi"), json!({"cpu": {"architecture": ""}}), ""),
            (
                None,
                json!({"cpu": {"architecture": "aarch64"}}),
                "is aarch64",
            ),
            (Some("bios"), json!({}), ""),
            (
                Some("bios"),
                json!({"boot": {"current_boot_mode": "bios"}}),
                "no boot code",
            ),
        ] {
            let node = NodeRecord {
                boot_mode: mode.map(Into::into),
                ..NodeRecord::default()
            };
            let error = check(&image, &node, &inventory).err().unwrap_or_default();
            assert!(
                error.contains(expected) && error.is_empty() == expected.is_empty(),
                "{inventory}: {error}"
            );
            assert_eq!(check(&ImageFacts::default(), &node, &inventory), Ok(()));
            assert_eq!(warning(&image, &node), None);
        }
        let node = NodeRecord {
            boot_mode: Some("uefi".into()),
            secure_boot: Some(true),
            ..NodeRecord::default()
        };
        assert!(warning(&image, &node).is_some());
        let for_bios = ImageFacts {
            boots_with_uefi: Some(false),
            boots_with_bios: Some(true),
            ..image
        };
        let inventory = json!({"boot": {"current_boot_mode": "uefi"}});
        assert!(check(&for_bios, &node, &inventory).is_err());
        let data = ImageFacts {
            boots_with_bios: Some(false),
            ..for_bios
        };
        assert_eq!(check(&data, &node, &inventory), Ok(()));
        assert!(warning(&data, &node).is_some_and(|text| text.contains("neither")));
    }
}
