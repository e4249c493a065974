//! Delays a request to Neutron until the conductor that sent it no longer manages the node. Neutron
//! cannot recognize such a request as outdated.

use super::{Injected, Injector};
use crate::blackbox::flows::{HeldRequest, TENANT};
use crate::blackbox::history::Ms;
use crate::blackbox::network::member_at;
use crate::blackbox::services::{change_compute, compute_control};
use crate::blackbox::world::pause;
use anyhow::Context as _;
use serde_json::{Value, json};

/// How long to wait for a Neutron request that can be delayed. The first deployment starts 10 s
/// after the test cluster does.
const REQUEST_LIMIT_MS: Ms = 20_000;
/// The longest pause of the conductor that sent the request. It is enough for the other conductors
/// to finish the deployment, undeploy the machine and deploy it again.
const PAUSE_LIMIT_MS: Ms = 30_000;

impl Injector<'_> {
    /// Makes the simulated Neutron delay a request, and pauses the conductor that sent it. The
    /// request is executed after another conductor has taken over the node and continued
    /// provisioning.
    pub(super) async fn late_network_request(&mut self) -> anyhow::Result<Injected> {
        let holds = [(true, TENANT), (true, TENANT), (true, ""), (false, TENANT)];
        let (binds, network) = self.rng.pick(&holds).copied().unwrap_or(holds[0]);
        change_compute("PUT", "/hold", &json!({"binds": binds, "network": network})).await?;
        let paused = self.pause_sender().await;
        let released = change_compute("DELETE", "/hold", &Value::Null).await;
        *self.world.fleet.late() = None;
        let Some(away) = paused? else {
            return Ok(Injected::No("no such request came".to_owned()));
        };
        self.world.member(self.victim).signal("CONT").await?;
        let released = released?;
        let (meant, effect) = (&released["meant"], &released["effect"]);
        Ok(if effect.is_null() {
            Injected::Yes(format!("{meant} came {away} ms late, and changed nothing"))
        } else {
            Injected::Yes(format!("{effect} came {away} ms late"))
        })
    }

    /// Waits until Neutron is delaying a request, and pauses the conductor that sent it. Returns
    /// the length of the pause, or `None` if no request came.
    async fn pause_sender(&mut self) -> anyhow::Result<Option<Ms>> {
        let deadline = self.world.now() + REQUEST_LIMIT_MS;
        let held = loop {
            let held = compute_control("/hold").await?;
            if !held.is_null() {
                break held;
            }
            if self.world.now() > deadline {
                return Ok(None);
            }
            pause(50).await;
        };
        let sender = held["request"]["sender"].as_str().and_then(member_at);
        self.victim = sender.context("no member has sent the held request")?;
        self.world.member(self.victim).signal("STOP").await?;
        let host = held["meant"]["host"]
            .as_str()
            .unwrap_or_default()
            .to_owned();
        *self.world.fleet.late() = Some(HeldRequest {
            host,
            is_due: false,
        });
        let paused = self.world.now();
        let is_due = || {
            self.world
                .fleet
                .late()
                .as_ref()
                .is_some_and(|late| late.is_due)
        };
        while !is_due() && self.world.now() < paused + PAUSE_LIMIT_MS {
            pause(50).await;
        }
        Ok(Some(self.world.now() - paused))
    }
}
