//! The bulk action `deploy`: takes a machine from any state to `active`, with the requests that an
//! operator would send.
//!
//! Each request is chosen from the node's record alone, so the same action continues after an
//! interruption. `instance_info` has a digest of what was asked for. It tells a deployment of this
//! action from the instance of somebody else.

use super::Admin;
use super::first_boot::{self, Tool};
use super::forward::Forwarder;
use super::lines::{self, Failure, Item, Limits, Progress};
use super::wait::{self, RETRY_INTERVAL};
use crate::admin::error::AdminError;
use axum::http::{Method, StatusCode};
use axum::response::Response;
use baton_model::hardware::DeployInterface::{Autodetect, Direct, Fake};
use baton_model::hardware::{InspectInterface, PowerDriver, Provided, Slot, Validation, validate};
use baton_model::ids::{NodeId, WallMs};
use baton_model::json::Json;
use baton_model::node::provision::{ProvisionState as State, Verb};
use baton_model::node::record::NodeRecord;
use baton_model::object::Kind;
use data_encoding::HEXLOWER;
use serde::Deserialize;
use serde_json::{Map, Value, json};
use sha2::{Digest as _, Sha256};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// The key of the digest in `instance_info`, which an undeployment clears.
const DIGEST: &str = "baton_deploy_digest";

/// Keys of `instance_info` that describe an image, and are wrong for any other.
const OF_IMAGE: [&str; 7] = [
    "image_checksum",
    "image_os_hash_algo",
    "image_os_hash_value",
    "image_disk_format",
    "image_type",
    "kernel",
    "ramdisk",
];

/// How long a request is retried. `max_concurrent_deploy` refuses it until another deployment has
/// ended, which takes less than this.
const RETRY_LIMIT: Duration = Duration::from_secs(3600);

/// `deploy` in the body of the bulk action.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Request {
    image: String,
    checksum: Option<String>,
    ssh_keys: Vec<String>,
    first_boot: Option<Tool>,
    #[serde(default)]
    overwrite: bool,
    /// Checks the image and the nodes, and changes nothing.
    #[serde(default)]
    dry_run: bool,
}

/// Whether the machine has, or is getting, a system that somebody may want to keep. A failed
/// deployment counts, because it can be a rebuild that has not touched the disk.
pub(super) fn has_instance(node: &NodeRecord) -> bool {
    let state = node.provision_state;
    let has_failed = matches!(state, State::DeployFailed | State::Error);
    node.instance_uuid.is_some() || !state.is_vacant() || has_failed
}

/// What to do next with a node on which no work is running.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Step {
    Send(Verb),
    SetImage,
}

/// What the action has done with one machine.
#[derive(Default)]
struct History {
    /// The requests that were accepted.
    steps: Vec<Step>,
    /// Work has run since the action began, so a failure is news and not a reason to try again.
    has_waited: bool,
    /// The deployment may have begun, so an instance with the same digest is the result.
    may_have_deployed: bool,
}

/// What is deployed.
struct Wanted {
    /// The new keys of `instance_info`.
    info: Map<String, Value>,
    keys: Vec<String>,
    tool: Tool,
    overwrite: bool,
    dry_run: bool,
}

impl Wanted {
    fn new(request: Request) -> Result<Self, String> {
        let image = request.image.trim();
        let keys = first_boot::ssh_keys(&request.ssh_keys)?;
        let tool = request.first_boot.unwrap_or_else(|| Tool::of_image(image));
        let digest = Sha256::digest(json!([image, keys, tool == Tool::Ignition]).to_string());
        let mut info = Map::new();
        info.insert("image_source".to_owned(), image.into());
        info.insert(DIGEST.to_owned(), HEXLOWER.encode(&digest[..16]).into());
        if let Some(checksum) = request.checksum.filter(|text| !text.trim().is_empty()) {
            info.insert("image_checksum".to_owned(), checksum.into());
        }
        Ok(Self {
            info,
            keys,
            tool,
            overwrite: request.overwrite,
            dry_run: request.dry_run,
        })
    }

    fn is_set_in(&self, node: &NodeRecord) -> bool {
        let info = node.instance_info.to_map();
        let is_same = |key| info.get(key) == self.info.get(key);
        is_same(DIGEST) && is_same("image_source")
    }

    /// Checks what the deployment will check, which comes too late for the disks.
    fn check_interfaces(&self, node: &NodeRecord, provided: Provided) -> Result<(), String> {
        let interface = &node.interfaces.deploy;
        if !matches!(interface, Direct | Autodetect | Fake) {
            let name = Slot::Deploy.implementation(&node.interfaces);
            return Err(format!(
                "its deploy interface `{name}` writes no disk image"
            ));
        }
        let mut node = node.clone();
        // An undeployment clears `instance_info`, which can have a boot mode.
        if has_instance(&node) {
            node.instance_info = Json::EMPTY;
        }
        provided.check_boot_mode(&node)?;
        node.instance_info = Json::from_map(&self.info);
        for slot in [Slot::Power, Slot::Boot, Slot::Deploy] {
            if let Validation::Bad(reason) = validate(&node, slot, provided) {
                return Err(reason.into());
            }
        }
        Ok(())
    }

    /// Returns the next step, or `None` if the machine is deployed.
    fn next(
        &self,
        node: &NodeRecord,
        has_port: bool,
        history: &History,
    ) -> Result<Option<Step>, Failure> {
        let state = node.provision_state;
        let did = |step| history.steps.contains(&step);
        let overwrites = self.overwrite && !history.may_have_deployed;
        if state == State::Active && self.is_set_in(node) && !overwrites {
            return Ok(None);
        }
        if history.has_waited && (state.is_failed() || state == State::Enroll) {
            let error = node.last_error.as_deref();
            return Err(error.unwrap_or(state.as_str()).into());
        }
        let is_retry =
            state == State::DeployFailed && node.instance_uuid.is_none() && self.is_set_in(node);
        let has_instance = has_instance(node) && !is_retry;
        let obstacle = if has_instance && !overwrites {
            Some("it has an instance, which only --overwrite replaces".to_owned())
        } else if node.protected {
            Some("it is protected".to_owned())
        } else if node.retired {
            Some("it is retired".to_owned())
        } else if node.maintenance {
            let reason = node.maintenance_reason.as_deref().unwrap_or("no reason");
            Some(format!("it is in maintenance: {reason}"))
        } else {
            None
        };
        if let Some(obstacle) = obstacle {
            return Err(Failure::skipped(obstacle));
        }
        let needs_inspection = !has_port
            && !did(Step::Send(Verb::Inspect))
            && node.interfaces.inspect != InspectInterface::NoInspect;
        // Its card may be a port of another node, which is then the same machine.
        if !has_port && !needs_inspection && PowerDriver::of(node).has_bmc() {
            return Err(NO_PORT.into());
        }
        let verb = match state {
            _ if has_instance && state.after(Verb::Delete).is_some() => Verb::Delete,
            _ if has_instance => {
                let text = format!("it is {state} and belongs to an instance or an allocation");
                return Err(Failure::skipped(text));
            }
            State::Manageable | State::InspectFailed if needs_inspection => Verb::Inspect,
            State::Enroll | State::InspectFailed | State::CleanFailed => Verb::Manage,
            State::Available if needs_inspection => Verb::Manage,
            State::Manageable => Verb::Provide,
            State::Available | State::DeployFailed if !did(Step::SetImage) => {
                return Ok(Some(Step::SetImage));
            }
            State::Available | State::DeployFailed if self.is_set_in(node) => Verb::Deploy,
            State::Available | State::DeployFailed => return Err(CHANGED.into()),
            _ => return Err(Failure::skipped(format!("it is in the state {state}"))),
        };
        if did(Step::Send(verb)) {
            return Err(CHANGED.into());
        }
        Ok(Some(Step::Send(verb)))
    }

    fn patch(&self, node: &NodeRecord) -> Value {
        let old = node.instance_info.to_map();
        let path = |key: &str| format!("/instance_info/{key}");
        let stale = OF_IMAGE.into_iter().filter(|key| old.contains_key(*key));
        let removed = stale.map(|key| json!({"op": "remove", "path": path(key)}));
        let added = self.info.iter();
        let added =
            added.map(|(key, value)| json!({"op": "add", "path": path(key), "value": value}));
        removed.chain(added).collect()
    }
}

const NO_PORT: &str =
    "it has no port: add its MAC address, and check that no other node is the same machine";

const CHANGED: &str = "somebody else has changed the node meanwhile";

struct Deployment {
    admin: Arc<Admin>,
    api: Forwarder,
    provided: Provided,
    wanted: Wanted,
}

impl Deployment {
    /// Whether the parent or a child of a node has an instance, whose power can depend on it.
    fn has_relative_in_use(&self, node: &NodeRecord) -> bool {
        let state = self.admin.ports.state.read();
        let parent = node.parent_node.and_then(|parent| state.node(parent));
        let mut relatives = state.children_of(node.id).chain(parent);
        relatives.any(|relative| has_instance(relative))
    }

    /// Returns the MAC addresses of a node, those for network boot first, and among equals the
    /// lowest, which usually is the first card. The order of the ports' UUIDs is random.
    fn macs(&self, node: NodeId) -> Vec<String> {
        let state = self.admin.ports.state.read();
        let ports = state.objects().of_node(node, Kind::Port, None);
        let mut ports: Vec<_> = ports.map(|port| port.body.to_map()).collect();
        let address = |port: &Map<String, Value>| Some(port.get("address")?.as_str()?.to_owned());
        ports.sort_by_key(address);
        ports.sort_by_key(|port| port.get("pxe_enabled") == Some(&Value::Bool(false)));
        ports.iter().filter_map(address).collect()
    }

    async fn one(&self, id: NodeId, progress: &Progress) -> Result<(), Failure> {
        let (wanted, mut history) = (&self.wanted, History::default());
        let mut deadline = None;
        loop {
            let mut node = wait::current(&self.admin, id).await?;
            if let Some(activity) = wait::activity(node.provision_state) {
                if wanted.dry_run {
                    return Err(Failure::skipped(format!("it is {activity}")));
                }
                history.has_waited = true;
                history.may_have_deployed |= activity == "deploying" && wanted.is_set_in(&node);
                node = wait::settled(&self.admin, id, progress).await?;
            }
            let macs = self.macs(id);
            let Some(step) = wanted.next(&node, !macs.is_empty(), &history)? else {
                let is_new = history.may_have_deployed;
                progress.report(if is_new { "active" } else { "already deployed" });
                return Ok(());
            };
            // What can fail without the machine fails before the machine is erased.
            if !wanted.overwrite && history.steps.is_empty() && self.has_relative_in_use(&node) {
                let text = "its parent or child node has an instance, so it needs --overwrite";
                return Err(Failure::skipped(text));
            }
            wanted.check_interfaces(&node, self.provided)?;
            let drive = first_boot::config_drive(&node, &macs, &wanted.keys, wanted.tool)?;
            if wanted.dry_run {
                progress.report("would be erased and deployed");
                return Ok(());
            }
            if progress.is_cancelled() {
                return Err("cancelled".into());
            }
            let sent = match step {
                Step::SetImage => {
                    let (path, patch) = (format!("/v1/nodes/{id}"), wanted.patch(&node));
                    self.api.request(Method::PATCH, &path, patch).await
                }
                Step::Send(verb) => {
                    let mut body = json!({"target": verb.as_str()});
                    if verb == Verb::Delete {
                        body["target"] = "undeploy".into();
                    } else if verb == Verb::Deploy {
                        body["configdrive"] = drive;
                        history.may_have_deployed = true;
                    }
                    let path = "states/provision";
                    self.api.send(Method::PUT, id, path, body).await
                }
            };
            match sent {
                Ok(_) => {
                    history.has_waited |= step != Step::SetImage;
                    history.steps.push(step);
                    deadline = None;
                }
                Err(refusal) => {
                    let now = Instant::now();
                    if !refusal.is_temporary() || now > *deadline.get_or_insert(now + RETRY_LIMIT) {
                        return Err(refusal.into());
                    }
                    if deadline == Some(now + RETRY_LIMIT) {
                        progress.report(&format!("waiting: {}", refusal.text));
                    }
                    sleep(RETRY_INTERVAL).await;
                }
            }
        }
    }
}

/// Checks the request, and starts the action. No machine is touched before the image is verified.
pub(super) fn start(
    admin: &Arc<Admin>,
    api: Forwarder,
    provided: Provided,
    limits: Limits,
    items: Vec<Item<Arc<NodeRecord>>>,
    request: Option<Request>,
) -> Result<Response, AdminError> {
    let missing = r#"Send "deploy": {"image": "<URL>", "ssh_keys": ["<key>"]}."#;
    let request = request.ok_or_else(|| AdminError::bad(missing))?;
    let mut wanted = Wanted::new(request).map_err(AdminError::bad)?;
    let images = admin.ports.images.clone().ok_or_else(|| {
        AdminError::conflict(
            "This conductor does not deploy: run `baton setup`, or set `[deploy] listen`.",
        )
    })?;
    let Some(first) = items.first().map(|item| &item.value) else {
        return Err(AdminError::bad("The selector matches no node."));
    };
    // The conductor downloads the image before the API has seen a request of this caller.
    let action = "baremetal:node:set_provision_state";
    if !api.may(&admin.ports.policy, action, first) {
        let text = format!("The policy does not allow you {action}.");
        return Err(AdminError::new(StatusCode::FORBIDDEN, text));
    }
    let mut sample = NodeRecord::new(first.id, first.driver.clone(), WallMs(0));
    sample.properties = first.properties.clone();
    sample.instance_info = Json::from_map(&wanted.info);
    let shared = Arc::clone(admin);
    lines::stream_after(admin, limits, items, async move {
        // With the digits, all machines get the same image even if its URL changes meanwhile.
        if let Some(digits) = images.check(sample).await? {
            let digits = digits.into_string().into();
            wanted.info.insert("image_checksum".to_owned(), digits);
        }
        let admin = shared;
        let deployment = Arc::new(Deployment {
            admin,
            api,
            provided,
            wanted,
        });
        Ok(move |node: Arc<NodeRecord>, progress: Progress| {
            let deployment = Arc::clone(&deployment);
            async move { deployment.one(node.id, &progress).await }
        })
    })
}
