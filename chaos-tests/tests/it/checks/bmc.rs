//! A simulated BMC on a loopback socket, in paused time. It records its requests, and spoils one.

use baton_bmc::ipmi::wire::code::CompletionCode;
use baton_bmc::ipmi::wire::message;
use baton_bmc::ipmi::wire::packet::{self, Packet, PayloadType};
use baton_bmc_sim::bmc::{Blueprint, Bmc, Reaction};
use baton_bmc_sim::core::{FixedResponse, Limits};
use baton_bmc_sim::redfish::message::{RedfishResponse, Request};
use baton_bmc_sim::redfish::personality::GENERIC;
use baton_bmc_sim::{Account, Timing};
use baton_model::env::{Env, Mono};
use http_body_util::{BodyExt as _, Full};
use hyper::body::{Bytes, Incoming};
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use serde_json::{Value, json};
use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::rc::Rc;
use std::time::Duration;
use tokio::net::{TcpListener, UdpSocket};
use tokio::task::spawn_local;
use tokio::time::sleep;

const ACTION_INFO: &str = "/redfish/v1/ResetActionInfo";

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Model {
    Ipmi,
    /// Redfish, with a backplane as a second chassis.
    AirCooled,
    /// Redfish, with two leak detectors.
    LiquidCooled,
    /// The same behind 40 further chassis, as in an NVIDIA GB200.
    Gb200,
}

/// What happens to each request of one kind.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Flaw {
    Hangs,
    Refused,
    Missing,
    Nonsense,
}

pub(super) struct Server {
    pub(super) bmc: Bmc,
    env: Env,
    /// The resources that the simulator lacks.
    extra: BTreeMap<String, Value>,
    /// How long the login, the power read and the command take.
    pub(super) latency: Duration,
    /// How long each further request takes.
    pub(super) further_latency: Duration,
    /// The further requests so far.
    pub(super) further: BTreeSet<String>,
    pub(super) flaw: Option<(String, Flaw)>,
}

pub(super) type Shared = Rc<RefCell<Server>>;

/// Starts the BMC, and returns it with its `driver_info`.
pub(super) async fn start(model: Model, is_on: bool, env: Env) -> (Shared, Value) {
    let blueprint = Blueprint {
        accounts: [Account::administrator("admin", "password")].into(),
        kg: None,
        personality: &GENERIC,
        limits: Limits::default(),
        timing: Timing::INSTANT,
        on: is_on,
        journal_capacity: 16,
        seed: 1,
    };
    let server = Rc::new(RefCell::new(Server {
        bmc: Bmc::new(0, &blueprint),
        env,
        extra: extra_resources(model),
        latency: Duration::ZERO,
        further_latency: Duration::ZERO,
        further: BTreeSet::new(),
        flaw: None,
    }));
    let info = if model == Model::Ipmi {
        let socket = UdpSocket::bind("127.0.0.1:0").await.unwrap();
        let port = socket.local_addr().unwrap().port();
        spawn_local(serve_ipmi(server.clone(), Rc::new(socket)));
        json!({"ipmi_address": "127.0.0.1", "ipmi_port": port, "ipmi_username": "admin", "ipmi_password": "password"})
    } else {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = format!("http://{}", listener.local_addr().unwrap());
        spawn_local(serve_redfish(server.clone(), listener));
        json!({"redfish_address": address, "redfish_username": "admin", "redfish_password": "password"})
    };
    (server, info)
}

fn extra_resources(model: Model) -> BTreeMap<String, Value> {
    let link = |path: &str| json!({"@odata.id": path});
    let system = link(&format!("/redfish/v1/Systems/{}", GENERIC.system));
    let boards = if model == Model::Gb200 { 41 } else { 1 };
    let mut members = vec![link(&format!("/redfish/v1/Chassis/{}", GENERIC.chassis))];
    let types =
        json!({"Parameters": [{"Name": "ResetType", "AllowableValues": ["On", "ForceOff"]}]});
    let mut all = BTreeMap::from([(ACTION_INFO.to_owned(), types)]);
    for number in 1..=boards {
        let path = format!("/redfish/v1/Chassis/Board{number}");
        let mut board = json!({"@odata.type": "#Chassis.v1_26_0.Chassis", "Links": {"ComputerSystems": [system]}});
        if number == boards && model != Model::AirCooled {
            let list = format!("{path}/LeakDetectors");
            let detectors = [1, 2].map(|id| format!("{list}/{id}"));
            board["LeakDetectors"] = link(&list);
            all.insert(
                list,
                json!({"Members": detectors.each_ref().map(|one| link(one))}),
            );
            all.extend(detectors.map(|one| (one, json!({"Name": "Hose", "DetectorState": "OK"}))));
        }
        members.push(link(&path));
        all.insert(path, board);
    }
    all.insert("/redfish/v1/Chassis".into(), json!({"Members": members}));
    all
}

/// Moves the reset types of a system into a resource of their own, as OpenBMC has them.
fn with_action_info(system: &[u8]) -> Vec<u8> {
    let link = format!(r#""@Redfish.ActionInfo":"{ACTION_INFO}","Unused""#);
    let text = String::from_utf8_lossy(system);
    text.replace(r#""ResetType@Redfish.AllowableValues""#, &link)
        .into()
}

impl Server {
    pub(super) fn now(&self) -> Mono {
        self.env.clock.now()
    }

    /// Records a request, and returns its latency and its flaw. `further` is `None` for the login,
    /// the power read and the command.
    fn record(&mut self, further: Option<String>) -> (Duration, Option<Flaw>) {
        let Some(name) = further else {
            return (self.latency, None);
        };
        let flaw = self.flaw.as_ref().filter(|(flawed, _)| *flawed == name);
        self.further.insert(name);
        (self.further_latency, flaw.map(|(_, flaw)| *flaw))
    }

    /// Returns `None` for no response.
    fn redfish(&mut self, request: &Request<'_>) -> Option<(RedfishResponse, Duration)> {
        let path = request.path.trim_end_matches('/');
        let within = path.trim_start_matches("/redfish/v1");
        let is_needed = ["", "/Systems", &format!("/Systems/{}", GENERIC.system)].contains(&within)
            || within.starts_with("/SessionService")
            || within.ends_with("/ComputerSystem.Reset");
        let (latency, flaw) = self.record((!is_needed).then(|| path.to_owned()));
        let response = |status, body: String| RedfishResponse {
            status,
            body: body.into(),
            ..RedfishResponse::default()
        };
        let response = match (flaw, self.extra.get(path)) {
            (Some(Flaw::Hangs), _) => return None,
            (Some(Flaw::Refused), _) => RedfishResponse {
                retry_after_s: Some(30),
                ..response(503, "{}".into())
            },
            (Some(Flaw::Missing), _) => response(404, "{}".into()),
            (Some(Flaw::Nonsense), _) => response(200, "<html>".into()),
            (None, Some(resource)) => response(200, resource.to_string()),
            (None, None) => match self.bmc.request(self.now(), request) {
                Reaction::Respond(sent, _) if within.starts_with("/Systems/") => RedfishResponse {
                    body: with_action_info(&sent.body),
                    ..sent
                },
                Reaction::Respond(response, _) => response,
                _ => return None,
            },
        };
        Some((response, latency))
    }

    /// Returns `None` for no response.
    fn ipmi(&mut self, datagram: &[u8], from: std::net::SocketAddr) -> Option<(Vec<u8>, Duration)> {
        /// Get Chassis Status, Chassis Control, Set Session Privilege Level and Close Session.
        const NEEDED: [(u8, u8); 4] = [(0, 1), (0, 2), (6, 0x3b), (6, 0x3c)];
        self.bmc.core.fixed_response = self.flaw.as_ref().and_then(|(name, flaw)| {
            let (netfn, command) = name.strip_prefix("IPMI ")?.split_once(' ')?;
            let number = |text| u8::from_str_radix(text, 16).unwrap();
            let (code, data) = match flaw {
                Flaw::Hangs | Flaw::Refused => (CompletionCode(0xc0), &[][..]),
                Flaw::Missing => (CompletionCode(0xc1), &[][..]),
                Flaw::Nonsense => (CompletionCode::OK, &[0xa5][..]),
            };
            Some(FixedResponse {
                request: (number(netfn), number(command)),
                code,
                data,
            })
        });
        let (mut clear, mut out) = (Vec::new(), Vec::new());
        let reaction = self
            .bmc
            .datagram(self.now(), from, datagram, &mut clear, &mut out);
        let is_in_session = matches!(packet::decode(datagram), Ok(Packet::V20(packet))
            if packet.kind == PayloadType::Ipmi && packet.session != 0);
        let further = message::Request::decode(&clear)
            .ok()
            .map(|request| (request.netfn.0, request.command))
            .filter(|key| is_in_session && !NEEDED.contains(key))
            .map(|(netfn, command)| format!("IPMI {netfn:02x} {command:02x}"));
        let (latency, flaw) = self.record(further);
        (matches!(reaction, Reaction::Respond(..)) && flaw != Some(Flaw::Hangs))
            .then_some((out, latency))
    }
}

/// Waits for `latency`. Paused time jumps to the next timer even while a socket has data for the
/// client, so a timer also follows the response.
async fn delay(latency: Duration) {
    sleep(latency).await;
    spawn_local(sleep(Duration::from_millis(1)));
}

async fn serve_ipmi(server: Shared, socket: Rc<UdpSocket>) {
    let mut buffer = [0; 1024];
    while let Ok((length, from)) = socket.recv_from(&mut buffer).await {
        if let Some((response, latency)) = server.borrow_mut().ipmi(&buffer[..length], from) {
            let socket = socket.clone();
            spawn_local(async move {
                delay(latency).await;
                socket.send_to(&response, from).await
            });
        }
    }
}

async fn serve_redfish(server: Shared, listener: TcpListener) {
    while let Ok((stream, _)) = listener.accept().await {
        stream.set_nodelay(true).unwrap();
        let server = server.clone();
        let service = service_fn(move |request| respond(server.clone(), request));
        let http = hyper::server::conn::http1::Builder::new();
        spawn_local(http.serve_connection(TokioIo::new(stream), service));
    }
}

async fn respond(
    server: Shared,
    request: hyper::Request<Incoming>,
) -> Result<hyper::Response<Full<Bytes>>, Infallible> {
    let (head, body) = request.into_parts();
    let body = body.collect().await.unwrap_or_default().to_bytes();
    let header = |name| head.headers.get(name)?.to_str().ok();
    let handled = server.borrow_mut().redfish(&Request {
        method: &head.method,
        prefix: "",
        path: head.uri.path(),
        query: head.uri.query().unwrap_or_default(),
        token: header("x-auth-token"),
        authorization: header("authorization"),
        if_match: header("if-match"),
        if_none_match: None,
        body: &body,
        remote: None,
    });
    let Some((response, latency)) = handled else {
        return std::future::pending().await;
    };
    delay(latency).await;
    let headers = [
        ("location", response.location),
        ("x-auth-token", response.token),
        ("retry-after", response.retry_after_s.map(|s| s.to_string())),
    ];
    let mut builder = hyper::Response::builder().status(response.status);
    for (name, value) in headers {
        if let Some(value) = value {
            builder = builder.header(name, value);
        }
    }
    Ok(builder.body(response.body.into()).unwrap())
}
