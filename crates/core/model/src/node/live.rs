//! *Live* instances, which have the deploy interface `ramdisk`. Nothing is written to a disk: each
//! time the machine starts, it boots an ISO image, or a kernel with a ramdisk.
//!
//! The machine or its BMC either fetches the ISO image from its own URL, or conductors *serve* the
//! files. That is decided once, at deployment or adoption, and stored as [`Served`].

use super::ramdisk::{BootMethod, Randomness, secret};
use super::record::NodeRecord;
use crate::authority::authors;
use crate::hardware::DeployInterface;
use crate::ids::glance_id;
use crate::url::{Url, is_file_url, is_web_url};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};
use std::fmt;
use uuid::Uuid;

/// The key of [`Served`] in `driver_internal_info`. The API masks its whole value, because the name
/// contains `token`.
const KEY: &str = "instance_files_token";

/// What a live instance boots. Each value is a URL or the id of an image in Glance.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Source {
    /// `instance_info/boot_iso`
    Iso(String),
    /// `instance_info/kernel` and `instance_info/ramdisk`
    Kernel(String, String),
    /// `instance_info/image_source`, as Nova sets it: an image of Glance whose properties name the
    /// files. [`Served`] has those files, and never this.
    Image(Uuid),
}

/// A URL can contain a password.
impl fmt::Debug for Source {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Source(***)")
    }
}

impl Source {
    /// Returns `None` if the instance is not live, or if `instance_info` does not name its files.
    #[must_use]
    pub fn of(node: &NodeRecord) -> Option<Self> {
        if node.interfaces.deploy != DeployInterface::Ramdisk {
            return None;
        }
        let info = node.instance_info.summary_map();
        let text = |key: &str| {
            let text = info.get(key)?.as_str()?.trim();
            (!text.is_empty()).then(|| text.to_owned())
        };
        let kernel = || Some(Self::Kernel(text("kernel")?, text("ramdisk")?));
        let image = || glance_id(&text("image_source").filter(|_| text("kernel").is_none())?);
        let files = text("boot_iso").map(Self::Iso).or_else(kernel);
        files.or_else(|| image().map(Self::Image))
    }

    /// Returns the URL from which a machine or BMC can fetch the instance without a conductor.
    #[must_use]
    pub fn direct_url(&self) -> Option<&str> {
        match self {
            Self::Iso(url) if is_web_url(url) => Some(url),
            Self::Iso(_) | Self::Kernel(..) | Self::Image(_) => None,
        }
    }

    /// Checks that conductors can fetch the files and may pass them to the machine. For a project,
    /// they fetch only public images of Glance. Otherwise a project could read any URL or file that
    /// a conductor can read.
    fn check_servable(&self, node: &NodeRecord) -> Result<(), String> {
        let files = match self {
            Self::Iso(iso) => vec![("boot_iso", iso)],
            Self::Kernel(kernel, ramdisk) => vec![("kernel", kernel), ("ramdisk", ramdisk)],
            Self::Image(_) => Vec::new(),
        };
        for (key, file) in files {
            let reason = if glance_id(file).is_some() {
                continue;
            } else if !is_web_url(file) && !is_file_url(file) {
                "must be an http://, https:// or file:// URL, or the id of an image in Glance"
            } else if !authors::is_by_operator(node, key) {
                "is fetched by a conductor, so an operator has to set it, unless it is a public \
                 image in Glance"
            } else {
                continue;
            };
            return Err(format!("instance_info/{key} of node {} {reason}", node.id));
        }
        Ok(())
    }
}

/// Validates a node with the deploy interface `ramdisk`.
pub(crate) fn check(node: &NodeRecord) -> Result<(), String> {
    let id = node.id;
    let source = Source::of(node).ok_or_else(|| {
        format!(
            "\"boot_iso\", or \"kernel\" and \"ramdisk\", must be provided in instance_info for \
             node {id}"
        )
    })?;
    if BootMethod::of(node).is_none() {
        return Err(format!(
            "The deploy interface 'ramdisk' needs a boot interface such as ipxe or \
             redfish-virtual-media for node {id}"
        ));
    }
    match source.direct_url() {
        Some(_) => Ok(()),
        None => source.check_servable(node),
    }
}

/// Whether this instance can boot only from files that a conductor serves.
#[must_use]
pub fn must_be_served(node: &NodeRecord) -> bool {
    Source::of(node).is_some_and(|source| {
        source.direct_url().is_none() || BootMethod::of(node) == Some(BootMethod::Network)
    })
}

/// Whether conductors serve the files of a new instance. `by_default` is the configured choice for
/// a BMC that could also fetch the ISO image itself, and `None` if conductors cannot serve ISO
/// images.
#[must_use]
pub fn is_to_be_served(node: &NodeRecord, by_default: Option<bool>) -> bool {
    let is_wanted = || {
        let chosen = node.instance_info.summary_map();
        let chosen = chosen.get("ramdisk_image_download_source");
        let chosen = chosen.and_then(Value::as_str).map(|word| word == "local");
        by_default.is_some_and(|by_default| chosen.unwrap_or(by_default))
    };
    // Many builds of iPXE lack HTTPS, so for them the image comes from a conductor, as in Ironic.
    Source::of(node).is_some_and(|source| {
        source.check_servable(node).is_ok() && (must_be_served(node) || is_wanted())
    })
}

/// The files that conductors serve to a running instance. It has its own copy of the source, so
/// that an edit of `instance_info` does not change the medium from which the machine runs.
#[derive(Clone, Serialize, Deserialize)]
pub struct Served {
    /// The unguessable part of the URLs of the files.
    pub token: String,
    /// The files, as `instance_info` named them at the deployment or adoption.
    pub source: Source,
    /// Whether a conductor has begun to replace the virtual CD. An empty drive then does not mean
    /// that a user has ejected it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_being_replaced: bool,
}

/// Whether two URLs name the same host and port, which a BMC can spell in its own way.
#[must_use]
pub fn is_same_server(first: &str, second: &str) -> bool {
    let first = Url::split(first);
    let second = Url::split(second);
    first
        .host_and_port()
        .0
        .eq_ignore_ascii_case(second.host_and_port().0)
        && first.web_port() == second.web_port()
}

impl Served {
    /// Describes files whose medium is not being replaced.
    #[must_use]
    pub const fn new(token: String, source: Source) -> Self {
        Self {
            token,
            source,
            is_being_replaced: false,
        }
    }

    /// Returns `None` if conductors serve no files for the node's instance.
    #[must_use]
    pub fn of(node: &NodeRecord) -> Option<Self> {
        if node.interfaces.deploy != DeployInterface::Ramdisk {
            return None;
        }
        serde_json::from_value(node.driver_internal_info.to_map().remove(KEY)?).ok()
    }

    /// Stores in `info`, a `driver_internal_info`, that conductors serve `source` under a new
    /// token.
    pub fn begin(info: &mut Map<String, Value>, source: Source, randomness: &Randomness) {
        Self::new(secret(&randomness[..2]), source).store(info);
    }

    /// Stores this value in `info`, a `driver_internal_info`.
    pub fn store(&self, info: &mut Map<String, Value>) {
        info.insert(KEY.to_owned(), json!(self));
    }

    /// Makes the URLs of the instance's files invalid.
    pub fn forget(info: &mut Map<String, Value>) {
        info.remove(KEY);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ids::{NodeId, WallMs};
    use crate::json::Json;
    use crate::mask::{Audience, masked};

    const GLANCE: &str = "d629f6cc-c7a7-4379-b49d-7d8701c2f670";
    const MEDIA: &str = "redfish-virtual-media";

    fn node(boot: &str, info: &Value) -> NodeRecord {
        let mut node = NodeRecord::new(NodeId(uuid::Uuid::nil()), "redfish".into(), WallMs(0));
        (node.interfaces.deploy, node.interfaces.boot) = ("ramdisk".into(), boot.into());
        node.instance_info = Json::from_map(info.as_object().unwrap()).into();
        node
    }

    #[test]
    fn conductors_serve_what_is_configured_or_cannot_be_fetched_otherwise() {
        let web = json!({"boot_iso": "https://h/a.iso"});
        let chosen =
            |word| json!({"boot_iso": "http://h/a", "ramdisk_image_download_source": word});
        let kernel = json!({"kernel": "http://h/k", "ramdisk": "http://h/r"});
        for (boot, info, by_default, expected) in [
            (MEDIA, &web, Some(false), false),
            (MEDIA, &web, Some(true), true),
            (MEDIA, &chosen("local"), Some(false), true),
            (MEDIA, &chosen("local"), None, false),
            (MEDIA, &chosen("http"), Some(true), false),
            (MEDIA, &json!({"boot_iso": "file:///a"}), Some(false), true),
            (MEDIA, &kernel, Some(false), true),
            ("ipxe", &web, Some(false), true),
            (MEDIA, &json!({"image_source": GLANCE}), Some(false), true),
        ] {
            assert_eq!(check(&node(boot, info)), Ok(()), "{info}");
            assert_eq!(
                is_to_be_served(&node(boot, info), by_default),
                expected,
                "{info}"
            );
        }
    }

    #[test]
    fn no_url_or_file_is_served_that_a_project_may_have_set() {
        let leased = |info: Value| {
            let mut node = node("ipxe", &info);
            node.lessee = Some("blue".into());
            node
        };
        let web = leased(json!({"boot_iso": "http://h/a.iso"}));
        assert_eq!(check(&web), Ok(()), "the machine fetches it itself");
        assert!(!is_to_be_served(&web, Some(true)));
        for info in [
            json!({"boot_iso": "file:///a"}),
            json!({"kernel": GLANCE, "ramdisk": "http://h/r"}),
        ] {
            let error = check(&leased(info)).unwrap_err();
            assert!(error.contains("an operator has to set it"), "{error}");
        }
        assert!(is_to_be_served(
            &leased(json!({ "boot_iso": GLANCE })),
            Some(true)
        ));
    }

    #[test]
    fn a_running_instance_keeps_its_files_and_shows_neither_them_nor_their_token() {
        let mut running = node(MEDIA, &json!({"boot_iso": "http://h/next.iso"}));
        let (first, mut info) = (Source::Iso("http://h/first.iso".into()), Map::new());
        Served::begin(&mut info, first.clone(), &[7; 6]);
        running.driver_internal_info = Json::from_map(&info);
        assert!(Served::of(&running).is_some_and(|served| served.source == first));
        let shown = masked(&running.driver_internal_info, Audience::Automation);
        assert_eq!(shown, json!({ KEY: "******" }));
    }
}
