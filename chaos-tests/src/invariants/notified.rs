//! Nova receives every power change: the events of each instance arrive in order, a process never
//! repeats an acknowledged event unless its read-back has failed or was interrupted, and the last
//! event has the recorded state.
//!
//! After a stop by the comparison, the notifier reads the server first, and sends no event while
//! Nova runs a task or has the state already (ADR 73). The server must then have that state.

use super::{moment, short};
use crate::compute::ReceivedEvent;
use crate::world::World;
use crate::world::process::instance_of;
use baton_model::node::power::PowerState;

pub(super) fn check(world: &World) -> Vec<String> {
    let received = world.nova().received();
    let mut wrong = Vec::new();
    for (node, _) in world.workload.nodes() {
        let all = received
            .get(&instance_of(*node))
            .map_or(&[][..], Vec::as_slice);
        for pair in all.windows(2) {
            if let [first, second] = pair {
                wrong.extend(follows(first, second).err().map(|what| {
                    format!(
                        "of node {} compute heard `{}` (event {}) at {} from conductor {}, {what}",
                        short(*node),
                        second.state,
                        second.seq,
                        moment(second.at),
                        second.from.host
                    )
                }));
            }
        }
        let recorded = world.oracle().newest(*node);
        let recorded = recorded.filter(|record| record.instance_uuid == Some(instance_of(*node)));
        let recorded = recorded.and_then(|record| record.power_state);
        let last = all.last().map(|event| event.state);
        let is_on = world.nova().with_servers(|servers| {
            let server = servers.get(&instance_of(*node))?;
            server.record.is_on()
        });
        let is_needless = all.last().is_some_and(|event| event.is_read_after_stop)
            && is_on == recorded.map(|state| state == PowerState::On);
        if recorded.is_some() && last != recorded && !is_needless {
            wrong.push(format!(
                "compute heard last that node {} is {last:?}, and it is {recorded:?}",
                short(*node)
            ));
        }
    }
    wrong
}

fn follows(first: &ReceivedEvent, second: &ReceivedEvent) -> Result<(), String> {
    if second.seq < first.seq {
        return Err(format!("after event {}, which is newer", first.seq));
    }
    let same = second.seq == first.seq && second.from == first.from;
    if same && first.is_acknowledged && !first.is_unconfirmed {
        return Err("which this process had been told was taken".to_owned());
    }
    Ok(())
}
