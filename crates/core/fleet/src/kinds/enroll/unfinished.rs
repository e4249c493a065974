//! Marks a new node until it is verified and has the UUID of its machine. The provision state does
//! not show that an interrupted run has left out the end of that work.

use super::fields::{kept, pointer};
use super::login::AUTH_TYPE;
use super::row::{UNFINISHED, Wanted};
use crate::backend::Request;
use baton_model::node::record::NodeRecord;
use serde_json::json;

pub(super) fn is_marked(node: &NodeRecord) -> bool {
    kept(node, "extra")[UNFINISHED] == true
}

/// Returns the request that removes the mark, and the limit to Redfish sessions of the first login.
pub(super) fn end(node: &NodeRecord, wanted: &Wanted) -> Option<Request> {
    if !is_marked(node) {
        return None;
    }
    let info = node.driver_info.to_map();
    let has_limit = info.get(AUTH_TYPE).is_some_and(|kind| kind == "session")
        && wanted.field("driver_info")[AUTH_TYPE].is_null();
    let limit = has_limit.then(|| pointer("/driver_info", AUTH_TYPE));
    let paths = limit.into_iter().chain([pointer("/extra", UNFINISHED)]);
    let patch = paths.map(|path| json!({"op": "remove", "path": path}));
    Some(Request::Patch(patch.collect()))
}
