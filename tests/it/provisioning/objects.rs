//! Tests that config drives and agent logs are stored in a real Swift, through the Swift API and
//! through the S3 API, and that images are deployed from it.

#![expect(clippy::unwrap_used, reason = "helpers of tests")]

use crate::support::{BATON, Client, Dev, Running, eventually, machine, reaches};
use rand::rngs::StdRng;
use rand::{Rng as _, SeedableRng as _};
use serde_json::json;
use std::io::{BufRead as _, BufReader};
use std::path::Path;
use std::process::{Command, Stdio};
use tempfile::TempDir;

const DRIVES: &str = "ironic_configdrive_container";
const LOGS: &str = "ironic_deploy_logs_container";

struct Swift {
    _process: Running,
    url: String,
    /// The URL for simulated machines, which have no TLS client.
    plain_url: String,
    token: String,
    certificate: String,
    dir: TempDir,
}

impl Swift {
    fn start() -> Self {
        Self::with_digest("sha256")
    }

    /// Starts a Swift that accepts only this digest in temporary URLs.
    fn with_digest(digest: &str) -> Self {
        let (root, dir) = (
            Path::new(env!("CARGO_MANIFEST_DIR")),
            tempfile::tempdir().unwrap(),
        );
        let mut python = Command::new(root.join(".venv/bin/python"));
        python
            .arg(root.join("tests/it/scripts/run_swift.py"))
            .arg(dir.path())
            .arg(digest);
        let mut process = Running(python.stdout(Stdio::piped()).spawn().unwrap());
        let line = BufReader::new(process.0.stdout.take().unwrap())
            .lines()
            .next();
        let line = line
            .expect("Swift does not start: run scripts/setup")
            .unwrap();
        let [url, plain_url, token] = Vec::from_iter(line.split(' ')).try_into().unwrap();
        Self {
            _process: process,
            url: url.to_owned(),
            plain_url: plain_url.to_owned(),
            token: token.to_owned(),
            certificate: dir.path().join("cert.pem").display().to_string(),
            dir,
        }
    }

    /// Sends a request for a path below the Swift account; the request must succeed.
    fn curl(&self, path: &str, arguments: &[&str]) -> String {
        let output = Command::new("curl")
            .args(["-fsS", "--noproxy", "*", "--cacert", &self.certificate])
            .arg(format!("-HX-Auth-Token: {}", self.token))
            .arg(format!("{}/v1/AUTH_test/{path}", self.url))
            .args(arguments)
            .output()
            .unwrap();
        assert!(output.status.success(), "{path}: {output:?}");
        String::from_utf8_lossy(&output.stdout).into_owned()
    }

    /// The paths of the objects in a container.
    fn list(&self, container: &str) -> Vec<String> {
        self.curl(container, &[])
            .lines()
            .map(|name| format!("{container}/{name}"))
            .collect()
    }
}

/// A conductor that keeps config drives and logs in an object store, and one of its machines.
struct Site {
    dev: Dev,
    client: Client,
    node: String,
    /// A file with a config drive that is too large to be stored in the node's record.
    drive: String,
    data: TempDir,
}

impl Site {
    fn start(options: &[(&str, &str)]) -> Self {
        let data = tempfile::tempdir().unwrap();
        let mut dev = Dev::start_with(2, data.path(), &["--conductors", "1", "--step-delay", "50"]);
        let defaults = [
            ("BATON__DEPLOY__CONFIGDRIVE_USE_OBJECT_STORE", "true"),
            ("BATON__AGENT__DEPLOY_LOGS_COLLECT", "always"),
        ];
        let options: Vec<_> = defaults
            .iter()
            .chain(options)
            .map(|(key, value)| (*key, Path::new(value)))
            .collect();
        let command = dev.terminate(1);
        dev.restart_with(&command, &options);
        eventually("the conductor", || dev.nodes(1).pop_first());
        let client = Client::start(&dev, 1);
        let node = machine(&dev, "redfish");
        let mut random = StdRng::seed_from_u64(1);
        let noise: Vec<u64> = (0..60_000).map(|_| random.next_u64()).collect();
        let drive = data.path().join("drive.json").display().to_string();
        std::fs::write(&drive, json!({ "user_data": noise }).to_string()).unwrap();
        Self {
            dev,
            client,
            node,
            drive,
            data,
        }
    }

    fn is_refused(&self, expected: &str) {
        // Use curl, because the `baremetal` client would retry for ten seconds.
        let url = format!(
            "http://127.0.0.1:{}/v1/nodes/{}/states/provision",
            self.dev.api(1),
            self.node
        );
        let output = Command::new("curl")
            .args([
                "-si",
                "--noproxy",
                "*",
                "-XPUT",
                "-HX-OpenStack-Ironic-API-Version: latest",
                &url,
            ])
            .args([
                "--json",
                r#"{"target": "active", "configdrive": {"user_data": "x"}}"#,
            ])
            .output();
        let response = String::from_utf8(output.unwrap().stdout).unwrap();
        assert!(
            response.starts_with("HTTP/1.1 503") && response.contains(expected),
            "{response}"
        );
    }

    /// Uploads the image of `baton dev` to `object`, and returns its SHA-256.
    fn upload_image(&self, swift: &Swift, object: &str) -> String {
        let disk = self.data.path().join("images/disk.raw");
        swift.curl(object, &["-T", disk.to_str().unwrap()]);
        let sum = Command::new("sha256sum").arg(disk).output().unwrap();
        String::from_utf8_lossy(&sum.stdout[..64]).into_owned()
    }

    fn set_instance_info(&mut self, pair: &str) {
        self.client
            .run(&["node", "set", &self.node, "--instance-info", pair]);
    }

    /// Deploys without a config drive, and returns the node, which must end in `state`.
    fn ends_in(&mut self, state: &str) -> serde_json::Value {
        self.client.run(&["node", "deploy", &self.node]);
        reaches(&self.dev, 1, &self.node, state)
    }

    fn deploys(&mut self) {
        self.client
            .run(&["node", "deploy", &self.node, "--config-drive", &self.drive]);
        reaches(&self.dev, 1, &self.node, "active");
    }
}

#[test]
#[ignore = "needs programs"]
fn swift_keeps_drives_and_logs_until_they_expire() {
    let swift = Swift::start();
    let mut site = Site::start(&[
        ("BATON__AGENT__DEPLOY_LOGS_STORAGE_BACKEND", "swift"),
        ("BATON__SWIFT__AUTH_URL", &format!("{}/v3", swift.url)),
        ("BATON__SWIFT__USER_ID", "tester"),
        ("BATON__SWIFT__PASSWORD", "testing"),
        ("BATON__SWIFT__PROJECT_ID", "test"),
        ("BATON__SWIFT__CAFILE", &swift.certificate),
    ]);
    site.is_refused("no key for temporary URLs");
    swift.curl("", &["-XPOST", "-HX-Account-Meta-Temp-URL-Key: key"]);
    site.deploys();
    let (drive, log) = (&swift.list(DRIVES)[0], &swift.list(LOGS)[0]);
    assert!(swift.curl(drive, &[]).len() > 1 << 20);
    for object in [drive, log] {
        assert!(swift.curl(object, &["-I"]).contains("X-Delete-At"));
    }

    // If the config drive is gone from Swift, a rebuild fails without touching the machine.
    swift.curl(drive, &["-XDELETE"]);
    site.client.run(&["node", "rebuild", &site.node]);
    let node = reaches(&site.dev, 1, &site.node, "deploy failed");
    assert!(node["last_error"].to_string().contains("send it again"));
    assert_eq!(site.dev.machine(&site.node)["power"], "on");
    assert!(!format!("{node}{}", site.dev.logs()).contains("temp_url_sig"));

    // While the object store is down, the agent's logs stay on the conductor.
    drop(swift);
    site.is_refused("Connection refused");
    site.client.run(&[
        "node",
        "unset",
        &site.node,
        "--instance-info",
        "configdrive",
    ]);
    site.client.run(&["node", "deploy", &site.node]);
    reaches(&site.dev, 1, &site.node, "active");
    let local = site.data.path().join("conductor-1/agent-logs");
    assert_eq!(std::fs::read_dir(local).unwrap().count(), 1);
}

#[test]
#[ignore = "needs programs"]
fn a_machine_downloads_an_image_of_glance_from_swift() {
    // As Ceph 16 does. The other tests have only SHA-256.
    let swift = Swift::with_digest("sha1");
    let mut site = Site::start(&[
        ("BATON__AGENT__IMAGE_DOWNLOAD_SOURCE", "swift"),
        ("BATON__GLANCE__AUTH_TYPE", "none"),
        ("BATON__GLANCE__ENDPOINT_OVERRIDE", &swift.plain_url),
        ("BATON__GLANCE__SWIFT_ENDPOINT_URL", &swift.plain_url),
        ("BATON__GLANCE__SWIFT_TEMP_URL_KEY", "key"),
        ("BATON__GLANCE__SWIFT_STORE_MULTIPLE_CONTAINERS_SEED", "2"),
        ("BATON__SWIFT__AUTH_URL", &format!("{}/v3", swift.url)),
        ("BATON__SWIFT__USER_ID", "tester"),
        ("BATON__SWIFT__PASSWORD", "testing"),
        ("BATON__SWIFT__PROJECT_ID", "test"),
        ("BATON__SWIFT__CAFILE", &swift.certificate),
    ]);
    let id = "fdae39a1-bac5-4238-aba4-69bcc726e848";
    swift.curl("glance_fd", &["-XPUT"]);
    let sha256 = site.upload_image(&swift, &format!("glance_fd/{id}"));
    let record = json!({
        "id": id, "status": "active", "visibility": "public", "disk_format": "raw", "os_hash_algo": "sha256",
        "os_hash_value": sha256,
    });
    std::fs::write(swift.dir.path().join("image.json"), record.to_string()).unwrap();
    site.set_instance_info(&format!("image_source={id}"));

    // A key that Swift does not know fails the deployment before the machine is touched.
    let failed = site.ends_in("deploy failed");
    assert!(
        failed["last_error"].to_string().contains("HTTP 401"),
        "{failed}"
    );
    assert!(!site.dev.logs().contains("booted the ramdisk"));

    swift.curl("", &["-XPOST", "-HX-Account-Meta-Temp-URL-Key: key"]);
    let active = site.ends_in("active");
    let log = site.dev.logs();
    assert!(!format!("{failed}{active}{log}").contains("temp_url_sig"));
    let of_ironic = format!(
        "Error in deploy of node {}",
        failed["uuid"].as_str().unwrap()
    );
    assert_eq!(log.matches(&of_ironic).count(), 1, "{log}");
    let is_step = |line: &str| line.contains("step_started") && line.contains("deploy.write_image");
    assert!(log.lines().any(is_step), "{log}");
}

#[test]
#[ignore = "needs programs"]
fn images_and_boot_files_come_from_a_server_with_a_private_ca() {
    const OPTION: &str = "BATON__DEFAULT__WEBSERVER_VERIFY_CA";
    let swift = Swift::start();
    swift.curl("public", &["-XPUT", "-HX-Container-Read: .r:*"]);
    let url = format!("{}/v1/AUTH_test/public/disk", swift.url);
    for (verify_ca, is_trusted) in [("true", false), (&swift.certificate, true), ("false", true)] {
        let mut site = Site::start(&[
            (OPTION, verify_ca),
            ("BATON__DEPLOY__CONFIGDRIVE_USE_OBJECT_STORE", "false"),
            ("BATON__CONDUCTOR__DEPLOY_RAMDISK", &url),
        ]);
        let sha256 = site.upload_image(&swift, "public/disk");
        site.set_instance_info(&format!("image_source={url}"));
        site.set_instance_info(&format!("image_checksum={sha256}"));
        let mut doctor = Command::new(BATON);
        doctor
            .args(["doctor", &site.node, "--config"])
            .arg(site.dev.config(1));
        let report = doctor.env(OPTION, verify_ca).output().unwrap();
        assert_eq!(report.status.success(), is_trusted, "{report:?}");
        let node = site.ends_in(if is_trusted {
            "active"
        } else {
            "deploy failed"
        });
        assert_eq!(
            node["last_error"].to_string().contains("certificate"),
            !is_trusted,
            "{node}"
        );
    }
}

#[test]
#[ignore = "needs programs"]
fn an_s3_bucket_keeps_drives_and_logs() {
    let swift = Swift::start();
    let mut site = Site::start(&[
        ("BATON__AGENT__DEPLOY_LOGS_STORAGE_BACKEND", "s3"),
        ("BATON__AGENT__DEPLOY_LOGS_SWIFT_CONTAINER", "logs/rack 1+ä"),
        ("BATON__S3__BUCKET_URL", &format!("{}/baton", swift.url)),
        ("BATON__S3__ACCESS_KEY_ID", "test:tester"),
        ("BATON__S3__SECRET_ACCESS_KEY", "testing"),
        ("BATON__S3__CAFILE", &swift.certificate),
    ]);
    site.is_refused("NoSuchBucket");
    swift.curl("baton", &["-XPUT"]);
    site.deploys();
    let [drive, log] = swift.list("baton").try_into().unwrap();
    assert!(drive.contains(DRIVES) && swift.curl(&drive, &[]).len() > 1 << 20);
    assert!(log.starts_with("baton/logs/rack 1+ä/"), "{log}");
    assert!(!site.dev.logs().contains("X-Amz-Signature"));
}
