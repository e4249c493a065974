//! `baton deploy`: asks the user for confirmation, and has a conductor take the selected machines
//! to `active`.

use super::args::{Output, names};
use super::batch::describe;
use super::power::pace_of;
use super::status::columns;
use super::{AdminClient, ClientError};
use crate::args::selector;
use crate::screen::Scope;
use baton_admin_types as wire;
use baton_admin_types::Impact;
use baton_inventory::distribution::{self, Distribution, Program};
use baton_inventory::user_data;
use baton_model::text::{decode, decode_lossy};
use clap_complete::engine::ArgValueCompleter;
use serde_json::json;
use std::fs::File;
use std::io::{self, IsTerminal as _, Read as _};
use std::path::{Path, PathBuf};

const PATH: &str = "/admin/v1/bulk/deploy";

/// Maximum size of a file with SSH keys or user data: 40 RSA keys of 4096 bits, and half of what
/// the admin endpoint accepts.
const FILE_BYTES_MAX: usize = 32 << 10;

/// The default of `--wait`. The self-test of a large server takes ten minutes.
const WAIT_MINUTES: u16 = 20;

/// Number of machines in the preview: a rack.
const LISTED_MAX: usize = 40;

/// The arguments of `baton deploy`.
#[derive(Debug, clap::Args)]
#[group(skip)]
pub struct DeployArgs {
    /// Node names or patterns, such as `rack1-*` or `node[01-40]`, and filters, such as `rack=r12`.
    #[arg(required = true, value_name = "SELECTOR", add = ArgValueCompleter::new(names))]
    select: Vec<String>,
    /// Take one `available` machine of the selection under this name, and deploy it. A second run
    /// continues the claim. Exits with 75 if no machine is free.
    #[arg(long, value_name = "NAME", value_parser = super::claim::name, conflicts_with_all = ["detach", "canary"])]
    claim: Option<String>,
    /// URL of a whole-disk image: raw or qcow2, optionally compressed. You can also give the path
    /// of a file in the image directory of the conductor that receives the command.
    #[arg(long, value_name = "URL")]
    image: String,
    /// The checksum of the image, or the URL of a checksum file. Default: a checksum file beside
    /// the image, such as `SHA256SUMS`.
    #[arg(long, value_name = "SUM_OR_URL")]
    checksum: Option<String>,
    /// File with public SSH keys for the default user of the image. Can be repeated. With
    /// `--user-data`, it is optional.
    #[arg(long, value_name = "FILE", required_unless_present = "user_data")]
    ssh_key: Vec<PathBuf>,
    /// The program that configures the installed system at its first boot. Default: `ignition` if
    /// the file name of the image indicates CoreOS or Flatcar, and `cloud-init` otherwise.
    #[arg(long, value_name = "PROGRAM", value_parser = ["cloud-init", "ignition"])]
    first_boot: Option<String>,
    /// File with user data. For cloud-init, give a file such as a `#cloud-config` or a script. For
    /// Ignition, give a configuration, which baton merges with its own Ignition configuration.
    #[arg(long, value_name = "FILE")]
    user_data: Option<PathBuf>,
    /// File with the network of all machines, in netplan's syntax. A value such as
    /// `"{extra/address}"` comes from the `extra` of each node.
    #[arg(long, value_name = "FILE")]
    network: Option<PathBuf>,
    /// Install on a new software mirror of the two smallest disks. That needs UEFI.
    #[arg(long, conflicts_with_all = ["raid", "keep_data"])]
    mirror: bool,
    /// Create the volumes in each node's `target_raid_config`, such as a mirror for the root disk.
    /// That deletes the existing volumes. Without a cleaning, a machine that has the wanted
    /// volumes keeps them.
    #[arg(long)]
    raid: bool,
    /// Wait up to this many minutes for each installed system to report its boot and its address. A
    /// machine that does not report counts as failed. `--wait` without a number waits 20 minutes,
    /// which is also the default in a terminal and with `--claim`, except for Talos and Windows.
    #[arg(long, value_name = "MINUTES", num_args = 0..=1, require_equals = true)]
    #[arg(value_parser = baton_model::duration::counted_in::<u16>("m", 1..=u16::MAX.into()))]
    #[expect(clippy::option_option, reason = "how clap writes an optional value")]
    wait: Option<Option<u16>>,
    /// Do not wait for the installed system, even in a terminal. A machine is done when its node is
    /// `active`.
    #[arg(long, conflicts_with = "wait")]
    no_wait: bool,
    /// Destroy existing instances: also erase and deploy the selected machines that have an
    /// instance.
    #[arg(long)]
    overwrite: bool,
    /// Reinstall the selected machines that have an instance, and keep their data disks. The image
    /// overwrites the whole disk of the present system, and no cleaning runs.
    #[arg(long, conflicts_with = "raid")]
    keep_data: bool,
    /// Start each system by kexec, without a self-test. Its boot loader then has not run. A machine
    /// on which that is not possible boots through its firmware. Experimental: it needs
    /// `[deploy] kexec`.
    #[arg(long)]
    kexec: bool,
    /// Check the image, the keys and the nodes, and change nothing.
    #[arg(long)]
    dry_run: bool,
    /// Skip the confirmation prompt. There is no prompt if standard input is not a terminal.
    #[arg(long, short)]
    yes: bool,
    /// Maximum number of machines in progress at the same time. By default, baton begins with 50.
    /// Without `--overwrite` and `--canary`, it takes as many machines of a model as the site
    /// allows once one of them has succeeded.
    #[arg(long, value_name = "N")]
    at_once: Option<usize>,
    /// Number of failed machines to tolerate. After one more failure, baton skips the remaining
    /// machines.
    #[arg(
        long,
        value_name = "N",
        default_value_t = 5,
        default_value_if("canary", "true", "0")
    )]
    failures: usize,
    /// Run the deployment as a rollout, which the cluster continues without this command. The
    /// command returns when the image is verified. Use `baton rollout` to follow, pause or cancel
    /// the rollout.
    #[arg(long)]
    detach: bool,
    /// Deploy one machine of each model first. The default of `--failures` becomes 0.
    #[arg(long, requires = "detach")]
    canary: bool,
}

/// Returns the content of a small file. `what` names it in errors.
fn read_file(path: &Path, what: &str) -> Result<Vec<u8>, ClientError> {
    let (name, mut bytes) = (path.display(), Vec::new());
    let limit = FILE_BYTES_MAX as u64 + 1;
    let read = File::open(path).and_then(|file| file.take(limit).read_to_end(&mut bytes));
    read.map_err(ClientError::because(format!("could not read {name}")))?;
    if bytes.len() > FILE_BYTES_MAX {
        let kib = FILE_BYTES_MAX >> 10;
        let text = format!("{name} has more than {kib} KiB, which is too much for {what}");
        return Err(ClientError::new(text));
    }
    Ok(bytes)
}

fn read_network(path: &Path) -> Result<String, ClientError> {
    let bytes = read_file(path, "a network file")?;
    let text = decode(&bytes).map_err(ClientError::because(format!(
        "could not read {}",
        path.display()
    )))?;
    Ok(text.into_owned())
}

fn read_user_data(path: &Path) -> Result<String, ClientError> {
    let bytes = read_file(path, "user data")?;
    let data = decode(&bytes).map_err(|error| {
        let name = path.display();
        ClientError::new(format!(
            "could not read {name}: {error}; user data cannot be compressed"
        ))
    })?;
    if data
        .lines()
        .next()
        .is_some_and(|line| line.starts_with("-----BEGIN") && line.contains("PRIVATE KEY"))
    {
        return Err(ClientError::new(format!(
            "{} is a private key, and no user data",
            path.display()
        )));
    }
    Ok(data.into_owned())
}

/// Returns the text of a file with public keys. A private key does not leave this process.
fn read_keys(path: &Path) -> Result<String, ClientError> {
    let name = path.display();
    let text = decode_lossy(&read_file(path, "SSH keys")?).into_owned();
    if text.contains("PRIVATE KEY") || text.contains("PuTTY-User-Key-File") {
        let text = format!("{name} is a private key; give the public one, usually {name}.pub");
        return Err(ClientError::new(text));
    }
    Ok(text)
}

/// Returns the table of the disks, ports and addresses that the machines will get.
fn table(plans: &[wire::DeployPlan], all: usize, with_raid: bool) -> String {
    let mut rows = vec![["NAME", "DISK", "PORT", "ADDRESS"].map(str::to_owned)];
    let row = |one: &wire::DeployPlan| {
        let disk = one.disk_with_raid.as_ref().filter(|_| with_raid);
        [
            &*one.node,
            disk.unwrap_or(&one.disk),
            &one.port,
            &one.address,
        ]
        .map(str::to_owned)
    };
    rows.extend(plans.iter().map(row));
    let rest = all.saturating_sub(plans.len());
    let rest = (rest > 0).then(|| format!("and {rest} more\n"));
    columns(&rows) + &rest.unwrap_or_default()
}

/// Returns the confirmation prompt for the machines of a preview.
fn question(preview: &wire::BulkPreview, overwrite: bool, keeps_data: bool) -> String {
    let selected = preview.matching;
    let mut text = format!("Selected machines: {selected}.");
    if preview.powered_on > 0 {
        text += &format!(" Running: {}.", preview.powered_on);
    }
    match (preview.active, overwrite) {
        _ if keeps_data => text + " REPLACE their systems, and keep their other disks?",
        (0, _) => text + " Erase their disks as stated, and deploy?",
        (active, true) => {
            format!("{text} Erase their disks as stated, DESTROYING {active} instances?")
        }
        (active, false) if active == selected => {
            text + " All have an instance, which is not overwritten. Continue?"
        }
        (active, false) => format!(
            "{text} With an instance, which is not overwritten: {active}. Erase the disks of the others as stated, and deploy?"
        ),
    }
}

impl AdminClient {
    pub(super) async fn deploy(
        &self,
        args: DeployArgs,
        out: Output<'_>,
        warn: &dyn Fn(&str),
    ) -> Result<(), ClientError> {
        let print = out.print;
        let keys = args.ssh_key.iter().map(|path| read_keys(path));
        let keys = keys.collect::<Result<Vec<_>, _>>()?;
        let user_data = args.user_data.as_deref().map(read_user_data).transpose()?;
        let network = args.network.as_deref().map(read_network).transpose()?;
        let program = match args.first_boot.as_deref() {
            Some("ignition") => Some(Program::Ignition),
            Some(_) => Some(Program::CloudInit),
            None => Distribution::of(&args.image).map(|found| found.program),
        };
        if let Some(text) = &user_data {
            let warnings = user_data::warnings(text, program, !keys.is_empty());
            warnings.iter().for_each(|warning| warn(warning));
        }
        let image = match Path::new(&args.image).canonicalize() {
            Ok(path) if path.is_file() => format!("file://{}", path.display()),
            // The file can be on the conductor.
            _ if args.image.starts_with('/') => format!("file://{}", args.image),
            _ => args.image,
        };
        let mut select = selector(&args.select, Impact::Erases)?;
        if let Some(name) = &args.claim {
            select = self.claim(name, &select, args.dry_run).await?;
        }
        let overwrites = args.overwrite || args.keep_data;
        let query = wire::PreviewQuery {
            skip_unknown: false,
            keep_data: args.keep_data,
            mirror: args.mirror,
            network: network.clone(),
            select: select.clone(),
            limit: Some(LISTED_MAX),
        };
        let is_number = |word: &&String| word.parse::<u16>().is_ok();
        if let (Some(None), Some(number)) = (args.wait, args.select.iter().find(is_number)) {
            warn(&format!(
                "`{number}` counts as a node; for minutes, write `--wait={number}`"
            ));
        }
        let preview = self.bulk_preview(PATH, &query).await?;
        if let Some(warning) = &preview.warning {
            warn(warning);
        }
        let has_machines = preview.matching > 0;
        match preview
            .deploy
            .as_ref()
            .map(|deploy| deploy.left_out_by_image)
        {
            _ if has_machines => {}
            Some(count @ 1..) => print(&format!("`image!=` leaves out all {count} machines")),
            _ => return Err(ClientError::new(format!("no node matches `{select}`"))),
        }
        let is_terminal = io::stdin().is_terminal() && io::stdout().is_terminal();
        let waits = args.wait.is_some()
            || (is_terminal || args.claim.is_some())
                && !args.no_wait
                && program.is_none_or(Program::reports_start);
        if let Some(deploy) = preview.deploy.as_ref().filter(|_| has_machines) {
            if is_terminal || args.dry_run {
                print(&table(&deploy.machines, preview.matching, args.raid));
            }
            for effect in preview.effects.iter().filter(|_| !args.yes || args.dry_run) {
                print(&describe(effect));
            }
            for warning in &deploy.warnings {
                warn(describe(warning).trim_start());
            }
            let cause = match args.raid {
                true => "the volumes of target_raid_config replace the existing ones",
                false => "target_raid_config is not applied without --raid",
            };
            if !deploy.raid.is_empty() {
                let (cause, nodes) = (cause.to_owned(), deploy.raid.clone());
                warn(describe(&wire::FailureCause { cause, nodes }).trim_start());
            }
        }
        distribution::warning(&image).inspect(|text| warn(text));
        let at_once = args
            .at_once
            .unwrap_or(wire::BulkRequest::new(String::new()).at_once);
        let mut pace = pace_of(&preview, at_once, args.failures);
        if !overwrites {
            pace.clear();
        } else if !pace.is_empty() && !waits {
            pace += "Without --wait, the next machine goes down before the new system is up.\n";
        }
        if args.dry_run && !pace.is_empty() {
            print(pace.trim_end());
        }
        let question = pace + &question(&preview, args.overwrite, args.keep_data);
        let request = wire::DeployRequest {
            image,
            checksum: args.checksum,
            ssh_keys: keys,
            first_boot: args.first_boot.map(|name| match name.as_str() {
                "ignition" => wire::FirstBoot::Ignition,
                _ => wire::FirstBoot::CloudInit,
            }),
            overwrite: args.overwrite,
            dry_run: args.dry_run,
            detach: args.detach,
            canary: args.canary,
            user_data,
            raid: args.raid,
            keep_data: args.keep_data,
            kexec: args.kexec,
            mirror: args.mirror,
            network,
            wait_minutes: waits.then(|| args.wait.flatten().unwrap_or(WAIT_MINUTES)),
        };
        // Without a question too, no machine is deployed that the preview has not checked.
        let digest = Some(preview.digest.clone());
        let body = |dry_run| {
            let usual = wire::BulkRequest::new(select.clone());
            wire::BulkRequest {
                digest: digest.clone(),
                as_of: Some(preview.as_of),
                failures: args.failures,
                at_once,
                deploy: Some(wire::DeployRequest {
                    dry_run,
                    ..request.clone()
                }),
                ..usual
            }
        };
        let path = format!("{PATH}?progress=true&widen={}", args.at_once.is_none());
        if has_machines && !args.yes && !args.dry_run {
            // Some warnings need the image, and would come too late for an instance.
            if overwrites && preview.active > 0 && io::stdin().is_terminal() {
                print("comparing the image with the machines");
                for report in self.reports_of(&path, &body(true), print).await?.0 {
                    print(&describe(&report));
                }
            }
            self.confirm(&question, Scope::Preview(digest.clone()))?;
        }
        if has_machines {
            print("downloading and verifying the image");
        }
        let of_summary = if args.claim.is_some() {
            Output::text(print)
        } else {
            out
        };
        let result = self.run_bulk(&path, &body(args.dry_run), of_summary).await;
        if let Some(name) = args.claim.as_ref().filter(|_| result.is_ok()) {
            let node = self.claimed(&select).await?;
            let node =
                node.ok_or_else(|| ClientError::new(format!("the claim {name} has ended")))?;
            out.result(&json!({"claim": name, "name": node.name, "address": node.address}));
        }
        if args.dry_run {
            print("nothing was changed");
        } else if result.is_err() && (!overwrites || select.contains("image!=")) {
            print("The same command continues, and leaves finished machines alone.");
        } else if result.is_err() && preview.matching > 1 {
            print(
                "To continue without reinstalling the finished machines, add the filter `image!=FILE` with the file name of the image.",
            );
        }
        result
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_question_says_what_is_lost() {
        let of = |matching, active| wire::BulkPreview {
            matching,
            active,
            powered_on: active,
            ..Default::default()
        };
        let (preview, all) = (of(3, 2), of(1, 1));
        assert!(!question(&all, false, false).contains("Erase"));
        assert!(question(&preview, true, false).ends_with("DESTROYING 2 instances?"));
        assert!(
            question(&preview, false, false)
                .contains("Running: 2. With an instance, which is not overwritten: 2.")
        );
    }

    #[test]
    fn a_private_or_huge_key_file_is_refused_without_its_content() {
        let folder = tempfile::tempdir().unwrap();
        let read = |content: &[u8]| {
            let path = folder.path().join("key");
            std::fs::write(&path, content).unwrap();
            read_keys(&path).map_err(|error| error.to_string())
        };
        let error = read(b"-----BEGIN OPENSSH PRIVATE KEY-----\nc2VjcmV0\n").unwrap_err();
        assert!(error.ends_with("key.pub") && !error.contains("c2VjcmV0"));
        assert!(read(&[b'a'; 40_000]).unwrap_err().contains("32 KiB"));
        assert_eq!(read(b"\xff\xfes\0s\0h\0").unwrap(), "ssh");
    }

    #[test]
    fn only_the_comment_of_a_key_can_have_another_encoding() {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, b"#cloud-config\npassword: caf\xe9\n").unwrap();
        let error = read_user_data(file.path()).unwrap_err().to_string();
        assert!(error.contains("line 2 is not text in UTF-8") && !error.contains("password"));
        assert!(read_keys(file.path()).is_ok());
        std::fs::write(&file, "\u{feff}password: café").unwrap();
        assert_eq!(read_user_data(file.path()).unwrap(), "password: café");
    }
}
