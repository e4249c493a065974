//! Heartbeats of the deploy agent.

use super::{Asker, Context, Effect, NodeCore, Phase, WorkEvent};
use crate::command::NodeChange;
use crate::json::Json;
use crate::node::edit::Refused;
use crate::node::power::{PowerCause, PowerState};
use crate::node::ramdisk::{Heartbeat, NO_TOKEN, Ramdisk};
use crate::port::node::NodeAnswer;

impl NodeCore {
    /// Handles a heartbeat, which the agent sends periodically and after it has finished a command.
    /// A repeated heartbeat does not change the record.
    pub(super) fn on_heartbeat(
        &mut self,
        context: Context<'_>,
        asker: Asker,
        heartbeat: &Heartbeat,
        out: &mut Vec<Effect>,
    ) {
        let refusal = self.heartbeat(context, heartbeat, out).err();
        let answer = match refusal {
            None => Ok(NodeAnswer::Accepted),
            Some(refused) => Err(refused.into()),
        };
        out.push(Effect::Answer { asker, answer });
    }

    fn heartbeat(
        &mut self,
        context: Context<'_>,
        heartbeat: &Heartbeat,
        out: &mut Vec<Effect>,
    ) -> Result<(), Refused> {
        let ramdisk = Ramdisk::of(&self.record).ok_or_else(|| Refused::new(400, NO_TOKEN))?;
        let is_news = ramdisk
            .is_news(heartbeat)
            .map_err(|text| Refused::new(400, text))?;
        self.contact.called = Some(context.now);
        let work = match std::mem::take(&mut self.phase) {
            Phase::Working(work)
                if self.record.has_provision_lock() && work.accepts_agent(&self.record) =>
            {
                work
            }
            other => {
                self.phase = other;
                // The agent sends its next heartbeat in a few seconds. A heartbeat without new data
                // can be accepted and ignored.
                return if is_news {
                    Err(Refused::locked(self.record.id, context.host))
                } else {
                    Ok(())
                };
            }
        };
        let event = if is_news {
            let what = format!("heartbeat of the deploy agent from {}", heartbeat.url);
            self.timeline.add(context.wall, what.into());
            let mut info = self.record.driver_internal_info.to_map();
            Ramdisk::called(&mut info, heartbeat);
            WorkEvent::Called(vec![
                NodeChange::InternalInfo(Json::from_map(&info)),
                NodeChange::Power {
                    state: Some(PowerState::On),
                    cause: PowerCause::Step,
                    notify: context.knobs.notify,
                },
            ])
        } else {
            WorkEvent::Nudged
        };
        self.go_on(context, work, event, out);
        Ok(())
    }
}
