//! A test fixture: one simulated machine for each BMC firmware that the simulator imitates (a
//! "personality"), and one client for all of them.

use super::Calls as _;
use super::{BUDGET, client, target};
use baton_bmc::redfish::RedfishClient;
use baton_bmc_sim::bmc::BootSource;
use baton_bmc_sim::redfish::personality::{self, Personality};
use baton_bmc_sim::{Farm, FarmConfig, Fault, Layout};
use baton_model::driver::redfish::RedfishTarget;
use baton_model::machine::{
    BmcCommand, BmcError, BootDevice, BootMode, BootOrder, Call, CallResponse,
};
use serde_json::json;
use std::net::Ipv4Addr;
use std::sync::Arc;

/// A simulated machine. `number` is its index in the simulator's `Farm`.
pub(super) struct Machine {
    pub(super) number: u32,
    pub(super) personality: &'static Personality,
    pub(super) target: Arc<RedfishTarget>,
}

pub(super) struct World {
    pub(super) farm: Farm,
    pub(super) client: RedfishClient,
    pub(super) machines: Vec<Machine>,
}

impl World {
    /// Starts one machine of each personality, except the personalities that lack a licence for
    /// some features. The machines' addresses are `127.2.<third>.*`.
    pub(super) async fn start(third: u8) -> Self {
        let all = personality::ALL.iter().copied();
        let all = all.filter(|one| one.quirks.unlicensed.is_none());
        Self::of(third, all.collect()).await
    }

    pub(super) async fn of(third: u8, personalities: Vec<&'static Personality>) -> Self {
        let config = FarmConfig {
            redfish: u32::try_from(personalities.len()).expect("few"),
            personalities: personalities.clone(),
            tls: false,
            redfish_layout: Layout::Addresses {
                first: Ipv4Addr::new(127, 2, third, 1),
                port: 0,
            },
            ..FarmConfig::default()
        };
        let farm = Farm::start(config).await.expect("a farm");
        let machines = farm
            .machines()
            .zip(personalities)
            .map(|(machine, personality)| {
                let extra = json!({
                    "redfish_password": "password", "redfish_system_id": machine.redfish_system_id,
                });
                let origin = machine.redfish.as_deref().expect("it speaks Redfish");
                Machine {
                    number: machine.number,
                    personality,
                    target: target(origin, extra),
                }
            });
        let machines = machines.collect();
        Self {
            machines,
            farm,
            client: client(),
        }
    }

    pub(super) async fn call(&self, machine: &Machine, call: Call) -> CallResponse {
        let result = self.client.call(&machine.target, &call, BUDGET).await;
        result.unwrap_or_else(|error| panic!("{}: {call:?}: {error}", machine.personality.name))
    }

    pub(super) async fn send(
        &self,
        machine: &Machine,
        command: BmcCommand,
    ) -> Result<(), BmcError> {
        self.client.send(&machine.target, command).await
    }

    /// Sends a command that must succeed.
    pub(super) async fn act(&self, machine: &Machine, command: BmcCommand) {
        let result = self.send(machine, command.clone()).await;
        assert_eq!(result, Ok(()), "{}: {command}", machine.personality.name);
    }

    pub(super) fn inject(&self, machine: &Machine, fault: Fault) {
        self.farm.inject(machine.number, fault).expect("a fault");
    }

    /// What the machine would boot if it started now.
    pub(super) fn boots_from(&self, machine: &Machine) -> Option<BootSource> {
        let boots = self
            .farm
            .with(machine.number, |bmc, now| bmc.boots_from(now));
        boots.expect("a machine")
    }
}

/// Returns the command that sets this boot device, in UEFI mode.
pub(super) const fn from(device: BootDevice, persistent: bool) -> BmcCommand {
    BmcCommand::SetBootDevice(BootOrder {
        device,
        persistent,
        mode: BootMode::Uefi,
    })
}
