//! [`Origin`]: decides whether a request is accepted as coming from a deploy agent that has no
//! token yet.
//!
//! A machine that boots from the network has no secret, and every previous tenant knows its MAC
//! addresses. Only the network source of the request distinguishes the real agent from a previous
//! tenant who impersonates it.

use super::identity::Peer;
use super::identity::users::project_of;
use crate::cluster::Cluster;
use axum::extract::FromRequestParts;
use axum::http::request::Parts;
use baton_model::inspection::subnet::is_in;
use baton_model::object::Kind;
use std::convert::Infallible;
use std::net::IpAddr;

/// A request extension that marks requests that arrived at the deploy listener (`[deploy] listen`).
#[derive(Clone, Copy, Debug)]
pub struct DeployListener;

/// Where a request has come from.
#[derive(Clone, Copy)]
pub(crate) struct Origin {
    peer: Option<IpAddr>,
    is_deploy_listener: bool,
}

impl Origin {
    /// Whether the request's source is accepted for a deploy agent. If `agent_networks` is set, the
    /// caller's address must be in one of those networks. Otherwise requests to the deploy listener
    /// are always accepted. Requests to the API port are accepted too, unless projects use that
    /// port: with Keystone, or as users of baton.
    pub(crate) fn may_be_agent(self, cluster: &Cluster) -> bool {
        let options = cluster.options();
        let has_project_user = || {
            let state = cluster.state();
            let mut users = state.objects().after(Kind::User, None);
            users.any(|user| project_of(user).is_some())
        };
        let is_api_closed = || options.auth.has_projects() || has_project_user();
        self.is_accepted(&options.agent_networks, is_api_closed)
    }

    /// Returns the caller's address, for messages.
    pub(crate) fn peer(self) -> String {
        let peer = self.peer.map(|peer| peer.to_canonical().to_string());
        peer.unwrap_or_else(|| "the caller".to_owned())
    }

    /// Whether the source is accepted; `networks` is `[deploy] agent_networks`.
    fn is_accepted(self, networks: &[String], is_api_closed: impl Fn() -> bool) -> bool {
        let peer = self.peer();
        match networks {
            [] => self.is_deploy_listener || !is_api_closed(),
            all => all.iter().any(|network| is_in(&peer, network) == Ok(true)),
        }
    }
}

impl<S: Send + Sync> FromRequestParts<S> for Origin {
    type Rejection = Infallible;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Self, Infallible> {
        Ok(Self {
            peer: parts.extensions.get::<Peer>().map(|peer| peer.0),
            is_deploy_listener: parts.extensions.get::<DeployListener>().is_some(),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_networks_of_agents_count_at_both_listeners() {
        let networks = ["10.0.0.0/24".to_owned(), "fd00::/64".to_owned()];
        for (peer, is_inside) in [
            ("10.0.0.7", true),
            ("::ffff:10.0.0.7", true),
            ("fd00::7", true),
            ("10.0.1.7", false),
            ("unknown", false),
        ] {
            for is_deploy_listener in [false, true] {
                let origin = Origin {
                    peer: peer.parse().ok(),
                    is_deploy_listener,
                };
                assert_eq!(origin.is_accepted(&networks, || true), is_inside, "{peer}");
                assert_eq!(origin.is_accepted(&networks, || false), is_inside, "{peer}");
                assert_eq!(
                    origin.is_accepted(&[], || true),
                    is_deploy_listener,
                    "{peer}"
                );
                assert!(origin.is_accepted(&[], || false), "{peer}");
            }
        }
    }
}
