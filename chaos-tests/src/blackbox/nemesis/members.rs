//! Operator actions that the tests inject like faults: draining a cluster member, members that
//! leave and join, upgrades and rollbacks.

use super::{Injected, Injector};
use crate::blackbox::history::Ms;
use crate::blackbox::member::{Member, StartFaults};
use crate::blackbox::shell;
use crate::blackbox::world::pause;
use serde_json::json;
use std::path::Path;

/// The time limit for a member to leave the cluster. The member first finishes its provisioning
/// operations, and one whose deploy agent never calls back takes 40 s.
const LEAVE_LIMIT_MS: Ms = 60_000;

impl Injector<'_> {
    /// Returns a member other than the one that the fault targets (`victim`).
    pub(super) fn helper(&self) -> usize {
        self.victim % self.world.members.len() + 1
    }

    /// Drains a member for a while.
    pub(super) async fn drain(&mut self) -> anyhow::Result<Injected> {
        let host = &self.world.member(self.victim).host;
        let helper = self.world.member(self.helper());
        let order = async |word: &str| {
            let path = format!("/admin/v1/conductors/{host}/{word}");
            helper.admin_post(&path, &json!({})).await
        };
        let drained = order("drain").await;
        if !matches!(drained, Ok((200, _))) {
            // The drain may have taken effect despite the error.
            order("undrain").await.ok();
            return Ok(Injected::No(format!("{drained:?}")));
        }
        self.hold(1000, 5000).await;
        for _ in 0..20 {
            if matches!(order("undrain").await, Ok((200, _))) {
                return Ok(Injected::Yes(String::new()));
            }
            self.hold(300, 300).await;
        }
        anyhow::bail!("{host} could not be undrained")
    }

    /// Makes a member leave the cluster, and a new member join under its name.
    pub(super) async fn leave(&mut self) -> anyhow::Result<Injected> {
        if !self.world.settled(5000).await {
            return Ok(Injected::No("not every member is up".to_owned()));
        }
        let victim = self.world.member(self.victim);
        let process = victim.id()?;
        let left = victim
            .admin_post("/admin/v1/cluster/leave", &json!({}))
            .await;
        if !matches!(left, Ok((200..=299, _))) {
            return Ok(Injected::No(format!("{left:?}")));
        }
        victim.spoil();
        // The member first finishes its running provisioning operations, and is listed as a member
        // until then. So wait for its process to exit.
        let deadline = self.world.now() + LEAVE_LIMIT_MS;
        while victim.id().is_ok_and(|id| id == process) {
            anyhow::ensure!(self.world.now() < deadline, "{} did not leave", victim.host);
            pause(100).await;
        }
        // The data directory of a member that has left keeps it from joining again.
        victim.kill().await?;
        shell::empty(&victim.data())?;
        self.hold(1000, 3000).await;
        victim.start(&StartFaults::default())?;
        let back = self.world.settled(25_000).await;
        Ok(Injected::Yes(format!("back: {back}")))
    }

    /// Upgrades some members and rolls them back, or upgrades all members. After a full upgrade,
    /// the cluster uses features of the next version. The old binary must then refuse to start, and
    /// must not change the data.
    pub(super) async fn upgrade(&mut self) -> anyhow::Result<Injected> {
        let Some(next) = self.plan.programs.next.clone() else {
            return Ok(Injected::No(
                "there is no build of a next version".to_owned(),
            ));
        };
        let old = self.plan.programs.baton.clone();
        let members = &self.world.members;
        if members.iter().any(|member| member.has_installed(&next)) {
            return Ok(Injected::No("the cluster runs the next version".to_owned()));
        }
        if !self.world.settled(5000).await {
            return Ok(Injected::No("not every member is up".to_owned()));
        }
        let upgraded = usize::try_from(self.rng.between(1, members.len() as u64))?;
        for member in members.iter().take(upgraded) {
            self.replace(member, &next).await?;
        }
        self.hold(1500, 3000).await;
        if upgraded < members.len() {
            for member in members.iter().take(upgraded) {
                self.replace(member, &old).await?;
            }
            return Ok(Injected::Yes(format!("{upgraded} members, and back")));
        }
        let member = self.world.member(self.victim);
        anyhow::ensure!(
            !self.replace(member, &old).await?,
            "an older version took part in a cluster that uses a newer one"
        );
        self.replace(member, &next).await?;
        Ok(Injected::Yes(
            "all members; one could not go back".to_owned(),
        ))
    }

    /// Restarts a member with this binary. Returns whether all members are up afterwards.
    async fn replace(&self, member: &Member, program: &Path) -> anyhow::Result<bool> {
        member.stop().await?;
        member.install(program.to_owned());
        member.start(&StartFaults::default())?;
        Ok(self.world.settled(10_000).await)
    }
}
