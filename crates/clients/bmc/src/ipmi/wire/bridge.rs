//! Bridged requests: a request is wrapped in one Send Message for each controller that forwards it
//! (§6.13, §22.7).
//!
//! Each of these controllers confirms its Send Message. The response of the target arrives inside
//! such a confirmation, or later as a separate message.

use super::code::CompletionCode;
use super::message::{BMC_ADDRESS, NetFn, Request, Response};
use super::{Encode, WireError};
use baton_model::driver::ipmi::Bridge;

const SEND_MESSAGE: u8 = 0x34;
/// Flag in the channel byte: the controller must route the response back.
const TRACK_REQUEST: u8 = 0x40;
/// Offset of the sender's address in a response.
const RESPONDER_AT: usize = 3;

/// A request, together with the route to the controller that it is meant for (the target).
#[derive(Clone, Copy, Debug)]
pub struct Bridged<'a>(pub Bridge, pub Request<'a>);

impl Encode for Bridged<'_> {
    fn encode(&self, out: &mut Vec<u8>) {
        let Self(bridge, mut head) = *self;
        let mut data = head.data.to_vec();
        for hop in bridge.hops().rev() {
            let mut envelope = vec![TRACK_REQUEST | hop.channel];
            let inner = Request {
                requester: bridge.local,
                data: &data,
                ..head
            };
            inner.encode_for(hop.address, &mut envelope);
            data = envelope;
            (head.netfn, head.lun, head.command) = (NetFn::APP, 0, SEND_MESSAGE);
        }
        Request {
            data: &data,
            ..head
        }
        .encode(out);
    }
}

/// Whether a response is from an intermediate controller, and not from the target.
#[must_use]
pub fn is_confirmation(response: &Response<'_>) -> bool {
    (response.netfn, response.command) == (NetFn::APP, SEND_MESSAGE)
}

/// Unwraps nested Send Message responses and returns the innermost response. The result has the
/// sequence number of the outermost response, because bridges renumber the requests that they
/// forward.
///
/// # Errors
/// The message is malformed, or is from a controller that is not on the route.
pub fn innermost(bridge: Bridge, mut bytes: &[u8]) -> Result<Response<'_>, WireError> {
    let sequence = Response::decode(bytes)?.sequence;
    loop {
        // Only the checksums protect a message on the bus behind the BMC.
        super::message::verify(bytes)?;
        let response = Response::decode(bytes)?;
        // Accept any address on the route as the sender, because some bridges put their own address
        // in place of the target's.
        let mut route = bridge
            .hops()
            .map(|hop| hop.address)
            .chain([BMC_ADDRESS, bridge.local]);
        if !route.any(|address| bytes.get(RESPONDER_AT) == Some(&address)) {
            return Err(WireError::Malformed("address of the responder"));
        }
        if !is_confirmation(&response)
            || response.code != CompletionCode::OK
            || response.data.is_empty()
        {
            return Ok(Response {
                sequence,
                ..response
            });
        }
        bytes = response.data;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use baton_model::driver::ipmi::Hop;
    use rand::{Rng as _, SeedableRng as _, rngs::StdRng};

    const DUAL: Bridge = Bridge {
        local: 0x30,
        transit: Some(Hop {
            channel: 0,
            address: 0x82,
        }),
        target: Hop {
            channel: 7,
            address: 0x84,
        },
    };
    const STATUS: Request<'_> = Request {
        netfn: NetFn::CHASSIS,
        lun: 0,
        sequence: 9,
        requester: 0x81,
        command: 1,
        data: &[],
    };

    fn confirmation(data: &[u8]) -> Vec<u8> {
        let (mut request, mut out) = (STATUS, Vec::new());
        (request.netfn, request.command) = (NetFn::APP, SEND_MESSAGE);
        request.respond(CompletionCode::OK, data).encode(&mut out);
        out
    }

    #[test]
    fn a_dual_request_has_the_bytes_of_ipmitool() {
        // ipmitool -m 0x30 -B 0 -T 0x82 -b 7 -t 0x84 raw 0 1
        let sent = b"\x20\x18\xc8\x81\x24\x34\x40\x82\x18\x66\x30\x24\x34\x47\x84\x00\x7c\x30\x24\x01\xab\x31\xe7";
        let mut out = Vec::new();
        Bridged(DUAL, STATUS).encode(&mut out);
        assert_eq!(out, sent);
    }

    #[test]
    fn the_answer_is_found_at_any_depth_unless_it_is_from_another_blade() {
        let mut other = DUAL;
        other.target.address = 0x86;
        let mut bytes = b"\x20\x04\xdc\x84\x24\x01\x00\x01\x00\x00\x56".to_vec();
        for _ in 0..3 {
            assert_eq!(innermost(DUAL, &bytes).unwrap().data, [1, 0, 0]);
            assert!(innermost(other, &bytes).is_err());
            bytes = confirmation(&bytes);
        }
        assert!(is_confirmation(
            &innermost(DUAL, &confirmation(&confirmation(&[]))).unwrap()
        ));
    }

    #[test]
    fn noise_in_a_confirmation_is_no_answer() {
        let mut rng = StdRng::seed_from_u64(1);
        for length in (1..40).cycle().take(1000) {
            let mut noise = vec![0; length];
            rng.fill_bytes(&mut noise);
            assert!(innermost(DUAL, &confirmation(&noise)).is_err());
        }
    }
}
