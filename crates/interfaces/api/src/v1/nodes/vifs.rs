//! `/v1/nodes/{node}/vifs`: records which virtual interface (VIF) of an instance uses which port or
//! port group. An operation on the node, such as a deployment, then binds the VIFs in Neutron. If
//! the node's network interface is `noop` or `ironic-networking`, nothing is stored, as in Ironic.

use crate::cluster::{Change, Handle};
use crate::http::call::Call;
use crate::http::error::ApiError;
use crate::http::ident::parse_uuid;
use crate::http::reply::Reply;
use baton_model::command::Command;
use baton_model::driver::python::is_truthy;
use baton_model::hardware::NetworkInterface;
use baton_model::machine::{self, CallResponse, ProvisionCall, Tenant};
use baton_model::node::boot::unsupported;
use baton_model::node::intent::Rewiring;
use baton_model::node::record::NodeRecord;
use baton_model::object::vif::{ports_and_groups, vif_of, with_vif};
use baton_model::object::{Kind, Object, ObjectCommand};
use baton_model::port::node::NodeRequest;
use baton_model::state::ClusterState;
use serde_json::{Value, json};
use std::sync::Arc;
use uuid::Uuid;

/// `GET …/vifs`.
pub(crate) async fn list(cluster: Handle, call: Call) -> Result<Reply, ApiError> {
    call.query.only(&[])?;
    let node = cluster.node(&call).await?.id;
    let state = cluster.state();
    let vifs: Vec<Value> = ports_and_groups(&state, node)
        .filter_map(|port| vif_of(port))
        .map(|vif| json!({ "id": vif }))
        .collect();
    drop(state);
    Ok(Reply::of(&json!({ "vifs": vifs })))
}

/// A port or port group, and the VIF attached to it.
struct PortCandidate<'a> {
    port: &'a Arc<Object>,
    vif: Option<String>,
    /// The port group that this port is a member of.
    group: Option<Uuid>,
    /// Whether the machine can boot over this port with PXE.
    has_pxe: bool,
    /// Whether it names its switch port.
    has_link: bool,
    physical_network: Option<Box<str>>,
}

impl<'a> PortCandidate<'a> {
    fn of(port: &'a Arc<Object>) -> Self {
        let body = port.fields();
        let text = |key: &str| body.get(key).and_then(Value::as_str);
        Self {
            port,
            vif: vif_of(port),
            group: text("portgroup_uuid").and_then(parse_uuid),
            has_pxe: body.get("pxe_enabled") != Some(&Value::Bool(false)),
            has_link: body.get("local_link_connection").is_some_and(is_truthy),
            physical_network: text("physical_network").map(Into::into),
        }
    }
}

/// Chooses the port or port group for a VIF: the one in `wanted`, or else a free one. `physical`
/// lists the physical networks of the VIF. Candidates that Neutron can bind are preferred, then
/// those in one of these networks, then port groups, then ports with PXE (Ironic
/// `drivers/modules/network/common.py`, `get_free_port_like_object`).
fn free_port(
    state: &ClusterState,
    node: &NodeRecord,
    vif: &str,
    wanted: Option<(Kind, Uuid)>,
    physical: &[Box<str>],
) -> Result<Arc<Object>, ApiError> {
    let all: Vec<PortCandidate<'_>> = ports_and_groups(state, node.id)
        .map(PortCandidate::of)
        .collect();
    if let Some(place) = all.iter().find(|place| place.vif.as_deref() == Some(vif)) {
        return Err(ApiError::conflict(format!(
            "Unable to attach VIF because VIF {vif} is already attached to Ironic {} {}",
            place.port.kind, place.port.id
        )));
    }
    // A group is used either as a whole or through its individual ports.
    let members = |group: Uuid| all.iter().filter(move |place| place.group == Some(group));
    let in_parts = |group: Uuid| members(group).any(|port| port.vif.is_some());
    let as_whole = |group: Uuid| {
        let mut places = all.iter();
        places.any(|place| place.port.id == group && place.vif.is_some())
    };
    let is_free = |place: &&PortCandidate<'_>| {
        let (kind, id) = (place.port.kind, place.port.id);
        let fits = match (kind, place.group) {
            (Kind::Portgroup, _) => members(id).next().is_some() && !in_parts(id),
            (_, Some(group)) => !as_whole(group) && (wanted.is_some() || in_parts(group)),
            (_, None) => true,
        };
        fits && place.vif.is_none() && wanted.is_none_or(|wanted| wanted == (kind, id))
    };
    // Whether the candidate is in one of the `physical` networks; `None` if unknown. A port group
    // without a physical network of its own uses that of its ports.
    let reaches = |place: &PortCandidate<'_>| {
        let of_ports = || members(place.port.id).find_map(|port| port.physical_network.as_ref());
        let own = place.physical_network.as_ref().or_else(of_ports)?;
        (!physical.is_empty()).then(|| physical.contains(own))
    };
    // Neutron could not bind it, which would show only at the end of the deployment.
    let lacks_link = |place: &PortCandidate<'_>| {
        let has_link = place.has_link || members(place.port.id).any(|port| port.has_link);
        node.interfaces.network == NetworkInterface::Neutron && !has_link
    };
    let first = all
        .iter()
        .filter(is_free)
        .filter(|place| reaches(place) != Some(false))
        .min_by_key(|place| {
            (
                lacks_link(place),
                reaches(place).is_none(),
                place.port.kind != Kind::Portgroup,
                !place.has_pxe,
            )
        });
    first.map(|place| Arc::clone(place.port)).ok_or_else(|| {
        let within = match physical {
            [] => String::new(),
            names => format!(" in the physical network {}", names.join(" or ")),
        };
        ApiError::bad(format!(
            "Unable to attach VIF {vif}, not enough free physical ports{within}. Create a port of node {} for each network card.",
            node.id
        ))
    })
}

/// Returns the change that records `vif` on a port or port group. `None` removes the recorded VIF.
fn bound(port: &Object, vif: Option<&str>) -> Change {
    Change {
        nodes: port.node.into_iter().collect(),
        command: Command::Object(ObjectCommand::Replace {
            object: Box::new(with_vif(port, vif)),
            expect: port.revision,
        }),
    }
}

/// Returns the physical networks of a VIF's network in Neutron. Fails if the VIF's Neutron port
/// belongs to a project other than the caller's.
async fn physical_networks(
    cluster: &Handle,
    call: &Call,
    node: &NodeRecord,
    vif: &str,
) -> Result<Vec<Box<str>>, ApiError> {
    if !cluster.options().provided.has_networks(node) {
        return Ok(Vec::new());
    }
    let tenant = Tenant(Vec::from_iter(call.access.project()?.map(Box::from)));
    let lookup = machine::Call::Provision(ProvisionCall::FindVif(Box::new((vif.into(), tenant))));
    match cluster.query_bmc(call, node, lookup).await? {
        CallResponse::PhysicalNetworks(names) => Ok(names),
        _ => Err(ApiError::unexpected_reply()),
    }
}

/// Asks the node's conductor to bind or unbind a VIF, if the machine might already be connected to
/// its networks.
async fn rewire(
    cluster: &Handle,
    call: &Call,
    node: &NodeRecord,
    rewiring: Rewiring,
) -> Result<(), ApiError> {
    let state = node.provision_state;
    // A running operation, such as a deployment, binds the VIFs that are in the port records, so an
    // attach needs no request to the conductor. But the operation would not unbind a VIF that was
    // removed from the records, so a detach does need a request.
    let is_in_work = state.is_working() || state.is_waiting();
    let may_be_bound =
        state.is_deployed() || state.reserves_vifs() || is_in_work && rewiring != Rewiring::Attach;
    if !(may_be_bound && cluster.options().provided.has_networks(node)) {
        return Ok(());
    }
    let result = cluster
        .work(call, node, NodeRequest::Connect(rewiring))
        .await;
    let current = cluster
        .state()
        .node(node.id)
        .map(|node| node.provision_state);
    match result {
        // No switch port depends on a reservation. The next deployment binds the VIFs of the
        // record, and frees a former VIF that still has the MAC address.
        Err(error) if state.reserves_vifs() && current == Some(state) => {
            tracing::warn!(node = %node.id, ?error, "could not update the port of a VIF in Neutron");
            Ok(())
        }
        result => result,
    }
}

/// `POST …/vifs`.
pub(crate) async fn attach(cluster: Handle, call: Call) -> Result<Reply, ApiError> {
    call.query.only(&[])?;
    let Value::Object(body) = call.json()? else {
        return Err(ApiError::bad("The request body must be a JSON object."));
    };
    let vif = match body.get("id") {
        Some(Value::String(id)) if !id.is_empty() => id.as_str(),
        Some(_) => return Err(ApiError::bad("Expected a non-empty string for id.")),
        None => return Err(ApiError::missing("id")),
    };
    let given = |key: &str| body.get(key).is_some_and(|value| !value.is_null());
    if given("port_uuid") || given("portgroup_uuid") {
        call.require_version(67)?;
    }
    if given("port_uuid") && given("portgroup_uuid") {
        return Err(ApiError::bad(
            "Cannot specify both port_uuid and portgroup_uuid to attach VIF",
        ));
    }
    let node = cluster.node(&call).await?;
    match node.interfaces.network {
        NetworkInterface::Noop | NetworkInterface::IronicNetworking => Ok(Reply::done(None)),
        NetworkInterface::Unset => Err(unsupported(&node, "vif_attach").into()),
        NetworkInterface::Neutron if !cluster.options().provided.networks => {
            Err(ApiError::bad(format!(
                "Node {} is to be connected by Neutron, which is not configured: set [neutron] provisioning_network.",
                node.id
            )))
        }
        _ => {
            let chosen = |kind: Kind, key: &str| {
                let text = body.get(key)?.as_str()?;
                Some((kind, parse_uuid(text).unwrap_or_default()))
            };
            let wanted = chosen(Kind::Port, "port_uuid")
                .or_else(|| chosen(Kind::Portgroup, "portgroup_uuid"));
            let physical = physical_networks(&cluster, &call, &node, vif).await?;
            cluster
                .change(Some(&call), format!("ports of node {}", node.id), || {
                    let port = free_port(&cluster.state(), &node, vif, wanted, &physical)?;
                    Ok(Some(bound(&port, Some(vif))))
                })
                .await?;
            if let Err(error) = rewire(&cluster, &call, &node, Rewiring::Attach).await {
                // Rolls back the attach. `remove` unbinds the VIF before it changes the port
                // record, so the VIF stays recorded as long as it might be bound.
                drop(remove(&cluster, &call, &node, vif).await);
                return Err(error);
            }
            Ok(Reply::done(None))
        }
    }
}

/// `DELETE …/vifs/{vif}`.
pub(crate) async fn detach(cluster: Handle, call: Call) -> Result<Reply, ApiError> {
    call.query.only(&[])?;
    let node = cluster.node(&call).await?;
    if matches!(
        node.interfaces.network,
        NetworkInterface::Noop | NetworkInterface::IronicNetworking
    ) {
        return Ok(Reply::done(None));
    }
    remove(&cluster, &call, &node, call.segment(1)).await?;
    Ok(Reply::done(None))
}

/// Disconnects the machine from a VIF's network, then removes the VIF from the record.
async fn remove(
    cluster: &Handle,
    call: &Call,
    node: &NodeRecord,
    vif: &str,
) -> Result<(), ApiError> {
    let detach = || {
        let state = cluster.state();
        let mut ports = ports_and_groups(&state, node.id);
        let port = ports.find(|port| vif_of(port).is_some_and(|one| one == vif));
        let port = port.ok_or_else(|| {
            ApiError::bad(format!(
                "Unable to detach VIF {vif} from node {} because it is not attached to it.",
                node.id
            ))
        })?;
        Ok(Some(bound(port, None)))
    };
    // This call changes nothing: it only checks that the VIF is attached. Nova also detaches VIFs
    // that the undeployment has already removed. Nova then expects 400, without waiting for the
    // node's lock.
    detach()?;
    rewire(cluster, call, node, Rewiring::Detach(vif.into())).await?;
    cluster
        .change(Some(call), format!("ports of node {}", node.id), detach)
        .await
}
