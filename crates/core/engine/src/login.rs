//! Decides which password a call to a BMC uses, and whether the call is allowed at all (ADR 41 and
//! 42).
//!
//! BMCs lock an account after a few refused logins, so each BMC has a limited budget of *refusals*.
//! After the password in `driver_info` has changed, the node record keeps the *previous password*
//! until the BMC accepts the new one.
//!
//! [`Attempt::admit`] decides for every use of a node's BMC. It reads the replicated state, so it
//! decides the same on all conductors, and for all nodes that share a BMC.

mod recent;

pub(crate) use recent::RecentRefusals;
pub use recent::{CredentialsKey, Permit};

use crate::interface::CallError;
use crate::pool::NotStarted;
use baton_model::driver::{BmcTarget, DriverInfoError};
use baton_model::endpoint::BmcKey;
use baton_model::hardware::bmc_target;
use baton_model::ids::WallMs;
use baton_model::machine::BmcError;
use baton_model::node::login_purpose::Purpose;
use baton_model::node::logins::{Stage, age};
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

/// A use of a BMC that might have to log in first.
#[derive(Clone, Debug)]
pub struct Attempt<'a> {
    /// The node that the BMC is used for.
    pub node: &'a NodeRecord,
    /// The address of the BMC, with the credentials to use.
    pub target: &'a BmcTarget,
    /// The BMC of `target`.
    pub bmc: BmcKey,
    /// Why the BMC is used.
    pub purpose: Purpose,
    /// The refusals that count for `node`. Its conductor knows them before its record does.
    pub refused: Vec<WallMs>,
    /// Whether the attempt logs in afresh, only to learn whether the password still works.
    pub is_password_check: bool,
}

impl<'a> Attempt<'a> {
    /// Returns an attempt with the refusals that the record of `node` has.
    #[must_use]
    pub fn new(node: &'a NodeRecord, target: &'a BmcTarget, bmc: BmcKey, purpose: Purpose) -> Self {
        Self {
            node,
            target,
            bmc,
            purpose,
            refused: refusals(node).to_vec(),
            is_password_check: false,
        }
    }

    /// Checks whether the login is allowed, and returns the permit for the sync pool. `window` is
    /// the option `auth_breaker_open`. For a BMC without refusals or a previous password, the check
    /// costs one lookup in an index that is usually empty.
    ///
    /// # Errors
    /// The error to return to the caller instead of making the call.
    pub fn admit(
        &self,
        state: &ClusterState,
        now: WallMs,
        window: Duration,
    ) -> Result<Permit, CallError> {
        let permit = Permit {
            is_emergency: self.purpose == Purpose::Emergency,
            ..Permit::of(self.node, self.target)
        };
        let mut nodes: Vec<&NodeRecord> = state.with_logins(self.bmc).map(AsRef::as_ref).collect();
        // The record of another node does not say which password was refused.
        nodes.retain(|other| !permit.is_emergency || other.id == self.node.id);
        let refusal = |other: &&NodeRecord| self.refused_to(other, now, window);
        if let Some(error) = nodes.iter().find_map(refusal) {
            return Err(error);
        }
        if self.is_presumed_valid(&nodes) {
            return Ok(permit);
        }
        if nodes.iter().any(|other| self.waits_for(other, now)) {
            let message = "another node of the same BMC tries the new password first";
            return Err(CallError::Postponed(message.into()));
        }
        let others = nodes.iter().filter(|other| other.id != self.node.id);
        let refused = others
            .flat_map(|other| refusals(other))
            .chain(&self.refused);
        let Some(wait) = self.purpose.wait(refused.copied(), now, window) else {
            return Ok(permit);
        };
        let logins = nodes.iter().filter_map(|node| node.logins.as_deref());
        let newest = logins.max_by_key(|one| one.refused.last().copied());
        let last = BmcError::Refused {
            bmc: address(self.target),
            username: credentials(self.target).0.into(),
            reason: newest.map_or_else(|| "at an earlier login".into(), |one| one.reason.clone()),
        };
        let message = format!(
            "{last}. baton does not log in again for {} s, also with new credentials, so that the BMC \
             does not lock the account",
            wait.as_secs() + 1
        );
        Err(CallError::Blocked {
            last,
            message: message.into(),
        })
    }

    /// Whether the BMC has refused the credentials for no node, so that they need no budget.
    fn is_presumed_valid(&self, nodes: &[&NodeRecord]) -> bool {
        let is_suspect = |other: &&NodeRecord| {
            other.previous_password().is_none() && self.has_credentials_of(other)
        };
        !matches!(self.purpose, Purpose::Console { .. } | Purpose::Test)
            && self.node.logins.is_none()
            && self.refused.is_empty()
            && !nodes.iter().any(is_suspect)
    }

    fn has_credentials_of(&self, other: &NodeRecord) -> bool {
        bmc_target(other).is_ok_and(|theirs| credentials(&theirs) == credentials(self.target))
    }

    /// Returns an error if the BMC has recently refused a login for the node `other`, and that
    /// login used the same credentials as this attempt. `other` can be the attempt's own node. The
    /// refusal is ignored if the attempt's node has since got a reason to try again
    /// (`login_reason`), such as new credentials.
    fn refused_to(&self, other: &NodeRecord, now: WallMs, window: Duration) -> Option<CallError> {
        let (refusal, logins) = (other.login_refused.as_ref()?, other.logins.as_ref()?);
        let own = self.node.logins.as_ref();
        let is_newest = own.is_some_and(|own| own.refused_index >= logins.refused_index);
        let pause = match self.purpose {
            // Only the node with the newest refusal retries early.
            Purpose::FirstRetry { .. } | Purpose::SecondRetry(_) if !is_newest => window,
            purpose => purpose.pause(window),
        };
        let retry_in = pause.saturating_sub(age(*logins.refused.last()?, now));
        let applies = !retry_in.is_zero()
            && self.node.login_reason <= logins.refused_index
            && (other.id == self.node.id || self.has_credentials_of(other));
        applies.then(|| {
            let last = BmcError::from(&**refusal);
            let blocked = NotStarted::LoginBlocked {
                last: Box::new(last.clone()),
                retry_in,
            };
            let message = blocked.to_string().into();
            CallError::Blocked { last, message }
        })
    }

    /// Whether this attempt has to wait until the node `other` has tried its login. Nodes that
    /// share a BMC can have different conductors. If the nodes did not take turns, all of them
    /// would log in and be refused before the first refusal is recorded.
    fn waits_for(&self, other: &NodeRecord, now: WallMs) -> bool {
        let (Some(mine), Some(theirs)) = (self.node.previous_password(), other.previous_password())
        else {
            return false;
        };
        let is_trying = |node: &NodeRecord, stage| {
            node.login_refused.is_none() && (stage != Stage::InUse || !refusals(node).is_empty())
        };
        let rank = |node: &NodeRecord, index| (refusals(node).is_empty(), index, node.id);
        let last_step = refusals(other).last().copied().unwrap_or_default();
        let is_recent = age(last_step.max(theirs.since), now) < TURN_MAX;
        if is_trying(self.node, mine.stage) {
            is_trying(other, theirs.stage)
                && is_recent
                && rank(other, theirs.index) < rank(self.node, mine.index)
        } else {
            // One node is enough to find out whether the previous password still works.
            self.is_password_check
                && !self.node.has_password_lock()
                && other.login_refused.is_none()
                && !other.maintenance
                && (theirs.index, other.id) < (mine.index, self.node.id)
        }
    }
}
