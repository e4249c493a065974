//! Input for the fuzzer in `chaos-tests/fuzz`.

use super::fat::{self, Entry};

/// Returns an EFI system partition with this boot loader.
#[must_use]
pub fn esp(loader: &[u8]) -> Option<Vec<u8>> {
    let boot = Entry::Folder("BOOT", vec![Entry::File("BOOTX64.EFI", loader)]);
    fat::write(&[Entry::Folder("EFI", vec![boot])])
}
