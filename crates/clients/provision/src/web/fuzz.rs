//! A check of the parser of URLs, for the fuzzer in `chaos-tests/fuzz`.

use super::WebAddress;

/// Reads `text` as a URL and as the target of a redirect. What is shown of a URL is a URL of the
/// same host without a login, and a relative redirect stays on its host.
pub fn url(text: &str) {
    let base = WebAddress::parse("https://user:secret@example.org/a/../b/c?d").expect("a URL");
    let redirect = base.join(text.as_bytes());
    if let Ok(target) = &redirect
        && !text.contains(':')
        && !text.starts_with("//")
    {
        assert_eq!((target.host(), target.credentials()), (base.host(), None));
    }
    for address in [WebAddress::parse(text), redirect].into_iter().flatten() {
        assert!(address.target().starts_with('/'));
        drop(address.credentials());
        let shown = WebAddress::parse(&address.to_string()).expect("the shown URL");
        assert_eq!(shown.uri().host(), address.uri().host());
        assert_eq!((shown.path(), shown.credentials()), (address.path(), None));
    }
}
