//! Any field of a node, by its path as in `baton edit --set`: `extra/asset`, `traits`,
//! `firmware/bmc` or `inventory/disks/size`. Filters and columns get their values only from a
//! [`FieldReader`], which masks secrets, so a pattern cannot guess one letter by letter.

mod facts;
mod filter;
mod findings;

pub(super) use self::facts::Fact;
pub(super) use self::filter::{FieldFilter, slip};
pub(super) use self::findings::system_vendor;

use self::findings::{Findings, LastLoaded};
use crate::admin::error::AdminError;
use crate::http::identity::Identity;
use crate::http::out::Out;
use crate::http::policy::{Access, Action, Policy, ResourceOwnership};
use crate::http::version::{MAX, Version};
use crate::resource::field::{Field, RenderContext, Show};
use crate::resource::item::Item as _;
use crate::v1::nodes::fields::NODES;
use crate::v1::nodes::node::Node;
use axum::http::StatusCode;
use baton_model::mask::{Audience, mask, may_hold_secret};
use baton_model::node::record::NodeRecord;
use baton_model::state::ClusterState;
use serde_json::Value;
use std::fmt;
use std::sync::Arc;

/// Maximum number of paths in a selector, and of columns. Each parses some JSON for each node.
pub(in crate::admin) const PATHS_MAX: usize = 50;

const READ_NODE: Action = "baremetal:node:get";

/// The segment that stands for the length of a list.
const COUNT: &str = "count";

/// What the first segment of a path names.
#[derive(Clone, Copy)]
enum Root {
    Node(&'static Field<Node>),
    Findings(Findings),
    Fact(&'static Fact),
}

/// A parsed path.
pub(in crate::admin) struct FieldPath {
    text: Arc<str>,
    root: Root,
    /// The segments after the first.
    segments: Vec<String>,
}

impl FieldPath {
    /// `None` if the path begins with no field, or has an empty segment.
    pub(in crate::admin) fn parse(text: &str) -> Option<Self> {
        let mut parts = text.trim_start_matches('/').split('/');
        let name = parts.next()?;
        // The others are links.
        let has_value = |field: &&Field<Node>| field.show == Show::Selectable || field.sortable;
        let root = (NODES.field(name).filter(has_value).map(Root::Node))
            .or_else(|| Fact::named(text).map(Root::Fact));
        let root = Findings::named(name).map(Root::Findings).or(root)?;
        let segments = Vec::from_iter(parts.map(|part| part.replace("~1", "/").replace("~0", "~")));
        (!segments.iter().any(String::is_empty)).then(|| Self {
            text: text.into(),
            root,
            segments,
        })
    }

    /// Returns the trait in a path such as `traits/CUSTOM_GPU`.
    fn named_trait(&self) -> Option<&str> {
        match (self.root, &self.segments[..]) {
            (Root::Node(field), [name]) if field.name == "traits" && name != COUNT => Some(name),
            _ => None,
        }
    }

    /// Whether every node has this path, so that it cannot be mistyped.
    pub(in crate::admin) const fn is_declared(&self) -> bool {
        matches!(self.root, Root::Node(_) | Root::Fact(_)) && self.segments.is_empty()
    }

    /// Whether a node with this value has the path.
    pub(in crate::admin) fn is_present(&self, value: &Value) -> bool {
        !value.is_null() && (self.named_trait().is_none() || *value == true)
    }
}

impl fmt::Display for FieldPath {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

impl fmt::Debug for FieldPath {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

/// Reads fields for the caller of one request. The default reads nothing.
#[derive(Debug, Default)]
pub(in crate::admin) struct FieldReader {
    /// `None` if the caller may read no node through the Bare Metal API.
    access: Option<Access>,
    last_loaded: LastLoaded,
}

impl FieldReader {
    pub(in crate::admin) fn new(policy: &Policy, caller: &Identity) -> Self {
        Self {
            access: Access::new(policy, caller, READ_NODE).ok(),
            last_loaded: LastLoaded::default(),
        }
    }

    fn access_to(&self, path: &FieldPath) -> Result<&Access, Action> {
        let access = self.access.as_ref().ok_or(READ_NODE)?;
        let action = match path.root {
            Root::Node(_) | Root::Fact(_) => READ_NODE,
            Root::Findings(findings) => findings.action(),
        };
        let is_allowed = access.allows(action, ResourceOwnership::unknown);
        is_allowed.then_some(access).ok_or(action)
    }

    /// Checks that the caller may read this path of all nodes. The admin endpoint lists nodes
    /// without a login, which must be no way around that of the Bare Metal API.
    pub(in crate::admin) fn check(&self, path: &FieldPath) -> Result<(), AdminError> {
        self.access_to(path).map(drop).map_err(|action| {
            let text = format!(
                "`{path}` needs a login with the right \"{action}\". Use `baton login`, or run \
                 `baton` as root on the host of a conductor."
            );
            AdminError::new(StatusCode::FORBIDDEN, text)
        })
    }

    /// Returns the masked value, which is null if the node lacks the path. `None` if the value is
    /// unknown: it was never read from the machine, or the policy withholds it from the caller.
    pub(in crate::admin) fn value(
        &self,
        path: &FieldPath,
        state: &ClusterState,
        node: &NodeRecord,
    ) -> Option<Value> {
        let access = self.access_to(path).ok()?;
        let field = match path.root {
            Root::Node(field) => field,
            Root::Fact(fact) => return fact.of(state, node),
            Root::Findings(findings) => {
                return findings.value(path, state, node.id, &self.last_loaded);
            }
        };
        if let Some(name) = path.named_trait() {
            let mut traits = node.traits.iter();
            return Some(traits.any(|own| own.eq_ignore_ascii_case(name)).into());
        }
        let item = Node::of(state, node.serial, state.node(node.id)?);
        if access.has_restricted_fields() && item.withheld(field.name, access).is_some() {
            return None;
        }
        let render = RenderContext {
            version: Version(MAX),
            base: "",
            path: NODES.path,
            access: Some(access),
            brief: false,
        };
        let mut out = Out::with_capacity(256);
        field.write(&mut out, &item, &render);
        let text = String::from_utf8(out.into_bytes()).ok()?;
        let mut value = serde_json::from_str(&text).ok()?;
        // The Bare Metal API shows more to those who can write a field, and all of `extra`.
        if may_hold_secret(&text) {
            mask(&mut value, Audience::Reader);
        }
        Some(descend(value, &path.segments))
    }
}

/// Follows the segments of a path. In a list, a segment is an index, [`COUNT`], or a key of each
/// item.
fn descend(value: Value, segments: &[String]) -> Value {
    let Some((segment, rest)) = segments.split_first() else {
        return value;
    };
    match value {
        Value::Object(mut members) => descend(members.remove(segment).unwrap_or_default(), rest),
        Value::Array(items) if segment == COUNT => descend(items.len().into(), rest),
        Value::Array(items) => {
            if let Ok(index) = segment.parse() {
                return descend(items.into_iter().nth(index).unwrap_or_default(), rest);
            }
            let values = Vec::from_iter(items.into_iter().map(|item| descend(item, segments)));
            if values.iter().all(Value::is_null) {
                Value::Null
            } else {
                values.into()
            }
        }
        _ => Value::Null,
    }
}
