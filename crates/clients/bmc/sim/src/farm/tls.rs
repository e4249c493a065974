//! Certificates of the simulated Redfish services. One CA is created at the start, and its
//! certificate is written to a file for `redfish_verify_ca`. The CA signs server certificates for
//! `localhost` and the addresses served.
//!
//! One certificate cannot list thousands of addresses. So if each BMC has its own address, each
//! block of [`BLOCK`] addresses gets its own certificate, created at the first connection to the
//! block. All blocks share one private key and one key for TLS session tickets, so TLS sessions
//! resume even across blocks.

use super::FarmError;
use super::config::{FarmConfig, Layout};
use crate::certificate::self_signed;
use rcgen::{
    BasicConstraints, CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair,
    KeyUsagePurpose,
};
use rustls::ServerConfig;
use rustls::crypto::ring;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, PrivatePkcs8KeyDer};
use rustls::server::ProducesTickets;
use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::sync::{Arc, Mutex, PoisonError};

/// Number of IP addresses that one certificate lists. With 64 addresses a certificate is about 0.8
/// KiB, and 50,000 BMCs need 782 certificates.
const BLOCK: u32 = 64;

/// A certificate authority, and the key of the server certificates that it signs.
struct Authority {
    issuer: Issuer<'static, KeyPair>,
    pem: String,
    server_key: KeyPair,
}

/// The certificates and TLS server configurations of all simulated BMCs.
pub(super) struct Tls {
    authority: Authority,
    tickets: Arc<dyn ProducesTickets>,
    /// The address of the first BMC, if each BMC has its own address. `blocks` then holds a TLS
    /// configuration for each block of addresses.
    first: Option<Ipv4Addr>,
    /// Whether each block is one BMC, with a self-signed certificate.
    is_self_signed: bool,
    blocks: Mutex<BTreeMap<u32, Arc<ServerConfig>>>,
    common: Arc<ServerConfig>,
    /// A configuration with a certificate from another CA, for the injected fault
    /// `ChangedCertificate`.
    foreign: Arc<ServerConfig>,
}

impl Tls {
    pub(super) fn new(config: &FarmConfig) -> Result<Self, FarmError> {
        let authority = Authority::new("baton simulated BMCs")?;
        if let Some(path) = &config.ca_file {
            std::fs::write(path, &authority.pem).map_err(|source| FarmError::CaFile {
                path: path.clone(),
                source,
            })?;
        }
        let tickets = ring::Ticketer::new().map_err(certificate)?;
        let (first, listener) = match config.redfish_layout {
            Layout::Addresses { first, .. } => (Some(first), None),
            Layout::Ports { address, .. } => (None, Some(address)),
            Layout::Paths { at } => (None, Some(at.ip())),
        };
        let mut names = vec!["localhost".into(), "127.0.0.1".into(), "::1".into()];
        names.extend(listener.map(|address| address.to_string()));
        names.sort();
        names.dedup();
        let common = authority.server(names.clone(), &tickets)?;
        let stranger = Authority::new("somebody else's BMCs")?;
        let foreign = stranger.server(names, &ring::Ticketer::new().map_err(certificate)?)?;
        Ok(Self {
            authority,
            tickets,
            first,
            is_self_signed: config.self_signed,
            blocks: Mutex::new(BTreeMap::new()),
            common,
            foreign,
        })
    }

    pub(super) fn ca_pem(&self) -> &str {
        &self.authority.pem
    }

    /// Returns the TLS configuration of the `ordinal`th Redfish BMC, or the common configuration if
    /// `ordinal` is `None`.
    pub(super) fn server(&self, ordinal: Option<u32>) -> Result<Arc<ServerConfig>, FarmError> {
        let (Some(first), Some(ordinal)) = (self.first, ordinal) else {
            return Ok(Arc::clone(&self.common));
        };
        let size = if self.is_self_signed { 1 } else { BLOCK };
        let block = ordinal / size;
        let mut blocks = self.blocks.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(config) = blocks.get(&block) {
            return Ok(Arc::clone(config));
        }
        let start = first.to_bits().saturating_add(block * size);
        let config = if self.is_self_signed {
            let made = self_signed("simulated BMC", Ipv4Addr::from_bits(start).into());
            made.map_err(certificate)?.0
        } else {
            let addresses = (start..start.saturating_add(BLOCK)).map(Ipv4Addr::from_bits);
            let mut names = vec!["localhost".to_owned()];
            names.extend(addresses.map(|address| address.to_string()));
            self.authority.server(names, &self.tickets)?
        };
        blocks.insert(block, Arc::clone(&config));
        Ok(config)
    }

    /// Returns a configuration whose certificate is from a CA that clients do not trust.
    pub(super) fn foreign(&self) -> Arc<ServerConfig> {
        Arc::clone(&self.foreign)
    }
}

impl Authority {
    fn new(name: &str) -> Result<Self, FarmError> {
        let key = KeyPair::generate().map_err(certificate)?;
        let mut params = CertificateParams::default();
        params.distinguished_name.push(DnType::CommonName, name);
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
        let pem = params.self_signed(&key).map_err(certificate)?.pem();
        Ok(Self {
            issuer: Issuer::new(params, key),
            pem,
            server_key: KeyPair::generate().map_err(certificate)?,
        })
    }

    fn server(
        &self,
        names: Vec<String>,
        tickets: &Arc<dyn ProducesTickets>,
    ) -> Result<Arc<ServerConfig>, FarmError> {
        let mut params = CertificateParams::new(names).map_err(certificate)?;
        params
            .distinguished_name
            .push(DnType::CommonName, "simulated BMC");
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth];
        let leaf = params
            .signed_by(&self.server_key, &self.issuer)
            .map_err(certificate)?;
        let chain: Vec<CertificateDer<'static>> = vec![leaf.der().clone()];
        let key = PrivateKeyDer::Pkcs8(PrivatePkcs8KeyDer::from(self.server_key.serialize_der()));
        let mut config = baton_config::tls::server_builder(rustls::DEFAULT_VERSIONS)
            .with_no_client_auth()
            .with_single_cert(chain, key)
            .map_err(certificate)?;
        config.ticketer = Arc::clone(tickets);
        config.send_tls13_tickets = 1;
        config.alpn_protocols = vec![b"http/1.1".to_vec()];
        Ok(Arc::new(config))
    }
}

fn certificate(error: impl std::fmt::Display) -> FarmError {
    FarmError::Certificate(error.to_string())
}
