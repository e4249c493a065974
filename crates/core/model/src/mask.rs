//! Masking of secrets in JSON that leaves baton. API responses, error texts, the audit log, the
//! response to the deploy agent's lookup and notifications all use [`mask`].

use crate::json::Json;
pub use crate::url::MASK;
use crate::url::replace_urls;
use serde_json::Value;

/// The recipient of a document. Each audience sees less than the one before it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Audience {
    /// Inspection rules, and the deploy agent when it is sent a command. The values of secret JSON
    /// keys are masked.
    Automation,
    /// An API user who is also allowed to write the value. `image_url` is masked too, as in Ironic.
    /// Other URLs are not masked, because Metal3 and Ansible compare the stored URLs with those
    /// that they want to set.
    Author,
    /// Anybody else. Also masked are the `user:password` part and the query of each URL, and the
    /// values of settings such as `{"name": "AdminPassword", "value": …}`.
    Reader,
}

/// A JSON key is secret if its lower-case name contains one of these substrings. Source: oslo.utils
/// `strutils._SANITIZE_KEYS`.
const SECRET_PARTS: &[&str] = &[
    "admin_pass",
    "adminpass",
    "admin_password",
    "auth_password",
    "auth_token",
    "barbicansimplecryptokek",
    "chappassword",
    "chapsecret",
    "configdrive",
    "encrypted_key",
    "fernetkey",
    "migrationsshkey",
    "new_pass",
    "passphrase",
    "password",
    "private_key",
    "rabbitcookie",
    "secret",
    "secret_uuid",
    "sslkey",
    "sys_pswd",
    "token",
];

/// Further secret keys, by their whole name.
const SECRET_KEYS: [&str; 3] = ["ipmi_hex_kg_key", "snmp_auth_key", "snmp_priv_key"];

/// The JSON key of a URL that is masked completely, because its path can contain a secret.
const IMAGE_URL: &str = "image_url";

/// Masks every secret in `value`, at any depth.
pub fn mask(value: &mut Value, audience: Audience) {
    let is_secret = |key: &str| {
        is_secret_key(key) || audience >= Audience::Author && last_segment(key) == IMAGE_URL
    };
    let is_named = |name: Option<&Value>| {
        audience == Audience::Reader && name.and_then(Value::as_str).is_some_and(is_secret)
    };
    match value {
        Value::Object(map) => {
            // The JSON key `value` is secret if the key `name` or `path` in the same object names a
            // secret. That covers BIOS settings, JSON patch operations and actions of inspection
            // rules.
            let is_value_secret = is_named(map.get("name")) || is_named(map.get("path"));
            let is_of_bmc = map.contains_key("ipmi_address") || map.contains_key("redfish_address");
            for (key, value) in map {
                match value {
                    _ if is_secret(key)
                        || is_of_bmc && is_mistyped_secret(&key.to_ascii_lowercase(), true)
                        || is_value_secret && key == "value" =>
                    {
                        *value = MASK.into()
                    }
                    // An action of an inspection rule can also give its arguments as a list:
                    // `[path, value]`.
                    Value::Array(args) if key == "args" && is_named(args.first()) => {
                        args.iter_mut().skip(1).for_each(|arg| *arg = MASK.into());
                    }
                    _ => mask(value, audience),
                }
            }
        }
        Value::Array(items) => items.iter_mut().for_each(|item| mask(item, audience)),
        Value::String(text) => {
            if audience == Audience::Reader && text.contains("://") {
                *text = replace_urls(text, |url| url.to_string());
            }
            if let Some(masked) = mask_pairs(text) {
                *text = masked;
            }
        }
        Value::Null | Value::Bool(_) | Value::Number(_) => {}
    }
}

/// A stored object with its secrets masked.
#[must_use]
pub fn masked(json: &Json, audience: Audience) -> Value {
    let mut value = Value::Object(json.to_map());
    mask(&mut value, audience);
    value
}

/// Puts the secrets of `stored` back wherever `new` has their masked form. A client may read a
/// value, change one part and write the whole value back, and does not intend to replace the
/// secrets by [`MASK`].
pub fn unmask(new: &mut Value, stored: &Value) {
    fn restore(new: &mut Value, shown: &Value, stored: &Value) {
        match new {
            _ if shown == stored => {}
            _ if *new == *shown => new.clone_from(stored),
            Value::Object(map) => {
                for (key, new) in map {
                    restore(new, &shown[key.as_str()], &stored[key.as_str()]);
                }
            }
            Value::Array(items) => {
                for (at, new) in items.iter_mut().enumerate() {
                    restore(new, &shown[at], &stored[at]);
                }
            }
            _ => {}
        }
    }
    for audience in [Audience::Author, Audience::Reader] {
        let mut shown = stored.clone();
        mask(&mut shown, audience);
        restore(new, &shown, stored);
    }
}

/// Every text that [`mask`] could change contains one of these substrings.
const STEMS: &[&[u8]] = &[
    b"pas",
    b"word",
    b"pw",
    b"kg",
    b"token",
    b"secret",
    b"key",
    b"configdrive",
    b"pswd",
    b"cookie",
    b"cryptokek",
    b"image_url",
    b"://",
];

/// A quick check whether a JSON text could contain something to mask. A false positive only costs
/// parsing the text; there are no false negatives. Any backslash makes the result true, because an
/// escape sequence could disguise a secret key.
#[must_use]
pub fn may_hold_secret(text: &str) -> bool {
    let bytes = text.as_bytes();
    bytes.iter().enumerate().any(|(at, byte)| {
        *byte == b'\\'
            || (matches!(
                byte.to_ascii_lowercase(),
                b'p' | b't' | b's' | b'k' | b'c' | b'i' | b'w' | b':'
            ) && STEMS.iter().any(|stem| {
                bytes
                    .get(at..at.saturating_add(stem.len()))
                    .is_some_and(|part| part.eq_ignore_ascii_case(stem))
            }))
    })
}

/// Whether a key, or a path such as `/driver_info/ipmi_password`, names a secret.
#[must_use]
pub fn is_secret_key(key: &str) -> bool {
    if !may_hold_secret(key) {
        return false;
    }
    let lower = key.to_ascii_lowercase();
    SECRET_PARTS.iter().any(|part| lower.contains(part))
        || SECRET_KEYS.contains(&last_segment(key))
        || is_mistyped_secret(&lower, lower.contains("driver_info"))
}

/// Whether a key in lower case was probably meant for a password. An abbreviation counts only in
/// `driver_info`, or with the name of a BMC: Ignition's `passwd` is a list of users. One with
/// another meaning must follow that name directly: `bmc_test_pass` is a result.
fn is_mistyped_secret(key: &str, is_in_driver_info: bool) -> bool {
    const BMC_NAMES: [&str; 7] = ["ipmi", "redfish", "bmc", "drac", "idrac", "ilo", "irmc"];
    let words = key.split(|letter: char| !letter.is_ascii_alphabetic());
    let names_bmc = || words.clone().any(|word| BMC_NAMES.contains(&word));
    let mut pairs = std::iter::once("").chain(words.clone()).zip(words.clone());
    pairs.any(|(previous, word)| {
        let is_of_bmc = is_in_driver_info || BMC_NAMES.contains(&previous);
        let edits_max = if is_of_bmc { 2 } else { 1 };
        match word {
            "pass" | "kg" => is_of_bmc,
            "pw" | "pwd" | "pswd" | "passwd" => is_of_bmc || names_bmc(),
            // `may_hold_secret` relies on these stems. One typing error leaves one of them intact.
            _ => {
                (word.contains("pas") || word.contains("word"))
                    && strsim::osa_distance(word, "password") <= edits_max
            }
        }
    })
}

fn last_segment(path: &str) -> &str {
    path.rsplit(['/', '.']).next().unwrap_or(path)
}

/// Masks `…password=value` pairs embedded in a text; `None` when there is nothing to mask.
fn mask_pairs(text: &str) -> Option<String> {
    let mut masked = String::new();
    let mut rest = text;
    let mut found = false;
    while let Some(at) = rest.find('=') {
        let (head, tail) = rest.split_at(at);
        let is_in_key = |c: char| c.is_ascii_alphanumeric() || c == '_' || c == '-';
        let key = head.rsplit(|c| !is_in_key(c)).next().unwrap_or_default();
        let tail = tail.strip_prefix('=').unwrap_or(tail);
        masked.push_str(head);
        masked.push('=');
        if is_secret_key(key) {
            let quote = tail.chars().next().filter(|c| matches!(c, '\'' | '"'));
            let value = quote.and_then(|it| tail.strip_prefix(it)).unwrap_or(tail);
            let end = value.find(|c: char| match quote {
                Some(quote) => c == quote,
                None => c.is_whitespace() || matches!(c, '&' | ',' | ';' | '\'' | '"'),
            });
            masked.extend(quote);
            masked.push_str(MASK);
            found = true;
            rest = end.and_then(|end| value.get(end..)).unwrap_or("");
        } else {
            rest = tail;
        }
    }
    masked.push_str(rest);
    found.then_some(masked)
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    /// Returns a test document in which every secret is an upper-case word.
    fn document() -> Value {
        json!({
            "ipmi_hex_kg_key": "KEY",
            "image_url": "http://h/PATH",
            "image_source": "http://u:LOGIN@h/a?sig=QUERY",
            "settings": [{"name": "boot_mode", "value": "uefi"}, {"name": "setup_password", "value": "BIOS"}],
            "actions": [
                {"args": {"path": "/driver_info/snmp_auth_key", "value": "NAMED"}},
                {"args": ["driver_info.ipmi_password", "LISTED"]},
            ],
        })
    }

    #[test]
    fn each_audience_sees_less_than_the_one_before() {
        for (audience, expected) in [
            (Audience::Automation, "NAMED LISTED LOGIN QUERY PATH BIOS"),
            (Audience::Author, "NAMED LISTED LOGIN QUERY BIOS"),
            (Audience::Reader, ""),
        ] {
            let mut shown = document();
            mask(&mut shown, audience);
            let text = shown.to_string();
            let words = text.split(|c: char| !c.is_ascii_uppercase());
            let seen: Vec<_> = words.filter(|word| !word.is_empty()).collect();
            assert_eq!(seen.join(" "), expected);
            assert_eq!(shown["settings"][0]["value"], "uefi");
        }
    }

    #[test]
    fn what_is_read_and_written_back_keeps_its_secrets() {
        for audience in [Audience::Author, Audience::Reader] {
            let (mut written, mut expected) = (document(), document());
            mask(&mut written, audience);
            for value in [&mut written, &mut expected] {
                value["settings"][0]["value"] = "bios".into();
                value["ipmi_hex_kg_key"] = "new".into();
                // A masked value in a new field stays masked, so a client cannot copy a secret to
                // another field.
                value["copy"] = "http://******@h/a?******".into();
            }
            unmask(&mut written, &document());
            assert_eq!(written, expected);
        }
    }

    #[test]
    fn masks_by_key_at_any_depth_and_inside_texts() {
        let text = r#"{"ipmi_password":"x","ipmi_username":"u","deep":[{"API_Token":1}],"url":"http://h/?user=a&password=b&x=1"}"#;
        let shown = masked(&Json::parse(text).expect("valid"), Audience::Author).to_string();
        assert_eq!(
            shown,
            r#"{"deep":[{"API_Token":"******"}],"ipmi_password":"******","ipmi_username":"u","url":"http://h/?user=a&password=******&x=1"}"#
        );
    }

    #[test]
    fn every_secret_key_makes_its_text_suspect() {
        for part in SECRET_PARTS.iter().chain(&SECRET_KEYS) {
            let upper = part.to_ascii_uppercase();
            assert!(may_hold_secret(&format!(r#"{{"x_{part}":1}}"#)), "{part}");
            assert!(may_hold_secret(&format!(r#"{{"{upper}":1}}"#)), "{upper}");
        }
        assert!(may_hold_secret(r#"{"p\u0061ssword":1}"#));
        assert!(!may_hold_secret(
            r#"{"cpu_arch":"x86_64","cpus":4,"ipmi_address":"h"}"#
        ));
    }

    #[test]
    fn a_mistyped_password_is_masked() {
        let mut words = ["passwd", "pass", "pwd", "admin_pw", "PASWORD", "kg_key"]
            .map(String::from)
            .to_vec();
        for at in 0..8 {
            let (head, tail) = "password".split_at(at);
            let (letter, rest) = tail.split_at(1);
            let (next, end) = rest.split_at(rest.len().min(1));
            words.extend([
                format!("{head}{rest}"),
                format!("{head}x{rest}"),
                format!("{head}x{tail}"),
                format!("{head}{next}{letter}{end}"),
            ]);
        }
        for word in words {
            let key = format!("ipmi_{word}");
            assert!(is_secret_key(&key) && may_hold_secret(&key), "{key}");
            assert!(is_secret_key(&format!("/driver_info/{word}")), "{word}");
            let mut info = serde_json::json!({"ipmi_address": "192.0.2.1", &word: "hunter2"});
            mask(&mut info, Audience::Author);
            assert_eq!(info[&word], MASK);
        }
        for key in [
            "passwd",
            "bmc_test_pass",
            "passport",
            "keyword",
            "weight_kg",
            "ipmi_port",
        ] {
            assert!(!is_secret_key(key), "{key}");
        }
    }

    #[test]
    fn a_text_without_secrets_is_left_as_it_is() {
        assert_eq!(mask_pairs("a=b c=d"), None);
        assert_eq!(mask_pairs("=="), None);
    }
}

#[cfg(test)]
mod properties;
