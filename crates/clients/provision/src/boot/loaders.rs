//! The boot loaders of a virtual CD: ISOLINUX for BIOS, GRUB for UEFI.
//!
//! Both are read from the conductor's host, either from the configured paths or from where Linux
//! distributions install them. The EFI system partition is either built here from GRUB (and shim,
//! if available), or is an image that the operator made for Ironic. Such an image can also be on a
//! web server.

#![cfg_attr(
    check_file_calls,
    expect(clippy::disallowed_methods, reason = "runs during the start")
)]

use super::fat::{self, Entry};
use super::{BootError, BootFile};
use baton_config::reloading::Reloading;
use baton_config::tls::{self, CertificateError};
use baton_config::{BootFiles, Config};
use baton_model::node::architecture::ARM64;
use bytes::Bytes;
use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};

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

/// The same for ARM64, on Debian and Ubuntu.
const ARM_GRUB: &str = "/usr/lib/grub/arm64-efi/monolithic/gcdaa64.efi";

/// The `grub.cfg` in the EFI system partition, for GRUB builds that look for their configuration
/// next to their binary. This file only loads the real configuration from the CD.
const CHAIN_CONFIG: &str =
    "search --no-floppy --file --set=root /boot/grub/baton.cfg\nconfigfile /boot/grub/baton.cfg\n";

/// The loaders, read once.
#[derive(Clone, Debug)]
pub struct Loaders {
    pub(super) isolinux: Option<Isolinux>,
    files: BootFiles,
    /// The images that `files` can choose, by their locations.
    configured: BTreeMap<PathBuf, Esp>,
    /// From [`GRUB`].
    x86_grub: Option<Esp>,
    /// From [`ARM_GRUB`].
    arm_grub: Option<Esp>,
    /// `[DEFAULT]grub_config_path`
    pub(super) grub_config_path: Box<str>,
    /// The content of `[agent]api_ca_file`.
    pub(super) agent_ca: Option<Arc<Reloading<Bytes>>>,
}

/// An image of an EFI system partition.
#[derive(Clone, Debug)]
pub(super) enum Esp {
    /// It was read or built when the conductor started.
    Read(Bytes),
    /// It is fetched like a kernel.
    Remote(BootFile),
}

impl Esp {
    /// `location` is a path or a URL.
    fn open(option: &str, location: &Path) -> Result<Self, String> {
        let file = location.to_str().map(BootFile::parse);
        match file {
            Some(Ok(BootFile::File(path))) => read(option, &path).map(Self::Read),
            Some(Ok(file)) => Ok(Self::Remote(file)),
            Some(Err(_)) | None => read(option, location).map(Self::Read),
        }
    }
}

#[derive(Clone, Debug)]
pub(super) struct Isolinux {
    pub(super) loader: Bytes,
    pub(super) module: Bytes,
}

impl Loaders {
    /// Reads the loaders. Virtual media can boot only in the modes for which a loader is found.
    /// ISOLINUX is searched in the paths of the distributions, and so is GRUB if no `bootloader` is
    /// configured.
    ///
    /// # Errors
    /// A configured file or path cannot be used.
    pub fn read(config: &Config) -> Result<Self, String> {
        let mut usual = ISOLINUX.iter();
        let isolinux = usual.find_map(|(loader, module)| isolinux(loader, module));
        let mut configured = BTreeMap::new();
        if let Some(location) = &config.conductor.bootloader {
            configured.insert(
                location.clone(),
                Esp::open("[conductor]bootloader", location)?,
            );
        }
        for location in config.conductor.bootloader_by_arch.values() {
            let esp = Esp::open("[conductor]bootloader_by_arch", Path::new(location))?;
            configured.insert(location.into(), esp);
        }
        let grub_config_path = config.default.grub_config_path.trim_start_matches('/');
        if grub_config_path
            .split('/')
            .any(|name| matches!(name, "" | "." | ".."))
        {
            return Err("[DEFAULT]grub_config_path must be a path like EFI/BOOT/grub.cfg".into());
        }
        let agent_ca = config.agent.api_ca_file.as_deref();
        let agent_ca = agent_ca.map(watch_agent_ca);
        Ok(Self {
            isolinux,
            files: BootFiles::of(config),
            configured,
            x86_grub: GRUB
                .iter()
                .find_map(|(grub, shim)| esp("BOOTX64.EFI", grub, *shim)),
            arm_grub: esp("BOOTAA64.EFI", ARM_GRUB, None),
            grub_config_path: grub_config_path.into(),
            agent_ca: agent_ca.transpose()?,
        })
    }

    /// Returns the paths of the signed GRUB and its shim, if this host has them for boot media.
    #[must_use]
    pub fn signed() -> Option<[&'static Path; 2]> {
        let (grub, shim) = GRUB.iter().find(|(grub, _)| Path::new(grub).exists())?;
        Some([*grub, (*shim)?].map(Path::new)).filter(|[_, shim]| shim.exists())
    }

    /// Returns the EFI system partition for machines with this `cpu_arch`.
    pub(super) fn esp(&self, cpu_arch: Option<&str>) -> Result<Option<&Esp>, BootError> {
        match (self.files.media_loader(cpu_arch), cpu_arch) {
            (Some(location), _) => Ok(self.configured.get(location)),
            (None, Some(ARM64)) => self.arm_grub.as_ref().map(Some).ok_or_else(|| {
                let reason = format!(
                    "the node's cpu_arch is aarch64, and the conductor has neither {ARM_GRUB} nor \
                     an entry in [conductor]bootloader_by_arch"
                );
                BootError::Medium(reason.into())
            }),
            (None, _) => Ok(self.x86_grub.as_ref()),
        }
    }
}

fn isolinux(loader: &str, module: &str) -> Option<Isolinux> {
    Some(Isolinux {
        loader: read_usual(loader)?,
        module: read_usual(module)?,
    })
}

/// Reads a file that a distribution may have installed.
fn read_usual(path: &str) -> Option<Bytes> {
    read("", Path::new(path)).ok()
}

/// Builds an EFI system partition with this GRUB. The firmware starts the file named `first`.
fn esp(first: &'static str, grub: &str, shim: Option<&str>) -> Option<Esp> {
    let (grub, shim) = (read_usual(grub)?, shim.and_then(read_usual));
    let go_on = Entry::File("GRUB.CFG", CHAIN_CONFIG.as_bytes());
    let files = match &shim {
        // The firmware starts shim, and shim starts the file named `GRUBX64.EFI`.
        Some(shim) => vec![
            Entry::File(first, shim),
            Entry::File("GRUBX64.EFI", &grub),
            go_on,
        ],
        None => vec![Entry::File(first, &grub), go_on],
    };
    let root = [Entry::Folder("EFI", vec![Entry::Folder("BOOT", files)])];
    fat::write(&root).map(|bytes| Esp::Read(bytes.into()))
}

/// A renewed file counts only if it is whole and has a CA. The first one has only to be readable,
/// because the agent knows more forms than rustls.
fn watch_agent_ca(path: &Path) -> Result<Arc<Reloading<Bytes>>, String> {
    const OPTION: &str = "[agent]api_ca_file";
    read(OPTION, path)?;
    let (own, has_started) = (path.to_owned(), OnceLock::new());
    let load = move || {
        if has_started.set(()).is_err() {
            tls::certificates(&own)?;
            tls::authorities(&own)?;
        }
        read(OPTION, &own).map_err(|error| CertificateError::unusable(&own, error))
    };
    let file = Reloading::logged(vec![path.to_owned()], load);
    file.map(Arc::new)
        .map_err(|error| format!("{OPTION}: {error}"))
}

fn read(option: &str, path: &Path) -> Result<Bytes, String> {
    let wrong = |reason: &str| format!("{option}: {}: {reason}", path.display());
    let metadata = fs::metadata(path).map_err(|error| wrong(&error.to_string()))?;
    if !metadata.is_file() || metadata.len() > LOADER_BYTES_MAX {
        return Err(wrong("not a file of a sensible size"));
    }
    fs::read(path)
        .map(Bytes::from)
        .map_err(|error| wrong(&error.to_string()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;
    use tokio::time::{sleep, timeout};

    #[test]
    fn an_arm_machine_never_gets_the_loader_for_x86() {
        let mut config = Config::default();
        let is_refused = |config: &Config, arch| {
            let loaders = Loaders {
                arm_grub: None,
                ..Loaders::read(config).unwrap()
            };
            loaders.esp(arch).is_err()
        };
        assert!(is_refused(&config, Some("aarch64")) && !is_refused(&config, None));
        config.conductor.bootloader = Some("http://192.0.2.1/arm.img".into());
        assert!(!is_refused(&config, Some("aarch64")));
    }

    #[tokio::test]
    async fn the_agent_gets_a_renewed_authority_once_its_file_is_whole() {
        let pem = || rcgen::generate_simple_self_signed([]).unwrap().cert.pem();
        let (dir, old, new) = (tempfile::tempdir().unwrap(), pem(), pem());
        let [whole, half] = ["whole", "half"].map(|name| dir.path().join(name));
        let [of_half, of_whole] = [&half, &whole].map(|file| {
            fs::write(file, &old).unwrap();
            watch_agent_ca(file).unwrap()
        });
        fs::write(&half, format!("{new}{}", &old[..100])).unwrap();
        // After the second renewal, the other file has surely been read.
        for text in [new, pem()] {
            fs::write(&whole, &text).unwrap();
            let renewed = async {
                while of_whole.current() != text {
                    sleep(Duration::from_millis(100)).await;
                }
            };
            timeout(Duration::from_secs(20), renewed).await.unwrap();
        }
        assert_eq!(of_half.current(), old);
    }
}
