//! No lease outlives its session. A session is the cluster's record that a conductor is allowed to
//! manage nodes. The lease is the time for which the conductor itself believes that it has this
//! right. While the lease lasts, the session must not have ended.

use super::moment;
use crate::world::World;

pub(super) fn check(world: &World) -> Vec<String> {
    let overstayed = world.leases().overstayed().iter();
    overstayed
        .map(|(session, found)| {
            format!(
                "conductor {} (host {}) could still act for {} ms at {}, though its session {} was over",
                session.conductor,
                found.host,
                found.left.as_millis(),
                moment(found.at),
                session.incarnation
            )
        })
        .collect()
}
