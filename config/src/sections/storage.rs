//! `[swift]`, `[s3]` and `[oci]`: object stores for logs and config drives, and registries with
//! images.

use super::login::login_section;
use crate::option::kinds::{Seconds, VerifyCa};
use crate::option::raw::Nothing;
use crate::option::section::section;
use baton_model::secret::Secret;
use std::path::PathBuf;

login_section! {
    /// The object store of OpenStack (Swift), for logs of deploy agents and for config drives.
    /// Without credentials in this section, baton uses those of `[nova]`, and finds Swift in the
    /// same Keystone catalog.
    pub struct SwiftSection in "swift";
    fixed because "the client of Swift is created when the conductor starts";
    service "object-store";

    /// Authentication method: `password` (or `v3password`), `v3applicationcredential`, `v3token`,
    /// or `none` together with `endpoint_override`. Unset: the credentials of `[nova]`.
    auth_type: Option<String> = Nothing;
}

section! {
    /// An object store with the S3 API, for logs of deploy agents and for config drives.
    pub struct S3Section in "s3";
    fixed because "the client of the store is created when the conductor starts";

    /// URL of an existing bucket: `https://host/bucket` or `https://bucket.host`. The options that
    /// name a Swift container, such as `agent.deploy_logs_swift_container`, then name a folder (key
    /// prefix) in this bucket.
    bucket_url: Option<String> = Nothing, ours;
    /// Region of the bucket.
    region_name: String = "us-east-1", ours;
    /// Id of an access key that may write and read objects in the bucket.
    access_key_id: Option<String> = Nothing, ours;
    /// Secret of the access key.
    secret_access_key: Option<Secret<String>> = Nothing, ours;
    /// CA certificates, PEM.
    cafile: Option<PathBuf> = Nothing, ours;
}

section! {
    /// Container registries, from which images with `oci://` URLs are deployed.
    pub struct OciSection in "oci";
    fixed because "the client of the registries is created when the conductor starts";

    /// File with registry credentials, as `podman login` and `docker login` write it. They are used
    /// for all nodes without an `image_pull_secret`, with one exception: with the deploy interface
    /// `bootc`, a node that has an owner gets no credentials from this file, because the owner
    /// could read them. baton reads the file each time it needs credentials.
    authentication_config: Option<PathBuf> = Nothing;
    /// Use HTTP if TLS with a registry fails. Credentials and images can then be read and modified
    /// in transit.
    permit_fallback_to_http_transport: bool = false;
    /// Path of a PEM file with CA certificates, `true` for those of the system, or `false` to
    /// accept every certificate. Unset: `DEFAULT.webserver_verify_ca`.
    verify_ca: Option<VerifyCa> = Nothing;
}
