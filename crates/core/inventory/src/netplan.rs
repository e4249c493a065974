//! Reads the network of many machines in netplan's syntax, and turns it into OpenStack's
//! `network_data.json` for one of them.
//!
//! Sources: netplan's reference of its YAML, and cloud-init's `sources/helpers/openstack.py`.

mod network_data;
#[cfg(test)]
mod tests;
mod value;

use serde::Deserialize;
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
pub use value::Lookup;
use value::{BondOption, Destination, Glob, Mac, Mtu, Param, StaticAddress, VlanId};

use baton_model::nic::cards::CARDS_MAX;

/// The id of an entry is in messages, and netplan allows no more for a name.
const ID_BYTES_MAX: usize = 32;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct File {
    network: Netplan,
}

/// A checked file.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Netplan {
    version: Option<u8>,
    #[serde(default)]
    ethernets: BTreeMap<String, Ethernet>,
    #[serde(default)]
    bonds: BTreeMap<String, Bond>,
    #[serde(default)]
    vlans: BTreeMap<String, Vlan>,
}

/// The keys that each kind of link has.
struct Settings<'a> {
    dhcp4: bool,
    dhcp6: bool,
    addresses: &'a [Param<StaticAddress>],
    routes: &'a [Route],
    nameservers: &'a Nameservers,
    mtu: Option<&'a Param<Mtu>>,
}

/// Defines a kind of link. serde cannot refuse the unknown keys of a struct with a flattened part.
macro_rules! link {
    ($name:ident { $($own:tt)* }) => {
        #[derive(Deserialize)]
        #[serde(deny_unknown_fields)]
        struct $name {
            $($own)*
            #[serde(default)]
            dhcp4: bool,
            #[serde(default)]
            dhcp6: bool,
            #[serde(default)]
            addresses: Vec<Param<StaticAddress>>,
            #[serde(default)]
            routes: Vec<Route>,
            #[serde(default)]
            nameservers: Nameservers,
            mtu: Option<Param<Mtu>>,
        }

        impl $name {
            fn settings(&self) -> Settings<'_> {
                Settings {
                    dhcp4: self.dhcp4,
                    dhcp6: self.dhcp6,
                    addresses: &self.addresses,
                    routes: &self.routes,
                    nameservers: &self.nameservers,
                    mtu: self.mtu.as_ref(),
                }
            }
        }
    };
}

link!(Ethernet { #[serde(rename = "match")] cards: Option<Match>, });
link!(Bond { interfaces: Vec<String>, #[serde(default)] parameters: Parameters, });
link!(Vlan { id: Param<VlanId>, link: String, });

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Match {
    name: Option<Param<Glob>>,
    driver: Option<Param<Glob>>,
    macaddress: Option<Param<Mac>>,
}

#[derive(Default, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
struct Parameters {
    mode: Option<Param<BondOption>>,
    lacp_rate: Option<Param<BondOption>>,
    transmit_hash_policy: Option<Param<BondOption>>,
    ad_select: Option<Param<BondOption>>,
    mii_monitor_interval: Option<Param<u32>>,
    min_links: Option<Param<u32>>,
    up_delay: Option<Param<u32>>,
    down_delay: Option<Param<u32>>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Route {
    to: Param<Destination>,
    via: Param<IpAddr>,
    metric: Option<Param<u32>>,
}

#[derive(Default, Deserialize)]
#[serde(deny_unknown_fields)]
struct Nameservers {
    #[serde(default)]
    addresses: Vec<Param<IpAddr>>,
    #[serde(default)]
    search: Vec<Param<value::Domain>>,
}

impl Settings<'_> {
    const fn has_address(&self) -> bool {
        self.dhcp4 || self.dhcp6 || !self.addresses.is_empty()
    }
}

/// Checks a file, and returns it as JSON for [`Netplan::read`].
///
/// # Errors
/// The key or the value that is wrong, with its line.
pub fn check(text: &str) -> Result<String, String> {
    let text = text.trim_start_matches('\u{feff}');
    let options = || serde_saphyr::options! { with_snippet: false };
    let invalid = |error: serde_saphyr::Error| error.to_string();
    let file: File = serde_saphyr::from_str_with_options(text, options()).map_err(invalid)?;
    file.network.check()?;
    let json: Value = serde_saphyr::from_str_with_options(text, options()).map_err(invalid)?;
    let json = json.to_string();
    Netplan::read(&json)?;
    Ok(json)
}

impl Netplan {
    /// Reads the result of [`check`].
    ///
    /// # Errors
    /// It is another text.
    pub fn read(json: &str) -> Result<Self, String> {
        let file = serde_json::from_str::<File>(json).map_err(|error| error.to_string())?;
        Ok(file.network)
    }

    fn links(&self) -> impl Iterator<Item = (&String, Settings<'_>)> {
        let ethernets = self.ethernets.iter().map(|(id, it)| (id, it.settings()));
        let bonds = self.bonds.iter().map(|(id, it)| (id, it.settings()));
        let vlans = self.vlans.iter().map(|(id, it)| (id, it.settings()));
        ethernets.chain(bonds).chain(vlans)
    }

    fn is_bonded(&self, id: &String) -> bool {
        self.bonds.values().any(|bond| bond.interfaces.contains(id))
    }

    /// Checks how the entries refer to each other.
    fn check(&self) -> Result<(), String> {
        if self.version.is_some_and(|version| version != 2) {
            return Err("`version` must be 2".to_owned());
        } else if self.links().count() > CARDS_MAX {
            return Err(format!("it has more than {CARDS_MAX} entries"));
        }
        let mut ids = BTreeSet::new();
        for (id, settings) in self.links() {
            if id.len() > ID_BYTES_MAX {
                return Err(format!(
                    "the name of an entry has more than {ID_BYTES_MAX} bytes"
                ));
            } else if !ids.insert(id) {
                return Err(format!("`{id}` is the name of two entries"));
            } else if self.is_bonded(id) && settings.has_address() {
                return Err(format!(
                    "`{id}` is in a bond, so its address belongs to the bond"
                ));
            }
        }
        let mut members = BTreeSet::new();
        for (id, bond) in &self.bonds {
            if bond.interfaces.is_empty() {
                return Err(format!("the bond `{id}` has no `interfaces`"));
            }
            for member in &bond.interfaces {
                if !self.ethernets.contains_key(member) {
                    return Err(format!(
                        "the bond `{id}` has `{member:.32}`, which is not in `ethernets`"
                    ));
                } else if !members.insert(member) {
                    return Err(format!("`{member}` is in `interfaces` twice"));
                }
            }
        }
        for (id, Vlan { link, .. }) in &self.vlans {
            let is_card = self.ethernets.contains_key(link) && !self.is_bonded(link);
            if !is_card && !self.bonds.contains_key(link) {
                return Err(format!(
                    "the `link` of the VLAN `{id}` must be a bond, or a card that is in no bond"
                ));
            }
        }
        if !self.links().any(|(_, settings)| settings.has_address()) {
            return Err("no entry has `addresses`, `dhcp4` or `dhcp6`".to_owned());
        }
        Ok(())
    }
}
