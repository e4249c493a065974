//! The rule language of oslo.policy, as in `role:member and project_id:%(node.owner)s`.
//!
//! Checks are combined with `and`, `or`, `not` and parentheses; `and` binds tighter than `or`. `@`
//! allows everybody and `!` nobody. `rule:name` refers to another rule. Otherwise the part before
//! the colon names an attribute of the caller, and the part after it is a value, or `%(name)s` for
//! an attribute of the resource. A quoted left side is a literal, and so is `True`. `None` means an
//! absent value, such as the project of a system-scoped token.
//!
//! oslo.policy treats an unknown attribute as false, which `not` turns into true. Here the result
//! stays unknown, and allows nothing.

use std::collections::BTreeMap;

/// Maximum depth of references between rules. The built-in rules go three deep.
pub(super) const DEPTH_MAX: usize = 16;

/// Maximum nesting of parentheses and `not` in one rule. Ironic's own rules nest two deep.
const NESTING_MAX: usize = 32;

/// A rule.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Check {
    Always(bool),
    All(Vec<Self>),
    Any(Vec<Self>),
    Not(Box<Self>),
    Rule(Box<str>),
    Equal { of_caller: Box<str>, value: Operand },
}

/// The value that an attribute of the caller is compared with.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Operand {
    Text(Box<str>),
    /// An attribute of the resource.
    Resource(Box<str>),
}

/// The value of an attribute of a caller or resource.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Fact<'a> {
    /// The value is not known.
    Unknown,
    /// The attribute is known to have no value.
    Nothing,
    Is(&'a str),
}

impl<'a> Fact<'a> {
    /// Interprets a literal in a rule.
    fn of(text: &'a str) -> Self {
        if text == "None" {
            Self::Nothing
        } else {
            Self::Is(text)
        }
    }
}

/// The attributes of a caller that rules can check.
pub(super) trait Caller {
    /// Returns the caller's attribute with this name.
    fn fact(&self, name: &str) -> Fact<'_>;

    /// Whether the caller has this role, ignoring case.
    fn has_role(&self, role: &str) -> bool;

    /// Whether this attribute is known to equal no attribute of the resource.
    fn differs_from_resource(&self, _name: &str) -> bool {
        false
    }
}

/// The attributes of a resource, by the names that rules use. A missing name is unknown.
pub(super) type Resource = BTreeMap<&'static str, Option<String>>;

/// All rules by their names.
pub(super) type Rules = BTreeMap<Box<str>, Check>;

/// Parses a rule. An error message does not name the rule; the caller puts the name in front.
pub(super) fn parse(text: &str) -> Result<Check, String> {
    if text.is_empty() {
        return Ok(Check::Always(true));
    }
    let mut tokens = Vec::new();
    for word in text.split_whitespace() {
        let bare = word.trim_start_matches('(');
        tokens.extend(std::iter::repeat_n("(", word.len() - bare.len()));
        let word = bare.trim_end_matches(')');
        tokens.extend((!word.is_empty()).then_some(word));
        tokens.extend(std::iter::repeat_n(")", bare.len() - word.len()));
    }
    let mut rest = tokens.as_slice();
    let check = any(&mut rest, NESTING_MAX)?;
    match rest.first() {
        None => Ok(check),
        Some(token) => Err(format!("unexpected \"{token}\"")),
    }
}

/// Consumes the next token if it is `wanted`, ignoring case. Returns whether it did.
fn take(rest: &mut &[&str], wanted: &str) -> bool {
    match rest.split_first() {
        Some((token, others)) if token.eq_ignore_ascii_case(wanted) => {
            *rest = others;
            true
        }
        _ => false,
    }
}

fn any(rest: &mut &[&str], nesting_left: usize) -> Result<Check, String> {
    let mut checks = vec![all(rest, nesting_left)?];
    while take(rest, "or") {
        checks.push(all(rest, nesting_left)?);
    }
    Ok(alone(checks).unwrap_or_else(Check::Any))
}

fn all(rest: &mut &[&str], nesting_left: usize) -> Result<Check, String> {
    let mut checks = vec![one(rest, nesting_left)?];
    while take(rest, "and") {
        checks.push(one(rest, nesting_left)?);
    }
    Ok(alone(checks).unwrap_or_else(Check::All))
}

fn alone(mut checks: Vec<Check>) -> Result<Check, Vec<Check>> {
    match checks.len() {
        1 => Ok(checks.remove(0)),
        _ => Err(checks),
    }
}

fn one(rest: &mut &[&str], nesting_left: usize) -> Result<Check, String> {
    let nesting_left = nesting_left.checked_sub(1).ok_or_else(|| {
        format!("more than {NESTING_MAX} nested parentheses or `not`; use further rules")
    })?;
    if take(rest, "not") {
        return Ok(Check::Not(Box::new(one(rest, nesting_left)?)));
    }
    if take(rest, "(") {
        let inner = any(rest, nesting_left)?;
        return if take(rest, ")") {
            Ok(inner)
        } else {
            Err("a closing parenthesis is missing".to_owned())
        };
    }
    let Some((word, others)) = rest.split_first() else {
        return Err("it ends where a check is expected".to_owned());
    };
    *rest = others;
    match (*word, word.split_once(':')) {
        ("@", _) => Ok(Check::Always(true)),
        ("!", _) => Ok(Check::Always(false)),
        (_, Some(("rule", name))) => Ok(Check::Rule(name.into())),
        (_, Some((of_caller, value))) if !of_caller.is_empty() => Ok(Check::Equal {
            of_caller: of_caller.into(),
            value: operand(value)?,
        }),
        _ => Err(format!("\"{word}\" is not a check such as role:member")),
    }
}

fn operand(text: &str) -> Result<Operand, String> {
    let name = text.strip_prefix("%(").and_then(|v| v.strip_suffix(")s"));
    match name {
        Some(name) if !name.contains('%') => Ok(Operand::Resource(name.into())),
        None if !text.contains('%') => Ok(Operand::Text(text.into())),
        _ => Err(format!(
            "\"{text}\" is neither a plain value nor something like %(node.owner)s"
        )),
    }
}

/// Returns the value of a literal such as `'member'` or `True`; `None` if the word names an
/// attribute.
pub(super) fn constant(word: &str) -> Option<&str> {
    let quoted = |quote: char| word.strip_prefix(quote)?.strip_suffix(quote);
    let named = || ["True", "False", "None"].contains(&word).then_some(word);
    quoted('\'').or_else(|| quoted('"')).or_else(named)
}

impl Check {
    /// Visits the rule and each of its parts, without following references to other rules.
    pub(super) fn each<'a>(&'a self, visit: &mut dyn FnMut(&'a Self)) {
        visit(self);
        match self {
            Self::Always(_) | Self::Equal { .. } | Self::Rule(_) => {}
            Self::All(checks) | Self::Any(checks) => {
                for check in checks {
                    check.each(visit);
                }
            }
            Self::Not(check) => check.each(visit),
        }
    }

    /// Replaces the resource attribute `name` with a fixed value. Without a value, the checks that
    /// use the attribute are false, as in oslo.policy.
    pub(super) fn bind(&mut self, name: &str, fixed: Option<&str>) {
        match self {
            Self::All(checks) | Self::Any(checks) => {
                checks.iter_mut().for_each(|check| check.bind(name, fixed));
            }
            Self::Not(check) => check.bind(name, fixed),
            Self::Equal { value, .. } if *value == Operand::Resource(name.into()) => match fixed {
                Some(fixed) => *value = Operand::Text(fixed.into()),
                None => *self = Self::Always(false),
            },
            Self::Always(_) | Self::Equal { .. } | Self::Rule(_) => {}
        }
    }

    /// Whether the rule allows the caller; `None` if that depends on an unknown attribute.
    pub(super) fn evaluate(
        &self,
        rules: &Rules,
        caller: &dyn Caller,
        resource: &Resource,
    ) -> Option<bool> {
        self.holds(rules, caller, resource, DEPTH_MAX)
    }

    fn holds(
        &self,
        rules: &Rules,
        caller: &dyn Caller,
        resource: &Resource,
        depth: usize,
    ) -> Option<bool> {
        // A single part can decide the result, regardless of the other parts: a `false` part of an
        // `and`, or a `true` part of an `or`. `decisive` is that value.
        let joined = |checks: &[Self], decisive: bool| {
            let mut verdict = Some(!decisive);
            for check in checks {
                match check.holds(rules, caller, resource, depth) {
                    Some(answer) if answer == decisive => return Some(decisive),
                    Some(_) => {}
                    None => verdict = None,
                }
            }
            verdict
        };
        match self {
            Self::Always(allowed) => Some(*allowed),
            Self::All(checks) => joined(checks, false),
            Self::Any(checks) => joined(checks, true),
            Self::Not(check) => Some(!check.holds(rules, caller, resource, depth)?),
            Self::Rule(name) => {
                let depth = depth.checked_sub(1)?;
                rules.get(name)?.holds(rules, caller, resource, depth)
            }
            Self::Equal { of_caller, value } => {
                let wanted = match value {
                    Operand::Text(text) => Fact::of(text),
                    Operand::Resource(name) => match resource.get(&**name) {
                        None => Fact::Unknown,
                        Some(None) => Fact::Nothing,
                        Some(Some(value)) => Fact::Is(value),
                    },
                };
                let has = constant(of_caller).map_or_else(|| caller.fact(of_caller), Fact::of);
                let is_of_both =
                    matches!(value, Operand::Resource(_)) && constant(of_caller).is_none();
                match (has, wanted) {
                    (_, Fact::Is(role)) if &**of_caller == "role" => Some(caller.has_role(role)),
                    // A caller without a project does not own a resource without an owner.
                    (Fact::Nothing, _) if is_of_both => Some(false),
                    _ if is_of_both && caller.differs_from_resource(of_caller) => Some(false),
                    (Fact::Unknown, _) | (_, Fact::Unknown) => None,
                    (has, wanted) => Some(has == wanted),
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::referee;
    use super::*;

    struct Member;

    impl Caller for Member {
        fn fact(&self, name: &str) -> Fact<'_> {
            match name {
                "project_id" => Fact::Is("p1"),
                "domain_id" => Fact::Nothing,
                _ => Fact::Unknown,
            }
        }

        fn has_role(&self, role: &str) -> bool {
            ["member", "reader"].contains(&role)
        }
    }

    fn judge(text: &str, owner: Option<&str>) -> Option<bool> {
        let rules = [
            ("mine", "project_id:%(node.owner)s"),
            ("loop", "rule:loop or role:member"),
        ];
        let rules = rules.map(|(name, text)| (name.into(), parse(text).expect("valid")));
        let resource = [
            ("node.owner", owner.map(str::to_owned)),
            ("node.lessee", None),
        ];
        parse(text)
            .expect("valid")
            .evaluate(&rules.into(), &Member, &resource.into())
    }

    #[test]
    fn rules_are_judged_as_oslo_policy_does() {
        for (text, mine, others) in [
            ("", true, true),
            ("@", true, true),
            ("!", false, false),
            ("role:member", true, true),
            ("role:admin", false, false),
            ("rule:mine", true, false),
            ("not rule:mine", false, true),
            ("role:admin or role:member and rule:mine", true, false),
            ("role:member or role:admin and rule:mine", true, true),
            ("(role:member or role:admin) and rule:mine", true, false),
            ("role:admin and ((role:member))", false, false),
            ("project_id:%(node.lessee)s", false, false),
            ("project_id:None", false, false),
            ("not project_id:None", true, true),
            ("domain_id:None", true, true),
            ("None:%(node.owner)s", false, false),
            ("None:%(node.lessee)s", true, true),
            ("'p1':%(node.owner)s", true, false),
            ("rule:loop", true, true),
        ] {
            assert_eq!(
                (judge(text, Some("p1")), judge(text, Some("p2"))),
                (Some(mine), Some(others)),
                "{text}"
            );
        }
        // A caller without a domain does not own a resource without an owner.
        assert_eq!(judge("domain_id:%(node.owner)s", None), Some(false));
        assert_eq!(judge("None:%(node.owner)s", None), Some(true));
    }

    #[test]
    fn what_is_unknown_allows_nothing() {
        for text in [
            "user_name:eve",
            "not user_name:eve",
            "not (role:member and user_name:eve)",
            "role:member and not user_name:eve",
            "not project_id:%(chassis.owner)s",
            "not role:%(chassis.owner)s",
            "not rule:unknown",
        ] {
            assert_eq!(judge(text, None), None, "{text}");
        }
        // An unknown attribute does not matter if the other checks decide the result.
        assert_eq!(judge("role:member or user_name:eve", None), Some(true));
        assert_eq!(judge("role:admin and not user_name:eve", None), Some(false));
    }

    #[test]
    fn what_is_no_rule_is_refused() {
        for text in [
            "role",
            "(role:a",
            "role:a)",
            "role:a role:b",
            "and",
            "not",
            "role:a or",
            " ",
            "project_name:a%(node.owner)s",
            "project_name:50%",
            &"(".repeat(100_000),
            &"not ".repeat(100_000),
        ] {
            assert!(parse(text).is_err(), "{text:.40}");
        }
    }

    /// Generates random rules from a fixed seed, each with a caller and the owner of a node.
    fn cases(count: usize) -> Vec<serde_json::Value> {
        const CHECKS: [&str; 12] = [
            "'p1':%(node.owner)s",
            "True:%(node.owner)s",
            "role:member",
            "role:admin",
            "role:Reader",
            "rule:mine",
            "project_id:%(node.owner)s",
            "project_id:p2",
            "system_scope:all",
            "user_id:%(node.lessee)s",
            "@",
            "!",
        ];
        fn rule(draw: &mut impl FnMut(usize) -> usize, depth: usize) -> String {
            match if depth == 0 { 0 } else { draw(6) } {
                1 => format!("not {}", rule(draw, 0)),
                2 => format!("({})", rule(draw, depth - 1)),
                3 | 4 => format!("{} and {}", rule(draw, depth - 1), rule(draw, depth - 1)),
                5 => format!("{} or {}", rule(draw, depth - 1), rule(draw, depth - 1)),
                _ => CHECKS[draw(CHECKS.len())].to_owned(),
            }
        }
        let mut seed = 7_u64;
        let mut draw = |below: usize| {
            seed = seed
                .wrapping_mul(6_364_136_223_846_793_005)
                .wrapping_add(1_442_695_040_888_963_407);
            usize::try_from(seed >> 33).expect("31 bits") % below
        };
        let case = |_| {
            let roles = ["member", "admin", "reader"].map(|role| (draw(2) == 0).then_some(role));
            let roles: Vec<&str> = roles.into_iter().flatten().collect();
            let [project, owner] = [draw(2), draw(2)].map(|n| ["p1", "p2"][n]);
            let rule = rule(&mut draw, 4);
            serde_json::json!({"rule": rule, "roles": roles, "project_id": project, "owner": owner})
        };
        (0..count).map(case).collect()
    }

    struct RandomCaller<'a>(&'a serde_json::Value);

    impl Caller for RandomCaller<'_> {
        fn fact(&self, name: &str) -> Fact<'_> {
            self.0[name].as_str().map_or(Fact::Nothing, Fact::Is)
        }

        fn has_role(&self, role: &str) -> bool {
            let roles = self.0["roles"].as_array().into_iter().flatten();
            let mut names = roles.filter_map(serde_json::Value::as_str);
            names.any(|has| has.eq_ignore_ascii_case(role))
        }
    }

    #[test]
    #[ignore = "needs programs"]
    fn oslo_policy_judges_two_thousand_rules_the_same() {
        let cases = cases(2000);
        let verdicts = referee::ask(&[], &serde_json::Value::Array(cases.clone()));
        let verdicts: Vec<bool> = serde_json::from_value(verdicts).expect("a list");
        assert_eq!(verdicts.len(), cases.len());
        let mine = parse("project_id:%(node.owner)s").expect("valid");
        let rules = [("mine".into(), mine)].into();
        for (case, allowed) in cases.iter().zip(verdicts) {
            let owner = case["owner"].as_str().expect("text").to_owned();
            let check = parse(case["rule"].as_str().expect("text")).expect("valid");
            let resource = [("node.owner", Some(owner)), ("node.lessee", None)];
            let ours = check.evaluate(&rules, &RandomCaller(case), &resource.into());
            assert_eq!(ours, Some(allowed), "{case}");
        }
    }
}
