//! Metrics for the conductor's host: certificate expiry, free disk space, memory and open files.

#![cfg_attr(
    check_file_calls,
    expect(clippy::disallowed_methods, reason = "runs on a blocking thread")
)]

use super::scrape::on_scrape;
use baton_config::Config;
use baton_config::resources;
use baton_config::tls::{certificates, private_key};
use prometheus_client::registry::Registry;
use rustls::client::verify_server_cert_signed_by_trust_anchor as verify;
use rustls::pki_types::UnixTime;
use rustls::server::ParsedCertificate;
use rustls::{CertificateError, Error, RootCertStore};
use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// Returns a function that tells when the first of the certificates in use expires, in Unix
/// seconds.
pub fn certificate_expiry(config: &Config) -> impl Fn() -> Option<u64> + use<> {
    let (cluster, api, admin) = (&config.cluster, &config.api, &config.admin);
    let (deploy, no_key) = (&config.deploy, &None);
    let pairs = [
        (&cluster.cert_file, &cluster.key_file),
        (&cluster.ca_file, no_key),
        (&api.cert_file, &api.key_file),
        (&admin.cert_file, &admin.key_file),
        (&deploy.cert_file, &deploy.key_file),
    ];
    let pairs = pairs.into_iter().filter_map(|(file, key)| {
        let in_use = AtomicU64::new(expiry(file.as_ref()?)?);
        Some((file.clone()?, key.clone(), in_use))
    });
    let pairs = Vec::from_iter(pairs);
    move || {
        // Renewed certificates are loaded at runtime, so the files are read at each call. One
        // that does not fit its key is not loaded, and the former one stays in use.
        let in_use = pairs.iter().map(|(file, key, in_use)| {
            let fits = key.as_ref().is_none_or(|key| has_key(file, key));
            if let Some(renewed) = expiry(file).filter(|_| fits) {
                in_use.store(renewed, Ordering::Relaxed);
            }
            in_use.load(Ordering::Relaxed)
        });
        in_use.min()
    }
}

/// Registers the host metrics.
pub fn register_host_metrics(registry: &mut Registry, config: &Config) {
    let (expiry, data) = (certificate_expiry(config), config.cluster.data_dir.clone());
    on_scrape(registry, move |out| {
        let first = expiry();
        let disk = rustix::fs::statvfs(&data).ok();
        let free = disk.map(|disk| disk.f_bavail.saturating_mul(disk.f_frsize));
        let help = "Earliest expiry time of this conductor's certificates";
        out.optional_gauge("baton_certificate_expiry_timestamp_seconds", help, first)?;
        let help = "Free space on the disk of the data directory";
        out.optional_gauge("baton_disk_available_bytes", help, free)?;
        let help = "Resident memory of this conductor";
        out.optional_gauge("baton_memory_bytes", help, resources::resident_bytes())?;
        let help = "Memory that the host, the cgroup and the ulimits allow this conductor";
        out.gauge("baton_memory_limit_bytes", help, resources::memory_bytes())?;
        let help = "Open file descriptors of this conductor";
        out.optional_gauge("baton_open_files", help, resources::open_files())?;
        let help = "Limit of open file descriptors of this conductor";
        out.optional_gauge(
            "baton_open_files_limit",
            help,
            resources::open_files_limit(),
        )
    });
}

fn has_key(file: &Path, key: &Path) -> bool {
    let pair = certificates(file).ok().zip(private_key(key).ok());
    let server = baton_config::tls::server_builder(rustls::DEFAULT_VERSIONS).with_no_client_auth();
    pair.is_some_and(|(chain, key)| server.with_single_cert(chain, key).is_ok())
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
        config.admin.cert_file = issue("admin", 2055, IsCa::NoCa);
        config.admin.key_file = Some(dir.path().join("another key"));
        let key = KeyPair::generate().unwrap().serialize_pem();
        std::fs::write(dir.path().join("another key"), key).unwrap();
        let mut registry = Registry::default();
        register_host_metrics(&mut registry, &config);
        let assert_contains = |wanted: &str| {
            let mut text = String::new();
            prometheus_client::encoding::text::encode(&mut text, &registry).unwrap();
            assert!(text.contains(wanted), "{text}");
        };
        assert_contains("\nbaton_disk_available_bytes ");
        assert_contains("\nbaton_memory_bytes ");
        assert_contains("\nbaton_open_files ");
        assert_contains("_seconds 1893456000");
        issue("api", 2050, IsCa::NoCa);
        assert_contains("_seconds 2208988800");
        issue("ca", 2060, IsCa::Ca(BasicConstraints::Unconstrained));
        assert_contains("_seconds 2524608000");
        // A certificate that does not fit its key is not loaded.
        issue("api", 2070, IsCa::NoCa);
        issue("admin", 2070, IsCa::NoCa);
        assert_contains("_seconds 2682374400");
    }
}
