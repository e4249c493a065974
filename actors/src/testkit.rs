//! Fake implementations of the I/O traits (the ports) for tests: a cluster that commits
//! immediately, an environment on tokio's clock, and BMCs that the test controls.

use baton_model::apply::apply;
use baton_model::command::{Command, Proposal, ProposalId, Reply, Session};
use baton_model::driver::BmcTarget;
use baton_model::driver::console::ConsoleTarget;
use baton_model::env::{Clock, Entropy, Env, Mono};
use baton_model::ids::{ConductorId, Incarnation, LogIndex, StartCount, WallMs};
use baton_model::level::LEVEL;
use baton_model::machine::{
    BmcCommand, BmcError, BmcModel, BmcSession, Call, CallResponse, Delivery, Inventory,
    PowerAction, PowerRead, PowerReading, SystemUuid,
};
use baton_model::port::BoxFuture;
use baton_model::port::cluster::{ChangeSink, ProposeError, Proposer, RenewError, Sessions};
use baton_model::port::console::Terminal;
use baton_model::port::machine::Machines;
use baton_model::port::vital::Vitals;
use baton_model::state::{StateView, Stored};
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, OnceLock, PoisonError};
use std::time::Duration;
use tokio::sync::watch;

/// How long a read of the power state waits for the UUID, as in the IPMI client.
const OPTIONAL_READ: Duration = Duration::from_millis(1500);

/// Uses tokio's clock, which may be paused, and a splitmix64 generator for random numbers.
pub struct TestEnv {
    start: tokio::time::Instant,
    seed: AtomicU64,
}

impl TestEnv {
    /// An environment whose clock starts now.
    #[must_use]
    pub fn env(seed: u64) -> Env {
        let env = Arc::new(Self {
            start: tokio::time::Instant::now(),
            seed: AtomicU64::new(seed),
        });
        Env {
            clock: env.clone(),
            entropy: env,
        }
    }
}

impl Clock for TestEnv {
    fn now(&self) -> Mono {
        Mono(u64::try_from(self.start.elapsed().as_millis()).unwrap_or(u64::MAX))
    }

    fn wall(&self) -> WallMs {
        WallMs(self.now().0)
    }
}

impl Entropy for TestEnv {
    fn next_u64(&self) -> u64 {
        let mut z = self
            .seed
            .fetch_add(0x9e37_79b9_7f4a_7c15, Ordering::Relaxed);
        z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        z ^ (z >> 31)
    }
}

/// A fake replicated log without replicas. Proposals are applied immediately, unless `set_down`
/// makes them fail.
#[derive(Default)]
pub struct TestCluster {
    /// The state that all conductors of the test share.
    pub state: StateView,
    /// Supplies the timestamps of log entries. If unset, the log index is used as the timestamp.
    pub env: OnceLock<Env>,
    index: Mutex<u64>,
    sinks: Mutex<Vec<Arc<dyn ChangeSink>>>,
    down: AtomicBool,
    panics: AtomicU64,
    ended: Arc<Mutex<Vec<String>>>,
}

impl TestCluster {
    /// An empty cluster at the current feature level.
    #[must_use]
    pub fn new() -> Arc<Self> {
        let cluster = Self::default();
        cluster.state.write().load(Stored::Level(LEVEL));
        Arc::new(cluster)
    }

    /// Notifies `sink` of every log entry applied from now on.
    pub fn subscribe(&self, sink: Arc<dyn ChangeSink>) {
        self.sinks
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .push(sink);
    }

    /// Sets whether proposals and session renewals fail.
    pub fn set_down(&self, down: bool) {
        self.down.store(down, Ordering::Relaxed);
    }

    /// Notifies all sinks that the whole state was replaced, as by a snapshot.
    pub fn reset(&self) {
        let index = *self.index.lock().unwrap_or_else(PoisonError::into_inner);
        let sinks = self.sinks.lock().unwrap_or_else(PoisonError::into_inner);
        for sink in sinks.iter() {
            sink.reset(LogIndex(index));
        }
    }

    /// Makes the next `count` `NodeAct` proposals panic in the proposing actor.
    pub fn panic_next(&self, count: u64) {
        self.panics.store(count, Ordering::Relaxed);
    }

    /// Returns how many of the panics requested with `panic_next` are still pending.
    pub fn panics_left(&self) -> u64 {
        self.panics.load(Ordering::Relaxed)
    }

    /// Returns `Vitals` that record each vital task that ends, instead of exiting the process.
    #[must_use]
    pub fn vitals(&self) -> Vitals {
        let ended = self.ended.clone();
        Vitals::new(move |what| {
            ended
                .lock()
                .unwrap_or_else(PoisonError::into_inner)
                .push(what);
        })
    }

    /// Returns the vital tasks (those that must run as long as the process) that have ended. In
    /// production, the end of any such task makes the process exit.
    #[must_use]
    pub fn ended(&self) -> Vec<String> {
        self.ended
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .clone()
    }

    /// Returns the fake `Proposer` and `Sessions` of the conductor with this id.
    #[must_use]
    pub fn member(self: &Arc<Self>, conductor: u64) -> Arc<TestMember> {
        let conductor = ConductorId(conductor);
        Arc::new(TestMember {
            cluster: self.clone(),
            conductor,
            incarnation: AtomicU64::new(0),
        })
    }

    /// Applies a command.
    pub fn commit(&self, command: Command) -> Reply {
        let mut index = self.index.lock().unwrap_or_else(PoisonError::into_inner);
        *index += 1;
        let id = ProposalId {
            conductor: ConductorId(0),
            starts: StartCount(0),
            seq: *index,
        };
        let at = LogIndex(*index);
        let proposal = Proposal {
            id,
            at: self
                .env
                .get()
                .map_or(WallMs(*index), |env| env.clock.wall()),
            command,
        };
        let applied = apply(&mut self.state.write(), at, proposal);
        for sink in self
            .sinks
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .iter()
        {
            sink.applied(at, &applied.changes);
        }
        applied.reply
    }
}

/// The `Proposer` and `Sessions` ports of one conductor in a [`TestCluster`].
pub struct TestMember {
    cluster: Arc<TestCluster>,
    conductor: ConductorId,
    incarnation: AtomicU64,
}

impl Proposer for TestMember {
    fn propose(&self, command: Command) -> BoxFuture<'_, Result<Reply, ProposeError>> {
        Box::pin(async move {
            tokio::task::yield_now().await;
            let panics = &self.cluster.panics;
            if matches!(command, Command::NodeAct(_))
                && panics
                    .fetch_update(Ordering::Relaxed, Ordering::Relaxed, |left| {
                        left.checked_sub(1)
                    })
                    .is_ok()
            {
                panic!("a bug that the test planted ({panics:?} left)");
            }
            if self.cluster.down.load(Ordering::Relaxed) {
                return Err(ProposeError::Unavailable {
                    reason: "switched off by the test".into(),
                });
            }
            Ok(self.cluster.commit(command))
        })
    }

    fn barrier(&self) -> BoxFuture<'_, Result<(), ProposeError>> {
        Box::pin(async { Ok(()) })
    }
}

impl Sessions for TestMember {
    fn renew(&self, session: Session) -> BoxFuture<'_, Result<Duration, RenewError>> {
        Box::pin(async move {
            if self.cluster.down.load(Ordering::Relaxed) {
                Err(RenewError::Unavailable("switched off by the test".into()))
            } else if self.cluster.state.read().is_live(session) {
                Ok(Duration::ZERO)
            } else {
                Err(RenewError::Over)
            }
        })
    }

    fn next_incarnation(&self) -> BoxFuture<'_, Result<Incarnation, ProposeError>> {
        Box::pin(async move {
            let known = self
                .cluster
                .state
                .read()
                .conductor(self.conductor)
                .map_or(0, |c| c.incarnation.0);
            let drawn = self.incarnation.load(Ordering::Relaxed).max(known) + 1;
            self.incarnation.store(drawn, Ordering::Relaxed);
            Ok(Incarnation(drawn))
        })
    }
}

/// A password that a [`TestMachine`] was sent.
#[derive(Clone, Debug)]
pub struct SentPassword {
    /// When it arrived.
    pub at: tokio::time::Instant,
    /// The password.
    pub password: Box<str>,
    /// Whether the BMC has accepted it.
    pub is_accepted: bool,
}

/// One machine behind a [`TestBmc`].
#[derive(Clone, Debug)]
pub struct TestMachine {
    /// What the BMC reports.
    pub power: PowerReading,
    /// Whether the BMC ignores all requests.
    pub silent: bool,
    /// Until this time, each read of the power state fails at once, as while the BMC restarts.
    pub restarts_until: Option<tokio::time::Instant>,
    /// The system UUID.
    pub uuid: Option<SystemUuid>,
    /// How long the BMC takes to report `uuid`.
    pub uuid_delay: Duration,
    /// The hardware, if the BMC reports it.
    pub inventory: Option<Inventory>,
    /// The addresses of the BMC, if its node has a name for it.
    pub addresses: Vec<IpAddr>,
    /// Whether the BMC refuses to let one client end the BMC session of another client.
    pub keeps_sessions: bool,
    /// The only password that the BMC accepts. `None` accepts any password.
    pub password: Option<Box<str>>,
    /// Whether a new password takes effect. Otherwise the BMC only accepts the command.
    pub takes_passwords: bool,
    /// Whether the BMC refuses the next login, whatever its password.
    pub refuses_next: bool,
    /// How long the BMC takes to refuse a login. The client waits for that past its deadline.
    pub refusal_delay: Duration,
    /// All logins, if the BMC has a `password`.
    pub logins: Vec<SentPassword>,
    /// The number of refused logins.
    pub refused: u64,
    in_a_row: u64,
    /// The highest number of logins that the BMC refused in a row.
    pub most_in_a_row: u64,
    /// The power commands that were carried out.
    pub acted: Vec<PowerAction>,
    /// Power commands that had no effect, because they were sent in a BMC session that had ended.
    pub dropped_commands: Vec<PowerAction>,
    /// The number of power reads.
    pub reads: u64,
    /// The ids of the open BMC sessions.
    pub sessions: BTreeSet<u32>,
    next_session: u32,
}

impl Default for TestMachine {
    fn default() -> Self {
        Self {
            power: PowerReading::On,
            silent: false,
            restarts_until: None,
            uuid: None,
            uuid_delay: Duration::ZERO,
            inventory: None,
            addresses: Vec::new(),
            keeps_sessions: false,
            password: None,
            takes_passwords: false,
            refuses_next: false,
            refusal_delay: Duration::ZERO,
            logins: Vec::new(),
            refused: 0,
            in_a_row: 0,
            most_in_a_row: 0,
            acted: Vec::new(),
            dropped_commands: Vec::new(),
            reads: 0,
            sessions: BTreeSet::new(),
            next_session: 1,
        }
    }
}

/// Fake BMCs, by address. The first use of an address creates a machine that is powered on. BMC
/// sessions are enforced: a command sent in a session that has ended does nothing.
#[derive(Default)]
pub struct TestBmc {
    machines: Arc<Mutex<BTreeMap<Box<str>, TestMachine>>>,
    /// This client's BMC session at each address.
    own: Mutex<BTreeMap<Box<str>, u32>>,
    writes_held: watch::Sender<bool>,
    /// Whether the reads of this client get no response.
    pub is_cut_off: std::sync::atomic::AtomicBool,
}

impl TestBmc {
    /// Returns another client of the same machines, to simulate a second conductor. The new client
    /// has its own BMC sessions.
    #[must_use]
    pub fn another_client(&self) -> Self {
        Self {
            machines: self.machines.clone(),
            ..Self::default()
        }
    }

    /// While `held` is true, commands block just before they are sent. This simulates a process
    /// that is suspended at that point.
    pub fn hold_writes(&self, held: bool) {
        self.writes_held.send_replace(held);
    }

    /// Reads or changes the machine at `address`.
    pub fn with<R>(&self, address: &str, change: impl FnOnce(&mut TestMachine) -> R) -> R {
        let mut machines = self.machines.lock().unwrap_or_else(PoisonError::into_inner);
        change(machines.entry(address.into()).or_default())
    }

    fn own(&self, address: &str) -> Option<u32> {
        let own = self.own.lock().unwrap_or_else(PoisonError::into_inner);
        own.get(address).copied()
    }

    /// Opens a BMC session for this client, unless the client already has one at `address`.
    fn open(&self, address: &str) {
        let own = self.own(address);
        let session = self.with(address, |machine| match own {
            Some(own) if machine.sessions.contains(&own) => own,
            _ => {
                let session = machine.next_session;
                machine.next_session += 1;
                machine.sessions.insert(session);
                session
            }
        });
        let mut own = self.own.lock().unwrap_or_else(PoisonError::into_inner);
        own.insert(address.into(), session);
    }

    fn address(target: &BmcTarget) -> Box<str> {
        match target {
            BmcTarget::Ipmi(ipmi) => ipmi.address.clone(),
            BmcTarget::Redfish(redfish) => redfish.origin.clone(),
            BmcTarget::Fake => "fake".into(),
        }
    }

    fn silent(bmc: Box<str>, operation: &'static str, within: Duration) -> BmcError {
        BmcError::Silent {
            bmc,
            operation,
            within,
            attempts: 1,
            cause: Default::default(),
            delivery: Delivery::Unknown,
        }
    }
}

impl TestBmc {
    async fn read(&self, target: &BmcTarget, budget: Duration) -> Result<CallResponse, BmcError> {
        let address = Self::address(target);
        let (silent, power) = self.with(&address, |machine| {
            machine.reads += 1;
            (machine.silent, machine.power)
        });
        if silent || self.is_cut_off.load(std::sync::atomic::Ordering::Relaxed) {
            tokio::time::sleep(budget).await;
            return Err(Self::silent(address, "power status", budget));
        }
        if self.with(&address, |machine| machine.restarts_until) > Some(tokio::time::Instant::now())
        {
            return Err(Self::silent(address, "power status", Duration::ZERO));
        }
        self.log_in(target).await?;
        self.open(&address);
        let mut read = PowerRead::new(power, self.own(&address).map(BmcSession::Ipmi));
        match self.read_uuid(address, OPTIONAL_READ).await {
            Ok(uuid) => read.uuid = uuid,
            Err(error) => read.uuid_error = Some(Box::new(error)),
        }
        Ok(CallResponse::Power(read))
    }

    async fn read_uuid(
        &self,
        address: Box<str>,
        budget: Duration,
    ) -> Result<Option<SystemUuid>, BmcError> {
        let (uuid, delay) = self.with(&address, |machine| (machine.uuid, machine.uuid_delay));
        if !delay.is_zero() {
            tokio::time::sleep(delay.min(budget)).await;
        }
        match delay <= budget {
            true => Ok(uuid),
            false => Err(Self::silent(address, "system UUID", budget)),
        }
    }

    async fn log_in(&self, target: &BmcTarget) -> Result<(), BmcError> {
        let address = Self::address(target);
        tokio::time::sleep(Duration::from_millis(2)).await;
        let given = match target {
            BmcTarget::Ipmi(ipmi) => ipmi.password.expose(),
            BmcTarget::Redfish(redfish) => redfish.password.expose(),
            BmcTarget::Fake => "",
        };
        let refuses = self.with(&address, |machine| {
            let is_right = machine.password.as_deref().map(|wanted| wanted == given);
            let refuses = std::mem::take(&mut machine.refuses_next) || is_right == Some(false);
            machine.logins.extend(is_right.map(|_| SentPassword {
                at: tokio::time::Instant::now(),
                password: given.into(),
                is_accepted: !refuses,
            }));
            machine.refused += u64::from(refuses);
            machine.in_a_row = if refuses { machine.in_a_row + 1 } else { 0 };
            machine.most_in_a_row = machine.most_in_a_row.max(machine.in_a_row);
            refuses
        });
        if refuses {
            tokio::time::sleep(self.with(&address, |machine| machine.refusal_delay)).await;
            return Err(BmcError::Refused {
                bmc: address,
                username: "admin".into(),
                reason: "RAKP 2 HMAC is invalid".into(),
            });
        }
        Ok(())
    }

    async fn send(
        &self,
        address: Box<str>,
        command: &BmcCommand,
        session: &BmcSession,
        budget: Duration,
    ) -> Result<CallResponse, BmcError> {
        let operation = command.operation();
        let mut held = self.writes_held.subscribe();
        if held.wait_for(|held| !held).await.is_err() {
            return Err(Self::silent(address, operation, budget));
        }
        let (silent, taken) = self.with(&address, |machine| {
            let open = match session {
                BmcSession::Ipmi(id) => machine.sessions.contains(id),
                BmcSession::Redfish(_) => false,
                BmcSession::Unbound => true,
            };
            if let (false, BmcCommand::Power(action)) = (machine.silent, command) {
                if open {
                    machine.acted.push(*action);
                    machine.power = match action {
                        PowerAction::Off | PowerAction::SoftOff => PowerReading::Off,
                        _ => PowerReading::On,
                    };
                } else {
                    machine.dropped_commands.push(*action);
                }
            }
            if let (false, true, BmcCommand::SetPassword(new)) = (machine.silent, open, command)
                && machine.takes_passwords
            {
                machine.password = Some(new.password.expose().clone());
            }
            (machine.silent, open)
        });
        if silent {
            tokio::time::sleep(budget).await;
            return Err(Self::silent(address, operation, budget));
        }
        if !taken {
            let bmc = address;
            return Err(BmcError::SessionOver { bmc, operation });
        }
        Ok(CallResponse::Done)
    }

    async fn end(
        &self,
        bmc: Box<str>,
        session: &BmcSession,
        budget: Duration,
    ) -> Result<CallResponse, BmcError> {
        let operation = "end session";
        let (silent, keeps) = self.with(&bmc, |machine| {
            if let BmcSession::Ipmi(id) = session
                && !machine.silent
                && !machine.keeps_sessions
            {
                machine.sessions.remove(id);
            }
            (machine.silent, machine.keeps_sessions)
        });
        if silent {
            tokio::time::sleep(budget).await;
            return Err(Self::silent(bmc, operation, budget));
        }
        if keeps {
            let reason = "insufficient privilege level".into();
            return Err(BmcError::Declined {
                bmc,
                operation,
                reason,
            });
        }
        Ok(CallResponse::Done)
    }
}

impl Machines for TestBmc {
    fn call<'a>(
        &'a self,
        target: &'a BmcTarget,
        call: &'a Call,
        budget: Duration,
    ) -> BoxFuture<'a, Result<CallResponse, BmcError>> {
        Box::pin(async move {
            let address = Self::address(target);
            let (uuid, inventory) = self.with(&address, |one| (one.uuid, one.inventory.clone()));
            match call {
                Call::ReadPower | Call::LogIn => self.read(target, budget).await,
                Call::ReadSystemUuid if uuid.is_some() => {
                    let read = self.read_uuid(address, budget).await;
                    read.map(CallResponse::SystemUuid)
                }
                Call::ReadInventory if inventory.is_some() => Ok(CallResponse::Inventory(
                    Box::new(inventory.unwrap_or_default()),
                )),
                _ if call.reads_faults() => Ok(CallResponse::Faults(Vec::new().into())),
                Call::Identify => Ok(CallResponse::Model(BmcModel::default())),
                Call::Send { command, session } => {
                    self.send(address, command, session, budget).await
                }
                Call::EndSession(session) => self.end(address, session, budget).await,
                other => Err(BmcError::Unsupported {
                    bmc: address,
                    operation: other.operation(),
                    reason: "the simulated BMC does not support this".into(),
                }),
            }
        })
    }

    fn addresses<'a>(&'a self, target: &'a BmcTarget) -> BoxFuture<'a, Vec<IpAddr>> {
        let of_name = self.with(&Self::address(target), |one| one.addresses.clone());
        Box::pin(async { target.ip().map_or(of_name, |ip| vec![ip]) })
    }

    fn console<'a>(
        &'a self,
        target: &'a ConsoleTarget,
        user: &'a dyn Terminal,
    ) -> BoxFuture<'a, ()> {
        Box::pin(async move {
            let result = self.log_in(&target.bmc()).await;
            user.connected(result.as_ref().copied());
            if result.is_ok() {
                std::future::pending::<()>().await;
            }
        })
    }

    fn forget<'a>(&'a self, target: &'a BmcTarget) -> BoxFuture<'a, ()> {
        let address = Self::address(target);
        let mut own = self.own.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(session) = own.remove(&address) {
            self.with(&address, |machine| machine.sessions.remove(&session));
        }
        Box::pin(async {})
    }

    fn close<'a>(&'a self, _: Duration) -> BoxFuture<'a, ()> {
        Box::pin(async {})
    }
}
