//! A conductor that an operator has drained manages no nodes until it is undrained, even after a
//! restart.

use super::moment;
use crate::world::World;

pub(super) fn check(world: &World) -> Vec<String> {
    let served = world.oracle().drain_violations();
    let describe = |(at, host): &(u64, Box<str>)| {
        format!(
            "{host} was given nodes at {} although it was drained",
            moment(*at)
        )
    };
    served.iter().map(describe).collect()
}
