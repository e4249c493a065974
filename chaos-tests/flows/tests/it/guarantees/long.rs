//! The sequences of a few seeds, and those that other seeds have found.

use super::{DEPLOY, DEPLOYED};
use baton_fleet::kinds::Action;
use baton_flows::machine::{Commands, Handling, Quirk};
use baton_flows::sequences::seed::Plan;
use baton_flows::sequences::{Defaults, Event, Search};
use baton_model::node::power::PowerRequest;
use baton_model::node::protection::ProtectionKind;
use baton_model::node::provision::{ProvisionState, Verb};
use baton_model::settings::NodeSettings;
use std::sync::Arc;
use std::time::Duration;

#[test]
#[ignore = "slow"]
fn the_sequences_of_a_few_seeds() {
    for seed in 1..=40 {
        let plan = Plan::of(seed);
        if let Some(failure) = plan.run(15, None).1.pop() {
            let (guarantee, path) = (failure.guarantee, failure.path);
            panic!("{}\n{plan:?}\n{guarantee}: {path:?}", failure.trace);
        }
    }
}

#[test]
#[ignore = "slow"]
fn a_reinstallation_keeps_all_guarantees_whatever_interrupts_it() {
    let search = Search::new(Defaults::Setup, DEPLOYED);
    for (event, moment) in Event::all()
        .into_iter()
        .flat_map(|one| [1, 2, 8, 16].map(|at| (one, at)))
    {
        let path = [
            (Event::KeepData, Some(moment)),
            (event, None),
            (Event::KeepData, None),
        ];
        assert!(search.check(&path).is_ok(), "{path:?}");
    }
}

/// Whether the events keep all guarantees if they arrive while the undeployment of an erasure waits
/// for the lock of a deployment.
fn is_safe_during_erasure(actions: &[Action]) -> bool {
    let end_maintenance = Event::Selected(Action::EndMaintenance);
    let mut path = vec![
        (Event::Power(PowerRequest::Off), None),
        (Event::Named(Action::EndMaintenance), None),
        (Event::Overwrite, Some(2)),
        (end_maintenance, Some(26)),
        (end_maintenance, Some(3)),
        (end_maintenance, Some(2)),
        (Event::Selected(Action::Erase), Some(3)),
    ];
    path.extend(
        actions
            .iter()
            .map(|action| (Event::Selected(*action), None)),
    );
    Search::new(Defaults::Plain, DEPLOYED).check(&path).is_ok()
}

#[test]
fn a_lockout_overtakes_an_erasure_that_waits_for_the_lock() {
    assert!(is_safe_during_erasure(&[Action::Lockout]));
}

#[test]
fn an_interrupted_erasure_lets_no_older_deployment_finish() {
    assert!(is_safe_during_erasure(&[
        Action::SetMaintenance,
        Action::EndMaintenance
    ]));
}

#[test]
fn work_after_a_restore_takes_no_result_of_the_agent_for_its_own() {
    let path = [
        (Event::Selected(Action::Erase), Some(20)),
        (Event::Backup, None),
        (Event::Named(Action::Unfence), None),
        (Event::Restore, None),
        (Event::Selected(Action::Release), None),
    ];
    assert!(Search::new(Defaults::Setup, DEPLOYED).check(&path).is_ok());
}

#[test]
fn an_emergency_stop_does_not_wait_for_a_power_off_that_had_no_lasting_effect() {
    let path = [
        (Event::Power(PowerRequest::Off), Some(2)),
        (Event::PowerButton, Some(1)),
        (Event::Selected(Action::EmergencyOff), None),
    ];
    assert!(Search::new(Defaults::Plain, &[DEPLOY]).check(&path).is_ok());
}

#[test]
fn a_refused_end_of_the_maintenance_promises_no_start() {
    for (protect, end) in [
        (Action::Fence, Event::Named(Action::EndMaintenance)),
        (Action::SetMaintenance, Event::Metal3),
    ] {
        let path = [
            Event::Named(protect),
            Event::Selected(Action::Lockout),
            end,
            end,
            Event::Lift(ProtectionKind::Lockout),
            Event::Selected(Action::Power(PowerRequest::On)),
        ];
        let path = path.map(|event| (event, None));
        assert!(Search::new(Defaults::Plain, &[DEPLOY]).check(&path).is_ok());
    }
}

#[test]
fn an_end_of_the_maintenance_before_the_first_read_of_a_restore_promises_no_start() {
    let path = [
        (Event::Power(PowerRequest::Off), None),
        (Event::Restore, Some(1)),
        (Event::Named(Action::EndMaintenance), None),
        (Event::Selected(Action::Adopt), None),
        (Event::Selected(Action::Power(PowerRequest::On)), None),
    ];
    assert!(Search::new(Defaults::Setup, DEPLOYED).check(&path).is_ok());
}

#[test]
fn a_request_can_overtake_the_search_for_an_overruled_leak() {
    let path = [
        (Event::Leak, None),
        (Event::Power(PowerRequest::On), None),
        (Event::Lift(ProtectionKind::Leak), None),
        (Event::LostStop, Some(2)),
        (Event::Overwrite, None),
    ];
    assert!(Search::new(Defaults::Plain, &[DEPLOY]).check(&path).is_ok());
}

#[test]
fn an_older_request_fails_in_maintenance_and_a_newer_one_starts_the_machine() {
    let maintenance = (Event::Selected(Action::SetMaintenance), None);
    let search = Search::new(Defaults::Plain, &[DEPLOY]);
    let reboot = Event::NovaPower(PowerRequest::SoftReboot);
    let takeover = (Event::Takeover, Some(1));
    for between in [&[][..], &[takeover]] {
        let older = [
            &[(Event::Hang, None), (reboot, Some(2))],
            between,
            &[maintenance],
        ]
        .concat();
        let site = search.site_after(&older);
        let error = site.node().last_error.as_deref().unwrap_or_default();
        assert!(error.contains("begun after this request"), "{error}");
        // The shutdown's timeout is ten minutes.
        assert!(site.now.world.now.0 < 500_000 && !site.node().is_locked());
    }
    let site = search.site_after(&[(Event::PowerLoss, Some(1)), maintenance, (reboot, None)]);
    assert!(site.now.world.machine.is_on());
    let site = search.site_after(&[maintenance, (reboot, Some(2)), maintenance]);
    assert!(
        site.now.world.machine.is_on(),
        "the same maintenance is no newer one"
    );
}

#[test]
fn an_emergency_stop_is_kept_while_a_deployment_is_suspended() {
    let search = Search::new(Defaults::Plain, &[DEPLOY]);
    let path = |moment| {
        [
            (Event::Provision(Verb::Rebuild), Some(moment)),
            (Event::Power(PowerRequest::Off), Some(6)),
            (Event::Selected(Action::EmergencyOff), Some(2)),
            (Event::PowerButton, None),
        ]
    };
    let sites = (1..15).map(|moment| search.site_after(&path(moment)));
    let waiting = sites.filter(|site| site.node().provision_state == ProvisionState::WaitCallBack);
    assert!(waiting.count() > 0);
}

#[test]
fn a_stop_outlasts_its_request_and_a_takeover() {
    let mut search = Search::new(Defaults::Plain, &[DEPLOY]);
    let settings = Arc::make_mut(&mut search.start().world.settings);
    settings.sync_interval = NodeSettings::default().sync_interval;
    let refusal = Event::Quirk(Quirk(Handling::Refused, Commands::Stop));
    for stop in [Action::EmergencyOff, Action::Lockout, Action::Fence] {
        for fault in [refusal, Event::DroppedStops, Event::Silence(180)] {
            let stopped = [(fault, Some(1)), (Event::Named(stop), None)];
            assert_eq!(search.check(&stopped).map(drop), Ok(()), "{stopped:?}");
            for moment in 1..16 {
                let path = [
                    (fault, Some(1)),
                    (Event::Named(stop), Some(moment)),
                    (Event::Takeover, None),
                ];
                assert_eq!(search.check(&path).map(drop), Ok(()), "{path:?}");
            }
        }
    }
}

#[test]
fn a_stop_stands_in_the_maintenance_that_it_has_caused() {
    let search = Search::new(Defaults::Plain, &[DEPLOY]);
    for verb in [Verb::Delete, Verb::Service] {
        let path = |moment| {
            [
                (Event::Provision(verb), Some(moment)),
                (Event::Selected(Action::EmergencyOff), None),
                (Event::PowerButton, None),
            ]
        };
        let sites = (1..30).map(|moment| search.site_after(&path(moment)));
        assert!(sites.filter(|site| site.node().fault.is_some()).count() > 0);
    }
}

#[test]
fn a_stop_outlasts_the_fence_of_a_reboot_that_could_not_start_the_machine() {
    let search = Search::new(Defaults::Plain, &[DEPLOY]);
    let path = |moment| {
        [
            (Event::Provision(Verb::Delete), Some(moment)),
            (Event::FenceReboot, None),
            (Event::Selected(Action::EmergencyOff), None),
            (Event::Named(Action::EndMaintenance), None),
        ]
    };
    for moment in 1..30 {
        let site = search.site_after(&path(moment));
        let is_stopped = site.node().is_protected_by(ProtectionKind::EmergencyStop);
        assert!(is_stopped, "{moment}");
    }
}

#[test]
fn a_shutdown_does_not_hold_up_the_repetition_of_a_stop() {
    let search = Search::new(Defaults::Plain, &[DEPLOY]);
    for stop in [Action::Lockout, Action::EmergencyOff] {
        for shutdown in [Event::NovaPower, Event::Power] {
            for moment in 1..30 {
                let path = [
                    (Event::Selected(stop), None),
                    (Event::DroppedStops, None),
                    (Event::PowerButton, Some(moment)),
                    (shutdown(PowerRequest::SoftOff), None),
                ];
                assert_eq!(search.check(&path).map(drop), Ok(()), "{path:?}");
            }
        }
    }
}

#[test]
fn a_leak_that_a_stop_has_overtaken_is_stored_afterwards() {
    let mut search = Search::new(Defaults::Setup, &[]);
    Arc::make_mut(&mut search.start().world.settings).force = false;
    let site = search.site_after(&[
        (Event::Leak, Some(2)),
        (Event::Selected(Action::EmergencyOff), Some(2)),
        (Event::Allocation, None),
        (Event::Allocation, None),
    ]);
    assert!(site.node().is_protected_by(ProtectionKind::Leak));
}

#[test]
fn a_stop_waits_for_no_clean_up_although_its_protection_has_ended_meanwhile() {
    let mut search = Search::new(Defaults::Setup, DEPLOYED);
    search.use_basic_authentication();
    let switching = &mut search.start().world.machine.switching;
    (switching.takes, switching.is_shown) = (Duration::from_secs(8), true);
    let service = Event::Provision(Verb::Service);
    let end_maintenance = Event::Named(Action::EndMaintenance);
    let end_lockout = Event::Lift(ProtectionKind::Lockout);
    for (stop, end) in [
        (Event::FenceReboot, end_maintenance),
        (Event::Named(Action::Fence), end_maintenance),
        (Event::Named(Action::Fence), Event::Named(Action::Unfence)),
        (Event::Selected(Action::Lockout), end_lockout),
    ] {
        for moment in 1..=4 {
            let begin = [
                (service, Some(21)),
                (Event::Selected(Action::SetMaintenance), None),
                (Event::PowerButton, None),
                (stop, Some(moment)),
            ];
            for rest in [
                &[(end, None)][..],
                &[(end, Some(1)), (service, None)],
                &[(end, Some(1)), (Event::Takeover, None)],
            ] {
                let path = [&begin, rest].concat();
                assert_eq!(search.check(&path).map(drop), Ok(()), "{path:?}");
            }
        }
    }
}

#[test]
fn a_stop_outwaits_a_start_that_the_bmc_does_not_show_yet() {
    let mut search = Search::new(Defaults::Plain, &[DEPLOY]);
    search.start().world.machine.switching.takes = Duration::from_secs(8);
    let works = [
        Event::Power(PowerRequest::SoftReboot),
        Event::Provision(Verb::Rebuild),
    ];
    for (work, moment) in works
        .into_iter()
        .flat_map(|work| (1..14).map(move |at| (work, at)))
    {
        for stop in [Action::EmergencyOff, Action::Fence] {
            let path = [(work, Some(moment)), (Event::Named(stop), None)];
            assert_eq!(search.check(&path).map(drop), Ok(()), "{path:?}");
        }
    }
    for moment in 1..40 {
        let path = [
            (Event::Provision(Verb::Service), Some(moment)),
            (Event::Takeover, Some(2)),
            (Event::Named(Action::Fence), None),
        ];
        assert_eq!(search.check(&path).map(drop), Ok(()), "{path:?}");
    }
}

#[test]
fn a_stop_whose_lock_is_broken_does_not_take_the_record_for_its_result() {
    for stop in [Action::EmergencyOff, Action::Lockout, Action::Fence] {
        let path = [
            (Event::Power(PowerRequest::Off), None),
            (Event::Selected(Action::SetMaintenance), None),
            (Event::PowerButton, None),
        ];
        for moment in 1..4 {
            let stop = [(Event::Named(stop), Some(moment)), (Event::BreakLock, None)];
            let search = Search::new(Defaults::Plain, &[DEPLOY]);
            assert_eq!(search.check(&[&path[..], &stop].concat()).map(drop), Ok(()));
        }
    }
}

#[test]
fn the_retry_of_a_start_looks_for_a_leak_again() {
    let search = Search::new(Defaults::Plain, &[DEPLOY]);
    for moment in 1..5 {
        let path = [
            (Event::Power(PowerRequest::Off), None),
            (Event::Quirk(Quirk(Handling::Busy, Commands::Start)), None),
            (Event::NovaPower(PowerRequest::On), Some(moment)),
            (Event::SmallLeak, None),
        ];
        assert_eq!(search.check(&path).map(drop), Ok(()), "{moment}");
    }
}

mod nightly {
    use super::*;
    use baton_flows::judge::Guarantee;
    use baton_flows::world::Bug;

    /// Each bug brings back a behaviour of version 0.7.0.
    ///
    /// Quicker: `each_guarantee_finds_its_planted_bug`.
    #[test]
    #[ignore = "slow"]
    fn seeds_find_their_faults_without_a_hint() {
        for (bug, guarantee) in [
            (Bug::ForgetOrder, Guarantee::MaintenanceStopsBaton),
            (Bug::MissStartWhileWaiting, Guarantee::StopIsEnforced),
            (Bug::StopOnce, Guarantee::StopIsImmediate),
        ] {
            let mut failures = (1..=2000).flat_map(|seed| Plan::of(seed).run(150, Some(bug)).1);
            assert!(failures.any(|one| one.guarantee == guarantee), "{bug:?}");
        }
    }
}
