//! What a disk image needs of a machine.

use serde::{Deserialize, Serialize};

/// The agent adds a partition of this size for the config drive (`partition_utils.py`).
pub const CONFIG_DRIVE_BYTES: u64 = 64 << 20;

/// What the partition table and the boot loaders of a disk image show. `None` means unknown.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ImageFacts {
    /// True with a loader in `EFI/BOOT`, and false without a partition that firmware could read.
    pub boots_with_uefi: Option<bool>,
    /// False if the first sector has no boot code.
    pub boots_with_bios: Option<bool>,
    /// `x86_64` or `aarch64`, from the name of the loader or else the type of the root partition.
    pub architecture: Option<Box<str>>,
    /// The size of the sectors for which the GUID partition table was made, in bytes.
    pub sector_size: Option<u32>,
    /// Whether the loader in `EFI/BOOT` has a signature. The signature is not verified, and the
    /// image can have other loaders.
    pub has_signed_loader: Option<bool>,
    /// The size of the disk that the image fills.
    #[serde(default, with = "crate::level::Since::<7>")]
    pub bytes: Option<u64>,
    /// Whether it has the file system of a CD. Live systems boot from a disk all the same.
    #[serde(default, with = "crate::level::Since::<8>")]
    pub is_iso: bool,
    /// Where its last partition ends, if none of them can take a config drive. The agent then
    /// needs room for a new one.
    #[serde(default, with = "crate::level::Since::<9>")]
    pub partitions_end: Option<u64>,
}

impl ImageFacts {
    /// Returns the size that a disk certainly needs for the image and a config drive.
    #[must_use]
    pub fn bytes_with_drive(&self) -> Option<u64> {
        let with_drive = |end: u64| end.saturating_add(CONFIG_DRIVE_BYTES);
        Some(self.bytes?.max(self.partitions_end.map_or(0, with_drive)))
    }
}
