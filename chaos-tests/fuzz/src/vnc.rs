//! The VNC handshakes with a client and with a BMC.
//!
//! An input has the length of the client's bytes in one byte, then those bytes, and then the bytes
//! of the BMC.

use crate::RUNTIME;
use baton_model::driver::console::VncTarget;
use baton_model::driver::redfish;
use baton_model::ids::NodeId;
use baton_model::secret::Secret;
use serde_json::json;
use std::sync::LazyLock;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};

/// The parser.
pub const SOURCES: &[&str] = &["crates/clients/bmc/src/console/vnc.rs"];

const VERSION: &[u8] = b"RFB 003.008\n";
const REFUSAL: &[u8] = b"\0\0\0\x01\0\0\0\x17no session with the BMC";

static LISTENER: LazyLock<TcpListener> =
    LazyLock::new(|| RUNTIME.block_on(TcpListener::bind("127.0.0.1:0")).unwrap());

/// Without a login at the BMC, the client gets only a fixed text, and the BMC gets nothing of the
/// client. After a login, the client gets only what the BMC has sent.
pub fn check(input: &[u8]) {
    let split = |(length, rest): (&u8, _)| <[u8]>::split_at_checked(rest, (*length).into());
    let Some((from_client, from_bmc)) = input.split_first().and_then(split) else {
        return;
    };
    let address = LISTENER.local_addr().unwrap();
    let info = json!({"redfish_address": "https://127.0.0.1"});
    let bmc = redfish::parse(NodeId::default(), info.as_object().unwrap());
    let server = VncTarget {
        port: address.port(),
        password: Secret::new("password".to_owned()),
    };
    let is_greeted = from_client.starts_with(&[VERSION, &[1]].concat());
    let (result, to_client, to_bmc) = RUNTIME.block_on(async {
        let accept = async || LISTENER.accept().await.unwrap().0;
        let client = TcpStream::connect(address).await.unwrap();
        let (bmc, accepted) = (bmc.unwrap().into(), accept().await.into_std().unwrap());
        tokio::join!(
            baton_bmc::redfish::fuzz::relay_vnc(&bmc, &server, accepted),
            play(client, from_client),
            async {
                if is_greeted {
                    play(accept().await, from_bmc).await
                } else {
                    Vec::new()
                }
            }
        )
    });
    let greeting = [VERSION, &[1, 1]].concat();
    if is_greeted && result.is_ok() {
        let relayed = to_client.strip_prefix(&*[&*greeting, &[0; 4]].concat());
        assert!(from_bmc.ends_with(relayed.unwrap()));
        assert!(to_bmc.ends_with(&from_client[VERSION.len() + 1..]));
    } else {
        assert!([&greeting, REFUSAL].concat().starts_with(&to_client));
        // The version, the kind of login, and the response to the challenge.
        assert!(to_bmc.len() <= VERSION.len() + 1 + 16);
    }
}

/// Sends `script`, and returns what arrives until the connection ends or is reset.
async fn play(mut peer: TcpStream, script: &[u8]) -> Vec<u8> {
    let mut received = Vec::new();
    drop((peer.write_all(script).await, peer.shutdown().await));
    drop(peer.read_to_end(&mut received).await);
    received
}

/// Returns logins without a password and with one.
#[must_use]
pub fn seeds() -> Vec<Vec<u8>> {
    let seed = |login: &[u8]| {
        [
            &[16],
            VERSION,
            b"\x01key",
            VERSION,
            login,
            b"\0\0\0\0screen",
        ]
        .concat()
    };
    vec![seed(b"\x01\x01"), seed(b"\x01\x02sixteen bytes...")]
}
