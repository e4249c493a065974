//! The fuzz target `redfish`.

#![no_main]
#![expect(clippy::disallowed_methods, reason = "libFuzzer writes files")]

baton_fuzz::target!(redfish);
