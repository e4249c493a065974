//! Tests of how the BMCs of several vendors report jobs: in tasks, lists and the firmware
//! inventory. The resources follow the sources that `crates/clients/bmc/vendors/*.toml` names.

use super::fake::{FakeBmc, json_response};
use super::jobs::start;
use super::server::{Server, http_response};
use super::{Calls as _, client, target};
use baton_model::machine::{BmcCommand, BmcError, Call, CallResponse, Job, TaskState};
use serde_json::{Value, json};

pub(super) fn link(path: &str) -> Value {
    json!({"@odata.id": path})
}

pub(super) fn members(paths: &[&str]) -> Value {
    json!({"Members": paths.iter().copied().map(link).collect::<Value>()})
}

/// Makes a call to a BMC that serves `resources`, keyed by path, and responds to each update with
/// a server error.
async fn call(resources: Value, call: Call) -> Result<CallResponse, BmcError> {
    let bmc = FakeBmc::new();
    let system = bmc.state().system_path;
    let root = json!({
        "Systems": link("/systems"), "Tasks": link("/TaskService"), "JobService": link("/JobService"), "UpdateService": link("/update"),
        "ProtocolFeaturesSupported": {"ExpandQuery": {"NoLinks": true}},
    });
    let server = Server::plain(move |seen| match (resources.get(&seen.path), &*seen.path) {
        (Some(resource), _) => json_response(resource),
        (_, "/redfish/v1/" | "/redfish/v1") => json_response(&root),
        (_, "/systems") => json_response(&members(&[system])),
        (_, "/TaskService") => json_response(&json!({"Tasks": link("/Tasks")})),
        (_, "/JobService") => json_response(&json!({"Jobs": link("/Jobs")})),
        (_, "/flash") => http_response(
            500,
            &[],
            r#"{"error": {"message": "No updater takes this file."}}"#,
        ),
        (_, path) if path == system => json_response(
            &json!({"PowerState": "On", "Links": {"ManagedBy": [link("/Managers/bmc")]}}),
        ),
        _ => bmc.respond(seen),
    })
    .await;
    client()
        .call_once(&target(&server.origin, json!({})), call)
        .await
}

#[tokio::test]
async fn each_way_to_report_an_outcome_or_ask_for_a_restart_is_understood() {
    use TaskState::{Done, Failed, Running, Skipped, Waiting};
    let said =
        |state: &str, id: &str| json!({"TaskState": state, "Messages": [{"MessageId": id}, {}]});
    let text = |text: &str| json!({"TaskState": "UserIntervention", "PercentComplete": 100, "Messages": [{"Message": text}]});
    let dell = |state: &str, kind: &str| {
        let mut task = said("Starting", "IDRAC.2.8.JCP001");
        task["Oem"] = json!({"Dell": {"JobState": state, "JobType": kind}});
        task
    };
    for (body, state, wants_restart) in [
        (said("Stopping", "TaskEvent.1.0.TaskPaused"), Waiting, true),
        (
            said("Stopping", "TaskEvent.1.0.TaskStarted"),
            Running,
            false,
        ),
        (said("Completed", "Update.1.0.AwaitToActivate"), Done, true),
        (
            said("Completed", "Update.1.0.NoTargetsDetermined"),
            Failed,
            false,
        ),
        (said("Completed", "Update.1.0.1.ApplyFailed"), Failed, false),
        (said("Interrupted", "Base.1.0.GeneralError"), Failed, false),
        (
            said("Completed", "Update.1.2.UpdateSkippedSameVersion"),
            Skipped,
            false,
        ),
        (
            said("Exception", "NvidiaUpdate.1.0.ComponentUpdateSkipped"),
            Skipped,
            false,
        ),
        (
            json!({"JobState": "Completed", "JobStatus": "Critical"}),
            Failed,
            false,
        ),
        (said("Suspended", "Base.1.0.GeneralError"), Failed, false),
        (
            json!({"TaskState": "Exception", "Messages": [{"MessageId": "ComponentUpdateSkipped"}, {"MessageId": "ResourceErrorsDetected"}]}),
            Failed,
            false,
        ),
        (text("Reboot the server."), Waiting, true),
        (
            text("Do a virtual AC cycle; a reboot does not help."),
            Failed,
            false,
        ),
        (dell("Scheduled", "RAIDConfiguration"), Waiting, true),
        (
            dell("Scheduled", "RealTimeNoRebootConfiguration"),
            Waiting,
            false,
        ),
        (dell("Running", "FirmwareUpdate"), Running, true),
    ] {
        let result = call(json!({"/Tasks/1": body}), Call::ReadTask("/Tasks/1".into())).await;
        let Ok(CallResponse::Task(task)) = result else {
            panic!("{result:?}")
        };
        assert_eq!(
            (task.state, task.wants_restart),
            (state, wants_restart),
            "{body}"
        );
    }
}

#[tokio::test]
async fn the_lists_show_each_job_once_and_no_harmless_task() {
    let handover = json!([{"MessageId": "Update.1.0.OperationTransitionedToJob", "MessageArgs": ["/Jobs/FW_Update_1"]}]);
    let resources = json!({
        "/Managers/bmc": {"Links": {"Oem": {"Dell": {"Jobs": link("/queue")}}}},
        "/queue?$expand=.": {"Members": [{"@odata.id": "/queue/JID_1", "JobState": "Scheduled"}]},
        "/Tasks": {"Members": [link("/Tasks/JID_1"), link("/Tasks/deleted")], "Members@odata.nextLink": "/Tasks?$skip=2"},
        "/Tasks?$skip=2": members(&["/Tasks/2", "/Tasks/3"]),
        "/Tasks/JID_1": {"TaskState": "Starting"},
        "/Tasks/2": {"TaskState": "Completed", "Messages": handover},
        "/Tasks/3": {"TaskState": "Running", "Name": "EventService - POST Event Notification Task"},
        "/Jobs": members(&["/Jobs/PowerOff", "/Jobs/FW_Update_1"]),
        "/Jobs/PowerOff": {"JobState": "Suspended", "Name": "Power Off", "Schedule": {}},
        "/Jobs/FW_Update_1": {"JobState": "Running"},
        "/update": {"Oem": {"Hpe": {"State": "Writing"}}},
    });
    let result = call(resources, Call::ReadTasks).await;
    let Ok(CallResponse::Tasks(Some(listed))) = result else {
        panic!("{result:?}")
    };
    let found = listed
        .iter()
        .map(|one| (&*one.path, one.task.state, one.task.handed_to.as_deref()));
    assert_eq!(
        found.collect::<Vec<_>>(),
        [
            ("/queue/JID_1", TaskState::Waiting, None),
            ("/Tasks/2", TaskState::Done, Some("/Jobs/FW_Update_1")),
            ("/Jobs/FW_Update_1", TaskState::Running, None),
            ("/update", TaskState::Running, None),
        ]
    );
    assert_eq!(
        call(json!({}), Call::ReadTasks).await,
        Ok(CallResponse::Tasks(None))
    );
}

#[tokio::test]
async fn only_a_running_task_outweighs_an_unreadable_one() {
    for (state, is_listed) in [("Running", true), ("Paused", false), ("Completed", false)] {
        let resources =
            json!({"/Jobs": members(&["/1", "/2"]), "/1": {"JobState": state}, "/2": "broken"});
        assert_eq!(
            call(resources, Call::ReadTasks).await.is_ok(),
            is_listed,
            "{state}"
        );
    }
}

#[tokio::test]
async fn a_running_task_is_found_at_the_end_of_a_long_list() {
    let mut list = members(&["/old"; 520]);
    list["Members"]
        .as_array_mut()
        .expect("a list")
        .push(link("/new"));
    let resources = json!({"/Tasks": list, "/old": {"TaskState": "Completed"}, "/new": {"TaskState": "Running"}});
    let Ok(CallResponse::Tasks(Some(tasks))) = call(resources, Call::ReadTasks).await else {
        panic!("no tasks");
    };
    assert!(tasks.last().is_some_and(|one| one.is_running()));
}

#[tokio::test]
#[ignore = "slow"]
async fn ended_tasks_are_read_once_unless_the_bmc_reuses_their_slots() {
    use std::sync::{Arc, Mutex};
    use std::time::Duration;
    let bmc = FakeBmc::new();
    let (handler, system) = (bmc.handler(), bmc.state().system_path);
    let tasks = Arc::new(Mutex::new(Vec::<Value>::new()));
    let shown = tasks.clone();
    let server = Server::plain(move |seen| {
        let mut tasks = shown.lock().expect("no panic");
        let number = seen.path.strip_prefix("/Tasks/").and_then(|id| id.parse::<usize>().ok());
        json_response(&match (&*seen.path, number) {
            ("/redfish/v1/" | "/redfish/v1", _) => json!({"Systems": link("/systems"), "Tasks": link("/TaskService"), "JobService": link("/JobService")}),
            ("/systems", _) => members(&[system]),
            ("/TaskService", _) => json!({"Tasks": link("/Tasks")}),
            // The BMC does not serve this list.
            ("/JobService", _) => json!({"Jobs": link("/Jobs")}),
            ("/Tasks", _) => json!({"Members": Vec::from_iter((0..tasks.len()).map(|id| link(&format!("/Tasks/{id}"))))}),
            (_, Some(number)) => {
                if tasks[number]["IsBusyOnce"].take() == true {
                    return http_response(503, &[], "");
                }
                #[expect(clippy::disallowed_methods, reason = "a handler cannot await")]
                std::thread::sleep(Duration::from_millis(tasks[number]["DelayMs"].as_u64().unwrap_or(0)));
                let allow = tasks[number]["Allow"].as_str().map(|methods| ("Allow", methods));
                return http_response(200, allow.as_slice(), &tasks[number].to_string());
            }
            (path, _) if path == system => json!({"PowerState": "On"}),
            _ => return handler(seen),
        })
    })
    .await;
    let (client, target) = (client(), target(&server.origin, json!({})));
    // Returns the numbers of running tasks, and of requests for single tasks.
    let read = async |now: &[Value]| {
        *tasks.lock().expect("no panic") = now.to_vec();
        let result = client
            .call(&target, &Call::ReadTasks, Duration::from_secs(60))
            .await;
        let Ok(CallResponse::Tasks(Some(all))) = result else {
            panic!("no tasks");
        };
        assert_eq!(all.len(), now.len());
        let running = all.iter().filter(|one| one.is_running()).count();
        (
            running,
            server.take_requests().len() - ["/Tasks", "/Jobs"].len(),
        )
    };
    let task = |state: &str, year: usize| json!({"TaskState": state, "StartTime": year.to_string(), "Allow": "GET"});
    let old = Vec::from_iter((2000..2100).map(|year| task("Completed", year)));
    for (slot, expected) in [(100, (1, 3)), (99, (1, 101)), (0, (1, 102))] {
        read(&old).await;
        assert_eq!(read(&old).await, (0, 2));
        let mut now = old.clone();
        now.splice(slot..100.min(slot + 1), [task("Running", 2100)]);
        assert_eq!(read(&now).await, expected, "{slot}");
    }
    // In these lists, any slot can be the next one.
    let mut wrapped = old.clone();
    wrapped.rotate_right(50);
    let timeless = vec![json!({"TaskState": "Completed", "Allow": "GET"}); 100];
    let [deletable, mut unknown] = [json!("GET, DELETE"), Value::Null].map(|methods| {
        let mut list = old.clone();
        list.iter_mut()
            .for_each(|one| one["Allow"] = methods.clone());
        list
    });
    for mut list in [wrapped, timeless, old[..20].to_vec(), deletable] {
        read(&list).await;
        list[10] = task("Running", 2100);
        assert_eq!(read(&list).await, (1, list.len()));
    }
    // Without `Allow`, all slots are read again, however slow the BMC is.
    read(&unknown).await;
    unknown
        .iter_mut()
        .for_each(|one| one["DelayMs"] = 130.into());
    unknown[2] = task("Running", 2100);
    *tasks.lock().expect("no panic") = unknown;
    let slow = client.call(&target, &Call::ReadTasks, Duration::from_secs(60));
    assert!(matches!(slow.await, Ok(CallResponse::Tasks(Some(all))) if all[0].is_running()));
    server.take_requests();
    // A BMC refuses one of several requests at a time.
    let mut busy = old;
    busy[50] = json!({"TaskState": "Running", "IsBusyOnce": true});
    assert_eq!(read(&busy).await, (1, 101));
}

#[tokio::test]
async fn the_meter_is_found_among_the_sensors_beside_thermal() {
    use baton_model::machine::SensorSource;
    let resources = json!({
        "/DGX": {"Thermal": link("/Thermal"), "Sensors": link("/Sensors")},
        "/Sensors": members(&["/Sensors/PWR_PSU0", "/Sensors/PWR_SYSTEM", "/Sensors/TEMP_SYSTEM"]),
    });
    let mut sources = vec![SensorSource::Resource("/DGX".into())];
    for _ in 0..2 {
        let read = call(resources.clone(), Call::ReadSensors(sources.remove(0))).await;
        let Ok(CallResponse::SensorPart(part)) = read else {
            panic!("{read:?}");
        };
        sources = part.more;
    }
    assert_eq!(
        sources,
        [SensorSource::Resource("/Sensors/PWR_SYSTEM".into())]
    );
}

#[tokio::test]
async fn an_endless_list_is_refused() {
    let endless = json!({"Members": [], "Members@odata.nextLink": "/Tasks"});
    for list in [members(&["/Tasks/1"; 5000]), endless] {
        let error = call(json!({"/Tasks": list}), Call::ReadTasks)
            .await
            .expect_err("too long");
        assert!(
            error
                .to_string()
                .contains("/Tasks has more than 512 entries"),
            "{error}"
        );
        assert!(matches!(error, BmcError::Unsupported { .. }));
    }
}

#[tokio::test]
async fn a_server_error_is_passed_on_with_its_words() {
    let service = json!({"Actions": {"#UpdateService.SimpleUpdate": {"target": "/flash"}}});
    let flash = Job::Flash {
        address: "http://conductor/node/token/firmware/a.bin".into(),
        targets: None,
    };
    let result = call(json!({"/update": service}), start(flash)).await;
    assert!(
        matches!(&result, Ok(CallResponse::Task(task)) if task.state == TaskState::Failed && task.message.contains("No updater")),
        "{result:?}"
    );
    assert!(matches!(result, Ok(CallResponse::Task(task)) if task.http_status == Some(500)));
}

#[tokio::test]
async fn a_prepared_job_takes_one_request_and_another_job_does_not_use_it() {
    let (bmc, (paths, seen_paths)) = (FakeBmc::new(), std::sync::mpsc::channel());
    let system = bmc.state().system_path;
    let server = Server::plain(move |seen| {
        paths.send(seen.path.clone()).unwrap();
        match &*seen.path {
            "/keys" => {
                json_response(&json!({"Actions": {"#SecureBoot.ResetKeys": {"target": "/reset"}}}))
            }
            "/reset" => http_response(204, &[], ""),
            path if path == system => {
                json_response(&json!({"PowerState": "On", "SecureBoot": link("/keys")}))
            }
            _ => bmc.respond(seen),
        }
    })
    .await;
    let (client, target) = (client(), target(&server.origin, json!({})));
    let Call::Send {
        command: BmcCommand::Job(prepared),
        ..
    } = start(Job::ResetKeys)
    else {
        panic!("no job")
    };
    for (job, requests) in [
        (Job::ResetKeys, &["/reset"][..]),
        (Job::ClearKeys, &[system, "/keys", "/reset"]),
    ] {
        client
            .call_once(&target, Call::PrepareJob(prepared.clone()))
            .await
            .unwrap();
        assert!(seen_paths.try_iter().all(|path| path != "/reset"));
        client.call_once(&target, start(job)).await.unwrap();
        assert_eq!(Vec::from_iter(seen_paths.try_iter()), requests);
    }
}

#[tokio::test]
async fn the_inventory_has_running_versions_and_the_target_for_a_bios() {
    let resources = json!({
        "/update": {"FirmwareInventory": link("/parts")},
        "/parts": members(&["/parts/Backup_BIOS", "/parts/a1", "/parts/b2"]),
        "/parts/Backup_BIOS": {"Name": "Image", "Version": "0.9", "RelatedItem": [link("/system/Bios")]},
        "/parts/a1": {"Name": "Image", "Version": "2.15"},
        "/parts/b2": {"Name": "Image", "Version": "1.0", "RelatedItem": [link("/system/Bios")]},
    });
    let result = call(resources, Call::ReadFirmwareInventory).await;
    let Ok(CallResponse::FirmwareInventory(found)) = result else {
        panic!("{result:?}")
    };
    assert_eq!(json!(found.parts), json!({"Image": "1.0, 2.15"}));
    assert_eq!(found.bios_target.as_deref(), Some("/parts/b2"));
}

#[tokio::test]
async fn no_firmware_is_sent_while_the_system_or_its_chassis_is_powering_off() {
    use std::sync::atomic::{AtomicUsize, Ordering::SeqCst};
    for at_first in [
        ["PoweringOff", "Off"],
        ["Off", "On"],
        ["Off", "PoweringOff"],
    ] {
        let (bmc, reads) = (FakeBmc::new(), AtomicUsize::new(0));
        let (system, (flashes, flashed)) = (bmc.state().system_path, std::sync::mpsc::channel());
        let server = Server::plain(move |seen| {
            reads.fetch_add(usize::from(seen.path == system), SeqCst);
            let states = if reads.load(SeqCst) <= 2 {
                at_first
            } else {
                ["Off"; 2]
            };
            json_response(&match &*seen.path {
                "/redfish/v1/" | "/redfish/v1" => {
                    json!({"Systems": link("/systems"), "UpdateService": link("/update")})
                }
                "/systems" => members(&[system]),
                "/update" => {
                    json!({"Actions": {"#UpdateService.SimpleUpdate": {"target": "/flash"}}})
                }
                "/flash" => json!({"sent": flashes.send(states).is_ok()}),
                "/chassis" => json!({"PowerState": states[1]}),
                path if path == system => {
                    json!({"PowerState": states[0], "Links": {"Chassis": [link("/chassis")]}})
                }
                _ => return bmc.respond(seen),
            })
        })
        .await;
        let flash = Job::Flash {
            address: "http://192.0.2.1/bmc.bin".into(),
            targets: None,
        };
        let result = client()
            .call_once(&target(&server.origin, json!({})), start(flash))
            .await;
        assert_eq!(
            Vec::from_iter(flashed.try_iter()),
            [["Off"; 2]],
            "{result:?}"
        );
    }
}
