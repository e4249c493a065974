//! Tests of network partitions. Each conductor runs in its own network namespace, and the
//! conductors use TLS certificates among themselves.

use crate::support::namespace::Namespace;
use crate::support::rack::{Conductor, Endpoint, Rack};
use crate::support::{BATON, eventually, succeeds};
use std::net::IpAddr;
use std::path::Path;
use std::process::Command;
use std::sync::Arc;

/// The namespaces of three conductors, on one bridge. The test is on the bridge too and is never
/// cut off.
struct Network([Arc<Namespace>; 3]);

fn address(host: usize) -> IpAddr {
    [10, 213, 0, u8::try_from(host).expect("small")].into()
}

impl Network {
    fn new() -> Self {
        let own = Namespace::enter_new();
        own.ip(&[
            "link add rack up type bridge",
            &format!("address add {}/24 dev rack", address(254)),
        ]);
        let network = Self([1, 2, 3].map(|n| {
            let host = Namespace::new();
            let peer = format!("peer name eth0 netns {}", host.id());
            own.ip(&[&format!("link add c{n} up master rack type veth {peer}")]);
            host.ip(&[
                &format!("address add {}/24 dev eth0", address(n)),
                "link set eth0 up",
            ]);
            Arc::new(host)
        }));
        for n in 1..=3 {
            network.nft(n, "add table inet cut");
            network.nft(
                n,
                "add chain inet cut drops { type filter hook input priority 0 ; }",
            );
        }
        network
    }

    fn nft(&self, n: usize, command: &str) {
        succeeds(self.0[n - 1].command("nft").arg(command));
    }

    fn place(&self, n: usize) -> Endpoint {
        Endpoint {
            ip: address(n),
            port: 6385,
            namespace: Some(self.0[n - 1].clone()),
        }
    }

    /// Drops all packets from `from` to `to`.
    fn cut(&self, from: usize, to: usize) {
        let from = address(from);
        self.nft(to, &format!("add rule inet cut drops ip saddr {from} drop"));
    }

    fn heal(&self) {
        for n in 1..=3 {
            self.nft(n, "flush chain inet cut drops");
        }
    }
}

fn certificates(dir: &Path) {
    let made = Command::new(BATON)
        .args(["cluster", "certs", "c1", "c2", "c3", "--out"])
        .arg(dir)
        .status()
        .expect("baton runs");
    assert!(made.success());
}

#[test]
#[ignore = "needs root"]
fn a_cluster_goes_on_where_the_majority_is_and_heals() {
    let network = Network::new();
    let dir = tempfile::tempdir().expect("a directory");
    let tls = dir.path().join("tls");
    certificates(&tls);
    let places: Vec<Endpoint> = (1..=3).map(|n| network.place(n)).collect();
    let mut rack = Rack::configure(dir.path(), &places, Some(&tls));
    rack.start_all();
    rack.write(1);

    // Partition the leader from both followers.
    let leader = rack.leader();
    let others = [leader % 3 + 1, (leader + 1) % 3 + 1];
    for other in others {
        network.cut(leader, other);
        network.cut(other, leader);
    }
    for other in others {
        rack.write(other);
    }
    assert!(
        !rack.at(leader).enroll("lonely"),
        "a minority acknowledged a write"
    );
    let alive = || (!rack.at(others[0]).alive()?.contains(&rack.at(leader).host)).then_some(());
    eventually("the majority to take the lonely one for dead", alive);
    network.heal();
    rack.settle();
    rack.write(leader);

    // One way: packets to the leader are dropped, and packets from it arrive.
    let leader = rack.leader();
    let others = [leader % 3 + 1, (leader + 1) % 3 + 1];
    for other in others {
        network.cut(other, leader);
    }
    for other in others {
        rack.write(other);
    }
    network.heal();
    rack.settle();
    rack.write(leader);

    // A partial partition: the leader and one follower cannot reach each other, but both can reach
    // the third conductor (`bridge`).
    let leader = rack.leader();
    let (bridge, far) = (leader % 3 + 1, (leader + 1) % 3 + 1);
    network.cut(leader, far);
    network.cut(far, leader);
    rack.write(bridge);
    rack.write(leader);
    network.heal();
    rack.settle();
    rack.write(far);

    // A conductor without a certificate of the cluster is refused.
    let mut stranger = Conductor::new(
        "c4",
        Endpoint {
            ip: address(254),
            ..Endpoint::loopback()
        },
        &dir.path().join("c4"),
        "",
    );
    let foreign = dir.path().join("foreign");
    let made = Command::new(BATON)
        .args(["cluster", "certs", "c4", "--out"])
        .arg(&foreign)
        .status();
    assert!(made.expect("baton runs").success());
    stranger.configure(&crate::support::rack::tls_options(&foreign, "c4"));
    let refused = stranger.cluster_error(&["join", "--via", &rack.at(1).endpoint.peer()]);
    assert!(refused.contains("certificate"), "{refused}");
    let log = stranger.start_and_fail();
    assert!(log.contains("not a member of a cluster"), "{log}");
    stranger.configure("");
    let open = stranger.start_and_fail();
    assert!(open.contains("baton cluster certs"), "{open}");
    rack.stop_all();
}
