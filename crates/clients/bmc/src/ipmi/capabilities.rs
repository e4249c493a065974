//! Get Channel Authentication Capabilities (IPMI 2.0 §22.13), which needs no session and has no
//! user name. Detection and each login begin with it.

use super::wire::command::Command;
use super::wire::message::{CONSOLE_ADDRESS, Request, Response};
use super::wire::packet::{Packet, encode_v15};
use baton_model::driver::ipmi::IpmiTarget;

/// The channel number that means "the channel of this request".
const THIS_CHANNEL: u8 = 0x0E;

pub(super) const fn command(target: &IpmiTarget) -> Command {
    Command::GetAuthCapabilities {
        channel: THIS_CHANNEL,
        privilege: target.privilege,
        extended: true,
    }
}

/// Writes the request in the format of IPMI 1.5, as `ipmitool` does.
pub(super) fn encode_request(out: &mut Vec<u8>, target: &IpmiTarget) {
    let command = command(target);
    let data = command.data();
    let request = Request {
        netfn: command.netfn(),
        lun: 0,
        sequence: 0,
        requester: CONSOLE_ADDRESS,
        command: command.number(),
        data: data.as_bytes(),
    };
    encode_v15(out, &request);
}

/// Whether this is the response. One with an error code also shows that IPMI is enabled.
pub(super) fn is_response(packet: &Packet<'_>, target: &IpmiTarget) -> bool {
    let payload = match packet {
        Packet::V15(packet) => packet.payload,
        Packet::V20(packet) if packet.session == 0 => packet.payload,
        Packet::V20(_) | Packet::Asf(_) => return false,
    };
    Response::decode(payload).is_ok_and(|response| response.command == command(target).number())
}
