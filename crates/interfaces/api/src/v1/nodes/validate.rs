//! `GET /v1/nodes/{node}/validate`: checks whether each interface would work. Calls no BMC and
//! changes nothing.

use crate::cluster::{Handle, find_node};
use crate::http::call::Call;
use crate::http::error::ApiError;
use crate::http::out::Out;
use crate::http::reply::Reply;
use crate::options::ApiOptions;
use baton_model::hardware::{Slot, Validation, validate};
use baton_model::node::record::NodeRecord;
use baton_model::object::volume;
use baton_model::state::ClusterState;

/// Validates the node in the path.
pub(crate) async fn by_path(cluster: Handle, call: Call) -> Result<Reply, ApiError> {
    call.query.only(&[])?;
    let node = cluster.node(&call).await?;
    Ok(report(&cluster.state(), &node, &cluster.options()))
}

/// Validates the node in `?node=`.
pub(crate) async fn by_query(cluster: Handle, call: Call) -> Result<Reply, ApiError> {
    call.query.only(&["node"])?;
    let ident = call.query.get("node");
    let ident = ident.ok_or_else(|| ApiError::missing("node"))?;
    cluster.fresh().await?;
    let options = cluster.options();
    let state = cluster.state();
    Ok(report(&state, find_node(&state, &call, ident)?, &options))
}

fn report(state: &ClusterState, node: &NodeRecord, options: &ApiOptions) -> Reply {
    let mut out = Out::with_capacity(1024);
    out.raw("{");
    let slots = Slot::ALL.into_iter().filter(|slot| *slot != Slot::Vendor);
    for (at, slot) in slots.enumerate() {
        if at > 0 {
            out.raw(",");
        }
        out.str(slot.as_str());
        let name = slot.of(&node.interfaces);
        let verdict = if name.is_empty() || options.enabled.allows(slot, name) {
            match slot {
                Slot::Deploy if let Err(reason) = volume::check(state, node, options.provided) => {
                    Validation::Bad(reason.into())
                }
                _ => validate(node, slot, options.provided),
            }
        } else {
            let slot = slot.as_str();
            Validation::Bad(format!(
                "The {slot} interface '{name}' is not enabled any more; see enabled_{slot}_interfaces."
            ).into())
        };
        match verdict {
            Validation::Good => out.raw(":{\"result\":true}"),
            Validation::Bad(reason) => out
                .raw(":{\"result\":false,\"reason\":")
                .str(&reason)
                .raw("}"),
        };
    }
    out.raw("}");
    Reply::json(out.into_bytes())
}
