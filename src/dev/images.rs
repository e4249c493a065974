//! The images for deploying simulated machines: a placeholder kernel and ramdisk, and a small disk
//! image.

use super::Failure;
use std::fs;
use std::path::{Path, PathBuf};

/// The folder with the files.
#[derive(Clone, Debug)]
pub(super) struct DevImages(PathBuf);

impl DevImages {
    pub(super) fn write(data: &Path) -> Result<Self, Failure> {
        let images = Self(data.join("images"));
        fs::create_dir_all(&images.0)?;
        // The simulated machines look at the kernel parameters only.
        fs::write(images.path("kernel"), "a kernel\n")?;
        fs::write(images.path("ramdisk"), "a ramdisk\n")?;
        fs::write(images.path("bootloader"), "a boot loader\n")?;
        // A disk whose master boot record lists one Linux partition of 1 MiB at an offset of 1 MiB.
        let mut disk = vec![0; 2 << 20];
        let entry = [0x80, 0, 0, 0, 0x83, 0, 0, 0, 0, 8, 0, 0, 0, 8, 0, 0];
        for (at, bytes) in [(446, &entry[..]), (510, b"\x55\xaa")] {
            if let Some(place) = disk.get_mut(at..at + bytes.len()) {
                place.copy_from_slice(bytes);
            }
        }
        fs::write(images.path("disk.raw"), disk)?;
        Ok(images)
    }

    pub(super) fn path(&self, name: &str) -> PathBuf {
        self.0.join(name)
    }

    pub(super) fn url(&self, name: &str) -> String {
        format!("file://{}", self.path(name).display())
    }
}
