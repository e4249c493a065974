//! Looks up the vendor of the BMC or its machine once, after the first confirming read, and stores
//! it in `properties.vendor` as Ironic does. A value that an operator has set is never overwritten.

use super::{Context, Effect, NodeCore, Phase, Then};
use crate::command::NodeChange;
use crate::env::Mono;
use crate::hardware::PowerDriver;
use crate::ids::Ticket;
use crate::json::Json;
use crate::machine::{Answer, Call};
use crate::node::edit::NodeEdit;
use crate::node::record::NodeRecord;
use crate::pool::Priority;
use serde_json::Value;
use std::time::Duration;

/// The key in `properties`.
const KEY: &str = "vendor";
/// How long a new owner delays the lookup: right after a takeover, every BMC has more urgent calls
/// to handle.
const ASK_FIRST: Duration = Duration::from_secs(30);
/// The delay before a lookup that returned no vendor is retried. A firmware update may have added
/// the information.
const ASK_AGAIN: Duration = Duration::from_secs(3600);

/// The state of the vendor lookup.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Maker {
    /// The record has the vendor.
    Known,
    /// The lookup may start at this time.
    AskAt(Mono),
    /// The lookup was sent with this ticket, at this time.
    Asked(Ticket, Mono),
}

impl Maker {
    /// Returns the initial state for `node`.
    pub(super) fn of(node: &NodeRecord, now: Mono) -> Self {
        if is_named(&node.properties) {
            Self::Known
        } else {
            Self::AskAt(now + ASK_FIRST)
        }
    }

    pub(super) fn is_asked(self, ticket: Ticket) -> bool {
        matches!(self, Self::Asked(asked, _) if asked == ticket)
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
    pub(super) fn ask_for_maker(&mut self, context: Context<'_>, out: &mut Vec<Effect>) {
        let due = match self.maker {
            Maker::Known => return,
            Maker::AskAt(at) => at,
            Maker::Asked(_, at) => at + ASK_AGAIN,
        };
        let has_bmc = PowerDriver::of(&self.record).has_bmc();
        if !has_bmc || context.now < due || !context.is_owner {
            return;
        }
        let ticket = self.contact.call(Call::Identify, Priority::Sync, out);
        self.maker = Maker::Asked(ticket, context.now);
    }

    pub(super) fn on_identified(
        &mut self,
        context: Context<'_>,
        answer: Option<Answer>,
        out: &mut Vec<Effect>,
    ) {
        let vendor = match answer {
            Some(Answer::Identity(identity)) => identity.vendor,
            _ => None,
        };
        let Some(vendor) = vendor.filter(|vendor| !vendor.is_empty()) else {
            self.maker = Maker::AskAt(context.now + ASK_AGAIN);
            return;
        };
        if !matches!(self.phase, Phase::Idle) || self.record.intent.is_some() || !context.is_owner {
            // Something more important has started meanwhile. Repeat the lookup after the next
            // matching read.
            self.maker = Maker::AskAt(Mono(0));
            return;
        }
        let mut properties = self.record.properties.to_map();
        properties.insert(KEY.to_owned(), Value::String(vendor.into()));
        let changes = vec![NodeChange::Edit(NodeEdit::Properties(Json::from_map(
            &properties,
        )))];
        self.propose(Some(self.record.revision), changes, Then::Rest, out);
    }
}
