//! The commands that send requests to a running conductor.

use super::api::ApiArgs;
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
use super::{ClientError, doctor, support};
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
    #[command(after_help = "Examples:
  # Show what needs attention.
  baton status

  # For monitoring: print JSON, and exit with 1 if anything needs attention.
  baton status --check --json")]
    Status {
        /// The conductor and the output format.
        #[command(flatten)]
        report: ReportArgs,
        /// For monitoring: exit with 1 if anything needs attention.
        #[arg(long)]
        check: bool,
    },
    /// List or export nodes with their states.
    #[command(after_help = "Examples:
  # List the nodes of one rack that are powered off.
  baton nodes rack=r12 power=off

  # Choose the columns.
  baton nodes 'web-*' --columns name,address,bmc,serial

  # Export the deployed machines as an Ansible inventory.
  baton nodes state=active --format ansible > hosts.yml")]
    #[command(alias = "list", alias = "ls")]
    Nodes(NodesArgs),
    /// Show the state, the running operation and the recent events of a node.
    #[command(after_help = "Examples:
  # Watch a node until Ctrl-C.
  baton node r1-07 --watch

  # Show the node that has this BMC address.
  baton node 192.0.2.77")]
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
    /// Show who has changed a node, and the results of the node's operations. Times are in UTC.
    History {
        /// The conductor and the output format.
        #[command(flatten)]
        report: ReportArgs,
        /// Name, UUID, BMC address or MAC address of the node.
        #[arg(add = ArgValueCompleter::new(names))]
        node: String,
    },
    /// Attach to the serial console of a machine, or search the console history.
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
    /// Diagnose this host, or the given nodes. Without a node, check the certificates, disk,
    /// network ports and services that a conductor needs. With nodes, check the BMC and the boot
    /// files of each node.
    #[command(after_help = "Examples:
  # Check this host.
  sudo baton doctor

  # Check the BMC and the boot files of a node.
  baton doctor r1-07")]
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
    /// Write diagnostic data to a new file. The file contains logs, names, addresses and console
    /// output, but none of baton's passwords.
    SupportBundle {
        /// The conductor to connect to.
        #[command(flatten)]
        admin: AdminArgs,
        /// As text or JSON.
        #[command(flatten)]
        form: FormatArgs,
        /// The file to create.
        file: PathBuf,
        /// Include the records, histories and agent logs of these nodes. Default: a few nodes for
        /// each problem in `baton status`.
        #[arg(add = ArgValueCompleter::new(names))]
        nodes: Vec<String>,
    },
    /// Send any request to the Bare Metal API or the admin API. The command asks for no
    /// confirmation, and prints the response. Exits with 1 if the request is refused.
    #[command(after_help = "Examples:
  # Show the ports of a node.
  baton api /v1/nodes/r1-07/ports

  # Inspect a node.
  baton api -X PUT /v1/nodes/r1-07/states/provision -f target=inspect")]
    Api(ApiArgs),
    /// List the locks of nodes, or break a lock and make its operation fail.
    #[command(subcommand)]
    Lock(LockCommand),
    /// Allow power changes during a hung BMC task, which can damage the machine. Make sure first
    /// that the task is not writing firmware: a power change during a firmware update causes the
    /// damage.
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
    /// Add machines from a spreadsheet or an inventory file. After a failure or an interruption,
    /// run the command again to continue. Exits with 1 if any row fails.
    #[command(after_help = "Examples:
  # Check the file, and change nothing.
  baton enroll machines.csv --dry-run

  # Add the machines. Rows without a BMC user or a rack get these values.
  baton enroll machines.csv --username admin --rack r12")]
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
    /// Erase the selected machines, and install an image with your SSH keys. After a failure or an
    /// interruption, run the command again to continue.
    #[command(after_help = "Examples:
  # Check the image, the keys and the nodes, and change nothing.
  baton deploy rack=r12 --image https://images.example/os.qcow2 --ssh-key key.pub --dry-run

  # Erase one machine, and install the image.
  baton deploy r1-07 --image https://images.example/os.qcow2 --ssh-key key.pub")]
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
    /// Cut the power of the selected machines, reboot them, or power them on. `off` and `reboot` do
    /// not shut down the operating system first; `soft-off` and `soft-reboot` do.
    #[command(after_help = "Examples:
  # List the machines that a power-off would affect, and change nothing.
  baton power off 'node[01-40]' --dry-run

  # Shut down the operating system of one machine.
  baton power soft-off r1-07

  # Emergency stop: cut the power of a rack, and keep it off until `baton lift lockout`.
  baton power off rack=r12 --emergency --lockout")]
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
    /// Replace the passwords of BMCs, or store passwords that were changed elsewhere.
    #[command(subcommand)]
    Password(PasswordCommand),
    /// Show and control the corrections of power sync. In a correction, power sync switches a
    /// machine back to its expected power state.
    #[command(args_conflicts_with_subcommands = true)]
    Corrections {
        /// The conductor and the output format.
        #[command(flatten)]
        report: ReportArgs,
        /// What to do.
        #[command(subcommand)]
        command: Option<CorrectionsCommand>,
    },
    /// List the racks, or assign nodes to a rack.
    #[command(args_conflicts_with_subcommands = true)]
    Rack {
        /// The conductor and the output format.
        #[command(flatten)]
        report: ReportArgs,
        /// What to do.
        #[command(subcommand)]
        command: Option<RackCommand>,
    },
    /// Compare machines with a baseline; `--apply` reboots and changes those that differ. A
    /// baseline is a runbook that defines BIOS settings and firmware versions.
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
    /// Show and cancel rollouts and running commands. A rollout applies a baseline or a detached
    /// deployment to many machines. The cluster continues a rollout without a client.
    #[command(args_conflicts_with_subcommands = true, alias = "operations")]
    Rollout {
        /// The conductor and the output format.
        #[command(flatten)]
        report: ReportArgs,
        /// What to do.
        #[command(subcommand)]
        command: Option<RolloutCommand>,
    },
    /// Preview the RAID and firmware changes of a cleaning or servicing. The command shows which
    /// RAID volumes and firmware would change, and changes nothing. Exits with 1 unless every
    /// selected machine has a valid plan.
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
    /// Test one machine; `--level boot` cuts its power, `--level erase` also erases its disks. The
    /// test covers everything that baton relies on. By default, the test only reads the machine.
    /// baton restores the machine's settings afterwards, also after an interruption. Exits with 1
    /// if a check fails or the test stops early.
    #[command(after_help = "Examples:
  # Only read the machine.
  baton qualify spare1

  # Also switch the power, boot the deploy agent, and record the test for a bug report.
  baton qualify spare1 --level boot --record spare1-report")]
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
    /// Log in to a site, which later commands then use. baton stores the credentials in
    /// `~/.config/baton/login.json`, or in the file that `BATON_LOGIN_FILE` names.
    #[command(after_help = "Example:
  # Log in. baton asks for your token.
  baton login https://c1:6385 --ca-file ca.pem")]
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
    /// Show the site that commands use, and your name and role at that site.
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
    /// Move nodes from a running Ironic to baton; `--undo` deletes them from baton again. Without
    /// `--move` or `--undo`, the command is a dry run and changes nothing.
    #[command(after_help = "Examples:
  # Check all nodes, and change nothing.
  baton import http://ironic:6385 --driver-info passwords

  # Move two nodes to baton.
  baton import http://ironic:6385 --driver-info passwords --move r1-07 r1-08

  # Return one node to Ironic.
  baton import http://ironic:6385 --undo r1-07")]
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
        /// Names or UUIDs of nodes, or a selector such as `r1-* state=available`. Default: all
        /// nodes.
        nodes: Vec<String>,
        /// File with the BMC passwords, which Ironic's API masks. Create the file with `mysql -BNr
        /// -e 'SELECT uuid, driver_info FROM nodes' ironic`.
        #[arg(long, value_name = "FILE")]
        driver_info: Option<PathBuf>,
        /// Move the nodes from Ironic to baton.
        #[arg(long = "move")]
        is_real: bool,
        /// Delete baton's records of imported nodes, and return the nodes to Ironic. Edits in
        /// baton are written to Ironic first. If one cannot be written, the node stays with baton.
        /// The history and the inventories are saved in a file in the current directory.
        #[arg(long, conflicts_with = "is_real")]
        undo: bool,
        /// Discard the edits that `--undo` cannot write to Ironic, such as a new BMC password.
        #[arg(long, requires = "undo", conflicts_with = "is_real")]
        force: bool,
        /// Maximum number of nodes that are moved at the same time.
        #[arg(long, value_name = "N", default_value_t = 10)]
        at_once: usize,
        /// Skip the confirmation prompt. The prompt appears if some nodes would get another network
        /// interface. Without a terminal, such nodes are moved only with this option.
        #[arg(long, short)]
        yes: bool,
    },
}

/// `baton lock`
#[derive(Debug, Subcommand)]
pub enum LockCommand {
    /// List locked nodes with the running operation and step, the oldest lock first.
    List(ReportArgs),
    /// Make the running operation of a node fail, and break the node's lock. A running firmware or
    /// RAID job continues in the BMC. In that case the node goes into maintenance, and baton does
    /// not change the power state until you end the maintenance.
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
        /// The reason for breaking the lock. baton records the reason in `last_error` of the node.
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
        keystone: crate::import::Keystone,
    ) -> LocalBoxFuture<'a, Result<(), ClientError>> {
        Box::pin(async move {
            let text = match self {
                Self::Status { report, check } => {
                    let operator = report.admin.operator()?;
                    let (text, is_well) = operator.fleet(report.form.is_json()).await?;
                    print(&text);
                    operator.learn_conductors().await;
                    if check && !is_well {
                        return Err(ClientError::new("something needs attention"));
                    }
                    return Ok(());
                }
                Self::Api(args) => return args.run(print).await,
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
                    let file = baton_config::Config::file(admin.config.as_deref());
                    if nodes.is_empty() {
                        if file.is_none() {
                            warn(
                                "cannot read /etc/baton/baton.toml, so this checks the default configuration; use sudo or --config",
                            );
                        }
                        return doctor::run(&config, file, check_start, form.output(print)).await;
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
                Self::SupportBundle {
                    admin,
                    form,
                    file,
                    nodes,
                } => {
                    let text = support::write(&admin, nodes, check_start, &file).await?;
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
                    force,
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
                    let baton = admin.conductor()?.waiting_for_locks();
                    let both = Move {
                        ironic: ironic
                            .login
                            .connect(&ironic.address, keystone, warn)
                            .await?,
                        baton,
                        is_forced: force,
                        archive: None.into(),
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
    /// Show the conductors with their versions, the leader, the feature level (the version of the
    /// cluster's data format), the Raft log positions and the disk usage.
    Status(ReportArgs),
    /// Remove this conductor from the cluster. The conductor hands over its nodes, exits, and stays
    /// out of the cluster until `baton cluster join`. The cluster refuses if the remaining
    /// conductors would have no majority.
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
    /// until `baton cluster undrain`, even after a restart.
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
        /// Host name or ID of the new leader, which must be a voting conductor. Default: any
        /// suitable conductor.
        conductor: Option<String>,
    },
    /// Back up all records of the cluster to a new file. The records include the BMC passwords. To
    /// back up the configuration and the keys too, use `baton setup --backup`.
    #[command(after_help = "Example:
  # Write the records to a file that does not exist yet.
  sudo baton cluster backup /var/tmp/baton.backup")]
    Backup {
        /// The conductor to connect to.
        #[command(flatten)]
        admin: AdminArgs,
        /// As text or JSON.
        #[command(flatten)]
        form: FormatArgs,
        /// The file to create, or a pipe such as `/dev/stdout`.
        file: PathBuf,
        /// Back up this conductor's copy of the records, which may be out of date. Use this option
        /// if the cluster has no majority.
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
                    if crate::client::is_pipe(&file) {
                        // Standard output can be that pipe.
                        return Ok(String::new());
                    }
                    Ok(form.either(&json!({"file": file.to_string_lossy()}), text))
                }
            }
        })
    }
}
