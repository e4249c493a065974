//! Tests of the simulated jobs, with the requests that the vendors' own tools send.

use crate::activity::{Event, Harm};
use crate::bmc::{Blueprint, Bmc, Reaction};
use crate::core::Limits;
use crate::redfish::message::{RedfishResponse, Request};
use crate::redfish::personality::{
    ALL, GENERIC, IDRAC, ILO, OPENBMC, Personality, SUPERMICRO, XCC,
};
use crate::{Account, Fault, Timing, UpdateFault};
use baton_model::env::Mono;
use hyper::Method;
use serde_json::{Value, json};

const DELL_JOB: &str = "/Managers/iDRAC.Embedded.1/Oem/Dell/Jobs/JID_000000000001";

/// A BMC and its clock.
struct Client {
    bmc: Bmc,
    now: Mono,
}

impl Client {
    fn new(personality: &'static Personality, problem: Option<UpdateFault>) -> Self {
        let blueprint = Blueprint {
            accounts: [Account::administrator("a", "b")].into(),
            kg: None,
            personality,
            limits: Limits::default(),
            timing: Timing::INSTANT,
            on: true,
            journal_capacity: 64,
            seed: 1,
        };
        let (mut bmc, now) = (Bmc::new(0, &blueprint), Mono(10));
        if let Some(problem) = problem {
            bmc.inject(now, Fault::Update { problem });
        }
        Self { bmc, now }
    }

    /// The status of the response is 0 if there is none.
    fn send(&mut self, method: &Method, path: &str, body: &str) -> RedfishResponse {
        let (path, query) = path.split_once('?').unwrap_or((path, ""));
        let request = Request {
            query,
            method,
            prefix: "",
            path: &format!("/redfish/v1{}/", path.trim_start_matches("/redfish/v1")),
            token: None,
            authorization: Some("Basic YTpi"),
            if_match: None,
            if_none_match: None,
            body: body.as_bytes(),
            remote: None,
        };
        match self.bmc.request(self.now, &request) {
            Reaction::Respond(response, _) => response,
            _ => RedfishResponse::default(),
        }
    }

    fn status(&mut self, path: &str) -> u16 {
        self.send(&Method::GET, path, "").status
    }

    fn get(&mut self, path: &str) -> Value {
        let response = self.send(&Method::GET, path, "");
        assert_eq!(response.status, 200, "{path}");
        serde_json::from_slice(&response.body).unwrap()
    }

    fn follow(&mut self, link: &Value) -> Value {
        self.get(link["@odata.id"].as_str().unwrap())
    }

    fn update(&mut self, name: &str) -> RedfishResponse {
        self.update_of(name, &json!([]))
    }

    fn update_of(&mut self, name: &str, targets: &Value) -> RedfishResponse {
        let service = self.get("/UpdateService");
        let Some(action) = service["Actions"]["#UpdateService.SimpleUpdate"]["target"].as_str()
        else {
            let form = format!(
                "--x\r\nContent-Disposition: form-data; name=\"UpdateParameters\"\r\n\r\n{}\r\n\
                 --x\r\nContent-Disposition: form-data; name=\"UpdateFile\"; filename=\"{name}.bin\"\r\n\r\nabc\r\n--x--\r\n",
                json!({"Targets": targets})
            );
            return self.send(
                &Method::POST,
                service["MultipartHttpPushUri"].as_str().unwrap(),
                &form,
            );
        };
        let body =
            json!({"ImageURI": format!("http://files.example/{name}.bin"), "Targets": targets});
        let response = self.send(&Method::POST, action, &body.to_string());
        if let Some(address) = self.bmc.redfish.jobs.download.take() {
            self.bmc.fetched(self.now, &address, Some(b"abc"));
        }
        response
    }

    fn wait(&mut self, seconds: u64) {
        self.now.0 += seconds * 1000;
    }

    fn reboot(&mut self) {
        let path = format!(
            "/Systems/{}/Actions/ComputerSystem.Reset",
            self.bmc.core.personality.system
        );
        assert_eq!(
            self.send(&Method::POST, &path, r#"{"ResetType": "ForceRestart"}"#)
                .status,
            204
        );
    }

    fn reset_bmc(&mut self) {
        let path = format!(
            "/Managers/{}/Actions/Manager.Reset",
            self.bmc.core.personality.manager
        );
        assert_eq!(
            self.send(&Method::POST, &path, r#"{"ResetType": "GracefulRestart"}"#)
                .status,
            204
        );
    }

    fn bios(&mut self) -> Value {
        self.get(&format!("/Systems/{}", self.bmc.core.personality.system))["BiosVersion"].take()
    }

    fn harms(&mut self) -> Vec<Harm> {
        self.bmc.settle(self.now);
        let harms = self
            .bmc
            .core
            .activity
            .after(0)
            .filter_map(|entry| match entry.event {
                Event::Harm { harm, .. } => Some(harm),
                _ => None,
            });
        harms.collect()
    }
}

#[test]
fn every_inventory_shows_a_new_bios_only_after_a_restart() {
    for personality in ALL {
        let mut client = Client::new(personality, None);
        let updated = |client: &mut Client| {
            let inventory = client.get("/UpdateService/FirmwareInventory");
            let members = inventory["Members"].as_array().unwrap().iter();
            let members = members
                .map(|link| client.get(link["@odata.id"].as_str().unwrap().trim_end_matches('/')));
            members
                .filter(|one| one["Version"] == "9.9" && one["Status"]["State"] == "Enabled")
                .count()
        };
        assert_eq!(
            client.update("bios-9.9").status,
            202,
            "{}",
            personality.name
        );
        assert_eq!(client.get("/TaskService/Tasks")["Members@odata.count"], 1);
        client.wait(3);
        assert_eq!(
            (client.bios(), updated(&mut client)),
            (personality.firmware.into(), 0)
        );
        client.reboot();
        client.wait(3);
        assert_eq!((client.bios(), updated(&mut client)), ("9.9".into(), 1));
        assert_eq!(client.harms(), []);
    }
}

#[test]
fn a_lenovo_hands_the_update_to_a_job_and_waits_for_its_reset() {
    let mut client = Client::new(&XCC, None);
    assert_eq!(
        client
            .update_of("bmc-9.9", &json!(["/redfish/v1/Managers/1"]))
            .status,
        400
    );
    let task = client.update("bmc-9.9").location.unwrap();
    let task = client.get(&task);
    assert_eq!(task["TaskState"], "Completed");
    let job = task["Messages"][0]["MessageArgs"][0].as_str().unwrap();
    assert_eq!(client.get(job)["JobState"], "Running");
    assert_eq!(client.get("/JobService/Jobs")["Members@odata.count"], 4);
    assert_eq!(
        client.get("/JobService/Jobs/Restart")["JobState"],
        "Suspended"
    );
    client.wait(60);
    assert_eq!(client.get(job)["JobState"], "Completed");
    assert_eq!(client.get("/Managers/1")["FirmwareVersion"], XCC.firmware);
    assert_eq!(
        client.get("/UpdateService/FirmwareInventory/BMC-Primary-Pending")["Version"],
        "9.9"
    );
    client.reset_bmc();
    assert_eq!(client.status("/Managers/1"), 0);
    client.wait(1);
    assert_eq!(client.get("/Managers/1")["FirmwareVersion"], "9.9");
    assert_eq!(client.harms(), []);
}

#[test]
fn the_job_of_a_dell_outlives_its_task_and_the_restart_of_the_bmc() {
    let mut client = Client::new(&IDRAC, None);
    let task = client.update("bios-9.9").location.unwrap();
    assert_eq!(client.get(&task)["Oem"]["Dell"]["JobState"], "Scheduled");
    client.update("bmc-9.9");
    client.wait(2);
    assert_eq!(client.status(DELL_JOB), 0);
    client.wait(1);
    assert_eq!(client.status(DELL_JOB), 401);
    client.wait(3);
    assert_eq!(client.status(&task), 404);
    assert_eq!(
        client.get("/JobService/Jobs/JID_000000000002")["JobState"],
        "Completed"
    );
    let manager = client.get("/Managers/iDRAC.Embedded.1");
    let queue = client.follow(&manager["Links"]["Oem"]["Dell"]["Jobs"]);
    assert_eq!(client.follow(&queue["Members"][0])["JobState"], "Scheduled");
    client.reboot();
    assert_eq!(client.get(DELL_JOB)["JobState"], "Running");
}

#[test]
fn some_dells_ask_for_the_restart_afterwards_or_delete_the_task_at_once() {
    let mut client = Client::new(&IDRAC, Some(UpdateFault::UserIntervention));
    let task = client.update("nic-9.9").location.unwrap();
    client.wait(60);
    assert_eq!(client.get(&task)["TaskState"], "UserIntervention");
    client.reboot();
    assert_eq!(client.get(&task)["TaskState"], "Completed");
    client.wait(5);
    assert_eq!(client.status(&task), 404);

    let mut client = Client::new(&IDRAC, Some(UpdateFault::TaskVanishes));
    let task = client.update("bios-9.9").location.unwrap();
    assert_eq!(client.status(&task), 404);
    assert_eq!(client.get(DELL_JOB)["JobState"], "Scheduled");
}

#[test]
fn a_dell_names_the_type_of_a_staged_raid_job() {
    let mut client = Client::new(&IDRAC, None);
    let storage = client.get("/Systems/System.Embedded.1/Storage/2");
    let volume = json!({"RAIDType": "RAID0", "Links": {"Drives": [storage["Drives"][0]]}, "@Redfish.OperationApplyTime": "OnReset"});
    let volumes = storage["Volumes"]["@odata.id"].as_str().unwrap();
    let task = client
        .send(&Method::POST, volumes, &volume.to_string())
        .location
        .unwrap();
    let task = client.get(&task);
    assert_eq!(task["TaskState"], "Starting");
    assert_eq!(task["Oem"]["Dell"]["JobType"], "RAIDConfiguration");
}

#[test]
fn an_ilo_without_a_task_shows_the_state_of_its_update_service() {
    let mut client = Client::new(&ILO, Some(UpdateFault::NoTask));
    let state = |client: &mut Client| client.get("/UpdateService")["Oem"]["Hpe"]["State"].take();
    assert_eq!(state(&mut client), "Idle");
    for (file, end) in [("bios-9.9", "Complete"), ("text", "Error")] {
        let response = client.update(file);
        assert_eq!((response.status, response.location), (200, None));
        assert_eq!(state(&mut client), "Updating");
        client.wait(2);
        assert_eq!(state(&mut client), end);
    }
    assert_eq!(client.get("/TaskService/Tasks")["Members"], json!([]));
}

#[test]
fn an_openbmc_stages_a_bios_and_counts_its_tasks_from_zero_after_a_restart() {
    let mut client = Client::new(&OPENBMC, None);
    let manager = json!(["/redfish/v1/Managers/bmc"]);
    assert_eq!(client.update_of("bios-9.9", &manager).status, 500);
    assert_eq!(client.harms(), [Harm::WrongTarget]);
    assert_eq!(
        client
            .update_of("bios-9.9", &json!(["/redfish/v1/Systems/system/Bios"]))
            .status,
        400
    );
    let image =
        json!([client.get("/Systems/system/Bios")["Links"]["ActiveSoftwareImage"]["@odata.id"]]);
    let task = client.update_of("bios-9.9", &image).location.unwrap();
    assert!(task.ends_with("/Tasks/0"), "{task}");
    client.wait(60);
    assert_eq!(client.get(&task)["TaskState"], "Stopping");
    client.reboot();
    assert_eq!(client.get(&task)["TaskState"], "Completed");
    let started = client.get("/Managers/bmc")["LastResetTime"].take();
    client.update_of("bmc-9.9", &manager);
    client.wait(3);
    assert_ne!(client.get("/Managers/bmc")["LastResetTime"], started);
    assert_eq!(client.status(&task), 404);
    assert_eq!(client.update("nic-9.9").location, Some(task));
}

#[test]
fn a_bad_file_or_the_same_version_changes_nothing() {
    use UpdateFault::{OtherModel, TruncatedFile};
    for (personality, problem, file, expected) in [
        (
            &GENERIC,
            Some(OtherModel),
            "bios-9.9",
            "NoTargetsDetermined",
        ),
        (&GENERIC, None, "bios-1.0.0", "UpdateSkippedSameVersion"),
        (
            &SUPERMICRO,
            Some(TruncatedFile),
            "bios-9.9",
            "VerificationFailed",
        ),
        (&IDRAC, Some(TruncatedFile), "bios-9.9", "RED007"),
        (&OPENBMC, Some(OtherModel), "bios-9.9", "InternalError"),
        (
            &OPENBMC,
            Some(TruncatedFile),
            "bios-9.9",
            "MissingOrMalformedPart",
        ),
        (&OPENBMC, None, "bios-2.14.0", "ResourceAlreadyExists"),
    ] {
        let mut client = Client::new(personality, problem);
        let response = client.update(file);
        client.wait(2);
        let result = match response.location {
            Some(task) => client.get(&task).to_string(),
            None => String::from_utf8(response.body).unwrap(),
        };
        assert!(result.contains(expected), "{result}");
        client.reboot();
        client.wait(2);
        assert_eq!(client.bios(), personality.firmware);
    }
}

#[test]
fn a_lost_update_has_a_task_only_if_it_arrived() {
    for (problem, tasks) in [
        (UpdateFault::LostRequest, 0),
        (UpdateFault::LostResponse, 1),
    ] {
        let mut client = Client::new(&GENERIC, Some(problem));
        assert_eq!(client.update("bios-9.9").status, 0);
        assert_eq!(
            client.get("/TaskService/Tasks")["Members@odata.count"],
            tasks
        );
        client.wait(2);
        assert_eq!(client.update("nic-9.9").status, 202);
    }
}

#[test]
fn old_tasks_fill_the_list_up_to_the_limit_of_the_vendor() {
    for (personality, listed) in [(&GENERIC, 3001), (&OPENBMC, 100)] {
        let mut client = Client::new(personality, None);
        client
            .bmc
            .inject(client.now, Fault::OldTasks { count: 3000 });
        assert_eq!(client.update("bios-9.9").status, 202);
        assert_eq!(
            client.get("/TaskService/Tasks")["Members@odata.count"],
            listed
        );
    }
}

#[test]
fn a_dell_expands_its_queue_and_has_pages() {
    let mut client = Client::new(&IDRAC, None);
    client
        .bmc
        .inject(client.now, Fault::OldTasks { count: 3000 });
    let mut next = json!("/JobService/Jobs?$expand=.($levels=1)");
    let mut states = Vec::new();
    while let Some(path) = next.as_str() {
        let mut page = client.get(path);
        let members = page["Members"].as_array().unwrap();
        assert!(members.len() <= 50);
        states.extend(members.iter().map(|one| one["JobState"].clone()));
        next = page["Members@odata.nextLink"].take();
    }
    assert_eq!(states, vec!["Completed"; 256]);
}

#[test]
fn harm_is_recorded() {
    let mut client = Client::new(&XCC, Some(UpdateFault::EndlessTask));
    client.update("bios-9.9");
    client.wait(86_400);
    assert_eq!(client.update("bios-9.9").status, 400);
    client.reboot();
    assert_eq!(
        client.get("/JobService/Jobs/FW_Update_1")["JobState"],
        "Exception"
    );
    client
        .bmc
        .inject(client.now, Fault::OtherUpdate { for_ms: 1000 });
    assert_eq!(client.update("nic-9.9").status, 400);
    client.reset_bmc();
    assert_eq!(
        client.harms(),
        [
            Harm::Repeated,
            Harm::PowerChanged,
            Harm::Overlapping,
            Harm::BmcReset
        ]
    );
    assert_eq!(client.bmc.core.counters.harms, 4);
    assert_eq!(client.bios(), XCC.firmware);
}
