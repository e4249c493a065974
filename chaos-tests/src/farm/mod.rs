//! The farm: the simulated machines and their BMCs, which are the ground truth about power.
//!
//! Each machine records every command that reaches it, with the sender and the node's epoch (a
//! number that increases each time another conductor takes over the node). Every power change is
//! logged with its cause. Requests and responses are delayed, a BMC can be made to stop responding,
//! and a conductor can be cut off from all BMCs.
//!
//! There is a safety gap between the end of a conductor's lease (its right to act) and the takeover
//! by another conductor. In this simulation, no command is in flight for longer than that gap.

mod account;
mod machine;
mod port;

pub use account::{Account, FIRST_PASSWORD};
pub use machine::{Machine, Received, Switch};
pub use port::FarmPort;
pub(crate) use port::{address, password, silent};

use crate::timeline::Timeline;
use crate::trace::Trace;
use crate::world::net::Host;
use baton_flows::rng::Rng;
use baton_model::ids::{Epoch, NodeId};
use baton_model::machine::{Health, PowerAction, PowerReading};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use tokio::sync::oneshot;

/// Usual delay between a conductor and a BMC, in milliseconds, one way.
const DELAY_MS: (u64, u64) = (2, 12);

/// One packet in fifty finds the BMC busy and is delayed by `SLOW_MS`. That delay is shorter than
/// the safety gap between the end of a conductor's lease and a takeover.
const SLOW_ONE_IN: u64 = 50;
const SLOW_MS: (u64, u64) = (50, 250);

/// How long a packet between a conductor and a machine takes, in milliseconds.
pub(crate) const fn packet_delay(chance: &mut Rng) -> u64 {
    let mut delay = chance.between(DELAY_MS.0, DELAY_MS.1);
    if chance.below(SLOW_ONE_IN) == 0 {
        delay += chance.between(SLOW_MS.0, SLOW_MS.1);
    }
    delay
}

/// A request to a BMC.
#[derive(Clone, Debug)]
pub(crate) enum BmcRequest {
    /// Reads the power state. Opens a new session if `session` is not open.
    Read {
        session: Option<u32>,
        password: Box<str>,
    },
    /// A power command. It is sent in the BMC session `session`, if the BMC has sessions.
    Act {
        action: PowerAction,
        epoch: Option<Epoch>,
        session: Option<u32>,
    },
    /// Ends a session, regardless of which conductor opened it.
    End { session: u32 },
}

/// The response of a BMC.
#[derive(Clone, Copy, Debug)]
pub(crate) enum BmcResponse {
    Reading {
        reading: PowerReading,
        session: u32,
        health: Option<Health>,
    },
    Done,
    SessionOver,
    Refused,
}

/// Identifies one conductor process.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ProcessId {
    /// The host that the process runs on.
    pub host: Host,
    /// Counts the starts of the conductor on that host: 1 for the first process, 2 after one
    /// restart.
    pub boot: u64,
}

enum Event {
    Request {
        machine: Box<str>,
        from: ProcessId,
        sent: u64,
        request: BmcRequest,
        reply: oneshot::Sender<BmcResponse>,
    },
    Response {
        to: Host,
        response: BmcResponse,
        reply: oneshot::Sender<BmcResponse>,
    },
}

struct Inner {
    due: Timeline<Event>,
    randomness: Rng,
    trace: Trace,
    machines: BTreeMap<Box<str>, Machine>,
    /// Conductors that are cut off from all BMCs.
    cut: BTreeSet<Host>,
}

/// All simulated machines that are only powered on and off, and are never provisioned. Clones share
/// their state.
#[derive(Clone)]
pub struct Farm(Arc<Mutex<Inner>>);

impl Farm {
    /// A farm without machines.
    #[must_use]
    pub fn new(randomness: Rng, trace: Trace) -> Self {
        Self(Arc::new(Mutex::new(Inner {
            due: Timeline::default(),
            randomness,
            trace,
            machines: BTreeMap::new(),
            cut: BTreeSet::new(),
        })))
    }

    fn inner(&self) -> MutexGuard<'_, Inner> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Adds a machine whose BMC has this `address`.
    pub fn add(&self, address: &str, node: NodeId, on: bool) {
        let mut inner = self.inner();
        let chance = inner.randomness.child(address);
        inner
            .machines
            .insert(address.into(), Machine::new(node, on, chance));
    }

    /// Advances all machines to `now`, and delivers the packets that are due.
    pub fn deliver(&self, now: u64) {
        let mut inner = self.inner();
        inner.due.advance(now);
        let trace = inner.trace.clone();
        for machine in inner.machines.values_mut() {
            machine.settle(now, &trace);
        }
        while let Some(event) = inner.due.take_due() {
            inner.arrive(event);
        }
    }

    /// The addresses of all machines.
    #[must_use]
    pub fn addresses(&self) -> Vec<Box<str>> {
        self.inner().machines.keys().cloned().collect()
    }

    /// Calls the closure with the machine at this address, if there is one.
    pub fn with_machine<R>(&self, address: &str, look: impl FnOnce(&Machine) -> R) -> Option<R> {
        self.inner().machines.get(address).map(look)
    }

    /// Returns a copy of every machine.
    #[must_use]
    pub fn machines(&self) -> Vec<Machine> {
        self.inner().machines.values().cloned().collect()
    }

    // --- Faults ----------------------------------------------------------------------------------

    /// Presses the power button of a machine.
    pub fn press(&self, address: &str) {
        let mut inner = self.inner();
        let (now, trace) = (inner.due.now(), inner.trace.clone());
        if let Some(machine) = inner.machines.get_mut(address) {
            machine.press(now, &trace);
        }
    }

    /// The BMC of a machine reports a cooling fault from now on.
    pub fn overheat(&self, address: &str) {
        if let Some(machine) = self.inner().machines.get_mut(address) {
            machine.health = Some(Health::Critical);
        }
    }

    /// Makes a BMC stop responding, or respond again.
    pub fn set_silent(&self, address: &str, silent: bool) {
        if let Some(machine) = self.inner().machines.get_mut(address) {
            machine.silent = silent;
        }
    }

    /// Changes the password on a BMC.
    pub fn set_password(&self, address: &str, password: &str) {
        if let Some(machine) = self.inner().machines.get_mut(address) {
            machine.account.set_password(password);
        }
    }

    /// Cuts a conductor off from all BMCs, or reconnects it.
    pub fn set_cut(&self, host: Host, cut: bool) {
        let mut inner = self.inner();
        if cut {
            inner.cut.insert(host);
        } else {
            inner.cut.remove(&host);
        }
    }

    /// Whether this conductor is cut off from all BMCs.
    #[must_use]
    pub fn is_cut(&self, host: Host) -> bool {
        self.inner().cut.contains(&host)
    }

    // --- Requests and responses ------------------------------------------------------------------

    pub(crate) fn request(
        &self,
        from: ProcessId,
        machine: &str,
        request: BmcRequest,
    ) -> oneshot::Receiver<BmcResponse> {
        let (reply, response) = oneshot::channel();
        let mut inner = self.inner();
        let sent = inner.due.now();
        inner.send(Event::Request {
            machine: machine.into(),
            from,
            sent,
            request,
            reply,
        });
        response
    }

    pub(crate) fn node_at(&self, address: &str) -> Option<NodeId> {
        self.with_machine(address, |machine| machine.node)
    }
}

impl Inner {
    fn send(&mut self, event: Event) {
        let delay = packet_delay(&mut self.randomness);
        self.due.send(delay, event);
    }

    /// Delivers a packet. As with UDP, an undeliverable packet is dropped, and the caller times
    /// out.
    fn arrive(&mut self, event: Event) {
        match event {
            Event::Request {
                machine,
                from,
                sent,
                request: question,
                reply,
            } => {
                if self.cut.contains(&from.host) {
                    return;
                }
                let (now, trace) = (self.due.now(), self.trace.clone());
                let Some(known) = self.machines.get_mut(&machine) else {
                    return;
                };
                if matches!(question, BmcRequest::Read { .. }) {
                    known.calls.push((now, from.host));
                }
                if known.silent {
                    return;
                }
                let response = match question {
                    BmcRequest::Read { session, password }
                        if !session.is_some_and(|session| known.has_session(session))
                            && !known.account.log_in(&password, now) =>
                    {
                        trace.log(format_args!(
                            "BMC {machine} refuses the login of conductor {}",
                            from.host
                        ));
                        BmcResponse::Refused
                    }
                    BmcRequest::Read { session, .. } => {
                        known.record_read(from.host, now);
                        BmcResponse::Reading {
                            reading: known.reading(),
                            session: known.session(session),
                            health: known.health,
                        }
                    }
                    BmcRequest::Act {
                        action,
                        epoch,
                        session,
                    } => {
                        if session.is_some_and(|session| !known.has_session(session)) {
                            trace.log(format_args!(
                                "BMC {machine} refuses `{action}` of conductor {}: its session has ended",
                                from.host
                            ));
                            BmcResponse::SessionOver
                        } else {
                            let received = Received {
                                sent,
                                arrived: now,
                                from,
                                epoch,
                                action,
                            };
                            known.command(received, &trace);
                            BmcResponse::Done
                        }
                    }
                    BmcRequest::End { session } => {
                        known.end_session(session);
                        trace.log(format_args!(
                            "conductor {} ends session {session} of BMC {machine}",
                            from.host
                        ));
                        BmcResponse::Done
                    }
                };
                self.send(Event::Response {
                    to: from.host,
                    response,
                    reply,
                });
            }
            Event::Response {
                to,
                response: answer,
                reply,
            } => {
                if !self.cut.contains(&to) {
                    // The caller may have timed out or died.
                    reply.send(answer).ok();
                }
            }
        }
    }
}
