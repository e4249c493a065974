//! The serial console of a simulated machine (Serial over LAN; IPMI 2.0 §15, §24). Only one IPMI
//! session can use the console at a time.

use super::session::{Phase, Sessions};
use crate::core::Core;
use crate::serial::echo_of;
use baton_bmc::ipmi::wire::code::CompletionCode;
use baton_bmc::ipmi::wire::console::ConsolePacket;
use baton_bmc::ipmi::wire::message::{NetFn, Request};
use baton_bmc::ipmi::wire::packet::PayloadType;
use baton_bmc::ipmi::wire::raw::RawCommand;
use baton_model::qualification::Check;

/// Maximum number of typed characters that the BMC accepts from one packet. The limit is small,
/// like a UART's buffer, so that clients have to resend the remaining characters.
const KEYS_MAX: usize = 8;
/// The completion code for activating a console that is already active, or deactivating one that is
/// already inactive (§24.1, §24.2).
const ALREADY: CompletionCode = CompletionCode(0x80);
/// The response to Activate Payload: packets of 255 bytes both ways, port 623, no VLAN.
const ACTIVATED: [u8; 12] = [0, 0, 0, 0, 0xFF, 0, 0xFF, 0, 0x6F, 0x02, 0xFF, 0xFF];

/// The id of the IPMI session that is using the console, if any.
#[derive(Default)]
pub(super) struct Serial(Option<u32>);

impl Serial {
    /// Frees the console if the session that activated it has ended.
    pub(super) fn expire(&mut self, sessions: &mut Sessions) {
        self.0.take_if(|id| sessions.find_mut(*id).is_none());
    }

    /// Handles Activate Payload and Deactivate Payload; returns `None` for other commands.
    pub(super) fn command(
        &mut self,
        session: u32,
        request: &Request<'_>,
    ) -> Option<Result<&'static [u8], CompletionCode>> {
        let is = |raw: RawCommand| request.netfn == NetFn::APP && request.command == raw.number;
        if is(RawCommand::DEACTIVATE_CONSOLE) {
            return Some(self.0.take().map(|_| &[][..]).ok_or(ALREADY));
        }
        is(RawCommand::ACTIVATE_CONSOLE).then(|| match self.0 {
            Some(_) => Err(ALREADY),
            None => {
                self.0 = Some(session);
                Ok(&ACTIVATED[..])
            }
        })
    }

    /// Echoes typed characters. The echo packet reuses the sequence number of the incoming packet,
    /// so a retransmitted packet gets the same echo again.
    pub(super) fn echo(
        &self,
        core: &mut Core,
        sessions: &mut Sessions,
        id: u32,
        payload: &[u8],
        out: &mut Vec<u8>,
    ) {
        let (Ok(typed), Some(session)) = (ConsolePacket::decode(payload), sessions.find_mut(id))
        else {
            return;
        };
        let Phase::Active(active) = &mut session.phase else {
            return;
        };
        if typed.number == 0 || self.0 != Some(id) {
            return;
        }
        let (mut text, mut accepted) = (Vec::new(), 0);
        for key in typed.text.iter().take(KEYS_MAX) {
            accepted += 1;
            text.extend_from_slice(echo_of(key));
        }
        if core
            .replay
            .as_ref()
            .is_some_and(|one| one.has_failed(Check::Console))
        {
            text.clear();
        }
        let echo = ConsolePacket {
            number: typed.number,
            receipt: typed.number,
            accepted,
            text: &text,
            ..ConsolePacket::default()
        };
        active.sequence = active.sequence.wrapping_add(1).max(1);
        active.keys.seal(
            out,
            PayloadType::Console,
            session.console_id,
            active.sequence,
            core.rng.bytes16(),
            &echo,
        );
    }
}
