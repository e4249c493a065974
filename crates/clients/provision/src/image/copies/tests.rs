//! Three conductors with real stores, whose requests take different times.

use super::*;
use crate::image::{ImageRules, Registries};
use crate::store::{Store, StoreOptions};
use crate::web::{Web, WebOptions};
use baton_model::env::{Clock, Mono};
use baton_model::ids::{Incarnation, NodeId, WallMs};
use baton_model::json::Json;
use baton_model::level::LEVEL;
use baton_model::ownership::ConductorRecord;
use baton_model::port::BoxFuture;
use baton_model::port::peer::PeerCallError;
use baton_model::port::provision::FileHandler;
use baton_model::state::{self, ClusterState};
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{OnceLock, Weak};

struct FixedClock;

impl Clock for FixedClock {
    fn now(&self) -> Mono {
        Mono(0)
    }

    fn wall(&self) -> WallMs {
        WallMs(0)
    }
}

#[derive(Default)]
struct Network {
    conductors: OnceLock<Vec<Images>>,
    /// Chooses the delays.
    seed: AtomicU64,
    transfers: AtomicU64,
}

impl FilePeers for Network {
    fn request_file(
        &self,
        to: ConductorId,
        request: FileRequest,
        _: Duration,
    ) -> BoxFuture<'_, Result<FileResponse, PeerCallError>> {
        let images = &self.conductors.get().unwrap()[usize::try_from(to.0).unwrap()];
        let delay = || Duration::from_millis(self.seed.fetch_add(1, Relaxed).pow(3) % 23);
        Box::pin(async move {
            sleep(delay()).await;
            let response = match request {
                FileRequest::Name(key) => images.offer(&[key], None),
                FileRequest::Find(file) => images.offer(&file.keys, Some(&file.source)),
                FileRequest::Read { key, offset } => {
                    self.transfers.fetch_add(u64::from(offset == 0), Relaxed);
                    FileResponse::Bytes(images.read_piece(&key, offset).await.unwrap())
                }
                other => panic!("{other:?}"),
            };
            sleep(delay()).await;
            Ok(response)
        })
    }

    fn set_file_handler(&self, _: Weak<dyn FileHandler>) {}
}

/// Returns the conductors, and a node with an image in `dir`.
fn cluster(dir: &std::path::Path, network: &Arc<Network>) -> (Vec<Images>, NodeRecord) {
    let record = |id| ConductorRecord {
        incarnation: Incarnation(1),
        status: ConductorStatus::Up,
        host: format!("c{id}").into(),
        group: "".into(),
        rack: "".into(),
        drivers: Vec::new(),
        version: "".into(),
        page: "".into(),
        created_at: WallMs(0),
        updated_at: WallMs(0),
    };
    let records = (0..3).map(|id| state::Stored::Conductor(ConductorId(id), record(id)));
    let state = ClusterState::restore(records.chain([state::Stored::Level(LEVEL)]));
    let conductor = |id| {
        let options = StoreOptions {
            reserve: 0,
            ..StoreOptions::new(dir.join(format!("c{id}")))
        };
        let images = Images::new(
            Web::new(WebOptions::default()),
            None,
            Registries::new(&Default::default(), WebOptions::default()).unwrap(),
            Store::open(options, Arc::new(FixedClock)).unwrap(),
            ImageRules {
                allowed_paths: vec![dir.to_owned()],
                ..ImageRules::default()
            },
        );
        images.peers.get_or_init(|| Peers {
            me: ConductorId(id),
            state: StateView::new(state.clone()),
            port: network.clone(),
        });
        images
    };
    let disk = [&[0; 510][..], b"\x55\xaa"].concat();
    std::fs::write(dir.join("disk.raw"), &disk).unwrap();
    let info = serde_json::json!({
        "image_source": format!("file://{}/disk.raw", dir.display()),
        "image_checksum": sha256_of(&*disk).unwrap(),
    });
    let mut node = NodeRecord::new(NodeId::default(), "ipmi".into(), WallMs(0));
    node.instance_info = Json::from_map(info.as_object().unwrap()).into();
    let conductors = network
        .conductors
        .get_or_init(|| (0..3).map(conductor).collect());
    (conductors.clone(), node)
}

#[tokio::test]
async fn of_conductors_that_begin_together_one_imports_the_image() {
    for seed in 0..6 {
        let (dir, network) = (tempfile::tempdir().unwrap(), Arc::<Network>::default());
        network.seed.store(seed, Relaxed);
        let (conductors, mut node) = cluster(dir.path(), &network);
        // A further project needs no second import, and so no copy of one.
        for owner in [None, Some("p")] {
            node.owner = owner.map(Into::into);
            for image in join_all(conductors.iter().map(|one| one.prepare(&node))).await {
                assert_eq!(image.unwrap().bytes(), 512);
            }
            assert_eq!(network.transfers.load(Relaxed), 2, "seed {seed}");
        }
    }
}

#[tokio::test]
async fn a_conductor_imports_the_image_itself_when_the_other_gives_up() {
    let (dir, network) = (tempfile::tempdir().unwrap(), Arc::<Network>::default());
    let (conductors, node) = cluster(dir.path(), &network);
    let digits = node.instance_info.summary_map()["image_checksum"].clone();
    let meter = conductors[2]
        .meters
        .of(&format!("sha256-{}", digits.as_str().unwrap()), "");
    meter.begin(Copying, None);
    meter.set_claimed(true);
    let mut prepared = Box::pin(conductors[0].prepare(&node));
    timeout(4 * POLL_INTERVAL, &mut prepared).await.unwrap_err();
    drop(meter);
    prepared.await.unwrap();
    assert_eq!(network.transfers.load(Relaxed), 0);
}

#[tokio::test]
async fn no_conductor_waits_for_the_download_from_another_server() {
    let (dir, network) = (tempfile::tempdir().unwrap(), Arc::<Network>::default());
    let (conductors, node) = cluster(dir.path(), &network);
    let digits = node.instance_info.summary_map()["image_checksum"].clone();
    let key = format!("sha256-{}", digits.as_str().unwrap());
    let meter = conductors[2].meters.of(&key, "slow.example");
    meter.begin(Copying, None);
    meter.set_claimed(true);
    let prepared = timeout(
        crate::image::claim::STALLED_AFTER / 2,
        conductors[0].prepare(&node),
    );
    assert_eq!(prepared.await.unwrap().unwrap().bytes(), 512);
}
