//! [`Manifest`]: a registry's description of an image, and the choice of the variant for a machine
//! (OCI Image Format 1.1).

use serde::Deserialize;
use std::collections::{BTreeMap, BTreeSet};

/// The media types for the `Accept` header.
pub(super) const MEDIA_TYPES: &str = "application/vnd.oci.image.index.v1+json, application/vnd.oci.image.manifest.v1+json, \
    application/vnd.docker.distribution.manifest.list.v2+json, application/vnd.docker.distribution.manifest.v2+json";

/// The media types of a container's configuration.
const CONTAINER_CONFIGS: [&str; 2] = [
    "application/vnd.oci.image.config.v1+json",
    "application/vnd.docker.container.image.v1+json",
];

/// The values of the annotation `disktype` that Ironic accepts, the preferred one first. `qemu`
/// means qcow2, and `applehv` means raw.
const DISK_TYPES: [&str; 4] = ["qcow2", "qemu", "raw", "applehv"];

/// An index, which has `manifests`, or the manifest of one image, which has `layers`.
#[derive(Deserialize)]
pub(super) struct Manifest {
    pub(super) manifests: Option<Vec<Descriptor>>,
    #[serde(default)]
    pub(super) layers: Vec<Descriptor>,
    config: Option<Descriptor>,
}

impl Manifest {
    /// Whether the image is a container. Some disk images have the configuration of a container
    /// too, but their file is no tar archive.
    pub(super) fn is_container(&self) -> bool {
        let config = self.config.as_ref().map(|config| &*config.media_type);
        let is_archive = |layer: &Descriptor| layer.media_type.contains(".tar");
        config.is_some_and(|kind| CONTAINER_CONFIGS.contains(&kind))
            && self.layers.iter().all(is_archive)
    }
}

/// Points to a manifest or a file.
#[derive(Deserialize)]
pub(super) struct Descriptor {
    pub(super) digest: Box<str>,
    #[serde(default, rename = "mediaType")]
    media_type: Box<str>,
    platform: Option<Platform>,
    annotations: Option<BTreeMap<String, String>>,
}

#[derive(Deserialize)]
struct Platform {
    #[serde(default)]
    architecture: Box<str>,
}

impl Descriptor {
    fn architecture(&self) -> Option<&str> {
        Some(as_linux(&self.platform.as_ref()?.architecture)).filter(|name| !name.is_empty())
    }

    /// Returns the rank of this index entry, where lower is better, or `None` for an unsupported
    /// disk type. An entry without the annotation `disktype` could be a disk or a container, and
    /// ranks last.
    fn rank(&self) -> Option<usize> {
        match self
            .annotations
            .as_ref()
            .and_then(|all| all.get("disktype"))
        {
            Some(kind) => DISK_TYPES.iter().position(|known| known == kind),
            None => Some(DISK_TYPES.len()),
        }
    }
}

/// Converts Go's architecture names to those of Linux. Registries use both.
fn as_linux(architecture: &str) -> &str {
    match architecture {
        "amd64" => "x86_64",
        "arm64" => "aarch64",
        other => other,
    }
}

/// Chooses the entry of an OCI image index that suits a machine with this `cpu_arch`.
pub(super) fn choose<'a>(
    entries: &'a [Descriptor],
    cpu_arch: Option<&str>,
) -> Result<&'a Descriptor, String> {
    // An index can also list attestations (signed build metadata), which are not disks. They have
    // the architecture `unknown`.
    let disks = entries
        .iter()
        .filter(|one| one.rank().is_some() && one.architecture() != Some("unknown"));
    let offered: BTreeSet<&str> = disks.clone().filter_map(Descriptor::architecture).collect();
    let list = Vec::from_iter(offered.iter().copied()).join(", ");
    let wanted = cpu_arch.map(as_linux);
    if wanted.is_none() && offered.len() > 1 {
        return Err(format!(
            "it has disks for {list}; set cpu_arch in the properties of the node"
        ));
    }
    let fitting = disks.filter(|one| {
        one.architecture()
            .zip(wanted)
            .is_none_or(|(its, wanted)| its == wanted)
    });
    fitting
        .min_by_key(|one| one.rank())
        .ok_or_else(|| match wanted {
            Some(wanted) if !offered.is_empty() => {
                format!("it has no disk for {wanted}, only for {list}")
            }
            _ => format!(
                "it has no disk whose disktype is one of {}",
                DISK_TYPES.join(", ")
            ),
        })
}

#[cfg(test)]
mod properties;
