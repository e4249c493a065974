//! Asks the BMCs of an action for what the records lack, before it touches a machine. A BMC that
//! does not respond stops nothing.

use crate::admin::Admin;
use baton_model::ids::NodeId;
use baton_model::machine::{Call, CallResponse};
use baton_model::node::record::NodeRecord;
use baton_model::port::node::{NodeRequest, NodeResponse};
use futures_util::StreamExt as _;
use futures_util::stream;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// The time for all BMCs to name their models. That takes up to three requests, and only decides
/// the order of the machines.
const MODEL_TIMEOUT: Duration = Duration::from_secs(10);
/// The time for all BMCs to list their parts, which takes a slow one half a minute.
const PARTS_TIMEOUT: Duration = Duration::from_secs(45);
/// The calls in progress: a quarter of those of a bulk action, because power requests go on.
const AT_ONCE: usize = baton_fleet::bulk::AT_ONCE_MAX / 4;

/// Makes a call to the BMCs of these nodes, and returns what `keep` makes of each response.
pub(super) async fn ask<T>(
    admin: &Admin,
    nodes: Vec<Arc<NodeRecord>>,
    call: Call,
    keep: fn(CallResponse) -> Option<T>,
) -> BTreeMap<NodeId, T> {
    let limit = match call {
        Call::Identify => MODEL_TIMEOUT,
        _ => PARTS_TIMEOUT,
    };
    // These actions leave a node in maintenance alone.
    let ids: Vec<NodeId> = nodes
        .iter()
        .filter(|node| !node.maintenance)
        .map(|node| node.id)
        .collect();
    let responses = stream::iter(ids).map(|node| {
        let response = admin.request(node, NodeRequest::Ask(call.clone()));
        async move {
            match response.await {
                Ok(NodeResponse::Machine(response)) => Some((node, keep(*response)?)),
                _ => None,
            }
        }
    });
    let found = responses
        .buffer_unordered(AT_ONCE)
        .filter_map(std::future::ready);
    found.take_until(tokio::time::sleep(limit)).collect().await
}
