//! The arguments that many commands share.

use super::endpoints::addresses;
use super::{AdminClient, ClientError};
use baton_admin_types::{Impact, Selector};
use baton_config::user::{login_file, names_admin_endpoint};
use baton_config::{Config, Environment};
use baton_terminal::output;
use clap::Args;
use clap_complete::engine::CompletionCandidate;
use serde::Serialize;
use serde_json::json;
use std::ffi::OsStr;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// Arguments that select the conductor to connect to.
#[derive(Clone, Debug, Default, Args)]
pub struct AdminArgs {
    /// Configuration file. Default: `/etc/baton/baton.toml`, if it is readable.
    #[arg(long, short, value_name = "FILE")]
    pub(super) config: Option<PathBuf>,
    /// Admin endpoint of any conductor, or several with commas between them. Default: `[admin]
    /// listen` in the configuration. Without `--config`, a site from `baton login` comes first.
    #[arg(long, value_name = "HOST:PORT")]
    pub(super) admin: Option<String>,
}

impl AdminArgs {
    pub(super) fn operator(&self) -> Result<AdminClient, ClientError> {
        let is_named = self.config.is_some() || self.admin.is_some() || names_admin_endpoint();
        let login = login_file().filter(|file| file.is_named || file.path.exists());
        if !is_named && let Some(file) = login {
            let requires_yes = load_for_client(None)?.admin.require_yes;
            return Ok(AdminClient {
                requires_yes,
                ..AdminClient::logged_in(&file.path)?
            });
        }
        AdminClient::new(
            &load_for_client(self.config.as_deref())?,
            self.admin.as_deref(),
        )
    }

    /// Ignores `baton login`, for the commands that concern one conductor or its configuration.
    pub(super) fn conductor(&self) -> Result<AdminClient, ClientError> {
        if self
            .admin
            .as_deref()
            .is_some_and(|list| addresses(list).count() > 1)
        {
            return Err(ClientError::new(
                "this command concerns one conductor; name only that one in --admin",
            ));
        }
        AdminClient::new(
            &load_for_client(self.config.as_deref())?,
            self.admin.as_deref(),
        )
    }
}

/// Returns the selector that these arguments form, and warns of an empty one.
pub(super) fn selector(arguments: &[String], impact: Impact) -> Result<String, ClientError> {
    let selector = Selector::new(arguments.iter().map(String::as_str));
    let warning = selector.check(impact).map_err(ClientError::new)?;
    warning.inspect(|text| output::warn(text));
    Ok(selector.to_string())
}

/// Arguments that select the output format.
#[derive(Clone, Debug, Args)]
pub struct FormatArgs {
    /// Print the result as JSON. Progress messages go to standard error.
    #[arg(long)]
    json: bool,
    /// Output format, as in `kubectl` and `openstack`.
    #[arg(short, long, value_name = "FORMAT", value_parser = ["json"], hide = true)]
    output: Option<String>,
}

impl FormatArgs {
    pub(super) const fn is_json(&self) -> bool {
        self.json || self.output.is_some()
    }

    /// Returns the result of a command as JSON, or else `text`.
    pub(super) fn either(&self, result: &impl Serialize, text: String) -> String {
        if self.is_json() {
            format!("{:#}", json!(result))
        } else {
            text
        }
    }

    /// Returns the output of a command that reports its progress. `print` is standard output.
    pub(super) fn output<'a>(&self, print: &'a dyn Fn(&str)) -> Output<'a> {
        match self.is_json() {
            true => Output {
                print: &output::print_error,
                json: Some(print),
            },
            false => Output::text(print),
        }
    }
}

/// With `--json`, standard output has only the result, and text goes to standard error.
#[derive(Clone, Copy)]
pub(super) struct Output<'a> {
    pub(super) print: &'a dyn Fn(&str),
    json: Option<&'a dyn Fn(&str)>,
}

impl<'a> Output<'a> {
    pub(super) const fn text(print: &'a dyn Fn(&str)) -> Self {
        Self { print, json: None }
    }

    /// Prints the result, if JSON is wanted.
    pub(super) fn result(self, result: &impl Serialize) {
        if let Some(print) = self.json {
            print(&format!("{:#}", json!(result)));
        }
    }
}

/// Arguments of a command that prints what a conductor responds.
#[derive(Clone, Debug, Args)]
pub struct ReportArgs {
    #[command(flatten)]
    pub(super) admin: AdminArgs,
    #[command(flatten)]
    pub(super) form: FormatArgs,
}

/// Returns the node names that start with `current`, for shell completion.
pub(super) fn names(current: &OsStr) -> Vec<CompletionCandidate> {
    /// The longest time that the user has to wait for completions after pressing the Tab key.
    const COMPLETION_TIMEOUT: Duration = Duration::from_secs(2);
    let query = async |start: &str| {
        let operator = AdminArgs::default().operator()?;
        // The note would break the line that the user is typing.
        operator.client.observer_noted.call_once(|| ());
        operator.selected(&format!("{start}*"), &|_| {}).await
    };
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build();
    let found = current
        .to_str()
        .zip(runtime.ok())
        .and_then(|(start, runtime)| {
            let result = runtime
                .block_on(async { tokio::time::timeout(COMPLETION_TIMEOUT, query(start)).await });
            result.ok()?.ok()
        });
    let nodes = found.into_iter().flatten();
    nodes
        .map(|node| CompletionCandidate::new(node.name))
        .collect()
}

/// Loads the configuration from `file`, or else from the default file of this host.
pub(super) fn load(file: Option<&Path>) -> Result<Config, ClientError> {
    let config = Config::load(Config::file(file), &Environment::of_process());
    config.map_err(ClientError::because("could not load the configuration"))
}

/// Like [`load`], but a typing error in the file must not keep anybody from an emergency stop.
pub(super) fn load_for_client(file: Option<&Path>) -> Result<Config, ClientError> {
    load(file).or_else(|error| {
        let file = Config::file(file);
        let config = Config::salvage(file, &Environment::of_process()).ok_or(error)?;
        let place = file.map_or_else(String::new, |file| format!(" of {}", file.display()));
        output::warn(&format!(
            "the configuration{place} has an error, and only its valid options are used; `baton config show` names the error"
        ));
        Ok(config)
    })
}
