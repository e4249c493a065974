//! Tests compressed images and partition images that are made with the real tools, such as `xz` and
//! `qemu-img`.

use super::images::disk;
use super::rig::{Fixture, refused, sh, sha256, short_timeouts};
use serde_json::{Value, json};

/// Returns `instance_info` for an image that is the output of `command`. The command can read a
/// disk image from the file `disk`.
fn made_by(rig: &Fixture, command: &str) -> Value {
    let dir = rig.dir.path();
    std::fs::write(dir.join("disk"), disk()).unwrap();
    let file = sh(dir, &format!("({command}) >image && cat image"));
    json!({ "image_source": format!("file://{}/image", dir.display()), "image_checksum": sha256(&file) })
}

#[tokio::test]
#[ignore = "needs programs"]
async fn compressed_images_are_unpacked_to_their_end() {
    let rig = Fixture::new(short_timeouts());
    for tool in ["bzip2", "gzip", "xz", "zstd", "pzstd"] {
        let halves = format!("head -c 1M disk | {tool} -c; tail -c 2M disk | {tool} -c");
        let qcow2 = format!("qemu-img convert -O qcow2 disk q && {tool} -c q");
        for command in [halves, qcow2] {
            let image = rig.prepare(made_by(&rig, &command)).await.unwrap();
            assert_eq!(image.sha256(), sha256(&disk()), "{command}");
        }
        let mut cut = made_by(&rig, &format!("{tool} -c disk | head -c -9"));
        refused(rig.prepare(cut.clone()).await, "cannot be unpacked");
        cut["image_checksum"] = sha256(b"other").into();
        refused(rig.prepare(cut).await, "does not match");
    }
    for (command, expected) in [
        (
            "cat disk /dev/zero | head -c 20M | gzip",
            "larger than 16 MiB",
        ),
        ("cat disk | zstd --long=30", "cannot be unpacked"),
        ("gzip <disk | gzip", "compressed twice"),
        ("tar cz disk", "a tar archive"),
    ] {
        refused(rig.prepare(made_by(&rig, command)).await, expected);
    }
}

#[tokio::test]
#[ignore = "needs programs"]
async fn a_file_system_is_written_to_a_partition_only_and_a_disk_never() {
    let rig = Fixture::new(short_timeouts());
    sh(rig.dir.path(), "mkfs.ext4 -q root 4M");
    for format in ["raw", "qcow2"] {
        let convert = |file| {
            made_by(
                &rig,
                &format!("qemu-img convert -O {format} {file} out && cat out"),
            )
        };
        let as_partition = |mut info: Value, root_gb: u8| {
            info["image_type"] = "partition".into();
            info["root_gb"] = root_gb.into();
            rig.prepare(info)
        };
        let root = convert("root");
        let image = as_partition(root.clone(), 1).await.unwrap();
        assert!(image.layout().is_some() && image.bytes() == 4 << 20);
        refused(as_partition(root.clone(), 0).await, "root_gb");
        refused(rig.prepare(root).await, "image_type=partition");
        refused(as_partition(convert("disk"), 1).await, "a whole disk");
    }
}
