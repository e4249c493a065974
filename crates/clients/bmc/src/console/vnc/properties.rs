//! Property tests with generated VNC handshakes of servers and of clients (RFC 6143 §7.1). The
//! handshakes are sent over loopback, and some are truncated at a random byte.

use super::*;
use crate::console::logins::ConsoleAttempts;
use baton_model::driver::console::ConsoleTarget;
use baton_model::driver::redfish;
use baton_model::ids::NodeId;
use baton_model::secret::Secret;
use proptest::collection::vec;
use proptest::option::weighted;
use proptest::prelude::*;
use proptest::sample::Index;
use serde_json::json;
use std::sync::Arc;
use tokio::net::TcpListener;

fn block_on<T>(future: impl Future<Output = T>) -> T {
    let mut builder = tokio::runtime::Builder::new_current_thread();
    builder.enable_all().build().unwrap().block_on(future)
}

/// Sends the bytes of `script` to baton and closes the sending side. Returns all bytes that baton
/// sends before it closes the connection.
async fn play(mut peer: TcpStream, script: &[u8]) -> Vec<u8> {
    peer.write_all(script).await.unwrap();
    peer.shutdown().await.unwrap();
    let mut received = Vec::new();
    // The read can fail: if baton closes the connection with unread bytes, the kernel sends a TCP
    // reset.
    drop(peer.read_to_end(&mut received).await);
    received
}

/// Lets baton log in at a fake VNC server that sends `script`. Returns whether the login succeeded,
/// and the bytes that baton sent.
async fn log_in_at(script: &[u8], password: &str) -> (bool, Vec<u8>) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let vnc = VncTarget {
        port: listener.local_addr().unwrap().port(),
        password: Secret::new(password.to_owned()),
    };
    let info = json!({"redfish_address": "https://127.0.0.1"});
    let bmc = redfish::parse(NodeId(uuid::Uuid::nil()), info.as_object().unwrap()).unwrap();
    let (logins, target) = (
        ConsoleAttempts::default(),
        ConsoleTarget::Graphical(Arc::new(bmc), None),
    );
    tokio::join!(
        async {
            matches!(
                log_in("127.0.0.1", &vnc, logins.of(&target)).await,
                Ok(Some(_))
            )
        },
        async { play(listener.accept().await.unwrap().0, script).await },
    )
}

/// Whether baton accepts a client that sends `script`.
async fn accepts(script: &[u8]) -> bool {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let client = TcpStream::connect(listener.local_addr().unwrap())
        .await
        .unwrap();
    let accepted = listener.accept().await.unwrap().0.into_std().unwrap();
    tokio::join!(
        async { greet(accepted).await.is_ok() },
        play(client, script)
    )
    .0
}

proptest! {
    #[test]
    fn a_session_needs_a_whole_handshake_that_ends_in_success(
        version in "RFB 003\\.00[3788]\n|RFB 00[45]\\.001\n|SSH-2\\.0-abc\n",
        offered in vec(prop_oneof![Just(NONE), Just(PASSWORD), 0..20_u8], 0..4),
        challenge in any::<[u8; 16]>(),
        result in prop_oneof![3 => Just(0), 1 => 1..3_u32, 1 => any::<u32>()],
        cut in weighted(0.2, any::<Index>()),
        password in "[a-z]{8,12}",
    ) {
        let needs_password = !offered.contains(&NONE) && offered.contains(&PASSWORD);
        let mut script = version.clone().into_bytes();
        script.push(offered.len().try_into().unwrap());
        script.extend(&offered);
        script.extend(challenge.iter().filter(|_| needs_password));
        script.extend(result.to_be_bytes());
        script.truncate(cut.map_or(script.len(), |cut| cut.index(script.len())));

        let (has_session, sent) = block_on(log_in_at(&script, &password));
        let is_spoken = !["RFB 003.003\n", "RFB 003.007\n", "SSH-2.0-abc\n"].contains(&&*version);
        let has_type = needs_password || offered.contains(&NONE);
        prop_assert_eq!(has_session, is_spoken && has_type && result == 0 && cut.is_none());
        if !has_session {
            return Ok(());
        }
        let (head, response) = sent.split_at(13);
        prop_assert_eq!(head, [&VERSION[..], &[if needs_password { PASSWORD } else { NONE }]].concat());
        prop_assert_eq!(response.len(), if needs_password { 16 } else { 0 });
        // The response to the challenge depends only on the first eight characters of the password.
        // So cutting the password to eight characters changes nothing, but cutting it to seven
        // changes the response.
        let sent_with = |password: &str| block_on(log_in_at(&script, password)).1;
        prop_assert_eq!(&sent_with(&password[..8]), &sent);
        prop_assert_eq!(sent_with(&password[..7]) != sent, needs_password);
    }

    #[test]
    fn a_client_must_speak_version_3_8_without_a_login(script in "RFB 003\\.00[388]\n?[\\x00-\\x02]?") {
        prop_assert_eq!(block_on(accepts(script.as_bytes())), script == "RFB 003.008\n\x01");
    }
}
