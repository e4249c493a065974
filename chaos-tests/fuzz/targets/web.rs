//! The fuzz target `web`.

#![no_main]
#![expect(clippy::disallowed_methods, reason = "libFuzzer writes files")]

baton_fuzz::target!(web);
