//! Sets or ends maintenance, and ends other protections.

use crate::backend::Request;
use crate::kind::{Failure, Kind, Next, Step, View};
use crate::retry::Retries;
use crate::runner::Runner;
use baton_model::ids::NodeId;
use baton_model::node::protection::ProtectionKind;

pub(super) enum Maintenance {
    /// With its reason.
    Set(Option<String>),
    /// For a node that the operator has named, this also ends a fence or the hold of a restore.
    EndNamed,
    /// Ends a user's maintenance. If there is none, ends the one that baton has set for a fault.
    EndSelected,
    Lift(ProtectionKind),
}

impl Kind for Maintenance {
    type Stage = bool;
    const FIRST: bool = false;
    const RETRIES: Retries = Retries::TAKEOVER;

    fn next(&self, is_sent: &bool, view: &View<'_>) -> Next<bool> {
        let protections = view.node.protections();
        let kinds = || protections.iter().map(|one| one.kind);
        let request = match self {
            Self::EndSelected => {
                let is_ended = |kind: &_| {
                    matches!(kind, ProtectionKind::Maintenance | ProtectionKind::Fault(_))
                };
                match (
                    kinds().find(is_ended),
                    kinds().find(|kind| kind.is_maintenance()),
                ) {
                    (Some(kind), _) if !is_sent => Request::Lift(kind),
                    (_, Some(kind)) if kind != ProtectionKind::Maintenance => {
                        return Err(stays(kind));
                    }
                    _ => return Ok(Step::Done),
                }
            }
            _ if *is_sent => return Ok(Step::Done),
            Self::Set(reason) => Request::SetMaintenance(reason.clone()),
            Self::EndNamed => Request::EndMaintenance,
            Self::Lift(kind) if kinds().any(|one| one == *kind) => Request::Lift(*kind),
            Self::Lift(kind @ ProtectionKind::Erasure)
                if !view.node.holders().unerased.is_empty() =>
            {
                Request::Lift(*kind)
            }
            Self::Lift(_) => return Ok(Step::Done),
        };
        Ok(Step::Send(request, true))
    }
}

/// Sets maintenance, and reports the reason that it has replaced. Whoever ends this maintenance
/// also ends that one.
pub(super) async fn set(
    runner: &Runner,
    node: NodeId,
    reason: Option<String>,
) -> Result<(), Failure> {
    let before = runner.record(node)?;
    runner.run(node, &Maintenance::Set(reason)).await?;
    let after = runner.record(node).ok();
    if let Some(former) = after.and_then(|after| after.replaced_maintenance(&before)) {
        runner.report(&format!(
            "it was in maintenance already, for this reason: {former}"
        ));
    }
    Ok(())
}

fn stays(kind: ProtectionKind) -> Failure {
    let (name, remedy) = (kind.as_str(), kind.remedy());
    Failure::skipped(format!(
        "it stays in maintenance for its protection `{name}`. {remedy}"
    ))
}
