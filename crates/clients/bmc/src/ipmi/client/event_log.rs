//! Reads and clears the System Event Log (SEL) over IPMI. baton wants only the newest records, but
//! the log cannot be read backwards: each record links only to the next newer one. So baton
//! estimates the id of the record at which to start reading.

use super::sensors::{SensorCall, job, or_empty};
use crate::ipmi::session::{Job, errors::ErrorBuilder};
use crate::ipmi::wire::event::{CLEAR, GET_ENTRY, GET_SUMMARY, RESERVE_LOG, Record, entry};
use crate::ipmi::wire::message::NetFn;
use crate::ipmi::wire::raw::RawCommand;
use crate::ipmi::wire::sensor::NO_RECORD;
use crate::mark::mark_of;
use baton_model::machine::{BmcError, LOG_ENTRIES_MAX, LogPart, LogSource};

/// The special record ids that select the first and the last record.
const FIRST: u16 = 0;
const LAST: u16 = 0xFFFF;

impl SensorCall<'_> {
    /// If `source` names a record, reads that record. Otherwise reads the summary of the log, and
    /// checks whether the summary differs from the one that `source` describes.
    pub(super) async fn read_log(&self, source: &LogSource) -> Result<LogPart, BmcError> {
        let mut part = LogPart::default();
        if let LogSource::Record(id) = *source {
            let (record, next) = self.event(id).await?;
            part.entries.push(entry(&record, self.controller()));
            part.next = (next != NO_RECORD).then_some(LogSource::Record(next));
            return Ok(part);
        }
        // The summary has the number of entries, and the times of the last addition and deletion.
        let summary = match self.request(job(NetFn::STORAGE, GET_SUMMARY, [])).await {
            Err(BmcError::Unsupported { .. }) => return Ok(part),
            result => result?,
        };
        let &[_, low, high] = summary.first_chunk().ok_or_else(|| self.cut_short())?;
        let (total, watch) = (
            u16::from_le_bytes([low, high]),
            LogSource::Summary(mark_of(&summary)),
        );
        if watch != *source {
            part.changed = Some((total.into(), watch));
            if total > 0 {
                part.next = Some(LogSource::Record(self.start_of_newest(total).await?));
            }
        }
        Ok(part)
    }

    /// Estimates the id at which the newest `LOG_ENTRIES_MAX` records start, in a log of `total`
    /// records. Ids usually rise in equal increments, so the increment is calculated from the ids
    /// of the first and the last record. If no record has the estimated id, returns `FIRST`.
    async fn start_of_newest(&self, total: u16) -> Result<u16, BmcError> {
        if total <= LOG_ENTRIES_MAX {
            return Ok(FIRST);
        }
        let id = |([low, high, ..], _): (Record, u16)| u16::from_le_bytes([low, high]);
        let estimate = async {
            let (first, last) = (id(self.event(FIRST).await?), id(self.event(LAST).await?));
            let step = (last.saturating_sub(first) / (total - 1)).max(1);
            self.event(last.saturating_sub(step * (LOG_ENTRIES_MAX - 1)))
                .await
        };
        match estimate.await {
            Err(BmcError::Declined { .. } | BmcError::Unsupported { .. }) => Ok(FIRST),
            result => result.map(id),
        }
    }

    /// Reads a whole record. Unlike a partial read, this needs no Reserve SEL command. Also returns
    /// the id of the next record.
    async fn event(&self, id: u16) -> Result<(Record, u16), BmcError> {
        let [low, high] = id.to_le_bytes();
        let reply = self
            .request(job(NetFn::STORAGE, GET_ENTRY, [0, 0, low, high, 0, 0xFF]))
            .await?;
        let &[low, high, record @ ..] =
            reply.first_chunk::<18>().ok_or_else(|| self.cut_short())?;
        Ok((record, u16::from_le_bytes([low, high])))
    }

    fn cut_short(&self) -> BmcError {
        ErrorBuilder {
            target: self.target,
            operation: "get event log",
        }
        .garbled("the answer is cut short")
    }

    /// Tells the BMC to erase the log. The commands are sent only in the IPMI session to which the
    /// BMC has assigned the id `session`.
    pub(super) async fn clear_log(&self, session: u32) -> Result<(), BmcError> {
        let send = |raw| self.request(Job::Raw(raw, Some(session)));
        let reserved = or_empty(send(RawCommand::new(NetFn::STORAGE, RESERVE_LOG, [])).await)?;
        let [low, high] = reserved.first_chunk().copied().unwrap_or_default();
        send(RawCommand::new(
            NetFn::STORAGE,
            CLEAR,
            [low, high, b'C', b'L', b'R', 0xAA],
        ))
        .await
        .map(drop)
    }
}
