//! Parses the query strings of the BMC simulator's control endpoint, and rejects unknown
//! parameters.

use super::Problem;
use std::collections::BTreeMap;
use std::ops::Range;

/// Default number of machines on one page of a list. `PAGE_MAX` is the largest number allowed; a
/// page of 1000 machines is about 600 KiB of JSON.
const PAGE: u64 = 100;
const PAGE_MAX: u64 = 1000;

/// A parsed query string that contains only known parameter names.
pub(super) struct Query(BTreeMap<String, String>);

impl Query {
    pub(super) fn get(&self, key: &str) -> Option<&str> {
        self.0.get(key).map(String::as_str)
    }

    pub(super) fn parse(query: Option<&str>, known: &[&str]) -> Result<Self, Problem> {
        let mut found = BTreeMap::new();
        for part in query
            .unwrap_or("")
            .split('&')
            .filter(|part| !part.is_empty())
        {
            let (key, value) = part.split_once('=').unwrap_or((part, ""));
            if !known.contains(&key) {
                return Err(Problem::bad(format!(
                    "unknown query key `{key}`; known: {}",
                    known.join(", ")
                )));
            }
            found.insert(key.to_owned(), value.to_owned());
        }
        Ok(Self(found))
    }

    pub(super) fn number(&self, key: &str, default: u64) -> Result<u64, Problem> {
        match self.0.get(key) {
            None => Ok(default),
            Some(text) => text
                .parse()
                .map_err(|_| Problem::bad(format!("`{key}` must be a whole number, not `{text}`"))),
        }
    }

    /// Parses the parameters `offset` and `limit` of a list request. Returns the offset, and the
    /// numbers of the machines on the requested page.
    pub(super) fn page(query: Option<&str>, total: u32) -> Result<(u64, Range<u32>), Problem> {
        let query = Self::parse(query, &["offset", "limit"])?;
        let limit = query.number("limit", PAGE)?;
        if !(1..=PAGE_MAX).contains(&limit) {
            return Err(Problem::bad(format!(
                "`limit` must be between 1 and {PAGE_MAX}"
            )));
        }
        let offset = query.number("offset", 0)?;
        let clip = |n: u64| u32::try_from(n).unwrap_or(u32::MAX).min(total);
        Ok((offset, clip(offset)..clip(offset.saturating_add(limit))))
    }
}
