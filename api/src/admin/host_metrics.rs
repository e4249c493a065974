//! Metrics for the conductor's host: certificate expiry and free disk space.

use super::scrape::on_scrape;
use baton_config::Config;
use baton_config::tls::certificates;
use prometheus_client::registry::Registry;
use rustls::client::verify_server_cert_signed_by_trust_anchor as verify;
use rustls::pki_types::UnixTime;
use rustls::server::ParsedCertificate;
use rustls::{CertificateError, Error, RootCertStore};
use std::path::Path;
use std::time::Duration;

/// Registers the host metrics.
pub fn register_host_metrics(registry: &mut Registry, config: &Config) {
    let (cluster, api, admin) = (&config.cluster, &config.api, &config.admin);
    // Renewed certificates are loaded at runtime, so the files are read at each scrape.
    let files = [
        &cluster.cert_file,
        &cluster.ca_file,
        &api.cert_file,
        &admin.cert_file,
    ];
    let files = Vec::from_iter(files.into_iter().flatten().cloned());
    let data = cluster.data_dir.clone();
    on_scrape(registry, move |out| {
        let first = files.iter().filter_map(|file| expiry(file)).min();
        let disk = rustix::fs::statvfs(&data).ok();
        let free = disk.map(|disk| disk.f_bavail.saturating_mul(disk.f_frsize));
        let help = "Earliest expiry time of this conductor's certificates";
        out.optional_gauge("baton_certificate_expiry_timestamp_seconds", help, first)?;
        let help = "Free space on the disk of the data directory";
        out.optional_gauge("baton_disk_available_bytes", help, free)
    });
}

/// Returns the expiry time of the first certificate in a file, in Unix seconds. rustls exposes this
/// time only in the error for an expired certificate, so the function verifies the certificate at a
/// time in the far future.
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
        issue("ca", 2060, IsCa::Ca(BasicConstraints::Unconstrained));
        assert_contains("_seconds 2524608000");
    }
}
