//! VLANs in the notations of Ironic (`networking/utils.py`, `network/switchport_config.py`).

use super::{Kind, Misfit, Raw};
use std::collections::BTreeSet;
use std::fmt;
use std::str::FromStr;

/// Parses a VLAN id. The range is 1 to 4094, because IEEE 802.1Q reserves 0 and 4095.
fn id(text: &str) -> Result<u16, &'static str> {
    let id = text.trim().parse().ok();
    id.filter(|id| (1..=4094).contains(id))
        .ok_or("has a VLAN that is not a number from 1 to 4094")
}

/// A set of VLANs, written `100,102-104`.
#[derive(Clone, Debug, PartialEq, Eq, Default)]
pub struct Vlans(pub BTreeSet<u16>);

impl FromStr for Vlans {
    type Err = &'static str;
    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let mut ranges = BTreeSet::new();
        for item in text.split(',').filter(|item| !item.trim().is_empty()) {
            let (first, last) = item.split_once('-').unwrap_or((item, item));
            let (first, last) = (id(first)?, id(last)?);
            if last < first {
                return Err("has a range with the higher VLAN first");
            }
            ranges.insert((first, last));
        }
        let mut all = BTreeSet::new();
        for (first, last) in ranges {
            // Skip the VLANs that were already added, so that overlapping ranges cost no extra
            // work.
            let first = all.last().map_or(first, |done| first.max(*done));
            all.extend(first..=last);
        }
        Ok(Self(all))
    }
}

impl fmt::Display for Vlans {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let all: Vec<u16> = self.0.iter().copied().collect();
        let ranges = all.chunk_by(|a, b| a + 1 == *b).map(|run| match run {
            [first, .., last] => format!("{first}-{last}"),
            one => one.iter().map(u16::to_string).collect(),
        });
        f.write_str(&ranges.collect::<Vec<_>>().join(","))
    }
}

/// The VLANs of a switch port, at least one. The port is a trunk if it has tagged VLANs, and
/// otherwise an access port.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PortVlans {
    /// The VLAN of frames without a tag.
    pub native: Option<u16>,
    /// The VLANs of tagged frames.
    pub tagged: Vlans,
}

impl PortVlans {
    /// Creates the port's VLANs from Ironic's `mode`, `native_vlan` and `allowed_vlans`. The mode
    /// `hybrid` is the same as `trunk`, as in Ironic's driver.
    ///
    /// # Errors
    /// The reason, as a phrase such as "needs native_vlan". The caller completes the sentence by
    /// putting the name of the invalid setting in front.
    pub fn new(mode: &str, native: Option<&str>, tagged: &str) -> Result<Self, &'static str> {
        let (native, tagged) = (native.map(id).transpose()?, tagged.parse::<Vlans>()?);
        match mode {
            "access" if native.is_none() => Err("needs native_vlan"),
            "access" if !tagged.0.is_empty() => Err("has allowed_vlans, which only a trunk has"),
            // Refuse a trunk without a list of VLANs, because a switch would then allow all VLANs
            // on the port.
            "trunk" | "hybrid" if tagged.0.is_empty() => Err("needs allowed_vlans"),
            "access" | "trunk" | "hybrid" => Ok(Self { native, tagged }),
            _ => Err("needs the mode access, trunk or hybrid"),
        }
    }

    /// Returns all VLANs of the port, tagged and untagged.
    #[must_use]
    pub fn all(&self) -> BTreeSet<u16> {
        self.tagged.0.iter().copied().chain(self.native).collect()
    }
}

impl FromStr for PortVlans {
    type Err = &'static str;
    fn from_str(text: &str) -> Result<Self, Self::Err> {
        const FORM: &str = "is not written like `access/native_vlan=10` or `trunk/native_vlan=10/allowed_vlans=20,30-39`";
        let (mode, parts) = text.split_once('/').ok_or(FORM)?;
        let (mut native, mut tagged) = (None, "");
        for part in parts.split('/') {
            let (key, value) = part.split_once('=').ok_or(FORM)?;
            match key.trim() {
                "native_vlan" => native = Some(value),
                "allowed_vlans" => tagged = value,
                _ => return Err(FORM),
            }
        }
        Self::new(mode.trim(), native, tagged)
    }
}

impl fmt::Display for PortVlans {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let native = self.native.map(|id| format!("/native_vlan={id}"));
        let native = native.unwrap_or_default();
        if self.tagged.0.is_empty() {
            write!(f, "access{native}")
        } else {
            write!(f, "trunk{native}/allowed_vlans={}", self.tagged)
        }
    }
}

fn parsed<T: FromStr<Err = &'static str>>(raw: &Raw) -> Result<T, Misfit> {
    let parsed = String::read(raw)?.parse();
    parsed.map_err(|reason: &str| Misfit(reason.to_owned()))
}

impl Kind for Vlans {
    type Type = Self;
    fn describe() -> String {
        "VLANs `100,200-299`".into()
    }
    fn read(raw: &Raw) -> Result<Self, Misfit> {
        parsed(raw)
    }
    fn write(value: &Self) -> Raw {
        Raw::Text(value.to_string())
    }
}

impl Kind for PortVlans {
    type Type = Self;
    fn describe() -> String {
        "network `access/native_vlan=10`".into()
    }
    fn read(raw: &Raw) -> Result<Self, Misfit> {
        parsed(raw)
    }
    fn write(value: &Self) -> Raw {
        Raw::Text(value.to_string())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use proptest::test_runner::RngSeed;

    #[test]
    fn a_wrong_network_is_refused_with_the_cause() {
        for (text, cause) in [
            ("deploy", "is not written like"),
            ("access/vlan=3", "is not written like"),
            ("routed/native_vlan=3", "needs the mode"),
            ("access/native_vlan=4095", "from 1 to 4094"),
            ("access/native_vlan=3/allowed_vlans=4", "only a trunk"),
            ("trunk/native_vlan=3", "needs allowed_vlans"),
            ("trunk/allowed_vlans=9-3", "higher VLAN first"),
        ] {
            let error = text.parse::<PortVlans>().unwrap_err();
            assert!(error.contains(cause), "{text}: {error}");
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

        #[test]
        fn ranges_may_overlap(ranges in prop::collection::vec((1..60_u16, 0..9_u16), 0..9)) {
            let text: String = ranges.iter().map(|(first, more)| format!("{first}-{},", first + more)).collect();
            let all = Vlans(ranges.iter().flat_map(|(first, more)| *first..=first + more).collect());
            prop_assert_eq!(text.parse(), Ok(all.clone()));
            prop_assert_eq!(all.to_string().parse(), Ok(all));
        }

        #[test]
        fn what_is_read_can_be_written(text in "(access|trunk|\\PC)(/native_vlan=[0-9]{0,5})?(/allowed_vlans=[-0-9, ]{0,7})?") {
            if let Ok(read) = text.parse::<PortVlans>() {
                prop_assert!(!read.all().is_empty());
                prop_assert_eq!(read.to_string().parse(), Ok(read));
            }
        }
    }
}
