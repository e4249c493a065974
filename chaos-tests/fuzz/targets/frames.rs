//! The fuzz target `frames`.

#![no_main]
#![expect(clippy::disallowed_methods, reason = "libFuzzer writes files")]

baton_fuzz::target!(frames);
