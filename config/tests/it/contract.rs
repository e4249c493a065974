//! The contract for configuration files: the options and values that the last release accepts.

#[path = "../../../tests/contract/kept.rs"]
mod kept;

use crate::parse;
use baton_config::{Config, Problem, Spec};
use std::collections::BTreeSet;

/// Whether an assignment such as `api.port = 8080` is accepted in a file. An assignment also counts
/// as accepted if its only error is that it contradicts another option.
fn is_accepted(line: &str) -> bool {
    let Some((section, assignment)) = line.split_once('.') else {
        return false;
    };
    parse(&format!("[{section}]\n{assignment}\n")).map_or_else(
        |errors| {
            let mut problems = errors.problems.iter();
            problems.all(|problem| matches!(problem, Problem::Contradiction { .. }))
        },
        |_| true,
    )
}

/// Returns the lines that the contract file `options.txt` must have for an option. The first line
/// gives the option's value type. Each further line assigns one value to the option: there is a
/// line for each value of an enumeration, and for each end of a numeric range.
fn lines(spec: &Spec) -> Vec<String> {
    let name = spec.name();
    let kind = spec
        .kind
        .split(['`', '('])
        .next()
        .unwrap_or_default()
        .trim_end();
    let choices = spec
        .kind
        .split('`')
        .skip(1)
        .step_by(2)
        .map(|word| format!("\"{word}\""));
    let bounds = spec.bounds().unwrap_or_default();
    let numbers = bounds.split(' ').map(|part| part.trim_end_matches(','));
    let numbers = numbers.filter(|part| part.parse::<i64>().is_ok());
    let values = choices.chain(numbers.map(str::to_owned));
    let values = values.flat_map(|value| [value.clone(), format!("[{value}]")]);
    let values = values.map(|value| format!("{name} = {value}"));
    let mut lines = vec![format!("{name}: {kind}")];
    lines.extend(values.filter(|line| is_accepted(line)));
    lines
}

#[test]
fn options_and_their_values_stay() {
    let config = Config::default();
    let today: BTreeSet<String> = config.specs().flat_map(lines).collect();
    kept::keep("options.txt", &today, |line| {
        today.contains(line) || is_accepted(line)
    });
}
