//! `baton cluster`: the commands that administer a cluster.
//!
//! `init`, `join` and `restore` prepare the data directory of a conductor that is not running, and
//! `certs` creates certificates. The commands of `MembersCommand` use the admin endpoint of any
//! running conductor.

#![cfg_attr(
    check_file_calls,
    expect(clippy::disallowed_methods, reason = "is no part of a conductor")
)]

use crate::clocks;
use anyhow::{Context as _, bail};
use baton_cli::MembersCommand;
use baton_cluster::keys::new_key;
use baton_cluster::peer::certs::{self, CA_DAYS, CERTIFICATE_DAYS};
use baton_cluster::{Cluster, Options};
use baton_config::{Config, Environment};
use baton_engine::EngineRules;
use baton_model::duration::counted_in;
use baton_terminal::output;
use clap::{Args, Subcommand};
use std::fs::File;
use std::io::{BufReader, Read};
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// A joining conductor retries its request for a conductor ID for this duration plus twice the
/// session TTL. The session TTL is the time after which a silent conductor counts as down. Waiting
/// for two TTLs ensures that the cluster has noticed the death of an earlier member with the same
/// host name.
const JOIN_TIMEOUT: Duration = Duration::from_secs(5);

/// `baton cluster`
#[derive(Debug, Subcommand)]
pub(crate) enum ClusterCommand {
    /// Create a cluster with this conductor as its only member. The conductor's data directory must
    /// be empty. Then start the conductor with `baton run`.
    Init(ConfigArgs),
    /// Add this conductor to an existing cluster. The conductor's data directory must be empty.
    /// Then start the conductor with `baton run`.
    Join {
        #[command(flatten)]
        config: ConfigArgs,
        /// Address of a conductor in the cluster, as in that conductor's `[cluster] listen`. Can be
        /// repeated. Default: `[cluster] join` and `peers`.
        #[arg(long, value_name = "HOST:PORT")]
        via: Vec<String>,
    },
    #[command(flatten)]
    Members(MembersCommand),
    /// Create a new cluster from a backup, with this conductor as its only member. All changes
    /// since the backup are lost. The conductor's data directory must be empty. For a backup from
    /// `baton setup --backup`, use `baton setup --restore`.
    #[command(after_help = "Example:
  # Restore the records, after you have stopped all conductors of the old cluster.
  sudo cat /var/tmp/baton.backup | sudo -u baton baton cluster restore -")]
    Restore {
        #[command(flatten)]
        config: ConfigArgs,
        /// The file from `baton cluster backup`, or `-` for standard input.
        file: PathBuf,
    },
    /// Print a new encryption key, for the file that `encryption_key_file` names.
    Key,
    /// Create certificates for conductors. If the output directory has no certificate authority
    /// (CA), also create a CA.
    Certs {
        /// Host names of the conductors, as in their `[DEFAULT] host`.
        #[arg(required = true, value_name = "HOST")]
        hosts: Vec<String>,
        /// Subject alternative name for every certificate, such as the name or address of a load
        /// balancer. Can be repeated.
        #[arg(long = "also", value_name = "NAME")]
        shared: Vec<String>,
        /// Output directory. If the directory contains `ca.pem` and `ca.key`, that CA signs the
        /// certificates.
        #[arg(long, value_name = "DIR")]
        out: PathBuf,
        /// Validity of the conductors' certificates, in days.
        #[arg(long, default_value_t = CERTIFICATE_DAYS, value_parser = counted_in::<u16>("d", 1..=7300))]
        days: u16,
        /// Validity of a new CA certificate, in days.
        #[arg(long, default_value_t = CA_DAYS, value_parser = counted_in::<u16>("d", 1..=14600))]
        ca_days: u16,
    },
}

/// The argument that selects the configuration file.
#[derive(Debug, Args)]
pub(crate) struct ConfigArgs {
    /// Configuration file. Default: `/etc/baton/baton.toml`, if it is readable.
    #[arg(long, short, value_name = "FILE")]
    config: Option<PathBuf>,
}

impl ConfigArgs {
    /// Returns the hint on how to start the conductor.
    fn start(&self) -> String {
        let file = self.config.as_deref();
        let file = file.map_or_else(String::new, |file| format!(" --config {}", file.display()));
        format!("start it with: baton run{file}")
    }

    fn load(&self) -> anyhow::Result<Config> {
        let config = Config::load(
            Config::file(self.config.as_deref()),
            &Environment::of_process(),
        )?;
        let data = &config.cluster.data_dir;
        let owner = std::fs::metadata(data).map_or(0, |found| found.uid());
        if owner != 0 && rustix::process::geteuid().is_root() {
            let data = data.display();
            output::warn(&format!(
                "the user of baton cannot read what root writes; run `chown -R {owner} {data}` before you start it"
            ));
        }
        Ok(config)
    }
}

/// Runs the command and prints its result.
pub(crate) async fn run(command: ClusterCommand) -> anyhow::Result<()> {
    let text = match command {
        ClusterCommand::Init(args) => init(&args.load()?).await? + &args.start(),
        ClusterCommand::Join { config, via } => join(&config.load()?, via).await? + &config.start(),
        ClusterCommand::Restore { config, file, .. } => {
            restore(&config.load()?, &file).await? + &config.start()
        }
        ClusterCommand::Key => new_key(),
        ClusterCommand::Certs {
            hosts,
            shared,
            out,
            days,
            ca_days,
        } => {
            let wanted = certs::CertsRequest {
                hosts,
                shared,
                dir: out,
                days,
                ca_days,
            };
            certs::make(&wanted, clocks::env().clock.wall())?
        }
        ClusterCommand::Members(command) => command.run().await?,
    };
    // A backup to standard output must end with its last byte.
    if !text.is_empty() {
        output::print(&text);
    }
    Ok(())
}

async fn init(config: &Config) -> anyhow::Result<String> {
    let options = Options::from_config(config)?;
    let address = options.address.clone();
    let (cluster, conductor) = Cluster::init(options, clocks::env()).await?;
    Ok(format!(
        "created cluster {cluster} with conductor {conductor} ({}) at {address}\nadd others with: baton cluster join \
         --via {address}\n",
        config.host()
    ))
}

async fn join(config: &Config, given: Vec<String>) -> anyhow::Result<String> {
    let mut options = Options::from_config(config)?;
    let entry = &mut options.entry;
    if !given.is_empty() {
        (entry.first, entry.via) = (None, given);
    }
    if entry.via.is_empty() {
        bail!("set the address of a member with --via HOST:PORT or in `[cluster] join`");
    }
    entry.join_timeout = JOIN_TIMEOUT + config.session_periods().ttl * 2;
    let (cluster, conductor) = Cluster::prepare(options, clocks::env()).await?;
    Ok(format!(
        "this conductor ({}) can join cluster {cluster} as conductor {conductor}\n",
        config.host()
    ))
}

async fn restore(config: &Config, file: &Path) -> anyhow::Result<String> {
    let from: Box<dyn Read + Send> = match File::open(file) {
        Err(_) if file == Path::new("-") => Box::new(std::io::stdin()),
        opened => Box::new(opened.with_context(|| format!("could not open {}", file.display()))?),
    };
    let options = Options::from_config(config)?;
    let address = options.address.clone();
    let restored = Cluster::restore(options, clocks::env(), &EngineRules, BufReader::new(from))
        .await
        .with_context(|| format!("{} was not restored", file.display()))?;
    if !restored.users.is_empty() {
        output::warn(&format!(
            "the tokens of these users work as they did at the time of the backup: {}. Repeat each \
             `baton user revoke` since then, also for users of an htpasswd file",
            restored.users.join(", ")
        ));
    }
    Ok(format!(
        "created cluster {} from a backup that {} made of cluster {}, up to log entry {}, with {} nodes\nits only \
         member is conductor {} ({}) at {address}\nmake sure that no conductor of the old cluster is running: both \
         clusters would control the same machines\nall changes since the backup are lost: stop the services that \
         send requests, such as Nova and Metal3\nmachines that were free may be in use, and wait in \
         `baton corrections`; check the other nodes yourself, as docs/how-to/backup.md describes\nadd others with: baton cluster join --via {address}\n",
        restored.cluster,
        restored.by,
        restored.of,
        restored.index,
        restored.nodes,
        restored.conductor,
        config.host()
    ))
}
