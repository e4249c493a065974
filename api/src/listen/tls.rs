//! TLS of the listeners. The certificate is reloaded at runtime when its files are renewed.

use baton_config::tls::{CertificateError, certificates, private_key};
use baton_model::driver::redfish::TlsMinimum;
use rustls::ServerConfig;
use rustls::version::{TLS12, TLS13};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, SystemTime};
use tokio::time::Instant;
use tokio_rustls::TlsAcceptor;

/// Minimum interval between two checks of the certificate files' modification times. A check is
/// made only when a new connection arrives.
const FILE_CHECK_INTERVAL: Duration = Duration::from_secs(2);

/// The certificate of a listener.
#[derive(Debug)]
pub struct Certificate {
    chain: PathBuf,
    key: PathBuf,
    minimum: TlsMinimum,
    current: Mutex<Current>,
}

struct Current {
    config: Arc<ServerConfig>,
    stamp: Option<Stamp>,
    checked_at: Instant,
}

impl std::fmt::Debug for Current {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Current")
            .field("stamp", &self.stamp)
            .finish_non_exhaustive()
    }
}

/// The modification times of chain and key.
type Stamp = [SystemTime; 2];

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
        let current = Current {
            stamp: stamp(&chain, &key),
            config: read(&chain, &key, minimum)?,
            checked_at: Instant::now(),
        };
        Ok(Self {
            chain,
            key,
            minimum,
            current: Mutex::new(current),
        })
    }

    /// Returns an acceptor with the current certificate. If renewed files are unusable, the
    /// previous certificate stays in use.
    pub(crate) fn acceptor(&self) -> TlsAcceptor {
        let mut current = self.current.lock().unwrap_or_else(PoisonError::into_inner);
        let now = Instant::now();
        if now.duration_since(current.checked_at) >= FILE_CHECK_INTERVAL {
            current.checked_at = now;
            let stamp = stamp(&self.chain, &self.key);
            if stamp.is_some() && stamp != current.stamp {
                match read(&self.chain, &self.key, self.minimum) {
                    Ok(config) => {
                        current.config = config;
                        tracing::info!(file = %self.chain.display(), "loaded a renewed certificate");
                    }
                    Err(error) => tracing::warn!(
                        file = %self.chain.display(),
                        error = &error as &dyn std::error::Error,
                        "could not load the renewed certificate; still using the old one"
                    ),
                }
                current.stamp = stamp;
            }
        }
        TlsAcceptor::from(Arc::clone(&current.config))
    }
}

fn stamp(chain: &Path, key: &Path) -> Option<Stamp> {
    let at = |path: &Path| std::fs::metadata(path).and_then(|meta| meta.modified());
    Some([at(chain).ok()?, at(key).ok()?])
}

fn read(
    chain: &Path,
    key: &Path,
    minimum: TlsMinimum,
) -> Result<Arc<ServerConfig>, CertificateError> {
    let versions: &[_] = match minimum {
        TlsMinimum::V1_2 => &[&TLS13, &TLS12],
        TlsMinimum::V1_3 => &[&TLS13],
    };
    let mut config = ServerConfig::builder_with_protocol_versions(versions)
        .with_no_client_auth()
        .with_single_cert(certificates(chain)?, private_key(key)?)
        .map_err(|error| CertificateError::unusable(chain, error))?;
    config.alpn_protocols = vec![b"http/1.1".to_vec()];
    Ok(Arc::new(config))
}
