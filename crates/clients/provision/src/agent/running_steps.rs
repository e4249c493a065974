//! Polls a running step by the id of its command. The agent's list of commands repeats each result,
//! so a poll of that list would download the agent's logs again.

use super::{Agent, AgentClient, CommandReport, CommandState};
use baton_model::ids::NodeId;
use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};

/// For each node whose agent lists its logs, the id of the command that ran at the last poll.
#[derive(Debug, Default)]
pub struct RunningSteps(Mutex<BTreeMap<NodeId, Box<str>>>);

impl RunningSteps {
    /// Remembers the running command in an agent's list, if that list has logs.
    pub fn note(&self, node: NodeId, commands: &[CommandReport]) {
        let running = commands
            .last()
            .filter(|last| last.state == CommandState::Running);
        if let Some(running) = running.filter(|_| commands.iter().any(CommandReport::is_logs)) {
            self.lock().insert(node, running.id.clone());
        }
    }

    /// Whether the agent confirms that this command still runs. Otherwise its list decides.
    pub async fn still_runs(&self, client: &AgentClient, node: NodeId, agent: &Agent) -> bool {
        let Some(id) = self.lock().remove(&node) else {
            return false;
        };
        let report = client.command(agent, &id).await;
        let runs = report.is_ok_and(|report| report.state == CommandState::Running);
        if runs {
            self.lock().insert(node, id);
        }
        runs
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<NodeId, Box<str>>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
