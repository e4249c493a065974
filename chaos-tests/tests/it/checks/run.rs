//! Runs one power action through a real conductor and the real BMC clients.

use super::bmc::{self, Flaw, Model};
use baton_actors::conductor::Placement;
use baton_actors::shared::Lease;
use baton_actors::testkit::{TestCluster, TestEnv};
use baton_actors::{Conductor, Feeds, Parts, Settings};
use baton_bmc::client::BmcClient;
use baton_bmc::ipmi::{IpmiClient, IpmiSettings};
use baton_bmc::redfish::RedfishConfig;
use baton_bmc_sim::Fault;
use baton_bmc_sim::fault::Part;
use baton_bmc_sim::journal::Edge;
use baton_config::Config;
use baton_flows::requests::power;
use baton_model::command::{Command, EditNode};
use baton_model::driver::BmcTarget;
use baton_model::endpoint::BlockPrefix;
use baton_model::env::Env;
use baton_model::ids::{ConductorId, NodeId, RequestId, WallMs};
use baton_model::json::Json;
use baton_model::level::LEVEL;
use baton_model::machine::{BmcError, Call, CallResponse};
use baton_model::node::edit::NodeEdit;
use baton_model::node::power::{Caller, PowerRequest, PowerState};
use baton_model::node::protection::ProtectionKind;
use baton_model::node::provision::{ProvisionState, Verb};
use baton_model::node::record::NodeRecord;
use baton_model::port::BoxFuture;
use baton_model::port::emergency::PendingOff;
use baton_model::port::machine::Machines;
use baton_model::port::node::{NodeError, NodeRequest, NodeResponse};
use baton_model::port::peer::{Forwarded, PeerCallError, PeerHandler, Peers};
use baton_model::port::power::PowerReportResult;
use baton_model::session::SessionPeriods;
use serde_json::json;
use std::collections::BTreeSet;
use std::sync::{Arc, LazyLock};
use std::time::Duration;
use tokio::runtime::{Builder, Handle};
use tokio::task::LocalSet;
use tokio::time::sleep;

const NODE: NodeId = NodeId(uuid::Uuid::from_u128(1));

static SETTINGS: LazyLock<Settings> = LazyLock::new(|| Settings::from(&Config::default()));

/// How long the conductor has managed the node before the action: two or three power syncs.
const WARM_UP: Duration = Duration::from_secs(150);

/// Every action has ended by then, even if each of its checks uses all its retries.
const PATIENCE: Duration = Duration::from_secs(900);

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Action {
    Request(Caller, PowerRequest),
    /// The machine goes off by itself, and this caller starts it; `None` is power sync.
    Restart(Option<Caller>),
    /// A service with the step `reboot`.
    RebootStep,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Case {
    pub(super) model: Model,
    pub(super) action: Action,
    pub(super) latency: Duration,
    pub(super) follows_takeover: bool,
    pub(super) has_failed_fan: bool,
    /// Whether the planted bug reads a chassis before each command, with all the command's time.
    pub(super) has_bug: bool,
}

#[derive(Clone, Debug)]
pub(super) enum Variant {
    /// Further requests take no time, as if there were no checks.
    Control,
    Sound,
    Flawed(String, Flaw),
}

/// What has happened at the machine.
#[derive(Debug)]
pub(super) struct Outcome {
    /// The power changes, each with its time since the request.
    pub(super) edges: Vec<(Edge, Duration)>,
    /// The requests other than the login, the power read and the command.
    pub(super) further: BTreeSet<String>,
    /// Only for the report.
    pub(super) error: Option<Box<str>>,
}

impl Case {
    pub(super) fn run(self, variant: Variant) -> Outcome {
        let mut builder = Builder::new_current_thread();
        let runtime = builder.enable_all().start_paused(true).build().unwrap();
        LocalSet::new().block_on(&runtime, self.perform(variant))
    }

    async fn perform(self, variant: Variant) -> Outcome {
        let (env, cluster) = (TestEnv::env(1), TestCluster::new());
        cluster.env.get_or_init(|| env.clone());
        cluster.commit(Command::RaiseLevel(LEVEL));
        let is_on = !matches!(self.action, Action::Request(_, PowerRequest::On));
        let (server, info) = bmc::start(self.model, is_on, env.clone()).await;
        {
            let mut server = server.borrow_mut();
            (server.latency, server.further_latency) = (self.latency, self.latency);
            if self.has_failed_fan {
                let now = server.now();
                server.bmc.inject(now, Fault::Broken { part: Part::Fan });
            }
            // Then no conductor has ever got a response to that command.
            if let (Variant::Flawed(request, flaw), Model::Ipmi, true) =
                (&variant, self.model, self.follows_takeover)
            {
                server.flaw = Some((request.clone(), *flaw));
            }
        }
        cluster.commit(Command::NodeCreate(Box::new(self.node(&info, is_on))));
        let mut conductor = self.conductor(1, &env, &cluster);
        sleep(WARM_UP).await;
        if self.follows_takeover {
            conductor.stop().await;
        }
        let (began, earlier) = {
            let mut server = server.borrow_mut();
            let now = server.now();
            match variant {
                Variant::Control => server.further_latency = Duration::ZERO,
                Variant::Sound => {}
                Variant::Flawed(request, flaw) => server.flaw = Some((request, flaw)),
            }
            if let Action::Restart(_) = self.action {
                server.bmc.force_power(now, false);
            }
            server.further.clear();
            (now, server.bmc.core.machine.journal(now).written())
        };
        if self.follows_takeover {
            conductor = self.conductor(2, &env, &cluster);
        }
        while !conductor.has_actor(NODE) {
            sleep(Duration::from_millis(1)).await;
        }
        if let Action::Request(Caller::Fence, _) = self.action {
            let edits = vec![NodeEdit::Protect((ProtectionKind::Fence, None))];
            let edit = EditNode {
                node: NODE,
                expect: None,
                edits,
            };
            cluster.commit(Command::NodeEdit(edit));
        }
        let record = || cluster.state.read().node(NODE).unwrap().clone();
        let first_lock = record().next_intent;
        let id = RequestId("req-1".into());
        let response = conductor.nodes().request(NODE, id, self.request()).await;
        while response.is_ok() && env.clock.now().since(began) < PATIENCE {
            let node = record();
            if node.next_intent > first_lock && !node.is_locked() || node.held.is_some() {
                break;
            }
            sleep(Duration::from_millis(500)).await;
        }
        let mut server = server.borrow_mut();
        let further = std::mem::take(&mut server.further);
        let edges = server
            .bmc
            .core
            .machine
            .journal(env.clock.now())
            .kept_edges();
        let edges = edges.filter(|(entry, _)| entry.seq > earlier);
        let refusal = response.err().map(|error| error.to_string().into());
        Outcome {
            edges: Vec::from_iter(edges.map(|(entry, edge)| (edge, entry.at.since(began)))),
            further,
            error: refusal.or_else(|| record().last_error.clone()),
        }
    }

    fn node(self, info: &serde_json::Value, is_on: bool) -> NodeRecord {
        let (driver, interface) = match self.model {
            Model::Ipmi => ("ipmi", "ipmitool"),
            _ => ("redfish", "redfish"),
        };
        let mut node = NodeRecord::new(NODE, driver.into(), WallMs(0));
        (node.interfaces.power, node.interfaces.management) = (interface.into(), interface.into());
        (node.interfaces.deploy, node.interfaces.boot) = ("fake".into(), "fake".into());
        (node.interfaces.network, node.interfaces.storage) = ("noop".into(), "noop".into());
        node.provision_state = ProvisionState::Active;
        node.power_state = Some(if is_on {
            PowerState::On
        } else {
            PowerState::Off
        });
        node.driver_info = Json::parse(&info.to_string()).unwrap();
        node
    }

    fn request(self) -> NodeRequest {
        match self.action {
            Action::Request(caller, request) => power(request, caller),
            Action::Restart(Some(caller)) => power(PowerRequest::On, caller),
            Action::Restart(None) => NodeRequest::SyncNow,
            Action::RebootStep => {
                let steps = json!({"service_steps": [{"interface": "power", "step": "reboot"}], "disable_ramdisk": true});
                NodeRequest::Provision {
                    verb: Verb::Service,
                    arguments: Json::parse(&steps.to_string()).unwrap(),
                }
            }
        }
    }

    /// Starts a conductor with the default options, which knows nothing but the records.
    fn conductor(self, number: u64, env: &Env, cluster: &Arc<TestCluster>) -> Conductor {
        let (feeds, member) = (Feeds::default(), cluster.member(number));
        for sink in feeds.sinks() {
            cluster.subscribe(sink);
        }
        let state = cluster.state.clone();
        let lease = Arc::new(Lease::new(env.clone(), state.clone(), ConductorId(number)));
        let ipmi = IpmiSettings {
            sockets: 1,
            ..IpmiSettings::default()
        };
        let ipmi = Arc::new(IpmiClient::start(&ipmi, &*env.entropy).unwrap());
        let client = BmcClient::new(RedfishConfig::default(), ipmi);
        let mut settings = SETTINGS.clone();
        settings.profile.host = format!("c{number}").into();
        let parts = Parts {
            env: env.clone(),
            state,
            feeds,
            proposer: member.clone(),
            sessions: member,
            peers: Arc::new(NoPeers),
            vitals: cluster.vitals(),
            lease: lease.clone(),
            last_check: lease,
            bmc: if self.has_bug {
                Arc::new(WithBug(client))
            } else {
                Arc::new(client)
            },
            compute: None,
            // Renewals would take most of the CPU time.
            periods: SessionPeriods {
                ttl: Duration::from_secs(60),
            },
            prefix: BlockPrefix::default(),
            race_window: Duration::ZERO,
            consoles: None,
            placement: Placement::Here,
            runtime: Handle::current(),
            bmc_runtime: Handle::current(),
        };
        Conductor::start(parts, settings)
    }
}

/// The planted bug: a new check that is no row of the table, and whose failure fails the command.
struct WithBug(BmcClient);

impl Machines for WithBug {
    fn call<'a>(
        &'a self,
        target: &'a BmcTarget,
        call: &'a Call,
        budget: Duration,
    ) -> BoxFuture<'a, Result<CallResponse, BmcError>> {
        Box::pin(async move {
            if call.is_write() {
                let check = Call::ReadResource("/redfish/v1/Chassis/Board1".into());
                self.0.call(target, &check, budget).await?;
            }
            self.0.call(target, call, budget).await
        })
    }

    fn forget<'a>(&'a self, target: &'a BmcTarget) -> BoxFuture<'a, ()> {
        self.0.forget(target)
    }

    fn close(&self, budget: Duration) -> BoxFuture<'_, ()> {
        self.0.close(budget)
    }
}

struct NoPeers;

fn not_sent<'a, T: Send + 'a>() -> BoxFuture<'a, Result<T, PeerCallError>> {
    let reason = "there is no other conductor".to_owned();
    Box::pin(async { Err(PeerCallError::NotSent { reason }) })
}

impl Peers for NoPeers {
    fn forward(
        &self,
        _: ConductorId,
        _: Forwarded,
        _: Duration,
    ) -> BoxFuture<'_, Result<Result<NodeResponse, NodeError>, PeerCallError>> {
        not_sent()
    }

    fn power_report(
        &self,
        _: ConductorId,
        _: u32,
        _: Duration,
    ) -> BoxFuture<'_, Result<PowerReportResult, PeerCallError>> {
        not_sent()
    }

    fn add_pending_offs(
        &self,
        _: ConductorId,
        _: Vec<PendingOff>,
        _: Duration,
    ) -> BoxFuture<'_, Result<(), PeerCallError>> {
        not_sent()
    }

    fn set_handler(&self, _: Arc<dyn PeerHandler>) {}
}
