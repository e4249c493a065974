//! A second client uses the paths that a first one has found, as after a takeover.

use super::fake::{FakeBmc, json_response};
use super::server::{Reply, Server};
use super::tasks::{link, members};
use super::{Calls as _, client, target};
use baton_bmc::redfish::RedfishClient;
use baton_model::driver::layout::LayoutHint;
use baton_model::driver::redfish::{RedfishAuth, RedfishTarget};
use baton_model::machine::{Call, CallResponse};
use serde_json::{Value, json};
use std::sync::{Arc, Mutex};

struct Takeover {
    bmc: FakeBmc,
    /// Further resources of the BMC, by path.
    resources: Arc<Mutex<Value>>,
    client: RedfishClient,
    target: Arc<RedfishTarget>,
    server: Server,
}

impl Takeover {
    async fn start() -> Self {
        let bmc = FakeBmc::new();
        bmc.state().root["Tasks"] = link("/TaskService");
        let resources = Arc::new(Mutex::new(json!({
            "/TaskService": {"Tasks": link("/Tasks")},
            "/Tasks": members(&[]),
            "/Other": members(&["/Other/1"]),
            "/Other/1": {"TaskState": "Running"},
            "/JobService": {"Jobs": link("/Other")},
        })));
        let (served, fake) = (resources.clone(), bmc.clone());
        let server = Server::plain(move |seen| {
            let mut served = served.lock().unwrap();
            if served["hangs once"] == seen.path {
                served["hangs once"].take();
                return Reply::Hang;
            }
            let own = served.get(&seen.path).map(json_response);
            own.unwrap_or_else(|| fake.respond(seen))
        })
        .await;
        let mut this = Self {
            bmc,
            resources,
            client: client(),
            target: target(&server.origin, json!({})),
            server,
        };
        assert_eq!(this.running_tasks().await, 0);
        Arc::make_mut(&mut this.target).layout = this.read_power().await;
        this.client = client();
        this.server.take_lines();
        this
    }

    async fn read_power(&self) -> LayoutHint {
        match self.client.call_once(&self.target, Call::ReadPower).await {
            Ok(CallResponse::Power(read)) => read.layout,
            other => panic!("{other:?}"),
        }
    }

    async fn running_tasks(&self) -> usize {
        match self.client.call_once(&self.target, Call::ReadTasks).await {
            Ok(CallResponse::Tasks(Some(tasks))) => tasks.len(),
            other => panic!("{other:?}"),
        }
    }
}

#[tokio::test]
async fn the_first_power_state_takes_three_requests_and_the_tasks_take_two() {
    let it = Takeover::start().await;
    assert_eq!(it.read_power().await.0, it.target.layout.0);
    assert_eq!(it.server.take_lines().len(), 3);
    assert_eq!(it.running_tasks().await, 0);
    let mut lines = it.server.take_lines();
    lines.sort();
    assert_eq!(lines, ["GET /Tasks", "GET /redfish/v1/Managers/BMC"]);
}

#[tokio::test]
async fn no_list_is_read_with_a_password_that_has_just_changed() {
    let mut it = Takeover::start().await;
    Arc::make_mut(&mut it.target).auth = Some(RedfishAuth::Basic);
    it.read_power().await;
    it.server.take_lines();
    it.bmc.state().password = "another".into();
    let result = it.client.call_once(&it.target, Call::ReadTasks).await;
    assert!(result.is_err(), "{result:?}");
    // The read of the system confirms the refusal.
    let expected = ["GET /redfish/v1/Managers/BMC", "GET /redfish/v1/Systems/1"];
    assert_eq!(it.server.take_lines(), expected);
}

#[tokio::test]
async fn a_list_whose_further_connection_hangs_is_read_again() {
    let it = Takeover::start().await;
    it.read_power().await;
    it.resources.lock().unwrap()["/Tasks"] = members(&["/Other/1"]);
    it.resources.lock().unwrap()["hangs once"] = "/Tasks".into();
    assert_eq!(it.running_tasks().await, 1);
    let lines = it.server.take_lines();
    assert_eq!(lines.iter().filter(|line| *line == "GET /Tasks").count(), 2);
}

#[tokio::test]
async fn a_renamed_system_is_found_in_the_same_call() {
    let (it, path) = (Takeover::start().await, "/redfish/v1/Systems/renamed");
    it.bmc.state().system_path = path;
    it.bmc.state().members = vec![path];
    assert_eq!(&*it.read_power().await.0.unwrap().system, path);
}

#[tokio::test]
async fn a_running_task_is_found_in_a_moved_list_and_in_a_new_one() {
    for (has_moved, is_garbled) in [(true, false), (true, true), (false, false)] {
        let it = Takeover::start().await;
        if has_moved {
            let mut resources = it.resources.lock().unwrap();
            resources.as_object_mut().unwrap().remove("/Tasks");
            if is_garbled {
                resources["/Tasks"] = "an error page".into();
            }
            resources["/TaskService"]["Tasks"] = link("/Other");
        } else {
            it.bmc.state().root["JobService"] = link("/JobService");
        }
        it.read_power().await;
        assert_eq!(it.running_tasks().await, 1);
        assert_ne!(it.read_power().await.0, it.target.layout.0);
    }
}

#[tokio::test]
async fn a_running_task_is_found_in_a_list_that_new_firmware_has_added() {
    let it = Takeover::start().await;
    it.resources.lock().unwrap()["/redfish/v1/Managers/BMC"] = json!({
        "FirmwareVersion": "7.2",
        "Links": {"Oem": {"Dell": {"Jobs": link("/Other")}}},
    });
    it.read_power().await;
    assert_eq!(it.running_tasks().await, 1);
}

#[tokio::test]
async fn the_paths_of_one_bmc_do_not_choose_among_the_systems_of_another() {
    let (first, other) = (Takeover::start().await, Takeover::start().await);
    other.bmc.state().members.push("/redfish/v1/Systems/blade");
    let mut moved = other.target.clone();
    Arc::make_mut(&mut moved).layout = first.target.layout.clone();
    let error = client().call_once(&moved, Call::ReadPower).await;
    assert!(error.unwrap_err().to_string().contains("not exactly one"));
}
