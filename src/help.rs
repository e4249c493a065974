//! `baton --help`: the commands in groups, and examples. clap alone would print one flat list.

use clap::Command;

/// The groups of commands. A test checks that each command is in one.
const GROUPS: [(&str, &[&str]); 6] = [
    (
        "Inspect the fleet",
        &[
            "status", "top", "nodes", "node", "history", "rack", "console", "dry-run",
        ],
    ),
    (
        "Change machines",
        &[
            "enroll",
            "inspect",
            "qualify",
            "deploy",
            "password",
            "power",
            "maintenance",
            "lift",
            "release",
            "rescue",
            "abort",
            "adopt",
            "edit",
            "retire",
            "remove",
            "corrections",
            "baseline",
            "rollout",
            "lock",
            "ignore-update",
            "import",
            "api",
        ],
    ),
    (
        "Run conductors",
        &[
            "setup",
            "run",
            "cluster",
            "config",
            "doctor",
            "policy",
            "audit",
            "support-bundle",
        ],
    ),
    ("Log in", &["login", "logout", "whoami", "user"]),
    ("Try baton", &["dev", "observe", "bmc-sim", "compute-sim"]),
    ("Get help", &["explain", "completion", "man"]),
];

/// Words that people try, and the command that they mean. By its letters, `logs` is like `logout`.
const SYNONYMS: [(&[&str], &str); 5] = [
    (&["machines", "servers", "hosts", "ls"], "nodes"),
    (&["machine", "server", "host"], "node NAME"),
    (&["find", "search"], "nodes find=TEXT"),
    (&["logs", "log", "events"], "history NAME"),
    (&["version"], "--version"),
];

const EXAMPLES: [&str; 4] = [
    "baton dev --demo",
    "baton nodes state=active",
    "baton power off 'node[01-40]' --dry-run",
    "baton cluster status",
];

/// Returns the clap help template for `baton`. The descriptions of the subcommands are taken from
/// `all`.
pub(crate) fn template(all: &Command) -> String {
    let mut text = "{about}\n\n{usage-heading} {usage}\n".to_owned();
    for (title, names) in GROUPS {
        text += &format!("\n{title}:\n");
        for name in names {
            let about = all.find_subcommand(name).and_then(Command::get_about);
            let about = about.map(ToString::to_string).unwrap_or_default();
            // Only the first sentence; the command's own help has the rest.
            let first = about.split(['.', ':']).next().unwrap_or_default();
            text += &format!("  {name:<16}{first}\n");
        }
    }
    text + "\nOptions:\n{options}\n\nExamples:\n  "
        + &EXAMPLES.join("\n  ")
        + "\n\nRun `baton help COMMAND` for details."
}

/// For an unknown command, suggests the commands that have its word as a subcommand, an action or
/// an option.
pub(crate) fn with_suggestions(mut error: clap::Error, root: &clap::Command) -> clap::Error {
    use clap::error::{ContextKind, ContextValue};
    let Some(ContextValue::String(word)) = error.get(ContextKind::InvalidSubcommand) else {
        return error;
    };
    let suggest = |command: &clap::Command| {
        let mut actions = command
            .get_positionals()
            .flat_map(clap::Arg::get_possible_values);
        let is_word =
            command.find_subcommand(word).is_some() || actions.any(|one| one.get_name() == word);
        let is_option = command
            .get_arguments()
            .any(|one| one.get_long() == Some(word));
        let dashes = if is_word { "" } else { "--" };
        (is_word || is_option).then(|| format!("baton {} {dashes}{word}", command.get_name()))
    };
    let synonym = SYNONYMS
        .iter()
        .filter(|(words, _)| words.contains(&word.as_str()));
    let mut found = Vec::from_iter(synonym.map(|(_, command)| format!("baton {command}")));
    if found.is_empty() {
        found.extend(root.get_subcommands().filter_map(suggest));
    }
    if !found.is_empty() {
        error.insert(
            ContextKind::SuggestedSubcommand,
            ContextValue::Strings(found),
        );
    }
    error
}
