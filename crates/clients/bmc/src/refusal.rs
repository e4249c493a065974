//! Many BMCs refuse a power-on or a power-off if the machine has that state already: Dell's with
//! D5h over IPMI, and most with 409 over Redfish. Both clients then read the power state.

use baton_model::machine::{PowerAction, PowerReading};

/// Whether a power state can show that the action is needless. It never does for a reset.
pub(crate) const fn has_target_state(action: PowerAction) -> bool {
    matches!(
        action,
        PowerAction::On | PowerAction::Off | PowerAction::SoftOff
    )
}

/// Whether `reading` is the target state of `action`, or the transition to it.
pub(crate) const fn reaches(action: PowerAction, reading: PowerReading) -> bool {
    match action {
        PowerAction::On => matches!(reading, PowerReading::On | PowerReading::PoweringOn),
        PowerAction::Off | PowerAction::SoftOff => {
            matches!(reading, PowerReading::Off | PowerReading::PoweringOff)
        }
        PowerAction::Reset | PowerAction::Cycle | PowerAction::SoftReset | PowerAction::Nmi => {
            false
        }
    }
}
