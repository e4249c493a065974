//! Checks of the parsers that no response body reaches, for the fuzzer in `chaos-tests/fuzz`. A
//! check panics if it fails.

use super::{certificate, sse};
use crate::console::logins::ConsoleAttempts;
use baton_model::driver::console::{ConsoleTarget, VncTarget};
use baton_model::driver::redfish::RedfishTarget;
use baton_model::machine::BmcError;
use std::sync::Arc;

/// The number of events does not depend on how the stream is cut, and no bytes hide a later event.
pub fn event_stream(bytes: &[u8]) {
    let mut parser = sse::Parser::default();
    let events: usize = bytes.chunks(3).map(|chunk| parser.feed(chunk)).sum();
    assert_eq!(events, sse::Parser::default().feed(bytes));
    parser.feed(b"\r\n\r\n");
    assert_eq!(parser.feed(b"data: {}\n\n"), 1);
}

/// The subject of a certificate is one short line, and its key is no larger than the certificate.
pub fn certificate(der: &[u8]) {
    let subject = certificate::subject(der);
    assert!(subject.chars().count() < 256 && !subject.contains(char::is_control));
    assert!(certificate::rsa_bits(der).is_none_or(|bits| bits < der.len() * 8));
}

/// Relays a VNC console, with no earlier logins that could block it.
///
/// # Errors
/// The login at the BMC has failed.
pub async fn relay_vnc(
    bmc: &Arc<RedfishTarget>,
    server: &VncTarget,
    client: std::net::TcpStream,
) -> Result<(), BmcError> {
    let (logins, target) = (
        ConsoleAttempts::default(),
        ConsoleTarget::Graphical(bmc.clone(), None),
    );
    crate::console::vnc::relay(bmc, server, logins.of(&target), client).await
}
