//! Stores a refused BMC login in the node record, so that no other conductor has to try the same
//! credentials.
//!
//! Many BMCs lock an account for minutes after a few refused logins, and restart that time with
//! each further attempt. So the first refusal is stored. The next conductor that manages the node
//! passes the refusal to its scheduler of BMC calls (the sync pool) before it makes any call.
//!
//! Some events suggest that the login might work again. Each of them removes the refusal from the
//! record, so that the node's conductor sends one new login to the BMC. The Raft state machine
//! removes the refusal when `driver_info` changes and at the end of maintenance. This module
//! removes the refusal when a user requests an operation. All these logins count towards the limit
//! on refused logins per BMC ([`crate::login`]).

use super::{AfterCommit, NodeCore};
use crate::interface::{CallError, Effect};
use baton_model::command::NodeChange;
use baton_model::machine::{BmcError, CallResponse};
use baton_model::node::record::RefusedLogin;

/// The result of the last BMC login that this `NodeCore` has observed.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(super) enum LoginStatus {
    /// No result yet, so the record stays as it is.
    #[default]
    Unknown,
    /// The BMC has accepted the credentials.
    Accepted,
    /// The BMC has refused the credentials.
    Refused(RefusedLogin),
    /// The credentials were refused, but are worth another attempt: for example, a user has
    /// requested an operation, perhaps after repairing the BMC.
    RetryAllowed,
}

impl NodeCore {
    pub(super) fn update_login_status(&mut self, result: &Result<CallResponse, CallError>) {
        match result {
            Ok(response) if response.proves_login() => self.login = LoginStatus::Accepted,
            Err(CallError::Bmc(BmcError::PasswordChangeRequired { .. })) => {
                self.login = LoginStatus::Accepted;
            }
            Err(CallError::Bmc(error)) => {
                if let Some(refusal) = RefusedLogin::of(error) {
                    self.login = LoginStatus::Refused(refusal);
                    self.login_was_refused();
                }
            }
            // Other results say nothing new about the login: a success can come from the deploy
            // agent instead of the BMC, and a blocked call only repeats a known error.
            Ok(_) | Err(_) => {}
        }
    }

    /// Proposes the last login result to Raft if the node record does not have it yet, so that
    /// other conductors do not retry a refused login. Returns whether anything was proposed.
    pub(super) fn store_login_status(&mut self, out: &mut Vec<Effect>) -> bool {
        let has_changed = self.login_refusal_change().is_some() || self.logins_change().is_some();
        if has_changed {
            self.propose(None, Vec::new(), AfterCommit::Idle, out);
        }
        has_changed
    }

    /// Returns the change that stores the last login result; `None` if the record is up to date.
    /// The change is added to the next proposal.
    pub(super) fn login_refusal_change(&self) -> Option<NodeChange> {
        match (&self.login, &self.record.login_refused) {
            (LoginStatus::Refused(refusal), None) => {
                Some(NodeChange::LoginRefused(Some(Box::new(refusal.clone()))))
            }
            (LoginStatus::Accepted | LoginStatus::RetryAllowed, Some(_)) => {
                Some(NodeChange::LoginRefused(None))
            }
            (LoginStatus::Unknown, _)
            | (LoginStatus::Refused(_), Some(_))
            | (LoginStatus::Accepted | LoginStatus::RetryAllowed, None) => None,
        }
    }
}
