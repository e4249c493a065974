//! The boot medium: an ISO image with kernel, ramdisk and boot loaders for both BIOS and UEFI.
//!
//! Kernel and ramdisk are read from the conductor's image cache on disk. The rest of the image is
//! built in memory and is identical on every conductor. A BMC that began reading the medium from
//! one conductor can therefore read the remainder from another.

use super::loaders::Loaders;
use super::parameters::{BootMethod, Parameters};
use crate::iso::{BootFiles, Content, Extents, Iso, IsoFile};
use crate::store::Stored;
use std::sync::Arc;

/// The ISO volume label that the deploy agent looks for (`ironic_python_agent/utils.py`,
/// `copy_config_from_vmedia`).
const LABEL: &str = "VMEDIA_BOOT_ISO";
/// The label of a medium that contains network data for the ramdisk. Glean, cloud-init and the
/// agent look for it (Ironic `images.py`, `_label`).
const CONFIG_LABEL: &str = "config-2";
const NETWORK_DATA: &str = "openstack/latest/network_data.json";
/// The agent copies these two folders from the medium to its ramdisk
/// (`ironic_python_agent/utils.py`, `_copy_config_from`).
const AGENT_CA: &str = "etc/ironic-python-agent/ironic.crt";
const AGENT_TLS_CONFIG: &str = "etc/ironic-python-agent.d/ironic-tls.conf";
const ISOLINUX: &str = "isolinux/isolinux.bin";
const ESP: &str = "boot/grub/efiboot.img";
/// The paths at which GRUB looks for its configuration. In this order, they are for the GRUB builds
/// of Linux distributions, for EFI system partitions made for Ironic, and for the EFI system
/// partition that baton builds.
const GRUB_CONFIGS: [&str; 3] = [
    "boot/grub/grub.cfg",
    "EFI/BOOT/grub.cfg",
    "boot/grub/baton.cfg",
];
/// Number of empty sectors at the end of the image, the same as mkisofs writes. CD drives read
/// ahead, and some fail when they reach the last sector.
const PADDING: u32 = 150;

/// Assembles the ISO image from its files. The error is a message for the user.
pub(super) fn build(
    loaders: &Loaders,
    esp: Option<Content>,
    kernel: Arc<Stored>,
    ramdisk: Content,
    parameters: &Parameters,
) -> Result<Extents, String> {
    if loaders.isolinux.is_none() && esp.is_none() {
        return Err("this conductor has no boot loader; install isolinux and grub-efi-amd64-bin (Debian), or syslinux and \
             grub2-efi-x64-cdboot (Fedora), or set `[conductor]bootloader`, and restart it"
            .to_owned());
    }
    let line = parameters.line(BootMethod::Media)?;
    let mut files: Vec<IsoFile> = Vec::new();
    let mut add = |path: &str, content: Content| {
        files.push(IsoFile {
            path: path.into(),
            content,
        })
    };
    let network_data = &parameters.network_data;
    let label = if network_data.is_empty() {
        LABEL
    } else {
        let text = network_data.text().as_bytes().to_vec();
        add(NETWORK_DATA, text.into());
        CONFIG_LABEL
    };
    if let Some(isolinux) = &loaders.isolinux {
        let config = format!(
            "default boot\n\nlabel boot\nkernel /vmlinuz\nappend initrd=/initrd {line} --\n"
        );
        add(ISOLINUX, isolinux.loader.clone().into());
        add("isolinux/ldlinux.c32", isolinux.module.clone().into());
        add("isolinux/isolinux.cfg", config.into_bytes().into());
    }
    if let Some(esp) = &esp {
        let config = format!(
            "search --no-floppy --set=root --label {label}\nlinux /vmlinuz {} --\ninitrd /initrd\nboot\n",
            escaped(&line)
        );
        add(ESP, esp.clone());
        let configured = &*loaders.grub_config_path;
        let usual = GRUB_CONFIGS.into_iter();
        let usual = usual.filter(|path| !path.eq_ignore_ascii_case(configured));
        for path in usual.chain([configured]) {
            add(path, config.clone().into_bytes().into());
        }
        // Debian's GRUB identifies the CD by this file.
        add(".disk/info", b"baton\n".to_vec().into());
    }
    if let (Some(authorities), Some(_)) = (&loaders.agent_ca, &parameters.api_url) {
        let config = format!("[DEFAULT]\ncafile = /{AGENT_CA}\n");
        add(AGENT_CA, authorities.current().into());
        add(AGENT_TLS_CONFIG, config.into_bytes().into());
    }
    add("vmlinuz", Content::Stored(kernel));
    add("initrd", ramdisk);
    let iso = Iso {
        label,
        publisher: "",
        files,
        boot: Some(BootFiles {
            bios: loaders.isolinux.is_some().then_some(ISOLINUX),
            uefi: esp.is_some().then_some(ESP),
        }),
        padding: PADDING,
    };
    iso.build()
}

/// Escapes a kernel command line for GRUB's shell.
fn escaped(line: &str) -> String {
    let mut escaped = String::with_capacity(line.len());
    for c in line.chars() {
        if "\\\"'$;&|<>#(){}*?".contains(c) {
            escaped.push('\\');
        }
        escaped.push(c);
    }
    escaped
}
