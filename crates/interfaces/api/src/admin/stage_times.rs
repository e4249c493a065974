//! Measures how long machines spend in each stage on the way to a running system, for the metrics
//! and for the summary of a deployment.
//!
//! Each conductor samples the records of all busy nodes, so that any can give the summary. The
//! times are only in memory.

use baton_admin_types::StageTime;
use baton_model::env::Clock;
use baton_model::ids::{ConductorId, NodeId, WallMs};
use baton_model::node::provision::ProvisionState as State;
use baton_model::node::ramdisk::Ramdisk;
use baton_model::node::record::NodeRecord;
use baton_model::node::steps::name_of;
use baton_model::state::{Attribute, ClusterState, StateView};
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::histogram::Histogram;
use prometheus_client::registry::Registry;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::RangeBounds;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

/// The resolution of the times. A stage that is shorter can be missed.
const SAMPLE_INTERVAL: Duration = Duration::from_secs(1);

/// How many ended stages are kept: those of the largest rollout, in 3 MiB.
const ENDED_MAX: usize = 100_000;

/// A system tries for an hour to report its start, and its machine has to boot before.
const SYSTEM_WAIT_MS: u64 = 2 * 3_600_000;

/// Upper bounds of the histogram, in seconds: from a cached image to the overwriting of a disk.
const BUCKETS_S: [f64; 10] = [
    5.0, 15.0, 30.0, 60.0, 120.0, 240.0, 480.0, 900.0, 3600.0, 14400.0,
];

/// The stages, in their usual order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Stage {
    /// `baton deploy` does this once, for all its machines.
    CheckingImage,
    Undeploying,
    Verifying,
    Inspecting,
    Cleaning,
    /// The conductor of the node gets the image and the boot files.
    Preparing,
    BootingAgent,
    WritingImage,
    /// For example RAID, the boot loader, and the restart.
    OtherSteps,
    BootingSystem,
}

const NAMES: [&str; 10] = [
    "checking_image",
    "undeploying",
    "verifying",
    "inspecting",
    "cleaning",
    "preparing",
    "booting_agent",
    "writing_image",
    "other_steps",
    "booting_system",
];

impl Stage {
    const fn name(self) -> &'static str {
        NAMES[self as usize]
    }

    fn of(node: &NodeRecord) -> Option<Self> {
        Some(match node.provision_state {
            State::Deleting => Self::Undeploying,
            State::Verifying => Self::Verifying,
            State::Inspecting | State::InspectWait => Self::Inspecting,
            State::Cleaning | State::CleanWait => Self::Cleaning,
            State::Deploying | State::WaitCallBack => match &*name_of(&node.deploy_step) {
                _ if Ramdisk::of(node).is_some_and(|one| one.url.is_none()) => Self::BootingAgent,
                "deploy.deploy" if Ramdisk::of(node).is_none() => Self::Preparing,
                "deploy.write_image" | "deploy.execute_bootc_install" => Self::WritingImage,
                _ => Self::OtherSteps,
            },
            State::Active if node.system.as_ref()?.started.is_none() => Self::BootingSystem,
            _ => return None,
        })
    }
}

/// One stay of a machine in a stage.
struct Ended {
    node: NodeId,
    stage: Stage,
    began: WallMs,
    took_ms: u32,
}

#[derive(Default)]
struct Stays {
    running: BTreeMap<NodeId, (Stage, WallMs)>,
    ended: VecDeque<Ended>,
}

type Histograms = Family<[(&'static str, &'static str); 1], Histogram, fn() -> Histogram>;

/// The times that one conductor has measured.
pub(super) struct StageTimes {
    me: ConductorId,
    state: StateView,
    clock: Arc<dyn Clock>,
    stays: Mutex<Stays>,
    histograms: Histograms,
}

impl StageTimes {
    pub(super) fn new(
        me: ConductorId,
        state: StateView,
        clock: Arc<dyn Clock>,
        registry: &mut Registry,
    ) -> Self {
        let histograms = Histograms::new_with_constructor(|| Histogram::new(BUCKETS_S));
        for name in NAMES {
            drop(histograms.get_or_create(&[("stage", name)]));
        }
        registry.register(
            "baton_deploy_stage_duration_seconds",
            "Time that the machines of this conductor have spent in a stage that has not failed",
            histograms.clone(),
        );
        Self {
            me,
            state,
            clock,
            stays: Mutex::default(),
            histograms,
        }
    }

    /// Never ends.
    pub(super) async fn keep_sampling(&self) {
        loop {
            tokio::time::sleep(SAMPLE_INTERVAL).await;
            self.sample();
        }
    }

    fn sample(&self) {
        let mut stays = self.stays.lock().unwrap_or_else(PoisonError::into_inner);
        let state = self.state.copy();
        stays.sample(&state, self.clock.wall(), |node, stage, took_ms| {
            if state.owner(node) == Some(self.me) {
                self.observe(stage, took_ms);
            }
        });
    }

    fn observe(&self, stage: Stage, took_ms: u32) {
        let histogram = self.histograms.get_or_create(&[("stage", stage.name())]);
        histogram.observe(f64::from(took_ms) / 1000.0);
    }

    /// Counts the check of an image for `machines`, which has just ended, and returns its row.
    pub(super) fn image_checked(&self, began: WallMs, machines: usize) -> StageTime {
        let took_ms = between(began, self.clock.wall());
        self.observe(Stage::CheckingImage, took_ms);
        StageTime {
            stage: Stage::CheckingImage.name().into(),
            machines,
            median_ms: took_ms,
            slowest_ms: took_ms,
            slowest: None,
        }
    }

    /// Returns a row for each stage that one of `nodes` has entered `during` that time, and ended.
    pub(super) fn summary(
        &self,
        nodes: &BTreeSet<NodeId>,
        during: impl RangeBounds<WallMs>,
    ) -> Vec<StageTime> {
        self.sample();
        let mut by_stage = BTreeMap::<Stage, BTreeMap<NodeId, u32>>::new();
        let stays = self.stays.lock().unwrap_or_else(PoisonError::into_inner);
        for one in &stays.ended {
            if during.contains(&one.began) && nodes.contains(&one.node) {
                let sum = by_stage.entry(one.stage).or_default().entry(one.node);
                let sum = sum.or_default();
                *sum = sum.saturating_add(one.took_ms);
            }
        }
        drop(stays);
        let row = |(stage, by_node): (Stage, BTreeMap<NodeId, u32>)| {
            let mut times = Vec::from_iter(by_node.into_iter().map(|(node, took)| (took, node)));
            times.sort_unstable();
            let (slowest_ms, node) = *times.last()?;
            Some(StageTime {
                stage: stage.name().into(),
                machines: times.len(),
                median_ms: times[(times.len() - 1) / 2].0,
                slowest_ms,
                slowest: self.state.read().node(node).map(|node| node.label()),
            })
        };
        by_stage.into_iter().filter_map(row).collect()
    }
}

fn between(began: WallMs, now: WallMs) -> u32 {
    u32::try_from(now.0.saturating_sub(began.0)).unwrap_or(u32::MAX)
}

impl Stays {
    /// Notes the stages that have begun and ended, and tells `on_end` those that have succeeded.
    fn sample(
        &mut self,
        state: &ClusterState,
        now: WallMs,
        on_end: impl Fn(&NodeRecord, Stage, u32),
    ) {
        self.running.retain(|id, (stage, began)| {
            let node = state.node(*id);
            let Some(node) = node.filter(|node| !node.provision_state.is_failed()) else {
                return false;
            };
            let (next, took_ms) = (Stage::of(node), between(*began, now));
            let is_system = *stage == Stage::BootingSystem;
            if next == Some(*stage) {
                return !is_system || u64::from(took_ms) < SYSTEM_WAIT_MS;
            } else if is_system && node.provision_state != State::Active {
                return false;
            }
            on_end(node, *stage, took_ms);
            if self.ended.len() >= ENDED_MAX {
                self.ended.pop_front();
            }
            self.ended.push_back(Ended {
                node: *id,
                stage: *stage,
                began: *began,
                took_ms,
            });
            next.map(|next| (*stage, *began) = (next, now)).is_some()
        });
        // An active node is also locked for a power change, which begins no stage.
        for node in state.nodes_with(Attribute::Locked) {
            if !self.running.contains_key(&node.id)
                && let Some(stage) = Stage::of(node).filter(|one| *one != Stage::BootingSystem)
            {
                self.running.insert(node.id, (stage, now));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use baton_model::json::Json;
    use baton_model::node::system::InstalledSystem;
    use baton_model::state::Stored;
    use std::cell::RefCell;

    /// Returns the stages that end while a node goes through these states, ten seconds apart.
    fn ended(first: Stage, states: &[State]) -> Vec<(Stage, u32)> {
        let mut node = NodeRecord::new(NodeId::default(), "ipmi".into(), WallMs(0));
        let step = serde_json::json!({"interface": "deploy", "step": "write_image"});
        node.deploy_step = Json::from_map(step.as_object().unwrap());
        node.system = Some(Box::new(InstalledSystem {
            network: baton_model::nic::cards::FromFile::default(),
            token: "".into(),
            port: None,
            started: None,
        }));
        let (mut stays, found) = (Stays::default(), RefCell::new(Vec::new()));
        stays.running.insert(node.id, (first, WallMs(0)));
        for (tick, state) in (1..).zip(states) {
            node.provision_state = *state;
            let records = ClusterState::restore([Stored::Node(Arc::new(node.clone()))]);
            stays.sample(&records, WallMs(tick * 10_000), |_, stage, took_ms| {
                found.borrow_mut().push((stage, took_ms / 1000));
            });
        }
        assert!(stays.running.is_empty());
        found.into_inner()
    }

    #[test]
    fn only_a_stage_that_succeeds_has_a_time() {
        use Stage::{Cleaning, WritingImage};
        use State::{Active, Available, CleanWait, Deleting, DeployFailed, Deploying};
        assert_eq!(ended(Cleaning, &[CleanWait, Available]), [(Cleaning, 20)]);
        assert_eq!(
            ended(Cleaning, &[Deploying, DeployFailed]),
            [(Cleaning, 10)]
        );
        // The system never reports.
        assert_eq!(
            ended(WritingImage, &[Active, Deleting]),
            [(WritingImage, 10)]
        );
        assert_eq!(ended(WritingImage, &[Active; 722]), [(WritingImage, 10)]);
    }
}
