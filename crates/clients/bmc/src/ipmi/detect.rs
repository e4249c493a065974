//! Finds out whether an address has an IPMI service, without a login.

use super::capabilities;
use super::wire::DATAGRAM_MAX;
use super::wire::packet::decode;
use baton_model::driver::ipmi::IpmiTarget;
use baton_model::machine::{BmcError, Delivery, Discard, Silence};
use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::time::Duration;
use tokio::net::{UdpSocket, lookup_host};
use tokio::time::timeout;

/// Time after which an unanswered request is sent again, as in `ipmitool`.
const RETRANSMIT_AFTER: Duration = Duration::from_secs(1);

/// Asks for the authentication capabilities until the BMC responds.
pub(crate) async fn detect(target: &IpmiTarget, budget: Duration) -> Result<(), BmcError> {
    let bmc = format!("{}:{}", target.address, target.port).into();
    let (mut attempts, mut discarded) = (0, 0);
    match timeout(budget, exchange(target, &mut attempts, &mut discarded)).await {
        Ok(result) => result.map_err(|error| BmcError::Unreachable {
            bmc,
            reason: error.to_string().into(),
            delivery: Delivery::Unknown,
        }),
        Err(_) => Err(BmcError::Silent {
            delivery: Delivery::NotSent,
            bmc,
            operation: "get authentication capabilities",
            within: budget,
            attempts,
            cause: match discarded {
                0 => Silence::Total,
                count => Silence::Discarded(count, Discard::Unexpected),
            },
        }),
    }
}

async fn exchange(target: &IpmiTarget, attempts: &mut u32, discarded: &mut u32) -> io::Result<()> {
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
    let mut datagram = Vec::new();
    capabilities::encode_request(&mut datagram, target);
    loop {
        *attempts += 1;
        socket.send(&datagram).await?;
        if let Ok(result) = timeout(RETRANSMIT_AFTER, response(&socket, target, discarded)).await {
            return result;
        }
    }
}

async fn response(socket: &UdpSocket, target: &IpmiTarget, discarded: &mut u32) -> io::Result<()> {
    let mut buffer = [0; DATAGRAM_MAX];
    loop {
        let length = socket.recv(&mut buffer).await?;
        if decode(&buffer[..length]).is_ok_and(|packet| capabilities::is_response(&packet, target))
        {
            return Ok(());
        }
        *discarded = discarded.saturating_add(1);
    }
}
