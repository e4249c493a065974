//! Runs a real Ironic beside baton. Checks that both give the same responses, and that nodes can be
//! moved between them. See `scripts/oracle`.

use crate::support::{BATON, Timers, start_conductors};
use std::path::Path;
use std::process::Command;

fn run(arguments: &[&str]) {
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    let mut script = Command::new(root.join("scripts/oracle/run"));
    let mut script = start_conductors(script.arg(BATON).args(arguments), Timers::Tuned);
    assert!(script.0.wait().expect("it ends").success());
}

#[test]
#[ignore = "needs programs"]
fn answers_are_those_of_ironic() {
    run(&[]);
}

mod nightly {
    use super::*;

    /// Quicker: `a_machine_is_in_the_networks_of_its_tenant_and_in_no_others`.
    #[test]
    #[ignore = "needs programs"]
    fn neutron_bmcs_and_agents_get_what_they_get_from_ironic() {
        run(&["effects"]);
    }

    /// Quicker: `every_field_of_every_record_is_imported`.
    #[test]
    #[ignore = "needs programs"]
    fn nodes_move_from_ironic_and_back() {
        run(&["move"]);
    }

    /// Quicker: `every_field_of_every_record_is_imported`.
    #[test]
    #[ignore = "needs programs"]
    fn a_fleet_moves_from_ironic_is_interrupted_and_goes_back() {
        run(&["fleet"]);
    }
}
