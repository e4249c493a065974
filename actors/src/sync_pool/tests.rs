//! Tests of the actor of the sync pool, which schedules all calls to BMCs. The scheduling decisions
//! themselves are made by the pool's core.

use super::*;
use crate::testkit::{TestBmc, TestEnv};
use actix::ActorContext;
use baton_engine::pool::{Job, NotStarted, Priority};
use baton_model::driver::ipmi::{IpmiProtocol, IpmiTarget, Privilege};
use baton_model::endpoint::{BlockPrefix, Endpoint};
use baton_model::ids::{Epoch, NodeId, Ticket};
use baton_model::machine::{
    BmcCommand, BmcError, BmcModel, BmcSession, Call, CallResponse, PowerAction, PowerRead,
    PowerReading,
};
use baton_model::port::BoxFuture;
use baton_model::port::vital::Vitals;
use std::future::Future;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use tokio::task::LocalSet;

/// The timeout of each wait, in virtual time.
const TIMEOUT: Duration = Duration::from_secs(600);

struct ReportCollector {
    reports: mpsc::UnboundedSender<Report>,
    mailbox: usize,
}

impl Actor for ReportCollector {
    type Context = Context<Self>;
    fn started(&mut self, ctx: &mut Self::Context) {
        ctx.set_mailbox_capacity(self.mailbox);
    }
}

impl Handler<BmcReport> for ReportCollector {
    type Result = ();
    fn handle(&mut self, BmcReport(report): BmcReport, _: &mut Context<Self>) {
        self.reports.send(report).unwrap();
    }
}

fn read(power: PowerReading, session: Option<u32>) -> CallResponse {
    let session = session.map(BmcSession::Ipmi);
    CallResponse::Power(PowerRead::new(power, session))
}

fn send(action: PowerAction) -> Call {
    Call::Send {
        command: BmcCommand::Power(action),
        session: BmcSession::Unbound,
    }
}

/// A fake of the conductor's lease (its right to send commands) that the test can revoke.
struct Lease(AtomicBool);

impl LeaseCheck for Lease {
    fn may_send(&self, _: NodeId, _: Epoch, call: &Call) -> bool {
        !call.needs_lease() || self.0.load(Ordering::SeqCst)
    }
}

struct Bench {
    pool: Addr<SyncPoolActor>,
    collector: Addr<ReportCollector>,
    reports: mpsc::UnboundedReceiver<Report>,
    lease: Arc<Lease>,
    env: Env,
}

impl Bench {
    fn new(bmc: Arc<dyn Machines>, settings: PoolSettings) -> Self {
        Self::with_mailbox(bmc, settings, 16)
    }

    fn with_mailbox(bmc: Arc<dyn Machines>, settings: PoolSettings, mailbox: usize) -> Self {
        let env = TestEnv::env(1);
        let lease = Arc::new(Lease(AtomicBool::new(true)));
        let runtime = Handle::current();
        let pool = SyncPoolActor::new(settings, env.clone(), bmc, lease.clone(), runtime)
            .open(&Vitals::new(|_| {}), |start| start());
        let (sender, reports) = mpsc::unbounded_channel();
        let collector = ReportCollector {
            reports: sender,
            mailbox,
        }
        .start();
        Self {
            pool,
            collector,
            reports,
            lease,
            env,
        }
    }

    fn job(&self, n: u128, call: Call, priority: Priority) -> (Job, BmcTarget) {
        let target = BmcTarget::Ipmi(Arc::new(IpmiTarget {
            address: format!("10.0.{}.{}", n / 250, n % 250).into(),
            port: 623,
            username: "admin".into(),
            password: Default::default(),
            privilege: Privilege::Administrator,
            protocol: IpmiProtocol::V2_0,
            cipher_suite: None,
            kg: None,
            keep_boot: None,
            system_uuid: None,
            bridge: None,
        }));
        let node = NodeId(uuid::Uuid::from_u128(n));
        let job = Job {
            node,
            endpoint: Endpoint::of(node, &target, BlockPrefix::default()),
            priority,
            call,
            deadline: self.env.clock.now() + Duration::from_secs(60),
            ticket: Ticket(u64::try_from(n).unwrap()),
            epoch: Epoch(3),
            limit: None,
            needs_uuid: false,
            permit: baton_engine::login::Permit::default(),
        };
        (job, target)
    }

    fn submit_call(&self, n: u128, call: Call) {
        let (job, target) = self.job(n, call, Priority::User);
        self.submit(job, target);
    }

    fn submit(&self, job: Job, target: BmcTarget) {
        let reply_to = self.collector.clone().recipient();
        self.pool
            .try_send(Submit {
                job,
                target,
                reply_to,
            })
            .unwrap();
    }

    async fn report(&mut self) -> Report {
        let report = tokio::time::timeout(TIMEOUT, self.reports.recv()).await;
        report.expect("a report in time").expect("the asker lives")
    }
}

/// The same BMC with another user's credentials.
fn login(target: &BmcTarget, username: &str) -> BmcTarget {
    let BmcTarget::Ipmi(mut target) = target.clone() else {
        panic!("not an IPMI target");
    };
    Arc::make_mut(&mut target).username = username.into();
    BmcTarget::Ipmi(target)
}

async fn local<F: Future<Output = ()>>(test: F) {
    LocalSet::new().run_until(test).await;
}

#[tokio::test(start_paused = true)]
async fn a_report_carries_the_ticket_of_its_job() {
    local(async {
        let mut bench = Bench::new(Arc::new(TestBmc::default()), PoolSettings::default());
        bench.submit_call(7, Call::ReadPower);
        let report = bench.report().await;
        assert_eq!(report.outcome, Ok(read(PowerReading::On, Some(1))));
        assert_eq!(report.ticket, Ticket(7));
        assert!(report.rtt.is_some() && report.started.is_some());
        bench.submit_call(7, Call::Identify);
        let report = bench.report().await;
        assert_eq!(report.outcome, Ok(CallResponse::Model(BmcModel::default())));
        let stats = bench.pool.send(GetStats).await.unwrap();
        assert_eq!((stats.counters.answered, stats.in_flight), (2, 0));
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn no_write_leaves_without_the_lease() {
    local(async {
        let bmc = Arc::new(TestBmc::default());
        let mut bench = Bench::new(bmc.clone(), PoolSettings::default());
        bench.lease.0.store(false, Ordering::SeqCst);
        bench.submit_call(1, send(PowerAction::Off));
        let report = bench.report().await;
        let operation = "power off";
        let refusal = Failure::NotStarted(NotStarted::LeaseOver { operation });
        assert_eq!((report.outcome, report.started), (Err(refusal), None));
        assert!(bmc.with("10.0.0.1", |machine| machine.acted.is_empty()));
        // A read needs no lease.
        bench.submit_call(1, Call::ReadPower);
        assert!(bench.report().await.outcome.is_ok());
        bench.lease.0.store(true, Ordering::SeqCst);
        bench.submit_call(1, send(PowerAction::Off));
        assert_eq!(bench.report().await.outcome, Ok(CallResponse::Done));
        assert!(bmc.with("10.0.0.1", |machine| machine.acted == [PowerAction::Off]));
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn a_dead_bmc_is_answered_from_memory_and_the_healthy_do_not_notice() {
    local(async {
        let bmc = Arc::new(TestBmc::default());
        bmc.with("10.0.0.1", |machine| machine.silent = true);
        let mut bench = Bench::new(bmc.clone(), PoolSettings::default());
        for _ in 0..3 {
            bench.submit_call(1, Call::ReadPower);
            let report = bench.report().await;
            assert!(matches!(
                report.outcome,
                Err(Failure::Bmc(BmcError::Silent { .. }))
            ));
        }
        let before = bench.env.clock.now();
        bench.submit_call(1, Call::ReadPower);
        let report = bench.report().await;
        assert!(matches!(
            report.outcome,
            Err(Failure::NotStarted(NotStarted::Silent { .. }))
        ));
        assert_eq!(bench.env.clock.now().since(before), Duration::ZERO);
        for n in 2..200 {
            bench.submit_call(n, Call::ReadPower);
        }
        for _ in 2..200 {
            assert!(bench.report().await.outcome.is_ok());
        }
        assert!(bench.env.clock.now().since(before) < Duration::from_secs(1));
    })
    .await;
}

/// A faulty BMC client: commands panic, and calls other than power reads hang. Records the maximum
/// of concurrent reads.
#[derive(Default)]
struct Faulty {
    now: AtomicUsize,
    most: AtomicUsize,
    targets: Mutex<Vec<BmcTarget>>,
    forgets: AtomicUsize,
}

impl Machines for Faulty {
    fn call<'a>(
        &'a self,
        target: &'a BmcTarget,
        call: &'a Call,
        _: Duration,
    ) -> BoxFuture<'a, Result<CallResponse, BmcError>> {
        Box::pin(async move {
            match call {
                Call::ReadPower => {}
                Call::Send { .. } => panic!("a bug of the library"),
                _ => std::future::pending().await,
            }
            self.targets.lock().unwrap().push(target.clone());
            let now = self.now.fetch_add(1, Ordering::SeqCst) + 1;
            self.most.fetch_max(now, Ordering::SeqCst);
            tokio::time::sleep(Duration::from_millis(50)).await;
            self.now.fetch_sub(1, Ordering::SeqCst);
            Ok(read(PowerReading::Off, None))
        })
    }

    fn forget<'a>(&'a self, _: &'a BmcTarget) -> BoxFuture<'a, ()> {
        self.forgets.fetch_add(1, Ordering::SeqCst);
        Box::pin(std::future::pending())
    }

    fn close<'a>(&'a self, _: Duration) -> BoxFuture<'a, ()> {
        Box::pin(async {})
    }
}

#[tokio::test(start_paused = true)]
async fn a_call_that_panics_or_hangs_is_reported_and_frees_its_place() {
    local(async {
        let mut bench = Bench::new(Arc::new(Faulty::default()), PoolSettings::default());
        for call in [send(PowerAction::On), Call::Identify] {
            let operation = call.operation();
            bench.submit_call(1, call);
            let report = bench.report().await;
            assert_eq!(report.outcome, Err(Failure::Lost { operation }));
        }
        bench.submit_call(1, Call::ReadPower);
        assert!(bench.report().await.outcome.is_ok());
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn limits_hold_at_the_bmcs_and_every_report_arrives_in_a_full_mailbox_too() {
    local(async {
        let bmc = Arc::new(Faulty::default());
        let settings = PoolSettings {
            limit_initial: 10,
            limit_max: 10,
            user_reserve: 2,
            ..PoolSettings::default()
        };
        let mut bench = Bench::with_mailbox(bmc.clone(), settings, 1);
        for n in 0..500 {
            bench.submit_call(n, Call::ReadPower);
        }
        let mut seen = std::collections::BTreeSet::new();
        for _ in 0..500 {
            seen.insert(bench.report().await.ticket);
        }
        assert_eq!(seen.len(), 500);
        assert!(bmc.most.load(Ordering::SeqCst) <= 12);
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn each_node_that_leaves_is_logged_out_unless_it_returns_first() {
    local(async {
        let machines = Arc::new(Faulty::default());
        let mut bench = Bench::new(machines.clone(), PoolSettings::default());
        let last = FORGETS_MAX as u128 + 1;
        for n in 0..=last {
            let (job, target) = bench.job(n, Call::ReadPower, Priority::User);
            let forget = Forget {
                bmc: job.endpoint.bmc,
                node: job.node,
                target,
            };
            bench.pool.send(forget).await.unwrap();
        }
        bench.submit_call(last, Call::ReadPower);
        assert!(bench.report().await.outcome.is_ok());
        tokio::time::sleep(FORGET_BUDGET * 3).await;
        assert_eq!(machines.forgets.load(Ordering::SeqCst), FORGETS_MAX + 1);
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn a_node_that_leaves_gets_its_waiting_jobs_back_and_its_session_ended() {
    local(async {
        let mut bench = Bench::new(Arc::new(Faulty::default()), PoolSettings::default());
        let (job, target) = bench.job(1, Call::ReadPower, Priority::User);
        bench.submit_call(1, Call::ReadPower);
        bench.submit_call(1, Call::ReadPower);
        let (bmc, node) = (job.endpoint.bmc, job.node);
        bench.pool.send(Forget { bmc, node, target }).await.unwrap();
        let report = bench.report().await;
        assert!(matches!(
            report.outcome,
            Err(Failure::NotStarted(NotStarted::Forgotten { .. }))
        ));
        assert!(bench.report().await.outcome.is_ok());
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn queued_calls_use_the_new_credentials() {
    local(async {
        let bmc = Arc::new(Faulty::default());
        let mut bench = Bench::new(bmc.clone(), PoolSettings::default());
        let (job, old) = bench.job(1, Call::ReadPower, Priority::User);
        bench.submit_call(1, Call::ReadPower);
        bench.submit_call(1, Call::ReadPower);
        let new = login(&old, "rotated");
        let changed = CredentialsChanged {
            bmc: job.endpoint.bmc,
            node: job.node,
            new: new.clone(),
            old: Some(old.clone()),
        };
        bench.pool.send(changed).await.unwrap();
        for _ in 0..2 {
            assert!(bench.report().await.outcome.is_ok());
        }
        assert_eq!(*bmc.targets.lock().unwrap(), [old, new]);
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn a_neighbour_behind_the_same_bmc_keeps_its_own_credentials() {
    local(async {
        let bmc = Arc::new(Faulty::default());
        let mut bench = Bench::new(bmc.clone(), PoolSettings::default());
        let (job, old) = bench.job(1, Call::ReadPower, Priority::User);
        let named = |name: &str| login(&old, name);
        let neighbour = Job {
            node: NodeId(uuid::Uuid::from_u128(2)),
            ..job.clone()
        };
        bench.submit(job.clone(), old.clone());
        bench.submit(neighbour, named("neighbour"));
        bench.submit(job.clone(), old.clone());
        let changed = CredentialsChanged {
            bmc: job.endpoint.bmc,
            node: job.node,
            new: named("rotated"),
            old: None,
        };
        bench.pool.send(changed).await.unwrap();
        for _ in 0..3 {
            assert!(bench.report().await.outcome.is_ok());
        }
        let asked = [old.clone(), named("neighbour"), named("rotated")];
        assert_eq!(*bmc.targets.lock().unwrap(), asked);
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn what_waits_for_one_machine_is_never_sent_to_another() {
    local(async {
        let bmc = Arc::new(Faulty::default());
        let mut bench = Bench::new(bmc.clone(), PoolSettings::default());
        let (job, old) = bench.job(1, Call::ReadPower, Priority::User);
        let (_, other) = bench.job(2, Call::ReadPower, Priority::User);
        bench.submit(job.clone(), old.clone());
        bench.submit(job.clone(), old.clone());
        let periodic = Job {
            priority: Priority::Sync,
            ..job.clone()
        };
        bench.submit(periodic, old.clone());
        let changed = CredentialsChanged {
            bmc: job.endpoint.bmc,
            node: job.node,
            new: other,
            old: None,
        };
        bench.pool.send(changed).await.unwrap();
        for _ in 0..3 {
            assert!(bench.report().await.outcome.is_ok());
        }
        assert_eq!(
            *bmc.targets.lock().unwrap(),
            [old.clone(), old.clone(), old]
        );
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn a_stopped_caller_does_not_block_the_pool() {
    struct Goodbye;
    impl actix::Message for Goodbye {
        type Result = ();
    }
    impl Handler<Goodbye> for ReportCollector {
        type Result = ();
        fn handle(&mut self, _: Goodbye, ctx: &mut Context<Self>) {
            ctx.stop();
        }
    }
    local(async {
        let bench = Bench::new(Arc::new(TestBmc::default()), PoolSettings::default());
        bench.submit_call(1, Call::ReadPower);
        bench.collector.send(Goodbye).await.unwrap();
        let mut stats = bench.pool.send(GetStats).await.unwrap();
        while stats.counters.answered == 0 {
            tokio::time::sleep(Duration::from_millis(1)).await;
            stats = bench.pool.send(GetStats).await.unwrap();
        }
        assert_eq!(stats.in_flight, 0);
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn new_limits_apply_to_the_next_calls() {
    local(async {
        let bmc = Arc::new(Faulty::default());
        let mut bench = Bench::new(bmc.clone(), PoolSettings::default());
        let settings = PoolSettings {
            limit_initial: 3,
            limit_min: 1,
            limit_max: 3,
            user_reserve: 0,
            ..PoolSettings::default()
        };
        bench.pool.send(Configure(settings)).await.unwrap();
        for n in 0..50 {
            bench.submit_call(n, Call::ReadPower);
        }
        for _ in 0..50 {
            bench.report().await;
        }
        assert!(bmc.most.load(Ordering::SeqCst) <= 3);
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn an_emergency_cancels_a_read_that_hangs_and_goes_first() {
    local(async {
        let mut bench = Bench::new(Arc::new(Faulty::default()), PoolSettings::default());
        let began = tokio::time::Instant::now();
        bench.submit_call(1, Call::ReadTasks);
        bench.submit_call(1, Call::ReadFaults);
        tokio::time::sleep(Duration::from_secs(1)).await;
        let (job, target) = bench.job(1, Call::ReadPower, Priority::Emergency);
        bench.submit(job, target);
        let operation = Call::ReadTasks.operation();
        let cancelled = Failure::NotStarted(NotStarted::Cancelled { operation });
        assert_eq!(bench.report().await.outcome, Err(cancelled));
        assert!(matches!(
            bench.report().await.outcome,
            Ok(CallResponse::Power(_))
        ));
        assert!(began.elapsed() < Duration::from_secs(2));
    })
    .await;
}
