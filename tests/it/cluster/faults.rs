//! Faults of processes, disks and clocks, on one cluster of three conductors. After each fault, all
//! acknowledged writes must still exist and all conductors must be running again.
//!
//! A conductor's *session* is its time-limited right to manage nodes. The conductor renews the
//! session periodically.

use crate::cluster::identity;
use crate::support::rack::{Conductor, Endpoint, Rack};
use crate::support::{eventually, succeeds};
use rustix::process::Signal;
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

/// Compiles the fault injection library, and returns its path.
pub(crate) fn faults_library(dir: &Path) -> PathBuf {
    let library = dir.join("libfaults.so");
    let source = Path::new(env!("CARGO_MANIFEST_DIR")).join("chaos-tests/src/blackbox/faults.c");
    let built = Command::new("cc")
        .args(["-shared", "-fPIC", "-O1", "-o"])
        .args([&library, &source])
        .arg("-ldl")
        .status();
    assert!(built.expect("cc is missing: run scripts/setup").success());
    library
}

#[expect(
    clippy::disallowed_methods,
    reason = "the length of a pause is what is tried here"
)]
fn pause(conductor: &Conductor, length: Duration) {
    conductor.signal(Signal::STOP);
    std::thread::sleep(length);
    conductor.signal(Signal::CONT);
}

#[test]
#[ignore = "slow"]
fn a_cluster_survives_what_happens_to_one_of_its_processes_disks_and_clocks() {
    let dir = tempfile::tempdir().expect("a directory");
    let places: Vec<Endpoint> = (0..3).map(|_| Endpoint::loopback()).collect();
    let mut rack = Rack::configure(dir.path(), &places, None);
    let library = faults_library(dir.path());
    for conductor in &mut rack.conductors {
        conductor.preload = Some(library.clone());
    }
    rack.start_all();
    for number in 1..=3 {
        rack.write(number);
    }
    kills(&mut rack);
    pauses(&mut rack);
    all_at_once(&mut rack);
    stepped_clock(&mut rack);
    failing_sync(&mut rack);
    damaged_store(&mut rack);
    identity::one_identity_twice(&mut rack, dir.path());
    identity::a_copy_during_a_pause(&mut rack, dir.path());
    drains(&mut rack);
    rack.stop_all();
}

/// kill -9 of the leader, and of a follower.
fn kills(rack: &mut Rack) {
    for leads in [true, false] {
        let leader = rack.leader();
        let victim = if leads { leader } else { leader % 3 + 1 };
        let other = victim % 3 + 1;
        rack.at_mut(victim).kill();
        rack.write(other);
        // The conductor restarts while its old cluster session might still be valid. It must not
        // wait long for that session to expire.
        rack.at_mut(victim).start();
        rack.write(victim);
        rack.settle();
    }
}

/// Returns the incarnation of a conductor, as another conductor reports it. The incarnation is a
/// number that increases with each new session.
pub(crate) fn incarnation(rack: &Rack, number: usize) -> u64 {
    let (host, other) = (rack.at(number).host.clone(), rack.at(number % 3 + 1));
    let members = other.admin("/admin/v1/members").expect("it answers");
    let members = members["members"].as_array().expect("a list");
    let member = members.iter().find(|one| one["host"] == host.as_str());
    member.expect("it is a member")["incarnation"]
        .as_u64()
        .expect("a number")
}

/// The leader is paused: once for less than the lifetime of its cluster session, and once for
/// longer.
fn pauses(rack: &mut Rack) {
    for length in [500, 3000] {
        let leader = rack.leader();
        let before = incarnation(rack, leader);
        pause(rack.at(leader), Duration::from_millis(length));
        rack.write(leader % 3 + 1);
        rack.settle();
        if length == 3000 {
            // The other conductors ended the paused conductor's session, so it came back with a new
            // incarnation.
            assert!(
                incarnation(rack, leader) > before,
                "nobody took over from it"
            );
        }
        rack.write(leader);
    }
}

/// Kills all conductors at once.
fn all_at_once(rack: &mut Rack) {
    rack.write(1);
    let before = [1, 2, 3].map(|number| incarnation(rack, number));
    for conductor in &mut rack.conductors {
        conductor.kill();
    }
    rack.start_all();
    // A conductor counts as alive with its former session too, until that expires.
    for (number, before) in (1..).zip(before) {
        eventually("a new session", || {
            (incarnation(rack, number) > before).then_some(())
        });
    }
    rack.write(2);
}

/// One conductor's wall clock jumps an hour ahead, and another's two hours back. Sessions and
/// leadership are not affected.
fn stepped_clock(rack: &mut Rack) {
    let leader = rack.leader();
    let term = |rack: &Rack| {
        rack.at(leader)
            .admin("/admin/v1/cluster")
            .expect("it answers")["term"]
            .clone()
    };
    let before = term(rack);
    for (step, number) in [("3600", leader), ("-7200", leader % 3 + 1)] {
        let file = rack.at(number).dir.join("faults/clock");
        std::fs::write(&file, step).expect("written");
        let incarnations: Vec<u64> = (1..=3).map(|number| incarnation(rack, number)).collect();
        for writer in 1..=3 {
            rack.write(writer);
        }
        rack.settle();
        let after: Vec<u64> = (1..=3).map(|number| incarnation(rack, number)).collect();
        assert_eq!(
            after, incarnations,
            "a session ended because a clock was stepped"
        );
        std::fs::remove_file(&file).expect("removed");
    }
    assert_eq!(
        term(rack),
        before,
        "the leader changed because a clock was stepped"
    );
}

/// An fsync fails: the process logs the error and exits, and comes back when the disk works again.
fn failing_sync(rack: &mut Rack) {
    let victim = rack.leader();
    let other = victim % 3 + 1;
    let file = rack.at(victim).dir.join("faults/fsync");
    std::fs::write(&file, "").expect("written");
    rack.write(other);
    rack.at_mut(victim).wait_for_end();
    let log = rack.at(victim).log();
    assert!(log.contains("could not sync its data file"), "{log}");
    assert!(log.contains("this conductor stops immediately"), "{log}");
    std::fs::remove_file(&file).expect("removed");
    rack.write(other);
    rack.at_mut(victim).start();
    rack.write(victim);
    rack.settle();
}

/// The Raft storage of one conductor is damaged. At its next start, the conductor gets a new
/// conductor ID and rebuilds the storage from its peers, without needing another restart.
fn damaged_store(rack: &mut Rack) {
    let victim = rack.leader() % 3 + 1;
    let old = rack.at(victim).id().expect("it answers");
    rack.at_mut(victim).stop();
    let db = std::fs::File::options()
        .write(true)
        .open(rack.at(victim).data().join("store/db"))
        .expect("the store is there");
    db.set_len(3000).expect("cut");
    db.write_all_at(b"damage", 100).expect("written");
    drop(db);
    rack.at_mut(victim).start();
    rack.write(victim);
    rack.settle();
    let new = rack.at(victim).id().expect("it answers");
    assert!(new > 16 && new != old, "it came back as {new}, was {old}");
    let leader = rack.leader();
    let voters = || {
        let status = rack.at(leader).admin("/admin/v1/members")?;
        let members = status["members"].as_array()?.clone();
        let votes = members
            .iter()
            .filter(|one| one["role"] == "leader" || one["role"] == "follower");
        (members.len() == 3 && votes.count() == 3).then_some(())
    };
    eventually(
        "the rebuilt conductor votes, and its old entry is gone",
        voters,
    );
}

/// An operator drains a conductor, which moves its nodes to other conductors. The conductor stays
/// drained, even after a kill and a restart, until the operator undrains it.
fn drains(rack: &mut Rack) {
    let victim = rack.leader() % 3 + 1;
    let host = rack.at(victim).host.clone();
    let shown = |rack: &Rack, number: usize| {
        let members = rack.at(number).admin("/admin/v1/members")?;
        let members = members["members"].as_array()?.clone();
        let member = members
            .into_iter()
            .find(|one| one["host"] == host.as_str())?;
        Some((member["status"].clone(), member["nodes"].as_u64()?))
    };
    let order = |rack: &Rack, word: &str| {
        let path = format!("/admin/v1/conductors/{host}/{word}");
        let response = rack
            .at(victim % 3 + 1)
            .admin_post(&path, &serde_json::json!({}));
        assert!(matches!(response, Some((200, _))), "{word}: {response:?}");
    };
    order(rack, "drain");
    eventually("it to own nothing", || {
        (shown(rack, victim)? == ("draining".into(), 0)).then_some(())
    });
    let before = incarnation(rack, victim);
    rack.at_mut(victim).kill();
    rack.at_mut(victim).start();
    eventually("it to be back, and drained", || {
        let back = rack.at(victim).alive()?.contains(&host) && incarnation(rack, victim) > before;
        (back && shown(rack, victim)? == ("draining".into(), 0)).then_some(())
    });
    rack.write(victim);
    order(rack, "undrain");
    eventually("it to own its share again", || {
        let (status, nodes) = shown(rack, victim)?;
        (status == "up" && nodes > 0).then_some(())
    });
}

/// A disk of its own for a conductor, small enough to be filled.
pub(crate) struct SmallDisk(PathBuf, u64);

/// Room for a new store, its reserve and the floor of free space.
pub(crate) const SMALL_MIB: u64 = 160;

impl SmallDisk {
    pub(crate) fn mount(at: PathBuf, mib: u64) -> Self {
        std::fs::create_dir_all(&at).expect("made");
        let mut mount = Command::new("mount");
        mount.args(["-t", "tmpfs", "-o", &format!("size={mib}m")]);
        succeeds(mount.arg("baton-test").arg(&at));
        Self(at, mib)
    }

    fn filler(&self) -> PathBuf {
        self.0.join("filler")
    }

    /// Fills the remaining space, down to the last page.
    fn fill(&self) {
        let filler = self.filler();
        let mut size = self.1 << 20;
        while size >= 4096 {
            let from = std::fs::metadata(&filler).map_or(0, |file| file.len());
            let filled = Command::new("fallocate")
                .args(["-o", &from.to_string(), "-l", &size.to_string()])
                .arg(&filler)
                .output()
                .expect("fallocate runs");
            if !filled.status.success() {
                size /= 2;
            }
        }
    }

    /// Also takes the space that a stopped conductor has reserved for its next start.
    pub(crate) fn fill_with_reserve(&self) {
        drop(std::fs::remove_dir_all(self.0.join("store.copying")));
        self.fill();
    }

    pub(crate) fn remount(&self, mode: &str) {
        succeeds(
            Command::new("mount")
                .arg(format!("-oremount,{mode}"))
                .arg(&self.0),
        );
    }

    pub(crate) fn make_room(&self) {
        std::fs::remove_file(self.filler()).expect("removed");
    }
}

impl Drop for SmallDisk {
    fn drop(&mut self) {
        drop(Command::new("umount").arg("-l").arg(&self.0).status());
    }
}

#[test]
#[ignore = "needs root"]
fn full_disks_end_conductors_and_cost_nothing() {
    let dir = tempfile::tempdir().expect("a directory");
    let disks = [1, 2, 3]
        .map(|number| SmallDisk::mount(dir.path().join(format!("c{number}/data")), SMALL_MIB));
    let places: Vec<Endpoint> = (0..3).map(|_| Endpoint::loopback()).collect();
    let mut rack = Rack::configure(dir.path(), &places, None);
    rack.start_all();
    rack.write(3);
    disks[2].fill();
    let mut writes = 0;
    while rack.at_mut(3).runs() {
        rack.write(writes % 2 + 1);
        writes += 1;
        assert!(writes < 3000, "a full disk stopped nobody");
    }
    rack.at_mut(3).wait_for_end();
    let log = rack.at(3).log();
    assert!(log.contains("No space left on device"), "{log}");
    rack.write(1);
    disks[2].make_room();
    rack.at_mut(3).start();
    rack.settle();
    rack.write(3);

    // Fill all three disks at once. The conductors are read-only while the disks are full. After
    // space is freed, no data is missing.
    let ids: Vec<_> = (1..=3).map(|number| rack.at(number).id()).collect();
    for (number, disk) in (1..).zip(&disks) {
        rack.at_mut(number).kill();
        disk.fill_with_reserve();
        rack.at_mut(number).start();
        let line = rack.at(number).logged("conductor_read_only");
        assert!(line.contains("nothing was changed"), "{line}");
    }
    for (number, disk) in (1..).zip(&disks) {
        disk.make_room();
        rack.at_mut(number).wait_for_end();
    }
    rack.start_all();
    rack.write(1);
    let after: Vec<_> = (1..=3).map(|number| rack.at(number).id()).collect();
    assert_eq!(after, ids, "a full disk cost a conductor its place");
    rack.stop_all();
}

#[test]
#[ignore = "needs root"]
fn a_conductor_starts_again_on_a_disk_that_has_filled_up() {
    let dir = tempfile::tempdir().expect("a directory");
    let disk = SmallDisk::mount(dir.path().join("c1/data"), 256);
    let mut rack = Rack::configure(dir.path(), &[Endpoint::loopback()], None);
    rack.start_all();
    rack.write(1);
    assert!(rack.at(1).enroll("spare"));
    let reserve = disk.0.join("store.copying/reserve");
    let wait_for_reserve = |bytes: u64| {
        eventually("the reserved space", || {
            let blocks = std::os::unix::fs::MetadataExt::blocks(&reserve.metadata().ok()?);
            (blocks * 512 > bytes).then_some(())
        })
    };
    // All of it, because tmpfs undoes an allocation that a kill interrupts.
    wait_for_reserve(16 << 20);
    rack.at_mut(1).kill();
    disk.fill();
    rack.start_all();
    let status = |method, path, body| rack.at(1).api(method, path, &body).expect("a response").0;
    assert_eq!(status("POST", "/v1/chassis", serde_json::json!({})), 507);
    assert_eq!(
        status("DELETE", "/v1/nodes/spare", serde_json::Value::Null),
        204
    );
    // Room for the data file, which the start has extended, but not for the full reservation.
    succeeds(Command::new("truncate").arg("-s-16M").arg(disk.filler()));
    wait_for_reserve(0);
    rack.stop_all();
}
