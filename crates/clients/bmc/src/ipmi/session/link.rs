//! An open RMCP+ session: its sequence numbers in both directions, privilege level and age.
//! Encrypts and signs requests (`seal`), and verifies and decrypts responses (`open`).
//!
//! Two kinds of numbers are used. The session sequence number counts packets and protects against
//! replays. The request number has six bits and matches a response to its request.

use super::handshake::Opened;
use super::job::SessionIds;
use super::{Discard, Io};
use crate::ipmi::wire::Encode;
use crate::ipmi::wire::bridge::{Bridged, innermost, is_confirmation};
use crate::ipmi::wire::code::CompletionCode;
use crate::ipmi::wire::command::Command;
use crate::ipmi::wire::crypto::TrafficKeys;
use crate::ipmi::wire::message::{CONSOLE_ADDRESS, REQUEST_SEQUENCE_MASK, Request, Response};
use crate::ipmi::wire::packet::{Packet20, PayloadType};
use crate::ipmi::wire::window::SequenceWindow;
use baton_model::driver::ipmi::{Bridge, Privilege};
use baton_model::env::Mono;
use rand::Rng as _;

/// The session is replaced when this many of the 64 request numbers can no longer be used (see
/// `Link::retired`). Until then, more than half of the numbers remain in rotation, so no number is
/// reused too soon.
const RETIRED_MAX: u32 = 32;

/// One open session.
pub(super) struct Link {
    keys: TrafficKeys,
    console_id: u32,
    bmc_id: u32,
    /// Sequence number of the last packet to the BMC; the first one is 1 (§13.6).
    sent: u32,
    window: SequenceWindow,
    /// Number of the current request.
    request: u8,
    /// The number that the current request had at first, before any call of `renumber`.
    first_request: u8,
    /// One bit for each request number under which the current request was sent, if the request is
    /// bridged (forwarded by the BMC to another controller). The bits are cleared when that
    /// controller responds.
    pending: u64,
    /// One bit for each number of an earlier bridged request that got no response. These numbers
    /// are not reused. A late response does not always say which controller (blade) sent it, so it
    /// could be mistaken for the response to a new request with the same number.
    retired: u64,
    /// The privilege level that the session currently has at the BMC.
    pub(super) privilege: Privilege,
    pub(super) opened_at: Mono,
    /// When the last packet from the BMC arrived in this session.
    pub(super) received_at: Mono,
}

impl Link {
    /// Creates the session after a handshake. `ceiling` is the highest privilege level of the
    /// session, as requested in RAKP 1. A session starts at the level User, unless `ceiling` is
    /// lower (§22.18).
    pub(super) fn new(opened: Opened, ceiling: Privilege, now: Mono) -> Self {
        Self {
            keys: opened.keys,
            console_id: opened.console_id,
            bmc_id: opened.bmc_id,
            sent: 0,
            window: SequenceWindow::new(),
            request: 0,
            first_request: 0,
            pending: 0,
            retired: 0,
            privilege: match ceiling {
                Privilege::Callback => Privilege::Callback,
                Privilege::User | Privilege::Operator | Privilege::Administrator => Privilege::User,
            },
            opened_at: now,
            received_at: now,
        }
    }

    pub(super) const fn ids(&self) -> SessionIds {
        SessionIds {
            console: self.console_id,
            bmc: self.bmc_id,
        }
    }

    /// Starts the next request. Responses to earlier requests are no longer accepted.
    pub(super) fn next_request(&mut self) {
        self.retired |= self.pending;
        self.pending = 0;
        self.renumber();
        self.first_request = self.request;
    }

    /// Gives the current request a new number. Responses to its earlier numbers are still accepted.
    pub(super) fn renumber(&mut self) {
        self.request = (1..=REQUEST_SEQUENCE_MASK)
            .map(|step| self.request.wrapping_add(step) & REQUEST_SEQUENCE_MASK)
            .find(|number| !self.is_retired(*number))
            .unwrap_or(self.request);
    }

    const fn is_retired(&self, number: u8) -> bool {
        self.retired & (1 << number) != 0
    }

    pub(super) const fn lacks_numbers(&self) -> bool {
        self.retired.count_ones() >= RETIRED_MAX
    }

    fn is_current(&self, number: u8) -> bool {
        let after_first =
            |number: u8| number.wrapping_sub(self.first_request) & REQUEST_SEQUENCE_MASK;
        after_first(number) <= after_first(self.request) && !self.is_retired(number)
    }

    /// Puts `command` into `io.out` with a new session sequence number and the current request
    /// number. The unchanged request number lets the BMC recognise a retransmission (§6.12.13,
    /// §13.8). The new sequence number keeps the BMC from dropping the packet as a replay.
    pub(super) fn send(&mut self, command: &Command, bridge: Option<Bridge>, io: &mut Io<'_>) {
        let data = command.data();
        let request = Request {
            netfn: command.netfn(),
            lun: 0,
            sequence: self.request,
            requester: CONSOLE_ADDRESS,
            command: command.number(),
            data: data.as_bytes(),
        };
        self.pending |= u64::from(bridge.is_some()) << self.request;
        match bridge {
            Some(bridge) => self.seal(PayloadType::Ipmi, &Bridged(bridge, request), io),
            None => self.seal(PayloadType::Ipmi, &request, io),
        }
    }

    /// Encrypts and signs `body` under the next session sequence number, and puts the packet into
    /// `io.out`.
    pub(super) fn seal(&mut self, kind: PayloadType, body: &impl Encode, io: &mut Io<'_>) {
        // The counter does not wrap in practice: that takes 49 days at one packet per millisecond,
        // and a session lasts an hour.
        self.sent = self.sent.wrapping_add(1).max(1);
        let mut iv = [0; 16];
        io.rng.fill_bytes(&mut iv);
        self.keys
            .seal(io.out, kind, self.bmc_id, self.sent, iv, body);
    }

    /// Verifies a packet, which must have the payload type `kind`, and decrypts it into `clear`.
    /// The packet's sequence number is marked as used only on success.
    pub(super) fn open(
        &mut self,
        packet: &Packet20<'_>,
        kind: PayloadType,
        clear: &mut Vec<u8>,
    ) -> Result<(), Discard> {
        if packet.session != self.console_id || packet.kind != kind {
            return Err(Discard::Unexpected);
        }
        if !self.window.is_fresh(packet.sequence) {
            return Err(Discard::Replayed);
        }
        self.keys.open(packet, clear)?;
        self.window.accept(packet.sequence);
        Ok(())
    }

    /// Decrypts a response and checks that it belongs to `command`. With a `bridge`, the result can
    /// also be a mere confirmation that an intermediate controller forwards the request. Such a
    /// confirmation is the response to Send Message.
    pub(super) fn receive<'a>(
        &mut self,
        packet: &Packet20<'_>,
        command: &Command,
        bridge: Option<Bridge>,
        clear: &'a mut Vec<u8>,
    ) -> Result<Response<'a>, Discard> {
        self.open(packet, PayloadType::Ipmi, clear)?;
        let response = match bridge {
            Some(bridge) => innermost(bridge, clear)?,
            None => Response::decode(clear)?,
        };
        let fits = (response.netfn, response.command) == (command.netfn(), command.number())
            || bridge.is_some() && is_confirmation(&response);
        if !self.is_current(response.sequence) || !fits {
            return Err(Discard::Unexpected);
        }
        if !is_confirmation(&response) && response.code != CompletionCode::TIMEOUT {
            self.pending &= !(1 << response.sequence);
        }
        Ok(response)
    }
}
