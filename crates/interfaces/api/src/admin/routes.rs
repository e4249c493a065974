//! The routes of the admin endpoint, each with its purpose for the OpenAPI document.

use super::openapi::{Describe, Document, Signature};
use super::{
    Admin, attention, auth, baselines, bmcs, bulk, cluster, compute, conductors, corrections,
    details, dry_run, enroll, fleet, import, locks, members, nodes, operations, pins, qualify,
    racks, rebalance, rollouts, sensors, staleness, users, watch,
};
use crate::http::reply::Reply;
use axum::Router;
use axum::handler::Handler;
use axum::routing::{MethodFilter, get, on};
use baton_model::rollout::Order;
use std::sync::Arc;

/// An HTTP method for the router, and its name in OpenAPI.
type Method = (MethodFilter, &'static str);

const GET: Method = (MethodFilter::GET, "get");
const POST: Method = (MethodFilter::POST, "post");
const PUT: Method = (MethodFilter::PUT, "put");
const DELETE: Method = (MethodFilter::DELETE, "delete");

#[derive(Default)]
struct Routes {
    router: Router<Arc<Admin>>,
    document: Document,
}

impl Routes {
    /// Adds a route whose parameters, body and response are the types in the handler's signature.
    fn add<H, T: 'static, A>(
        mut self,
        (filter, method): Method,
        path: &str,
        handler: H,
        purpose: &str,
    ) -> Self
    where
        H: Handler<T, Arc<Admin>> + Signature<A>,
    {
        self.document.add(method, path, purpose, H::Types::describe);
        self.router = self.router.route(path, on(filter, handler));
        self
    }
}

/// Returns the router for all admin routes, including the route of their OpenAPI document.
pub(super) fn router() -> Router<Arc<Admin>> {
    let Routes { router, document } = routes();
    let document = Arc::new(document.finish());
    let described = get(async move || Reply::of(&document));
    router.route("/admin/v1/openapi.json", described)
}

#[rustfmt::skip]
fn routes() -> Routes {
    let order = |order| move |admin, path| rollouts::order(admin, path, order);
    Routes::default()
        .add(GET, "/admin/v1/attention", attention::list,
            "Problems that need attention, grouped by cause, each with a remedy.")
        .add(GET, "/admin/v1/fleet", fleet::list,
            "Nodes with state, power and conductor, in columns. Numbers are indexes into the lists of names.")
        .add(GET, "/admin/v1/fleet/details", details::list,
            "Model, CPUs, memory, disks, image and problems of up to 200 nodes.")
        .add(GET, "/admin/v1/baselines", baselines::list,
            "Where BIOS settings and firmware versions differ from their baselines.")
        .add(POST, "/admin/v1/nodes/{node}/firmware/read", baselines::read::now,
            "Reads BIOS settings and firmware versions now, and records them.")
        .add(POST, "/admin/v1/nodes/{node}/dry-run", dry_run::run,
            "What clean or service steps would change on the machine. Changes nothing.")
        .add(POST, "/admin/v1/nodes/{node}/qualify", qualify::start,
            "Tests the machine for what baton relies on, and reports each check in a line of JSON.")
        .add(GET, "/admin/v1/summary", cluster::summary,
            "Number of nodes by power state, provision state and fault")
        .add(GET, "/admin/v1/nodes/{node}", nodes::show,
            "Everything that baton knows about a node beyond the Ironic API")
        .add(GET, "/admin/v1/nodes/{node}/redfish", nodes::resource,
            "The Redfish resource at this path, as the BMC shows it")
        .add(GET, "/admin/v1/nodes/{node}/sensors", sensors::show,
            "The last sensor readings, the highest values over time, and the event log of the BMC.")
        .add(POST, "/admin/v1/nodes/{node}/sync", nodes::sync,
            "Reads the power state now.")
        .add(POST, "/admin/v1/nodes/{node}/ignore-update", nodes::ignore_update,
            "Allows power changes although the BMC lists a running task.")
        .add(POST, "/admin/v1/nodes/{node}/power/read", nodes::read_power,
            "Returns the power state that the BMC reports now.")
        .add(GET, "/admin/v1/watch", watch::watch,
            "Changes of nodes as server-sent events.")
        .add(GET, "/admin/v1/locks", locks::list,
            "All locked nodes, the oldest lock first, at most 1000.")
        .add(POST, "/admin/v1/nodes/{node}/lock/break", locks::break_lock,
            "Breaks the lock of a node, which fails its running operation.")
        .add(GET, "/admin/v1/staleness", staleness::report,
            "Age of the last successful power state read")
        .add(GET, "/admin/v1/bmcs", bmcs::report,
            "The calls to BMCs of each conductor, the slowest BMCs, and the BMCs that refuse the login.")
        .add(POST, "/admin/v1/bmcs/try", bmcs::try_login,
            "Logs in to a BMC that is not enrolled, and reads the power state.")
        .add(POST, "/admin/v1/import/select", import::select,
            "Applies a selector to nodes of Ironic.")
        .add(PUT, "/admin/v1/import/nodes/{node}", import::complete,
            "Stores the parts of an imported node that the Bare Metal API cannot set.")
        .add(GET, "/admin/v1/import/nodes/{node}", import::show,
            "Whether the BMC password has changed since the import.")
        .add(GET, "/admin/v1/pins", pins::list,
            "Nodes that an operator has assigned to a conductor.")
        .add(PUT, "/admin/v1/nodes/{node}/pin", pins::set,
            "Assigns a node to a conductor")
        .add(DELETE, "/admin/v1/nodes/{node}/pin", pins::clear,
            "Removes the assignment.")
        .add(GET, "/admin/v1/compute", compute::report,
            "Number and age of waiting events, failed events, and the requests of this conductor to Nova.")
        .add(GET, "/admin/v1/compute/waiting", compute::waiting,
            "Events that have not been sent yet, the oldest first.")
        .add(GET, "/admin/v1/compute/dead", compute::dead,
            "Failed events, which baton does not retry automatically.")
        .add(POST, "/admin/v1/compute/dead/resend", compute::resend,
            "Retries failed events")
        .add(POST, "/admin/v1/compute/dead/drop", compute::drop_dead,
            "Deletes failed events")
        .add(GET, "/admin/v1/corrections", corrections::report,
            "Whether power sync corrects machines, and the first 1000 nodes that wait for a decision.")
        .add(POST, "/admin/v1/corrections/hold", corrections::hold,
            "Stops all power corrections")
        .add(POST, "/admin/v1/corrections/resume", corrections::resume,
            "Switches the waiting machines to their expected power state.")
        .add(POST, "/admin/v1/corrections/accept", corrections::accept,
            "Keeps the power state that the waiting machines have.")
        .add(GET, "/admin/v1/racks", racks::list,
            "All racks, with the number of their machines.")
        .add(POST, "/admin/v1/racks/assign", racks::assign,
            "Sets the rack of the selected nodes")
        .add(GET, "/admin/v1/cluster", cluster::report,
            "The cluster as this conductor sees it")
        .add(GET, "/admin/v1/members", cluster::members,
            "All conductors with role, status, version, feature level, rack, conductor group, drivers, number of nodes")
        .add(GET, "/admin/v1/leases", conductors::leases,
            "The session of each conductor and the number of its locks.")
        .add(GET, "/admin/v1/drains", conductors::drains,
            "Conductors that an operator has drained.")
        .add(POST, "/admin/v1/conductors/{host}/drain", conductors::drain,
            "Moves all nodes to other conductors.")
        .add(POST, "/admin/v1/conductors/{host}/undrain", conductors::undrain,
            "Lets a drained conductor manage nodes again.")
        .add(GET, "/admin/v1/rebalance", rebalance::preview,
            "How many nodes would move if these conductors stopped")
        .add(POST, "/admin/v1/cluster/remove", members::remove,
            "Removes a conductor that is no longer running")
        .add(POST, "/admin/v1/cluster/leave", members::leave,
            "The conductor that receives this request hands over its nodes, leaves the cluster and exits.")
        .add(POST, "/admin/v1/cluster/transfer-leader", members::transfer,
            "Makes another conductor the leader")
        .add(GET, "/admin/v1/cluster/backup", members::backup,
            "A backup of all records, including BMC passwords.")
        .add(GET, auth::WHOAMI, users::whoami,
            "The name and the role of the caller.")
        .add(GET, auth::USERS, users::list,
            "The users that all conductors share.")
        .add(POST, auth::USERS, users::add,
            "Adds a user, and returns their token.")
        .add(DELETE, "/admin/v1/users/{user}", users::revoke,
            "Removes a user, whose token then works no more.")
        .add(GET, "/admin/v1/bulk/{action}", bulk::preview,
            "The nodes that a bulk action would take. Changes nothing.")
        .add(POST, "/admin/v1/bulk/{action}", bulk::run,
            "Runs a bulk action, and reports each node in a line of JSON.")
        .add(POST, "/admin/v1/bulk/passwords/preview", bulk::passwords::preview,
            "The BMC accounts that a change of passwords would take. Changes nothing.")
        .add(POST, "/admin/v1/bulk/passwords", bulk::passwords::run,
            "Changes or stores BMC passwords, and reports each node in a line of JSON.")
        .add(POST, "/admin/v1/enroll/preview", enroll::preview,
            "What the enrollment of a list of machines would do.")
        .add(POST, "/admin/v1/enroll", enroll::run,
            "Enrolls a list of machines, and reports each in a line of JSON.")
        .add(GET, "/admin/v1/operations", operations::list,
            "The bulk actions that are running, on all conductors that respond.")
        .add(GET, "/admin/v1/rollouts", rollouts::list,
            "All rollouts, the newest first, and the conductor that drives them.")
        .add(POST, "/admin/v1/rollouts", rollouts::create::run,
            "Starts a rollout, which runs a baseline on these nodes.")
        .add(GET, "/admin/v1/rollouts/{rollout}", rollouts::show,
            "A rollout with its machines that are in progress or have failed.")
        .add(POST, "/admin/v1/rollouts/{rollout}/pause", order(Order::Pause),
            "Starts no further machine until the rollout is resumed.")
        .add(POST, "/admin/v1/rollouts/{rollout}/resume", order(Order::Run),
            "Continues a rollout that is paused or stopped.")
        .add(POST, "/admin/v1/rollouts/{rollout}/cancel", order(Order::Cancel),
            "Never starts a further machine.")
}
