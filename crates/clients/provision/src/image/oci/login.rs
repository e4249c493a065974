//! Authentication at a container registry: with a password, or with a token from the token service
//! that the registry names in its `WWW-Authenticate` challenge.

use super::reference::Reference;
use crate::web::{Web, WebAddress};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use baton_model::authority::authors::may_send_pull_secret;
use baton_model::node::record::NodeRecord;
use baton_model::secret::Secret;
use baton_model::url::Url;
use serde_json::Value;
use std::path::Path;

/// Maximum size of a token service's response. A token with a certificate chain has 5 KB.
const RESPONSE_BYTES_MAX: usize = 64 << 10;

/// `user:password` in base64.
pub(super) struct Login(pub(super) Secret<String>);

impl Login {
    /// Reads the login from `image_pull_secret` in the node's `instance_info`, or else in its
    /// `driver_info`.
    pub(super) fn of_node(node: &NodeRecord) -> Option<Self> {
        [
            ("instance_info", node.instance_info.summary()),
            ("driver_info", &node.driver_info),
        ]
        .into_iter()
        .filter(|(field, _)| may_send_pull_secret(node, field))
        .find_map(|(_, info)| {
            let info = info.to_map();
            let secret = info
                .get("image_pull_secret")?
                .as_str()
                .filter(|secret| !secret.is_empty())?;
            Some(Self::read(secret))
        })
    }

    /// Reads the login for `image` from the file that `[oci]authentication_config` names.
    pub(super) async fn of_file(path: &Path, image: &Reference) -> Result<Option<Self>, String> {
        let wrong = |reason: String| format!("[oci]authentication_config cannot be read: {reason}");
        let text = tokio::fs::read(path)
            .await
            .and_then(|content| baton_config::text_file::decode(&content))
            .map_err(|error| wrong(error.to_string()))?;
        let file: Value = serde_json::from_str(&text).map_err(|error| wrong(error.to_string()))?;
        Ok(entry(&file, image).map(Self::read))
    }

    /// Parses `secret`, which is `user:password`, the same pair in base64, or a password without a
    /// user name.
    pub(super) fn read(secret: &str) -> Self {
        let decoded = STANDARD
            .decode(secret)
            .ok()
            .and_then(|pair| String::from_utf8(pair).ok());
        let pair = match decoded {
            Some(pair) if pair.contains(':') => pair,
            _ if secret.contains(':') => secret.to_owned(),
            _ => format!(":{secret}"),
        };
        Self(Secret::new(STANDARD.encode(pair)))
    }
}

/// Returns the `auth` value for `image` from a credentials file (containers-auth.json(5)). The keys
/// of the file's `auths` object name a registry, a namespace or a repository, and the most specific
/// key that matches `image` wins.
pub(super) fn entry<'a>(file: &'a Value, image: &Reference) -> Option<&'a str> {
    let wanted = format!("{}/", image.repository);
    let covering = file["auths"]
        .as_object()?
        .iter()
        .filter_map(|(key, entry)| {
            // Docker writes keys as URLs. The path of such a URL is the version of the registry's
            // API, not a namespace.
            let url = Url::split(key);
            let namespace = match url.scheme() {
                Some(_) => "",
                None => url.path.strip_prefix('/').unwrap_or(url.path),
            };
            let covers = registry_name(url.host) == registry_name(&image.host)
                && (namespace.is_empty() || wanted.starts_with(&format!("{namespace}/")));
            let rank = (namespace.len(), *key == *image.host);
            covers.then_some((rank, entry["auth"].as_str()?))
        });
    covering.max_by_key(|(rank, _)| *rank).map(|(_, auth)| auth)
}

/// Normalizes the host name of a registry. Docker Hub has three host names, which all become
/// `docker.io`.
fn registry_name(host: &str) -> String {
    match &*host.to_ascii_lowercase() {
        "index.docker.io" | "registry-1.docker.io" => "docker.io".to_owned(),
        other => other.to_owned(),
    }
}

/// Returns a client that is authenticated at `registry`. `challenge`
/// ([`crate::web::WebError::challenge`]) is the `WWW-Authenticate` header with which the registry
/// refused a request from the client `web`.
pub(super) async fn authenticate(
    web: &Web,
    registry: &WebAddress,
    challenge: &str,
    image: &Reference,
    login: Option<Login>,
) -> Result<Web, String> {
    let basic = match login {
        Some(login) => web.with_header("authorization", &format!("Basic {}", login.0.expose())),
        None => web.clone(),
    };
    let Some(bearer) = challenge
        .lines()
        .flat_map(|header| http_auth::parse_challenges(header).unwrap_or_default())
        .find(|one| one.scheme.eq_ignore_ascii_case("bearer"))
    else {
        return Ok(basic);
    };
    let parameter = |name: &str| {
        let found = bearer
            .params
            .iter()
            .find(|(key, _)| key.eq_ignore_ascii_case(name));
        found.map(|(_, value)| value.to_unescaped())
    };
    // Prefer the token scope that the challenge names. After a redirect, the repository's name
    // differs from the name in `image`.
    let scope =
        parameter("scope").unwrap_or_else(|| format!("repository:{}:pull", image.repository));
    let query = form_urlencoded::Serializer::new(String::new())
        .extend_pairs(parameter("service").map(|service| ("service", service)))
        .extend_pairs(scope.split(' ').map(|scope| ("scope", scope)))
        .finish();
    let realm = parameter("realm").unwrap_or_default();
    let sign = if realm.contains('?') { '&' } else { '?' };
    let service = WebAddress::parse(&format!("{realm}{sign}{query}"))
        .map_err(|reason| format!("the registry names a token service, and {reason}"))?;
    if registry.has_tls() && !service.has_tls() {
        return Err(format!("its token service {service} has no TLS"));
    }
    let token_client = basic
        .sent_by(registry)
        .with_header("accept", "application/json");
    let response = token_client.read(&service, RESPONSE_BYTES_MAX).await;
    let response =
        response.map_err(|error| format!("no token; check image_pull_secret: {error}"))?;
    let response: Value = serde_json::from_slice(&response).unwrap_or_default();
    let token = response["token"]
        .as_str()
        .or(response["access_token"].as_str());
    let token = token.ok_or_else(|| format!("the answer of {service} has no token"))?;
    Ok(web.with_header("authorization", &format!("Bearer {token}")))
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use serde_json::json;

    /// Builds a credentials file whose `auths` object has these `keys`, and returns the key that
    /// `entry` chooses for `image`.
    fn chosen(keys: &[&str], image: &str) -> Option<String> {
        let auths: Value = keys
            .iter()
            .map(|key| (*key, json!({"auth": key})))
            .collect();
        let image = Reference::parse(image).unwrap();
        entry(&json!({"auths": auths}), &image).map(str::to_owned)
    }

    #[test]
    fn the_most_specific_key_of_podman_or_docker_is_chosen() {
        let hub = "https://index.docker.io/v1/";
        let keys = [
            "r.example",
            "https://r.example",
            "r.example/os",
            "r.example/os/debian",
            hub,
        ];
        for (image, key) in [
            ("r.example/os/debian:13", Some("r.example/os/debian")),
            ("r.example/os/alma", Some("r.example/os")),
            ("r.example/osx/debian", Some("r.example")),
            ("registry-1.docker.io/os/debian", Some(hub)),
            ("r.example:5000/os/debian", None),
        ] {
            assert_eq!(chosen(&keys, image).as_deref(), key, "{image}");
        }
    }

    proptest! {
        #[test]
        fn a_login_is_used_only_below_its_key(
            key in "[ab]{1,2}(/[ab]{1,2}){0,2}",
            image in "[ab]{1,2}(/[ab]{1,2}){1,3}",
        ) {
            let is_below = Path::new(&image).starts_with(&key);
            prop_assert_eq!(chosen(&[&key], &image).is_some(), is_below);
        }
    }
}
