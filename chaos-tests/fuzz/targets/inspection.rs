//! The fuzz target `inspection`.

#![no_main]
#![cfg_attr(
    not(test),
    expect(clippy::disallowed_methods, reason = "libFuzzer writes files")
)]

baton_fuzz::target!(inspection);
