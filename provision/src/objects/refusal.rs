//! Advice for the operator when an object store refuses a request.

use crate::web::is_busy;
use hyper::StatusCode;

/// Returns the advice for `status`. `section` is the configuration section of the store.
pub(super) fn remedy(status: StatusCode, section: &str) -> String {
    if is_busy(status) {
        "try again later".to_owned()
    } else {
        format!("check [{section}]")
    }
}
