//! Version discovery: `/` and `/v1`. Neither needs authentication. Clients read the supported range
//! of microversions from them.

use crate::http::call::Call;
use crate::http::error::ApiError;
use crate::http::reply::Reply;
use crate::http::version::{MAX, MIN};
use serde_json::{Value, json};

/// The collections that `/v1` links to, each with the microversion that introduced it.
const COLLECTIONS: [(&str, u16); 16] = [
    ("chassis", 1),
    ("nodes", 1),
    ("ports", 1),
    ("drivers", 1),
    ("lookup", 22),
    ("heartbeat", 22),
    ("portgroups", 23),
    ("volume", 32),
    ("conductors", 49),
    ("allocations", 52),
    ("events", 54),
    ("deploy_templates", 55),
    ("shards", 82),
    ("continue_inspection", 84),
    ("runbooks", 92),
    ("inspection_rules", 96),
];

fn version_object(base: &str) -> Value {
    json!({
        "id": "v1",
        "links": [{"href": format!("{base}/v1/"), "rel": "self"}],
        "status": "CURRENT",
        "min_version": format!("1.{MIN}"),
        "version": format!("1.{MAX}"),
    })
}

/// `GET /`.
pub(crate) async fn versions(call: Call) -> Result<Reply, ApiError> {
    let version = version_object(&call.base);
    Ok(Reply::of(&json!({
        "name": "OpenStack Ironic API",
        "description": "Bare Metal service, provided by baton: an actor-based conductor cluster for bare-metal fleets.",
        "default_version": version,
        "versions": [version],
    })))
}

/// `GET /v1`.
pub(crate) async fn v1(call: Call) -> Result<Reply, ApiError> {
    let base = &call.base;
    let mut document = json!({
        "id": "v1",
        "links": [
            {"href": format!("{base}/v1/"), "rel": "self"},
            {"href": "https://docs.openstack.org/api-ref/baremetal/", "rel": "describedby", "type": "text/html"},
        ],
        "media_types": {"base": "application/json", "type": "application/vnd.openstack.ironic.v1+json"},
        "version": version_object(base),
    });
    for (name, since) in COLLECTIONS {
        if call.version.has(since) {
            document[name] = call.links(&format!("{name}/"));
        }
    }
    Ok(Reply::of(&document))
}
