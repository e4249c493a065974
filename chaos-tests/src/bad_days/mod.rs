//! Bad days: simulation scripts in which an incident, such as a power outage, hits many machines at
//! once while conductors are being killed.
//!
//! A script defines the events, the operator's actions, and the assertions in between. The
//! [invariants](crate::invariants) are checked afterwards, as in every simulation run.

mod nova;
mod operations;
mod power;
mod restore;
mod rotation;
mod route;
mod script;

use crate::invariants::Violation;
use crate::plan::{BadDay, Plan};
use crate::slowness;
use crate::world::World;
use script::Script;

/// Runs the script of a bad day. The machines of the simulation (`world`) must already be enrolled.
/// Returns the violations of the invariants that only this script checks.
///
/// # Errors
/// A description of the first assertion that failed.
pub(crate) fn run(world: &mut World, plan: Plan, day: BadDay) -> Result<Vec<Violation>, String> {
    let script = &mut Script::new(world, plan);
    match day {
        BadDay::SwitchedOff => power::switched_off(script),
        BadDay::PlannedWork => power::planned_work(script),
        BadDay::ShortOutage => power::short_outage(script),
        BadDay::LongOutage => power::long_outage(script),
        BadDay::Restore => restore::run(script),
        BadDay::BrokenRoute => route::broken_route(script),
        BadDay::DeadRack => route::dead_rack(script),
        BadDay::Rotation => rotation::run(script),
        BadDay::Operations => operations::run(script),
        BadDay::Nova => nova::run(script),
        BadDay::Slowness => return slowness::run(script.world, plan),
    }?;
    Ok(Vec::new())
}
