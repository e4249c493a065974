//! Metrics for the conductor's host: certificate expiry and free disk space.

use baton_config::Config;
use baton_config::tls::certificates;
use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, EncodeMetric};
use prometheus_client::metrics::MetricType;
use prometheus_client::metrics::gauge::ConstGauge;
use prometheus_client::registry::Registry;
use rustls::client::verify_server_cert_signed_by_trust_anchor as verify;
use rustls::pki_types::UnixTime;
use rustls::server::ParsedCertificate;
use rustls::{CertificateError, Error, RootCertStore};
use std::fmt;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// Registers the host metrics.
pub fn register_host_metrics(registry: &mut Registry, config: &Config) {
    let cluster = config
        .cluster
        .cert_file
        .iter()
        .chain(&config.cluster.ca_file);
    registry.register_collector(Box::new(Host {
        cluster: cluster.filter_map(|file| expiry(file)).min(),
        listeners: config
            .api
            .cert_file
            .iter()
            .chain(&config.admin.cert_file)
            .cloned()
            .collect(),
        data: config.cluster.data_dir.clone(),
    }));
}

#[derive(Debug)]
struct Host {
    /// Earliest expiry of the cluster certificates, which are read only at startup.
    cluster: Option<u64>,
    /// Certificate files of the listeners, which are reloaded when renewed.
    listeners: Vec<PathBuf>,
    data: PathBuf,
}

/// Returns the expiry time of the first certificate in a file. rustls exposes it only in the error
/// of a verification at a later time.
fn expiry(file: &Path) -> Option<u64> {
    let chain = certificates(file).ok()?;
    let own = ParsedCertificate::try_from(chain.first()?).ok()?;
    let never = UnixTime::since_unix_epoch(Duration::MAX);
    match verify(&own, &RootCertStore::empty(), &[], never, &[]) {
        Err(Error::InvalidCertificate(CertificateError::ExpiredContext { not_after, .. })) => {
            Some(not_after.as_secs())
        }
        _ => None,
    }
}

impl Collector for Host {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> Result<(), fmt::Error> {
        let expiries = self.listeners.iter().filter_map(|file| expiry(file));
        let disk = rustix::fs::statvfs(&self.data).ok();
        for (name, help, number) in [
            (
                "baton_certificate_expiry_timestamp_seconds",
                "Earliest expiry time of this conductor's certificates",
                expiries.chain(self.cluster).min(),
            ),
            (
                "baton_disk_available_bytes",
                "Free space on the disk of the data directory",
                disk.map(|disk| disk.f_bavail.saturating_mul(disk.f_frsize)),
            ),
        ] {
            let metric = encoder.encode_descriptor(name, help, None, MetricType::Gauge)?;
            if let Some(number) = number {
                ConstGauge::new(number).encode(metric)?;
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use rcgen::{BasicConstraints, CertificateParams, IsCa, KeyPair, date_time_ymd};

    #[test]
    fn the_certificate_in_use_that_expires_first_is_told() {
        let dir = tempfile::tempdir().unwrap();
        let issue = |name: &str, year: i32, is_ca: IsCa| {
            let mut params = CertificateParams::default();
            (params.not_after, params.is_ca) = (date_time_ymd(year, 1, 1), is_ca);
            let made = params.self_signed(&KeyPair::generate().unwrap()).unwrap();
            std::fs::write(dir.path().join(name), made.pem()).unwrap();
            Some(dir.path().join(name))
        };
        let mut config = Config::default();
        config.cluster.data_dir = dir.path().into();
        config.cluster.ca_file = issue("ca", 2040, IsCa::Ca(BasicConstraints::Unconstrained));
        config.api.cert_file = issue("api", 2030, IsCa::NoCa);
        let mut registry = Registry::default();
        register_host_metrics(&mut registry, &config);
        let assert_contains = |wanted: &str| {
            let mut text = String::new();
            prometheus_client::encoding::text::encode(&mut text, &registry).unwrap();
            assert!(text.contains(wanted), "{text}");
        };
        assert_contains("\nbaton_disk_available_bytes ");
        assert_contains("_seconds 1893456000");
        issue("api", 2050, IsCa::NoCa);
        assert_contains("_seconds 2208988800");
    }
}
