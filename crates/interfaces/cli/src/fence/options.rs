//! The options of the fence agent. People give them on the command line, and Pacemaker as lines of
//! `name=value` on standard input. `metadata.xml` describes them to Pacemaker.

use crate::ClientError;
use baton_model::text::decode;
use clap::{Parser, ValueEnum};
use std::io::{IsTerminal as _, Read as _, stdin};
use std::path::PathBuf;

/// The name under which the `baton` program is the fence agent.
pub const NAME: &str = "fence_baton";

/// Maximum size of standard input: enough for a `pcmk_host_map` of thousands of hosts.
const INPUT_BYTES_MAX: u64 = 1 << 20;

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(super) enum Action {
    On,
    Off,
    Reboot,
    Status,
    Monitor,
    List,
    Metadata,
    ValidateAll,
}

/// Fences a machine through baton. Without arguments, reads `name=value` lines from standard input.
#[derive(Debug, Parser)]
#[command(name = NAME, version, args_override_self = true)]
pub(super) struct Options {
    /// The action.
    #[arg(long, short = 'o', ignore_case = true)]
    pub(super) action: Action,
    /// Name or UUID of the node.
    #[arg(long, short = 'n', alias = "port", value_name = "NODE")]
    plug: Option<String>,
    /// Pacemaker's name for the machine. This name is used if `--plug` is not given.
    #[arg(long, hide = true)]
    nodename: Option<String>,
    /// Admin endpoints, separated by commas. Default: `[admin] listen` in the configuration.
    #[arg(long, value_name = "HOST:PORT")]
    pub(super) admin: Option<String>,
    /// Configuration file. Default: `/etc/baton/baton.toml`, if it is readable.
    #[arg(long, value_name = "FILE")]
    pub(super) config: Option<PathBuf>,
    /// A file of `baton login`, in place of `--admin` and `--config`.
    #[arg(long, alias = "login_file", value_name = "FILE", conflicts_with_all = ["admin", "config"])]
    pub(super) login_file: Option<PathBuf>,
}

impl Options {
    pub(super) fn of_process() -> Result<Self, ClientError> {
        let parsed = if std::env::args_os().len() > 1 || stdin().is_terminal() {
            Self::try_parse()
        } else {
            let (mut input, mut bytes) = (stdin().take(INPUT_BYTES_MAX), Vec::new());
            let unreadable = "could not read standard input";
            input
                .read_to_end(&mut bytes)
                .map_err(ClientError::because(unreadable))?;
            // A truncated name could be that of another machine.
            if input.limit() == 0 {
                return Err(ClientError::new("standard input is too long"));
            }
            Self::of_lines(&decode(&bytes).map_err(ClientError::because(unreadable))?)
        };
        // clap exits with 2 after an error, which would mean that the machine is off.
        parsed.map_err(|error| match error.exit_code() {
            0 => error.exit(),
            _ => ClientError::new(error.to_string().trim_end()),
        })
    }

    /// Ignores comments and unknown names, because Pacemaker also sends options of its own.
    fn of_lines(text: &str) -> Result<Self, clap::Error> {
        let arguments = text.lines().filter_map(|line| {
            let (name, value) = line.split_once('=')?;
            let (name, value) = (name.trim(), value.trim().trim_matches('"'));
            let known = [
                "action",
                "plug",
                "port",
                "nodename",
                "admin",
                "config",
                "login_file",
            ];
            (known.contains(&name) && !value.is_empty()).then(|| format!("--{name}={value}"))
        });
        Self::try_parse_from([NAME.to_owned()].into_iter().chain(arguments))
    }

    pub(super) fn node(&self) -> Result<&str, ClientError> {
        let name = self.plug.as_deref().or(self.nodename.as_deref());
        name.filter(|name| !name.is_empty())
            .ok_or_else(|| ClientError::new("name the node with --plug, or with `plug=`"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    proptest::proptest! {
        #[test]
        fn only_the_known_lines_count(
            name in "[a-z0-9.=-]{1,20}",
            key in "plug|port|nodename",
            other in "((#|pcmk_)\\PC{0,20}\n){0,4}",
        ) {
            let text = format!("nodename=x\n{other} {key} = \"{name}\"\r\n#plug=y\naction=OFF\n{other}");
            let options = Options::of_lines(&text).unwrap();
            assert_eq!((options.action, options.node().unwrap()), (Action::Off, &*name));
        }
    }

    #[test]
    fn the_metadata_has_each_action() {
        for action in Action::value_variants() {
            let value = action.to_possible_value().unwrap();
            let element = format!("<action name=\"{}\"", value.get_name());
            assert!(include_str!("metadata.xml").contains(&element), "{element}");
        }
    }
}
