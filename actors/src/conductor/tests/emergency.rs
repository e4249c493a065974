//! A conductor that returns waits for the commit of a power-off that another one made without it.

use super::*;
use crate::emergency::recovery::{deliver, resume_lease};
use baton_model::port::BoxFuture;
use baton_model::port::emergency::PendingOff;
use baton_model::port::peer::{Forwarded, PeerCallError, PeerHandler, Peers};
use baton_model::port::power::{PowerReport, PowerReportResult};
use std::sync::Mutex;

/// Whether conductors 2 and 3 have pending power-offs; `None` while one does not respond.
struct Others(Mutex<[Option<bool>; 2]>);

impl Peers for Others {
    fn forward(
        &self,
        _: ConductorId,
        _: Forwarded,
        _: Duration,
    ) -> BoxFuture<'_, Result<Result<NodeResponse, NodeError>, PeerCallError>> {
        unreachable!("conductor 1 manages the only node")
    }

    fn power_report(
        &self,
        of: ConductorId,
        _: u32,
        _: Duration,
    ) -> BoxFuture<'_, Result<PowerReportResult, PeerCallError>> {
        let response = self.0.lock().unwrap()[usize::from(of.0 == 3)];
        let report = response.map(|has_pending_offs| PowerReport {
            racks: Vec::new(),
            freshness: Default::default(),
            pool: Default::default(),
            problems: Vec::new(),
            has_pending_offs,
            operations: Vec::new(),
        });
        Box::pin(async { Ok(report.ok_or_else(|| "it is down".into())) })
    }

    fn add_pending_offs(
        &self,
        _: ConductorId,
        _: Vec<PendingOff>,
        _: Duration,
    ) -> BoxFuture<'_, Result<(), PeerCallError>> {
        let received = self.0.lock().unwrap()[0].as_mut().map(|has| *has = true);
        let reason = "it is down".into();
        Box::pin(async move { received.ok_or(PeerCallError::NotSent { reason }) })
    }

    fn set_handler(&self, _: Arc<dyn PeerHandler>) {}
}

#[tokio::test(start_paused = true)]
async fn no_command_is_sent_until_a_majority_has_nothing_to_commit_or_the_limit_has_passed() {
    for (first, then, seconds) in [
        ([None, None], [Some(false), None], 10),
        ([Some(false), Some(true)], [Some(false), Some(false)], 10),
        ([Some(true), None], [Some(true), None], 30),
    ] {
        let test = async {
            let world = World::new();
            let (node, conductor) = (world.node(1), world.conductor(1));
            let (shared, others) = (conductor.shared.clone(), Arc::new(Others(first.into())));
            shared.lease.suspension.gap.get_or_init(|| 2 * TTL);
            shared.peers.get_or_init(|| others.clone());
            let members = || (1..=3).map(|id| (ConductorId(id), true)).collect();
            tokio::task::spawn_local(resume_lease(shared, members));
            eventually(|| conductor.registry.len() == 1).await;
            conductor.power(node, PowerRequest::Off).await.unwrap();
            tokio::time::sleep(Duration::from_secs(10)).await;
            let commands = || {
                world
                    .machines
                    .with("10.0.0.1", |machine| machine.acted.len())
            };
            assert_eq!(commands(), 0, "{first:?}");
            *others.0.lock().unwrap() = then;
            tokio::time::sleep(Duration::from_secs(seconds)).await;
            assert_eq!(commands(), 1, "{then:?}");
        };
        LocalSet::new().run_until(test).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_conductor_that_responds_late_gets_the_power_offs_that_are_still_pending() {
    for is_pending in [true, false] {
        let test = async {
            let world = World::new();
            let (node, conductor) = (world.node(1), world.conductor(1));
            let (shared, others) = (&conductor.shared, Arc::new(Others([None; 2].into())));
            shared.peers.get_or_init(|| others.clone());
            let off = PendingOff::new(
                shared.state.read().node(node).unwrap(),
                shared.env.clock.wall(),
            );
            shared
                .lease
                .pending_offs
                .add(Vec::from_iter(is_pending.then_some(off)));
            let delivery = tokio::spawn(deliver(shared.clone(), ConductorId(2), vec![off]));
            tokio::time::sleep(Duration::from_secs(10)).await;
            others.0.lock().unwrap()[0] = Some(false);
            delivery.await.unwrap();
            assert_eq!(others.0.lock().unwrap()[0], Some(is_pending));
        };
        LocalSet::new().run_until(test).await;
    }
}
