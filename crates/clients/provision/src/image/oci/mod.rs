//! [`Registries`]: disk images that are artifacts in container registries (OCI Distribution 1.1).
//!
//! An image reference resolves to one file, whose digest serves as its checksum. That file is then
//! handled like any other image. The registry is queried for each deployment, even if the conductor
//! has cached the file, because a tag can point to another image by then and credentials can
//! expire.

#[cfg(feature = "fuzz")]
pub(super) mod fuzz;
mod login;
mod manifest;
mod reference;

pub(crate) use reference::Reference;

use super::checksum::{Checksum, Digester};
use super::error::ImageError;
use crate::net::printable;
use crate::web::{Web, WebAddress, WebError, WebOptions};
use baton_config::VerifyCa;
use baton_config::sections::OciSection;
use baton_model::causes::with_causes;
use baton_model::node::record::NodeRecord;
use baton_model::secret::Secret;
use login::Login;
use manifest::{MEDIA_TYPES, Manifest};
use reference::digest;
use serde_json::Value;
use std::sync::Arc;

/// Maximum size of a manifest: the size that the OCI specification expects registries to accept.
const MANIFEST_BYTES_MAX: usize = 4 << 20;
/// Maximum number of manifests that are read on the way from a reference to its file. An index can
/// list other indexes, but even one level of such nesting is rare.
const DEPTH_MAX: usize = 3;
/// Maximum length of the reason in an error. The reason can quote text from a registry, and is
/// stored in the node's record.
const REASON_CHARS_MAX: usize = 600;

/// The client of all registries.
#[derive(Clone)]
pub struct Registries {
    web: Web,
    options: Arc<OciSection>,
}

/// The file of an image.
pub(super) struct Blob {
    /// A client that is authenticated at the registry.
    pub(super) web: Web,
    pub(super) address: WebAddress,
    pub(super) checksum: Checksum,
}

impl Registries {
    /// Creates a client. `web` holds the options for image servers.
    ///
    /// # Errors
    /// The CA certificates cannot be read.
    pub fn new(options: &OciSection, web: WebOptions) -> Result<Self, String> {
        let own = options.verify_ca.as_ref().map(VerifyCa::client).transpose();
        let own = own.map_err(|error| format!("[oci]verify_ca: {}", with_causes(&error)))?;
        let tls = own.map(Arc::new).or(web.tls);
        Ok(Self {
            web: Web::new(WebOptions { tls, ..web }).with_header("accept", MEDIA_TYPES),
            options: Arc::new(options.clone()),
        })
    }

    /// Looks an image up for the machine of `node`.
    pub(super) async fn find(
        &self,
        image: &Reference,
        node: &NodeRecord,
    ) -> Result<Blob, ImageError> {
        let found = self.walk(image, node).await;
        let image = image.to_string().into();
        match found {
            Ok(Some(blob)) => Ok(blob),
            Ok(None) => Err(ImageError::Container { image }),
            Err(reason) => {
                let reason = printable(&reason, REASON_CHARS_MAX).into();
                Err(ImageError::Registry { image, reason })
            }
        }
    }

    /// Returns the login with which the agent pulls a container. The owner of a node controls its
    /// ramdisk and could read the login, so it gets none from the operator's file.
    pub(crate) async fn login_for_agent(
        &self,
        image: &Reference,
        node: &NodeRecord,
    ) -> Result<Option<Secret<String>>, String> {
        let login = if node.owner.is_none() {
            self.login(image, node).await?
        } else {
            Login::of_node(node)
        };
        Ok(login.map(|login| login.0))
    }

    async fn login(&self, image: &Reference, node: &NodeRecord) -> Result<Option<Login>, String> {
        match (Login::of_node(node), &self.options.authentication_config) {
            (None, Some(path)) => Login::of_file(path, image).await,
            (login, _) => Ok(login),
        }
    }

    /// Returns `None` if the image is a container.
    async fn walk(&self, image: &Reference, node: &NodeRecord) -> Result<Option<Blob>, String> {
        const NO_DIGEST: &str = "its manifest has a digest that is neither SHA-256 nor SHA-512";
        let properties = node.properties.to_map();
        let cpu_arch = properties.get("cpu_arch").and_then(Value::as_str);
        let mut session = Session {
            web: self.web.clone(),
            scheme: "https",
            has_logged_in: false,
        };
        let mut version = image.version.clone();
        for _ in 0..DEPTH_MAX {
            let manifest = self.manifest(&mut session, image, &version, node).await?;
            if let Some(entries) = &manifest.manifests {
                version.clone_from(&manifest::choose(entries, cpu_arch)?.digest);
                digest(&version).ok_or(NO_DIGEST)?;
                continue;
            }
            if manifest.is_container() {
                return Ok(None);
            }
            let [layer] = &manifest.layers[..] else {
                let count = manifest.layers.len();
                return Err(format!("it has {count} layers, and a disk image has one"));
            };
            let checksum = digest(&layer.digest).ok_or(NO_DIGEST)?;
            let address = image.address(session.scheme, "blobs", &layer.digest);
            // A registry may serve manifests anonymously and require a login only for blobs.
            if !session.has_logged_in
                && let Some(challenge) = session.web.challenges(&address).await
            {
                session.web = self.log_in(&address, &challenge, image, node).await?;
            }
            return Ok(Some(Blob {
                web: session.web,
                address,
                checksum,
            }));
        }
        Err("its index leads only to further indexes".to_owned())
    }

    /// Returns a client that satisfies the challenge of the registry at `address`.
    async fn log_in(
        &self,
        address: &WebAddress,
        challenge: &str,
        image: &Reference,
        node: &NodeRecord,
    ) -> Result<Web, String> {
        let login = self.login(image, node).await?;
        login::authenticate(&self.web, address, challenge, image, login).await
    }

    /// Reads a manifest, and logs in if the registry asks for it.
    async fn manifest(
        &self,
        session: &mut Session,
        image: &Reference,
        version: &str,
        node: &NodeRecord,
    ) -> Result<Manifest, String> {
        let mut has_logged_in = false;
        let text = loop {
            let address = image.address(session.scheme, "manifests", version);
            let may_fall_back = self.options.permit_fallback_to_http_transport && address.has_tls();
            match session.web.read(&address, MANIFEST_BYTES_MAX).await {
                Ok(text) => break text,
                Err(error) if error.is_tls && may_fall_back => session.scheme = "http",
                Err(WebError {
                    challenge: Some(challenge),
                    ..
                }) if !has_logged_in => {
                    session.web = self.log_in(&address, &challenge, image, node).await?;
                    (has_logged_in, session.has_logged_in) = (true, true);
                }
                Err(error) => return Err(explain(&error)),
            }
        };
        if let Some(expected) = digest(version) {
            let mut found = Digester::new(expected.algorithm);
            found.update(&text);
            if found.finish() != expected {
                return Err(format!(
                    "the registry sends another manifest than {version}"
                ));
            }
        }
        serde_json::from_slice(&text)
            .map_err(|error| format!("its manifest cannot be read: {error}"))
    }
}

/// The client, URL scheme and login state for the requests of one lookup.
struct Session {
    web: Web,
    scheme: &'static str,
    has_logged_in: bool,
}

fn explain(error: &WebError) -> String {
    match error.status {
        Some(401 | 403) => {
            "the registry refuses access; check the name of the repository, and image_pull_secret"
                .to_owned()
        }
        Some(404) => "the registry has no such repository, tag or digest".to_owned(),
        _ if error.is_tls => format!(
            "{}; see verify_ca and permit_fallback_to_http_transport in [oci]",
            error.reason
        ),
        _ => error.reason.to_string(),
    }
}
