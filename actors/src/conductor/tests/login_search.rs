//! Tries every short sequence of events that concern the passwords of two nodes with one BMC, on
//! real conductors. It judges both sides at the BMC: the account is not locked, and a right
//! password is not kept waiting.

use super::*;
use crate::testkit::SentPassword;
use std::collections::BTreeSet;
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
    /// A client requests a power change of the first node.
    Request,
    /// The power state of the second node is read.
    Read,
    /// The conductor of the first node is declared down.
    Takeover,
}

const EVENTS: [Event; 8] = [
    Event::ChangeAtBmc,
    Event::StoreRight,
    Event::Mistype,
    Event::AddMistyped,
    Event::StrayRefusal,
    Event::Request,
    Event::Read,
    Event::Takeover,
];

struct Site {
    world: World,
    nodes: Vec<NodeId>,
    conductors: Vec<Conductor>,
    at_bmc: String,
    /// The password in the record of the first node.
    stored: String,
}

impl Site {
    async fn new(conductors: u64) -> Self {
        let world = World::new();
        world.cluster.env.get_or_init(|| world.env.clone());
        let mut site = Self {
            world,
            nodes: Vec::new(),
            conductors: Vec::new(),
            at_bmc: String::new(),
            stored: "first".to_owned(),
        };
        site.change_at_bmc("first");
        site.add("first");
        site.add("first");
        site.world.cluster.commit(Command::RaiseLevel(7));
        for number in 1..=conductors {
            let conductor = site.world.conductor(number);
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
        record.provision_state = ProvisionState::Manageable;
        record.power_state = Some(PowerState::On);
        record.driver_info = Self::driver_info(slot, password);
        let create = Command::NodeCreate(Box::new(record));
        self.world.cluster.commit(create);
        self.nodes.push(id);
        id
    }

    fn store(&self, slot: usize, password: &str) {
        self.world.cluster.commit(Command::NodeEdit(EditNode {
            node: self.nodes[slot],
            expect: None,
            edits: vec![NodeEdit::DriverInfo(Self::driver_info(slot, password))],
        }));
    }

    fn change_at_bmc(&mut self, password: &str) {
        password.clone_into(&mut self.at_bmc);
        let machines = &self.world.machines;
        machines.with(BMC, |machine| machine.password = Some(password.into()));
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
                self.stored = self.at_bmc.clone();
                self.store(0, &self.at_bmc);
                self.store(1, &self.at_bmc);
            }
            Event::Mistype => self.store(1, &fresh),
            Event::AddMistyped => {
                let node = self.add(&fresh);
                sleep(Duration::from_secs(1)).await;
                self.read(node).await;
            }
            Event::StrayRefusal => self.world.machines.with(BMC, |one| one.refuses_next = true),
            Event::Request => self.request(PowerRequest::On, Caller::Operator).await,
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
    /// must be right, and never refused. If several wrong passwords have used up the budget, only
    /// an emergency power-off has to work, and only if the password has worked before.
    fn entitled_caller(&self) -> Option<Caller> {
        let (accepted, refused): (Vec<_>, Vec<_>) =
            self.logins().into_iter().partition(|one| one.is_accepted);
        let refused: BTreeSet<&str> = refused.iter().map(|login| &*login.password).collect();
        let is_right = self.stored == self.at_bmc
            && !self.world.machines.with(BMC, |one| one.refuses_next)
            && !refused.contains(&*self.stored);
        let has_worked = accepted.iter().any(|login| *login.password == self.stored);
        match refused.len() {
            0 | 1 => is_right.then_some(Caller::Operator),
            _ => (is_right && has_worked).then_some(Caller::Emergency),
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
fn lockout(logins: &[SentPassword]) -> Option<String> {
    logins.split(|login| login.is_accepted).find_map(|refused| {
        let is_third = |(at, login): &(usize, &SentPassword)| {
            let earlier = refused[..*at].iter().filter(|earlier| {
                earlier.password == login.password && (login.at - earlier.at).as_secs() < 60
            });
            earlier.count() >= 2
        };
        let (_, third) = refused.iter().enumerate().find(is_third)?;
        Some(format!("{} locks the account", third.password))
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
            let found = found.into_iter().chain(lockout(&site.logins()));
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
