//! Tests that the command lines and the exit codes of the last release keep working, because
//! scripts rely on them.

#[path = "../tests/contract/kept.rs"]
mod kept;

use crate::cli::{Cli, exit_code};
use baton_cluster::{ClusterError, Fatal};
use baton_config::{Config, Environment};
use clap::error::ErrorKind;
use clap::{Arg, Command, CommandFactory as _, Parser as _};
use std::cell::RefCell;
use std::collections::BTreeSet;

/// Whether baton can parse a command line. The command is not run.
fn is_accepted(line: &str) -> bool {
    thread_local! {
        /// Building the parser takes much longer than parsing a line.
        static PARSER: RefCell<Command> = RefCell::new(Cli::command());
    }
    match PARSER.with_borrow_mut(|parser| parser.try_get_matches_from_mut(line.split(' '))) {
        Ok(_) => true,
        Err(error) => error.kind() == ErrorKind::DisplayVersion,
    }
}

/// Returns all the ways to write an argument on the command line. If the argument takes a free-form
/// value, a single placeholder represents all values.
fn spellings(arg: &Arg) -> Vec<String> {
    let mut names: Vec<String> = arg
        .get_long()
        .map(|long| format!("--{long}"))
        .into_iter()
        .collect();
    names.extend(arg.get_short().map(|short| format!("-{short}")));
    if !arg.get_action().takes_values() {
        return names;
    }
    let words = arg.get_possible_values();
    let mut values: Vec<String> = words
        .iter()
        .map(|word| word.get_name().to_owned())
        .collect();
    if values.is_empty() {
        let default = arg.get_default_values().first();
        let default = default.map(|value| value.to_string_lossy().into_owned());
        let name = arg.get_value_names().and_then(|names| names.first());
        let name = name.map_or_else(|| arg.get_id().to_string(), ToString::to_string);
        values.push(default.unwrap_or_else(|| name.to_uppercase()));
    }
    if arg.is_positional() {
        let is_number = arg.get_value_parser().type_id() == std::any::TypeId::of::<u32>();
        return if is_number {
            vec!["1".to_owned()]
        } else {
            values
        };
    }
    let pairs = names
        .iter()
        .flat_map(|name| values.iter().map(move |value| format!("{name} {value}")));
    pairs.collect()
}

/// Returns `way`, which is an option with a placeholder value, and variants of it with a number, an
/// IP address, an assignment, a SHA-256 and a duration as the value.
fn with_values(way: &str) -> impl Iterator<Item = String> {
    let option = way.split_once(' ').map(|(option, _)| option);
    let others = option.into_iter().flat_map(|option| {
        ["1", "16", "127.0.0.1", "a=b", &"0".repeat(64), "1m"]
            .map(|value| format!("{option} {value}"))
    });
    std::iter::once(way.to_owned()).chain(others)
}

/// Returns command lines that use each argument of `command` and its subcommands.
fn lines(command: &Command, path: &str) -> Vec<String> {
    let below = command.get_subcommands();
    let below: Vec<String> = below
        .flat_map(|one| lines(one, &format!("{path} {}", one.get_name())))
        .collect();
    if !below.is_empty() {
        return below;
    }
    let (required, optional): (Vec<&Arg>, Vec<&Arg>) = command
        .get_arguments()
        .partition(|arg| arg.is_required_set());
    let required: Vec<Vec<String>> = required.into_iter().map(spellings).collect();
    // Builds a command line with the first spelling of each required argument. `other` can give the
    // index of one argument and a different spelling to use for it.
    let line = |other: Option<(usize, &String)>| {
        let words = required.iter().enumerate().map(|(at, ways)| match other {
            Some((changed, way)) if changed == at => way.as_str(),
            _ => ways[0].as_str(),
        });
        [path]
            .into_iter()
            .chain(words)
            .collect::<Vec<_>>()
            .join(" ")
    };
    let mut lines = vec![line(None)];
    for (at, ways) in required.iter().enumerate() {
        lines.extend(ways.iter().map(|way| line(Some((at, way)))));
    }
    let optional: Vec<String> = optional.into_iter().flat_map(spellings).collect();
    let mut others: Vec<String> = optional.iter().flat_map(|way| with_values(way)).collect();
    others.extend(optional.windows(2).map(|neighbors| neighbors.join(" ")));
    // Some command lines are accepted only with one more option, or two.
    let complete = |alone: Vec<String>| {
        let pairs = alone
            .iter()
            .flat_map(|line| others.iter().map(move |other| format!("{line} {other}")));
        let mut all = alone.iter().cloned().chain(pairs);
        let accepted = all.find(|line| is_accepted(line));
        accepted.unwrap_or_else(|| alone[0].clone())
    };
    // The first line can lack an argument for which there is an alternative.
    let longer = optional.iter().map(|way| format!("{} {way}", lines[0]));
    let starts = Vec::from_iter([lines[0].clone()].into_iter().chain(longer));
    let with_option = optional.iter().map(|way| {
        let after = |start: &String| {
            complete(
                with_values(way)
                    .map(|way| format!("{start} {way}"))
                    .collect(),
            )
        };
        let found = starts.iter().map(after).find(|line| is_accepted(line));
        found.unwrap_or_else(|| after(&lines[0]))
    });
    let plain = lines.iter().map(|line| complete(vec![line.clone()]));
    plain.chain(with_option).collect()
}

#[test]
fn command_lines_stay() {
    let mut today: BTreeSet<String> = lines(&Cli::command(), "baton").into_iter().collect();
    today.insert("baton --version".to_owned());
    let refused: Vec<&String> = today.iter().filter(|line| !is_accepted(line)).collect();
    assert_eq!(
        refused,
        Vec::<&String>::new(),
        "a value of another kind is needed"
    );
    kept::keep("commands.txt", &today, is_accepted);
}

#[test]
fn exit_codes_keep_their_meaning() {
    let line = Cli::try_parse_from(["baton", "--none"]).expect_err("there is no such option");
    let config = Config::parse("", "[none]\na = 1", &Environment::empty()).expect_err("no section");
    let expelled = Fatal {
        what: "removed".into(),
        expelled: true,
    };
    let store = ClusterError::Unusable {
        dir: "data".into(),
        detail: "damaged".to_owned(),
    };
    let today = [
        (line.exit_code(), "the command line is wrong"),
        (exit_code(&anyhow::anyhow!("")).into(), "the command failed"),
        (
            exit_code(&config.into()).into(),
            "the configuration is wrong",
        ),
        (
            exit_code(&ClusterError::NotAMember.into()).into(),
            "the conductor is not a member of a cluster",
        ),
        (
            exit_code(&expelled.into()).into(),
            "the conductor was removed from the cluster",
        ),
        (
            exit_code(&store.into()).into(),
            "the store cannot be opened",
        ),
    ];
    let today: BTreeSet<String> = today
        .iter()
        .map(|(code, when)| format!("{code:>2} {when}"))
        .collect();
    kept::keep("exit-codes.txt", &today, |line| today.contains(line));
}
