//! Tests that loading the configuration never panics, regardless of what the file or an environment
//! variable contains.

use crate::{env, parse};
use baton_config::{Config, Environment, Raw, Spec};
use proptest::prelude::*;

/// Generates a value of a random kind, which is wrong for most options.
fn value() -> impl Strategy<Value = String> {
    prop_oneof![
        any::<i64>().prop_map(|number| number.to_string()),
        any::<f64>().prop_map(|number| format!("{number:?}").replace("NaN", "nan")),
        any::<bool>().prop_map(|value| value.to_string()),
        "[ -!#-~]{0,40}".prop_map(|text| Raw::from(text.as_str()).to_string()),
        prop::collection::vec("[a-z,@:0-9.]{0,12}", 0..4).prop_map(|items| format!("{items:?}")),
        Just("2026-11-22".to_owned()),
        Just("{ a = 1, b = [2, {}] }".to_owned()),
    ]
}

/// Picks one of all configuration options at random.
fn option() -> impl Strategy<Value = Spec> {
    prop::sample::select(Config::default().specs().cloned().collect::<Vec<_>>())
}

/// Sets one option to `value`, and returns whether the value was accepted. If the value is refused,
/// checks that the error names the file and line. If it is accepted, checks that `Config::show`
/// prints it in a form that parses to the same value, or as `***` if it is a secret.
fn check_value(spec: &Spec, value: &str) -> bool {
    let (section, key) = (spec.section, spec.key);
    let text = format!("[{section}]\n{key} = {value}\n");
    match parse(&text) {
        Ok(config) if spec.secret => {
            let shown = config.show();
            assert!(shown.contains(&format!("\n{key} = \"***\"")), "{text}");
        }
        Ok(config) => {
            let again = parse(&config.show()).expect("what is shown can be read");
            assert_eq!(again.get(section, key), config.get(section, key), "{text}");
        }
        Err(errors) => {
            for problem in &errors.problems {
                assert!(problem.to_string().starts_with("baton.toml:"), "{problem}");
            }
            return false;
        }
    }
    true
}

/// Runs `check_value` on every option. The property tests below pick options at random and miss
/// most of them in one run. With only those tests, a bug in a new option could stay unnoticed until
/// a much later run picks that option.
#[test]
#[ignore = "slow"]
fn every_option_shows_a_text_again_or_hides_it_or_refuses_it() {
    let text = r#""rabbit://user:s3cret@broker""#;
    let mut hidden = 0;
    for spec in Config::default().specs() {
        hidden += usize::from(check_value(spec, text) && spec.secret);
    }
    assert!(hidden > 0, "no secret option accepted the text");
}

proptest! {
    #[test]
    fn any_text_is_answered(text in "\\PC{0,200}") {
        drop(parse(&text));
        drop(parse(&format!("[conductor]\n{text}\n")));
    }

    #[test]
    fn any_value_of_any_option_is_taken_and_shown_again_or_refused(spec in option(), value in value()) {
        check_value(&spec, &value);
    }

    #[test]
    fn any_variable_of_any_option_is_answered(spec in option(), value in "\\PC{0,40}") {
        let name = spec.variable();
        drop(Config::parse("baton.toml", "", &env(&[(&name, &value)])));
        let name = format!("BATON__{value}");
        drop(Config::parse("baton.toml", "", &Environment::from_pairs([(name, value)])));
    }
}
