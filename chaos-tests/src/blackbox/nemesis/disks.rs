//! Disk faults: full disks, failing file system calls, failing or hanging fsyncs, restored old
//! copies of a disk, and flipped bits.

use super::{GREY_MS, Injected, Injector};
use crate::blackbox::member::StartFaults;
use crate::blackbox::world::pause;
use crate::blackbox::{probes, shell};
use anyhow::Context as _;
use std::io::Write as _;
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};

/// The file that fills up a disk.
pub(super) const FILLER: &str = "filler";
/// The number of file system calls that a conductor makes when it starts: about 120 until it is
/// ready, and the rest for its first activity.
const CALLS_OF_A_START: u64 = 150;
/// `file_call` makes the n-th file system call of a starting conductor fail. Each round (one test
/// of a new cluster) begins at an n that is higher by this number than in the previous round.
const CALLS_OF_A_ROUND: u64 = 10;
/// The time limit for a member to rejoin the cluster after a fault has destroyed its data.
const BACK_MS: u64 = 25_000;
/// The file that makes every fsync hang; see `faults.c`.
pub(super) const HANG: &str = "hang";
/// More log entries than a member can queue for its disk. Until then it can work from memory.
const EDITS_OF_A_FULL_QUEUE: u64 = 1300;

/// Fills a disk to the last byte.
fn fill(disk: &Path) -> anyhow::Result<()> {
    let mut filler = std::fs::File::create(disk.join(FILLER))?;
    let mut chunk = vec![1_u8; 1 << 20];
    while !chunk.is_empty() {
        match filler.write(&chunk) {
            Ok(written) if written > 0 => {}
            _ => chunk.truncate(chunk.len() / 2),
        }
    }
    Ok(())
}

/// Collects the sizes and paths of all files below `dir`, the largest first.
fn files(dir: &Path, found: &mut Vec<(u64, PathBuf)>) -> anyhow::Result<()> {
    for entry in std::fs::read_dir(dir)? {
        let entry = entry?;
        let about = entry.metadata()?;
        if about.is_dir() {
            files(&entry.path(), found)?;
        } else {
            found.push((about.len(), entry.path()));
        }
    }
    found.sort();
    found.reverse();
    Ok(())
}

impl Injector<'_> {
    /// Fills the disks of these running members, and sometimes restarts the members while the disks
    /// are full.
    pub(super) async fn fill(&mut self, members: &[usize]) -> anyhow::Result<Injected> {
        for number in members {
            fill(&self.world.member(*number).data())?;
        }
        self.hold(500, 2000).await;
        if self.rng.chance(50) {
            for number in members {
                let member = self.world.member(*number);
                member.kill().await?;
                // As after a second restart: without its reserve, the member starts read-only.
                if self.rng.chance(50) {
                    drop(std::fs::remove_dir_all(member.data().join("store.copying")));
                    fill(&member.data())?;
                }
                member.start(&StartFaults::default())?;
            }
        }
        self.hold(1500, 5000).await;
        for number in members {
            std::fs::remove_file(self.world.member(*number).data().join(FILLER))?;
        }
        Ok(Injected::Yes(String::new()))
    }

    /// Restarts a member and makes one file system call during its startup fail, or kills the
    /// process at that call. Successive injections choose the calls in sequence, not randomly, so
    /// that every call is covered.
    pub(super) async fn file_call(&mut self) -> anyhow::Result<Injected> {
        let victim = self.world.member(self.victim);
        let turn = self.plan.seed * CALLS_OF_A_ROUND + self.before;
        let hows = ["eio", "enospc", "kill"];
        let how = hows[usize::try_from((turn + turn / CALLS_OF_A_START) % 3)?];
        let call = (turn % CALLS_OF_A_START + 1, how);
        victim.kill().await?;
        victim.start(&StartFaults {
            call: Some(call),
            ..StartFaults::default()
        })?;
        self.hold(1500, 3000).await;
        Ok(Injected::Yes(format!("{} at call {}", call.1, call.0)))
    }

    /// Makes every fsync fail for a while, and then lets the disk work again.
    pub(super) async fn failing_sync(&mut self) -> anyhow::Result<Injected> {
        let file = self.world.member(self.victim).fault("fsync");
        std::fs::write(&file, "")?;
        self.hold(500, 3000).await;
        std::fs::remove_file(&file)?;
        Ok(Injected::Yes(String::new()))
    }

    /// Makes every fsync of these members hang, while the log grows quickly.
    pub(super) async fn hung_disk(&self, members: &[usize]) -> anyhow::Result<Injected> {
        let files = members
            .iter()
            .map(|one| self.world.member(*one).fault(HANG));
        for file in files.clone() {
            std::fs::write(file, "")?;
        }
        let edits = self.edit(0, EDITS_OF_A_FULL_QUEUE, 2 * GREY_MS);
        let edits = async { Ok(tokio::join!(edits, pause(GREY_MS)).0) };
        let count = probes::during(self.world, members, edits).await;
        for file in files {
            std::fs::remove_file(file)?;
        }
        Ok(Injected::Yes(format!("{} edits", count?)))
    }

    /// Restarts a member with an older copy of its disk, as after the restore of a virtual machine.
    pub(super) async fn old_copy(&mut self) -> anyhow::Result<Injected> {
        if !self.world.settled(5000).await {
            return Ok(Injected::No("not every member is up".to_owned()));
        }
        let victim = self.world.member(self.victim);
        let (data, copy) = (victim.data(), victim.beside("copy"));
        let (from, to) = (data.display(), copy.display());
        victim.signal("STOP").await?;
        let copied = shell::run(&format!("cp -a {from} {to}")).await;
        victim.signal("CONT").await?;
        copied?;
        let age = self.hold(1000, 5000).await;
        victim.kill().await?;
        shell::empty(&data)?;
        shell::run(&format!("cp -a {to}/. {from}")).await?;
        std::fs::remove_dir_all(&copy)?;
        // Only the other members can detect that the data is outdated.
        victim.spoil();
        victim.start(&StartFaults::default())?;
        let back = self.world.settled(BACK_MS).await;
        Ok(Injected::Yes(format!("{age} ms old; back: {back}")))
    }

    /// Flips one bit in a file of the member's database.
    pub(super) async fn flipped_bit(&mut self) -> anyhow::Result<Injected> {
        if !self.world.settled(5000).await {
            return Ok(Injected::No("not every member is up".to_owned()));
        }
        let victim = self.world.member(self.victim);
        victim.kill().await?;
        let mut found = Vec::new();
        files(&victim.data().join("store"), &mut found)?;
        found.retain(|(size, _)| *size > 0);
        // Usually choose the largest file, which holds the database's records.
        let which = if self.rng.chance(70) {
            0
        } else {
            self.rng.below(found.len() as u64)
        };
        let which = usize::try_from(which)?;
        let (size, path) = found.get(which).context("the store has no files")?;
        let at = self.rng.below(*size);
        let file = std::fs::File::options().read(true).write(true).open(path)?;
        let mut byte = [0];
        file.read_exact_at(&mut byte, at)?;
        file.write_all_at(&[byte[0] ^ (1 << self.rng.below(8))], at)?;
        victim.spoil();
        victim.start(&StartFaults::default())?;
        let back = self.world.settled(BACK_MS).await;
        let name = path.file_name().unwrap_or_default().display();
        Ok(Injected::Yes(format!("byte {at} of {name}; back: {back}")))
    }
}
