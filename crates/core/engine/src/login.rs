//! Decides which password a call to a BMC uses, and whether the call is allowed at all (ADR 41 and
//! 42).
//!
//! BMCs lock an account after a few refused logins, so each BMC has a limited budget of *refusals*.
//! After the password in `driver_info` has changed, the node record keeps the *previous password*
//! until the BMC accepts the new one.
//!
//! The decisions depend only on the replicated state, so they are the same on all conductors, and
//! for all nodes that share a BMC.

mod recent;

pub(crate) use recent::RecentRefusals;
pub use recent::{CredentialsKey, Permit};

use crate::interface::CallError;
use crate::pool::PoolRefusal;
use baton_model::driver::{BmcTarget, DriverInfoError};
use baton_model::endpoint::BmcKey;
use baton_model::hardware::bmc_target;
use baton_model::ids::WallMs;
use baton_model::machine::{BmcError, Call};
use baton_model::node::logins::{Stage, age, budget_wait};
use baton_model::node::record::NodeRecord;
use baton_model::state::ClusterState;
use std::borrow::Cow;
use std::time::Duration;

/// The longest time that a node waits while another node with the same BMC tries a new password.
/// That attempt takes only a second. The limit is needed because the attempt never happens if
/// nothing reads the other node's power state.
const TURN_MAX: Duration = Duration::from_secs(30);

/// Returns the node record, with the previous password in `driver_info` if `previous` is set. Use
/// the result only to connect to the BMC.
#[must_use]
pub fn with_password(node: &NodeRecord, previous: bool) -> Cow<'_, NodeRecord> {
    let mut used = Cow::Borrowed(node);
    if let Some(previous) = node.previous_password().filter(|_| previous) {
        let mut info = node.driver_info.to_map();
        info.extend(previous.entry.to_map());
        used.to_mut().driver_info = info.into();
    }
    used
}

/// Returns the address and credentials of the node's BMC, with the previous password if `previous`
/// is set.
///
/// # Errors
/// Those of [`bmc_target`].
pub fn target(node: &NodeRecord, previous: bool) -> Result<BmcTarget, DriverInfoError> {
    let mut target = bmc_target(&with_password(node, previous))?;
    if let BmcTarget::Ipmi(ipmi) = &mut target {
        // The client then takes a failed read of the UUID for an error.
        std::sync::Arc::make_mut(ipmi).system_uuid = ipmi.system_uuid.or(node.identity);
    }
    Ok(target)
}

/// Returns the user name and the password.
fn credentials(target: &BmcTarget) -> (&str, &str) {
    match target {
        BmcTarget::Ipmi(ipmi) => (&ipmi.username, ipmi.password.expose()),
        BmcTarget::Redfish(redfish) => (
            redfish.username.as_deref().unwrap_or_default(),
            redfish.password.expose(),
        ),
        BmcTarget::Fake => Default::default(),
    }
}

fn address(target: &BmcTarget) -> Box<str> {
    match target {
        BmcTarget::Ipmi(ipmi) => format!("{}:{}", ipmi.address, ipmi.port).into(),
        BmcTarget::Redfish(redfish) => redfish.origin.clone(),
        BmcTarget::Fake => Box::default(),
    }
}

pub(crate) fn refusals(node: &NodeRecord) -> &[WallMs] {
    node.logins.as_ref().map_or(&[], |logins| &logins.refused)
}

/// A BMC call that might have to log in first.
#[derive(Clone, Copy, Debug)]
pub struct Attempt<'a> {
    /// The node that the call is made for.
    pub node: &'a NodeRecord,
    /// The call.
    pub call: &'a Call,
    /// The BMC of the node.
    pub bmc: BmcKey,
    /// The address of the BMC, with the credentials that the call uses.
    pub target: &'a BmcTarget,
    /// The wall clock.
    pub now: WallMs,
    /// How long a refused login blocks further logins: the option `auth_breaker_open`.
    pub window: Duration,
    /// How long the node's own refusal does: `window`, or less if it is retried early.
    pub pause: Duration,
    /// Whether the call belongs to an emergency power-off.
    pub is_emergency: bool,
    /// A refusal that does not count against this call: see
    /// [`NodeCore::repeated_refusal`](crate::node::NodeCore::repeated_refusal).
    pub repeated: Option<WallMs>,
}

impl Attempt<'_> {
    /// Checks whether the call is allowed. The check is cheap for a BMC without refusals or a
    /// previous password: one lookup in an index that is usually empty.
    ///
    /// # Errors
    /// The error to return to the caller instead of making the call.
    pub fn admit(&self, state: &ClusterState) -> Result<(), CallError> {
        let nodes: Vec<&NodeRecord> = state.with_logins(self.bmc).map(AsRef::as_ref).collect();
        if nodes.is_empty() {
            return Ok(());
        }
        if let Some(error) = nodes.iter().find_map(|other| self.refused_to(other)) {
            return Err(error);
        }
        // Credentials that the BMC has refused for no node are presumed valid. The record of
        // another node does not say which password it was refused with, so an emergency ignores it.
        let is_suspect = |other: &&NodeRecord| {
            other.previous_password().is_none() && self.has_credentials_of(other)
        };
        if self.node.logins.is_none() && (self.is_emergency || !nodes.iter().any(is_suspect)) {
            return Ok(());
        }
        if nodes.iter().any(|other| self.waits_for(other)) {
            let message = "another node of the same BMC tries the new password first";
            return Err(CallError::QueueFull(message.into()));
        }
        let refused = nodes.iter().flat_map(|node| refusals(node)).copied();
        let refused = refused.filter(|at| Some(*at) != self.repeated);
        let Some(wait) = budget_wait(refused, 0, self.now, self.window) else {
            return Ok(());
        };
        let logins = nodes.iter().filter_map(|node| node.logins.as_deref());
        let newest = logins.max_by_key(|one| one.refused.last().copied());
        let last = BmcError::Refused {
            bmc: address(self.target),
            username: credentials(self.target).0.into(),
            reason: newest.map(|one| one.reason.clone()).unwrap_or_default(),
        };
        let message = format!(
            "{last}. baton does not log in again for {} s, also with new credentials, so that the BMC \
             does not lock the account",
            wait.as_secs() + 1
        );
        Err(CallError::BreakerOpen {
            last,
            message: message.into(),
        })
    }

    fn has_credentials_of(&self, other: &NodeRecord) -> bool {
        bmc_target(other).is_ok_and(|theirs| credentials(&theirs) == credentials(self.target))
    }

    /// Returns an error if the BMC has recently refused a login for the node `other`, and that
    /// login used the same credentials as this attempt. `other` can be the attempt's own node. The
    /// refusal is ignored if the attempt's node has since got a reason to try again
    /// (`login_reason`), such as new credentials.
    fn refused_to(&self, other: &NodeRecord) -> Option<CallError> {
        let (refusal, logins) = (other.login_refused.as_ref()?, other.logins.as_ref()?);
        // Only the node with the newest refusal retries early.
        let pause = match &self.node.logins {
            Some(own) if own.refused_index >= logins.refused_index => self.pause,
            _ => self.window,
        };
        let retry_in = pause.saturating_sub(age(*logins.refused.last()?, self.now));
        let applies = !retry_in.is_zero()
            && self.node.login_reason <= logins.refused_index
            && (other.id == self.node.id || self.has_credentials_of(other));
        applies.then(|| {
            let last = BmcError::from(&**refusal);
            let refusal = PoolRefusal::AuthBroken {
                last: Box::new(last.clone()),
                retry_in,
            };
            let message = refusal.to_string().into();
            CallError::BreakerOpen { last, message }
        })
    }

    /// Whether this attempt has to wait until the node `other` has tried its login. Nodes that
    /// share a BMC can have different conductors. If the nodes did not take turns, all of them
    /// would log in and be refused before the first refusal is recorded.
    fn waits_for(&self, other: &NodeRecord) -> bool {
        let (Some(mine), Some(theirs)) = (self.node.previous_password(), other.previous_password())
        else {
            return false;
        };
        let is_trying = |node: &NodeRecord, stage| {
            node.login_refused.is_none() && (stage != Stage::InUse || !refusals(node).is_empty())
        };
        let rank = |node: &NodeRecord, index| (refusals(node).is_empty(), index, node.id);
        let last_step = refusals(other).last().copied().unwrap_or_default();
        let is_recent = age(last_step.max(theirs.since), self.now) < TURN_MAX;
        if is_trying(self.node, mine.stage) {
            is_trying(other, theirs.stage)
                && is_recent
                && rank(other, theirs.index) < rank(self.node, mine.index)
        } else {
            // One node is enough to find out whether the previous password still works.
            *self.call == Call::LogIn
                && !self.node.has_password_lock()
                && other.login_refused.is_none()
                && !other.maintenance
                && (theirs.index, other.id) < (mine.index, self.node.id)
        }
    }
}
