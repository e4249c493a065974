//! `baton rack`: lists the racks, and assigns nodes to them.

use super::args::{AdminArgs, ReportArgs};
use super::status::{columns, fields};
use super::{ClientError, list};
use clap::Subcommand;
use serde_json::json;

const COLUMNS: [&str; 6] = ["name", "nodes", "on", "off", "queued", "attention"];

/// `baton rack`
#[derive(Debug, Subcommand)]
pub enum RackCommand {
    /// List the racks with the number of their machines. This is the default.
    List(ReportArgs),
    /// Assign the selected nodes to a rack.
    Set {
        /// The conductor.
        #[command(flatten)]
        admin: AdminArgs,
        /// Name of the rack.
        rack: String,
        /// Node names, patterns and filters, such as `node[01-40]` or `10.1.3.0/26`.
        #[arg(required = true, value_name = "SELECTOR")]
        select: Vec<String>,
    },
    /// Remove the rack assignment of the selected nodes. Each node is then grouped by the IP
    /// address block of its BMC instead.
    Unset {
        /// The conductor.
        #[command(flatten)]
        admin: AdminArgs,
        /// Node names, patterns and filters, such as `rack=r12`.
        #[arg(required = true, value_name = "SELECTOR")]
        select: Vec<String>,
    },
}

impl RackCommand {
    pub(super) async fn run(self) -> Result<String, ClientError> {
        let (admin, rack, select) = match self {
            Self::List(ReportArgs { admin, form }) => {
                let racks = admin.operator()?.get("/admin/v1/racks").await?;
                if form.is_json() {
                    return Ok(format!("{racks:#}"));
                }
                let mut rows = vec![COLUMNS.map(str::to_uppercase)];
                let racks = list(&racks["racks"]).iter();
                rows.extend(racks.map(|rack| fields(rack, COLUMNS)));
                return Ok(columns(&rows));
            }
            Self::Set {
                admin,
                rack,
                select,
            } => (admin, Some(rack), select.join(" ")),
            Self::Unset { admin, select } => (admin, None, select.join(" ")),
        };
        let body = json!({"select": select, "rack": rack});
        let operator = admin.operator()?;
        let response = operator.post("/admin/v1/racks/assign", body).await?;
        let nodes = &response["nodes"];
        match response["rack"].as_str() {
            _ if nodes == 0 => Err(ClientError::new(format!("no node matches `{select}`"))),
            Some(rack) => Ok(format!("{nodes} nodes are in rack {rack}")),
            None => Ok(format!(
                "{nodes} nodes are in the address blocks of their BMCs"
            )),
        }
    }
}
