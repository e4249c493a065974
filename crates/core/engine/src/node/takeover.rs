//! Takes over an operation that another conductor has left unfinished. The node record still has
//! that operation's *intent*: the node's lock, with a description of the operation.
//!
//! The node's new conductor claims the intent. The claim increases the node's epoch, so the cluster
//! refuses further writes of the previous lock holder. The intent also records the last BMC
//! command, and the BMC session in which it was sent. The new conductor ends that BMC session, so
//! that the BMC cannot receive the command late. Only then is the operation resumed, completed by
//! reading the machine's state, or failed with a message that states what is known.

use super::{AfterCommit, NodeCore};
use crate::interface::{Context, Effect, LogEvent};
use baton_model::command::NodeChange;
use baton_model::node::cleanup;
use baton_model::node::intent::IntentKind;

impl NodeCore {
    /// Claims an intent whose operation this core is not running. The intent was left by another
    /// conductor, or by this conductor before a restart. After the claim, the cluster refuses the
    /// proposals of the previous holder.
    pub(super) fn take_over(&mut self, context: Context<'_>, out: &mut Vec<Effect>) {
        let Some(intent) = &self.record.intent else {
            return;
        };
        out.push(Effect::Log(LogEvent::TookOver {
            purpose: intent.kind.purpose(),
        }));
        let (node, provided) = (&self.record, context.settings.provided);
        let mut left = node.unfinished;
        left.late_requests |= match intent.kind {
            IntentKind::Provision { .. } => cleanup::is_needed(node, provided),
            IntentKind::Connect(_) => provided.connects(node),
            IntentKind::Power { .. }
            | IntentKind::Command(_)
            | IntentKind::Password(_)
            | IntentKind::EarlyBoot(_) => false,
        };
        let mut changes = vec![NodeChange::ClaimIntent(intent.id)];
        changes.extend(left.change(node));
        self.propose(Some(node.revision), changes, AfterCommit::Resume, out);
    }
}

#[cfg(test)]
mod tests {
    use baton_model::node::provision::{ProvisionState, Takeover, Verb};

    /// The documentation for operators matches `at_takeover` for every state.
    #[test]
    fn the_page_says_what_the_table_does() {
        let page = include_str!("../../../../../docs/explanation/takeover.md");
        for state in ProvisionState::ALL {
            let expected = match state.at_takeover() {
                Takeover::Keep => "nothing was going on".to_owned(),
                Takeover::KeepWaiting => "keeps waiting".to_owned(),
                Takeover::Resume => "resumed".to_owned(),
                Takeover::Fail => {
                    let failed = state.after(Verb::Fail).expect("working states can fail");
                    format!("`{failed}`")
                }
            };
            let row = page
                .lines()
                .find(|line| line.starts_with(&format!("| `{state}` |")));
            let row = row
                .unwrap_or_else(|| panic!("docs/explanation/takeover.md has no row for {state}"));
            let last = row.trim_end_matches(" |").rsplit("| ").next();
            let documented = last.unwrap_or_default();
            assert!(
                documented.starts_with(&expected),
                "{state}: {documented}, not {expected}"
            );
            if state.is_working() {
                assert_ne!(state.at_takeover(), Takeover::Keep, "{state} has to end");
                assert!(state.after(Verb::Fail).is_some(), "{state} can fail");
            }
            if state.is_waiting() {
                assert_eq!(state.at_takeover(), Takeover::KeepWaiting);
            }
        }
    }
}
