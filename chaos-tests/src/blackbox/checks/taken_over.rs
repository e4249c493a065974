//! The nodes of a member that is killed, paused or isolated are taken over quickly.

use crate::blackbox::history::{Ms, Seconds};
use crate::blackbox::takeovers;
use crate::blackbox::world::Records;

/// A takeover takes about 1 s. The limit is higher because the victim of the previous fault may
/// have only just returned, and the test host may be under load.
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
