//! How a registry lets baton in: by a password, or by a token from the service that its refusal names.

use super::reference::Reference;
use crate::web::{Web, WebAddress};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use baton_model::authority::authors::may_send_pull_secret;
use baton_model::node::record::NodeRecord;
use baton_model::secret::Secret;
use serde_json::Value;
use std::path::Path;

/// Largest answer of a token service; a token with a chain of certificates has 5 KB.
const ANSWER_BYTES_MAX: usize = 64 << 10;

/// `user:password` in base64.
pub(super) struct Login(Secret<String>);

impl Login {
    /// `image_pull_secret` of the instance, else of the node.
    pub(super) fn of_node(node: &NodeRecord) -> Option<Self> {
        [
            ("instance_info", &node.instance_info),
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

    /// The entry for `host` in `[oci]authentication_config`.
    pub(super) async fn of_file(path: &Path, host: &str) -> Result<Option<Self>, String> {
        let wrong = |reason: String| format!("[oci]authentication_config cannot be read: {reason}");
        let text = tokio::fs::read(path)
            .await
            .map_err(|error| wrong(error.to_string()))?;
        let file: Value =
            serde_json::from_slice(&text).map_err(|error| wrong(error.to_string()))?;
        Ok(file["auths"][host]["auth"].as_str().map(Self::read))
    }

    /// Takes `user:password`, the same in base64, or a secret without a user.
    fn read(secret: &str) -> Self {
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

/// The client that meets the `challenge` (`WWW-Authenticate`) with which `registry` has refused `web`.
pub(super) async fn answer(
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
    let challenges = http_auth::parse_challenges(challenge).unwrap_or_default();
    let Some(bearer) = challenges
        .iter()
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
    let query = form_urlencoded::Serializer::new(String::new())
        .extend_pairs(parameter("service").map(|service| ("service", service)))
        .append_pair("scope", &format!("repository:{}:pull", image.repository))
        .finish();
    let realm = parameter("realm").unwrap_or_default();
    let sign = if realm.contains('?') { '&' } else { '?' };
    let service = WebAddress::parse(&format!("{realm}{sign}{query}"))
        .map_err(|reason| format!("the registry names a token service, and {reason}"))?;
    if registry.has_tls() && !service.has_tls() {
        return Err(format!("its token service {service} has no TLS"));
    }
    let asking = basic
        .sent_by(registry)
        .with_header("accept", "application/json");
    let answer = asking.read(&service, ANSWER_BYTES_MAX).await;
    let answer = answer.map_err(|error| format!("no token; check image_pull_secret: {error}"))?;
    let answer: Value = serde_json::from_slice(&answer).unwrap_or_default();
    let token = answer["token"].as_str().or(answer["access_token"].as_str());
    let token = token.ok_or_else(|| format!("the answer of {service} has no token"))?;
    Ok(web.with_header("authorization", &format!("Bearer {token}")))
}
