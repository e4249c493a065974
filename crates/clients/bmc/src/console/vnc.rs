//! Relays between a VNC client and the VNC server of a BMC (RFC 6143). baton logs in at the BMC's
//! server. To the client, baton offers protocol version 3.8 without authentication, which is what
//! Nova's console proxy asks for. After both handshakes, bytes pass unchanged.

use super::logins::Attempts;
use super::tcp::interactive;
use crate::redfish::console::host;
use baton_model::driver::console::VncTarget;
use baton_model::driver::redfish::RedfishTarget;
use baton_model::machine::{BmcError, Delivery};
use des::Des;
use des::cipher::{BlockCipherEncrypt as _, KeyInit as _};
use std::io;
use std::time::Duration;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, copy_bidirectional};
use tokio::net::TcpStream;
use tokio::time::timeout;

const VERSION: &[u8; 12] = b"RFB 003.008\n";
/// Security types (§7.2).
const NONE: u8 = 1;
const PASSWORD: u8 = 2;
/// Timeout for each of the two handshakes, one with the client and one with the BMC. A handshake
/// takes three round trips.
const HANDSHAKE_MAX: Duration = Duration::from_secs(15);

/// Relays between `client` and the VNC server until one side disconnects. Only a failure to log in
/// is an error.
pub(crate) async fn relay(
    bmc: &RedfishTarget,
    vnc: &VncTarget,
    login: Attempts<'_>,
    client: std::net::TcpStream,
) -> Result<(), BmcError> {
    let Ok(Ok(mut client)) = timeout(HANDSHAKE_MAX, greet(client)).await else {
        return Ok(());
    };
    let bmc = host(bmc);
    let server = login
        .guard(bmc, async {
            let server = timeout(HANDSHAKE_MAX, log_in(bmc, vnc, login)).await;
            match server.unwrap_or_else(|elapsed| Err(elapsed.into())) {
                Ok(Some(server)) => Ok(server),
                Ok(None) => Err(BmcError::Refused {
                    bmc: bmc.into(),
                    username: "VNC".into(),
                    reason: "check redfish_vnc_password".into(),
                }),
                Err(error) => Err(BmcError::Unreachable {
                    bmc: bmc.into(),
                    reason: format!("VNC on port {}: {error}", vnc.port).into(),
                    delivery: Delivery::Unknown,
                }),
            }
        })
        .await;
    // On failure, the client gets a fixed message. The real error contains the address of the BMC,
    // which a tenant must not learn.
    let verdict: &[u8] = if server.is_ok() {
        &[0; 4]
    } else {
        b"\0\0\0\x01\0\0\0\x17no session with the BMC"
    };
    drop(client.write_all(verdict).await);
    drop(copy_bidirectional(&mut client, &mut server?).await);
    Ok(())
}

async fn greet(client: std::net::TcpStream) -> io::Result<TcpStream> {
    let (mut client, mut version) = (interactive(TcpStream::from_std(client)?)?, [0; 12]);
    client.write_all(VERSION).await?;
    client.read_exact(&mut version).await?;
    client.write_all(&[1, NONE]).await?;
    if version != *VERSION || client.read_u8().await? != NONE {
        return Err(io::ErrorKind::Unsupported.into());
    }
    Ok(client)
}

/// Connects and logs in to the VNC server. Returns `None` if the password is refused.
async fn log_in(bmc: &str, vnc: &VncTarget, login: Attempts<'_>) -> io::Result<Option<TcpStream>> {
    let (mut server, mut version) = (
        interactive(TcpStream::connect((bmc, vnc.port)).await?)?,
        [0; 12],
    );
    server.read_exact(&mut version).await?;
    if !version.starts_with(b"RFB ") || version < *VERSION {
        return Err(io::Error::other("it does not speak RFB 3.8"));
    }
    server.write_all(VERSION).await?;
    let mut offered = vec![0; server.read_u8().await?.into()];
    server.read_exact(&mut offered).await?;
    let chosen = [NONE, PASSWORD]
        .into_iter()
        .find(|known| offered.contains(known));
    let chosen =
        chosen.ok_or_else(|| io::Error::other("it has no free session, or wants encryption"))?;
    server.write_u8(chosen).await?;
    if chosen == PASSWORD {
        // The DES key is the first eight bytes of the password, each with its bits reversed.
        let password = vnc.password.expose().as_bytes();
        let key: [u8; 8] =
            std::array::from_fn(|at| password.get(at).map_or(0, |byte| byte.reverse_bits()));
        let mut challenge = [[0_u8; 8]; 2];
        server.read_exact(challenge.as_flattened_mut()).await?;
        for block in &mut challenge {
            Des::new(&key.into()).encrypt_block(block.into());
        }
        if !login.may_send() {
            return Err(io::Error::other("other logins have no answer yet"));
        }
        server.write_all(challenge.as_flattened()).await?;
    }
    Ok((server.read_u32().await? == 0).then(|| {
        login.accepted();
        server
    }))
}

#[cfg(test)]
mod properties;
