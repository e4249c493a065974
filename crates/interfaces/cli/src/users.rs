//! `baton user`: the people and programs that can log in at all conductors.

use super::args::ReportArgs;
use super::status::{cells, columns};
use super::{ClientError, parse};
use crate::screen::Scope;
use baton_admin_types::{self as wire, Role};
use clap::Subcommand;
use hyper::Method;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use std::time::Duration;

const USERS: &str = "/admin/v1/users";

/// `baton user`
#[derive(Debug, Subcommand)]
pub enum UserCommand {
    /// List the users of `baton user add` and of the `htpasswd` file. Users of Keystone are not
    /// listed. This is the default.
    List(ReportArgs),
    /// Add a user for a person or a program, and print the user's token. The token is also the
    /// user's password.
    #[command(alias = "create")]
    Add {
        /// The conductor and the output format.
        #[command(flatten)]
        report: ReportArgs,
        /// Name of the user, which appears in the node history and the audit log.
        name: String,
        /// The role, which decides what the user may do.
        #[arg(long, value_parser = Role::ALL.map(Role::as_str))]
        role: String,
        /// Replace the token and the role of an existing user. The old token stops working.
        #[arg(long)]
        replace: bool,
        /// The token stops working after this time, such as `12h` or `30d`. Default: never.
        #[arg(long, value_name = "TIME", value_parser = baton_model::duration::parse)]
        expires: Option<Duration>,
        /// Limit the role to the nodes whose `owner` or `lessee` is this project. The user can then
        /// use only Ironic's API. Default with `--replace`: the user's project.
        #[arg(long, value_name = "NAME")]
        project: Option<String>,
    },
    /// Delete a user. The user's token or password stops working, the user's running commands
    /// begin no further machine, and the user's rollouts pause.
    #[command(alias = "remove", alias = "delete")]
    Revoke {
        /// The conductor and the output format.
        #[command(flatten)]
        report: ReportArgs,
        /// Name of the user.
        name: String,
        /// Skip the confirmation prompt. Required if standard input is not a terminal.
        #[arg(long, short)]
        yes: bool,
    },
}

fn table(wire::Users { users, file_users }: &wire::Users) -> String {
    let row = |user: &wire::User, issued: &str| {
        cells![
            user.name,
            user.role.as_str(),
            issued,
            user.expires_at,
            user.project
        ]
    };
    let mut rows = vec![cells!["NAME", "ROLE", "ISSUED", "EXPIRES", "PROJECT"]];
    rows.extend(users.iter().map(|user| row(user, &user.issued_at)));
    rows.extend(file_users.iter().map(|user| row(user, "(htpasswd)")));
    columns(&rows)
}

impl UserCommand {
    pub(super) async fn run(self) -> Result<String, ClientError> {
        match self {
            Self::List(ReportArgs { admin, form }) => {
                admin.operator()?.report(USERS, form.is_json(), table).await
            }
            Self::Add {
                report,
                name,
                role,
                replace,
                expires,
                project,
            } => {
                let request = wire::UserRequest {
                    name,
                    role: Role::named(&role),
                    replace,
                    project,
                    expires_in_s: expires.map(|time| time.as_secs().try_into().unwrap_or(u32::MAX)),
                };
                let added: wire::UserAdded = report.admin.operator()?.call(USERS, &request).await?;
                added
                    .warnings
                    .iter()
                    .for_each(|text| baton_terminal::output::warn(text));
                Ok(report.form.either(&added, added.token.clone()))
            }
            Self::Revoke { report, name, yes } => {
                let operator = report.admin.operator()?;
                if !yes {
                    // The response names the site.
                    operator.get(USERS).await?;
                    let question = format!("Revoke the token of {name}?");
                    if !matches!(operator.ask(&question, Scope::Named), Some(Ok(_))) {
                        return Err(ClientError::new(
                            "nothing was changed; confirm, or give --yes",
                        ));
                    }
                }
                let path = format!("{USERS}/{}", utf8_percent_encode(&name, NON_ALPHANUMERIC));
                let revoked = operator.request(Method::DELETE, &path, None).await?;
                let mut text = format!("revoked {name}");
                for id in parse::<wire::User>(&revoked)?.paused_rollouts {
                    text +=
                        &format!("\npaused rollout {id}; `baton rollout resume {id}` continues it");
                }
                Ok(report.form.either(&revoked, text))
            }
        }
    }
}
