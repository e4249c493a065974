//! What Nova's source says about each assumption that baton could make.

use super::PowerState::{NoState, Running, Shutdown};
use super::VmState::{Active, Building, Deleted, Error, Rescued, Stopped};
use super::*;
use std::collections::BTreeMap;
use uuid::Uuid;

const ACCEPTED: Response = Response::Accepted;

fn server(vm_state: VmState, power_state: PowerState) -> Server {
    Server::new(Record {
        vm_state,
        power_state,
        task: None,
    })
}

fn node(power_state: PowerState) -> Response {
    Response::Node {
        power_state,
        is_switching: false,
    }
}

/// Runs the server's work to its end, with a node that stays in `state` and gives `response` to
/// each power request. Returns these requests and their times.
fn run(server: &mut Server, state: PowerState, response: Response) -> Vec<(u64, Target)> {
    let mut requests = Vec::new();
    for now_ms in (0..300_000).step_by(500) {
        while let Some(call) = server.poll(now_ms) {
            if let Call::Power(target) = call {
                requests.push((now_ms, target));
                server.respond(now_ms, response);
            } else {
                server.respond(now_ms, node(state));
            }
        }
    }
    assert!(!server.is_working());
    requests
}

fn targets(server: &mut Server, state: PowerState, response: Response) -> Vec<Target> {
    let requests = run(server, state, response).into_iter();
    requests.map(|(_, target)| target).collect()
}

/// Compares with `cached` in the cache and `fresh` at the node; returns the power requests.
fn compare(server: &mut Server, cached: PowerState, fresh: PowerState) -> Vec<Target> {
    server.cached = cached;
    server.schedule_comparison();
    targets(server, fresh, ACCEPTED)
}

fn event(server: &mut Server, is_on: bool) {
    let event = server.accept_event(is_on);
    assert!(server.handle_event(&event));
}

fn states(server: &Server) -> (VmState, PowerState) {
    (server.record.vm_state, server.record.power_state)
}

#[test]
fn an_event_counts_only_for_a_server_at_rest_in_the_opposite_state() {
    for vm_state in [Building, Active, Stopped, Rescued, Error, Deleted] {
        for power_state in [NoState, Running, Shutdown] {
            for is_on in [false, true] {
                let mut server = server(vm_state, power_state);
                event(&mut server, is_on);
                let expected = match (vm_state, power_state, is_on) {
                    (Stopped, Shutdown, true) => (Active, Running),
                    (Active, Running, false) => (Stopped, Shutdown),
                    _ => (vm_state, power_state),
                };
                assert_eq!(states(&server), expected);
            }
        }
    }
}

#[test]
fn an_event_is_ignored_if_a_task_runs_at_its_arrival_or_at_its_turn() {
    let mut server = server(Active, Running);
    let before = server.accept_event(false);
    assert!(server.request(Action::SoftReboot, "tenant"));
    let during = server.accept_event(false);
    assert!(server.handle_event(&before));
    assert_eq!(states(&server), (Active, Running));
    run(&mut server, Running, ACCEPTED);
    assert!(server.handle_event(&during));
    assert_eq!(server.record, Record::at_rest(true));
}

#[test]
fn the_event_of_novas_own_request_does_no_harm() {
    let mut server = server(Active, Running);
    assert!(server.request(Action::Stop, "tenant"));
    event(&mut server, false);
    assert_eq!(targets(&mut server, Shutdown, ACCEPTED), [Target::SoftOff]);
    event(&mut server, false);
    assert_eq!(server.record, Record::at_rest(false));
}

#[test]
fn an_accepted_event_has_no_effect_before_its_turn_and_a_later_one_can_be_lost() {
    let id = Uuid::nil();
    let mut servers = BTreeMap::from([(id, server(Active, Running))]);
    let mut queue = EventQueue::default();
    for is_on in [false, true] {
        queue.push([(id, servers[&id].accept_event(is_on))]);
    }
    assert_eq!(states(&servers[&id]), (Active, Running));
    queue.run(&mut servers);
    assert_eq!(states(&servers[&id]), (Stopped, Shutdown));
}

#[test]
fn a_locked_server_delays_the_rest_of_its_request_but_no_other_request() {
    let ids = [1, 2, 3].map(Uuid::from_u128);
    let mut servers = BTreeMap::from(ids.map(|id| (id, server(Active, Running))));
    let [locked, behind, other] = ids.map(|id| (id, servers[&id].accept_event(false)));
    let mut queue = EventQueue::default();
    queue.push([locked, behind]);
    queue.push([other]);
    let first = servers.get_mut(&ids[0]).unwrap();
    assert!(first.request(Action::Stop, "tenant"));
    assert_eq!(first.poll(0), Some(Call::Read));
    queue.run(&mut servers);
    let shown = ids.map(|id| servers[&id].record.vm_state);
    assert_eq!(shown, [Active, Active, Stopped]);

    let first = servers.get_mut(&ids[0]).unwrap();
    first.respond(0, node(Running));
    run(first, Shutdown, ACCEPTED);
    queue.run(&mut servers);
    assert_eq!(servers[&ids[1]].record.vm_state, Stopped);
}

#[test]
fn the_comparison_copies_the_cache_and_only_stops_active_or_stopped_servers() {
    for vm_state in [Building, Active, Stopped, Rescued, Error, Deleted] {
        for cached in [NoState, Running, Shutdown] {
            let mut server = server(vm_state, Running);
            let requests = compare(&mut server, cached, cached);
            let expected = match (vm_state, cached) {
                (Active, Shutdown) => (Stopped, vec![Target::SoftOff]),
                (Stopped, Running) => (Stopped, vec![Target::SoftOff, Target::Off]),
                _ => (vm_state, Vec::new()),
            };
            assert_eq!((server.record.vm_state, requests), expected);
            assert_eq!(server.record.power_state, cached);
        }
    }
}

#[test]
fn the_comparison_skips_a_server_with_a_task() {
    let mut server = server(Stopped, Shutdown);
    server.cached = Running;
    server.schedule_comparison();
    assert!(server.request(Action::Start, "tenant"));
    assert_eq!(targets(&mut server, Running, ACCEPTED), [Target::On]);
    assert_eq!(server.record, Record::at_rest(true));
}

#[test]
fn an_old_cache_stops_a_stopped_server_without_a_fresh_read() {
    let mut server = server(Stopped, Shutdown);
    assert_eq!(compare(&mut server, Running, Shutdown), [Target::SoftOff]);
}

#[test]
fn an_old_cache_leaves_a_server_active_and_shut_down_so_that_it_ignores_a_power_off() {
    let mut server = server(Active, Running);
    assert_eq!(compare(&mut server, Shutdown, Running), []);
    event(&mut server, false);
    assert_eq!(states(&server), (Active, Shutdown));
    assert_eq!(server.record.is_on(), Some(true));
}

#[test]
fn after_a_power_state_of_null_a_started_machine_is_stopped_again() {
    let mut server = server(Stopped, Shutdown);
    assert_eq!(compare(&mut server, NoState, NoState), []);
    event(&mut server, true);
    assert_eq!(states(&server), (Stopped, NoState));
    assert_eq!(compare(&mut server, Running, Running)[0], Target::SoftOff);
}

#[test]
fn a_hidden_state_is_stored_by_a_start_and_convinces_the_fresh_read() {
    let mut server = server(Stopped, Shutdown);
    assert!(server.request(Action::Start, "tenant"));
    run(&mut server, Shutdown, ACCEPTED);
    assert_eq!(states(&server), (Active, Shutdown));
    assert_eq!(compare(&mut server, Shutdown, Shutdown), [Target::SoftOff]);
}

#[test]
fn only_the_comparison_stops_a_stopped_server_and_its_action_has_no_user() {
    let user = |server: &Server| server.last_action.clone().unwrap().user;
    let mut stopped = server(Stopped, Running);
    assert!(!stopped.request(Action::Stop, "tenant"));
    stopped.schedule_comparison();
    stopped.poll(0);
    assert_eq!(stopped.record.task.as_deref(), Some("powering-off"));
    assert_eq!((stopped.record.vm_state, user(&stopped)), (Stopped, None));

    // A tenant's stop during the fresh read takes the place of the comparison's.
    let mut active = server(Active, Shutdown);
    active.schedule_comparison();
    assert_eq!(active.poll(0), Some(Call::Read));
    assert!(active.request(Action::Stop, "tenant"));
    active.respond(0, node(Shutdown));
    assert_eq!(user(&active).as_deref(), Some("tenant"));
    assert_eq!(targets(&mut active, Shutdown, ACCEPTED), [Target::SoftOff]);
}

#[test]
fn a_conflict_is_repeated_only_with_status_code_retries() {
    for (retries, status, count, last_ms) in [
        (0, 409, 2, 0),
        (8, 409, 18, 247_000),
        (8, 503, 18, 247_000),
        (8, 400, 2, 0),
    ] {
        let mut server = server(Active, Running);
        server.status_code_retries = retries;
        assert!(server.request(Action::Stop, "tenant"));
        let requests = run(&mut server, Running, Response::Failed(Some(status)));
        assert_eq!(requests.len(), count);
        assert_eq!(requests.last(), Some(&(last_ms, Target::Off)));
        assert_eq!(server.record, Record::at_rest(true));
    }
}

#[test]
fn a_refused_reboot_is_an_error_only_if_the_machine_is_not_on() {
    for (state, expected) in [(Running, Active), (Shutdown, Error)] {
        let mut server = server(Active, Running);
        assert!(server.request(Action::SoftReboot, "tenant"));
        let requests = targets(&mut server, state, Response::Failed(Some(400)));
        assert_eq!(requests, [Target::SoftReboot, Target::Reboot]);
        assert_eq!(states(&server), (expected, state));
        assert_eq!(server.record.task, None);
    }
}

#[test]
fn a_stop_that_has_failed_at_the_bmc_leaves_the_server_stopped_and_running() {
    let mut server = server(Active, Running);
    assert!(server.request(Action::Stop, "tenant"));
    let requests = targets(&mut server, Running, ACCEPTED);
    assert_eq!(requests, [Target::SoftOff, Target::Off]);
    assert_eq!(states(&server), (Stopped, Running));
    assert_eq!(server.record.is_on(), Some(false));
}
