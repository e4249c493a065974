//! Compares what an image contains with what is known of a machine. Only what is certain counts,
//! because most properties that people have typed can be wrong without harm.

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
            return Err(
                "the machine boots with UEFI, and the image has no EFI system partition".into(),
            );
        }
        Some(BootMode::Bios) if image.boots_with_bios == Some(false) => {
            return Err(
                "the machine boots with a BIOS, and the image has no boot code for it".into(),
            );
        }
        _ => {}
    }
    let disks = inventory["disks"].as_array().into_iter().flatten();
    let sizes = disks.map(|disk| disk["logical_sectors"].as_u64());
    if let (Some(wanted), Some(sizes)) = (image.sector_size, sizes.collect::<Option<Vec<_>>>())
        && let Some(own) = sizes.first().filter(|_| !sizes.contains(&wanted.into()))
        && super::raid::wanted(node).is_none()
    {
        return Err(format!(
            "the image is for sectors of {wanted} bytes, and the disks have {own}"
        ));
    }
    Ok(())
}

/// Such an image is for no boot mode. People write it on purpose, for data or in a rehearsal.
fn has_no_loader(image: &ImageFacts) -> bool {
    (image.boots_with_uefi, image.boots_with_bios) == (Some(false), Some(false))
}

/// Returns what probably keeps the machine from booting the image from `disk`.
pub(super) fn doubts(
    image: &ImageFacts,
    node: &NodeRecord,
    disk: &Value,
) -> impl Iterator<Item = &'static str> {
    let is_secure = node.secure_boot == Some(true);
    let sectors = image
        .sector_size
        .map(u64::from)
        .zip(disk["logical_sectors"].as_u64());
    let all = [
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
            sectors.is_some_and(|(wanted, own)| wanted != own),
            "the image is for another sector size than the root disk has",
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
        doubts(image, node, &Value::Null).next()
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
        };
        let disks = |second: Value| json!({"disks": [{"logical_sectors": 4096}, {"logical_sectors": second}]});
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
            (None, disks(json!(512)), ""),
            (None, disks(Value::Null), ""),
            (None, disks(json!(4096)), "have 4096"),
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
