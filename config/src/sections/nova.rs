//! `[nova]`: the Nova service, which baton tells about power changes of instances (power events).

use super::login::login_section;
use crate::option::kinds::Seconds;
use crate::option::raw::Nothing;
use baton_model::secret::Secret;
use std::path::PathBuf;

login_section! {
    /// The Nova service. baton sends it a power event when the power state of a node with an
    /// instance changes.
    pub struct NovaSection in "nova";
    fixed because "the Nova client is created when the conductor starts";
    service "compute";

    /// Send power events to Nova. If this is set to false, events that are already queued are still
    /// sent.
    send_power_notifications: bool = true, live;
    /// Authentication method: `password` (or `v3password`), `v3applicationcredential`, `v3token`,
    /// or `none` together with `endpoint_override`. Unset: there is no Nova service, and baton
    /// sends no events.
    auth_type: Option<String> = Nothing;
}
