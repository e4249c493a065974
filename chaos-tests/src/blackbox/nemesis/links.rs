//! Faults of the network between members.

use super::{GREY_MS, Injected, Injector};
use crate::blackbox::member::StartFaults;
use crate::blackbox::network::{self, PEER_PORT};
use crate::blackbox::probes;
use crate::blackbox::world::pause;

/// The longest round trip at which the default timers must work.
const ROUND_TRIP_MAX_MS: u64 = 50;
/// The largest packet that passes a tunnel whose overhead nobody has allowed for.
const PATH_MTU: usize = 1400;

impl Injector<'_> {
    fn others(&self) -> Vec<usize> {
        let all = 1..=self.world.members.len();
        all.filter(|other| *other != self.victim).collect()
    }

    async fn heal(&mut self) -> anyhow::Result<Injected> {
        let away = self.hold(500, 6000).await;
        network::heal(self.world.members.len()).await?;
        Ok(Injected::Yes(format!("for {away} ms")))
    }

    /// Partitions one member from all others, in both directions.
    pub(super) async fn isolate(&mut self) -> anyhow::Result<Injected> {
        for other in self.others() {
            network::cut(self.victim, other).await?;
            network::cut(other, self.victim).await?;
        }
        self.heal().await
    }

    /// Drops all packets to one member, or all packets from it.
    pub(super) async fn one_way(&mut self) -> anyhow::Result<Injected> {
        let is_deaf = self.rng.chance(50);
        for other in self.others() {
            if is_deaf {
                network::cut(other, self.victim).await?;
            } else {
                network::cut(self.victim, other).await?;
            }
        }
        self.heal().await
    }

    /// Lengthens the round trip between all members. Then interrupts the network briefly and
    /// restarts one member, so that connections are set up with this delay.
    pub(super) async fn delay(&mut self) -> anyhow::Result<Injected> {
        let world = self.world;
        let (round_trip, interruption) = match self.before {
            0 => (ROUND_TRIP_MAX_MS, 300),
            // The four round trips of a new connection take just longer than a heartbeat may.
            1 => (16, 300),
            _ => (
                self.rng.between(10, ROUND_TRIP_MAX_MS),
                self.rng.between(200, 800),
            ),
        };
        let victim = world.member(self.victim);
        world.delay.set_round_trip(round_trip.try_into()?)?;
        let interrupt = async {
            for member in &world.members {
                network::filter(None, member.number, "drop").await?;
            }
            pause(interruption).await;
            network::heal(world.members.len()).await?;
            pause(GREY_MS / 2).await;
            Ok(())
        };
        let restart = async {
            victim.kill().await?;
            victim.start(&StartFaults::default())?;
            pause(GREY_MS / 4).await;
            anyhow::ensure!(
                self.world.settled(probes::LIMIT_MS).await,
                "not every member came back"
            );
            Ok(())
        };
        // Probed separately, because the restart could repair what the interruption has broken.
        let result = probes::during(world, &[], interrupt).await;
        let result = result.and(probes::during(world, &[self.victim], restart).await);
        world.delay.set_round_trip(self.plan.round_trip_ms)?;
        let detail = format!("round trip of {round_trip} ms, interrupted for {interruption} ms");
        result.map(|()| Injected::Yes(detail))
    }

    /// Closes the cluster port of these members, as a firewall would. They can still connect.
    pub(super) async fn closed_port(&mut self, members: &[usize]) -> anyhow::Result<Injected> {
        let verdict = if self.rng.chance(50) {
            "drop"
        } else {
            "reject with tcp reset"
        };
        for member in members {
            network::filter(None, *member, &format!("tcp dport {PEER_PORT} {verdict}")).await?;
        }
        self.probe_and_heal(members).await?;
        Ok(Injected::Yes(verdict.to_owned()))
    }

    /// Drops the large packets from and to one member. Heartbeats still pass.
    pub(super) async fn lost_large_packets(&self) -> anyhow::Result<Injected> {
        let rule = format!("ip length > {PATH_MTU} drop");
        network::filter(None, self.victim, &rule).await?;
        for other in self.others() {
            network::filter(Some(self.victim), other, &rule).await?;
        }
        self.probe_and_heal(&[self.victim]).await?;
        Ok(Injected::Yes(String::new()))
    }

    /// Probes while the log gets an entry of several packets, and then removes all filters.
    async fn probe_and_heal(&self, faulty: &[usize]) -> anyhow::Result<()> {
        let wait = async {
            tokio::join!(self.edit(4 * PATH_MTU, 1, GREY_MS), pause(GREY_MS));
            Ok(())
        };
        let result = probes::during(self.world, faulty, wait).await;
        network::heal(self.world.members.len()).await?;
        result
    }

    /// Splits the other members into two halves that cannot reach each other. The member `victim`
    /// still reaches both halves.
    pub(super) async fn bridge(&mut self) -> anyhow::Result<Injected> {
        let others = self.others();
        let (one, other) = others.split_at(others.len() / 2);
        for one in one {
            for other in other {
                network::cut(*one, *other).await?;
                network::cut(*other, *one).await?;
            }
        }
        self.heal().await
    }
}
