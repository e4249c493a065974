//! Power states and commands, the protections, and what Nova learns of them.

mod bad_bmcs;
mod compute;
mod events;
mod nova_power;
mod protections;
