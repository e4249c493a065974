//! Tests of our Redfish client against the BMC simulator: BIOS settings, inventory, indicator LEDs
//! and event subscriptions.

use super::BUDGET;
use super::Calls as _;
use super::world::{Machine, World};
use baton_bmc_sim::redfish::parts;
use baton_bmc_sim::redfish::personality::SUPERMICRO_UNLICENSED;
use baton_model::json::Json;
use baton_model::machine::{
    BmcCommand, BmcError, BootMode, Call, CallResponse, Component, Findings, FoundPort, Indicator,
    IndicatorState, Inventory, PowerAction,
};
use serde_json::{Value, json};

impl World {
    async fn findings(&self, machine: &Machine) -> Findings {
        match self.call(machine, Call::ReadFirmware).await {
            CallResponse::Firmware(findings) => findings,
            other => panic!("{other:?}"),
        }
    }

    async fn setting(&self, machine: &Machine, name: &str) -> Value {
        let bios = self.findings(machine).await.bios.expect("it has a BIOS");
        bios.to_map()[name]["value"].clone()
    }

    async fn start_machine(&self, machine: &Machine) {
        for action in [PowerAction::Off, PowerAction::On] {
            let result = self
                .client
                .power_action(&machine.target, action, BUDGET)
                .await;
            assert_eq!(result, Ok(()), "{action}");
            let is_on = || {
                self.farm
                    .with(machine.number, |bmc, now| bmc.core.machine.is_on(now))
                    .expect("a machine")
            };
            super::until("the power", || async {
                is_on() == (action == PowerAction::On)
            })
            .await;
        }
    }

    async fn lights(&self, machine: &Machine) -> Vec<Indicator> {
        match self.call(machine, Call::ReadIndicators).await {
            CallResponse::Indicators(lights) => lights,
            other => panic!("{other:?}"),
        }
    }

    async fn subscriptions(&self, machine: &Machine) -> Value {
        match self.call(machine, Call::ReadSubscriptions).await {
            CallResponse::Subscriptions(all) => Value::Object(all.to_map()),
            other => panic!("{other:?}"),
        }
    }
}

fn apply(wanted: &Value) -> BmcCommand {
    BmcCommand::ApplyBios(Json::from_map(wanted.as_object().expect("an object")))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn bios_settings_change_with_the_next_start_and_go_back_to_the_factorys() {
    let world = World::start(11).await;
    for machine in &world.machines {
        let wanted = json!({"ProcVirtualization": "False", "NumaNodesPerSocket": "4", "BootRetry": "Disabled"});
        assert_eq!(world.send(machine, apply(&wanted)).await, Ok(()));
        assert_eq!(
            world.setting(machine, "BootRetry").await,
            "Enabled",
            "nothing has started"
        );
        let pending = async |name: &str| {
            let bios = world.findings(machine).await.bios.expect("it has a BIOS");
            bios.to_map()[name]["pending"].clone()
        };
        assert_eq!(pending("BootRetry").await, "Disabled");
        assert_eq!(pending("AssetTag").await, Value::Null);
        world.start_machine(machine).await;
        assert_eq!(pending("BootRetry").await, Value::Null);
        assert_eq!(world.setting(machine, "ProcVirtualization").await, "False");
        assert_eq!(world.setting(machine, "NumaNodesPerSocket").await, "4");
        assert_eq!(world.setting(machine, "BootRetry").await, "Disabled");

        assert_eq!(world.send(machine, BmcCommand::ResetBios).await, Ok(()));
        assert!(world.findings(machine).await.reset_pending);
        assert_eq!(pending("BootRetry").await, "factory default");
        world.start_machine(machine).await;
        assert!(!world.findings(machine).await.reset_pending);
        assert_eq!(world.setting(machine, "ProcVirtualization").await, "True");

        let unknown = world.send(machine, apply(&json!({"Colour": "red"}))).await;
        let error = unknown.expect_err("it has no such setting").to_string();
        assert!(error.contains("Colour"), "{error}");
        let odd = world
            .send(machine, apply(&json!({"ProcVirtualization": "maybe"})))
            .await;
        assert!(matches!(odd, Err(BmcError::Declined { .. })), "{odd:?}");
    }
    world.farm.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_machine_tells_what_it_is_made_of() {
    let world = World::start(12).await;
    for machine in &world.machines {
        let CallResponse::Inventory(found) = world.call(machine, Call::ReadInventory).await else {
            panic!("another answer");
        };
        let Inventory {
            memory_mb,
            cpus,
            cpu_arch,
            local_gb,
            boot_mode,
            ports,
            document,
            ..
        } = *found;
        assert_eq!((memory_mb, cpus, local_gb), (Some(65_536), Some(32), 479));
        assert_eq!(
            (cpu_arch.as_deref(), boot_mode),
            (Some("x86_64"), Some(BootMode::Uefi))
        );
        let number = machine.number;
        let wanted = [1, 2, 3]
            .map(|interface| FoundPort::from(&*parts::mac(number, interface).to_lowercase()));
        assert_eq!(ports, wanted, "also the third, which has no link");
        let document = document.to_map();
        assert_eq!(document["interfaces"].as_array().map(Vec::len), Some(3));
        assert_eq!(document["disks"][0]["rotational"], false);
        let serial = if machine.personality.file == "idrac" {
            format!("TAG{number:04}")
        } else {
            format!("SIM{number:07}")
        };
        assert_eq!(document["system_vendor"]["serial_number"], serial);
    }
    world.farm.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn lights_are_found_and_switched() {
    let world = World::start(13).await;
    for machine in &world.machines {
        let lights = world.lights(machine).await;
        let parts: Vec<Component> = lights.iter().map(|light| light.component).collect();
        assert_eq!(parts, [Component::System, Component::Chassis]);
        let on = |light: &Indicator| Indicator {
            state: IndicatorState::On,
            ..light.clone()
        };
        for light in &lights {
            assert_eq!(light.state, IndicatorState::Off);
            let command = BmcCommand::SetIndicator(on(light));
            assert_eq!(world.send(machine, command).await, Ok(()));
        }
        let lit = world.lights(machine).await;
        assert!(lit.iter().all(|light| *light == on(light)), "{lit:?}");
        let other = BmcCommand::SetIndicator(Indicator {
            component: Component::System,
            id: "other".into(),
            state: IndicatorState::On,
        });
        assert!(world.send(machine, other).await.is_err());
    }
    world.farm.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn subscriptions_come_and_go() {
    let world = World::start(14).await;
    let machine = &world.machines[0];
    let subscription = json!({
        "Destination": "https://listener/x", "Protocol": "Redfish", "EventTypes": ["Alert"],
        "HttpHeaders": [{"Authorization": "Bearer s3cret"}],
    });
    let subscription = Json::from_map(subscription.as_object().expect("an object"));
    let subscribe = BmcCommand::Subscribe(subscription);
    assert_eq!(world.send(machine, subscribe).await, Ok(()));
    let all = world.subscriptions(machine).await;
    assert_eq!(all["collection"]["Members@odata.count"], 1);
    assert_eq!(all["by_id"]["1"]["Destination"], "https://listener/x");
    assert!(!all.to_string().contains("s3cret"), "{all}");
    for id in ["2", "../../Managers/1", ""] {
        let unsubscribe = BmcCommand::Unsubscribe(id.into());
        assert!(world.send(machine, unsubscribe).await.is_err(), "{id}");
    }
    let unsubscribe = BmcCommand::Unsubscribe("1".into());
    assert_eq!(world.send(machine, unsubscribe).await, Ok(()));
    let all = world.subscriptions(machine).await;
    assert_eq!(all["collection"]["Members@odata.count"], 0);

    let raw = BmcCommand::SendRaw("0x06 0x01".into());
    let raw = world.send(machine, raw).await;
    assert!(matches!(raw, Err(BmcError::Unsupported { .. })), "{raw:?}");
    world.farm.stop().await;
}

/// Supermicro's BMCs without the licence for out-of-band management return 403 for some resources.
/// That must not count as a refused login.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn what_needs_a_licence_is_absent_and_told_in_the_bmcs_words_when_it_is_to_change() {
    let world = World::of(15, vec![&SUPERMICRO_UNLICENSED]).await;
    let machine = &world.machines[0];
    let CallResponse::Boot(boot) = world.call(machine, Call::ReadBoot).await else {
        panic!("another answer");
    };
    assert_eq!((boot.mode, boot.secure_boot), (Some(BootMode::Uefi), None));
    let found = world.findings(machine).await;
    assert!(
        found.bios.is_none() && found.firmware.is_some(),
        "{found:?}"
    );
    for command in [
        apply(&json!({"AssetTag": "x"})),
        BmcCommand::SetSecureBoot(true),
    ] {
        let result = world.send(machine, command).await;
        let error = result.expect_err("it has no licence");
        assert!(matches!(error, BmcError::Declined { .. }), "{error}");
        assert!(error.to_string().contains("DCMS"), "{error}");
    }
    assert_eq!(world.client.stats().logins, 1, "nobody doubts the login");
    world.farm.stop().await;
}
