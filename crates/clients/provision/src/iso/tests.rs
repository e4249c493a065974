//! Tests the ISO 9660 writer, partly by reading its output with other programs.

#![expect(clippy::cast_possible_truncation, reason = "the files are small")]

use super::*;
use std::io::Read as _;
use std::process::Command;

fn file(path: &str, content: &str) -> IsoFile {
    IsoFile {
        path: path.into(),
        content: content.as_bytes().to_vec().into(),
    }
}

fn bytes(extents: &Extents, start: u64) -> Vec<u8> {
    let mut all = Vec::new();
    extents.reader(start).read_to_end(&mut all).unwrap();
    all
}

fn iso(files: Vec<IsoFile>) -> Result<Extents, String> {
    Iso {
        label: "config-2",
        publisher: "",
        files,
        boot: None,
        padding: 0,
    }
    .build()
}

#[test]
fn it_can_be_read_from_anywhere() {
    let extents = iso(vec![
        file("a/long name.txt", "hello"),
        file("b", &"x".repeat(5000)),
    ])
    .unwrap();
    let all = bytes(&extents, 0);
    assert_eq!(all.len() as u64, extents.bytes());
    for start in [
        1,
        2047,
        32_768,
        40_001,
        extents.bytes() - 1,
        extents.bytes(),
    ] {
        assert!(bytes(&extents, start) == all[start as usize..], "{start}");
    }
}

#[test]
fn names_that_would_be_one_are_refused() {
    assert!(iso(vec![file("a-b", ""), file("a_b", "")]).is_err());
    assert!(iso(vec![file("a//b", "")]).is_err());
    assert!(iso(vec![file(&"a".repeat(65), "")]).is_err());
}

/// Uses so many files that a folder's directory records fill several sectors, and checks both Rock
/// Ridge and Joliet names.
#[test]
#[ignore = "needs programs"]
fn other_programs_find_every_file() {
    let names: Vec<String> = (0..60)
        .map(|n| format!("openstack/folder.d/file number {n}.json"))
        .collect();
    let mut files: Vec<_> = names.iter().map(|name| file(name, name)).collect();
    files.push(file("openstack/latest/meta_data.json", "{}"));
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("iso");
    std::fs::write(&path, bytes(&iso(files).unwrap(), 0)).unwrap();
    let isoinfo = |args: &[&str]| {
        let output = Command::new("isoinfo")
            .arg("-i")
            .arg(&path)
            .args(args)
            .output()
            .unwrap();
        assert!(output.status.success(), "{output:?}");
        String::from_utf8_lossy(&output.stdout).into_owned()
    };
    for spelling in ["-R", "-J"] {
        let list = isoinfo(&[spelling, "-f"]);
        for name in &names {
            assert!(
                list.lines().any(|line| line == format!("/{name}")),
                "{spelling} {name}:\n{list}"
            );
        }
        assert_eq!(
            isoinfo(&[spelling, "-x", &format!("/{}", names[59])]),
            names[59]
        );
    }
    let head = isoinfo(&["-d"]);
    assert!(
        head.contains("Volume id: config-2") && head.contains("Rock Ridge"),
        "{head}"
    );
}
