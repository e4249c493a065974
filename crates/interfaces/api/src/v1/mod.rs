//! The resources of the Bare Metal API, one module each, and the table of their routes.

mod agent;
mod allocations;
mod chassis;
mod conductors;
mod deploy_templates;
mod drivers;
mod events;
mod healthcheck;
mod inspection_rules;
pub(crate) mod nodes;
mod object;
pub(crate) mod payloads;
mod portgroups;
pub(crate) mod ports;
mod root;
pub(crate) mod routes;
mod runbooks;
mod shards;
mod steps;
#[cfg(test)]
mod tenant_fields;
mod volume;

use crate::cluster::{Cluster, Deps};
use crate::http::service::{HEALTHCHECK, PublicApi};
use crate::options::{ApiOptions, LiveOptions};
use axum::routing::get;
use std::sync::Arc;

impl PublicApi {
    /// Builds the API.
    #[must_use]
    pub fn new(deps: Deps, options: ApiOptions) -> Self {
        let options = LiveOptions::new(options);
        let env = deps.env.clone();
        let (policy, state) = (deps.policy.clone(), deps.state.clone());
        let cluster = Arc::new(Cluster::new(deps, options.clone()));
        let (router, table) = routes::routes().build();
        let router = router.route(HEALTHCHECK, get(healthcheck::check));
        Self::serving(
            (router.with_state(cluster), table),
            options,
            policy,
            env,
            state,
        )
    }
}

#[cfg(test)]
mod tests {
    use super::nodes::{fields::NODES, history::HISTORY};
    use super::volume::{CONNECTORS, TARGETS};
    use super::*;
    use crate::resource::item::Item;
    use crate::resource::table::Resource;
    use serde_json::Value;

    fn check<T: Item>(resource: &'static Resource<T>) {
        for (at, field) in resource.fields.iter().enumerate() {
            let name = format!("{} of {}", field.name, resource.path);
            let first = resource
                .fields
                .iter()
                .position(|one| one.name == field.name);
            assert_eq!(first, Some(at), "{name} has two rows");
            let default = serde_json::from_str::<Value>(field.default);
            assert!(default.is_ok(), "the default of {name} is no JSON");
        }
        for name in resource.summary.iter().chain(&["links"]) {
            assert!(resource.field(name).is_some(), "{name} has no row");
        }
    }

    #[test]
    fn tables_of_fields_are_sound() {
        check(&NODES);
        check(&HISTORY);
        check(&conductors::CONDUCTORS);
        check(&ports::PORTS);
        check(&portgroups::PORTGROUPS);
        check(&chassis::CHASSIS);
        check(&CONNECTORS);
        check(&TARGETS);
        check(&allocations::ALLOCATIONS);
        check(&deploy_templates::TEMPLATES);
        check(&runbooks::RUNBOOKS);
        check(&inspection_rules::RULES);
    }
}
