//! [`BootFiles`]: the one place that chooses loaders, kernel and ramdisk by processor architecture.

use crate::Config;
use crate::sections::{ConductorSection, PxeSection};
use baton_model::machine::BootMode;
use std::path::Path;

/// The configured files. Each method takes the `cpu_arch` of a node, if it has one.
#[derive(Clone, Debug)]
pub struct BootFiles {
    conductor: ConductorSection,
    pxe: PxeSection,
}

impl BootFiles {
    /// Copies the options.
    #[must_use]
    pub fn of(config: &Config) -> Self {
        Self {
            conductor: config.conductor.clone(),
            pxe: config.pxe.clone(),
        }
    }

    /// Whether some architecture has a deploy agent of its own.
    #[must_use]
    pub fn has_agents_by_arch(&self) -> bool {
        !self.conductor.deploy_kernel_by_arch.is_empty()
    }

    /// Returns the kernel and the ramdisk of the deploy agent. As in Ironic, the options by
    /// architecture count only if both have an entry.
    #[must_use]
    pub fn agent(&self, cpu_arch: Option<&str>) -> [Option<&str>; 2] {
        let options = &self.conductor;
        let by_arch = [
            &options.deploy_kernel_by_arch,
            &options.deploy_ramdisk_by_arch,
        ];
        match by_arch.map(|files| files.get(cpu_arch?).map(String::as_str)) {
            both @ [Some(_), Some(_)] => both,
            _ => [&options.deploy_kernel, &options.deploy_ramdisk].map(Option::as_deref),
        }
    }

    /// Returns the path or URL of the EFI system partition for virtual media. Without one, the
    /// distribution's GRUB for the architecture is used.
    #[must_use]
    pub fn media_loader(&self, cpu_arch: Option<&str>) -> Option<&Path> {
        let own = cpu_arch.and_then(|arch| self.conductor.bootloader_by_arch.get(arch));
        own.map(Path::new).or(self.conductor.bootloader.as_deref())
    }

    /// Returns the name of iPXE's file, for the DHCP options in Neutron.
    #[must_use]
    pub fn network_loader(&self, cpu_arch: Option<&str>, mode: BootMode) -> &str {
        let by_arch = &self.pxe.ipxe_bootfile_name_by_arch;
        let for_mode = |arch| by_arch.get(&format!("{arch}-{}", mode.as_str()));
        let own = cpu_arch.and_then(|arch| for_mode(arch).or_else(|| by_arch.get(arch)));
        own.unwrap_or(match mode {
            BootMode::Uefi => &self.pxe.uefi_ipxe_bootfile_name,
            BootMode::Bios => &self.pxe.ipxe_bootfile_name,
        })
    }
}
