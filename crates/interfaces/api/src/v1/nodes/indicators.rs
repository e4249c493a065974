//! `/v1/nodes/{node}/management/indicators`: the lights that help to find a machine.

use crate::cluster::{Cluster, Handle};
use crate::http::call::Call;
use crate::http::error::ApiError;
use crate::http::reply::Reply;
use baton_model::hardware::ManagementInterface;
use baton_model::machine::{self, BmcCommand, CallResponse, Component, IndicatorState};
use baton_model::node::boot::unsupported;
use baton_model::node::record::NodeRecord;
use serde_json::{Value, json};

/// An indicator LED as the API shows it.
struct Indicator {
    /// `id@component`
    name: String,
    component: &'static str,
    readonly: bool,
    states: Vec<&'static str>,
    state: &'static str,
}

fn fake(name: &str, component: &'static str, readonly: bool, states: &[&'static str]) -> Indicator {
    Indicator {
        name: format!("{name}@{component}"),
        component,
        readonly,
        states: states.to_vec(),
        // The fake lights are always on.
        state: "on",
    }
}

impl From<machine::Indicator> for Indicator {
    fn from(light: machine::Indicator) -> Self {
        Self {
            name: format!("{}@{}", light.id, light.component.as_str()),
            component: light.component.as_str(),
            readonly: false,
            states: IndicatorState::SETTABLE
                .map(IndicatorState::as_str)
                .to_vec(),
            state: light.state.as_str(),
        }
    }
}

/// Returns the indicators of a node. They are read from the BMC each time, because somebody at the
/// machine can turn them on or off without baton being notified.
async fn lights(
    cluster: &Cluster,
    call: &Call,
    node: &NodeRecord,
) -> Result<Vec<Indicator>, ApiError> {
    match node.interfaces.management {
        ManagementInterface::Fake => Ok(vec![
            fake("led-0", "chassis", true, &["off", "on"]),
            fake("led", "system", false, &["blinking", "off", "on"]),
        ]),
        ManagementInterface::Redfish => match cluster
            .query_bmc(call, node, machine::Call::ReadIndicators)
            .await?
        {
            CallResponse::Indicators(lights) => {
                Ok(lights.into_iter().map(Indicator::from).collect())
            }
            _ => Err(ApiError::unexpected_reply()),
        },
        _ => Err(unsupported(node, "get_supported_indicators").into()),
    }
}

async fn find(cluster: &Cluster, call: &Call, node: &NodeRecord) -> Result<Indicator, ApiError> {
    let (id, name) = (node.id, call.segment(1));
    let text = || format!("Indicator {name} of node {id} could not be found.");
    let lights = lights(cluster, call, node).await?;
    let found = lights.into_iter().find(|light| light.name == name);
    found.ok_or_else(|| ApiError::not_found(text()))
}

/// `GET …/indicators`.
pub(crate) async fn list(cluster: Handle, call: Call) -> Result<Reply, ApiError> {
    let node = cluster.node(&call).await?;
    let list: Vec<Value> = lights(&cluster, &call, &node)
        .await?
        .iter()
        .map(|light| {
            let path = format!("nodes/{}/management/indicators/{}", node.id, light.name);
            json!({
                "name": light.name,
                "component": light.component,
                "readonly": light.readonly,
                "states": light.states,
                "links": call.links(&path),
            })
        })
        .collect();
    Ok(Reply::of(&json!({ "indicators": list })))
}

/// `GET …/indicators/{indicator}`.
pub(crate) async fn show(cluster: Handle, call: Call) -> Result<Reply, ApiError> {
    let node = cluster.node(&call).await?;
    let light = find(&cluster, &call, &node).await?;
    Ok(Reply::of(&json!({ "state": light.state })))
}

/// `PUT …/indicators/{indicator}`: responds once the BMC has accepted the state.
pub(crate) async fn set(cluster: Handle, call: Call) -> Result<Reply, ApiError> {
    let arguments = call.arguments(&["state"])?;
    let state = arguments.text("state")?;
    let node = cluster.node(&call).await?;
    let light = find(&cluster, &call, &node).await?;
    let wanted = light
        .states
        .iter()
        .find(|known| known.eq_ignore_ascii_case(state))
        .ok_or_else(|| {
            let states = light.states.join(", ");
            ApiError::bad(format!(
                "Invalid indicator state {state}; it takes {states}"
            ))
        })?;
    if node.interfaces.management != ManagementInterface::Redfish {
        return Err(unsupported(&node, "set_indicator_state").into());
    }
    let id = light.name.rsplit_once('@').map_or("", |(id, _)| id);
    let parsed = Component::parse(light.component).zip(IndicatorState::parse(wanted));
    let (component, state) =
        parsed.ok_or_else(|| ApiError::internal("An indicator of an unknown kind."))?;
    let command = BmcCommand::SetIndicator(machine::Indicator {
        component,
        id: id.into(),
        state,
    });
    cluster.send(&call, &node, command).await?;
    Ok(Reply::done(None))
}
