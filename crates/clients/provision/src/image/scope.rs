//! [`Scope`]: the set of API users that share a download of a disk image.
//!
//! A checksum is not secret, so knowing the checksum must not give access to a cached image. Each
//! scope must therefore download an image once itself, from the URL that its users gave. A scope
//! never waits for the download of another scope, and never gets the error of such a download. Even
//! so, equal content is converted and stored only once.

use crate::signing::sha256_hex;
use crate::web::WebAddress;
use baton_model::authority::authors;
use baton_model::node::record::NodeRecord;
use serde_json::json;

/// Identifies the users that share a download. `None` is the scope of the operator.
pub(super) struct Scope(Option<String>);

impl Scope {
    /// The scope for a local file without a checksum. Such a file is opened at each deployment.
    pub(super) const OPERATOR: Self = Self(None);

    /// Returns the scope whose keys no user can name. It lets a further scope skip the conversion
    /// of a file that it has downloaded and verified itself.
    pub(super) fn shared() -> Self {
        Self(Some("shared".to_owned()))
    }

    /// Returns the scope for an image that a user described by URL and checksum. The scope consists
    /// of three projects: the one that set the URL, the node's owner, and the node's lessee. Owner
    /// and lessee are included because either could have set the checksum.
    pub(super) fn of_projects(node: &NodeRecord) -> Self {
        let tenant = authors::of_image(node).0;
        let is_operator = tenant.is_empty() && node.owner.is_none() && node.lessee.is_none();
        Self((!is_operator).then(|| json!([tenant, node.owner, node.lessee]).to_string()))
    }

    /// Returns the scope of one Glance image. Access is checked with Glance at each deployment.
    pub(super) fn of_glance(file: &WebAddress) -> Self {
        Self(Some(file.path()))
    }

    /// Returns the key in the image cache for the image with this name. In the operator's scope the
    /// key is just the name, for compatibility with released versions of baton.
    pub(super) fn key(&self, name: &str) -> Box<str> {
        match &self.0 {
            None => name.into(),
            Some(scope) => format!("scoped-{}", sha256_hex(format!("{name} {scope}"))).into(),
        }
    }
}
