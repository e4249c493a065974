//! Conductors that die while the firmware file is being transferred to the BMC.

use super::{Machine, jobs_received, update};
use crate::support::{Dev, Timers};

/// Starts a firmware update, and kills the node's conductor when the node's timeline (its recent
/// events in the admin API) contains `trigger`. Asserts that the update succeeds, and that the
/// BMC has received this many `jobs`.
fn survives(vendor: &str, trigger: &str, jobs: usize) {
    let data = tempfile::tempdir().expect("a directory");
    let dev = Dev::start_timed(
        Timers::Takeover,
        1,
        data.path(),
        &["--redfish", "1", "--personality", vendor],
        &[],
    );
    let mut machine = Machine::new(&dev);
    // The file is larger than the TCP buffers, so the transfer is still incomplete while the
    // simulated BMC pauses.
    let content = "pause_ms=3000 takes_ms=1".to_owned() + &" ".repeat(24 << 20);
    machine.clean(&[update(&dev, &["bios"], &content)]);
    machine.sees(&dev, trigger);
    dev.kill(machine.owner);
    machine.reaches(&dev, "manageable");
    assert_eq!(machine.updated(), 1);
    assert_eq!(jobs_received(&dev, 0), jobs);
    dev.stop();
}

#[test]
#[ignore = "needs programs"]
fn a_broken_download_is_begun_anew() {
    survives("xcc", "is being fetched", 2);
}

#[test]
#[ignore = "needs programs"]
fn a_broken_upload_is_begun_anew_and_installed_once() {
    survives("openbmc", "Uploading", 1);
}
