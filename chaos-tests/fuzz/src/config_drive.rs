//! Config drives: as JSON in a request, as a download, and as an ISO 9660 file system.

use baton_provision::config_drive::fuzz;
use serde_json::json;

/// The parsers and their tests.
pub const SOURCES: &[&str] = &["crates/clients/provision/src/config_drive.rs"];

const SECTOR: usize = 2048;
/// The empty sectors before the first volume descriptor.
const SYSTEM_AREA: usize = 16 * SECTOR;

/// Reads a drive. An input has only the first half of each sector of a file system, and no system
/// area, so that fewer changes hit padding.
pub fn check(input: &[u8]) {
    if let Ok(value) = serde_json::from_slice(input) {
        return drop(fuzz::request(&value));
    }
    fuzz::download(input);
    let mut drive = vec![0; SYSTEM_AREA];
    for half in input.chunks(SECTOR / 2) {
        drive.extend(half);
        drive.resize(drive.len().next_multiple_of(SECTOR), 0);
    }
    fuzz::file_system(drive);
}

/// Returns a request, the file system that is built from it, and the signatures of FAT.
#[must_use]
pub fn seeds() -> Vec<Vec<u8>> {
    let request = json!({"meta_data": {"name": "a"}, "network_data": {"links": []}, "user_data": "#!/bin/sh"});
    let drive = fuzz::request(&request).unwrap();
    let halves = drive[SYSTEM_AREA..].chunks(SECTOR / 2).step_by(2);
    let fat = [&[0; 54][..], b"FAT", &[0; 453], b"\x55\xaa"].concat();
    let text = fuzz::download(&fat).unwrap();
    let packed = base64::Engine::decode(&base64::prelude::BASE64_STANDARD, &text).unwrap();
    let quoted = json!(crate::corpus::text(&text)).to_string().into();
    vec![
        request.to_string().into(),
        halves.flatten().copied().collect(),
        fat,
        packed,
        text,
        quoted,
    ]
}
