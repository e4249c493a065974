//! Defines the command line and dispatches its commands. An error is printed to standard error with
//! its causes.

use crate::prepare::{self, Misconfigured};
use crate::{clocks, cluster, help, observe, run, simulators};
use anyhow::Context as _;
use baton_api::{ListenError, Policy, PolicyCase, PolicyError, check_audit_log};
use baton_bmc_sim::command::BmcSimArgs;
use baton_cli::{FleetCommand, ObserveArgs, fence};
use baton_cluster::{ClusterError, Fatal, SetupError};
use baton_config::tls::CertificateError;
use baton_config::{Config, ConfigErrors, Environment, FromIronic, document, explain, from_ironic};
use baton_dev::DevArgs;
use baton_model::level::LEVEL;
use baton_openstack::OptionsError;
use baton_openstack_sim::ComputeSimArgs;
use baton_setup::SetupArgs;
use baton_terminal::output;
use clap::{CommandFactory as _, Parser, Subcommand};
use clap_complete::env::{CompleteEnv, Shells};
use std::path::PathBuf;
use std::process::ExitCode;
use std::sync::LazyLock;

/// `EX_CONFIG` of `sysexits.h`: the exit code for errors that a restart does not fix. A systemd
/// unit can prevent the restart with `RestartPreventExitStatus=78`.
pub(crate) const EXIT_CONFIG: u8 = 78;

/// `EX_IOERR`: the Raft storage on disk could not be opened and was left unchanged. It is safe for
/// the service manager to retry.
pub(crate) const EXIT_STORE: u8 = 74;

/// `EX_TEMPFAIL`: no machine is free for a claim.
pub(crate) const EXIT_BUSY: u8 = 75;

/// What `--version` prints after the program name. The feature level is the newest version of the
/// cluster's data format that this binary knows.
///
/// Scripts depend on the text: they read the version number as the second word of the output, and
/// `scripts/package` refuses a build whose output contains "without".
static VERSION: LazyLock<String> = LazyLock::new(|| {
    let missing = match (baton_bmc::HAS_SSH, baton_bmc::HAS_OPENSSL) {
        (true, true) => "",
        (true, false) => ", without OpenSSL",
        (false, true) => ", without SSH consoles",
        (false, false) => ", without SSH consoles and OpenSSL",
    };
    format!(
        "{} (feature level {LEVEL}){missing}",
        env!("CARGO_PKG_VERSION")
    )
});

/// Manages bare-metal machines as a cluster of conductors, with the API of OpenStack Ironic.
#[derive(Debug, Parser)]
#[command(name = "baton", version = VERSION.as_str(), max_term_width = 100)]
#[command(help_template = help::template(&Command::augment_subcommands(clap::Command::default())))]
pub(crate) struct Cli {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Make this host a conductor, or back up, restore or delete its data. Setup prepares the
    /// configuration, certificates, an API user, the deploy agent and network boot, and is safe to
    /// run again. `--backup` and `--restore` back up and restore the site. `--uninstall` deletes
    /// the records, keys and images on this host.
    #[command(after_help = "Examples:
  # Create a site, with this host as its first conductor.
  sudo baton setup --address 192.0.2.1

  # Back up the site to /var/backups/baton.
  sudo baton setup --backup

  # Restore the site on a new host, after you have stopped all old conductors.
  sudo baton setup --restore site.backup --key backup.key")]
    Setup(Box<SetupArgs>),
    /// Run one conductor until SIGTERM or Ctrl-C.
    Run {
        /// Configuration file. Default: `/etc/baton/baton.toml`, if it is readable.
        #[arg(long, short, value_name = "FILE")]
        config: Option<PathBuf>,
    },
    /// Run a cluster with simulated machines on this host.
    #[command(after_help = "Examples:
  # Watch deployments, failures and their repair in the dashboard.
  baton dev --demo

  # Run 200 machines of two vendors, and keep the records for the next run.
  baton dev --nodes 200 --personality idrac,ilo --data-dir trial")]
    Dev(DevArgs),
    /// Read a fleet that Ironic or another tool manages, and change nothing. The command serves the
    /// dashboard while it runs. At the end, the command prints a report by machine model and
    /// firmware version.
    #[command(after_help = "Examples:
  # Read the machines of an Ironic until Ctrl-C, with a read-only BMC account.
  baton observe http://ironic:6385 --username monitor

  # Read the machines of a spreadsheet for 30 minutes.
  baton observe machines.csv --username monitor --duration 30m")]
    Observe(Box<ObserveArgs>),
    /// Run simulated IPMI and Redfish BMCs.
    #[command(after_help = "Examples:
  # Simulate a new rack, and list its machines in a file for `baton enroll`.
  baton bmc-sim --rehearse machines.csv

  # Simulate ten running machines with Redfish.
  baton bmc-sim --ipmi 0 --redfish 10 --power on --ca-file ca.pem")]
    BmcSim(BmcSimArgs),
    #[command(flatten)]
    Fleet(FleetCommand),
    /// Create, change, show, back up and restore a cluster.
    #[command(subcommand)]
    Cluster(cluster::ClusterCommand),
    /// Run a simulated Nova and Keystone.
    ComputeSim(ComputeSimArgs),
    /// Verify the integrity of an audit log.
    Audit {
        /// Audit log files, the oldest first.
        #[arg(required = true, value_name = "FILE")]
        files: Vec<PathBuf>,
    },
    /// Check or show a configuration.
    #[command(subcommand)]
    Config(ConfigCommand),
    /// Explain which policy rule allows or denies an action. Without an action, list all actions.
    Policy {
        /// Configuration file that names the policy file. Default: `/etc/baton/baton.toml`, if it
        /// is readable.
        #[arg(long, short, value_name = "FILE")]
        config: Option<PathBuf>,
        /// The action, such as `baremetal:node:set_power_state`.
        action: Option<String>,
        /// A role of the user. Can be repeated. Implied roles are added, as in Keystone: an admin
        /// is also manager, member and reader.
        #[arg(long = "role", value_name = "ROLE")]
        roles: Vec<String>,
        /// User name.
        #[arg(long)]
        user: Option<String>,
        /// The domain of the user's account. Default: `default`.
        #[arg(long, value_name = "DOMAIN")]
        user_domain: Option<String>,
        /// The project of the user's token. Default: a system-scoped token.
        #[arg(long)]
        project: Option<String>,
        /// The project that owns the node, allocation or runbook.
        #[arg(long, value_name = "PROJECT")]
        owner: Option<String>,
        /// The project that leases the node.
        #[arg(long, value_name = "PROJECT")]
        lessee: Option<String>,
    },
    /// Print a shell completion script.
    Completion {
        /// The shell.
        shell: clap_complete::Shell,
    },
    /// Write the man pages.
    Man {
        /// Output directory, which must exist.
        directory: PathBuf,
    },
    /// Explain an error code. Without a code, list all codes.
    Explain {
        /// The code, such as CFG-103.
        code: Option<String>,
    },
}

#[derive(Debug, Subcommand)]
enum ConfigCommand {
    /// Report all errors in a configuration file.
    Check {
        /// The configuration file.
        file: PathBuf,
        /// Check instead that the running conductor of this file uses all its options. The command
        /// waits a few seconds for a reload.
        #[arg(long)]
        running: bool,
    },
    /// Print the effective configuration, with the source of each value.
    Show {
        /// Configuration file. Default: `/etc/baton/baton.toml`, if it is readable.
        file: Option<PathBuf>,
    },
    /// Print a sample configuration file with every option.
    Sample,
    /// Convert an Ironic configuration to a baton configuration, and print the result.
    FromIronic {
        /// Ironic's configuration files, such as `/etc/ironic/ironic.conf`. Later files override
        /// earlier files.
        #[arg(required = true, value_name = "FILE")]
        files: Vec<PathBuf>,
    },
}

/// Parses the command line, runs the command and turns its outcome into an exit code.
pub(crate) fn main() -> ExitCode {
    let program = PathBuf::from(std::env::args_os().next().unwrap_or_default());
    if program.ends_with(fence::NAME) {
        let result = block_on(async { Ok(fence::run(&output::print, &output::warn).await?) });
        return result.unwrap_or_else(|error| {
            output::print_error(&format!("{}: {error:#}", fence::NAME));
            ExitCode::FAILURE
        });
    }
    // If a shell requested completions, this prints them and exits.
    CompleteEnv::with_factory(Cli::command).complete();
    let cli = Cli::try_parse()
        .unwrap_or_else(|error| help::with_suggestions(error, &Cli::command()).exit());
    let is_conductor = matches!(cli.command, Command::Run { .. });
    let print_error = match is_conductor {
        true => crate::logging::print_last_error,
        false => output::print_error,
    };
    match dispatch(cli.command) {
        Ok(()) if output::has_failed() && !is_conductor => ExitCode::FAILURE,
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            print_error(&format!("baton: {error:#}"));
            ExitCode::from(exit_code(&error))
        }
    }
}

/// Returns the exit code for an error, which shows the service manager whether a restart can help.
pub(crate) fn exit_code(error: &anyhow::Error) -> u8 {
    let (cluster, fatal) = (error.downcast_ref::<ClusterError>(), error.downcast_ref());
    if error.chain().any(|cause| cause.is::<ConfigErrors>())
        || error.is::<Misconfigured>()
        || matches!(error.downcast_ref(), Some(ListenError::Audit { .. }))
        || error.is::<OptionsError>()
        || error.is::<CertificateError>()
        || error.is::<PolicyError>()
        || error.is::<SetupError>()
        || fatal.is_some_and(|fatal: &Fatal| fatal.expelled)
        || cluster.is_some_and(ClusterError::needs_operator)
    {
        EXIT_CONFIG
    } else if cluster.is_some_and(ClusterError::is_about_the_store) {
        EXIT_STORE
    } else if error
        .chain()
        .any(|cause| cause.is::<baton_cli::NoFreeMachine>())
    {
        EXIT_BUSY
    } else {
        1
    }
}

#[cfg_attr(
    check_file_calls,
    expect(clippy::disallowed_methods, reason = "is no part of a conductor")
)]
fn dispatch(command: Command) -> anyhow::Result<()> {
    match command {
        Command::Run { config } => return run::run(Config::file(config.as_deref())),
        Command::Setup(args) => {
            let check = |config: &Config| prepare::check(config).context(Misconfigured);
            return block_on(baton_setup::run(*args, &*clocks::env().clock, check));
        }
        Command::Dev(args) => return block_on(simulators::dev(args)),
        Command::Observe(args) => return observe::run(*args),
        Command::BmcSim(args) => return block_on(simulators::bmc_sim(args)),
        Command::Fleet(command) => {
            let check_start = |config: &Config| {
                let checked = prepare::check(config).and_then(|()| prepare::check_writable(config));
                let checked = checked.and_then(|()| baton_setup::check_host(config));
                checked.map_err(|error| format!("{error:#}"))
            };
            let running = command.run(
                &output::print,
                &output::warn,
                check_start,
                crate::wiring::keystone,
            );
            return block_on(async { Ok(running.await?) });
        }
        Command::Audit { files } => {
            let verified = check_audit_log(&files).map_err(anyhow::Error::msg)?;
            output::print(&match verified.period {
                Some((first, last)) => format!(
                    "verified {} entries from {first} to {last}; none between them was changed, added or removed",
                    verified.entries
                ),
                None => "verified 0 entries".to_owned(),
            });
        }
        Command::Cluster(command) => return block_on(cluster::run(command)),
        Command::ComputeSim(args) => return block_on(simulators::compute_sim(args)),
        Command::Config(ConfigCommand::Check {
            file,
            running: true,
        }) => {
            let config = Config::load(Some(&file), &Environment::of_process())?;
            if block_on(async { Ok(baton_cli::await_reload(&config).await?) })? {
                output::print(&format!("{}: in effect", file.display()));
            }
        }
        Command::Config(ConfigCommand::Check { file, .. }) => {
            let config = Config::load(Some(&file), &Environment::of_process())?;
            let warnings =
                block_on(async { prepare::check_anywhere(&config).context(Misconfigured) })?;
            output::print(&format!("{}: valid", file.display()));
            for warning in warnings {
                output::print(&format!("warning: {warning}"));
            }
        }
        Command::Config(ConfigCommand::Show { file }) => {
            // The values help to understand a contradiction, so they come before its message.
            let (file, env) = (Config::file(file.as_deref()), Environment::of_process());
            output::print(&Config::load_to_show(file, &env)?.show());
            Config::load(file, &env)?;
        }
        Command::Config(ConfigCommand::Sample) => output::print(&document::sample()),
        Command::Config(ConfigCommand::FromIronic { files }) => {
            let FromIronic {
                toml,
                taken,
                left,
                warnings,
                policy_file,
            } = from_ironic(&files)?;
            if let Some(file) = policy_file {
                Policy::check_from_ironic(&file)?;
            }
            output::print(&toml);
            output::print_error(&format!(
                "converted {taken} options; {left} are commented out, each with the reason"
            ));
            warnings.iter().for_each(|warning| output::warn(warning));
            if let Err(errors) = Config::parse("the new file", &toml, &Environment::empty()) {
                output::print_error("fix these errors before you start baton with it:");
                for problem in errors.problems {
                    output::print_error(&format!("  {problem}"));
                }
            }
        }
        Command::Policy {
            config,
            action,
            roles,
            user,
            user_domain,
            project,
            owner,
            lessee,
        } => {
            let config = Config::load(Config::file(config.as_deref()), &Environment::of_process())?;
            let policy = Policy::load(&config)?;
            let Some(action) = action else {
                let actions: Vec<_> = policy.actions().collect();
                output::print(&actions.join("\n"));
                return Ok(());
            };
            let case = PolicyCase {
                action,
                user,
                user_domain,
                roles,
                project,
                owner,
                lessee,
            };
            output::print(&policy.explain(&case).map_err(anyhow::Error::msg)?);
        }
        Command::Completion { shell } => {
            let mut script = Vec::new();
            let shells = Shells::builtins();
            let shell = shells.completer(&shell.to_string());
            let shell = shell.context("no completions for this shell")?;
            shell.write_registration("COMPLETE", "baton", "baton", "baton", &mut script)?;
            output::print(&String::from_utf8_lossy(&script));
        }
        Command::Man { directory } => clap_mangen::generate_to(Cli::command(), directory)?,
        Command::Explain { code: None } => output::print(&explain::list()),
        Command::Explain { code: Some(code) } => {
            let page = explain::page(&code).with_context(|| {
                format!("there is no error code `{code}`; `baton explain` lists them all")
            })?;
            output::print(page);
        }
    }
    Ok(())
}

fn block_on<T>(command: impl Future<Output = anyhow::Result<T>>) -> anyhow::Result<T> {
    let runtime = tokio::runtime::Runtime::new().context("could not start the runtime")?;
    runtime.block_on(command)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_command_line_is_sound() {
        Cli::command().debug_assert();
    }

    #[test]
    fn the_version_is_the_second_word_and_the_feature_level_follows() {
        let printed = Cli::command().render_version();
        let words: Vec<&str> = printed.split_whitespace().collect();
        assert_eq!(words[..2], ["baton", env!("CARGO_PKG_VERSION")]);
        let missing = match (cfg!(feature = "ssh"), cfg!(feature = "openssl")) {
            (true, true) => "",
            (true, false) => ", without OpenSSL",
            (false, true) => ", without SSH consoles",
            (false, false) => ", without SSH consoles and OpenSSL",
        };
        assert_eq!(
            words[2..].join(" "),
            format!("(feature level {LEVEL}){missing}")
        );
    }

    #[test]
    fn the_help_lists_each_command_and_its_examples_are_valid() {
        let help = Cli::command().render_help().to_string();
        for command in Cli::command().get_subcommands() {
            assert!(
                help.contains(&format!("\n  {} ", command.get_name())),
                "{command}"
            );
        }
        let examples: Vec<_> = help
            .lines()
            .filter(|line| line.starts_with("  baton "))
            .collect();
        assert!(!examples.is_empty());
        for line in examples {
            Cli::try_parse_from(line.split_whitespace()).expect(line);
        }
    }

    #[test]
    fn a_word_in_the_wrong_place_points_to_its_command() {
        for right in [
            "rollout cancel",
            "setup --backup",
            "power reboot",
            "power off",
            "cluster restore",
        ] {
            let word = right.rsplit([' ', '-']).next().unwrap();
            let error = Cli::try_parse_from(["baton", word]).unwrap_err();
            let text = help::with_suggestions(error, &Cli::command()).to_string();
            assert!(text.contains(&format!("baton {right}")), "{text}");
        }
    }

    #[test]
    fn what_only_a_change_of_the_configuration_mends_is_told_by_the_exit_code() {
        let nova: Result<(), _> = Err(OptionsError::KeyAlone("nova"));
        let error = nova.context("no compute client").expect_err("an error");
        assert_eq!(exit_code(&error), EXIT_CONFIG);
        assert_eq!(exit_code(&anyhow::anyhow!("the disk is gone")), 1);
        for (expelled, expected) in [(true, EXIT_CONFIG), (false, 1)] {
            let what = "a reason".into();
            let ended: Result<(), _> = Err(Fatal { what, expelled });
            let error = ended.context("it ended").expect_err("an error");
            assert_eq!(exit_code(&error), expected);
        }
    }
}
