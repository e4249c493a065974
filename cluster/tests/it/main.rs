//! Integration tests of the cluster crate: openraft's storage suite, clusters over real sockets,
//! crashes, damage, and formats.

#![expect(
    clippy::unwrap_used,
    reason = "helpers of tests, outside the test functions that clippy exempts"
)]

mod backup;
mod clusters;
mod compaction;
mod crash;
mod damage;
mod enter;
mod failed_writes;
mod format;
mod health;
mod limits;
mod power_cut;
mod released;
mod sessions;
mod storage_suite;
mod support;
mod tls;
mod values;
