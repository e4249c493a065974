//! Checks the commands in the help texts and in the manual against the command line.

use crate::cli::Cli;
use clap::error::ErrorKind;
use clap::{CommandFactory as _, Parser as _};
use std::path::{Path, PathBuf};

/// Returns the words of each call of `baton` in a line for a shell.
fn calls(line: &str) -> Vec<Vec<String>> {
    // Only a shell knows the result of a command substitution.
    let words = shlex::split(line).filter(|_| !line.contains("$("));
    let words = words.unwrap_or_default();
    let ends_call = |word: &String| {
        word.starts_with(['|', '&', ';', '>']) || ["<", "2>"].contains(&word.as_str())
    };
    // A variable of the shell gets a value that is valid as a name and as a number.
    let words = Vec::from_iter(words.into_iter().map(|word| match word.strip_prefix('$') {
        Some(name) if name.starts_with(char::is_uppercase) => "1".to_owned(),
        _ => word,
    }));
    let is_prefix = |word: &&String| {
        ["$", "sudo"].contains(&word.as_str()) || word.contains('=') && !word.starts_with('-')
    };
    let calls = words.split(ends_call);
    let calls = calls.map(|call| Vec::from_iter(call.iter().skip_while(is_prefix).cloned()));
    calls
        .filter(|call| call.len() > 1 && call[0] == "baton")
        .collect()
}

/// Returns what is wrong with a call. One in a sentence may lack arguments, and have placeholders.
fn problem(call: &[String], is_whole: bool) -> Option<String> {
    let error = Cli::try_parse_from(call).err()?;
    let is_wrong = match error.kind() {
        ErrorKind::DisplayHelp | ErrorKind::DisplayVersion => false,
        ErrorKind::UnknownArgument | ErrorKind::ArgumentConflict => true,
        // Some messages begin with the name of the program.
        ErrorKind::InvalidSubcommand if !is_whole => {
            call.len() <= 3 && !call.iter().any(|word| word == "COMMAND")
        }
        _ => is_whole,
    };
    is_wrong.then(|| format!("{}: {}", call.join(" "), error.kind()))
}

fn pages(folder: &Path) -> Vec<PathBuf> {
    let entries = std::fs::read_dir(folder).expect("a folder");
    let paths = entries.map(|entry| entry.expect("an entry").path());
    let is_page = |path: &PathBuf| path.extension().is_some_and(|end| end == "md");
    paths
        .flat_map(|path| {
            if path.is_dir() {
                pages(&path)
            } else {
                vec![path]
            }
        })
        .filter(is_page)
        .collect()
}

#[test]
fn the_examples_in_the_help_are_valid() {
    let (mut commands, mut examples) = (vec![Cli::command()], Vec::new());
    while let Some(command) = commands.pop() {
        commands.extend(command.get_subcommands().cloned());
        let help = command.get_after_help().map(ToString::to_string);
        examples.extend(help.unwrap_or_default().lines().flat_map(calls));
    }
    assert!(examples.len() > 30, "{examples:?}");
    let problems = Vec::from_iter(examples.iter().filter_map(|call| problem(call, true)));
    assert!(problems.is_empty(), "{problems:#?}");
}

#[test]
fn the_commands_in_the_manual_are_valid() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    let (mut count, mut problems) = (0, Vec::new());
    for page in pages(&root.join("docs"))
        .into_iter()
        .chain([root.join("README.md")])
    {
        // That page is generated, and shows the syntax of each command.
        if page.ends_with("command-line.md") {
            continue;
        }
        let text = std::fs::read_to_string(&page).expect("a page");
        for (number, part) in text.replace("\\\n", " ").split("```").enumerate() {
            let is_block = number % 2 == 1;
            let lines: Vec<&str> = match part.split_once('\n') {
                _ if !is_block => part.split('`').skip(1).step_by(2).collect(),
                Some(("sh", block)) => block.lines().collect(),
                _ => part
                    .lines()
                    .filter(|line| line.trim().starts_with("$ "))
                    .collect(),
            };
            for call in lines.into_iter().flat_map(calls) {
                count += 1;
                let found = problem(&call, is_block);
                problems.extend(found.map(|text| format!("{}: {text}", page.display())));
            }
        }
    }
    assert!(count > 500, "{count}");
    assert!(problems.is_empty(), "{problems:#?}");
}

#[test]
fn a_wrong_option_is_found_in_a_pipeline() {
    let found = calls("$ cat list | sudo A=b baton nodes 'r1-*' --colums name > file");
    assert_eq!(found, [["baton", "nodes", "r1-*", "--colums", "name"]]);
    assert!(problem(&found[0], false).is_some());
}
