//! The filters of `GET /v1/nodes`.

use super::node::Node;
use crate::cluster::find_node;
use crate::http::error::ApiError;
use crate::http::ident::parse_uuid;
use crate::http::query::parse_flag;
use crate::resource::filter::{Filter, FilterParam, FilterSet};
use crate::resource::item::Item;
use crate::v1::object::contains;
use baton_model::node::provision::ProvisionState;
use baton_model::node::record::{Fault, NodeRecord};
use baton_model::object::Kind;
use baton_model::state::Attribute;
use serde_json::Value;
use std::sync::Arc;
use uuid::Uuid;

pub(super) static FILTERS: &[Filter<Node>] = &[
    Filter::new("associated", 1, |s, param| {
        flag(s, param, Attribute::HasInstance, |node| {
            node.instance_uuid.is_some()
        })
    }),
    Filter::new("maintenance", 1, |s, param| {
        flag(s, param, Attribute::Maintenance, |node| node.maintenance)
    }),
    Filter::new("retired", 1, |s, param| {
        flag(s, param, Attribute::Retired, |node| node.retired)
    }),
    Filter::new("provision_state", 9, |s, param| {
        let wanted = ProvisionState::parse(param.value).ok_or_else(|| {
            ApiError::bad(format!("Provision state \"{}\" is not valid", param.value))
        })?;
        require(s, Attribute::ProvisionState(wanted));
        s.test(move |_, node| node.provision_state == wanted);
        Ok(())
    }),
    Filter::new("fault", 42, |s, param| {
        let known = Fault::ALL.into_iter();
        let wanted = known.clone().find(|fault| fault.as_str() == param.value);
        let wanted = wanted.ok_or_else(|| {
            let known: Vec<String> = known
                .map(|fault| format!("\"{}\"", fault.as_str()))
                .collect();
            ApiError::bad(format!(
                "Unrecognized fault \"{}\" is specified, allowed faults are [{}]",
                param.value,
                known.join(", ")
            ))
        })?;
        require(s, Attribute::Fault(wanted));
        s.test(move |_, node| node.fault == Some(wanted));
        Ok(())
    }),
    Filter::new("driver", 16, |s, param| {
        require(s, Attribute::Driver(param.value));
        s.text(param, |node| Some(&node.driver))
    }),
    Filter::new("resource_class", 21, |s, param| {
        require(s, Attribute::ResourceClass(param.value));
        s.text(param, |node| node.resource_class.as_deref())
    }),
    Filter::new("conductor_group", 46, |s, param| {
        let wanted = param.value.to_lowercase();
        if !wanted.is_empty() {
            require(s, Attribute::ConductorGroup(&wanted));
        }
        s.test(move |_, node| *node.conductor_group == *wanted);
        Ok(())
    }),
    Filter::new("conductor", 49, |s, param| {
        let mut known = param.state.conductors().iter();
        let wanted = known.find(|(_, record)| *record.host == *param.value);
        match wanted.map(|(id, _)| *id) {
            Some(wanted) => s.test(move |state, node| state.owner(node) == Some(wanted)),
            None => s.only = Some(Vec::new()),
        }
        Ok(())
    }),
    Filter::new("owner", 50, |s, param| {
        require(s, Attribute::Project(param.value));
        s.text(param, |node| node.owner.as_deref())
    }),
    Filter::new("lessee", 65, |s, param| {
        require(s, Attribute::Project(param.value));
        s.text(param, |node| node.lessee.as_deref())
    }),
    Filter::new("project", 1, |s, param| {
        let project = Some(Box::from(param.value));
        require(s, Attribute::Project(param.value));
        s.test(move |_, node| node.owner == project || node.lessee == project);
        Ok(())
    }),
    Filter::new("instance_name", 104, |s, param| {
        let wanted = Value::from(param.value).to_string();
        require(s, Attribute::InstanceName(&wanted));
        s.test(move |_, node| node.kept.get("instance_name") == Some(&wanted));
        Ok(())
    }),
    Filter::new("description_contains", 1, |s, param| {
        let contains = contains(param);
        require(s, Attribute::HasDescription);
        s.test(move |_, node| contains(node.kept.text("description").as_deref()));
        Ok(())
    }),
    Filter::new("shard", 82, |s, param| {
        let wanted = param.list().map(|shard| Value::from(shard).to_string());
        let wanted: Vec<String> = wanted.collect();
        match &wanted[..] {
            [shard] => require(s, Attribute::Shard(shard)),
            _ => require(s, Attribute::HasShard),
        }
        s.test(move |_, node| {
            let shard = node.kept.get("shard");
            shard.is_some_and(|shard| wanted.iter().any(|wanted| wanted == shard))
        });
        Ok(())
    }),
    Filter::new("sharded", 82, |s, param| {
        flag(s, param, Attribute::HasShard, |node| {
            node.kept.get("shard").is_some()
        })
    }),
    Filter::new("chassis_uuid", 1, |s, param| {
        let chassis = uuid(param)?;
        if param.state.objects().get(Kind::Chassis, chassis).is_none() {
            let text = format!("Chassis {chassis} could not be found.");
            return Err(ApiError::not_found(text));
        }
        require(s, Attribute::Chassis(chassis));
        s.test(move |_, node| node.chassis_uuid == Some(chassis));
        Ok(())
    }),
    // Nodes with a `parent_node` are listed only if the request has `include_children` or
    // `parent_node`.
    Filter::<Node>::new("include_children", 83, |s, param| {
        let hidden = !parse_flag(param.key, param.value)?;
        if hidden && param.call.query.get("parent_node").is_none() {
            s.test(|_, node| node.parent_node.is_none());
        }
        Ok(())
    })
    .otherwise("false"),
    Filter::new("parent_node", 83, |s, param| {
        let parent = find_node(param.state, param.call, param.value)?.id;
        require(s, Attribute::Parent(parent.0));
        s.test(move |_, node| node.parent_node == Some(parent));
        Ok(())
    }),
    // At most one node has this `instance_uuid`. As that node is the whole result, the other
    // filters are ignored.
    Filter::new("instance_uuid", 1, |s, param| {
        let found = param.state.node_by_instance(uuid(param)?);
        let found = found.map(|node| Node::of(param.state, node.serial, node));
        s.only = Some(found.into_iter().collect());
        Ok(())
    }),
];

/// Notes that only nodes with this attribute can match, so that the list is read from its index.
fn require(filters: &mut FilterSet<Node>, attribute: Attribute<'_>) {
    filters.source.push(attribute.key());
}

/// Adds a filter on a flag that is set in the nodes with this attribute.
fn flag(
    filters: &mut FilterSet<Node>,
    param: &FilterParam<'_>,
    attribute: Attribute<'_>,
    of: fn(&Arc<NodeRecord>) -> bool,
) -> Result<(), ApiError> {
    if parse_flag(param.key, param.value)? {
        require(filters, attribute);
    }
    filters.flag(param, of)
}

fn uuid(param: &FilterParam<'_>) -> Result<Uuid, ApiError> {
    parse_uuid(param.value)
        .ok_or_else(|| ApiError::bad(format!("Expected UUID for {}: {}", param.key, param.value)))
}
