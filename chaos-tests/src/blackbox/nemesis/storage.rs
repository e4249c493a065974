//! Faults of large fields and of directories, on all members at once: wrong bits, unreadable
//! blocks and mounts that hang, alone and together with full disks during a join.

use super::{GREY_MS, Injected, Injector, SETTLE_MS};
use crate::blackbox::history::{ClientRequest, ClientResult, Ms};
use crate::blackbox::member::{Member, StartFaults};
use crate::blackbox::world::{ValueCheck, pause};
use crate::blackbox::{clients, probes, shell};
use anyhow::{Context as _, ensure};
use futures_util::future::join_all;
use serde_json::json;
use std::os::unix::fs::FileExt as _;
use std::time::Duration;

/// The file that makes the directories beside the data directory hang; see `faults.c`.
pub(super) const STALL: &str = "stall";
/// A read that covers this text fails; see `faults.c`.
const BAD_BLOCK: &[u8] = b"<bad block>";
/// Enough that each of five members has the only good copy of some values.
const VALUES: usize = 10;
/// The time in which a member must store a value, or repair it: several rounds of retries.
const LIMIT_MS: Ms = 30_000;

/// A node with a config drive of its own.
struct Value {
    node: String,
    text: String,
}

impl Value {
    fn offset_in(&self, bytes: &[u8]) -> Option<usize> {
        let text = self.text.as_bytes();
        bytes.windows(text.len()).position(|part| part == text)
    }
}

fn value_file(member: &Member) -> Vec<u8> {
    std::fs::read(member.data().join("values")).unwrap_or_default()
}

/// Returns the nodes whose values `member` does not serve, or does not have whole on its disk.
async fn missing(member: &Member, values: &[Value]) -> Vec<String> {
    let places = [
        member.backup().await.unwrap_or_default(),
        value_file(member),
    ];
    let is_missing = |value: &&Value| places.iter().any(|bytes| value.offset_in(bytes).is_none());
    values
        .iter()
        .filter(is_missing)
        .map(|value| value.node.clone())
        .collect()
}

impl Injector<'_> {
    /// Damages each value on all members but one.
    pub(super) async fn damaged_values(&mut self, members: &[usize]) -> anyhow::Result<Injected> {
        let values = self.store_values().await?;
        self.damage(&values, members)?;
        probes::during(self.world, &[], self.check_values(&values)).await
    }

    /// Makes the log, the audit log, the image cache and the backup directory hang.
    pub(super) async fn hung_directories(&self) -> anyhow::Result<Injected> {
        self.set_stalled(true)?;
        let wait = async {
            pause(GREY_MS).await;
            Ok(Injected::Yes(String::new()))
        };
        let injected = probes::during(self.world, &[], wait).await;
        self.set_stalled(false).and(injected)
    }

    /// Replaces a member's disk, while the other members have one good copy of each value between
    /// them. All directories hang during the join, and all disks fill up.
    pub(super) async fn faulty_join(&mut self, members: &[usize]) -> anyhow::Result<Injected> {
        let values = self.store_values().await?;
        let victim = self.world.member(self.victim);
        victim.kill().await?;
        shell::empty(&victim.data())?;
        let others = Vec::from_iter(members.iter().copied().filter(|one| *one != self.victim));
        self.damage(&values, &others)?;
        self.set_stalled(true)?;
        victim.start(&StartFaults::default())?;
        self.hold(1000, 4000).await;
        self.fill(members).await?;
        let is_back = self.world.settled(2 * SETTLE_MS).await;
        self.set_stalled(false)?;
        let injected = self.check_values(&values).await;
        ensure!(
            is_back,
            "the members did not return while their directories hung"
        );
        injected
    }

    fn set_stalled(&self, is_stalled: bool) -> anyhow::Result<()> {
        for file in self.world.members.iter().map(|member| member.fault(STALL)) {
            if is_stalled {
                std::fs::write(file, "")?;
            } else {
                std::fs::remove_file(file)?;
            }
        }
        Ok(())
    }

    /// Creates nodes with config drives, and waits until all members have these in their files.
    async fn store_values(&mut self) -> anyhow::Result<Vec<Value>> {
        let (world, mut values) = (self.world, Vec::new());
        for number in 0..VALUES {
            let node = format!("value-{}-{number}", world.now());
            let text = String::from_iter((0..256).map(|_| format!("{:016x}", self.rng.bits())));
            let created = clients::perform(world, 1, &node, ClientRequest::Create).await;
            ensure!(created == ClientResult::Done, "{node}: {created:?}");
            let patch = json!([{"op": "add", "path": "/instance_info/configdrive", "value": text}]);
            let (path, limit) = (format!("/v1/nodes/{node}"), Duration::from_millis(LIMIT_MS));
            let stored = world.member(1).api("PATCH", &path, &patch, limit).await;
            ensure!(matches!(stored, Ok((200, _))), "{node}: {stored:?}");
            values.push(Value { node, text });
        }
        let has_all = |file: Vec<u8>| values.iter().all(|one| one.offset_in(&file).is_some());
        let deadline = world.now() + LIMIT_MS;
        while !world.members.iter().map(value_file).all(has_all) {
            ensure!(world.now() < deadline, "the values did not reach the disks");
            // A member writes its records when it makes a snapshot.
            self.edit(0, 50, LIMIT_MS).await;
        }
        Ok(values)
    }

    /// Leaves each value whole on only one of `members`.
    fn damage(&mut self, values: &[Value], members: &[usize]) -> anyhow::Result<()> {
        for (value, keeper) in values.iter().zip(members.iter().cycle()) {
            for number in members.iter().filter(|one| *one != keeper) {
                let member = self.world.member(*number);
                let bytes = value_file(member);
                let within = self.rng.below((value.text.len() - BAD_BLOCK.len()) as u64);
                let at =
                    value.offset_in(&bytes).context("a value is gone")? + usize::try_from(within)?;
                let flipped = [bytes[at] ^ (1 << self.rng.below(8))];
                let wrong = if self.rng.chance(50) {
                    BAD_BLOCK
                } else {
                    &flipped
                };
                let file = std::fs::File::options()
                    .write(true)
                    .open(member.data().join("values"))?;
                file.write_all_at(wrong, at as u64)?;
            }
        }
        Ok(())
    }

    /// Records for each member which values it has not repaired in time.
    async fn check_values(&self, values: &[Value]) -> anyhow::Result<Injected> {
        let (world, start) = (self.world, self.world.now());
        let check = async |member: &Member| loop {
            let missing = missing(member, values).await;
            if missing.is_empty() || world.now() > start + LIMIT_MS {
                return ValueCheck {
                    start,
                    member: member.number,
                    missing,
                };
            }
            pause(500).await;
        };
        let checks = join_all(world.members.iter().map(&check)).await;
        world.records().value_checks.extend(checks);
        Ok(Injected::Yes(format!(
            "checked in {} ms",
            world.now() - start
        )))
    }
}
