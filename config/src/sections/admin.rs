//! `[admin]`: the admin endpoint.

use crate::option::raw::Nothing;
use crate::option::section::section;
use crate::tls::scheme;
use baton_model::secret::Secret;
use std::net::SocketAddr;
use std::path::PathBuf;

section! {
    /// The admin endpoint: dashboard, metrics, cluster members and locks. It is for operators only.
    pub struct AdminSection in "admin";
    fixed because "the listener is opened when the conductor starts";

    /// Address and port to listen on. Port 0 selects a free port.
    listen: SocketAddr = "127.0.0.1:6386", ours;
    /// Password that every request except `/healthz` and `/readyz` must contain, as
    /// `Authorization: Bearer` or as the HTTP Basic password with any user name. Required if
    /// `listen` is not a loopback address. `baton cluster` also reads this option; set
    /// `BATON__ADMIN__TOKEN` to keep the password out of the file. A user's token works too.
    /// Unset: the conductor generates a token and stores it in its data directory, where `baton`
    /// commands on the same machine find it. Backups need that token. Requests that change
    /// something need it or a login, unless `auth_strategy` is `noauth`.
    token: Option<Secret<String>> = Nothing, ours;
    /// Remove this option. If the API needs a login, so does each change through this endpoint.
    require_login: bool = false, ours, planned;
    /// Also serve the admin API and the dashboard on the port of the API, for `baton login`. Every
    /// request there needs a login, so this has no effect if `auth_strategy` is `noauth`.
    on_api_port: bool = false, ours;
    /// Without a terminal, `baton` commands that would ask for confirmation need `--yes`. Otherwise
    /// `deploy`, `baseline`, `power`, `password rotate` and `corrections` warn, and act. The
    /// command reads this option, and not the conductor.
    require_yes: bool = false, ours;
    /// Certificate chain of the listener, PEM. Together with `key_file` it enables TLS. baton loads
    /// a renewed file within seconds. The certificate of `[cluster]` can be used here too.
    cert_file: Option<PathBuf> = Nothing, ours;
    /// Private key of the listener, PEM.
    key_file: Option<PathBuf> = Nothing, ours;
    /// CA certificates that `baton cluster` trusts when it connects to the admin endpoint, PEM.
    /// Unset: those in `cert_file`.
    ca_file: Option<PathBuf> = Nothing, ours;
    /// Allow HTTP without TLS although `listen` is not a loopback address. Anyone who can read the
    /// traffic on that network can then read the token.
    allow_plain_http: bool = false, ours;
}

impl AdminSection {
    /// The option `token`, unless it is empty.
    #[must_use]
    pub fn configured_token(&self) -> Option<Secret<String>> {
        self.token
            .clone()
            .filter(|token| !token.expose().is_empty())
    }

    /// The endpoint as a URL. The host is `0.0.0.0` or `[::]` if the endpoint listens on all
    /// addresses.
    #[must_use]
    pub fn url(&self) -> String {
        format!("{}://{}", scheme(self.cert_file.is_some()), self.listen)
    }
}
