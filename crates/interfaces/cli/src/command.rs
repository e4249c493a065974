//! The commands that send requests to a running conductor.

use super::args::{AdminArgs, FormatArgs, ReportArgs, load, names};
use super::baseline::BaselineArgs;
use super::console::ConsoleArgs;
use super::corrections::CorrectionsCommand;
use super::deploy::DeployArgs;
use super::dry_run::DryRunArgs;
use super::enroll::EnrollArgs;
use super::export::NodesArgs;
use super::import::{IronicArgs, Move, secrets};
use super::lifecycle::LifecycleCommand;
use super::login::{LoginArgs, logout};
use super::password::PasswordCommand;
use super::power::PowerArgs;
use super::qualify::QualifyArgs;
use super::racks::RackCommand;
use super::rollout::RolloutCommand;
use super::screen::repeat;
use super::users::UserCommand;
use super::{AdminClient, ClientError, doctor, support};
use baton_model::port::BoxFuture;
use clap::Subcommand;
use clap_complete::engine::ArgValueCompleter;
use futures_util::future::LocalBoxFuture;
use serde_json::json;
use std::path::PathBuf;

/// Commands about nodes and their machines.
#[derive(Debug, Subcommand)]
pub enum FleetCommand {
    /// Show the status of the fleet and what needs attention.
    Status {
        /// The conductor and the output format.
        #[command(flatten)]
        report: ReportArgs,
        /// For monitoring: exit with 1 if anything needs attention.
        #[arg(long)]
        check: bool,
    },
    /// List nodes with their states, or export them.
    #[command(alias = "list", alias = "ls")]
    Nodes(NodesArgs),
    /// Show the state, the running operation and the recent events of a node.
    Node {
        /// The conductor to connect to.
        #[command(flatten)]
        admin: AdminArgs,
        /// Name, UUID, BMC address or MAC address of the node.
        #[arg(add = ArgValueCompleter::new(names))]
        node: String,
        /// The node in `baton node show NODE`.
        #[arg(hide = true)]
        shown: Option<String>,
        /// As text or JSON.
        #[command(flatten)]
        form: FormatArgs,
        /// Refresh every second until Ctrl-C.
        #[arg(long, conflicts_with_all = ["json", "output"])]
        watch: bool,
    },
    /// Show who has changed a node, and how its operations have ended. Times are in UTC.
    History {
        /// The conductor and the output format.
        #[command(flatten)]
        report: ReportArgs,
        /// Name, UUID, BMC address or MAC address of the node.
        #[arg(add = ArgValueCompleter::new(names))]
        node: String,
    },
    /// Attach to the serial console of a machine, or search its history.
    Console {
        /// The conductor to connect to.
        #[command(flatten)]
        admin: AdminArgs,
        /// Name, UUID, BMC address or MAC address of the node.
        #[arg(add = ArgValueCompleter::new(names))]
        node: String,
        /// The options of the console.
        #[command(flatten)]
        args: ConsoleArgs,
    },
    /// Show the fleet status and the running operations, refreshed every second.
    Top(AdminArgs),
    /// Diagnose this host, or the given nodes. Without a node, check the certificates, disk, ports
    /// and services that a conductor needs. With nodes, check their BMCs and boot files.
    Doctor {
        /// The conductor to connect to.
        #[command(flatten)]
        admin: AdminArgs,
        /// As text or JSON.
        #[command(flatten)]
        form: FormatArgs,
        /// Names or UUIDs of nodes.
        #[arg(add = ArgValueCompleter::new(names))]
        nodes: Vec<String>,
        /// Record the Redfish resources of the node's BMC in this new directory, with serial
        /// numbers, addresses, names and passwords redacted. `baton bmc-sim --tree` replays the
        /// recording.
        #[arg(
            long,
            value_name = "FOLDER",
            requires = "nodes",
            conflicts_with = "json"
        )]
        record: Option<PathBuf>,
    },
    /// Write diagnostic data to a new file. It contains names, addresses and console output, but
    /// none of baton's passwords.
    SupportBundle {
        /// The conductor to connect to.
        #[command(flatten)]
        admin: AdminArgs,
        /// As text or JSON.
        #[command(flatten)]
        form: FormatArgs,
        /// The file to create.
        file: PathBuf,
    },
    /// List and break locks of nodes.
    #[command(subcommand)]
    Lock(LockCommand),
    /// Allow power changes although a task of the BMC hangs. If the task does write firmware, a
    /// power change can damage the machine.
    IgnoreUpdate {
        /// The conductor to connect to.
        #[command(flatten)]
        admin: AdminArgs,
        /// As text or JSON.
        #[command(flatten)]
        form: FormatArgs,
        /// Name or UUID of the node.
        #[arg(add = ArgValueCompleter::new(names))]
        node: String,
    },
    /// Add the machines of a spreadsheet or an inventory file. Run it again to continue after a
    /// failure or an interruption. Exits with 1 if any row fails.
    Enroll {
        /// The conductor to connect to.
        #[command(flatten)]
        admin: AdminArgs,
        /// As text or JSON.
        #[command(flatten)]
        form: FormatArgs,
        /// The file, and defaults for its rows.
        #[command(flatten)]
        args: EnrollArgs,
    },
    /// Erase the selected machines, and install an image with your SSH keys. Run it again to
    /// continue after a failure or an interruption.
    Deploy {
        /// The conductor to connect to.
        #[command(flatten)]
        admin: AdminArgs,
        /// As text or JSON.
        #[command(flatten)]
        form: FormatArgs,
        /// The machines and the image.
        #[command(flatten)]
        args: DeployArgs,
    },
    /// Change the power state of the selected machines.
    Power {
        /// The conductor to connect to.
        #[command(flatten)]
        admin: AdminArgs,
        /// As text or JSON.
        #[command(flatten)]
        form: FormatArgs,
        /// The action and the machines.
        #[command(flatten)]
        args: PowerArgs,
    },
    /// The commands that change nodes.
    #[command(flatten)]
    Lifecycle(LifecycleCommand),
    /// Change the passwords of BMCs, or store passwords that were changed elsewhere.
    #[command(subcommand)]
    Password(PasswordCommand),
    /// Show and control power corrections, in which power sync switches machines back to their
    /// expected power state.
    #[command(args_conflicts_with_subcommands = true)]
    Corrections {
        /// The conductor and the output format.
        #[command(flatten)]
        report: ReportArgs,
        /// What to do.
        #[command(subcommand)]
        command: Option<CorrectionsCommand>,
    },
    /// List the racks, or assign nodes to one.
    #[command(args_conflicts_with_subcommands = true)]
    Rack {
        /// The conductor and the output format.
        #[command(flatten)]
        report: ReportArgs,
        /// What to do.
        #[command(subcommand)]
        command: Option<RackCommand>,
    },
    /// Compare BIOS settings and firmware versions with a baseline, or apply it.
    Baseline {
        /// The conductor to connect to.
        #[command(flatten)]
        admin: AdminArgs,
        /// The options of the comparison.
        #[command(flatten)]
        args: BaselineArgs,
        /// As text or JSON.
        #[command(flatten)]
        form: FormatArgs,
    },
    /// Show, pause, resume and cancel rollouts: baselines and detached deployments.
    #[command(args_conflicts_with_subcommands = true)]
    Rollout {
        /// The conductor and the output format.
        #[command(flatten)]
        report: ReportArgs,
        /// What to do.
        #[command(subcommand)]
        command: Option<RolloutCommand>,
    },
    /// Show which RAID volumes and firmware a cleaning or service would change, and change nothing.
    /// Exits with 1 unless every selected machine has a valid plan.
    DryRun {
        /// The conductor to connect to.
        #[command(flatten)]
        admin: AdminArgs,
        /// The machines and the steps.
        #[command(flatten)]
        args: DryRunArgs,
        /// As text or JSON.
        #[command(flatten)]
        form: FormatArgs,
    },
    /// Test one machine for everything that baton relies on. Its settings are restored afterwards,
    /// also after an interruption. Exits with 1 if a check fails or the test stops early.
    Qualify {
        /// The conductor to connect to.
        #[command(flatten)]
        admin: AdminArgs,
        /// The machine and the level.
        #[command(flatten)]
        args: QualifyArgs,
        /// As text or JSON.
        #[command(flatten)]
        form: FormatArgs,
    },
    /// Log in to a site, which other commands then use. The credentials are stored in
    /// `~/.config/baton/login.json`, or in the file that `BATON_LOGIN_FILE` names.
    Login {
        /// The site and the credentials.
        #[command(flatten)]
        args: LoginArgs,
        /// As text or JSON.
        #[command(flatten)]
        form: FormatArgs,
    },
    /// Delete the stored login.
    Logout,
    /// Show the site that commands use, and your name and role there.
    Whoami(ReportArgs),
    /// List, add and revoke users and their tokens.
    #[command(
        args_conflicts_with_subcommands = true,
        alias = "users",
        alias = "token"
    )]
    User {
        /// The conductor and the output format.
        #[command(flatten)]
        report: ReportArgs,
        /// What to do.
        #[command(subcommand)]
        command: Option<UserCommand>,
    },
    /// Import nodes from a running Ironic. Without `--move` or `--undo`, this is a dry run.
    Import {
        /// The conductor to connect to.
        #[command(flatten)]
        admin: AdminArgs,
        /// As text or JSON.
        #[command(flatten)]
        form: FormatArgs,
        /// How to connect to Ironic.
        #[command(flatten)]
        ironic: IronicArgs,
        /// Names or UUIDs of nodes. Default: all.
        nodes: Vec<String>,
        /// File with the BMC passwords, which Ironic's API masks. Create it with `mysql -BNr -e
        /// 'SELECT uuid, driver_info FROM nodes' ironic`.
        #[arg(long, value_name = "FILE")]
        driver_info: Option<PathBuf>,
        /// Move the nodes to baton.
        #[arg(long = "move")]
        is_real: bool,
        /// Return imported nodes to Ironic.
        #[arg(long, conflicts_with = "is_real")]
        undo: bool,
        /// Maximum number of nodes that are moved concurrently.
        #[arg(long, value_name = "N", default_value_t = 10)]
        at_once: usize,
        /// Skip the confirmation prompt that appears if baton would not manage the switch ports of
        /// some machines.
        #[arg(long, short)]
        yes: bool,
    },
}

/// `baton lock`
#[derive(Debug, Subcommand)]
pub enum LockCommand {
    /// List locked nodes with the running operation and step, the oldest lock first.
    List(ReportArgs),
    /// Break the lock of a node, which makes its running operation fail. If a firmware or RAID job
    /// is running, it continues in the BMC. In that case the node goes into maintenance, and baton
    /// does not change the power state until you end the maintenance.
    Break {
        /// The conductor to connect to.
        #[command(flatten)]
        admin: AdminArgs,
        /// As text or JSON.
        #[command(flatten)]
        form: FormatArgs,
        /// Name, UUID, BMC address or MAC address of the node.
        #[arg(add = ArgValueCompleter::new(names))]
        node: String,
        /// Reason, which is recorded in `last_error` of the node.
        #[arg(long)]
        reason: String,
    },
}

impl FleetCommand {
    /// Runs the command. The result goes to `print`, and warnings go to `warn`.
    ///
    /// # Errors
    /// [`ClientError`]
    pub fn run<'a>(
        self,
        print: &'a dyn Fn(&str),
        warn: &'a dyn Fn(&str),
        check_start: doctor::CheckStart,
    ) -> LocalBoxFuture<'a, Result<(), ClientError>> {
        Box::pin(async move {
            let text = match self {
                Self::Status { report, check } => {
                    let operator = report.admin.operator()?;
                    let (text, is_well) = operator.fleet(report.form.is_json()).await?;
                    if check && !is_well {
                        print(&text);
                        return Err(ClientError::new("something needs attention"));
                    }
                    text
                }
                Self::Lifecycle(command) => return command.run(print, warn).await,
                Self::Node {
                    admin,
                    node,
                    form,
                    shown,
                    watch,
                } => {
                    if shown.is_some() && node != "show" {
                        return Err(ClientError::new(
                            "`baton node` shows one node; `baton --help` lists the commands that change nodes",
                        ));
                    }
                    let node = shown.unwrap_or(node);
                    let operator = admin.operator()?;
                    if watch {
                        return repeat(async || operator.node(&node, false).await, print).await;
                    }
                    match operator.node(&node, form.is_json()).await {
                        // A node can have this name, so it is no subcommand.
                        Err(_) if node == "list" => {
                            operator.nodes(&NodesArgs::all(admin, form), warn).await?
                        }
                        shown => shown?,
                    }
                }
                Self::History { report, node } => {
                    report
                        .admin
                        .operator()?
                        .history(&node, &report.form)
                        .await?
                }
                Self::Nodes(args) => args.admin.operator()?.nodes(&args, warn).await?,
                Self::Console { admin, node, args } => {
                    return admin.operator()?.console(&node, args, print).await;
                }
                Self::Top(admin) => {
                    let operator = admin.operator()?;
                    return repeat(async || operator.overview().await, print).await;
                }
                Self::Doctor {
                    admin,
                    form,
                    nodes,
                    record,
                } => {
                    let config = load(admin.config.as_deref())?;
                    let has_file = baton_config::Config::file(admin.config.as_deref()).is_some();
                    if nodes.is_empty() {
                        if !has_file {
                            warn(
                                "cannot read /etc/baton/baton.toml, so this checks the default configuration; use sudo or --config",
                            );
                        }
                        return doctor::run(&config, check_start, form.output(print)).await;
                    }
                    let operator = admin.operator()?;
                    if let Some(folder) = record {
                        let [node] = nodes.as_slice() else {
                            return Err(ClientError::new("--record takes one node"));
                        };
                        let mut recording = doctor::Recording::new(&folder)?;
                        recording.read_resources(&operator, node, warn).await?;
                        print(&recording.write(None)?);
                        return Ok(());
                    }
                    // Otherwise the loaded configuration might not be the conductor's.
                    let deploys_here = admin.admin.is_none() && config.deploy.listen.is_some();
                    let known = (admin.config.is_some() || deploys_here).then_some(&config);
                    return doctor::examine_nodes(&operator, known, &nodes, form.output(print))
                        .await;
                }
                Self::SupportBundle { admin, form, file } => {
                    let config = load(admin.config.as_deref())?;
                    let operator = admin.conductor()?;
                    let text = support::write(&operator, &config, check_start, &file).await?;
                    form.either(&json!({"file": file.to_string_lossy()}), text)
                }
                Self::Lock(LockCommand::List(ReportArgs { admin, form })) => {
                    admin.operator()?.locks(form.is_json()).await?
                }
                Self::Lock(LockCommand::Break {
                    admin,
                    form,
                    node,
                    reason,
                }) => {
                    admin
                        .operator()?
                        .break_lock(&node, &reason, &form, warn)
                        .await?
                }
                Self::IgnoreUpdate { admin, form, node } => {
                    let path = format!("/admin/v1/nodes/{node}/ignore-update");
                    admin.operator()?.post(&path, json!({})).await?;
                    let text = format!("{node} no longer waits for the running tasks of its BMC");
                    form.either(&json!({"node": node}), text)
                }
                Self::Enroll { admin, form, args } => {
                    return admin
                        .operator()?
                        .enroll(&args, form.output(print), warn)
                        .await;
                }
                Self::Deploy { admin, form, args } => {
                    return admin
                        .operator()?
                        .deploy(args, form.output(print), warn)
                        .await;
                }
                Self::Power { admin, form, args } => {
                    return admin
                        .operator()?
                        .power(args, form.output(print), warn)
                        .await;
                }
                Self::Password(command) => return command.run(print, warn).await,
                Self::Corrections { report, command } => {
                    let command = command.unwrap_or(CorrectionsCommand::List(report));
                    command.run(warn).await?
                }
                Self::Rack { report, command } => {
                    let command = command.unwrap_or(RackCommand::List(report));
                    command.run().await?
                }
                Self::Baseline { admin, args, form } => {
                    let operator = admin.operator()?;
                    return operator.baseline(&args, form.is_json(), print, warn).await;
                }
                Self::Rollout { report, command } => {
                    let command = command.unwrap_or(RolloutCommand::List(report));
                    return command.run(print).await;
                }
                Self::DryRun { admin, args, form } => {
                    let operator = admin.operator()?;
                    return operator.dry_run(&args, form.is_json(), print, warn).await;
                }
                Self::Qualify { admin, args, form } => {
                    let operator = admin.operator()?;
                    return operator.qualify(&args, form.output(print), warn).await;
                }
                Self::Login { args, form } => args.run().await?.whoami(form.is_json()).await?,
                Self::Logout => logout()?,
                Self::Whoami(ReportArgs { admin, form }) => {
                    admin.operator()?.whoami(form.is_json()).await?
                }
                Self::User { report, command } => {
                    command.unwrap_or(UserCommand::List(report)).run().await?
                }
                Self::Import {
                    admin,
                    form,
                    ironic,
                    nodes,
                    driver_info,
                    is_real,
                    undo,
                    at_once,
                    yes,
                } => {
                    let secrets = driver_info.as_deref().map(secrets).transpose()?;
                    let config = load(admin.config.as_deref())?;
                    let serves_files = config.files_url().is_some();
                    let (provided, conductor) = (config.provided(), config.conductor);
                    let verify_ca = config.default.webserver_verify_ca;
                    for (key, url) in [
                        ("deploy_kernel", conductor.deploy_kernel),
                        ("deploy_ramdisk", conductor.deploy_ramdisk),
                    ] {
                        if let Some(url) = url.filter(|_| !undo)
                            && let Err(missing) = doctor::fetch_with(&verify_ca, key, &url).await
                        {
                            warn(&format!("[conductor] {missing}"));
                        }
                    }
                    let both = Move {
                        ironic: AdminClient::of_ironic(&ironic)?,
                        baton: admin.conductor()?.waiting_for_locks(),
                        secrets: secrets.unwrap_or_default(),
                        provided,
                        serves_files,
                        verify_ca,
                        at_once,
                        skips_confirmation: yes,
                        out: form.output(print),
                        warn,
                    };
                    return if undo {
                        both.undo(&nodes).await
                    } else {
                        both.run(&nodes, !is_real).await
                    };
                }
            };
            print(&text);
            Ok(())
        })
    }
}

/// The subcommands of `baton cluster` that send requests to a running conductor.
#[derive(Debug, Subcommand)]
pub enum MembersCommand {
    /// Show the members with their versions, the leader, the feature level (the version of the
    /// cluster's data format), the Raft log positions and the disk usage.
    Status(ReportArgs),
    /// Remove this conductor from the cluster. It hands over its nodes, exits, and stays out until
    /// `baton cluster join`. Refused if the others would have no majority.
    Leave(ReportArgs),
    /// Remove a failed conductor from the cluster.
    Remove {
        /// The conductor that receives the request.
        #[command(flatten)]
        admin: AdminArgs,
        /// As text or JSON.
        #[command(flatten)]
        form: FormatArgs,
        /// Host name or ID of the conductor.
        conductor: String,
        /// Remove the conductor even if it is running.
        #[arg(long)]
        force: bool,
    },
    /// Move all nodes of a conductor to the other conductors. The drained conductor gets no nodes
    /// until `undrain`, even after a restart.
    Drain {
        /// The conductor that receives the request.
        #[command(flatten)]
        admin: AdminArgs,
        /// As text or JSON.
        #[command(flatten)]
        form: FormatArgs,
        /// Host name of the conductor.
        conductor: String,
    },
    /// Let a drained conductor manage nodes again.
    Undrain {
        /// The conductor that receives the request.
        #[command(flatten)]
        admin: AdminArgs,
        /// As text or JSON.
        #[command(flatten)]
        form: FormatArgs,
        /// Host name of the conductor.
        conductor: String,
    },
    /// Make another conductor the leader.
    TransferLeader {
        /// The conductor that receives the request.
        #[command(flatten)]
        admin: AdminArgs,
        /// As text or JSON.
        #[command(flatten)]
        form: FormatArgs,
        /// Host name or ID of a voting member. Default: any suitable one.
        conductor: Option<String>,
    },
    /// Back up all records of the cluster to a file.
    Backup {
        /// The conductor to connect to.
        #[command(flatten)]
        admin: AdminArgs,
        /// As text or JSON.
        #[command(flatten)]
        form: FormatArgs,
        /// The file to create.
        file: PathBuf,
        /// Use the data of this conductor without checking that it is up to date, for a cluster
        /// that has lost quorum.
        #[arg(long)]
        stale: bool,
    },
}

impl MembersCommand {
    /// Runs the command and returns the text to print.
    ///
    /// # Errors
    /// [`ClientError`]
    pub fn run(self) -> BoxFuture<'static, Result<String, ClientError>> {
        Box::pin(async move {
            match self {
                Self::Status(ReportArgs { admin, form }) => {
                    admin.operator()?.status(form.is_json()).await
                }
                Self::Leave(ReportArgs { admin, form }) => {
                    let text = admin.conductor()?.leave().await?;
                    Ok(form.either(&json!({"left": true}), text))
                }
                Self::Remove {
                    admin,
                    form,
                    conductor,
                    force,
                } => admin.operator()?.remove(&conductor, force, &form).await,
                Self::Drain {
                    admin,
                    form,
                    conductor,
                } => {
                    let result = admin.operator()?.drain(&conductor, "drain").await?;
                    let text = format!("draining {conductor}: its nodes move to other conductors");
                    Ok(form.either(&result, text))
                }
                Self::Undrain {
                    admin,
                    form,
                    conductor,
                } => {
                    let result = admin.operator()?.drain(&conductor, "undrain").await?;
                    let text = format!("{conductor} is no longer drained");
                    Ok(form.either(&result, text))
                }
                Self::TransferLeader {
                    admin,
                    form,
                    conductor,
                } => {
                    let operator = admin.operator()?;
                    operator.transfer_leader(conductor.as_deref(), &form).await
                }
                Self::Backup {
                    admin,
                    form,
                    file,
                    stale,
                } => {
                    let text = admin.conductor()?.backup(&file, stale).await?;
                    Ok(form.either(&json!({"file": file.to_string_lossy()}), text))
                }
            }
        })
    }
}
