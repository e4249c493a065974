//! The CA files and the certificates of TLS clients, which are read again when they have changed.

use super::{CertificateError, Trusted, authorities, certificates, private_key};
use crate::reloading::Reloading;
use rustls::SignatureScheme;
use rustls::client::ResolvesClientCert;
use rustls::sign::CertifiedKey;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, Mutex, PoisonError, Weak};

pub(super) type CaFile = Reloading<Arc<Trusted>>;

/// Clients share the thread that watches a file, because each switch has a client.
static CA_FILES: Mutex<BTreeMap<PathBuf, Weak<CaFile>>> = Mutex::new(BTreeMap::new());

pub(super) fn ca_file(path: &Path) -> Result<Arc<CaFile>, CertificateError> {
    let (own, is_reload) = (path.to_owned(), AtomicBool::new(false));
    let load = move || {
        // The first load skips a broken certificate, but a renewed file can be half written.
        if is_reload.swap(true, Relaxed) {
            certificates(&own)?;
        }
        let trusted = Trusted::new(authorities(&own)?);
        Ok(Arc::new(trusted.map_err(|error| {
            CertificateError::unusable(&own, error)
        })?))
    };
    let mut all = CA_FILES.lock().unwrap_or_else(PoisonError::into_inner);
    all.retain(|_, file| file.strong_count() > 0);
    if let Some(file) = all.get(path).and_then(Weak::upgrade) {
        return Ok(file);
    }
    let file = Arc::new(Reloading::logged(vec![path.to_owned()], load)?);
    all.insert(path.to_owned(), Arc::downgrade(&file));
    Ok(file)
}

#[derive(Debug)]
struct ClientCertificate(Reloading<Arc<CertifiedKey>>);

/// Returns the certificate of a client, for `with_client_cert_resolver`.
///
/// # Errors
/// [`CertificateError`] if the files cannot be used.
pub fn client_certificate(
    chain: &Path,
    key: &Path,
) -> Result<Arc<dyn ResolvesClientCert>, CertificateError> {
    let (chain, key) = (chain.to_owned(), key.to_owned());
    let files = vec![chain.clone(), key.clone()];
    let load = move || {
        let provider = super::provider();
        let pair = CertifiedKey::from_der(certificates(&chain)?, private_key(&key)?, &provider);
        Ok(Arc::new(pair.map_err(|error| {
            CertificateError::unusable(&chain, error)
        })?))
    };
    Ok(Arc::new(ClientCertificate(Reloading::logged(files, load)?)))
}

impl ResolvesClientCert for ClientCertificate {
    fn resolve(&self, _: &[&[u8]], _: &[SignatureScheme]) -> Option<Arc<CertifiedKey>> {
        Some(self.0.current())
    }

    fn has_certs(&self) -> bool {
        true
    }
}
