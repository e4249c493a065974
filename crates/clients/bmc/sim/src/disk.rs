//! The disk of a simulated machine: how often an image was written, and the config drive beside it.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use flate2::read::GzDecoder;
use serde_json::{Map, Value, json};
use std::io::Read as _;

/// Maximum size of a stored config drive, as downloaded. One with keys and addresses has 2 KiB, and
/// each of thousands of machines keeps its own.
const STORED_BYTES_MAX: usize = 1 << 20;
/// The size of the partition that the real agent creates for a config drive.
const DRIVE_BYTES_MAX: u64 = 64 << 20;
/// The size of a sector of ISO 9660.
const SECTOR: usize = 2048;

/// What the deploy agent has left on a disk.
#[derive(Clone, Debug, Default)]
pub(crate) struct Disk {
    /// The number of images that were written completely.
    writes: u32,
    /// The disk that got the last of them.
    device: Option<Box<str>>,
    /// As the agent downloaded it: base64 of a compressed file system. Empty if it was too large.
    config_drive: Option<Bytes>,
    /// Whether it has an image that was not erased since.
    pub(crate) has_system: bool,
    /// Whether it is a member of a software RAID with a root volume.
    pub(crate) has_root_mirror: bool,
    /// Whether the last start of the machine was from this disk.
    pub(crate) is_booted: bool,
}

impl Disk {
    /// Records that an image was written to `device`, with this config drive.
    pub(crate) fn write(&mut self, device: &str, config_drive: Option<&[u8]>) {
        self.device = Some(device.into());
        self.writes += 1;
        self.has_system = true;
        self.config_drive = config_drive.map(|drive| {
            let fits = drive.len() <= STORED_BYTES_MAX;
            Bytes::copy_from_slice(if fits { drive } else { &[] })
        });
    }

    pub(crate) fn erase(&mut self) {
        self.config_drive = None;
        self.has_system = false;
    }

    /// Describes the disk for the control endpoint.
    pub(crate) fn to_json(&self) -> Value {
        let unreadable = "it is larger than 1 MiB, or no ISO 9660 with Joliet names";
        let drive = self.config_drive.as_deref();
        let drive = drive.map(|drive| files(drive).map_or(unreadable.into(), Value::Object));
        json!({"writes": self.writes, "device": self.device, "config_drive": drive})
    }
}

/// Returns the files in `openstack/latest`, where cloud-init and Ignition look for them: as JSON,
/// or else as text.
fn files(downloaded: &[u8]) -> Option<Map<String, Value>> {
    let mut text = downloaded.to_vec();
    text.retain(|byte| !byte.is_ascii_whitespace());
    let (packed, mut iso) = (STANDARD.decode(text).ok()?, Vec::new());
    let mut unpacked = GzDecoder::new(&*packed).take(DRIVE_BYTES_MAX);
    unpacked.read_to_end(&mut iso).ok()?;
    // The supplementary volume descriptor has the root of the Joliet names (ECMA-119 §8.5).
    let mut descriptors = iso.chunks(SECTOR).skip(16);
    let joliet = descriptors.find(|sector| sector.starts_with(b"\x02CD001"))?;
    let mut folder = extent(&iso, joliet.get(156..)?)?;
    for wanted in ["openstack", "latest"] {
        (_, folder) = entries(&iso, folder).find(|(name, _)| name == wanted)?;
    }
    let files = entries(&iso, folder).map(|(name, content)| {
        let text = || String::from_utf8_lossy(content).into();
        let content = serde_json::from_slice(content).unwrap_or_else(|_| text());
        (name, content)
    });
    Some(files.collect())
}

/// Returns the content of the file or folder that a directory record describes (ECMA-119 §9.1).
fn extent<'a>(iso: &'a [u8], record: &[u8]) -> Option<&'a [u8]> {
    let number = |at| usize::try_from(u32::from_le_bytes(*record.get(at..)?.first_chunk()?)).ok();
    iso.get(number(2)?.checked_mul(SECTOR)?..)?
        .get(..number(10)?)
}

/// Returns the names and contents in a folder. A record never crosses the end of a sector.
fn entries<'a>(iso: &'a [u8], folder: &'a [u8]) -> impl Iterator<Item = (String, &'a [u8])> {
    let records = folder.chunks(SECTOR).flat_map(|mut rest| {
        std::iter::from_fn(move || {
            let length = rest.first().filter(|length| **length > 0)?;
            rest.split_off(..usize::from(*length))
        })
    });
    records.filter_map(move |record| {
        let name = record.get(33..33 + usize::from(*record.get(32)?))?;
        let (name, _) = name.as_chunks();
        let name: Vec<u16> = name.iter().copied().map(u16::from_be_bytes).collect();
        let name = String::from_utf16_lossy(&name);
        // The names of `.` and `..` are one byte long, and so have no character.
        let name = name.split(';').next().filter(|name| !name.is_empty())?;
        Some((name.to_owned(), extent(iso, record)?))
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use flate2::write::GzEncoder;
    use proptest::prelude::*;
    use std::io::Write as _;

    fn shown(iso: &[u8]) -> Value {
        let mut packing = GzEncoder::new(Vec::new(), flate2::Compression::fast());
        packing.write_all(iso).unwrap();
        let mut disk = Disk::default();
        disk.write(
            "/dev/sda",
            Some(STANDARD.encode(packing.finish().unwrap()).as_bytes()),
        );
        disk.to_json()
    }

    #[test]
    #[ignore = "needs programs"]
    fn a_drive_that_xorriso_made_is_read() {
        let dir = tempfile::tempdir().unwrap();
        let folder = dir.path().join("openstack/latest");
        std::fs::create_dir_all(&folder).unwrap();
        std::fs::write(folder.join("meta_data.json"), r#"{"hostname": "a"}"#).unwrap();
        std::fs::write(folder.join("user_data"), "#cloud-config\n").unwrap();
        let mut xorriso = std::process::Command::new("xorriso");
        let made = xorriso.args(["-as", "mkisofs", "-J"]).arg(dir.path());
        let made = made
            .output()
            .expect("xorriso is missing: run scripts/setup");
        let files = json!({"meta_data.json": {"hostname": "a"}, "user_data": "#cloud-config\n"});
        let wanted = json!({"writes": 1, "device": "/dev/sda", "config_drive": files});
        assert_eq!(shown(&made.stdout), wanted);
    }

    proptest! {
        #[test]
        fn a_damaged_folder_causes_no_panic(folder in proptest::collection::vec(0..60_u8, 0..300)) {
            prop_assert!(entries(&folder, &folder).count() <= folder.len());
        }
    }
}
