//! Every resource other than nodes and conductors, such as a port or a runbook, is stored as an
//! `Object`. `ObjectItem` connects objects to the generic code in `crate::resource`. This module
//! also has the fields and filters that these resources share.

use crate::cluster::{Change, Cluster, find_node, node_tenancy};
use crate::http::call::Call;
use crate::http::error::ApiError;
use crate::http::ident::{is_name, parse_uuid, random_uuid};
use crate::http::out::Out;
use crate::http::patch::Patch;
use crate::http::policy::{Access, Action, ResourceOwnership, TARGETS};
use crate::resource::authority::CHOOSE_UUID;
use crate::resource::field::{Field, RenderContext, Show};
use crate::resource::filter::{Filter, FilterParam, FilterSet};
use crate::resource::form::{Form, is_mac};
use crate::resource::item::{Editable, Item};
use baton_model::command::Command;
use baton_model::ids::NodeId;
use baton_model::json::{Json, members};
use baton_model::node::intent::Rewiring;
use baton_model::node::record::NodeRecord;
use baton_model::object::vif::vif_of;
use baton_model::object::{Kind, Object, ObjectCommand, history};
use baton_model::port::node::NodeRequest;
use baton_model::state::{ClusterState, Stored};
use serde_json::{Map, Value};
use std::collections::BTreeMap;
use std::ops::Deref;
use std::sync::Arc;

/// An object as clients see it.
pub(crate) struct ObjectItem {
    object: Arc<Object>,
    /// The fields of the object's JSON body, each as JSON text.
    texts: BTreeMap<String, Box<str>>,
}

/// Selects the objects that a list scans.
#[derive(Clone)]
pub(crate) struct Source {
    pub(crate) kind: Kind,
    /// The microversion from which a path may identify an object by name.
    named_since: Option<u16>,
    /// Restricts the list to the objects of this node.
    pub(crate) node: Option<NodeId>,
    /// Restricts the list to the object with this MAC address.
    address: Option<String>,
}

impl Source {
    /// Selects all objects of one kind.
    pub(crate) const fn all(kind: Kind) -> Self {
        Self {
            kind,
            named_since: None,
            node: None,
            address: None,
        }
    }

    pub(crate) const fn named_since(mut self, version: u16) -> Self {
        self.named_since = Some(version);
        self
    }

    /// Restricts the source to the objects of a node.
    pub(crate) fn of_node(&self, node: NodeId) -> Self {
        Self {
            node: Some(node),
            ..self.clone()
        }
    }
}

/// A new or changed object.
#[derive(Clone)]
pub(crate) struct Draft {
    pub(crate) object: Object,
    pub(crate) body: Map<String, Value>,
}

impl Draft {
    /// Returns the object with the edited body stored in it.
    pub(crate) fn finish(self) -> Object {
        Object {
            body: Json::from_map(&self.body).into(),
            ..self.object
        }
    }
}

impl Deref for ObjectItem {
    type Target = Object;

    fn deref(&self) -> &Object {
        &self.object
    }
}

impl From<Arc<Object>> for ObjectItem {
    fn from(object: Arc<Object>) -> Self {
        Self {
            // `members` needs a JSON object. Every constructor of `body` has checked that it is
            // one.
            texts: members(object.json().text())
                .map(|(key, text)| (key.into(), text.into()))
                .collect(),
            object,
        }
    }
}

impl ObjectItem {
    /// Finds an item by UUID or name, if the caller is allowed to know that the item exists.
    pub(crate) fn find_visible(
        state: &ClusterState,
        source: &Source,
        call: &Call,
        ident: &str,
    ) -> Result<Self, ApiError> {
        let kind = source.kind;
        let found = match (parse_uuid(ident), source.named_since) {
            (Some(id), _) => state.objects().get(kind, id),
            (None, None) => return Err(ApiError::bad(format!("Expected UUID for uuid: {ident}"))),
            (None, Some(_)) if !is_name(ident) => {
                let noun = kind.noun().to_lowercase();
                let text = format!("Expected UUID or name for {noun}: {ident}");
                return Err(ApiError::bad(text));
            }
            (None, Some(since)) if call.version.has(since) => state.objects().by_name(kind, ident),
            (None, Some(_)) => None,
        };
        let found = found.filter(|object| call.access.sees(|| Self::ownership(state, object)));
        let found = found
            .ok_or_else(|| ApiError::not_found(format!("{kind} {ident} could not be found.")))?;
        Ok(Arc::clone(found).into())
    }
}

impl Item for ObjectItem {
    type Record = Arc<Object>;
    type Source = Source;
    type Draft = Draft;

    /// Most rows of a history are in pages, so it gets a state with only its node and its rows.
    /// The marker may be a row of a second node.
    fn state(cluster: &Cluster, source: &Source, marker: Option<&str>) -> ClusterState {
        let state = cluster.copy();
        let Some(node) = source.node.filter(|_| source.kind == Kind::History) else {
            return state;
        };
        let second = marker.and_then(|marker| history::node_of(&state, parse_uuid(marker)?, node));
        let nodes = [Some(node), second.filter(|second| *second != node)];
        ClusterState::restore(nodes.into_iter().flatten().flat_map(|node| {
            let rows = history::of_node(&state, node)
                .into_iter()
                .map(Stored::Object);
            rows.chain(state.node(node).cloned().map(Stored::Node))
        }))
    }

    fn records<'a>(
        state: &'a ClusterState,
        source: &'a Source,
        after: Option<u64>,
    ) -> impl Iterator<Item = (u64, &'a Arc<Object>)> {
        let (objects, kind) = (state.objects(), source.kind);
        let found: Box<dyn Iterator<Item = &'a Arc<Object>> + 'a> =
            match (&source.address, source.node) {
                (Some(address), node) => {
                    let found = objects.by_address(kind, address).into_iter();
                    Box::new(found.filter(move |object| {
                        after.is_none_or(|after| object.serial > after)
                            && (node.is_none() || object.node == node)
                    }))
                }
                (None, Some(node)) => Box::new(objects.of_node(node, kind, after)),
                (None, None) => Box::new(objects.after(kind, after)),
            };
        found.map(|object| (object.serial, object))
    }

    fn of(_: &ClusterState, _: u64, record: &Arc<Object>) -> Self {
        Arc::clone(record).into()
    }

    fn find(
        state: &ClusterState,
        source: &Source,
        call: &Call,
        ident: &str,
    ) -> Result<Self, ApiError> {
        let found = Self::find_visible(state, source, call, ident)?;
        call.access
            .check(|| Self::ownership(state, found.record()))?;
        Ok(found)
    }

    fn record(&self) -> &Arc<Object> {
        &self.object
    }

    /// Allocations and runbooks have an owner of their own. Any other object has the ownership of
    /// its node.
    fn ownership(state: &ClusterState, object: &Arc<Object>) -> ResourceOwnership {
        if matches!(object.kind, Kind::Allocation | Kind::Runbook) {
            let body = object.fields();
            let owner = body.get("owner").and_then(Value::as_str);
            let is_public = body.get("public") == Some(&Value::Bool(true));
            return match object.kind {
                Kind::Runbook => ResourceOwnership::runbook(owner, is_public),
                _ => ResourceOwnership::allocation(owner),
            };
        }
        object.node.map_or_else(ResourceOwnership::unowned, |node| {
            let node = state.node(node);
            node.map_or_else(ResourceOwnership::unknown, |node| node_tenancy(node))
        })
    }

    fn withheld(&self, field: &str, access: &Access) -> Option<&'static str> {
        let is_hidden = self.kind == Kind::VolumeTarget
            && field == "properties"
            && !access.allows(TARGETS, ResourceOwnership::unowned);
        is_hidden.then_some(
            "{\"redacted_contents\":\"** Value redacted: Requires permission baremetal:volume:view_target_properties access. \
             Permission denied. **\"}",
        )
    }

    fn serial(&self) -> u64 {
        self.object.serial
    }

    fn ident(&self) -> String {
        self.id.to_string()
    }

    fn kept(&self, name: &str) -> Option<&str> {
        self.texts.get(name).map(|text| &**text)
    }
}

impl Editable for ObjectItem {
    fn blank(cluster: &Cluster, source: &Source) -> Draft {
        let id = random_uuid(&*cluster.env.entropy);
        Draft {
            object: Object::new(source.kind, id, cluster.env.clock.wall()),
            body: Map::new(),
        }
    }

    fn draft(&self) -> Draft {
        Draft {
            object: Object::clone(&self.object),
            body: self.object.fields(),
        }
    }

    fn keep(draft: &mut Draft, name: &'static str, value: Value) {
        if value.is_null() {
            draft.body.remove(name);
        } else {
            draft.body.insert(name.to_owned(), value);
        }
    }

    fn create(_: &Cluster, _: &Call, draft: Draft) -> Result<(String, Change), ApiError> {
        let object = draft.finish();
        let change = Change {
            nodes: object.node.into_iter().collect(),
            command: Command::Object(ObjectCommand::Create(Box::new(object.clone()))),
        };
        Ok((object.id.to_string(), change))
    }

    fn replace(&self, _: &Cluster, _: &Call, draft: Draft) -> Result<Option<Change>, ApiError> {
        let new = draft.finish();
        Ok((*self.object != new).then(|| Change {
            nodes: self.node.into_iter().chain(new.node).collect(),
            command: Command::Object(ObjectCommand::Replace {
                object: Box::new(new),
                expect: self.revision,
            }),
        }))
    }

    /// Updates the MAC address of the port in Neutron (Ironic `port_changed`). This also runs if
    /// the patch sets the address that is already stored, so that a client can repeat the patch
    /// after the update in Neutron has failed.
    async fn publish(&self, cluster: &Cluster, call: &Call, patch: &Patch) -> Result<(), ApiError> {
        let is_port = matches!(self.kind, Kind::Port | Kind::Portgroup);
        if !is_port || !patch.roots().contains("address") || vif_of(self).is_none() {
            return Ok(());
        }
        let node = self.node.and_then(|id| cluster.state().node(id).cloned());
        let Some(node) = node.filter(|node| {
            node.provision_state.is_deployed() && cluster.options().provided.has_networks(node)
        }) else {
            return Ok(());
        };
        let bound = cluster
            .work(call, &node, NodeRequest::Connect(Rewiring::Attach))
            .await;
        bound.map_err(|mut error| {
            let cause = &error.text;
            error.text = format!(
                "The address is stored, but Neutron does not have it; repeat the request. {cause}"
            )
            .into();
            error
        })
    }

    fn guard(source: &Source, field: &str) -> Option<Action> {
        match (source.kind, field) {
            (Kind::Allocation, "owner") => Some("baremetal:allocation:create_restricted"),
            // An allocation's UUID becomes the `instance_uuid` of its node.
            (Kind::Allocation, "uuid") => Some(CHOOSE_UUID),
            (Kind::Runbook, "owner") => Some("baremetal:runbook:update:owner"),
            (Kind::Runbook, "public") => Some("baremetal:runbook:update:public"),
            _ => None,
        }
    }

    fn delete(&self, _: &Cluster, _: &Call) -> Change {
        Change {
            nodes: self.node.into_iter().collect(),
            command: Command::Object(ObjectCommand::Delete {
                kind: self.kind,
                id: self.id,
            }),
        }
    }
}

// --- Rows ----------------------------------------------------------------------------------------

/// A field of an object.
pub(crate) type Row = Field<ObjectItem>;

/// Declares a field that clients may set at creation and patch.
pub(crate) const fn body(name: &'static str, since: u16, form: Form) -> Row {
    Row::kept(name, since, form).settable()
}

/// Declares a read-only field that baton stores.
pub(crate) const fn shown(name: &'static str, since: u16) -> Row {
    Row::kept(name, since, Form::ReadOnly)
}

/// Declares a JSON object field that defaults to `{}`.
pub(crate) const fn object(name: &'static str, since: u16) -> Row {
    body(name, since, Form::Object).default("{}").unsortable()
}

/// Declares an input-only field, which a client can send at creation in place of another field,
/// such as `node_ident` for `node_uuid`. The resource's own code converts the value.
pub(crate) const fn input(name: &'static str, since: u16, form: Form) -> Row {
    Row::kept(name, since, form).shown(Show::Never).create()
}

/// Declares the field `name`, which is unique among the objects of one kind.
pub(crate) const fn name(since: u16, form: Form) -> Row {
    Row::own("name", since, |o, thing, _| {
        o.opt_str(thing.name.as_deref())
    })
    .stored(form, |draft, value| {
        draft.object.name = value.as_str().map(Box::from);
    })
    .settable()
}

/// Validates the name of a physical network. An empty name would match no network (Ironic
/// `api/controllers/v1/port.py`).
pub(crate) fn physical_network(call: &Call, name: &str, value: &Value) -> Result<Value, String> {
    match Form::Text(64).validate(call, name, value)? {
        Value::String(text) if text.is_empty() => {
            Err(format!("A non-empty value is required when setting {name}"))
        }
        value => Ok(value),
    }
}

/// Returns a predicate for descriptions that contain the parameter's value, ignoring case.
pub(crate) fn contains(
    param: &FilterParam<'_>,
) -> impl Fn(Option<&str>) -> bool + Send + Sync + 'static {
    let part = param.value.to_lowercase();
    move |text| text.is_some_and(|text| text.to_lowercase().contains(&part))
}

/// Declares a field with links to a sub-resource of an object.
pub(crate) const fn below(
    name: &'static str,
    since: u16,
    write: for<'a> fn(&'a mut Out, &ObjectItem, &RenderContext<'_>) -> &'a mut Out,
) -> Row {
    Row::own(name, since, write).shown(Show::Full).unsortable()
}

pub(crate) const UUID: Row = Row::own("uuid", 1, |o, thing, _| o.opt_uuid(Some(thing.id)))
    .stored(Form::Uuid, |draft, value| {
        let given = value.as_str().and_then(parse_uuid);
        draft.object.id = given.unwrap_or(draft.object.id);
    })
    .create();
pub(crate) const CREATED: Row = Row::own("created_at", 1, |o, thing, _| {
    o.opt_time(Some(thing.created_at))
});
pub(crate) const UPDATED: Row =
    Row::own("updated_at", 1, |o, thing, _| o.opt_time(thing.updated_at));
pub(crate) const LINKS: Row = Row::own("links", 1, |o, thing, render| {
    render.uuid_links(o, thing.id, "")
})
.unsortable();
/// The node that an object belongs to.
pub(crate) const NODE: Row = Row::own("node_uuid", 1, |o, thing, _| {
    o.opt_uuid(thing.node.map(|node| node.0))
})
.stored(Form::Uuid, |draft, value| {
    draft.object.node = value.as_str().and_then(parse_uuid).map(NodeId);
})
.settable()
.unsortable()
.required();

// --- Filters -------------------------------------------------------------------------------------

/// Filters by node, given by UUID or name.
pub(crate) const fn by_node(key: &'static str) -> Filter<ObjectItem> {
    Filter::new(key, 1, |filters, param| {
        filters.source.node = Some(find_node(param.state, param.call, param.value)?.id);
        Ok(())
    })
}

/// By MAC address.
pub(crate) const BY_ADDRESS: Filter<ObjectItem> = Filter::new("address", 1, |filters, param| {
    if !is_mac(param.value, &[':', '-']) {
        let text = format!("Expected valid MAC address for address: {}", param.value);
        return Err(ApiError::bad(text));
    }
    filters.source.address = Some(param.value.to_ascii_lowercase().replace('-', ":"));
    Ok(())
});

/// Filters by the node's shard, which must be in the given list.
pub(crate) const fn by_shard(since: u16) -> Filter<ObjectItem> {
    Filter::new("shard", since, |filters, param| {
        let wanted = param.list().map(|shard| Value::from(shard).to_string());
        let wanted = wanted.collect();
        of_nodes(filters, wanted, |node| node.kept.get("shard"))
    })
}

/// Filters by the node's conductor group, which must be in the given list.
pub(crate) const BY_GROUP: Filter<ObjectItem> =
    Filter::new("conductor_groups", 1, |filters, param| {
        let wanted = param.list().map(str::to_lowercase).collect();
        of_nodes(filters, wanted, |node| Some(&node.conductor_group))
    });

fn of_nodes(
    filters: &mut FilterSet<ObjectItem>,
    wanted: Vec<String>,
    of: fn(&NodeRecord) -> Option<&str>,
) -> Result<(), ApiError> {
    filters.test(move |state, object| {
        let node = object.node.and_then(|id| state.node(id));
        node.and_then(|node| of(node))
            .is_some_and(|has| wanted.iter().any(|one| one == has))
    });
    Ok(())
}

/// Declares a filter that compares the parameter `key` with the string field of the same name in
/// the object's body.
pub(crate) const fn by(key: &'static str, since: u16) -> Filter<ObjectItem> {
    Filter::new(key, since, |filters, param| {
        has(filters, param.key, param.value.to_owned())
    })
}

/// Adds a filter for objects whose body field `name` equals `wanted`.
pub(crate) fn has(
    filters: &mut FilterSet<ObjectItem>,
    name: &'static str,
    wanted: String,
) -> Result<(), ApiError> {
    filters.test(move |_, object| {
        let body = object.fields();
        body.get(name).is_some_and(|has| *has == *wanted)
    });
    Ok(())
}
