//! The files for deploying simulated machines without a download: placeholders for a kernel, a
//! ramdisk and a boot loader, and a small disk image. A simulated machine reads only the kernel's
//! parameters.

use sha2::{Digest as _, Sha256};

/// The usual name of the disk image. Any other name that ends in `.raw` has the same content.
pub const DISK: &str = "disk.raw";

/// Returns the content of a file. Like the published ramdisks, each has its checksum in
/// `NAME.sha256`, in the format of `sha256sum`.
#[must_use]
pub fn content(name: &str) -> Option<Vec<u8>> {
    let Some(name) = name.strip_suffix(".sha256") else {
        return image(name);
    };
    let digest = Sha256::digest(image(name)?);
    let digest: String = digest.iter().map(|byte| format!("{byte:02x}")).collect();
    Some(format!("{digest}  {name}\n").into())
}

fn image(name: &str) -> Option<Vec<u8>> {
    Some(match name {
        "kernel" | "ipa.kernel" => "a kernel\n".into(),
        "ramdisk" | "ipa.initramfs" => "a ramdisk\n".into(),
        "bootloader" => "a boot loader\n".into(),
        _ if name.ends_with(".raw") => disk(),
        _ => return None,
    })
}

/// A disk whose master boot record has code, and an EFI system partition of 1 MiB at 1 MiB.
fn disk() -> Vec<u8> {
    let mut disk = b"\xeb\xfe".to_vec();
    disk.resize(446, 0);
    disk.extend([0x80, 0, 0, 0, 0xef, 0, 0, 0, 0, 8, 0, 0, 0, 8, 0, 0]);
    disk.resize(510, 0);
    disk.extend(b"\x55\xaa");
    disk.resize(2 << 20, 0);
    disk
}
