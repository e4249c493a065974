//! `baton import`: moves nodes from a running Ironic, so that baton and Ironic never control the
//! same BMC at the same time.
//!
//! Each node is first put into maintenance in Ironic, so that Ironic stops managing it. baton then
//! copies the node's records, logs in to the BMC, and brings the node to the provision state that
//! it had in Ironic, without cleaning or restarting the machine. If one of these steps fails, the
//! node is returned to Ironic.

mod draft;
mod records;

use super::doctor::fetch;
use super::screen::confirm;
use super::{AdminClient, ClientError, error_text, list, trusted_in};
use crate::client::Client;

use baton_model::secret::Secret;
use draft::Draft;
use futures_util::{StreamExt as _, stream};
use hyper::Method;
use serde_json::{Map, Value, json};
use std::collections::BTreeMap;
use std::convert::Infallible;
use std::path::{Path, PathBuf};
use std::time::Duration;
use tokio::time::Instant;

/// The `maintenance_reason` in Ironic of a node that was moved.
const REASON: &str = "moved to baton";
/// The `maintenance_reason` in Ironic during a move. If the node was already in maintenance,
/// `BEFORE` and the previous reason are appended to this text.
const BEGUN: &str = "being moved to baton";
const BEFORE: &str = "; before: ";
/// Timeout for a node to reach a stable state. It allows for retries of requests to unresponsive
/// BMCs.
const LIMIT: Duration = Duration::from_secs(300);
/// How long to wait for a locked node. Ironic's power sync holds the lock for up to a minute if the
/// BMC is slow.
const LOCK_WAIT: Duration = Duration::from_secs(90);
/// Interval between reports of the remaining time.
const PROGRESS_EVERY: Duration = Duration::from_secs(30);

/// Returns those fields of `document` that are listed in `keys` and are not null.
fn picked(document: &Value, keys: &[&str]) -> Map<String, Value> {
    let found = keys.iter().filter_map(|key| {
        let value = document.get(*key).filter(|value| !value.is_null())?;
        Some(((*key).to_owned(), value.clone()))
    });
    found.collect()
}

/// Reads the unmasked `driver_info` of each node. Each line has a UUID, a tab and JSON, as a
/// database client prints them.
pub(super) fn secrets(file: &Path) -> Result<BTreeMap<String, Value>, ClientError> {
    let text = std::fs::read_to_string(file);
    let what = format!("could not read {}", file.display());
    let text = text.map_err(ClientError::because(what))?;
    let line = |(number, line): (usize, &str)| {
        let wrong = || {
            let file = file.display();
            let number = number + 1;
            ClientError::new(format!(
                "{file}, line {number}: not a UUID, a tab and driver_info as JSON"
            ))
        };
        let (uuid, info) = line.split_once('\t').ok_or_else(wrong)?;
        let info: Value = serde_json::from_str(info).map_err(|_| wrong())?;
        Ok((uuid.to_owned(), info))
    };
    text.lines().enumerate().map(line).collect()
}

/// The address of Ironic and the credentials for it.
#[derive(Debug, clap::Args)]
pub struct IronicArgs {
    /// URL of Ironic's API, such as `http://ironic:6385`.
    #[arg(value_name = "IRONIC")]
    address: String,
    /// CA certificates that verify Ironic's certificate. Default: the system's trust store.
    #[arg(long, env, value_name = "FILE")]
    os_cacert: Option<PathBuf>,
    /// Keystone token.
    #[arg(long, env, hide_env_values = true, value_parser = secret)]
    os_token: Option<Secret<String>>,
    /// User name for HTTP Basic authentication at Ironic.
    #[arg(long, env)]
    os_username: Option<String>,
    /// Password for HTTP Basic authentication at Ironic.
    #[arg(long, env, hide_env_values = true, value_parser = secret)]
    os_password: Option<Secret<String>>,
}

fn secret(text: &str) -> Result<Secret<String>, Infallible> {
    Ok(Secret::new(text.to_owned()))
}

/// Returns the name of the node, or else its UUID.
fn name(node: &Value) -> &str {
    let name = node["name"].as_str().or_else(|| node["uuid"].as_str());
    name.unwrap_or_default()
}

/// If an operator has put `node` into maintenance, returns the request body that puts it into
/// maintenance again with the same reason. Returns `None` if a fault caused the maintenance,
/// because such a maintenance ends automatically.
fn maintenance(node: &Value) -> Option<Value> {
    let by_hand = node["maintenance"] == true && node["fault"].is_null();
    let reason = node["maintenance_reason"].as_str().unwrap_or_default();
    by_hand.then(|| json!({"reason": reason}))
}

/// Detects an interrupted move from the `maintenance_reason` of Ironic's `node`. Returns:
///
/// - `None` if no move was interrupted
/// - `Some(None)` if the node was not in maintenance before the interrupted move
/// - otherwise, the request body that restores the maintenance from before the move
fn interrupted_move(node: &Value) -> Option<Option<Value>> {
    let rest = node["maintenance_reason"].as_str()?.strip_prefix(BEGUN)?;
    let reason = rest.strip_prefix(BEFORE);
    Some(reason.map(|reason| json!({"reason": reason})))
}

/// The clients and options of an import.
pub(super) struct Move<'a> {
    pub(super) ironic: AdminClient,
    pub(super) baton: AdminClient,
    /// `driver_info` with its passwords, by UUID.
    pub(super) secrets: BTreeMap<String, Value>,
    /// Number of nodes that are moved concurrently.
    pub(super) at_once: usize,
    /// Skip the confirmation prompt.
    pub(super) skips_confirmation: bool,
    pub(super) print: &'a dyn Fn(&str),
    pub(super) warn: &'a dyn Fn(&str),
}

impl AdminClient {
    /// Creates a client of Ironic's API.
    pub(super) fn of_ironic(ironic: &IronicArgs) -> Result<Self, ClientError> {
        let base = ironic.address.trim_end_matches('/');
        if !base.starts_with("http://") && !base.starts_with("https://") {
            let text =
                format!("`{base}` is not an API URL; write it as http://{base} or https://{base}");
            return Err(ClientError::new(text));
        }
        let mut client = match &ironic.os_cacert {
            Some(file) => Client::trusting(base.to_owned(), trusted_in(file)?, None),
            None => Client::new(base.to_owned()),
        };
        if let Some(token) = &ironic.os_token {
            client.authenticate_with_token(token.expose());
        } else if let (Some(user), Some(password)) = (&ironic.os_username, &ironic.os_password) {
            client.authenticate_as(user, password.expose());
        }
        Ok(Self {
            unreachable_message: format!("Ironic does not respond at {base}"),
            login_advice: " Set OS_TOKEN, or OS_USERNAME and OS_PASSWORD, to credentials that this Ironic accepts.",
            lock_wait: LOCK_WAIT,
            client,
        })
    }

    /// Enables retries while a node is locked, because an operation that an interrupted move has
    /// started can still hold the lock.
    pub(super) const fn waiting_for_locks(mut self) -> Self {
        self.lock_wait = LOCK_WAIT;
        self
    }

    async fn wait_until_idle(&self, node: &str) -> Result<Value, ClientError> {
        let is_idle = |node: &Value| {
            node["reservation"].is_null() && node["target_provision_state"].is_null()
        };
        self.poll_until(&format!("/v1/nodes/{node}"), LIMIT, is_idle)
            .await
    }

    /// Requests the provision action `verb`, and waits until the node is in `state`.
    async fn provision(&self, node: &str, verb: &str, state: &str) -> Result<(), ClientError> {
        let path = format!("/v1/nodes/{node}/states/provision");
        self.put(&path, json!({"target": verb})).await?;
        let shown = self.wait_until_idle(node).await?;
        if shown["provision_state"] == state {
            return Ok(());
        }
        let error = shown["last_error"].as_str().unwrap_or("unknown reason");
        Err(ClientError::new(error))
    }

    /// Whether the record exists. Returns false only for a 404 whose body has the API's error
    /// format; any other failure is an error.
    async fn has(&self, collection: &str, ident: &str) -> Result<bool, ClientError> {
        let path = format!("/v1/{collection}/{ident}");
        let (status, body) = self.send(Method::GET, &path, None).await?;
        match (status, error_text(&body)) {
            (200, _) => Ok(true),
            (404, Some(_)) => Ok(false),
            (_, why) => Err(ClientError::new(why.unwrap_or_else(|| {
                format!("{}{path} responded with {status}", self.client.base)
            }))),
        }
    }

    /// Puts a node into maintenance, or ends the maintenance if `body` is `None`.
    async fn maintain(&self, node: &str, body: Option<Value>) -> Result<(), ClientError> {
        let path = format!("/v1/nodes/{node}/maintenance");
        let method = body.as_ref().map_or(Method::DELETE, |_| Method::PUT);
        self.request(method, &path, body).await.map(drop)
    }
}

impl Move<'_> {
    /// Returns the nodes of Ironic that are named in `wanted`, or all nodes if `wanted` is empty.
    async fn nodes(&self, wanted: &[String]) -> Result<Vec<Value>, ClientError> {
        let mut all: Vec<Value> = Vec::new();
        let mut path = "/v1/nodes/detail".to_owned();
        loop {
            let page = self.ironic.get(&path).await?;
            all.extend(list(&page["nodes"]).iter().cloned());
            let last = all.last().and_then(|node| node["uuid"].as_str());
            match last.filter(|_| page["next"].is_string()) {
                Some(last) => path = format!("/v1/nodes/detail?marker={last}"),
                None => break,
            }
        }
        let is = |node: &Value, name: &String| node["uuid"] == **name || node["name"] == **name;
        for name in wanted {
            if !all.iter().any(|node| is(node, name)) {
                return Err(ClientError::new(format!("Ironic has no node {name}")));
            }
        }
        all.retain(|node| wanted.is_empty() || wanted.iter().any(|name| is(node, name)));
        Ok(all)
    }

    /// Converts the node for baton, or returns the reason why it cannot be moved now.
    async fn draft(&self, node: &Value) -> Result<Draft, ClientError> {
        let text = |key: &str| node[key].as_str().unwrap_or_default();
        let mut draft =
            Draft::of(node, self.secrets.get(text("uuid"))).map_err(ClientError::new)?;
        let name = text("name");
        if !name.is_empty()
            && !self.baton.has("nodes", text("uuid")).await?
            && self.baton.has("nodes", name).await?
        {
            return Err(ClientError::new("baton has another node of this name"));
        }
        if ["cinder", "external"].contains(&text("storage_interface")) {
            let path = format!("/v1/volume/targets?node={}&detail=true", text("uuid"));
            draft::check_volumes(node, &self.ironic.get(&path).await?).map_err(ClientError::new)?;
        }
        let path = format!("/v1/drivers/{}", draft.driver());
        let known = self.baton.get(&path).await?;
        draft.compose(node, &known);
        Ok(draft)
    }

    /// Dry run for one node. Fails unless the BMC accepts baton's login, and adds a note for each
    /// missing boot file.
    async fn preview(&self, node: &Value) -> Result<Draft, ClientError> {
        let mut draft = self.draft(node).await?;
        let info = draft.node["driver_info"].clone();
        if ["ipmi", "redfish"].contains(&draft.driver()) {
            let body = json!({"driver": draft.driver(), "driver_info": info});
            self.baton.post("/admin/v1/bmcs/try", body).await?;
        }
        for key in ["deploy_kernel", "deploy_ramdisk"] {
            if let Some(url) = info[key].as_str() {
                draft.notes.extend(fetch(key, url).await.err());
            }
        }
        // `redfish_verify_ca` can be the path of a CA file. The BMC login above was tested from one
        // conductor only, so the other conductors could lack that file.
        if let Some(file) = info["redfish_verify_ca"].as_str()
            && file.starts_with('/')
        {
            let note = format!("{file} must be on each conductor");
            draft.notes.push(note);
        }
        Ok(draft)
    }

    /// Moves the nodes or, with `is_trial`, only reports what a move would do.
    pub(super) async fn run(&self, wanted: &[String], is_trial: bool) -> Result<(), ClientError> {
        let nodes = self.nodes(wanted).await?;
        let missing = self.missing_networks().await?;
        let lost = nodes.iter().filter(|node| {
            let uses = |name: &&str| node["network_interface"] == *name;
            missing.iter().any(uses) && node["maintenance_reason"] != REASON
        });
        let lost = lost.count();
        let question = format!(
            "{lost} of {} machines have switch ports that baton would not manage: move them?",
            nodes.len()
        );
        let is_asked = lost > 0 && !is_trial && !self.skips_confirmation;
        if is_asked && !confirm(&question) {
            return Err(ClientError::new("nothing was changed"));
        }
        self.copy_shared_records(is_trial).await?;
        let each = async |node: &Value| {
            let result = if node["maintenance_reason"] == REASON {
                let here = self.unchanged(node).await;
                here.map(|_| vec!["already moved".to_owned()])
            } else if is_trial {
                self.preview(node).await.map(|draft| draft.notes)
            } else {
                self.restart_move(node).await
            };
            let notes = result.map_err(|error| format!("cannot be moved: {error}"))?;
            let state = node["provision_state"].as_str().unwrap_or_default();
            let notes: String = notes.iter().map(|note| format!("; {note}")).collect();
            Ok(format!("{state}{notes}"))
        };
        let done = if is_trial {
            ["can be moved; nothing was changed", "cannot be moved"]
        } else {
            ["were moved", "cannot be moved"]
        };
        self.all(&nodes, each, done).await
    }

    /// Returns Ironic's network interface drivers (values of `network_interface`) that reconfigure
    /// switch ports and are not enabled in baton.
    async fn missing_networks(&self) -> Result<Vec<&'static str>, ClientError> {
        let drivers = self.baton.get("/v1/drivers?detail=true").await?;
        let is_missing = |name: &&str| {
            let mut drivers = list(&drivers["drivers"]).iter();
            !drivers
                .any(|driver| list(&driver["enabled_network_interfaces"]).contains(&(*name).into()))
        };
        Ok(draft::SWITCHED.into_iter().filter(is_missing).collect())
    }

    /// Runs `each` for all nodes with limited concurrency, and prints each result. `done` has the
    /// summary texts for the nodes that succeeded and for those that failed.
    async fn all(
        &self,
        nodes: &[Value],
        each: impl AsyncFn(&Value) -> Result<String, String>,
        done: [&str; 2],
    ) -> Result<(), ClientError> {
        let (all, mut succeeded, mut failed) = (nodes.len(), 0, 0);
        let begun = Instant::now();
        let mut reported_at = begun;
        let each = &each;
        let results = stream::iter(nodes)
            .map(|node| async move { (name(node), each(node).await) })
            .buffer_unordered(self.at_once.max(1));
        let mut results = std::pin::pin!(results);
        while let Some((name, result)) = results.next().await {
            succeeded += usize::from(result.is_ok());
            failed += usize::from(result.is_err());
            let (Ok(message) | Err(message)) = result;
            (self.print)(&format!("{name}: {message}"));
            let ended = succeeded + failed;
            if reported_at.elapsed() >= PROGRESS_EVERY && ended < all {
                reported_at = Instant::now();
                let left = begun.elapsed().as_secs() * (all - ended) as u64 / ended as u64;
                let minutes = left.div_ceil(60);
                (self.warn)(&format!("{ended} of {all} nodes; about {minutes} min left"));
            }
        }
        (self.print)(&format!("{succeeded} of {all} nodes {}", done[0]));
        if failed > 0 {
            let text = format!("{failed} of {all} nodes {}", done[1]);
            return Err(ClientError::new(text));
        }
        Ok(())
    }

    /// Returns baton's copy of Ironic's `node`. Fails if the copy is missing, or if its provision
    /// state or instance differs from Ironic's record.
    async fn unchanged(&self, node: &Value) -> Result<Value, ClientError> {
        let uuid = node["uuid"].as_str().unwrap_or_default();
        if !self.baton.has("nodes", uuid).await? {
            let text = "an earlier move was interrupted; use --undo, then move it again";
            return Err(ClientError::new(text));
        }
        let here = self.baton.get(&format!("/v1/nodes/{uuid}")).await?;
        for key in ["provision_state", "instance_uuid"] {
            if here[key] != node[key] {
                let (here, there) = (&here[key], &node[key]);
                let text =
                    format!("since it was moved, its {key} has become {here}; Ironic has {there}");
                return Err(ClientError::new(text));
            }
        }
        Ok(here)
    }

    /// Moves one node. If an earlier move of the node was interrupted, first undoes that move.
    async fn restart_move(&self, node: &Value) -> Result<Vec<String>, ClientError> {
        let Some(was) = interrupted_move(node) else {
            return self.move_node(node).await;
        };
        let uuid = node["uuid"].as_str().unwrap_or_default();
        self.return_to_ironic(uuid, was).await?;
        let node = self.ironic.get(&format!("/v1/nodes/{uuid}")).await?;
        self.move_node(&node).await
    }

    /// Moves one node. On failure, returns the node to Ironic.
    async fn move_node(&self, node: &Value) -> Result<Vec<String>, ClientError> {
        let uuid = node["uuid"].as_str().unwrap_or_default();
        let was = maintenance(node);
        if node["fault"].is_string() {
            self.ironic.maintain(uuid, None).await?;
        }
        let before = was.as_ref().and_then(|was| was["reason"].as_str());
        let before = before.map(|reason| format!("{BEFORE}{reason}"));
        let begun = format!("{BEGUN}{}", before.unwrap_or_default());
        let begun = json!({"reason": begun});
        self.ironic.maintain(uuid, Some(begun)).await?;
        let taken = async {
            // Read the node again when it is idle, because it might have been deployed after the
            // list of nodes was read.
            let node = self.ironic.wait_until_idle(uuid).await?;
            let draft = self.draft(&node).await?;
            self.create(&node, draft.node).await?;
            self.restore_state(&node).await?;
            self.allocate(&node).await?;
            if was.is_some() {
                self.baton.maintain(uuid, was.clone()).await?;
            }
            let moved = json!({"reason": REASON});
            self.ironic.maintain(uuid, Some(moved)).await?;
            Ok(draft.notes)
        };
        let error: ClientError = match taken.await {
            Ok(notes) => return Ok(notes),
            Err(error) => error,
        };
        match self.return_to_ironic(uuid, was).await {
            Ok(()) => {
                let error = error.to_string();
                let error = error.trim_end_matches('.');
                Err(ClientError::new(format!("{error}; it stays with Ironic")))
            }
            Err(stuck) => Err(ClientError::new(format!(
                "{error}; and it could not be returned: {stuck}. It is unmanaged now: use --undo"
            ))),
        }
    }

    /// Deletes the node in baton. In Ironic, restores the maintenance `was` from before the move,
    /// or ends the maintenance if `was` is `None`.
    async fn return_to_ironic(&self, uuid: &str, was: Option<Value>) -> Result<(), ClientError> {
        if self.baton.has("nodes", uuid).await? {
            let reason = json!({"reason": "moved to Ironic"});
            self.baton.maintain(uuid, Some(reason)).await?;
            let path = format!("/v1/nodes/{uuid}");
            self.baton.request(Method::DELETE, &path, None).await?;
        }
        self.ironic.maintain(uuid, was).await
    }

    /// Returns moved nodes to Ironic: those named in `wanted`, or all if `wanted` is empty.
    pub(super) async fn undo(&self, wanted: &[String]) -> Result<(), ClientError> {
        let mut nodes = self.nodes(wanted).await?;
        nodes.retain(|node| {
            node["maintenance_reason"] == REASON || interrupted_move(node).is_some()
        });
        let each = async |node: &Value| {
            let given = self.give_back(node).await;
            given.map_err(|error| format!("stays with baton: {error}"))?;
            Ok("Ironic manages it again".to_owned())
        };
        self.all(&nodes, each, ["were returned to Ironic", "stay with baton"])
            .await
    }

    async fn give_back(&self, node: &Value) -> Result<(), ClientError> {
        let uuid = node["uuid"].as_str().unwrap_or_default();
        if let Some(was) = interrupted_move(node) {
            return self.return_to_ironic(uuid, was).await;
        }
        let mut was = None;
        // `unchanged` fails if baton has deployed an instance after the move. Such a node must not
        // go back to Ironic, which would consider the machine free.
        if self.baton.has("nodes", uuid).await? {
            let here = self.unchanged(node).await?;
            self.update_ironic_power_state(uuid, &here, node).await?;
            // If an operator has put the node into maintenance in baton, keep it in maintenance in
            // Ironic: a technician might be working on the machine.
            was = maintenance(&here);
        }
        self.return_to_ironic(uuid, was).await
    }

    /// Makes Ironic's record of the node (`there`) show the power state in baton's record (`here`).
    /// Otherwise Ironic's power sync would switch the machine back to the old state.
    ///
    /// The update is an ordinary power request: if the machine already has the requested state,
    /// Ironic records the state and sends no command to the BMC.
    async fn update_ironic_power_state(
        &self,
        uuid: &str,
        here: &Value,
        there: &Value,
    ) -> Result<(), ClientError> {
        let (state, recorded) = (&here["power_state"], &there["power_state"]);
        if state == recorded || state.is_null() || recorded.is_null() {
            return Ok(());
        }
        // Skip the request for a node in maintenance. baton's record of its power state can be
        // stale, so the request could really power the machine on or off.
        if here["maintenance"] == false {
            let path = format!("/v1/nodes/{uuid}/states/power");
            self.ironic.put(&path, json!({"target": state})).await?;
            if self.ironic.wait_until_idle(uuid).await?["power_state"] == *state {
                return Ok(());
            }
        }
        Err(ClientError::new(format!(
            "its power state is {state}, and Ironic would switch it back to {recorded}; ask Ironic for {state} first"
        )))
    }

    async fn create(&self, node: &Value, draft: Map<String, Value>) -> Result<(), ClientError> {
        if let Some(chassis) = node["chassis_uuid"].as_str()
            && !self.baton.has("chassis", chassis).await?
        {
            let found = self.ironic.get(&format!("/v1/chassis/{chassis}")).await?;
            let draft = picked(&found, &["uuid", "description", "extra"]);
            let made = self.baton.post("/v1/chassis", draft.into()).await;
            // Ignore the error if the chassis exists now: the concurrent move of another node might
            // have created it.
            if !self.baton.has("chassis", chassis).await? {
                made?;
            }
        }
        self.baton.post("/v1/nodes", draft.into()).await?;
        self.create_parts(node).await
    }

    /// Brings the new node to the provision state that it had in Ironic. The machine is only read,
    /// never changed.
    async fn restore_state(&self, node: &Value) -> Result<(), ClientError> {
        let uuid = node["uuid"].as_str().unwrap_or_default();
        let state = node["provision_state"].as_str().unwrap_or_default();
        if state == "enroll" {
            return Ok(());
        }
        let path = format!("/v1/nodes/{uuid}");
        let set = |key: &str, value: &Value| {
            let patch = json!([{"op": "add", "path": format!("/{key}"), "value": value}]);
            self.baton.request(Method::PATCH, &path, Some(patch))
        };
        self.baton.provision(uuid, "manage", "manageable").await?;
        match state {
            "active" => self.baton.provision(uuid, "adopt", "active").await?,
            "available" => {
                // Skip cleaning: Ironic already cleaned the machine when the node became available.
                set("automated_clean", &Value::Bool(false)).await?;
                self.baton.provision(uuid, "provide", "available").await?;
                set("automated_clean", &node["automated_clean"]).await?;
            }
            _ => {}
        }
        if node["protected"] == true {
            set("protected", &Value::Bool(true)).await?;
            set("protected_reason", &node["protected_reason"]).await?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::{Read, Write};
    use std::net::TcpListener;

    #[tokio::test]
    async fn a_login_that_ironic_refuses_is_one_to_set_for_ironic() {
        let ironic = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = format!("http://{}", ironic.local_addr().unwrap());
        let answer = std::thread::spawn(move || {
            let (mut peer, _) = ironic.accept().unwrap();
            assert!(peer.read(&mut [0; 4096]).unwrap() > 0);
            let answer =
                "HTTP/1.1 401 Unauthorized\r\nContent-Length: 0\r\nConnection: close\r\n\r\n";
            peer.write_all(answer.as_bytes()).unwrap();
        });
        let ironic = AdminClient::of_ironic(&IronicArgs {
            address,
            os_cacert: None,
            os_token: None,
            os_username: None,
            os_password: None,
        });
        let refused = ironic.unwrap().get("/v1/nodes").await.unwrap_err();
        answer.join().unwrap();
        let message = refused.to_string();
        assert!(message.contains("OS_TOKEN"), "{message}");
        assert!(!message.contains("[admin]"), "{message}");
    }
}
