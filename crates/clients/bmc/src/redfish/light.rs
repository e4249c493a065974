//! The indicator LEDs that help to locate a machine. Sources: DSP2046 ComputerSystem and Chassis,
//! `IndicatorLED` and its successor `LocationIndicatorActive`; Ironic `redfish/management.py` for
//! the names.

use super::conversation::Conversation;
use super::decode;
use super::resource::links;
use baton_model::machine::{BmcError, Component, Indicator, IndicatorState};
use hyper::Uri;
use serde_json::{Value, json};

/// Maximum number of Chassis resources that are read. A blade links to its own chassis and to that
/// of the enclosure.
const CHASSIS_MAX: usize = 4;

const LED: &str = "IndicatorLED";
const LOCATION: &str = "LocationIndicatorActive";

/// Returns the indicator LED of a system or chassis, if it has one.
fn light(component: Component, resource: &Value) -> Option<Indicator> {
    let state = match (resource.get(LED), resource.get(LOCATION)) {
        (Some(Value::String(word)), _) => match word.as_str() {
            "Lit" => IndicatorState::On,
            "Blinking" => IndicatorState::Blinking,
            "Off" => IndicatorState::Off,
            _ => IndicatorState::Unknown,
        },
        // `LocationIndicatorActive` does not distinguish between lit and blinking.
        (_, Some(Value::Bool(true))) => IndicatorState::On,
        (_, Some(Value::Bool(false))) => IndicatorState::Off,
        (_, _) => return None,
    };
    let id = decode::text(resource, "UUID").or_else(|| decode::text(resource, "Id"))?;
    Some(Indicator {
        component,
        id,
        state,
    })
}

/// Returns the PATCH body that sets a light to `state`.
fn patch_body(resource: &Value, state: IndicatorState) -> Value {
    if resource.get(LED).is_some_and(Value::is_string) {
        let word = match state {
            IndicatorState::On => "Lit",
            IndicatorState::Blinking => "Blinking",
            IndicatorState::Off | IndicatorState::Unknown => "Off",
        };
        json!({ LED: word })
    } else {
        json!({ LOCATION: matches!(state, IndicatorState::On | IndicatorState::Blinking) })
    }
}

impl Conversation<'_> {
    /// Reads the resources that can have an indicator LED: the Redfish system and its chassis.
    /// Returns each with its path.
    async fn parts(&mut self) -> Result<Vec<(Component, Uri, Value)>, BmcError> {
        let system = self.read_system().await?;
        let chassis_paths = links(&system, "/Links/Chassis");
        let mut parts = vec![(Component::System, self.system_path().await?, system)];
        for path in chassis_paths.into_iter().take(CHASSIS_MAX) {
            if let Some(chassis) = self.resource(&path).await? {
                parts.push((Component::Chassis, path, chassis));
            }
        }
        Ok(parts)
    }

    /// Reads all lights and their states.
    pub(super) async fn read_indicators(&mut self) -> Result<Vec<Indicator>, BmcError> {
        let parts = self.parts().await?;
        let lights = parts
            .iter()
            .filter_map(|(component, _, resource)| light(*component, resource));
        Ok(lights.collect())
    }

    /// Sets the state of an indicator LED.
    pub(super) async fn set_indicator(&mut self, wanted: &Indicator) -> Result<(), BmcError> {
        let parts = self.parts().await?;
        let (_, path, resource) = parts
            .iter()
            .find(|(component, _, resource)| {
                *component == wanted.component
                    && light(*component, resource).is_some_and(|light| light.id == wanted.id)
            })
            .ok_or_else(|| self.unsupported(&format!("it has no light {}", wanted.id)))?;
        self.change_unread(path, &patch_body(resource, wanted.state))
            .await
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_light_is_read_and_told_in_the_words_that_its_part_knows() {
        let old = json!({"UUID": "u", "Id": "1", "IndicatorLED": "Blinking"});
        let found = light(Component::System, &old).expect("a light");
        assert_eq!((&*found.id, found.state), ("u", IndicatorState::Blinking));
        assert_eq!(
            patch_body(&old, IndicatorState::On),
            json!({"IndicatorLED": "Lit"})
        );
        let new = json!({"Id": "1", "IndicatorLED": null, "LocationIndicatorActive": false});
        let found = light(Component::Chassis, &new).expect("a light");
        assert_eq!((&*found.id, found.state), ("1", IndicatorState::Off));
        assert_eq!(
            patch_body(&new, IndicatorState::Blinking),
            json!({"LocationIndicatorActive": true})
        );
        assert_eq!(light(Component::System, &json!({"Id": "1"})), None);
    }
}
