//! Computes the *owner* of a node, which is the conductor that manages it, as a pure function of
//! replicated data.
//!
//! The function uses rendezvous hashing (Thaler and Ravishankar, 1998) over the conductors that are
//! up and serve the node's conductor group. When a conductor leaves, only its nodes move, evenly to
//! all others. When a conductor joins, it takes only its share. If an operator has *pinned*
//! (assigned) a node to a conductor, that conductor owns the node as long as the conductor is up. A
//! conductor that cannot reach the BMC of a node is the last choice (ADR 40).
//!
//! The racks of the conductors play no part. Each conductor gets the same share. When all
//! conductors in one rack fail, each of their nodes goes to its next best conductor, which spreads
//! the nodes evenly over the remaining conductors. Giving each rack an equal share instead would
//! overload a conductor that is alone in its rack.

use crate::ids::{ConductorId, Incarnation, NodeId, WallMs};
use crate::node::record::NodeRecord;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// A conductor as the cluster knows it.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct ConductorRecord {
    /// The number of the conductor's current or last session. A session is its right to manage
    /// nodes, which it renews at the Raft leader.
    pub incarnation: Incarnation,
    /// Whether the conductor is up, draining or down.
    pub status: ConductorStatus,
    /// Host name.
    pub host: Box<str>,
    /// The group it serves.
    pub group: Box<str>,
    /// Its rack.
    pub rack: Box<str>,
    /// Enabled hardware types.
    pub drivers: Vec<Box<str>>,
    /// The version of baton that it runs.
    pub version: Box<str>,
    /// The URL of its dashboard.
    pub page: Box<str>,
    /// First seen.
    pub created_at: WallMs,
    /// Last change of status.
    pub updated_at: WallMs,
}

/// Whether a conductor takes part in managing nodes.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum ConductorStatus {
    /// Alive and owning nodes.
    Up,
    /// Alive, handing its nodes over.
    Draining,
    /// Gone.
    Down,
}

/// All conductors, by id.
pub type Conductors = BTreeMap<ConductorId, ConductorRecord>;

/// Why a conductor owns a node; shown to operators.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum OwnedBy {
    /// An operator pinned the node to it.
    Pin,
    /// It has the highest rendezvous weight of the candidates.
    Hash,
}

/// Returns the owner of a node and the reason for that choice; `None` if no conductor of the node's
/// group is up.
#[must_use]
pub fn owner_of(conductors: &Conductors, node: &NodeRecord) -> Option<(ConductorId, OwnedBy)> {
    best(conductors.iter(), node)
}

/// Returns the conductor that gets the node if its owner leaves.
#[must_use]
pub fn next_owner_of(conductors: &Conductors, node: &NodeRecord) -> Option<ConductorId> {
    let (owner, _) = owner_of(conductors, node)?;
    best(conductors.iter().filter(|(id, _)| **id != owner), node).map(|(id, _)| id)
}

fn best<'a>(
    conductors: impl Iterator<Item = (&'a ConductorId, &'a ConductorRecord)> + Clone,
    node: &NodeRecord,
) -> Option<(ConductorId, OwnedBy)> {
    if let Some(host) = &node.pin {
        // Several records can have the same host name, but at most one of them is up.
        let pinned = conductors
            .clone()
            .find(|(_, record)| record.host == *host && serves(record, node));
        if let Some((id, _)) = pinned {
            return Some((*id, OwnedBy::Pin));
        }
    }
    conductors
        .filter(|(_, record)| serves(record, node))
        .map(|(id, record)| rank(node, *id, record))
        .max()
        .map(|(.., id)| (id, OwnedBy::Hash))
}

/// The conductors besides `me` that could own the node, in the order in which they would get it.
#[must_use]
pub fn others(conductors: &Conductors, node: &NodeRecord, me: ConductorId) -> Vec<ConductorId> {
    let mut ranks: Vec<_> = conductors
        .iter()
        .filter(|(id, record)| **id != me && serves(record, node))
        .map(|(id, record)| rank(node, *id, record))
        .collect();
    ranks.sort_unstable();
    ranks.into_iter().rev().map(|(.., id)| id).collect()
}

/// The conductors that could own the node but cannot reach its BMC, and since when.
pub fn without_route<'a>(
    conductors: &'a Conductors,
    node: &'a NodeRecord,
) -> impl Iterator<Item = (&'a str, WallMs)> {
    let avoided = node.detour.iter().flat_map(|detour| &detour.avoided);
    avoided
        .filter(|(host, _)| {
            let mut records = conductors.values();
            records.any(|record| record.host == *host && serves(record, node))
        })
        .map(|(host, since)| (&**host, *since))
}

fn serves(record: &ConductorRecord, node: &NodeRecord) -> bool {
    record.status == ConductorStatus::Up && record.group == node.conductor_group
}

fn rank(node: &NodeRecord, id: ConductorId, record: &ConductorRecord) -> (bool, u64, ConductorId) {
    (!node.avoids(&record.host), weight(node.id, id), id)
}

/// Returns the rendezvous weight of a conductor for a node. It hashes the node's UUID and the
/// conductor's id with the finaliser of splitmix64, in which every input bit affects every output
/// bit (Steele, Lea, Flood: "Fast splittable pseudorandom number generators", 2014).
#[must_use]
pub fn weight(node: NodeId, conductor: ConductorId) -> u64 {
    let (high, low) = node.0.as_u64_pair();
    mix(mix(high ^ conductor.0.wrapping_mul(0x9e37_79b9_7f4a_7c15)) ^ low)
}

const fn mix(mut z: u64) -> u64 {
    z = z.wrapping_add(0x9e37_79b9_7f4a_7c15);
    z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    z ^ (z >> 31)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::node::detour::Detour;
    use uuid::Uuid;

    fn conductors(ids: &[u64]) -> Conductors {
        ids.iter()
            .map(|id| {
                let record = ConductorRecord {
                    incarnation: Incarnation(1),
                    status: ConductorStatus::Up,
                    host: format!("host-{id}").into(),
                    group: "".into(),
                    rack: "".into(),
                    drivers: Vec::new(),
                    version: "".into(),
                    page: "".into(),
                    created_at: WallMs(0),
                    updated_at: WallMs(0),
                };
                (ConductorId(*id), record)
            })
            .collect()
    }

    fn node(n: u64) -> NodeRecord {
        let id = NodeId(Uuid::from_u64_pair(mix(n), mix(!n)));
        NodeRecord::new(id, "fake-hardware".into(), WallMs(0))
    }

    #[test]
    fn shares_are_even_and_only_the_lost_share_moves() {
        let three = conductors(&[1, 2, 3]);
        let two = conductors(&[1, 3]);
        let mut shares = BTreeMap::<ConductorId, u32>::new();
        for n in 0..9000 {
            let node = node(n);
            let (before, _) = owner_of(&three, &node).expect("three conductors are up");
            let (after, _) = owner_of(&two, &node).expect("two conductors are up");
            *shares.entry(before).or_default() += 1;
            if before != ConductorId(2) {
                assert_eq!(before, after, "a node moved although its owner stayed");
            }
        }
        for (conductor, share) in shares {
            assert!(
                (2800..3200).contains(&share),
                "{conductor} owns {share} of 9000"
            );
        }
    }

    #[test]
    fn a_lost_rack_spreads_evenly_and_a_new_conductor_takes_only_its_share() {
        // Five conductors in three racks: two racks with two conductors each, and one rack with
        // one. Rack A has the conductors 1 and 2.
        let all = conductors(&[1, 2, 3, 4, 5]);
        let without_a = conductors(&[3, 4, 5]);
        let with_new = conductors(&[1, 2, 3, 4, 5, 6]);
        let owner = |conductors: &Conductors, node: &NodeRecord| {
            owner_of(conductors, node).expect("some are up").0
        };
        let (mut spread, mut taken) = (BTreeMap::<ConductorId, u32>::new(), 0);
        for n in 0..15_000 {
            let node = node(n);
            let before = owner(&all, &node);
            let after = owner(&without_a, &node);
            if before.0 <= 2 {
                *spread.entry(after).or_default() += 1;
            } else {
                assert_eq!(before, after, "a node of another rack moved");
            }
            let joined = owner(&with_new, &node);
            assert!(joined == before || joined == ConductorId(6));
            taken += u32::from(joined != before);
        }
        assert_eq!(spread.len(), 3);
        for (conductor, share) in spread {
            // Rack A had two fifths of the 15,000 nodes. Each of the three remaining conductors
            // should get a third of those 6,000, give or take five standard deviations.
            assert!((1817..2183).contains(&share), "{conductor} got {share}");
        }
        assert!((2270..2730).contains(&taken), "the new one took {taken}");
    }

    #[test]
    fn a_conductor_without_a_route_is_the_last_choice_unless_it_is_pinned() {
        let all = conductors(&[1, 2, 3]);
        let mut node = node(7);
        let owner = |all: &Conductors, node: &NodeRecord| owner_of(all, node).expect("up").0;
        let first = owner(&all, &node);
        let next = others(&all, &node, first);
        let host = &all[&first].host;
        let detour = Detour::default().after_move(host, &all[&next[0]].host, WallMs(5));
        node.detour = Some(Box::new(detour));
        assert_eq!(owner(&all, &node), next[0]);
        assert_eq!(others(&all, &node, next[0]), [next[1], first]);
        assert!(without_route(&all, &node).eq([(&**host, WallMs(5))]));
        assert_eq!(owner(&conductors(&[first.0]), &node), first);
        node.pin = Some(host.clone());
        assert_eq!(owner(&all, &node), first);
    }

    #[test]
    fn a_pin_wins_while_its_conductor_is_up() {
        let mut all = conductors(&[1, 2, 3]);
        let mut node = node(7);
        for pin in [1, 2, 3] {
            node.pin = Some(format!("host-{pin}").into());
            let owner = Some((ConductorId(pin), OwnedBy::Pin));
            assert_eq!(owner_of(&all, &node), owner);
        }
        if let Some(record) = all.get_mut(&ConductorId(3)) {
            record.status = ConductorStatus::Down;
        }
        assert_ne!(
            owner_of(&all, &node).map(|(owner, _)| owner),
            Some(ConductorId(3))
        );
        // The pinned conductor lost its disk and rejoined with a new id. The pin still applies,
        // because it names the host.
        let reborn = ConductorRecord {
            status: ConductorStatus::Up,
            ..all[&ConductorId(3)].clone()
        };
        all.insert(ConductorId(9), reborn);
        let owner = Some((ConductorId(9), OwnedBy::Pin));
        assert_eq!(owner_of(&all, &node), owner);
    }
}
