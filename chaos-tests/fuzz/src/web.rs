//! What web servers and agents send: URLs, redirects, ranges, checksum files and command results.

use crate::corpus::text;
use baton_model::url::{Url, replace_urls};
use baton_provision::{agent, image, serve, web};

/// The parsers and their tests.
pub const SOURCES: &[&str] = &[
    "crates/core/model/src/url.rs",
    "crates/clients/provision/src/agent",
    "crates/clients/provision/src/image/listing.rs",
    "crates/clients/provision/src/serve/range.rs",
    "crates/clients/provision/src/web/address.rs",
    "crates/clients/provision/tests/it/agent.rs",
];

/// Gives the input to each parser.
pub fn check(input: &[u8]) {
    let text = text(input);
    web::fuzz::url(&text);
    serve::fuzz::range(&text);
    image::fuzz::checksum_file(input);
    assert!(text.contains(Url::split(&text).host_and_port().0));
    drop(replace_urls(&text, |url| url.to_string()));
    if let Ok(value) = serde_json::from_slice(input) {
        agent::fuzz::report(&value);
    }
}

/// Returns checksum files and command results, which the tests put together at run time.
#[must_use]
pub fn seeds() -> Vec<Vec<u8>> {
    let [a, b] = ["a", "b"].map(|digit| digit.repeat(64));
    vec![
        format!("{a}  x86/a.raw\n{b} *arm/a.raw\nb.raw {b}\nSHA256 (c.raw) = {a}").into(),
        format!(r#"{{"disk": {{"location": "a.raw", "sha256": "{a}"}}}}"#).into(),
        r#"{"command_status": "FAILED", "command_error": {"type": "a", "message": "GET /a?b", "details": "c"}}"#.into(),
        r#"{"command_status": "FAILED", "command_error": "a"}"#.into(),
        r#"{"clean_steps": {"a": [{"step": "b"}]}, "deploy_step": {}, "system_logs": "AA=="}"#.into(),
    ]
}
