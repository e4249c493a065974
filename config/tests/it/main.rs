//! Tests of the behaviour that operators and other crates rely on: error messages, the precedence
//! of defaults, file and environment, and that the documentation matches the declared options.

mod contract;
mod documents;
mod errors;
mod garbage;
mod live;
mod loading;

use baton_config::{Config, ConfigErrors, Environment};

/// Parses a configuration without environment variables.
fn parse(text: &str) -> Result<Config, ConfigErrors> {
    Config::parse("baton.toml", text, &Environment::empty())
}

/// Returns the error messages for an invalid configuration, one line each.
fn problems(text: &str) -> Vec<String> {
    let errors = parse(text).expect_err("a problem was expected");
    errors.problems.iter().map(ToString::to_string).collect()
}

/// Creates an environment with these variables.
fn env(pairs: &[(&str, &str)]) -> Environment {
    Environment::from_pairs(
        pairs
            .iter()
            .map(|(name, value)| ((*name).into(), (*value).into())),
    )
}
