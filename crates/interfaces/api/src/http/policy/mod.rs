//! The policy is evaluated when a request is routed. If the caller is allowed the action only on
//! some nodes, [`Access`] records this limit. The code that later looks up a node, or a resource of
//! a node such as a port, then evaluates the policy again for that node.

mod explain;
mod file;
#[cfg(feature = "fuzz")]
pub(crate) mod fuzz;
mod language;
#[cfg(test)]
mod referee;
mod rules;

pub use explain::PolicyCase;
pub use file::{Policy, PolicyError};

use super::error::ApiError;
use super::identity::{Identity, Person};
use axum::http::StatusCode;
use language::{Caller, Fact, Resource};
use std::sync::Arc;

/// The name of a policy rule, such as `baremetal:node:get`. Each route of the API names the action
/// that it needs.
pub(crate) type Action = &'static str;

/// The action of routes that need no authorization.
pub(crate) const PUBLIC: Action = "public";

/// The actions that the deploy agent in a machine calls. They need no authentication.
const OF_AGENTS: [Action; 3] = [
    "baremetal:node:ipa_heartbeat",
    "baremetal:driver:ipa_lookup",
    "baremetal:driver:ipa_continue_inspection",
];

/// The actions for which the role `power` counts as `member`. Fencing uses maintenance.
const OF_POWER_ROLE: [Action; 3] = [
    "baremetal:node:set_power_state",
    "baremetal:node:set_maintenance",
    "baremetal:node:clear_maintenance",
];

/// The rule for seeing a node, and what belongs to it.
const SEE: Action = "baremetal:node:get";

/// The rule for seeing all fields of a node. If this rule refuses a caller, some fields are each
/// checked against a rule of their own.
const ALL_FIELDS: Action = "baremetal:node:get:filter_threshold";

/// The rule for seeing the properties of volume targets.
pub(crate) const TARGETS: Action = "baremetal:volume:view_target_properties";

/// The ownership of a resource, as the attributes that rules use.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct ResourceOwnership {
    facts: Resource,
    /// The rule for seeing the resource. If `None`, every caller who is allowed the request's
    /// action can see the resource.
    see: Option<Action>,
}

impl ResourceOwnership {
    fn of<const N: usize>(see: Action, known: [(&'static str, Option<&str>); N]) -> Self {
        let known = known.into_iter();
        Self {
            facts: known
                .map(|(name, value)| (name, value.map(str::to_owned)))
                .collect(),
            see: Some(see),
        }
    }

    /// For a resource that no project can own, such as a chassis.
    pub(crate) const fn unowned() -> Self {
        Self {
            facts: Resource::new(),
            see: None,
        }
    }

    /// For a node whose owner and lessee are not known.
    pub(crate) fn unknown() -> Self {
        Self::of(SEE, [])
    }

    /// For a node with this owner and lessee, or for a resource of that node, such as a port.
    pub(crate) fn to(owner: Option<&str>, lessee: Option<&str>) -> Self {
        Self::of(SEE, [("node.owner", owner), ("node.lessee", lessee)])
    }

    /// An allocation.
    pub(crate) fn allocation(owner: Option<&str>) -> Self {
        let known = [("allocation.owner", owner)];
        Self::of("baremetal:allocation:get", known)
    }

    /// A runbook, which everybody may read if it is public.
    pub(crate) fn runbook(owner: Option<&str>, is_public: bool) -> Self {
        let public = if is_public { "True" } else { "False" };
        let known = [("runbook.owner", owner), ("runbook.public", Some(public))];
        Self::of("baremetal:runbook:get", known)
    }

    /// For a new resource of any kind that `project` creates.
    pub(crate) fn made_by(project: Option<&str>) -> Self {
        let known = [
            ("node.owner", project),
            ("node.lessee", None),
            ("allocation.owner", project),
            ("runbook.owner", project),
            ("runbook.public", Some("False")),
        ];
        Self::of(SEE, known)
    }
}

/// Why a caller counts as Nova.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum ComputeUser {
    /// The caller is `[notifier] compute_user`.
    Configured,
    /// That option is not set, and the caller is `nova` or nova-compute. Only Nova's own word about
    /// a running stop changes what baton does for this caller.
    Usual,
}

/// The permissions of a request's caller.
#[derive(Clone, Debug)]
pub(crate) struct Access {
    /// The caller and the policy to check the caller against. `None`: everything is allowed.
    person: Option<(Arc<Person>, Policy)>,
    /// The action is allowed only on some resources.
    is_limited: bool,
    /// Some fields may be hidden from the caller.
    has_hidden_fields: bool,
    compute: Option<ComputeUser>,
    action: Action,
    /// A variant of `action` that is enough if the resource belongs to the caller's project.
    own_action: Option<Action>,
}

/// The caller as policy rules see it.
struct PolicyCaller<'a> {
    person: &'a Person,
    action: &'a str,
}

impl Caller for PolicyCaller<'_> {
    fn fact(&self, name: &str) -> Fact<'_> {
        let person = self.person;
        let flag = |is_on| Some(if is_on { "True" } else { "False" });
        let (known, otherwise) = match name {
            // Every caller has these attributes.
            "user_id" => (person.user_id.as_deref(), Fact::Unknown),
            "user_domain_id" => (person.user_domain_id.as_deref(), Fact::Unknown),
            "is_admin_project" => (flag(!person.is_outside_admin_project), Fact::Unknown),
            "is_public_api" => (flag(OF_AGENTS.contains(&self.action)), Fact::Unknown),
            // A token has only one scope (domain, project or system), so the attributes of the
            // other scopes have no value.
            "domain_id" => (person.domain_id.as_deref(), Fact::Nothing),
            "project_id" => (person.project_id.as_deref(), Fact::Nothing),
            "project_name" => (person.project_name.as_deref(), Fact::Nothing),
            "project_domain_id" => (person.project_domain_id.as_deref(), Fact::Nothing),
            "system_scope" | "system" => (person.is_system.then_some("all"), Fact::Nothing),
            _ => (None, Fact::Unknown),
        };
        known.map_or(otherwise, Fact::Is)
    }

    fn has_role(&self, role: &str) -> bool {
        let mut roles = self.person.roles.iter();
        roles.any(|has| has.eq_ignore_ascii_case(role))
            || self.person.has_power_role
                && role.eq_ignore_ascii_case("member")
                && OF_POWER_ROLE.contains(&self.action)
    }
}

/// A caller whose project neither owns nor leases the resource.
struct OtherProject<'a>(PolicyCaller<'a>);

impl Caller for OtherProject<'_> {
    fn fact(&self, name: &str) -> Fact<'_> {
        self.0.fact(name)
    }

    fn has_role(&self, role: &str) -> bool {
        self.0.has_role(role)
    }

    fn differs_from_resource(&self, name: &str) -> bool {
        name == "project_id"
    }
}

impl Policy {
    /// Whether `person` may perform `action` on the resource; `None` if that depends on an unknown
    /// attribute, such as the owner.
    fn evaluate(&self, person: &Person, action: &str, of: &ResourceOwnership) -> Option<bool> {
        let asking = PolicyCaller { person, action };
        let rule = self.rules.get(action)?;
        if self.refuses_scope(person, action) {
            return Some(false);
        }
        rule.evaluate(&self.rules, &asking, &of.facts)
    }

    /// Ironic's legacy rules make the `admin` of any project an administrator of the site. One of
    /// baton's own users is then only the `manager` of the project.
    fn confined(&self, person: &Arc<Person>) -> Arc<Person> {
        let mut person = Arc::clone(person);
        let nothing = ResourceOwnership::unknown;
        if person.is_project_user && self.evaluate(&person, SEE, &nothing()) == Some(true) {
            Arc::make_mut(&mut person)
                .roles
                .retain(|role| &**role != "admin");
        }
        person
    }

    /// Whether `oslo_policy.enforce_scope` denies the action to a token of this scope.
    fn refuses_scope(&self, person: &Person, action: &str) -> bool {
        let has_scopes = action.starts_with("baremetal:") && !OF_AGENTS.contains(&action);
        self.enforces_scope
            && has_scopes
            && !person.is_system
            && (person.domain_id.is_some() || rules::SYSTEM_ONLY.contains(&action))
    }
}

fn denied(action: &str) -> ApiError {
    ApiError::new(
        StatusCode::FORBIDDEN,
        format!("Access was denied to the following resource: {action}"),
    )
}

/// Returns the variant of an action that is restricted to a project's own resources, if there is
/// one.
fn self_owned_action(action: Action) -> Option<Action> {
    Some(match action {
        "baremetal:node:create" => "baremetal:node:create:self_owned_node",
        "baremetal:node:delete" => "baremetal:node:delete:self_owned_node",
        "baremetal:allocation:list_all" => "baremetal:allocation:list",
        "baremetal:runbook:list_all" => "baremetal:runbook:list",
        "baremetal:node:list_all" => "baremetal:node:list",
        "baremetal:port:list_all" => "baremetal:port:list",
        "baremetal:portgroup:list_all" => "baremetal:portgroup:list",
        "baremetal:volume:list_all" => "baremetal:volume:list",
        _ => return None,
    })
}

/// How the permission for an action depends on ownership.
#[derive(Clone, Copy, PartialEq, Eq)]
enum ActionTarget {
    /// The action creates a resource that the caller will own.
    New,
    /// The action is on an existing resource. The policy is checked again after that resource has
    /// been looked up.
    Owned,
    /// The action is on a resource that no project can own.
    Unowned,
}

fn action_target(action: Action) -> ActionTarget {
    let mut words = action.split(':').skip(1);
    match (words.next(), words.next()) {
        (Some("node" | "allocation" | "runbook"), Some("create")) => ActionTarget::New,
        (Some("node" | "port" | "portgroup" | "volume" | "allocation" | "runbook"), _) => {
            ActionTarget::Owned
        }
        _ => ActionTarget::Unowned,
    }
}

impl Access {
    /// Evaluates the policy for a request.
    ///
    /// # Errors
    /// 403 with Ironic's text if the caller may not perform the action on any resource.
    pub(crate) fn new(
        policy: &Policy,
        identity: &Identity,
        action: Action,
    ) -> Result<Self, ApiError> {
        let is_of_agents = OF_AGENTS.contains(&action);
        let person = match identity {
            Identity::Person(person) => policy.confined(person),
            Identity::Anonymous if is_of_agents => Arc::default(),
            Identity::Anonymous if action != PUBLIC => return Err(denied(action)),
            Identity::Admin(_) | Identity::Anonymous => return Ok(Self::unrestricted(action)),
        };
        if action == PUBLIC {
            return Ok(Self::unrestricted(action));
        }
        let nothing = ResourceOwnership::unknown();
        let may = |action, of: &ResourceOwnership| policy.evaluate(&person, action, of);
        let may_always = |action| may(action, &nothing) == Some(true);
        if is_of_agents {
            return if may_always(action) {
                Ok(Self::unrestricted(action))
            } else {
                Err(denied(action))
            };
        }
        let or = self_owned_action(action);
        let access = |is_limited| Self {
            person: Some((Arc::clone(&person), policy.clone())),
            is_limited,
            has_hidden_fields: !(may_always(ALL_FIELDS) && may_always(TARGETS)),
            compute: None,
            action,
            own_action: or,
        };
        if may_always(action) && (may_always(SEE) || action.ends_with(":list_all")) {
            return Ok(access(false));
        }
        let is_possible = match action_target(action) {
            ActionTarget::New => {
                let own = ResourceOwnership::made_by(person.project_id.as_deref());
                may(or.unwrap_or(action), &own) == Some(true)
            }
            ActionTarget::Owned => {
                let possible = |action| may(action, &nothing) != Some(false);
                possible(action) || or.is_some_and(possible)
            }
            ActionTarget::Unowned => may_always(action),
        };
        if is_possible {
            Ok(access(true))
        } else if action_target(action) == ActionTarget::New && may_always(action) {
            Ok(access(false))
        } else {
            Err(denied(or.unwrap_or(action)))
        }
    }

    /// Everything is allowed.
    const fn unrestricted(action: Action) -> Self {
        Self {
            person: None,
            is_limited: false,
            has_hidden_fields: false,
            compute: None,
            action,
            own_action: None,
        }
    }

    /// Sets whether the caller, who is `user`, is Nova.
    pub(crate) fn of_compute(
        self,
        user: Option<&str>,
        options: &crate::options::ApiOptions,
    ) -> Self {
        let compute = match options.compute_user.as_deref() {
            Some(name) => (user == Some(name)).then_some(ComputeUser::Configured),
            None => (user == Some(crate::options::USUAL_COMPUTE_USER) && options.notifies_compute)
                .then_some(ComputeUser::Usual),
        };
        Self { compute, ..self }
    }

    /// Whether the caller is `[notifier] compute_user`.
    pub(crate) fn is_compute(&self) -> bool {
        self.compute == Some(ComputeUser::Configured)
    }

    /// Whether the caller has the user name of Nova, be it the configured or the usual one.
    pub(crate) const fn has_name_of_compute(&self) -> bool {
        self.compute.is_some()
    }

    /// Whether Keystone has given the caller the role of OpenStack's services.
    pub(crate) fn is_service(&self) -> bool {
        let person = self.person.as_ref();
        person.is_some_and(|(person, _)| person.roles.iter().any(|role| &**role == "service"))
    }

    /// Whether the action is allowed only on some resources.
    pub(crate) const fn is_limited(&self) -> bool {
        self.is_limited
    }

    /// Whether some fields may be hidden or altered for the caller.
    pub(crate) const fn has_restricted_fields(&self) -> bool {
        self.has_hidden_fields || self.has_name_of_compute()
    }

    /// Whether the caller may see all fields of a node.
    pub(crate) fn sees_all_fields(&self, of: impl FnOnce() -> ResourceOwnership) -> bool {
        self.check_also(ALL_FIELDS, of).is_ok()
    }

    /// Whether the caller may know that the resource exists. `of` is called only if needed.
    pub(crate) fn sees(&self, of: impl FnOnce() -> ResourceOwnership) -> bool {
        if !self.is_limited {
            return true;
        }
        let of = of();
        of.see.is_none_or(|see| self.check_also(see, || of).is_ok())
    }

    /// Returns the caller's project, if it owns or leases every node that the caller sees.
    pub(crate) fn sees_only_nodes_of(&self) -> Option<&str> {
        let (person, Policy { rules, .. }) = self.person.as_ref().filter(|_| self.is_limited)?;
        let caller = OtherProject(PolicyCaller {
            person,
            action: SEE,
        });
        let sees_others = rules.get(SEE)?.evaluate(rules, &caller, &Resource::new());
        person
            .project_id
            .as_deref()
            .filter(|_| sees_others == Some(false))
    }

    /// If the caller is limited (allowed the action only on some resources), returns the caller's
    /// project, which will own the resources that the caller creates. Returns `None` for other
    /// callers.
    ///
    /// # Errors
    /// 403 if a limited caller has no project, which is the case with a domain-scoped token.
    pub(crate) fn project(&self) -> Result<Option<&str>, ApiError> {
        match &self.person {
            Some((person, _)) if self.is_limited => match person.project_id.as_deref() {
                Some(project) => Ok(Some(project)),
                None => Err(denied(self.action)),
            },
            _ => Ok(None),
        }
    }

    /// Returns the project whose share of the quota limits the caller; `None` for operators and
    /// services.
    pub(crate) fn tenant(&self) -> Option<&str> {
        let is_tenant = self.is_limited && !self.is_compute() && !self.is_service();
        self.project_of_caller().filter(|_| is_tenant)
    }

    /// Returns the project that the caller's token is scoped to.
    pub(crate) fn project_of_caller(&self) -> Option<&str> {
        let (person, _) = self.person.as_ref()?;
        person.project_id.as_deref()
    }

    /// Checks that the caller may perform the request's action on a resource that is visible to the
    /// caller.
    pub(crate) fn check(&self, of: impl FnOnce() -> ResourceOwnership) -> Result<(), ApiError> {
        if !self.is_limited {
            return Ok(());
        }
        let of = of();
        let may = self.check_also(self.action, || of.clone());
        match self.own_action {
            Some(or) if may.is_err() => self.check_also(or, || of),
            _ => may,
        }
    }

    /// Checks an additional action that is part of the request.
    pub(crate) fn check_also(
        &self,
        action: &str,
        of: impl FnOnce() -> ResourceOwnership,
    ) -> Result<(), ApiError> {
        match &self.person {
            Some((person, policy)) if policy.evaluate(person, action, &of()) != Some(true) => {
                Err(denied(action))
            }
            _ => Ok(()),
        }
    }

    /// Whether [`Self::check_also`] passes.
    pub(crate) fn allows(&self, action: &str, of: impl FnOnce() -> ResourceOwnership) -> bool {
        self.check_also(action, of).is_ok()
    }

    /// Checks the rule for a deploy, clean or service step, if the site's policy file has one.
    pub(crate) fn check_step(
        &self,
        step: &str,
        of: impl FnOnce() -> ResourceOwnership,
    ) -> Result<(), ApiError> {
        let action = [rules::STEP_RULE_PREFIX, step].concat();
        match &self.person {
            Some((_, policy)) if policy.rules.contains_key(&*action) => {
                self.check_also(&action, of)
            }
            _ => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests;
