//! What an operator can do about a refusal of an object store.

use crate::web::is_busy;
use hyper::StatusCode;

/// `section` has the options of the store.
pub(super) fn remedy(status: StatusCode, section: &str) -> String {
    if is_busy(status) {
        "try again later".to_owned()
    } else {
        format!("check [{section}]")
    }
}
