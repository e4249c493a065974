//! Heartbeats of the deploy agent.

use super::{NodeCore, Phase, WorkEvent};
use crate::interface::{CallerId, Context, Effect};
use baton_model::command::NodeChange;
use baton_model::json::Json;
use baton_model::node::edit::Refused;
use baton_model::node::power::{PowerCause, PowerState};
use baton_model::node::ramdisk::{Heartbeat, NO_TOKEN, Ramdisk};
use baton_model::port::node::NodeResponse;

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
        let refusal = self.heartbeat(context, heartbeat, out).err();
        let response = match refusal {
            None => Ok(NodeResponse::Accepted),
            Some(refused) => Err(refused.into()),
        };
        out.push(Effect::Respond { caller, response });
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
        self.contact.last_heartbeat = Some(context.now);
        let work = match std::mem::take(&mut self.phase) {
            Phase::Working(work)
                if self.record.has_provision_lock() && work.accepts_agent(&self.record) =>
            {
                work
            }
            other => {
                self.phase = other;
                // No work can take the heartbeat now. A heartbeat with new data is refused, and the
                // agent sends it again in a few seconds. A heartbeat without new data can be
                // accepted and ignored.
                return if has_new_data {
                    Err(Refused::locked(self.record.id, context.host))
                } else {
                    Ok(())
                };
            }
        };
        let event = if has_new_data {
            let message = format!("heartbeat of the deploy agent from {}", heartbeat.url);
            self.timeline.add(context.wall, message.into());
            let mut info = self.record.driver_internal_info.to_map();
            Ramdisk::record_heartbeat(&mut info, heartbeat);
            WorkEvent::AgentHeartbeat(vec![
                NodeChange::InternalInfo(Json::from_map(&info)),
                NodeChange::Power {
                    state: Some(PowerState::On),
                    cause: PowerCause::Step,
                    notify: context.settings.notify,
                },
            ])
        } else {
            WorkEvent::PollNow
        };
        self.drive_work(context, work, event, out);
        Ok(())
    }
}
