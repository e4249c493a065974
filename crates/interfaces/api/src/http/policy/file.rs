//! The policy: the built-in rules, overridden by the site's policy file.
//!
//! A rule that baton does not use or cannot evaluate would give a false sense of protection, so
//! baton refuses to start with such a rule.

#![cfg_attr(
    check_file_calls,
    expect(clippy::disallowed_methods, reason = "runs during the start")
)]

use super::language::{Check, DEPTH_MAX, Operand, Rules, constant, parse};
use super::rules::{
    ACTIONS, CALLER_ATTRIBUTES, OWN_PREFIXES, RESOURCE_ATTRIBUTES, SERVICE_PROJECT, SHARED, SPLIT,
    STEP_RULE_PREFIX, WITHOUT_EFFECT,
};
use baton_config::{Config, nearest, text_file};
use serde_saphyr::options::DuplicateKeyPolicy;
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::{Arc, LazyLock};

/// Maximum number of checks in one rule, including the checks of the rules that it refers to.
/// Ironic's own rules have up to 30. Evaluating 5000 checks takes 0.1 ms.
const PARTS_MAX: usize = 5000;

/// The access rules, by action name.
#[derive(Clone, Debug)]
pub struct Policy {
    pub(super) rules: Arc<Rules>,
    pub(super) enforces_scope: bool,
    warnings: Arc<[String]>,
}

/// A policy file that cannot be used.
#[derive(Debug, thiserror::Error)]
#[error("policy file {file}: {reason}")]
pub struct PolicyError {
    file: Box<str>,
    reason: String,
}

impl Default for Policy {
    /// The rules of Ironic.
    fn default() -> Self {
        static BUILT_IN: LazyLock<Policy> = LazyLock::new(|| {
            Policy::new("", &Config::default()).expect("a test reads all built-in rules")
        });
        BUILT_IN.clone()
    }
}

/// The rules of a policy file, as text. `None` is a rule without a value.
type Given = BTreeMap<Box<str>, Option<String>>;

fn parse_file(text: &str) -> Result<Given, String> {
    // As in PyYAML, with which Ironic reads the file.
    let options = serde_saphyr::options! {
        duplicate_keys: DuplicateKeyPolicy::LastWins,
    };
    // A file that has only comments parses as `None`, and is treated as an empty file.
    let given: Option<Given> =
        serde_saphyr::from_str_with_options(text, options).map_err(|error| error.to_string())?;
    Ok(given.unwrap_or_default())
}

fn built_in() -> Rules {
    let read = |text| parse(text).expect("a test reads all built-in rules");
    let shared = SHARED
        .iter()
        .map(|(name, text)| (Box::from(*name), read(text)));
    let actions = ACTIONS.iter().flat_map(|(text, names)| {
        let check = read(text);
        names.iter().map(move |name| (action(name), check.clone()))
    });
    shared.chain(actions).collect()
}

fn action(name: &str) -> Box<str> {
    format!("baremetal:{name}").into()
}

impl Policy {
    /// Loads `[oslo_policy]policy_file`; built-in rules apply to the actions that it omits.
    ///
    /// # Errors
    /// The file cannot be read, or one of its rules cannot be applied.
    pub fn load(config: &Config) -> Result<Self, PolicyError> {
        let file = config.oslo_policy.policy_file.as_deref();
        let text = file.map_or(Ok(String::new()), text_file::read);
        let text = text.map_err(|error| error.to_string());
        text.and_then(|text| Self::new(&text, config))
            .map_err(|reason| PolicyError {
                file: file.unwrap_or(Path::new("")).display().to_string().into(),
                reason,
            })
    }

    /// Checks that a policy file of Ironic does not use the name of a rule that only baton has.
    /// With such a name, baton can allow more than Ironic does.
    ///
    /// # Errors
    /// The file cannot be read, or it defines or refers to such a rule.
    pub fn check_from_ironic(file: &Path) -> Result<(), PolicyError> {
        let text = text_file::read(file).map_err(|error| error.to_string());
        text.and_then(|text| check_own_names(&text))
            .map_err(|reason| PolicyError {
                file: file.display().to_string().into(),
                reason,
            })
    }

    /// Returns warnings about rules of the file that are valid but have no effect, or another one
    /// than in Ironic.
    #[must_use]
    pub fn warnings(&self) -> &[String] {
        &self.warnings
    }

    /// Like [`Self::new`], with the default configuration.
    #[cfg(test)]
    pub(super) fn with(text: &str) -> Result<Self, String> {
        Self::new(text, &Config::default())
    }

    /// Returns the built-in rules, overridden by the rules in a YAML text.
    pub(super) fn new(text: &str, config: &Config) -> Result<Self, String> {
        let mut given = parse_file(text)?;
        let mut rules = built_in();
        let is_elevated = config.default.rbac_service_role_elevated_access;
        let project = Some(config.default.rbac_service_project_name.as_str());
        for rule in rules.values_mut() {
            rule.bind(
                SERVICE_PROJECT,
                project.filter(|_| is_elevated != Some(false)),
            );
        }
        let mut unknown = BTreeSet::new();
        let mut warnings = Vec::from_iter(remove_other_services(&mut given, &rules));
        let mut of_file = Rules::new();
        for (name, text) in given {
            let wrong = |reason: String| format!("rule {name}: {reason}");
            let text = text.ok_or_else(|| {
                wrong("it is empty; write \"!\" for nobody or \"@\" for everybody".to_owned())
            })?;
            let mut check = parse(&text).map_err(wrong)?;
            check_facts(&check).map_err(wrong)?;
            if let Some(is_elevated) = is_elevated {
                check.bind(SERVICE_PROJECT, project.filter(|_| is_elevated));
            }
            if let Some((_, reason)) = WITHOUT_EFFECT.iter().find(|(other, _)| *other == &*name) {
                if rules.get(&name) != Some(&check) {
                    warnings.push(format!("policy rule {name} has no effect: {reason}"));
                }
            } else if !rules.contains_key(&name) && !is_of_step(&name) {
                unknown.insert(name.clone());
            } else if OWN_PREFIXES.iter().any(|start| name.starts_with(start)) {
                warnings.push(format!(
                    "policy rule {name} also changes the default rules that refer to it, unlike \
                     in Ironic; rename it unless you want that"
                ));
            }
            of_file.insert(name, check);
        }
        rules.extend(of_file.clone());
        inherit(&mut rules, &of_file);
        let mut known = BTreeMap::new();
        for name in rules.keys() {
            measure(&rules, name, &mut Vec::new(), &mut known)?;
        }
        // A name that is not an action is fine if another rule refers to it.
        for rule in rules.values() {
            rule.each(&mut |part| {
                if let Check::Rule(name) = part {
                    unknown.remove(name);
                }
            });
        }
        for name in unknown {
            if name.contains(':') {
                let near = nearest(&name, Self::default().actions())
                    .map(|near| format!("; did you mean {near}?"));
                let near = near.unwrap_or_default();
                return Err(format!("rule {name}: baton has no such action{near}"));
            }
            warnings.push(format!(
                "policy rule {name} has no effect: no other rule refers to it"
            ));
        }
        if !config.api.project_admin_can_manage_own_nodes {
            for name in ["node:create:self_owned_node", "node:delete:self_owned_node"] {
                rules.insert(action(name), Check::Always(false));
            }
        }
        Ok(Self {
            rules: Arc::new(rules),
            enforces_scope: config.oslo_policy.enforce_scope,
            warnings: warnings.into(),
        })
    }

    /// Returns the names of all actions that a rule can be written for, such as
    /// `baremetal:node:get`.
    pub fn actions(&self) -> impl Iterator<Item = &str> {
        let names = self.rules.keys().map(|name| &**name);
        names.filter(|name| name.starts_with("baremetal:"))
    }
}

fn check_own_names(text: &str) -> Result<(), String> {
    let (mut given, built_in) = (parse_file(text)?, built_in());
    remove_other_services(&mut given, &built_in);
    let names = given.keys().map(|name| &**name).collect();
    let used = reachable(|name| parsed(&given, name), names);
    let own = used.iter().find(|name| {
        built_in.contains_key(*name) && OWN_PREFIXES.iter().any(|start| name.starts_with(start))
    });
    own.map_or(Ok(()), |name| {
        Err(format!(
            "rule {name}: baton has a built-in rule of this name and Ironic does not, so baton \
             could allow more than Ironic; rename it everywhere in the file, or write `!` for \
             `rule:{name}` if the file does not define it"
        ))
    })
}

/// Passes the general rules of a file on to the finer actions that the file does not set, as
/// `_handle_deprecated_rule` of oslo.policy does. A general rule that only repeats its former
/// default, or that refers to the finer rule, directly or not, is not passed on.
fn inherit(rules: &mut Rules, of_file: &Rules) {
    for (general, former_default, finer) in SPLIT {
        let general = action(general);
        let check = of_file.get(&general);
        let Some(check) = check.filter(|check| parse(former_default).as_ref() != Ok(*check)) else {
            continue;
        };
        let reached = reachable(|name| rules.get(name).cloned(), vec![&*general]);
        let finer = finer.iter().map(|name| action(name));
        let finer = finer.filter(|name| !of_file.contains_key(name) && !reached.contains(name));
        rules.extend(finer.map(|name| (name, check.clone())));
    }
}

/// Removes the actions of other services, such as `introspection:start`, and the rules that only
/// they refer to. Those may ask for attributes that baton does not know. Returns a warning if
/// there were any.
fn remove_other_services(given: &mut Given, built_in: &Rules) -> Option<String> {
    // A misspelled or missing `baremetal:` is not another service.
    let is_foreign = |name: &&str| {
        let service = name.split_once(':');
        let full = action(name);
        service.is_some_and(|(service, _)| nearest(service, ["baremetal"]).is_none())
            && !built_in.contains_key(&full)
            && !is_of_step(&full)
    };
    let names = || given.keys().map(|name| &**name);
    let of_others = reachable(
        |name| parsed(given, name),
        names().filter(is_foreign).collect(),
    );
    let is_own = |name: &&str| {
        !of_others.contains(*name) || built_in.contains_key(*name) || is_of_step(name)
    };
    let needed = reachable(|name| parsed(given, name), names().filter(is_own).collect());
    let count = given.len();
    let first = names().find(|name| !needed.contains(*name))?.to_owned();
    given.retain(|name, _| needed.contains(name));
    Some(format!(
        "{} policy rules, such as {first}, have no effect: they are for other services",
        count - given.len()
    ))
}

/// Returns a rule of the file, if it is there and valid.
fn parsed(given: &Given, name: &str) -> Option<Check> {
    parse(given.get(name)?.as_deref()?).ok()
}

/// Returns these names, and those of all rules that they refer to, directly or not.
fn reachable(rule: impl Fn(&str) -> Option<Check>, from: Vec<&str>) -> BTreeSet<Box<str>> {
    let mut pending: Vec<Box<str>> = from.into_iter().map(Into::into).collect();
    let mut found = BTreeSet::new();
    while let Some(name) = pending.pop() {
        if found.insert(name.clone())
            && let Some(check) = rule(&name)
        {
            check.each(&mut |part| {
                if let Check::Rule(other) = part {
                    pending.push(other.clone());
                }
            });
        }
    }
    found
}

/// Whether `name` names the rule for one step, as in `baremetal:step:execute:deploy.erase_devices`.
fn is_of_step(name: &str) -> bool {
    let step = name.strip_prefix(STEP_RULE_PREFIX);
    let parts = step.and_then(|step| step.split_once('.'));
    parts.is_some_and(|(interface, step)| !interface.is_empty() && !step.is_empty())
}

/// Rejects a rule that uses an attribute of callers or resources that baton does not provide.
fn check_facts(rule: &Check) -> Result<(), String> {
    let mut wrong = None;
    rule.each(&mut |part| {
        let Check::Equal { of_caller, value } = part else {
            return;
        };
        if constant(of_caller).is_none() && !CALLER_ATTRIBUTES.contains(&&**of_caller) {
            wrong.get_or_insert_with(|| {
                let known = CALLER_ATTRIBUTES.join(", ");
                format!("baton does not know the `{of_caller}` of a caller; it knows {known}")
            });
        }
        if let Operand::Resource(name) = value
            && !RESOURCE_ATTRIBUTES.contains(&&**name)
        {
            wrong.get_or_insert_with(|| {
                let known = RESOURCE_ATTRIBUTES.join(", ");
                format!("baton does not know `%({name})s`; it knows {known}")
            });
        }
    });
    wrong.map_or(Ok(()), Err)
}

/// Returns two numbers for the rule `name`: how deeply its references to other rules are nested,
/// and how many checks it has, including the checks of the referenced rules. `above` is the chain
/// of rules whose references lead to this rule.
fn measure<'a>(
    rules: &'a Rules,
    name: &'a str,
    above: &mut Vec<&'a str>,
    known: &mut BTreeMap<&'a str, (usize, usize)>,
) -> Result<(usize, usize), String> {
    if let Some(found) = known.get(name) {
        return Ok(*found);
    }
    let rule = rules
        .get(name)
        .ok_or_else(|| format!("there is no rule {name}, to which another one refers"))?;
    if above.contains(&name) {
        return Err(format!("rule {name} refers to itself"));
    }
    let too_deep = || format!("rule {name} refers to more than {DEPTH_MAX} others in a row");
    if above.len() > DEPTH_MAX {
        return Err(too_deep());
    }
    above.push(name);
    let (mut depth, mut parts) = (0, 0_usize);
    let mut references = Vec::new();
    rule.each(&mut |part| {
        parts += 1;
        if let Check::Rule(name) = part {
            references.push(&**name);
        }
    });
    for other in references {
        let (deep, more) = measure(rules, other, above, known)?;
        depth = depth.max(deep + 1);
        parts = parts.saturating_add(more);
    }
    above.pop();
    if depth > DEPTH_MAX {
        return Err(too_deep());
    }
    if parts > PARTS_MAX {
        return Err(format!(
            "rule {name} has more than {PARTS_MAX} checks, with those of the rules to which it refers"
        ));
    }
    known.insert(name, (depth, parts));
    Ok((depth, parts))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_replaces_rules_and_keeps_the_others() {
        let text =
            "# ours\n\"baremetal:node:delete\": \"rule:operators\"\noperators: role:operator\n";
        let policy = Policy::with(text).expect("valid");
        let built_in = Policy::default();
        assert_eq!(
            policy.rules.get("baremetal:node:delete"),
            parse("rule:operators").ok().as_ref()
        );
        let unchanged = "baremetal:node:create";
        assert_eq!(policy.rules.get(unchanged), built_in.rules.get(unchanged));
        assert!(policy.warnings().is_empty());
        let empty = Policy::with("# nothing\n").expect("valid");
        assert_eq!(empty.rules, built_in.rules);
    }

    #[test]
    fn what_protects_nothing_is_refused_by_name() {
        let deep: String = (0..20)
            .map(|n| format!("r{n}: rule:r{}\n", n + 1))
            .collect();
        let wide: String = (0..14)
            .map(|n| format!("r{n}: rule:r{0} or rule:r{0}\n", n + 1))
            .collect();
        for (text, reason) in [
            ("a: role", "rule a: \"role\" is not a check"),
            ("a: rule:b", "there is no rule b"),
            ("a: rule:b\nb: not rule:a", "refers to itself"),
            ("a:", "rule a: it is empty"),
            ("a: ' '", "rule a: it ends"),
            ("- a", ""),
            ("a: [", ""),
            (
                "baremetal:node:fly: '!'",
                "rule baremetal:node:fly: baton has no such action",
            ),
            (
                "baremental:node:delete: '!'",
                "baton has no such action; did you mean baremetal:node:delete?",
            ),
            ("node:delete: '!'", "rule node:delete: baton has no such"),
            ("step:execute:deploy.erase_devices: '!'", "no such action"),
            ("baremetal:step:execute:erase: '!'", "baton has no such"),
            (
                "a: role:member and not user_name:eve",
                "rule a: baton does not know the `user_name` of a caller",
            ),
            (
                "a: service_roles:x",
                "does not know the `service_roles` of a caller",
            ),
            (
                "a: project_id:%(node.project)s",
                "rule a: baton does not know `%(node.project)s`",
            ),
            ("a: project_name:a-%(node.owner)s", "rule a: \"a-%("),
            (&format!("{deep}r20: '@'"), "others in a row"),
            (&format!("{wide}r14: '@'"), "has more than 5000 checks"),
        ] {
            let error = Policy::with(text).expect_err(text);
            assert!(error.contains(reason), "{text}: {error}");
        }
    }

    #[test]
    fn a_file_can_be_utf16_and_the_last_rule_of_a_name_counts() {
        let text = "\u{feff}baremetal:node:delete: '@'\nbaremetal:node:delete: '!'\n";
        let content: Vec<u8> = text.encode_utf16().flat_map(u16::to_le_bytes).collect();
        let file = tempfile::NamedTempFile::new().expect("a temporary file");
        std::fs::write(file.path(), content).expect("written");
        let mut config = Config::default();
        config.oslo_policy.policy_file = Some(file.path().to_owned());
        let policy = Policy::load(&config).expect("valid");
        assert_eq!(
            policy.rules.get("baremetal:node:delete"),
            parse("!").ok().as_ref()
        );
    }

    #[test]
    fn a_finer_rule_that_the_general_one_reaches_keeps_its_default() {
        let name = "baremetal:node:update:name";
        for text in [
            format!("baremetal:node:update: role:admin or rule:{name}"),
            format!("baremetal:node:update: rule:a\na: rule:{name}"),
        ] {
            let rules = Policy::with(&text).expect(&text).rules;
            assert_eq!(rules.get(name), Policy::default().rules.get(name));
            assert_eq!(
                rules.get("baremetal:node:update:owner"),
                rules.get("baremetal:node:update")
            );
        }
    }

    #[test]
    fn rules_of_other_services_are_left_out() {
        let text = "\u{feff}introspection:start: rule:cloud_admin\r\n\
                    compute:start: rule:owner or rule:missing\r\n\
                    owner: is_admin:True or project_id:%(project_id)s\r\n\
                    cloud_admin: rule:identity:admin\r\n\
                    identity:admin: role:cloud\r\n\
                    baremetal:node:delete: rule:cloud_admin\r\n";
        let policy = Policy::with(text).expect("valid");
        assert_eq!(
            policy.warnings(),
            ["3 policy rules, such as compute:start, have no effect: they are for other services"]
        );
        assert!(policy.rules.contains_key("identity:admin"));
    }

    #[test]
    fn what_changes_nothing_is_a_warning() {
        for (text, warning) in [
            ("mine: role:member", "no other rule refers to it"),
            ("system_admin: role:member", "unlike in Ironic"),
            (
                "show_password: rule:is_admin",
                "baton never shows passwords",
            ),
        ] {
            let policy = Policy::with(text).expect(text);
            let warnings = policy.warnings().join("\n");
            assert!(warnings.contains(warning), "{text}: {warnings}");
        }
        for silent in [
            "show_password: '!'",
            "\"baremetal:step:execute:deploy.erase_devices\": '!'",
            "\"baremetal:driver:ipa_lookup\": ''",
        ] {
            let policy = Policy::with(silent).expect(silent);
            assert!(policy.warnings().is_empty(), "{silent}");
        }
    }
}
