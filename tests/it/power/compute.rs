//! The simulated Nova of `baton dev` is notified of every power change of an instance, even if a
//! conductor dies.

use crate::support::{Dev, Timers, eventually, exchange, get};
use serde_json::{Value, json};

const INSTANCE: &str = "11111111-2222-4333-8444-555555555555";

/// Whether the compute service records the server as on; `None` before its first power event.
fn recorded(port: u16) -> Option<bool> {
    get(port, "/control/servers")?["servers"][INSTANCE]["on"].as_bool()
}

fn event_status(dev: &Dev, conductor: u8, node: &str) -> Option<Value> {
    let shown = get(dev.admin(conductor), &format!("/admin/v1/nodes/{node}"))?;
    Some(shown["compute"].clone())
}

#[test]
#[ignore = "slow"]
fn the_compute_service_hears_of_every_change_though_it_was_down_and_the_sender_was_killed() {
    let data = tempfile::tempdir().expect("a directory");
    let dev = Dev::start_timed(Timers::Takeover, 2, data.path(), &[], &[]);
    let compute = dev.compute();
    let name = dev.nodes(1).into_keys().next().expect("two nodes");
    dev.set(&name, "/instance_uuid", INSTANCE);
    let power = format!("/v1/nodes/{name}/states/power");

    dev.send(2, "PUT", &power, &json!({"target": "power on"}));
    eventually("compute to hear that the machine is on", || {
        recorded(compute)?.then_some(())
    });
    eventually("the record to say so", || {
        (event_status(&dev, 3, &name)?["status"] == "told").then_some(())
    });

    // While the compute service is down, the machine goes off; then the node's conductor is killed.
    let faults = |text| exchange(compute, "PUT", "/control/faults", text);
    faults(r#"{"down": true}"#).expect("the fault is set");
    dev.send(2, "PUT", &power, &json!({"target": "power off"}));
    let waits = eventually("the event to wait", || {
        event_status(&dev, 3, &name).filter(|told| told["status"] == "waiting")
    });
    assert_eq!(waits["power_state"], "power off");
    crate::support::Monitor::of_dev(&dev).await_alerts(&["BatonNovaNotInformed"]);
    let owner = dev.nodes(1)[&name]["conductor"].clone();
    let owner = owner.as_str().expect("it is owned");
    let victim = owner.rsplit('-').next().and_then(|text| text.parse().ok());
    let victim: u8 = victim.expect("conductor-N");
    dev.kill(victim);
    faults("{}").expect("the fault is taken away");
    let survivor = victim % 3 + 1;
    // The conductor that takes over the node delays the power event until no request from the dead
    // conductor can still reach Nova.
    eventually("compute to hear that the machine is off", || {
        (!recorded(compute)?).then_some(())
    });
    eventually("the record to say so", || {
        (event_status(&dev, survivor, &name)?["status"] == "told").then_some(())
    });
    let control = get(compute, "/control").expect("the control endpoint answers");
    assert_eq!(control["overlaps"], 0, "{control}");
    dev.stop();
}
