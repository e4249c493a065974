//! Console output, event streams and certificates of BMCs.

use baton_bmc::redfish::fuzz;
use baton_terminal::Filter;
use regex_lite::Regex;
use std::sync::LazyLock;

/// The parsers and their tests.
pub const SOURCES: &[&str] = &[
    "crates/util/terminal/src/filter.rs",
    "crates/clients/bmc/src/redfish/sse.rs",
];

/// The control characters and sequences that only draw.
static DRAWING: LazyLock<Regex> = LazyLock::new(|| {
    Regex::new(r"[\r\n\t\x08]|\x1b([78DEM]|\[[0-9;]*[@A-MPSTXdfmrsu]|\[\?(1|7|25)[hl])").unwrap()
});

/// Gives the input to each parser. The output of a console only draws, however it is cut.
pub fn check(input: &[u8]) {
    fuzz::event_stream(input);
    fuzz::certificate(input);
    let mut filter = Filter::default();
    let shown = String::from_iter(input.chunks(3).map(|chunk| filter.pass(chunk)));
    assert_eq!(shown, Filter::default().pass(input));
    assert!(!DRAWING.replace_all(&shown, "").contains(char::is_control));
}

/// Returns an event, and certificates. The second says that its key is one of RSA.
#[must_use]
pub fn seeds() -> Vec<Vec<u8>> {
    let made = rcgen::generate_simple_self_signed(["bmc7".to_owned()]).unwrap();
    // The object identifier `rsaEncryption`, and a modulus of one byte.
    let key = b"\x30\x15\x30\x0b\x06\x09\x2a\x86\x48\x86\xf7\x0d\x01\x01\x01\x03\x06\0\x30\x03\x02\x01\x7f";
    let rsa = [&b"\x30\x23\x30\x21"[..], &b"\x30\0".repeat(5), key].concat();
    let event = b"id: 1\r\ndata: {\"@odata.type\": \"#MetricReport.v1\"}\r\n\r\n";
    vec![made.cert.der().to_vec(), rsa, event.into()]
}
