//! Looks up the vendor of the BMC or its machine once, after the first confirming read, and stores
//! it in `properties.vendor` as Ironic does. A value that an operator has set is never overwritten.

use super::{AfterCommit, NodeCore, Phase};
use crate::interface::{Context, Effect};
use crate::pool::Priority;
use baton_model::command::NodeChange;
use baton_model::env::Mono;
use baton_model::hardware::PowerDriver;
use baton_model::ids::Ticket;
use baton_model::json::Json;
use baton_model::machine::{Call, CallResponse};
use baton_model::node::edit::NodeEdit;
use baton_model::node::record::NodeRecord;
use serde_json::Value;
use std::time::Duration;

/// The key in `properties`.
const KEY: &str = "vendor";
/// How long a new owner delays the lookup: right after a takeover, every BMC has more urgent calls
/// to handle.
const INITIAL_DELAY: Duration = Duration::from_secs(30);
/// The delay before a lookup that returned no vendor is retried. A firmware update may have added
/// the information.
const RETRY_DELAY: Duration = Duration::from_secs(3600);

/// The state of the vendor lookup.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum VendorLookup {
    /// The record has the vendor.
    Known,
    /// The lookup may start at this time.
    DueAt(Mono),
    /// The lookup was sent with this ticket, at this time.
    InFlight(Ticket, Mono),
}

impl VendorLookup {
    /// Returns the initial state for `node`.
    pub(super) fn of(node: &NodeRecord, now: Mono) -> Self {
        if is_named(&node.properties) {
            Self::Known
        } else {
            Self::DueAt(now + INITIAL_DELAY)
        }
    }

    pub(super) fn awaits(self, ticket: Ticket) -> bool {
        matches!(self, Self::InFlight(expected, _) if expected == ticket)
    }
}

/// Whether the properties name a vendor. As in Ironic, an empty string counts as none.
fn is_named(properties: &Json) -> bool {
    // The substring check avoids parsing the JSON of nodes without this key.
    properties.as_str().contains("\"vendor\"")
        && match properties.to_map().get(KEY) {
            Some(Value::String(vendor)) => !vendor.is_empty(),
            Some(Value::Null) | None => false,
            Some(_) => true,
        }
}

impl NodeCore {
    /// Starts the lookup if the record has no vendor. Called when a read matches the record and
    /// nothing else is to be done.
    pub(super) fn look_up_vendor(&mut self, context: Context<'_>, out: &mut Vec<Effect>) {
        let due = match self.vendor_lookup {
            VendorLookup::Known => return,
            VendorLookup::DueAt(at) => at,
            VendorLookup::InFlight(_, at) => at + RETRY_DELAY,
        };
        let has_bmc = PowerDriver::of(&self.record).has_bmc();
        if !has_bmc || context.now < due || !context.is_owner {
            return;
        }
        let ticket = self.contact.call(Call::Identify, Priority::Sync, out);
        self.vendor_lookup = VendorLookup::InFlight(ticket, context.now);
    }

    pub(super) fn on_identified(
        &mut self,
        context: Context<'_>,
        response: Option<CallResponse>,
        out: &mut Vec<Effect>,
    ) {
        let vendor = match response {
            Some(CallResponse::Identity(identity)) => identity.vendor,
            _ => None,
        };
        let Some(vendor) = vendor.filter(|vendor| !vendor.is_empty()) else {
            self.vendor_lookup = VendorLookup::DueAt(context.now + RETRY_DELAY);
            return;
        };
        if !matches!(self.phase, Phase::Idle) || self.record.intent.is_some() || !context.is_owner {
            // Something more important has started meanwhile. Repeat the lookup after the next
            // matching read.
            self.vendor_lookup = VendorLookup::DueAt(Mono(0));
            return;
        }
        let mut properties = self.record.properties.to_map();
        properties.insert(KEY.to_owned(), Value::String(vendor.into()));
        let changes = vec![NodeChange::Edit(NodeEdit::Properties(Json::from_map(
            &properties,
        )))];
        self.propose(Some(self.record.revision), changes, AfterCommit::Idle, out);
    }
}
