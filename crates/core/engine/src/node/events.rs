//! Redfish events: gets a stream or a subscription, restores it, and turns events into reads of the
//! power state (ADR 48).
//!
//! An *extra read* is a read of power sync outside its schedule. It follows an event, or a time in
//! which events may have been missed. Each attempt to get events follows a successful read and uses
//! its BMC session, so only reads log in.

use super::{NodeCore, READ_LOST_AFTER, ReadPurpose};
use crate::interface::{CallError, Context, Effect};
use crate::pool::Priority;
use baton_model::env::Mono;
use baton_model::hardware::PowerDriver;
use baton_model::ids::Ticket;
use baton_model::machine::{BmcSession, Call, CallResponse, Coverage, EventRequest, EventSource};
use baton_model::node::provision::ProvisionState;
use std::borrow::Cow;
use std::time::Duration;
use uuid::Uuid;

/// The events of one node cause ten reads at once, and then one in five seconds. A BMC reports a
/// boot with a handful of events, and needs up to a second for a read.
const NODE_RATE: (u32, Duration) = (10, Duration::from_secs(5));

/// The events of all nodes of a conductor cause 1000 reads at once, which is a power loss in 25
/// racks, and then 500 a second, which is the regular power sync of 60,000 nodes.
const CONDUCTOR_RATE: (u32, Duration) = (1000, Duration::from_millis(2));

/// An event that would wait longer is dropped: on average, the scheduled read comes sooner.
const WAIT_MAX: Duration = Duration::from_secs(60);

/// The delays before the attempts after a failure. Later attempts follow the scheduled reads: a BMC
/// that is still away probably restarts, and may refuse logins just after that.
const RETRIES_S: [u64; 5] = [1, 2, 4, 8, 16];

/// A stream that ends sooner counts as a failure. OpenBMC accepts one stream too many, and closes
/// it at once.
const STREAM_MIN: Duration = Duration::from_secs(60);

/// After this many short streams in a row, a subscription is tried, if the options allow one.
const SHORT_STREAMS_MAX: u8 = 3;

/// After this many failures in a row, baton believes a BMC that declines: the quick attempts, and
/// five scheduled reads, which by default outlast a restart of the BMC.
const FAILURES_MAX: u8 = 10;

/// The delay after [`EventSource::Unavailable`], whose cause an operator may remove.
const UNAVAILABLE_FOR: Duration = Duration::from_hours(1);

/// The delay after [`EventSource::NotOffered`], which only new firmware changes.
const NOT_OFFERED_FOR: Duration = Duration::from_hours(24);

/// A token bucket, stored as the time at which it is full again.
#[derive(Clone, Copy, Debug, Default)]
struct Bucket(Mono);

impl Bucket {
    /// Takes a token, and returns when it may be used; `None` if that is too late.
    fn reserve(&mut self, now: Mono, (burst, every): (u32, Duration)) -> Option<Mono> {
        let at = now.max(self.0 - every * (burst - 1));
        (at.since(now) <= WAIT_MAX).then(|| {
            self.0 = self.0.max(now) + every;
            at
        })
    }
}

/// Limits the reads that the events of all nodes of a conductor cause.
#[derive(Debug, Default)]
pub struct EventLimit(Bucket);

impl EventLimit {
    /// Returns when one more read may begin; `None` if its event is to be dropped.
    pub fn reserve(&mut self, now: Mono) -> Option<Mono> {
        self.0.reserve(now, CONDUCTOR_RATE)
    }
}

#[derive(Clone, Debug)]
enum Stage {
    /// The next attempt follows the first successful read from this time on.
    Waiting(Mono),
    /// That read has succeeded.
    Ready,
    /// The call is in flight. At this time its response counts as lost.
    Calling(Ticket, Mono),
    /// The actor opens or reads the stream.
    Streaming {
        ticket: Ticket,
        path: Box<str>,
        since: Mono,
    },
}

/// The state of a Redfish node that this conductor has read, and whose events it wants.
#[derive(Clone, Debug)]
pub(super) struct Events {
    stage: Stage,
    coverage: Coverage,
    /// Why there are no events.
    problem: Option<Cow<'static, str>>,
    /// The secret in the destination of the subscription.
    token: Uuid,
    /// Failed attempts in a row.
    failures: u8,
    short_streams: u8,
    received: u16,
    /// Whether events have worked since baton last gave up.
    has_worked: bool,
    /// When the extra read for the next attempt is due.
    retry_at: Option<Mono>,
    /// When the extra read for an event is due.
    read_at: Option<Mono>,
    bucket: Bucket,
    /// When the last extra read is repeated, and why. An event or another read cancels that.
    again: Option<(Mono, ReadPurpose)>,
    /// The kind of the current or last read of power sync.
    reading: Reading,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Reading {
    Scheduled,
    Extra,
}

impl Events {
    /// Schedules the next attempt after one that may work soon.
    fn fail(&mut self, now: Mono, problem: String) {
        let delay = RETRIES_S.get(usize::from(self.failures));
        self.retry_at = delay.map(|seconds| now + Duration::from_secs(*seconds));
        self.failures = self.failures.saturating_add(1);
        self.stage = Stage::Waiting(self.retry_at.unwrap_or(now));
        (self.coverage, self.problem) = (Coverage::Polling, Some(problem.into()));
    }

    /// Schedules the next attempt after one that is not worth repeating before `pause` has
    /// passed. If events have worked, the BMC may only be restarting.
    fn give_up(&mut self, now: Mono, pause: Duration, problem: Cow<'static, str>) {
        if self.has_worked && self.failures < FAILURES_MAX {
            return self.fail(now, problem.into_owned());
        }
        (self.failures, self.short_streams, self.has_worked) = (0, 0, false);
        self.stage = Stage::Waiting(now + pause);
        (self.coverage, self.problem) = (Coverage::Polling, Some(problem));
    }

    /// Schedules the next attempt after a stream has ended, or could not be opened.
    fn retry_stream(&mut self, now: Mono, problem: String) {
        if self.has_worked || self.failures < FAILURES_MAX {
            self.fail(now, problem);
        } else {
            self.give_up(now, UNAVAILABLE_FOR, problem.into());
        }
    }

    /// Notes that events arrive from now on, and reads what has happened before.
    fn begin(&mut self, now: Mono, coverage: Coverage) {
        (self.coverage, self.problem, self.has_worked) = (coverage, None, true);
        self.read_at = Some(now);
    }

    /// Returns when the next extra read is due.
    pub(super) fn wake_at(&self) -> Option<Mono> {
        let again = self.again.map(|(at, _)| at);
        [self.read_at, self.retry_at, again]
            .into_iter()
            .flatten()
            .min()
    }
}

impl NodeCore {
    /// Returns how this conductor learns of a power change at the machine.
    #[must_use]
    pub fn coverage(&self) -> Coverage {
        let events = self.events.as_ref();
        events.map_or(Coverage::Polling, |events| events.coverage)
    }

    pub(super) fn event_problem(&self) -> Option<Box<str>> {
        self.events.as_ref()?.problem.as_deref().map(Into::into)
    }

    /// Counts an event, whether or not it causes a read.
    pub fn count_event(&mut self) {
        if let Some(events) = &mut self.events {
            events.received = events.received.wrapping_add(1);
        }
    }

    pub(super) fn events_received(&self) -> u16 {
        self.events.as_ref().map_or(0, |events| events.received)
    }

    /// Returns the ticket and the path of the stream that the actor has to keep open.
    #[must_use]
    pub fn event_stream(&self) -> Option<(Ticket, &str)> {
        match &self.events.as_ref()?.stage {
            Stage::Streaming { ticket, path, .. } => Some((*ticket, path)),
            _ => None,
        }
    }

    /// Whether a pushed event with this token comes from the current subscription.
    #[must_use]
    pub fn is_event_token(&self, token: Uuid) -> bool {
        let events = self.events.as_ref();
        events.is_some_and(|events| events.token.as_u128() == token.as_u128())
    }

    /// Whether an event would cause a read. It would not if one is waiting already.
    #[must_use]
    pub fn wants_event(&self) -> bool {
        let events = self.events.as_ref();
        events.is_some_and(|events| events.read_at.is_none())
    }

    fn are_events_wanted(&self, context: Context<'_>) -> bool {
        let (node, settings) = (&self.record, context.settings);
        (settings.event_streams || settings.event_url.is_some())
            && settings.sync_interval.is_some()
            && context.is_owner
            && !node.maintenance
            && node.provision_state != ProvisionState::Enroll
            && PowerDriver::of(node) == PowerDriver::Redfish
            // While there are two passwords, the BMC session is replaced every few seconds.
            && self.password_stage().is_none()
    }

    /// Gives up the stream, and forgets the subscription, if the node needs neither any more.
    pub(super) fn drop_unwanted_events(&mut self, context: Context<'_>) {
        if self.events.is_some() && !self.are_events_wanted(context) {
            self.events = None;
        }
    }

    /// Allows the next attempt if it is due. Runs after each successful read of the power state.
    pub(super) fn allow_event_call(&mut self, context: Context<'_>) {
        if self.events.is_none() && self.are_events_wanted(context) {
            let [high, low] = context.event_randomness;
            self.events = Some(Box::new(Events {
                stage: Stage::Ready,
                coverage: Coverage::Polling,
                problem: None,
                token: Uuid::from_u64_pair(high, low),
                failures: 0,
                short_streams: 0,
                received: 0,
                has_worked: false,
                retry_at: None,
                read_at: None,
                bucket: Bucket::default(),
                again: None,
                reading: Reading::Scheduled,
            }));
        }
        let Some(events) = &mut self.events else {
            return;
        };
        events.again = None;
        if let Stage::Waiting(due) | Stage::Calling(_, due) = events.stage
            && due <= context.now
            // A subscription that has just delivered an event needs no check.
            && (events.coverage == Coverage::Polling || events.reading == Reading::Scheduled)
        {
            (events.stage, events.retry_at) = (Stage::Ready, None);
        }
    }

    /// Makes the next attempt, or else the next extra read, if one is due. Runs while the core is
    /// idle and no scheduled read is due.
    pub(super) fn advance_events(&mut self, context: Context<'_>, out: &mut Vec<Effect>) {
        let (now, settings) = (context.now, context.settings);
        let Some(events) = &mut self.events else {
            return;
        };
        if matches!(events.stage, Stage::Ready) {
            match self.contact.session(now) {
                Some(BmcSession::Redfish(session)) => {
                    let (node, url) = (self.record.id, settings.event_url.as_deref());
                    let call = Call::WatchEvents(Box::new(EventRequest {
                        node,
                        session,
                        wants_stream: settings.event_streams
                            && (url.is_none() || events.short_streams < SHORT_STREAMS_MAX),
                        destination: url
                            .map(|url| EventRequest::destination(url, node, events.token)),
                    }));
                    let ticket = self.contact.call(call, Priority::Sensors, out);
                    events.stage = Stage::Calling(ticket, now + READ_LOST_AFTER);
                }
                // With basic authentication, each request would be a login that can be refused.
                Some(_) => {
                    events.give_up(now, Duration::ZERO, "events need a Redfish session".into())
                }
                None => events.stage = Stage::Waiting(now),
            }
        }
        let is_due = |at: &mut Mono| *at <= now;
        let is_retry = events.retry_at.take_if(is_due).is_some();
        let is_event = events.read_at.take_if(is_due).is_some();
        let again = events.again.take_if(|(at, _)| *at <= now);
        let purpose = again.map_or(ReadPurpose::Sync, |(_, purpose)| purpose);
        if (is_retry || is_event || again.is_some()) && context.is_synced(&self.record) {
            events.reading = Reading::Extra;
            self.read(context, purpose, out);
        }
    }

    pub(super) fn is_event_call(&self, ticket: Ticket) -> bool {
        let stage = self.events.as_ref().map(|events| &events.stage);
        matches!(stage, Some(Stage::Calling(sent, _)) if *sent == ticket)
    }

    /// Handles the response to [`Call::WatchEvents`].
    pub(super) fn on_event_call(
        &mut self,
        now: Mono,
        ticket: Ticket,
        result: Result<CallResponse, CallError>,
    ) {
        let Some(events) = &mut self.events else {
            return;
        };
        let source = match result {
            Ok(CallResponse::Events(source)) => source,
            Ok(_) => EventSource::NotOffered,
            Err(error) if error.is_transient() => return events.fail(now, error.to_string()),
            // The sync pool had no room for the call. Extra reads would leave it even less.
            Err(error) if error.bmc().is_none() => {
                events.stage = Stage::Waiting(now);
                if events.coverage == Coverage::Polling {
                    events.problem = Some(error.to_string().into());
                }
                return;
            }
            Err(error) => EventSource::Unavailable(error.to_string().into()),
        };
        // If there is no subscription either, the next attempt is a stream again.
        if matches!(
            source,
            EventSource::NotOffered | EventSource::Unavailable(_)
        ) && std::mem::take(&mut events.short_streams) >= SHORT_STREAMS_MAX
        {
            let problem = events.problem.take().unwrap_or_default();
            return events.retry_stream(now, problem.into_owned());
        }
        match source {
            EventSource::Stream(path) => {
                let since = now;
                events.coverage = Coverage::Polling;
                events.stage = Stage::Streaming {
                    ticket,
                    path,
                    since,
                };
            }
            EventSource::Subscription { is_new } => {
                if is_new || events.coverage == Coverage::Polling {
                    events.begin(now, Coverage::Subscription);
                }
                (events.stage, events.failures) = (Stage::Waiting(now), 0);
            }
            EventSource::NotOffered => {
                let problem = "the BMC offers no event stream";
                events.give_up(now, NOT_OFFERED_FOR, problem.into());
            }
            EventSource::Unavailable(reason) => {
                events.give_up(now, UNAVAILABLE_FOR, reason.into_string().into());
            }
        }
    }

    /// Handles [`Input::Stream`](crate::interface::Input::Stream).
    pub(super) fn on_stream(&mut self, now: Mono, of: Ticket, state: Result<(), Box<str>>) {
        if let Some(events) = &mut self.events
            && let Stage::Streaming { ticket, since, .. } = events.stage
            && ticket == of
        {
            let Err(reason) = state else {
                return events.begin(now, Coverage::Stream);
            };
            if events.coverage == Coverage::Stream && now.since(since) >= STREAM_MIN {
                (events.failures, events.short_streams) = (0, 0);
            } else {
                events.short_streams = events.short_streams.saturating_add(1);
            }
            events.retry_stream(now, reason.into());
        }
    }

    /// Handles [`Input::Event`](crate::interface::Input::Event).
    pub(super) fn on_event(&mut self, now: Mono, not_before: Mono) {
        if let Some(events) = &mut self.events
            && events.read_at.is_none()
        {
            let at = events.bucket.reserve(now, NODE_RATE);
            (events.read_at, events.again) = (at.map(|at| at.max(not_before)), None);
        }
    }

    /// Repeats the extra read that has just ended, unless the read for another event is waiting.
    pub(super) fn read_again(&mut self, at: Mono, purpose: ReadPurpose) {
        if let Some(events) = &mut self.events
            && events.read_at.is_none()
        {
            events.again = Some((at, purpose));
        }
    }

    /// Notes that a scheduled read begins.
    pub(super) fn end_extra_reads(&mut self, now: Mono) {
        if let Some(events) = &mut self.events {
            events.reading = Reading::Scheduled;
            // An unconfirmed change counts as a waiting event: the stream has not missed it.
            if let Some((_, ReadPurpose::Confirm(_))) = events.again.take() {
                events.read_at.get_or_insert(now);
            }
        }
    }

    /// Whether the current read of power sync is an extra read, or confirms one.
    pub(super) fn is_extra_read(&self) -> bool {
        let events = self.events.as_ref();
        events.is_some_and(|events| events.reading != Reading::Scheduled)
    }

    /// Schedules the next attempt, if the read that has failed was meant to allow one.
    pub(super) fn on_extra_read_failed(&mut self, now: Mono, error: &str) {
        if let Some(events) = &mut self.events
            && events.failures > 0
            && matches!(events.stage, Stage::Waiting(due) if due <= now)
        {
            events.fail(now, error.into());
        }
    }

    /// Replaces a stream that has not reported the change that a scheduled read has found. BMCs
    /// send no heartbeats on streams, so a dead one looks like a quiet one until then.
    pub(super) fn replace_dead_stream(&mut self, now: Mono) {
        if let Some(events) = &mut self.events
            && (events.coverage, events.reading) == (Coverage::Stream, Reading::Scheduled)
            && events.read_at.is_none()
        {
            events.failures = 0;
            events.fail(now, "the event stream has missed a power change".into());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_flood_from_all_nodes_is_spread_out_and_its_backlog_is_bounded() {
        let (mut limit, now) = (EventLimit::default(), Mono(5000));
        let times: Vec<Mono> = (0..100_000).filter_map(|_| limit.reserve(now)).collect();
        let within = |ms| times.iter().filter(|at| at.0 <= now.0 + ms).count();
        assert_eq!((within(0), within(1000)), (1000, 1500));
        assert_eq!(times.last(), Some(&(now + WAIT_MAX)));
        let later = now + WAIT_MAX * 2;
        assert_eq!(limit.reserve(later), Some(later));
    }
}
