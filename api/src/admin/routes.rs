//! The routes of the admin endpoint, each with its purpose, request body and response.
//!
//! A body is described by an example with type names in place of its values: `"int"`, `"number"`,
//! `"text"`, `"flag"`, `"any"`. Further notation:
//! - A type name with a `?`, such as `"text?"`, can be null.
//! - An object that has the key `"?"` can be null.
//! - A key whose name has a `?` can be missing.
//! - `{"*": …}` has arbitrary keys.
//! - A key in parentheses is deprecated, and kept for older clients.
//!
//! `openapi.json` is generated from these examples, and a test checks real responses against that
//! file.

use super::openapi::{document, operation};
use super::{
    Admin, attention, baselines, bmcs, bulk, cluster, compute, conductors, corrections, details,
    dry_run, enroll, fleet, locks, members, nodes, pins, racks, rebalance, rollouts, sensors,
    staleness, watch,
};
use crate::http::reply::Reply;
use axum::Router;
use axum::handler::Handler;
use axum::routing::{MethodFilter, get, on};
use baton_model::rollout::Order;
use serde_json::{Map, Value, json};
use std::sync::Arc;

fn member_health() -> Value {
    json!({
        "?": "", "applied": "int", "sync_ms": "int", "round_trip_ms": "int?", "clock_offset_ms": "int",
        "impairment": "text?", "request_error": "text?",
    })
}

#[derive(Default)]
struct Routes {
    router: Router<Arc<Admin>>,
    paths: Map<String, Value>,
}

impl Routes {
    /// Adds a route. `path` may list query parameters: `/path?one&two`. A response that is not JSON
    /// is described by its content type, such as `text/plain`.
    fn add<T: 'static>(
        mut self,
        method: MethodFilter,
        path: &str,
        purpose: &str,
        [body, response]: [Value; 2],
        handler: impl Handler<T, Arc<Admin>>,
    ) -> Self {
        let (path, query) = path.split_once('?').unwrap_or((path, ""));
        let word = match method {
            MethodFilter::POST => "post",
            MethodFilter::PUT => "put",
            MethodFilter::DELETE => "delete",
            _ => "get",
        };
        let operation = operation(path, query, purpose, &body, &response);
        let known = self.paths.entry(path).or_insert_with(|| json!({}));
        known[word] = operation;
        self.router = self.router.route(path, on(method, handler));
        self
    }

    fn get<T: 'static>(
        self,
        path: &str,
        purpose: &str,
        response: Value,
        handler: impl Handler<T, Arc<Admin>>,
    ) -> Self {
        let method = MethodFilter::GET;
        self.add(method, path, purpose, [Value::Null, response], handler)
    }

    fn post<T: 'static>(
        self,
        path: &str,
        purpose: &str,
        body: Value,
        response: Value,
        handler: impl Handler<T, Arc<Admin>>,
    ) -> Self {
        let method = MethodFilter::POST;
        self.add(method, path, purpose, [body, response], handler)
    }
}

/// Returns the router for all admin routes, including the route of their OpenAPI document.
pub(super) fn router() -> Router<Arc<Admin>> {
    let routes = of_conductors(of_corrections(of_nodes(Routes::default())));
    let routes = of_rollouts(of_enrollment(routes));
    let document = document(routes.paths);
    let described = get(async move || Reply::of(&document));
    routes.router.route("/admin/v1/openapi.json", described)
}

fn of_nodes(routes: Routes) -> Routes {
    let lock = json!({
        "node": "text", "name": "text?", "intent": "int", "purpose": "text", "action": "text", "holder": "text",
        "epoch": "int", "request_id": "text?", "age_ms": "int", "limit_s": "int", "remaining_ms": "int",
        "deadline": "text?", "overdue": "flag", "provision_state": "text",
        "step": "text?", "break_warning": "text?",
        "bmc_write": {"?": "", "command": "text", "session": "text", "accepted": "flag"},
    });
    let live = json!({
        "?": "", "confirmed_at": "text?", "confirmed_age_ms": "int?", "next_sync_in_ms": "int?",
        "waiting_for": "text?", "queued": "int", "sync_failures": "int", "bmc_error": "text?", "rtt_us": "int?",
        "events": "text?", "no_events_because": "text?",
        "boot_problem": "text?", "timeline": [{"at": "text?", "what": "text"}],
    });
    let event = json!({
        "instance": "text", "node?": "text", "power_state?": "text", "cause?": "text", "changed_at?": "text?",
        "age_ms?": "int", "status": "text", "status_at?": "text?", "status_reason?": "text?",
    });
    let mut compute = event.clone();
    compute["?"] = "".into();
    let mut held = lock.clone();
    held["?"] = "".into();
    let node = json!({
        "uuid": "text", "name": "text?", "driver": "text", "provision_state": "text", "power_state": "text?",
        "power_state_from": {"?": "", "cause": "text", "conductor": "text", "at": "text?"},
        "maintenance": "flag", "fault": "text?", "health": "text?", "last_error": "text?",
        "conductor": "text?", "conductor_why": "text?", "(owner)": "text?", "(owned_by)": "text?",
        "pin": "text?", "epoch": "int", "revision": "int", "acted": {"?": "", "host": "text", "incarnation": "int"},
        "login_refused": {"?": "", "bmc": "text", "username": "text", "reason": "text"},
        "previous_password": {"?": "", "since": "text?", "in_use": "flag"}, "unreachable_from": ["text"],
        "unfenced_session": "text?", "lock": held, "compute": compute, "live": live,
        "live_unknown_because": "text?", "rack": "text", "held": held_node(), "queued": "text?",
    });
    let ages = json!({"p50": "int?", "p90": "int?", "p99": "int?", "max": "int?"});
    let pin = json!({
        "node": "text", "pin": "text?", "conductor": "text?", "conductor_why": "text?",
        "(owner)": "text?", "(owned_by)": "text?",
    });
    let group = json!({"count": "int", "names": ["text"]});
    let dead = json!({"instances": ["text"]});
    let which = json!({"instances": "any"});
    routes
        .get("/admin/v1/attention", "Problems that need attention, grouped by cause, each with a remedy.",
            json!([{"what": "text", "count": "int", "since": "text?", "names": ["text"], "select": "text?", "help": "text",
                "decisions": ["text"]}]),
            attention::list)
        .get("/admin/v1/fleet?select&limit", "Nodes with state, power and conductor, in columns. Numbers are indexes into the lists of names.",
            json!({
                "total": "int", "matching": "int", "states": ["text"], "conductors": ["text"], "groups": ["text"], "name": ["text"], "state": ["int"],
                "conductor": ["int"], "group": ["int"], "power": ["int"], "care": ["int"], "in_maintenance": ["int"],
                "protected": ["int"], "racks": ["text"], "rack": ["int"], "warning?": "text",
                "(owners)": ["text"], "(owner)": ["int"],
            }),
            fleet::list)
        .get("/admin/v1/fleet/details?nodes", "Model, CPUs, memory, disks, image and problems of up to 200 nodes.",
            json!({"nodes": [{
                "name": "text", "model": "text?", "cpus": "int?", "cpu_model": "text?", "memory_mb": "int?", "disk_bytes": ["int"],
                "image": "text?", "problems": ["text"], "error": "text?",
            }]}),
            details::list)
        .get("/admin/v1/bulk/{action}?select&limit", "The nodes that a bulk action would take. Changes nothing.",
            json!({
                "names": ["text"], "active": "int", "powered_on": "int", "protected": "int", "in_maintenance": "int", "locked": "int", "skipped": "int",
                "matching": "int", "digest": "text", "warning": "text?",
            }),
            bulk::preview)
        .post("/admin/v1/bulk/{action}", "Runs a bulk action, and reports each node in a line of JSON.",
            json!({
                "select": "text", "digest?": "text?", "reason?": "text?", "at_once?": "int", "failures?": "int", "without_majority?": "flag",
                "deploy?": {"image": "text", "checksum?": "text?", "ssh_keys": ["text"], "first_boot?": "text?", "overwrite?": "flag", "dry_run?": "flag"},
            }),
            json!("application/x-ndjson"), bulk::run)
        .post("/admin/v1/bulk/passwords/preview", "The BMC accounts that a change of passwords would take. Changes nothing.",
            json!({"action": "text", "select?": "text?", "file?": "text?", "at_once?": "int", "failures?": "int"}),
            json!({
                "accounts": [{"bmc": "text", "username": "text", "nodes": ["text"]}],
                "rejected": [{"node": "text", "place": "text?", "error": "text"}], "warnings": ["text"],
            }),
            bulk::passwords::preview)
        .post("/admin/v1/bulk/passwords", "Changes or stores BMC passwords, and reports each node in a line of JSON.",
            json!({"action": "text", "select?": "text?", "file": "text", "at_once?": "int", "failures?": "int"}),
            json!("application/x-ndjson"), bulk::passwords::run)
        .get("/admin/v1/baselines?runbook&select", "Where BIOS settings and firmware versions differ from their baselines.",
            json!({
                "total": "int",
                "baselines": [{
                    "runbook": "text", "revision": "int", "problem": "text?", "steps": ["text"], "not_compared": ["text"],
                    "matching": group, "differing": group, "unknown": group, "truncated": "flag",
                    "differences": [{"kind": "text", "name": "text", "wanted": "text", "found": "text?", "nodes": group}],
                }],
            }),
            baselines::list)
        .post("/admin/v1/nodes/{node}/firmware/read", "Reads BIOS settings and firmware versions now, and records them.",
            Value::Null, Value::Null, baselines::read::now)
        .add(MethodFilter::POST, "/admin/v1/nodes/{node}/dry-run", "What clean or service steps would change on the machine. Changes nothing.",
            dry_run::bodies(), dry_run::run)
        .get("/admin/v1/summary", "Number of nodes by power state, provision state and fault",
            json!({
                "nodes": "int", "power_state": {"*": "int"}, "provision_state": {"*": "int"}, "fault": {"*": "int"},
                "maintenance": "int", "locked": "int", "changing_power": "int", "without_conductor": "int",
                "(unowned)": "int",
                "outbox": {"depth": "int", "oldest_age_ms": "int?"},
            }),
            cluster::summary)
        .get("/admin/v1/nodes/{node}", "Everything that baton knows about a node beyond the Ironic API", node, nodes::show)
        .get("/admin/v1/nodes/{node}/redfish?path", "The Redfish resource at this path, as the BMC shows it",
            json!({"*": "any"}), nodes::resource)
        .get("/admin/v1/nodes/{node}/sensors", "The last sensor readings, the highest values over time, and the event log of the BMC.",
            json!({
                "read_at": "text?", "reading": "flag", "problem": "text?",
                "sensors": [{"kind": "text", "name": "text", "health": "text?", "value": "number?", "unit": "text?"}],
                "highest": [{"kind": "text", "unit": "text", "points": [{"at": "text?", "value": "number"}]}],
                "log": {"total": "int?", "problem": "text?", "entries": [{"at": "text?", "severity": "text", "message": "text"}]},
            }),
            sensors::show)
        .post("/admin/v1/nodes/{node}/sync", "Reads the power state now.", Value::Null, Value::Null, nodes::sync)
        .post("/admin/v1/nodes/{node}/ignore-update", "Allows power changes although the BMC lists a running task.",
            Value::Null, Value::Null, nodes::ignore_update)
        .post("/admin/v1/nodes/{node}/power/read", "Returns the power state that the BMC reports now.",
            Value::Null, json!({"power_state": "text?"}), nodes::read_power)
        .get("/admin/v1/watch", "Changes of nodes as server-sent events.", json!("text/event-stream"), watch::watch)
        .get("/admin/v1/locks", "All locked nodes, the oldest lock first, at most 1000.",
            json!({"total": "int", "locks": [lock]}), locks::list)
        .post("/admin/v1/nodes/{node}/lock/break", "Breaks the lock of a node, which fails its running operation.",
            json!({"reason": "text", "intent?": "int"}), json!({"node": "text", "epoch": "int", "warning": "text?"}),
            locks::break_lock)
        .get("/admin/v1/staleness?worst", "Age of the last successful power state read",
            json!({
                "nodes": "int", "synced": "int", "never_confirmed": "int", "recovering": "int", "not_read": "int",
                "age_ms": ages, "histogram": [{"within_s": "int", "nodes": "int"}], "stale_after_ms": "int", "stale": "int",
                "alarm": "flag", "events": {"stream": "int", "subscription": "int"},
                "conductors": [{
                    "id": "int", "host": "text", "error": "text?", "stale?": "int", "synced?": "int", "never_confirmed?": "int",
                    "age_ms?": ages,
                }],
                "worst": [{
                    "node": "text", "name": "text?", "conductor": "text", "provision_state": "text", "power_state": "text?",
                    "maintenance": "flag", "confirmed": "flag", "age_ms": "int", "live": live,
                }],
            }),
            staleness::report)
        .get("/admin/v1/bmcs", "The calls to BMCs of each conductor, the slowest BMCs, and the BMCs that refuse the login.",
            json!({
                "pools": [{
                    "id": "int", "host": "text", "error": "text?", "limit?": "int", "in_flight?": "int",
                    "suspects_in_flight?": "int", "waiting?": {"user": "int", "recovery": "int", "sync": "int"}, "bmcs?": "int",
                    "silent?": "int", "breakers_open?": "int", "refusing_login?": "int",
                }],
                "slowest": [{"node": "text", "name": "text?", "conductor": "text", "rtt_us": "int"}],
                "refusing_login": [{
                    "node": "text", "name": "text?", "conductor": "text", "error": "text", "since_ms": "int", "retry_in_ms": "int",
                }],
            }),
            bmcs::report)
        .post("/admin/v1/bmcs/try", "Logs in to a BMC that is not enrolled, and reads the power state.",
            json!({"driver": "text", "driver_info": {"*": "any"}}), json!({"power_state": "text?"}), bmcs::try_login)
        .get("/admin/v1/pins", "Nodes that an operator has assigned to a conductor.",
            json!({
                "total": "int",
                "pins": [{
                    "node": "text", "name": "text?", "conductor": "text", "current_conductor": "text?",
                    "current_conductor_why": "text?", "(owner)": "text?", "(owned_by)": "text?",
                }],
            }),
            pins::list)
        .add(MethodFilter::PUT, "/admin/v1/nodes/{node}/pin", "Assigns a node to a conductor",
            [json!({"conductor": "text"}), pin.clone()], pins::set)
        .add(MethodFilter::DELETE, "/admin/v1/nodes/{node}/pin", "Removes the assignment.", [Value::Null, pin], pins::clear)
        .get("/admin/v1/compute", "Number and age of waiting events, failed events, and the requests of this conductor to Nova.",
            json!({
                "sending": "flag", "waiting": "int", "oldest_age_ms": "int?", "dead": "int",
                "here": {
                    "waiting": "int", "oldest_age_ms": "int", "in_flight": "int", "requests": "int", "accepted": "int",
                    "rejected": "int", "failed": "int", "repeated": "int", "results": {"*": "int"}, "last_error": "text?",
                    "pause_ms": "int", "batch_max": "int",
                },
            }),
            compute::report)
        .get("/admin/v1/compute/waiting", "Events that have not been sent yet, the oldest first.",
            json!({"total": "int", "events": [event]}), compute::waiting)
        .get("/admin/v1/compute/dead", "Failed events, which baton does not retry automatically.",
            json!({"total": "int", "events": [event]}), compute::dead)
        .post("/admin/v1/compute/dead/resend", "Retries failed events", which.clone(), dead.clone(), compute::resend)
        .post("/admin/v1/compute/dead/drop", "Deletes failed events", which, dead, compute::drop_dead)
}

fn held_node() -> Value {
    json!({"?": "", "expected": "text", "reason": "text", "explanation": "text", "since": "text?", "fault": "text?"})
}

fn of_corrections(routes: Routes) -> Routes {
    let hold = json!({"?": "", "reason": "text", "since": "text?", "until": "text?"});
    let which = json!({"select?": "text?", "dry_run?": "flag"});
    let decided = json!({"names": ["text"], "skipped": [{"name": "text", "why": "text"}], "ends_hold": "flag", "hold": hold});
    routes
        .get("/admin/v1/corrections", "Whether power sync corrects machines, and the first 1000 nodes that wait for a decision.",
            json!({
                "hold": hold, "braked": "flag", "queued": "int", "unreachable": "int", "total": "int",
                "nodes": [{"name": "text", "rack": "text", "power_state": "text?", "held": held_node()}],
            }),
            corrections::report)
        .post("/admin/v1/corrections/hold", "Stops all power corrections",
            json!({"reason": "text", "duration_s?": "int?"}), json!({"hold": hold}), corrections::hold)
        .post("/admin/v1/corrections/resume", "Switches the waiting machines to their expected power state.",
            which.clone(), decided.clone(), corrections::resume)
        .post("/admin/v1/corrections/accept", "Keeps the power state that the waiting machines have.",
            which, decided, corrections::accept)
        .get("/admin/v1/racks", "All racks, with the number of their machines.",
            json!({"racks": [{"name": "text", "nodes": "int", "on": "int", "off": "int", "queued": "int", "attention": "int"}]}),
            racks::list)
        .post("/admin/v1/racks/assign", "Sets the rack of the selected nodes",
            json!({"select": "text", "rack": "text?"}), json!({"rack": "text?", "nodes": "int"}), racks::assign)
}

fn of_enrollment(routes: Routes) -> Routes {
    let body = json!({
        "file": "text", "username?": "text?", "password?": "text?", "rack?": "text?",
        "trust?": ["text"], "trust_changed?": ["text"], "retry_logins?": "flag",
    });
    let mut preview = body.clone();
    preview["lines?"] = "flag".into();
    routes
        .post("/admin/v1/enroll/preview", "What the enrollment of a list of machines would do.", preview,
            json!({
                "format": "text", "warnings": ["text"],
                "machines": [{
                    "place": "text", "node": "text", "bmc": "text", "protocol": "text?", "rack": "text?", "action": "text",
                    "error": "text?", "certificate": {"?": "", "sha256": "text", "subject": "text", "trusted": "flag"},
                }],
            }),
            enroll::preview)
        .post("/admin/v1/enroll", "Enrolls a list of machines, and reports each in a line of JSON.", body,
            json!("application/x-ndjson"), enroll::run)
}

fn of_rollouts(routes: Routes) -> Routes {
    let rollout = json!({
        "id": "int", "runbook": "text", "status": "text", "user": "text?", "at_once": "int", "per_rack": "int", "failures": "int",
        "total": "int", "waiting": "int", "running": "int", "done": "int", "failed": "int",
        "created_at": "text?", "updated_at": "text?",
    });
    let mut detail = rollout.clone();
    detail["machines"] =
        json!([{"name": "text", "stage": "text", "since": "text?", "error": "text?"}]);
    let order = |order| move |admin, path| rollouts::order(admin, path, order);
    routes
        .get("/admin/v1/rollouts", "All rollouts, the newest first, and the conductor that drives them.",
            json!({"conductor": "text?", "rollouts": [rollout]}), rollouts::list)
        .post("/admin/v1/rollouts", "Starts a rollout, which runs a baseline on these nodes.",
            json!({
                "runbook": "text", "runbook_revision?": "int?", "nodes": {"*": {"provision_state": "text", "protected?": "flag"}},
                "at_once?": "int?", "per_rack?": "int?", "failures?": "int",
            }),
            rollout.clone(), rollouts::create::run)
        .get("/admin/v1/rollouts/{rollout}?machines", "A rollout with its machines that are in progress or have failed.",
            detail, rollouts::show)
        .post("/admin/v1/rollouts/{rollout}/pause", "Starts no further machine until the rollout is resumed.",
            Value::Null, rollout.clone(), order(Order::Pause))
        .post("/admin/v1/rollouts/{rollout}/resume", "Continues a rollout that is paused or stopped.",
            Value::Null, rollout.clone(), order(Order::Run))
        .post("/admin/v1/rollouts/{rollout}/cancel", "Never starts a further machine.",
            Value::Null, rollout, order(Order::Cancel))
}

fn of_conductors(routes: Routes) -> Routes {
    let drained =
        json!({"host": "text", "status": "text?", "drained_since": "text?", "running_work": "int"});
    routes
        .get("/admin/v1/cluster", "The cluster as this conductor sees it",
            json!({
                "cluster": "text", "me": "int", "leader": "int?", "term": "int", "last_log": "int", "applied": "int",
                "snapshot": "int?", "disk_bytes": "int?", "sessions_lost": "int", "heartbeat_ms": "int",
                "intruder": {"?": "", "cluster": "text", "host": "text", "heard_ms": "int"},
                "members": [{
                    "id": "int", "host": "text", "address": "text", "role": "text", "matched": "int?", "heard_ms": "int?",
                    "health": member_health(), "connection_error": "text?",
                }],
            }),
            cluster::report)
        .get("/admin/v1/members", "All conductors with role, status, version, feature level, rack, conductor group, drivers, number of nodes",
            json!({
                "me": "int", "leader": "int?", "term": "int", "nodes_without_conductor": "int", "(unowned_nodes)": "int",
                "feature_level": "int",
                "members": [{
                    "id": "int", "host": "text?", "address": "text?", "role": "text?", "leader": "flag", "status": "text?",
                    "drained": "flag?", "incarnation": "int?", "conductor_group": "text?", "rack": "text?", "drivers": ["text"],
                    "version": "text?", "page": "text?", "matched": "int?", "behind": "int?", "heard_ms": "int?", "nodes": "int",
                    "feature_level": "int?", "health": member_health(),
                }],
            }),
            cluster::members)
        .get("/admin/v1/leases", "The session of each conductor and the number of its locks.",
            json!({
                "me": "int",
                "leases": [{
                    "id": "int", "host": "text", "incarnation": "int", "status": "text", "status_since": "text?",
                    "drained_since": "text?", "locks": "int", "remaining_ms": "int?",
                }],
            }),
            conductors::leases)
        .get("/admin/v1/drains", "Conductors that an operator has drained.",
            json!({"drains": [{"host": "text", "since": "text?", "status": "text?"}]}), conductors::drains)
        .post("/admin/v1/conductors/{host}/drain", "Moves all nodes to other conductors.",
            Value::Null, drained.clone(), conductors::drain)
        .post("/admin/v1/conductors/{host}/undrain", "Lets a drained conductor manage nodes again.",
            Value::Null, drained, conductors::undrain)
        .get("/admin/v1/rebalance?without&with", "How many nodes would move if these conductors stopped",
            json!({
                "nodes": "int", "moved": "int", "moved_with_running_work": "int",
                "moves": [{"from": "text?", "to": "text?", "nodes": "int"}],
                "shares": [{"conductor": "text?", "now": "int", "then": "int"}],
            }),
            rebalance::preview)
        .post("/admin/v1/cluster/remove", "Removes a conductor that is no longer running",
            json!({"conductor": "text", "force?": "flag"}), json!({"removed": "int"}), members::remove)
        .post("/admin/v1/cluster/leave?wait", "The conductor that receives this request hands over its nodes, leaves the cluster and exits.",
            Value::Null, json!({"leaving": "int", "left": "flag"}), members::leave)
        .post("/admin/v1/cluster/transfer-leader", "Makes another conductor the leader",
            json!({"conductor?": "text?"}), json!({"leader": "int"}), members::transfer)
        .get("/admin/v1/cluster/backup?stale", "A backup of all records, including BMC passwords.",
            json!("application/octet-stream"), members::backup)
}
