//! Tests the size and age limits of the image cache (`Store`), with a manually set clock.

use super::*;
use baton_model::ids::WallMs;
use std::io::Write as _;

#[derive(Default)]
struct ManualClock(AtomicU64);

impl Clock for ManualClock {
    fn now(&self) -> baton_model::env::Mono {
        baton_model::env::Mono(0)
    }

    fn wall(&self) -> WallMs {
        WallMs(self.0.load(Ordering::Relaxed))
    }
}

const MIB: u64 = 1 << 20;

fn label(key: &str) -> Label {
    Label {
        key: key.into(),
        sha256: format!("{key:0>64}").into(),
        bytes: 7,
        kind: "raw".into(),
        coding: Coding::Plain,
    }
}

fn put(store: &Arc<Store>, key: &str, bytes: u64) -> io::Result<Arc<Stored>> {
    let mut draft = store.draft(None)?;
    for _ in 0..bytes / MIB {
        draft.write_all(&[1; 1 << 20])?;
    }
    draft.keep(label(key))
}

fn options(path: &Path) -> StoreOptions {
    StoreOptions {
        bytes_max: 30 * MIB,
        age_max: Duration::from_millis(1000),
        reserve: 0,
        ..StoreOptions::new(path.to_owned())
    }
}

#[test]
fn only_a_file_that_stays_evicts_others() {
    let dir = tempfile::tempdir().unwrap();
    let store = Store::open(options(dir.path()), Arc::new(ManualClock::default())).unwrap();
    drop(put(&store, "a", 5 * MIB).unwrap());
    let error = store.draft(Some(31 * MIB)).err().unwrap().to_string();
    assert!(
        error.contains("31 MiB") && error.contains("image_cache_size"),
        "{error}"
    );
    let error = put(&store, "unknown-length", 31 * MIB).unwrap_err();
    assert!(error.to_string().ends_with("has more"), "{error}");

    let mut original = store.draft(Some(22 * MIB)).unwrap();
    original.write_all(&vec![1; 22 << 20]).unwrap();
    drop(put(&store, "b", 22 * MIB).unwrap());
    assert!(store.get("a").is_some());
    drop(original.keep(label("c")).unwrap());
    assert!(store.get("b").is_none() && store.used() <= 27 * MIB);
}

#[test]
fn the_longest_unused_file_makes_room_and_one_in_use_never_goes() {
    let (dir, clock) = (
        tempfile::tempdir().unwrap(),
        Arc::new(ManualClock::default()),
    );
    let store = Store::open(options(dir.path()), clock.clone()).unwrap();
    for (time, key) in [(1, "a"), (2, "b"), (3, "c")] {
        clock.0.store(time, Ordering::Relaxed);
        drop(put(&store, key, 7 * MIB).unwrap());
    }
    clock.0.store(4, Ordering::Relaxed);
    drop(store.get("a").unwrap());
    let held = put(&store, "d", 10 * MIB).unwrap();
    assert!(store.get("b").is_none() && store.get("a").is_some());
    assert_eq!(store.used(), 24 * MIB);

    let error = put(&store, "e", 29 * MIB).err().unwrap();
    assert_eq!(error.kind(), io::ErrorKind::StorageFull);
    assert!(error.to_string().contains("image_cache_size"), "{error}");
    assert!(held.read_at(&mut [0], 0).is_ok() && store.get("a").is_some());
    assert_eq!(store.used(), 24 * MIB);

    clock.0.store(5000, Ordering::Relaxed);
    store.clean_up();
    assert_eq!(store.used(), 10 * MIB);
    drop(held);
    store.clean_up();
    assert_eq!(store.used(), 0);
    let left: Vec<_> = fs::read_dir(dir.path())
        .unwrap()
        .map(|entry| entry.unwrap().file_name())
        .collect();
    assert_eq!(left, [LOCK]);
}

#[test]
fn the_disk_keeps_its_reserve() {
    let dir = tempfile::tempdir().unwrap();
    let greedy = StoreOptions {
        reserve: free(dir.path()).unwrap(),
        ..options(dir.path())
    };
    let store = Store::open(greedy, Arc::new(ManualClock::default())).unwrap();
    let error = put(&store, "a", MIB).err().unwrap();
    assert!(
        error.to_string().contains("kept for the conductor itself"),
        "{error}"
    );
}

#[tokio::test(start_paused = true)]
async fn unused_files_go_when_something_else_fills_the_disk() {
    let dir = tempfile::tempdir().unwrap();
    let mut store = Store::open(options(dir.path()), Arc::new(ManualClock::default())).unwrap();
    let _in_use = put(&store, "a", MIB).unwrap();
    drop(put(&store, "b", MIB).unwrap());
    Arc::get_mut(&mut store).unwrap().options.reserve = u64::MAX;
    tokio::spawn(Store::keep_clean(Arc::downgrade(&store)));
    tokio::time::sleep(2 * CLEAN_UP_EVERY).await;
    assert!(store.get("a").is_some() && store.get("b").is_none());
}

#[test]
fn the_next_process_finds_whole_files_only() {
    let (dir, clock) = (
        tempfile::tempdir().unwrap(),
        Arc::new(ManualClock::default()),
    );
    let store = Store::open(options(dir.path()), clock.clone()).unwrap();
    drop(put(&store, "a", MIB).unwrap());
    assert!(
        Store::open(options(dir.path()), clock.clone()).is_err(),
        "two owners"
    );
    drop(store);
    let half = dir.path().join(format!("7.{DRAFT}"));
    fs::write(&half, "half").unwrap();
    fs::write(dir.path().join("notes.txt"), "mine").unwrap();
    let store = Store::open(options(dir.path()), clock).unwrap();
    assert_eq!(store.used(), MIB);
    assert_eq!(store.get("a").unwrap().disk_bytes(), MIB);
    assert!(!half.exists() && dir.path().join("notes.txt").exists());
}

#[test]
fn names_say_all_and_others_are_left_alone() {
    let name = label("sha256-ab").file_name();
    assert_eq!(Label::parse(&name), Some(label("sha256-ab")));
    for odd in [
        "",
        "lock",
        "a.b.c.d.e",
        "notes.txt",
        &name.replace(".7.", ".07."),
    ] {
        assert_eq!(Label::parse(odd), None, "{odd}");
    }
}

#[test]
fn the_same_content_is_stored_once_and_stays_until_its_last_name_goes() {
    let (dir, clock) = (
        tempfile::tempdir().unwrap(),
        Arc::new(ManualClock::default()),
    );
    let store = Store::open(options(dir.path()), clock.clone()).unwrap();
    drop(put(&store, "a", MIB).unwrap());
    for key in ["b", "b", "c"] {
        let mut draft = store.draft(None).unwrap();
        draft.write_all(&vec![1; 1 << 20]).unwrap();
        let key = key.into();
        drop(draft.keep(Label { key, ..label("a") }).unwrap());
        assert_eq!(store.used(), MIB);
    }
    drop(store);
    let first = dir.path().join(label("a").file_name());
    assert_eq!(fs::metadata(&first).unwrap().nlink(), 3);

    let store = Store::open(options(dir.path()), clock.clone()).unwrap();
    assert_eq!(store.used(), MIB);
    let held = store.get("b").unwrap();
    clock.0.store(u64::MAX, Ordering::Relaxed);
    store.clean_up();
    assert!(!first.exists());
    assert_eq!((store.used(), held.read_at(&mut [0], 0).unwrap()), (MIB, 1));
    drop(held);
    store.clean_up();
    assert_eq!(store.used(), 0);
}

#[test]
fn no_file_url_opens_a_file_of_the_store() {
    let dir = tempfile::tempdir().unwrap();
    let store = Store::open(options(dir.path()), Arc::new(ManualClock::default())).unwrap();
    drop(put(&store, "a", MIB).unwrap());
    let allowed = [dir.path().to_owned()];
    let opens = |name: &str| crate::image::local::open(&dir.path().join(name), &allowed).is_ok();
    for name in ["7.part", "debian.raw"] {
        fs::write(dir.path().join(name), "content").unwrap();
    }
    assert!(opens("debian.raw"));
    for name in ["7.part", &label("a").file_name()] {
        assert!(!opens(name), "{name}");
    }
}

#[test]
fn a_lookup_does_not_wait_for_a_change_of_the_directory() {
    let dir = tempfile::tempdir().unwrap();
    let clock = Arc::new(ManualClock::default());
    let store = Store::open(options(dir.path()), clock.clone()).unwrap();
    let path = put(&store, "a", MIB).unwrap().path.clone();
    let modified = || path.metadata().unwrap().modified().unwrap();
    let written = modified();
    clock.0.store(500, Ordering::Relaxed);
    let hung_change = store.lock_directory();
    assert!(store.get("a").is_some() && store.used() == MIB);
    assert_eq!(modified(), written);
    drop(hung_change);
    store.clean_up();
    assert_eq!(modified(), UNIX_EPOCH + Duration::from_millis(500));
}

#[test]
fn a_reserved_conversion_is_stored_whatever_has_come_into_use_since() {
    let dir = tempfile::tempdir().unwrap();
    let store = Store::open(options(dir.path()), Arc::new(ManualClock::default())).unwrap();
    let sizes = Sizes {
        file: 3 * MIB,
        disk: 0,
    };
    let _original = put(&store, "original", sizes.file).unwrap();
    let first = store.reserve("converted", sizes);
    let _other = put(&store, "other", 27 * MIB).unwrap();
    let second = store.reserve("converted", sizes);
    assert!(first.is_granted && second.is_granted);
    assert!(!store.reserve("late", sizes).is_granted);
    drop(first);
    assert!(store.lock().room.reserved() > sizes.file);
    put(&store, "late", 4 * MIB).unwrap_err();
    put(&store, "converted", 4 * MIB).unwrap();
    store.discard("original");
    assert_eq!((store.used(), store.lock().room.reserved()), (31 * MIB, 0));
    store.clean_up();
    assert_eq!(store.used(), 27 * MIB);
}

#[test]
fn no_other_file_takes_the_reserved_room_on_the_disk() {
    let (mut room, sizes) = (Room::default(), Sizes { file: 10, disk: 0 });
    let usage = Usage {
        limit: 1000,
        in_use: 10,
    };
    assert!(!room.hold("a", sizes, usage, 29));
    assert!(room.hold("a", sizes, usage, 30));
    assert_eq!(room.before_write("other", 8), 15 + 8);
    let own = [(); 3].map(|()| room.before_write("a", 8));
    assert_eq!(own, [0, 0, 8]);
}

#[test]
fn a_file_that_was_evicted_during_an_erasure_comes_back() {
    let (dir, clock) = (
        tempfile::tempdir().unwrap(),
        Arc::new(ManualClock::default()),
    );
    let store = Store::open(options(dir.path()), clock.clone()).unwrap();
    for key in ["verified", "old"] {
        drop(put(&store, key, 2 * MIB).unwrap());
    }
    let _other = put(&store, "other", 29 * MIB).unwrap();
    assert!(store.get("verified").is_none());
    put(&store, "verified", 2 * MIB).unwrap();
    clock.0.store(25 * 3600 * 1000, Ordering::Relaxed);
    put(&store, "old", 2 * MIB).unwrap_err();
}
