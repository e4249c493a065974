//! Property tests of URLs: each part is parsed correctly, no password or signature is displayed,
//! and none is sent to another host after a redirect.

use super::WebAddress;
use proptest::option::of;
use proptest::prelude::*;

const HOST: &str = "([a-z]{1,5}|10\\.0\\.0\\.1|\\[::1\\])(:[1-9][0-9]{0,3})?";
const PATH: &str = "(/[a-z.:@%]{0,4}){1,3}";
/// The pattern for `user:password`. In these tests only secrets have upper-case letters, which is
/// how `has_secret` detects them.
const LOGIN: &str = "[A-Z]{1,3}(:[A-Z][A-Z:@!]{0,4})?";

fn has_secret(text: &str) -> bool {
    text.contains(|c: char| c.is_ascii_uppercase())
}

proptest! {
    #[test]
    fn an_address_has_the_parts_that_it_was_made_of(
        scheme in "https?",
        login in of(LOGIN),
        host in HOST,
        path in PATH,
        end in "(\\?[A-Z:/@&=?]{0,8})?(#[A-Z/@?]{0,4})?",
    ) {
        let before_host = login.as_ref().map(|login| format!("{login}@")).unwrap_or_default();
        let address = WebAddress::parse(&format!("{scheme}://{before_host}{host}{path}{end}"));
        let address = address.unwrap();
        let with_colon = |login: String| if login.contains(':') { login } else { login + ":" };
        prop_assert_eq!(address.credentials(), login.map(|login| with_colon(login).into_bytes()));
        prop_assert_eq!(address.has_tls(), scheme == "https");
        prop_assert_eq!(address.to_string(), format!("{scheme}://{host}{path}"));
        prop_assert_eq!((address.host(), address.path()), (host, path));
    }

    /// An unescaped `/`, `?` or `#` in a password ends the authority of the URL, so the user name
    /// would be mistaken for the host and the start of the password for the port.
    #[test]
    fn a_password_that_was_not_encoded_is_never_shown(password in "[A-Z]{1,3}[/?#][A-Z]{0,3}") {
        if let Ok(address) = WebAddress::parse(&format!("http://user:{password}@host/a")) {
            prop_assert!(!has_secret(&address.to_string()), "{}", address);
        }
    }

    #[test]
    fn the_port_is_the_one_that_was_written(port in prop_oneof![0..70_000_u32, 65_530..65_540_u32]) {
        let address = WebAddress::parse(&format!("http://host:{port}/a")).ok();
        let used = address.map(|address| address.uri().port_u16());
        prop_assert_eq!(used, u16::try_from(port).ok().map(Some));
    }

    #[test]
    fn a_redirect_never_inherits_secrets_and_a_relative_one_stays_on_its_host(
        login in LOGIN,
        host in HOST,
        path in PATH,
        location in "(https://|//)?[a-z/?#@:.]{0,8}",
    ) {
        let from = WebAddress::parse(&format!("https://{login}@{host}{path}?SIGNATURE")).unwrap();
        if let Ok(to) = from.join(location.as_bytes()) {
            prop_assert!(!has_secret(to.expose()) && to.has_tls(), "{}", to.expose());
            if !location.starts_with("https://") && !location.starts_with("//") {
                prop_assert_eq!(to.host(), host);
            }
        }
    }
}
