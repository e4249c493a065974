//! Has the deploy agent load the installed kernel, and jump into it (ADR 82).

use super::{Inner, agent};
use crate::agent::{AgentErrorKind, Command, CommandState};
use baton_model::machine::{CallResponse, ProvisionError};
use baton_model::node::record::NodeRecord;
use baton_model::text::one_line;
use serde_json::Value;

/// The length of a reason from the agent: a sentence in the result of `baton deploy`.
const REASON_CHARS_MAX: usize = 200;

fn refused(reason: &str) -> CallResponse {
    CallResponse::KexecRefused(one_line(reason, REASON_CHARS_MAX).into())
}

/// Only a result with `"refusal": null` is a success.
fn response_of(state: &CommandState) -> CallResponse {
    match state {
        CommandState::Succeeded(result) => match result.get("refusal") {
            Some(Value::Null) => CallResponse::Done,
            Some(Value::String(reason)) => refused(reason),
            _ => refused("the deploy agent has sent no result"),
        },
        CommandState::Failed(failure) => refused(&failure.to_string()),
        CommandState::Running | CommandState::VersionMismatch => {
            refused("the deploy agent has sent no result")
        }
    }
}

impl Inner {
    pub(super) async fn load_kernel(
        &self,
        node: &NodeRecord,
    ) -> Result<CallResponse, ProvisionError> {
        Ok(
            match self.client.run(&agent(node)?, &Command::LoadKernel).await {
                Ok(report) => response_of(&report.state),
                Err(error)
                    if matches!(error.trouble, AgentErrorKind::Refused { status: 404, .. }) =>
                {
                    refused("its agent has not loaded the addition for kexec")
                }
                Err(error) => refused(&format!(
                    "the deploy agent has not loaded the kernel: {}",
                    error.trouble
                )),
            },
        )
    }

    /// An error says nothing about the jump: the system itself can respond at the agent's address.
    pub(super) async fn start_kernel(
        &self,
        node: &NodeRecord,
    ) -> Result<CallResponse, ProvisionError> {
        Ok(
            match self.client.run(&agent(node)?, &Command::StartKernel).await {
                Ok(report) => response_of(&report.state),
                Err(error) => {
                    tracing::warn!(node = %node.id, %error, "the deploy agent has not confirmed the jump");
                    CallResponse::MayHaveJumped
                }
            },
        )
    }
}
