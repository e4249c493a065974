//! Tests reloading the configuration with SIGHUP. A *live* option can be changed without a restart,
//! and its new value takes effect in the conductor and in the cluster. If any other option has
//! changed, the conductor refuses the whole file.

use crate::support::{Dev, eventually, get, rewrite};
use rustix::process::Signal;

fn group_of(dev: &Dev, conductor: u8) -> Option<String> {
    let members = get(dev.admin(conductor % 3 + 1), "/admin/v1/members")?;
    let host = format!("conductor-{conductor}");
    let members = members["members"].as_array()?.clone();
    let member = members
        .into_iter()
        .find(|member| member["host"] == host.as_str())?;
    Some(member["conductor_group"].as_str()?.to_owned())
}

#[test]
#[ignore = "slow"]
fn a_reload_reaches_actors_and_cluster_and_is_all_or_nothing() {
    let data = tempfile::tempdir().expect("a directory");
    let dev = Dev::start_with(6, data.path(), &["--sync-interval", "2"]);
    let file = data.path().join("conductor-1/baton.toml");
    let log = || {
        let text = std::fs::read_to_string(data.path().join("conductor-1/baton.log"));
        text.unwrap_or_default()
    };
    assert_eq!(group_of(&dev, 1).as_deref(), Some(""));

    // The power sync interval is live: the next read of each BMC is scheduled with the new
    // interval.
    for conductor in dev.conductors() {
        let (from, to) = ("state_interval = 2\n", "state_interval = 86400\n");
        rewrite(&dev.config(conductor), from, to);
        dev.signal(conductor, Signal::HUP);
    }
    for number in 0..6 {
        eventually("the next read to be hours away", || {
            let node = get(dev.admin(1), &format!("/admin/v1/nodes/sim-{number:05}"))?;
            (node["live"]["next_sync_in_ms"].as_u64()? > 7_200_000).then_some(())
        });
    }

    // The conductor group, which is published to the cluster, and the log level are live too.
    rewrite(
        &file,
        "[conductor]\n",
        "[conductor]\nconductor_group = \"blue\"\n",
    );
    rewrite(&file, "level = \"info\"", "level = \"debug\"");
    dev.signal(1, Signal::HUP);
    eventually("the new group to be known to the others", || {
        (group_of(&dev, 1)? == "blue").then_some(())
    });
    eventually("its nodes to be owned by the others", || {
        let nodes = dev.nodes(2);
        let elsewhere = |node: &serde_json::Value| node["conductor"] != "conductor-1";
        (nodes.len() == 6 && nodes.values().all(elsewhere)).then_some(())
    });
    eventually("the log to have become talkative", || {
        log().contains("DEBUG").then_some(())
    });

    // The API port is not a live option, so none of the changes in this file is applied.
    rewrite(&file, "[api]\nport = ", "[api]\nport = 6384 # not ");
    rewrite(
        &file,
        "conductor_group = \"blue\"",
        "conductor_group = \"green\"",
    );
    dev.signal(1, Signal::HUP);
    eventually("the refusal with its reason", || {
        let text = log();
        (text.contains("did not reload") && text.contains("without a restart")).then_some(())
    });
    assert_eq!(group_of(&dev, 1).as_deref(), Some("blue"));
    dev.stop();
}
