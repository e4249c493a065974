//! Changes the passwords of the nodes of one BMC account (ADR 46). The nodes take turns, so that a
//! successful login follows each refused one.

use super::plan::{Credentials, Login, Member};
use crate::admin::Admin;
use crate::admin::bulk::forward::{Forwarder, Refusal};
use crate::admin::bulk::lines::Progress;
use crate::admin::bulk::wait::{current, retrying, until};
use crate::admin::fleet::name;
use axum::http::Method;
use baton_model::driver::passwords::{LOGIN_KEYS, is_same_target};
use baton_model::ids::NodeId;
use baton_model::node::intent::PasswordWork;
use baton_model::node::record::NodeRecord;
use baton_model::port::node::{NodeError, NodeRequest};
use serde_json::{Value, json};
use std::sync::Arc;
use std::time::Duration;

/// How long a node's conductor may work on a password: the time limit of its lock, and as much
/// again for a conductor that takes over.
const WORK_LIMIT: Duration = Duration::from_secs(1200);

/// The record after a step.
type Stored = Result<Arc<NodeRecord>, String>;

pub(super) struct Change {
    pub(super) admin: Arc<Admin>,
    pub(super) api: Forwarder,
}

/// Checks that the record has this password, and that the BMC does not have an earlier one.
fn check_accepted(node: &NodeRecord, wanted: &Credentials) -> Result<(), String> {
    check_stored(node, wanted)?;
    match node.previous_password() {
        Some(_) => Err("the BMC refuses the new password; baton uses the previous one".to_owned()),
        None => Ok(()),
    }
}

fn check_stored(node: &NodeRecord, wanted: &Credentials) -> Result<(), String> {
    if Login::of(node)?.password == wanted.password {
        return Ok(());
    }
    Err("somebody else has changed the password in driver_info".to_owned())
}

/// Checks that a password for the planned node would still go to the same BMC and account.
fn check_target(planned: &NodeRecord, node: &NodeRecord) -> Result<(), String> {
    let (before, now) = (planned.driver_info.to_map(), node.driver_info.to_map());
    let is_same = |key: &&str| is_same_target(key, &before, &now);
    if Login::of(planned)?.account == Login::of(node)?.account && LOGIN_KEYS.iter().all(is_same) {
        return Ok(());
    }
    Err("somebody else has changed the BMC or its user in driver_info".to_owned())
}

impl Change {
    /// Checks the caller's rights first, because logins do not go through the Bare Metal API.
    fn credentials<'a>(&self, member: &'a Member) -> Result<&'a Credentials, String> {
        let (policy, action) = (
            &self.admin.ports.policy,
            "baremetal:node:update:driver_info",
        );
        if !self.api.may(policy, action, &member.node) {
            return Err(format!("the policy does not allow {action}"));
        }
        let wanted = member.wanted.as_ref();
        wanted.ok_or_else(|| "the file has no password for this node".to_owned())
    }

    /// Stores the credentials in `driver_info`, and returns the record.
    async fn store(&self, member: &Member, wanted: &Credentials) -> Stored {
        let node = member.node.id;
        let path = &format!("/v1/nodes/{node}");
        let add = |(key, value)| json!({"op": "add", "path": format!("/driver_info/{key}"), "value": value});
        let attempt = || async move {
            let record = current(&self.admin, node).await?;
            let changes = wanted.changes(&record)?;
            if changes.is_empty() {
                return Ok(record);
            }
            check_target(&member.node, &record)?;
            let patch: Value = changes.into_iter().map::<Value, _>(add).collect();
            self.api.request(Method::PATCH, path, patch).await?;
            Ok(current(&self.admin, node).await?)
        };
        let stored = retrying(Refusal::is_temporary, attempt).await;
        stored.map_err(|refusal| refusal.text)
    }

    /// Like `store`, if the BMC's password is not known. Storing drops the new password of an
    /// unfinished change, so a login must first show whether the BMC has that one.
    async fn replace(&self, member: &Member, wanted: &Credentials) -> Stored {
        let node = member.node.id;
        let is_at_risk = |record: &NodeRecord| {
            record.previous_password().is_some()
                && record.login_refused.is_none()
                && check_stored(record, wanted).is_err()
        };
        if is_at_risk(&*current(&self.admin, node).await?)
            && let Err(error) = self.run(node, PasswordWork::Check).await
            && is_at_risk(&*current(&self.admin, node).await?)
        {
            return Err(format!(
                "not stored, because the BMC may have the password of an unfinished change. {error}"
            ));
        }
        self.store(member, wanted).await
    }

    /// Has the node's conductor do the work, and returns the record after it.
    async fn run(&self, node: NodeId, work: PasswordWork) -> Stored {
        let admin = &*self.admin;
        let before = current(admin, node).await?;
        let is_temporary = |error: &NodeError| match error {
            NodeError::Refused(refused) => refused.text.contains("is locked by"),
            NodeError::NotOwner(_) | NodeError::Unavailable { .. } => true,
        };
        let send = || admin.request(node, NodeRequest::Password(work));
        let sent = retrying(is_temporary, send).await;
        sent.map_err(|error| error.to_string())?;
        let after = until(admin, node, WORK_LIMIT, |now| !now.has_password_lock()).await?;
        match after.last_error.as_deref() {
            // A lock that an operator has broken leaves another message.
            Some(error) if after.has_password_error() || after.last_error != before.last_error => {
                Err(error.to_owned())
            }
            _ => Ok(after),
        }
    }

    /// Stores a password that was changed elsewhere, and tests it.
    pub(super) async fn set(&self, member: &Member) -> Result<(), String> {
        let (node, wanted) = (member.node.id, self.credentials(member)?);
        self.replace(member, wanted).await?;
        let checked = self.run(node, PasswordWork::Check).await;
        let checked = checked.map_err(|error| format!("the password is stored. {error}"))?;
        check_accepted(&checked, wanted)
    }

    /// Gives the BMC and all nodes of its account the new password.
    pub(super) async fn rotate(
        &self,
        members: &[Member],
        progress: &Progress,
    ) -> Result<(), String> {
        let Some((last, others)) = members.split_last() else {
            return Ok(());
        };
        let wanted = self.credentials(last)?;
        for member in others {
            self.credentials(member)?;
        }
        let of = |member: &Member, error| match others {
            [] => error,
            _ => format!("node {} of this BMC account: {error}", name(&member.node)),
        };
        // Nothing changes unless every node can log in. The login also settles an unfinished
        // change: afterwards the record knows which of its two passwords it must not lose.
        let mut is_done = true;
        for member in members {
            let checked = self.run(member.node.id, PasswordWork::Check).await;
            let checked = checked.map_err(|error| of(member, error))?;
            is_done &= check_accepted(&checked, wanted).is_ok();
        }
        if is_done {
            return Ok(());
        }
        progress.report("changing the password");
        for member in others {
            let stored = async {
                self.replace(member, wanted).await?;
                self.run(member.node.id, PasswordWork::Check).await
            };
            stored.await.map_err(|error| of(member, error))?;
        }
        // Another rotation of the account, also by another conductor, can replace the password.
        for member in others {
            let node = current(&self.admin, member.node.id).await?;
            check_stored(&node, wanted).map_err(|error| of(member, error))?;
        }
        if let Err(error) = self.send(last, wanted).await {
            self.restore(last, others, wanted).await?;
            return Err(error);
        }
        // If it has done so since, the node would have no password that works.
        let mut result = Ok(());
        for member in others {
            let checked = async {
                self.store(member, wanted).await?;
                let node = self.run(member.node.id, PasswordWork::Check).await?;
                check_accepted(&node, wanted)
            };
            result = result.and(checked.await.map_err(|error| of(member, error)));
        }
        result
    }

    /// Stores the password for this node, and has its conductor give it to the BMC.
    async fn send(&self, member: &Member, wanted: &Credentials) -> Result<(), String> {
        let stored = self.replace(member, wanted).await?;
        check_stored(&stored, wanted)?;
        let previous = stored.previous_password();
        let work = previous.map_or(PasswordWork::Check, |one| PasswordWork::Set(one.index));
        check_accepted(&*self.run(stored.id, work).await?, wanted)
    }

    /// If the node `sender` is back at the previous password, the other nodes follow it.
    async fn restore(
        &self,
        sender: &Member,
        others: &[Member],
        wanted: &Credentials,
    ) -> Result<(), String> {
        let planned = &sender.node;
        let sender = current(&self.admin, planned.id).await?;
        check_target(planned, &sender)?;
        let (username, password) = (None, Login::of(&sender)?.password);
        if password != wanted.password && sender.previous_password().is_none() {
            let previous = Credentials { username, password };
            for member in others {
                self.store(member, &previous).await?;
            }
        }
        Ok(())
    }
}
