//! Serial over LAN in an open IPMI session: acknowledges each console packet from the BMC, and
//! filters out retransmitted characters.

use super::{Conversation, Discard, Io, Phase};
use crate::ipmi::wire::console::ConsolePacket;
use crate::ipmi::wire::packet::{Packet, PayloadType};
use baton_model::env::Mono;

/// What baton remembers of the last console packet from the BMC. If baton's acknowledgement is
/// lost, the BMC sends the packet again, and this state identifies the retransmission.
#[derive(Clone, Copy, Debug, Default)]
pub struct LastConsolePacket {
    number: u8,
    characters: usize,
    /// The BMC has closed the console.
    pub is_over: bool,
    /// The BMC's latest acknowledgement: the sequence number of baton's packet, and how many
    /// keystrokes of that packet the BMC accepted.
    pub receipt: Option<(u8, usize)>,
}

impl Conversation {
    /// Builds a packet with the keystrokes in `text`, and puts it into `io.out`. `number` is the
    /// packet's sequence number, by which the BMC detects a retransmission.
    pub fn send_keys(&mut self, number: u8, text: &[u8], io: &mut Io<'_>) {
        if let Phase::Open(link) = &mut self.phase {
            let packet = ConsolePacket {
                number,
                text,
                ..ConsolePacket::default()
            };
            link.seal(PayloadType::Console, &packet, io);
        }
    }

    /// Handles a packet of the serial console and puts the acknowledgement into `io.out`. Returns
    /// how many characters at the end of `io.clear` are new.
    ///
    /// # Errors
    /// The reason why the packet was ignored. The state is unchanged in that case.
    pub fn receive_console(
        &mut self,
        now: Mono,
        packet: &Packet<'_>,
        last: &mut LastConsolePacket,
        io: &mut Io<'_>,
    ) -> Result<usize, Discard> {
        let (Packet::V20(packet), Phase::Open(link)) = (packet, &mut self.phase) else {
            return Err(Discard::Unexpected);
        };
        link.open(packet, PayloadType::Console, io.clear)?;
        link.received_at = now;
        let ConsolePacket {
            number,
            is_over,
            text,
            receipt,
            accepted,
            is_full,
        } = ConsolePacket::decode(io.clear)?;
        last.is_over |= is_over;
        if receipt != 0 {
            // Some BMCs report 0 accepted characters although they accepted all.
            let is_all = accepted == 0 && !is_full;
            last.receipt = Some((receipt, if is_all { usize::MAX } else { accepted.into() }));
        }
        if number == 0 {
            return Ok(0);
        }
        // When the BMC retransmits a packet, it can append new characters. `known` is the number of
        // characters that the earlier copy of the packet already contained.
        let known = if number == last.number {
            last.characters
        } else {
            0
        };
        let length = text.len();
        *last = LastConsolePacket {
            number,
            characters: length,
            ..*last
        };
        let receipt = ConsolePacket {
            receipt: number,
            accepted: u8::try_from(length).unwrap_or(u8::MAX),
            ..ConsolePacket::default()
        };
        link.seal(PayloadType::Console, &receipt, io);
        Ok(length.saturating_sub(known))
    }
}
