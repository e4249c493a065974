//! Generates `docs/reference/command-line.md` from the help texts.

#[path = "../tests/contract/generated.rs"]
mod generated;

use crate::cli::{Cli, EXIT_BUSY, EXIT_CONFIG, EXIT_STORE};
use clap::{Arg, Command, CommandFactory as _};

const INTRODUCTION: &str = "\
# Command line

<!-- Generated from the help texts by `UPDATE_DOCS=1 cargo nextest run -p baton reference`. Edit there. -->

`baton help COMMAND` prints the same descriptions. `baton --version` prints the version and its
feature level, as `baton X.Y.Z (feature level N)`. A `SELECTOR` [selects nodes](selectors.md).
Each duration can have a unit: `ms`, `s`, `m`, `h` or `d`, as in `--wait=2h`. If an option names a unit, a plain number has that unit, and
other durations are rounded up to it.
Scripts can rely on commands, options, JSON and exit codes, but [not on other output](stability.md).
";

/// The command whose arguments many others share. The page describes these arguments once.
const TYPICAL_COMMAND: &str = "adopt";

const EXIT_CODES: [(u8, &str); 6] = [
    (0, "The command succeeded."),
    (1, "The command failed."),
    (2, "The command line is invalid."),
    (
        EXIT_STORE,
        "The data directory cannot be opened. Another start may succeed.",
    ),
    (
        EXIT_BUSY,
        "`baton deploy --claim` has found no free machine.",
    ),
    (
        EXIT_CONFIG,
        "A restart does not help: for example, the configuration is invalid, or the conductor is \
         not a member of a cluster.",
    ),
];

/// The commands that have no subcommands, each with its full name.
fn leaves<'a>(command: &'a Command, name: &str) -> Vec<(String, &'a Command)> {
    if !command.has_subcommands() {
        return vec![(name.to_owned(), command)];
    }
    let subcommands = command.get_subcommands();
    subcommands
        .flat_map(|sub| leaves(sub, &format!("{name} {}", sub.get_name())))
        .collect()
}

/// Formats an argument for the page, such as `--at-once N`, `NODE` or `SELECTOR...`.
fn syntax(arg: &Arg) -> String {
    let value = arg.get_value_names().and_then(<[_]>::first);
    let value = value.map(ToString::to_string).unwrap_or_default();
    let takes_many = matches!(arg.get_action(), clap::ArgAction::Append);
    match arg.get_long() {
        None if takes_many => format!("{value}..."),
        None => value,
        Some(long) if arg.is_require_equals_set() => format!("--{long}[={value}]"),
        Some(long) if arg.get_action().takes_values() => format!("--{long} {value}"),
        Some(long) => format!("--{long}"),
    }
}

/// Returns a help text with a final period, which clap removes.
fn sentence(help: Option<&clap::builder::StyledStr>) -> String {
    let help = help.expect("each command and argument has a help text");
    format!("{}.", help.to_string().trim_end_matches('.'))
}

fn row(arg: &Arg) -> String {
    let short = arg.get_short().map(|short| format!("`-{short}`, "));
    let mut meaning = vec![sentence(arg.get_help())];
    if arg.get_action().takes_values() {
        let choices = arg.get_possible_values();
        let choices: Vec<_> = choices
            .iter()
            .map(|one| one.get_name().to_owned())
            .collect();
        meaning
            .extend((!choices.is_empty()).then(|| format!("One of `{}`.", choices.join("`, `"))));
        let default = arg.get_default_values().first();
        meaning.extend(default.map(|value| format!("Default: `{}`.", value.display())));
    }
    let variable = arg.get_env();
    meaning.extend(variable.map(|name| format!("Environment: `{}`.", name.display())));
    let (short, meaning) = (short.unwrap_or_default(), meaning.join(" "));
    format!("| {short}`{}` | {meaning} |\n", syntax(arg))
}

fn table(rows: &[String]) -> String {
    if rows.is_empty() {
        return String::new();
    }
    format!("\n| argument | meaning |\n|---|---|\n{}", rows.concat())
}

fn visible(command: &Command) -> impl Iterator<Item = &Arg> {
    command.get_arguments().filter(|arg| !arg.is_hide_set())
}

fn section(name: &str, command: &Command, common: &[String]) -> String {
    let is_common = |arg: &&Arg| common.contains(&row(arg));
    let in_usage = |arg: &&Arg| arg.is_positional() || arg.is_required_set() || is_common(arg);
    let mut usage = vec![name.to_owned()];
    usage.extend(visible(command).filter(in_usage).map(|arg| {
        match (arg.is_required_set(), arg.get_long()) {
            (true, _) => syntax(arg),
            (false, Some(long)) => format!("[--{long}]"),
            (false, None) => format!("[{}]", syntax(arg)),
        }
    }));
    usage.extend((!visible(command).all(|arg| in_usage(&arg))).then(|| "[OPTIONS]".to_owned()));
    let own = visible(command).filter(|arg| !is_common(arg));
    format!(
        "\n## {name}\n\n`{}`\n\n{}\n{}{}",
        usage.join(" "),
        sentence(command.get_about()),
        table(&Vec::from_iter(own.map(row))),
        examples(command).map_or_else(String::new, |text| format!("\n```sh\n{text}```\n"))
    )
}

/// Returns the examples at the end of a help text, with their comments.
fn examples(command: &Command) -> Option<String> {
    let help = command.get_after_help()?.to_string();
    let (_, examples) = help.strip_prefix("Example")?.split_once('\n')?;
    let lines = examples.lines();
    Some(lines.flat_map(|line| [line.trim(), "\n"]).collect())
}

fn page() -> String {
    let baton = Cli::command();
    let typical = baton.find_subcommand(TYPICAL_COMMAND).expect("it exists");
    let common = Vec::from_iter(visible(typical).map(row));
    let mut page = format!(
        "{INTRODUCTION}\n## Common options\n\nA command has those that its synopsis names.\n{}\n## Exit codes\n\n| code | meaning |\n|---|---|\n",
        table(&common)
    );
    page.extend(EXIT_CODES.map(|(code, meaning)| format!("| {code} | {meaning} |\n")));
    let mut commands = leaves(&baton, "baton");
    commands.sort_by(|one, other| one.0.cmp(&other.0));
    page.extend(
        commands
            .iter()
            .map(|(name, command)| section(name, command, &common)),
    );
    page
}

#[test]
fn the_command_line_page_is_up_to_date() {
    generated::check("docs/reference/command-line.md", &page());
}

#[test]
fn the_page_has_every_exit_code_of_the_contract() {
    let contract = include_str!("../tests/contract/exit-codes.txt");
    for line in contract.lines().filter(|line| !line.starts_with('#')) {
        let code = line.split_whitespace().next().expect("a code");
        let is_listed = EXIT_CODES.iter().any(|(one, _)| one.to_string() == code);
        assert!(is_listed, "{line}");
    }
}
