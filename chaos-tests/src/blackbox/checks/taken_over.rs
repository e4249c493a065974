//! Checks that when a cluster member is killed, paused or isolated, the other members quickly take
//! over its nodes.

use crate::blackbox::history::{Ms, Seconds};
use crate::blackbox::takeovers;
use crate::blackbox::world::Records;

/// The time limit for a takeover, which usually takes about 1 s. The limit is higher because the
/// member that the previous fault hit might have only just rejoined, and the test host might be
/// under load.
const LIMIT_MS: Ms = 4000;

pub(super) fn check(records: &Records) -> Vec<String> {
    let left = takeovers::of(records).filter(|away| {
        away.taken_after.is_none() && away.injection.end - away.injection.start > LIMIT_MS
    });
    left.map(|away| {
        format!(
            "c{} was away for {} s from {} s on ({}), and nobody took over its nodes",
            away.member,
            Seconds(away.injection.end - away.injection.start),
            Seconds(away.injection.start),
            away.injection.name
        )
    })
    .collect()
}
