//! The scenarios to test.

use baton_flows::requests::{power, rescue, run_steps, step, verb, with_steps};
use baton_flows::world::{Line, Scenario};
use baton_model::node::kexec;
use baton_model::node::power::{Caller, PowerRequest};
use baton_model::node::provision::{ProvisionState as State, Verb};
use baton_model::node::record::NodeRecord;
use baton_model::port::node::NodeRequest;

/// A scenario that begins with this request.
pub(crate) fn flow(name: &str, state: State, request: NodeRequest, goal: State) -> Scenario {
    Scenario::new(name, state, goal).when(state, request)
}

fn over_both(scenarios: Vec<Scenario>) -> Vec<Scenario> {
    let both = scenarios.into_iter().flat_map(|one| [one.over_ipmi(), one]);
    both.collect()
}

pub(crate) fn deploy() -> Scenario {
    flow(
        "deploy",
        State::Available,
        verb(Verb::Deploy),
        State::Active,
    )
}

/// Deployments whose agent starts the system.
pub(crate) fn kexec() -> Vec<Scenario> {
    let arguments = serde_json::Map::from_iter([(kexec::ARGUMENT.to_owned(), true.into())]);
    let request = NodeRequest::Provision {
        verb: Verb::Deploy,
        arguments: arguments.into(),
    };
    let mut scenario = flow("kexec", State::Available, request, State::Active)
        .node(|node| node.interfaces.network = "noop".into());
    scenario.settings.provided.kexec = true;
    over_both(vec![scenario])
}

pub(crate) fn undeploy() -> Scenario {
    flow(
        "undeploy",
        State::Active,
        verb(Verb::Delete),
        State::Available,
    )
}

/// Undeploys a machine whose tenant has left a medium in the virtual drive. The machine boots from
/// the network, so baton itself never uses that drive.
pub(crate) fn undeploy_with_medium() -> Scenario {
    let name = "undeploy with a tenant's medium";
    flow(name, State::Active, verb(Verb::Delete), State::Available)
        .node(|node| (node.interfaces.boot, node.lessee) = ("ipxe".into(), Some("blue".into())))
        .prepared(|machine| machine.insert_medium("http://192.0.2.7/of-blue.iso"))
}

pub(crate) fn service(name: &str, steps: &[&str], goal: State) -> Scenario {
    flow(name, State::Active, with_steps(Verb::Service, steps), goal)
}

pub(crate) fn clean(name: &str, steps: &[&str], goal: State) -> Scenario {
    flow(
        name,
        State::Manageable,
        with_steps(Verb::Clean, steps),
        goal,
    )
}

/// Undeploys an instance, but aborts the automated cleaning. The machine is then cleaned manually,
/// and made available with `provide`.
pub(crate) fn manual_then_automated_cleaning() -> Scenario {
    let name = "manual, then automated cleaning";
    flow(name, State::Active, verb(Verb::Delete), State::Available)
        .during_step(State::CleanWait, verb(Verb::Abort))
        .when(State::CleanFailed, verb(Verb::Manage))
        .when(
            State::Manageable,
            with_steps(Verb::Clean, &["deploy.burnin_cpu"]),
        )
        .when(State::Manageable, verb(Verb::Provide))
}

pub(crate) fn deployments() -> Vec<Scenario> {
    let live = |node: &mut NodeRecord| node.interfaces.deploy = "ramdisk".into();
    let volume = |node: &mut NodeRecord| node.interfaces.storage = "cinder".into();
    let whole_life = |name| {
        flow(name, State::Available, verb(Verb::Deploy), State::Available)
            .when(State::Active, verb(Verb::Delete))
    };
    let served = |mut scenario: Scenario| {
        scenario.settings.serves_isos = true;
        scenario
    };
    let install = step("deploy.install_coreos", &serde_json::json!({}), 80);
    let install = run_steps(Verb::Deploy, vec![install]);
    let mut all = over_both(vec![
        deploy(),
        flow("rebuild", State::Active, verb(Verb::Rebuild), State::Active),
        flow(
            "next tenant",
            State::Active,
            verb(Verb::Rebuild),
            State::Active,
        )
        .when(State::Active, verb(Verb::Delete))
        .when(State::Available, verb(Verb::Deploy)),
    ]);
    all.extend([
        whole_life("live medium").node(live),
        whole_life("live medium from the network")
            .over_ipmi()
            .node(live),
        served(whole_life("live medium from a conductor").node(live)),
        whole_life("container").node(|node| node.interfaces.deploy = "bootc".into()),
        whole_life("detected container").node(|node| node.interfaces.deploy = "autodetect".into()),
        flow("custom agent", State::Available, install, State::Available)
            .when(State::Active, verb(Verb::Delete))
            .node(|node| node.interfaces.deploy = "custom-agent".into()),
        whole_life("boot from a volume").over_ipmi().node(volume),
        whole_life("HTTP boot").node(|node| node.interfaces.boot = "redfish-https".into()),
        flow(
            "second boot",
            State::Available,
            verb(Verb::Deploy),
            State::Active,
        )
        .prepared(|machine| machine.hang_boots(1)),
    ]);
    all
}

pub(crate) fn free_machines() -> Vec<Scenario> {
    use State::{Active, Available, Enroll, Manageable};
    let inspect = || flow("inspect", Manageable, verb(Verb::Inspect), Manageable);
    let no_cleaning = |node: &mut NodeRecord| node.automated_clean = Some(false);
    let mut all = over_both(vec![
        flow("manage", Enroll, verb(Verb::Manage), Manageable),
        flow("provide", Manageable, verb(Verb::Provide), Available),
        flow("adopt", Manageable, verb(Verb::Adopt), Active)
            .node(|node| node.interfaces.network = "noop".into()),
        flow(
            "adopt a live instance",
            Manageable,
            verb(Verb::Adopt),
            Active,
        )
        .node(|node| {
            (node.interfaces.network, node.interfaces.deploy) = ("noop".into(), "ramdisk".into());
        }),
        clean("clean", &["deploy.burnin_cpu"], Manageable),
        manual_then_automated_cleaning(),
        inspect(),
    ]);
    let between = ["deploy.burnin_cpu", "power.reboot", "deploy.erase_devices"];
    all.extend([
        flow(
            "inspect by Redfish",
            Manageable,
            verb(Verb::Inspect),
            Manageable,
        )
        .node(|node| node.interfaces.inspect = "redfish".into()),
        flow(
            "inspect, provide",
            Manageable,
            verb(Verb::Inspect),
            Available,
        )
        .when(Manageable, verb(Verb::Provide))
        .node(no_cleaning),
        flow("inspect, adopt", Manageable, verb(Verb::Inspect), Active)
            .when(Manageable, verb(Verb::Adopt)),
        clean("reboot between agent steps", &between, Manageable),
    ]);
    all
}

pub(crate) fn instances() -> Vec<Scenario> {
    use State::{Active, Available, Rescue, ServiceHold};
    let held = ["deploy.burnin_cpu", "deploy.hold"];
    let mut all = over_both(vec![
        undeploy(),
        service("service", &["deploy.burnin_cpu"], Active),
        flow("rescue, unrescue", Active, rescue(), Active).when(Rescue, verb(Verb::Unrescue)),
    ]);
    all.extend([
        flow(
            "undeploy without cleaning",
            Active,
            verb(Verb::Delete),
            Available,
        )
        .node(|node| node.automated_clean = Some(false)),
        undeploy_with_medium(),
        flow("rescue, undeploy", Active, rescue(), Available).when(Rescue, verb(Verb::Delete)),
        service("service, hold, other steps", &held, Active)
            .when(ServiceHold, with_steps(Verb::Service, &["power.power_on"])),
    ]);
    all
}

/// Returns the scenarios whose provisioning operation ends early or is suspended. The tests inject
/// faults into the clean-up after such an operation too.
pub(crate) fn early_ends() -> Vec<Scenario> {
    use State::{
        Active, Available, CleanFailed, CleanWait, DeployFailed, InspectFailed, InspectWait,
        Manageable, RescueFailed, RescueWait, ServiceFailed, ServiceWait, WaitCallBack,
    };
    let abort = || verb(Verb::Abort);
    let switch = |request| power(request, Caller::Operator);
    let deploy = |name, goal| flow(name, Available, verb(Verb::Deploy), goal);
    let burn_in = ["deploy.burnin_cpu"];
    vec![
        deploy("deployment fails", DeployFailed)
            .prepared(|machine| machine.fail_at("deploy.write_image")),
        deploy("no agent calls", DeployFailed).prepared(|machine| machine.hang_boots(u32::MAX)),
        deploy("abort a deployment", DeployFailed).during_step(WaitCallBack, abort()),
        deploy("undeploy a deployment", Available).when(WaitCallBack, verb(Verb::Delete)),
        deploy("reboot a boot that hangs", Active)
            .when(WaitCallBack, switch(PowerRequest::Reboot))
            .prepared(|machine| machine.hang_boots(1)),
        deploy("off and on while it boots", Active)
            .when(WaitCallBack, switch(PowerRequest::Off))
            .when(WaitCallBack, switch(PowerRequest::On))
            .switches_off(),
        clean("abort a cleaning", &burn_in, CleanFailed).when(CleanWait, abort()),
        clean(
            "abort after a step",
            &["deploy.flash_controller", "deploy.burnin_cpu"],
            CleanFailed,
        )
        .during_step(CleanWait, abort()),
        clean(
            "mistyped step",
            &["deploy.burnin_cpu", "deploy.erase_device"],
            CleanFailed,
        ),
        flow(
            "abort an inspection",
            Manageable,
            verb(Verb::Inspect),
            InspectFailed,
        )
        .when(InspectWait, abort()),
        flow("abort a rescue", Active, rescue(), RescueFailed).when(RescueWait, abort()),
        service("abort a service", &burn_in, Active).during_step(ServiceWait, abort()),
        service("service fails", &burn_in, ServiceFailed)
            .prepared(|machine| machine.fail_at("deploy.burnin_cpu")),
        service("no agent calls for a service, abort", &burn_in, Active)
            .when(ServiceFailed, abort())
            .prepared(|machine| machine.hang_boots(u32::MAX)),
    ]
}

#[test]
fn every_verb_has_a_scenario() {
    let steps = baton_model::machine::Flow::ALL.map(crate::steps::scenarios);
    let groups = [deployments(), free_machines(), instances(), early_ends()];
    let scenarios = groups.into_iter().chain(steps).flatten();
    let lines: Vec<Line> = scenarios.flat_map(|scenario| scenario.script).collect();
    let is_for_users = |verb: &Verb| State::ALL.iter().any(|state| verb.is_for_users(*state));
    for wanted in Verb::ALL.into_iter().filter(is_for_users) {
        let has_it = |line: &Line| matches!(line.request, NodeRequest::Provision { verb, .. } if verb == wanted);
        assert!(lines.iter().any(has_it), "`{wanted}` has no scenario");
    }
}
