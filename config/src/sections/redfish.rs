//! `[redfish]`: the Redfish client.

use crate::option::choice::choice;
use crate::option::kinds::Seconds;
use crate::option::raw::Nothing;
use crate::option::section::section;
use baton_model::driver::redfish::{RedfishAuth, TlsMinimum};
use std::path::PathBuf;

choice!(impl RedfishAuth { Auto = "auto", Session = "session", Basic = "basic", });
choice!(impl TlsMinimum { V1_2 = "1.2", V1_3 = "1.3", });

section! {
    /// Redfish over HTTPS.
    pub struct RedfishSection in "redfish";
    fixed because "the Redfish client is created when the conductor starts";

    /// Authentication method for nodes without `redfish_auth_type` in `driver_info`. `auto` uses a
    /// Redfish session, and falls back to HTTP Basic if the BMC cannot open another session.
    auth_type: RedfishAuth = "auto";
    /// Timeout for opening a connection.
    connect_timeout: Seconds = 30, live, range(1, 600);
    /// Maximum number of open connections to BMCs. With Ironic's default of 1000, a fleet of more
    /// than 1000 machines needs a new login for every read. Regardless of this option, baton uses
    /// at most half of its open file limit (`LimitNOFILE`, `ulimit -n`) for these connections.
    connection_cache_size: u32 = 100_000, range(1, 1_000_000);
    /// Keep a stream of server-sent events open to each BMC that offers one, and read the power
    /// state at each event.
    event_streams: bool = true, ours;
    /// Maximum number of event streams of this conductor. Each is a connection, and streams get at
    /// most half of the connections that `connection_cache_size` and the open file limit allow.
    event_streams_max: u32 = 10_000, ours, range(1, 500_000);
    /// HTTPS URL under which BMCs reach `[deploy] tls_listen` of this or any other conductor. If
    /// set, baton creates an event subscription on each BMC from which it has no stream.
    event_url: Option<String> = Nothing, ours;
    /// CA certificates (PEM file or directory) for nodes whose `redfish_verify_ca` is true or
    /// unset. Unset: the public CAs.
    verify_ca: Option<PathBuf> = Nothing;
    /// Minimum TLS version. Unset: 1.2. Only a node can allow 1.1, with
    /// `redfish_tls_minimum_version` in its `driver_info`.
    tls_minimum_version: Option<TlsMinimum> = Nothing;
    /// How many times baton tries to set the boot device while the BMC is busy, for example during
    /// the power-on self-test.
    post_boot_retry_attempts: u32 = 6, live, range(1, 100);
    /// Delay before the first retry of setting the boot device. Later retries wait longer, up to
    /// six times this value.
    post_boot_retry_delay: Seconds = 5, live, range(1, 300);
    /// When a node is verified, set the clock of its BMC if it is wrong by more than a second.
    enable_verify_bmc_clock: bool = false, live;
    /// How long to wait for a change of the boot mode.
    boot_mode_config_timeout: Seconds = 900, live, max(86_400), planned;
}
