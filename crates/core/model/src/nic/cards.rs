//! Finds the network cards of `baton deploy --network` in an inventory, and puts them into
//! `network_data.json`.

use super::{interfaces, is_infiniband, links, mac_of};
use crate::host_interface::is_host_interface;
use crate::text::one_line;
use glob::Pattern;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use std::fmt;
use std::net::IpAddr;

/// The most cards of one machine, and the most entries for them. A GPU server has about twenty.
pub const CARDS_MAX: usize = 64;

/// Linux allows 15 characters in the name of a card, and a driver's name is hardly longer.
const NAME_CHARS_MAX: usize = 32;

/// Which cards a link of the network data stands for. A card must fit all that is given.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct CardMatch {
    /// The id of the link.
    pub link: String,
    /// A shell pattern for the name.
    pub name: Option<String>,
    /// A shell pattern for the driver.
    pub driver: Option<String>,
    /// In lower case.
    pub mac: Option<String>,
    /// Whether the link is a member of a bond, and so can have several cards.
    pub is_bonded: bool,
}

/// A card that was found for a link.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Card {
    /// The id of the link.
    pub link: Box<str>,
    /// As the ramdisk calls it.
    pub name: Box<str>,
    /// In lower case.
    pub mac: Box<str>,
}

/// What a network file gives one system.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct FromFile {
    /// As the agent has found them. Empty if the system has no network file.
    pub cards: Vec<Card>,
    /// Its static addresses.
    pub addresses: Vec<IpAddr>,
}

/// An Ethernet card of an inventory.
struct Listed {
    name: String,
    driver: String,
    mac: String,
}

impl fmt::Display for Listed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let separator = if self.driver.is_empty() { "" } else { ", " };
        write!(f, "{} ({}{separator}{})", self.name, self.driver, self.mac)
    }
}

/// Returns the cards of an inventory by name. The agent also lists its VLANs, with the address of
/// their card.
fn listed(inventory: &Value) -> Vec<Listed> {
    let text = |value: &Value| one_line(value.as_str().unwrap_or_default(), NAME_CHARS_MAX);
    let ethernet =
        interfaces(inventory).filter(|one| !is_host_interface(one) && !is_infiniband(one));
    let mut all = Vec::from_iter(ethernet.filter_map(|one| {
        Some(Listed {
            name: text(&one["name"]),
            driver: text(&one["driver"]),
            mac: mac_of(one)?,
        })
    }));
    all.retain(|card| !card.name.contains('.'));
    all.sort_by(|one, other| one.name.cmp(&other.name));
    all.truncate(CARDS_MAX);
    all
}

impl CardMatch {
    fn fits(&self, card: &Listed) -> bool {
        let fits = |pattern: &Option<String>, text: &str| {
            (pattern.as_deref()).is_none_or(|it| Pattern::new(it).is_ok_and(|it| it.matches(text)))
        };
        fits(&self.name, &card.name)
            && fits(&self.driver, &card.driver)
            && self.mac.as_ref().is_none_or(|mac| *mac == card.mac)
    }
}

/// Returns the cards of an agent's inventory for each link.
///
/// # Errors
/// A link has no card or too many, or two links have the same.
pub fn find(wanted: &[CardMatch], inventory: &Value) -> Result<Vec<Card>, String> {
    let all = listed(inventory);
    let list = |cards: &[&Listed]| Vec::from_iter(cards.iter().map(ToString::to_string)).join(", ");
    let mut found = Vec::<Card>::new();
    for entry in wanted.iter().take(CARDS_MAX) {
        let link = one_line(&entry.link, NAME_CHARS_MAX);
        let fitting = Vec::from_iter(all.iter().filter(|card| entry.fits(card)));
        if fitting.is_empty() {
            let all = list(&Vec::from_iter(&all));
            return Err(format!(
                "no network card matches `{link}` of the network file; the machine has [{all}]"
            ));
        } else if fitting.len() > 1 && !entry.is_bonded {
            let fitting = list(&fitting);
            return Err(format!(
                "`{link}` of the network file is in no bond, and matches several cards: {fitting}"
            ));
        }
        for card in fitting {
            if let Some(first) = found.iter().find(|first| *first.mac == *card.mac) {
                let first = &first.link;
                return Err(format!(
                    "{card} matches both `{first}` and `{link}` of the network file"
                ));
            }
            found.push(Card {
                link: entry.link.as_str().into(),
                name: card.name.as_str().into(),
                mac: card.mac.as_str().into(),
            });
        }
    }
    Ok(found)
}

/// Replaces each link that stands for cards with a link for each of them. The first keeps the id.
/// A bond gets the address of its first member, as in Linux.
pub fn insert(data: &mut Value, cards: &[Card]) {
    let of_link = |id: &Value| {
        let own = cards.iter().filter(|card| *id == *card.link);
        let with_id = own.enumerate().map(|(number, card)| match number {
            0 => (card.link.to_string(), card),
            _ => (card.mac.to_string(), card),
        });
        Vec::from_iter(with_id)
    };
    let Some(Value::Array(given)) = data.get_mut("links").map(Value::take) else {
        return;
    };
    let mut all = Vec::new();
    for mut link in given.into_iter().filter(Value::is_object) {
        let own = of_link(&link["id"]);
        for (id, card) in &own {
            link["id"] = id.as_str().into();
            link["ethernet_mac_address"] = (*card.mac).into();
            all.push(link.clone());
        }
        let members = link["bond_links"].as_array().into_iter().flatten();
        let members = Vec::from_iter(members.take(CARDS_MAX).flat_map(of_link));
        if let Some((_, first)) = members.first() {
            link["ethernet_mac_address"] = (*first.mac).into();
            link["bond_links"] = members.into_iter().map(|(id, _)| id).collect();
        }
        all.extend(own.is_empty().then_some(link));
    }
    data["links"] = all.into();
    let interface = |card: &Card| json!({"name": card.name, "mac_address": card.mac});
    links::complete(
        data,
        &json!({"interfaces": Value::from_iter(cards.iter().map(interface))}),
    );
}

#[cfg(test)]
mod tests {
    use super::*;

    fn inventory() -> Value {
        let card = |name, driver, last| json!({"name": name, "driver": driver, "mac_address": format!("00:00:5E:00:53:0{last}")});
        json!({"interfaces": [
            card("ens1f1", "ice", 2), card("ens1f0", "ice", 1), card("ens1f0.7", "ice", 1), card("eno1", "tg3", 3),
        ]})
    }

    fn by_name(link: &str, name: &str, is_bonded: bool) -> CardMatch {
        CardMatch {
            link: link.into(),
            name: Some(name.into()),
            is_bonded,
            ..CardMatch::default()
        }
    }

    #[test]
    fn a_card_is_found_by_its_name_its_driver_or_its_address() {
        let by_driver = CardMatch {
            driver: Some("t?3".into()),
            ..CardMatch::default()
        };
        let by_mac = CardMatch {
            mac: Some("00:00:5e:00:53:01".into()),
            ..CardMatch::default()
        };
        for (wanted, expected) in [
            (by_name("a", "ens1f*", true), "ens1f0 ens1f1"),
            (by_name("a", "ens1f[1-3]", false), "ens1f1"),
            (by_driver, "eno1"),
            (by_mac, "ens1f0"),
        ] {
            let found = find(&[wanted], &inventory()).unwrap();
            assert_eq!(
                Vec::from_iter(found.iter().map(|it| &*it.name)).join(" "),
                expected
            );
        }
    }

    #[test]
    fn an_error_names_the_cards() {
        for (wanted, expected) in [
            (
                vec![by_name("a", "eth0", false)],
                "the machine has [eno1 (tg3, 00:00:5e:00:53:03), ens1f0",
            ),
            (vec![by_name("a", "ens*", false)], "is in no bond"),
            (
                vec![by_name("a", "en*", true), by_name("b", "eno1", false)],
                "both `a` and `b`",
            ),
        ] {
            let error = find(&wanted, &inventory()).unwrap_err();
            assert!(error.contains(expected), "{error}");
        }
    }
}
