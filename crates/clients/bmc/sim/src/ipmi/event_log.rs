//! The System Event Log of a simulated BMC.

use crate::core::Core;
use crate::fault::Part;
use baton_bmc::ipmi::wire::event::{CLEAR, GET_ENTRY, GET_SUMMARY, RESERVE_LOG, STANDARD};
use baton_bmc::ipmi::wire::message::{BMC_ADDRESS, NetFn, Request};
use baton_bmc::ipmi::wire::sensor::{SPECIFIC, THRESHOLD};

/// Handles a System Event Log command, and returns the response data; `None` for another command or
/// an unknown entry.
pub(super) fn handle(core: &mut Core, request: &Request<'_>) -> Option<Vec<u8>> {
    let log = &mut core.log.0;
    let count = u8::try_from(log.len()).ok()?;
    match (request.netfn, request.command, request.data) {
        (NetFn::STORAGE, GET_SUMMARY, _) => {
            let added = log.last().map_or(u32::MAX, |(_, at)| *at).to_le_bytes();
            Some(
                [
                    &[0x51, count, 0, 0xFF, 0xFF][..],
                    &added,
                    &[0xFF; 4],
                    &[0x02],
                ]
                .concat(),
            )
        }
        (NetFn::STORAGE, RESERVE_LOG, _) => Some(vec![1, 0]),
        (NetFn::STORAGE, CLEAR, [1, 0, b'C', b'L', b'R', 0xAA]) => {
            log.clear();
            Some(vec![1])
        }
        (NetFn::STORAGE, GET_ENTRY, &[_, _, id, _, 0, _]) => {
            let id = if id == 0xFF { count } else { id }.max(1);
            let (part, at) = log.get(usize::from(id) - 1)?;
            let next = if id < count { [id + 1, 0] } else { [0xFF; 2] };
            // The four bytes are the sensor type, the sensor number, the event type and the event
            // offset.
            let event = match part {
                Part::Cooling => [0x01, 1, THRESHOLD, 9],
                Part::Fan => [0x04, 3, THRESHOLD, 2],
                Part::PowerSupply => [0x08, 5, SPECIFIC, 1],
                Part::Disk => [0x0D, 6, SPECIFIC, 1],
                Part::Memory => [0x0C, 7, SPECIFIC, 1],
            };
            Some(
                [
                    &next[..],
                    &[id, 0, STANDARD],
                    &at.to_le_bytes(),
                    &[BMC_ADDRESS, 0, 4],
                    &event,
                    &[0xFF; 2],
                ]
                .concat(),
            )
        }
        _ => None,
    }
}
