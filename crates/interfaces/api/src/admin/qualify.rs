//! `POST /admin/v1/nodes/{node}/qualify`: tests one machine for what baton relies on (ADR 61).

use super::caller::Caller;
use super::error::AdminError;
use super::operations;
use super::rights::SET_POWER;
use super::typed::{JsonBody, Lines};
use axum::extract::Path;
use baton_admin_types::{QualifyLine, QualifyRequest};
use baton_fleet::qualify::{Options, Qualifier};
use baton_model::qualification::Level;
use baton_model::rollout::Counts;
use futures_util::stream::poll_fn;
use std::sync::Arc;
use tokio::sync::watch;

/// Returns what qualifies machines for this caller.
pub(super) fn qualifier(caller: Caller) -> Qualifier {
    let admin = Arc::clone(&caller.admin);
    Qualifier {
        backend: Arc::new(caller),
        machines: Arc::clone(&admin.ports.machines),
        me: admin.ports.cluster.report().me,
        claims: Arc::clone(&admin.qualifications),
    }
}

pub(super) async fn start(
    Path(ident): Path<String>,
    caller: Caller,
    body: JsonBody<QualifyRequest>,
) -> Result<Lines<QualifyLine>, AdminError> {
    let request = body.parse(r#"{"level": "read"}"#)?;
    let options = Options::parse(&request).map_err(AdminError::bad)?;
    let admin = &caller.admin;
    admin.ports.proposer.barrier().await?;
    let node = admin.node(&ident)?;
    caller.check("baremetal:node:update:driver_info", &node)?;
    if options.level > Level::Read {
        caller.check(SET_POWER, &node)?;
        caller.check("baremetal:node:set_provision_state", &node)?;
    }
    let admitted = qualifier(caller.clone()).admit(node.id, options).await;
    let (qualification, mut lines) = admitted.map_err(|failure| {
        let (name, cause) = (node.label(), failure.text.trim_end_matches('.'));
        AdminError::conflict(format!("Node {name} cannot be qualified: {cause}."))
    })?;
    let (progress, counts) = watch::channel(Counts {
        total: 1,
        running: 1,
        ..Counts::default()
    });
    operations::register(&caller, "qualify", counts, false);
    tokio::spawn(async move {
        qualification.await;
        drop(progress);
    });
    Ok(Lines::of(poll_fn(move |context| lines.poll_recv(context))))
}
