//! Redfish bodies. The real client makes one call to a recording of a simulated BMC, in which the
//! input replaces one response. The input is also each resource that the recording lacks.
//!
//! An input has the number of the BMC and the number of the call, in one byte each, then the path
//! of the resource, a line feed and the body.

use crate::RUNTIME;
use baton_bmc::redfish::{RedfishClient, RedfishConfig};
use baton_bmc_sim::redfish::personality;
use baton_bmc_sim::{Farm, FarmConfig, Initial, Layout};
use baton_http::Transport;
use baton_model::driver::redfish::{RedfishTarget, parse};
use baton_model::ids::NodeId;
use baton_model::json::Json;
use baton_model::machine::{
    BmcCommand, BmcSession, BootDevice, BootMode, BootOrder, Call, CallResponse, ClockSetting, Job,
    LogSource, NewPassword, NewVolume, PowerAction, SensorSource,
};
use http_body_util::Full;
use hyper::body::{Bytes, Incoming};
use hyper::{Method, Request, Response};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::convert::Infallible;
use std::sync::{Arc, LazyLock, Mutex};
use std::time::Duration;
use tokio::net::TcpListener;

/// The parsers and their tests.
pub const SOURCES: &[&str] = &["crates/clients/bmc/src/redfish"];

const BUDGET: Duration = Duration::from_secs(1);
/// The most calls that follow from one. The engine limits them too.
const CALLS_MAX: usize = 60;
/// The path in calls that name a resource. No BMC has it.
const NAMED: &str = "/redfish/v1/Named";
/// A body can choose its status in the field `status`. None of these makes the client wait.
const STATUSES: [u16; 8] = [202, 400, 401, 403, 405, 409, 412, 501];

type Resources = BTreeMap<String, Bytes>;

/// What the server responds with.
#[derive(Default)]
struct Served {
    /// The address of the simulated BMC, while it is recorded.
    source: Option<String>,
    resources: Resources,
    /// The body for all other paths.
    other: Option<Bytes>,
}

static SERVED: LazyLock<Mutex<Served>> = LazyLock::new(Mutex::default);
static TARGET: LazyLock<Arc<RedfishTarget>> = LazyLock::new(|| RUNTIME.block_on(serve()));
/// For each BMC, the resources that each call has read.
static RECORDINGS: LazyLock<Vec<Vec<Resources>>> = LazyLock::new(record);

fn calls() -> Vec<Call> {
    let volume = NewVolume {
        collection: NAMED.into(),
        name: None,
        raid_type: "RAID1".into(),
        bytes: None,
        drives: Vec::new(),
        is_root: false,
    };
    let order = BootOrder {
        device: BootDevice::Pxe,
        persistent: false,
        mode: BootMode::Uefi,
    };
    let job = |job| BmcCommand::Job((1, job).into());
    let commands = [
        BmcCommand::Power(PowerAction::Reset),
        BmcCommand::SetBootDevice(order),
        BmcCommand::SetBootMode(BootMode::Bios),
        BmcCommand::SetSecureBoot(true),
        BmcCommand::ApplyBios(Json::parse(r#"{"BootMode": "Bios"}"#).unwrap()),
        BmcCommand::ClearLog,
        BmcCommand::SetPassword(NewPassword::default()),
        BmcCommand::SetClock(
            ClockSetting {
                time: Some("2027-01-01T00:00:00+00:00".into()),
                offset: None,
                only_if_wrong: true,
            }
            .into(),
        ),
        BmcCommand::InsertMedia("http://127.0.0.1/a.iso".into()),
        BmcCommand::EjectMedia(None),
        BmcCommand::Subscribe(Json::EMPTY),
        job(Job::ClearJobQueue),
        job(Job::ResetKeys),
        job(Job::RestartBmc),
        job(Job::CreateVolume(volume)),
        job(Job::DeleteVolume {
            collection: NAMED.into(),
            path: NAMED.into(),
        }),
    ];
    let mut calls = vec![
        Call::ReadPower,
        Call::Identify,
        Call::ReadBoot,
        Call::ReadFirmware,
        Call::ReadFirmwareInventory,
        Call::ReadBiosRegistry,
        Call::ReadInventory,
        Call::ReadIndicators,
        Call::ReadSubscriptions,
        Call::ReadStorage,
        Call::ReadMedia,
        Call::ReadTasks,
        Call::ReadFaults,
        Call::ReadLeaks,
        Call::ReadSensors(SensorSource::All),
        Call::ReadLog(LogSource::Start.into()),
        Call::ReadLog(LogSource::Page(NAMED.into()).into()),
        Call::ReadLog(LogSource::Entries(vec![NAMED.into()]).into()),
        Call::ReadDetectors(Box::new([NAMED.into()].into_iter().collect())),
        Call::ReadTask(NAMED.into()),
    ];
    calls.extend(commands.map(|command| Call::Send {
        command,
        session: BmcSession::Unbound,
    }));
    calls
}

/// Makes the call of the input.
pub fn check(input: &[u8]) {
    let Some(([bmc, call], rest)) = input.split_first_chunk() else {
        return;
    };
    let recording = &RECORDINGS[usize::from(*bmc) % RECORDINGS.len()];
    let call = usize::from(*call) % recording.len();
    let (path, body) = rest.split_at(rest.iter().take_while(|byte| **byte != b'\n').count());
    let mut resources = recording[call].clone();
    if let Some(replaced) = resources.get_mut(&*crate::corpus::text(path)) {
        *replaced = Bytes::copy_from_slice(body);
        *SERVED.lock().unwrap() = Served {
            source: None,
            other: Some(replaced.clone()),
            resources,
        };
        make(calls().swap_remove(call));
    }
}

/// Makes a call and those that follow from it. An error is one short line, and a response can be
/// sent to another conductor.
fn make(call: Call) {
    let (target, mut waiting) = (&*TARGET, vec![call]);
    RUNTIME.block_on(async {
        let client = RedfishClient::new(RedfishConfig::default());
        for _ in 0..CALLS_MAX {
            let Some(call) = waiting.pop() else { break };
            match client.call(target, &call, BUDGET).await {
                Ok(CallResponse::SensorPart(part)) => {
                    waiting.extend(part.more.into_iter().map(Call::ReadSensors))
                }
                Ok(CallResponse::LogPart(part)) => {
                    let next = part
                        .next
                        .into_iter()
                        .chain(part.changed.map(|(_, head)| head));
                    waiting.extend(next.take(1).map(|source| Call::ReadLog(source.into())));
                }
                Ok(response) => {
                    use baton_cluster::codec::peer::{decode_message, encode_message};
                    let sent = encode_message(&response).unwrap();
                    decode_message::<CallResponse>(&sent).unwrap();
                }
                Err(error) => {
                    let text = error.to_string();
                    assert!(
                        text.chars().count() < 2000 && !text.contains(char::is_control),
                        "{text:?}"
                    );
                }
            }
        }
    });
}

async fn serve() -> Arc<RedfishTarget> {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let info = json!({
        "redfish_address": format!("http://{}", listener.local_addr().unwrap()),
        "redfish_username": "admin", "redfish_password": "password",
    });
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            let (stream, service) = (
                hyper_util::rt::TokioIo::new(stream),
                hyper::service::service_fn(respond),
            );
            tokio::spawn(
                hyper::server::conn::http1::Builder::new().serve_connection(stream, service),
            );
        }
    });
    parse(NodeId::default(), info.as_object().unwrap())
        .unwrap()
        .into()
}

async fn respond(request: Request<Incoming>) -> Result<Response<Full<Bytes>>, Infallible> {
    let (is_read, mut path) = (request.method() == Method::GET, request.uri().to_string());
    let source = SERVED.lock().unwrap().source.clone();
    if !is_read {
        // The simulated BMC stays as it is, so each call is recorded in the same state.
        path = format!("{} {path}", request.method());
        SERVED
            .lock()
            .unwrap()
            .resources
            .entry(path.clone())
            .or_insert("{}".into());
    } else if let Some(source) = source {
        let (mut head, _) = request.into_parts();
        head.uri = format!("{source}{path}").parse().unwrap();
        // The session exists only here. The login is `admin:password`.
        head.headers.remove("x-auth-token");
        head.headers.insert(
            "authorization",
            "Basic YWRtaW46cGFzc3dvcmQ=".parse().unwrap(),
        );
        head.headers.remove(hyper::header::ACCEPT_ENCODING);
        let (transport, request) = (
            Transport::plain(BUDGET, 1 << 20),
            Request::from_parts(head, Full::default()),
        );
        let response = transport.exchange(request).await.unwrap();
        SERVED
            .lock()
            .unwrap()
            .resources
            .insert(path.clone(), response.body);
    }
    let served = SERVED.lock().unwrap();
    let body = served
        .resources
        .get(&path)
        .or(served.other.as_ref())
        .cloned();
    let body = body.unwrap_or(r#"{"error": {}}"#.into());
    let document: Value = serde_json::from_slice(&body).unwrap_or_default();
    let usual = if document["error"].is_null() {
        200
    } else {
        404
    };
    let status = STATUSES.into_iter().find(|one| document["status"] == *one);
    Ok(Response::builder()
        .status(status.unwrap_or(usual))
        .header("x-auth-token", "token")
        .header("location", NAMED)
        .body(body.into())
        .unwrap())
}

fn record() -> Vec<Vec<Resources>> {
    let config = FarmConfig {
        redfish: personality::ALL.len().try_into().unwrap(),
        redfish_layout: Layout::Ports {
            address: [127, 0, 0, 1].into(),
            first: 0,
        },
        tls: false,
        personalities: personality::ALL.into(),
        vendor_hardware: true,
        initial: Initial::On,
        ..FarmConfig::default()
    };
    let farm = RUNTIME.block_on(Farm::start(config)).unwrap();
    let faults = [
        json!({"kind": "broken", "part": "fan"}),
        json!({"kind": "old-tasks", "count": 2}),
        json!({"kind": "other-update", "for_ms": 600_000}),
    ];
    let recordings = Vec::from_iter(farm.machines().map(|machine| {
        for fault in faults.clone() {
            farm.inject(machine.number, serde_json::from_value(fault).unwrap())
                .unwrap();
        }
        Vec::from_iter(calls().into_iter().map(|call| {
            SERVED.lock().unwrap().source.clone_from(&machine.redfish);
            make(call);
            std::mem::take(&mut *SERVED.lock().unwrap()).resources
        }))
    }));
    RUNTIME.block_on(farm.stop());
    recordings
}

/// Returns each recorded response, the first BMC's resources as the one that a call names, power
/// states of each type of JSON, errors, and a resource that links to itself in many ways.
#[must_use]
pub fn seeds() -> Vec<Vec<u8>> {
    let mut seeds = Vec::new();
    for (bmc, recording) in (0..).zip(&*RECORDINGS) {
        for (call, resources) in (0..).zip(recording) {
            let seed = |(path, body): (&String, &Bytes)| {
                [&[bmc, call], path.as_bytes(), b"\n", body].concat()
            };
            seeds.extend(resources.iter().map(seed));
        }
    }
    let link = json!({"@odata.id": "/redfish/v1/Other"});
    let mut linked = json!({
        "Members": [link], "Members@odata.nextLink": "/redfish/v1/Next", "CapacityMiB": 1,
        "Actions": {"#ComputerSystem.Reset": {"target": NAMED, "@Redfish.ActionInfo": NAMED}},
    });
    for key in [
        "Memory",
        "PCIeFunctions",
        "SimpleStorage",
        "Volumes",
        "Managers",
        "Entries",
    ] {
        linked[key] = link.clone();
    }
    linked["PCIeDevices"] = json!([link]);
    let linked = Bytes::from(linked.to_string());
    for (call, resources) in (0..).zip(&RECORDINGS[0]) {
        let seed = |path: &str, body: &Bytes| [&[0, call], path.as_bytes(), b"\n", body].concat();
        seeds.extend(resources.keys().map(|path| seed(path, &linked)));
        for status in STATUSES {
            let info = json!([{"MessageId": "Base.1.0.PropertyUnknown", "Message": "a", "MessageArgs": ["b"]}]);
            let error =
                json!({"status": status, "error": {"message": "c", "@Message.ExtendedInfo": info}});
            seeds.extend(
                resources
                    .keys()
                    .map(|path| seed(path, &error.to_string().into())),
            );
        }
        let all = RECORDINGS[0].iter().flat_map(Resources::values);
        seeds.extend(
            all.filter(|_| resources.contains_key(NAMED))
                .map(|body| seed(NAMED, body)),
        );
    }
    for path in RECORDINGS[0][0].keys() {
        for state in ["true", "-1", "1", "1.5", "[1]", r#"{"a": 1}"#, "null"] {
            seeds.push(format!("\0\0{path}\n{{\"PowerState\": {state}, \"Status\": 1}}").into());
        }
    }
    seeds
}
