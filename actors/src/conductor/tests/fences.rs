//! How long a fence and an emergency stop wait for a BMC. Pacemaker ends its agent after 60 s.

use super::*;
use crate::testkit::TestMachine;
use baton_model::command::EditNode;
use baton_model::machine::SystemUuid;
use baton_model::node::edit::NodeEdit;
use baton_model::node::protection::ProtectionKind;
use tokio::time::Instant;

const BMC: &str = "10.0.0.1";
const SECOND: Duration = Duration::from_secs(1);

struct Outcome {
    is_off: bool,
    /// The time until the machine was off, or else until the work had ended.
    took: Duration,
    error: Option<Box<str>>,
}

/// Switches a machine off whose UUID is known, after `trouble` has changed its BMC.
async fn stop(caller: Caller, is_fenced: bool, trouble: impl FnOnce(&mut TestMachine)) -> Outcome {
    let test = async {
        let (world, uuid) = (World::current(), SystemUuid::new(Uuid::from_u128(77)));
        world.machines.with(BMC, |machine| machine.uuid = uuid);
        let (node, conductor) = (world.node(1), world.conductor(1));
        eventually(|| world.record(node).identity == uuid).await;
        tokio::time::sleep(SECOND * 20).await;
        world.machines.with(BMC, trouble);
        let began = Instant::now();
        if is_fenced {
            world.cluster.commit(Command::NodeEdit(EditNode {
                node,
                expect: None,
                edits: vec![NodeEdit::Protect((ProtectionKind::Fence, None))],
            }));
        }
        conductor.power_off_as(node, caller).await.expect("taken");
        let is_off = || world.machines.with(BMC, |one| one.power) == PowerReading::Off;
        eventually(|| is_off() || !world.record(node).is_locked()).await;
        let took = began.elapsed();
        eventually(|| !world.record(node).is_locked()).await;
        Outcome {
            is_off: is_off(),
            took,
            error: world.record(node).last_error.as_deref().map(Into::into),
        }
    };
    LocalSet::new().run_until(test).await
}

#[tokio::test(start_paused = true)]
async fn a_fence_outlasts_the_restart_of_a_bmc() {
    for outage in [35, 45] {
        let end = || Some(Instant::now() + SECOND * outage);
        let fence = stop(Caller::Fence, true, |bmc| bmc.restarts_until = end()).await;
        assert_eq!((fence.is_off, fence.error), (true, None), "{outage}");
        assert!(fence.took < SECOND * 55, "{outage}: {:?}", fence.took);
    }
}

#[tokio::test(start_paused = true)]
async fn a_fence_ends_with_the_error_of_the_bmc_before_55_s_even_if_each_attempt_hangs() {
    for hangs in [false, true] {
        let fence = stop(Caller::Fence, true, |bmc| {
            (bmc.silent, bmc.restarts_until) = (hangs, Some(Instant::now() + SECOND * 3600));
        })
        .await;
        let error = fence.error.unwrap_or_default();
        assert!(
            !fence.is_off && error.contains("did not respond"),
            "{error}"
        );
        let limits = SECOND * 45..SECOND * 55;
        assert!(limits.contains(&fence.took), "{hangs}: {:?}", fence.took);
    }
}

#[tokio::test(start_paused = true)]
async fn a_fence_waits_for_a_slow_uuid_and_an_emergency_stop_does_not() {
    for (caller, is_fenced, limit) in [
        (Caller::Fence, true, 10),
        (Caller::Emergency, false, 2),
        (Caller::Emergency, true, 2),
    ] {
        let stop = stop(caller, is_fenced, |bmc| bmc.uuid_delay = SECOND * 2).await;
        assert_eq!((stop.is_off, stop.error), (true, None), "{caller:?}");
        assert!(stop.took < SECOND * limit, "{caller:?}: {:?}", stop.took);
    }
}
