//! The IPMI front end of a simulated BMC, without sockets: it handles a datagram, updates the BMC's
//! state (`Core`), and produces at most one datagram.
//!
//! It implements RMCP+ with cipher suites 3 and 17, using the same codecs as baton's IPMI client.
//! It supports discovery outside of a session, the Open Session and RAKP exchange with their error
//! responses, and commands inside a session. Inside a session it checks integrity, confidentiality,
//! sequence window and privilege. A datagram that fails a check gets no response, as §13.28
//! requires, and increments the counter `strays`. Section numbers refer to the IPMI 2.0
//! specification, revision 1.1.

mod commands;
mod console;
mod event_log;
mod open;
mod sensors;
mod session;
#[cfg(test)]
mod tests;
mod users;

use super::core::Core;
use super::fault::Repeated;
use baton_bmc::ipmi::wire::code::CompletionCode;
use baton_bmc::ipmi::wire::message::Request;
use baton_bmc::ipmi::wire::packet::{self, AuthType, Packet, Packet15, Packet20, PayloadType};
use baton_model::driver::ipmi::CipherSuite;
use baton_model::env::Mono;
use baton_model::transcript;
use session::{Active, Phase, Session, Sessions};
use std::net::SocketAddr;
use std::time::Duration;

/// The suites a simulated BMC offers, best first.
const SUITES: [CipherSuite; 2] = [CipherSuite::Seventeen, CipherSuite::Three];

/// The IPMI service of one BMC.
#[derive(Default)]
pub struct IpmiService {
    sessions: Sessions,
    serial: console::Serial,
    boot: commands::BootOptions,
}

/// The context of one datagram: its time and sender, and buffers that many BMCs share.
pub struct Exchange<'a> {
    /// The time of arrival.
    pub now: Mono,
    /// Where the datagram came from.
    pub remote: SocketAddr,
    /// Scratch buffer for a decrypted payload; its content is not used between datagrams.
    pub clear: &'a mut Vec<u8>,
    /// The response is appended here.
    pub out: &'a mut Vec<u8>,
}

impl IpmiService {
    /// Handles one datagram, and returns the simulated processing time. The response, if any, is in
    /// `exchange.out`.
    pub fn receive(
        &mut self,
        core: &mut Core,
        datagram: &[u8],
        exchange: &mut Exchange<'_>,
    ) -> Duration {
        let before = exchange.out.len();
        let mut work = Duration::ZERO;
        match packet::decode(datagram) {
            Ok(Packet::Asf(message)) => pong(message, exchange.out),
            Ok(Packet::V15(packet)) => self.outside_v15(core, &packet, exchange),
            Ok(Packet::V20(packet)) => match packet.kind {
                PayloadType::OpenRequest => self.open_request(core, packet.payload, exchange),
                PayloadType::Rakp1 => {
                    work = core.faults.login_time();
                    self.rakp1(core, packet.payload, exchange);
                }
                PayloadType::Rakp3 => self.rakp3(core, packet.payload, exchange),
                PayloadType::Ipmi if packet.session == 0 => {
                    self.outside_v20(core, &packet, exchange);
                }
                PayloadType::Ipmi => work = self.inside(core, &packet, exchange),
                // Return early so that the `strays` counter below is not incremented. That code
                // treats every datagram without a response as invalid. But a serial console packet
                // that only acknowledges data is valid and gets no response.
                PayloadType::Console => return self.inside(core, &packet, exchange),
                PayloadType::OpenResponse
                | PayloadType::Rakp2
                | PayloadType::Rakp4
                | PayloadType::Other(_) => {}
            },
            Err(_) => {}
        }
        if exchange.out.len() == before {
            core.counters.strays += 1;
        }
        work
    }

    /// Whether the boot flags select PXE (IPMI 2.0 table 28-14, parameter 5). Clears the flags
    /// unless they are persistent, or a fault `keeps` them.
    pub(crate) fn boots_over_network(&mut self, core: &Core, keeps: bool) -> bool {
        const VALID: u8 = 0x80;
        const PERSISTENT: u8 = 0x40;
        const DEVICE: u8 = 0x3c;
        const PXE: u8 = 0x04;
        let [flags, device, ..] = self.boot.flags;
        let obeys = self.boot.is_unhandled || !core.personality.needs_unhandled_boot_info();
        if flags & PERSISTENT == 0 && !keeps {
            self.boot = commands::BootOptions::default();
        }
        obeys && flags & VALID != 0 && device & DEVICE == PXE
    }

    /// The boot flags, as the data of boot option parameter 5 (table 28-14).
    #[must_use]
    pub const fn boot_flags(&self) -> [u8; 5] {
        self.boot.flags
    }

    /// The number of IPMI sessions, including those whose handshake is not complete.
    #[must_use]
    pub const fn sessions(&self) -> usize {
        self.sessions.len()
    }

    /// Returns, for each open session, the session id that the BMC assigned, and the user name if
    /// RAKP 1 has already supplied it.
    pub fn each_session(&self) -> impl Iterator<Item = (u32, Option<&str>)> {
        self.sessions.iter().map(|session| {
            let user = match &session.phase {
                Phase::Opened { .. } => None,
                Phase::Proving(proof) => Some(&*proof.user),
                Phase::Active(active) => Some(&*active.user),
            };
            (session.id, user)
        })
    }

    /// Ends every session, as a restart of the BMC does.
    pub fn clear_sessions(&mut self) {
        self.sessions.clear();
    }

    // --- Outside of a session --------------------------------------------------------------------

    fn outside_v15(&self, core: &Core, packet: &Packet15<'_>, exchange: &mut Exchange<'_>) {
        if packet.session != 0 || packet.auth != AuthType::None {
            return; // IPMI 1.5 sessions are not offered
        }
        let Ok(request) = Request::decode(packet.payload) else {
            return;
        };
        let reply = commands::outside(core, &request);
        let response = request.respond(reply.code, reply.data());
        packet::encode_v15(exchange.out, &response);
    }

    fn outside_v20(&self, core: &Core, packet: &Packet20<'_>, exchange: &mut Exchange<'_>) {
        if packet.encrypted || packet.authenticated {
            return;
        }
        let Ok(request) = Request::decode(packet.payload) else {
            return;
        };
        let reply = commands::outside(core, &request);
        let response = request.respond(reply.code, reply.data());
        packet::encode_setup(exchange.out, PayloadType::Ipmi, &response);
    }

    // --- Inside a session ------------------------------------------------------------------------

    fn inside(
        &mut self,
        core: &mut Core,
        packet: &Packet20<'_>,
        exchange: &mut Exchange<'_>,
    ) -> Duration {
        let now = exchange.now;
        core.counters.sessions_expired += self.sessions.expire(now, core.limits.ipmi_idle);
        self.serial.expire(&mut self.sessions);
        let Some(session) = self.sessions.find_mut(packet.session) else {
            return Duration::ZERO;
        };
        let Session {
            phase: Phase::Active(active),
            console_id,
            last_seen,
            id,
        } = session
        else {
            return Duration::ZERO;
        };
        if !active.window.is_fresh(packet.sequence)
            || active.keys.open(packet, exchange.clear).is_err()
            || !active.window.accept(packet.sequence)
        {
            return Duration::ZERO;
        }
        if packet.kind == PayloadType::Console {
            *last_seen = now;
            self.serial.echo(
                core,
                &mut self.sessions,
                packet.session,
                exchange.clear,
                exchange.out,
            );
            return Duration::ZERO;
        }
        let Ok(request) = Request::decode(exchange.clear) else {
            return Duration::ZERO;
        };
        *last_seen = now;
        active.opening = None; // the client has received RAKP 4, so it will not resend RAKP 3
        let (id, console_id) = (*id, *console_id);
        let (mut work, repeated) = core.faults.command_time();
        let key = (request.sequence, request.command);
        active.in_progress.retain(|(_, _, until)| *until > now);
        if repeated == Repeated::Refused
            && active
                .in_progress
                .iter()
                .any(|(number, command, _)| (*number, *command) == key)
        {
            let reply = commands::CommandResponse::code(CompletionCode::DUPLICATE);
            seal(core, active, console_id, &request, &reply, exchange.out);
            return Duration::ZERO;
        }
        if !work.is_zero() {
            active.in_progress.push((key.0, key.1, now + work));
        }
        let client = commands::SessionClient {
            session: id,
            remote: exchange.remote,
        };
        let replayed = core.replay.as_mut().and_then(|replay| {
            let (netfn, command, data) = (request.netfn.0, request.command, request.data.to_vec());
            replay.exchange(
                now,
                transcript::Request::Ipmi {
                    netfn,
                    command,
                    data,
                },
            )
        });
        let mut simulate = || match self.serial.command(id, &request) {
            Some(outcome) => outcome.map_or_else(
                commands::CommandResponse::code,
                commands::CommandResponse::data_of,
            ),
            None => commands::inside(core, now, &request, active, &client, &mut self.boot),
        };
        let mut reply = match replayed {
            None => simulate(),
            Some(replayed) => {
                if crate::replay::has_effect(&replayed) {
                    simulate();
                }
                let Some(response) = replayed.response else {
                    return Duration::ZERO;
                };
                work = Duration::from_millis(response.after_ms);
                let data: Vec<u8> = serde_json::from_value(response.body).unwrap_or_default();
                let mut reply = commands::CommandResponse::data_of(&data);
                reply.code = CompletionCode(u8::try_from(response.status).unwrap_or(u8::MAX));
                reply
            }
        };
        if let Some(fixed) = core.fixed_response
            && fixed.request == (request.netfn.0, request.command)
        {
            reply = commands::CommandResponse::data_of(fixed.data);
            reply.code = fixed.code;
        }
        if let Some(closing) = reply.closes
            && self.sessions.find_mut(closing).is_none()
        {
            reply = commands::CommandResponse::code(CompletionCode::INVALID_SESSION_ID);
        }
        if let Some(Session {
            phase: Phase::Active(active),
            ..
        }) = self.sessions.find_mut(id)
        {
            seal(core, active, console_id, &request, &reply, exchange.out);
        }
        if let Some(closing) = reply.closes {
            self.sessions.remove(closing);
            core.counters.sessions_closed += 1;
        }
        work
    }
}

fn seal(
    core: &mut Core,
    active: &mut Active,
    console_id: u32,
    request: &Request<'_>,
    reply: &commands::CommandResponse,
    out: &mut Vec<u8>,
) {
    active.sequence = active.sequence.wrapping_add(1).max(1);
    active.keys.seal(
        out,
        PayloadType::Ipmi,
        console_id,
        active.sequence,
        core.rng.bytes16(),
        &request.respond(reply.code, reply.data()),
    );
}

/// Responds to an ASF presence ping with a pong (§13.2.3, §13.2.4) that announces IPMI support.
fn pong(message: &[u8], out: &mut Vec<u8>) {
    const ASF_IANA: [u8; 4] = [0x00, 0x00, 0x11, 0xBE];
    if let [0x00, 0x00, 0x11, 0xBE, 0x80, tag, ..] = *message {
        out.extend_from_slice(&[0x06, 0x00, 0xFF, 0x06]);
        out.extend_from_slice(&ASF_IANA);
        out.extend_from_slice(&[0x40, tag, 0x00, 0x10]);
        out.extend_from_slice(&ASF_IANA);
        out.extend_from_slice(&[0, 0, 0, 0, 0x81, 0, 0, 0, 0, 0, 0, 0]);
    }
}
