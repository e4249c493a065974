//! The filter `image=`: compares a value with what a machine runs.

use super::glob_matches;
use crate::admin::details::{image_name, image_source};
use baton_model::node::record::NodeRecord;
use baton_model::url::Url;
use serde_json::Value;

/// Whether a value in lower case is the file name, the URL or the checksum of the node's image. A
/// URL is never a pattern, which would let a reader guess its secrets letter by letter.
pub(super) fn fits(wanted: &[String], node: &NodeRecord) -> bool {
    let installed = Value::Object(node.installed_image());
    let source = image_source(&installed)
        .unwrap_or_default()
        .trim()
        .to_lowercase();
    let name = image_name(&source).unwrap_or_else(|| "none".to_owned());
    let is_checksum = |value: &str| {
        let sums = ["image_checksum", "image_os_hash_value"].map(|key| installed[key].as_str());
        sums.into_iter()
            .flatten()
            .any(|sum| sum.trim().eq_ignore_ascii_case(value))
    };
    wanted.iter().any(|value| match value.contains('/') {
        true => location(value) == location(&source),
        false => glob_matches(value, &name) || is_checksum(value),
    })
}

/// Returns what identifies an image in its URL or path. A signed URL has another query each time.
fn location(source: &str) -> Url<'_> {
    let mut url = Url::split(source);
    url.query = None;
    if url.scheme() == Some("file") {
        url.prefix = "";
    }
    url
}
