//! Switches one machine off without the node's lock, and reads the result back.

use crate::direct_calls::DirectCalls;
use crate::shared::Shared;
use crate::twins::{Comparison, twin_in};
use baton_engine::pool::{Failure, Priority};
use baton_model::hardware::PowerDriver;
use baton_model::machine::{
    BmcCommand, BmcError, BmcSession, Call, CallResponse, ErrorClass, PowerAction, PowerRead,
    PowerReading,
};
use baton_model::node::identity::Identity;
use baton_model::node::power::{FAILED, PowerRequest};
use baton_model::node::record::NodeRecord;
use baton_model::state::ClusterState;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// The pause between two reads. A machine needs a few seconds to go off.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

pub(crate) async fn switch_off(
    shared: &Shared,
    records: &ClusterState,
    node: &NodeRecord,
) -> Result<(), String> {
    let failed = |error: String| format!("{FAILED} to '{}': {error}", PowerRequest::Off);
    match PowerDriver::of(node) {
        PowerDriver::Fake => Ok(()),
        PowerDriver::None => Err(failed("its power interface cannot do that".to_owned())),
        PowerDriver::Ipmi | PowerDriver::Redfish => {
            let bmc =
                DirectCalls::new(shared, records, node, Priority::Emergency).map_err(failed)?;
            let (limit, has_login_to_spare) =
                (shared.settings().change_timeout, node.logins.is_none());
            let check = IdentityCheck {
                shared,
                records,
                node,
                differs_from_twin: false,
            };
            let result = until_off(&bmc, check, limit, has_login_to_spare).await;
            bmc.close();
            result.map_err(failed)
        }
    }
}

/// Judges whose machine a read shows, as the node's actor would.
struct IdentityCheck<'a> {
    shared: &'a Shared,
    records: &'a ClusterState,
    node: &'a NodeRecord,
    differs_from_twin: bool,
}

impl IdentityCheck<'_> {
    async fn check(&mut self, mut read: PowerRead) -> Result<(), BmcError> {
        let (records, node) = (self.records, self.node);
        if let Some(twin) = twin_in(records, node, &read).filter(|_| !self.differs_from_twin) {
            self.differs_from_twin = Comparison::of(self.shared, node, &twin).await.differ;
        }
        read.differs_from_twin = self.differs_from_twin;
        match records.identify(node, &read) {
            Some(Identity::Other(found)) => Err(node.other_machine_error(found)),
            Some(Identity::Twin(other, found)) => Err(node.twin_error(other, found)),
            _ => Ok(()),
        }
    }
}

/// Repeats the command until the BMC accepts it, and the read until the machine is off.
async fn until_off(
    bmc: &DirectCalls<'_>,
    mut identity: IdentityCheck<'_>,
    limit: Duration,
    mut has_login_to_spare: bool,
) -> Result<(), String> {
    let (deadline, mut is_accepted) = (Instant::now() + limit, false);
    loop {
        let response = bmc.call(Call::ReadPower).await;
        if let Ok(CallResponse::Power(read)) = &response {
            let checked = identity.check(read.clone()).await;
            checked.map_err(|error| error.to_string())?;
        }
        let failure: Option<Failure> = match response {
            Ok(CallResponse::Power(read)) if read.power == PowerReading::Off => return Ok(()),
            Ok(CallResponse::Power(read)) if !is_accepted => {
                let command = BmcCommand::Power(PowerAction::Off);
                let session = read.session.unwrap_or(BmcSession::Unbound);
                let sent = bmc.call(Call::Send { command, session }).await;
                is_accepted = sent.is_ok();
                sent.err()
            }
            other => other.err(),
        };
        let is_late = Instant::now() >= deadline;
        match failure {
            // Some BMCs refuse the right password now and then.
            Some(Failure::Bmc(BmcError::Refused { .. })) if has_login_to_spare => {
                has_login_to_spare = false;
                sleep(POLL_INTERVAL).await;
            }
            Some(failure) if is_late || failure.class() == ErrorClass::NeedsOperator => {
                return Err(failure.to_string());
            }
            None if is_late => return Err(format!("it is not off after {} s", limit.as_secs())),
            _ => sleep(POLL_INTERVAL).await,
        }
    }
}
