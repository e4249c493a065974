//! The HTTP API of the simulated deploy agent. It imitates `ironic_python_agent/api/app.py` and
//! `extensions/base.py` of the real agent.

use super::super::Guest;
use super::super::boot::{get, send_request};
use super::inventory;
use super::version::AgentVersion;
use crate::activity::Event;
use crate::disk::Disk;
use baton_model::hardware::root_device::choice::{Choice, choose, hints_in};
use bytes::Bytes;
use http_body_util::{BodyExt as _, Full, Limited};
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::{Method, Request, Response};
use hyper_util::rt::TokioIo;
use serde_json::{Value, json};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::net::TcpListener;
use tokio::sync::Notify;
use tokio::time::sleep;
use tokio_rustls::TlsAcceptor;
use tokio_util::either::Either;
use uuid::Uuid;

/// Maximum size of a command's request body, which can have a config drive of 96 MiB.
const BODY_BYTES_MAX: usize = 128 << 20;
/// Number of attempts to download an image, as in the real agent. The real agent pauses for 10 s
/// between attempts; the simulation pauses only for `DOWNLOAD_PAUSE`.
const DOWNLOADS_MAX: u32 = 10;
const DOWNLOAD_PAUSE: Duration = Duration::from_millis(200);
/// How long the API still responds after the command `system.lockdown` (see `serve_ipa_api` in the
/// real agent's `agent.py`).
const LOCKDOWN_DELAY: Duration = Duration::from_millis(100);

/// The error of a command, as the API returns it.
struct Failure {
    kind: &'static str,
    code: u16,
    message: &'static str,
    details: String,
}

enum State {
    Running,
    Succeeded(Value),
    Failed(Failure),
    Mismatch(Failure),
}

/// A command that the agent has received.
struct Command {
    id: Uuid,
    name: String,
    state: State,
}

pub(super) struct Agent {
    pub(super) version: AgentVersion,
    pub(super) token: String,
    /// How long a step takes.
    pub(super) step: Duration,
    commands: Mutex<Vec<Command>>,
    /// The newest command, if it is asynchronous and has not started to run yet.
    work: Mutex<Option<Value>>,
    begun: Notify,
    pub(super) ended: Notify,
    lockdown: Notify,
    has_addition: bool,
    jump: Notify,
}

impl Agent {
    pub(super) fn new(
        version: AgentVersion,
        token: String,
        step: Duration,
        has_addition: bool,
    ) -> Self {
        Self {
            version,
            token,
            step,
            commands: Mutex::default(),
            work: Mutex::default(),
            begun: Notify::new(),
            ended: Notify::new(),
            lockdown: Notify::new(),
            has_addition,
            jump: Notify::new(),
        }
    }

    /// Waits until a `system.lockdown` command requires the agent to stop its API and its
    /// heartbeats. The machine stays on.
    pub(super) async fn locked_down(&self) {
        self.lockdown.notified().await;
        sleep(LOCKDOWN_DELAY).await;
    }

    /// Waits until the installed kernel takes the place of the ramdisk's.
    pub(super) async fn jumped(&self) {
        self.jump.notified().await;
        sleep(LOCKDOWN_DELAY).await;
    }

    fn commands(&self) -> MutexGuard<'_, Vec<Command>> {
        self.commands.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn work(&self) -> MutexGuard<'_, Option<Value>> {
        self.work.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) async fn serve(
        self: &Arc<Self>,
        listener: TcpListener,
        tls: Option<TlsAcceptor>,
        guest: &Guest,
    ) {
        let mut connections = tokio::task::JoinSet::new();
        while let Ok((stream, _)) = listener.accept().await {
            let (agent, tls, guest) = (Arc::clone(self), tls.clone(), guest.clone());
            connections.spawn(async move {
                let stream = match tls {
                    None => Either::Left(stream),
                    Some(tls) => match tls.accept(stream).await {
                        Ok(stream) => Either::Right(stream),
                        Err(_) => return,
                    },
                };
                let service = service_fn(|request| agent.handle(request, &guest));
                let served = http1::Builder::new().serve_connection(TokioIo::new(stream), service);
                // Errors are expected: the conductor closes its connections without notice.
                drop(served.await);
            });
            while connections.try_join_next().is_some() {}
        }
    }

    async fn handle(
        &self,
        request: Request<Incoming>,
        guest: &Guest,
    ) -> Result<Response<Full<Bytes>>, hyper::Error> {
        let query = request.uri().query().unwrap_or_default().to_owned();
        let is_allowed = query.split('&').any(|pair| {
            pair.strip_prefix("agent_token=")
                .is_some_and(|token| token == self.token)
        });
        let is_command = request.method() == Method::POST;
        let id = request.uri().path().strip_prefix("/v1/commands/");
        let id = id.filter(|id| !id.is_empty()).map(str::to_owned);
        let body = Limited::new(request.into_body(), BODY_BYTES_MAX)
            .collect()
            .await;
        let body = body.map(|body| body.to_bytes()).unwrap_or_default();
        let (status, reply) = if !is_allowed && (is_command || self.version.guards_list()) {
            (401, fault("401 Unauthorized: Token invalid."))
        } else if is_command {
            let command = serde_json::from_slice(&body).unwrap_or_default();
            self.begin(&command, guest)
        } else if let Some(id) = id {
            let commands = self.commands();
            let found = commands
                .iter()
                .map(Command::to_json)
                .find(|command| command["id"] == id);
            found.map_or_else(
                || (404, fault("Command Result not found.")),
                |found| (200, found),
            )
        } else {
            let commands = self.commands();
            let all: Vec<Value> = commands.iter().map(Command::to_json).collect();
            (200, json!({ "commands": all }))
        };
        let mut response = Response::new(Full::new(Bytes::from(reply.to_string())));
        *response.status_mut() = status.try_into().unwrap_or_default();
        response.headers_mut().insert(
            "content-type",
            hyper::header::HeaderValue::from_static("application/json"),
        );
        Ok(response)
    }

    /// Starts a command, and returns the status and body of the response.
    fn begin(&self, command: &Value, guest: &Guest) -> (u16, Value) {
        let mut commands = self.commands();
        if let Some(last) = commands.last()
            && matches!(last.state, State::Running)
        {
            let text = format!("Agent is busy: executing command {}", last.name);
            return (409, fault(&text));
        }
        let full = command["name"].as_str().unwrap_or_default();
        let Some((extension, name)) = full.split_once('.') else {
            let text = "Invalid command: Command name must be of the form <extension>.<name>";
            return (400, fault(text));
        };
        let flow = name.split('_').nth(1).unwrap_or_default();
        let is_service = flow == "service" && self.version == AgentVersion::V9;
        let lacks_system = extension == "system" && !self.version.locks_down();
        let lacks_addition = extension == "baton" && !self.has_addition;
        let state = match name {
            // The imitated agent does not have the requested extension.
            _ if is_service || lacks_system || lacks_addition => {
                let text = format!("Not found: Extension with id {extension} not found.");
                return (404, fault(&text));
            }
            "get_clean_steps" | "get_deploy_steps" | "get_service_steps" => {
                State::Succeeded(self.version.list(flow))
            }
            "execute_clean_step"
            | "execute_deploy_step"
            | "execute_service_step"
            | "install_bootloader"
            | "finalize_rescue"
            | "power_off" => {
                *self.work() = Some(command.clone());
                self.begun.notify_one();
                State::Running
            }
            "get_partition_uuids" => State::Succeeded(json!({ "root uuid": "0x2ea4bdf1" })),
            "lockdown" => {
                guest.record(Event::Lockdown);
                self.lockdown.notify_one();
                State::Succeeded(Value::Null)
            }
            "load_kernel" => State::Succeeded(json!({ "refusal": null })),
            "start_kernel" => {
                self.jump.notify_one();
                State::Succeeded(json!({ "refusal": null }))
            }
            "sync" => State::Succeeded(Value::Null),
            "get_hardware_info" => State::Succeeded(inventory(guest)),
            "collect_system_logs" => State::Succeeded(json!({ "system_logs": LOGS })),
            other => {
                let text = format!("Invalid command: Unknown command: {other}");
                return (400, fault(&text));
            }
        };
        let command = Command {
            id: Uuid::new_v5(
                &Uuid::nil(),
                format!("{} {}", self.token, commands.len()).as_bytes(),
            ),
            name: name.to_owned(),
            state,
        };
        let shown = command.to_json();
        commands.push(command);
        (200, shown)
    }

    /// Runs the asynchronous commands, one after another.
    pub(super) async fn run_commands(&self, guest: &Guest) {
        loop {
            self.begun.notified().await;
            let Some(command) = self.work().take() else {
                continue;
            };
            let state = self.run(&command, guest).await;
            if let Some(last) = self.commands().last_mut() {
                last.state = state;
            }
            self.ended.notify_one();
        }
    }

    async fn run(&self, command: &Value, guest: &Guest) -> State {
        let params = &command["params"];
        let name = command["name"].as_str().unwrap_or_default();
        if name.ends_with("power_off") {
            guest.power_off();
        }
        let flow = name.split('.').next().unwrap_or_default();
        let step = &params["step"];
        if step.is_null() {
            return State::Succeeded(Value::Null);
        }
        let used = &params[format!("{flow}_version")];
        let managers = self.version.managers();
        if !used.is_null() && *used != managers {
            return State::Mismatch(Failure {
                kind: "VersionMismatch",
                code: 409,
                message: "Hardware managers version mismatch, reload agent with correct version",
                details: format!("Current versions: {managers}, versions used by ironic: {used}"),
            });
        }
        let step_name = || step["step"].as_str().unwrap_or_default().to_owned();
        guest.record(Event::StepStarted { step: step_name() });
        sleep(self.step).await;
        if let Err(details) = install(params).await {
            return State::Failed(Failure::of_deployment(details));
        }
        let image = &step["args"]["image_info"];
        let result = match image["urls"][0].as_str() {
            Some(url) => match write(self.version, url, params, guest).await {
                Ok(device) => json!({
                    "result": format!(
                        "prepare_image: image ({}) written to device {device} root_uuid=0x2ea4bdf1",
                        image["id"].as_str().unwrap_or_default()
                    ),
                }),
                Err(failure) => return State::Failed(failure),
            },
            // The agent returns the RAID configuration that it has created (`hardware.py`,
            // `_do_create_configuration`).
            None if step["step"] == "create_configuration" => {
                params["node"]["target_raid_config"].clone()
            }
            None if step["step"] == "apply_configuration" => step["args"]["raid_config"].clone(),
            // The result has a key for each disk that is not skipped (`erase_devices`).
            None if step["step"] == "erase_devices" => {
                let disks = inventory(guest)["disks"].take();
                let skipped = &params["node"]["properties"]["skip_block_devices"];
                let disks = disks.as_array().into_iter().flatten();
                let erased = disks.filter(|disk| {
                    choose(std::slice::from_ref(*disk), None, skipped) != Choice::NoDisk
                });
                erased
                    .map(|disk| (disk["name"].as_str().unwrap_or_default(), Value::Null))
                    .collect()
            }
            None => Value::Null,
        };
        if step["interface"] == "raid" {
            let mut volumes = result["logical_disks"].as_array().into_iter().flatten();
            let has_root_mirror =
                volumes.any(|one| one["controller"] == "software" && one["is_root_volume"] == true);
            guest.change_disk(|disk| disk.has_root_mirror = has_root_mirror);
        }
        if step_name().starts_with("erase_devices") {
            guest.change_disk(Disk::erase);
        }
        guest.record(Event::StepFinished { step: step_name() });
        State::Succeeded(json!({
            format!("{flow}_result"): result, format!("{flow}_step"): step,
        }))
    }
}

/// A `.tar.gz` in base64. Its `journal` has the line `Command line: ipa-agent-token=s3cret`.
const LOGS: &str = "H4sIAAAAAAACA8vKLy3KS8xhoCUwAAIzExMwDQTotIGBiSmCDRY3NzYxZFAwYKADKC0uSSwCWskwMoFz\
    fm5uYl6KQk5mXqqVQmZBom5iempeiW5JfnZqnm2xcXJRagkXwygYBaNgFIyC4QYAZTfBGgAIAAA=";

/// Writes the image at `url` and the config drive to the root disk, and returns its name.
async fn write(
    version: AgentVersion,
    url: &str,
    params: &Value,
    guest: &Guest,
) -> Result<String, Failure> {
    let device = root_disk(&params["node"], guest)?;
    download(version, url).await?;
    let drive = config_drive(params).await;
    let drive = drive.map_err(Failure::of_deployment)?;
    guest.change_disk(|disk| disk.write(&device, drive.as_deref()));
    Ok(device)
}

/// The simulated machine lists no RAID volume but a root mirror, and takes the first disk for them.
fn root_disk(node: &Value, guest: &Guest) -> Result<String, Failure> {
    let fields = |key: &str| node[key].as_object().cloned().unwrap_or_default();
    let hints = hints_in(&fields("instance_info"), &fields("properties"));
    let disks = inventory(guest)["disks"]
        .as_array()
        .cloned()
        .unwrap_or_default();
    let skipped = &node["properties"]["skip_block_devices"];
    match choose(&disks, hints.as_ref(), skipped) {
        Choice::Disk(disk) => Ok(disk["name"].as_str().unwrap_or_default().to_owned()),
        Choice::NoDisk if node["raid_config"]["logical_disks"][0].is_null() => Err(Failure {
            kind: "DeviceNotFound",
            code: 404,
            message: "Error finding the disk or partition device to deploy the image onto",
            details: "No suitable device was found for deployment".to_owned(),
        }),
        Choice::NoDisk | Choice::Unknown => Ok("/dev/sda".to_owned()),
    }
}

/// Returns an argument of the step in these parameters of a command. The step gets its `args`, and
/// the parameters beside it (`extensions/deploy.py`).
fn argument<'a>(params: &'a Value, name: &str) -> Option<&'a Value> {
    params["step"]["args"]
        .get(name)
        .or_else(|| params.get(name))
}

/// Returns the config drive of a step. The real agent tries a URL only once (`partition_utils.py`).
async fn config_drive(params: &Value) -> Result<Option<Bytes>, String> {
    let failed = |error| format!("Can't download the configdrive content from {error}");
    match argument(params, "configdrive").and_then(Value::as_str) {
        Some(url) if url.contains("://") => get(url).await.map(Some).map_err(failed),
        text => Ok(text.map(|text| Bytes::copy_from_slice(text.as_bytes()))),
    }
}

/// Downloads an image and discards it.
async fn download(version: AgentVersion, url: &str) -> Result<(), Failure> {
    let mut tries = 1;
    loop {
        let failure = match send_request(Method::GET, url, None, true).await {
            Ok((200, _)) => return Ok(()),
            Ok((status, _)) => Failure {
                kind: if status < 500 {
                    version.missing_image()
                } else {
                    "ImageDownloadError"
                },
                code: 500,
                message: "Error downloading image",
                details: format!(
                    "Download of image failed: Received status code {status} from {url}, expected 200."
                ),
            },
            // The request got no response. In the real agent, the HTTP library then raises an
            // exception that the handlers for download errors do not catch. So the error is
            // reported as a generic `CommandExecutionError`.
            Err(error) => Failure {
                kind: "CommandExecutionError",
                code: 500,
                message: "Command execution failed",
                details: format!("HTTPConnectionPool: Max retries exceeded with url: {error}"),
            },
        };
        if tries >= DOWNLOADS_MAX {
            return Err(failure);
        }
        tries += 1;
        sleep(DOWNLOAD_PAUSE).await;
    }
}

/// Imitates how the steps that install CoreOS or a container read their input. The container is not
/// pulled.
async fn install(params: &Value) -> Result<(), String> {
    let (step, node) = (&params["step"], &params["node"]);
    match step["step"].as_str().unwrap_or_default() {
        "install_coreos" if node["instance_info"]["configdrive"].is_string() => {
            Err("the config drive is a text, and JSON data is needed".to_owned())
        }
        "execute_bootc_install" => {
            let needed = ["image_source", "configdrive", "oci_pull_secret"];
            if let Some(key) = needed
                .into_iter()
                .find(|key| argument(params, key).is_none())
            {
                return Err(format!("TypeError: missing required argument '{key}'"));
            }
            config_drive(params).await.map(drop)
        }
        _ => Ok(()),
    }
}

fn fault(text: &str) -> Value {
    json!({ "faultcode": "Client", "faultstring": text })
}

impl Command {
    fn to_json(&self) -> Value {
        let (status, result, error) = match &self.state {
            State::Running => ("RUNNING", Value::Null, Value::Null),
            State::Succeeded(result) => ("SUCCEEDED", result.clone(), Value::Null),
            State::Failed(failure) => ("FAILED", Value::Null, failure.to_json()),
            State::Mismatch(failure) => ("CLEAN_VERSION_MISMATCH", Value::Null, failure.to_json()),
        };
        json!({
            "id": self.id, "command_name": self.name, "command_status": status, "command_error": error,
            "command_result": result,
        })
    }
}

impl Failure {
    const fn of_deployment(details: String) -> Self {
        Self {
            kind: "DeploymentError",
            code: 500,
            message: "Deploy step failed",
            details,
        }
    }

    fn to_json(&self) -> Value {
        json!({
            "type": self.kind, "code": self.code, "message": self.message, "details": self.details,
        })
    }
}
