//! Former names of commands, options and log targets.

use clap::Command;

/// Replaces the names that two crates had in baton 0.1.0 and 0.2.0.
pub(crate) fn log_filter(filter: &str) -> String {
    filter
        .replace("baton_compute", "baton_openstack")
        .replace("baton_deploy", "baton_provision")
}

/// Returns a warning for each argument of a command line that is an old name. Such a name still
/// works, because it is a hidden `alias` in clap.
pub(crate) fn warnings(
    line: impl IntoIterator<Item = String>,
    mut command: &Command,
) -> Vec<String> {
    let mut warnings = Vec::new();
    // Arguments after `--` are values or belong to another program.
    for word in line.into_iter().skip(1).take_while(|word| word != "--") {
        let present = if let Some(long) = word.strip_prefix("--") {
            let long = long.split('=').next().unwrap_or_default();
            let is_former =
                |arg: &&clap::Arg| arg.get_aliases().is_some_and(|all| all.contains(&long));
            let arg = command.get_arguments().find(is_former);
            arg.and_then(clap::Arg::get_long)
                .map(|name| (format!("--{long}"), format!("--{name}")))
        } else if let Some(below) = command.find_subcommand(&word) {
            command = below;
            let is_former = below.get_aliases().any(|alias| alias == word);
            is_former.then(|| (word, below.get_name().to_owned()))
        } else {
            None
        };
        warnings.extend(present.map(|(former, name)| format!("`{former}` is now called `{name}`")));
    }
    warnings
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::Arg;

    #[test]
    fn who_uses_a_former_name_is_told_the_present_one() {
        let list = Command::new("list")
            .alias("show")
            .arg(Arg::new("all").long("all").alias("every"));
        let command = Command::new("baton").subcommand(list);
        let warnings_for = |line: &str| warnings(line.split(' ').map(str::to_owned), &command);
        let expected = [
            "`show` is now called `list`",
            "`--every` is now called `--all`",
        ];
        assert_eq!(warnings_for("baton show --every=x"), expected);
        assert_eq!(
            warnings_for("baton list --all show -- --every"),
            Vec::<String>::new()
        );
    }
}
