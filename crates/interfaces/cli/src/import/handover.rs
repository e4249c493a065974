//! Hands one node from Ironic to baton, and back.
//!
//! The command can be interrupted after any request. So it writes how far it has come, and the
//! maintenance from before, into the node's `maintenance_reason` in Ironic, where the next run
//! finds it.

use super::Move;
use super::draft::check_network;
use super::internal::has_endless_lease;
use super::records::{Outcome, name, text};
use crate::ClientError;
use baton_model::node::imported::LACKS_DRIVE;
use hyper::Method;
use serde_json::{Value, json};

/// Separates the text of a [`Stage`] from the reason of an operator's maintenance.
const BEFORE: &str = "; before: ";
/// The `maintenance_reason` in baton of a node that is about to be deleted there.
const LEAVING: &str = "moved to Ironic";
/// The provision states that a node has in baton before it reaches the one from Ironic.
const INTERMEDIATE_STATES: [&str; 6] = [
    "enroll",
    "verifying",
    "manageable",
    "adopting",
    "adopt failed",
    "cleaning",
];

/// How far the import of a node has come.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Stage {
    Moving,
    Moved,
    Returning,
}

impl Stage {
    const fn text(self) -> &'static str {
        match self {
            Self::Moving => "being moved to baton",
            Self::Moved => "moved to baton",
            Self::Returning => "being returned from baton",
        }
    }

    /// Returns the stage of Ironic's `node`; `None` if Ironic manages the node.
    pub(super) fn of(node: &Value) -> Option<Self> {
        let shown = text(node, "maintenance_reason").split(BEFORE).next();
        [Self::Moving, Self::Moved, Self::Returning]
            .into_iter()
            .find(|stage| shown == Some(stage.text()))
    }
}

/// Returns the reason of the node's maintenance, if it has one that must be kept. The maintenance
/// after a power failure is not kept, because it ends by itself.
pub(super) fn maintenance(node: &Value) -> Option<&str> {
    let is_kept = node["maintenance"] == true && node["fault"] != "power failure";
    is_kept.then(|| text(node, "maintenance_reason"))
}

/// Returns the reason of the maintenance that is stored with the node's [`Stage`].
fn earlier_maintenance(node: &Value) -> Option<&str> {
    let before = text(node, "maintenance_reason").split_once(BEFORE);
    before.map(|(_, reason)| reason)
}

/// Fails if baton's copy (`here`) has another provision state or instance than Ironic's record
/// (`there`). Ironic would, for example, consider a machine free on which baton has deployed.
fn check_unchanged(here: &Value, there: &Value) -> Result<(), ClientError> {
    let is_incomplete = Stage::of(there) == Some(Stage::Moving)
        && INTERMEDIATE_STATES.contains(&text(here, "provision_state"));
    for (key, may_differ) in [("provision_state", is_incomplete), ("instance_uuid", false)] {
        let (here, there) = (&here[key], &there[key]);
        if here != there && !may_differ {
            return Err(ClientError::new(format!(
                "since it was moved, its {key} has become {here}; Ironic has {there}"
            )));
        }
    }
    Ok(())
}

impl Move<'_> {
    /// Stores the stage in Ironic, with the reason of the maintenance to restore, if any.
    async fn mark(&self, uuid: &str, stage: Stage, was: Option<&str>) -> Result<(), ClientError> {
        let before = was.map(|reason| format!("{BEFORE}{reason}"));
        let reason = format!("{}{}", stage.text(), before.unwrap_or_default());
        self.ironic.maintain(uuid, Some(&reason)).await
    }

    /// Checks that baton still has a moved node in the same state. Other differences are only
    /// warnings, because an operator may have edited the node since.
    pub(super) async fn check_moved(
        &self,
        node: &Value,
        is_trial: bool,
    ) -> Result<Outcome, ClientError> {
        let Some(here) = self.baton.find("nodes", text(node, "uuid")).await? else {
            return Err(ClientError::new(
                "it was moved, but baton does not have it any more; use --undo, then move it again",
            ));
        };
        check_unchanged(&here, node).map_err(|error| {
            if !has_endless_lease(&here, node) {
                return error;
            }
            let lessee = &here["lessee"];
            ClientError::new(format!(
                "{error}. It still has the lessee {lessee} of its former instance"
            ))
        })?;
        let mut outcome = Outcome::note("already moved");
        outcome
            .notes
            .extend(self.complete_moved(&here, node, is_trial).await?);
        let compared = async {
            let plan = self.plan(node, earlier_maintenance(node)).await?;
            plan.compare(&self.baton).await
        };
        let name = name(node);
        match compared.await {
            Ok(fields) => {
                // An earlier version has not set that key, or an operator has removed it.
                for field in fields.iter().filter(|field| !field.ends_with(LACKS_DRIVE)) {
                    (self.warn)(&format!(
                        "{name}: {field} differs in baton, and was left as it is"
                    ));
                }
            }
            Err(error) => (self.warn)(&format!("{name}: not compared with Ironic: {error}")),
        }
        Ok(outcome)
    }

    /// Moves one node that Ironic manages. On failure, returns the node to Ironic.
    pub(super) async fn move_node(
        &self,
        node: &Value,
        may_change_network: bool,
    ) -> Result<Outcome, ClientError> {
        let check_network = |converted: &Value, node: &Value| match may_change_network {
            true => Ok(()),
            false => check_network(converted, node).map_err(ClientError::new),
        };
        let uuid = text(node, "uuid");
        let was = maintenance(node);
        // Refuse before Ironic is changed: maintenance would, for example, halt a cleaning.
        self.check_absent(uuid).await?;
        check_network(&self.draft(node).await?.node, node)?;
        // Ironic would end the maintenance of a node with this fault as soon as the BMC responds.
        if node["fault"] == "power failure" {
            self.ironic.maintain(uuid, None).await?;
        }
        self.mark(uuid, Stage::Moving, was).await?;
        let mut is_created = false;
        let copied = async {
            // Read everything again, because the node might have been deployed in the meantime.
            let node = self.ironic.wait_until_idle(uuid).await?;
            let mut plan = self.plan(&node, was).await?;
            check_network(&plan.node.fields, &node)?;
            let internal = self
                .read_internal(&node, &plan.node.fields["driver_info"], &mut plan.notes)
                .await?;
            plan.node.create(&self.baton).await?;
            is_created = true;
            self.store_internal(&node, &internal).await?;
            self.copy(plan).await
        };
        let error = match copied.await {
            Ok(outcome) => {
                // If Ironic does not respond now, it cannot take the node back either.
                return match self.mark(uuid, Stage::Moved, was).await {
                    Ok(()) => Ok(outcome),
                    Err(error) => Err(ClientError::new(format!(
                        "baton manages it, but could not note that in Ironic ({error}); run this command again"
                    ))),
                };
            }
            Err(error) => error.to_string(),
        };
        let error = error.trim_end_matches('.');
        let returned = if is_created {
            self.return_to_ironic(uuid, was).await
        } else {
            match self.baton.find("nodes", uuid).await {
                Ok(None) => self.ironic.maintain(uuid, was).await,
                Ok(Some(_)) => {
                    return Err(ClientError::new(format!(
                        "{error}; another import may be moving it. When none runs, run this command again"
                    )));
                }
                Err(stuck) => Err(stuck),
            }
        };
        Err(ClientError::new(match returned {
            Ok(()) => format!("{error}; it stays with Ironic"),
            Err(stuck) => format!(
                "{error}; and it could not be returned: {stuck}. Ironic does not manage it until you run --undo"
            ),
        }))
    }

    /// Undoes a complete or interrupted move, or continues an interrupted undo.
    pub(super) async fn give_back(&self, node: &Value) -> Result<Outcome, ClientError> {
        let (uuid, mut outcome) = (text(node, "uuid"), Outcome::default());
        let mut was = earlier_maintenance(node);
        let here = self.baton.find("nodes", uuid).await?;
        if let Some(here) = &here
            && here["maintenance_reason"] != LEAVING
        {
            check_unchanged(here, node)?;
            let query = format!("parent_node={uuid}");
            if !self.baton.list_all("nodes", &query).await?.is_empty() {
                return Err(ClientError::new("return its child nodes first"));
            }
            // Before the power request, for which Ironic needs the present BMC address.
            if Stage::of(node) != Some(Stage::Moving) {
                outcome.notes = Box::pin(self.write_back(here, node)).await?;
                if let Err(error) = Box::pin(self.archive(here)).await {
                    let note = format!("its history and inventory were not saved: {error}");
                    if !self.is_forced {
                        return Err(ClientError::new(format!("{note}; --force discards them")));
                    }
                    outcome.notes.push(note);
                }
            }
            self.update_ironic_power_state(uuid, here, node).await?;
            if node["protected"] != true {
                self.ironic.protect(here).await?;
            }
            if Stage::of(node) != Some(Stage::Moving) {
                // Only a complete move has copied the protection, so an operator has removed it.
                if node["protected"] == true && here["protected"] == false {
                    self.ironic
                        .set(uuid, &[("protected", &false.into())])
                        .await?;
                }
                // Keep a maintenance from baton: a technician might be working on the machine.
                was = maintenance(here);
                self.mark(uuid, Stage::Returning, was).await?;
            }
        }
        self.return_to_ironic(uuid, was).await?;
        Ok(outcome)
    }

    /// Deletes the node in baton. In Ironic, restores the maintenance with the reason `was`, or
    /// ends the maintenance if `was` is `None`.
    async fn return_to_ironic(&self, uuid: &str, was: Option<&str>) -> Result<(), ClientError> {
        if let Some(here) = self.baton.find("nodes", uuid).await? {
            self.baton.maintain(uuid, Some(LEAVING)).await?;
            let deleted = async {
                if here["protected"] == true {
                    self.baton
                        .set(uuid, &[("protected", &false.into())])
                        .await?;
                }
                let path = format!("/v1/nodes/{uuid}");
                self.baton.request(Method::DELETE, &path, None).await
            };
            if let Err(error) = deleted.await {
                // baton goes on managing the node. If it cannot even be protected again, it stays
                // in maintenance, and the next run deletes it.
                if self.baton.protect(&here).await.is_ok() {
                    drop(self.baton.maintain(uuid, maintenance(&here)).await);
                }
                return Err(error);
            }
        }
        self.ironic.maintain(uuid, was).await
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
}
