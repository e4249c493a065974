//! Crash tests with `kill -9` in a loop. This test binary starts itself as a child process. The
//! child proposes changes to a single-member cluster and prints which were acknowledged.

use crate::support::*;
use baton_cluster::Storage;
use std::io::{BufRead, BufReader, Write};
use std::path::PathBuf;
use std::process::{Command, Stdio};

/// The environment variable with the child's data directory. If it is set, the test acts as the
/// child process.
const DATA: &str = "BATON_TEST_CRASH_DATA";
/// The environment variable with the number of the first change that the child proposes.
const FIRST: &str = "BATON_TEST_CRASH_FIRST";

const ROUNDS: u64 = 25;

async fn child(dir: PathBuf) {
    let first: u64 = std::env::var_os(FIRST)
        .unwrap()
        .to_str()
        .unwrap()
        .parse()
        .unwrap();
    let cluster = single(Storage::Directory(dir)).await.unwrap();
    for n in first.. {
        // Propose several changes at a time, so that the kill can interrupt group commits,
        // snapshots and log purges.
        let batch = (0..8).map(|k| cluster.propose(change(8 * n + k)));
        let done = futures_util::future::join_all(batch).await;
        assert!(done.iter().all(Result::is_ok), "{done:?}");
        let mut out = std::io::stdout().lock();
        writeln!(out, "acknowledged {n}").unwrap();
        out.flush().unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn kill_9_at_any_moment_loses_nothing_acknowledged() {
    if let Some(dir) = std::env::var_os(DATA) {
        return child(dir.into()).await;
    }
    let dir = tempfile::tempdir().unwrap();
    let data = dir.path().join("data");
    let mut next = 1;
    for round in 0..ROUNDS {
        let mut child = Command::new(std::env::current_exe().unwrap())
            .arg("crash::kill_9_at_any_moment_loses_nothing_acknowledged")
            .args(["--exact", "--include-ignored", "--nocapture"])
            .env(DATA, &data)
            .env(FIRST, next.to_string())
            .stdout(Stdio::piped())
            .stderr(Stdio::null())
            .spawn()
            .unwrap();
        let mut acknowledged = None;
        let mut lines = BufReader::new(child.stdout.take().unwrap()).lines();
        // Vary the number of acknowledgements before the kill from one iteration to the next, so
        // that some kills come after a log purge.
        let wanted = next + round * 13 % 90;
        for line in lines.by_ref() {
            // The test harness prints its own output on the same line as the first acknowledgement.
            let Some((_, n)) = line.as_ref().unwrap().split_once("acknowledged ") else {
                continue;
            };
            acknowledged = Some(n.parse::<u64>().unwrap());
            if acknowledged >= Some(wanted) {
                break;
            }
        }
        child.kill().unwrap();
        child.wait().unwrap();
        // The child may have printed more acknowledgements before the kill took effect. Those
        // changes must survive too.
        for line in lines {
            if let Some((_, n)) = line.unwrap().split_once("acknowledged ")
                && let Ok(n) = n.parse()
            {
                acknowledged = Some(n);
            }
        }
        next = acknowledged.expect("the child acknowledged something") + 1;
    }
    let cluster = single(Storage::Directory(data)).await.unwrap();
    cluster.linearizable().await.unwrap();
    for n in 8..8 * next {
        assert!(has(&cluster, n), "change {n} was acknowledged and is gone");
    }
    assert_eq!(cluster.starts().0, ROUNDS + 1);
    cluster.shutdown().await;
}
