//! Tests the files that machines and BMCs download, and reads them with other programs.

use super::file_server::{FileServer, Page};
use super::images::disk;
use super::rig::{Fixture, NODE, Serving, node, sh, sha256, short_timeouts};
use baton_model::json::Json;
use baton_model::secret::Secret;
use baton_provision::boot::{BootFile, BootImage, Parameters};
use baton_provision::config_drive::ConfigDrive;
use baton_provision::serve::{Attempt, Files, Item};
use baton_provision::web::WebOptions;
use serde_json::json;
use std::io::Read as _;
use std::process::{Command, Output};
use std::sync::Arc;
use std::sync::atomic::Ordering::SeqCst;
use std::time::Duration;
use tokio::time::Instant;

const KEY: &str = "c2l4dGVlbiByYW5kb20gYnl0ZXM";
const AGENT_KEY: &str = "b25seSBmb3IgdGhlIGFnZW50";
const TOKEN: &str = "dG9rZW4gb2YgdGhlIGFnZW50IGluIHRoZSBtYWNoaW5l";

pub(super) fn attempt(server: &FileServer) -> Attempt {
    let file = |path| BootFile::parse(&server.url(path)).unwrap();
    Attempt {
        node: NODE,
        name: Some("node-7".into()),
        key: KEY.into(),
        agent_key: Some(Secret::new(AGENT_KEY.into())),
        image: BootImage::Kernel {
            has_addition: false,
            kernel: file("/kernel"),
            ramdisk: file("/ramdisk"),
            cpu_arch: Some("x86_64".into()),
        },
        parameters: Parameters {
            append: "nofb console=ttyS0".into(),
            api_url: Some("http://192.0.2.1:6385".into()),
            inspection_url: None,
            token: Some(Secret::new(TOKEN.into())),
            network_data: Json::EMPTY,
        },
        config_drive: Some(ConfigDrive::read(&json!({ "user_data": "hello" })).unwrap()),
    }
}

async fn files() -> FileServer {
    FileServer::start([
        ("/kernel", Page::File(vec![1; 3_000_001].into())),
        ("/ramdisk", Page::File(vec![2; 9_000_001].into())),
    ])
    .await
}

/// Sends a request with curl, as an independent client.
fn curl(serving: &Serving, path: &str, args: &[&str]) -> Output {
    let url = format!("http://{}{path}", serving.address);
    let output = Command::new("curl")
        .args(["-sS", "--globoff"])
        .args(args)
        .arg(url)
        .output()
        .unwrap();
    assert!(output.status.success(), "{output:?}");
    output
}

pub(super) async fn download(serving: &Serving, path: &str, args: &[&str]) -> Vec<u8> {
    tokio::task::block_in_place(|| curl(serving, path, args).stdout)
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs programs"]
async fn a_boot_medium_is_read_in_parts_and_boots_both_kinds_of_firmware() {
    let server = files().await;
    let rig = Fixture::new(short_timeouts());
    let mut attempt = attempt(&server);
    let network = r#"{"links":[],"networks":[],"services":[]}"#;
    attempt.parameters.network_data = Json::parse(network).unwrap();
    let path = Files::path(&attempt, Item::Medium, None);
    let serving = rig.serve("127.0.0.1:0", attempt).await;

    let head = String::from_utf8(download(&serving, &path, &["-I"]).await)
        .unwrap()
        .to_lowercase();
    assert!(
        head.starts_with("http/1.1 200") && head.contains("accept-ranges: bytes"),
        "{head}"
    );
    let medium = download(&serving, &path, &[]).await;
    assert!(
        head.contains(&format!("content-length: {}\r\n", medium.len())),
        "{head}"
    );
    assert!(download(&serving, &path, &["-r", "32768-34815"]).await == medium[32_768..34_816]);
    let last = serving.last_fetch().await;
    assert_eq!(
        (last.node, last.item, last.start, last.sent),
        (NODE, Item::Medium, 32_768, 2048)
    );
    assert_eq!(last.bytes, medium.len() as u64);
    // After three requests for the boot ISO, the conductor has downloaded the kernel and the
    // ramdisk only once each.
    assert_eq!(server.seen().len(), 2);

    let iso = rig.dir.path().join("boot.iso");
    std::fs::write(&iso, &medium).unwrap();
    let xorriso = |args: &[&str]| {
        let output = Command::new("xorriso")
            .arg("-indev")
            .arg(&iso)
            .args(args)
            .output()
            .unwrap();
        assert!(output.status.success(), "{output:?}");
        String::from_utf8_lossy(&output.stdout).into_owned()
    };
    let report = xorriso(&["-report_el_torito", "plain"]);
    assert!(
        report.contains("BIOS") && report.contains("UEFI"),
        "{report}"
    );
    let out = rig.dir.path().join("out");
    xorriso(&["-osirrox", "on", "-extract", "/", out.to_str().unwrap()]);
    assert!(std::fs::read(out.join("vmlinuz")).unwrap() == vec![1; 3_000_001]);
    assert!(std::fs::read(out.join("initrd")).unwrap() == vec![2; 9_000_001]);
    // Without DHCP, the ramdisk reads its IP address from a file on the medium. The ramdisk finds
    // the medium by its volume label.
    let found = std::fs::read_to_string(out.join("openstack/latest/network_data.json"));
    assert_eq!(found.unwrap(), network);
    assert!(xorriso(&["-pvd_info"]).contains("config-2"));
    let grub = std::fs::read_to_string(out.join("boot/grub/grub.cfg")).unwrap();
    assert!(grub.contains("--label config-2\n"), "{grub}");
    for config in [
        "isolinux/isolinux.cfg",
        "EFI/BOOT/grub.cfg",
        "boot/grub/grub.cfg",
    ] {
        let config = std::fs::read_to_string(out.join(config)).unwrap();
        let line = format!(
            "nofb console=ttyS0 ipa-api-url=http://192.0.2.1:6385 boot_method=vmedia \
             ipa-agent-token={TOKEN} --"
        );
        assert!(config.contains(&line), "{config}");
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs programs"]
async fn a_boot_medium_has_the_loader_of_its_architecture_and_the_authority_for_the_agent() {
    let server = FileServer::start([
        ("/kernel", Page::File("kernel".into())),
        ("/ramdisk", Page::File("ramdisk".into())),
        ("/arm.img", Page::File("for Arm".into())),
    ])
    .await;
    let mut rig = Fixture::new(short_timeouts());
    let dir = rig.dir.path().to_owned();
    sh(&dir, "printf 'for x86' >x86.img; printf authority >ca.pem");
    rig.config.conductor.bootloader = Some(format!("file://{}/x86.img", dir.display()).into());
    rig.config.conductor.bootloader_by_arch = [("aarch64".into(), server.url("/arm.img"))].into();
    rig.config.default.grub_config_path = "EFI/centos/grub.cfg".into();
    rig.config.agent.api_ca_file = Some(dir.join("ca.pem"));
    for (arch, loader) in [("aarch64", "for Arm"), ("x86_64", "for x86")] {
        let mut attempt = attempt(&server);
        if let BootImage::Kernel { cpu_arch, .. } = &mut attempt.image {
            *cpu_arch = Some(arch.into());
        }
        let path = Files::path(&attempt, Item::Medium, None);
        let serving = rig.serve("127.0.0.1:0", attempt).await;
        std::fs::write(dir.join("a.iso"), download(&serving, &path, &[]).await).unwrap();
        sh(
            &dir,
            &format!("xorriso -indev a.iso -osirrox on -extract / {arch}"),
        );
        let read = |path: &str| std::fs::read_to_string(dir.join(arch).join(path)).unwrap();
        assert_eq!(read("boot/grub/efiboot.img"), loader);
        assert!(read("EFI/centos/grub.cfg").contains("linux /vmlinuz"));
        assert_eq!(read("etc/ironic-python-agent/ironic.crt"), "authority");
        let config = read("etc/ironic-python-agent.d/ironic-tls.conf");
        assert!(config.contains("cafile = /etc/ironic-python-agent/ironic.crt"));
    }
}

/// Kernels and ramdisks have no checksums. If a resumed download mixed two versions of such a file,
/// nothing would detect the damage later.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs programs"]
async fn a_boot_file_is_never_half_of_an_older_one() {
    let (old, new) = (vec![1; 2_000_000], vec![2; 2_000_000]);
    let version =
        |file: &Vec<u8>, version, after| Page::Version(file.clone().into(), version, after);
    let gzip = b"\x1f\x8b a ramdisk".repeat(1000);
    let server = FileServer::start([
        (
            "/kernel",
            Page::Changing(vec![
                version(&old, "\"old\"", 1_000_000),
                version(&new, "\"new\"", usize::MAX),
            ]),
        ),
        ("/ramdisk", Page::Encoded(gzip.clone().into())),
    ])
    .await;
    let rig = Fixture::new(WebOptions {
        duration_max: Duration::from_secs(30),
        ..short_timeouts()
    });
    let attempt = attempt(&server);
    let [kernel, ramdisk] =
        [Item::Kernel, Item::Ramdisk].map(|item| Files::path(&attempt, item, None));
    let serving = rig.serve("127.0.0.1:0", attempt).await;
    assert!(download(&serving, &kernel, &[]).await == new);
    assert!(download(&serving, &ramdisk, &[]).await == gzip);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs programs"]
async fn a_machine_that_boots_over_the_network_is_known_by_any_of_its_cards() {
    let server = files().await;
    let rig = Fixture::new(short_timeouts());
    let serving = rig.serve("127.0.0.1:0", attempt(&server)).await;
    let text = |bytes| String::from_utf8(bytes).unwrap();

    let first = text(download(&serving, "/boot.ipxe", &[]).await);
    assert!(first.starts_with("#!ipxe\n") && first.contains("machine.ipxe?mac=${mac:hexhyp}&"));
    let script = text(
        download(
            &serving,
            "/machine.ipxe?mac=52-54-00-00-00-99&mac=52-54-00-00-00-01&mac=",
            &[],
        )
        .await,
    );
    assert_eq!(serving.last_fetch().await.item, Item::Script);
    assert!(
        !script.contains(TOKEN),
        "everybody on the network can read it"
    );
    let kernel = script
        .lines()
        .find(|line| line.starts_with("kernel "))
        .unwrap();
    let words: Vec<&str> = kernel.split(' ').collect();
    assert!(
        words.contains(&"BOOTIF=${mac}") && words.contains(&"initrd=ramdisk"),
        "{kernel}"
    );
    assert!(download(&serving, &format!("/{}", words[3]), &[]).await == vec![1; 3_000_001]);
    let last = serving.last_fetch().await;
    assert_eq!((last.item, last.sent), (Item::Kernel, 3_000_001));

    let nothing = text(download(&serving, "/machine.ipxe?mac=52-54-00-00-00-99", &[]).await);
    assert!(nothing.ends_with("exit 1\n"), "{nothing}");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs programs"]
async fn records_that_lag_catch_up_before_a_file_is_refused() {
    let server = files().await;
    let rig = Fixture::new(short_timeouts());
    let attempt = attempt(&server);
    let paths =
        [Item::Kernel, Item::Ramdisk, Item::Medium].map(|item| Files::path(&attempt, item, None));
    let serving = rig.serve("127.0.0.1:0", attempt).await;
    for path in paths {
        serving.lags.store(true, SeqCst);
        assert!(!download(&serving, &path, &["--fail"]).await.is_empty());
    }
    serving.lags.store(true, SeqCst);
    let script = download(&serving, "/machine.ipxe?mac=52-54-00-00-00-01", &[]).await;
    assert!(String::from_utf8(script).unwrap().contains("\nkernel "));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs programs"]
async fn images_leave_packed_for_whoever_unpacks_them() {
    // With these digits, the packed image has several chunks.
    let digits: String = (0..1000_u32).map(|n| sha256(&n.to_le_bytes())).collect();
    let (server, disk) = (files().await, [&disk(), digits.as_bytes()].concat());
    let rig = Fixture::new(short_timeouts());
    let file = rig.dir.path().join("a.raw");
    std::fs::write(&file, &disk).unwrap();
    let image = rig
        .prepare(json!({ "image_source": format!("file://{}", file.display()) }))
        .await
        .unwrap();
    let attempt = attempt(&server);
    let path = Files::path(&attempt, Item::Image, Some(&image));
    let serving = rig.serve("127.0.0.1:0", attempt).await;

    let packed = download(&serving, &path, &["-H", "Accept-Encoding: gzip, deflate"]).await;
    assert!(packed.len() < disk.len() / 10 && packed.starts_with(b"\x1f\x8b"));
    assert_eq!(
        sha256(&download(&serving, &path, &["--compressed"]).await),
        image.sha256()
    );
    let chunks = download(&serving, &path, &["--raw", "-H", "Accept-Encoding: gzip"]).await;
    assert!(chunks.starts_with(b"4000\r\n\x1f\x8b") && chunks.ends_with(b"\r\n0\r\n\r\n"));
    assert!(download(&serving, &path, &[]).await == disk);

    let status = ["-o", "/dev/null", "-w", "%{http_code}"];
    for path in [
        "/",
        "/x",
        "/..",
        &path.replace(AGENT_KEY, "guess"),
        &format!("{path}x"),
        &format!("{}config-drive", path.split("images/").next().unwrap()),
    ] {
        assert_eq!(download(&serving, path, &status).await, b"404", "{path}");
    }
    assert_eq!(
        download(&serving, &path, &[&status[..], &["-X", "POST"]].concat()).await,
        b"405"
    );
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs programs"]
async fn a_key_opens_only_the_files_that_it_was_given_for() {
    let (server, rig) = (files().await, Fixture::new(short_timeouts()));
    let mut images = Vec::new();
    for mark in [1, 2] {
        let (mut disk, file) = (disk().to_vec(), rig.dir.path().join(format!("{mark}.raw")));
        disk[5000] = mark;
        std::fs::write(&file, disk).unwrap();
        let info = json!({ "image_source": format!("file://{}", file.display()) });
        images.push(rig.prepare(info).await.unwrap());
    }
    let attempt = attempt(&server);
    let kernel = Files::path(&attempt, Item::Kernel, None);
    // The node's record names the image that was prepared last, so only that image is served for
    // this node.
    let [foreign, own] = [0, 1].map(|at| Files::path(&attempt, Item::Image, Some(&images[at])));
    let serving = rig.serve("127.0.0.1:0", attempt).await;
    for (path, expected) in [
        (kernel, b"200"),
        (own.replace(AGENT_KEY, KEY), b"404"),
        (own, b"200"),
        (foreign, b"404"),
    ] {
        let status = download(&serving, &path, &["-o", "/dev/null", "-w", "%{http_code}"]).await;
        assert_eq!(status, expected, "{path}");
    }
}

/// If the conductors share a virtual IP address, the deploy agent's request can reach any of them.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs programs"]
async fn a_conductor_serves_the_image_that_another_one_has_prepared() {
    let server = FileServer::start([("/a.raw", Page::File(disk()))]).await;
    let (owner, other) = (
        Fixture::new(short_timeouts()),
        Fixture::new(short_timeouts()),
    );
    let info = json!({ "image_source": server.url("/a.raw"), "image_checksum": sha256(&disk()) });
    *other.record.lock().unwrap() = Arc::new(node(&info));
    let image = owner.prepare(info).await.unwrap();
    let attempt = attempt(&server);
    let path = Files::path(&attempt, Item::Image, Some(&image));
    let serving = other.serve("127.0.0.1:0", attempt).await;
    assert!(download(&serving, &path, &[]).await == disk());
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs programs"]
async fn a_kernel_that_cannot_be_had_is_named_in_the_answer() {
    let server = FileServer::start([("/kernel", Page::File(vec![1].into()))]).await;
    let rig = Fixture::new(short_timeouts());
    let attempt = attempt(&server);
    let path = Files::path(&attempt, Item::Medium, None);
    let serving = rig.serve("127.0.0.1:0", attempt).await;
    let message = String::from_utf8(download(&serving, &path, &[]).await).unwrap();
    assert!(
        message.contains("/ramdisk: the server answers HTTP 404"),
        "{message}"
    );
}

#[tokio::test(start_paused = true)]
async fn the_config_drive_of_a_step_waits_for_neutron_and_then_does_without_it() {
    let (server, mut rig) = (files().await, Fixture::new(short_timeouts()));
    for (outage, has_address) in [(0, true), (150, true), (3600, false)] {
        let data = json!({"networks": [{"ip_address": "192.0.2.77"}]});
        rig.neutron = Some((Instant::now() + Duration::from_secs(outage), data));
        let serving = rig.serve("127.0.0.1:0", attempt(&server)).await;
        let text = serving.files.config_drive_for_step(&attempt(&server)).await;
        let packed = data_encoding::BASE64.decode(text.unwrap().text.unwrap().as_bytes());
        let (packed, mut drive) = (packed.unwrap(), Vec::new());
        let mut unpacked = flate2::read::GzDecoder::new(&*packed);
        unpacked.read_to_end(&mut drive).unwrap();
        let drive = String::from_utf8_lossy(&drive);
        assert!(drive.contains("hello"), "{outage}");
        assert_eq!(drive.contains("192.0.2.77"), has_address, "{outage}");
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_large_config_drive_waits_until_another_has_reached_its_agent() {
    let mut large = vec![0; 60 << 20];
    large[0x8001..0x8006].copy_from_slice(b"CD001");
    let server = FileServer::start([("/drive", Page::File(large.into()))]).await;
    let small = attempt(&server);
    let mut attempt = attempt(&server);
    attempt.config_drive = Some(ConfigDrive::read(&json!(server.url("/drive"))).unwrap());
    let rig = Fixture::new(WebOptions {
        // The wait alone would make the download too slow.
        silence_max: Duration::from_secs(2),
        speed_min: 1 << 20,
        ..short_timeouts()
    });
    let serving = rig.serve("127.0.0.1:0", attempt.clone()).await;
    let mut held = Vec::new();
    for _ in 0..3 {
        held.push(serving.files.config_drive_for_step(&attempt).await.unwrap());
    }
    let mut fourth = std::pin::pin!(serving.files.config_drive_for_step(&attempt));
    assert!(
        tokio::time::timeout(Duration::from_secs(3), &mut fourth)
            .await
            .is_err()
    );
    assert!(serving.files.config_drive_for_step(&small).await.is_ok());
    held.pop();
    assert!(fourth.await.unwrap().text.is_some());
    assert_eq!(server.seen().len(), 4, "a URL may work only once");
}
