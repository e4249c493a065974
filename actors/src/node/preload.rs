//! Loads large fields before the node core needs them. All node actors share a few threads, so a
//! read of the disk, or a wait for a repair, must delay only its own node.

use super::NodeActor;
use actix::{ActorFutureExt as _, AsyncContext as _, Context, WrapFuture as _};
use baton_engine::interface::Input;
use baton_model::large::Large;
use baton_model::node::provision::{ProvisionState, Verb};
use baton_model::node::record::NodeRecord;
use baton_model::object::Object;
use baton_model::port::node::NodeRequest;
use futures_util::future::join_all;
use std::sync::Arc;

pub(super) struct Preload {
    /// The SHA-256 of each field.
    digests: Vec<[u8; 32]>,
    /// They keep the fields in memory.
    texts: Vec<Option<Arc<str>>>,
    /// The inputs that wait for the fields. The mailbox is paused meanwhile, so these are only the
    /// inputs of one message.
    waiting: Vec<Input>,
}

/// A rescue stores its password beside the config drive. An inspection compares inventories, and
/// its rules can edit `instance_info`.
fn may_load(input: &Input, record: &NodeRecord) -> bool {
    use ProvisionState::{InspectWait, Inspecting, RescueWait, Rescuing, Unrescuing};
    let is_rescue = |request: &NodeRequest| {
        matches!(
            request,
            NodeRequest::Provision {
                verb: Verb::Rescue | Verb::Unrescue,
                ..
            }
        )
    };
    matches!(
        record.provision_state,
        Inspecting | InspectWait | Rescuing | RescueWait | Unrescuing
    ) || matches!(input, Input::Request { request, .. } if is_rescue(request.inner()))
}

impl NodeActor {
    /// Returns `input` if the core can handle it now. Otherwise it is handled after the loading.
    pub(super) fn preload(
        &mut self,
        input: Input,
        record: &NodeRecord,
        objects: &[Arc<Object>],
        ctx: &mut Context<Self>,
    ) -> Option<Input> {
        if let Some(preload) = self.preload.as_mut().filter(|one| !one.waiting.is_empty()) {
            preload.waiting.push(input);
            return None;
        }
        // The core can keep a request, and check it at a later input.
        let is_needed =
            may_load(&input, record) || self.preload.is_some() && !self.callers.is_empty();
        let fields = objects
            .iter()
            .map(|one| &one.body)
            .chain([&record.instance_info]);
        let offloaded = fields
            .clone()
            .filter(|_| is_needed)
            .filter_map(Large::as_offloaded);
        let digests = Vec::from_iter(offloaded.map(|(_, text)| *text.digest()));
        self.preload.take_if(|loaded| loaded.digests != digests);
        if digests.is_empty() || self.preload.is_some() {
            return Some(input);
        }
        let (texts, waiting) = (Vec::new(), vec![input]);
        self.preload = Some(Box::new(Preload {
            digests,
            texts,
            waiting,
        }));
        let loading = join_all(fields.filter_map(Large::preload)).into_actor(self);
        ctx.wait(loading.map(|texts, actor, ctx| {
            let Some(preload) = &mut actor.preload else {
                return;
            };
            preload.texts = texts;
            for input in std::mem::take(&mut preload.waiting) {
                actor.handle_input(input, ctx);
            }
        }));
        None
    }
}
