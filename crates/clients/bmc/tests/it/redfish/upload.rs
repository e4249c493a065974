//! Uploads of firmware.

use super::fake::{FakeBmc, json_response};
use super::jobs::start;
use super::server::{Server, http_response};
use super::world::{Machine, World};
use super::{Calls as _, client, target};
use baton_bmc_sim::activity::Event;
use baton_bmc_sim::bmc::Bmc;
use baton_bmc_sim::redfish::personality::OPENBMC;
use baton_model::machine::{Call, CallResponse, Job, TaskState};
use bytes::Bytes;
use http_body_util::{BodyExt as _, Full};
use serde_json::json;
use std::time::Duration;

/// Starts `count` simulated machines at `127.2.<third>.*`, and requests a firmware update with
/// `file` for each. The upload of the file starts only when the update's task is first polled.
async fn uploading(third: u8, count: usize, file: Bytes) -> World {
    let world = World::of(third, vec![&OPENBMC; count]).await;
    world.client.set_firmware(move |_| {
        std::future::ready(Ok(Full::new(file.clone()).map_err(std::io::Error::other)))
    });
    for machine in &world.machines {
        world
            .call(
                machine,
                start(Job::Flash {
                    address: "/bmc-2.bin".into(),
                    targets: None,
                }),
            )
            .await;
    }
    world
}

/// Polls the upload until its state is not `Running`, and returns that state.
async fn settled_state(world: &World, machine: &Machine) -> TaskState {
    loop {
        match world.call(machine, Call::ReadTask("upload:1".into())).await {
            CallResponse::Task(task) if task.state != TaskState::Running => return task.state,
            _ => tokio::time::sleep(Duration::from_millis(5)).await,
        }
    }
}

#[tokio::test]
async fn uploads_take_turns_block_no_read_and_have_no_effect_before_their_end() {
    let world = uploading(71, 17, "takes_ms=123".into()).await;
    let (last, others) = world.machines.split_last().expect("machines");
    for machine in others {
        assert_eq!(settled_state(&world, machine).await, TaskState::Uploaded);
        world.call(machine, Call::ReadPower).await;
    }
    assert_eq!(settled_state(&world, last).await, TaskState::Waiting);
    let task = async || {
        let read = Call::ReadResource("/redfish/v1/TaskService/Tasks/0".into());
        match world.call(&others[0], read).await {
            CallResponse::Resource(task) => task,
            other => panic!("{other:?}"),
        }
    };
    world
        .call(&others[0], start(Job::FinishUpload("upload:2".into())))
        .await;
    assert!(task().await.is_empty());
    world
        .call(&others[0], start(Job::FinishUpload("upload:1".into())))
        .await;
    assert!(!task().await.is_empty());
    let last_event = |bmc: &mut Bmc, _| {
        bmc.core
            .activity
            .after(0)
            .last()
            .map(|one| one.event.clone())
    };
    let (job, for_ms) = ("bmc-2".to_owned(), 123);
    assert_eq!(
        world.farm.with(others[0].number, last_event).flatten(),
        Some(Event::JobRunning { job, for_ms })
    );
    assert_eq!(settled_state(&world, last).await, TaskState::Uploaded);
}

#[tokio::test]
async fn a_file_that_is_too_large_for_the_bmc_is_not_uploaded() {
    let world = uploading(72, 1, vec![0; 401 << 20].into()).await;
    assert_eq!(
        settled_state(&world, &world.machines[0]).await,
        TaskState::Failed
    );
}

#[tokio::test]
async fn a_busy_answer_to_a_whole_file_leaves_it_in_doubt() {
    let bmc = FakeBmc::new();
    let system = bmc.state().system_path;
    let server = Server::plain(move |seen| match seen.path.trim_end_matches('/') {
        "/redfish/v1" => json_response(&json!({"UpdateService": {"@odata.id": "/service"}})),
        "/service" => json_response(&json!({"MultipartHttpPushUri": "/push"})),
        "/push" => http_response(
            503,
            &[],
            r#"{"error": {"code": "Base.1.8.ServiceTemporarilyUnavailable"}}"#,
        ),
        _ => bmc.respond(seen),
    })
    .await;
    let info = json!({"redfish_auth_type": "basic", "redfish_system_id": system});
    let (client, target) = (client(), target(&server.origin, info));
    client
        .set_firmware(|_| std::future::ready(Ok(Full::from("abc").map_err(std::io::Error::other))));
    let flash = Job::Flash {
        address: "/a.bin".into(),
        targets: Some(Vec::new()),
    };
    client
        .call_once(&target, start(flash))
        .await
        .expect("planned");
    while let Ok(CallResponse::Task(task)) = client
        .call_once(&target, Call::ReadTask("upload:1".into()))
        .await
        && task.state == TaskState::Running
    {
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    let result = client
        .call_once(&target, start(Job::FinishUpload("upload:1".into())))
        .await;
    assert!(
        matches!(&result, Ok(CallResponse::Task(task)) if task.state == TaskState::Failed),
        "an error would be retried: {result:?}"
    );
}
