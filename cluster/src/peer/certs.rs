//! Creates a certificate authority for one cluster, and a certificate for each conductor's host
//! name.
//!
//! Anyone with `ca.key`, the authority's private key, can create a conductor certificate for that
//! cluster. Only this module needs `ca.key`, so a conductor's process must not read it.

#![cfg_attr(
    check_file_calls,
    expect(clippy::disallowed_methods, reason = "is no part of a conductor")
)]

use baton_model::ids::WallMs;
use rcgen::{
    BasicConstraints, CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair,
    KeyUsagePurpose, date_time_ymd,
};
use std::fs::{self, OpenOptions};
use std::io::{self, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};
use std::time::Duration;

const CA_CERTIFICATE: &str = "ca.pem";
const CA_KEY: &str = "ca.key";
const DAY: Duration = Duration::from_secs(86_400);

/// The default validity of a conductor's certificate: five years.
pub const CERTIFICATE_DAYS: u16 = 1825;

/// The default validity of a certificate authority: twenty years.
pub const CA_DAYS: u16 = 7300;

/// The certificates to create.
#[derive(Clone, Debug)]
pub struct CertsRequest {
    /// Host names of the conductors, as set by the option `[DEFAULT] host` of each conductor.
    pub hosts: Vec<String>,
    /// Names and addresses under which clients reach any of the conductors, such as the name of a
    /// load balancer. Every conductor's certificate includes them.
    pub shared: Vec<String>,
    /// The output directory. If it already contains `ca.pem` and `ca.key`, that existing authority
    /// signs the new certificates.
    pub dir: PathBuf,
    /// How many days the conductors' certificates are valid.
    pub days: u16,
    /// How many days a new authority is valid.
    pub ca_days: u16,
}

/// Why certificates were not made.
#[derive(Debug, thiserror::Error)]
pub enum CertsError {
    /// The host name cannot be used as a file name.
    #[error("`{0}` is no host name")]
    Host(String),
    /// A name in `CertsRequest::shared` is also a conductor's host name. Shared names go into every
    /// certificate, so the other conductors could impersonate that conductor.
    #[error("`{0}` is the name of a conductor, which the others must not have too")]
    Shared(String),
    /// The output file already exists.
    #[error("{} already exists; move it away to create a new one", .0.display())]
    Exists(PathBuf),
    /// Only one of `ca.pem` and `ca.key` exists.
    #[error("{} is missing; {remedy}", path.display())]
    Missing {
        /// The file.
        path: PathBuf,
        /// A hint for the operator.
        remedy: &'static str,
    },
    /// An I/O operation failed.
    #[error("could not {attempt} {}", path.display())]
    File {
        /// The operation that failed.
        attempt: &'static str,
        /// The affected file or directory.
        path: PathBuf,
        /// The error from the operating system.
        #[source]
        source: io::Error,
    },
    /// A key or a certificate could not be made or read.
    #[error("could not make the certificates")]
    Certificate(#[from] rcgen::Error),
}

fn file(attempt: &'static str, path: &Path) -> impl FnOnce(io::Error) -> CertsError {
    let path = path.to_owned();
    move |source| CertsError::File {
        attempt,
        path,
        source,
    }
}

/// Creates the certificates, and returns a text that lists the written files.
///
/// # Errors
/// [`CertsError`]; no file is ever replaced.
pub fn make(wanted: &CertsRequest, now: WallMs) -> Result<String, CertsError> {
    let CertsRequest {
        hosts,
        shared,
        dir,
        days,
        ca_days,
    } = wanted;
    let is_host = |name: &&String| hosts.contains(name) || dir.join(format!("{name}.pem")).exists();
    if let Some(name) = shared.iter().find(is_host) {
        return Err(CertsError::Shared(name.clone()));
    }
    fs::create_dir_all(dir).map_err(file("make the directory", dir))?;
    let files = |name: &str| {
        (
            dir.join(format!("{name}.pem")),
            dir.join(format!("{name}.key")),
        )
    };
    for host in hosts {
        if host.contains(['/', '\0']) || host.starts_with('.') {
            return Err(CertsError::Host(host.clone()));
        }
        let (certificate, key) = files(host);
        if let Some(there) = [certificate, key].into_iter().find(|path| path.exists()) {
            return Err(CertsError::Exists(there));
        }
    }
    let mut text = String::new();
    let (certificate, key) = (dir.join(CA_CERTIFICATE), dir.join(CA_KEY));
    let issuer = match (certificate.exists(), key.exists()) {
        (true, true) => read_authority(&key)?,
        (false, false) => {
            text.push_str(&format!(
                "{} and {}: the authority; keep the key off the conductors\n",
                certificate.display(),
                key.display()
            ));
            make_authority(&certificate, &key, now, *ca_days)?
        }
        (true, false) => {
            return Err(CertsError::Missing {
                path: key,
                remedy: "without it nothing can be signed",
            });
        }
        (false, true) => {
            return Err(CertsError::Missing {
                path: certificate,
                remedy: "find the certificate that belongs to the key",
            });
        }
    };
    for host in hosts {
        let (certificate, key) = files(host);
        let pair = KeyPair::generate()?;
        let signed = member(host, shared, now, *days)?.signed_by(&pair, &issuer)?;
        write(&key, &pair.serialize_pem(), true)?;
        write(&certificate, &signed.pem(), false)?;
        text.push_str(&format!(
            "{} and {}: conductor {host}\n",
            certificate.display(),
            key.display()
        ));
    }
    text.push_str(
        "on each conductor: its two files and ca.pem, as `cert_file`, `key_file` and `ca_file` in [cluster]\n",
    );
    Ok(text)
}

/// Sets the validity period. It starts a day before `now`, because the conductors' clocks may lag
/// behind the local clock.
fn validity(params: &mut CertificateParams, now: WallMs, days: u16) {
    let now = date_time_ymd(1970, 1, 1) + Duration::from_millis(now.0);
    params.not_before = now - DAY;
    params.not_after = now + DAY * u32::from(days);
}

/// Returns the certificate parameters of the authority. They depend only on its key `pair`.
fn authority(pair: &KeyPair) -> Result<CertificateParams, CertsError> {
    let mut params = CertificateParams::new(Vec::new())?;
    params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
    // Give each authority a distinct name, derived from its public key. If two clusters'
    // authorities had the same name, a certificate from the other cluster would be reported as
    // having a bad signature instead of an unknown issuer.
    let tail = pair.public_key_raw().iter().rev().take(4);
    let tail: String = tail.map(|byte| format!("{byte:02x}")).collect();
    params
        .distinguished_name
        .push(DnType::CommonName, format!("baton conductors {tail}"));
    Ok(params)
}

fn make_authority(
    certificate: &Path,
    key: &Path,
    now: WallMs,
    days: u16,
) -> Result<Issuer<'static, KeyPair>, CertsError> {
    let pair = KeyPair::generate()?;
    let mut params = authority(&pair)?;
    validity(&mut params, now, days);
    let signed = params.self_signed(&pair)?;
    write(key, &pair.serialize_pem(), true)?;
    write(certificate, &signed.pem(), false)?;
    Ok(Issuer::new(params, pair))
}

fn read_authority(key: &Path) -> Result<Issuer<'static, KeyPair>, CertsError> {
    let text = fs::read_to_string(key).map_err(file("read", key))?;
    let pair = KeyPair::from_pem(&text)?;
    Ok(Issuer::new(authority(&pair)?, pair))
}

fn member(
    host: &str,
    shared: &[String],
    now: WallMs,
    days: u16,
) -> Result<CertificateParams, CertsError> {
    let names = std::iter::once(host.to_owned()).chain(shared.iter().cloned());
    let mut params = CertificateParams::new(names.collect::<Vec<_>>())?;
    params.distinguished_name.push(DnType::CommonName, host);
    params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
    params.extended_key_usages = vec![
        ExtendedKeyUsagePurpose::ServerAuth,
        ExtendedKeyUsagePurpose::ClientAuth,
    ];
    params.use_authority_key_identifier_extension = true;
    validity(&mut params, now, days);
    Ok(params)
}

/// Writes a new file. If `secret` is set, only the file's owner can read it.
fn write(path: &Path, text: &str, secret: bool) -> Result<(), CertsError> {
    OpenOptions::new()
        .write(true)
        .create_new(true)
        .mode(if secret { 0o600 } else { 0o644 })
        .open(path)
        .and_then(|mut file| {
            file.write_all(text.as_bytes())
                .and_then(|()| file.sync_all())
        })
        .map_err(file("write", path))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::peer::tls::{Tls, TlsFiles};
    use std::os::unix::fs::PermissionsExt as _;

    #[test]
    fn an_authority_is_made_once_and_its_certificates_are_usable() {
        let dir = tempfile::tempdir().unwrap();
        let make = |hosts: &[&str]| {
            let wanted = CertsRequest {
                hosts: hosts.iter().map(ToString::to_string).collect(),
                shared: vec!["api.example".to_owned(), "10.0.0.9".to_owned()],
                dir: dir.path().to_owned(),
                days: 30,
                ca_days: 60,
            };
            make(&wanted, WallMs(1_800_000_000_000))
        };
        make(&["c1", "c2.rack2"]).unwrap();
        let authority = fs::read(dir.path().join(CA_CERTIFICATE)).unwrap();
        make(&["c3"]).unwrap();
        assert_eq!(
            fs::read(dir.path().join(CA_CERTIFICATE)).unwrap(),
            authority
        );
        for host in ["c1", "c2.rack2", "c3"] {
            let key = dir.path().join(format!("{host}.key"));
            let mode = fs::metadata(&key).unwrap().permissions().mode();
            assert_eq!(mode & 0o777, 0o600);
            let files = TlsFiles {
                certificate: dir.path().join(format!("{host}.pem")),
                key,
                authority: dir.path().join(CA_CERTIFICATE),
            };
            assert!(Tls::load(&files).is_ok());
        }
        let again = make(&["c1"]).unwrap_err().to_string();
        assert!(again.contains("c1.pem already exists"), "{again}");
        assert!(make(&["../c1"]).is_err());
        assert!(matches!(make(&["api.example"]), Err(CertsError::Shared(_))));
    }
}
