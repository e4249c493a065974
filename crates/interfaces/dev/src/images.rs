//! The simulator's images, as files that the conductors of `baton dev` read.

use crate::Failure;
use baton_bmc_sim::images::{DISK, content};
use std::fs;
use std::path::{Path, PathBuf};

#[derive(Clone, Debug)]
pub(super) struct DevImages(PathBuf);

impl DevImages {
    pub(super) fn write(data: &Path) -> Result<Self, Failure> {
        let images = Self(data.join("images"));
        fs::create_dir_all(&images.0)?;
        for name in ["kernel", "ramdisk", "bootloader", DISK, "disk.raw.sha256"] {
            fs::write(images.path(name), content(name).ok_or(name)?)?;
        }
        Ok(images)
    }

    pub(super) fn path(&self, name: &str) -> PathBuf {
        self.0.join(name)
    }

    pub(super) fn url(&self, name: &str) -> String {
        format!("file://{}", self.path(name).display())
    }
}
