//! What all conductors (baton processes) must agree on: ids, records, state transition tables, the
//! commands of the Raft log, the function `apply` that executes them, and which conductor manages
//! which node. The crate also has the settings, and the traits that connect the other crates
//! (`port`, as in "ports and adapters").
//!
//! Nothing here starts a thread, awaits, logs, opens a file or reads a clock; all inputs of a
//! decision are arguments. Two replicas that apply the same commands hold the same bytes.

pub mod apply;
pub mod authority;
pub mod boot_report;
pub mod causes;
pub mod command;
pub mod compat;
pub mod console;
pub mod corrections;
pub mod deadlines;
pub mod dhcp_pool;
pub mod disks;
pub mod driver;
pub mod duration;
pub mod endpoint;
pub mod env;
pub mod error_code;
pub mod hardware;
pub mod host_interface;
pub mod ids;
pub mod image_facts;
pub mod inspection;
pub mod inspection_rules;
pub mod json;
pub mod large;
pub mod level;
pub mod machine;
pub mod mask;
pub mod nic;
pub mod node;
pub mod notification;
pub mod object;
pub mod outbox;
pub mod ownership;
pub mod planted;
pub mod port;
pub mod precondition;
pub mod qualification;
pub mod rollout;
pub mod secret;
pub mod session;
pub mod settings;
mod shared_map;
pub mod state;
pub mod stored_inventory;
pub mod text;
pub mod throttle;
pub mod timeline;
pub mod transcript;
pub mod url;
