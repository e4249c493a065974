//! Tests of reading and changing RAID controllers, against the simulator and against fake BMCs.

use super::fake::{FakeBmc, json_response};
use super::jobs::start;
use super::server::{Server, http_response};
use super::world::{Machine, World};
use super::{Calls as _, client, target};
use baton_bmc_sim::redfish::personality::{CISCO, IDRAC9_5, IDRAC10, ILO, ILO6};
use baton_model::machine::{
    BmcCommand, BmcError, Call, CallResponse, Controller, Job, NewVolume, PowerAction, SizeRule,
};
use serde_json::{Value, json};
use std::time::Duration;

fn controllers(response: CallResponse) -> Vec<Controller> {
    match response {
        CallResponse::Storage(found) => found,
        other => panic!("{other:?}"),
    }
}

async fn read(world: &World, machine: &Machine) -> Result<Vec<Controller>, BmcError> {
    let response = world.client.call_once(&machine.target, Call::ReadStorage);
    response.await.map(controllers)
}

/// Restarts the machine, which begins the staged jobs of a Dell.
async fn restart(world: &World, machine: &Machine) {
    for action in [PowerAction::Off, PowerAction::On] {
        world.act(machine, BmcCommand::Power(action)).await;
    }
}

/// Waits until the first controller is ready, and has this many volumes.
async fn with_volumes(world: &World, machine: &Machine, count: usize) -> Vec<Controller> {
    let wait = async {
        loop {
            match read(world, machine).await {
                Ok(found) if found[0].volumes.len() == count => return found,
                Ok(_) | Err(BmcError::Busy { .. }) => {}
                Err(error) => panic!("{error}"),
            }
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
    };
    let found = tokio::time::timeout(Duration::from_secs(60), wait).await;
    found.expect("the volumes")
}

/// Returns the job for a mirror on the last two disks.
fn mirror(controller: &Controller, gib: Option<u64>) -> Job {
    Job::CreateVolume(NewVolume {
        collection: controller.collection.clone(),
        name: None,
        raid_type: "RAID1".into(),
        bytes: gib.map(|gib| gib << 30),
        drives: Vec::from_iter(controller.drives[4..].iter().map(|one| one.path.clone())),
        is_root: false,
    })
}

async fn run(world: &World, machine: &Machine, job: Job) {
    let response = world.call(machine, start(job)).await;
    if matches!(response, CallResponse::Receipt(receipt) if receipt.at_restart) {
        restart(world, machine).await;
    }
}

#[tokio::test]
#[ignore = "slow"]
async fn a_volume_is_created_and_deleted_at_controllers_with_quirks() {
    let world = World::of(61, vec![&CISCO, &IDRAC9_5, &IDRAC10, &ILO6]).await;
    let walk = async |machine: &Machine| {
        restart(&world, machine).await;
        let found = with_volumes(&world, machine, 0).await;
        run(&world, machine, mirror(&found[0], None)).await;
        let found = with_volumes(&world, machine, 1).await.remove(0);
        assert!(found.volumes[0].is_raid() && !found.volumes[0].is_permanent);
        let (collection, path) = (found.collection, found.volumes[0].path.clone());
        run(&world, machine, Job::DeleteVolume { collection, path }).await;
        with_volumes(&world, machine, 0).await;
    };
    let all = &world.machines;
    tokio::join!(walk(&all[0]), walk(&all[1]), walk(&all[2]), walk(&all[3]));
}

#[tokio::test]
async fn storage_read_reports_controller_limits() {
    let world = World::of(62, vec![&CISCO, &IDRAC10, &ILO6]).await;
    let mut found = Vec::new();
    for (machine, gib) in world.machines.iter().zip([960, 100, 960]) {
        restart(&world, machine).await;
        let controllers = with_volumes(&world, machine, 0).await;
        let job = start(mirror(&controllers[0], Some(gib)));
        let refused = world.client.call_once(&machine.target, job).await;
        assert!(refused.unwrap_err().to_string().contains("cannot create"));
        found.extend(controllers);
    }
    let [cisco, boss, hpe, boot] = &found[..] else {
        panic!("{found:?}")
    };
    let is_jbod = Vec::from_iter(cisco.drives.iter().map(|drive| drive.is_jbod));
    assert_eq!(is_jbod, [true, true, false, false, false, false]);
    assert!(cisco.types.contains(&"RAID5".into()));
    assert_eq!(boss.limits.size, SizeRule::Refused);
    assert_eq!(hpe.limits.name_chars_max, Some(15));
    assert_eq!(hpe.limits.volumes_max, Some(240));
    assert_eq!(
        (&hpe.limits.refusal, hpe.limits.size),
        (&None, SizeRule::Optional)
    );
    assert!(boot.limits.is_preconfigured && boot.volumes[0].is_permanent);
}

#[tokio::test]
async fn an_ilo_never_shows_a_controller_without_its_volumes() {
    let world = World::of(63, vec![&ILO]).await;
    let machine = &world.machines[0];
    restart(&world, machine).await;
    let found = with_volumes(&world, machine, 0).await;
    run(&world, machine, mirror(&found[0], None)).await;
    with_volumes(&world, machine, 1).await;
    world
        .act(machine, BmcCommand::Power(PowerAction::Off))
        .await;
    let error = read(&world, machine).await.unwrap_err().to_string();
    assert!(
        error.contains("not ready: DeviceDiscovery is vAux"),
        "{error}"
    );
    world.act(machine, BmcCommand::Power(PowerAction::On)).await;
    match read(&world, machine).await {
        Ok(found) => assert_eq!(found[0].volumes.len(), 1),
        Err(error) => assert!(matches!(error, BmcError::Busy { .. }), "{error}"),
    }
}

fn link(path: &str) -> Value {
    json!({"@odata.id": path})
}

/// Starts a Dell with two controllers on two pages. `changes` replaces resources, by their paths;
/// a resource's `Allow` becomes that header.
async fn fake(changes: Value) -> Server {
    let storage = |id: &str| json!({"Id": id, "StorageControllers": [{"SupportedRAIDTypes": ["RAID0", "RAID1"]}], "Volumes": link("/volumes")});
    let mut resources = json!({
        "/system": {"Manufacturer": "Dell", "Storage": link("/all"), "Links": {"ManagedBy": [link("/manager")]}},
        "/manager": {"Links": {"Oem": {"Dell": {"DellLCService": link("/service")}}}},
        "/service": {"Actions": {"#DellLCService.GetRemoteServicesAPIStatus": {"target": "/status"}}},
        "/status": {"RTStatus": "Ready"},
        "/all": {"Members": [link("/a")], "Members@odata.nextLink": "/rest"},
        "/rest": {"Members": [link("/b")]},
        "/a": storage("a"), "/b": storage("b"),
        "/volumes": {
            "@Redfish.OperationApplyTimeSupport": {"SupportedValues": ["OnReset", "Immediate"]},
            "@Redfish.CollectionCapabilities": {"Capabilities": [{"UseCase": "VolumeCreation", "CapabilitiesObject": link("/can")}]},
        },
        "/can": {}, "/volume": {},
    });
    for (path, resource) in changes.as_object().expect("an object") {
        resources[path] = resource.clone();
    }
    let bmc = FakeBmc::new();
    let system = bmc.state().system_path;
    Server::plain(move |seen| {
        let path = if seen.path == system {
            "/system"
        } else {
            &*seen.path
        };
        match (resources.get(path), resources[path]["Allow"].as_str()) {
            (_, Some(allow)) => http_response(200, &[("Allow", allow)], "{}"),
            (Some(resource), _) => json_response(resource),
            (None, _) => bmc.respond(seen),
        }
    })
    .await
}

async fn call(server: &Server, call: Call) -> Result<CallResponse, BmcError> {
    client()
        .call_once(&target(&server.origin, json!({})), call)
        .await
}

async fn read_fake(changes: Value) -> Result<Vec<Controller>, BmcError> {
    call(&fake(changes).await, Call::ReadStorage)
        .await
        .map(controllers)
}

#[tokio::test]
async fn all_pages_are_read_and_endless_ones_are_refused() {
    assert_eq!(read_fake(json!({})).await.unwrap().len(), 2);
    for members in [json!([link("/b")]), json!([])] {
        let endless = json!({"/rest": {"Members": members, "Members@odata.nextLink": "/rest"}});
        let error = read_fake(endless).await.unwrap_err().to_string();
        assert!(error.contains("cannot be read completely"), "{error}");
    }
}

#[tokio::test]
async fn controllers_that_are_not_ready_are_not_listed() {
    for changes in [
        json!({"/status": {"RTStatus": "NotReady"}}),
        json!({"/system": {"BootProgress": {"LastState": "MemoryInitializationStarted"}}}),
        json!({"/b": {"Status": {"State": "Starting"}}}),
        json!({"/volumes": {"Members": [link("/deleted")]}}),
    ] {
        let result = read_fake(changes).await;
        assert!(matches!(result, Err(BmcError::Busy { .. })), "{result:?}");
    }
}

#[tokio::test]
async fn a_controller_without_raid_types_counts_only_if_no_other_has_them() {
    let plain = json!({"StorageControllers": [{}], "Volumes": link("/volumes")});
    let found = read_fake(json!({"/a": plain})).await.unwrap();
    assert_eq!((found.len(), &*found[0].id), (1, "b"));
    assert_eq!(
        read_fake(json!({"/a": plain, "/b": plain}))
            .await
            .unwrap()
            .len(),
        2
    );
}

#[tokio::test]
async fn a_raid_volume_is_shown_on_any_controller_and_a_plain_controller_gets_none() {
    let plain = |id: &str| json!({"Id": id, "StorageControllers": [{}], "Volumes": link("/used")});
    let used = |volume| json!({"/a": plain("a"), "/used": {"Members": [link("/volume")]}, "/volume": volume});
    let found = read_fake(used(json!({"RAIDType": "RAID1"}))).await.unwrap();
    assert_eq!((found[0].volumes.len(), found[0].types.len()), (1, 0));
    let found = read_fake(json!({"/a": plain("AHCI.Embedded.1-1"), "/b": plain("b"), "/used": {}}))
        .await
        .unwrap();
    assert_eq!((found.len(), &*found[0].id), (1, "b"));
}

#[tokio::test]
async fn a_controller_is_taken_at_its_word() {
    let first = async |changes| read_fake(changes).await.unwrap().remove(0);
    let found = first(json!({"/volumes": {"Allow": "GET, HEAD"}})).await;
    assert_eq!(
        found.limits.refusal.as_deref(),
        Some("does not allow new volumes")
    );
    let found = first(json!({"/can": {"StripSizeBytes@Redfish.RequiredOnCreate": true}})).await;
    assert!(
        found
            .limits
            .refusal
            .unwrap()
            .contains("requires StripSizeBytes")
    );
    let found = first(json!({"/can": {"RAIDType@Redfish.RequiredOnCreate": true, "RAIDType@Redfish.AllowableValues": ["RAID1"]}})).await;
    assert_eq!(
        (found.types, found.limits.size),
        (vec!["RAID1".into()], SizeRule::Refused)
    );
    let found = first(json!({"/can": {"CapacityBytes@Redfish.RequiredOnCreate": true, "CapacityBytes@Redfish.AllowableNumbers": ["1024:4096"]}})).await;
    assert_eq!(
        (found.limits.size, found.limits.bytes_min),
        (SizeRule::Required, 1024)
    );
}

#[tokio::test]
async fn requests_have_the_apply_time_and_the_name_that_the_controller_takes() {
    let server = fake(json!({"/can": {"DisplayName@Redfish.OptionalOnCreate": true}})).await;
    let delete = Job::DeleteVolume {
        collection: "/volumes".into(),
        path: "/volume".into(),
    };
    let create = Job::CreateVolume(NewVolume {
        collection: "/volumes".into(),
        name: Some("os".into()),
        raid_type: "RAID0".into(),
        bytes: None,
        drives: Vec::new(),
        is_root: false,
    });
    for (job, method, name) in [(delete, "DELETE", None), (create, "POST", Some("os"))] {
        call(&server, start(job)).await.expect("accepted");
        let last = server.take_requests().pop().expect("a request");
        let body: Value = serde_json::from_str(&last.body).expect("JSON");
        assert_eq!(
            (&*last.method, body["DisplayName"].as_str()),
            (method, name)
        );
        assert_eq!(body["@Redfish.OperationApplyTime"], "Immediate");
    }
}
