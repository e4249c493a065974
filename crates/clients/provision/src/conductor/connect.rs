//! Connects a machine to its networks and volumes, but only while the operation that asks for the
//! connection holds the node's lock.
//!
//! Such an operation, for example a deployment, needs exclusive use of the node; the code calls it
//! "work". The lock is the field `intent` of the node record.

use super::{Inner, volumes};
use crate::switch::Machine;
use baton_model::authority::cables::other_user;
use baton_model::hardware::NetworkInterface::{Flat, IronicNetworking, Neutron};
use baton_model::machine::{Call, Network, ProvisionCall, ProvisionError};
use baton_model::node::intent::IntentKind;
use baton_model::node::intent::Rewiring::Detach;
use baton_model::node::record::NodeRecord;
use baton_model::object::Kind;
use baton_model::state::ClusterState;
use std::future::poll_fn;
use std::pin::pin;
use std::task::Poll;
use std::time::Duration;

/// How often to check that the operation still holds the node's lock. The next operation needs
/// longer than this interval to take the lock and send its first request. The old operation
/// therefore stops sending requests before the new one starts.
const LOCK_CHECK_INTERVAL: Duration = Duration::from_millis(100);

/// How long requests wait for the renewal of an expired lease: several elections. The operation
/// retries them afterwards, unless another conductor has taken over.
const LEASE_WAIT: Duration = Duration::from_secs(10);

/// Runs `requests`, but suspends them while this conductor has no lease. The lock alone does not
/// suffice: after a pause or in a partition, the conductor's records do not show the takeover yet.
async fn with_lease(
    has_lease: impl Fn() -> bool,
    requests: impl Future<Output = Result<(), ProvisionError>>,
) -> Result<(), ProvisionError> {
    let mut requests = pin!(requests);
    loop {
        let until_expiry = poll_fn(|context| {
            if has_lease() {
                requests.as_mut().poll(context).map(Some)
            } else {
                Poll::Ready(None)
            }
        });
        if let Some(result) = until_expiry.await {
            return result;
        }
        let renewal = async {
            while !has_lease() {
                tokio::time::sleep(LOCK_CHECK_INTERVAL).await;
            }
        };
        let renewed = tokio::time::timeout(LEASE_WAIT, renewal).await;
        renewed
            .map_err(|_| ProvisionError::transient("the lease of this conductor has expired"))?;
    }
}

/// Refuses to connect the machine to a network if another node is using one of the machine's switch
/// ports.
fn check_cables(
    state: &ClusterState,
    node: &NodeRecord,
    wanted: Network,
) -> Result<(), ProvisionError> {
    let work = node.intent.as_ref().map(|intent| &intent.kind);
    let leaves = wanted == Network::Nothing || matches!(work, Some(IntentKind::Connect(Detach(_))));
    if leaves || !matches!(node.interfaces.network, Neutron | IronicNetworking) {
        return Ok(());
    }
    for port in state.objects().of_node(node.id, Kind::Port, None) {
        if let Some(other) = other_user(state, node, port) {
            return Err(ProvisionError::permanent(format!(
                "port {} names a switch port that node {other} is using; correct local_link_connection of one of them",
                port.id
            )));
        }
    }
    Ok(())
}

impl Inner {
    /// Connects the machine to the `wanted` network. Stops sending requests as soon as the current
    /// operation has lost the node's lock, because further requests could undo the changes of the
    /// next operation.
    pub(super) async fn connect(
        &self,
        node: &NodeRecord,
        wanted: Network,
    ) -> Result<(), ProvisionError> {
        let lock = |node: &NodeRecord| node.intent.as_ref().map(|intent| (intent.id, intent.epoch));
        let state = &self.records.state;
        let is_held = || state.read().node(node.id).and_then(|now| lock(now)) == lock(node);
        let lost = async {
            while is_held() {
                tokio::time::sleep(LOCK_CHECK_INTERVAL).await;
            }
        };
        let (lease, call) = (
            self.lease.get(),
            Call::Provision(ProvisionCall::Connect(wanted)),
        );
        let has_lease = || lease.is_some_and(|lease| lease.may_send(node.id, node.epoch, &call));
        let requests = Box::pin(self.call_services(node, wanted));
        tokio::select! {
            biased;
            () = lost => Err(ProvisionError::transient("the work has lost its lock")),
            done = with_lease(has_lease, requests) => done,
        }
    }

    async fn call_services(
        &self,
        node: &NodeRecord,
        wanted: Network,
    ) -> Result<(), ProvisionError> {
        let state = &self.records.state;
        check_cables(&state.read(), node, wanted)?;
        match (&node.interfaces.network, &self.neutron) {
            (Flat | Neutron, Some(neutron)) => neutron.connect(state, node, wanted).await?,
            (IronicNetworking, _) => {
                let machine = Machine::of(&state.read(), node);
                self.switches.connect(&machine, wanted).await?;
            }
            _ => {}
        }
        match self.records.cinder(node) {
            Some(cinder) => volumes::connect(cinder, state, node, wanted).await,
            None => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use baton_model::ids::{NodeId, WallMs};
    use baton_model::json::Json;
    use baton_model::node::provision::ProvisionState;
    use baton_model::object::Object;
    use baton_model::state::Stored;
    use std::sync::Arc;
    use uuid::Uuid;

    #[tokio::test(start_paused = true)]
    async fn the_next_request_waits_for_the_renewal_of_the_lease() {
        // The lease expires after 1 s, and the response to the first request arrives after 2 s.
        for (renewed_at, expected) in [(1, Some(2)), (5, Some(5)), (60, None)] {
            let start = tokio::time::Instant::now();
            let now = || start.elapsed().as_secs();
            let mut sent_at = None;
            let requests = async {
                tokio::time::sleep(Duration::from_secs(2)).await;
                sent_at = Some(now());
                Ok(())
            };
            let result = with_lease(|| !(1..renewed_at).contains(&now()), requests).await;
            assert_eq!((sent_at, result.is_ok()), (expected, expected.is_some()));
        }
    }

    #[test]
    fn the_switch_port_of_a_running_machine_is_neither_connected_nor_reset_for_another() {
        let id = |number: u64| Uuid::from_u128(number.into());
        let records = [
            (1, ProvisionState::Active),
            (2, ProvisionState::DeployFailed),
        ];
        let records = records.map(|(number, state)| {
            let mut node = NodeRecord::new(NodeId(id(number)), "ipmi".into(), WallMs(0));
            (node.serial, node.provision_state) = (number, state);
            node.interfaces.network = "ironic-networking".into();
            let mut port = Object::new(Kind::Port, id(number), WallMs(0));
            (port.serial, port.node) = (number, Some(node.id));
            let link =
                r#"{"local_link_connection": {"switch_id": "00:53:00:00:00:01", "port_id": "7"}}"#;
            port.body = Json::parse(link).unwrap().into();
            [Stored::Node(Arc::new(node)), Stored::Object(Arc::new(port))]
        });
        let state = ClusterState::restore(records.into_iter().flatten());
        let [running, other] = [1, 2].map(|number| state.node(NodeId(id(number))).unwrap());
        for wanted in [Network::Ramdisk, Network::Instance] {
            assert_eq!(check_cables(&state, running, wanted), Ok(()));
            assert!(check_cables(&state, other, wanted).unwrap_err().is_final);
        }
        assert_eq!(check_cables(&state, other, Network::Nothing), Ok(()));
        assert!(Machine::of(&state, other).ports.is_empty());
        assert_eq!(Machine::of(&state, running).ports.len(), 1);
    }
}
