//! The fingerprint, subject and public key of an X.509 certificate of any version (RFC 5280 §4.1).

use baton_model::text::one_line;
use sha2::{Digest as _, Sha256};

/// The longest subject that is shown. The default certificate of an iDRAC has about 150 characters.
const SUBJECT_CHARS_MAX: usize = 200;

/// The DER tag of the optional field `version`.
const VERSION: u8 = 0xA0;

/// The object identifier `rsaEncryption` (RFC 3279 §2.3.1).
const RSA: [u8; 9] = [0x2A, 0x86, 0x48, 0x86, 0xF7, 0x0D, 1, 1, 1];

/// The attributes that are shown, by the last number of their identifiers 2.5.4.n (RFC 4519).
const ATTRIBUTES: [(u8, &str); 3] = [(3, "CN"), (11, "OU"), (10, "O")];

/// Returns the SHA-256 of a certificate, in lower-case hexadecimal digits.
pub(super) fn fingerprint(certificate: &[u8]) -> String {
    let hash = Sha256::digest(certificate);
    hash.iter().map(|byte| format!("{byte:02x}")).collect()
}

/// Returns the subject, such as `CN=bmc7, O=Example`; empty if the certificate is malformed.
pub(super) fn subject(certificate: &[u8]) -> String {
    let subject = fields_from_subject(certificate)
        .take(1)
        .map(|field| field.value);
    let attributes = subject.flat_map(values).flat_map(values);
    let shown = attributes.filter_map(|attribute| {
        let mut parts = values(attribute);
        let (id, text) = (parts.next()?, parts.next()?);
        let (_, name) = ATTRIBUTES.iter().find(|(last, _)| id == [0x55, 4, *last])?;
        // Old certificates have UTF-16, which for Latin letters is ASCII with zeros in between.
        let text = String::from_utf8_lossy(text).replace('\0', "");
        Some(format!("{name}={text}"))
    });
    one_line(&shown.collect::<Vec<_>>().join(", "), SUBJECT_CHARS_MAX)
}

/// Returns the encoded `SubjectPublicKeyInfo`.
pub(super) fn public_key(certificate: &[u8]) -> Option<&[u8]> {
    Some(fields_from_subject(certificate).nth(1)?.encoded)
}

/// Returns the size of the key, if it is an RSA key.
pub(super) fn rsa_bits(certificate: &[u8]) -> Option<usize> {
    let mut parts = values(public_key(certificate)?).flat_map(values);
    values(parts.next()?).next().filter(|id| *id == RSA)?;
    // A bit string begins with the number of its unused bits.
    let modulus = values(parts.next()?.get(1..)?).flat_map(values).next()?;
    Some(modulus.len() * 8 - modulus.first()?.leading_zeros() as usize)
}

fn fields_from_subject(certificate: &[u8]) -> impl Iterator<Item = Element<'_>> {
    let signed = values(certificate).take(1).flat_map(values).take(1);
    let fields = signed
        .flat_map(elements)
        .filter(|field| field.tag != VERSION);
    // Serial number, signature algorithm, issuer and validity come first.
    fields.skip(4)
}

struct Element<'a> {
    tag: u8,
    value: &'a [u8],
    /// Tag, length and value.
    encoded: &'a [u8],
}

fn values(bytes: &[u8]) -> impl Iterator<Item = &[u8]> {
    elements(bytes).map(|element| element.value)
}

/// Returns the DER elements in `bytes`, up to the first malformed one.
fn elements(mut bytes: &[u8]) -> impl Iterator<Item = Element<'_>> {
    std::iter::from_fn(move || {
        let (tag, length, rest) = match bytes {
            [tag, length @ 0..=0x7F, rest @ ..] | [tag, 0x81, length, rest @ ..] => {
                (*tag, u16::from(*length), rest)
            }
            [tag, 0x82, high, low, rest @ ..] => (*tag, u16::from_be_bytes([*high, *low]), rest),
            _ => return None,
        };
        let (value, rest) = rest.split_at_checked(length.into())?;
        let encoded = &bytes[..bytes.len() - rest.len()];
        bytes = rest;
        Some(Element {
            tag,
            value,
            encoded,
        })
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use rcgen::{CertificateParams, DistinguishedName, DnType, KeyPair};
    use std::sync::LazyLock;

    static CERTIFICATE: LazyLock<Vec<u8>> = LazyLock::new(|| {
        let mut params = CertificateParams::default();
        params.distinguished_name = DistinguishedName::new();
        for (kind, text) in [
            (DnType::CountryName, "US"),
            (DnType::OrganizationName, "Example\x1b[2J"),
            (DnType::CommonName, "bmc7"),
        ] {
            params.distinguished_name.push(kind, text);
        }
        let signed = params.self_signed(&KeyPair::generate().expect("a key"));
        signed.expect("a certificate").der().to_vec()
    });

    #[test]
    fn the_subject_is_one_printable_line() {
        assert_eq!(subject(&CERTIFICATE), "O=Example [2J, CN=bmc7");
    }

    #[test]
    fn the_fingerprint_is_the_sha_256() {
        // The example of FIPS 180-2, appendix B.1.
        let hash = "ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad";
        assert_eq!(fingerprint(b"abc"), hash);
    }

    proptest! {
        #[test]
        fn a_damaged_certificate_gives_bounded_results(
            changes in prop::collection::vec((0..200_usize, any::<u8>()), 0..4),
            length in 0..600_usize,
        ) {
            let mut damaged = CERTIFICATE.clone();
            for (at, byte) in changes {
                damaged[at] = byte;
            }
            damaged.truncate(length);
            prop_assert!(subject(&damaged).chars().count() <= SUBJECT_CHARS_MAX + 1);
            prop_assert!(rsa_bits(&damaged).is_none_or(|bits| bits < length * 8));
        }
    }
}
