//! `--claim`: takes one free machine for a job, and gives it back. A claim is an allocation of the
//! Bare Metal API, so the cluster gives each machine to one client.

use super::nodes::Node;
use super::{AdminClient, ClientError};
use baton_admin_types as wire;
use baton_model::node::provision::ProvisionState;
use baton_model::object::allocation::CHOICES_MAX;
use hyper::Method;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::hash::{BuildHasher as _, RandomState};

/// The key in the `extra` of an allocation that this command has made.
const MARKER: &str = "baton_claim";

/// As for the name of a node.
const NAME_CHARS_MAX: usize = 255;

/// The cause of an error for which a later attempt can succeed.
#[derive(Debug, thiserror::Error)]
#[error("try again later")]
pub struct NoFreeMachine;

/// Parses the name of a claim. It is a part of URLs, in which a UUID would name another allocation.
pub(super) fn name(text: &str) -> Result<String, String> {
    let is_plain = |c: char| c.is_ascii_alphanumeric() || "-._~".contains(c);
    let is_name = text.starts_with(|c: char| c.is_ascii_alphanumeric())
        && text.len() <= NAME_CHARS_MAX
        && text.chars().all(is_plain)
        && baton_model::ids::parse_uuid(text).is_none();
    is_name.then(|| text.to_owned()).ok_or_else(|| {
        format!("give 1 to {NAME_CHARS_MAX} letters, digits and `-._~`, which begin with a letter or a digit, and are no UUID")
    })
}

/// An allocation that has a machine.
pub(super) struct Claim {
    uuid: String,
}

impl Claim {
    /// Selects the machine only while it has this claim, and overrides no safeguard.
    pub(super) fn selector(&self) -> String {
        format!("allocation_uuid={}", self.uuid)
    }
}

/// Free machines of one resource class.
struct Candidates {
    class: String,
    uuids: Vec<String>,
}

impl AdminClient {
    /// Returns the claim of this name. One that has got no machine is deleted.
    pub(super) async fn find_claim(&self, name: &str) -> Result<Option<Claim>, ClientError> {
        let path = format!("/v1/allocations/{name}");
        let found = match self.send(Method::GET, &path, None).await? {
            (404, _) => return Ok(None),
            (status, body) => self.checked(status, body)?,
        };
        // A project can create an allocation with any `extra`, but always owns it.
        if found["extra"][MARKER] != true || !found["owner"].is_null() {
            let text =
                format!("another client has an allocation named {name}; choose another name");
            return Err(ClientError::new(text));
        }
        let uuid = found["uuid"].as_str().unwrap_or_default().to_owned();
        let claim = Claim { uuid };
        if found["node_uuid"].is_null() {
            self.delete_claim(&claim).await?;
            return Ok(None);
        }
        Ok(Some(claim))
    }

    async fn delete_claim(&self, claim: &Claim) -> Result<(), ClientError> {
        let path = format!("/v1/allocations/{}", claim.uuid);
        self.request(Method::DELETE, &path, None).await.map(drop)
    }

    /// Returns the selector of the machine that a deployment takes. A dry run claims nothing.
    pub(super) async fn claim(
        &self,
        name: &str,
        select: &str,
        is_dry_run: bool,
    ) -> Result<String, ClientError> {
        if let Some(claim) = self.find_claim(name).await? {
            let both = format!("{select} {}", claim.selector());
            if self.selected(&both, &|_| ()).await?.is_empty() {
                return Err(ClientError::new(format!(
                    "the claim {name} has a machine that `{select}` does not match; `baton release --claim {name}` ends it"
                )));
            }
            return Ok(claim.selector());
        }
        for Candidates { class, uuids } in self.candidates(select).await? {
            // The preview leaves out the hosts of conductors.
            let select = format!("uuid={}", uuids.join(","));
            let query = wire::SelectQuery {
                select,
                limit: None,
            };
            let names = self
                .bulk_preview("/admin/v1/bulk/deploy", &query)
                .await?
                .names;
            match names.first() {
                None => continue,
                Some(first) if is_dry_run => return Ok(first.to_string()),
                Some(_) => {}
            }
            let allocation = json!({"name": name, "resource_class": class, "candidate_nodes": names, "extra": {MARKER: true}});
            self.post("/v1/allocations", allocation).await?;
            if let Some(claim) = self.find_claim(name).await? {
                return Ok(claim.selector());
            }
        }
        let text =
            format!("no machine of `{select}` is available, unclaimed, and has a resource class");
        Err(ClientError::because(text)(NoFreeMachine))
    }

    /// Returns the free machines in random order, so that many clients seldom want the same.
    async fn candidates(&self, select: &str) -> Result<Vec<Candidates>, ClientError> {
        // Unlike a list, a preview refuses a selector that may take more than was meant.
        let query = wire::SelectQuery {
            select: select.to_owned(),
            limit: Some(0),
        };
        self.bulk_preview("/admin/v1/bulk/release", &query).await?;
        let mut free = format!("{select} state=available maintenance=no instance_uuid=none");
        if !select
            .split_whitespace()
            .any(|term| term.starts_with("lessee="))
        {
            free += " lessee=none";
        }
        let mut nodes = self
            .selected_with(&free, &["uuid", "resource_class"], &|_| ())
            .await?;
        let order = RandomState::new();
        nodes.sort_by_cached_key(|node| order.hash_one(&node.name));
        let mut by_class = BTreeMap::<String, Vec<String>>::new();
        for node in &nodes {
            let text = |path| {
                node.fields
                    .get(path)
                    .and_then(Value::as_str)
                    .map(str::to_owned)
            };
            if let Some((class, uuid)) = text("resource_class").zip(text("uuid")) {
                by_class.entry(class).or_default().push(uuid);
            }
        }
        let split = |(class, all): (&String, &Vec<String>)| {
            let candidates = |uuids: &[String]| Candidates {
                class: class.clone(),
                uuids: uuids.to_vec(),
            };
            Vec::from_iter(all.chunks(CHOICES_MAX).map(candidates))
        };
        Ok(by_class.iter().flat_map(split).collect())
    }

    /// Returns the machine of a claim's selector.
    pub(super) async fn claimed(&self, select: &str) -> Result<Option<Node>, ClientError> {
        Ok(self.selected(select, &|_| ()).await?.pop())
    }

    /// Ends a claim whose machine has no system, and returns whether it has done so.
    pub(super) async fn end_unused_claim(&self, claim: &Claim) -> Result<bool, ClientError> {
        use ProvisionState::{Available, CleanFailed, Manageable};
        let state = self
            .claimed(&claim.selector())
            .await?
            .map(|node| node.state);
        let unused = [Available, Manageable, CleanFailed].map(ProvisionState::as_str);
        let is_unused = state.is_some_and(|state| unused.contains(&&*state));
        if is_unused {
            self.delete_claim(claim).await?;
        }
        Ok(is_unused)
    }
}
