//! Interrupts deployments of many machines, with real processes.

use super::fence_agent::KEY;
use super::{ENDLESS, Node, start};
use crate::support::{BATON, Dev, Running, eventually, get};
use std::process::Command;

fn baton(dev: &Dev, line: &str) -> Command {
    let mut command = Command::new(BATON);
    command
        .args(line.split(' '))
        .arg("--config")
        .arg(dev.config(1));
    command
}

#[test]
#[ignore = "slow"]
fn no_deployment_starts_a_machine_after_its_emergency_power_off() {
    for options in ["--at-once=1", "--at-once=1 --detach --canary --failures=1"] {
        let data = tempfile::tempdir().unwrap();
        let dev = start(data.path(), ENDLESS, false);
        let [running, next] = Node::both(&dev);
        let (key, image) = (data.path().join("key.pub"), dev.line("image "));
        std::fs::write(&key, KEY).unwrap();
        let image = image.split_whitespace().last().unwrap();
        let mut deploy = baton(&dev, &format!("deploy * --yes --image {image} {options}"));
        let mut waiting = Running(deploy.arg("--ssh-key").arg(key).spawn().unwrap());
        running.waits_in("wait call-back", "write_image");
        if options.contains("--detach") {
            assert!(waiting.0.wait().unwrap().success());
            waiting = Running(baton(&dev, "rollout follow 1").spawn().unwrap());
        } else {
            let listed = get(dev.admin(1), "/admin/v1/operations").unwrap();
            let one = &listed["operations"][0];
            assert!(
                one["kind"] == "deploy" && one["running"] == 1 && one["waiting"] == 1,
                "{listed}"
            );
        }
        for node in [&next, &running] {
            let mut stop = baton(&dev, &format!("power off --emergency {}", node.name));
            assert!(stop.status().unwrap().success());
        }
        assert!(!eventually("the end", || waiting.0.try_wait().unwrap()).success());
        running.await_unlocked_in("deploy failed");
        next.await_unlocked_in("available");
        assert!(!running.is_on() && !next.is_on());
        dev.stop();
    }
}
