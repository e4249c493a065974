//! The UUID that the firmware reports for a machine.

use serde::{Deserialize, Serialize};
use std::fmt;
use std::hash::{Hash, Hasher};
use uuid::Uuid;

/// What many boards with an AMI BIOS report if their maker has set no UUID.
const PLACEHOLDER: SystemUuid =
    SystemUuid(Uuid::from_u128(0x0300_0200_0400_0500_0006_0007_0008_0009));

/// Further UUIDs that boards have if their maker has set none: counting patterns, and that of a
/// Dell without a service tag. Earlier versions have stored them.
const SHARED: [u128; 5] = [
    0x0001_0203_0405_0607_0809_0a0b_0c0d_0e0f,
    0x0011_2233_4455_6677_8899_aabb_ccdd_eeff,
    0x0123_4567_89ab_cdef_0123_4567_89ab_cdef,
    0x1234_5678_1234_5678_90ab_cdde_efaa_bbcc,
    0x4c4c_4544_0000_2010_8020_80c0_4f20_2020,
];

/// A UUID with so few different digits is a pattern, such as `fefefefe-…`. One that is made of a
/// MAC address and zeros nearly always has more.
const DIGITS_OF_PATTERN_MAX: usize = 3;

/// The UUID of a machine. Both byte orders of its first three fields are equal, because a BIOS
/// update can change the order (metal-stack/go-hal#57).
#[derive(Clone, Copy, Eq, Debug, Serialize, Deserialize)]
#[serde(transparent)]
pub struct SystemUuid(Uuid);

impl SystemUuid {
    /// Returns `None` for a UUID that is not set. All its bits are equal then, as in a BMC that has
    /// just restarted (SMBIOS §7.2.1).
    #[must_use]
    pub fn new(uuid: Uuid) -> Option<Self> {
        Some(Self(uuid)).filter(|new| !uuid.is_nil() && !uuid.is_max() && *new != PLACEHOLDER)
    }

    /// Like [`Self::new`], for a text.
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        Self::new(text.trim().parse().ok()?)
    }

    /// Whether many boards have this UUID, so that it says nothing about two of them.
    #[must_use]
    pub fn is_placeholder(self) -> bool {
        let digits = self.0.simple().to_string();
        let different = std::collections::BTreeSet::from_iter(digits.bytes()).len();
        different <= DIGITS_OF_PATTERN_MAX
            || SHARED.iter().any(|one| self == Self(Uuid::from_u128(*one)))
    }

    /// Returns the same value for both byte orders.
    pub(crate) fn canonical(self) -> Uuid {
        self.0.min(Uuid::from_bytes(self.0.to_bytes_le()))
    }
}

impl PartialEq for SystemUuid {
    fn eq(&self, other: &Self) -> bool {
        self.canonical() == other.canonical()
    }
}

impl Hash for SystemUuid {
    fn hash<H: Hasher>(&self, hasher: &mut H) {
        self.canonical().hash(hasher);
    }
}

impl fmt::Display for SystemUuid {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn both_byte_orders_are_one_machine_and_an_unset_uuid_is_none() {
        let [old, updated, other] = [
            "003C2B1A-5E4D-EB11",
            "1a2b3c00-4d5e-11eb",
            "1a2b3c00-5e4d-11eb",
        ]
        .map(|start| SystemUuid::parse(&format!("{start}-8000-00005E005301")).unwrap());
        assert!(old == updated && old != other);
        for unset in [
            &*"0".repeat(32),
            &"F".repeat(32),
            "",
            "00020003-0004-0005-0006-000700080009",
        ] {
            assert_eq!(SystemUuid::parse(unset), None);
        }
    }
}
