//! `GET /started/{node}/{token}?addresses=a,b` at the deploy listener: a system that `baton deploy`
//! has installed reports its first start. It repeats the request until it succeeds.

use crate::cluster::{Cluster, edited};
use crate::http::error::ApiError;
use crate::http::ident::parse_uuid;
use crate::http::query::Query;
use axum::http::Uri;
use baton_model::ids::{NodeId, WallMs};
use baton_model::node::edit::NodeEdit;
use baton_model::node::system::{REPORT_PATH, Started};
use baton_model::secret::is_same;
use std::net::IpAddr;

/// Stores the report. Only the first one counts, so a token causes one write.
pub(crate) async fn store(
    cluster: &Cluster,
    uri: &Uri,
    peer: IpAddr,
    at: WallMs,
) -> Result<(), ApiError> {
    let unknown = || ApiError::not_found("Resource could not be found.");
    let path = uri.path().strip_prefix(REPORT_PATH);
    let (node, token) = path
        .and_then(|path| path.split_once('/'))
        .ok_or_else(unknown)?;
    let id = NodeId(parse_uuid(node).ok_or_else(unknown)?);
    let address = address(peer, Query::parse(uri.query()).list("addresses"));
    let decide = || {
        let node = cluster.state().node(id).cloned().ok_or_else(unknown)?;
        // A system that is faster than the end of its deployment has to retry.
        let system = node
            .deployed_system()
            .filter(|one| is_same(token, &one.token));
        let mut system = Box::new(system.ok_or_else(unknown)?.clone());
        if system.started.replace(Started { at, address }).is_some() {
            return Ok(None);
        }
        Ok(edited(&node, vec![NodeEdit::System(Some(system))]))
    };
    cluster.change(None, format!("node {id}"), decide).await
}

/// Returns the source of the request, unless the system does not have that address, as behind NAT
/// or a load balancer.
fn address<'a>(peer: IpAddr, own: impl Iterator<Item = &'a str>) -> IpAddr {
    let peer = peer.to_canonical();
    let own = own.filter_map(|text| text.parse().ok());
    own.min_by_key(|address| *address != peer).unwrap_or(peer)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_address_is_the_source_unless_the_system_lacks_it() {
        let peer = "::ffff:192.0.2.7".parse().unwrap();
        for (own, expected) in [
            ("198.51.100.1,192.0.2.7,", "192.0.2.7"),
            ("<b>,198.51.100.1,198.51.100.2", "198.51.100.1"),
            ("", "192.0.2.7"),
        ] {
            assert_eq!(address(peer, own.split(',')).to_string(), expected);
        }
    }
}
