//! Tests of the default rules and of policy files.

use super::*;
use baton_config::Config;
use serde_json::{Value, json};
use std::collections::BTreeMap;

fn person(roles: &[&str], project: Option<&str>) -> Identity {
    Identity::Person(Arc::new(Person {
        user_id: Some("u".into()),
        user_name: None,
        project_id: project.map(Into::into),
        project_name: project.map(Into::into),
        project_domain_id: project.map(|_| "default".into()),
        is_system: project.is_none(),
        roles: roles.iter().map(|role| (*role).into()).collect(),
        ..Person::default()
    }))
}

/// Returns a word for the nodes on which the action is allowed: `free` for all nodes, `own` for
/// those that the caller's project owns, `lent` for those that it owns or leases, and `no` for
/// none.
fn verdict(identity: &Identity, action: Action) -> &'static str {
    let Ok(access) = Access::new(&Policy::default(), identity, action) else {
        return "no";
    };
    let may = |owner, lessee| {
        access
            .check(|| ResourceOwnership::to(owner, lessee))
            .is_ok()
    };
    match (may(None, None), may(Some("p"), None), may(None, Some("p"))) {
        (true, true, true) => "free",
        (false, true, true) => "lent",
        (false, true, false) => "own",
        _ => "odd",
    }
}

#[test]
fn roles_and_scopes_get_what_ironic_gives_them() {
    let admin = &["admin", "manager", "member", "reader"][..];
    let (member, reader) = (&admin[2..], &admin[3..]);
    for (who, see, power, deploy, boot, create) in [
        (person(admin, None), "free", "free", "free", "free", "free"),
        (person(member, None), "free", "free", "free", "free", "no"),
        (person(reader, None), "free", "no", "no", "no", "no"),
        (
            person(admin, Some("p")),
            "lent",
            "lent",
            "lent",
            "own",
            "no",
        ),
        (person(member, Some("p")), "lent", "lent", "own", "no", "no"),
        (person(reader, Some("p")), "lent", "no", "no", "no", "no"),
        (
            person(&["service"], Some("service")),
            "free",
            "free",
            "free",
            "free",
            "no",
        ),
        (person(&[], None), "no", "no", "no", "no", "no"),
        (Identity::Anonymous, "no", "no", "no", "no", "no"),
        (
            Identity::Admin(None),
            "free",
            "free",
            "free",
            "free",
            "free",
        ),
    ] {
        let verdicts = [
            "baremetal:node:get",
            "baremetal:node:set_power_state",
            "baremetal:node:set_provision_state",
            "baremetal:node:set_boot_device",
            "baremetal:chassis:create",
        ]
        .map(|action| verdict(&who, action));
        assert_eq!(verdicts, [see, power, deploy, boot, create], "{who:?}");
    }
}

#[test]
fn a_caller_without_a_project_cannot_create_project_resources() {
    let domain = Identity::Person(Arc::new(Person {
        roles: ["admin", "member"].map(Into::into).into(),
        ..Person::default()
    }));
    for action in ["baremetal:node:create", "baremetal:allocation:create"] {
        let access = Access::new(&Policy::default(), &domain, action);
        let project = access.and_then(|access| access.project().map(|_| ()));
        assert!(project.is_err(), "{action}");
        let ours = person(&["admin", "member"], Some("p"));
        let access = Access::new(&Policy::default(), &ours, action).expect(action);
        assert_eq!(access.project().expect(action), Some("p"));
    }
}

/// Whether the policy file `rules` allows the action on a node with this owner.
fn allowed(rules: &str, identity: &Identity, action: Action, owner: Option<&str>) -> bool {
    let policy = Policy::with(rules).expect(rules);
    let access = Access::new(&policy, identity, action);
    access.is_ok_and(|access| access.check(|| ResourceOwnership::to(owner, None)).is_ok())
}

#[test]
fn a_user_of_a_project_has_the_rights_of_its_keystone_user_but_never_the_site() {
    use baton_admin_types::Role;
    let all = ["admin", "manager", "member", "reader"];
    for (role, roles) in [
        (Role::Admin, &all[..]),
        (Role::Member, &all[2..]),
        (Role::Reader, &all[3..]),
    ] {
        let own = Identity::in_project("u", role, "p").expect("a role");
        let Identity::Person(mut keystone) = person(roles, Some("p")) else {
            unreachable!("a person")
        };
        Arc::make_mut(&mut keystone).is_outside_admin_project = true;
        let keystone = Identity::Person(keystone);
        let policy = Policy::default();
        for action in policy
            .rules
            .keys()
            .filter(|name| name.starts_with("baremetal:"))
        {
            let action: Action = action.to_string().leak();
            assert_eq!(
                verdict(&own, action),
                verdict(&keystone, action),
                "{action}"
            );
        }
    }
    let admin = Identity::in_project("u", Role::Admin, "p").expect("a role");
    let rules = r#"{"baremetal:node:get": "role:admin or project_id:%(node.owner)s"}"#;
    assert!(allowed(rules, &person(&all, Some("p")), SEE, Some("other")));
    assert!(!allowed(rules, &admin, SEE, Some("other")) && allowed(rules, &admin, SEE, Some("p")));
}

#[test]
fn a_list_uses_the_index_of_a_project_only_if_the_policy_shows_no_other_node() {
    let index = |policy: &Policy, project| {
        let reader = person(&["reader"], project);
        let access = Access::new(policy, &reader, "baremetal:node:list_all").unwrap();
        access.sees_only_nodes_of().map(str::to_owned)
    };
    assert_eq!(index(&Policy::default(), Some("p")).unwrap(), "p");
    assert_eq!(index(&Policy::default(), None), None);
    for rule in [
        "role:reader",
        "not project_id:%(node.owner)s",
        "project_id:%(node.owner)s or 'shared':%(node.owner)s",
        "project_id:p and None:%(node.lessee)s",
        "project_name:%(node.owner)s",
    ] {
        let policy = Policy::with(&json!({"baremetal:node:get": rule}).to_string());
        assert_eq!(index(&policy.unwrap(), Some("p")), None, "{rule}");
    }
}

#[test]
fn a_rule_about_the_owner_holds_for_those_who_see_everything() {
    let operator = person(&["member", "reader"], None);
    let ours = person(&["member", "reader"], Some("p"));
    let action = "baremetal:node:set_power_state";
    let rule = |text: &str| format!("{action}: \"{text}\"");
    for (text, who, critical, other, nobodys) in [
        (
            "role:member and not 'critical':%(node.owner)s",
            &operator,
            false,
            true,
            true,
        ),
        (
            "role:member and not project_id:%(node.owner)s",
            &ours,
            true,
            true,
            true,
        ),
        (
            "role:member and None:%(node.owner)s",
            &operator,
            false,
            false,
            true,
        ),
        // A node has no runbook attributes, so they are unknown.
        (
            "role:member and not project_id:%(runbook.owner)s",
            &ours,
            false,
            false,
            false,
        ),
    ] {
        let may = |owner| allowed(&rule(text), who, action, owner);
        let verdicts = [may(Some("critical")), may(Some("q")), may(None)];
        assert_eq!(verdicts, [critical, other, nobodys], "{text}");
    }
}

#[test]
fn a_granted_action_on_an_unowned_resource_is_allowed() {
    let auditor = person(&["auditor"], Some("p"));
    for (action, rule, may) in [
        ("baremetal:chassis:get", "role:auditor", true),
        ("baremetal:chassis:get", "project_id:%(node.owner)s", false),
        (
            "baremetal:chassis:get",
            "not project_id:%(node.owner)s",
            false,
        ),
        ("baremetal:node:create", "role:auditor", true),
    ] {
        let policy = Policy::with(&format!("{action}: {rule}")).expect(rule);
        let access = Access::new(&policy, &auditor, action);
        let access =
            access.and_then(|access| access.check(ResourceOwnership::unowned).map(|()| access));
        assert_eq!(access.is_ok(), may, "{action}: {rule}");
        assert!(access.is_ok_and(|access| access.sees(ResourceOwnership::unowned)) == may);
    }
}

#[test]
fn agents_can_be_kept_out() {
    let action = "baremetal:driver:ipa_lookup";
    assert!(Access::new(&Policy::default(), &Identity::Anonymous, action).is_ok());
    for (rule, may) in [("'!'", false), ("rule:public_api", true), ("''", true)] {
        let policy = Policy::with(&format!("{action}: {rule}")).expect(rule);
        let access = Access::new(&policy, &Identity::Anonymous, action);
        assert_eq!(access.is_ok(), may, "{rule}");
    }
}

/// The actions for which baton's default rule allows more than Ironic's. `rules.rs` gives the
/// reason.
const WIDER: [&str; 1] = ["baremetal:runbook:use"];

/// Returns callers with each of Keystone's default roles, in the system and in two projects.
fn people() -> Vec<Arc<Person>> {
    let admin = ["admin", "manager", "member", "reader"];
    let sets = [
        &admin[..],
        &admin[1..],
        &admin[2..],
        &admin[3..],
        &["service"],
        &[],
    ];
    let mut people = Vec::new();
    for roles in sets {
        for project in [None, Some("p"), Some("service")] {
            if let Identity::Person(person) = person(roles, project) {
                people.push(person);
            }
        }
    }
    people
}

/// Pairs of an owner and a lessee.
const OWNERS: [(&str, &str); 4] = [("q", "q"), ("p", "q"), ("q", "p"), ("service", "q")];

/// Returns the callers and resources for which the referee gives its verdicts.
fn request(people: &[Arc<Person>]) -> Value {
    let callers: Vec<_> = people
        .iter()
        .map(|person| {
            json!({
                "roles": person.roles, "project_id": person.project_id, "project_name": person.project_name,
                "project_domain_id": person.project_domain_id, "user_id": "u", "is_admin_project": true,
                "is_public_api": false, "system_scope": person.is_system.then_some("all"),
                "domain_id": person.domain_id,
            })
        })
        .collect();
    let resources = OWNERS.map(|(owner, lessee)| {
        json!({
            "node.owner": owner, "node.lessee": lessee, "allocation.owner": owner, "runbook.owner": owner,
            "config.service_project_name": "service",
        })
    });
    json!({"callers": callers, "resources": resources})
}

/// Compares a policy with the referee's verdicts: by rule, caller and resource.
fn compare(policy: &Policy, people: &[Arc<Person>], reference: Value, file: &str) {
    let reference: BTreeMap<String, Vec<Vec<bool>>> =
        serde_json::from_value(reference).expect("a map");
    assert!(reference.len() > 100, "{reference:?}");
    for (name, verdicts) in reference {
        assert!(policy.rules.contains_key(&*name), "{name} is missing");
        for (person, verdicts) in people.iter().zip(verdicts) {
            for ((owner, lessee), theirs) in OWNERS.iter().zip(verdicts) {
                let mut of = ResourceOwnership::made_by(Some(owner));
                of.facts.insert("node.lessee", Some((*lessee).to_owned()));
                let ours = policy.evaluate(person, &name, &of) == Some(true);
                let is_wider = ours && WIDER.contains(&&*name);
                assert!(
                    ours == theirs || is_wider,
                    "{name}: {person:?} {owner} {lessee}: Ironic says {theirs}\n{file}"
                );
            }
        }
    }
}

/// Compares with the Ironic that `scripts/setup` installs.
#[test]
#[ignore = "needs programs"]
fn the_default_rules_are_those_of_ironic() {
    let people = people();
    let reference = referee::ask(&["ironic"], &request(&people));
    compare(&Policy::default(), &people, reference, "");
}

#[test]
fn options_limit_services_and_projects() {
    let mut config = Config::default();
    config.api.project_admin_can_manage_own_nodes = false;
    config.default.rbac_service_project_name = "our services".to_owned();
    let policy = Policy::load(&config).expect("no file");
    let admin = person(&["admin", "member", "reader"], Some("p"));
    assert!(Access::new(&policy, &admin, "baremetal:node:create").is_err());
    for (project, may) in [("service", false), ("our services", true)] {
        let service = person(&["service"], Some(project));
        let access = Access::new(&policy, &service, "baremetal:conductor:get");
        assert_eq!(access.is_ok(), may, "{project}");
    }
}

mod nightly {
    use super::*;

    /// The referee generates the files, and reads them with Ironic's own enforcer.
    /// Quicker: `the_default_rules_are_those_of_ironic`.
    #[test]
    #[ignore = "needs programs"]
    fn policy_files_decide_as_in_ironic() {
        let mut people = people();
        people.push(Arc::new(Person {
            domain_id: Some("default".into()),
            roles: ["admin", "member", "reader"].map(Into::into).into(),
            ..Person::default()
        }));
        let cases = referee::ask(&["files"], &request(&people));
        let cases = cases.as_array().expect("a list");
        assert!(cases.len() >= 10);
        for case in cases {
            let text = case["text"].as_str().expect("a file");
            let mut config = Config::default();
            config.oslo_policy.enforce_scope = true;
            config.default.rbac_service_role_elevated_access = case["elevated"].as_bool();
            let policy = Policy::new(text, &config).expect(text);
            compare(&policy, &people, case["verdicts"].clone(), text);
        }
    }
}
