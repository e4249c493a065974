//! Changes the passwords of the nodes of one BMC account (ADR 46). The nodes take turns, so that a
//! successful login follows each refused one.
//!
//! That order spans several nodes, so this file runs two kinds in sequence: [`Store`] and [`Work`].

mod plan;

pub use plan::Plan;

use crate::backend::Request;
use crate::bulk::Item;
use crate::kind::{Failure, Kind, Next, Step, View};
use crate::retry::Retries;
use crate::runner::Runner;
use baton_model::driver::passwords::{LOGIN_KEYS, is_same_target};
use baton_model::ids::NodeId;
use baton_model::node::edit::check_editable;
use baton_model::node::intent::PasswordWork;
use baton_model::node::record::NodeRecord;
use plan::{AccountUse, Credentials, Member};
use serde_json::json;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::OnceCell;

/// How long a node's conductor may work on a password: the time limit of its lock, and as much
/// again for a conductor that takes over.
const WORK_MINUTES_MAX: u64 = 20;

/// How long a node's deployment or cleaning is awaited. Most take less, and an erasure of several
/// hours should not hold up the other machines.
const ACTIVITY_WAIT: Duration = Duration::from_mins(30);

/// The work that has caused a conflict can have ended before the next attempt.
const RETRIES: Retries = Retries {
    failed_s: 3,
    ..Retries::RESTART
};

fn awaited(view: &View<'_>) -> Option<&'static str> {
    view.activity().filter(|_| view.elapsed < ACTIVITY_WAIT)
}

/// The record after a step.
type Stored = Result<Arc<NodeRecord>, String>;

/// Stores credentials in `driver_info`.
struct Store<'a> {
    planned: &'a NodeRecord,
    wanted: &'a Credentials,
}

impl Kind for Store<'_> {
    type Stage = bool;
    const FIRST: bool = false;
    const RETRIES: Retries = RETRIES;
    const OUTLASTS_CLIENT: bool = true;

    fn next(&self, is_sent: &bool, view: &View<'_>) -> Next<bool> {
        let changes = self.wanted.changes(view.node)?;
        if *is_sent || changes.is_empty() {
            return Ok(Step::Done);
        }
        check_target(self.planned, view.node)?;
        if let Some(activity) = awaited(view).filter(|_| check_editable(view.node).is_err()) {
            return view.wait_for(activity);
        }
        let add = |(key, value)| json!({"op": "add", "path": format!("/driver_info/{key}"), "value": value});
        Ok(Step::Send(
            Request::Patch(changes.into_iter().map(add).collect()),
            true,
        ))
    }
}

/// Has the node's conductor check or change the password.
struct Work(PasswordWork);

/// A request that was accepted.
struct Sent {
    error_before: Option<Box<str>>,
}

impl Kind for Work {
    type Stage = Option<Sent>;
    const FIRST: Self::Stage = None;
    const RETRIES: Retries = RETRIES;
    const OUTLASTS_CLIENT: bool = true;

    fn next(&self, stage: &Self::Stage, view: &View<'_>) -> Next<Self::Stage> {
        let node = view.node;
        let Some(sent) = stage else {
            if let Some(activity) = awaited(view) {
                return view.wait_for(activity);
            }
            let error_before = node.last_error.clone();
            return Ok(Step::Send(
                Request::Password(self.0),
                Some(Sent { error_before }),
            ));
        };
        match node.last_error.as_deref() {
            _ if node.has_password_lock() => view.wait_minutes(WORK_MINUTES_MAX),
            // A lock that an operator has broken leaves another message.
            Some(error) if node.has_password_error() || node.last_error != sent.error_before => {
                Err(error.into())
            }
            _ => Ok(Step::Done),
        }
    }
}

/// The nodes of one BMC account. The first one to start changes all of them.
struct Group {
    members: Vec<Member>,
    results: OnceCell<Vec<Result<(), String>>>,
}

/// A node with its position in its group, or the reason to leave it alone.
pub struct Target(Result<(Arc<Group>, usize), String>);

impl Plan {
    /// Returns the machines of the operation.
    #[must_use]
    pub fn into_items(self) -> Vec<Item<Target>> {
        let rejected = self.rejected.into_iter().map(|one| Item {
            name: one.node,
            place: one.place,
            value: Target(Err(one.error)),
        });
        let mut items: Vec<_> = rejected.collect();
        for members in self.accounts.into_values() {
            let results = OnceCell::new();
            let group = Arc::new(Group { members, results });
            for (index, member) in group.members.iter().enumerate() {
                items.push(Item::of(
                    &member.node,
                    Target(Ok((Arc::clone(&group), index))),
                ));
            }
        }
        items
    }
}

impl Target {
    /// Gives the BMC its new password if `rotates`. Otherwise only stores and tests it.
    ///
    /// # Errors
    /// Why the machine has failed.
    pub async fn run(self, runner: Runner, rotates: bool) -> Result<(), Failure> {
        let (group, index) = self.0.map_err(Failure::skipped)?;
        let (change, members) = (Change(runner), &group.members);
        let results = group.results.get_or_init(|| async {
            if rotates {
                return vec![change.rotate(members).await; members.len()];
            }
            let mut results = Vec::new();
            for member in members {
                results.push(change.set(member).await);
            }
            results
        });
        Ok(results.await[index].clone()?)
    }
}

struct Change(Runner);

/// Checks that the record has this password, and that the BMC does not have an earlier one.
fn check_accepted(node: &NodeRecord, wanted: &Credentials) -> Result<(), String> {
    check_stored(node, wanted)?;
    match node.previous_password() {
        Some(_) => Err("the BMC refuses the new password; baton uses the previous one".to_owned()),
        None if node.has_expired_password() => {
            Err("the BMC demands a password other than that of the file".to_owned())
        }
        None => Ok(()),
    }
}

fn check_stored(node: &NodeRecord, wanted: &Credentials) -> Result<(), String> {
    if AccountUse::of(node)?.password == wanted.password {
        return Ok(());
    }
    Err("somebody else has changed the password in driver_info".to_owned())
}

/// Checks that a password for the planned node would still go to the same BMC and account.
fn check_target(planned: &NodeRecord, node: &NodeRecord) -> Result<(), String> {
    let (before, now) = (planned.driver_info.to_map(), node.driver_info.to_map());
    let is_same = |key: &&str| is_same_target(key, &before, &now);
    if AccountUse::of(planned)?.account == AccountUse::of(node)?.account
        && LOGIN_KEYS.iter().all(is_same)
    {
        return Ok(());
    }
    Err("somebody else has changed the BMC or its user in driver_info".to_owned())
}

fn credentials(member: &Member) -> Result<&Credentials, &'static str> {
    member
        .wanted
        .as_ref()
        .ok_or("the file has no password for this node")
}

impl Change {
    async fn current(&self, node: NodeId) -> Stored {
        self.0.current(node).await.map_err(|failure| failure.text)
    }

    async fn after(&self, node: NodeId, kind: impl Kind) -> Stored {
        let result = self.0.run(node, &kind).await;
        result
            .and_then(|()| self.0.record(node))
            .map_err(|failure| failure.text)
    }

    async fn store(&self, member: &Member, wanted: &Credentials) -> Stored {
        let planned = &member.node;
        self.after(planned.id, Store { planned, wanted }).await
    }

    async fn run(&self, node: NodeId, work: PasswordWork) -> Stored {
        self.after(node, Work(work)).await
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
        if is_at_risk(&*self.current(node).await?)
            && let Err(error) = self.run(node, PasswordWork::Check).await
            && is_at_risk(&*self.current(node).await?)
        {
            return Err(format!(
                "not stored, because the BMC may have the password of an unfinished change. {error}"
            ));
        }
        self.store(member, wanted).await
    }

    /// Stores a password that was changed elsewhere, and tests it.
    async fn set(&self, member: &Member) -> Result<(), String> {
        let (node, wanted) = (member.node.id, credentials(member)?);
        self.replace(member, wanted).await?;
        let checked = self.run(node, PasswordWork::Check).await;
        let checked = checked.map_err(|error| format!("the password is stored. {error}"))?;
        check_accepted(&checked, wanted)
    }

    /// Gives the BMC and all nodes of its account the new password.
    async fn rotate(&self, members: &[Member]) -> Result<(), String> {
        let Some((last, others)) = members.split_last() else {
            return Ok(());
        };
        let wanted = credentials(last)?;
        let of = |member: &Member, error| match others {
            [] => error,
            _ => format!("node {} of this BMC account: {error}", member.node.label()),
        };
        // Nothing changes unless the caller may change every node, and each can log in. The login
        // also settles an unfinished change: afterwards the record knows which of its two
        // passwords it must not lose.
        let mut is_done = true;
        for member in members {
            let checked = self.run(member.node.id, PasswordWork::Check).await;
            let checked = checked.map_err(|error| of(member, error))?;
            is_done &= check_accepted(&checked, wanted).is_ok();
        }
        if is_done {
            return Ok(());
        }
        self.0.report("changing the password");
        for member in others {
            let stored = async {
                self.replace(member, wanted).await?;
                self.run(member.node.id, PasswordWork::Check).await
            };
            stored.await.map_err(|error| of(member, error))?;
        }
        // Another rotation of the account, also by another conductor, can replace the password.
        for member in others {
            let node = self.current(member.node.id).await?;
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
        let sender = self.current(planned.id).await?;
        check_target(planned, &sender)?;
        let (username, password) = (None, AccountUse::of(&sender)?.password);
        if password != wanted.password && sender.previous_password().is_none() {
            let previous = Credentials { username, password };
            for member in others {
                self.store(member, &previous).await?;
            }
        }
        Ok(())
    }
}
