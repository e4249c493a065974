//! The request bodies for getting a token (Keystone API v3, `POST /v3/auth/tokens`).

use baton_config::sections::Login;
use baton_model::secret::Secret;
use serde_json::{Value, json};
use std::fmt;

/// A Keystone authentication method. Its `Debug` output contains no secret.
#[derive(Clone)]
pub(crate) struct Method {
    name: &'static str,
    /// The value of `identity.<name>`, without its secret.
    identity: Value,
    /// The path in `identity` at which the secret is inserted, and the secret.
    secret: (&'static [&'static str], Secret<String>),
    scope: Option<Value>,
}

impl fmt::Debug for Method {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Method")
            .field("name", &self.name)
            .finish_non_exhaustive()
    }
}

impl Method {
    /// Authenticates with user and password; `None` if no user is configured.
    pub(crate) fn password(login: &Login, secret: Secret<String>) -> Option<Self> {
        Some(Self {
            name: "password",
            identity: json!({"user": user(login)?}),
            secret: (&["user", "password"], secret),
            scope: scope(login),
        })
    }

    /// Authenticates with an application credential, which has its own scope. `None` unless its id,
    /// or its name and user, are configured.
    pub(crate) fn application_credential(login: &Login, secret: Secret<String>) -> Option<Self> {
        let identity = match (
            &login.application_credential_id,
            &login.application_credential_name,
        ) {
            (Some(id), _) => json!({"id": id}),
            (None, Some(name)) => json!({"name": name, "user": user(login)?}),
            (None, None) => return None,
        };
        Some(Self {
            name: "application_credential",
            identity,
            secret: (&["secret"], secret),
            scope: None,
        })
    }

    /// Authenticates with an existing token.
    pub(crate) fn token(login: &Login, secret: Secret<String>) -> Self {
        Self {
            name: "token",
            identity: json!({}),
            secret: (&["id"], secret),
            scope: scope(login),
        }
    }

    /// Returns the body of the token request, which contains the secret.
    pub(crate) fn body(&self) -> Vec<u8> {
        let mut identity = self.identity.clone();
        let (path, secret) = &self.secret;
        let mut target = &mut identity;
        for key in *path {
            target = &mut target[*key];
        }
        *target = Value::String(secret.expose().clone());
        let mut auth = json!({"identity": {"methods": [self.name], self.name: identity}});
        if let Some(scope) = &self.scope {
            auth["scope"] = scope.clone();
        }
        json!({"auth": auth}).to_string().into_bytes()
    }
}

/// The user by id, or by name in a domain. Keystone's own default domain has the id `default`.
fn user(login: &Login) -> Option<Value> {
    if let Some(id) = &login.user_id {
        return Some(json!({"id": id}));
    }
    let name = login.username.as_ref()?;
    Some(json!({
        "name": name,
        "domain": domain(login, login.user_domain_id.as_ref(), login.user_domain_name.as_ref()),
    }))
}

fn domain(login: &Login, id: Option<&String>, name: Option<&String>) -> Value {
    let fallback = || match (&login.default_domain_id, &login.default_domain_name) {
        (Some(id), _) => json!({"id": id}),
        (None, Some(name)) => json!({"name": name}),
        (None, None) => json!({"id": "default"}),
    };
    match (id, name) {
        (Some(id), _) => json!({"id": id}),
        (None, Some(name)) => json!({"name": name}),
        (None, None) => fallback(),
    }
}

/// Returns the token's scope. If the login sets several scopes, the order of precedence is trust,
/// project, domain, system.
fn scope(login: &Login) -> Option<Value> {
    if let Some(id) = &login.trust_id {
        return Some(json!({"OS-TRUST:trust": {"id": id}}));
    }
    if let Some(id) = &login.project_id {
        return Some(json!({"project": {"id": id}}));
    }
    if let Some(name) = &login.project_name {
        let domain = domain(
            login,
            login.project_domain_id.as_ref(),
            login.project_domain_name.as_ref(),
        );
        return Some(json!({"project": {"name": name, "domain": domain}}));
    }
    if let Some(id) = &login.domain_id {
        return Some(json!({"domain": {"id": id}}));
    }
    if let Some(name) = &login.domain_name {
        return Some(json!({"domain": {"name": name}}));
    }
    login
        .system_scope
        .as_ref()
        .map(|_| json!({"system": {"all": true}}))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parsed(method: &Method) -> Value {
        serde_json::from_slice(&method.body()).unwrap()
    }

    #[test]
    fn each_method_has_the_body_that_keystone_documents() {
        let mut nova = Login {
            username: Some("ironic".into()),
            user_domain_name: Some("Default".into()),
            project_name: Some("service".into()),
            ..Login::default()
        };
        let secret = || Secret::new("s3cret".to_owned());
        let password = Method::password(&nova, secret()).unwrap();
        assert_eq!(
            parsed(&password),
            json!({"auth": {
                "identity": {"methods": ["password"], "password": {"user":
                    {"name": "ironic", "domain": {"name": "Default"}, "password": "s3cret"}}},
                "scope": {"project": {"name": "service", "domain": {"id": "default"}}},
            }})
        );
        assert!(!format!("{password:?}").contains("s3cret"));
        nova.application_credential_id = Some("abc".into());
        let credential = Method::application_credential(&nova, secret()).unwrap();
        assert_eq!(
            parsed(&credential),
            json!({"auth": {"identity": {"methods": ["application_credential"],
                "application_credential": {"id": "abc", "secret": "s3cret"}}}})
        );
        nova.project_name = None;
        nova.system_scope = Some("all".into());
        let token = Method::token(&nova, secret());
        assert_eq!(
            parsed(&token),
            json!({"auth": {"identity": {"methods": ["token"], "token": {"id": "s3cret"}},
                "scope": {"system": {"all": true}}}})
        );
        nova.domain_name = Some("ops".into());
        let scope = |nova: &Login| parsed(&Method::token(nova, secret()))["auth"]["scope"].clone();
        assert_eq!(scope(&nova), json!({"domain": {"name": "ops"}}));
        nova.domain_id = Some("d1".into());
        assert_eq!(scope(&nova), json!({"domain": {"id": "d1"}}));
        nova.project_name = Some("service".into());
        nova.default_domain_name = Some("Corp".into());
        let project = json!({"name": "service", "domain": {"name": "Corp"}});
        assert_eq!(scope(&nova), json!({"project": project}));
        nova.trust_id = Some("t1".into());
        assert_eq!(scope(&nova), json!({"OS-TRUST:trust": {"id": "t1"}}));
        nova.username = None;
        assert!(Method::password(&nova, secret()).is_none());
    }
}
