//! Implements [`Peers`]: requests between conductors over the cluster's connections.

use crate::codec::peer::{
    PeerQuestion, Purpose, Request, Response, decode_message, encode_message,
};
use crate::handle::Cluster;
use crate::peer::link::LinkError;
use crate::raft::core::address_of;
use baton_model::ids::ConductorId;
use baton_model::port::BoxFuture;
use baton_model::port::node::{NodeAnswer, NodeError};
use baton_model::port::peer::{CallError, Forwarded, PeerAnswers, Peers};
use baton_model::port::power::Told;
use serde::de::DeserializeOwned;
use std::sync::Arc;
use std::time::Duration;

impl Cluster {
    async fn call<A: DeserializeOwned>(
        &self,
        to: ConductorId,
        question: PeerQuestion,
        limit: Duration,
    ) -> Result<A, CallError> {
        let not_sent = |reason: String| CallError::NotSent { reason };
        let unknown = |reason: String| CallError::Unknown { reason };
        let address = address_of(self.raft(), to.0)
            .ok_or_else(|| not_sent(format!("conductor {to} is no member of the cluster")))?;
        let question = encode_message(&question).map_err(|error| not_sent(error.to_string()))?;
        let link = self.inner().peers.link(to.0, &address, Purpose::Call);
        match link.ask(&Request::Call(question.into()), limit).await {
            Ok(Response::Called(answer)) => {
                decode_message(&answer.0).map_err(|error| unknown(error.to_string()))
            }
            Ok(Response::Failed(reason)) => Err(not_sent(reason)),
            Ok(other) => Err(unknown(format!(
                "unexpected response from the other conductor: {other:?}"
            ))),
            Err(error @ LinkError::Unreachable { .. }) => Err(not_sent(error.to_string())),
            Err(error @ LinkError::Unanswered { .. }) => Err(unknown(error.to_string())),
        }
    }
}

impl Peers for Cluster {
    fn forward(
        &self,
        to: ConductorId,
        request: Forwarded,
        limit: Duration,
    ) -> BoxFuture<'_, Result<Result<NodeAnswer, NodeError>, CallError>> {
        Box::pin(self.call(to, PeerQuestion::Node(request), limit))
    }

    fn power_report(
        &self,
        of: ConductorId,
        worst: u32,
        limit: Duration,
    ) -> BoxFuture<'_, Result<Told, CallError>> {
        Box::pin(self.call(of, PeerQuestion::Power { worst }, limit))
    }

    fn answer_with(&self, answers: Arc<dyn PeerAnswers>) {
        // Set once, when the conductor is assembled.
        self.inner().answers.handler.set(answers).ok();
    }
}
