//! The indicator LEDs that help to find a machine in its rack.

use serde::{Deserialize, Serialize};

/// A part that has indicators (Ironic `common/components.py`).
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
pub enum Component {
    /// The computer.
    System,
    /// The enclosure.
    Chassis,
}

impl Component {
    /// Returns Ironic's name of the component.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::System => "system",
            Self::Chassis => "chassis",
        }
    }

    /// The component of this name.
    #[must_use]
    pub fn parse(word: &str) -> Option<Self> {
        [Self::System, Self::Chassis]
            .into_iter()
            .find(|component| component.as_str() == word)
    }
}

/// The state of an indicator (Ironic `common/indicator_states.py`).
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
pub enum IndicatorState {
    /// Lit.
    On,
    /// Not lit.
    Off,
    /// It blinks.
    Blinking,
    /// The BMC reports another state, or none.
    Unknown,
}

impl IndicatorState {
    /// The states that can be set.
    pub const SETTABLE: [Self; 3] = [Self::Blinking, Self::Off, Self::On];

    /// Returns Ironic's name of the state.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::On => "on",
            Self::Off => "off",
            Self::Blinking => "blinking",
            Self::Unknown => "unknown",
        }
    }

    /// Parses the name of a settable state, ignoring case: clients send both upper and lower case.
    #[must_use]
    pub fn parse(word: &str) -> Option<Self> {
        Self::SETTABLE
            .into_iter()
            .find(|state| state.as_str().eq_ignore_ascii_case(word))
    }
}

/// An indicator LED.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
pub struct Indicator {
    /// The part that has the indicator.
    pub component: Component,
    /// The name of that part.
    pub id: Box<str>,
    /// The current or requested state.
    pub state: IndicatorState,
}
