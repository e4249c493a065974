//! `[glance]`: the image service, from which images are deployed by their id or name.

use super::login::login_section;
use crate::option::kinds::Seconds;
use crate::option::raw::Nothing;
use baton_model::secret::Secret;
use std::path::PathBuf;

login_section! {
    /// The image service (Glance). Nova refers to images by their Glance id. Without credentials in
    /// this section, baton uses those of `[nova]`, and finds Glance in the same Keystone catalog.
    pub struct GlanceSection in "glance";
    fixed because "the client of Glance is created when the conductor starts";
    service "image";

    /// Authentication method: `password` (or `v3password`), `v3applicationcredential`, `v3token`,
    /// or `none` together with `endpoint_override`. Unset: the credentials of `[nova]`.
    auth_type: Option<String> = Nothing;
    /// Key for temporary URLs of the Swift account in which Glance stores images; see
    /// `agent.image_download_source`. Unset: the key of the account of `[swift]`.
    swift_temp_url_key: Option<Secret<String>> = Nothing;
    /// How long a temporary URL is valid. baton signs it when the agent begins to write the image.
    swift_temp_url_duration: Seconds = 1200, range(1, 31_536_000);
    /// URL at which machines and conductors reach Swift, without `/v1/ACCOUNT`. For Ceph it usually
    /// ends with `/swift`. Unset: the URL of `[swift]`.
    swift_endpoint_url: Option<String> = Nothing;
    /// Swift account in which Glance stores images, such as `AUTH_a422b2`. Unset: the account of
    /// `[swift]`.
    swift_account: Option<String> = Nothing;
    /// Swift container in which Glance stores images.
    swift_container: String = "glance";
    /// The option of this name in Glance: how many digits of an image's id are appended to the name
    /// of its container.
    swift_store_multiple_containers_seed: usize = 0, range(0, 32);
}
