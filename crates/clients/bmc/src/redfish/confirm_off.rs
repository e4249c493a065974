//! Confirms at the chassis that a machine is off (ADR 69).
//!
//! OpenBMC's x86-power-control reports the system as off as soon as it begins to hold the power
//! button. Only `PowerState` of the chassis shows that the machine runs for four more seconds.

use super::chassis::Owners;
use super::chassis_power::{ChassisRead, LAG_MAX};
use super::conversation::Conversation;
use super::{CallScope, RedfishClient};
use baton_model::driver::redfish::RedfishTarget;
use baton_model::machine::BmcError;
use serde_json::Value;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout_at};

/// The values of `ChassisType` (DSP2046) that have power without this machine. An NVIDIA GB200
/// names the board of its BMC, a `Component`.
const SHARED_TYPES: [&str; 6] = ["Enclosure", "Rack", "RackGroup", "Row", "Pod", "Component"];

/// A power-off takes about four of these.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// `chassis` is `None` if its read has failed.
fn classify(chassis: Option<&Value>, system: &str) -> ChassisRead {
    let Some(chassis) = chassis else {
        return ChassisRead::Failed;
    };
    let is_shared = matches!(Owners::of(chassis, system), Owners::Shared | Owners::Other)
        || SHARED_TYPES
            .iter()
            .any(|one| chassis["ChassisType"] == *one);
    match chassis["PowerState"].as_str() {
        _ if is_shared => ChassisRead::Shared,
        Some("On" | "PoweringOff") => ChassisRead::On,
        _ => ChassisRead::Off,
    }
}

impl RedfishClient {
    /// Whether a machine whose system has just been read as off may still have power.
    pub async fn may_have_power(&self, target: &Arc<RedfishTarget>, budget: Duration) -> bool {
        let scope = CallScope {
            retries_reads: false,
            ..CallScope::new(target, "power status", budget)
        };
        let Ok(mut held) = timeout_at(scope.deadline, self.hold(target)).await else {
            return true;
        };
        let has_power = scope
            .conversation(&self.shared, &mut held)
            .may_have_power()
            .await;
        self.release(held);
        has_power
    }
}

impl Conversation<'_> {
    /// Reads the system once no power-off is in progress. One that aborted work or somebody else
    /// has begun would cut the power while a job writes.
    pub(super) async fn read_steady_system(&mut self) -> Result<Value, BmcError> {
        let deadline = Instant::now() + LAG_MAX * 2;
        while Instant::now() < deadline {
            let system = self.read_system().await?;
            let state = &system["PowerState"];
            if state != "PoweringOff" && !(state == "Off" && self.may_have_power().await) {
                return Ok(system);
            }
            sleep(POLL_INTERVAL).await;
        }
        Err(BmcError::Busy {
            bmc: self.name(),
            reason: "the machine is still powering off".into(),
            retry_after: None,
        })
    }

    async fn may_have_power(&mut self) -> bool {
        let (Some(path), Some(system)) = (self.link.chassis.path(), self.link.system.clone())
        else {
            return false;
        };
        let (began, limit) = (Instant::now(), self.link.optional_read_limit());
        let deadline = self.scope.deadline.min(began + limit);
        let chassis = timeout_at(deadline, self.resource(&path)).await;
        let chassis = chassis.ok().and_then(Result::ok);
        let chassis = chassis.map(Option::unwrap_or_default);
        let read = classify(chassis.as_ref(), system.path());
        self.link.chassis.judge(read, began..Instant::now())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::redfish::chassis_power::ChassisPower;
    use baton_model::machine::PowerAction;
    use serde_json::json;

    /// Returns for how many seconds after `action` the chassis keeps the machine from being off.
    fn delay(known: &mut ChassisPower, action: PowerAction, chassis: Option<&Value>) -> usize {
        known.on_command(action);
        let start = Instant::now();
        let times = (0..60).map(|second| start + Duration::from_secs(second));
        times
            .take_while(|now| known.judge(classify(chassis, "/Systems/1"), *now..*now))
            .count()
    }

    #[test]
    fn a_chassis_that_stays_on_delays_at_most_one_power_off() {
        let both =
            json!({"ComputerSystems": [{"@odata.id": "/Systems/1"}, {"@odata.id": "/Systems/2"}]});
        for (chassis, expected) in [
            (
                Some(json!({"PowerState": "On", "ChassisType": "Enclosure"})),
                [0, 0],
            ),
            (Some(json!({"PowerState": "On", "Links": both})), [0, 0]),
            (Some(json!({})), [0, 0]),
            (Some(json!({"PowerState": "On"})), [15, 0]),
            (None, [5, 0]),
        ] {
            let mut known = ChassisPower::default();
            let delays = [(); 2].map(|()| delay(&mut known, PowerAction::Off, chassis.as_ref()));
            assert_eq!(delays, expected, "{chassis:?}");
        }
    }

    #[test]
    fn neither_a_slow_start_nor_one_slow_power_off_ends_the_check() {
        let [on, off] = ["On", "Off"].map(|state| json!({"PowerState": state}));
        let mut known = ChassisPower::default();
        assert_eq!(delay(&mut known, PowerAction::On, Some(&on)), 15);
        assert_eq!(delay(&mut known, PowerAction::Off, Some(&on)), 15);
        assert_eq!(delay(&mut known, PowerAction::On, Some(&off)), 0);
        assert_eq!(delay(&mut known, PowerAction::Off, Some(&on)), 15);
    }

    #[test]
    fn a_chassis_that_has_lagged_before_is_awaited_for_as_long_as_it_is_on() {
        let (mut known, now) = (ChassisPower::default(), Instant::now());
        known.on_command(PowerAction::Off);
        assert!(known.judge(ChassisRead::On, now..now));
        assert!(!known.judge(ChassisRead::Off, now..now));
        let on = json!({"PowerState": "On"});
        for (chassis, expected) in [(Some(&on), 60), (None, 5), (Some(&on), 60)] {
            assert_eq!(delay(&mut known, PowerAction::Off, chassis), expected);
        }
        assert!(known.judge(ChassisRead::Failed, now..now + LAG_MAX / 2));
    }
}
