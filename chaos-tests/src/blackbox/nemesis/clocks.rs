//! Wrong wall clocks.

use super::{Injected, Injector};
use crate::blackbox::config::SYNC_S;
use crate::blackbox::history::Ms;
use crate::blackbox::probes;
use crate::blackbox::services::{is_on, switch};
use crate::blackbox::world::pause;
use serde_json::{Value, json};

/// The duration of a hold on power corrections: longer than any round.
pub(super) const HOLD_S: i64 = 3600;
/// The time in which power sync reads a machine, even if its node moves meanwhile.
const SYNC_LIMIT_MS: Ms = 4 * SYNC_S * 1000;

impl Injector<'_> {
    /// Makes a member's wall clock jump for a while. Its monotonic clock is not affected.
    pub(super) async fn clock(&mut self) -> anyhow::Result<Injected> {
        let steps = ["-86400", "-3600", "-30", "30", "3600", "86400"];
        let step = self.rng.pick(&steps).copied().unwrap_or("30");
        let file = self.world.member(self.victim).fault("clock");
        std::fs::write(&file, step)?;
        self.hold(1000, 5000).await;
        std::fs::remove_file(&file)?;
        Ok(Injected::Yes(format!("off by {step} s")))
    }

    /// Shifts a member's clock, starts a hold, and switches a machine of each member by hand.
    pub(super) async fn clock_in_hold(&self, offset_s: i64) -> anyhow::Result<Injected> {
        let world = self.world;
        self.wait_for_power_sync().await?;
        // An engaged brake would prevent corrections without the hold.
        self.corrections(self.helper(), "accept", json!({})).await?;
        let file = world.member(self.victim).fault("clock");
        std::fs::write(&file, offset_s.to_string())?;
        // The hold starts on the clock that is behind, so it is over on the one that is ahead.
        let behind = if offset_s < 0 {
            self.victim
        } else {
            self.helper()
        };
        let hold = json!({"reason": "chaos", "duration_s": HOLD_S});
        let result = async {
            self.corrections(behind, "hold", hold).await?;
            let start = world.now();
            for machine in world.services.probed() {
                switch(machine, if is_on(machine).await? { "off" } else { "on" }).await?;
            }
            let synced = self.wait_for_power_sync().await;
            world.records().holds.push(start..world.now());
            synced
        };
        let result = result.await;
        self.corrections(self.helper(), "accept", json!({})).await?;
        self.corrections(self.helper(), "resume", json!({})).await?;
        probes::during(world, &[self.victim], async { Ok(()) }).await?;
        std::fs::remove_file(&file)?;
        result.map(|()| Injected::Yes(format!("off by {offset_s} s")))
    }

    async fn corrections(&self, member: usize, verb: &str, body: Value) -> anyhow::Result<()> {
        let path = format!("/admin/v1/corrections/{verb}");
        let response = self.world.member(member).admin_post(&path, &body).await;
        anyhow::ensure!(matches!(response, Ok((200, _))), "{path}: {response:?}");
        Ok(())
    }

    /// Waits until each probed machine is unlocked and in its recorded power state, whichever of
    /// the two had to change.
    async fn wait_for_power_sync(&self) -> anyhow::Result<()> {
        let start = self.world.now();
        for machine in self.world.services.probed() {
            let recorded = || {
                let records = self.world.records();
                let view = records.views.iter().rfind(|view| view.machine == machine)?;
                view.power.filter(|_| view.start >= start && !view.is_busy)
            };
            while recorded() != Some(is_on(machine).await?) {
                let is_in_time = self.world.now() - start < SYNC_LIMIT_MS;
                anyhow::ensure!(is_in_time, "power sync did not read m{machine}");
                pause(100).await;
            }
        }
        Ok(())
    }
}
