//! `baton import`: moves nodes from a running Ironic, so that baton and Ironic never control the
//! same BMC at the same time.
//!
//! Each node is first put into maintenance in Ironic, so that Ironic stops managing it. baton then
//! copies the node's records, logs in to the BMC, and brings the node to the provision state that
//! it had in Ironic, without cleaning or restarting the machine. If one of these steps fails, the
//! node is returned to Ironic.

mod archive;
mod draft;
mod handover;
mod internal;
mod login;
mod plan;
mod reader;
mod records;
mod requests;
mod write_back;

pub(crate) use login::IronicLogin;
pub use login::{IronicArgs, Keystone};
pub(crate) use reader::{IronicNode, IronicReader};

use super::{AdminClient, ClientError, list, parse};
use crate::args::Output;
use crate::screen::Scope;
use baton_admin_types::{ImportCandidate, ImportSelectRequest, ImportSelection};
use baton_config::VerifyCa;
use baton_model::hardware::Provided;
use futures_util::{StreamExt as _, stream};
use handover::Stage;
use records::{Outcome, text};
use serde_json::{Value, json};
use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::path::Path;
use std::time::Duration;
use tokio::time::Instant;

/// Interval between reports of the remaining time.
const PROGRESS_EVERY: Duration = Duration::from_secs(30);

/// Reads the unmasked `driver_info` of each node. Each line has a UUID, a tab and JSON, as a
/// database client prints them.
pub(super) fn secrets(file: &Path) -> Result<BTreeMap<String, Value>, ClientError> {
    let text = baton_config::text_file::read(file);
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

/// The clients and options of an import.
pub(super) struct Move<'a> {
    pub(super) ironic: AdminClient,
    pub(super) baton: AdminClient,
    /// `driver_info` with its passwords, by UUID.
    pub(super) secrets: BTreeMap<String, Value>,
    /// The services that baton's configuration provides to nodes.
    pub(super) provided: Provided,
    /// Whether conductors have a web server for boot files.
    pub(super) serves_files: bool,
    /// Verifies the servers of boot files.
    pub(super) verify_ca: VerifyCa,
    /// Number of nodes that are moved concurrently.
    pub(super) at_once: usize,
    /// Skip the confirmation prompt.
    pub(super) skips_confirmation: bool,
    /// Return a node although Ironic lacks some of its edits.
    pub(super) is_forced: bool,
    /// The file of [`archive`], once a node has needed it.
    pub(super) archive: Cell<Option<File>>,
    pub(super) out: Output<'a>,
    pub(super) warn: &'a dyn Fn(&str),
}

impl Move<'_> {
    /// Returns the nodes of Ironic that `wanted` selects, or all nodes if `wanted` is empty.
    /// `with_children` adds the child nodes of the named ones.
    async fn nodes(
        &self,
        wanted: &[String],
        version: u16,
        with_children: bool,
    ) -> Result<Vec<Value>, ClientError> {
        // API version 1.83 has added child nodes, which a list has only on request.
        let query = if version >= 83 {
            "detail=true&include_children=true"
        } else {
            "detail=true"
        };
        let mut all = self.ironic.list_all("nodes", query).await?;
        let named = self.select(&all, wanted).await?;
        all.retain(|node| {
            let is_child = with_children && named.contains(text(node, "parent_node"));
            wanted.is_empty() || is_child || named.contains(text(node, "uuid"))
        });
        Ok(all)
    }

    /// Returns the UUIDs of the nodes that `wanted` names. A conductor evaluates other selectors.
    async fn select(
        &self,
        all: &[Value],
        wanted: &[String],
    ) -> Result<BTreeSet<String>, ClientError> {
        let uuid_of = |name: &String| {
            let node = all
                .iter()
                .find(|node| node["uuid"] == **name || node["name"] == **name);
            let unknown = || ClientError::new(format!("Ironic has no node {name}"));
            Ok(text(node.ok_or_else(unknown)?, "uuid").to_owned())
        };
        let select = wanted.join(" ");
        if !select.contains(['*', '[', ',', '/', '=', '<', '>']) {
            return wanted.iter().map(uuid_of).collect();
        }
        let candidate = |node: &Value| {
            let prefixes = [
                text(node, "driver"),
                "redfish",
                "drac",
                "ilo",
                "irmc",
                "ipmi",
            ];
            let bmc = prefixes
                .iter()
                .find_map(|one| node["driver_info"][format!("{one}_address")].as_str());
            Ok(ImportCandidate {
                bmc: bmc.map(str::to_owned),
                ..parse(node)?
            })
        };
        let nodes = all
            .iter()
            .map(candidate)
            .collect::<Result<_, ClientError>>()?;
        let request = json!(ImportSelectRequest { select, nodes });
        let ImportSelection { nodes } =
            parse(&self.baton.post("/admin/v1/import/select", request).await?)?;
        if nodes.is_empty() {
            return Err(ClientError::new("the selector matches no node of Ironic"));
        }
        Ok(nodes.iter().map(ToString::to_string).collect())
    }

    /// Moves the nodes or, with `is_trial`, only reports what a move would do.
    pub(super) async fn run(&self, wanted: &[String], is_trial: bool) -> Result<(), ClientError> {
        let version = self.ironic.api_version().await?;
        // Ironic powers a parent on with its child, and baton would switch it off again.
        let nodes = self.nodes(wanted, version, true).await?;
        let accepted = match is_trial {
            true => BTreeSet::new(),
            false => self.accept_other_networks(&nodes).await?,
        };
        let is_complete = self.copy_shared_records(version, is_trial).await;
        // The nodes that have passed, which a child node can have as its parent.
        let passed = RefCell::new(BTreeSet::new());
        let each = async |node: &Value| {
            let has_parent = passed.borrow().contains(text(node, "parent_node"));
            let may_change_network = accepted.contains(text(node, "uuid"));
            let outcome = self.import_node(node, has_parent, may_change_network, is_trial);
            let outcome = outcome
                .await
                .map_err(|error| format!("cannot be moved: {error}"))?;
            passed.borrow_mut().insert(text(node, "uuid").to_owned());
            outcome.report(text(node, "provision_state"), is_trial)
        };
        let done = if is_trial {
            [
                "can be moved; nothing was changed",
                "cannot be moved completely",
            ]
        } else {
            ["were moved", "were not moved completely"]
        };
        self.all(by_generation(&nodes), each, done).await?;
        if !is_complete {
            let text = "some records that belong to no node were not copied completely; see above";
            return Err(ClientError::new(text));
        }
        Ok(())
    }

    /// Moves or previews one node. `has_parent` says that its parent has passed in this run.
    async fn import_node(
        &self,
        node: &Value,
        has_parent: bool,
        may_change_network: bool,
        is_trial: bool,
    ) -> Result<Outcome, ClientError> {
        if let Some(parent) = node["parent_node"].as_str()
            && !has_parent
            && self.baton.find("nodes", parent).await?.is_none()
        {
            return Err(ClientError::new(format!("move its parent {parent} first")));
        }
        // The list of nodes can be hours old by now, and the last requests of an interrupted run
        // can have reached Ironic after it.
        let path = format!("/v1/nodes/{}", text(node, "uuid"));
        let node = &if is_trial {
            node.clone()
        } else {
            self.ironic.get(&path).await?
        };
        match Stage::of(node) {
            Some(Stage::Moved) => Box::pin(self.check_moved(node, is_trial)).await,
            Some(_) if is_trial => {
                self.draft(node).await?;
                Ok(Outcome::note("interrupted earlier; --move begins anew"))
            }
            Some(_) => {
                self.give_back(node).await?;
                let node = self.ironic.get(&path).await?;
                self.move_node(&node, may_change_network).await
            }
            None if is_trial => self.preview(node, handover::maintenance(node)).await,
            None => self.move_node(node, may_change_network).await,
        }
    }

    /// Returns moved nodes to Ironic: those named in `wanted`, or all if `wanted` is empty.
    pub(super) async fn undo(&self, wanted: &[String]) -> Result<(), ClientError> {
        let mut nodes = self
            .nodes(wanted, self.ironic.api_version().await?, false)
            .await?;
        nodes.retain(|node| Stage::of(node).is_some());
        let each = async |node: &Value| {
            let given = self.give_back(node).await;
            let outcome = given.map_err(|error| format!("not returned: {error}"))?;
            outcome.report("Ironic manages it again", false)
        };
        let [parents, children] = by_generation(&nodes);
        let done = ["were returned to Ironic", "were not returned"];
        self.all([children, parents], each, done).await
    }

    /// Asks about the nodes whose network interface is not enabled in baton. Returns the UUIDs of
    /// those that may get baton's default: none, if nobody can be asked.
    async fn accept_other_networks<'a>(
        &self,
        nodes: &'a [Value],
    ) -> Result<BTreeSet<&'a str>, ClientError> {
        let drivers = self.baton.get("/v1/drivers?detail=true").await?;
        let drivers = list(&drivers["drivers"]).iter();
        let enabled = drivers.flat_map(|driver| list(&driver["enabled_network_interfaces"]));
        let enabled = Vec::from_iter(enabled);
        let changing = Vec::from_iter(nodes.iter().filter(|node| {
            let name = &node["network_interface"];
            name.is_string() && !enabled.contains(&name) && Stage::of(node) != Some(Stage::Moved)
        }));
        if !changing.is_empty() && !self.skips_confirmation {
            let names = changing.iter().map(|node| text(node, "network_interface"));
            let question = format!(
                "{} of {} nodes have a network interface that baton lacks ({}), so it would not manage their networks as Ironic does: move them?",
                changing.len(),
                nodes.len(),
                Vec::from_iter(BTreeSet::from_iter(names)).join(", ")
            );
            let Some(consent) = self.baton.ask(&question, Scope::Named) else {
                return Ok(BTreeSet::new());
            };
            consent?;
        }
        Ok(changing.iter().map(|node| text(node, "uuid")).collect())
    }

    /// Runs `each` for all nodes with limited concurrency, one group after the other, and prints
    /// each result. `done` has the summary texts for the nodes that succeeded and for those that
    /// failed.
    async fn all(
        &self,
        groups: [Vec<&Value>; 2],
        each: impl AsyncFn(&Value) -> Result<String, String>,
        done: [&str; 2],
    ) -> Result<(), ClientError> {
        let all: usize = groups.iter().map(Vec::len).sum();
        let (mut succeeded, mut failed, mut nodes) = (0, 0, Vec::new());
        let begun = Instant::now();
        let mut reported_at = begun;
        let each = &each;
        let results = stream::iter(groups).flat_map(|nodes| {
            stream::iter(nodes)
                .map(move |node| async move { (records::name(node), each(node).await) })
                .buffer_unordered(self.at_once.max(1))
        });
        let mut results = std::pin::pin!(results);
        while let Some((name, result)) = results.next().await {
            succeeded += usize::from(result.is_ok());
            failed += usize::from(result.is_err());
            let (Ok(message) | Err(message)) = &result;
            nodes.push(json!({"node": name, "succeeded": result.is_ok(), "message": message}));
            (self.out.print)(&format!("{name}: {message}"));
            let ended = succeeded + failed;
            if reported_at.elapsed() >= PROGRESS_EVERY && ended < all {
                reported_at = Instant::now();
                let left = begun.elapsed().as_secs() * (all - ended) as u64 / ended as u64;
                let minutes = left.div_ceil(60);
                (self.warn)(&format!("{ended} of {all} nodes; about {minutes} min left"));
            }
        }
        (self.out.print)(&format!("{succeeded} of {all} nodes {}", done[0]));
        self.out.result(&json!({"nodes": nodes}));
        if failed > 0 {
            let text = format!("{failed} of {all} nodes {}", done[1]);
            return Err(ClientError::new(text));
        }
        Ok(())
    }
}

/// Splits nodes into those without and those with a parent. A child cannot have children itself.
fn by_generation(nodes: &[Value]) -> [Vec<&Value>; 2] {
    let (parents, children) = nodes.iter().partition(|node| node["parent_node"].is_null());
    [parents, children]
}
