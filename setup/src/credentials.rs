//! Creates the certificates, the first API user, and the `clouds.yaml` with that user's password.

use crate::files::{self, Readers, report};
use crate::layout::Layout;
use crate::site::{Conductor, Site};
use anyhow::{Context as _, ensure};
use baton_cluster::peer::certs::{self, CertsRequest};
use baton_config::Config;
use baton_model::ids::WallMs;
use rand::distr::{Alphanumeric, SampleString as _};
use std::fs;
use std::path::{Path, PathBuf};

/// 24 letters and digits have 142 random bits.
const PASSWORD_CHARS: usize = 24;

/// A higher cost would only slow down logins, because nobody can guess a random password.
const BCRYPT_COST: u32 = 8;

/// A certificate and its private key, in PEM format.
pub(super) struct Issued {
    pub(super) certificate: String,
    pub(super) key: String,
}

/// The directory of the certificate authority. Only the caller can read it, not the conductor.
fn authority(layout: &Layout) -> PathBuf {
    layout.etc.join("authority")
}

fn make(dir: &Path, conductor: Option<&Conductor>, now: WallMs) -> anyhow::Result<()> {
    let request = CertsRequest {
        hosts: Vec::from_iter(conductor.map(|conductor| conductor.name.clone())),
        // Clients then need no DNS entry to verify the API.
        shared: Vec::from_iter(conductor.map(|conductor| conductor.address.to_string())),
        dir: dir.to_owned(),
        days: certs::CERTIFICATE_DAYS,
        ca_days: certs::CA_DAYS,
    };
    certs::make(&request, now)?;
    Ok(())
}

/// Checks that this host can issue certificates.
pub(super) fn check_authority(layout: &Layout) -> anyhow::Result<()> {
    let key = authority(layout).join("ca.key");
    ensure!(
        key.exists(),
        "a new certificate needs {}. Put it back, or run `baton setup --invite` on the first conductor \
         and `baton setup --join` here",
        key.display()
    );
    Ok(())
}

/// Issues a new certificate. No copy of its key stays with the authority.
pub(super) fn issue(conductor: &Conductor, layout: &Layout, now: WallMs) -> anyhow::Result<Issued> {
    check_authority(layout)?;
    let dir = authority(layout);
    let [certificate, key] =
        ["pem", "key"].map(|kind| dir.join(format!("{}.{kind}", conductor.name)));
    let clear = || files::remove(&certificate).and_then(|()| files::remove(&key));
    clear()?;
    make(&dir, Some(conductor), now)?;
    let issued = Issued {
        certificate: files::read(&certificate)?,
        key: files::read(&key)?,
    };
    clear()?;
    Ok(issued)
}

/// Creates what is missing of the certificates and the user.
pub(super) fn provide(
    site: &Site,
    config: &Config,
    layout: &Layout,
    now: WallMs,
) -> anyhow::Result<()> {
    let dir = authority(layout);
    if !layout.ca().exists() {
        if !dir.exists() && site.conductors.len() == 1 {
            let draft = dir.with_added_extension("part");
            drop(fs::remove_dir_all(&draft));
            make(&draft, None, now)?;
            fs::rename(&draft, &dir)
                .with_context(|| format!("could not create {}", dir.display()))?;
            report("wrote", &dir);
        }
        check_authority(layout)?;
        write(
            &layout.ca(),
            &files::read(&dir.join("ca.pem"))?,
            Readers::All,
            layout,
        )?;
    }
    if layout.certificate().exists() && layout.key().exists() {
        report("kept", &layout.certificate());
    } else {
        let issued = issue(site.own(), layout, now)?;
        // After an interruption, the old certificate must not stay beside the new key.
        files::remove(&layout.certificate())?;
        write(&layout.key(), &issued.key, Readers::Conductor, layout)?;
        write(
            &layout.certificate(),
            &issued.certificate,
            Readers::All,
            layout,
        )?;
    }
    if layout.users().exists() {
        report("kept", &layout.users());
    } else if config.default.http_basic_auth_user_file == layout.users() {
        let hash = bcrypt::hash(password(site, layout)?, BCRYPT_COST)?;
        write(
            &layout.users(),
            &format!("admin:{hash}\n"),
            Readers::Conductor,
            layout,
        )?;
    }
    Ok(())
}

/// Returns the password in `clouds.yaml`. Without that file, writes one with a new password.
fn password(site: &Site, layout: &Layout) -> anyhow::Result<String> {
    let file = layout.clouds();
    if let Some(text) = files::read_optional(&file)? {
        let value = text
            .lines()
            .find_map(|line| line.trim().strip_prefix("password: "));
        let password = value.and_then(|value| serde_json::from_str(value).ok());
        return password.with_context(|| {
            format!(
                "{} has no password in double quotes; remove the file to get a new one",
                file.display()
            )
        });
    }
    let password = Alphanumeric.sample_string(&mut rand::rng(), PASSWORD_CHARS);
    let text = format!(
        r#"clouds:
  baton:
    auth_type: http_basic
    auth:
      username: admin
      password: "{password}"
      endpoint: {url}
    cacert: "{ca}"
"#,
        url = site.api_url(),
        ca = layout.ca().display(),
    );
    write(&file, &text, Readers::Nobody, layout)?;
    Ok(password)
}

fn write(path: &Path, text: &str, readers: Readers, layout: &Layout) -> anyhow::Result<()> {
    files::write(path, text, readers, layout)?;
    report("wrote", path);
    Ok(())
}
