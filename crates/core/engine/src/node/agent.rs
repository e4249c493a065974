//! Heartbeats of the deploy agent.

use super::{NodeCore, Phase, Work, WorkEvent};
use crate::interface::{CallerId, Context, Effect, LogEvent};
use baton_model::command::NodeChange;
use baton_model::json::Json;
use baton_model::node::edit::Refused;
use baton_model::node::power::{PowerCause, PowerState};
use baton_model::node::ramdisk::{Heartbeat, NO_TOKEN, Ramdisk};
use baton_model::timeline::Entry;

impl NodeCore {
    /// Handles a heartbeat, which the agent sends periodically and after it has finished a command.
    /// A repeated heartbeat does not change the record.
    pub(super) fn on_heartbeat(
        &mut self,
        context: Context<'_>,
        caller: CallerId,
        heartbeat: &Heartbeat,
        out: &mut Vec<Effect>,
    ) {
        match self.heartbeat(context, heartbeat, out) {
            Ok(()) => out.push(Effect::accept(caller)),
            Err(refused) => out.push(Effect::refuse(caller, refused)),
        }
    }

    fn heartbeat(
        &mut self,
        context: Context<'_>,
        heartbeat: &Heartbeat,
        out: &mut Vec<Effect>,
    ) -> Result<(), Refused> {
        let ramdisk = Ramdisk::of(&self.record).ok_or_else(|| Refused::new(400, NO_TOKEN))?;
        let has_new_data = ramdisk
            .is_changed_by(heartbeat)
            .map_err(|text| Refused::new(400, text))?;
        self.contact.record_heartbeat(context.now);
        self.contact.record_running(context, true);
        let node = &self.record;
        let is_idle = matches!(self.phase, Phase::Idle) && context.is_owner;
        if has_new_data && is_idle && Ramdisk::is_early(node) && !node.is_locked() {
            // If the proposal fails, the agent's next heartbeat repeats it.
            let changes = self.note_heartbeat(context, heartbeat, out);
            self.propose_if_unchanged(changes, out);
            return Ok(());
        }
        let accepts = |work: &Work| node.has_provision_lock() && work.accepts_agent(node);
        let Some(work) = self.phase.take_work_if(accepts) else {
            // No running operation can process the heartbeat now. If the heartbeat carries new
            // data, refuse it, so that the agent sends it again in a few seconds. Otherwise accept
            // and ignore it.
            return if has_new_data {
                Err(Refused::locked(node.id, context.host))
            } else {
                self.free_restored(out);
                Ok(())
            };
        };
        let event = if has_new_data {
            WorkEvent::AgentHeartbeat(self.note_heartbeat(context, heartbeat, out))
        } else {
            WorkEvent::PollNow
        };
        self.drive_work(context, work, event, out);
        Ok(())
    }

    /// Adds a heartbeat with new data to the timeline, and returns the changes that store it. The
    /// first one tells how long the boot has taken.
    fn note_heartbeat(
        &mut self,
        context: Context<'_>,
        heartbeat: &Heartbeat,
        out: &mut Vec<Effect>,
    ) -> Vec<NodeChange> {
        if let Some(started_at) = self.contact.started_at.take()
            && Ramdisk::is_awaited(&self.record)
        {
            let took = context.now.since(started_at);
            out.push(Effect::Log(LogEvent::Booted { took }));
        }
        let message = format!("heartbeat of the deploy agent from {}", heartbeat.url);
        self.timeline.add(context.wall, Entry::plain(message));
        let mut info = self.record.driver_internal_info.to_map();
        Ramdisk::record_heartbeat(&mut info, heartbeat);
        vec![
            NodeChange::InternalInfo(Json::from_map(&info)),
            context.power(Some(PowerState::On), PowerCause::Step),
        ]
    }
}
