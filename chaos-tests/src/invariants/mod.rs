//! The invariants of every simulation run, one property in each file.
//!
//! Each check runs at the end, after the injected faults have been undone and the cluster has had
//! time to recover. A check reads the history of commits (`Oracle`), the commands that each machine
//! received (`ledger`) and the clients' requests. It returns messages that name the machine, the
//! conductor and the time of each violation.

mod acknowledged;
mod agreement;
mod asked_for;
mod corrections;
mod drained;
mod flows;
mod fresh;
mod guarantees;
mod healed;
mod instance_kept;
mod notified;
mod nova;
mod one_commander;
mod one_lease;

pub use flows::unsettled;
pub use healed::unhealed;
pub(crate) use nova::differences as differences_in_nova;

use crate::trace::short;
use crate::world::World;
use std::fmt;

/// A broken invariant.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Violation {
    /// The name of the invariant.
    pub invariant: &'static str,
    /// A description of the violation.
    pub message: String,
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.invariant, self.message)
    }
}

type Check = fn(&World) -> Vec<String>;

/// The invariants that need a cluster which has healed, and their names.
const OF_CLUSTER: &[(&str, Check)] = &[
    ("agreement", agreement::check),
    ("one_commander", one_commander::check),
    ("one_lease", one_lease::check),
    ("asked_for", asked_for::check),
    ("braked", corrections::braked),
    ("paced", corrections::paced),
    ("acknowledged", acknowledged::check),
    ("notified", notified::check),
    ("kept_on", nova::kept_on),
    ("shown_in_nova", nova::differences),
    ("drained", drained::check),
    ("fresh", fresh::check),
    ("healed", unhealed),
    ("flows", unsettled),
];

/// The invariants of the machines that run flows, which hold at any time.
const OF_MACHINES: &[(&str, Check)] = &[
    ("flows", flows::check),
    ("guarantees", guarantees::check),
    ("instance_kept", instance_kept::check),
];

/// Checks all invariants and returns their violations.
#[must_use]
pub fn check(world: &World) -> Vec<Violation> {
    [violations(OF_CLUSTER, world), check_machines(world)].concat()
}

/// Checks what has happened so far to the machines that run flows.
#[must_use]
pub fn check_machines(world: &World) -> Vec<Violation> {
    violations(OF_MACHINES, world)
}

fn violations(checks: &[(&'static str, Check)], world: &World) -> Vec<Violation> {
    checks
        .iter()
        .flat_map(|(invariant, check)| {
            check(world).into_iter().map(|what| Violation {
                invariant,
                message: what,
            })
        })
        .collect()
}

/// Formats a time as the trace does.
fn moment(ms: u64) -> String {
    format!("{}.{:03}", ms / 1000, ms % 1000)
}
