//! `baton password`: gives BMCs new passwords, or stores passwords that were changed elsewhere.
//! A conductor does both, from a file. New passwords are generated here, and are on the operator's
//! disk before anything is changed.

use super::args::{AdminArgs, FormatArgs, Output, names};
use super::status::{cells, display_text};
use super::{AdminClient, ClientError, enroll};
use crate::args::selector;
use crate::screen::Scope;
use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use baton_admin_types as wire;
use baton_admin_types::Impact;
use baton_inventory::write_csv;
use clap_complete::engine::ArgValueCompleter;
use futures_util::{StreamExt as _, stream};
use hyper::Method;
use serde_json::Value;
use std::collections::HashSet;
use std::fs::File;
use std::io::{self, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};

const PATH: &str = "/admin/v1/bulk/passwords";

/// Maximum number of BMCs that are asked for their password rules at once. Each takes a connection.
const READS_MAX: usize = 50;

/// Maximum number of accounts whose nodes one selector names. A selector has at most 2000 terms,
/// and the BMC of a chassis often has four nodes.
const ACCOUNTS_MAX: usize = 500;

/// The classes of characters, without those that look alike. Dell, HPE and Lenovo all accept these
/// symbols (ironcore-dev/metal-operator, `manufacturerPasswordConfigs`).
const CLASSES: [&str; 4] = [
    "ABCDEFGHJKLMNPQRSTUVWXYZ",
    "abcdefghijkmnopqrstuvwxyz",
    "23456789",
    "-_+!@",
];

/// `baton password`
#[derive(Debug, clap::Subcommand)]
pub enum PasswordCommand {
    /// Replace the BMC passwords of the selected machines. The old passwords stop working.
    Rotate {
        /// The conductor to connect to.
        #[command(flatten)]
        admin: AdminArgs,
        /// Node names or patterns, such as `rack1-*` or `node[01-40]`, and filters, such as
        /// `rack=r12`. If several nodes share a BMC account, the selector must include all these
        /// nodes.
        #[arg(required = true, value_name = "SELECTOR", add = ArgValueCompleter::new(names))]
        select: Vec<String>,
        /// Generate a password for each BMC account. baton writes the passwords to this new CSV
        /// file before it changes any BMC.
        #[arg(long, value_name = "FILE", required_unless_present_any = ["from", "dry_run"])]
        save: Option<PathBuf>,
        /// Take the new passwords from this file. To continue an interrupted rotation, give the
        /// file that `--save` has written.
        #[arg(long, value_name = "FILE", conflicts_with_all = ["save", "length"])]
        from: Option<PathBuf>,
        /// Length of the generated passwords. At most 16 over IPMI. Default: 16, or the nearest
        /// length that a Redfish BMC allows.
        #[arg(long, value_name = "N", value_parser = clap::value_parser!(u8).range(8..=32))]
        length: Option<u8>,
        /// Skip the confirmation prompt, which appears for more than one machine. There is no
        /// prompt if standard input is not a terminal.
        #[arg(long, short)]
        yes: bool,
        /// Number of failed machines to tolerate. After one more failure, baton skips the remaining
        /// machines.
        #[arg(long, value_name = "N", default_value_t = 5)]
        failures: usize,
        /// The preview and the concurrency.
        #[command(flatten)]
        run: RunArgs,
    },
    /// Store BMC passwords that were changed outside baton, and test each password.
    Set {
        /// The conductor to connect to.
        #[command(flatten)]
        admin: AdminArgs,
        /// File in a format that `baton enroll` reads. Each row has a password, and the name of a
        /// node or the address of the node's BMC.
        file: PathBuf,
        /// The preview and the concurrency.
        #[command(flatten)]
        run: RunArgs,
    },
}

/// The options of both commands.
#[derive(Debug, clap::Args)]
#[group(skip)]
pub struct RunArgs {
    /// List the BMC accounts with their machines, and change nothing.
    #[arg(long)]
    dry_run: bool,
    /// Maximum number of machines in progress at the same time.
    #[arg(long, value_name = "N", default_value_t = 50)]
    at_once: usize,
    #[command(flatten)]
    form: FormatArgs,
}

/// Generates a password that begins with a letter, so that a spreadsheet keeps it as text. It has
/// all classes of characters and no character twice in a row, which some BMCs demand.
fn generate(length: usize) -> Result<String, ClientError> {
    let alphabet = CLASSES.concat().into_bytes();
    let source = baton_config::tls::provider().secure_random;
    loop {
        let mut random = [0_u8; 64];
        let filled = source.fill(&mut random);
        filled.map_err(|_| ClientError::new("the system provides no random numbers"))?;
        // The few values beyond the alphabet are dropped, so all characters are equally likely.
        let drawn = random
            .iter()
            .filter_map(|byte| alphabet.get(usize::from(byte % 64)));
        let mut drawn: Vec<char> = drawn.copied().map(char::from).collect();
        drawn.dedup();
        let password: String = drawn.into_iter().take(length).collect();
        let has = |class: &&str| password.contains(|c| class.contains(c));
        if password.len() == length
            && password.starts_with(char::is_alphabetic)
            && CLASSES.iter().all(has)
        {
            return Ok(password);
        }
    }
}

/// Returns the length nearest to 16, the most that is safe over IPMI, that a Redfish account
/// service allows. A limit outside the range of `--length` is ignored: 0 can mean none.
fn allowed_length(service: &Value) -> u8 {
    let limit = |key: &str| {
        let limit = u8::try_from(service[key].as_u64()?).ok();
        limit.filter(|limit| (8..=32).contains(limit))
    };
    let length = limit("MinPasswordLength").unwrap_or(0).max(16);
    length.min(limit("MaxPasswordLength").unwrap_or(u8::MAX))
}

/// Returns CSV with a row for each node, and a new password for each account of a preview.
fn generate_file(accounts: &[wire::BmcAccount], lengths: Vec<u8>) -> Result<String, ClientError> {
    let (mut rows, mut listed) = (Vec::new(), HashSet::new());
    for (account, length) in accounts.iter().zip(lengths) {
        let (username, password) = (&account.username, generate(length.into())?);
        for node in &account.nodes {
            // A list of machines names each BMC only once.
            let bmc = Some(account.bmc.clone()).filter(|bmc| listed.insert(bmc.clone()));
            let bmc = bmc.unwrap_or_default();
            rows.push(vec![
                node.to_string(),
                bmc,
                username.clone(),
                password.clone(),
            ]);
        }
    }
    rows.sort();
    Ok(write_csv(&["name", "bmc", "username", "password"], &rows))
}

/// Creates a file that only its owner can read, and that survives a power failure.
pub(crate) fn create_private(path: &Path, text: &str) -> io::Result<File> {
    let mut options = File::options();
    let mut file = options
        .write(true)
        .create_new(true)
        .mode(0o600)
        .open(path)?;
    file.write_all(text.as_bytes())?;
    file.sync_all()?;
    let absolute = std::path::absolute(path)?;
    File::open(absolute.parent().unwrap_or(&absolute))?.sync_all()?;
    Ok(file)
}

/// Appends the rows of the CSV `new` to a file with the content `saved`. A file with other columns
/// is the operator's own, and stays as it is.
fn extend(path: &Path, saved: &[u8], new: &str) -> io::Result<()> {
    let (header, rows) = new.split_at(new.find('\n').map_or(0, |end| end + 1));
    if rows.is_empty() || !saved.starts_with(header.as_bytes()) {
        return Ok(());
    }
    let mut file = File::options().append(true).open(path)?;
    let start = if saved.ends_with(b"\n") { "" } else { "\n" };
    file.write_all(format!("{start}{rows}").as_bytes())?;
    file.sync_all()
}

/// Returns the content of a file in base64.
fn read(path: &Path) -> Result<String, ClientError> {
    enroll::read(path).map(|bytes| BASE64_STANDARD.encode(bytes))
}

/// Prints the accounts of a preview.
fn print_accounts(preview: &wire::PasswordPreview, print: &dyn Fn(&str)) {
    let accounts = &preview.accounts;
    for account in accounts {
        let nodes: Vec<String> = account.nodes.iter().map(display_text).collect();
        let [user, bmc] = cells![account.username, account.bmc];
        print(&format!("{user}@{bmc}: {}", nodes.join(" ")));
    }
    print_rejected(preview, print);
    let count = accounts.len();
    print(&format!("{count} BMC accounts; nothing was changed"));
}

/// Prints the nodes and rows of a preview that would be left alone.
fn print_rejected(preview: &wire::PasswordPreview, print: &dyn Fn(&str)) {
    for rejected in &preview.rejected {
        let parts = [
            rejected.place.as_deref().unwrap_or_default(),
            &rejected.node,
            &rejected.error,
        ];
        let parts = parts.into_iter().filter(|part| !part.is_empty());
        print(&parts.collect::<Vec<_>>().join(": "));
    }
}

/// Asks for confirmation of a rotation of more than one machine, and returns the digest for the
/// request.
fn review(
    operator: &AdminClient,
    preview: &wire::PasswordPreview,
    yes: bool,
    print: &dyn Fn(&str),
) -> Result<Option<String>, ClientError> {
    let accounts = &preview.accounts;
    let machines: usize = accounts.iter().map(|one| one.nodes.len()).sum();
    let left = match preview.rejected.len() {
        0 if machines == 0 => return Err(ClientError::new("no node matches the selector")),
        0 => String::new(),
        count => format!("; {count} more cannot be changed, see --dry-run"),
    };
    let count = accounts.len();
    let question = format!("new passwords: {machines} machines, {count} BMC accounts{left}?");
    if machines == 0 {
        print_rejected(preview, print);
        Err(ClientError::new("nothing was changed"))
    } else if machines == 1 || yes {
        Ok(None)
    } else {
        operator.confirm(&question, Scope::Preview(preview.digest.clone()))
    }
}

impl PasswordCommand {
    pub(super) async fn run(
        self,
        print: &dyn Fn(&str),
        warn: &dyn Fn(&str),
    ) -> Result<(), ClientError> {
        let (admin, run, mut body) = match &self {
            Self::Rotate {
                admin,
                select,
                from,
                failures,
                run,
                ..
            } => {
                let (select, file) = (
                    selector(select, Impact::Changes)?,
                    from.as_deref().map(read).transpose()?,
                );
                let body = wire::PasswordRequest {
                    action: wire::PasswordAction::Rotate,
                    select: Some(select),
                    file,
                    at_once: run.at_once,
                    failures: *failures,
                    digest: None,
                };
                (admin, run, body)
            }
            Self::Set { admin, file, run } => {
                // Each BMC that refuses its password is a result, and no reason to stop.
                let body = wire::PasswordRequest {
                    action: wire::PasswordAction::Set,
                    select: None,
                    file: Some(read(file)?),
                    at_once: run.at_once,
                    failures: u32::MAX as usize,
                    digest: None,
                };
                (admin, run, body)
            }
        };
        let (operator, out) = (admin.operator()?, run.form.output(print));
        let print = out.print;
        let preview: wire::PasswordPreview =
            operator.call(&format!("{PATH}/preview"), &body).await?;
        for warning in &preview.warnings {
            warn(&display_text(warning));
        }
        if run.dry_run {
            print_accounts(&preview, print);
            out.result(&preview);
            return Ok(());
        }
        let Self::Rotate {
            save,
            length,
            yes,
            run,
            ..
        } = self
        else {
            return operator.run_bulk(PATH, &body, out).await;
        };
        body.digest = review(&operator, &preview, yes, print)?;
        let Some(path) = save else {
            return operator.run_bulk(PATH, &body, out).await;
        };
        let (name, accounts) = (path.display(), &preview.accounts);
        let lengths = operator.lengths(accounts, length, run.at_once).await;
        let file = generate_file(accounts, lengths)?;
        let failed = format!("could not create {name}; nothing was changed");
        create_private(&path, &file).map_err(ClientError::because(failed))?;
        print(&format!(
            "{name} has the new passwords; after an interruption, continue with `--from {name}`"
        ));
        body.file = BASE64_STANDARD.encode(file).into();
        operator.run_bulk(PATH, &body, out).await
    }
}

impl AdminClient {
    /// Returns the length of the password for each account: `length`, or one that its BMC allows.
    async fn lengths(
        &self,
        accounts: &[wire::BmcAccount],
        length: Option<u8>,
        at_once: usize,
    ) -> Vec<u8> {
        let lengths = stream::iter(accounts).map(async |account| {
            if let Some(length) = length {
                return length;
            }
            let node = display_text(&account.nodes.first());
            let path = format!("/admin/v1/nodes/{node}/redfish?path=/redfish/v1/AccountService");
            // IPMI has no such resource, and the rotation reports any other error.
            let service = self.ask_bmc(Method::GET, &path, Value::Null).await;
            allowed_length(&service.unwrap_or_default())
        });
        lengths
            .buffered(at_once.clamp(1, READS_MAX))
            .collect()
            .await
    }

    /// Rotates the passwords of those of `nodes` whose BMCs demand it. Takes the passwords from the
    /// file at `path`, after it has added those that the file lacks.
    pub(super) async fn rotate_expired(
        &self,
        nodes: &HashSet<&str>,
        path: &Path,
        length: Option<u8>,
        print: &dyn Fn(&str),
    ) -> Result<(), ClientError> {
        let mut body = wire::PasswordRequest {
            action: wire::PasswordAction::Rotate,
            select: Some("login=expired".to_owned()),
            file: None,
            at_once: READS_MAX,
            failures: u32::MAX as usize,
            digest: None,
        };
        let mut preview: wire::PasswordPreview =
            self.call(&format!("{PATH}/preview"), &body).await?;
        preview.rejected.retain(|one| nodes.contains(&*one.node));
        print_rejected(&preview, print);
        let mut accounts = preview.accounts;
        accounts.retain(|one| one.nodes.iter().any(|node| nodes.contains(&**node)));
        if accounts.is_empty() {
            return Ok(());
        }
        let selectors = accounts.chunks(ACCOUNTS_MAX).map(|accounts| {
            let nodes = accounts.iter().flat_map(|one| &one.nodes);
            nodes.map(|node| &**node).collect::<Vec<_>>().join(" ")
        });
        let selectors: Vec<String> = selectors.collect();

        let saved = path.exists().then(|| enroll::read(path)).transpose()?;
        let rows = saved.as_deref().map(baton_inventory::read_with_repeats);
        let (name, rows) = (path.display(), rows.transpose());
        let rows = rows.map_err(ClientError::because(format!("could not read {name}")))?;
        let rows = rows.into_iter().flat_map(|file| file.rows);
        let listed: HashSet<String> = rows.filter_map(|row| row.machine.ok()?.name).collect();
        accounts.retain(|one| !one.nodes.iter().any(|node| listed.contains(&**node)));
        let new = generate_file(&accounts, self.lengths(&accounts, length, READS_MAX).await)?;
        let written = match saved {
            None => create_private(path, &new).map(drop),
            Some(saved) => extend(path, &saved, &new),
        };
        let failed = format!("could not write {name}; no password was changed");
        written.map_err(ClientError::because(failed))?;
        print(&format!("{name} has the new passwords; keep it"));
        body.file = Some(read(path)?);
        let mut result = Ok(());
        for select in selectors {
            body.select = Some(select);
            result = result.and(self.run_bulk(PATH, &body, Output::text(print)).await);
        }
        result
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;
    use std::os::unix::fs::PermissionsExt as _;

    #[test]
    fn generated_passwords_meet_the_rules_of_all_vendors() {
        assert!(CLASSES.concat().len() <= 64, "every character can be drawn");
        let mut seen = HashSet::new();
        for length in (8..=32).cycle().take(500) {
            let password = generate(length).expect("random numbers");
            let bytes = password.as_bytes();
            assert_eq!(bytes.len(), length);
            assert!(bytes[0].is_ascii_alphabetic());
            assert!(bytes.windows(2).all(|pair| pair[0] != pair[1]));
            for class in [
                u8::is_ascii_uppercase,
                u8::is_ascii_lowercase,
                u8::is_ascii_digit,
                u8::is_ascii_punctuation,
            ] {
                assert!(bytes.iter().any(class));
            }
            assert!(seen.insert(password));
        }
    }

    #[test]
    fn the_nodes_of_an_account_share_a_password_and_the_file_is_read_back() {
        let accounts = [
            json!({"bmc": "192.0.2.1", "username": "root", "nodes": ["a", "b"]}),
            json!({"bmc": "[2001:db8::1]:8443", "username": "=root", "nodes": ["c"]}),
        ];
        let file = generate_file(
            &accounts.map(|one| crate::parse(&one).unwrap()),
            vec![16, 12],
        )
        .expect("random numbers");
        let rows = baton_inventory::read(file.as_bytes()).expect("CSV").rows;
        let machines = rows.into_iter().map(|row| row.machine.expect("a machine"));
        let [a, b, c] = &machines.collect::<Vec<_>>()[..] else {
            panic!("three rows");
        };
        assert!(a.password == b.password && a.password != c.password);
        assert_eq!(c.password.as_ref().map(|one| one.expose().len()), Some(12));
        assert_eq!(c.username.as_deref(), Some("=root"));
    }

    #[test]
    fn only_plausible_limits_of_a_bmc_change_the_length() {
        for (min, max, length) in [
            (8, 12, 12),
            (8, 20, 16),
            (0, 0, 16),
            (20, 999, 20),
            (-1, 3, 16),
        ] {
            let service = json!({"MinPasswordLength": min, "MaxPasswordLength": max});
            assert_eq!(allowed_length(&service), length, "{service}");
        }
    }

    #[test]
    fn the_file_is_private_and_never_replaces_another() {
        let folder = tempfile::tempdir().expect("a directory");
        let path = folder.path().join("passwords.csv");
        create_private(&path, "first").expect("new");
        assert!(create_private(&path, "second").is_err());
        assert_eq!(std::fs::read_to_string(&path).expect("a file"), "first");
        let mode = path.metadata().expect("a file").permissions().mode();
        assert_eq!(mode & 0o777, 0o600);
    }
}
