//! The rules for [`Logins`]. When the BMC password in `driver_info` is changed, the node keeps the
//! previous password, in case the BMC does not accept the new one yet. This module decides when the
//! previous password is kept, and when it is dropped.

use crate::driver::passwords::is_same_target;
use crate::hardware::PowerInterface;
use crate::ids::{LogIndex, WallMs};
use crate::json::Json;
use crate::node::logins::{LoginReport, Logins, PreviousPassword, Stage};
use crate::node::provision::ProvisionState;
use crate::node::record::NodeRecord;
use serde_json::{Map, Value};

/// The `driver_info` keys that identify a BMC.
const ADDRESSES: [&str; 3] = ["ipmi_address", "ipmi_port", "redfish_address"];

fn store(node: &mut NodeRecord, logins: Logins) {
    let is_empty =
        logins.refused.is_empty() && logins.previous.is_none() && logins.required_change.is_none();
    node.logins = (!is_empty).then(|| Box::new(logins));
}

/// Stores what the node's conductor reports about its logins at the BMC. `index` is the index of
/// the Raft log entry with the report.
pub(super) fn report(node: &mut NodeRecord, report: LoginReport, index: LogIndex) {
    let mut logins = *node.logins.take().unwrap_or_default();
    (logins.reason, logins.required_change) = (report.reason, report.required_change);
    if report.refused != logins.refused {
        (logins.refused, logins.refused_index) = (report.refused, index);
    }
    if let Some(previous) = logins.previous.take_if(|one| one.index == report.index) {
        logins.previous = report
            .stage
            .map(|stage| PreviousPassword { stage, ..previous });
    }
    store(node, logins);
}

/// Updates the login state after the log entry `index` changed `driver_info` or the power
/// interface.
pub(super) fn follow_edit(old: &NodeRecord, new: &mut NodeRecord, index: LogIndex, at: WallMs) {
    let is_same_interface = old.interfaces.power == new.interfaces.power;
    if is_same_interface && old.driver_info == new.driver_info {
        return;
    }
    let (before, after) = (old.driver_info.to_map(), new.driver_info.to_map());
    let mut logins = *new.logins.take().unwrap_or_default();
    let is_same_bmc = ADDRESSES
        .iter()
        .all(|key| before.get(*key) == after.get(*key));
    let key = match new.interfaces.power {
        PowerInterface::Ipmitool if is_same_bmc => "ipmi_password",
        PowerInterface::Redfish if is_same_bmc => "redfish_password",
        _ => return,
    };
    let entry = |info: &Map<String, Value>| {
        let value = info.get(key).filter(|value| !value.is_null())?;
        Some(Json::from_map(&Map::from_iter([(
            key.into(),
            value.clone(),
        )])))
    };
    let is_same_login = is_same_interface && is_same_target(key, &before, &after);
    logins.required_change.take_if(|_| !is_same_login);
    // The old password of a node in `enroll` is known to work only if the BMC has demanded its
    // change.
    let is_kept = is_same_login
        && (old.provision_state != ProvisionState::Enroll || logins.required_change.is_some());
    let kept = logins.previous.take();
    logins.previous = match (entry(&before), entry(&after)) {
        (Some(replaced), Some(current)) if is_kept && replaced == current => kept,
        (Some(replaced), Some(current)) if is_kept => {
            let is_refused = old.login_refused.is_some()
                || kept.as_ref().is_some_and(|one| one.stage == Stage::Refused);
            let entry = kept.map_or(replaced, |one| one.entry);
            (entry != current).then_some(PreviousPassword {
                entry,
                stage: if is_refused {
                    Stage::Refused
                } else {
                    Stage::Untried
                },
                since: at,
                index,
            })
        }
        _ => None,
    };
    store(new, logins);
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    /// A node with the password `old`, after these changes of its `driver_info`.
    fn after(changes: &[Value]) -> NodeRecord {
        let mut info = json!({
            "redfish_address": "192.0.2.1", "redfish_username": "root", "redfish_password": "old",
        });
        let info = info.as_object_mut().expect("an object");
        let mut node = NodeRecord {
            provision_state: ProvisionState::Active,
            driver_info: Json::from_map(info),
            ..NodeRecord::default()
        };
        node.interfaces.power = "redfish".into();
        for (change, index) in changes.iter().zip(1..) {
            info.extend(change.as_object().expect("an object").clone());
            let old = node.clone();
            node.driver_info = Json::from_map(info);
            follow_edit(&old, &mut node, LogIndex(index), WallMs(0));
        }
        node
    }

    fn previous(node: &NodeRecord) -> Option<Value> {
        node.previous_password()?
            .entry
            .to_map()
            .remove("redfish_password")
    }

    #[test]
    fn the_last_password_that_worked_is_kept_and_never_printed() {
        let (first, second) = (
            json!({"redfish_password": "a"}),
            json!({"redfish_password": "b"}),
        );
        let node = after(&[first.clone(), json!({"deploy_kernel": "x"}), second]);
        assert_eq!(previous(&node), Some("old".into()));
        assert!(!format!("{:?}", node.logins).contains("old"));
        for undone in [json!("old"), Value::Null] {
            let node = after(&[first.clone(), json!({"redfish_password": undone})]);
            assert_eq!(node.logins, None);
        }
    }

    #[test]
    fn the_previous_password_goes_to_no_other_target() {
        for key in [
            "address",
            "username",
            "verify_ca",
            "system_id",
            "ssh_command",
        ] {
            let key = format!("redfish_{key}");
            let together = [json!({"redfish_password": "new", &key: "other"})];
            let later = [json!({"redfish_password": "new"}), json!({&key: "other"})];
            assert_eq!(
                (after(&together).logins, after(&later).logins),
                (None, None),
                "{key}"
            );
        }
    }

    #[test]
    fn a_report_about_an_earlier_change_drops_nothing() {
        let mut node = after(&[
            json!({"redfish_password": "a"}),
            json!({"redfish_password": "b"}),
        ]);
        let works = |index| LoginReport {
            index: LogIndex(index),
            ..LoginReport::default()
        };
        report(&mut node, works(1), LogIndex(3));
        assert_eq!(previous(&node), Some("old".into()));
        report(&mut node, works(2), LogIndex(4));
        assert_eq!(node.logins, None);
    }
}
