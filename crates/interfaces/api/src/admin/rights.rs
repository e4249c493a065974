//! The rights that admin routes need. Each route declares one in `routes`.

use crate::http::error::ApiError;
use crate::http::identity::Identity;
use crate::http::policy::{Access, Action, PUBLIC, Policy, ResourceOwnership};
use axum::http::{Method, StatusCode};
use baton_admin_types::Role;
use percent_encoding::percent_decode_str;

pub(super) const SET_POWER: Action = "baremetal:node:set_power_state";

/// When a caller on the conductor's own host, without the admin token, has to log in. Nobody has to
/// if the Bare Metal API needs no login.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum LocalLogin {
    /// The Bare Metal API decides that for its own paths.
    Never,
    /// Monitoring scripts read without a login. Only a token of Keystone is checked.
    ForTenants,
    /// Whenever the request has credentials.
    IfOffered,
    /// The route changes something or shows secrets, and must be no way around the login of the
    /// Bare Metal API.
    Always,
}

/// What the caller of a route needs.
#[derive(Clone, Copy)]
pub(super) struct Right {
    /// The policy must allow this for all nodes.
    pub(super) action: Action,
    /// The same for a caller on the conductor's own host.
    pub(super) local_action: Action,
    pub(super) local_login: LocalLogin,
}

impl Right {
    const fn new(action: Action, local_login: LocalLogin) -> Self {
        Self {
            action,
            local_action: action,
            local_login,
        }
    }

    /// Checks that the policy allows the caller this for all nodes.
    pub(super) fn check(
        self,
        policy: &Policy,
        identity: &Identity,
        is_local: bool,
    ) -> Result<(), ApiError> {
        if self.action != PUBLIC && matches!(identity, Identity::Person(one) if one.is_project_user)
        {
            let text = "A user of a project can use only the Bare Metal API, for example with `baremetal`.";
            return Err(ApiError::new(StatusCode::FORBIDDEN, text));
        }
        let action = if is_local {
            self.local_action
        } else {
            self.action
        };
        naming_role(identity, |caller| authorize(policy, caller, action))
    }
}

pub(super) const READ: Right = Right::new("baremetal:node:get:driver_info", LocalLogin::ForTenants);
/// No `POST` works without a login, so that no change can be mistaken for a read.
pub(super) const READ_BY_POST: Right = Right::new(READ.action, LocalLogin::Always);
pub(super) const OWN_LOGIN: Right = Right::new(READ.action, LocalLogin::IfOffered);
/// The handler checks the caller's right for each node or operation.
pub(super) const PER_ITEM: Right = Right::new(READ.action, LocalLogin::Always);
pub(super) const POWER: Right = Right::new(SET_POWER, LocalLogin::Always);
/// Secrets in the resources of a BMC are not masked.
pub(super) const READ_BMC: Right = Right {
    action: "baremetal:node:update:driver_info",
    ..Right::new(READ.action, LocalLogin::Always)
};
/// Even a preview connects to any host, as a new node would.
pub(super) const ENROLL: Right = Right::new("baremetal:node:create", LocalLogin::Always);
pub(super) const ADMIN: Right = Right::new("baremetal:node:delete", LocalLogin::Always);

/// The method, the path pattern and the right of each route.
#[derive(Default)]
pub(super) struct Rights(pub(super) Vec<(Method, &'static str, Right)>);

impl Rights {
    /// As in the router, a literal segment wins against a parameter.
    pub(super) fn of(&self, method: &Method, path: &str) -> Right {
        if path.starts_with("/v1") {
            return Right::new(PUBLIC, LocalLogin::Never);
        }
        let method = if method == Method::HEAD {
            &Method::GET
        } else {
            method
        };
        let fits = |pattern: &str| {
            let (wanted, given) = (pattern.split('/'), path.split('/'));
            wanted.clone().count() == given.clone().count()
                && wanted.zip(given).all(|(wanted, given)| {
                    wanted.starts_with('{') || percent_decode_str(given).eq(wanted.bytes())
                })
        };
        let routes = self
            .0
            .iter()
            .filter(|(own, pattern, _)| own == method && fits(pattern));
        match routes.min_by_key(|(_, pattern, _)| pattern.matches('{').count()) {
            Some((.., right)) => *right,
            // The dashboard's files, the metrics, and unknown paths.
            None if method.is_safe() => READ,
            None => ADMIN,
        }
    }
}

fn authorize(policy: &Policy, identity: &Identity, action: Action) -> Result<(), ApiError> {
    Access::new(policy, identity, action)?.check_also(action, ResourceOwnership::unknown)
}

/// Runs `check` for a caller. A refusal names the lowest role that would pass.
pub(super) fn naming_role<T>(
    identity: &Identity,
    check: impl Fn(&Identity) -> Result<T, ApiError>,
) -> Result<T, ApiError> {
    check(identity).map_err(|mut error| {
        let passes =
            |role: &Role| Identity::with_role("", *role).is_some_and(|one| check(&one).is_ok());
        if let (StatusCode::FORBIDDEN, Some(role)) =
            (error.status, Role::ALL.into_iter().find(passes))
        {
            let scope = identity
                .project()
                .map_or("", |_| " in the scope of the system");
            error.text = format!(
                "This needs the role `{}`{scope}, which administrators can grant. {}",
                role.as_str(),
                error.text
            )
            .into();
        }
        error
    })
}

/// Returns the role that describes best what the policy allows this caller.
pub(super) fn role_of(policy: &Policy, identity: &Identity) -> Role {
    let typical = [
        (Role::Admin, ADMIN.action),
        (Role::Member, "baremetal:node:set_provision_state"),
        (Role::Power, SET_POWER),
    ];
    let found = typical
        .into_iter()
        .find(|(_, action)| authorize(policy, identity, action).is_ok());
    found.map_or(Role::Reader, |(role, _)| role)
}
