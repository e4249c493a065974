//! Builds a test scenario for each step that baton implements, in each flow (cleaning, deployment
//! or service) that allows the step. The tests fail if [`arguments`] has no match arm for a step.

use crate::scenarios::flow;
use baton_engine::work::steps::all_steps;
use baton_flows::machine::{Machine, Vendor};
use baton_flows::requests::{self, object, run_steps, step, verb, volumes};
use baton_flows::world::Scenario;
use baton_model::hardware::Slot;
use baton_model::machine::Flow;
use baton_model::node::provision::{ProvisionState as State, Verb};
use baton_model::node::record::NodeRecord;
use serde_json::{Value, json};

/// Steps that every interface has.
const RESERVED: [&str; 5] = [
    "power.power_on",
    "power.power_off",
    "power.reboot",
    "deploy.hold",
    "deploy.wait",
];

/// Returns the arguments to test a step with. Returns `None` for the standard steps of every
/// deployment, which need no scenario of their own.
fn arguments(name: &str, implementation: &str) -> Option<Value> {
    Some(match (name, implementation) {
        (
            "deploy.deploy"
            | "deploy.write_image"
            | "deploy.execute_bootc_install"
            | "deploy.prepare_instance_boot"
            | "deploy.tear_down_agent"
            | "deploy.boot_instance",
            "direct" | "bootc" | "custom-agent" | "ramdisk",
        ) => return None,
        ("deploy.wait", _) => json!({"seconds": 5}),
        ("bios.apply_configuration", _) => requests::bios_arguments(),
        ("firmware.update", _) => requests::firmware_arguments(),
        ("management.update_firmware", _) => json!({"firmware_images": [
            {"url": "http://192.0.2.9/bios.bin", "checksum": "0".repeat(64), "wait": 5},
        ]}),
        ("raid.apply_configuration", _) => requests::raid_arguments(),
        ("management.configure_intel_speedselect", _) => {
            json!({"intel_speedselect_config": "0x01"})
        }
        (
            "power.power_on"
            | "power.power_off"
            | "power.reboot"
            | "deploy.hold"
            | "deploy.boot_agent"
            | "bios.factory_reset"
            | "raid.create_configuration"
            | "raid.delete_configuration"
            | "raid.clear_foreign_configuration"
            | "management.reset_secure_boot_keys_to_default"
            | "management.clear_secure_boot_keys"
            | "management.clear_event_log"
            | "management.set_bmc_clock"
            | "management.reset_idrac"
            | "management.clear_job_queue"
            | "management.known_good_state",
            _,
        )
        | (
            "deploy.deploy"
            | "bios.cache_bios_settings"
            | "vendor.log_passthrough"
            | "vendor.trigger_servicewait",
            "fake",
        ) => json!({}),
        _ => panic!("the step {name} of '{implementation}' has no scenario: give it a row here"),
    })
}

fn fake_hardware(node: &mut NodeRecord) {
    let interfaces = &mut node.interfaces;
    for slot in [
        Slot::Deploy,
        Slot::Bios,
        Slot::Firmware,
        Slot::Raid,
        Slot::Vendor,
    ] {
        slot.set(interfaces, "fake".into());
    }
    interfaces.network = "noop".into();
}

/// Returns a scenario that runs `steps` in a flow of this `kind`.
pub(crate) fn run(name: &str, kind: Flow, steps: Vec<Value>) -> Scenario {
    let (from, verb, goal) = match kind {
        Flow::Clean => (State::Manageable, Verb::Clean, State::Manageable),
        Flow::Deploy => (State::Available, Verb::Deploy, State::Active),
        Flow::Service => (State::Active, Verb::Service, State::Active),
    };
    flow(name, from, run_steps(verb, steps), goal)
        .node(|node| node.target_raid_config = object(&volumes()))
}

/// Returns a scenario that runs one step. In a deployment, the step runs after the agent has booted
/// and before the image is written.
pub(crate) fn one(name: &str, implementation: &str, kind: Flow) -> Option<Scenario> {
    let steps = vec![step(name, &arguments(name, implementation)?, 90)];
    let title = format!("{} step {name} of {implementation}", kind.as_str());
    let mut scenario = run(&title, kind, steps);
    scenario.only_step = (kind == Flow::Deploy).then(|| name.to_owned());
    let is_job = name.starts_with("raid.") || name.contains("firmware");
    Some(match (name, implementation) {
        ("vendor.trigger_servicewait", _) => {
            // Nothing reports the end of this step, so it times out.
            scenario.goal = State::ServiceFailed;
            scenario.node(fake_hardware)
        }
        (_, "fake") => scenario.node(fake_hardware),
        (_, "ipmitool") => scenario.over_ipmi(),
        ("deploy.hold", _) => {
            let hold = match kind {
                Flow::Clean => State::CleanHold,
                Flow::Deploy => State::DeployHold,
                Flow::Service => State::ServiceHold,
            };
            scenario.when(hold, verb(Verb::Unhold))
        }
        _ if is_job || name == "power.power_off" => scenario.switches_off(),
        _ => scenario,
    })
}

/// Returns firmware and RAID steps at BMCs that report their jobs in other ways, and at a BMC that
/// is busy with somebody else's job.
fn of_vendors() -> Vec<Scenario> {
    type Prepare = fn(&mut Machine);
    let preparations: [(&str, Prepare); 4] = [
        ("Lenovo", |machine| machine.set_vendor(Vendor::Lenovo)),
        ("Dell", |machine| machine.set_vendor(Vendor::Dell)),
        ("HPE", |machine| machine.set_vendor(Vendor::Hpe)),
        ("another job runs", Machine::begin_foreign_job),
    ];
    let mut all = Vec::new();
    for (title, prepare) in preparations {
        for name in ["firmware.update", "raid.delete_configuration"] {
            let mut scenario = one(name, "redfish", Flow::Clean).expect("a scenario");
            scenario.name += &format!(", {title}");
            all.push(scenario.prepared(prepare));
        }
    }
    all
}

pub(crate) fn scenarios(kind: Flow) -> Vec<Scenario> {
    let catalog = all_steps().filter(|(_, _, flow)| *flow == kind);
    let reserved = RESERVED.map(|name| (name.to_owned(), "any", kind));
    let steps = catalog.chain(reserved);
    let steps = steps.filter_map(|(name, implementation, _)| one(&name, implementation, kind));
    let mut all: Vec<Scenario> = steps.collect();

    let mut staged = one("raid.delete_configuration", "redfish", kind).expect("a scenario");
    staged.name += ", at the next start";
    all.push(staged.prepared(Machine::stage_raid_jobs));

    if kind == Flow::Clean {
        all.extend(of_vendors());
        // With fast track, the agent is still running after an inspection. These two steps then
        // have to restart the machine although the agent runs.
        for name in ["bios.apply_configuration", "management.update_firmware"] {
            let mut scenario = one(name, "redfish", kind).expect("a scenario");
            let mut inspect = scenario.script[0].clone();
            inspect.request = verb(Verb::Inspect);
            scenario.script.insert(0, inspect);
            scenario.name += ", after an inspection";
            all.push(scenario);
        }
    }

    let mut children = step("power.reboot", &json!({}), 90);
    children["execute_on_child_nodes"] = true.into();
    let mut for_children = run("step for child nodes", kind, vec![children]);
    for_children.only_step = (kind == Flow::Deploy).then(|| "power.reboot".to_owned());
    all.push(for_children);
    all
}

#[test]
fn a_restart_of_the_bmc_that_a_takeover_has_prevented_is_made_up_for_soon() {
    use baton_engine::interface::Effect;
    use baton_flows::world::{Point, World};
    use baton_model::machine::{BmcCommand, Call, Job};
    let scenario = one("firmware.update", "redfish", Flow::Clean).expect("a scenario");
    let scenario = scenario.prepared(|machine| machine.set_vendor(Vendor::Lenovo));
    let mut world = World::new(&scenario);
    let next_restart = |world: &mut World| loop {
        let point = world.next_point().expect("a restart");
        if let Point::Effect(Effect::Call { call, .. }) = &point
            && let Call::Send {
                command: BmcCommand::Job(job),
                ..
            } = call
            && job.1 == Job::RestartBmc
        {
            break (point, world.now);
        }
        world.pass(point);
    };
    let (_, lost_at) = next_restart(&mut world);
    world.take_over();
    let (restart, sent_at) = next_restart(&mut world);
    assert!((60..90).contains(&sent_at.since(lost_at).as_secs()));
    world.pass(restart);
    world.ends_in(scenario.goal);
}
