//! The reset types of the standard, and sets of them. Source: DSP2046, `Resource.ResetType`.

use std::fmt;

macro_rules! reset_types {
    ($($(#[$doc:meta])* $name:ident,)*) => {
        /// A value of `ComputerSystem.Reset`'s `ResetType` parameter.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum ResetType {
            $($(#[$doc])* $name,)*
        }

        impl ResetType {
            /// All of them.
            pub const ALL: &'static [Self] = &[$(Self::$name,)*];

            /// The word on the wire.
            #[must_use]
            pub const fn as_str(self) -> &'static str {
                match self {
                    $(Self::$name => stringify!($name),)*
                }
            }
        }
    };
}

reset_types! {
    /// Turn on.
    On,
    /// Turn on immediately.
    ForceOn,
    /// Cut the power.
    ForceOff,
    /// Ask the operating system to shut down.
    GracefulShutdown,
    /// Ask the operating system to restart.
    GracefulRestart,
    /// Restart without shutting down the operating system.
    ForceRestart,
    /// Power off, then on again.
    PowerCycle,
    /// Act like a short press of the power button. The effect depends on the power state.
    PushPowerButton,
    /// Raise a diagnostic interrupt.
    Nmi,
}

impl ResetType {
    /// Parses a `ResetType` value; `None` for the values that baton never sends.
    #[must_use]
    pub fn from_word(word: &str) -> Option<Self> {
        Self::ALL
            .iter()
            .copied()
            .find(|known| known.as_str() == word)
    }

    /// This type's bit in a [`ResetSet`].
    const fn bit(self) -> u16 {
        1 << self as u16
    }
}

impl fmt::Display for ResetType {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

/// The reset types that a BMC allows. It is a bit set of only two bytes, because such a set is
/// cached for every machine.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ResetSet(u16);

impl ResetSet {
    /// Whether the type is allowed.
    #[must_use]
    pub const fn contains(self, reset: ResetType) -> bool {
        self.0 & reset.bit() != 0
    }
}

impl FromIterator<ResetType> for ResetSet {
    fn from_iter<I: IntoIterator<Item = ResetType>>(types: I) -> Self {
        Self(types.into_iter().fold(0, |set, reset| set | reset.bit()))
    }
}

impl fmt::Display for ResetSet {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut separator = "";
        for reset in ResetType::ALL {
            if self.contains(*reset) {
                write!(f, "{separator}{reset}")?;
                separator = ", ";
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn words_and_sets_agree() {
        for reset in ResetType::ALL {
            assert_eq!(ResetType::from_word(reset.as_str()), Some(*reset));
            let one: ResetSet = [*reset].into_iter().collect();
            for other in ResetType::ALL {
                assert_eq!(one.contains(*other), reset == other);
            }
        }
        assert_eq!(ResetType::from_word("Suspend"), None);
        let set: ResetSet = [ResetType::Nmi, ResetType::On].into_iter().collect();
        assert_eq!(set.to_string(), "On, Nmi");
    }
}
