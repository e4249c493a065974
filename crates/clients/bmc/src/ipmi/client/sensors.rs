//! Sensors over IPMI: one call fetches one sensor data record, or reads one sensor.

use super::IpmiClient;
use crate::hazards;
use crate::ipmi::session::{Job, Reply, errors::ErrorBuilder};
use crate::ipmi::wire::message::{BMC_ADDRESS, NetFn};
use crate::ipmi::wire::raw::RawCommand;
use crate::ipmi::wire::sensor::{
    COMPACT, FULL, GET_READING, GET_RECORD, HEADER_BYTES, NO_RECORD, RECORD_BYTES_MAX, RESERVE,
    SensorRecord,
};
use baton_model::driver::ipmi::IpmiTarget;
use baton_model::machine::{BmcError, ErrorClass, Faults, SensorPart, SensorSource};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, timeout_at};

/// Number of bytes of a record that are requested at once. A piece of this size fits into the
/// smallest message that a BMC must handle (IPMI 2.0 §6.14).
const PIECE_BYTES: u8 = 16;

/// How often a sensor is tried before a start. A BMC is often busy for one request.
const ATTEMPTS_MAX: usize = 3;

/// The context of one BMC call that reads sensors or accesses the event log. All IPMI requests of
/// the call share one deadline.
pub(super) struct SensorCall<'a> {
    client: &'a IpmiClient,
    pub(super) target: &'a Arc<IpmiTarget>,
    deadline: Instant,
}

impl<'a> SensorCall<'a> {
    pub(super) fn new(
        client: &'a IpmiClient,
        target: &'a Arc<IpmiTarget>,
        budget: Duration,
    ) -> Self {
        Self {
            client,
            target,
            deadline: Instant::now() + budget,
        }
    }

    /// Reads one sensor, or fetches one sensor data record, depending on `source`. After a fetch,
    /// the result lists what the caller should read next: the sensor that the record describes, and
    /// the next record.
    pub(super) async fn read(&self, source: &SensorSource) -> Result<SensorPart, BmcError> {
        let id = match source {
            SensorSource::Described(record) => return self.reading(record).await,
            SensorSource::Record(id) => *id,
            SensorSource::All
            | SensorSource::Resource(_)
            | SensorSource::AllChassis
            | SensorSource::Meters(_)
            | SensorSource::Chassis { .. } => 0,
        };
        let (record, next) = match self.record(id).await {
            // `record` first reserves the repository of sensor data records. If another client then
            // reserves the repository too, our reservation is cancelled and the BMC declines the
            // read. So try once more.
            Err(BmcError::Declined { .. }) => self.record(id).await?,
            result => result?,
        };
        let mut part = SensorPart::default();
        if SensorRecord::decode(&record, self.controller()).is_some() {
            part.more.push(SensorSource::Described(record.into()));
        }
        part.more
            .extend((next != NO_RECORD).then_some(SensorSource::Record(next)));
        Ok(part)
    }

    /// Reads all sensors that respond before `deadline`. Many BMCs fail to read some while the
    /// machine is off, and some have no sensors at all.
    pub(super) async fn read_hazards(&self, deadline: Instant) -> Result<Faults, BmcError> {
        let (mut sources, mut faults) = (vec![SensorSource::All], Faults::default());
        let mut done = 0;
        while let Some(source) = sources.get(done).cloned()
            && done < hazards::SOURCES_MAX
            && let Ok(result) = timeout_at(deadline, self.read(&source)).await
        {
            done += 1;
            match result {
                Ok(mut part) => {
                    part.more.retain(|more| !sources.contains(more));
                    sources.append(&mut part.more);
                    faults.sensors.append(&mut part.sensors);
                }
                Err(error @ BmcError::Refused { .. }) => return Err(error),
                Err(error) if error.class() != ErrorClass::Transient => {}
                Err(_) if sources.iter().filter(|one| **one == source).count() < ATTEMPTS_MAX => {
                    sources.push(source);
                }
                Err(_) => faults.has_gaps = true,
            }
        }
        faults.has_gaps |= done < sources.len();
        faults.sensors = hazards::without_summary(faults.sensors);
        Ok(faults)
    }

    /// Returns the address of the controller that gets the requests: the target of IPMI bridging if
    /// that is configured, otherwise the BMC.
    pub(super) fn controller(&self) -> u8 {
        self.target
            .bridge
            .map_or(BMC_ADDRESS, |bridge| bridge.target.address)
    }

    async fn reading(&self, record: &[u8]) -> Result<SensorPart, BmcError> {
        let mut part = SensorPart::default();
        if let Some(record) = SensorRecord::decode(record, self.controller()) {
            let reading = self
                .request(job(NetFn::SENSOR, GET_READING, [record.number]))
                .await;
            part.sensors.push(record.sensor(&or_empty(reading)?));
        }
        Ok(part)
    }

    /// Fetches a sensor data record, and the id of the next record. If the record does not describe
    /// a sensor, only its header is fetched.
    async fn record(&self, id: u16) -> Result<(Vec<u8>, u16), BmcError> {
        let reserved = or_empty(self.request(job(NetFn::STORAGE, RESERVE, [])).await)?;
        let [r0, r1] = reserved.first_chunk().copied().unwrap_or_default();
        let [id0, id1] = id.to_le_bytes();
        let (mut record, mut offset, mut length) = (Vec::new(), 0, HEADER_BYTES);
        loop {
            let count = PIECE_BYTES.min(length - offset);
            let job = job(
                NetFn::STORAGE,
                GET_RECORD,
                [r0, r1, id0, id1, offset, count],
            );
            let reply = self.request(job).await?;
            let Some((next, piece)) = reply.split_first_chunk() else {
                return Err(ErrorBuilder::new(self.target, job)
                    .garbled(format!("record {id} is cut short")));
            };
            record.extend(piece.iter().take(count.into()));
            offset += count;
            if let [_, _, _, FULL | COMPACT, rest] = *record {
                length = HEADER_BYTES.saturating_add(rest).min(RECORD_BYTES_MAX);
            }
            // An HP DL585 G7 has a record that is shorter than its header says.
            if offset >= length || piece.len() < count.into() {
                return Ok((record, u16::from_le_bytes(*next)));
            }
        }
    }

    pub(super) async fn request(&self, job: Job) -> Result<Reply, BmcError> {
        let remaining = self.deadline.saturating_duration_since(Instant::now());
        self.client.run(self.target, job, remaining).await
    }
}

pub(super) fn job<const N: usize>(netfn: NetFn, number: u8, data: [u8; N]) -> Job {
    Job::Sensors(RawCommand::new(netfn, number, data))
}

/// Turns the errors `Declined` and `Unsupported` into an empty reply. Used for two kinds of request
/// that a working BMC can reject. One is reserving the sensor repository or the event log, which is
/// optional in IPMI. The other is reading the sensor of an empty hardware slot.
pub(super) fn or_empty(result: Result<Reply, BmcError>) -> Result<Reply, BmcError> {
    match result {
        Err(BmcError::Declined { .. } | BmcError::Unsupported { .. }) => Ok(Reply::default()),
        other => other,
    }
}
