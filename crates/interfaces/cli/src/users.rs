//! `baton user`: the people and programs that can log in at all conductors.

use super::ClientError;
use super::args::ReportArgs;
use super::screen::ask;
use super::status::{cells, columns};
use baton_admin_types::{self as wire, Role};
use clap::Subcommand;
use hyper::Method;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};

const USERS: &str = "/admin/v1/users";

/// `baton user`
#[derive(Debug, Subcommand)]
pub enum UserCommand {
    /// List the users that `baton user add` has created. Users of Keystone and of `htpasswd` files
    /// are not listed. This is the default.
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
    },
    /// Delete a user. The user's token stops working.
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

fn table(wire::Users { users }: &wire::Users) -> String {
    let mut rows = vec![cells!["NAME", "ROLE", "ISSUED"]];
    rows.extend(
        users
            .iter()
            .map(|user| cells![user.name, user.role.as_str(), user.issued_at]),
    );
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
            } => {
                let request = wire::UserRequest {
                    name,
                    role: Role::named(&role),
                    replace,
                };
                let added: wire::UserAdded = report.admin.operator()?.call(USERS, &request).await?;
                Ok(report.form.either(&added, added.token.clone()))
            }
            Self::Revoke { report, name, yes } => {
                if !yes && ask(&format!("Revoke the token of {name}?")) != Some(true) {
                    return Err(ClientError::new(
                        "nothing was changed; confirm, or give --yes",
                    ));
                }
                let path = format!("{USERS}/{}", utf8_percent_encode(&name, NON_ALPHANUMERIC));
                let revoked = report
                    .admin
                    .operator()?
                    .request(Method::DELETE, &path, None)
                    .await?;
                Ok(report.form.either(&revoked, format!("revoked {name}")))
            }
        }
    }
}
