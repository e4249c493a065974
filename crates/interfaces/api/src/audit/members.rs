//! Writes a line to the audit log for each conductor that joins or leaves. A join is no API call.

use super::AuditLog;
use baton_model::port::cluster::ClusterStatus;
use serde_json::json;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

/// A conductor needs longer to join, get the records and leave again.
const INTERVAL: Duration = Duration::from_millis(250);

/// Never returns.
pub(crate) async fn log_members(log: Option<Arc<AuditLog>>, cluster: Arc<dyn ClusterStatus>) {
    let Some(log) = log else {
        return std::future::pending().await;
    };
    let members = || {
        let all = cluster.report().members.into_iter();
        BTreeSet::from_iter(all.map(|member| (member.id, member.host, member.address)))
    };
    let mut known = members();
    loop {
        tokio::time::sleep(INTERVAL).await;
        let now = members();
        // A new member learns of the others only now.
        if !known.is_empty() {
            for (method, changed) in [("LEAVE", &known - &now), ("JOIN", &now - &known)] {
                for (_, host, address) in changed {
                    let path = format!("/admin/v1/conductors/{host}");
                    let line = json!({"from": address, "method": method, "path": path});
                    let line = line.as_object().cloned().unwrap_or_default();
                    let written = log.after(line, &Default::default());
                    written.await;
                }
            }
        }
        known = now;
    }
}
