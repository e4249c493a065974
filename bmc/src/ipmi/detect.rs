//! Finds out whether an address has an IPMI service, without a login.

use super::wire::DATAGRAM_MAX;
use super::wire::command::Command;
use super::wire::message::{CONSOLE_ADDRESS, Request, Response};
use super::wire::packet::{Packet, decode, encode_v15};
use baton_model::driver::ipmi::IpmiTarget;
use baton_model::machine::BmcError;
use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::time::Duration;
use tokio::net::{UdpSocket, lookup_host};
use tokio::time::timeout;

/// Time after which an unanswered request is sent again, as in `ipmitool`.
const RETRANSMIT_AFTER: Duration = Duration::from_secs(1);

/// The channel number that means "the channel of this request" (IPMI 2.0 §22.13).
const THIS_CHANNEL: u8 = 0x0E;

/// Sends Get Channel Authentication Capabilities, which needs no session and has no user name,
/// until the BMC responds.
pub(crate) async fn detect(target: &IpmiTarget, budget: Duration) -> Result<(), BmcError> {
    let bmc = format!("{}:{}", target.address, target.port).into();
    let mut attempts = 0;
    match timeout(budget, exchange(target, &mut attempts)).await {
        Ok(result) => result.map_err(|error| BmcError::Unreachable {
            bmc,
            reason: error.to_string().into(),
        }),
        Err(_) => Err(BmcError::Silent {
            bmc,
            operation: "get authentication capabilities",
            within: budget,
            attempts,
            is_first_ipmi_login: false,
        }),
    }
}

async fn exchange(target: &IpmiTarget, attempts: &mut u32) -> io::Result<()> {
    let peer = lookup_host((&*target.address, target.port)).await?.next();
    let peer = peer.ok_or_else(|| io::Error::other("the name has no address"))?;
    let any: IpAddr = if peer.is_ipv4() {
        Ipv4Addr::UNSPECIFIED.into()
    } else {
        Ipv6Addr::UNSPECIFIED.into()
    };
    // Unlike the shared sockets of the client, a connected socket reports a closed port at once.
    let socket = UdpSocket::bind((any, 0)).await?;
    socket.connect(peer).await?;
    let command = Command::GetAuthCapabilities {
        channel: THIS_CHANNEL,
        privilege: target.privilege,
        extended: true,
    };
    let data = command.data();
    let request = Request {
        netfn: command.netfn(),
        lun: 0,
        sequence: 0,
        requester: CONSOLE_ADDRESS,
        command: command.number(),
        data: data.as_bytes(),
    };
    let mut datagram = Vec::new();
    encode_v15(&mut datagram, &request);
    loop {
        *attempts += 1;
        socket.send(&datagram).await?;
        if let Ok(result) = timeout(RETRANSMIT_AFTER, response(&socket, request.command)).await {
            return result;
        }
    }
}

/// Waits for a response to `command`. One with an error code also shows that IPMI is enabled.
async fn response(socket: &UdpSocket, command: u8) -> io::Result<()> {
    let mut buffer = [0; DATAGRAM_MAX];
    loop {
        let length = socket.recv(&mut buffer).await?;
        if let Ok(Packet::V15(packet)) = decode(&buffer[..length])
            && Response::decode(packet.payload).is_ok_and(|response| response.command == command)
        {
            return Ok(());
        }
    }
}
