//! The table of all endpoints: method, path, policy action, minimum microversion, level of support,
//! and handler.
//!
//! The router is built from this table, and each request's action and minimum version are looked up
//! in the table. `docs/reference/compatibility.md` is generated from the table too, and a test
//! checks that the page is up to date.

use super::allocations::{self, ALLOCATIONS};
use super::chassis::{self, CHASSIS};
use super::conductors::CONDUCTORS;
use super::deploy_templates::TEMPLATES;
use super::inspection_rules::{self, RULES};
use super::nodes::fields::NODES;
use super::nodes::history::{self, HISTORY};
use super::object::ObjectItem;
use super::portgroups::{self, PORTGROUPS};
use super::ports::PORTS;
use super::runbooks::{self, RUNBOOKS};
use super::volume::{self, CONNECTORS, TARGETS};
use super::{agent, drivers, events, nodes, root, shards};
use crate::cluster::{Cluster, Handle};
use crate::http::call::Call;
use crate::http::error::ApiError;
use crate::http::policy::{Action, PUBLIC};
use crate::http::route::{Row, Support, Table};
use crate::http::service::NotRouted;
use crate::http::version::{MAX, MIN, TooOldResponse, VersionGate};
use crate::resource::edit;
use crate::resource::filter::FilterSet;
use crate::resource::item::{Editable, Item};
use crate::resource::list::list;
use crate::resource::table::Resource;
use axum::Router;
use axum::handler::Handler;
use axum::http::Method;
use axum::response::{IntoResponse, Response};
use axum::routing::{MethodFilter, on};
use std::fmt::Write as _;
use std::sync::Arc;

/// Builds the table of endpoints and the matching router together.
#[derive(Default)]
pub(crate) struct Routes {
    rows: Vec<Row>,
    router: Router<Arc<Cluster>>,
}

impl Routes {
    fn add<H, T>(
        mut self,
        method: Method,
        path: &'static str,
        action: Action,
        gate: Option<VersionGate>,
        support: Support,
        handler: H,
    ) -> Self
    where
        H: Handler<T, Arc<Cluster>>,
        T: 'static,
    {
        let filter = match method {
            Method::POST => MethodFilter::POST,
            Method::PUT => MethodFilter::PUT,
            Method::PATCH => MethodFilter::PATCH,
            Method::DELETE => MethodFilter::DELETE,
            _ => MethodFilter::GET,
        };
        self.router = self.router.route(path, on(filter, handler));
        self.rows.push(Row {
            method,
            path,
            action,
            gate,
            support,
        });
        self
    }

    fn list<T: Item>(
        self,
        resource: &'static Resource<T>,
        path: &'static str,
        gate: Option<VersionGate>,
        support: Support,
    ) -> Self {
        let handler = async move |cluster: Handle, call: Call| {
            list(&cluster, &call, resource, resource.all()).await
        };
        let action = resource.actions.list;
        self.add(Method::GET, path, action, gate, support, handler)
    }

    /// Adds the route that lists one node's objects of a kind, such as `/nodes/{node}/ports`.
    fn of_node(
        self,
        resource: &'static Resource<ObjectItem>,
        path: &'static str,
        gate: Option<VersionGate>,
    ) -> Self {
        let handler = async move |cluster: Handle, call: Call| {
            let node = cluster.node(&call).await?.id;
            let all = FilterSet::all(resource.source.of_node(node));
            list(&cluster, &call, resource, all).await
        };
        let action = resource.actions.get;
        self.add(Method::GET, path, action, gate, Support::Full, handler)
    }

    fn create<T: Editable>(
        self,
        resource: &'static Resource<T>,
        path: &'static str,
        gate: Option<VersionGate>,
        support: Support,
    ) -> Self {
        let handler =
            async move |cluster: Handle, call: Call| edit::create(&cluster, &call, resource).await;
        let action = resource.actions.create;
        self.add(Method::POST, path, action, gate, support, handler)
    }

    fn show<T: Item>(
        self,
        resource: &'static Resource<T>,
        path: &'static str,
        gate: Option<VersionGate>,
        support: Support,
    ) -> Self {
        let handler =
            async move |cluster: Handle, call: Call| edit::show(&cluster, &call, resource).await;
        let action = resource.actions.get;
        self.add(Method::GET, path, action, gate, support, handler)
    }

    fn update<T: Editable>(
        self,
        resource: &'static Resource<T>,
        path: &'static str,
        gate: Option<VersionGate>,
        support: Support,
    ) -> Self {
        let handler =
            async move |cluster: Handle, call: Call| edit::update(&cluster, &call, resource).await;
        let action = resource.actions.update;
        self.add(Method::PATCH, path, action, gate, support, handler)
    }

    fn delete<T: Editable>(
        self,
        resource: &'static Resource<T>,
        path: &'static str,
        gate: Option<VersionGate>,
        support: Support,
    ) -> Self {
        let handler =
            async move |cluster: Handle, call: Call| edit::delete(&cluster, &call, resource).await;
        let action = resource.actions.delete;
        self.add(Method::DELETE, path, action, gate, support, handler)
    }

    /// Adds the five routes of a resource (list, create, show, update, delete), given the paths of
    /// the collection and of one item.
    fn resource<T: Editable>(
        self,
        resource: &'static Resource<T>,
        [all, one]: [&'static str; 2],
        gates: Gates,
        support: Support,
    ) -> Self {
        self.list(resource, all, gates.read, support)
            .create(resource, all, gates.write, support)
            .one(resource, one, gates, support)
    }

    /// Adds the three routes of one item: show, update and delete.
    fn one<T: Editable>(
        self,
        resource: &'static Resource<T>,
        path: &'static str,
        gates: Gates,
        support: Support,
    ) -> Self {
        self.show(resource, path, gates.read, support)
            .update(resource, path, gates.patch, support)
            .delete(resource, path, gates.write, support)
    }

    /// The router and the table.
    pub(crate) fn build(self) -> (Router<Arc<Cluster>>, Table) {
        let router = self
            .router
            .fallback(no_route)
            .method_not_allowed_fallback(async || ApiError::no_method());
        (router, Table::new(self.rows))
    }
}

/// The minimum microversions of a resource's routes.
#[derive(Clone, Copy)]
struct Gates {
    read: Option<VersionGate>,
    write: Option<VersionGate>,
    patch: Option<VersionGate>,
}

impl Gates {
    const ALWAYS: Self = Self::all(None);

    const fn all(gate: Option<VersionGate>) -> Self {
        Self {
            read: gate,
            write: gate,
            patch: gate,
        }
    }

    /// For clients with a microversion older than `since`: reads get the response given in `below`,
    /// and other methods get 405.
    const fn since(since: u16, below: TooOldResponse) -> Self {
        Self {
            read: gate(since, below),
            write: gate(since, TooOldResponse::Refused),
            patch: gate(since, TooOldResponse::Refused),
        }
    }
}

async fn no_route() -> Response {
    let mut response = ApiError::no_route().into_response();
    response.extensions_mut().insert(NotRouted);
    response
}

const fn gate(since: u16, below: TooOldResponse) -> Option<VersionGate> {
    Some(VersionGate { since, below })
}

const fn hidden(since: u16) -> Option<VersionGate> {
    gate(since, TooOldResponse::Missing)
}

const ALLOCATIONS_GATE: TooOldResponse =
    TooOldResponse::MissingBecause("The API version does not allow allocations");
const TEMPLATES_GATE: TooOldResponse =
    TooOldResponse::MissingBecause("The API version does not allow deploy templates");
const RUNBOOKS_GATE: TooOldResponse =
    TooOldResponse::MissingBecause("The API version does not allow runbooks");
/// The level of support for BIOS settings.
const BIOS: Support =
    Support::Partly("Redfish only; read when the node becomes manageable and after each change");
/// The level of support for indicators.
const LIGHTS: Support =
    Support::Partly("Redfish only: indicators of system and chassis, not of drives");
const RULES_GATE: TooOldResponse =
    TooOldResponse::MissingBecause("The API version does not allow inspection rules");
const SHARDS: TooOldResponse =
    TooOldResponse::MissingBecause("The API version does not allow shards");
const NOT_YET: TooOldResponse =
    TooOldResponse::MissingBecause("The API is not supported for this version");

/// Returns all routes of the Bare Metal API.
#[rustfmt::skip] // one row per endpoint, one line per row
pub(crate) fn routes() -> Routes {
    use Support::{Full, Partly};
    const GET: Method = Method::GET;
    const POST: Method = Method::POST;
    const PUT: Method = Method::PUT;
    const PATCH: Method = Method::PATCH;
    const DELETE: Method = Method::DELETE;
    Routes::default()
        .add(GET, "/", PUBLIC, None, Full, root::versions)
        .add(GET, "/v1", PUBLIC, None, Full, root::v1)
        // --- Nodes -------------------------------------------------------------------------------
        .list(&NODES, "/nodes", None, Full)
        .list(&NODES, "/nodes/detail", None, Full)
        .create(&NODES, "/nodes", None, Full)
        .add(PATCH, "/nodes", "baremetal:node:update", None, Full, nodes::without_node)
        .add(DELETE, "/nodes", "baremetal:node:delete", None, Full, nodes::without_node)
        .add(GET, "/nodes/validate", "baremetal:node:validate", None, Full, nodes::validate::by_query)
        .show(&NODES, "/nodes/{node}", None, Full)
        .update(&NODES, "/nodes/{node}", None,
            Partly("a patch of the BMC address, user or system also removes the stored password, unless it sets a new one"))
        .delete(&NODES, "/nodes/{node}", None, Full)
        .add(GET, "/nodes/{node}/validate", "baremetal:node:validate", None, Full, nodes::validate::by_path)
        .add(PUT, "/nodes/{node}/maintenance", "baremetal:node:set_maintenance", None, Full, nodes::maintenance::set)
        .add(DELETE, "/nodes/{node}/maintenance", "baremetal:node:clear_maintenance", None, Full, nodes::maintenance::clear)
        .add(GET, "/nodes/{node}/states", "baremetal:node:get_states", None, Full, nodes::states::show)
        .add(PUT, "/nodes/{node}/states/power", "baremetal:node:set_power_state", None, Full, nodes::power::set)
        .add(PUT, "/nodes/{node}/states/provision", "baremetal:node:set_provision_state", None,
            Partly("deployment needs `deploy_interface` direct, ramdisk, bootc or custom-agent"), nodes::provision::set)
        .add(PUT, "/nodes/{node}/states/raid", "baremetal:node:set_raid_state", gate(12, TooOldResponse::NotAcceptable),
            Partly("the step that creates the volumes checks the optional keys"), nodes::raid::set)
        .add(GET, "/nodes/{node}/states/console", "baremetal:node:get_console", None,
            Partly("a graphical console is a link to the BMC, or its VNC server"), nodes::console::show)
        .add(PUT, "/nodes/{node}/states/console", "baremetal:node:set_console_state", None,
            Partly("a graphical console is a link to the BMC, or its VNC server"), nodes::console::set)
        .add(GET, "/nodes/{node}/states/console/output", "baremetal:node:get_console", None,
            Support::Own, nodes::console::output)
        .add(GET, "/nodes/{node}/states/console/history", "baremetal:node:get_console", None,
            Support::Own, nodes::console::history)
        .add(POST, "/nodes/{node}/states/console/input", "baremetal:node:set_console_state", None,
            Support::Own, nodes::console::input)
        .add(PUT, "/nodes/{node}/states/boot_mode", "baremetal:node:set_boot_mode", hidden(76), Full, nodes::boot::set_mode)
        .add(PUT, "/nodes/{node}/states/secure_boot", "baremetal:node:set_secure_boot", hidden(76), Full, nodes::boot::set_secure)
        .add(GET, "/nodes/{node}/management/boot_device", "baremetal:node:get_boot_device", None, Full, nodes::boot::device)
        .add(PUT, "/nodes/{node}/management/boot_device", "baremetal:node:set_boot_device", None, Full, nodes::boot::set_device)
        .add(GET, "/nodes/{node}/management/boot_device/supported", "baremetal:node:get_boot_device", None, Full, nodes::boot::supported)
        .add(GET, "/nodes/{node}/management/indicators", "baremetal:node:get_indicator_state", None, LIGHTS, nodes::indicators::list)
        .add(GET, "/nodes/{node}/management/indicators/{indicator}", "baremetal:node:get_indicator_state", None, LIGHTS, nodes::indicators::show)
        .add(PUT, "/nodes/{node}/management/indicators/{indicator}", "baremetal:node:set_indicator_state", None, LIGHTS, nodes::indicators::set)
        .add(PUT, "/nodes/{node}/management/inject_nmi", "baremetal:node:inject_nmi", hidden(29), Full, nodes::power::inject_nmi)
        .add(GET, "/nodes/{node}/traits", "baremetal:node:traits:list", gate(37, TooOldResponse::NotAcceptable), Full, nodes::traits::list)
        .add(PUT, "/nodes/{node}/traits", "baremetal:node:traits:set", gate(37, TooOldResponse::Refused), Full, nodes::traits::replace)
        .add(DELETE, "/nodes/{node}/traits", "baremetal:node:traits:delete", hidden(37), Full, nodes::traits::clear)
        .add(PUT, "/nodes/{node}/traits/{trait}", "baremetal:node:traits:set", gate(37, TooOldResponse::Refused), Full, nodes::traits::add)
        .add(DELETE, "/nodes/{node}/traits/{trait}", "baremetal:node:traits:delete", hidden(37), Full, nodes::traits::remove)
        .add(GET, "/nodes/{node}/vifs", "baremetal:node:vif:list", hidden(28), Full, nodes::vifs::list)
        .add(POST, "/nodes/{node}/vifs", "baremetal:node:vif:attach", hidden(28),
            Full, nodes::vifs::attach)
        .add(DELETE, "/nodes/{node}/vifs/{vif}", "baremetal:node:vif:detach", hidden(28),
            Full, nodes::vifs::detach)
        .add(GET, "/nodes/{node}/bios", "baremetal:node:bios:get", hidden(40), 
            BIOS, nodes::firmware::bios)
        .add(GET, "/nodes/{node}/bios/{setting}", "baremetal:node:bios:get", hidden(40), 
            BIOS, nodes::firmware::bios_setting)
        .add(GET, "/nodes/{node}/firmware", "baremetal:node:firmware:get", hidden(86), 
            Partly("Redfish only"), nodes::firmware::components)
        .add(GET, "/nodes/{node}/children", "baremetal:node:get", hidden(83), Full, nodes::children::list)
        .add(GET, "/nodes/{node}/vmedia", "baremetal:node:vmedia:get", hidden(93), Partly("Redfish only"), nodes::vmedia::list)
        .add(POST, "/nodes/{node}/vmedia", "baremetal:node:vmedia:attach", hidden(89),
            Partly("CDs, which the BMC fetches itself"), nodes::vmedia::insert)
        .add(DELETE, "/nodes/{node}/vmedia", "baremetal:node:vmedia:detach", hidden(89),
            Partly("Redfish only"), nodes::vmedia::eject)
        .add(GET, "/nodes/{node}/vendor_passthru/methods", "baremetal:node:vendor_passthru", None, Full, nodes::passthru::methods)
        .add(GET, "/nodes/{node}/vendor_passthru", "baremetal:node:vendor_passthru", None, Full, nodes::passthru::call)
        .add(POST, "/nodes/{node}/vendor_passthru", "baremetal:node:vendor_passthru", None, Full, nodes::passthru::call)
        .add(PUT, "/nodes/{node}/vendor_passthru", "baremetal:node:vendor_passthru", None, Full, nodes::passthru::call)
        .add(PATCH, "/nodes/{node}/vendor_passthru", "baremetal:node:vendor_passthru", None, Full, nodes::passthru::call)
        .add(DELETE, "/nodes/{node}/vendor_passthru", "baremetal:node:vendor_passthru", None, Full, nodes::passthru::call)
        .add(POST, "/nodes/{node}/vendor_passthru/{method}", "baremetal:node:vendor_passthru", None, Full, nodes::passthru::call)
        .add(PUT, "/nodes/{node}/vendor_passthru/{method}", "baremetal:node:vendor_passthru", None, Full, nodes::passthru::call)
        .add(GET, "/nodes/{node}/vendor_passthru/{method}", "baremetal:node:vendor_passthru", None, Full, nodes::passthru::call)
        .add(PATCH, "/nodes/{node}/vendor_passthru/{method}", "baremetal:node:vendor_passthru", None, Full, nodes::passthru::call)
        .add(DELETE, "/nodes/{node}/vendor_passthru/{method}", "baremetal:node:vendor_passthru", None, Full, nodes::passthru::call)
        .add(GET, "/nodes/{node}/volume", "baremetal:volume:list", hidden(32), Full, volume::of_node)
        // --- Drivers and conductors --------------------------------------------------------------
        .add(GET, "/drivers", "baremetal:driver:get", None, Full, drivers::list)
        .add(GET, "/drivers/{driver}", "baremetal:driver:get", None, Full, drivers::show)
        .add(GET, "/drivers/{driver}/properties", "baremetal:driver:get_properties", None, Full, drivers::properties)
        .add(GET, "/drivers/{driver}/raid/logical_disk_properties", "baremetal:driver:get_raid_logical_disk_properties",
            gate(12, TooOldResponse::NotAcceptable), Full, drivers::raid_properties)
        .add(GET, "/drivers/{driver}/vendor_passthru/methods", "baremetal:driver:vendor_passthru", None, Full, drivers::vendor_methods)
        .add(GET, "/drivers/{driver}/vendor_passthru", "baremetal:driver:vendor_passthru", None, Full, drivers::vendor)
        .add(POST, "/drivers/{driver}/vendor_passthru", "baremetal:driver:vendor_passthru", None, Full, drivers::vendor)
        .add(PUT, "/drivers/{driver}/vendor_passthru", "baremetal:driver:vendor_passthru", None, Full, drivers::vendor)
        .add(PATCH, "/drivers/{driver}/vendor_passthru", "baremetal:driver:vendor_passthru", None, Full, drivers::vendor)
        .add(DELETE, "/drivers/{driver}/vendor_passthru", "baremetal:driver:vendor_passthru", None, Full, drivers::vendor)
        .add(GET, "/drivers/{driver}/vendor_passthru/{method}", "baremetal:driver:vendor_passthru", None, Full, drivers::vendor)
        .add(POST, "/drivers/{driver}/vendor_passthru/{method}", "baremetal:driver:vendor_passthru", None, Full, drivers::vendor)
        .add(PUT, "/drivers/{driver}/vendor_passthru/{method}", "baremetal:driver:vendor_passthru", None, Full, drivers::vendor)
        .add(PATCH, "/drivers/{driver}/vendor_passthru/{method}", "baremetal:driver:vendor_passthru", None, Full, drivers::vendor)
        .add(DELETE, "/drivers/{driver}/vendor_passthru/{method}", "baremetal:driver:vendor_passthru", None, Full, drivers::vendor)
        .list(&CONDUCTORS, "/conductors", hidden(49), Full)
        .show(&CONDUCTORS, "/conductors/{host}", hidden(49), Full)
        // --- Objects -----------------------------------------------------------------------------
        .resource(&PORTS, ["/ports", "/ports/{port}"], Gates::ALWAYS, Full)
        .list(&PORTS, "/ports/detail", None, Full)
        .of_node(&PORTS, "/nodes/{node}/ports", None)
        .of_node(&PORTS, "/nodes/{node}/ports/detail", None)
        .resource(&PORTGROUPS, ["/portgroups", "/portgroups/{group}"], Gates::all(hidden(23)), Full)
        .list(&PORTGROUPS, "/portgroups/detail", hidden(23), Full)
        .add(GET, "/portgroups/{group}/ports", "baremetal:portgroup:get", hidden(24), Full, portgroups::ports)
        .add(GET, "/portgroups/{group}/ports/detail", "baremetal:portgroup:get", hidden(24), Full, portgroups::ports)
        .of_node(&PORTGROUPS, "/nodes/{node}/portgroups", hidden(24))
        .of_node(&PORTGROUPS, "/nodes/{node}/portgroups/detail", hidden(24))
        .resource(&CHASSIS, ["/chassis", "/chassis/{chassis}"], Gates::ALWAYS, Full)
        .list(&CHASSIS, "/chassis/detail", None, Full)
        .add(GET, "/chassis/{chassis}/nodes", "baremetal:chassis:get", None, Full, chassis::nodes)
        .add(GET, "/chassis/{chassis}/nodes/detail", "baremetal:chassis:get", None, Full, chassis::nodes)
        .resource(&CONNECTORS, ["/volume/connectors", "/volume/connectors/{connector}"], Gates::all(hidden(32)), Full)
        .of_node(&CONNECTORS, "/nodes/{node}/volume/connectors", hidden(32))
        .resource(&TARGETS, ["/volume/targets", "/volume/targets/{target}"], Gates::all(hidden(32)), Full)
        .of_node(&TARGETS, "/nodes/{node}/volume/targets", hidden(32))
        .list(&ALLOCATIONS, "/allocations", gate(52, ALLOCATIONS_GATE), Full)
        .add(POST, "/allocations", ALLOCATIONS.actions.create, gate(52, TooOldResponse::Refused), Full, allocations::create)
        .one(&ALLOCATIONS, "/allocations/{allocation}", Gates {
            patch: gate(57, TooOldResponse::Refused),
            ..Gates::since(52, ALLOCATIONS_GATE)
        }, Full)
        .add(GET, "/nodes/{node}/allocation", "baremetal:allocation:get", hidden(52), Full, allocations::show)
        .add(DELETE, "/nodes/{node}/allocation", "baremetal:allocation:delete", hidden(52), Full, allocations::delete)
        .resource(&TEMPLATES, ["/deploy_templates", "/deploy_templates/{template}"], Gates::since(55, TEMPLATES_GATE), Full)
        .resource(&RUNBOOKS, ["/runbooks", "/runbooks/{runbook}"], Gates::since(92, RUNBOOKS_GATE), Full)
        .add(GET, "/runbooks/{runbook}/traits", "baremetal:runbook:get", hidden(112), Full, runbooks::traits)
        .add(PUT, "/runbooks/{runbook}/traits", "baremetal:runbook:update", hidden(112), Full, runbooks::set_traits)
        .add(DELETE, "/runbooks/{runbook}/traits", "baremetal:runbook:update", hidden(112), Full, runbooks::clear_traits)
        .add(PUT, "/runbooks/{runbook}/traits/{trait}", "baremetal:runbook:update", hidden(112), Full, runbooks::add_trait)
        .add(DELETE, "/runbooks/{runbook}/traits/{trait}", "baremetal:runbook:update", hidden(112), Full, runbooks::remove_trait)
        .resource(&RULES, ["/inspection_rules", "/inspection_rules/{rule}"], Gates::since(96, RULES_GATE),
            Partly("`api-call` has no proxies and no retries"))
        .add(DELETE, "/inspection_rules", "baremetal:inspection_rule:delete", gate(96, TooOldResponse::Refused), Full, inspection_rules::delete_all)
        .of_node(&HISTORY, "/nodes/{node}/history", hidden(78))
        .add(GET, "/nodes/{node}/history/{event}", "baremetal:node:history:get", hidden(78), Full, history::event)
        .add(GET, "/nodes/{node}/inventory", "baremetal:node:inventory:get", hidden(81),
            Full, nodes::inventory::show)
        // --- The rest ----------------------------------------------------------------------------
        .add(GET, "/volume", "baremetal:volume:list", hidden(32), Full, volume::all)
        .add(GET, "/shards", "baremetal:shards:get", gate(82, SHARDS), Full, shards::list)
        .add(POST, "/events", "baremetal:events:post", hidden(54), Full, events::take)
        .add(GET, "/lookup", "baremetal:driver:ipa_lookup", gate(22, NOT_YET), Full, agent::lookup)
        .add(POST, "/heartbeat/{node}", "baremetal:node:ipa_heartbeat", gate(22, NOT_YET),
            Partly("`agent_status` of anaconda is ignored"), agent::heartbeat)
        .add(POST, "/continue_inspection", "baremetal:driver:ipa_continue_inspection", None,
            Full, agent::continue_inspection)
}

/// Generates `docs/reference/compatibility.md`, which lists every endpoint with its level of
/// support.
#[must_use]
pub fn compatibility() -> String {
    let rows = routes().rows;
    let count = |wanted: fn(Support) -> bool| rows.iter().filter(|row| wanted(row.support)).count();
    let mut text = format!(
        "# Compatibility with the Bare Metal v1 API\n\n\
         Microversions 1.{MIN} to 1.{MAX} are negotiated. This page is generated from the route table in \
             `crates/interfaces/api/src/v1/routes.rs`. After a change, run `UPDATE_DOCS=1 cargo nextest run -p baton-api compatibility`.\n\n\
         - **full**: as Ironic does it, for every version.\n\
         - **partly**: as Ironic does it, with the difference that the row names.\n\
         - **own**: an addition of baton; Ironic does not have it.\n\n\
         As in Ironic 39, no driver has vendor methods of its own, so a call of a driver's vendor method gives 400. Nodes have vendor methods.\n\n\
         With `?dry_run=true`, an addition of baton, a `POST` that creates a record other than an allocation only validates its body, and returns 204.\n\n",
    );
    // Writing to a string cannot fail.
    let mut put = |args: std::fmt::Arguments<'_>| text.write_fmt(args).unwrap_or_default();
    put(format_args!(
        "{} endpoints: {} full, {} partly, {} own.\n\n",
        rows.len(),
        count(|support| support == Support::Full),
        count(|support| matches!(support, Support::Partly(_))),
        count(|support| support == Support::Own),
    ));
    put(format_args!(
        "| method | path | since | state |\n|---|---|---|---|\n"
    ));
    for row in &rows {
        let since = row.gate.map_or(1, |gate| gate.since);
        let prefix = if matches!(row.path, "/" | "/v1") {
            ""
        } else {
            "/v1"
        };
        let state = match row.support {
            Support::Full => "full".to_owned(),
            Support::Partly(note) => format!("partly: {note}"),
            Support::Own => "own".to_owned(),
        };
        put(format_args!(
            "| {} | `{prefix}{}` | 1.{since} | {state} |\n",
            row.method, row.path
        ));
    }
    text
}
