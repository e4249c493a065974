//! Reads the UUID of a machine once in each session. No other BMC can continue a session, so the
//! UUID holds for all its requests.

use super::IpmiClient;
use crate::ipmi::session::{Job, SessionIds, errors::ErrorBuilder};
use baton_model::driver::ipmi::IpmiTarget;
use baton_model::machine::{BmcError, Call, CallResponse, ErrorClass, Silence, SystemUuid};
use std::collections::HashMap;
use std::hash::BuildHasher as _;
use std::sync::{Arc, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::time::{Instant, timeout};
use uuid::Uuid;

/// The pause after a failed read, so that one power action waits for the UUID only once.
const RETRY_AFTER: Duration = Duration::from_secs(10);
/// A BMC that has never reported a UUID gets `LONG_RETRY_AFTER` after this many failures in a row.
/// Some ignore a command that they lack, and each attempt then delays a read.
const FAILURES_MAX: u8 = 2;
/// That delays one in 60 reads at the default interval of power sync.
const LONG_RETRY_AFTER: Duration = Duration::from_hours(1);

/// What the last reads of one machine have returned.
#[derive(Clone, Default)]
pub(super) struct KnownUuid {
    /// The session in which `uuid` was read.
    session: Option<SessionIds>,
    uuid: Option<SystemUuid>,
    failure: Option<Box<Failure>>,
}

/// The last of `count` failed reads in a row.
#[derive(Clone)]
struct Failure {
    error: BmcError,
    at: Instant,
    count: u8,
}

impl KnownUuid {
    fn may_read(&self, has_uuid: bool, now: Instant) -> bool {
        self.failure.as_ref().is_none_or(|failure| {
            let is_lacking = !has_uuid && failure.count >= FAILURES_MAX;
            now >= failure.at
                + if is_lacking {
                    LONG_RETRY_AFTER
                } else {
                    RETRY_AFTER
                }
        })
    }

    fn on_failure(&mut self, error: BmcError, at: Instant) {
        let count = self.failure.as_ref().map_or(0, |failure| failure.count);
        let count = count.saturating_add(1);
        self.failure = Some(Box::new(Failure { error, at, count }));
    }
}

impl IpmiClient {
    fn uuids(&self) -> MutexGuard<'_, HashMap<u64, KnownUuid>> {
        self.uuids.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn uuid_key(&self, target: &IpmiTarget) -> u64 {
        self.hasher
            .hash_one((&target.address, target.port, target.bridge))
    }

    pub(super) fn forget_uuid(&self, target: &IpmiTarget) {
        self.uuids().remove(&self.uuid_key(target));
    }

    pub(super) async fn read_uuid(
        &self,
        target: &Arc<IpmiTarget>,
        budget: Duration,
    ) -> Result<Option<SystemUuid>, BmcError> {
        match self.run(target, Job::SystemGuid, budget).await {
            // Most BMCs send the bytes in the order of SMBIOS.
            Ok(reply) => Ok(Uuid::from_slice_le(&reply).ok().and_then(SystemUuid::new)),
            Err(error) if error.class() == ErrorClass::Declined => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// The command for the UUID is optional, so its failure does not fail the read.
    pub(crate) async fn read_power_and_uuid(
        &self,
        target: &Arc<IpmiTarget>,
        budget: Duration,
    ) -> Result<CallResponse, BmcError> {
        let started = Instant::now();
        let mut response = self.call(target, &Call::ReadPower, budget).await?;
        let (key, session) = (self.uuid_key(target), self.session_ids(target));
        let mut known = self.uuids().get(&key).cloned().unwrap_or_default();
        let has_uuid = known.uuid.or(target.system_uuid).is_some();
        let is_current = |known: &KnownUuid| session.is_some() && known.session == session;
        if !is_current(&known) && known.may_read(has_uuid, started) {
            let took = started.elapsed();
            let within = crate::optional_read_limit(took).min(budget.saturating_sub(took));
            // A request that reaches its own deadline would end the session.
            let read = timeout(within, self.read_uuid(target, budget)).await;
            let errors = ErrorBuilder::new(target, Job::SystemGuid);
            match read.unwrap_or_else(|_| Err(errors.silent(within, 1, Silence::Total))) {
                // A BMC that has just restarted will know it soon.
                Ok(None) if has_uuid => return Ok(response),
                Ok(uuid) => (known.session, known.uuid, known.failure) = (session, uuid, None),
                Err(error) => known.on_failure(error, Instant::now()),
            }
            self.uuids().insert(key, known.clone());
        }
        if let CallResponse::Power(read) = &mut response {
            match known.failure {
                Some(failure) => read.uuid_error = has_uuid.then(|| Box::new(failure.error)),
                None => read.uuid = known.uuid,
            }
        }
        Ok(response)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_bmc_that_has_failed_twice_is_asked_again_later_or_if_a_uuid_is_expected() {
        let (mut known, now) = (KnownUuid::default(), Instant::now());
        for is_asked in [true, false] {
            let (bmc, reason) = ("bmc".into(), "no route".into());
            known.on_failure(
                BmcError::Unreachable {
                    bmc,
                    reason,
                    delivery: baton_model::machine::Delivery::Unknown,
                },
                now,
            );
            assert!(!known.may_read(true, now));
            assert_eq!(known.may_read(false, now + RETRY_AFTER), is_asked);
        }
        assert!(known.may_read(true, now + RETRY_AFTER));
        assert!(known.may_read(false, now + LONG_RETRY_AFTER));
    }
}
