//! A check of the parser of policy rules, for the fuzzer in `chaos-tests/fuzz`.

use super::language::{self, Check};
use super::{Policy, PolicyCase};
use baton_config::Config;

/// Reads `text` as a rule, and as a policy file. `not` negates the whole rule in parentheses.
pub fn policy(text: &str) {
    if let Ok(rule) = language::parse(text)
        && let Ok(negated) = language::parse(&format!("not ( {text} )"))
    {
        assert_eq!(negated, Check::Not(rule.into()));
    }
    // The built-in rules make a file slow to load.
    if text.contains(": ")
        && let Ok(policy) = Policy::new(text, &Config::default())
    {
        let case = PolicyCase {
            action: "baremetal:node:get".into(),
            roles: vec!["member".into()],
            project: Some("a".into()),
            owner: Some("a".into()),
            ..PolicyCase::default()
        };
        assert!(policy.explain(&case).is_ok());
    }
}
