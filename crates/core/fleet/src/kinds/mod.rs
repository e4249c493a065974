//! The kinds of fleet operations. Each file has a row in the table of interferences, in
//! `chaos-tests`.

pub(crate) mod abort;
pub(crate) mod adopt;
pub(crate) mod baseline;
pub mod deploy;
mod edit;
pub mod emergency;
pub mod enroll;
mod fence;
pub(crate) mod inspect;
mod maintenance;
pub mod passwords;
pub(crate) mod power;
pub(crate) mod release;
pub(crate) mod rescue;
pub(crate) mod retire;
mod sync;

pub use power::{is_mixed_list, leaks_in_list, skip_reason, skip_reason_in_list};

use crate::kind::Failure;
use crate::runner::Runner;
use baton_admin_types::{BulkRequest, Impact};
use baton_model::ids::NodeId;
use baton_model::node::power::PowerRequest;
use baton_model::node::protection::ProtectionKind;
use baton_model::node::record::NodeRecord;
use fence::KeepOff;
use maintenance::Maintenance;
use release::Release;
use rescue::Rescue;
use retire::Retire;

/// An operation on the nodes of a selector: `/admin/v1/bulk/{action}`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[expect(missing_docs, reason = "the kinds describe themselves")]
pub enum Action {
    Power(PowerRequest),
    EmergencyOff,
    Lockout,
    Fence,
    Unfence,
    SetMaintenance,
    EndMaintenance,
    Lift,
    Sync,
    Deploy,
    Release,
    Erase,
    Rescue,
    Unrescue,
    Edit,
    Retire,
    Unretire,
    Remove,
    Abort,
    Adopt,
    Inspect,
}

/// The actions by their names.
pub const ACTIONS: [(&str, Action); 25] = [
    ("on", Action::Power(PowerRequest::On)),
    ("off", Action::Power(PowerRequest::Off)),
    ("reboot", Action::Power(PowerRequest::Reboot)),
    ("soft-off", Action::Power(PowerRequest::SoftOff)),
    ("soft-reboot", Action::Power(PowerRequest::SoftReboot)),
    ("emergency-off", Action::EmergencyOff),
    ("lockout", Action::Lockout),
    ("fence", Action::Fence),
    ("unfence", Action::Unfence),
    ("set-maintenance", Action::SetMaintenance),
    ("end-maintenance", Action::EndMaintenance),
    ("lift", Action::Lift),
    ("sync", Action::Sync),
    ("deploy", Action::Deploy),
    ("release", Action::Release),
    ("erase", Action::Erase),
    ("rescue", Action::Rescue),
    ("unrescue", Action::Unrescue),
    ("edit", Action::Edit),
    ("retire", Action::Retire),
    ("unretire", Action::Unretire),
    ("remove", Action::Remove),
    ("abort", Action::Abort),
    ("adopt", Action::Adopt),
    ("inspect", Action::Inspect),
];

/// What some actions need.
pub struct Arguments {
    /// A request that has passed [`Action::check`].
    pub request: BulkRequest,
    /// A deployment whose image is verified.
    pub deploy: Option<deploy::Deploy>,
    /// Whether a fence is the first half of a reboot.
    pub is_for_reboot: bool,
    /// What [`is_mixed_list`] has returned when the nodes were selected.
    pub is_mixed_list: bool,
}

/// Whether a selector has the name or the UUID of a node, alone or in a list.
#[must_use]
pub fn selector_names(select: &str, node: &NodeRecord) -> bool {
    let (name, uuid) = (node.label(), node.id.to_string());
    let mut words = select.split([' ', ',']);
    words.any(|word| word.eq_ignore_ascii_case(&name) || word.eq_ignore_ascii_case(&uuid))
}

/// Whether a selector has the name or the UUID of a node, and no other name or pattern. Only that
/// overrides a safeguard: a list can come from a script, or be older than the danger.
#[must_use]
pub fn selector_names_only(select: &str, node: &NodeRecord) -> bool {
    let terms = (select.split_whitespace()).filter(|term| !term.contains(['=', '<', '>']));
    let mut names = terms.flat_map(|term| term.split(',')).peekable();
    names.peek().is_some() && names.all(|name| selector_names(name, node))
}

/// Returns the protection that a request of `lift` names.
fn lifted(request: &BulkRequest) -> Result<ProtectionKind, &'static str> {
    let mut kinds = ProtectionKind::LIFTABLE.into_iter();
    let found = kinds.find(|kind| Some(kind.as_str()) == request.protection.as_deref());
    found.ok_or(
        r#"Send "protection": "lockout", "emergency-stop", "leak", "erasure" or "identity"."#,
    )
}

impl Action {
    /// Returns what a selection that is too wide would cost.
    #[must_use]
    pub const fn impact(self) -> Impact {
        match self {
            Self::Deploy | Self::Release | Self::Erase => Impact::Erases,
            _ if self.is_emergency() => Impact::Stops,
            _ => Impact::Changes,
        }
    }

    /// Whether it ends in an emergency power-off.
    #[must_use]
    pub const fn is_emergency(self) -> bool {
        self.is_emergency_stop() || matches!(self, Self::Fence)
    }

    /// Whether this is a form of `baton power off --emergency`.
    #[must_use]
    pub const fn is_emergency_stop(self) -> bool {
        matches!(self, Self::EmergencyOff | Self::Lockout)
    }

    /// Checks a request for this many nodes.
    ///
    /// # Errors
    /// What it lacks.
    pub fn check(self, request: &BulkRequest, nodes: usize) -> Result<(), &'static str> {
        let password = request.rescue_password.as_deref().unwrap_or_default();
        match (self, &request.edit) {
            _ if request.detach && (self != Self::Erase || request.dry_run) => Err(
                "Only `erase` takes `detach`, without `dry_run`; a deployment has `deploy.detach`.",
            ),
            (Self::Rescue, _) if password.trim().is_empty() => Err("A rescue needs a password."),
            (Self::Lift, _) => lifted(request).map(drop),
            (Self::Edit, None) => Err(r#"Send "edit": {"patch": [...]}."#),
            (Self::Edit, Some(edit))
                if nodes > 1
                    && (edit.bmc.is_some()
                        || edit
                            .patch
                            .iter()
                            .any(|one| one["path"] == "/name" && one["op"] != "remove")) =>
            {
                Err("A name or a BMC address is for one node, and the selector matches several.")
            }
            _ => Ok(()),
        }
    }

    /// Runs the action on one machine.
    ///
    /// # Errors
    /// Why the machine has failed.
    pub async fn run(
        self,
        runner: &Runner,
        node: NodeId,
        arguments: &Arguments,
    ) -> Result<(), Failure> {
        let Arguments {
            request,
            deploy,
            is_for_reboot,
            is_mixed_list,
        } = arguments;
        let reason = &request.reason;
        let names = |name: &str| request.select.split_whitespace().any(|word| word == name);
        let is_named = || runner.record(node).map(|record| names(&record.label()));
        match self {
            Self::Power(power) => {
                let leaks = leaks_in_list(&request.select, power, &*runner.record(node)?);
                let selection = if request.skip_protected || !is_named()? {
                    power::Selection::Matched
                } else if *is_mixed_list || leaks {
                    power::Selection::Listed
                } else {
                    power::Selection::Named
                };
                let kind = power::Power {
                    request: power,
                    selection,
                };
                runner.run(node, &kind).await
            }
            Self::EmergencyOff => emergency::run(runner, node, emergency::EmergencyOff).await,
            Self::Lockout => {
                emergency::run(runner, node, KeepOff::With(ProtectionKind::Lockout)).await
            }
            Self::Fence if *is_for_reboot => fence::fence_for_reboot(runner, node).await,
            Self::Fence => emergency::run(runner, node, KeepOff::With(ProtectionKind::Fence)).await,
            Self::Unfence => runner.run(node, &fence::Unfence).await,
            Self::SetMaintenance => maintenance::set(runner, node, reason.clone()).await,
            Self::EndMaintenance if is_named()? || names(&node.to_string()) => {
                runner.run(node, &Maintenance::EndNamed).await
            }
            Self::EndMaintenance => runner.run(node, &Maintenance::EndSelected).await,
            Self::Lift => runner.run(node, &Maintenance::Lift(lifted(request)?)).await,
            Self::Sync => runner.run(node, &sync::PowerSync).await,
            Self::Deploy => deploy.as_ref().ok_or("no image")?.run(runner, node).await,
            Self::Release | Self::Erase => {
                let release = Release::new(&*runner.record(node)?, self == Self::Erase);
                runner.run(node, &release).await
            }
            Self::Rescue => {
                let password = request.rescue_password.as_deref().unwrap_or_default();
                runner.run(node, &Rescue::Begin(password)).await
            }
            Self::Unrescue => runner.run(node, &Rescue::End).await,
            Self::Abort => runner.run(node, &abort::Abort).await,
            Self::Adopt => runner.run(node, &adopt::Adopt).await,
            Self::Inspect => runner.run(node, &inspect::Inspect).await,
            Self::Edit => {
                let edit = request.edit.as_ref().ok_or("no edit")?;
                runner
                    .run(node, &edit::Edit(edit, runner.backend.provided()))
                    .await
            }
            Self::Retire => runner.run(node, &Retire::Begin(reason.as_deref())).await,
            Self::Unretire => runner.run(node, &Retire::End).await,
            Self::Remove => {
                let is_named = selector_names(&request.select, &*runner.record(node)?);
                retire::remove(runner, node, is_named).await
            }
        }
    }
}
