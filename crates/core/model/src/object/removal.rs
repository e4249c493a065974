//! What stays of a deleted node: who has deleted it, when, and its last erasure.

use super::{Kind, Object};
use crate::ids::WallMs;
use crate::json::Json;
use crate::node::record::NodeRecord;
use crate::state::ClusterState;
use serde::{Deserialize, Serialize};
use serde_json::json;
use std::sync::Arc;

/// The newest removals are kept: those of 25 racks, in about 1 MiB.
pub const KEPT_MAX: usize = 1000;

/// The body of an object of [`Kind::Removal`], which has the id of its node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Removal {
    /// The node's name, which another node can have by now.
    pub name: Option<Box<str>>,
    /// `None` if the request had no login.
    pub user: Option<Box<str>>,
    /// The conductor that took the request.
    pub conductor: Box<str>,
    /// The time and the record of the machine's last erasure.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub erasure: Option<(WallMs, Box<str>)>,
}

impl Removal {
    pub(crate) fn object(&self, node: &NodeRecord) -> Object {
        let body = json!(self).as_object().map(Json::from_map);
        Object {
            body: body.unwrap_or_default().into(),
            ..Object::new(Kind::Removal, node.id.0, WallMs(0))
        }
    }

    /// Returns the removals of the nodes that had this name or UUID, the oldest first.
    pub fn find<'a>(
        state: &'a ClusterState,
        ident: &'a str,
    ) -> impl Iterator<Item = (&'a Arc<Object>, Self)> {
        let all = state.objects().after(Kind::Removal, None);
        all.filter_map(move |one| {
            let removal: Self = serde_json::from_value(one.fields().into()).ok()?;
            let is_named = |name: &str| name.eq_ignore_ascii_case(ident);
            (removal.name.as_deref().is_some_and(is_named) || is_named(&one.id.to_string()))
                .then_some((one, removal))
        })
    }
}
