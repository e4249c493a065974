//! The passwords of all BMCs change while clients send power requests. For half of the nodes the
//! password changes first in baton, and for the other half first on the BMC.

use super::script::{Nodes, Script, expect};
use crate::workload::ClientRequest;
use baton_model::json::Json;
use baton_model::node::edit::NodeEdit;
use baton_model::node::record::NodeRecord;
use std::collections::BTreeMap;

const NEW_PASSWORD: &str = "rotated";

/// The most logins that one BMC is allowed to refuse. Two refusals are expected, in either of two
/// ways:
/// - one login with the new password, and one with the previous password;
/// - one login with the previous password, and one more when a client's request makes baton try
///   again.
///
/// A third is allowed because a conductor can be killed before it has recorded a refusal.
const REFUSED_MAX: usize = 3;

/// The time for baton to notice that a BMC has the new password. It is enough for two checks of
/// whether the previous password still works, and for one takeover by another conductor.
const NOTICED_WITHIN_MS: u64 = 12_000;

fn change_in_baton(script: &mut Script<'_>, nodes: &Nodes) -> Result<(), String> {
    let addresses = BTreeMap::from_iter(script.world.workload.nodes().to_vec());
    let edit = |node| {
        let address = addresses.get(&node).cloned().unwrap_or_default();
        let info = format!(
            r#"{{"ipmi_address":"{address}","ipmi_username":"admin","ipmi_password":"{NEW_PASSWORD}"}}"#
        );
        ClientRequest::Edit(NodeEdit::DriverInfo(Json::parse(&info).unwrap_or_default()))
    };
    script.request_until(nodes, edit, |node| {
        node.driver_info.text().contains(NEW_PASSWORD)
    })
}

fn change_on_bmcs(script: &Script<'_>, nodes: &Nodes) {
    for address in script.addresses(nodes) {
        script.world.farm().set_password(&address, NEW_PASSWORD);
    }
}

pub(super) fn run(script: &mut Script<'_>) -> Result<(), String> {
    let (baton_first, bmc_first) = (script.every(2, 0), script.every(2, 1));
    (script.world.clients_work, script.kills) = (true, true);
    change_on_bmcs(script, &bmc_first);
    change_in_baton(script, &baton_first)?;
    script.pass(20_000);
    script.world.clients_work = false;
    script.wait_until("the previous passwords are in use", |script| {
        let is_busy = script.recorded(NodeRecord::is_locked);
        let relying = script.recorded(|node| node.relies_on_previous_password().is_some());
        relying == baton_first && is_busy.is_empty()
    })?;

    change_on_bmcs(script, &baton_first);
    change_in_baton(script, &bmc_first)?;
    script.stop_kills();
    script.pass(NOTICED_WITHIN_MS);
    let none = Nodes::new();
    let open = script.recorded(|node| node.logins.is_some() || node.maintenance);
    expect("without the new password", &open, &none)?;
    let faulted = script.ever(|node| node.fault.is_some() || node.login_refused.is_some());
    expect("not managed for a while", &(&faulted & &baton_first), &none)?;
    for machine in script.world.farm().machines() {
        let (node, account) = (machine.node, machine.account);
        if account.locked_at.is_some() || account.refused > REFUSED_MAX {
            return Err(format!("the BMC of {node} has {account:?}"));
        }
    }
    script.pass(10_000);
    script.pass_without_writes(7_000)
}
