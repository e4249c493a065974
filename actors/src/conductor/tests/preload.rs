//! A large field whose disk hangs delays only the node that needs the field.

use super::*;
use baton_model::large::{Large, Preloading, StoredText};
use baton_model::node::provision::Verb;
use baton_model::state::Stored;
use std::sync::{Mutex, Weak};
use tokio::sync::Notify;

const INFO: &str = r#"{"configdrive":"whole"}"#;

#[derive(Default)]
struct SlowDisk {
    responds: Notify,
    preloaded: Mutex<Option<Weak<str>>>,
    blocking_reads: AtomicU64,
}

impl StoredText for SlowDisk {
    fn read(&self) -> Option<String> {
        let preloaded = self
            .preloaded
            .lock()
            .unwrap()
            .as_ref()
            .and_then(Weak::upgrade);
        self.blocking_reads
            .fetch_add(preloaded.is_none().into(), Ordering::Relaxed);
        Some(INFO.to_owned())
    }

    fn preload(self: Arc<Self>) -> Preloading {
        Box::pin(async move {
            self.responds.notified().await;
            let text = Arc::from(INFO);
            *self.preloaded.lock().unwrap() = Some(Arc::downgrade(&text));
            Some(text)
        })
    }

    fn size(&self) -> usize {
        INFO.len()
    }

    fn digest(&self) -> &[u8; 32] {
        &[0; 32]
    }

    fn equals(&self, text: &str) -> bool {
        text == INFO
    }
}

#[tokio::test(start_paused = true)]
async fn a_rescue_waits_for_its_config_drive_while_other_machines_are_switched() {
    let test = async {
        let (world, disk) = (World::new(), Arc::<SlowDisk>::default());
        let (rescued, other) = (world.node(1), world.node(2));
        let mut record = NodeRecord::clone(&world.record(rescued));
        let summary = Json::parse(r#"{"configdrive":"******"}"#).unwrap();
        record.instance_info = Large::offloaded(summary, disk.clone());
        record.interfaces.rescue = "fake".into();
        world
            .cluster
            .state
            .write()
            .load(Stored::Node(record.into()));
        let conductor = world.conductor(1);
        conductor.is_up().await;
        eventually(|| conductor.registry.len() == 2).await;

        let (verb, arguments) = (Verb::Rescue, Json::EMPTY);
        let rescue = conductor.request(rescued, NodeRequest::Provision { verb, arguments });
        let meanwhile = async {
            conductor.power(other, PowerRequest::Off).await.unwrap();
            eventually(|| world.is_settled(other, PowerState::Off)).await;
            assert_eq!(
                world.record(rescued).provision_state,
                ProvisionState::Active
            );
            disk.responds.notify_one();
        };
        tokio::join!(rescue, meanwhile).0.unwrap();
        eventually(|| world.record(rescued).provision_state == ProvisionState::Rescue).await;
        assert_eq!(disk.blocking_reads.load(Ordering::Relaxed), 0);
        assert_eq!(
            world.record(rescued).instance_info,
            Json::parse(INFO).unwrap()
        );
    };
    LocalSet::new().run_until(test).await;
}
