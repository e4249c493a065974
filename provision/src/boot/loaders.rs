//! The boot loaders of a virtual CD: ISOLINUX for BIOS, GRUB for UEFI.
//!
//! Both are read from the conductor's host, either from the configured paths or from where Linux
//! distributions install them. The EFI system partition is either built here from GRUB (and shim,
//! if available), or is an image that the operator made for Ironic.

use super::fat::{self, Entry};
use bytes::Bytes;
use std::fs;
use std::path::Path;

/// Maximum size of a boot loader file. GRUB with all its modules has 4 MiB.
const LOADER_BYTES_MAX: u64 = 64 << 20;

/// Paths of ISOLINUX and its required module on Debian and SUSE, Fedora, and Arch.
const ISOLINUX: &[(&str, &str)] = &[
    (
        "/usr/lib/ISOLINUX/isolinux.bin",
        "/usr/lib/syslinux/modules/bios/ldlinux.c32",
    ),
    (
        "/usr/share/syslinux/isolinux.bin",
        "/usr/share/syslinux/ldlinux.c32",
    ),
    (
        "/usr/lib/syslinux/bios/isolinux.bin",
        "/usr/lib/syslinux/bios/ldlinux.c32",
    ),
];

/// Paths of GRUB builds that read their configuration from a CD, each with its shim for Secure
/// Boot: Debian and Ubuntu signed, Fedora and its derivatives, Debian unsigned.
const GRUB: &[(&str, Option<&str>)] = &[
    (
        "/usr/lib/grub/x86_64-efi-signed/gcdx64.efi.signed",
        Some("/usr/lib/shim/shimx64.efi.signed"),
    ),
    (
        "/boot/efi/EFI/fedora/gcdx64.efi",
        Some("/boot/efi/EFI/fedora/shimx64.efi"),
    ),
    (
        "/boot/efi/EFI/redhat/gcdx64.efi",
        Some("/boot/efi/EFI/redhat/shimx64.efi"),
    ),
    (
        "/boot/efi/EFI/rocky/gcdx64.efi",
        Some("/boot/efi/EFI/rocky/shimx64.efi"),
    ),
    (
        "/boot/efi/EFI/almalinux/gcdx64.efi",
        Some("/boot/efi/EFI/almalinux/shimx64.efi"),
    ),
    (
        "/boot/efi/EFI/centos/gcdx64.efi",
        Some("/boot/efi/EFI/centos/shimx64.efi"),
    ),
    ("/usr/lib/grub/x86_64-efi/monolithic/gcdx64.efi", None),
];

/// The `grub.cfg` in the EFI system partition, for GRUB builds that look for their configuration
/// next to their binary. This file only loads the real configuration from the CD.
const CHAIN_CONFIG: &str =
    "search --no-floppy --file --set=root /boot/grub/baton.cfg\nconfigfile /boot/grub/baton.cfg\n";

/// The loaders, read once.
#[derive(Clone, Debug)]
pub struct Loaders {
    pub(super) isolinux: Option<Isolinux>,
    pub(super) esp: Option<Bytes>,
}

#[derive(Clone, Debug)]
pub(super) struct Isolinux {
    pub(super) loader: Bytes,
    pub(super) module: Bytes,
}

impl Loaders {
    /// Reads the loaders. Virtual media can boot only in the modes for which a loader is found.
    /// `bootloader` is `[conductor]bootloader`, an image of an EFI system partition. For `None`,
    /// and for ISOLINUX, the paths of the distributions are searched.
    ///
    /// # Errors
    /// A configured file cannot be used.
    pub fn read(bootloader: Option<&Path>) -> Result<Self, String> {
        let mut usual = ISOLINUX.iter();
        let isolinux = usual.find_map(|(loader, module)| isolinux(loader, module));
        let esp = match bootloader {
            Some(path) => Some(read(path)?),
            None => GRUB.iter().find_map(|(grub, shim)| esp(grub, *shim)),
        };
        Ok(Self { isolinux, esp })
    }
}

fn isolinux(loader: &str, module: &str) -> Option<Isolinux> {
    Some(Isolinux {
        loader: read(Path::new(loader)).ok()?,
        module: read(Path::new(module)).ok()?,
    })
}

/// Builds an EFI system partition with this GRUB.
fn esp(grub: &str, shim: Option<&str>) -> Option<Bytes> {
    let grub = read(Path::new(grub)).ok()?;
    let shim = shim.and_then(|shim| read(Path::new(shim)).ok());
    let go_on = Entry::File("GRUB.CFG", CHAIN_CONFIG.as_bytes());
    let files = match &shim {
        // The firmware starts shim, and shim starts the file named `GRUBX64.EFI`.
        Some(shim) => vec![
            Entry::File("BOOTX64.EFI", shim),
            Entry::File("GRUBX64.EFI", &grub),
            go_on,
        ],
        None => vec![Entry::File("BOOTX64.EFI", &grub), go_on],
    };
    let root = [Entry::Folder("EFI", vec![Entry::Folder("BOOT", files)])];
    fat::write(&root).map(Bytes::from)
}

fn read(path: &Path) -> Result<Bytes, String> {
    let wrong = |reason: &str| format!("boot loader {}: {reason}", path.display());
    let metadata = fs::metadata(path).map_err(|error| wrong(&error.to_string()))?;
    if !metadata.is_file() || metadata.len() > LOADER_BYTES_MAX {
        return Err(wrong("not a file of a sensible size"));
    }
    fs::read(path)
        .map(Bytes::from)
        .map_err(|error| wrong(&error.to_string()))
}
