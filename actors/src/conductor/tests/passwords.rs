//! Tests of a BMC password change with the default options, and of the limit on refused logins.

use super::*;
use baton_model::node::intent::PasswordWork;
use tokio::time::sleep;

const BMC: &str = "10.0.0.1";

const fn secs(count: u64) -> Duration {
    Duration::from_secs(count)
}

/// The blades of one chassis, which share one BMC address and are managed by three conductors.
struct Chassis {
    world: World,
    nodes: Vec<NodeId>,
    conductors: Vec<Conductor>,
}

impl Chassis {
    async fn new(blades: u8) -> Self {
        let world = World::new();
        world.cluster.env.get_or_init(|| world.env.clone());
        let nodes = (1..=blades).map(|n| world.node_at(n, 1)).collect();
        let mut chassis = Self {
            world,
            nodes,
            conductors: Vec::new(),
        };
        chassis.change_on_bmc("old");
        chassis.change_in_baton("old");
        for number in 1..=3 {
            let conductor = chassis.world.conductor(number);
            conductor.is_up().await;
            chassis.conductors.push(conductor);
        }
        sleep(secs(130)).await;
        assert!(chassis.all(|node| node.last_error.is_none() && node.logins.is_none()));
        chassis
    }

    fn change_on_bmc(&self, password: &str) {
        let machines = &self.world.machines;
        machines.with(BMC, |machine| machine.password = Some(password.into()));
    }

    fn change_in_baton(&self, password: &str) {
        for (slot, node) in self.nodes.iter().enumerate() {
            let info = serde_json::json!({
                "ipmi_address": BMC, "ipmi_password": password, "ipmi_bridging": "single",
                "ipmi_target_channel": 7, "ipmi_target_address": 0x72 + 2 * slot,
            });
            let info = Json::parse(&info.to_string()).expect("valid");
            self.world.cluster.commit(Command::NodeEdit(EditNode {
                node: *node,
                expect: None,
                edits: vec![NodeEdit::DriverInfo(info)],
            }));
        }
    }

    fn all(&self, wanted: impl Fn(&NodeRecord) -> bool) -> bool {
        let mut nodes = self.nodes.iter();
        nodes.all(|node| wanted(&self.world.record(*node)))
    }

    fn is_done(&self) -> bool {
        self.all(|node| node.logins.is_none() && !node.maintenance)
    }

    /// Returns the conductor of the first node.
    fn owner(&self) -> &Conductor {
        let mut conductors = self.conductors.iter();
        let owner = conductors.find(|one| one.registry.get(self.nodes[0]).is_some());
        owner.expect("owned")
    }

    /// Has the BMC refuse every password, and waits until it has refused one.
    async fn start_refusing(&self) {
        self.change_on_bmc("none");
        while refused(&self.world) == 0 {
            sleep(secs(1)).await;
        }
    }

    /// Has the BMC miss a read, and then refuse every password.
    async fn restart(&self) {
        self.world.machines.with(BMC, |one| one.silent = true);
        while self.owner().live(self.nodes[0]).await.bmc_error.is_none() {
            sleep(secs(1)).await;
        }
        self.world.machines.with(BMC, |one| one.silent = false);
        self.start_refusing().await;
    }

    async fn power_off(&self) {
        // An earlier request can still wait for the retry of the login.
        let is_locked = self
            .world
            .cluster
            .state
            .read()
            .node(self.nodes[0])
            .unwrap()
            .is_locked();
        if !is_locked {
            let taken = self.owner().power(self.nodes[0], PowerRequest::Off).await;
            taken.expect("taken");
        }
        sleep(secs(5)).await;
    }
}

#[tokio::test(start_paused = true)]
async fn the_previous_password_is_used_until_the_bmc_has_the_new_one() {
    local(async {
        let chassis = Chassis::new(1).await;
        chassis.change_in_baton("new");
        sleep(secs(1)).await;
        assert!(chassis.all(NodeRecord::uses_previous_password));
        let revision = chassis.world.record(chassis.nodes[0]).revision;
        sleep(secs(500)).await;
        assert!(
            chassis.all(|node| node.revision == revision),
            "nothing is written"
        );
        assert_eq!(refused(&chassis.world), 1);

        chassis.change_on_bmc("new");
        sleep(secs(6)).await;
        assert!(chassis.is_done());
        assert_eq!(refused(&chassis.world), 2);
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn a_request_that_meets_the_change_succeeds() {
    local(async {
        let chassis = Chassis::new(1).await;
        chassis.change_in_baton("new");
        sleep(secs(3600)).await;
        chassis.change_on_bmc("new");
        chassis.power_off().await;
        assert!(chassis.world.is_settled(chassis.nodes[0], PowerState::Off));
        assert!(chassis.is_done() && chassis.all(|node| node.last_error.is_none()));
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn repeated_requests_leave_a_login_for_the_new_password() {
    local(async {
        let chassis = Chassis::new(1).await;
        chassis.change_on_bmc("new");
        for _ in 0..100 {
            chassis.power_off().await;
        }
        assert_eq!(refused(&chassis.world), 2);
        chassis.change_in_baton("new");
        sleep(secs(1)).await;
        assert!(chassis.is_done());
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn the_retry_of_a_refused_password_does_not_delay_the_new_one() {
    local(async {
        for is_right in [true, false] {
            let chassis = Chassis::new(1).await;
            chassis.change_on_bmc("new");
            for _ in 0..6 {
                chassis.power_off().await;
            }
            assert_eq!(refused(&chassis.world), 2);
            chassis.change_in_baton(if is_right { "new" } else { "mistyped" });
            for _ in 0..100 {
                chassis.power_off().await;
                let is_off = chassis.world.is_settled(chassis.nodes[0], PowerState::Off);
                assert_eq!(is_off, is_right);
            }
            assert_eq!(refused(&chassis.world), if is_right { 2 } else { 3 });
        }
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn wrong_passwords_share_the_budget_and_the_right_one_is_tried_when_it_has_room() {
    local(async {
        let chassis = Chassis::new(1).await;
        chassis.change_on_bmc("new");
        for wrong in ["a", "b", "c", "d", "new"] {
            chassis.change_in_baton(wrong);
            sleep(secs(10)).await;
        }
        assert_eq!(refused(&chassis.world), 2);
        sleep(secs(35)).await;
        assert!(chassis.is_done());
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn both_passwords_are_tried_again_after_the_pause() {
    local(async {
        let chassis = Chassis::new(1).await;
        chassis.change_in_baton("new");
        sleep(secs(10)).await;
        chassis.change_on_bmc("neither");
        sleep(secs(10)).await;
        assert_eq!(refused(&chassis.world), 3);
        chassis.change_on_bmc("old");
        sleep(secs(1200)).await;
        assert!(chassis.all(|node| node.uses_previous_password() && !node.maintenance));
        assert_eq!(refused(&chassis.world), 3);
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn the_nodes_of_one_bmc_share_one_refusal_and_one_retry() {
    local(async {
        let chassis = Chassis::new(8).await;
        chassis.change_on_bmc("new");
        sleep(secs(800)).await;
        assert_eq!(refused(&chassis.world), 2);
        chassis.change_in_baton("new");
        sleep(secs(15)).await;
        assert!(chassis.is_done());
        assert_eq!(refused(&chassis.world), 2);
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn the_nodes_of_one_bmc_try_a_password_one_after_another() {
    local(async {
        let chassis = Chassis::new(8).await;
        chassis.change_in_baton("new");
        sleep(secs(60)).await;
        assert!(chassis.all(NodeRecord::uses_previous_password));
        chassis.change_on_bmc("new");
        sleep(secs(60)).await;
        assert!(chassis.is_done());
        let most = chassis.world.machines.with(BMC, |one| one.most_in_a_row);
        assert!(most < 3, "{most} logins in a row were refused");
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn a_short_refusal_costs_75_seconds_also_across_a_takeover() {
    local(async {
        for (blades, is_taken_over) in [(1, false), (1, true), (8, false)] {
            let chassis = Chassis::new(blades).await;
            chassis.start_refusing().await;
            sleep(secs(60)).await;
            if is_taken_over {
                chassis
                    .world
                    .cluster
                    .commit(Command::ConductorDown(chassis.owner().session()));
            }
            chassis.change_on_bmc("old");
            sleep(secs(17)).await;
            assert!(chassis.is_done() && chassis.all(|node| node.login_refused.is_none()));
            sleep(secs(600)).await;
            assert!(chassis.is_done());
            assert_eq!(refused(&chassis.world), 1);
        }
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn a_request_works_soon_after_a_restart_with_refusals() {
    local(async {
        let chassis = Chassis::new(1).await;
        chassis.restart().await;
        sleep(secs(10)).await;
        chassis.change_on_bmc("old");
        chassis.power_off().await;
        assert!(chassis.world.is_settled(chassis.nodes[0], PowerState::Off));
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn requests_during_a_restart_do_not_use_up_the_retry() {
    local(async {
        let chassis = Chassis::new(1).await;
        chassis.restart().await;
        for _ in 0..12 {
            chassis.power_off().await;
        }
        chassis.change_on_bmc("old");
        sleep(secs(30)).await;
        assert!(chassis.is_done());
        assert_eq!(refused(&chassis.world), 2);
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn a_bmc_that_keeps_refusing_after_a_restart_locks_no_account() {
    local(async {
        for blades in [1, 8] {
            let chassis = Chassis::new(blades).await;
            chassis.restart().await;
            // The count of refusals, every five seconds.
            let mut counts = vec![0];
            for _ in 0..500 {
                chassis.power_off().await;
                counts.push(refused(&chassis.world));
            }
            assert!(counts.windows(13).all(|minute| minute[12] - minute[0] < 3));
            assert!(counts.windows(121).all(|ten| ten[120] - ten[0] < 4));
        }
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn a_rotation_waits_for_a_password_that_takes_effect_late() {
    local(async {
        let chassis = Chassis::new(1).await;
        let node = chassis.nodes[0];
        chassis.change_in_baton("new");
        sleep(secs(1)).await;
        let stored = chassis
            .world
            .record(node)
            .previous_password()
            .expect("kept")
            .index;
        let set = NodeRequest::Password(PasswordWork::Set(stored));
        chassis.owner().request(node, set).await.expect("taken");
        sleep(secs(15)).await;
        assert!(chassis.all(NodeRecord::has_password_lock));
        chassis.change_on_bmc("new");
        // A former conductor can still ask for a probe, which would use the previous password.
        let before = refused(&chassis.world);
        crate::probe::run(&chassis.owner().shared, node, true).await;
        assert_eq!(refused(&chassis.world), before);
        sleep(secs(6)).await;
        assert!(
            chassis.is_done() && chassis.all(|node| node.last_error.is_none() && !node.is_locked())
        );
    })
    .await;
}
