//! Tests the options of `baton setup` that configuration management needs.

use super::{Lab, fails};
use crate::support::succeeds;
use std::fs;

#[test]
fn options_from_a_file_replace_earlier_ones_and_lose_no_edit() {
    let lab = Lab::new();
    let with = |options: &str| {
        fs::write(lab.path("options.toml"), options).unwrap();
        lab.setup("c1 --options options.toml")
    };
    succeeds(&mut lab.first("c1"));
    succeeds(&mut with("[conductor]\nautomated_clean = false"));
    succeeds(&mut lab.setup("c1"));
    assert!(lab.read("c1/baton.toml").contains("automated_clean"));
    succeeds(&mut with("[conductor]\nrack = 'r1'"));
    assert!(!lab.read("c1/baton.toml").contains("automated_clean"));

    lab.edit("c1/baton.toml", "\"r1\"", "'r2' # by hand");
    let before = lab.files("c1");
    fails(&mut with("[conductor]\nrack = 'r1'"), "would be lost");
    fails(&mut with("[conductor]\nrak = 'r2'"), "rak");
    fails(&mut with("rack = 'r2'"), "in no section");
    fails(&mut with("[conductor"), "not valid TOML");
    assert!(before == lab.files("c1"));
    // An edit that the options have too is not lost.
    succeeds(&mut with("[conductor]\nrack = 'r2'"));
    succeeds(&mut with("[conductor]\nrack = 'r3'"));
    assert!(lab.read("c1/baton.toml").contains("rack = \"r3\""));
}

#[test]
fn a_site_without_a_deploy_agent_renews_invites_and_gets_one_later() {
    let lab = Lab::new();
    let has_agent = |name: &str| lab.path(name).join("images/agent.kernel").exists();
    let first = format!("c1 --name c1 --address 127.0.0.1 --port {}", lab.port);
    let printed = succeeds(lab.setup(&first).arg("--no-agent"));
    assert!(printed.contains("deploy agent  none"), "{printed}");
    succeeds(&mut lab.setup("c1 --renew"));
    assert!(!has_agent("c1"));

    succeeds(&mut lab.setup("c1 --kernel kernel --ramdisk ramdisk"));
    succeeds(&mut lab.setup("c1 --invite c2=127.0.0.2 --no-agent"));
    succeeds(&mut lab.setup("c1 --invite c3=127.0.0.3"));
    succeeds(&mut lab.setup("c2 --join c2.invitation"));
    succeeds(&mut lab.setup("c3 --join c3.invitation"));
    assert_eq!(["c1", "c2", "c3"].map(has_agent), [true, false, true]);
    succeeds(&mut lab.setup("c2 --update-agent"));
    assert!(has_agent("c2"));
}
