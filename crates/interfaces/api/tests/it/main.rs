//! Tests of the API through its real router. A fake cluster applies each proposed change
//! immediately, without Raft. A fake conductor accepts every operation on a node.

mod admin;
mod agents;
mod auth;
mod bad_input;
mod baselines;
mod bmc_trouble;
mod bulk;
mod clients;
mod compute;
mod compute_table;
mod confirmation;
mod contract;
mod deploy;
mod docs;
mod dry_run;
mod fields;
#[path = "../../../../../tests/contract/generated.rs"]
mod generated;
mod limits;
mod lists;
mod locks;
mod machine_metrics;
mod metrics;
mod nodes;
mod objects;
mod passthru;
mod passwords;
mod patches;
mod plans;
mod policies;
mod records;
mod resources;
mod rollouts;
mod second_run;
mod shared_pool;
mod survey;
mod tenants;
mod versions;
mod without_majority;
mod work;
mod world;
