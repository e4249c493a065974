//! `baton rack`: lists the racks, and assigns nodes to them.

use super::ClientError;
use super::args::ReportArgs;
use super::status::{cells, columns};
use crate::args::selector;
use baton_admin_types as wire;
use baton_admin_types::Impact;
use clap::Subcommand;

/// `baton rack`
#[derive(Debug, Subcommand)]
pub enum RackCommand {
    /// List the racks, with the number of machines in each rack. This is the default.
    List(ReportArgs),
    /// Assign the selected nodes to a rack.
    Set {
        /// The conductor and the output format.
        #[command(flatten)]
        report: ReportArgs,
        /// Name of the rack.
        rack: String,
        /// Node names, patterns and filters, such as `node[01-40]` or `10.1.3.0/26`.
        #[arg(required = true, value_name = "SELECTOR")]
        select: Vec<String>,
    },
    /// Remove the rack assignment of the selected nodes. baton then groups these nodes by the IP
    /// address blocks of their BMCs.
    Unset {
        /// The conductor and the output format.
        #[command(flatten)]
        report: ReportArgs,
        /// Node names, patterns and filters, such as `rack=r12`.
        #[arg(required = true, value_name = "SELECTOR")]
        select: Vec<String>,
    },
}

fn table(wire::Racks { racks }: &wire::Racks) -> String {
    let mut rows = vec![cells![
        "NAME",
        "NODES",
        "ON",
        "OFF",
        "QUEUED",
        "ATTENTION",
        "WATTS",
        "METERED"
    ]];
    for one in racks {
        rows.push(cells![
            one.name,
            one.nodes,
            one.on,
            one.off,
            one.queued,
            one.attention,
            one.watts,
            one.metered
        ]);
    }
    columns(&rows)
}

impl RackCommand {
    pub(super) async fn run(self) -> Result<String, ClientError> {
        let (report, rack, select) = match self {
            Self::List(ReportArgs { admin, form }) => {
                let operator = admin.operator()?;
                return operator
                    .report("/admin/v1/racks", form.is_json(), table)
                    .await;
            }
            Self::Set {
                report,
                rack,
                select,
            } => (report, Some(rack), select),
            Self::Unset { report, select } => (report, None, select),
        };
        let select = selector(&select, Impact::Changes)?;
        let body = wire::RackRequest {
            select: select.clone(),
            digest: None,
            rack,
        };
        let operator = report.admin.operator()?;
        operator
            .warn_of_patterns(&select, &baton_terminal::output::warn)
            .await;
        let result: wire::RackAssigned = operator.call("/admin/v1/racks/assign", &body).await?;
        let text = match (result.nodes, &result.rack) {
            (0, _) => return Err(ClientError::new(format!("no node matches `{select}`"))),
            (nodes, Some(rack)) => format!("{nodes} nodes are in rack {rack}"),
            (nodes, None) => format!("{nodes} nodes are in the address blocks of their BMCs"),
        };
        Ok(report.form.either(&result, text))
    }
}
