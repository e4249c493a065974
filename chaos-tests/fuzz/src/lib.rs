//! Fuzz targets for the parsers that read foreign bytes. `docs/develop/chaos.md` says how to run
//! them.
//!
//! Each target is a module with three items: `check` panics if a parser does wrong, `seeds` makes
//! the first inputs with our encoders, and `SOURCES` lists the parsers and their tests, whose
//! literals become further inputs and the fuzzer's dictionary.

#![cfg(feature = "targets")]
#![expect(clippy::unwrap_used, reason = "a panic is how a target fails")]
#![expect(clippy::disallowed_methods, reason = "is no part of a conductor")]

pub mod config_drive;
pub mod corpus;
pub mod disk;
pub mod frames;
pub mod ini;
pub mod inspection;
pub mod inventory;
pub mod ipmi;
pub mod qcow2;
pub mod redfish;
pub mod registry;
pub mod requests;
pub mod streams;
pub mod user_data;
pub mod vnc;
pub mod web;

pub use libfuzzer_sys::fuzz_target;

use peak_alloc::PeakAlloc;
use std::sync::LazyLock;
use std::time::{Duration, Instant};
use tokio::runtime::{Builder, Runtime};

#[global_allocator]
static MEMORY: PeakAlloc = PeakAlloc;

static RUNTIME: LazyLock<Runtime> =
    LazyLock::new(|| Builder::new_current_thread().enable_all().build().unwrap());

/// Twice the largest frame between conductors, for which a reader may reserve room.
const FIXED_BYTES: usize = 32 << 20;
/// gzip can expand a byte 1,032 times, and a buffer grows by doubling.
const BYTES_PER_BYTE: usize = 2 * 1032;
/// Far above what any parser needs.
const FIXED_TIME: Duration = Duration::from_secs(3);
const TIME_PER_BYTE: Duration = Duration::from_micros(20);

/// Runs `check`, and panics unless its time and memory are in proportion to the input.
pub fn run_within_limits(check: fn(&[u8]), input: &[u8]) {
    let measure = || {
        MEMORY.reset_peak_usage();
        let (started, before) = (Instant::now(), MEMORY.current_usage());
        check(input);
        (
            started.elapsed(),
            MEMORY.peak_usage().saturating_sub(before),
        )
    };
    let (time, bytes) = measure();
    let time_max = FIXED_TIME + TIME_PER_BYTE * input.len().try_into().unwrap();
    // A busy host can delay one run, but a slow input is slow again.
    assert!(
        time <= time_max || measure().0 <= time_max,
        "{time:?} for {} bytes",
        input.len()
    );
    let bytes_max = FIXED_BYTES + BYTES_PER_BYTE * input.len();
    assert!(bytes <= bytes_max, "{bytes} bytes for {}", input.len());
}

/// Makes a program of the target in this module.
#[macro_export]
macro_rules! target {
    ($name:ident) => {
        $crate::fuzz_target!(
            init: $crate::corpus::write($crate::$name::seeds(), $crate::$name::SOURCES),
            |input: &[u8]| $crate::run_within_limits($crate::$name::check, input)
        );
    };
}
