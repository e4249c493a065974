//! The commands of the command line that ask a running conductor.

use super::baseline::BaselineArgs;
use super::batch::Pace;
use super::console::ConsoleArgs;
use super::import::{IronicArgs, Move, secrets};
use super::power::{Plan, PowerWish};
use super::screen::repeat;
use super::{ClientError, Operator, doctor, support};
use baton_config::{Config, Environment};
use baton_model::port::BoxFuture;
use clap::{Args, Subcommand};
use clap_complete::engine::{ArgValueCompleter, CompletionCandidate};
use futures_util::future::LocalBoxFuture;
use std::ffi::OsStr;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// Which conductor to ask.
#[derive(Clone, Debug, Args)]
pub struct AdminArgs {
    /// The configuration file. Default: `/etc/baton/baton.toml`, if you may read it.
    #[arg(long, short, value_name = "FILE")]
    config: Option<PathBuf>,
    /// The admin endpoint of any conductor. Default: `[admin] listen` of the configuration.
    #[arg(long, value_name = "HOST:PORT")]
    admin: Option<String>,
}

impl AdminArgs {
    fn operator(&self) -> Result<Operator, ClientError> {
        Operator::new(&load(self.config.as_deref())?, self.admin.as_deref())
    }
}

/// In which form the answer is wanted.
#[derive(Clone, Debug, Args)]
pub struct FormArgs {
    /// Print JSON.
    #[arg(long)]
    json: bool,
    /// The same, as `kubectl` and `openstack` call it.
    #[arg(short, long, value_name = "FORMAT", value_parser = ["json"], hide = true)]
    output: Option<String>,
}

impl FormArgs {
    const fn is_json(&self) -> bool {
        self.json || self.output.is_some()
    }
}

/// The names of nodes that begin like this, for a shell that completes them.
fn names(current: &OsStr) -> Vec<CompletionCandidate> {
    /// Nobody waits longer for a Tab.
    const PATIENCE: Duration = Duration::from_secs(2);
    let ask = async |start: &str| {
        let admin = AdminArgs {
            config: None,
            admin: None,
        };
        let operator = admin.operator()?;
        operator.selected(&format!("{start}*"), &|_| {}).await
    };
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build();
    let found = current
        .to_str()
        .zip(runtime.ok())
        .and_then(|(start, runtime)| {
            let asked =
                runtime.block_on(async { tokio::time::timeout(PATIENCE, ask(start)).await });
            asked.ok()?.ok()
        });
    let nodes = found.into_iter().flatten();
    nodes
        .map(|node| CompletionCandidate::new(node.name))
        .collect()
}

/// The configuration that a command names, or that of this computer's conductor.
fn load(file: Option<&Path>) -> Result<Config, ClientError> {
    Config::load(Config::file(file), &Environment::of_process())
        .map_err(ClientError::because("no valid configuration".to_owned()))
}

/// What operators ask about machines.
#[derive(Debug, Subcommand)]
pub enum FleetCommand {
    /// Show how the fleet is, and what needs attention.
    Status {
        /// The conductor.
        #[command(flatten)]
        admin: AdminArgs,
        /// As text or JSON.
        #[command(flatten)]
        form: FormArgs,
    },
    /// List nodes with their states.
    Nodes {
        /// The conductor.
        #[command(flatten)]
        admin: AdminArgs,
        /// Names of nodes, such as `rack1-*`, and words that they have to fit, such as `state=active` or `power=off`. Default: all.
        #[arg(add = ArgValueCompleter::new(names))]
        select: Vec<String>,
        /// As text or JSON.
        #[command(flatten)]
        form: FormArgs,
    },
    /// Show what a node does, what it waits for, and what happened to it.
    Node {
        /// The conductor.
        #[command(flatten)]
        admin: AdminArgs,
        /// Name, UUID, address of the BMC, or a MAC address.
        #[arg(add = ArgValueCompleter::new(names))]
        node: String,
        /// As text or JSON.
        #[command(flatten)]
        form: FormArgs,
        /// Again every second, until Ctrl-C.
        #[arg(long, conflicts_with_all = ["json", "output"])]
        watch: bool,
    },
    /// Use the serial console of a machine, or search what it has printed.
    Console {
        /// The conductor.
        #[command(flatten)]
        admin: AdminArgs,
        /// Name, UUID, address of the BMC, or a MAC address.
        #[arg(add = ArgValueCompleter::new(names))]
        node: String,
        /// What to do with it.
        #[command(flatten)]
        args: ConsoleArgs,
    },
    /// Show how the fleet is and what is being done, again and again.
    Top(AdminArgs),
    /// Check whether this computer is ready to run a conductor: certificates, disk, ports, and whom it has to reach. Or check
    /// nodes: their BMCs, and what their machines boot.
    Doctor {
        /// The conductor.
        #[command(flatten)]
        admin: AdminArgs,
        /// Names or UUIDs of nodes.
        #[arg(add = ArgValueCompleter::new(names))]
        nodes: Vec<String>,
        /// Write all that the BMC of the node says over Redfish to this new folder, without serial numbers, addresses, names and
        /// passwords. `baton bmc-sim --tree` serves it again.
        #[arg(long, value_name = "FOLDER", requires = "nodes")]
        record: Option<PathBuf>,
    },
    /// Write what helps to find the cause of a problem to a new file. It has names, addresses and what machines printed, but none of baton's passwords.
    SupportBundle {
        /// The conductor.
        #[command(flatten)]
        admin: AdminArgs,
        /// The file to create.
        file: PathBuf,
    },
    /// List and break locks of nodes.
    #[command(subcommand)]
    Lock(LockCommand),
    /// Switch many machines, some at a time.
    Power {
        /// The conductor.
        #[command(flatten)]
        admin: AdminArgs,
        /// What to do.
        wish: PowerWish,
        /// Names of nodes, such as `rack1-*`, and words that they have to fit, such as `group=r12` or `power=off`.
        #[arg(required = true, add = ArgValueCompleter::new(names))]
        select: Vec<String>,
        /// Only show which machines it would be.
        #[arg(long)]
        dry_run: bool,
        /// Do not ask before several machines are switched.
        #[arg(long, short)]
        yes: bool,
        /// Machines that are switched at the same time.
        #[arg(long, value_name = "N", default_value_t = 50)]
        at_once: usize,
        /// Failures after which no further machine is switched.
        #[arg(long, value_name = "N", default_value_t = 5)]
        failures: usize,
    },
    /// Compare BIOS settings and firmware versions with those that machines shall have, and apply them.
    Baseline {
        /// The conductor.
        #[command(flatten)]
        admin: AdminArgs,
        /// What to do.
        #[command(flatten)]
        args: BaselineArgs,
        /// As text or JSON.
        #[command(flatten)]
        form: FormArgs,
    },
    /// Move nodes from a running Ironic, or show what would be moved.
    Import {
        /// The conductor.
        #[command(flatten)]
        admin: AdminArgs,
        /// The other side.
        #[command(flatten)]
        ironic: IronicArgs,
        /// Names or UUIDs of nodes. Default: all.
        nodes: Vec<String>,
        /// A file with the passwords, which Ironic's API does not tell: `mysql -BNr -e 'SELECT uuid, driver_info FROM nodes'
        /// ironic`.
        #[arg(long, value_name = "FILE")]
        driver_info: Option<PathBuf>,
        /// Move them.
        #[arg(long = "move")]
        is_real: bool,
        /// Give nodes back to Ironic that were moved.
        #[arg(long, conflicts_with = "is_real")]
        undo: bool,
        /// Nodes that are moved at the same time.
        #[arg(long, value_name = "N", default_value_t = 10)]
        at_once: usize,
        /// Do not ask before machines are moved whose networks Neutron changes.
        #[arg(long, short)]
        yes: bool,
    },
}

/// `baton lock`
#[derive(Debug, Subcommand)]
pub enum LockCommand {
    /// List locked nodes, the oldest lock first.
    List {
        /// The conductor.
        #[command(flatten)]
        admin: AdminArgs,
        /// As text or JSON.
        #[command(flatten)]
        form: FormArgs,
    },
    /// Take the lock of a node away from its conductor, which then cannot change the machine any more.
    Break {
        /// The conductor.
        #[command(flatten)]
        admin: AdminArgs,
        /// Name, UUID, address of the BMC, or a MAC address.
        #[arg(add = ArgValueCompleter::new(names))]
        node: String,
        /// Why; baton writes it to `last_error` of the node.
        #[arg(long)]
        reason: String,
    },
}

impl FleetCommand {
    /// Asks, and tells the answer in words. Warnings are no part of it.
    ///
    /// # Errors
    /// [`ClientError`]
    pub fn run<'a>(
        self,
        tell: &'a dyn Fn(&str),
        warn: &'a dyn Fn(&str),
    ) -> LocalBoxFuture<'a, Result<(), ClientError>> {
        Box::pin(async move {
            let text = match self {
                Self::Status { admin, form } if form.is_json() => {
                    admin.operator()?.fleet_json().await?
                }
                Self::Status { admin, .. } => admin.operator()?.fleet().await?,
                Self::Node {
                    admin,
                    node,
                    form,
                    watch,
                } => {
                    let operator = admin.operator()?;
                    if watch {
                        return repeat(async || operator.node(&node, false).await, tell).await;
                    }
                    operator.node(&node, form.is_json()).await?
                }
                Self::Nodes {
                    admin,
                    select,
                    form,
                } => {
                    let operator = admin.operator()?;
                    operator
                        .nodes(&select.join(" "), form.is_json(), warn)
                        .await?
                }
                Self::Console { admin, node, args } => {
                    return admin.operator()?.console(&node, args, tell).await;
                }
                Self::Top(admin) => {
                    let operator = admin.operator()?;
                    return repeat(async || operator.glance().await, tell).await;
                }
                Self::Doctor {
                    admin,
                    nodes,
                    record,
                } => {
                    let config = load(admin.config.as_deref())?;
                    if nodes.is_empty() {
                        return doctor::run(&config, tell).await;
                    }
                    let operator = Operator::new(&config, admin.admin.as_deref())?;
                    if let Some(folder) = record {
                        let [node] = nodes.as_slice() else {
                            return Err(ClientError::new("--record takes one node"));
                        };
                        tell(&doctor::record(&operator, node, &folder, warn).await?);
                        return Ok(());
                    }
                    // Without a configuration file, nothing is known of the conductor's settings.
                    let known = admin.config.is_some().then_some(&config);
                    return doctor::examine_nodes(&operator, known, &nodes, tell).await;
                }
                Self::SupportBundle { admin, file } => {
                    let config = load(admin.config.as_deref())?;
                    let operator = Operator::new(&config, admin.admin.as_deref())?;
                    support::write(&operator, &config, &file).await?
                }
                Self::Lock(LockCommand::List { admin, form }) => {
                    admin.operator()?.locks(form.is_json()).await?
                }
                Self::Lock(LockCommand::Break {
                    admin,
                    node,
                    reason,
                }) => admin.operator()?.break_lock(&node, &reason).await?,
                Self::Power {
                    admin,
                    wish,
                    select,
                    dry_run,
                    yes,
                    at_once,
                    failures,
                } => {
                    let plan = Plan {
                        wish,
                        select: select.join(" "),
                        is_trial: dry_run,
                        is_sure: yes,
                        pace: Pace {
                            at_once,
                            failures_max: failures,
                        },
                    };
                    return admin.operator()?.power(plan, tell, warn).await;
                }
                Self::Baseline { admin, args, form } => {
                    let operator = admin.operator()?;
                    return operator.baseline(&args, form.is_json(), tell, warn).await;
                }
                Self::Import {
                    admin,
                    ironic,
                    nodes,
                    driver_info,
                    is_real,
                    undo,
                    at_once,
                    yes,
                } => {
                    let secrets = driver_info.as_deref().map(secrets).transpose()?;
                    let conductor = load(admin.config.as_deref())?.conductor;
                    for (key, url) in [
                        ("deploy_kernel", conductor.deploy_kernel),
                        ("deploy_ramdisk", conductor.deploy_ramdisk),
                    ] {
                        if let Some(url) = url.filter(|_| !undo)
                            && let Err(missing) = crate::doctor::fetch(key, &url).await
                        {
                            warn(&format!("[conductor] {missing}"));
                        }
                    }
                    let both = Move {
                        ironic: Operator::of_ironic(&ironic)?,
                        baton: admin.operator()?.waiting_for_locks(),
                        secrets: secrets.unwrap_or_default(),
                        at_once,
                        is_sure: yes,
                        tell,
                        warn,
                    };
                    return if undo {
                        both.undo(&nodes).await
                    } else {
                        both.run(&nodes, !is_real).await
                    };
                }
            };
            tell(&text);
            Ok(())
        })
    }
}

/// What operators ask about conductors: a part of `baton cluster`.
#[derive(Debug, Subcommand)]
pub enum MembersCommand {
    /// Show the members, the leader, the log positions and the disk usage.
    Status {
        /// The conductor.
        #[command(flatten)]
        admin: AdminArgs,
        /// As text or JSON.
        #[command(flatten)]
        form: FormArgs,
    },
    /// Remove this conductor from the cluster. It hands over its nodes and exits.
    Leave(AdminArgs),
    /// Remove a failed conductor from the cluster.
    Remove {
        /// The conductor.
        #[command(flatten)]
        admin: AdminArgs,
        /// Its host name or id.
        conductor: String,
        /// Remove the conductor even if it is running.
        #[arg(long)]
        force: bool,
    },
    /// Move all nodes of a conductor to the others. It gets no nodes until `undrain`, even after a restart.
    Drain {
        /// The conductor that is asked.
        #[command(flatten)]
        admin: AdminArgs,
        /// Host name of the conductor that is drained.
        conductor: String,
    },
    /// Give a drained conductor nodes again.
    Undrain {
        /// The conductor that is asked.
        #[command(flatten)]
        admin: AdminArgs,
        /// Its host name.
        conductor: String,
    },
    /// Make another conductor the leader.
    TransferLeader {
        /// The conductor.
        #[command(flatten)]
        admin: AdminArgs,
        /// Host name or id of the voter.
        conductor: Option<String>,
    },
    /// Back up all records of the cluster to a file.
    Backup {
        /// The conductor.
        #[command(flatten)]
        admin: AdminArgs,
        /// The file to create.
        file: PathBuf,
        /// Use the data of this conductor without checking that it is up to date, for a cluster that has lost its
        /// majority.
        #[arg(long)]
        stale: bool,
    },
}

impl MembersCommand {
    /// Asks, and puts the answer into words.
    ///
    /// # Errors
    /// [`ClientError`]
    pub fn run(self) -> BoxFuture<'static, Result<String, ClientError>> {
        Box::pin(async move {
            match self {
                Self::Status { admin, form } => admin.operator()?.status(form.is_json()).await,
                Self::Leave(admin) => admin.operator()?.leave().await,
                Self::Remove {
                    admin,
                    conductor,
                    force,
                } => admin.operator()?.remove(&conductor, force).await,
                Self::Drain { admin, conductor } => {
                    let operator = admin.operator()?;
                    operator.drain(&conductor, "drain").await?;
                    Ok(format!("{conductor} hands its nodes over"))
                }
                Self::Undrain { admin, conductor } => {
                    let operator = admin.operator()?;
                    operator.drain(&conductor, "undrain").await?;
                    Ok(format!("{conductor} gets nodes again"))
                }
                Self::TransferLeader { admin, conductor } => {
                    let operator = admin.operator()?;
                    operator.transfer_leader(conductor.as_deref()).await
                }
                Self::Backup { admin, file, stale } => admin.operator()?.backup(&file, stale).await,
            }
        })
    }
}
