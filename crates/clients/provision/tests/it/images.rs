//! Tests how images are downloaded, verified and converted, from the user's `instance_info` to the
//! file that the deploy agent gets. The tests use both correct and faulty image servers.

use super::file_server::{FileServer, Page};
use super::rig::{Fixture, hex, node, refused, sh, sha256, short_timeouts};
use baton_config::sections::OciSection;
use baton_model::image_facts::ImageFacts;
use baton_provision::image::{ImageRules, Images, Registries};
use baton_provision::web::WebOptions;
use bytes::Bytes;
use futures_util::future::join_all;
use serde_json::json;
use sha2::{Digest as _, Sha512};
use std::process::Command;
use std::time::Duration;

/// A disk with one partition.
pub(crate) fn disk() -> Bytes {
    let mut disk = vec![0; 3 << 20];
    // An ordinary Linux partition of 1 MiB that begins after 1 MiB.
    disk[446..462].copy_from_slice(&[0x80, 0, 0, 0, 0x83, 0, 0, 0, 0, 8, 0, 0, 0, 8, 0, 0]);
    disk[510..512].copy_from_slice(b"\x55\xaa");
    disk[1 << 20..][..9].copy_from_slice(b"some text");
    disk.into()
}

#[tokio::test]
async fn an_image_is_fetched_once_however_many_machines_and_mirrors_there_are() {
    let disk = disk();
    let server = FileServer::start([
        ("/a.raw", Page::File(disk.clone())),
        ("/mirror/a.raw", Page::File(disk.clone())),
    ])
    .await;
    let rig = Fixture::new(short_timeouts());
    let prepare = |n: u32| {
        let path = if n.is_multiple_of(2) {
            "/a.raw"
        } else {
            "/mirror/a.raw"
        };
        let url = server.url(&format!("{path}?signature={n}"));
        rig.prepare(json!({ "image_source": url, "image_checksum": sha256(&disk).to_uppercase() }))
    };
    let images = join_all((0..100).map(prepare)).await;
    for image in images {
        let image = image.unwrap();
        assert_eq!(
            (image.sha256(), image.bytes()),
            (&*sha256(&disk), disk.len() as u64)
        );
        assert_eq!(image.disk_format(), "raw");
    }
    assert_eq!(server.seen().len(), 1);
    prepare(7).await.unwrap();
    assert_eq!(server.seen().len(), 1);
    assert!(rig.store.used() < 100_000, "zeros are not stored");
}

#[tokio::test]
async fn the_source_of_one_project_never_stands_in_for_that_of_another() {
    let disk = disk();
    let server = FileServer::start([
        ("/blue", Page::File(disk.clone())),
        ("/red", Page::File(disk.clone())),
        ("/silence", Page::Silence),
    ])
    .await;
    let rig = Fixture::new(short_timeouts());
    let prepare = async |project: Option<&str>, url: String| {
        let mut node = node(&json!({ "image_source": url, "image_checksum": sha256(&disk) }));
        node.lessee = project.map(Into::into);
        rig.images.prepare(&node).await
    };
    let (red, blue) = (Some("red"), Some("blue"));
    // `red` and `blue` are two projects that request the same image. The download of `red` begins
    // first and hangs, which must not affect `blue`.
    let (broken, good) = tokio::join!(
        prepare(red, server.url("/silence")),
        prepare(blue, server.url("/blue"))
    );
    refused(broken, "did not answer");
    assert_eq!(good.unwrap().sha256(), sha256(&disk));
    prepare(None, server.url("/blue")).await.unwrap();

    refused(prepare(red, server.url("/nothing")).await, "404");
    let nowhere = prepare(red, "file:///nothing".to_owned()).await;
    refused(nowhere, "file_url_allowed_paths");
    prepare(red, server.url("/red")).await.unwrap();
    let requests = server.seen().len();
    prepare(red, server.url("/red?signature=2")).await.unwrap();
    assert_eq!(server.seen().len(), requests);
    let store = std::fs::read_dir(rig.dir.path().join("store")).unwrap();
    let largest = store.map(|file| file.unwrap().metadata().unwrap().len());
    assert_eq!(Some(rig.store.used()), largest.max(), "one copy");
}

#[tokio::test]
async fn what_a_released_version_has_stored_serves_the_operator_only() {
    let (dir, sum) = (tempfile::tempdir().unwrap(), sha256(&disk()));
    let name = format!("sha256-{sum}.{sum}.{}.raw.gz", disk().len());
    std::fs::create_dir(dir.path().join("store")).unwrap();
    std::fs::write(dir.path().join("store").join(name), "packed").unwrap();
    let rig = Fixture::in_directory(dir, short_timeouts(), None, &OciSection::default());
    let server = FileServer::start([]).await;
    let mut node = node(&json!({ "image_source": server.url("/gone"), "image_checksum": sum }));
    assert_eq!(rig.images.prepare(&node).await.unwrap().sha256(), sum);
    node.owner = Some("red".into());
    refused(rig.images.prepare(&node).await, "404");
}

#[tokio::test]
async fn a_transfer_that_breaks_goes_on_where_it_stopped() {
    let disk = disk();
    let server = FileServer::start([("/a.raw", Page::Breaking(disk.clone(), 1_500_000))]).await;
    let rig = Fixture::new(WebOptions {
        duration_max: Duration::from_secs(30),
        ..short_timeouts()
    });
    let image = rig
        .prepare(json!({ "image_source": server.url("/a.raw"), "image_checksum": sha256(&disk) }));
    assert_eq!(image.await.unwrap().sha256(), sha256(&disk));
    assert_eq!(server.seen().len(), 3);
}

#[tokio::test]
async fn checksum_files_help_even_where_a_redirect_has_the_right_name() {
    let disk = disk();
    let sums = format!(
        "{}  other.raw\n{} *dist/disk-1.2.raw\n",
        "0".repeat(128),
        hex(&Sha512::digest(&disk))
    );
    let server = FileServer::start([
        ("/latest", Page::Redirect("/dist/disk-1.2.raw".to_owned())),
        ("/dist/disk-1.2.raw", Page::File(disk.clone())),
        ("/SHA512SUMS", Page::File(sums.into())),
    ])
    .await;
    let rig = Fixture::new(short_timeouts());
    let info = json!({ "image_source": server.url("/latest"), "image_checksum": server.url("/SHA512SUMS") });
    assert_eq!(rig.prepare(info).await.unwrap().sha256(), sha256(&disk));
    let wrong = json!({ "image_source": server.url("/SHA512SUMS"), "image_checksum": server.url("/SHA512SUMS") });
    let error = rig.prepare(wrong).await.unwrap_err().to_string();
    assert!(
        error.contains("Checksum file does not contain name SHA512SUMS"),
        "{error}"
    );
}

/// Simulates the 503 and 429 responses of a load balancer, and a server that restarts during a
/// transfer.
#[tokio::test]
async fn a_server_that_has_no_time_is_asked_again() {
    let disk = disk();
    let whole = || Page::File(disk.clone());
    let server = FileServer::start([
        ("/busy", Page::Changing(vec![Page::Busy(503, 1), whole()])),
        ("/often", Page::Changing(vec![Page::Busy(429, 0), whole()])),
        (
            "/restarts",
            Page::Changing(vec![
                Page::Breaking(disk.clone(), 1_500_000),
                Page::Busy(502, 0),
                whole(),
            ]),
        ),
        ("/holiday", Page::Busy(503, 100_000)),
    ])
    .await;
    let options = || WebOptions {
        duration_max: Duration::from_secs(30),
        retry_timeout: Duration::from_secs(20),
        ..short_timeouts()
    };
    let info = |path| json!({ "image_source": server.url(path), "image_checksum": sha256(&disk) });
    for path in ["/busy", "/often", "/restarts"] {
        let image = Fixture::new(options()).prepare(info(path)).await;
        assert_eq!(image.unwrap().sha256(), sha256(&disk), "{path}");
    }
    let error = Fixture::new(options()).prepare(info("/holiday")).await;
    assert!(error.unwrap_err().to_string().contains("HTTP 503"));
    assert_eq!(server.seen().len(), 2 + 2 + 3 + 1);
}

#[tokio::test]
async fn an_operator_can_let_image_servers_redirect_to_their_storage() {
    let disk = disk();
    let storage = FileServer::start([("/a.raw", Page::File(disk.clone()))]).await;
    let server = FileServer::start([("/a", Page::Redirect(storage.url("/a.raw")))]).await;
    let mut options = short_timeouts();
    options.reach.private_redirects = true;
    let info = json!({ "image_source": server.url("/a"), "image_checksum": sha256(&disk) });
    let image = Fixture::new(options).prepare(info).await.unwrap();
    assert_eq!(image.sha256(), sha256(&disk));
}

/// Each download is refused within the time and size limits and with a reason, and leaves nothing
/// in the image cache.
#[tokio::test]
async fn bad_servers_and_lies_are_refused() {
    let disk = disk();
    let inside = FileServer::start([("/a.raw", Page::File(disk.clone()))]).await;
    let page = Bytes::from_static(b"<!DOCTYPE html><html>Please log in</html>");
    let server = FileServer::start([
        ("/trickle", Page::Trickle),
        ("/endless", Page::Endless),
        ("/huge", Page::Promise(1 << 50)),
        ("/silence", Page::Silence),
        ("/stuck", Page::Promise(1 << 20)),
        ("/circle", Page::Redirect("/circle".to_owned())),
        ("/inside", Page::Redirect(inside.url("/a.raw"))),
        ("/file", Page::Redirect("file:///nowhere/a.raw".to_owned())),
        ("/login", Page::File(page.clone())),
        ("/a.raw", Page::File(disk.clone())),
    ])
    .await;
    let rig = Fixture::new(short_timeouts());
    let any = "0".repeat(64);
    for (path, checksum, format, expected) in [
        ("/missing", &any, "raw", "404"),
        ("/trickle", &any, "raw", "too slow"),
        ("/endless", &any, "raw", "larger than 16 MiB"),
        ("/huge", &any, "raw", "at most 16 are allowed"),
        ("/silence", &any, "raw", "did not answer within 0.5 s"),
        ("/circle", &any, "raw", "more than 5 redirects"),
        (
            "/inside",
            &any,
            "raw",
            "a redirect may not lead to another host",
        ),
        ("/file", &any, "raw", "neither http:// nor https://"),
        ("/login", &sha256(&page), "raw", "a web page"),
        ("/a.raw", &any, "raw", "does not match. http://127.0.0.1"),
        (
            "/a.raw",
            &sha256(&disk),
            "qcow2",
            "in the format raw, and `image_disk_format` says qcow2",
        ),
    ] {
        let info = json!({
            "image_source": server.url(path), "image_checksum": checksum, "image_disk_format": format,
        });
        let preparation = tokio::time::timeout(Duration::from_secs(20), rig.prepare(info));
        let error = preparation
            .await
            .expect("within the limits")
            .unwrap_err()
            .to_string();
        assert!(error.contains(expected), "{path}: {error}");
    }
    assert!(inside.seen().is_empty());
    assert_eq!(rig.store.used(), 0);
}

#[tokio::test]
async fn this_machine_is_no_image_server_unless_the_operator_says_so() {
    let server = FileServer::start([]).await;
    let rig = Fixture::new(WebOptions::default());
    let info = json!({ "image_source": server.url("/a"), "image_checksum": "0".repeat(64) });
    let error = rig.prepare(info).await.unwrap_err();
    assert!(
        error.to_string().contains("on this machine itself"),
        "{error}"
    );
    assert!(server.seen().is_empty());
}

#[tokio::test]
async fn a_call_that_is_given_up_leaves_nothing_behind() {
    let server = FileServer::start([("/a", Page::Promise(1 << 20))]).await;
    let rig = Fixture::new(WebOptions {
        silence_max: Duration::from_secs(60),
        ..short_timeouts()
    });
    let info = json!({ "image_source": server.url("/a"), "image_checksum": "0".repeat(64) });
    drop(tokio::time::timeout(Duration::from_millis(300), rig.prepare(info)).await);
    let store = rig.dir.path().join("store");
    for _ in 0..100 {
        if std::fs::read_dir(&store).unwrap().count() == 1 {
            return;
        }
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    panic!("more than the lock is left");
}

#[tokio::test]
async fn a_quick_mirror_does_not_wait_for_a_slow_one_and_ends_its_download() {
    let disk = disk();
    let slow = FileServer::start([("/a", Page::Promise(1 << 20))]).await;
    let quick = FileServer::start([("/a", Page::File(disk.clone()))]).await;
    let rig = Fixture::new(WebOptions {
        silence_max: Duration::from_secs(60),
        duration_max: Duration::from_secs(60),
        ..short_timeouts()
    });
    let from = |server: &FileServer| {
        rig.prepare(json!({ "image_source": server.url("/a"), "image_checksum": sha256(&disk) }))
    };
    let (first, second) = tokio::join!(from(&slow), from(&quick));
    for image in [first, second] {
        assert_eq!(image.unwrap().sha256(), sha256(&disk));
    }
    assert_eq!((slow.seen().len(), quick.seen().len()), (1, 1));
}

#[tokio::test]
async fn a_local_file_that_ends_inside_its_last_partition_needs_a_checksum() {
    let rig = Fixture::new(short_timeouts());
    let path = rig.dir.path().join("a.raw");
    let mut info = json!({ "image_source": format!("file://{}", path.display()) });
    let (whole, cut) = (disk().slice(..2 << 20), disk().slice(..(2 << 20) - 512));
    std::fs::write(&path, &whole).unwrap();
    rig.prepare(info.clone()).await.unwrap();
    std::fs::write(&path, &cut).unwrap();
    // The second request finds the file in the store.
    for _ in 0..2 {
        refused(rig.prepare(info.clone()).await, "cut off");
    }
    info["image_checksum"] = sha256(&cut).into();
    rig.prepare(info).await.unwrap();
}

#[tokio::test]
async fn local_files_are_read_again_after_a_change_only() {
    let rig = Fixture::new(short_timeouts());
    let path = rig.dir.path().join("a.raw");
    std::fs::write(&path, disk()).unwrap();
    let info = json!({ "image_source": format!("file://{}", path.display()) });
    let first = rig.prepare(info.clone()).await.unwrap();
    assert_eq!(first.sha256(), sha256(&disk()));
    assert_eq!(rig.prepare(info.clone()).await.unwrap().key(), first.key());
    let mut changed = disk().to_vec();
    changed[5000] = 1;
    std::fs::write(&path, &changed).unwrap();
    assert_eq!(rig.prepare(info).await.unwrap().sha256(), sha256(&changed));
    let outside = tempfile::tempdir().unwrap();
    let other = outside.path().join("a.raw");
    std::fs::write(&other, disk()).unwrap();
    let error = rig
        .prepare(json!({ "image_source": format!("file://{}", other.display()) }))
        .await
        .unwrap_err();
    assert!(
        error.to_string().contains("file_url_allowed_paths"),
        "{error}"
    );
}

#[tokio::test]
#[ignore = "needs programs"]
async fn a_qcow2_image_becomes_the_disk_that_is_in_it() {
    let rig = Fixture::new(short_timeouts());
    let (raw, qcow2) = (rig.dir.path().join("a.raw"), rig.dir.path().join("a.qcow2"));
    std::fs::write(&raw, disk()).unwrap();
    let convert = |extra: &[&str]| {
        let mut command = Command::new("qemu-img");
        command
            .args(["convert", "-O", "qcow2", "-f", "raw"])
            .args(extra);
        assert!(command.arg(&raw).arg(&qcow2).status().unwrap().success());
        std::fs::read(&qcow2).unwrap()
    };
    let file = convert(&["-c"]);
    let server = FileServer::start([("/a.qcow2", Page::File(file.clone().into()))]).await;
    let info = json!({
        "image_source": server.url("/a.qcow2"), "image_disk_format": "qcow2",
        "image_os_hash_algo": "sha512", "image_os_hash_value": hex(&Sha512::digest(&file)),
    });
    let image = rig.prepare(info).await.unwrap();
    assert_eq!(
        (image.sha256(), image.disk_format()),
        (&*sha256(&disk()), "raw")
    );

    // Only the deploy agent can convert a qcow2 image with zstd compression, so such an image is
    // served unchanged.
    let file = convert(&["-c", "-o", "compression_type=zstd"]);
    let image = rig
        .prepare(json!({ "image_source": format!("file://{}", qcow2.display()) }))
        .await
        .unwrap();
    assert_eq!(
        (image.sha256(), image.disk_format()),
        (&*sha256(&file), "qcow2")
    );

    // An image with a backing file is refused, because it would copy a file from the conductor's
    // host to the machine's disk.
    let evil = rig.dir.path().join("evil.qcow2");
    let create = ["create", "-f", "qcow2", "-F", "raw", "-b"];
    assert!(
        Command::new("qemu-img")
            .args(create)
            .args([&raw, &evil])
            .status()
            .unwrap()
            .success()
    );
    let error = rig
        .prepare(json!({ "image_source": format!("file://{}", evil.display()) }))
        .await;
    assert!(error.unwrap_err().to_string().contains("backing file"));
}

#[tokio::test]
#[ignore = "needs programs"]
async fn a_qcow2_image_is_refused_before_its_conversion_and_converted_once_for_all_projects() {
    let rig = Fixture::new(short_timeouts());
    let dir = rig.dir.path();
    std::fs::write(dir.join("raw"), disk()).unwrap();
    let file = sh(dir, "qemu-img convert -c -O qcow2 raw qcow2 && cat qcow2");
    // The last cluster is at the end of the file.
    let damaged = [&file[..file.len() - 512], &[0xff; 512]].concat();
    let server = FileServer::start([
        ("/good", Page::File(file.clone().into())),
        ("/damaged", Page::File(damaged.clone().into())),
    ])
    .await;
    let verify = async |project: &str, path: &str, content: &[u8]| {
        let info = json!({ "image_source": server.url(path), "image_checksum": sha256(content) });
        let mut node = node(&info);
        node.lessee = Some(project.into());
        rig.images.verify(&node).await
    };
    refused(verify("red", "/damaged", &damaged).await, "a damaged image");
    let red = verify("red", "/good", &file).await.unwrap();
    assert_eq!(rig.store.used(), file.len() as u64, "not converted yet");
    refused(verify("blue", "/damaged", &file).await, "does not match");
    let blue = verify("blue", "/good", &file).await.unwrap();
    assert_eq!(
        rig.images.complete(red).await.unwrap().sha256(),
        sha256(&disk())
    );

    // A second conversion would fail now.
    sh(dir, "truncate -s 0 store/*.plain");
    let blue = rig.images.complete(blue).await.unwrap();
    let green = verify("green", "/good", &file).await.unwrap();
    for image in [blue, rig.images.complete(green).await.unwrap()] {
        assert_eq!(
            (image.sha256(), image.disk_format()),
            (&*sha256(&disk()), "raw")
        );
    }
    assert_eq!(sh(dir, "find store -name '*.plain'"), b"", "no original");
}

#[tokio::test]
#[ignore = "needs programs"]
async fn a_qcow2_file_stays_beside_its_conversion_and_goes_only_to_machines_that_can_take_it() {
    let rig = Fixture::new(short_timeouts());
    let dir = rig.dir.path();
    std::fs::write(dir.join("raw"), disk()).unwrap();
    let rules = ImageRules {
        allowed_paths: vec![dir.to_owned()],
        force_raw: false,
        ..ImageRules::default()
    };
    let registries = Registries::new(&rig.config.oci, short_timeouts()).unwrap();
    let images = Images::new(rig.web.clone(), None, registries, rig.store.clone(), rules);
    for (name, options, suits_agent) in [
        ("usual", "", true),
        ("subclusters", "-o extended_l2=on", false),
    ] {
        let file = sh(
            dir,
            &format!("qemu-img convert -O qcow2 {options} raw {name} && cat {name}"),
        );
        let node = node(&json!({"image_source": format!("file://{}/{name}", dir.display())}));
        let original = images.verify(&node).await.unwrap();
        for (memory, fits) in [(Some(8192), true), (Some(4096), false), (None, false)] {
            assert_eq!(
                images.needs_conversion(&original, memory),
                !(fits && suits_agent)
            );
            assert!(
                rig.images.needs_conversion(&original, memory),
                "force_raw_images"
            );
        }
        let converted = images.complete(original.clone()).await.unwrap();
        assert_eq!(converted.sha256(), sha256(&disk()));
        assert_ne!(converted.key(), original.key());
        let again = images.verify(&node).await.unwrap();
        assert_eq!(again.sha256() == sha256(&file), suits_agent, "{name}");
    }
}

#[tokio::test]
async fn a_checksum_is_found_beside_an_image() {
    let sum = sha256(&disk());
    let list = format!("{}  other.raw\n{sum} *a.raw\n", "0".repeat(64));
    let server = FileServer::start([
        ("/own/a.raw", Page::File(disk())),
        ("/own/a.raw.sha256", Page::File(sum.clone().into())),
        ("/listed/a.raw", Page::File(disk())),
        ("/listed/SHA256SUMS", Page::File(list.into())),
        ("/none/a.raw", Page::File(disk())),
    ])
    .await;
    let rig = Fixture::new(short_timeouts());
    let find = async |path| {
        let node = node(&json!({"image_source": server.url(path)}));
        let found = Box::pin(rig.images.checksum_of(&node)).await;
        found.map_err(|error| error.to_string())
    };
    for path in ["/own/a.raw", "/listed/a.raw?signature=a/b"] {
        assert_eq!(*find(path).await.unwrap().unwrap().digits, sum);
    }
    let error = find("/none/a.raw").await.unwrap_err();
    assert!(error.contains("no checksum file is beside"), "{error}");
    assert!(find("/none/b.raw").await.unwrap_err().contains("404"));
}

#[tokio::test]
async fn the_checksum_files_of_distributions_are_found() {
    let bsd = "# NAME: 1 bytes\nSHA256 (other) = ZERO\nSHA256 (NAME) = SUM\n";
    let json = r#"{"images": {"a": {"path": "NAME", "sha256": "SUM"}, "b": {"path": "b", "sha256": "ZERO"}}}"#;
    let (rig, sum) = (Fixture::new(short_timeouts()), sha256(b"image"));
    for (image, file, text) in [
        (
            "/Fedora-Cloud-Base-Generic-42-1.1.x86_64.qcow2",
            "/Fedora-Cloud-42-1.1-x86_64-CHECKSUM",
            bsd,
        ),
        (
            "/Fedora-Cloud-Base-Generic.aarch64-40-1.14.qcow2",
            "/Fedora-Cloud-40-1.14-aarch64-CHECKSUM",
            bsd,
        ),
        ("/flatcar.bz2", "/flatcar.bz2.DIGESTS", "# HASH\nSUM  NAME"),
        ("/arch.qcow2", "/arch.qcow2.SHA256", "SUM  NAME"),
        ("/FreeBSD.raw.xz", "/CHECKSUM.SHA256", bsd),
        ("/metal.raw", "/sha256sum.txt", "ZERO  b\nSUM  _out/NAME"),
        ("/coreos.raw.xz", "/meta.json", json),
    ] {
        let text = text.replace("NAME", &image[1..]).replace("SUM", &sum);
        let text = text.replace("ZERO", &"0".repeat(64));
        let pages = [
            (image, Page::File("image".into())),
            (file, Page::File(text.into())),
        ];
        let server = FileServer::start(pages).await;
        let node = node(&json!({"image_source": server.url(image)}));
        let found = Box::pin(rig.images.checksum_of(&node)).await;
        assert_eq!(*found.expect(image).unwrap().digits, sum);
    }
}

#[tokio::test]
async fn a_checksum_may_begin_with_its_algorithm() {
    let server = FileServer::start([("/a.raw", Page::File(disk()))]).await;
    let (rig, sum) = (Fixture::new(short_timeouts()), sha256(&disk()));
    let info = |name: &str| json!({"image_source": server.url("/a.raw"), "image_checksum": format!("{name}:{sum}")});
    assert_eq!(rig.prepare(info("sha256")).await.unwrap().sha256(), sum);
    refused(rig.prepare(info("sha512")).await, "has 128 digits");
}

#[tokio::test]
#[ignore = "needs programs"]
async fn the_facts_of_a_disk_are_the_same_in_each_format() {
    let rig = Fixture::new(short_timeouts());
    // FAT32 needs more room than the fixture allows.
    let rules = ImageRules {
        allowed_paths: vec![rig.dir.path().to_owned()],
        ..ImageRules::default()
    };
    let registries = Registries::new(&OciSection::default(), short_timeouts()).unwrap();
    let images = Images::new(rig.web.clone(), None, registries, rig.store.clone(), rules);
    let facts = async |name: &str| {
        let source = format!("file://{}", rig.dir.path().join(name).display());
        let image = images
            .prepare(&node(&json!({ "image_source": source })))
            .await?;
        let mut facts = images.facts(&image).await?;
        let raw = if name == "iso" { name } else { "raw" };
        let disk = std::fs::metadata(rig.dir.path().join(raw)).unwrap();
        assert_eq!(facts.bytes.take(), Some(disk.len()), "{name}");
        assert!(facts.partitions_end.take() <= Some(disk.len()), "{name}");
        Ok::<_, baton_provision::image::ImageError>(facts)
    };
    let uefi = |architecture: Option<&str>, sector_size| ImageFacts {
        boots_with_uefi: Some(true),
        boots_with_bios: Some(false),
        architecture: architecture.map(Into::into),
        sector_size,
        has_signed_loader: architecture.map(|_| false),
        bytes: None,
        is_iso: false,
        partitions_end: None,
    };
    let without_esp = ImageFacts {
        boots_with_uefi: Some(false),
        has_signed_loader: None,
        ..uefi(Some("x86_64"), Some(512))
    };
    for (label, kind, fat, loaders, expected) in [
        (
            "gpt",
            "U",
            32,
            "bootx64.efi",
            uefi(Some("x86_64"), Some(512)),
        ),
        ("dos", "ef", 16, "BOOTAA64.EFI", uefi(Some("aarch64"), None)),
        (
            "gpt",
            "U",
            16,
            "BOOTX64.EFI BOOTAA64.EFI",
            uefi(None, Some(512)),
        ),
        (
            "gpt",
            "4F68BCE3-E8CD-4DB1-96E7-FBCAF984B709",
            16,
            "",
            without_esp,
        ),
    ] {
        let script = format!(
            "PATH=$PATH:/usr/sbin; rm -f raw; truncate -s 42M raw
             echo 'start=2048,size=81920,type={kind}' | sfdisk -q -X {label} raw
             mkfs.vfat -F {fat} -n EFI --offset 2048 raw 40960 && mmd -i raw@@1M ::EFI ::EFI/BOOT
             for name in {loaders}; do mcopy -i raw@@1M /usr/lib/ipxe/snponly.efi ::EFI/BOOT/$name; done
             qemu-img convert -O qcow2 raw qcow2
             qemu-img convert -O qcow2 -c -o compression_type=zstd raw zstd"
        );
        sh(rig.dir.path(), &script);
        for name in ["raw", "qcow2", "zstd"] {
            assert_eq!(facts(name).await, Ok(expected.clone()), "{name}: {script}");
        }
    }
    for options in ["", "-o compression_type=zstd"] {
        sh(
            rig.dir.path(),
            &format!("qemu-img create -f qcow2 {options} blank 8M"),
        );
        let error = facts("blank").await.unwrap_err().to_string();
        assert!(error.contains("no partition table"), "{error}");
    }
    // Like the installer of a distribution, it boots from a CD and from a USB stick.
    let script = "mkdir cd && cp /usr/lib/ISOLINUX/isolinux.bin cd/ && xorriso -as mkisofs -o iso -b isolinux.bin \
        -no-emul-boot -boot-info-table -isohybrid-mbr /usr/lib/ISOLINUX/isohdpfx.bin cd";
    sh(rig.dir.path(), script);
    let iso = facts("iso").await.unwrap();
    assert_eq!(
        (iso.is_iso, iso.boots_with_bios, iso.boots_with_uefi),
        (true, Some(true), None)
    );
}

#[tokio::test]
async fn the_only_entry_of_a_folder_counts_only_if_it_is_that_of_the_image() {
    let digits = sha256(&disk());
    let line = |digits: &str, name: &str| Page::File(format!("{digits}  {name}\n").into());
    let server = FileServer::start([
        ("/both/a.raw", Page::File(disk())),
        ("/both/SHA256SUMS", line(&"ab".repeat(32), "other.raw")),
        ("/both/CHECKSUM", line(&digits, "a.raw")),
        ("/other/a.raw", Page::File(disk())),
        ("/other/SHA256SUMS", line(&"ab".repeat(32), "other.raw")),
        ("/renamed/a.raw", Page::File(disk())),
        ("/renamed/SHA256SUMS", line(&digits, "former.raw")),
    ])
    .await;
    let rig = Fixture::new(short_timeouts());
    for folder in ["both", "other", "renamed"] {
        let node = node(&json!({ "image_source": server.url(&format!("/{folder}/a.raw")) }));
        match rig.images.checksum_of(&node).await {
            Ok(found) => assert!(folder != "other" && *found.unwrap().digits == digits),
            Err(error) => assert!(folder == "other" && error.to_string().contains("--checksum")),
        }
    }
}
