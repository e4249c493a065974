//! Replays a transcript of `baton qualify --record`.
//!
//! A conductor's reads differ in number and order from run to run, so only changes move the
//! position in the transcript. A read gets what the real BMC showed at the nearest time after the
//! same change. After a change that the transcript lacks, the ordinary simulation responds, except
//! to the requests that have never succeeded. So a corrected client can go another way.

use baton_model::env::Mono;
use baton_model::qualification::{Check, Verdict};
use baton_model::transcript::{Exchange, Request, Transcript, each_text};
use std::sync::Arc;

/// Chassis Control and Set System Boot Options, by network function and command.
const IPMI_CHANGES: [(u8, u8); 2] = [(0x00, 0x02), (0x00, 0x08)];

/// Removes what differs between two runs: URLs, credentials and the value of `If-Match`.
pub(crate) fn normalize(request: &mut Request) {
    if let Request::Redfish { if_match, body, .. } = request {
        if_match.iter_mut().for_each(String::clear);
        each_text("", body, &mut |name, text| {
            if text.contains("://") || matches!(name, "UserName" | "Password") {
                text.clear();
            }
        });
    }
}

fn is_change(request: &Request) -> bool {
    match request {
        Request::Redfish { method, .. } => method != "GET" && !is_simulated(request),
        Request::Ipmi { netfn, command, .. } => IPMI_CHANGES.contains(&(*netfn, *command)),
    }
}

/// Whether the request concerns sessions, subscriptions or the console, whose ids and state the
/// simulator has to keep itself. Only its failures are replayed.
fn is_simulated(request: &Request) -> bool {
    match request {
        Request::Redfish { path, .. } => {
            path.contains("/Sessions") || path.contains("/Subscriptions")
        }
        Request::Ipmi { netfn, command, .. } => *netfn == 0x06 && (0x38..=0x49).contains(command),
    }
}

fn ends_session(request: &Request) -> bool {
    match request {
        Request::Redfish { method, path, .. } => method == "DELETE" && path.contains("/Sessions/"),
        Request::Ipmi { netfn, command, .. } => (*netfn, *command) == (0x06, 0x3C),
    }
}

fn has_succeeded(exchange: &Exchange) -> bool {
    let status = exchange.response.as_ref().map(|one| one.status);
    match exchange.request {
        Request::Redfish { .. } => matches!(status, Some(200..300)),
        Request::Ipmi { .. } => status == Some(0),
    }
}

/// Whether the simulated machine has to carry out this replayed request too.
pub(crate) fn has_effect(exchange: &Exchange) -> bool {
    has_succeeded(exchange) && is_change(&exchange.request)
}

/// One machine's position in a transcript.
#[derive(Clone, Debug)]
pub(crate) struct Replay {
    transcript: Arc<Transcript>,
    /// The index of the last change, and when it was replayed.
    position: Option<(usize, Mono)>,
    /// Whether a change has come that the transcript lacks.
    has_left: bool,
    /// How many reads have got each response before the first change.
    reads: Vec<u32>,
}

impl Replay {
    pub(crate) fn new(transcript: Arc<Transcript>) -> Self {
        Self {
            reads: vec![0; transcript.exchanges.len()],
            transcript,
            position: None,
            has_left: false,
        }
    }

    /// Returns the recorded verdict. It stands for what the machine has done outside of requests
    /// and responses: events, console output, and the boot of the agent.
    pub(crate) fn verdict(&self, check: Check) -> Option<Verdict> {
        let verdict = self.transcript.verdicts.get(&check).copied();
        verdict.filter(|_| !self.has_left)
    }

    pub(crate) fn has_failed(&self, check: Check) -> bool {
        self.verdict(check) == Some(Verdict::Failed)
    }

    /// Returns the exchange to replay; `None` if the simulation responds.
    pub(crate) fn exchange(&mut self, now: Mono, mut request: Request) -> Option<Exchange> {
        normalize(&mut request);
        let transcript = Arc::clone(&self.transcript);
        let all = &transcript.exchanges;
        if ends_session(&request) {
            let ends = all.iter().filter(|one| ends_session(&one.request));
            let worst = ends.min_by_key(|one| has_succeeded(one));
            return worst
                .filter(|_| self.has_failed(Check::EndSession))
                .cloned();
        }
        let mut same = Vec::from_iter((0..all.len()).filter(|at| all[*at].request == request));
        let has_worked = same.iter().any(|at| has_succeeded(&all[*at]));
        // Such a 401, or the silence of IPMI in the check `end-session`, was meant for a session
        // that had ended, which the simulator sees itself.
        let has_ended_session = self.verdict(Check::EndSession) == Some(Verdict::Passed);
        let is_for_ended_session = |exchange: &Exchange| match &exchange.response {
            Some(response) => response.status == 401,
            None => has_ended_session && matches!(exchange.request, Request::Ipmi { .. }),
        };
        same.retain(|at| !has_worked || !is_for_ended_session(&all[*at]));
        if self.has_failed(Check::PowerState) {
            // The few reads of that check must see each state that the BMC has shown.
            same.dedup_by_key(|at| {
                all[*at]
                    .response
                    .as_ref()
                    .map(|one| (one.status, &one.body))
            });
        }
        let start = self.position.map_or(0, |(last, _)| last + 1);
        let end = (start..all.len()).find(|at| is_change(&all[*at].request));
        let end = end.unwrap_or(all.len());
        let found = if self.has_left || is_simulated(&request) {
            same.last().copied().filter(|_| !has_worked)
        } else if is_change(&request) {
            // A client retries more or less often than the recorded one.
            let repeated = start.checked_sub(1).filter(|last| same.contains(last));
            let later = same.iter().copied().find(|at| *at >= end);
            let found = later.filter(|at| *at == end).or(repeated).or(later);
            (self.position, self.has_left) = (found.map(|at| (at, now)), found.is_none());
            found.or_else(|| same.last().copied().filter(|at| !has_succeeded(&all[*at])))
        } else {
            let (before, _) = same.split_at(same.partition_point(|at| *at < end));
            let (_, current) = before.split_at(before.partition_point(|at| *at < start));
            let due = match self.position {
                Some((last, since)) => {
                    let time = all[last]
                        .at_ms
                        .saturating_add(now.0.saturating_sub(since.0));
                    // A recording does not tell when the state changed between two reads.
                    current
                        .iter()
                        .rev()
                        .min_by_key(|at| all[**at].at_ms.abs_diff(time))
                }
                // Nothing tells when the qualification begins, so the responses take turns.
                None => current.iter().min_by_key(|at| self.reads[**at]),
            };
            let found = *due.or(current.first()).or(before.last()).or(same.first())?;
            self.reads[found] = self.reads[found].saturating_add(1);
            Some(found)
        };
        all.get(found?).cloned()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use baton_model::qualification::Level;
    use baton_model::transcript::Response;
    use serde_json::json;

    fn request(method: &str) -> Request {
        serde_json::from_value(json!({"protocol": "redfish", "method": method, "path": "/"}))
            .unwrap()
    }

    #[test]
    fn reads_follow_the_time_and_a_corrected_client_leaves_the_transcript() {
        let recorded = [
            (0, "GET", 200),
            (10, "POST", 204),
            (20, "GET", 201),
            (510, "GET", 202),
            (520, "GET", 401),
            (900, "PATCH", 400),
        ];
        let exchanges = recorded.map(|(at_ms, method, status)| Exchange {
            discarded: Default::default(),
            login_error: None,
            at_ms,
            request: request(method),
            response: Some(Response {
                status,
                ..Response::default()
            }),
        });
        let mut replay = Replay::new(Arc::new(Transcript {
            level: Level::Boot,
            verdicts: [].into(),
            exchanges: exchanges.into(),
        }));
        for (now, method, expected) in [
            (5000, "GET", Some(200)),
            (6000, "POST", Some(204)),
            (6200, "GET", Some(201)),
            (6499, "GET", Some(202)),
            (9000, "GET", Some(202)),
            (9000, "PATCH", Some(400)),
            (9000, "PUT", None),
            (9000, "GET", None),
            (9000, "PATCH", Some(400)),
        ] {
            let found = replay.exchange(Mono(now), request(method));
            assert_eq!(
                found.map(|one| one.response.unwrap().status),
                expected,
                "{now} {method}"
            );
        }
    }
}
