//! Tests that each invariant detects a deliberate bug.

use crate::explore::Report;
use crate::{scenarios, steps};
use baton_flows::invariants::Invariant;
use baton_flows::world::{Bug, Scenario};
use baton_model::machine::Flow;

fn is_found(bug: Bug, scenario: &Scenario, invariant: Invariant) {
    let mut report = Report::default();
    report.explore(scenario, Some(bug));
    let found = report.findings.iter().map(|finding| &finding.violation);
    let found: Vec<_> = found.collect();
    let has_fired = found.iter().any(|one| one.invariant == invariant);
    assert!(has_fired, "{invariant:?} does not find {bug:?}: {found:?}");
}

#[test]
#[ignore = "slow"]
fn each_invariant_finds_its_planted_bug() {
    use Invariant::{
        Active, AtRest, Cleaned, JobOnce, JobUndisturbed, NothingLeft, OneNetwork, Password,
        StaysOff, StaysOn,
    };
    let (deploy, undeploy) = (scenarios::deploy(), scenarios::undeploy());
    let firmware = steps::one("firmware.update", "redfish", Flow::Service).expect("a scenario");
    // The check of the tasks would hide `ForgetJob`.
    let mut unchecked = firmware.clone();
    unchecked.settings.safeguards.update_timeout = std::time::Duration::ZERO;
    let always_on = deploy.with_power_off_disabled();
    let service = scenarios::service("service", &["deploy.burnin_cpu"], deploy.goal);
    let rotation = crate::passwords::rotation();
    for (bug, scenario, invariant) in [
        (Bug::SkipErase, &undeploy, Cleaned),
        (Bug::SkipImage, &deploy, Active),
        (Bug::KeepMedium, &deploy, Active),
        (
            Bug::KeepMedium,
            &scenarios::undeploy_with_medium(),
            NothingLeft,
        ),
        (Bug::KeepToken, &service, Active),
        (Bug::NoRestart, &always_on, Active),
        (Bug::SendJobTwice, &firmware, JobOnce),
        (Bug::ForgetJob, &unchecked, JobUndisturbed),
        (Bug::SkipTasks, &deploy, JobUndisturbed),
        (Bug::CycleForReset, &always_on, StaysOn),
        (Bug::ForgetPowerOff, &deploy, StaysOff),
        (Bug::KeepTenantPort, &undeploy, OneNetwork),
        (Bug::NoRepair, &deploy, NothingLeft),
        (Bug::DropPreviousPassword, &rotation, Password),
        (Bug::SetPasswordTwice, &rotation, Password),
        (Bug::BreakLeavesState, &deploy, AtRest),
    ] {
        is_found(bug, scenario, invariant);
    }
}
