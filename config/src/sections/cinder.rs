//! `[cinder]`: the block storage service, which gives machines access to volumes.

use super::login::login_section;
use crate::option::kinds::Seconds;
use crate::option::raw::Nothing;
use baton_model::secret::Secret;
use std::path::PathBuf;

login_section! {
    /// The block storage service (Cinder), for nodes with the storage interface `cinder`. Without
    /// credentials in this section, baton uses those of `[nova]`, and finds Cinder in the same
    /// Keystone catalog.
    pub struct CinderSection in "cinder";
    fixed because "the client of Cinder is created when the conductor starts";
    service "block-storage";

    /// Authentication method: `password` (or `v3password`), `v3applicationcredential`, `v3token`,
    /// or `none` together with `endpoint_override`. Unset: the credentials of `[nova]`.
    auth_type: Option<String> = Nothing;
}
