//! The fuzz target `config_drive`.

#![no_main]
#![expect(clippy::disallowed_methods, reason = "libFuzzer writes files")]

baton_fuzz::target!(config_drive);
