//! Configuration: one typed section per component, read from a TOML file and the environment.
//!
//! The options are declared in `sections/`, one file per section; these declarations are called the
//! option table. Each gives an option's description, type, default and bounds. The checks,
//! `baton config show`, the sample file, `docs/reference/configuration.md` and the decision whether
//! an option can change without a restart are all derived from this table. Options have the same
//! names and sections as in Ironic. baton refuses options of Ironic that it does not support, and
//! says what to use instead ([`ironic`]).
//!
//! [`tls`] reads the certificate files whose paths are given in options.
//!
//! This crate does not know what an option does; that is decided where the option is used. No other
//! crate reads environment variables. Invariant: in a [`Config`] that [`Config::load`] returned,
//! every value is within its bounds.

#![cfg_attr(
    check_file_calls,
    expect(clippy::disallowed_methods, reason = "its callers are checked")
)]

mod boot_files;
mod config;
mod contradictions;
pub mod document;
pub mod durable;
pub mod explain;
mod from_ironic;
mod host_security;
pub mod ironic;
mod live;
mod load;
mod machine;
mod option;
mod problem;
pub mod reloading;
pub mod resources;
pub mod sections;
mod show;
mod source;
mod suggest;
pub mod switches;
pub mod text_file;
pub mod tls;
pub mod user;
mod views;

pub use boot_files::BootFiles;
pub use config::Config;
pub use from_ironic::{FromIronic, from_ironic};
pub use live::{Change, LiveChange, NotLive, Unapplied, diff_live};
pub use option::kinds::{
    Devices, FakeDelay, Group, HostPattern, HostPort, Interval, Millis, NamedSubnet, Peer,
    PortRange, PortVlans, Proxy, ProxyUrl, Seconds, Subnet, TransportHost, TransportUrl, VerifyCa,
    Vlans,
};
pub use option::raw::Raw;
pub use option::spec::{Rule, Section, Spec};
pub use option::{Kind, Misfit};
pub use problem::{ConfigErrors, ConfigLocation, Problem};
pub use source::env::Environment;
pub use suggest::nearest;
