//! `[api]`: the public listener.

use crate::option::kinds::Seconds;
use crate::option::raw::Nothing;
use crate::option::section::section;
use baton_model::driver::redfish::TlsMinimum;
use std::net::IpAddr;
use std::path::PathBuf;

section! {
    /// The listener of the Bare Metal (Ironic) v1 API.
    pub struct ApiSection in "api";
    fixed because "the listener is opened when the conductor starts";

    /// Address to listen on; in Ironic the default is 0.0.0.0. For an address other than loopback,
    /// either set `DEFAULT.auth_strategy` to `http_basic` or `keystone`, or enable
    /// `authenticating_proxy`.
    host_ip: IpAddr = "127.0.0.1";
    /// Port to listen on. 0 selects a free port.
    port: u16 = 6385;
    /// Certificate chain of the listener, PEM. Together with `key_file` it enables TLS. baton loads
    /// a renewed file within seconds.
    cert_file: Option<PathBuf> = Nothing;
    /// Private key of the listener, PEM.
    key_file: Option<PathBuf> = Nothing;
    /// Minimum TLS version of the listener. In Ironic the default is 1.3.
    server_tls_minimum_version: TlsMinimum = "1.2";
    /// Set this to true only if a proxy authenticates every caller and nobody else can connect to
    /// this listener. It allows `host_ip` to be an address other than loopback while
    /// `DEFAULT.auth_strategy` is `noauth`.
    authenticating_proxy: bool = false, ours;
    /// Base URL of the links in responses. Unset: baton derives it from the request.
    public_endpoint: Option<String> = Nothing, live;
    /// Derive links from the headers `X-Forwarded-Proto` and `X-Forwarded-Host`. The proxy in front
    /// of baton must set or remove these headers in every request. Ironic has this option in
    /// `[oslo_middleware]`.
    enable_proxy_headers_parsing: bool = false, live;
    /// Maximum number of items in one page of a list, and the default if a client does not set
    /// `limit`.
    max_limit: u32 = 1000, live, range(1, 10_000);
    /// Let projects create and delete nodes that they own, as far as the policy rules
    /// `baremetal:node:create:self_owned_node` and `baremetal:node:delete:self_owned_node` allow.
    project_admin_can_manage_own_nodes: bool = true;
    /// Maximum time between two heartbeats of the ramdisk.
    ramdisk_heartbeat_timeout: Seconds = 300, live, min(1);
    /// Accept the deploy agent's lookup request only if the node is in a provision state in which
    /// the agent is expected to run.
    restrict_lookup: bool = true, live;
    /// Deploy steps that requests and their deploy templates must not contain, as `interface.step`.
    disallow_deploy_steps: Vec<String> = ["vendor.send_raw"], live;
    /// Clean steps that requests and their runbooks must not contain. Unlike in Ironic, this option
    /// does not keep automated cleaning from running these steps; for that, see
    /// `conductor.clean_step_priority_override`.
    disallow_clean_steps: Vec<String> = ["vendor.send_raw"], live;
    /// Service steps that requests and their runbooks must not contain.
    disallow_service_steps: Vec<String> = ["vendor.send_raw"], live;
}
