//! Runs the real ironic-python-agent. The agent downloads an image from this crate's file server
//! and writes it to a disk that is backed by a file.
//!
//! The agent overwrites disks, so it runs in a Linux namespace that has no other disk.
//! `tests/agent/namespace.sh` sets up the namespace, and the hardware manager
//! `tests/agent/one_disk.py` tells the agent which disk to use.

use super::images::disk;
use super::rig::{ChildGuard, Fixture, NODE, object, sh, short_timeouts, unknown_image};
use baton_model::json::Json;
use baton_model::machine::{BootMode, Flow};
use baton_model::secret::Secret;
use baton_provision::agent::{
    Agent, AgentClient, AgentErrorKind, AgentOptions, Command as Ask, CommandReport, CommandState,
    InstallContainer, NodeDocument, WriteImage,
};
use baton_provision::boot::{BootFile, BootImage, Parameters};
use baton_provision::config_drive::ConfigDrive;
use baton_provision::serve::{Attempt, Files, Item};
use baton_provision::web::WebOptions;
use bytes::Bytes;
use http_body_util::{BodyExt as _, Full};
use hyper::body::Incoming;
use hyper::service::service_fn;
use hyper::{Request, Response};
use hyper_util::rt::TokioIo;
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::ffi::OsString;
use std::io::Read as _;
use std::path::Path;
use std::process::Command;
use std::time::Duration;
use tokio::net::TcpListener;
use tokio::sync::mpsc;

const HOST: &str = "10.9.9.1";
const TOKEN: &str = "a-token-of-more-than-thirty-two-characters";

#[test]
#[ignore = "needs root"]
fn a_real_agent_writes_what_is_served() {
    if std::env::var_os("BATON_AGENT_NAMESPACE").is_some() {
        return inside();
    }
    let isolated = [
        "--net",
        "--mount",
        "--pid",
        "--fork",
        "--mount-proc",
        "--kill-child",
    ];
    let output = Command::new("unshare")
        .args(isolated)
        .args(["sh", "-c", include_str!("../agent/namespace.sh")])
        .arg(std::env::current_exe().unwrap())
        .args(["--exact", "real_agent::a_real_agent_writes_what_is_served"])
        .args(["--ignored", "--nocapture"])
        .output()
        .unwrap();
    let text = String::from_utf8_lossy(&output.stdout);
    let errors = String::from_utf8_lossy(&output.stderr);
    assert!(
        output.status.success() && text.contains("1 passed"),
        "{text}\n{errors}"
    );
}

/// The start of each config drive in the agent's format.
const GZIP_IN_BASE64: &str = "H4sI";

fn small_drive() -> String {
    let Ok(ConfigDrive::Files(files)) = ConfigDrive::read(&json!({ "user_data": "hello" })) else {
        panic!("another form");
    };
    String::from_utf8(files.encode(NODE, None).unwrap().into()).unwrap()
}

/// Returns a config drive of 48 MiB that does not compress, and leaves it in `large.iso`.
fn large_drive(dir: &Path) -> String {
    let script = "head -c 48M /dev/urandom >noise && genisoimage -quiet -V config-2 -o large.iso noise \
                  && gzip -1 <large.iso | base64 -w0";
    String::from_utf8(sh(dir, script)).unwrap()
}

/// Starts the agent with `disk` as its only disk.
fn start_agent(dir: &Path, disk: &str) -> ChildGuard {
    let info = dir.join("one_disk-1.dist-info");
    std::fs::create_dir(&info).unwrap();
    std::fs::write(
        info.join("METADATA"),
        "Metadata-Version: 2.1\nName: one-disk\nVersion: 1\n",
    )
    .unwrap();
    let entry = "[ironic_python_agent.hardware_managers]\none_disk = one_disk:OneDisk\n";
    std::fs::write(info.join("entry_points.txt"), entry).unwrap();
    std::fs::write(
        dir.join("one_disk.py"),
        include_str!("../agent/one_disk.py"),
    )
    .unwrap();
    let config = format!(
        "[DEFAULT]\napi_url = http://{HOST}:6385\nlisten_host = {HOST}\nadvertise_host = {HOST}\n\
         image_download_connection_retries = 0\ndebug = true\n"
    );
    std::fs::write(dir.join("agent.conf"), config).unwrap();
    let mut path = OsString::from(concat!(env!("CARGO_MANIFEST_DIR"), "/tests/agent:"));
    path.extend(std::env::var_os("PATH"));
    let log = std::fs::File::create(dir.join("agent.log")).unwrap();
    let agent = Command::new("ironic-python-agent")
        .arg("--config-file")
        .arg(dir.join("agent.conf"))
        .env("PATH", path)
        .env("PYTHONPATH", dir)
        .env("BATON_DISK", disk)
        .stdout(log.try_clone().unwrap())
        .stderr(log)
        .spawn();
    ChildGuard(agent.unwrap())
}

/// Serves the part of the API that an agent calls, and returns a channel with its heartbeats.
async fn api() -> mpsc::UnboundedReceiver<Value> {
    let listener = TcpListener::bind((HOST, 6385)).await.unwrap();
    let (sender, heartbeats) = mpsc::unbounded_channel();
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            let sender = sender.clone();
            tokio::spawn(async move {
                let service = service_fn(|request| handle_api_request(request, sender.clone()));
                let server = hyper::server::conn::http1::Builder::new();
                drop(server.serve_connection(TokioIo::new(stream), service).await);
            });
        }
    });
    heartbeats
}

async fn handle_api_request(
    request: Request<Incoming>,
    heartbeats: mpsc::UnboundedSender<Value>,
) -> Result<Response<Full<Bytes>>, hyper::Error> {
    let path = request.uri().path().to_owned();
    let body = request.into_body().collect().await?.to_bytes();
    let (status, reply) = if path == "/" {
        (
            200,
            json!({ "default_version": { "id": "v1", "min_version": "1.1", "version": "1.115" } }),
        )
    } else if path == "/v1/lookup" {
        let config = json!({ "heartbeat_timeout": 300, "agent_token": TOKEN, "agent_token_required": true, "enable_bios_bootloader_install": true });
        (
            200,
            json!({ "node": { "uuid": NODE.to_string(), "properties": {} }, "config": config }),
        )
    } else if path == "/missing" {
        (404, Value::Null)
    } else {
        drop(heartbeats.send(serde_json::from_slice(&body).unwrap_or_default()));
        (202, Value::Null)
    };
    let mut response = Response::new(Full::new(Bytes::from(reply.to_string())));
    *response.status_mut() = status.try_into().unwrap();
    Ok(response)
}

/// Returns the steps that the real agent is expected to list for `flow` (cleaning, deployment or
/// servicing). They are read from the table that baton's simulated agent uses. Each step has its
/// interface, name, priority, and whether it is abortable.
fn expected(flow: Flow) -> BTreeSet<(String, String, u64, Option<bool>)> {
    let table = include_str!("../../../bmc/sim/src/guest/agent/steps.txt");
    let rows = table.lines().filter(|row| !row.starts_with('#'));
    let steps = rows.filter_map(|row| {
        let row: Vec<&str> = row.split_whitespace().collect();
        let column = match flow {
            Flow::Clean => 3,
            Flow::Deploy => 4,
            Flow::Service => 5,
        };
        let priority = row[column].parse().ok()?;
        let abortable = (row[3] != "-" && flow != Flow::Deploy).then_some(true);
        Some((row[0].to_owned(), row[1].to_owned(), priority, abortable))
    });
    steps.collect()
}

async fn check_lists(client: &AgentClient, agent: &Agent, document: &NodeDocument) {
    for flow in Flow::ALL {
        let get_steps = Ask::GetSteps {
            kind: flow,
            document: document.clone(),
        };
        let listed = client
            .run(agent, &get_steps)
            .await
            .unwrap()
            .steps(flow)
            .unwrap();
        let steps = listed.steps.iter().map(|step| {
            let step = step.to_map();
            let text = |key: &str| step[key].as_str().unwrap().to_owned();
            let abortable = step.get("abortable").and_then(Value::as_bool);
            let priority = step["priority"].as_u64().unwrap();
            (text("interface"), text("step"), priority, abortable)
        });
        // Ignore container steps. The agent lists them only if podman or docker happens to be
        // installed on this host.
        let steps = steps.filter(|(_, step, ..)| !step.contains("container"));
        assert_eq!(steps.collect::<BTreeSet<_>>(), expected(flow), "{flow:?}");
    }
}

/// Checks that the real agent reports two kinds of failure in the form that a conductor expects: a
/// failed image download, and changed hardware manager versions, after which the steps must be
/// listed again.
async fn check_failures(
    client: &AgentClient,
    agent: &Agent,
    write: &(dyn Fn(&str, Json) -> Ask + Sync),
) {
    let gone = {
        let listener = TcpListener::bind((HOST, 0)).await.unwrap();
        format!("http://{}/", listener.local_addr().unwrap())
    };
    let stranger = format!("http://{HOST}:6385/missing");
    for (url, kind) in [
        (gone, "CommandExecutionError"),
        (stranger, "ImageDownloadFatalError"),
    ] {
        client.run(agent, &write(&url, Json::EMPTY)).await.unwrap();
        let state = newest(client, agent).await.state;
        let CommandState::Failed(failure) = &state else {
            panic!("{state:?}");
        };
        assert_eq!(&*failure.kind, kind, "{failure}");
    }
    let other = object(&json!({ "generic_hardware_manager": "0" }));
    client.run(agent, &write("", other)).await.unwrap();
    let state = newest(client, agent).await.state;
    assert_eq!(state, CommandState::VersionMismatch);
}

/// Deploys a partition image with the `instance_info` that Nova would set. Then rebuilds the
/// instance while preserving its ephemeral partition, and makes the disk bootable.
async fn check_partition_image(
    rig: &Fixture,
    client: &AgentClient,
    agent: &Agent,
    device: &str,
    attempt: &Attempt,
    files: &str,
) {
    let dir = rig.dir.path();
    let shell = |script: &str| String::from_utf8(sh(dir, script)).unwrap();
    shell(include_str!("../agent/root.sh"));
    let run = async |command: Ask| {
        client.run(agent, &command).await.unwrap();
        let done = newest(client, agent).await;
        assert!(matches!(done.state, CommandState::Succeeded(_)), "{done:?}");
        done
    };
    let mut ephemeral = BTreeSet::new();
    for preserve in ["False", "True"] {
        let info = json!({
            "image_source": format!("file://{}/root.img", dir.display()), "image_type": "partition", "deploy_boot_mode": "bios",
            "root_gb": "2", "swap_mb": "16", "ephemeral_gb": "1", "preserve_ephemeral": preserve,
        });
        let image = rig.prepare(info.clone()).await.unwrap();
        let address = |item| format!("{files}{}", Files::path(attempt, item, Some(&image))).into();
        let write = WriteImage {
            id: "root".into(),
            image: image.served_at(address(Item::Image)),
        };
        let node = object(&json!({ "uuid": NODE, "properties": {}, "instance_info": info }));
        let document = NodeDocument {
            node,
            ports: Vec::new(),
        };
        let kind = Flow::Deploy;
        let listed = run(Ask::GetSteps {
            kind,
            document: document.clone(),
        })
        .await;
        let version = listed.steps(kind).unwrap().version;
        let step = object(
            &json!({ "interface": "deploy", "step": "write_image", "args": write.args("node") }),
        );
        run(Ask::ExecuteStep {
            kind,
            step,
            secrets: WriteImage::secrets(Some(small_drive())),
            version,
            document,
        })
        .await;
        let labels = shell(&format!("blkid -p -s LABEL -o value {device}p?"));
        assert_eq!(labels, "ephemeral0\nswap1\nconfig-2\nroot\n");
        ephemeral.insert(shell(&format!("blkid -p -s UUID {device}p1")));
    }
    assert_eq!(ephemeral.len(), 1, "the same file system");
    let sizes = shell(&format!("lsblk -nro SIZE {device}p[124]"));
    assert_eq!(sizes, "1G\n16M\n2G\n");
    let mut uuids = run(Ask::GetPartitionUuids).await.partition_uuids().unwrap();
    let install = Ask::boot_partitions(&uuids, BootMode::Bios).unwrap();
    run(install.unwrap()).await;
    uuids.remove("root uuid");
    assert!(Ask::boot_partitions(&uuids, BootMode::Bios).is_err());
    let calls = shell(&format!("debugfs -R 'cat /calls' {device}p4"));
    assert!(calls.contains(&format!("grub-install {device}")), "{calls}");
}

async fn newest(client: &AgentClient, agent: &Agent) -> CommandReport {
    for _ in 0..600 {
        let newest = client.commands(agent).await.unwrap().pop().unwrap();
        if newest.state != CommandState::Running {
            return newest;
        }
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    panic!("the step does not end");
}

/// What the test does once it has started itself again in a namespace without disks.
#[tokio::main]
async fn inside() {
    let rig = Fixture::new(WebOptions {
        silence_max: Duration::from_secs(10),
        ..short_timeouts()
    });
    let file = rig.dir.path().join("disk");
    std::fs::File::create(&file)
        .unwrap()
        .set_len(5 << 30)
        .unwrap();
    let loop_device = Command::new("losetup")
        .args(["-f", "--show", "-P"])
        .arg(&file)
        .output()
        .unwrap();
    assert!(loop_device.status.success(), "{loop_device:?}");
    let device = String::from_utf8(loop_device.stdout)
        .unwrap()
        .trim()
        .to_owned();
    let result = tokio::spawn(deploy(rig, device.clone())).await;
    drop(Command::new("losetup").arg("-d").arg(&device).status());
    result.unwrap();
}

/// Has the agent install a bootable container. `tests/agent/podman` stands in for Podman.
async fn check_container(
    rig: &Fixture,
    client: &AgentClient,
    agent: &Agent,
    device: &str,
    document: &NodeDocument,
) {
    let install = InstallContainer {
        source: "oci://registry.example/os/fedora:42".into(),
        login: Some(Secret::new("dXNlcjpwdw==".into())),
    };
    let step =
        json!({"interface": "deploy", "step": "execute_bootc_install", "args": install.args()});
    let list = Ask::GetSteps {
        kind: Flow::Deploy,
        document: document.clone(),
    };
    let listed = client.run(agent, &list).await.unwrap();
    let command = Ask::ExecuteStep {
        kind: Flow::Deploy,
        step: object(&step),
        secrets: install.secrets(Some(small_drive())),
        version: listed.steps(Flow::Deploy).unwrap().version,
        document: document.clone(),
    };
    client.run(agent, &command).await.unwrap();
    let done = newest(client, agent).await;
    assert!(matches!(done.state, CommandState::Succeeded(_)), "{done:?}");
    let calls = std::fs::read_to_string(rig.dir.path().join("podman.log")).unwrap();
    for expected in [
        r#"{"auths": {"registry.example": {"auth": "dXNlcjpwdw=="}}}"#,
        "registry.example/os/fedora:42 bootc install to-disk",
    ] {
        assert!(calls.contains(expected), "{calls}");
    }
    let label = sh(
        rig.dir.path(),
        &format!("blkid -p -o value -s LABEL {device}p2"),
    );
    assert_eq!(label, b"config-2\n");
}

async fn deploy(rig: Fixture, device: String) {
    let source = rig.dir.path().join("a.raw");
    std::fs::write(&source, disk()).unwrap();
    let image = rig
        .prepare(json!({ "image_source": format!("file://{}", source.display()) }))
        .await
        .unwrap();
    let attempt = Attempt {
        node: NODE,
        name: None,
        key: "a-key".into(),
        agent_key: Some(Secret::new("of-the-agent".into())),
        image: BootImage::Iso(BootFile::File("/nowhere".into())),
        parameters: Parameters::default(),
        config_drive: None,
    };
    let image_path = Files::path(&attempt, Item::Image, Some(&image));
    let serving = rig.serve("10.9.9.1:0", attempt.clone()).await;

    let mut heartbeats = api().await;
    let _process = start_agent(rig.dir.path(), &device);
    let heartbeat = tokio::time::timeout(Duration::from_secs(60), heartbeats.recv()).await;
    let Ok(Some(heartbeat)) = heartbeat else {
        let log = std::fs::read_to_string(rig.dir.path().join("agent.log")).unwrap();
        panic!("no heartbeat:\n{log}");
    };
    let text = |key: &str| Box::<str>::from(heartbeat[key].as_str().unwrap());
    let agent = Agent {
        node: NODE,
        url: text("callback_url"),
        certificate: Some(text("agent_verify_ca")),
        token: Secret::new(text("agent_token")),
    };
    assert!(agent.url.starts_with("https://"));
    let client = AgentClient::new(AgentOptions::default());

    let document = NodeDocument {
        node: object(
            &json!({ "uuid": NODE.to_string(), "properties": {}, "instance_info": {}, "driver_internal_info": {} }),
        ),
        ports: Vec::new(),
    };
    let get_steps = Ask::GetSteps {
        kind: Flow::Deploy,
        document: document.clone(),
    };
    let listed = client
        .run(&agent, &get_steps)
        .await
        .unwrap()
        .steps(Flow::Deploy)
        .unwrap();
    assert!(
        listed
            .steps
            .iter()
            .any(|step| step.text().contains("write_image"))
    );

    let large = large_drive(rig.dir.path());
    let write = WriteImage {
        id: "a.raw".into(),
        image: image.served_at(format!("http://{}{image_path}", serving.address).into()),
    };
    let write = Ask::ExecuteStep {
        kind: Flow::Deploy,
        step: object(
            &json!({ "interface": "deploy", "step": "write_image", "args": write.args(&NODE.to_string()) }),
        ),
        secrets: WriteImage::secrets(Some(large)),
        version: listed.version.clone(),
        document: document.clone(),
    };
    check_lists(&client, &agent, &document).await;
    let write_command = |url: &str, version: Json| {
        let write = WriteImage {
            id: "b.raw".into(),
            image: unknown_image(url),
        };
        Ask::ExecuteStep {
            kind: Flow::Deploy,
            step: object(
                &json!({ "interface": "deploy", "step": "write_image", "args": write.args(&NODE.to_string()) }),
            ),
            secrets: WriteImage::secrets(None),
            version: if version.is_empty() {
                listed.version.clone()
            } else {
                version
            },
            document: document.clone(),
        }
    };
    check_failures(&client, &agent, &write_command).await;
    let started = client.run(&agent, &write).await.unwrap();
    assert_eq!(started.state, CommandState::Running);
    let second = client.run(&agent, &write).await.unwrap_err();
    assert!(second.is_busy(), "{second}");
    let done = newest(&client, &agent).await;
    let log = || std::fs::read_to_string(rig.dir.path().join("agent.log")).unwrap();
    assert!(
        matches!(done.state, CommandState::Succeeded(_)),
        "{done:?}\n{}",
        log()
    );
    assert_eq!(
        done.step(Flow::Deploy).unwrap().to_map()["step"],
        "write_image"
    );

    // The disk holds the image, followed by a partition with the config drive. The first sector is
    // not compared, because adding that partition changed the partition table.
    let mut written = vec![0; disk().len()];
    std::fs::File::open(&device)
        .unwrap()
        .read_exact(&mut written)
        .unwrap();
    assert!(written[512..] == disk()[512..]);
    let mut drive = vec![0; 33 << 10];
    std::fs::File::open(format!("{device}p2"))
        .unwrap()
        .read_exact(&mut drive)
        .unwrap();
    assert_eq!(&drive[32_769..32_774], b"CD001");
    let compare = format!("cmp -n $(stat -c %s large.iso) large.iso {device}p2");
    sh(rig.dir.path(), &compare);
    assert!(
        serving
            .fetches
            .lock()
            .unwrap()
            .iter()
            .any(|fetch| fetch.item == Item::Image && fetch.is_over)
    );

    assert!(
        client
            .run(&agent, &Ask::GetPartitionUuids)
            .await
            .unwrap()
            .partition_uuids()
            .is_some_and(|uuids| Ask::boot_partitions(&uuids, BootMode::Uefi) == Ok(None))
    );
    assert!(matches!(
        client.run(&agent, &Ask::Sync).await.unwrap().state,
        CommandState::Succeeded(_)
    ));
    let commands = client.commands(&agent).await.unwrap().into_iter();
    let repeated = String::from_iter(commands.filter_map(|command| match command.state {
        CommandState::Succeeded(result) => Some(result.to_string()),
        _ => None,
    }));
    assert!(repeated.contains("image_info") && !repeated.contains(GZIP_IN_BASE64));
    let logs = client
        .run(&agent, &Ask::CollectSystemLogs)
        .await
        .unwrap()
        .system_logs()
        .unwrap();
    assert!(logs.starts_with(b"\x1f\x8b"));
    let files = format!("http://{}", serving.address);
    check_partition_image(&rig, &client, &agent, &device, &attempt, &files).await;
    check_container(&rig, &client, &agent, &device, &document).await;
    assert!(log().contains("Executing deploy step"));
    assert!(!log().contains(GZIP_IN_BASE64), "the log has a drive");
    let stranger = Agent {
        token: Secret::new("wrong".into()),
        ..agent.clone()
    };
    let refused = client.commands(&stranger).await.unwrap_err();
    assert_eq!(refused.trouble, AgentErrorKind::TokenRefused);

    client.run(&agent, &Ask::Lockdown).await.unwrap();
    let impatient = AgentClient::new(AgentOptions {
        attempts_max: 1,
        ..AgentOptions::default()
    });
    for _ in 0..100 {
        if impatient
            .commands(&agent)
            .await
            .is_err_and(|error| matches!(error.trouble, AgentErrorKind::Unreachable { .. }))
        {
            return;
        }
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    panic!("the agent goes on answering");
}
