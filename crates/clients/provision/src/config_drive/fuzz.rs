//! Checks of the parsers of config drives, for the fuzzer in `chaos-tests/fuzz`. A check panics if
//! it fails.

use super::{ConfigDrive, encode_fetched, is_drive, network_data, unpack};
use crate::iso::SECTOR;
use baton_model::ids::NodeId;
use bytes::Bytes;
use serde_json::{Value, json};

/// Network data is appended to a file system, whatever its directories say.
pub fn file_system(mut drive: Vec<u8>) {
    let sectors = drive.len().div_ceil(SECTOR);
    network_data::fill(&mut drive, b"{}");
    assert_eq!(drive.len(), (sectors + 1) * SECTOR);
    assert!(drive[sectors * SECTOR..].starts_with(b"{}"));
}

/// Returns what the agent gets for a download: a file system, and an uncompressed one unchanged.
pub fn download(content: &[u8]) -> Option<Vec<u8>> {
    let text = encode_fetched(&Bytes::copy_from_slice(content)).ok()?;
    let drive = unpack(&text);
    assert!(is_drive(&drive));
    assert!(drive == content || !is_drive(content) || content.starts_with(b"\x1f\x8b"));
    Some(text.into())
}

/// Returns the file system that is built from a request. It has the user data, and our reader finds
/// its network data.
#[must_use]
pub fn request(value: &Value) -> Option<Vec<u8>> {
    let ConfigDrive::Files(files) = ConfigDrive::read(value).ok()? else {
        return None;
    };
    let text = files.encode(NodeId::default(), Some("node-7")).ok()?;
    let drive = unpack(&text);
    if let Some(wanted) = &files.user_data {
        let mut sectors = (0..drive.len()).step_by(SECTOR);
        assert!(sectors.any(|at| drive[at..].starts_with(wanted)));
    }
    let built = ConfigDrive::read(&json!(str::from_utf8(&text).ok()?)).expect("our own drive");
    let is_empty = |data: &Vec<u8>| data.len() < SECTOR && network_data::is_empty(data);
    if files.network_data.as_ref().is_some_and(is_empty) {
        assert!(built.lacks_network_data());
    }
    let filled = built.with_network_data(&json!({"links": [{"id": "a"}]}));
    assert!(!filled.ok()?.lacks_network_data());
    Some(drive)
}
