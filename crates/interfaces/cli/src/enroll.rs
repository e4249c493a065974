//! `baton enroll`: sends a list of machines to a conductor, shows its preview, asks for
//! confirmation, and follows the enrollment.

use super::args::Output;
use super::screen::{ask_hidden, password_in};
use super::status::{cells, columns, display_text};
use super::{AdminClient, ClientError};
use crate::screen::Scope;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use baton_admin_types as wire;
use baton_admin_types::EnrollAction::{Create, Error, Unchanged, Update};
use baton_inventory::FILE_BYTES_MAX;
use baton_model::driver::redfish::parse_fingerprint;
use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io::{self, IsTerminal as _, Read as _};
use std::path::{Path, PathBuf};

/// The arguments of `baton enroll`.
#[derive(Debug, clap::Args)]
#[group(skip)]
pub struct EnrollArgs {
    /// A spreadsheet (CSV or XLSX) with the addresses of the BMCs, or an inventory file of Bifrost,
    /// TripleO, `baremetal create`, Ansible, Metal3, OpenShift, EKS Anywhere or NetBox.
    file: PathBuf,
    /// Show what would be done, and change nothing. No password is sent to a BMC.
    #[arg(long)]
    dry_run: bool,
    /// Skip the confirmation prompt, and trust the certificates of all new BMCs. A changed
    /// certificate still needs `--trust`.
    #[arg(long, short)]
    yes: bool,
    /// Trust the BMC certificate that has this SHA-256 fingerprint, even if baton has stored
    /// another certificate for the BMC. Can be repeated.
    #[arg(long, value_name = "SHA256", value_parser = fingerprint)]
    trust: Vec<String>,
    /// The BMC user for rows without a user. Without `--password-file`, baton asks for the password
    /// on the terminal.
    #[arg(long, value_name = "NAME")]
    username: Option<String>,
    /// File with the BMC password for rows without a password.
    #[arg(long, value_name = "FILE")]
    password_file: Option<PathBuf>,
    /// The rack for rows without a rack.
    #[arg(long, value_name = "NAME")]
    rack: Option<String>,
    /// Retry credentials that a BMC has refused before. Use this option after you have corrected
    /// the account on the BMC.
    #[arg(long)]
    retry_logins: bool,
    /// Read the hardware of enrolled machines from their Redfish BMCs again, for example after a
    /// network card was replaced. No machine is restarted.
    #[arg(long)]
    check_hardware: bool,
    /// Replace the password of each BMC that demands a new password. baton first writes each new
    /// password to this CSV file. baton reuses the passwords that are already in the file, so the
    /// same file continues an interrupted run.
    #[arg(long, value_name = "FILE")]
    new_passwords: Option<PathBuf>,
    /// Length of the passwords that `--new-passwords` generates. Default: 16, or the nearest length
    /// that the BMC allows.
    #[arg(long, value_name = "N", requires = "new_passwords", value_parser = clap::value_parser!(u8).range(8..=32))]
    password_length: Option<u8>,
}

fn fingerprint(text: &str) -> Result<String, &'static str> {
    let parsed = parse_fingerprint(text).map(String::from);
    parsed.ok_or("a SHA-256 has 64 hexadecimal digits")
}

impl EnrollArgs {
    fn password(&self) -> Result<Option<String>, ClientError> {
        if let Some(file) = &self.password_file {
            return password_in(file).map(Some);
        }
        let name = self.username.as_ref();
        Ok(name.and_then(|name| ask_hidden(&format!("BMC password of {name}:"))))
    }

    /// Asks for confirmation. Returns the certificates that new BMCs may have; `None` to cancel.
    fn review(
        &self,
        operator: &AdminClient,
        changing: &[&wire::EnrollMachine],
    ) -> Result<Option<BTreeSet<String>>, ClientError> {
        let mut trusted: BTreeSet<String> = self.trust.iter().cloned().collect();
        let shown = changing.iter().filter_map(|machine| untrusted(machine));
        let shown = shown.map(|certificate| display_text(&certificate.sha256));
        let mut new: BTreeSet<String> = shown.filter(|one| !trusted.contains(one)).collect();
        if !self.yes && !io::stdin().is_terminal() {
            if trusted.is_empty() && !new.is_empty() {
                return Err(ClientError::new(
                    "nothing was changed: without a terminal, the certificates above need --yes, or --trust SHA256 for each",
                ));
            }
            return Ok(operator.confirm("", Scope::Named).ok().map(|_| trusted));
        }
        let count = changing.len();
        let question = match new.len() {
            0 => format!("Enroll {count} machines?"),
            new => format!("Trust {new} certificates and enroll {count} machines?"),
        };
        trusted.append(&mut new);
        let is_confirmed = self.yes || matches!(operator.ask(&question, Scope::Named), Some(Ok(_)));
        Ok(is_confirmed.then_some(trusted))
    }
}

/// Reads the list of machines. It can be a pipe, so its size is not known beforehand.
pub(super) fn read(path: &Path) -> Result<Vec<u8>, ClientError> {
    let mut bytes = Vec::new();
    File::open(path)
        .and_then(|file| file.take(FILE_BYTES_MAX as u64 + 1).read_to_end(&mut bytes))
        .map_err(ClientError::because(format!(
            "could not read {}",
            path.display()
        )))?;
    if bytes.len() > FILE_BYTES_MAX {
        let (path, limit) = (path.display(), FILE_BYTES_MAX >> 20);
        let text = format!("{path} is larger than {limit} MiB; split it");
        return Err(ClientError::new(text));
    }
    Ok(bytes)
}

pub(super) fn untrusted(machine: &wire::EnrollMachine) -> Option<&wire::Certificate> {
    machine.certificate.as_ref().filter(|one| !one.trusted)
}

/// Formats the certificates that the user has to decide on, if there are any.
pub(super) fn certificates_text(machines: &[wire::EnrollMachine]) -> String {
    let mut rows = vec![cells!["BMC", "SHA-256", "SUBJECT"]];
    for machine in machines {
        rows.extend(untrusted(machine).map(|one| cells![machine.bmc, one.sha256, one.subject]));
    }
    match rows.len() {
        1 => String::new(),
        _ => format!(
            "\nNo known CA has issued these certificates:\n{}",
            columns(&rows)
        ),
    }
}

/// Formats the preview: the rows, the certificates to decide on, the errors and a summary.
fn preview_text(format: &str, machines: &[wire::EnrollMachine]) -> String {
    let mut rows = vec![cells!["PLACE", "NODE", "BMC", "PROTOCOL", "RACK", "ACTION"]];
    rows.extend(machines.iter().map(|one| {
        cells![
            one.place,
            one.node,
            one.bmc,
            one.protocol,
            one.rack,
            format!("{} {}", display_text(&one.action), one.changes.join(", ")).trim_end()
        ]
    }));
    let mut text = columns(&rows);
    let (mut notes, mut warnings) = (String::new(), BTreeMap::<_, Vec<_>>::new());
    for machine in machines {
        let [place, node] = cells![machine.place, machine.node];
        for difference in &machine.differences {
            notes.push_str(&format!("{place}: {node}: {difference}\n"));
        }
        match (&machine.error, &machine.warning) {
            (Some(error), _) if node == place => notes.push_str(&format!("{place}: {error}\n")),
            (Some(error), _) => notes.push_str(&format!("{place}: {node}: {error}\n")),
            (None, Some(text)) => warnings
                .entry(text)
                .or_default()
                .push(format!("{place}: {node}")),
            (None, None) => {}
        }
    }
    for (warning, rows) in warnings {
        notes.push_str(&match &rows[..] {
            [only] => format!("{only}: {warning}\n"),
            _ => format!("{} and {} more: {warning}\n", rows[0], rows.len() - 1),
        });
    }
    text.push_str(&certificates_text(machines));
    if !notes.is_empty() {
        text.push_str(&format!("\n{notes}"));
    }
    let [create, update, unchanged, error] = [Create, Update, Unchanged, Error]
        .map(|action| machines.iter().filter(|one| one.action == action).count());
    format!(
        "{text}\n{format}: {create} to create, {update} to update, {unchanged} unchanged, {error} with errors"
    )
}

impl AdminClient {
    pub(super) async fn preview_enrollment(
        &self,
        body: &wire::EnrollRequest,
    ) -> Result<(wire::EnrollHead, Vec<wire::EnrollMachine>), ClientError> {
        let (mut head, mut machines) = (None, Vec::new());
        let on_line = |line| match line {
            wire::EnrollLine::Head(first) => head = Some(first),
            wire::EnrollLine::Machine(machine) => machines.push(*machine),
            wire::EnrollLine::Other(_) => {}
        };
        let path = "/admin/v1/enroll/preview";
        let response = self.client.post_for_lines(path, body, on_line).await;
        let (status, refusal) =
            response.map_err(ClientError::because(&self.unreachable_message))?;
        self.checked(status, refusal)?;
        let head = head
            .filter(|head| head.total == machines.len())
            .ok_or_else(|| ClientError::new("the conductor has sent an incomplete preview"))?;
        Ok((head, machines))
    }

    pub(super) async fn enroll(
        &self,
        args: &EnrollArgs,
        out: Output<'_>,
        warn: &dyn Fn(&str),
    ) -> Result<(), ClientError> {
        let print = out.print;
        let mut body = wire::EnrollRequest {
            file: STANDARD.encode(read(&args.file)?),
            username: args.username.clone(),
            password: args.password()?,
            rack: args.rack.clone(),
            trust: Vec::new(),
            trust_changed: args.trust.clone(),
            retry_logins: args.retry_logins,
            check_hardware: args.check_hardware,
            logins_only: false,
            rows: None,
            lines: true,
            as_of: None,
        };
        let (head, machines) = self.preview_enrollment(&body).await?;
        for warning in &head.warnings {
            warn(&display_text(warning));
        }
        print(&preview_text(&head.format, &machines));

        let is_changing = |one: &&wire::EnrollMachine| !matches!(one.action, Unchanged | Error);
        let changing: Vec<_> = machines.iter().filter(is_changing).collect();
        if args.dry_run || (changing.is_empty() && args.new_passwords.is_none()) {
            out.result(&serde_json::json!({"machines": machines}));
            let failed = machines.iter().filter(|one| one.action == Error);
            return match (failed.count(), machines.len()) {
                (0, _) => Ok(()),
                (failed, all) => Err(ClientError::new(format!(
                    "{failed} of {all} machines cannot be enrolled"
                ))),
            };
        }
        let trusted = args.review(self, &changing)?;
        let trusted = trusted.ok_or_else(|| ClientError::new("cancelled; nothing was changed"))?;
        body.trust = Vec::from_iter(trusted);
        body.as_of = Some(head.as_of);
        let (path, mut rotated) = ("/admin/v1/enroll", Ok(()));
        if let Some(file) = &args.new_passwords {
            // The last request reports the rows that still fail.
            body.logins_only = true;
            print("logging in to find the BMCs that demand a new password");
            self.follow_bulk(path, &body, &|_| {}).await?;
            (body.logins_only, body.retry_logins) = (false, false);
            let valid = machines.iter().filter(|one| one.action != Error);
            let nodes = valid.map(|one| one.node.as_str()).collect();
            let rotation = self.rotate_expired(&nodes, file, args.password_length, print);
            rotated = rotation.await;
        }
        let enrolled = self.run_bulk(path, &body, out).await;
        rotated.and(enrolled)
    }
}
