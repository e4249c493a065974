//! `[keystone_authtoken]` and `[oslo_policy]`: how the tokens of API users are validated, and what
//! those users are allowed to do.

use crate::option::kinds::Seconds;
use crate::option::raw::Nothing;
use crate::option::section::section;
use std::path::PathBuf;

section! {
    /// The Keystone service that checks the tokens of API users, with `DEFAULT.auth_strategy` =
    /// `keystone`. baton needs no account in it.
    pub struct KeystoneSection in "keystone_authtoken";
    fixed because "the Keystone client is created when the conductor starts";

    /// URL of Keystone.
    auth_url: Option<String> = Nothing;
    /// Public URL of Keystone. baton gives it to API users in the response to a request without a
    /// valid token. Unset: `auth_url`.
    www_authenticate_uri: Option<String> = Nothing;
    /// How long baton caches a validated token. A revoked token stays valid for at most this time.
    token_cache_time: Seconds = 300, max(3600);
    /// CA certificates, PEM. Unset: the system's trust store.
    cafile: Option<PathBuf> = Nothing;
    /// Do not verify the certificate of Keystone.
    insecure: bool = false;
}

section! {
    /// What API users may do, with `DEFAULT.auth_strategy` = `keystone`.
    pub struct PolicySection in "oslo_policy";
    fixed because "the rules are read when the conductor starts";

    /// YAML file with policy rules that override Ironic's default rules, in the same format as for
    /// Ironic. Unset: the default rules.
    policy_file: Option<PathBuf> = Nothing;
    /// Whatever the rules say, deny domain-scoped tokens everything, and project-scoped tokens the
    /// actions on chassis, drivers and events, and changing the owner of a deployed node. Ironic
    /// always does.
    enforce_scope: bool = false, ours;
}
