//! Reads the UUID of a machine once in each session. No other BMC can continue a session, so the
//! UUID holds for all its requests.

use super::IpmiClient;
use crate::ipmi::session::{Job, SessionIds};
use baton_model::driver::ipmi::IpmiTarget;
use baton_model::machine::{BmcError, Call, CallResponse, ErrorClass, SystemUuid};
use std::collections::HashMap;
use std::hash::BuildHasher as _;
use std::sync::{Arc, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::time::Instant;
use uuid::Uuid;

/// A BMC that has never reported a UUID is asked only once in `RETRY_AFTER` after this many
/// failures in a row. Some ignore a command that they lack, and each attempt then delays a read.
const FAILURES_MAX: u8 = 2;
/// That delays one in 30 reads at the default interval of power sync.
const RETRY_AFTER: Duration = Duration::from_hours(1);

/// What the last reads of one machine have returned.
#[derive(Clone, Copy, Default)]
pub(super) struct KnownUuid {
    session: Option<SessionIds>,
    uuid: Option<SystemUuid>,
    failures: u8,
    retry_at: Option<Instant>,
}

impl KnownUuid {
    fn needs_read(&self, session: Option<SessionIds>, has_uuid: bool, now: Instant) -> bool {
        (session.is_none() || self.session != session) && (has_uuid || self.retry_at <= Some(now))
    }

    fn on_failure(&mut self, now: Instant) {
        self.failures = self.failures.saturating_add(1);
        self.retry_at = (self.failures >= FAILURES_MAX).then(|| now + RETRY_AFTER);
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

    pub(crate) async fn read_power_and_uuid(
        &self,
        target: &Arc<IpmiTarget>,
        budget: Duration,
    ) -> Result<CallResponse, BmcError> {
        let started = Instant::now();
        let mut response = self.call(target, &Call::ReadPower, budget).await?;
        let (key, session) = (self.uuid_key(target), self.session_ids(target));
        let mut known = self.uuids().get(&key).copied().unwrap_or_default();
        let has_uuid = known.uuid.or(target.system_uuid).is_some();
        if known.needs_read(session, has_uuid, started) {
            match self
                .read_uuid(target, budget.saturating_sub(started.elapsed()))
                .await
            {
                // A BMC that has just restarted will know it soon.
                Ok(None) if has_uuid => return Ok(response),
                Ok(uuid) => {
                    known = KnownUuid {
                        session,
                        uuid,
                        ..KnownUuid::default()
                    }
                }
                Err(error) if has_uuid => return Err(error),
                Err(_) => known.on_failure(started),
            }
            self.uuids().insert(key, known);
        }
        if let CallResponse::Power(read) = &mut response {
            read.uuid = known.uuid;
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
            known.on_failure(now);
            assert_eq!(known.needs_read(None, false, now), is_asked);
        }
        assert!(known.needs_read(None, true, now));
        assert!(known.needs_read(None, false, now + RETRY_AFTER));
    }
}
