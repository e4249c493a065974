//! Tests that only one process can run as a given conductor (with its ID and host name), and only
//! at the address that the Raft membership records.

use crate::cluster::faults::incarnation;
use crate::support::eventually;
use crate::support::rack::{Conductor, Endpoint, Rack};
use rustix::process::Signal;
use std::path::Path;
use std::process::Command;

/// Starts further processes that claim to be a conductor that is already running. Each must be
/// refused.
pub(crate) fn one_identity_twice(rack: &mut Rack, root: &Path) {
    let first = rack.at(1);
    let id = first.id().expect("it answers");
    // With the same data directory.
    let mut twin = Conductor::new(&first.host, Endpoint::loopback(), &root.join("twin"), "");
    let config = std::fs::read_to_string(first.config()).expect("there");
    std::fs::write(twin.config(), &config).expect("written");
    let log = twin.start_and_fail();
    assert!(log.contains("in use by another process"), "{log}");
    // With a copy of the directory, and otherwise the same configuration.
    let copy = twin.data();
    let copied = Command::new("cp")
        .arg("-r")
        .args([first.data(), copy.clone()])
        .status();
    assert!(copied.expect("cp runs").success());
    let moved = config.replace(
        &first.data().display().to_string(),
        &copy.display().to_string(),
    );
    std::fs::write(twin.config(), moved).expect("written");
    let log = twin.start_and_fail();
    assert!(log.contains("already running"), "{log}");
    // With the same host name and an empty directory: `baton cluster join` waits for the running
    // conductor to end, and then gives up.
    std::fs::remove_dir_all(&copy).expect("removed");
    twin.configure(&format!("join = [\"{}\"]", rack.at(2).endpoint.peer()));
    let refused = twin.cluster_error(&["join"]);
    assert!(refused.contains("which is alive"), "{refused}");
    rack.write(1);
    rack.settle();
    assert_eq!(rack.at(1).id(), Some(id));
}

/// While a conductor is paused, a second process is started at another address, on a copy of that
/// conductor's data. The cluster does not admit the second process, which exits when the paused
/// conductor resumes.
pub(crate) fn a_copy_during_a_pause(rack: &mut Rack, root: &Path) {
    let leader = rack.leader();
    let victim = leader % 3 + 1;
    let host = rack.at(victim).host.clone();
    let (id, before) = (rack.at(victim).id(), incarnation(rack, victim));
    let mut twin = Conductor::new(&host, Endpoint::loopback(), &root.join("elsewhere"), "");
    let copied = Command::new("cp")
        .arg("-r")
        .args([rack.at(victim).data(), twin.data()])
        .status();
    assert!(copied.expect("cp runs").success());
    rack.at(victim).signal(Signal::STOP);
    twin.start();
    eventually("the copy to look for its place", || {
        let log = rack.at(leader).log();
        log.contains("does not respond; stop it first")
            .then_some(())
    });
    rack.write(leader);
    rack.at(victim).signal(Signal::CONT);
    let mut child = twin.child.take().expect("it was started");
    let ended = eventually("the end of the copy", || {
        child.0.try_wait().expect("a child")
    });
    // This exit code keeps the service manager from restarting the second process.
    assert_eq!(ended.code(), Some(78), "{}", twin.log());
    let log = twin.log();
    assert!(log.contains("already running"), "{log}");
    rack.write(victim);
    rack.settle();
    assert_eq!(rack.at(victim).id(), id);
    assert!(
        incarnation(rack, victim) > before,
        "the pause did not end its session, so nothing was tried"
    );
}

#[test]
#[ignore = "slow"]
fn a_conductor_that_comes_back_under_another_address_is_found_there() {
    let dir = tempfile::tempdir().expect("a directory");
    let places: Vec<Endpoint> = (0..3).map(|_| Endpoint::loopback()).collect();
    let mut rack = Rack::configure(dir.path(), &places, None);
    rack.start_all();
    rack.write(1);
    moves(&mut rack);
    rack.stop_all();
}

/// A conductor restarts at a new address and notifies the others, whose configuration files still
/// have the old address.
fn moves(rack: &mut Rack) {
    let mover = rack.leader() % 3 + 1;
    let host = rack.at(mover).host.clone();
    rack.at_mut(mover).stop();
    let (old, new) = (rack.at(mover).endpoint.peer(), Endpoint::loopback().peer());
    let config = std::fs::read_to_string(rack.at(mover).config()).expect("there");
    assert!(config.contains(&old), "{config}");
    let config = config.replace(&old, &new);
    std::fs::write(rack.at(mover).config(), config).expect("written");
    rack.at_mut(mover).start();
    rack.write(mover);
    rack.settle();
    for number in 1..=3 {
        eventually("everybody to know where it is", || {
            let members = rack.at(number).admin("/admin/v1/members")?;
            let mut members = members["members"].as_array()?.iter();
            let member = members.find(|one| one["host"] == host.as_str())?;
            (member["address"] == new.as_str()).then_some(())
        });
    }
    // The others use the new address even after their own restart.
    let leader = rack.leader();
    rack.at_mut(leader).stop();
    rack.at_mut(leader).start();
    rack.write(leader);
    rack.settle();
}
