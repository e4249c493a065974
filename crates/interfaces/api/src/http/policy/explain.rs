//! Explains a policy decision: the rule, with the result of each of its parts.

use super::language::{Check, Operand};
use super::{Person, Policy, PolicyCaller, ResourceOwnership};
use baton_config::nearest;

/// A hypothetical request whose policy decision is to be explained.
#[derive(Clone, Debug, Default)]
pub struct PolicyCase {
    /// The policy action, such as `baremetal:node:get`.
    pub action: String,
    /// The user's name in Keystone.
    pub user: Option<String>,
    /// The domain of the user's account; `default` if `None`.
    pub user_domain: Option<String>,
    /// The user's roles, including implied roles.
    pub roles: Vec<String>,
    /// The project of the user's token; `None` for system scope.
    pub project: Option<String>,
    /// The project that owns the node, allocation or runbook.
    pub owner: Option<String>,
    /// The lessee of the node.
    pub lessee: Option<String>,
}

impl Policy {
    /// Returns the verdict and the rule that leads to it, with one line and result for each part of
    /// the rule.
    ///
    /// # Errors
    /// There is no such action.
    pub fn explain(&self, case: &PolicyCase) -> Result<String, String> {
        let rule = self.rules.get(case.action.as_str());
        let rule = rule.ok_or_else(|| {
            let near = nearest(&case.action, self.actions());
            let near = near.map(|near| format!("; did you mean `{near}`?"));
            format!(
                "no rule is called `{}`{}",
                case.action,
                near.unwrap_or_default()
            )
        })?;
        let text = |value: &Option<String>| value.as_deref().map(Into::into);
        let person = Person {
            user_id: text(&case.user),
            user_name: text(&case.user),
            user_domain_id: text(&case.user_domain).or_else(|| Some("default".into())),
            project_id: text(&case.project),
            project_name: text(&case.project),
            // A `PolicyCase` does not give the project's domain. Assume `default`, the only domain
            // that the default rules check for.
            project_domain_id: case.project.as_ref().map(|_| "default".into()),
            is_system: case.project.is_none(),
            roles: case.roles.iter().map(|role| role.as_str().into()).collect(),
            ..Person::default()
        };
        if self.refuses_scope(&person, &case.action) {
            let reason = "with `oslo_policy.enforce_scope`, it needs a system-scoped token";
            return Ok(format!("{}: denied\nno   {reason}", case.action));
        }
        let mut of = ResourceOwnership::made_by(case.owner.as_deref()).facts;
        of.insert("node.lessee", case.lessee.clone());
        let asking = PolicyCaller {
            person: &person,
            action: &case.action,
        };
        let judge = |check: &Check| check.evaluate(&self.rules, &asking, &of);
        let verdict = if judge(rule) == Some(true) {
            "allowed"
        } else {
            "denied"
        };
        let mut lines = format!("{}: {verdict}", case.action);
        self.write_check(rule, 1, &judge, &mut lines);
        Ok(lines)
    }

    fn write_check(
        &self,
        check: &Check,
        depth: usize,
        judge: &dyn Fn(&Check) -> Option<bool>,
        out: &mut String,
    ) {
        let (label, parts) = match check {
            Check::Always(true) => ("everybody".to_owned(), Vec::new()),
            Check::Always(false) => ("nobody".to_owned(), Vec::new()),
            Check::All(parts) => ("all of these".to_owned(), parts.iter().collect()),
            Check::Any(parts) => ("one of these".to_owned(), parts.iter().collect()),
            Check::Not(part) => ("not".to_owned(), vec![&**part]),
            Check::Rule(name) => (
                format!("rule {name}"),
                self.rules.get(name).into_iter().collect(),
            ),
            Check::Equal { of_caller, value } => {
                let value = match value {
                    Operand::Text(text) => text.to_string(),
                    Operand::Resource(name) => format!("the {name}"),
                };
                (format!("{of_caller} is {value}"), Vec::new())
            }
        };
        let result = match judge(check) {
            Some(true) => "yes",
            Some(false) => "no ",
            None => "?  ",
        };
        let indent = "  ".repeat(depth);
        out.push_str(&format!("\n{result}{indent}{label}"));
        for part in parts {
            self.write_check(part, depth + 1, judge, out);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_part_that_decides_can_be_seen() {
        let policy = Policy::default();
        let mut case = PolicyCase {
            action: "baremetal:node:set_power_state".to_owned(),
            roles: vec!["member".to_owned(), "reader".to_owned()],
            project: Some("p1".to_owned()),
            owner: Some("p1".to_owned()),
            ..PolicyCase::default()
        };
        let text = policy.explain(&case).expect("a rule");
        assert!(
            text.starts_with("baremetal:node:set_power_state: allowed\nyes"),
            "{text}"
        );
        assert!(text.contains("project_id is the node.owner"), "{text}");
        case.owner = Some("p2".to_owned());
        let text = policy.explain(&case).expect("a rule");
        assert!(text.contains("set_power_state: denied\nno"), "{text}");
        case.action = "baremetal:node:set_powerstate".to_owned();
        let error = policy.explain(&case).expect_err("no such rule");
        assert!(
            error.contains("mean `baremetal:node:set_power_state`"),
            "{error}"
        );
    }
}
