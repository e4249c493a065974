//! The fuzz target `requests`.

#![no_main]
#![expect(clippy::disallowed_methods, reason = "libFuzzer writes files")]

baton_fuzz::target!(requests);
