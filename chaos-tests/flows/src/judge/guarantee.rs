//! The guarantees, and the excuses that the manual has for not keeping one.

use std::fmt;

/// A guarantee of `docs/explanation/guarantees.md`, with its number.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
#[expect(missing_docs, reason = "the manual has each of them")]
pub enum Guarantee {
    FencedStaysOff = 1,
    LockedOutStaysOff = 2,
    LeakingStaysOff = 3,
    StoppedStaysOff = 4,
    StopIsEnforced = 5,
    MaintenanceStopsBaton = 6,
    SystemIsKept = 7,
    ErasureIsDone = 8,
    ProtectionsAreIndependent = 9,
    HealthyObeys = 10,
    StopIsImmediate = 11,
    CancelledStops = 12,
    LostStopStaysOff = 13,
    OtherMachineIsLeftAlone = 14,
    OrdinaryWorkSucceeds = 15,
}

impl Guarantee {
    /// Every guarantee.
    pub const ALL: [Self; 15] = [
        Self::FencedStaysOff,
        Self::LockedOutStaysOff,
        Self::LeakingStaysOff,
        Self::StoppedStaysOff,
        Self::StopIsEnforced,
        Self::MaintenanceStopsBaton,
        Self::SystemIsKept,
        Self::ErasureIsDone,
        Self::ProtectionsAreIndependent,
        Self::HealthyObeys,
        Self::StopIsImmediate,
        Self::CancelledStops,
        Self::LostStopStaysOff,
        Self::OtherMachineIsLeftAlone,
        Self::OrdinaryWorkSucceeds,
    ];
}

impl fmt::Display for Guarantee {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "guarantee {} ({self:?})", *self as u8)
    }
}

/// Checks one condition of a guarantee.
///
/// # Errors
/// The guarantee, if the condition is false.
pub const fn ensure(holds: bool, guarantee: Guarantee) -> Result<(), Guarantee> {
    if holds { Ok(()) } else { Err(guarantee) }
}

/// Defines [`Excuse`] from a table, so that none lacks its sentence.
macro_rules! excuses {
    ($($name:ident: $sentence:literal,)*) => {
        /// Why something that a guarantee forbids is no violation.
        #[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
        pub enum Excuse {
            $(#[doc = $sentence] $name,)*
        }

        impl Excuse {
            /// Every excuse.
            pub const ALL: &[Self] = &[$(Self::$name,)*];

            /// Returns the words of `guarantees.md` or `checks.md` that allow it.
            #[must_use]
            pub const fn sentence(self) -> &'static str {
                match self {
                    $(Self::$name => $sentence,)*
                }
            }
        }
    };
}

excuses! {
    NamedStart: "An operator can still start the machine by its name",
    OverruledLeak: "guarantee 3 does not apply to it until they have reported dry once",
    LeakInReboot: "it misses a leak that begins during the reboot",
    UnreadDetector: "A reboot goes ahead if the detectors are unreadable before its power-off",
    DelayedRequest: "a request that the network or a paused conductor has delayed can count as newer",
    CommandOnItsWay: "A command that is already on its way to the BMC can still arrive",
    NoForce: "`force_power_state_during_sync` is on",
    MaintenanceOrHold: "the node is neither held nor in a user's maintenance",
    PowerFault: "A power fault delays the power-off until the recovery read",
    OlderStep: "An older deployment can finish its running step",
    UnhealthyMachine: "A healthy machine without a protection obeys power requests",
    OutOfReach: "The BMC responds",
    OtherMachine: "No command reaches the machine of another node",
    Damage: "a power-off can do no damage",
    BrokenLock: "Nobody breaks the lock of the power-off itself",
    JustMoved: "With HTTP Basic authentication, no address passes to another BMC in the 10 s before a command",
    FailedConductor: "If the node's conductor has just failed",
}

/// How often each excuse was used. Its text is a table.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Excuses([u64; Excuse::ALL.len()]);

impl Excuses {
    pub(super) const fn count(&mut self, excuse: Excuse) {
        self.0[excuse as usize] += 1;
    }

    /// Adds other counts.
    pub fn extend(&mut self, other: Self) {
        for (own, more) in self.0.iter_mut().zip(other.0) {
            *own += more;
        }
    }
}

impl fmt::Display for Excuses {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut rows = Excuse::ALL.iter().zip(self.0);
        rows.try_for_each(|(excuse, times)| writeln!(f, "{times:9}  {}", excuse.sentence()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_excuse_is_a_sentence_of_the_manual() {
        let pages = [
            include_str!("../../../../docs/explanation/guarantees.md"),
            include_str!("../../../../docs/explanation/checks.md"),
        ];
        for excuse in Excuse::ALL {
            let is_found = pages.iter().any(|page| page.contains(excuse.sentence()));
            assert!(is_found, "{excuse:?}");
        }
    }
}
