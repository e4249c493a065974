//! The arguments of `baton observe`, and the list of machines that they name.

use super::enrollment::Batch;
use super::machine::{Kind, Machine};
use crate::args::FormatArgs;
use crate::import::{IronicLogin, IronicNode, IronicReader, Keystone, secrets};
use crate::screen::{ask_hidden, password_in};
use crate::{ClientError, enroll};
use baton_model::duration::counted_in;
use baton_model::secret::Secret;
use baton_model::url::Url;
use baton_terminal::output::warn;
use serde_json::{Value, json};
use std::collections::HashSet;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// The arguments of `baton observe`.
#[derive(Debug, clap::Args)]
#[group(skip)]
pub struct ObserveArgs {
    /// The URL of Ironic's API, or a file with machines in a format that `baton enroll` reads.
    source: String,
    /// The user for all BMCs, in place of the users from Ironic or the file. A read-only account is
    /// enough. Without `--password-file`, baton asks for the password on the terminal.
    #[arg(long, value_name = "NAME", value_parser = clap::builder::NonEmptyStringValueParser::new())]
    pub(super) username: Option<String>,
    /// File with the password of the `--username` account.
    #[arg(long, value_name = "FILE", requires = "username")]
    password_file: Option<PathBuf>,
    /// Use Ironic's own BMC accounts from this file, which is the same as for
    /// `baton import --driver-info`.
    #[arg(long, value_name = "FILE", conflicts_with = "username")]
    driver_info: Option<PathBuf>,
    /// Skip the confirmation prompt, and trust the certificates of all BMCs.
    #[arg(long, short)]
    pub(super) yes: bool,
    /// How long to continue after baton has read every machine once, such as `30m` or `2d`.
    /// Default: until Ctrl-C.
    #[arg(long, value_name = "TIME", value_parser = baton_model::duration::parse)]
    pub(super) duration: Option<Duration>,
    /// Interval at which baton reads each power state and Ironic's nodes. The interval for sensors
    /// is five times as long.
    #[arg(long, default_value_t = 120, value_name = "SECONDS", value_parser = counted_in::<u32>("s", 1..=3600))]
    pub interval: u32,
    /// Report a machine whose power state has differed from Ironic's record for this long. Choose a
    /// time longer than Ironic's `sync_power_state_interval`.
    #[arg(long, default_value_t = 180, value_name = "SECONDS", value_parser = counted_in::<u32>("s", 1..=86_400))]
    pub(super) grace: u32,
    /// Also open an event stream to each Redfish BMC that supports event streams.
    #[arg(long)]
    pub events: bool,
    /// Port of the dashboard and the APIs on 127.0.0.1; 0 selects a free port.
    #[arg(long, default_value_t = 6386)]
    pub port: u16,
    #[command(flatten)]
    pub(super) form: FormatArgs,
    #[command(flatten)]
    login: IronicLogin,
}

/// What is to be observed.
#[derive(Default)]
pub(super) struct Source {
    pub(super) batch: Option<Batch>,
    /// The nodes of Ironic that are not in the batch.
    pub(super) unreadable: Vec<Machine>,
    /// The UUIDs of all these nodes of Ironic.
    pub(super) uuids: HashSet<Value>,
}

impl ObserveArgs {
    pub(super) fn password(&self) -> Result<Option<Secret<String>>, ClientError> {
        let password = match (&self.password_file, &self.username) {
            (Some(file), _) => password_in(file)?,
            (None, Some(name)) => ask_hidden(&format!("BMC password of {name}:"))
                .filter(|password| !password.is_empty())
                .ok_or_else(|| {
                    ClientError::new(
                        "--username needs a password; without a terminal, use --password-file",
                    )
                })?,
            (None, None) => return Ok(None),
        };
        Ok(Some(Secret::new(password)))
    }

    pub(super) async fn read(
        &self,
        keystone: Keystone,
    ) -> Result<(Source, Option<IronicReader>), ClientError> {
        // Errors and the report quote the source, also if it is a malformed URL.
        if self.source.contains('@') && !Path::new(&self.source).exists() {
            return Err(ClientError::new(
                "the source must be an existing file, or a URL without `USER:PASSWORD@`; for Ironic, set OS_USERNAME and OS_PASSWORD",
            ));
        }
        if Url::split(&self.source).is_web() {
            return self.read_ironic(keystone).await;
        }
        if self.driver_info.is_some() {
            return Err(ClientError::new(
                "--driver-info needs the URL of Ironic, not a file",
            ));
        }
        let path = Path::new(&self.source);
        if !path.exists() {
            let source = &self.source;
            let text = format!(
                "there is no file {source}; the URL of Ironic begins with http:// or https://"
            );
            return Err(ClientError::new(text));
        }
        let batch = Some(Batch::new(Secret::new(enroll::read(path)?), Vec::new()));
        Ok((
            Source {
                batch,
                ..Source::default()
            },
            None,
        ))
    }

    async fn read_ironic(
        &self,
        keystone: Keystone,
    ) -> Result<(Source, Option<IronicReader>), ClientError> {
        if self.username.is_none() && self.driver_info.is_none() {
            return Err(ClientError::new(
                "Ironic hides the passwords of BMCs: name a read-only account with --username, or use --driver-info",
            ));
        }
        let ironic =
            IronicReader::new(self.login.connect(&self.source, keystone, &warn).await?).await?;
        let source = self.source_of(ironic.nodes().await?)?;
        if source.batch.is_none() {
            let cause = |one: &Machine| Some(format!("; {}: {}", one.name, one.failure.as_ref()?));
            let cause = source.unreadable.iter().find_map(cause).unwrap_or_default();
            let all = source.unreadable.len();
            let text = format!("none of Ironic's {all} nodes has a BMC that baton can read{cause}");
            return Err(ClientError::new(text));
        }
        Ok((source, Some(ironic)))
    }

    pub(super) fn source_of(&self, nodes: Vec<IronicNode>) -> Result<Source, ClientError> {
        let secrets = self.driver_info.as_deref().map(secrets).transpose()?;
        let (mut source, mut listed, mut entries) = (Source::default(), Vec::new(), Vec::new());
        for node in nodes {
            source.uuids.insert(node.fields["uuid"].clone());
            let entry = node.entry(secrets.as_ref());
            let mut machine = Machine {
                name: node.name().to_owned(),
                ironic: Some(node),
                ..Machine::default()
            };
            match entry {
                Ok(Some(entry)) => {
                    entries.push(entry);
                    listed.push(machine);
                    continue;
                }
                Ok(None) => machine
                    .found
                    .extend([(Kind::Note, "its driver has no BMC".into())]),
                Err(cause) => machine.failure = Some(cause),
            }
            source.unreadable.push(machine);
        }
        let file = Secret::new(json!({"nodes": entries}).to_string().into_bytes());
        source.batch = (!listed.is_empty()).then(|| Batch::new(file, listed));
        Ok(source)
    }
}
