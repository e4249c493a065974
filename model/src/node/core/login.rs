//! What the BMC said to our credentials, kept in the record so that no other conductor has to ask again.
//!
//! Many BMCs lock an account for minutes after a few refused logins and begin anew with each further try. So the first
//! refusal is written down, once; whoever owns the node next tells its pool before it asks anything. Each sign that
//! somebody repaired something takes it out of the record and so allows one real attempt, on whichever conductor: new
//! `driver_info` and the end of a maintenance do so in `apply`, a user's request for work does it here. All
//! of them share the budget of the BMC ([`crate::login`]).

use super::{Effect, NodeCore, ReadError, Then};
use crate::command::NodeChange;
use crate::machine::Answer;
use crate::node::record::RefusedLogin;

/// What this core has heard.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(super) enum Login {
    /// Nothing: the record's word stands.
    #[default]
    Unknown,
    /// The credentials are good.
    Works,
    /// They are not.
    Refused(RefusedLogin),
    /// They were not, and now somebody asks for work: perhaps the BMC was repaired.
    Doubtful,
}

impl NodeCore {
    pub(super) fn note_login(&mut self, result: &Result<Answer, ReadError>) {
        match result {
            Ok(Answer::Power(_)) => self.login = Login::Works,
            Err(ReadError::Bmc(error)) => {
                if let Some(refusal) = RefusedLogin::of(error) {
                    self.login = Login::Refused(refusal);
                    self.login_was_refused();
                }
            }
            // Other answers may come from the deploy agent, and what a breaker answers is known already.
            Ok(_) | Err(_) => {}
        }
    }

    /// Writes down what was heard while nothing else was proposed: every other conductor is kept from asking too.
    pub(super) fn record_login(&mut self, out: &mut Vec<Effect>) -> bool {
        let is_news = self.login_news().is_some() || self.logins_change().is_some();
        if is_news {
            self.propose(None, Vec::new(), Then::Rest, out);
        }
        is_news
    }

    /// The change that brings the record up to what was heard; none while it says so already. It rides along with
    /// whatever is proposed next.
    pub(super) fn login_news(&self) -> Option<NodeChange> {
        match (&self.login, &self.record.login_refused) {
            (Login::Refused(refusal), None) => {
                Some(NodeChange::LoginRefused(Some(Box::new(refusal.clone()))))
            }
            (Login::Works | Login::Doubtful, Some(_)) => Some(NodeChange::LoginRefused(None)),
            (Login::Unknown, _)
            | (Login::Refused(_), Some(_))
            | (Login::Works | Login::Doubtful, None) => None,
        }
    }
}
