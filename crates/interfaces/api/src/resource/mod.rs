//! A generic framework for all resources that clients list, show, create and patch.
//!
//! A [`table::Resource`] is a table of [`field::Field`]s plus some metadata. One row declares a
//! field completely: its name, the microversion that introduced it, its valid values, who may set
//! it, and how it is rendered and stored. The differences between nodes, conductors and other
//! objects are in [`item::Item`] and [`item::Editable`]; documents, lists, creation and PATCH are
//! implemented once on top of these traits.
//!
//! This module does not enforce uniqueness constraints or the rules for when an item is allowed to
//! change. The crate `model` does that, because it sees the whole replicated state.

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
