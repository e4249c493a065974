//! Generated console packets, compared with table 15-2 of IPMI 2.0.

use super::{ConsolePacket, Encode as _};
use proptest::collection::vec;
use proptest::prelude::*;

proptest! {
    #[test]
    fn what_was_encoded_is_decoded(
        number in 0..16_u8,
        receipt in 0..16_u8,
        accepted in any::<u8>(),
        text in vec(any::<u8>(), 0..300),
    ) {
        let packet = ConsolePacket { number, receipt, accepted, text: &text, ..ConsolePacket::default() };
        let mut bytes = Vec::new();
        packet.encode(&mut bytes);
        // The fourth byte must be 0, because its bits would tell the BMC to send a serial break or
        // to flush its buffers.
        prop_assert_eq!(bytes.get(3), Some(&0));
        prop_assert_eq!(ConsolePacket::decode(&bytes).unwrap(), packet);
    }

    #[test]
    fn reserved_bits_are_ignored_and_no_character_is_lost(bytes in vec(any::<u8>(), 0..12)) {
        let wanted = bytes.split_first_chunk().map(|([number, receipt, accepted, status], text)| ConsolePacket {
            number: number % 16,
            receipt: receipt % 16,
            accepted: *accepted,
            is_full: (status >> 6) & 1 == 1,
            is_over: (status >> 4) & 1 == 1,
            text,
        });
        prop_assert_eq!(ConsolePacket::decode(&bytes).ok(), wanted);
    }
}
