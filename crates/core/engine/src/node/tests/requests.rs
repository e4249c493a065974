//! Tests of power requests, with one test for each rule.

use super::*;

type Edit = fn(&mut NodeRecord);
/// The driver, `disable_power_off`, the request, the machine's power state, and the expected
/// commands.
type Row = (
    Edit,
    bool,
    PowerRequest,
    PowerReading,
    &'static [BmcCommand],
);

fn redfish(node: &mut NodeRecord) {
    node.driver = "redfish".into();
    node.interfaces.power = "redfish".into();
}

fn timed(request: PowerRequest, timeout_s: u32) -> NodeRequest {
    NodeRequest::Power {
        request,
        timeout_s: Some(timeout_s),
        caller: Caller::Operator,
    }
}

#[test]
fn each_driver_does_each_request_in_its_own_way() {
    use PowerRequest as R;
    let (ipmi, with_redfish): (Edit, Edit) = (|_| {}, redfish);
    let rows: [Row; 18] = [
        (ipmi, false, R::On, PowerReading::Off, &[ON]),
        (ipmi, false, R::On, PowerReading::On, &[]),
        (ipmi, false, R::Off, PowerReading::On, &[OFF]),
        (ipmi, false, R::SoftOff, PowerReading::On, &[SOFT_OFF]),
        (ipmi, false, R::SoftOff, PowerReading::Off, &[]),
        (ipmi, false, R::Reboot, PowerReading::On, &[OFF, ON]),
        (ipmi, false, R::Reboot, PowerReading::Off, &[ON]),
        (
            ipmi,
            false,
            R::SoftReboot,
            PowerReading::On,
            &[SOFT_OFF, ON],
        ),
        (ipmi, true, R::Reboot, PowerReading::On, &[RESET]),
        (ipmi, true, R::On, PowerReading::Off, &[ON]),
        (with_redfish, false, R::Off, PowerReading::On, &[OFF]),
        (
            with_redfish,
            false,
            R::SoftOff,
            PowerReading::On,
            &[SOFT_OFF],
        ),
        (with_redfish, false, R::Reboot, PowerReading::On, &[OFF, ON]),
        (with_redfish, false, R::Reboot, PowerReading::Off, &[ON]),
        (
            with_redfish,
            false,
            R::SoftReboot,
            PowerReading::On,
            &[SOFT_OFF, ON],
        ),
        (with_redfish, false, R::SoftReboot, PowerReading::Off, &[ON]),
        (with_redfish, true, R::Reboot, PowerReading::On, &[RESET]),
        (
            with_redfish,
            true,
            R::SoftReboot,
            PowerReading::On,
            &[SOFT_RESET],
        ),
    ];
    for (driver, keep_on, request, reading, actions) in rows {
        let mut world = World::new(|node| {
            driver(node);
            node.disable_power_off = keep_on;
            node.power_state = PowerState::from_reading(reading);
        });
        let name = format!("{} {request} from {reading:?}", world.record().driver);
        world.bmc = Ok(reading);
        world.power(1, request);
        assert_eq!(
            world.record().target_power_state.is_some(),
            world.record().is_locked(),
            "{name}"
        );
        world.advance(Duration::from_secs(30));
        assert_eq!(world.commands, actions, "{name}");
        let record = world.record();
        assert_eq!(record.power_state, Some(request.target()), "{name}");
        assert_eq!(
            (record.target_power_state, record.is_locked()),
            (None, false)
        );
        assert_eq!(record.last_error, None, "{name}");
    }
}

#[test]
fn unsupported_requests_are_refused_with_ironics_message() {
    let refused = |edit: Edit, request| {
        let mut world = World::new(edit);
        world.power(1, request);
        world.advance(Duration::from_secs(5));
        assert_eq!(
            (world.commands.len(), world.record().is_locked()),
            (0, false)
        );
        assert_eq!(world.record().target_power_state, None);
        match world.responses.first().expect("answered") {
            (1, Err(NodeError::Refused(refused))) => (refused.status, refused.text.to_string()),
            other => panic!("{other:?}"),
        }
    };
    let (status, text) = refused(
        |node| node.disable_power_off = true,
        PowerRequest::SoftReboot,
    );
    assert_eq!(status, 400);
    assert_eq!(
        text,
        format!(
            "Node {NODE} hardware does not support feature soft power off, which is required based upon the requested \
             configuration."
        )
    );
    for request in [PowerRequest::Off, PowerRequest::SoftOff] {
        let (status, text) = refused(|node| node.disable_power_off = true, request);
        assert_eq!(status, 409);
        let ironics = format!("Failed to set node power state to {request}.");
        assert!(text.starts_with(&ironics), "{text}");
    }
    let (status, text) = refused(
        |node| node.provision_state = ProvisionState::CleanWait,
        PowerRequest::On,
    );
    assert_eq!(status, 400);
    assert_eq!(
        text,
        format!(
            "The requested action \"power on\" can not be performed on node \"{NODE}\" while it is in state \"clean wait\"."
        )
    );
}

#[test]
fn a_flag_that_is_set_while_a_request_waits_refuses_it_and_leaves_no_target() {
    let mut world = World::new(|_| {});
    world.obeys = false;
    world.power(1, PowerRequest::Reboot);
    world.power(2, PowerRequest::Off);
    world.edit(NodeEdit::DisablePowerOff(true));
    assert!(
        world.record().disable_power_off,
        "a flag does not wait for the lock"
    );
    world.bmc = Ok(PowerReading::Off);
    world.obeys = true;
    world.advance(Duration::from_secs(9));
    let (caller, response) = world.responses.last().expect("answered").clone();
    assert_eq!(caller, 2);
    assert!(matches!(response, Err(NodeError::Refused(refused)) if refused.status == 409));
    assert_eq!(world.record().target_power_state, None);
    // Power sync continues. In this situation Ironic would leave `target_power_state` set, and so
    // never sync the node again.
    let reads = world.reads;
    world.interval();
    assert!(world.reads > reads);
}

#[test]
fn a_soft_request_has_its_own_timeout_and_never_becomes_a_hard_one() {
    let soft = |given: Option<u32>, patience: u64| {
        let mut world = World::new(|_| {});
        world.obeys = false;
        match given {
            Some(seconds) => world.request(1, timed(PowerRequest::SoftOff, seconds)),
            None => world.power(1, PowerRequest::SoftOff),
        }
        world.advance(Duration::from_secs(patience - 1));
        assert!(world.record().is_locked(), "{patience}");
        world.advance(Duration::from_secs(3));
        assert!(!world.record().is_locked(), "{patience}");
        assert_eq!(world.commands, vec![SOFT_OFF]);
        assert_eq!(
            world.error(),
            Some(
                "Failed to change power state to 'power off' by 'soft power off': Failed to set node power state to \
                 power off."
            )
        );
        assert_eq!(world.record().power_state, Some(PowerState::On));
        assert_eq!(world.record().target_power_state, None);
        assert!(!world.record().maintenance);
    };
    soft(None, 600);
    soft(Some(5), 5);
    soft(Some(1200), 1200);
}

#[test]
fn a_hard_request_has_the_configured_timeout_or_its_own() {
    for (given, option, timeout_s) in [(None, 10, 10), (Some(30), 10, 30)] {
        let mut world = World::new(|_| {});
        world.settings.change_timeout = Duration::from_secs(option);
        world.obeys = false;
        match given {
            Some(seconds) => world.request(1, timed(PowerRequest::Off, seconds)),
            None => world.power(1, PowerRequest::Off),
        }
        world.advance(Duration::from_secs(timeout_s - 1));
        assert!(world.record().is_locked());
        world.advance(Duration::from_secs(3));
        assert!(!world.record().is_locked());
    }
}

#[test]
fn a_read_that_fails_for_as_long_as_the_request_may_take_fails_it() {
    let silent = dead().map(drop).expect_err("dead").to_string();
    for (request, expected) in [
        (PowerRequest::On, "'power on'"),
        (PowerRequest::Off, "'power off'"),
        (PowerRequest::SoftOff, "'soft power off'"),
        (PowerRequest::Reboot, "'power on' by 'rebooting'"),
    ] {
        let mut world = World::new(|_| {});
        world.bmc = dead();
        world.power(1, request);
        world.advance(Duration::from_secs(70));
        let text = format!("Failed to change power state to {expected}: {silent}");
        assert_eq!(world.error(), Some(&*text));
        assert_eq!(world.record().target_power_state, None);
        assert_eq!(
            (world.commands.len(), world.record().maintenance),
            (0, false)
        );
    }
}

#[test]
fn a_read_from_before_a_power_request_is_ignored_after_it() {
    let mut world = World::new(|_| {});
    // Let one read complete, and then start a second read whose response is delayed. The power
    // request below uses the result of the first read, so it does not wait for the second.
    world.advance(Duration::from_millis(1050));
    assert_eq!(world.reads, 1);
    world.delays_reads = true;
    world.step(Input::Request {
        caller: 9,
        id: RequestId("poke".into()),
        request: NodeRequest::SyncNow,
    });
    let old = world.unanswered.pop().expect("asked");
    world.delays_reads = false;
    world.power(1, PowerRequest::Off);
    world.advance(Duration::from_secs(2));
    assert_eq!(world.commands, vec![OFF]);
    assert_eq!(world.record().power_state, Some(PowerState::Off));
    let index = world.index;
    world.respond_to_read(old, Ok(PowerReading::On));
    world.advance(Duration::from_millis(100));
    assert_eq!((world.index, world.commands.len()), (index, 1));
    // The next request also reads the power state anew, instead of using the late response.
    world.power(2, PowerRequest::On);
    world.advance(Duration::from_secs(2));
    assert_eq!(world.commands, vec![OFF, ON]);
}

#[test]
fn a_reboot_fails_for_a_newer_maintenance_but_not_for_a_new_reason() {
    // The first maintenance begins at this feature level.
    for (first, commands) in [
        (Some(8), &[OFF, ON][..]),
        (Some(7), &[OFF, ON]),
        (Some(4), &[OFF, ON]),
        (None, &[OFF]),
    ] {
        let maintenance = |reason: &str| NodeEdit::Maintenance {
            on: true,
            reason: Some(reason.into()),
        };
        let changes = Vec::from_iter(first.map(|_| NodeChange::Edit(maintenance("ticket 1"))));
        let mut world = World::upgraded(first.unwrap_or(LEVEL), |_| {}, changes);
        world.power(1, PowerRequest::Reboot);
        while world.commands.is_empty() {
            world.advance(Duration::from_millis(10));
        }
        world.edit(maintenance("ticket 1: DIMM replaced"));
        world.advance(Duration::from_secs(30));
        assert_eq!(world.commands, commands, "{first:?}");
    }
}

#[test]
fn a_power_request_works_in_maintenance_and_in_fault_and_ends_neither() {
    let mut world = World::new(|node| {
        node.maintenance = true;
        node.fault = Some(Fault::Power);
        node.maintenance_reason = Some("gone".into());
    });
    world.settings.recovery_interval = None;
    world.rebuild();
    world.power(1, PowerRequest::Off);
    world.advance(Duration::from_secs(5));
    assert_eq!(world.commands, vec![OFF]);
    let record = world.record();
    assert_eq!(
        (record.power_state, record.fault, record.maintenance),
        (Some(PowerState::Off), Some(Fault::Power), true)
    );
}
