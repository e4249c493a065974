//! Config drives: the user's data for the deployed operating system. Ironic accepts three forms: a
//! URL, a file system in base64, or a JSON object with the files.
//!
//! A drive is validated when the user submits it, but is built only when the agent needs it, so
//! the node record holds just one copy of the data. The user's content is never changed, except
//! that `uuid` and `name` are added to metadata that lacks them, and that the addresses of the VIFs
//! replace network data that is empty.
//!
//! Decoding or compressing a drive of the maximum size takes up to half a second, so call these
//! functions only where blocking is allowed.

#[cfg(feature = "fuzz")]
pub mod fuzz;
mod network_data;

use crate::iso::{Iso, IsoFile};
use crate::web::WebAddress;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use baton_model::ids::NodeId;
use bytes::Bytes;
use flate2::Compression;
use flate2::read::GzDecoder;
use flate2::write::GzEncoder;
use serde_json::{Map, Value};
use std::fmt;
use std::io::{self, Read as _, Write as _};

/// Maximum size of a drive. The agent creates a partition of this size for the drive.
const DRIVE_BYTES_MAX: usize = 64 << 20;
/// Maximum size of a drive that is fetched as base64 text. The limit has room for an incompressible
/// drive of `DRIVE_BYTES_MAX`, encoded with line breaks.
pub(crate) const TEXT_BYTES_MAX: usize = 96 << 20;
/// The position of the ISO 9660 signature (ECMA-119 §8.1.2).
const ISO_MARK: std::ops::Range<usize> = 32_769..32_774;
/// The positions of the file system type in a FAT boot sector: for FAT12 and FAT16, and for FAT32
/// (Microsoft, `fatgen103`).
const FAT_MARKS: [std::ops::Range<usize>; 2] = [54..57, 82..85];
/// The volume label that cloud-init and similar tools look for.
const LABEL: &str = "config-2";
/// The versions of OpenStack's metadata format that a drive contains: the first and the newest.
/// Each version is the name of a folder.
const VERSIONS: [&str; 2] = ["2012-08-10", "latest"];
/// A validated config drive.
#[derive(Clone, PartialEq, Eq)]
pub enum ConfigDrive {
    /// The URL of a drive. Its content is validated when it is fetched.
    Address(WebAddress),
    /// The format that the agent accepts: base64 of a compressed ISO 9660 file system.
    Encoded(Bytes),
    /// The files from which baton builds the drive.
    Files(DriveFiles),
}

/// The files of a drive that baton builds.
#[derive(Clone, PartialEq, Eq, Default)]
pub struct DriveFiles {
    meta_data: Map<String, Value>,
    network_data: Option<Vec<u8>>,
    vendor_data: Option<Vec<u8>>,
    user_data: Option<Vec<u8>>,
}

/// Shows only the form, because drives contain passwords and keys.
impl fmt::Debug for ConfigDrive {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Address(address) => write!(f, "ConfigDrive({address})"),
            Self::Encoded(text) => write!(f, "ConfigDrive({} bytes of text)", text.len()),
            Self::Files(_) => f.write_str("ConfigDrive(files)"),
        }
    }
}

impl fmt::Debug for DriveFiles {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("DriveFiles(***)")
    }
}

/// A config drive that cannot be used.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ConfigDriveError {
    /// The value has none of the three forms. The message is Ironic's.
    #[error("Invalid configdrive format: it is neither a JSON, nor a URL, nor a base64 string")]
    Form,
    /// The URL is invalid.
    #[error("Invalid configdrive: {0}")]
    Address(&'static str),
    /// The content is not a compressed file system.
    #[error(
        "Invalid configdrive: its content is {0}, and a compressed ISO 9660 or FAT file system is needed"
    )]
    Content(&'static str),
    /// One of the files has the wrong JSON type or an unknown name.
    #[error("Invalid configdrive: `{key}` must be {needed}")]
    File {
        /// The file's key in the JSON object.
        key: Box<str>,
        /// The expected JSON type, or the allowed file names.
        needed: &'static str,
    },
    /// The drive is too large. The first sentence of the message is Ironic's.
    #[error("Config drive size exceeds maximum limit of 64MiB. It has {0} MiB")]
    TooLarge(usize),
}

impl ConfigDrive {
    /// Validates `configdrive` as a user submits it, without fetching any URL.
    ///
    /// # Errors
    /// The value is not a usable config drive.
    pub fn read(value: &Value) -> Result<Self, ConfigDriveError> {
        match value {
            Value::String(text) if WebAddress::has_http_scheme(text.trim()) => {
                let address = WebAddress::parse(text.trim());
                address
                    .map(Self::Address)
                    .map_err(ConfigDriveError::Address)
            }
            Value::String(text) => {
                check(&decode(text.as_bytes()).ok_or(ConfigDriveError::Form)?)?;
                Ok(Self::Encoded(Bytes::copy_from_slice(text.as_bytes())))
            }
            Value::Object(files) => {
                let files = DriveFiles::read(files)?;
                // Build the drive now to check its size. A dummy node is enough, because the node's
                // name is the only part of a node that affects the size.
                files.iso(NodeId(uuid::Uuid::nil()), None)?;
                Ok(Self::Files(files))
            }
            Value::Null | Value::Bool(_) | Value::Number(_) | Value::Array(_) => {
                Err(ConfigDriveError::Form)
            }
        }
    }
}

impl ConfigDrive {
    /// Whether the drive says nothing about networks, and has a place for that.
    pub(crate) fn lacks_network_data(&self) -> bool {
        match self {
            Self::Address(_) => false,
            Self::Encoded(text) => !network_data::empty_records(&unpack(text)).is_empty(),
            Self::Files(files) => files
                .network_data
                .as_deref()
                .is_none_or(network_data::is_empty),
        }
    }

    /// Gives network data to a drive that lacks it.
    pub(crate) fn with_network_data(mut self, data: &Value) -> Result<Self, ConfigDriveError> {
        match &mut self {
            Self::Address(_) => {}
            Self::Encoded(text) => {
                let mut drive = unpack(text);
                network_data::fill(&mut drive, &json(data));
                *text = pack(&drive)?;
            }
            Self::Files(files) => files.network_data = Some(json(data)),
        }
        Ok(self)
    }
}

/// Returns the file system of a drive that has passed `check`.
fn unpack(text: &[u8]) -> Vec<u8> {
    let (packed, mut drive) = (decode(text).unwrap_or_default(), Vec::new());
    let mut unpacked = GzDecoder::new(&*packed).take(DRIVE_BYTES_MAX as u64);
    drop(unpacked.read_to_end(&mut drive));
    drive
}

/// Converts a downloaded drive to the agent's format, which is base64 of a gzipped file system. The
/// download can already be in that format, or be a file system with or without compression. The
/// agent itself would mistake most uncompressed file systems for base64 and write garbage.
pub(crate) fn encode_fetched(fetched: &Bytes) -> Result<Bytes, ConfigDriveError> {
    if fetched.starts_with(b"\x1f\x8b") {
        check(fetched)?;
        return Ok(STANDARD.encode(fetched).into());
    }
    if is_drive(fetched) {
        return pack(fetched);
    }
    check(&decode(fetched).ok_or(ConfigDriveError::Content("no text in base64"))?)?;
    Ok(fetched.clone())
}

/// Decodes base64, ignoring line breaks and other white space.
fn decode(text: &[u8]) -> Option<Vec<u8>> {
    let text: Vec<u8> = text
        .iter()
        .copied()
        .filter(|byte| !byte.is_ascii_whitespace())
        .collect();
    STANDARD.decode(text).ok().filter(|bytes| !bytes.is_empty())
}

/// Checks that `packed` is a compressed file system of an allowed size.
fn check(packed: &[u8]) -> Result<(), ConfigDriveError> {
    #[cfg(feature = "testkit")]
    assert!(!packed.starts_with(b"planted panic"), "a planted bug");
    if !packed.starts_with(b"\x1f\x8b") {
        return Err(ConfigDriveError::Content("not compressed with gzip"));
    }
    // Keep only the start of the decompressed data, which has the file system signatures, and just
    // count the remaining bytes. This saves memory: a request of only 100 KB can decompress to the
    // maximum drive size.
    let mut drive = Vec::new();
    let mut unpacked = GzDecoder::new(packed).take(DRIVE_BYTES_MAX as u64 + 1);
    let start = unpacked
        .by_ref()
        .take(ISO_MARK.end as u64)
        .read_to_end(&mut drive);
    let rest = start.and_then(|_| io::copy(&mut unpacked, &mut io::sink()));
    let rest = rest.map_err(|_| ConfigDriveError::Content("damaged"))?;
    check_size(usize::try_from(rest).map_or(usize::MAX, |rest| drive.len() + rest))?;
    if is_drive(&drive) {
        Ok(())
    } else {
        Err(ConfigDriveError::Content("something else"))
    }
}

fn check_size(bytes: usize) -> Result<(), ConfigDriveError> {
    if bytes > DRIVE_BYTES_MAX {
        return Err(ConfigDriveError::TooLarge(bytes.div_ceil(1 << 20)));
    }
    Ok(())
}

/// Whether `drive` is an ISO 9660 or FAT file system, the two kinds that Nova makes
/// (`config_drive_format`).
fn is_drive(drive: &[u8]) -> bool {
    let is_boot_sector = drive.get(510..512) == Some(b"\x55\xaa");
    let mut marks = FAT_MARKS.into_iter();
    let is_fat = is_boot_sector && marks.any(|mark| drive.get(mark) == Some(b"FAT"));
    is_fat || drive.get(ISO_MARK) == Some(b"CD001")
}

/// Compresses and encodes a file system.
fn pack(drive: &[u8]) -> Result<Bytes, ConfigDriveError> {
    check_size(drive.len())?;
    let mut packing = GzEncoder::new(Vec::new(), Compression::fast());
    let packed = packing.write_all(drive).and_then(|()| packing.finish());
    Ok(STANDARD
        .encode(packed.expect("memory takes all that is written"))
        .into())
}

impl DriveFiles {
    fn read(files: &Map<String, Value>) -> Result<Self, ConfigDriveError> {
        let mut read = Self::default();
        for (key, value) in files {
            let wrong = |needed| ConfigDriveError::File {
                key: key.as_str().into(),
                needed,
            };
            match (key.as_str(), value) {
                (_, Value::Null) => {}
                ("meta_data", Value::Object(map)) => read.meta_data = map.clone(),
                ("network_data", Value::Object(_)) => read.network_data = Some(json(value)),
                ("vendor_data", Value::Object(_)) => read.vendor_data = Some(json(value)),
                // Scripts and cloud-config are text, Ignition's configuration is an object.
                ("user_data", Value::String(text)) => {
                    read.user_data = Some(text.clone().into_bytes())
                }
                ("user_data", Value::Object(_) | Value::Array(_)) => {
                    read.user_data = Some(json(value))
                }
                ("user_data", _) => return Err(wrong("a text, an object or a list")),
                ("meta_data" | "network_data" | "vendor_data", _) => {
                    return Err(wrong("an object"));
                }
                _ => {
                    return Err(wrong(
                        "one of meta_data, network_data, user_data, vendor_data",
                    ));
                }
            }
        }
        Ok(read)
    }

    /// Builds the file system for a node with this ID and name.
    fn iso(&self, node: NodeId, name: Option<&str>) -> Result<Vec<u8>, ConfigDriveError> {
        let mut meta_data = self.meta_data.clone();
        meta_data
            .entry("uuid")
            .or_insert_with(|| node.to_string().into());
        if let Some(name) = name {
            meta_data.entry("name").or_insert_with(|| name.into());
        }
        let meta_data = Some(json(&Value::Object(meta_data)));
        let all = [
            ("meta_data.json", &meta_data),
            ("network_data.json", &self.network_data),
            ("vendor_data2.json", &self.vendor_data),
            ("user_data", &self.user_data),
        ];
        let present: Vec<(&str, Bytes)> = all
            .into_iter()
            .filter_map(|(name, content)| Some((name, content.clone()?.into())))
            .collect();
        // Check the size before copying anything. Each file is stored twice, once in each folder of
        // `VERSIONS`.
        let bytes: usize = present.iter().map(|(_, content)| content.len()).sum();
        check_size(2 * bytes)?;
        let files = VERSIONS.iter().flat_map(|version| {
            present.iter().map(move |(name, content)| IsoFile {
                path: format!("openstack/{version}/{name}").into(),
                content: content.clone().into(),
            })
        });
        let iso = Iso {
            label: LABEL,
            // A ramdisk with simple-init takes a drive without a publisher for its own boot medium,
            // and would apply the one that the last instance has left on the disk.
            publisher: "baton",
            files: files.collect(),
            boot: None,
            padding: 0,
        };
        let extents = iso.build().expect("eight short names and at most 64 MiB");
        let mut drive = Vec::new();
        let read = extents.reader(0).read_to_end(&mut drive);
        read.expect("everything is in memory");
        check_size(drive.len())?;
        Ok(drive)
    }

    /// Builds the drive in the agent's format.
    ///
    /// # Errors
    /// The drive is too large. The size was validated before without the node's name, so this
    /// happens only if adding the name pushes the drive over the limit.
    pub fn encode(&self, node: NodeId, name: Option<&str>) -> Result<Bytes, ConfigDriveError> {
        pack(&self.iso(node, name)?)
    }
}

fn json(value: &Value) -> Vec<u8> {
    value.to_string().into_bytes()
}

#[cfg(test)]
mod properties;

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;
    use std::process::Command;
    use uuid::Uuid;

    const NODE: NodeId = NodeId(Uuid::from_u128(7));

    fn files(value: Value) -> DriveFiles {
        match ConfigDrive::read(&value) {
            Ok(ConfigDrive::Files(files)) => files,
            other => panic!("{other:?}"),
        }
    }

    #[test]
    #[ignore = "needs programs"]
    fn a_drive_has_what_its_user_wrote() {
        let script = "#!/bin/sh\r\necho äöü\n";
        let drive = files(json!({
            "meta_data": { "hostname": "vm1", "name": "mine" },
            "user_data": script,
            "network_data": { "links": [], "networks": [], "services": [] },
            "vendor_data": null,
        }));
        let text = drive.encode(NODE, Some("node-7")).unwrap();
        assert_eq!(
            text,
            drive.encode(NODE, Some("node-7")).unwrap(),
            "the same on every conductor"
        );
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("iso");
        std::fs::write(&path, unpack(&text)).unwrap();
        let isoinfo = |args: &[&str]| {
            let output = Command::new("isoinfo")
                .arg("-i")
                .arg(&path)
                .args(args)
                .output()
                .unwrap();
            String::from_utf8(output.stdout).unwrap()
        };
        assert!(isoinfo(&["-d"]).contains("Volume id: config-2\n"));
        assert!(isoinfo(&["-d"]).contains("Publisher id: baton\n"));
        for version in VERSIONS {
            let read = |name| isoinfo(&["-R", "-x", &format!("/openstack/{version}/{name}")]);
            assert_eq!(read("user_data"), script);
            let meta: Value = serde_json::from_str(&read("meta_data.json")).unwrap();
            assert_eq!(
                meta,
                json!({ "hostname": "vm1", "name": "mine", "uuid": NODE.to_string() })
            );
            assert!(read("network_data.json").contains("links"));
            assert_eq!(read("vendor_data2.json"), "");
        }
    }

    #[test]
    #[ignore = "needs programs"]
    fn empty_network_data_is_replaced_in_each_version_and_directory_tree() {
        let (dir, data) = (
            tempfile::tempdir().unwrap(),
            json!({"links": [{"id": "a"}]}),
        );
        let sh = |script: &str| {
            let mut shell = Command::new("sh");
            let output = shell
                .args(["-ec", script])
                .current_dir(&dir)
                .output()
                .unwrap();
            assert!(output.status.success(), "{script}: {output:?}");
            output.stdout
        };
        sh(
            r#"for version in 2018-08-27 latest; do mkdir -p d/openstack/$version
              echo '{"links": [], "networks": [], "services": []}' >d/openstack/$version/network_data.json
              echo '{}' >d/openstack/$version/vendor_data.json; done"#,
        );
        let own = files(json!({"network_data": {"links": []}}));
        // Nova's options, and the shortest names.
        let nova = sh("genisoimage -ldots -allow-lowercase -allow-multidot -l -quiet -J -r d");
        for iso in [
            nova,
            sh("genisoimage -quiet -J -r d"),
            own.iso(NODE, None).unwrap(),
        ] {
            let drive = ConfigDrive::Encoded(pack(&iso).unwrap());
            assert!(drive.lacks_network_data());
            let drive = drive.with_network_data(&data).unwrap();
            assert!(!drive.lacks_network_data());
            let ConfigDrive::Encoded(text) = drive else {
                panic!("another form");
            };
            std::fs::write(dir.path().join("iso"), unpack(&text)).unwrap();
            for tree in ["-R", "-J"] {
                let all = format!(
                    "for file in $(isoinfo {tree} -f -i iso | grep network_data)
                                   do isoinfo {tree} -i iso -x $file; done"
                );
                assert_eq!(sh(&all), json(&data).repeat(2), "{tree}");
            }
        }
        assert!(ConfigDrive::Files(files(json!({}))).lacks_network_data());
        assert!(!ConfigDrive::Files(files(json!({"network_data": data}))).lacks_network_data());
    }

    proptest::proptest! {
        #[test]
        fn damaged_directories_cause_no_panic(
            damage in proptest::collection::vec((16..36_usize, 0..256_usize, 0..=255_u8), 1..30),
        ) {
            let mut iso = files(json!({"network_data": {}})).iso(NODE, None).unwrap();
            let length = iso.len();
            for (sector, at, byte) in damage {
                iso[(sector * 2048 + at) % length] = byte;
            }
            network_data::fill(&mut iso, b"{}");
            proptest::prop_assert_eq!(iso.len(), length + 2048);
        }
    }

    #[test]
    fn drives_that_users_made_are_taken_as_they_are() {
        let iso = files(json!({ "user_data": { "ignition": {} } }))
            .iso(NODE, None)
            .unwrap();
        // Nova also makes FAT drives, which are accepted unchanged too.
        let mut fat = vec![0; 1 << 20];
        fat[54..62].copy_from_slice(b"FAT16   ");
        fat[510..512].copy_from_slice(b"\x55\xaa");
        let fat_text = pack(&fat).unwrap();
        let value = String::from_utf8(fat_text.to_vec()).unwrap().into();
        assert!(ConfigDrive::read(&value).unwrap() == ConfigDrive::Encoded(fat_text));

        let text = pack(&iso).unwrap();
        let broken: Vec<u8> = text
            .chunks(76)
            .flat_map(|line| [line, b"\n"].concat())
            .collect();
        let read = ConfigDrive::read(&String::from_utf8(broken.clone()).unwrap().into()).unwrap();
        assert!(read == ConfigDrive::Encoded(broken.clone().into()));
        // A web server can deliver the drive as base64 text, as a compressed file system, or as an
        // uncompressed file system.
        assert!(encode_fetched(&broken.clone().into()).unwrap() == broken);
        for sent in [iso.clone(), STANDARD.decode(&text).unwrap()] {
            assert!(unpack(&encode_fetched(&sent.into()).unwrap()) == iso);
        }
        assert!(encode_fetched(&Bytes::from_static(b"<html>login</html>")).is_err());
    }

    #[test]
    fn what_is_no_drive_is_refused() {
        let gzip = |content: &[u8]| -> Value {
            let mut packing = GzEncoder::new(Vec::new(), Compression::fast());
            packing.write_all(content).unwrap();
            STANDARD.encode(packing.finish().unwrap()).into()
        };
        let large = "x".repeat(33 << 20);
        for (value, expected) in [
            (
                json!("not base64!"),
                "Invalid configdrive format: it is neither a JSON, nor a URL",
            ),
            (json!(""), "neither a JSON"),
            (json!(7), "neither a JSON"),
            (json!("http://"), "names no host"),
            (json!("aGVsbG8="), "not compressed with gzip"),
            (json!("H4sIAAAA"), "damaged"),
            (gzip(b"hello"), "something else"),
            (gzip(&vec![0; 65 << 20]), "maximum limit of 64MiB"),
            (json!({ "user_data": large }), "maximum limit of 64MiB"),
            (json!({ "user_data": 7 }), "`user_data` must be a text"),
            (json!({ "meta_data": "x" }), "`meta_data` must be an object"),
            (json!({ "userdata": "x" }), "`userdata` must be one of"),
        ] {
            let error = ConfigDrive::read(&value).unwrap_err().to_string();
            assert!(error.contains(expected), "{error}");
        }
    }
}
