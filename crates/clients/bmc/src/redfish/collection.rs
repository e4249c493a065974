//! Reads all pages of a collection (DSP0266, "Next link property"). Lenovo and Dell send 50 members
//! on a page. The event log reads only its last page, and the sensor reader makes one request in
//! each call, so these two follow [`decode::next_page`] themselves.

use super::conversation::Conversation;
use super::decode;
use baton_model::machine::BmcError;
use hyper::Uri;
use serde_json::Value;
use std::collections::{HashSet, VecDeque};

/// Maximum number of pages of one list. That is 1,600 members with pages of 50.
pub(super) const PAGES_MAX: usize = 32;

/// The entries of a list.
pub(super) struct Listing {
    /// The last ones, which are the newest.
    pub(super) entries: VecDeque<Value>,
    /// Whether the list has no further entries.
    pub(super) is_whole: bool,
}

impl Conversation<'_> {
    /// Reads the list `key` that begins in `first_page`, and keeps its last `entries_max` entries.
    pub(super) async fn read_pages(
        &mut self,
        first_page: &Value,
        key: &str,
        entries_max: usize,
    ) -> Result<Listing, BmcError> {
        let mut entries = VecDeque::new();
        let mut has_dropped = false;
        let mut followed = Vec::new();
        let mut later_page = None;
        loop {
            let page = later_page.as_ref().unwrap_or(first_page);
            entries.extend(decode::items(&page[key]).cloned());
            let excess = entries.len().saturating_sub(entries_max);
            has_dropped |= entries.drain(..excess).count() > 0;
            let is_last = page[format!("{key}@odata.nextLink")]
                .as_str()
                .is_none_or(str::is_empty);
            let next = decode::next_page(page, key)
                .filter(|next| !followed.contains(next) && followed.len() + 1 < PAGES_MAX);
            let Some(next) = next else {
                let is_whole = is_last && !has_dropped;
                return Ok(Listing { entries, is_whole });
            };
            later_page = Some(self.required(&next).await?);
            followed.push(next);
        }
    }

    /// Returns the paths of the members on all pages; malformed entries are skipped. If the BMC
    /// refuses a link to its own page, or the first page has all that it counts, that page is all.
    pub(super) async fn members(&mut self, collection: &Value) -> Result<Vec<Uri>, BmcError> {
        let first_page = decode::members(collection);
        if decode::next_page(collection, "Members").is_none() {
            return Ok(first_page);
        }
        let pages = Box::pin(self.read_pages(collection, "Members", decode::MEMBERS_MAX));
        let listing = match pages.await {
            Err(BmcError::Declined { .. }) => return Ok(first_page),
            Err(_) if collection["Members@odata.count"] == first_page.len() => {
                return Ok(first_page);
            }
            listing => listing?,
        };
        let mut seen = HashSet::new();
        let paths = listing
            .entries
            .iter()
            .filter_map(|entry| decode::link_at(entry, ""));
        Ok(paths.filter(|path| seen.insert(path.clone())).collect())
    }

    /// Like [`Self::members`], for the collection that `resource` links to at `pointer`.
    pub(super) async fn linked_members(
        &mut self,
        resource: &Value,
        pointer: &str,
    ) -> Result<Vec<Uri>, BmcError> {
        let collection = self.linked(resource, pointer).await?;
        self.members(&collection.unwrap_or_default()).await
    }
}
