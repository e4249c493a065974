//! [`Scope`]: who shares a download.
//!
//! A checksum is no secret, so it gives no right to an image. Each scope has to download an image from
//! its own source once, and neither waits for the download of another scope nor gets its error. The
//! store then keeps equal content once.

use crate::web::WebAddress;
use baton_model::authority::authors;
use baton_model::node::record::NodeRecord;
use data_encoding::HEXLOWER;
use serde_json::json;
use sha2::{Digest as _, Sha256};

/// See the module. `None` is the scope of the operator.
pub(super) struct Scope(Option<String>);

impl Scope {
    /// For a local file without a checksum, which is opened at each deployment.
    pub(super) const OPERATOR: Self = Self(None);

    /// For a source that a user has described: the project that has named it, and all that could have
    /// written its checksum.
    pub(super) fn of_projects(node: &NodeRecord) -> Self {
        let tenant = authors::of_image(node).0;
        let is_operator = tenant.is_empty() && node.owner.is_none() && node.lessee.is_none();
        Self((!is_operator).then(|| json!([tenant, node.owner, node.lessee]).to_string()))
    }

    /// For one image of Glance, which is asked at each deployment who may use it.
    pub(super) fn of_glance(file: &WebAddress) -> Self {
        Self(Some(file.path()))
    }

    /// The key in the store of the image with this name. The operator's are those of released versions.
    pub(super) fn key(&self, name: &str) -> Box<str> {
        match &self.0 {
            None => name.into(),
            Some(scope) => {
                let digest = Sha256::digest(format!("{name} {scope}"));
                format!("scoped-{}", HEXLOWER.encode(&digest)).into()
            }
        }
    }
}
