//! The commands for a machine after its first day: maintenance, release, rescue, abort, adopt,
//! inspect, edit, retire and remove. Each previews a bulk action, asks, and follows it.

use super::ClientError;
use super::args::{AdminArgs, FormatArgs, names};
use super::batch::{describe, end_dry_run, refusals};
use super::power::{pace_of, question_of};
use super::render;
use super::screen::{ask_hidden, password_in};
use super::status::display_text;
use crate::args::selector;
use crate::screen::Scope;
use baton_admin_types as wire;
use baton_admin_types::Impact;
use baton_model::node::protection::ProtectionKind;
use clap::{Args, Subcommand};
use clap_complete::engine::ArgValueCompleter;
use serde_json::{Value, json};
use std::path::PathBuf;

/// The machines of a command, and how to treat them.
#[derive(Debug, Args)]
pub struct Selection {
    /// Node names or patterns, such as `rack1-*` or `node[01-40]`, and filters, such as `rack=r12`.
    #[arg(required = true, value_name = "SELECTOR", add = ArgValueCompleter::new(names))]
    select: Vec<String>,
    /// List the selected machines, and change nothing. For each machine, the conductor checks the
    /// first request that the command would send.
    #[arg(long)]
    dry_run: bool,
    /// Skip the confirmation prompt. If standard input is not a terminal, a command that needs
    /// confirmation fails without `--yes`.
    #[arg(long, short)]
    yes: bool,
    /// Maximum number of machines in progress at the same time.
    #[arg(long, value_name = "N", default_value_t = 50)]
    at_once: usize,
    /// Number of failed machines to tolerate. After one more failure, baton skips the remaining
    /// machines.
    #[arg(long, value_name = "N", default_value_t = 5)]
    failures: usize,
    #[command(flatten)]
    admin: AdminArgs,
    #[command(flatten)]
    form: FormatArgs,
}

/// Commands that change nodes.
#[derive(Debug, Subcommand)]
pub enum LifecycleCommand {
    /// Set or end maintenance for the selected nodes. baton does not deploy a node in maintenance,
    /// and changes the machine's power state only for a request that names the node.
    #[command(after_help = "Examples:
  # Set maintenance before a repair.
  baton maintenance on r1-07 --reason 'new fan'

  # End the maintenance.
  baton maintenance off r1-07")]
    Maintenance {
        /// `on` sets maintenance, and `off` ends maintenance.
        #[arg(value_parser = ["on", "off"])]
        state: String,
        /// The machines.
        #[command(flatten)]
        machines: Selection,
        /// With `on`: the reason for the maintenance.
        #[arg(long)]
        reason: Option<String>,
    },
    /// End one protection of the selected machines, such as a lockout. The command powers no
    /// machine on.
    #[command(after_help = "Examples:
  # List the machines that are locked out, and change nothing.
  baton lift lockout protection=lockout --dry-run

  # End the lockout of a rack after an emergency stop.
  baton lift lockout rack=r12")]
    Lift {
        /// The protection to end. If you lift `erasure`, the data of the last user stays on the
        /// disks.
        #[arg(value_parser = ProtectionKind::LIFTABLE.map(ProtectionKind::as_str))]
        protection: String,
        /// The machines.
        #[command(flatten)]
        machines: Selection,
    },
    /// Destroy the instances of the selected machines, and clean their disks. The nodes then become
    /// `available`.
    #[command(after_help = "Examples:
  # Show what a release of the rack would erase, and change nothing.
  baton release rack=r12 --dry-run

  # Destroy the instance of one machine, and erase its disks.
  baton release r1-07 --erase")]
    #[command(alias = "undeploy")]
    #[command(mut_arg("select", |arg| arg.required(false).required_unless_present("claim")))]
    Release {
        /// Release only the machine of this claim of `baton deploy --claim`, and end the claim.
        /// Exits with 0 if the claim is gone.
        #[arg(long, value_name = "NAME", value_parser = super::claim::name)]
        #[arg(conflicts_with_all = ["select", "erase", "detach"])]
        claim: Option<String>,
        /// The machines.
        #[command(flatten)]
        machines: Selection,
        /// Erase the disks, however automated cleaning is configured, except those of
        /// `skip_block_devices`. That can take hours.
        #[arg(long)]
        erase: bool,
        /// With `--erase`: run the erasure as a rollout, which the cluster continues without this
        /// command. `baton rollout follow` waits for the rollout, and prints the records.
        #[arg(long, requires = "erase")]
        detach: bool,
    },
    /// Stop the running systems of deployed machines, and boot a rescue ramdisk. You can log in to
    /// the ramdisk as the user `rescue`. The disks stay unchanged.
    Rescue {
        /// The machines.
        #[command(flatten)]
        machines: Selection,
        /// File with the password for the user `rescue`. Default: baton asks for the password.
        #[arg(long, value_name = "FILE")]
        password_file: Option<PathBuf>,
        /// End the rescue, and boot the installed system again.
        #[arg(long, conflicts_with = "password_file")]
        end: bool,
    },
    /// Make a waiting cleaning, deployment, inspection, rescue or servicing fail. A step that is
    /// not safe to interrupt ends first.
    #[command(after_help = "Example:
  # End a cleaning whose machine does not boot.
  baton abort r1-07")]
    Abort(Selection),
    /// Make nodes `active` whose machines already run a system. The command does not change the
    /// power state or the disks of the machines.
    Adopt(Selection),
    /// Read the hardware of the selected machines again. Each node keeps its state, and a machine
    /// that was off is off again. The command restarts no machine that runs a system.
    #[command(after_help = "Example:
  # Inspect a rack, and list its GPUs.
  baton inspect rack=r12
  baton nodes rack=r12 --columns name,inventory/gpus")]
    Inspect(Selection),
    /// Change the name, the BMC address or other fields of the selected nodes.
    #[command(after_help = "Examples:
  # Rename a node.
  baton edit r1-07 --name web-07

  # Store the new address of a BMC. baton asks for the password of the BMC.
  baton edit r1-07 --bmc 192.0.2.77

  # Set one field and remove another field, for all nodes of a rack.
  baton edit rack=r12 --set resource_class=gpu --unset extra/asset")]
    #[command(group = clap::ArgGroup::new("change").args(["name", "bmc", "set", "unset"]).required(true).multiple(true))]
    Edit {
        /// The machines.
        #[command(flatten)]
        machines: Selection,
        /// The new name of the node. Select only one node.
        #[arg(long)]
        name: Option<String>,
        /// The new address of the node's BMC. Select only one node. baton asks for the BMC
        /// password, because baton never sends a stored password to a new address.
        #[arg(long, value_name = "ADDRESS")]
        bmc: Option<String>,
        /// With `--bmc`: file with the BMC password.
        #[arg(long, value_name = "FILE", requires = "bmc")]
        password_file: Option<PathBuf>,
        /// Set a field of the node, by its name in Ironic's API, such as `resource_class=gpu` or
        /// `extra/asset=A7`. Can be repeated. For a JSON value, write `FIELD:=VALUE`, such as
        /// `automated_clean:=false`. `traits/CUSTOM_GPU=yes` adds a trait.
        #[arg(long, value_name = "FIELD=VALUE", value_parser = assignment)]
        set: Vec<Value>,
        /// Remove a field of the node. Can be repeated.
        #[arg(long, value_name = "FIELD")]
        unset: Vec<String>,
    },
    /// Exclude the selected machines from future deployments. Existing instances keep running.
    Retire {
        /// The machines.
        #[command(flatten)]
        machines: Selection,
        /// The reason for the retirement.
        #[arg(long)]
        reason: Option<String>,
        /// End the retirement. Then run `baton release` to make the nodes `available`.
        #[arg(long, conflicts_with = "reason")]
        undo: bool,
    },
    /// Delete the selected nodes and their ports. baton refuses to delete a node that has an
    /// instance. The command does not change the power state or the disks of the machines.
    #[command(alias = "delete")]
    Remove(Selection),
}

fn pointer(field: &str) -> String {
    format!("/{}", field.trim_start_matches('/'))
}

/// Parses `FIELD=TEXT` or `FIELD:=JSON`.
pub(super) fn field_and_value(text: &str) -> Result<(String, Value), String> {
    let (field, value) = text.split_once('=').ok_or("write FIELD=VALUE")?;
    let (field, value) = match field.strip_suffix(':') {
        Some(field) => (
            field,
            value
                .parse()
                .map_err(|error| format!("no JSON after `:=`: {error}"))?,
        ),
        None => (field, Value::from(value)),
    };
    Ok((field.to_owned(), value))
}

/// Parses a field and its value into an operation of a JSON patch.
fn assignment(text: &str) -> Result<Value, String> {
    let (field, value) = field_and_value(text)?;
    Ok(json!({"op": "add", "path": pointer(&field), "value": value}))
}

/// From how many machines a command asks.
#[derive(Clone, Copy)]
enum Asks {
    Always = 1,
    ForSeveral = 2,
}

impl LifecycleCommand {
    pub(super) async fn run(
        self,
        print: &dyn Fn(&str),
        warn: &dyn Fn(&str),
    ) -> Result<(), ClientError> {
        use Asks::{Always, ForSeveral};
        let mut body = wire::BulkRequest::new(String::new());
        let edited;
        let impact = match self {
            Self::Release { .. } => Impact::Erases,
            _ => Impact::Changes,
        };
        let (machines, action, what, asks) = match self {
            Self::Maintenance {
                state,
                machines,
                reason,
            } if state == "on" => {
                body.reason = reason;
                (machines, "set-maintenance", "set maintenance", ForSeveral)
            }
            Self::Maintenance { machines, .. } => {
                (machines, "end-maintenance", "end maintenance", ForSeveral)
            }
            Self::Lift {
                protection,
                machines,
            } => {
                body.protection = Some(protection);
                (machines, "lift", "lift the protection", ForSeveral)
            }
            Self::Release {
                machines,
                claim: Some(name),
                ..
            } => return Box::pin(machines.release_claim(&name, print, warn)).await,
            Self::Release {
                machines,
                erase: false,
                ..
            } => (machines, "release", "release", Always),
            Self::Release {
                machines, detach, ..
            } => {
                body.detach = detach && !machines.dry_run;
                (machines, "erase", "erase and release", Always)
            }
            Self::Rescue {
                machines,
                end: true,
                ..
            } => (machines, "unrescue", "restart from the disk", ForSeveral),
            Self::Rescue {
                machines,
                password_file,
                ..
            } => {
                let question = "Password for the user `rescue`:";
                body.rescue_password = Some(machines.password(password_file, question)?);
                (
                    machines,
                    "rescue",
                    "restart into the rescue ramdisk",
                    Always,
                )
            }
            Self::Edit {
                machines,
                name,
                bmc,
                password_file,
                mut set,
                unset,
            } => {
                set.extend(name.map(|name| json!({"op": "add", "path": "/name", "value": name})));
                set.extend(
                    unset
                        .iter()
                        .map(|field| json!({"op": "remove", "path": pointer(field)})),
                );
                let moved = |address| {
                    let password = machines.password(password_file, "Password of the BMC:")?;
                    Ok::<_, ClientError>(wire::MovedBmc { address, password })
                };
                let bmc = bmc.map(moved).transpose()?;
                let fields = set.iter().filter_map(|one| one["path"].as_str()?.get(1..));
                let fields = fields.chain(bmc.as_ref().map(|_| "the BMC address"));
                edited = format!("edit {}", Vec::from_iter(fields).join(", "));
                body.edit = Some(wire::EditRequest { patch: set, bmc });
                (machines, "edit", &*edited, ForSeveral)
            }
            Self::Retire {
                machines,
                undo: true,
                ..
            } => (machines, "unretire", "end the retirement", ForSeveral),
            Self::Retire {
                machines, reason, ..
            } => {
                body.reason = reason;
                (machines, "retire", "retire", ForSeveral)
            }
            Self::Abort(machines) => (machines, "abort", "abort", ForSeveral),
            Self::Adopt(machines) => (machines, "adopt", "adopt", ForSeveral),
            Self::Inspect(machines) => (machines, "inspect", "inspect", ForSeveral),
            Self::Remove(machines) => (machines, "remove", "delete the nodes", Always),
        };
        machines
            .run((action, impact), (what, asks), body, print, warn)
            .await
    }
}

impl Selection {
    /// Reads a password, or asks for it. A dry run needs none.
    fn password(&self, file: Option<PathBuf>, question: &str) -> Result<String, ClientError> {
        let missing = || ClientError::new("without a terminal, the password needs --password-file");
        match file {
            _ if self.dry_run => Ok("dry run".to_owned()),
            Some(file) => password_in(&file),
            None => ask_hidden(question).ok_or_else(missing),
        }
    }

    async fn release_claim(
        mut self,
        name: &str,
        print: &dyn Fn(&str),
        warn: &dyn Fn(&str),
    ) -> Result<(), ClientError> {
        let (operator, out) = (self.admin.operator()?, self.form.output(print));
        let Some(claim) = operator.find_claim(name).await? else {
            (out.print)(&format!("there is no claim {name}"));
            return Ok(());
        };
        if !self.dry_run && operator.end_unused_claim(&claim).await? {
            (out.print)(&format!("ended the claim {name}"));
            return Ok(());
        }
        self.select = vec![claim.selector()];
        let (action, what) = (("release", Impact::Erases), ("release", Asks::Always));
        let body = wire::BulkRequest::new(String::new());
        let Err(error) = self.run(action, what, body, print, warn).await else {
            return Ok(());
        };
        // A cleaning that fails is the operator's problem, and not that of the job.
        match operator.find_claim(name).await? {
            Some(_) => return Err(error),
            None => warn(&format!("the claim {name} has ended, but: {error}")),
        }
        Ok(())
    }

    async fn run(
        self,
        (action, impact): (&str, Impact),
        (what, asks): (&str, Asks),
        mut body: wire::BulkRequest,
        print: &dyn Fn(&str),
        warn: &dyn Fn(&str),
    ) -> Result<(), ClientError> {
        let (operator, path) = (self.admin.operator()?, format!("/admin/v1/bulk/{action}"));
        let select = selector(&self.select, impact)?;
        let limit = (!self.dry_run).then_some(render::NAMES_MAX);
        let query = wire::SelectQuery {
            select: select.clone(),
            limit,
        };
        let mut preview = operator.bulk_preview(&path, &query).await?;
        preview.warning.as_deref().inspect(|text| warn(text));
        if preview.matching == 0 {
            return Err(ClientError::new(format!("no node matches `{select}`")));
        }
        let count = preview.matching;
        (body.select, body.as_of) = (select, Some(preview.as_of));
        let must_ask = !self.yes && count >= asks as usize;
        if self.dry_run || must_ask && body.edit.is_some() {
            operator
                .check_bulk(&path, body.clone(), &mut preview)
                .await?;
        }
        let effects = preview
            .effects
            .iter()
            .map(describe)
            .collect::<Vec<_>>()
            .join("\n");
        if self.dry_run {
            let names = preview.names.iter().map(display_text);
            let lines = names.chain([
                effects,
                refusals(&preview),
                format!("{what}: {count} machines; nothing was changed"),
            ]);
            let lines: Vec<_> = lines.filter(|line| !line.is_empty()).collect();
            print(&self.form.either(&preview, lines.join("\n")));
            return end_dry_run(&preview);
        }
        if must_ask {
            let names = || render::names(&preview.names, count as u64);
            let shown = if effects.is_empty() { names() } else { effects };
            let shown = format!("{shown}\n{}", refusals(&preview));
            let stops_systems = matches!(action, "release" | "erase" | "rescue");
            let pace = stops_systems.then(|| pace_of(&preview, self.at_once, self.failures));
            let question = format!(
                "{}\n{}{}",
                shown.trim_end(),
                pace.unwrap_or_default(),
                question_of(what, &preview)
            );
            let consent = operator.ask(&question, Scope::Preview(Some(preview.digest)));
            let needs_yes = "nothing was changed: without a terminal, this needs --yes";
            body.digest = consent.unwrap_or_else(|| Err(ClientError::new(needs_yes)))?;
        }
        (body.at_once, body.failures) = (self.at_once, self.failures);
        operator
            .run_bulk(&path, &body, self.form.output(print))
            .await
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_value_is_text_unless_it_is_marked_as_json() {
        for (text, path, value) in [
            ("extra/asset=007", "/extra/asset", json!("007")),
            ("/description=a:=b", "/description", json!("a:=b")),
            ("automated_clean:=false", "/automated_clean", json!(false)),
        ] {
            assert_eq!(
                assignment(text),
                Ok(json!({"op": "add", "path": path, "value": value}))
            );
        }
        assert!(assignment("name").is_err() && assignment("name:=x").is_err());
    }
}
