//! Self-signed certificates, which a new BMC and a starting deploy agent create for themselves.

use rcgen::{CertificateParams, DnType, KeyPair};
use rustls::ServerConfig;
use rustls::pki_types::PrivateKeyDer;
use std::net::IpAddr;
use std::sync::Arc;

/// Creates a key and a certificate for `address`. Returns the configuration of a server that uses
/// them, and the certificate in PEM.
pub(crate) fn self_signed(
    common_name: &str,
    address: IpAddr,
) -> Result<(Arc<ServerConfig>, String), Box<dyn std::error::Error + Send + Sync>> {
    let key = KeyPair::generate()?;
    let mut params = CertificateParams::new([address.to_string()])?;
    params
        .distinguished_name
        .push(DnType::CommonName, common_name);
    let certificate = params.self_signed(&key)?;
    let key = PrivateKeyDer::Pkcs8(key.serialize_der().into());
    let config = baton_config::tls::server_builder(rustls::DEFAULT_VERSIONS)
        .with_no_client_auth()
        .with_single_cert(vec![certificate.der().clone()], key)?;
    Ok((Arc::new(config), certificate.pem()))
}
