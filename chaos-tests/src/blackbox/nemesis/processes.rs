//! Faults of processes and their environment: kills, pauses, file descriptor limits,
//! and machines that are powered on or off by hand.

use super::{Injected, Injector};
use crate::blackbox::clients::perform;
use crate::blackbox::history::ClientRequest;
use crate::blackbox::member::{HOLD, StartFaults};
use crate::blackbox::services::{MACHINES, switch};
use crate::blackbox::world::pause;

impl Injector<'_> {
    /// Kills a member with `kill -9`, and starts it again after a random delay.
    pub(super) async fn kill(&mut self) -> anyhow::Result<Injected> {
        let victim = self.world.member(self.victim);
        victim.kill().await?;
        let away = self.hold(0, 7000).await;
        victim.start(&StartFaults::default())?;
        Ok(Injected::Yes(format!("started again after {away} ms")))
    }

    /// Kills all members at once and restarts them.
    pub(super) async fn kill_all(&mut self) -> anyhow::Result<Injected> {
        for member in &self.world.members {
            member.kill().await?;
        }
        let away = self.hold(0, 2000).await;
        self.start_all()?;
        Ok(Injected::Yes(format!("started again after {away} ms")))
    }

    /// Stops all members gracefully, one after another, and restarts them.
    pub(super) async fn restart_all(&mut self) -> anyhow::Result<Injected> {
        for member in &self.world.members {
            member.stop().await?;
        }
        self.start_all()?;
        Ok(Injected::Yes(String::new()))
    }

    pub(super) fn start_all(&self) -> anyhow::Result<()> {
        let mut members = self.world.members.iter();
        members.try_for_each(|member| member.start(&StartFaults::default()))
    }

    /// Pauses the process with SIGSTOP and SIGCONT, so that time passes without the process
    /// noticing.
    pub(super) async fn pause(&mut self) -> anyhow::Result<Injected> {
        let victim = self.world.member(self.victim);
        if !victim.is_running() {
            return Ok(Injected::No("it does not run".to_owned()));
        }
        victim.signal("STOP").await?;
        let away = self.hold(100, 7000).await;
        victim.signal("CONT").await?;
        Ok(Injected::Yes(format!("for {away} ms")))
    }

    /// Pauses a conductor after it has last checked its right to manage the node, and before it
    /// sends a power command. The conductor resumes after other members have taken over its nodes.
    pub(super) async fn late_command(&mut self) -> anyhow::Result<Injected> {
        let victim = self.world.member(self.victim);
        let (hold, reached) = (victim.fault(HOLD), victim.fault("hold.reached"));
        drop(std::fs::remove_file(&reached));
        std::fs::write(&hold, "")?;
        if let Some((node, target)) = self.own_machine() {
            drop(perform(self.world, self.victim, &node, ClientRequest::Power(target)).await);
        }
        let waits_until = self.world.now() + 5000;
        while !reached.exists() && self.world.now() < waits_until {
            pause(50).await;
        }
        let made = if reached.exists() && victim.is_running() {
            self.pause().await
        } else {
            Ok(Injected::No("it sent no command in 5 s".to_owned()))
        };
        std::fs::remove_file(&hold)?;
        made
    }

    /// Returns a node that the targeted member (`victim`) manages, and the opposite of that node's
    /// current power state.
    fn own_machine(&self) -> Option<(String, &'static str)> {
        let records = self.world.records();
        let mut views = records
            .views
            .iter()
            .rev()
            .filter(|view| view.machine < MACHINES);
        let own = views.find(|view| view.owner == Some(self.victim) && !view.is_busy)?;
        let target = if own.power == Some(true) {
            "power off"
        } else {
            "power on"
        };
        Some((format!("m{}", own.machine), target))
    }

    /// Restarts a member with a limit on file descriptors that is too low.
    pub(super) async fn few_files(&mut self) -> anyhow::Result<Injected> {
        let victim = self.world.member(self.victim);
        let max = self.rng.between(8, 60);
        victim.kill().await?;
        victim.start(&StartFaults {
            files_max: Some(max),
            ..StartFaults::default()
        })?;
        self.hold(2000, 5000).await;
        victim.kill().await?;
        victim.start(&StartFaults::default())?;
        Ok(Injected::Yes(format!("{max} file descriptors")))
    }

    /// Switches a machine on or off, bypassing baton.
    pub(super) async fn plug(&mut self) -> anyhow::Result<Injected> {
        let Some(machine) = self
            .rng
            .pick(&self.world.services.machines[..MACHINES])
            .cloned()
        else {
            return Ok(Injected::No("there are no machines".to_owned()));
        };
        let state = if self.rng.chance(50) { "on" } else { "off" };
        switch(machine.number, state).await?;
        Ok(Injected::Yes(format!(
            "m{} is switched {state}",
            machine.number
        )))
    }
}
