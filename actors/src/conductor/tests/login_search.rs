//! Tries every short sequence of events that concern the passwords of two nodes with one BMC, on
//! real conductors. It judges both sides at the BMC: the account is not locked, and a right
//! password is not kept waiting.

use super::*;
use crate::console::{Consoles, Copies};
use crate::testkit::SentPassword;
use baton_model::node::intent::PasswordWork;
use baton_model::port::BoxFuture;
use baton_model::port::emergency::PendingOff;
use baton_model::port::node::ProbeResult;
use baton_model::port::peer::{Forwarded, PeerCallError, PeerHandler, Peers};
use baton_model::port::power::PowerReportResult;
use std::collections::BTreeSet;
use std::sync::{Mutex, Weak};
use tokio::time::sleep;

const BMC: &str = "10.0.0.1";
/// The time between two events: just enough for the early retry of a refused login.
const PAUSE: Duration = Duration::from_secs(12);

#[derive(Clone, Copy, Debug, PartialEq)]
enum Event {
    /// Somebody gives the BMC a new password.
    ChangeAtBmc,
    /// The operator stores the BMC's password in both nodes.
    StoreRight,
    /// The operator stores a wrong password in the second node.
    Mistype,
    /// A further node of the BMC is added with a wrong password, and is read.
    AddMistyped,
    /// The BMC refuses the next login, whatever its password.
    StrayRefusal,
    /// From now on, the BMC takes 2 s to refuse a login, as OpenBMC does.
    SlowRefusals,
    /// baton gives the BMC a new password.
    Rotate,
    /// A client requests a power change of the first node six times.
    Requests,
    /// The conductor of the first node cannot reach the BMC for a while, and has others probe it.
    Probe,
    /// The console of the second node is switched off and on.
    Console,
    /// The power state of the second node is read.
    Read,
    /// The conductor of the first node is declared down.
    Takeover,
}

const EVENTS: [Event; 12] = [
    Event::ChangeAtBmc,
    Event::StoreRight,
    Event::Mistype,
    Event::AddMistyped,
    Event::StrayRefusal,
    Event::SlowRefusals,
    Event::Rotate,
    Event::Requests,
    Event::Probe,
    Event::Console,
    Event::Read,
    Event::Takeover,
];

struct Site {
    world: World,
    nodes: Vec<NodeId>,
    conductors: Vec<Conductor>,
}

/// Passes probes to the conductors, and loses all other messages.
#[derive(Default)]
struct Probers(Mutex<Vec<Weak<Shared>>>);

fn lost<'a, T: Send + 'a>() -> BoxFuture<'a, Result<T, PeerCallError>> {
    let reason = "it is lost".into();
    Box::pin(async { Err(PeerCallError::NotSent { reason }) })
}

impl Peers for Probers {
    fn forward(
        &self,
        to: ConductorId,
        forwarded: Forwarded,
        _: Duration,
    ) -> BoxFuture<'_, Result<Result<NodeResponse, NodeError>, PeerCallError>> {
        let all = self.0.lock().unwrap();
        let prober = all
            .iter()
            .filter_map(Weak::upgrade)
            .find(|one| one.lease.me() == to);
        let (Some(prober), NodeRequest::Probe(is_urgent)) = (prober, forwarded.request) else {
            return lost();
        };
        Box::pin(async move {
            let reach = crate::probe::run(&prober, forwarded.node, is_urgent).await;
            Ok(Ok(NodeResponse::Probed(
                reach.unwrap_or(ProbeResult::Unknown),
            )))
        })
    }

    fn power_report(
        &self,
        _: ConductorId,
        _: u32,
        _: Duration,
    ) -> BoxFuture<'_, Result<PowerReportResult, PeerCallError>> {
        lost()
    }

    fn add_pending_offs(
        &self,
        _: ConductorId,
        _: Vec<PendingOff>,
        _: Duration,
    ) -> BoxFuture<'_, Result<(), PeerCallError>> {
        lost()
    }

    fn set_handler(&self, _: Arc<dyn PeerHandler>) {}
}

fn serve_consoles(conductor: &Conductor, peers: Arc<dyn Peers>) {
    let (shared, options) = (
        &conductor.shared,
        baton_config::sections::ConsoleSection::default(),
    );
    let copies = Copies::new(&options, shared.lease.me(), shared.state.clone(), peers);
    let all = Consoles::new(
        options,
        shared.env.clone(),
        shared.lease.clone(),
        shared.host.clone(),
        conductor.bmc.clone(),
        Arc::new(copies),
        Handle::current(),
    );
    shared.consoles.get_or_init(|| Arc::new(all));
}

impl Site {
    async fn new(conductors: u64) -> Self {
        let world = World::new();
        world.cluster.env.get_or_init(|| world.env.clone());
        let mut site = Self {
            world,
            nodes: Vec::new(),
            conductors: Vec::new(),
        };
        site.change_at_bmc("first");
        site.world
            .machines
            .with(BMC, |one| one.takes_passwords = true);
        site.add("first");
        site.add("first");
        let peers = Arc::new(Probers::default());
        for number in 1..=conductors {
            let conductor = site.world.conductor(number);
            peers
                .0
                .lock()
                .unwrap()
                .push(Arc::downgrade(&conductor.shared));
            conductor.shared.peers.get_or_init(|| peers.clone());
            serve_consoles(&conductor, peers.clone());
            conductor.is_up().await;
            site.conductors.push(conductor);
        }
        sleep(Duration::from_secs(2)).await;
        for node in &site.nodes {
            site.read(*node).await;
        }
        sleep(Duration::from_secs(2)).await;
        site
    }

    fn driver_info(slot: usize, password: &str) -> Json {
        let info = serde_json::json!({
            "ipmi_address": BMC, "ipmi_password": password, "ipmi_bridging": "single",
            "ipmi_target_channel": 7, "ipmi_target_address": 0x72 + 2 * slot,
        });
        Json::parse(&info.to_string()).expect("valid")
    }

    fn add(&mut self, password: &str) -> NodeId {
        let slot = self.nodes.len();
        let id = NodeId(Uuid::from_u128(slot as u128 + 1));
        let mut record = NodeRecord::new(id, "ipmi".into(), WallMs(0));
        record.interfaces.power = "ipmitool".into();
        record.interfaces.console = "ipmitool-socat".into();
        record.provision_state = ProvisionState::Manageable;
        record.power_state = Some(PowerState::On);
        record.driver_info = Self::driver_info(slot, password);
        let create = Command::NodeCreate(Box::new(record));
        self.world.cluster.commit(create);
        self.nodes.push(id);
        id
    }

    fn edit(&self, slot: usize, edit: NodeEdit) {
        self.world.cluster.commit(Command::NodeEdit(EditNode {
            node: self.nodes[slot],
            expect: None,
            edits: vec![edit],
        }));
    }

    fn store(&self, slot: usize, password: &str) {
        self.edit(
            slot,
            NodeEdit::DriverInfo(Self::driver_info(slot, password)),
        );
    }

    /// Returns the password in the record of the first node.
    fn stored(&self) -> String {
        let info = self.world.record(self.nodes[0]).driver_info.to_map();
        info["ipmi_password"].as_str().expect("set").to_owned()
    }

    fn change_at_bmc(&self, password: &str) {
        let machines = &self.world.machines;
        machines.with(BMC, |machine| machine.password = Some(password.into()));
    }

    fn at_bmc(&self) -> Box<str> {
        let machines = &self.world.machines;
        machines.with(BMC, |one| one.password.clone()).expect("set")
    }

    /// Takes the steps of `baton password rotate`, which begins with a check of the password.
    async fn rotate(&self, password: &str) {
        let (node, work) = (self.nodes[0], |work| NodeRequest::Password(work));
        // The record and the BMC show the outcomes.
        drop(
            self.owner(node)
                .request(node, work(PasswordWork::Check))
                .await,
        );
        sleep(Duration::from_secs(5)).await;
        let record = self.world.record(node);
        if record.is_locked() || record.last_error.is_some() || record.logins.is_some() {
            return;
        }
        self.store(0, password);
        let stored = self
            .world
            .record(node)
            .previous_password()
            .expect("kept")
            .index;
        drop(
            self.owner(node)
                .request(node, work(PasswordWork::Set(stored)))
                .await,
        );
        sleep(PAUSE).await;
        if *self.at_bmc() == *password {
            self.store(1, password);
        }
    }

    fn owner(&self, node: NodeId) -> &Conductor {
        let mut conductors = self.conductors.iter();
        let owner = conductors.find(|one| one.registry.get(node).is_some());
        owner.expect("owned")
    }

    async fn read(&self, node: NodeId) {
        // The BMC's log shows the outcome.
        drop(self.owner(node).request(node, NodeRequest::SyncNow).await);
    }

    async fn request(&self, request: PowerRequest, caller: Caller) {
        let (node, timeout_s) = (self.nodes[0], None);
        let request = NodeRequest::Power {
            request,
            timeout_s,
            caller,
        };
        // An earlier request can still hold the lock. The machine shows the outcome.
        drop(self.owner(node).request(node, request).await);
    }

    async fn run(&mut self, step: usize, event: Event) {
        let fresh = format!("password-{step}");
        match event {
            Event::ChangeAtBmc => self.change_at_bmc(&fresh),
            Event::StoreRight => {
                self.store(0, &self.at_bmc());
                self.store(1, &self.at_bmc());
            }
            Event::Mistype => self.store(1, &fresh),
            Event::AddMistyped => {
                let node = self.add(&fresh);
                sleep(Duration::from_secs(1)).await;
                self.read(node).await;
            }
            Event::StrayRefusal => self.world.machines.with(BMC, |one| one.refuses_next = true),
            Event::SlowRefusals => {
                let machines = &self.world.machines;
                machines.with(BMC, |one| one.refusal_delay = Duration::from_secs(2));
            }
            Event::Rotate => self.rotate(&fresh).await,
            Event::Requests => {
                for _ in 0..6 {
                    self.request(PowerRequest::On, Caller::Operator).await;
                    sleep(Duration::from_secs(1)).await;
                }
            }
            Event::Probe => {
                let bmc = &self.owner(self.nodes[0]).bmc;
                bmc.is_cut_off.store(true, Ordering::Relaxed);
                for _ in 0..2 {
                    self.read(self.nodes[0]).await;
                    sleep(PAUSE).await;
                }
                bmc.is_cut_off.store(false, Ordering::Relaxed);
            }
            Event::Console => {
                for is_enabled in [false, true] {
                    self.edit(1, NodeEdit::ConsoleEnabled(is_enabled));
                    sleep(Duration::from_secs(1)).await;
                }
            }
            Event::Read => self.read(self.nodes[1]).await,
            Event::Takeover => {
                let session = self.owner(self.nodes[0]).session();
                self.world.cluster.commit(Command::ConductorDown(session));
            }
        }
        sleep(PAUSE).await;
    }

    fn logins(&self) -> Vec<SentPassword> {
        self.world.machines.with(BMC, |one| one.logins.clone())
    }

    /// Returns whose power-off of the first node has to work at once, if anybody's. Its password
    /// must be right, and never refused. If it was refused, or if several wrong passwords have used
    /// up the budget, only an emergency power-off has to work, and only if the password has worked
    /// at its last login.
    fn entitled_caller(&self) -> Option<Caller> {
        let (logins, stored) = (self.logins(), self.stored());
        let refused = logins.iter().filter(|login| !login.is_accepted);
        let refused: BTreeSet<&str> = refused.map(|login| &*login.password).collect();
        let last = logins.iter().rfind(|login| *login.password == stored);
        if *self.at_bmc() != stored || self.world.machines.with(BMC, |one| one.refuses_next) {
            None
        } else if refused.len() <= 1 && !refused.contains(&*stored) {
            Some(Caller::Operator)
        } else {
            last.filter(|login| login.is_accepted)
                .map(|_| Caller::Emergency)
        }
    }

    /// Returns the violation, if the first node cannot be switched off although it must.
    async fn wait_of_right_password(&self) -> Option<String> {
        let caller = self.entitled_caller();
        self.request(PowerRequest::Off, caller.unwrap_or(Caller::Operator))
            .await;
        sleep(PAUSE).await;
        let machines = &self.world.machines;
        let is_stopped = machines.with(BMC, |one| one.acted.contains(&PowerAction::Off));
        let error = self.world.record(self.nodes[0]).last_error.clone();
        let caller = caller.filter(|_| !is_stopped)?;
        Some(format!(
            "the right password waits for {caller:?}: {error:?}"
        ))
    }
}

/// Returns the violation, if one password was refused three times in a row within 60 s. That locks
/// the account on an iDRAC. Each further wrong password may add its first try (ADR 42).
fn lockout(events: [Event; 3], logins: &[SentPassword]) -> Option<String> {
    // After these three faults, the conductor returns while its substitute waits for a refusal.
    // ADR 42 accepts that this refusal is not counted.
    let faults = [Event::ChangeAtBmc, Event::SlowRefusals, Event::Takeover];
    let uncounted = usize::from(faults.iter().all(|fault| events.contains(fault)));
    logins.split(|login| login.is_accepted).find_map(|refused| {
        let is_third = |(at, login): &(usize, &SentPassword)| {
            let earlier = refused[..*at].iter().filter(|earlier| {
                earlier.password == login.password && (login.at - earlier.at).as_secs() < 60
            });
            earlier.count() >= 2 + uncounted
        };
        let (_, third) = refused.iter().enumerate().find(is_third)?;
        let times = refused.iter().map(|login| login.at - refused[0].at);
        Some(format!(
            "{} locks the account, after {:?}",
            third.password,
            Vec::from_iter(times)
        ))
    })
}

async fn search(conductors: u64) {
    let mut violations = Vec::new();
    for number in 0..EVENTS.len().pow(3) {
        let events = [2, 1, 0].map(|place| EVENTS[number / EVENTS.len().pow(place) % EVENTS.len()]);
        local(async {
            let mut site = Site::new(conductors).await;
            for (step, event) in events.into_iter().enumerate() {
                site.run(step, event).await;
            }
            let found = site.wait_of_right_password().await;
            let found = found.into_iter().chain(lockout(events, &site.logins()));
            violations.extend(found.map(|violation| format!("{events:?}: {violation}")));
        })
        .await;
    }
    assert!(violations.is_empty(), "{}", violations.join("\n"));
}

#[tokio::test(start_paused = true)]
async fn no_order_of_events_locks_the_account_or_delays_a_right_password_on_one_conductor() {
    search(1).await;
}

#[tokio::test(start_paused = true)]
async fn no_order_of_events_locks_the_account_or_delays_a_right_password_on_three_conductors() {
    search(3).await;
}
