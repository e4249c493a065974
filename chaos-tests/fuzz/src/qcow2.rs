//! qcow2 images. With `BATON_FUZZ_QEMU` set, their content is compared with that of `qemu-img`.

use std::fs;
use std::path::Path;
use std::process::Command;

/// The parser and its tests.
pub const SOURCES: &[&str] = &["crates/clients/provision/src/image/qcow2"];

/// Reads an image.
pub fn check(input: &[u8]) {
    if let Some(content) = baton_provision::image::fuzz::qcow2(input)
        && std::env::var_os("BATON_FUZZ_QEMU").is_some()
        // QEMU also refuses damage to parts that say nothing about the content.
        && let Some(wanted) = convert(input, "-f qcow2 -O raw")
    {
        assert_eq!(content.len(), wanted.len(), "QEMU finds another size");
        assert!(content == wanted, "QEMU finds other content");
    }
}

/// Returns small images with each kind of cluster.
#[must_use]
pub fn seeds() -> Vec<Vec<u8>> {
    let disk = [
        [7; 1024],
        [0; 1024],
        std::array::from_fn(|at| (at * at / 7).to_le_bytes()[0]),
    ];
    let options = [
        "-o cluster_size=512",
        "-o cluster_size=512,compat=0.10",
        "-o cluster_size=1k,preallocation=metadata",
        "-c -o cluster_size=1k",
        "-c -o cluster_size=1k,compression_type=zstd",
        "-o cluster_size=16k,extended_l2=on",
    ];
    let image = |options| convert(&disk.concat(), &format!("-f raw -O qcow2 {options}")).unwrap();
    options.map(image).into()
}

fn convert(file: &[u8], options: &str) -> Option<Vec<u8>> {
    let folder = tempfile::tempdir().unwrap();
    let [from, to] = ["from", "to"].map(|name| Path::join(folder.path(), name));
    fs::write(&from, file).unwrap();
    let mut qemu = Command::new("qemu-img");
    let output = qemu
        .arg("convert")
        .args(options.split(' '))
        .args([&from, &to])
        .output();
    output
        .unwrap()
        .status
        .success()
        .then(|| fs::read(to).unwrap())
}
