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
}
