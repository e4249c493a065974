//! Implements [`Peers`], [`FilePeers`] and [`AdminPeers`]: requests between conductors.

use crate::codec::peer::{PeerCall, Purpose, Request, Response, decode_message, encode_message};
use crate::handle::Cluster;
use crate::peer::link::LinkError;
use crate::raft::core::address_of;
use baton_model::deadlines;
use baton_model::ids::ConductorId;
use baton_model::port::BoxFuture;
use baton_model::port::admin::{AdminCall, AdminHandler, AdminPeers, AdminResult};
use baton_model::port::emergency::PendingOff;
use baton_model::port::node::{NodeError, NodeResponse};
use baton_model::port::peer::{Forwarded, PeerCallError, PeerHandler, Peers};
use baton_model::port::power::PowerReportResult;
use baton_model::port::provision::{FileHandler, FilePeers, FileRequest, FileResponse};
use serde::de::DeserializeOwned;
use std::sync::{Arc, Weak};
use std::time::Duration;

impl Cluster {
    async fn call<A: DeserializeOwned>(
        &self,
        to: ConductorId,
        call: PeerCall,
        limit: Duration,
    ) -> Result<A, PeerCallError> {
        let not_sent = |reason: String| PeerCallError::NotSent { reason };
        let unknown = |reason: String| PeerCallError::Unknown { reason };
        let address = address_of(self.raft(), to.0)
            .ok_or_else(|| not_sent(format!("conductor {to} is no member of the cluster")))?;
        let body = encode_message(&call).map_err(|error| not_sent(error.to_string()))?;
        let purpose = match call {
            PeerCall::Node(_) | PeerCall::Power { .. } | PeerCall::PendingOffs(_) => Purpose::Call,
            PeerCall::File(_) | PeerCall::Admin(_) => Purpose::Files,
        };
        let link = self.inner().peers.link(to.0, &address, purpose);
        match link.request(&Request::Call(body.into()), limit).await {
            Ok(Response::Called(encoded)) => {
                decode_message(&encoded.0).map_err(|error| unknown(error.to_string()))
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
    ) -> BoxFuture<'_, Result<Result<NodeResponse, NodeError>, PeerCallError>> {
        Box::pin(self.call(to, PeerCall::Node(request), limit))
    }

    fn power_report(
        &self,
        of: ConductorId,
        worst: u32,
        limit: Duration,
    ) -> BoxFuture<'_, Result<PowerReportResult, PeerCallError>> {
        Box::pin(self.call(of, PeerCall::Power { worst }, limit))
    }

    fn add_pending_offs(
        &self,
        to: ConductorId,
        offs: Vec<PendingOff>,
        limit: Duration,
    ) -> BoxFuture<'_, Result<(), PeerCallError>> {
        Box::pin(self.call(to, PeerCall::PendingOffs(offs), limit))
    }

    fn set_handler(&self, answers: Arc<dyn PeerHandler>) {
        // This is called only once, when the conductor starts, so `set` cannot fail.
        self.inner().service.handler.set(answers).ok();
    }
}

impl FilePeers for Cluster {
    fn request_file(
        &self,
        to: ConductorId,
        request: FileRequest,
        timeout: Duration,
    ) -> BoxFuture<'_, Result<FileResponse, PeerCallError>> {
        Box::pin(self.call(to, PeerCall::File(request), timeout))
    }

    fn set_file_handler(&self, handler: Weak<dyn FileHandler>) {
        self.inner().service.files.set(handler).ok();
    }
}

impl AdminPeers for Cluster {
    fn call_admin(
        &self,
        to: ConductorId,
        call: AdminCall,
    ) -> BoxFuture<'_, Result<AdminResult, PeerCallError>> {
        Box::pin(self.call(to, PeerCall::Admin(call), deadlines::ADMIN_CALL))
    }

    fn set_admin_handler(&self, handler: Weak<dyn AdminHandler>) {
        self.inner().service.admin.set(handler).ok();
    }
}
