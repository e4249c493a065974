//! One language for everything that clients list, show, create and patch.
//!
//! A [`table::Resource`] is a table of [`field::Field`]s and a few facts. One row says all about a field: its name, the
//! microversion that it came with, what values it takes, who may set it, how it is written, how it is stored. What nodes,
//! conductors and the other objects do differently is in [`item::Item`] and [`item::Editable`]; documents, lists, creation and
//! PATCH are written once over them.
//!
//! What two items may not share and when they may change is decided by the model, where the whole state is seen.

pub(crate) mod authority;
pub(crate) mod edit;
pub(crate) mod field;
pub(crate) mod filter;
pub(crate) mod form;
pub(crate) mod item;
pub(crate) mod list;
pub(crate) mod page;
pub(crate) mod select;
pub(crate) mod table;
