//! Users who protect their machines and start them again through both APIs, while the machines
//! misbehave. Only the judge of the guarantees watches these machines.

use crate::flows::{Ending, FlowMachine};
use crate::operations::{self, Action};
use crate::plan::{Plan, Subset};
use crate::trace::short;
use crate::world::World;
use crate::world::admin::Response;
use crate::world::nemesis::RECOVERY_MS;
use crate::world::net::Host;
use baton_flows::judge::{Excuse, Request, Sender, Ticket};
use baton_flows::machine::{Quirk, Switching};
use baton_flows::rng::Rng;
use baton_model::node::power::PowerRequest;
use baton_model::node::provision::ProvisionState::Active;
use baton_model::node::record::NodeRecord;
use serde_json::json;
use std::time::Duration;

/// The pause between two events of one machine, in milliseconds: from within a power change to
/// after it.
const PAUSE_MS: (u64, u64) = (100, 5000);

/// How long a user waits for a response before the next event: enough for a repeated power-off.
const PATIENCE_MS: u64 = 20_000;

#[derive(Clone, Copy, Debug)]
enum Event {
    Bulk(Action),
    Power(PowerRequest),
    Rebuild,
    Button,
    PowerLoss,
    Hang,
    Quirk,
}

const EVENTS: [(&str, Event); 16] = [
    ("emergency stop", Event::Bulk(Action::Emergency)),
    ("lockout", Event::Bulk(Action::Lockout)),
    ("lift", Event::Bulk(Action::Lift)),
    ("fence", Event::Bulk(Action::Fence)),
    ("unfence", Event::Bulk(Action::Unfence)),
    ("maintenance", Event::Bulk(Action::SetMaintenance)),
    ("end of maintenance", Event::Bulk(Action::EndMaintenance)),
    ("power on", Event::Power(PowerRequest::On)),
    ("power off", Event::Power(PowerRequest::Off)),
    ("reboot", Event::Power(PowerRequest::Reboot)),
    ("soft reboot", Event::Power(PowerRequest::SoftReboot)),
    ("rebuild", Event::Rebuild),
    ("self-start", Event::Button),
    ("power loss", Event::PowerLoss),
    ("hang", Event::Hang),
    ("quirk", Event::Quirk),
];

/// Returns the names of the events, from which a seed picks a subset.
pub(crate) fn names() -> Vec<&'static str> {
    EVENTS.map(|(name, _)| name).into()
}

struct Open {
    ticket: Ticket,
    is_bulk: bool,
    /// The conductor that has got the request.
    host: Host,
    sent_at: u64,
    response: Response,
}

struct User {
    node: NodeRecord,
    next_at: u64,
    gives_up_at: u64,
    open: Vec<Open>,
}

/// The users, each with one machine.
pub(crate) struct Protections {
    users: Vec<User>,
    events: Subset,
    random: Rng,
}

impl Protections {
    /// Creates the users of a plan, who have no machines yet.
    pub(crate) fn new(plan: Plan) -> Self {
        Self {
            users: Vec::new(),
            events: plan.events,
            random: Rng::seeded(plan.seed).child("protections"),
        }
    }

    /// Adds `count` running machines to a healthy cluster.
    pub(crate) fn enroll(&mut self, world: &mut World, count: u64) -> Result<(), String> {
        if count > 0 {
            operations::prepare(world)?;
        }
        let Self { users, random, .. } = self;
        for _ in 0..count {
            let node = operations::add(world, Action::Sync, Active)?;
            world.fleet().with(node.id, |one| {
                let hardware = one.unchecked();
                hardware.has_sessions = random.chance(70);
                hardware.switching = Switching {
                    takes: Duration::from_millis(random.one_of([0, 300, 1500, 4000])),
                    is_shown: random.chance(50),
                };
            });
            users.push(User {
                node,
                next_at: 0,
                gives_up_at: 0,
                open: Vec::new(),
            });
        }
        Ok(())
    }

    pub(crate) fn are_idle(&self) -> bool {
        self.users.iter().all(|user| user.open.is_empty())
    }

    pub(crate) fn tick(&mut self, world: &World) {
        let (now, random) = (world.now(), &mut self.random);
        for user in &mut self.users {
            if user.is_reached_by_fault(world) {
                world.fleet().with(user.node.id, |machine| {
                    machine.disturb(now + RECOVERY_MS, Excuse::FailedConductor);
                });
            }
            user.take_responses(world);
            let waits = !user.open.is_empty() && now < user.gives_up_at;
            if waits || now < user.next_at || !world.clients_work {
                continue;
            }
            let pause_max = random.between(PAUSE_MS.0, PAUSE_MS.1);
            user.next_at = now + random.between(PAUSE_MS.0, pause_max);
            // An event that is left out draws the same numbers, so the others stay as they were.
            let mut own = Rng::seeded(random.bits());
            let chosen = (0..EVENTS.len()).filter(|at| self.events.is_chosen(*at));
            let at = own.pick(&Vec::from_iter(chosen)).copied();
            if let Some(at) = at.filter(|at| self.events.has(*at)) {
                user.act(world, EVENTS[at].1, &mut own);
            }
        }
    }
}

impl User {
    /// Whether a fault reaches the majority, the leader, the node's conductor, or a conductor that
    /// serves a request of this user.
    fn is_reached_by_fault(&self, world: &World) -> bool {
        let is_failing = |host: Host| world.nemesis.is_failing(host, world.now());
        let hosts = world.hosts();
        let failing = hosts.iter().filter(|host| is_failing(**host)).count();
        if failing == 0 {
            return false;
        }
        let leader = world.leader().filter(|host| !is_failing(*host));
        let Some(leader) = leader.and_then(|host| world.conductors().remove(&host)) else {
            return true;
        };
        let state = leader.state.read();
        let Some(node) = state.node(self.node.id) else {
            return true;
        };
        let has_failed = |conductor| world.oracle().host_of(conductor).is_none_or(is_failing);
        let holder = node.intent.as_ref().map(|lock| lock.holder);
        failing * 2 >= hosts.len()
            || state.owner(node).is_none_or(has_failed)
            || holder.is_some_and(has_failed)
            || self.open.iter().any(|request| is_failing(request.host))
    }

    fn take_responses(&mut self, world: &World) {
        let name = self.node.name.as_deref().unwrap_or_default();
        for one in self.open.extract_if(.., |one| one.response.has_ended()) {
            let is_refused = one
                .response
                .status()
                .is_some_and(|status| status.is_client_error());
            let was_disturbed =
                |machine: &mut FlowMachine| machine.was_disturbed_after(one.sent_at);
            let ending = match one.response.result_of(name).filter(|_| one.is_bulk) {
                Some((_, true)) => Ending::Succeeded,
                _ if is_refused => Ending::Refused,
                None if !one.is_bulk && one.response.is_accepted() => Ending::Succeeded,
                // The failure of an operation can be a request without a response.
                _ if world.fleet().with(self.node.id, was_disturbed) => Ending::Lost,
                _ => Ending::Failed,
            };
            let end = |machine: &mut FlowMachine| {
                // The response is newer than each commit so far.
                machine.follow(world.oracle());
                machine.end(one.ticket, ending);
            };
            world.fleet().with(self.node.id, end);
        }
    }

    fn act(&mut self, world: &World, event: Event, random: &mut Rng) {
        let id = self.node.id;
        let states = |kind| format!("PUT /v1/nodes/{id}/states/{kind}");
        let (line, body, request) = match event {
            Event::Bulk(action) => {
                let (path, body) = action.request(std::slice::from_ref(&self.node));
                (format!("POST /admin/v1/{path}"), body, action.meaning())
            }
            Event::Power(request) => {
                let body = json!({"target": request.to_string()});
                (
                    states("power"),
                    body,
                    Request::power(request, Sender::Operator),
                )
            }
            Event::Rebuild => {
                let request = Request::Provision {
                    gives_up_system: true,
                };
                (states("provision"), json!({"target": "rebuild"}), request)
            }
            Event::Button | Event::PowerLoss | Event::Hang | Event::Quirk => {
                world
                    .trace()
                    .log(format_args!("machine {}: {event:?}", short(id)));
                return world.fleet().with(id, |one| {
                    let hardware = one.unchecked();
                    match event {
                        Event::Button => hardware.switch_on_by_hand(),
                        Event::PowerLoss => hardware.switch_off_by_hand(),
                        Event::Hang => hardware.hangs = true,
                        _ => hardware.quirk = random.pick(&Quirk::all()).copied(),
                    }
                });
            }
        };
        let Some(host) = random
            .pick(&Vec::from_iter(world.conductors().into_keys()))
            .copied()
        else {
            return;
        };
        let ticket = world.fleet().with(id, |one| {
            for older in &self.open {
                one.judge.delayed(older.ticket);
            }
            one.send(request)
        });
        self.gives_up_at = world.now() + PATIENCE_MS;
        self.open.push(Open {
            ticket,
            is_bulk: matches!(event, Event::Bulk(_)),
            host,
            sent_at: world.now(),
            response: world.http(host, &line, &body),
        });
    }
}
