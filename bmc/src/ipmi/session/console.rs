//! The serial console in an open session: each packet is taken once, and the BMC gets a receipt for it.

use super::{Conversation, Ignored, Io, Phase};
use crate::ipmi::wire::console::ConsolePacket;
use crate::ipmi::wire::packet::{Packet, PayloadType};
use baton_model::env::Mono;

/// What the BMC sent last, to know it again when its receipt was lost.
#[derive(Clone, Copy, Debug, Default)]
pub struct Printed {
    number: u8,
    characters: usize,
    /// The BMC has closed the console.
    pub is_over: bool,
    /// The number of our packet that it has answered last, and how many of its keys it has taken.
    pub receipt: Option<(u8, usize)>,
}

impl Conversation {
    /// Puts a packet with keys into `io.out`. The BMC knows a repeated one by its number.
    pub fn press(&mut self, number: u8, text: &[u8], io: &mut Io<'_>) {
        if let Phase::Open(link) = &mut self.phase {
            let packet = ConsolePacket {
                number,
                text,
                ..ConsolePacket::default()
            };
            link.seal(PayloadType::Console, &packet, io);
        }
    }

    /// Takes a packet of the serial console and puts the receipt into `io.out`. So many characters at the end of `io.clear` are new.
    ///
    /// # Errors
    /// Why it was not taken; nothing has changed then.
    pub fn printed(
        &mut self,
        now: Mono,
        packet: &Packet<'_>,
        last: &mut Printed,
        io: &mut Io<'_>,
    ) -> Result<usize, Ignored> {
        let (Packet::V20(packet), Phase::Open(link)) = (packet, &mut self.phase) else {
            return Err(Ignored::Unexpected);
        };
        link.open(packet, PayloadType::Console, io.clear)?;
        link.heard_at = now;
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
            // Some BMCs do not count what they take.
            let is_all = accepted == 0 && !is_full;
            last.receipt = Some((receipt, if is_all { usize::MAX } else { accepted.into() }));
        }
        if number == 0 {
            return Ok(0);
        }
        // A repeated packet may have more characters than it had before.
        let known = if number == last.number {
            last.characters
        } else {
            0
        };
        let length = text.len();
        *last = Printed {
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
