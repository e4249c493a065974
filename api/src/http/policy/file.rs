//! The policy: the built-in rules, overridden by the site's policy file.
//!
//! A rule that baton does not use or cannot evaluate would give a false sense of protection, so
//! baton refuses to start with such a rule.

use super::language::{Check, DEPTH_MAX, Operand, Rules, constant, parse};
use super::rules::{
    ACTIONS, CALLER_ATTRIBUTES, RESOURCE_ATTRIBUTES, SHARED, STEP_RULE_PREFIX, WITHOUT_EFFECT,
};
use baton_config::{Config, nearest};
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;

/// Maximum number of checks in one rule, including the checks of the rules that it refers to.
/// Ironic's own rules have up to 30. Evaluating 5000 checks takes 0.1 ms.
const PARTS_MAX: usize = 5000;

/// The access rules, by action name.
#[derive(Clone, Debug)]
pub struct Policy {
    pub(super) rules: Arc<Rules>,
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
        let read = |text| parse(text).expect("a test reads all built-in rules");
        let shared = SHARED
            .iter()
            .map(|(name, text)| (Box::from(*name), read(text)));
        let actions = ACTIONS.iter().flat_map(|(text, names)| {
            let check = read(text);
            let named = move |name: &&str| (format!("baremetal:{name}").into(), check.clone());
            names.iter().map(named)
        });
        Self {
            rules: Arc::new(shared.chain(actions).collect()),
            warnings: Arc::default(),
        }
    }
}

impl Policy {
    /// Loads `[oslo_policy]policy_file`; built-in rules apply to the actions that it omits.
    ///
    /// # Errors
    /// The file cannot be read, or one of its rules cannot be applied.
    pub fn load(config: &Config) -> Result<Self, PolicyError> {
        let Some(file) = &config.oslo_policy.policy_file else {
            return Ok(Self::default());
        };
        Self::read(file).map_err(|reason| PolicyError {
            file: file.display().to_string().into(),
            reason,
        })
    }

    /// Returns warnings about rules of the file that are valid but have no effect.
    #[must_use]
    pub fn warnings(&self) -> &[String] {
        &self.warnings
    }

    fn read(file: &Path) -> Result<Self, String> {
        let text = std::fs::read_to_string(file).map_err(|error| error.to_string())?;
        Self::with(&text)
    }

    /// Returns the built-in rules, overridden by the rules in a YAML text.
    pub(super) fn with(text: &str) -> Result<Self, String> {
        // A file that has only comments parses as `None`, and is treated as an empty file.
        let given: Option<BTreeMap<Box<str>, Option<String>>> =
            serde_saphyr::from_str(text).map_err(|error| error.to_string())?;
        let Self { mut rules, .. } = Self::default();
        let all = Arc::make_mut(&mut rules);
        let mut unknown = BTreeSet::new();
        let mut warnings = Vec::new();
        for (name, text) in given.unwrap_or_default() {
            let wrong = |reason: String| format!("rule {name}: {reason}");
            let text = text.ok_or_else(|| {
                wrong("it is empty; write \"!\" for nobody or \"@\" for everybody".to_owned())
            })?;
            let check = parse(&text).map_err(wrong)?;
            check_facts(&check).map_err(wrong)?;
            if let Some((_, reason)) = WITHOUT_EFFECT.iter().find(|(other, _)| *other == &*name) {
                if all.get(&name) != Some(&check) {
                    warnings.push(format!("policy rule {name} has no effect: {reason}"));
                }
            } else if !all.contains_key(&name) && !is_of_step(&name) {
                unknown.insert(name.clone());
            }
            all.insert(name, check);
        }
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
        Ok(Self {
            rules,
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
    fn what_changes_nothing_is_a_warning() {
        for (text, warning) in [
            ("mine: role:member", "no other rule refers to it"),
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
