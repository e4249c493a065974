//! The routes of the admin endpoint, each with the right that it needs, and its purpose for the
//! OpenAPI document.

use super::openapi::{Describe, Document, Signature};
use super::rights::{
    ADMIN, ENROLL, OWN_LOGIN, PER_ITEM, POWER, READ, READ_BMC, READ_BY_POST, Right, Rights,
};
use super::{
    Admin, attention, baselines, bmcs, bulk, cluster, compute, conductors, configuration,
    corrections, details, dry_run, enroll, fleet, import, locks, logs, members, nodes, operations,
    pins, qualify, racks, rebalance, rollouts, sensors, staleness, users, watch,
};
use crate::http::reply::Reply;
use axum::Router;
use axum::handler::Handler;
use axum::http::Method;
use axum::routing::{MethodFilter, get, on};
use baton_model::rollout::Order;
use std::sync::Arc;

const GET: Method = Method::GET;
const POST: Method = Method::POST;
const PUT: Method = Method::PUT;
const DELETE: Method = Method::DELETE;

#[derive(Default)]
struct Routes {
    router: Router<Arc<Admin>>,
    document: Document,
    rights: Rights,
}

impl Routes {
    /// Adds a route whose parameters, body and response are the types in the handler's signature.
    fn add<H, T: 'static, A>(
        mut self,
        method: Method,
        path: &'static str,
        right: Right,
        handler: H,
        purpose: &str,
    ) -> Self
    where
        H: Handler<T, Arc<Admin>> + Signature<A>,
    {
        let filter = MethodFilter::try_from(method.clone()).expect("a standard method");
        self.document.add(
            &method.as_str().to_lowercase(),
            path,
            purpose,
            H::Types::describe,
        );
        self.router = self.router.route(path, on(filter, handler));
        self.require(method, path, right)
    }

    /// Declares the right for a route, or for one value of a route's parameter.
    fn require(mut self, method: Method, path: &'static str, right: Right) -> Self {
        self.rights.0.push((method, path, right));
        self
    }
}

/// Returns the router for all admin routes, including the route of their OpenAPI document.
pub(super) fn router() -> (Router<Arc<Admin>>, Rights) {
    let Routes {
        router,
        document,
        rights,
    } = routes();
    let document = Arc::new(document.finish());
    let described = get(async move || Reply::of(&document));
    (router.route("/admin/v1/openapi.json", described), rights)
}

#[rustfmt::skip]
fn routes() -> Routes {
    let order = |order| move |admin, path| rollouts::order(admin, path, order);
    Routes::default()
        .add(GET, "/admin/v1/attention", READ, attention::list,
            "Problems that need attention, grouped by cause, each with a remedy.")
        .add(GET, "/admin/v1/fleet", READ, fleet::list,
            "Nodes with state, power and conductor, in columns. Numbers are indexes into the lists of names.")
        .add(POST, "/admin/v1/fleet", READ_BY_POST, fleet::list_by_body,
            "The nodes for a selector that is too long for a URL. Changes nothing.")
        .add(GET, "/admin/v1/fleet/details", READ, details::list,
            "Model, CPUs, memory, disks, image and problems of up to 200 nodes.")
        .add(GET, "/admin/v1/baselines", READ, baselines::list,
            "Where BIOS settings and firmware versions differ from their baselines.")
        .add(POST, "/admin/v1/baselines", READ_BY_POST, baselines::list_by_body,
            "The comparison for a selector that is too long for a URL. Changes nothing.")
        .add(POST, "/admin/v1/nodes/{node}/firmware/read", ADMIN, baselines::read::now,
            "Reads BIOS settings and firmware versions now, and records them.")
        .add(POST, "/admin/v1/nodes/{node}/dry-run", ADMIN, dry_run::run,
            "What clean or service steps would change on the machine. Changes nothing.")
        .add(POST, "/admin/v1/nodes/{node}/qualify", ADMIN, qualify::start,
            "Tests the machine for what baton relies on, and reports each check in a line of JSON.")
        .add(GET, "/admin/v1/summary", READ, cluster::summary,
            "Number of nodes by power state, provision state and fault")
        .add(GET, "/admin/v1/nodes/{node}", READ, nodes::show,
            "Everything that baton knows about a node beyond the Ironic API")
        .add(GET, "/admin/v1/removals/{node}", READ, nodes::removals,
            "Who has deleted the nodes that had this name or UUID, among the last 1000 deletions.")
        .add(GET, "/admin/v1/nodes/{node}/redfish", READ_BMC, nodes::resource,
            "The Redfish resource at this path, as the BMC shows it")
        .add(GET, "/admin/v1/nodes/{node}/sensors", READ, sensors::show,
            "The last sensor readings, the highest values over time, and the event log of the BMC.")
        .add(POST, "/admin/v1/nodes/{node}/sync", ADMIN, nodes::sync,
            "Reads the power state now.")
        .add(POST, "/admin/v1/nodes/{node}/ignore-update", ADMIN, nodes::ignore_update,
            "Allows power changes although the BMC lists a running task.")
        .add(POST, "/admin/v1/nodes/{node}/power/read", POWER, nodes::read_power,
            "Returns the power state that the BMC reports now.")
        .add(GET, "/admin/v1/watch", READ, watch::watch,
            "Changes of nodes as server-sent events.")
        .add(GET, "/admin/v1/locks", READ, locks::list,
            "All locked nodes, the oldest lock first, at most 1000.")
        .add(POST, "/admin/v1/nodes/{node}/lock/break", ADMIN, locks::break_lock,
            "Breaks the lock of a node, which fails its running operation.")
        .add(GET, "/admin/v1/staleness", READ, staleness::report,
            "Age of the last successful power state read")
        .add(GET, "/admin/v1/bmcs", READ, bmcs::report,
            "The calls to BMCs of each conductor, the slowest BMCs, and the BMCs that refuse the login.")
        .add(POST, "/admin/v1/bmcs/try", ADMIN, bmcs::try_login,
            "Logs in to a BMC that is not enrolled, and reads the power state.")
        .add(POST, "/admin/v1/import/select", ADMIN, import::select,
            "Applies a selector to nodes of Ironic.")
        .add(PUT, "/admin/v1/import/nodes/{node}", ADMIN, import::complete,
            "Stores the parts of an imported node that the Bare Metal API cannot set.")
        .add(GET, "/admin/v1/import/nodes/{node}", READ, import::show,
            "Whether the BMC password has changed since the import.")
        .add(GET, "/admin/v1/pins", READ, pins::list,
            "Nodes that an operator has assigned to a conductor.")
        .add(PUT, "/admin/v1/nodes/{node}/pin", ADMIN, pins::set,
            "Assigns a node to a conductor")
        .add(DELETE, "/admin/v1/nodes/{node}/pin", ADMIN, pins::clear,
            "Removes the assignment.")
        .add(GET, "/admin/v1/compute", READ, compute::report,
            "Number and age of waiting events, failed events, and the requests of this conductor to Nova.")
        .add(GET, "/admin/v1/compute/waiting", READ, compute::waiting,
            "Events that have not been sent yet, the oldest first.")
        .add(GET, "/admin/v1/compute/dead", READ, compute::dead,
            "Failed events, which baton does not retry automatically.")
        .add(POST, "/admin/v1/compute/dead/resend", ADMIN, compute::resend,
            "Retries failed events")
        .add(POST, "/admin/v1/compute/dead/drop", ADMIN, compute::drop_dead,
            "Deletes failed events")
        .add(GET, "/admin/v1/corrections", READ, corrections::report,
            "Whether power sync corrects machines, and the first 1000 nodes that wait for a decision.")
        .add(POST, "/admin/v1/corrections/hold", ADMIN, corrections::hold,
            "Stops all power corrections")
        .add(POST, "/admin/v1/corrections/resume", ADMIN, corrections::resume,
            "Switches the waiting machines to their expected power state.")
        .add(POST, "/admin/v1/corrections/accept", ADMIN, corrections::accept,
            "Keeps the power state that the waiting machines have.")
        .add(GET, "/admin/v1/racks", READ, racks::list,
            "All racks, with the number of their machines.")
        .add(POST, "/admin/v1/racks/assign", ADMIN, racks::assign,
            "Sets the rack of the selected nodes")
        .add(GET, "/admin/v1/cluster", READ, cluster::report,
            "The cluster as this conductor sees it")
        .add(GET, "/admin/v1/config", READ, configuration::show,
            "The options in the file of this conductor that are not in effect.")
        .add(GET, "/admin/v1/members", READ, cluster::members,
            "All conductors with role, status, version, feature level, rack, conductor group, drivers, number of nodes")
        .add(GET, "/admin/v1/leases", READ, conductors::leases,
            "The session of each conductor and the number of its locks.")
        .add(GET, "/admin/v1/drains", READ, conductors::drains,
            "Conductors that an operator has drained.")
        .add(POST, "/admin/v1/conductors/{host}/drain", ADMIN, conductors::drain,
            "Moves all nodes to other conductors.")
        .add(POST, "/admin/v1/conductors/{host}/undrain", ADMIN, conductors::undrain,
            "Lets a drained conductor manage nodes again.")
        .add(GET, "/admin/v1/rebalance", READ, rebalance::preview,
            "How many nodes would move if these conductors stopped")
        .add(POST, "/admin/v1/cluster/remove", ADMIN, members::remove,
            "Removes a conductor that is no longer running")
        .add(POST, "/admin/v1/cluster/leave", ADMIN, members::leave,
            "The conductor that receives this request hands over its nodes, leaves the cluster and exits.")
        .add(POST, "/admin/v1/cluster/transfer-leader", ADMIN, members::transfer,
            "Makes another conductor the leader")
        .add(GET, "/admin/v1/cluster/backup", READ, members::backup,
            "A backup of all records, including BMC passwords.")
        .add(GET, "/admin/v1/logs", ADMIN, logs::show,
            "The recent logs of all conductors, without secrets.")
        .add(GET, "/admin/v1/endpoints", READ, users::endpoints,
            "The URLs at which a client can log in.")
        .add(GET, "/admin/v1/whoami", OWN_LOGIN, users::whoami,
            "The name and the role of the caller.")
        .add(GET, "/admin/v1/users", ADMIN, users::list,
            "The users that all conductors share.")
        .add(POST, "/admin/v1/users", ADMIN, users::add,
            "Adds a user, and returns their token.")
        .add(DELETE, "/admin/v1/users/{user}", ADMIN, users::revoke,
            "Removes a user, whose token then works no more.")
        .add(GET, "/admin/v1/bulk/{action}", PER_ITEM, bulk::preview,
            "The nodes that a bulk action would take. Changes nothing.")
        .add(POST, "/admin/v1/bulk/{action}", PER_ITEM, bulk::run,
            "Runs a bulk action, and reports each node in a line of JSON.")
        .add(POST, "/admin/v1/bulk/{action}/preview", PER_ITEM, bulk::preview_by_body,
            "The preview for a selector that is too long for a URL. Changes nothing.")
        .require(GET, "/admin/v1/bulk/sync", READ)
        .require(POST, "/admin/v1/bulk/sync", ADMIN)
        .add(POST, "/admin/v1/bulk/deploy/user-data", PER_ITEM, bulk::deploy::check_user_data,
            "What cloud-init would drop from the user data of a deployment. Changes nothing.")
        .add(POST, "/admin/v1/bulk/passwords/preview", ADMIN, bulk::passwords::preview,
            "The BMC accounts that a change of passwords would take. Changes nothing.")
        .add(POST, "/admin/v1/bulk/passwords", ADMIN, bulk::passwords::run,
            "Changes or stores BMC passwords, and reports each node in a line of JSON.")
        .add(POST, "/admin/v1/enroll/preview", ENROLL, enroll::preview,
            "What the enrollment of a list of machines would do.")
        .add(POST, "/admin/v1/enroll", ENROLL, enroll::run,
            "Enrolls a list of machines, and reports each in a line of JSON.")
        .add(GET, "/admin/v1/operations", READ, operations::list,
            "The bulk actions that are running, on all conductors that respond.")
        .add(POST, "/admin/v1/operations/{operation}/cancel", PER_ITEM, operations::cancel,
            "Lets a bulk action begin no further machine.")
        .add(GET, "/admin/v1/rollouts", READ, rollouts::list,
            "All rollouts, the newest first, and the conductor that drives them.")
        .add(POST, "/admin/v1/rollouts", ADMIN, rollouts::create::run,
            "Starts a rollout, which runs a baseline on these nodes.")
        .add(GET, "/admin/v1/rollouts/{rollout}", READ, rollouts::show,
            "A rollout with its machines that are in progress or have failed.")
        .add(POST, "/admin/v1/rollouts/{rollout}/pause", ADMIN, order(Order::Pause),
            "Starts no further machine until the rollout is resumed.")
        .add(POST, "/admin/v1/rollouts/{rollout}/resume", ADMIN, order(Order::Run),
            "Continues a rollout that is paused or stopped.")
        .add(POST, "/admin/v1/rollouts/{rollout}/cancel", ADMIN, order(Order::Cancel),
            "Never starts a further machine.")
}
