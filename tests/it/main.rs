//! Black-box tests: the real binary, the real clients, real processes that are really killed.
//!
//! Each module is a subject. The fixtures are in `support`, and the Python and shell programs that
//! tests run are in `scripts`.

mod clients;
mod cluster;
mod command_line;
mod hardware;
mod installation;
mod migration;
mod monitoring;
mod nightly;
mod power;
mod provisioning;
mod repository;
mod support;
mod upgrades;
