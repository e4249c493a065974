//! TLS of the listeners. The certificate is reloaded at runtime when its files are renewed.

use baton_config::reloading::Reloading;
use baton_config::tls::{CertificateError, certificates, private_key};
use baton_model::driver::redfish::TlsMinimum;
use rustls::ServerConfig;
use rustls::version::{TLS12, TLS13};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use tokio_rustls::TlsAcceptor;

/// The certificate of a listener.
#[derive(Debug)]
pub struct Certificate {
    config: Reloading<Arc<ServerConfig>>,
}

impl Certificate {
    /// Reads chain and key, both PEM.
    ///
    /// # Errors
    /// [`CertificateError`].
    pub fn load(chain: PathBuf, key: PathBuf) -> Result<Self, CertificateError> {
        Self::load_with_minimum(chain, key, TlsMinimum::V1_2)
    }

    /// Like `load`, for a listener that refuses TLS versions below `minimum`.
    pub(crate) fn load_with_minimum(
        chain: PathBuf,
        key: PathBuf,
        minimum: TlsMinimum,
    ) -> Result<Self, CertificateError> {
        let files = vec![chain.clone(), key.clone()];
        let config = Reloading::logged(files, move || read(&chain, &key, minimum))?;
        Ok(Self { config })
    }

    /// Returns an acceptor with the current certificate. If renewed files are unusable, the
    /// previous certificate stays in use.
    pub(crate) fn acceptor(&self) -> TlsAcceptor {
        TlsAcceptor::from(self.config.current())
    }
}

#[cfg_attr(
    check_file_calls,
    expect(clippy::disallowed_methods, reason = "has a thread of its own")
)]
fn read(
    chain: &Path,
    key: &Path,
    minimum: TlsMinimum,
) -> Result<Arc<ServerConfig>, CertificateError> {
    let versions: &[_] = match minimum {
        TlsMinimum::V1_2 => &[&TLS13, &TLS12],
        TlsMinimum::V1_3 => &[&TLS13],
    };
    let mut config = baton_config::tls::server_builder(versions)
        .with_no_client_auth()
        .with_single_cert(certificates(chain)?, private_key(key)?)
        .map_err(|error| CertificateError::unusable(chain, error))?;
    config.alpn_protocols = vec![b"http/1.1".to_vec()];
    Ok(Arc::new(config))
}
