//! `Thermal` and `Power` of a simulated chassis.

use super::ROOT;
use crate::core::Core;
use crate::fault::Part;
use crate::sensors::{GAUGES, health_of};
use baton_model::env::Mono;
use baton_model::machine::{Health, Unit};
use serde_json::{Value, json};

/// Returns the `Thermal` or `Power` resource, according to `name`.
pub(super) fn resource(core: &mut Core, now: Mono, prefix: &str, name: &str) -> Value {
    let path = format!("{prefix}{ROOT}/Chassis/{}/{name}", core.personality.chassis);
    let mut body = json!({"@odata.id": path, "@odata.type": format!("#{name}.v1_6_0.{name}"), "Id": name, "Name": name});
    let member = |list: &str, number: usize, name: &str, health: Health| {
        json!({
            "@odata.id": format!("{path}#/{list}/{number}"), "MemberId": number.to_string(), "Name": name,
            "Status": {"State": "Enabled", "Health": health.as_str()},
        })
    };
    let lists: &[_] = if name == "Thermal" {
        &[
            ("Temperatures", Unit::Celsius, "ReadingCelsius"),
            ("Fans", Unit::Rpm, "Reading"),
        ]
    } else {
        let supply = member(
            "PowerSupplies",
            0,
            "PSU 1",
            health_of(core, Part::PowerSupply),
        );
        body["PowerSupplies"] = json!([supply]);
        &[("PowerControl", Unit::Watts, "PowerConsumedWatts")]
    };
    for &(list, unit, key) in lists {
        let gauges = GAUGES.iter().filter(|gauge| gauge.unit == unit);
        let members = gauges.enumerate().map(|(number, gauge)| {
            let (value, health) = gauge.read(core, now);
            let mut member = member(list, number, gauge.name, health);
            member[key] = (u32::from(value) * u32::from(gauge.step)).into();
            if unit == Unit::Rpm {
                member["ReadingUnits"] = "RPM".into();
            } else if unit == Unit::Celsius {
                member["PhysicalContext"] = if number == 0 { "Intake" } else { "CPU" }.into();
            }
            member
        });
        body[list] = members.collect();
    }
    body
}
