//! Container registries: references, manifests and files of logins.

use serde_json::json;

/// The parsers and their tests.
pub const SOURCES: &[&str] = &["crates/clients/provision/src/image/oci"];

/// Reads a reference from the first line, and a document from the rest.
pub fn check(input: &[u8]) {
    baton_provision::image::fuzz::registry(&crate::corpus::text(input));
}

/// Returns an index, the manifest of a container and a file of logins.
#[must_use]
pub fn seeds() -> Vec<Vec<u8>> {
    let digest = format!("sha256:{}", "a".repeat(64));
    let disk = |architecture| json!({"digest": digest, "platform": {"architecture": architecture}, "annotations": {"disktype": "raw"}});
    let part =
        |kind| json!({"digest": digest, "mediaType": format!("application/vnd.oci.image.{kind}")});
    let login = json!({"auth": "YTpi"});
    let documents = [
        json!({"manifests": [disk("amd64"), disk("ppc64le"), {"digest": digest}]}),
        json!({"config": part("config.v1+json"), "layers": [part("layer.v1.tar")]}),
        json!({"auths": {"https://index.docker.io/v1/": login, "docker.io/os": login}}),
    ];
    let seed = |document| format!("docker.io/os/a:1@{digest}\n{document}").into();
    documents.map(seed).into()
}
