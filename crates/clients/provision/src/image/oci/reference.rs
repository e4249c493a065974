//! [`Reference`]: the part of an image URL after `oci://`, in the form
//! `host[:port]/repository[:tag][@digest]`.

use crate::image::checksum::{Algorithm, Checksum};
use crate::web::WebAddress;
use std::fmt;

/// Maximum length of a reference. The name (host and repository) has up to 255 characters, the tag
/// 128 and the digest 135, and there are two separators.
const CHARS_MAX: usize = 520;

/// An image in a registry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Reference {
    pub(super) host: Box<str>,
    pub(super) repository: Box<str>,
    /// A digest, or else a tag.
    pub(super) version: Box<str>,
}

/// Reads `sha256:…` or `sha512:…`.
pub(super) fn digest(text: &str) -> Option<Checksum> {
    let (name, digits) = text.split_once(':')?;
    Checksum::parse(digits)
        .filter(|sum| sum.algorithm != Algorithm::Md5 && sum.algorithm.name() == name)
}

fn is_word(text: &str, signs: &str) -> bool {
    let is_known = |c: char| c.is_ascii_alphanumeric() || signs.contains(c);
    !text.is_empty() && !text.starts_with('.') && text.chars().all(is_known)
}

impl Reference {
    pub(crate) fn parse(text: &str) -> Result<Self, &'static str> {
        const FORM: &str = "write oci://host/repository:tag or oci://host/repository@sha256:digest; a login belongs into image_pull_secret";
        let (host, rest) = text.split_once('/').ok_or(FORM)?;
        let (name, pinned) = rest
            .split_once('@')
            .map_or((rest, None), |(name, pinned)| (name, Some(pinned)));
        let (repository, tag) = name.split_once(':').unwrap_or((name, "latest"));
        let is_valid = text.len() <= CHARS_MAX
            && is_word(host, ".-_:[]")
            && WebAddress::parse(&format!("https://{host}/")).is_ok()
            && repository
                .split('/')
                .chain([tag])
                .all(|part| is_word(part, ".-_"));
        if !is_valid {
            return Err(FORM);
        }
        if pinned.is_some_and(|pinned| digest(pinned).is_none()) {
            return Err("a digest is sha256: with 64 hexadecimal digits, or sha512: with 128");
        }
        Ok(Self {
            host: host.to_ascii_lowercase().into(),
            repository: repository.into(),
            version: pinned.map_or_else(|| tag.into(), |pinned| pinned.to_ascii_lowercase().into()),
        })
    }

    /// Returns the URL of one of the repository's `manifests` or `blobs`. `version` must be this
    /// reference's version or a validated digest.
    pub(super) fn address(&self, scheme: &str, kind: &str, version: &str) -> WebAddress {
        let Self {
            host, repository, ..
        } = self;
        WebAddress::parse(&format!(
            "{scheme}://{host}/v2/{repository}/{kind}/{version}"
        ))
        .expect("its parts were checked")
    }
}

impl fmt::Display for Reference {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let sign = if self.version.contains(':') { '@' } else { ':' };
        write!(
            f,
            "oci://{}/{}{sign}{}",
            self.host, self.repository, self.version
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use proptest::test_runner::RngSeed;

    #[test]
    fn a_digest_counts_more_than_a_tag() {
        let read = |text: &str| Reference::parse(text).map(|found| found.to_string());
        let digest = format!("sha256:{}", "a".repeat(64));
        assert_eq!(read("h:5000/a/b").unwrap(), "oci://h:5000/a/b:latest");
        assert_eq!(
            read(&format!("h/a:1@{digest}")).unwrap(),
            format!("oci://h/a@{digest}")
        );
        for odd in [
            "h",
            "h/",
            "u:p@h/a",
            "h/../a",
            "h/a?b",
            "h/a:",
            "h/a@sha256:ab",
        ] {
            assert!(read(odd).is_err(), "{odd}");
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), cases: 2000, ..ProptestConfig::default() })]
        #[test]
        fn what_is_accepted_stays_in_its_repository(text in r"[a-h1:.@\[\]]{0,5}/[a-z/:.@?#%ä]{0,8}") {
            if let Ok(found) = Reference::parse(&text) {
                let path = found.address("https", "manifests", &found.version).path();
                prop_assert_eq!(&path, &format!("/v2/{}/manifests/{}", found.repository, found.version));
                prop_assert!(!path.contains("/."));
            }
        }
    }
}
