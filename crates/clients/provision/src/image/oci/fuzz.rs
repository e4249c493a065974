//! A check of the parsers for container registries, for the fuzzer in `chaos-tests/fuzz`.

use super::login::{self, Login};
use super::manifest::{Manifest, choose};
use super::reference::{Reference, digest};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;

/// Reads the first line of `text` as a reference, and the rest as a manifest and as a file of
/// logins. No part of a reference or of a manifest leads to another host or repository.
pub fn registry(text: &str) {
    let (reference, document) = text.split_once('\n').unwrap_or((text, ""));
    let Ok(image) = Reference::parse(reference) else {
        return;
    };
    let shown = image.to_string();
    assert_eq!(
        Reference::parse(&shown["oci://".len()..]).as_ref(),
        Ok(&image)
    );
    let mut versions = vec![image.version.clone()];
    if let Ok(manifest) = serde_json::from_str::<Manifest>(document) {
        let entries = manifest.manifests.as_deref().unwrap_or_default();
        let chosen = [None, Some("x86_64"), Some("arm64")].map(|arch| choose(entries, arch));
        let layers = manifest.layers.iter().filter(|_| !manifest.is_container());
        let named = chosen.into_iter().flatten().chain(layers);
        versions.extend(
            named
                .map(|one| one.digest.clone())
                .filter(|one| digest(one).is_some()),
        );
    }
    let url = |version: &str| image.address("https", "blobs", version).to_string();
    let blobs = url("");
    assert!(blobs.ends_with(&format!("/v2/{}/blobs/", image.repository)));
    for version in versions {
        assert_eq!(url(&version), format!("{blobs}{version}"));
    }
    let file = serde_json::from_str(document).unwrap_or_default();
    let Login(pair) = Login::read(login::entry(&file, &image).unwrap_or(document));
    assert!(
        STANDARD
            .decode(pair.expose())
            .is_ok_and(|pair| pair.contains(&b':'))
    );
}
