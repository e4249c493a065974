//! Measures how long a compaction delays writes, on a store that is too large to be filled through
//! the API in minutes. Usage: `compaction NODES`. The store is created in `$TMPDIR`.

#![cfg_attr(
    check_file_calls,
    expect(clippy::disallowed_methods, reason = "has no async runtime")
)]

use baton_cluster::kv::sled::SledEngine;
use baton_cluster::kv::{Durability, Engine as _, KvError, Op, Tree};
use std::error::Error;
use std::fs::{self, File};
use std::io::{Write as _, stdout};
use std::time::{Duration, Instant};

/// About what a node of the realistic fleet has outside the value file.
const RECORDS_PER_NODE: u64 = 16;
const RECORD_BYTES: u16 = 600;
const BATCH_RECORDS: u64 = 1000;
/// Writes continue for this long after the compaction, while the old store is deleted.
const AFTERWARDS: Duration = Duration::from_secs(15);
/// That of a conductor between two steps.
const PAUSE: Duration = Duration::from_millis(5);

/// Keys are scattered like UUIDs.
fn put(tree: Tree, number: u64) -> Op {
    let key = number.wrapping_mul(0x9e37_79b9_7f4a_7c15).to_be_bytes();
    let (key, value) = (key.to_vec(), vec![1; RECORD_BYTES.into()]);
    Op::Put { tree, key, value }
}

/// Returns how long a write takes that arrives at the start of a step, and whether steps remain.
fn step(engine: &mut SledEngine, live_bytes: u64) -> Result<(Duration, bool), KvError> {
    std::thread::park_timeout(PAUSE);
    let start = Instant::now();
    let has_more = engine.maintain(live_bytes)?;
    engine.write(vec![put(Tree::Log, 0)], Durability::Synced)?;
    Ok((start.elapsed(), has_more))
}

fn main() -> Result<(), Box<dyn Error>> {
    let nodes = std::env::args().nth(1).ok_or("usage: compaction NODES")?;
    let records = nodes.parse::<u64>()? * RECORDS_PER_NODE;
    let (data, live_bytes) = (tempfile::tempdir()?, records * u64::from(RECORD_BYTES));
    let store = data.path().join("store");
    let mut engine = SledEngine::open(&store)?;
    for batch in 0..records / BATCH_RECORDS {
        let numbers = batch * BATCH_RECORDS..(batch + 1) * BATCH_RECORDS;
        let ops = numbers.map(|number| put(Tree::State, number));
        engine.write(ops.collect(), Durability::Synced)?;
        // This grows the reserved space, which the compaction has to free.
        engine.maintain(live_bytes)?;
    }
    let mebibytes = fs::metadata(store.join("db"))?.len() >> 20;
    File::create(store.with_extension("compact"))?;
    let (start, mut took, mut longest) = (Instant::now(), Duration::ZERO, Duration::ZERO);
    while start.elapsed() < took + AFTERWARDS {
        let (write, has_more) = step(&mut engine, live_bytes)?;
        longest = longest.max(write);
        if has_more {
            took = start.elapsed();
        }
    }
    let report = format!("compacted {mebibytes} MiB in {took:.0?}; longest write: {longest:.2?}");
    Ok(writeln!(stdout(), "{report}")?)
}
