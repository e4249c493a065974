//! Finds the network port or the cards for a system of `baton deploy`, while its agent runs.

use baton_model::disks::keys::NextImage;
use baton_model::machine::{Flow, ProvisionError};
use baton_model::nic::cards::{self, CardMatch, FromFile};
use baton_model::node::record::NodeRecord;
use baton_model::node::system::{CARDS, MARKER, PLACEHOLDER};
use serde::Deserialize as _;
use serde_json::Value;
use std::net::IpAddr;

/// What the conductor has to find in the inventory of this boot.
pub(super) enum Wanted {
    Nothing,
    /// One port, by baton's rules.
    Port,
    /// The cards of a network file, with the static addresses of the system.
    Cards(Vec<CardMatch>, Vec<IpAddr>),
}

impl Wanted {
    pub(super) fn of(node: &NodeRecord, flow: Flow) -> Self {
        let wanted = match flow {
            Flow::Clean if node.expects_image() && !node.owes_strict_erasure() => {
                let next = NextImage::take_from(&mut node.driver_internal_info.to_map());
                next.map(|next| next.cards)
                    .filter(|cards| !cards.is_empty())
                    .map(|cards| Self::Cards(cards, Vec::new()))
            }
            // If the drive is damaged, the step that writes it fails.
            Flow::Deploy if node.system.is_none() && node.has_marked_drive() => node
                .load_config_drive()
                .ok()
                .flatten()
                .map(|drive| Self::of_drive(&drive)),
            _ => None,
        };
        wanted.unwrap_or(Self::Nothing)
    }

    fn of_drive(drive: &Value) -> Self {
        let marker = &drive["meta_data"][MARKER];
        match Vec::deserialize(&marker[CARDS]) {
            Ok(cards) => {
                let networks = drive["network_data"]["networks"]
                    .as_array()
                    .into_iter()
                    .flatten();
                let addresses =
                    networks.filter_map(|one| IpAddr::deserialize(&one["ip_address"]).ok());
                Self::Cards(cards, addresses.collect())
            }
            // The operator's `network_data` names its ports itself.
            Err(_) if drive["network_data"].is_null() || !marker[PLACEHOLDER].is_null() => {
                Self::Port
            }
            Err(_) => Self::Nothing,
        }
    }

    /// Returns what the system gets from a network file. A missing card stops the flow before its
    /// first step.
    pub(super) fn file_network(
        &self,
        node: &NodeRecord,
        flow: Flow,
        inventory: &Value,
    ) -> Result<FromFile, ProvisionError> {
        let Self::Cards(wanted, addresses) = self else {
            return Ok(FromFile::default());
        };
        let cards = cards::find(wanted, inventory).map_err(|cause| match flow {
            Flow::Clean => ProvisionError::permanent(NextImage::stop_message(node, &cause)),
            Flow::Deploy | Flow::Service => ProvisionError::permanent(cause),
        })?;
        Ok(FromFile {
            cards,
            addresses: addresses.clone(),
        })
    }
}
