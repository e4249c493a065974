//! Faults of the network between members.

use super::{Injected, Injector};
use crate::blackbox::network;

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
