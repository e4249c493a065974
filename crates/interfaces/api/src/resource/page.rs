//! Pagination of lists: `limit`, `marker`, `sort_dir`, and the `next` link, which repeats all other
//! query parameters of the request.

use crate::http::call::Call;
use crate::http::error::ApiError;
use crate::http::query::encode_into;

/// Query parameters of every list.
pub(crate) const PARAMETERS: [&str; 4] = ["limit", "marker", "sort_key", "sort_dir"];

/// Size limit of a page: the item that makes the page exceed this size is the page's last. A
/// thousand typical nodes with all fields take only a third of this size. The limit is needed
/// because users can put up to 1 MiB into each node.
const BYTES_MAX: usize = 16 << 20;

/// The wanted page.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Page {
    /// At most this many items.
    pub(crate) limit: usize,
    /// Whether the sort order is descending.
    pub(crate) descending: bool,
}

impl Page {
    /// Reads the parameters. `ceiling` is the default and the maximum limit.
    pub(crate) fn read(call: &Call, ceiling: usize) -> Result<Self, ApiError> {
        let limit = match call.query.get("limit") {
            None => ceiling,
            Some(text) => {
                let limit: i64 = text
                    .trim()
                    .parse()
                    .map_err(|_| ApiError::bad(format!("Expected an integer for limit: {text}")))?;
                match usize::try_from(limit) {
                    Ok(0) | Err(_) => return Err(ApiError::bad("Limit must be positive")),
                    Ok(limit) => limit.min(ceiling),
                }
            }
        };
        let descending = match call.query.get("sort_dir") {
            None | Some("asc") => false,
            Some("desc") => true,
            Some(other) => {
                return Err(ApiError::bad(format!(
                    "Invalid sort direction: {other}. Acceptable values are 'asc' or 'desc'"
                )));
            }
        };
        Ok(Self { limit, descending })
    }

    /// Whether the page is full with this many items and bytes. As in Ironic, a full page has a
    /// `next` link even if no more items exist.
    pub(crate) const fn is_full(&self, items: usize, bytes: usize) -> bool {
        items == self.limit || bytes > BYTES_MAX
    }

    /// The link to the page after the one that ends with `last`.
    pub(crate) fn next(&self, call: &Call, last: &str) -> String {
        let mut link = format!("{}/v1{}?limit={}", call.base, call.path, self.limit);
        for (key, value) in call.query.without(&["limit", "marker"]) {
            link.push('&');
            encode_into(key, &mut link);
            link.push('=');
            encode_into(value, &mut link);
        }
        link.push_str("&marker=");
        encode_into(last, &mut link);
        link
    }
}
