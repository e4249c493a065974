//! The Redfish log service of a simulated BMC, at the path that the imitated vendor uses. The
//! service ignores the query parameters `$top` and `$skip`.

use super::ROOT;
use super::message::{RedfishResponse, Request, only_get};
use super::personality::Personality;
use super::resource::collection;
use crate::core::Core;
use crate::fault::Part;
use hyper::Method;
use serde_json::{Value, json};

impl Personality {
    /// Whether the log service is a subresource of the Redfish `Manager`, as on a Dell, instead of
    /// the `ComputerSystem`. Such a log also lists the newest entry first.
    pub(super) fn logs_at_manager(&self) -> bool {
        self.vendor.starts_with("Dell")
    }
}

/// Handles a request for `rest`, a path below the service root.
pub(super) fn handle(core: &mut Core, request: &Request<'_>, rest: &str) -> RedfishResponse {
    let personality = core.personality;
    let (parent, owner, id) = match personality.vendor {
        _ if personality.logs_at_manager() => ("Managers", personality.manager, "Sel"),
        "HPE" => ("Systems", personality.system, "IML"),
        "Lenovo" => ("Systems", personality.system, "PlatformLog"),
        "Supermicro" => ("Systems", personality.system, "Log1"),
        _ => ("Systems", personality.system, "EventLog"),
    };
    let services = format!("{parent}/{owner}/LogServices");
    let path = format!("{}{ROOT}/{services}/{id}", request.prefix);
    match rest.strip_prefix(&format!("/{services}/{id}")) {
        None if rest[1..] == services => only_get(request, || {
            collection(request.prefix, "LogService", &services, id)
        }),
        Some("") => only_get(request, || {
            json!({
                    "@odata.id": path, "@odata.type": "#LogService.v1_1_3.LogService", "Id": id, "Name": "Event Log",
                    "Entries": {"@odata.id": format!("{path}/Entries")},
                    "Actions": {"#LogService.ClearLog": {"target": format!("{path}/Actions/LogService.ClearLog")}},
            })
        }),
        Some("/Entries") => only_get(request, || entries(core, &format!("{path}/Entries"))),
        Some("/Actions/LogService.ClearLog") if request.method == Method::POST => {
            core.log.0.clear();
            RedfishResponse::empty(204)
        }
        _ => RedfishResponse::not_found(request.path),
    }
}

fn entries(core: &Core, path: &str) -> Value {
    let entries = core.log.0.iter().zip(1_u32..).map(|(&(part, at), id)| {
        let message = match part {
            Part::Fan => "Fan 2 has stopped.",
            Part::Cooling => "CPU Temp is above its critical limit.",
            Part::PowerSupply => "PSU 1 has failed.",
            Part::Disk => "Disk 1 has failed.",
            Part::Memory => "DIMM 1 has an uncorrectable error.",
        };
        let at = jiff::Timestamp::from_second(at.into()).unwrap_or_default();
        json!({
            "@odata.id": format!("{path}/{id}"), "@odata.type": "#LogEntry.v1_4_0.LogEntry", "Id": id.to_string(), "Name": "Log Entry",
            "EntryType": "Event", "Severity": "Critical", "Created": at.to_string(), "Message": message,
        })
    });
    let mut entries: Vec<Value> = entries.collect();
    if core.personality.logs_at_manager() {
        entries.reverse();
    }
    json!({
        "@odata.id": path, "@odata.type": "#LogEntryCollection.LogEntryCollection", "Name": "Log Entries",
        "Members@odata.count": entries.len(), "Members": entries,
    })
}
