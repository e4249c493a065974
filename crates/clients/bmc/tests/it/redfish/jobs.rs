//! Tests of BMC jobs (such as firmware updates and RAID changes) and of the Redfish tasks that
//! report their progress. The fake BMCs respond in the formats of several vendors.

use super::fake::{FakeBmc, json_response};
use super::server::{Server, http_response};
use super::{Calls as _, client, target};
use baton_model::machine::{BmcCommand, BmcSession, Call, CallResponse, Job, TaskState};
use serde_json::{Value, json};

pub(super) fn start(job: Job) -> Call {
    let command = BmcCommand::Job(Box::new((1, job)));
    Call::Send {
        command,
        session: BmcSession::Unbound,
    }
}

/// Starts a BMC that serves `resources`, which are keyed by path. Its ComputerSystem links to
/// `/all` (storage), `/manager` and `/service` (Dell's RAID service).
async fn serving(resources: Value) -> Server {
    let bmc = FakeBmc::new();
    let system = bmc.state().system_path;
    Server::plain(move |seen| match resources.get(&seen.path) {
        Some(_) if seen.method == "POST" => http_response(204, &[], ""),
        Some(resource) => json_response(resource),
        None if seen.path == system => json_response(&json!({
            "PowerState": "On", "Storage": link("/all"), "Links": {"ManagedBy": [link("/manager")], "Oem": {"Dell": {"DellRaidService": link("/service")}}},
        })),
        None => bmc.respond(seen),
    })
    .await
}

fn link(path: &str) -> Value {
    json!({"@odata.id": path})
}

#[tokio::test]
async fn a_task_is_done_only_if_the_bmc_says_so() {
    use TaskState::{Done, Failed, Gone, NotReceived, Running, Waiting};
    let failed = |id: &str| json!({"TaskState": "Exception", "Messages": [{"MessageId": id}, {}]});
    let quoted = json!([{"Message": "Cannot get 'http://conductor/node/secret/firmware/a.bin'."}]);
    for (path, status, body, state) in [
        (
            "/Tasks/1",
            200,
            json!({"TaskState": "Completed"}),
            Some(Done),
        ),
        (
            "/Tasks/1",
            200,
            json!({"TaskState": "Completed", "TaskStatus": "Critical"}),
            Some(Failed),
        ),
        (
            "/Tasks/1",
            200,
            json!({"TaskState": "Exception", "Messages": quoted}),
            Some(Failed),
        ),
        (
            "/Tasks/1",
            200,
            json!({"TaskState": "Verifying"}),
            Some(Running),
        ),
        (
            "/Jobs/1",
            200,
            json!({"JobState": "Scheduled"}),
            Some(Waiting),
        ),
        (
            "/Tasks/1",
            200,
            failed("IDRAC.2.8.RED006"),
            Some(NotReceived),
        ),
        (
            "/Tasks/1",
            200,
            failed("Update.1.0.TransferFailed"),
            Some(Failed),
        ),
        (
            "/Tasks/1",
            200,
            failed("Base.1.8.CouldNotEstablishConnection"),
            Some(Failed),
        ),
        ("/Tasks/1", 200, json!({}), None),
        ("/Tasks/1", 404, json!({}), Some(Gone)),
        ("/TaskMonitors/1", 202, json!({}), Some(Running)),
        ("/TaskMonitors/1", 200, json!({}), Some(Done)),
        ("/TaskMonitors/1", 200, json!("starting"), None),
    ] {
        let (bmc, text) = (FakeBmc::new(), body.to_string());
        let server = Server::plain(move |seen| {
            if seen.path == path {
                http_response(status, &[], &text)
            } else {
                bmc.respond(seen)
            }
        })
        .await;
        let result = client()
            .call_once(
                &target(&server.origin, json!({})),
                Call::ReadTask(path.into()),
            )
            .await;
        assert!(!format!("{result:?}").contains("secret"), "{result:?}");
        let found = match result {
            Ok(CallResponse::Task(task)) => Some(task.state),
            _ => None,
        };
        assert_eq!(found, state, "{path} {status} {body}");
    }
}

#[tokio::test]
async fn storage_is_read_completely_or_not_at_all() {
    let mut resources = json!({
        "/all": {"Members": [link("/raid")]},
        "/raid": {"Controllers": link("/controllers"), "Volumes": link("/volumes"), "Drives": [link("/used/"), link("/foreign")]},
        "/controllers": {"Members": [link("/controller")]},
        "/controller": {"SupportedRAIDTypes": ["RAID0"]},
        "/used/": {"CapacityBytes": 1},
        "/foreign": {"CapacityBytes": 1, "Oem": {"Dell": {"DellPhysicalDisk": {"RaidStatus": "Foreign"}}}},
        "/volumes": {"Members": [link("/volume")]},
    });
    let read = async |resources: &Value| {
        let server = serving(resources.clone()).await;
        client()
            .call_once(&target(&server.origin, json!({})), Call::ReadStorage)
            .await
    };
    read(&resources).await.expect_err("a volume is missing");
    resources["/volume"] = json!({"RAIDType": "RAID0", "Links": {"Drives": [link("/used")]}});
    let result = read(&resources).await;
    let Ok(CallResponse::Storage(found)) = result else {
        panic!("{result:?}")
    };
    assert_eq!(found[0].volumes[0].drives[0], found[0].drives[0].path);
    assert_eq!(
        found[0].drives[1].unfit.as_deref(),
        Some("has a foreign configuration")
    );
}

#[tokio::test]
async fn the_job_queue_of_a_dell_is_cleared() {
    let server = serving(json!({
        "/manager": {"Links": {"Oem": {"Dell": {"DellJobService": link("/jobs")}}}},
        "/jobs": {"Actions": {"#DellJobService.DeleteJobQueue": {"target": "/clear"}}},
        "/clear": {},
    }))
    .await;
    let result = client()
        .call_once(
            &target(&server.origin, json!({})),
            start(Job::ClearJobQueue),
        )
        .await;
    result.expect("accepted");
    let last = server.take_requests().pop().expect("a request");
    assert_eq!(
        (&*last.path, &*last.body),
        ("/clear", r#"{"JobID":"JID_CLEARALL"}"#)
    );
}

#[tokio::test]
async fn a_foreign_configuration_is_cleared_on_the_named_controller() {
    let server = serving(json!({
        "/service": {"Actions": {"#DellRaidService.ClearForeignConfig": {"target": "/clear"}}},
        "/clear": {},
    }))
    .await;
    let job = start(Job::ClearForeign("RAID.Slot.1-1".into()));
    let result = client()
        .call_once(&target(&server.origin, json!({})), job)
        .await;
    result.expect("accepted");
    let last = server.take_requests().pop().expect("a request");
    assert_eq!(
        (&*last.path, &*last.body),
        ("/clear", r#"{"TargetFQDD":"RAID.Slot.1-1"}"#)
    );
}
