//! The endpoints for the deploy agent, which runs in a machine while the machine is deployed,
//! cleaned or serviced (Ironic `api/controllers/v1/ramdisk.py`).
//!
//! These endpoints need no login: an agent authenticates with a token that is valid for its current
//! boot. Because anybody can call them, they must not reveal which nodes exist.

mod by_bmc;
mod refusal;

use super::nodes::node::unknown_machine;
use crate::cluster::{Change, Cluster, Handle, edited};
use crate::http::body::BODY_BYTES_MAX;
use crate::http::call::Call;
use crate::http::error::ApiError;
use crate::http::ident::parse_uuid;
use crate::http::origin::Origin;
use crate::http::query::parse_json;
use crate::http::reply::Reply;
use axum::http::StatusCode;
use baton_model::boot_report::{is_found_by_medium, list_macs};
use baton_model::command::Command;
use baton_model::ids::NodeId;
use baton_model::inspection::report;
use baton_model::json::{Json, members};
use baton_model::machine::Inventory;
use baton_model::mask::{Audience, MASK, mask};
use baton_model::nic;
use baton_model::node::edit::NodeEdit;
use baton_model::node::inspected::{InspectionInput, bmc_addresses, discovered};
use baton_model::node::provision::ProvisionState;
use baton_model::node::ramdisk::{Heartbeat, Ramdisk, allows_lookup, boots_iso, operator_iso_url};
use baton_model::node::record::NodeRecord;
use baton_model::object::Kind;
use baton_model::port::node::NodeRequest;
use baton_model::secret::is_same;
use baton_model::text::one_line;
use baton_model::url::Url;
use refusal::{ERROR_CHARS_MAX, Reason, Refusal};
use serde::de::IgnoredAny;
use serde_json::{Map, Value, json};
use std::sync::Arc;

/// Maximum number of MAC addresses in a lookup.
const MACS_MAX: usize = 64;

/// The microversion that introduced agent tokens.
const TOKENS: u16 = 62;

/// The keys of `properties`, `instance_info` and `driver_internal_info` that a lookup returns. The
/// agent repeats the lookup before it writes an image, and uses these keys to choose the disk and
/// its partition table (`hardware.py`, `get_os_install_device`; `utils.py`, `get_node_boot_mode`).
///
/// All other keys are withheld, because lookups are unauthenticated. The agent gets the whole node
/// with each command anyway.
const LOOKUP_KEYS: [&str; 4] = [
    "root_device",
    "skip_block_devices",
    "capabilities",
    "deploy_boot_mode",
];

fn for_lookup(field: &Json) -> Value {
    let mut map = field.to_map();
    map.retain(|key, _| LOOKUP_KEYS.contains(&key.as_str()));
    let mut shown = Value::Object(map);
    mask(&mut shown, Audience::Reader);
    shown
}

fn resource_not_found() -> ApiError {
    ApiError::not_found("Resource could not be found.")
}

fn token_to_give(node: &NodeRecord) -> Option<String> {
    Ramdisk::of(node)?.token_to_give(node).map(str::to_owned)
}

/// Reports a refusal, and returns the response, which is the same for all reasons.
fn refuse(cluster: &Cluster, origin: Origin, refusal: Refusal) -> ApiError {
    refusal.report(cluster, origin);
    resource_not_found()
}

/// Returns the token for a lookup; `None` if the agent needs none.
fn token_for(
    cluster: &Cluster,
    origin: Origin,
    call: &Call,
    node: &NodeRecord,
) -> Result<Option<String>, Reason> {
    let is_in_medium = boots_iso(node) && operator_iso_url(node).is_none();
    match token_to_give(node) {
        Some(_) if !call.version.has(TOKENS) => Err(Reason::TooOld),
        Some(_) if !origin.may_be_agent(cluster) => Err(Reason::ForeignNetwork),
        None if Ramdisk::is_booting(node) && !is_in_medium => Err(Reason::TokenTaken),
        token => Ok(token),
    }
}

/// `GET /v1/lookup`: returns the node of the agent's machine. Only the first lookup after the
/// machine's restart gets the agent token.
pub(crate) async fn lookup(cluster: Handle, origin: Origin, call: Call) -> Result<Reply, ApiError> {
    call.query.only(&["addresses", "node_uuid"])?;
    let macs: Vec<String> = call
        .query
        .list("addresses")
        .map(str::to_ascii_lowercase)
        .filter(|mac| mac.len() == 17)
        .take(MACS_MAX)
        .collect();
    let uuid = call.query.get("node_uuid");
    if macs.is_empty() && uuid.is_none() {
        return Err(ApiError::bad(
            "At least one of 'addresses' and 'node_uuid' parameters is required",
        ));
    }
    cluster.fresh().await?;
    let node = find(&cluster, uuid, &macs).map_err(|refusal| refuse(&cluster, origin, refusal))?;
    if token_to_give(&node).is_some() && Ramdisk::may_meet_earlier_agent(&node) {
        return Err(resource_not_found());
    }
    let token = token_for(&cluster, origin, &call, &node).unwrap_or_else(|reason| {
        Refusal::of(&node, reason).report(&cluster, origin);
        None
    });
    if token.is_some() {
        // Records in the Raft log that the token was handed out, so that a second lookup gets no
        // token, on any conductor.
        let id = node.id;
        cluster
            .change(None, format!("node {id}"), || {
                let node = cluster.state().node(id).cloned();
                let node = node
                    .filter(|node| token_to_give(node) == token)
                    .ok_or_else(resource_not_found)?;
                Ok(edited(&node, vec![NodeEdit::TokenGiven]))
            })
            .await?;
    }
    // The configuration for the agent. It omits `agent_containers`, which would override the
    // ramdisk's own container settings.
    let mut config = json!({
        "metrics": {
            "backend": "noop", "prepend_host": false, "prepend_uuid": false, "prepend_host_reverse": true,
            "global_prefix": null,
        },
        "metrics_statsd": {"statsd_host": "localhost", "statsd_port": 8125},
        "heartbeat_timeout": cluster.options().heartbeat_timeout.as_secs(),
        "agent_md5_checksum_enable": false,
        "disable_deep_image_inspection": false,
        "permitted_image_formats": ["raw", "gpt", "qcow2", "iso"],
        "agent_skip_bmc_detect": false,
        "enable_bios_bootloader_install": cluster.options().bios_bootloader,
        "tls_min_version": "1.3",
        "tls_cipher_suites": null,
    });
    if call.version.has(TOKENS) {
        config["agent_token"] = token.as_deref().unwrap_or(MASK).into();
        config["agent_token_required"] = true.into();
    }
    Ok(Reply::of(&json!({
        "node": {
            "uuid": node.id,
            "properties": for_lookup(&node.properties),
            "instance_info": for_lookup(node.instance_info.summary()),
            "driver_internal_info": for_lookup(&node.driver_internal_info),
            "links": call.links(&format!("nodes/{}", node.id)),
        },
        "config": config,
    })))
}

/// Returns the node with this UUID or, without a UUID, the node that has ports with these MAC
/// addresses. With `restrict_lookup`, the node must also be in a provision state in which an agent
/// is expected to run.
fn find(
    cluster: &Cluster,
    uuid: Option<&str>,
    macs: &[String],
) -> Result<Arc<NodeRecord>, Refusal> {
    let node = match uuid {
        Some(uuid) => named(cluster, uuid).ok_or(Refusal::unknown(Reason::UnknownNode))?,
        None => {
            let state = cluster.state();
            let nodes = macs.iter().filter_map(|mac| nic::node_of(&state, mac));
            let mut nodes: Vec<Arc<NodeRecord>> = nodes.cloned().collect();
            nodes.dedup_by_key(|node| node.id);
            if nodes.len() > 1 {
                let reason = Reason::SharedMacs(macs.to_vec());
                return Err(Refusal { nodes, reason });
            }
            let unknown = || Refusal::unknown(Reason::UnknownMacs(macs.to_vec()));
            nodes.pop().ok_or_else(unknown)?
        }
    };
    if cluster.options().restrict_lookup && !Ramdisk::is_expected(&node) {
        return Err(not_expected(&node));
    }
    Ok(node)
}

fn named(cluster: &Cluster, uuid: &str) -> Option<Arc<NodeRecord>> {
    cluster.state().node(NodeId(parse_uuid(uuid)?)).cloned()
}

fn not_expected(node: &Arc<NodeRecord>) -> Refusal {
    Refusal::of(node, Reason::NotExpected(node.provision_state))
}

const HEARTBEAT_ARGUMENTS: [&str; 6] = [
    "callback_url",
    "agent_token",
    "agent_version",
    "agent_verify_ca",
    "agent_status",
    "agent_status_message",
];
const NO_TLS: &str = "TLS is required by configuration";
const NO_VERSION: &str = "Agent did not transmit a version, and a version is required. Please update the agent being used.";

/// `POST /v1/heartbeat/{node}`: the agent reports that it is alive or has finished a command.
pub(crate) async fn heartbeat(
    cluster: Handle,
    origin: Origin,
    call: Call,
) -> Result<Reply, ApiError> {
    let result = forward_heartbeat(&cluster, &call).await;
    // A conflict only asks the agent to retry.
    if let Err(error) = &result
        && error.status.is_client_error()
        && error.status != StatusCode::CONFLICT
        && let Some(refusal) = heartbeat_refusal(&cluster, &call, error)
    {
        refusal.report(&cluster, origin);
    }
    result
}

/// Finds out why a heartbeat got `error`; `None` if that is normal. The token counts first, so that
/// only the node's agent can make baton blame its TLS or its version.
fn heartbeat_refusal(cluster: &Cluster, call: &Call, error: &ApiError) -> Option<Refusal> {
    let Some(node) = named(cluster, call.segment(0)) else {
        return Some(Refusal::unknown(Reason::UnknownNode));
    };
    let Some(ramdisk) = Ramdisk::of(&node) else {
        // Between two boots of an operation, the agent runs on until the machine restarts.
        return (!allows_lookup(node.provision_state)).then(|| not_expected(&node));
    };
    let Ok(arguments) = call.arguments(&HEARTBEAT_ARGUMENTS) else {
        return Some(Refusal::of(&node, Reason::Malformed));
    };
    let token = arguments.opt_text("agent_token").ok().flatten();
    let reason = match &*error.text {
        _ if !token.is_some_and(|token| is_same(token, ramdisk.token())) => {
            let is_restarting = ramdisk.url.is_none() && !Ramdisk::is_awaited(&node);
            (!is_restarting).then_some(Reason::WrongToken)?
        }
        NO_TLS => Reason::NoTls,
        NO_VERSION => Reason::TooOld,
        other => Reason::Other(other.to_owned()),
    };
    Some(Refusal::of(&node, reason))
}

async fn forward_heartbeat(cluster: &Cluster, call: &Call) -> Result<Reply, ApiError> {
    let arguments = call.arguments(&HEARTBEAT_ARGUMENTS)?;
    cluster.fresh().await?;
    // Heartbeats are also accepted while no operation is running on the node, because the option
    // `fast_track` leaves the agent running between operations.
    let node = named(cluster, call.segment(0))
        .filter(|node| Ramdisk::of(node).is_some())
        .ok_or_else(resource_not_found)?;
    let url = arguments.text("callback_url")?;
    let is_secure = match Url::split(url).scheme() {
        Some("https") => true,
        Some("http") => false,
        _ => return Err(ApiError::bad("callback_url must be an http or https URL")),
    };
    if !is_secure && cluster.options().require_tls {
        return Err(ApiError::bad(NO_TLS));
    }
    let version = arguments.opt_text("agent_version")?;
    let version = version.ok_or_else(|| ApiError::bad(NO_VERSION))?;
    let heartbeat = Heartbeat {
        token: arguments
            .opt_text("agent_token")?
            .unwrap_or_default()
            .into(),
        url: url.into(),
        version: version.into(),
        certificate: arguments.opt_text("agent_verify_ca")?.map(Into::into),
    };
    let request = NodeRequest::Heartbeat(heartbeat);
    cluster.work(call, &node, request).await?;
    Ok(Reply::accepted(None))
}

/// `POST /v1/continue_inspection`: an agent sends the data of its inspection collectors, and gets
/// the UUID of its node. It is possible that the node has no ports yet.
///
/// The inventory of an existing node is not taken from this unauthenticated request. The conductor
/// fetches the inventory from the agent later, after the agent has authenticated with its token.
pub(crate) async fn continue_inspection(
    cluster: Handle,
    origin: Origin,
    call: Call,
) -> Result<Reply, ApiError> {
    call.query.only(&["node_uuid"])?;
    let uuid = call.query.get("node_uuid");
    let refuse_for = |reason| {
        let nodes = Vec::from_iter(uuid.and_then(|uuid| named(&cluster, uuid)));
        refuse(&cluster, origin, Refusal { nodes, reason })
    };
    if !origin.may_be_agent(&cluster) {
        return Err(refuse_for(Reason::ForeignNetwork));
    }
    cluster.fresh().await?;
    let found = match uuid {
        Some(_) => None,
        None => inventory(&call).inspect_err(|_| drop(refuse_for(Reason::Malformed)))?,
    };
    if uuid.is_none() && found.is_none() {
        return Err(refuse_for(Reason::Malformed));
    }
    let ports = found.iter().flat_map(|found| &found.ports);
    let macs: Vec<String> = ports.map(|port| port.mac.to_string()).collect();
    let node = match (find(&cluster, uuid, &macs), &found) {
        (Err(_), Some(found)) if !has_port(&cluster, found) => {
            by_bmc::find(&cluster, found, &macs).await
        }
        (node, _) => node,
    };
    let id = match (node, found) {
        (Ok(node), _) if report::is_inspecting(&node) && Ramdisk::of(&node).is_some() => {
            keep_report(&cluster, &node, &call).await?;
            node.id
        }
        (Ok(node), None) if is_found_by_medium(&cluster.state(), &node) => node.id,
        // An agent with collectors sends their data at each boot, and then goes on with its lookup.
        (Ok(_), _) => return Err(resource_not_found()),
        (Err(refusal), Some(found)) if refusal.nodes.is_empty() => {
            let discovered = discover(&cluster, &found, &call).await;
            discovered.inspect_err(|error| {
                refusal.report(&cluster, origin);
                if error.status != StatusCode::NOT_FOUND {
                    let (macs, error) = (list_macs(&macs), one_line(&error.text, ERROR_CHARS_MAX));
                    cluster.warn_once(format!("discovery failed for {macs}: {error}"));
                }
            })?
        }
        (Err(refusal), _) => return Err(refuse(&cluster, origin, refusal)),
    };
    Ok(Reply::of(&json!({ "uuid": id })))
}

/// Whether any node has a port with the MAC address of one of this machine's NICs.
fn has_port(cluster: &Cluster, found: &Inventory) -> bool {
    let state = cluster.state();
    let mut ports = found.ports.iter();
    ports.any(|port| nic::node_of(&state, &port.mac).is_some())
}

async fn keep_report(cluster: &Cluster, node: &NodeRecord, call: &Call) -> Result<(), ApiError> {
    let collected = report::storable_data(collected(&call.body));
    if report::merge_report(&cluster.state(), node, &collected).is_none() {
        return Ok(());
    }
    let change = Change {
        nodes: Vec::new(),
        command: Command::NodeReport((node.id, collected)),
    };
    cluster
        .propose(None, format!("node {}", node.id), &change)
        .await
}

/// Splits the agent's JSON body into its unparsed top-level members.
fn parts(body: &[u8]) -> Result<impl Iterator<Item = (String, &str)>, ApiError> {
    let invalid = |error: &dyn std::fmt::Display| {
        ApiError::bad(format!("The request body is not valid JSON: {error}"))
    };
    let text = str::from_utf8(body).map_err(|error| invalid(&error))?;
    serde_json::from_str::<IgnoredAny>(text).map_err(|error| invalid(&error))?;
    Ok(members(text).map(|(name, text)| (name.into_owned(), text)))
}

/// Parses the members other than `inventory` and `logs`; `None` if they are malformed or too large.
fn collected(body: &[u8]) -> Option<Map<String, Value>> {
    let mut bytes_left = BODY_BYTES_MAX;
    parts(body)
        .ok()?
        .filter(|(name, _)| name != "inventory" && name != "logs")
        .map(|(name, part)| {
            bytes_left = bytes_left.checked_sub(name.len() + part.len())?;
            Some((name, parse_json(part.as_bytes()).ok()?))
        })
        .collect()
}

/// Parses the inventory in the request body.
fn inventory(call: &Call) -> Result<Option<Inventory>, ApiError> {
    let Some((_, found)) = parts(&call.body)?.find(|(name, _)| name == "inventory") else {
        return Ok(None);
    };
    if found.len() > BODY_BYTES_MAX {
        let text = format!("The inventory has more than {BODY_BYTES_MAX} bytes.");
        return Err(ApiError::bad(text));
    }
    Ok(Inventory::from_agent(&parse_json(found.as_bytes())?))
}

/// Auto-discovery creates no more nodes when this many are in the state `enroll`. The limit is
/// needed because discovery requests are unauthenticated. Sites rarely add more than a few racks of
/// machines at a time.
const ENROLLING_MAX: u64 = 500;

/// Maximum size of the inventory of a machine without a node. Every conductor stores the inventory,
/// and `plugin_data` of up to the same size, so 512 KiB per node. With `ENROLLING_MAX` nodes,
/// unauthenticated callers can thus use up to 256 MiB of each conductor's memory.
const DISCOVERED_BYTES_MAX: usize = 256 << 10;

/// Creates a node for an unknown machine, if auto-discovery is enabled.
async fn discover(cluster: &Cluster, found: &Inventory, call: &Call) -> Result<NodeId, ApiError> {
    let driver = cluster.options().discovery_driver.clone();
    let driver = driver.ok_or_else(resource_not_found)?;
    let Some(port) = found.ports.first() else {
        return Err(ApiError::bad("The inventory names no network card."));
    };
    if found.document.len() > DISCOVERED_BYTES_MAX {
        let text = format!("The inventory has more than {DISCOVERED_BYTES_MAX} bytes.");
        return Err(ApiError::bad(text));
    }
    let rules: Vec<_> = {
        let state = cluster.state();
        let objects = state.objects();
        if state.count_in(ProvisionState::Enroll) >= ENROLLING_MAX {
            let text = format!(
                "{ENROLLING_MAX} nodes are in the state enroll already; no more are discovered."
            );
            return Err(ApiError::unavailable(text, 60));
        }
        let rules = objects.after(Kind::InspectionRule, None);
        rules.map(Arc::clone).collect()
    };
    let hosts = Vec::from_iter(bmc_addresses(found).iter().map(ToString::to_string));
    if let Some(other) = by_bmc::first_with(cluster, &hosts, |_, _| true) {
        // If two nodes had the same BMC, one would power the machine on and the other off, again
        // and again.
        let mac = &port.mac;
        cluster.warn_once(format!(
            "an unknown machine has the BMC of a node; inspect node {other}, or create its port {mac}"
        ));
        return Err(resource_not_found());
    }
    let node = unknown_machine(cluster, driver)?;
    let options = &cluster.options().inspection;
    let collected = &report::storable_data(collected(&call.body));
    let evidence = InspectionInput {
        options,
        enabled: &cluster.options().enabled,
        objects: &rules,
        found,
        collected,
    };
    let discovered = discovered(node, evidence).map_err(ApiError::bad)?;
    let id = discovered.node.id;
    let change = Change {
        nodes: vec![id],
        command: Command::NodeDiscover(Box::new(discovered)),
    };
    cluster.propose(None, format!("node {id}"), &change).await?;
    tracing::info!(node = %id, address = %port.mac, "created a node for an unknown machine");
    Ok(id)
}
