//! Creates the certificates, the first API user, and the `clouds.yaml` with that user's password.

use crate::files::{self, Files, Readers, report};
use crate::layout::{self, Layout};
use crate::site::{Conductor, Site};
use anyhow::{Context as _, ensure};
use baton_cluster::keys::new_key;
use baton_cluster::peer::certs::{self, CertsRequest};
use baton_config::Config;
use baton_model::ids::WallMs;
use rand::distr::{Alphanumeric, SampleString as _};
use serde::{Deserialize, Serialize};
use std::fs;
use std::path::{Path, PathBuf};

/// 24 letters and digits have 142 random bits.
const PASSWORD_CHARS: usize = 24;

/// A higher cost would only slow down logins, because nobody can guess a random password.
const BCRYPT_COST: u32 = 8;

/// A certificate and its private key, in PEM format.
#[derive(Clone, Serialize, Deserialize)]
pub(super) struct Issued {
    pub(super) certificate: String,
    pub(super) key: String,
}

/// The directory of the certificate authority. Only the caller can read it, not the conductor.
pub(super) fn authority(layout: &Layout) -> PathBuf {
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

/// Creates an authority in `dir`, unless that directory exists.
pub(super) fn provide_authority(dir: &Path, now: WallMs) -> anyhow::Result<()> {
    if !dir.exists() {
        let draft = dir.with_added_extension("part");
        drop(fs::remove_dir_all(&draft));
        make(&draft, None, now)?;
        fs::rename(&draft, dir).with_context(|| format!("could not create {}", dir.display()))?;
        report("wrote", dir);
    }
    Ok(())
}

/// Whether this host trusts all these authorities, or has done so before `--rotate-ca`.
pub(super) fn has_ever_trusted(certificates: &str, layout: &Layout) -> anyhow::Result<bool> {
    let former = files::read_optional(&layout.former_cas())?.unwrap_or_default();
    let known = files::read(&layout.ca())? + &former;
    let mut each = certificates.split_inclusive("-----END CERTIFICATE-----");
    Ok(each.all(|one| known.contains(one.trim())))
}

/// Checks that this host can issue certificates.
pub(super) fn check_authority(layout: &Layout) -> anyhow::Result<()> {
    let key = authority(layout).join("ca.key");
    ensure!(
        key.exists(),
        "a new certificate needs {}. Put it back, or run `baton setup --invite` on a conductor that has it \
         and `baton setup --join` here",
        key.display()
    );
    Ok(())
}

/// Returns the certificate authority, if this host has its key.
pub(super) fn export_authority(layout: &Layout) -> anyhow::Result<Option<Issued>> {
    read_authority(&authority(layout))
}

pub(super) fn read_authority(dir: &Path) -> anyhow::Result<Option<Issued>> {
    let read = |name| files::read_optional(&dir.join(name));
    let both = read("ca.pem")?.zip(read("ca.key")?);
    Ok(both.map(|(certificate, key)| Issued { certificate, key }))
}

/// Stores the certificate authority, unless this host has one, or no longer trusts this one.
pub(super) fn import_authority(ca: &Issued, layout: &Layout) -> anyhow::Result<()> {
    let former = files::read_optional(&layout.former_cas())?.unwrap_or_default();
    if check_authority(layout).is_ok() || former.contains(&ca.certificate) {
        return Ok(());
    }
    store_authority(ca, layout)
}

pub(super) fn store_authority(ca: &Issued, layout: &Layout) -> anyhow::Result<()> {
    let dir = authority(layout);
    layout::create_directory(&dir, 0o700, None, None)?;
    for (name, text) in [("ca.pem", &ca.certificate), ("ca.key", &ca.key)] {
        files::write(&dir.join(name), text, Readers::Nobody, layout)?;
    }
    report("wrote", &dir);
    Ok(())
}

/// Makes the first of these keys the one for new backups. Former keys stay, for former backups.
pub(super) fn import_backup_keys(keys: &str, layout: &Layout) -> anyhow::Result<()> {
    let path = layout.backup_key();
    let former = files::read_optional(&path)?.unwrap_or_default();
    let others = former.lines().filter(|line| !keys.contains(line));
    let text: String = keys
        .lines()
        .chain(others)
        .flat_map(|key| [key, "\n"])
        .collect();
    if text != former {
        files::write(&path, &text, Readers::Nobody, layout)?;
        report("wrote", &path);
    }
    Ok(())
}

/// Creates the key for backups, unless it exists.
pub(super) fn provide_backup_key(layout: &Layout) -> anyhow::Result<()> {
    match layout.backup_key().exists() {
        true => Ok(()),
        false => import_backup_keys(&new_key(), layout),
    }
}

/// Gives this conductor a new certificate and key.
pub(super) fn install(
    issued: &Issued,
    files: &mut Files<'_>,
    layout: &Layout,
) -> anyhow::Result<()> {
    // After an interruption, the old certificate must not stay beside the new key.
    files::remove(&layout.certificate())?;
    files.replace(&layout.key(), &issued.key, Readers::Conductor)?;
    files.replace(&layout.certificate(), &issued.certificate, Readers::All)
}

/// Issues a new certificate. No copy of its key stays with the authority.
pub(super) fn issue(conductor: &Conductor, layout: &Layout, now: WallMs) -> anyhow::Result<Issued> {
    check_authority(layout)?;
    issue_by(&authority(layout), conductor, now)
}

/// Like [`issue`], with the authority in `dir`.
pub(super) fn issue_by(dir: &Path, conductor: &Conductor, now: WallMs) -> anyhow::Result<Issued> {
    let [certificate, key] =
        ["pem", "key"].map(|kind| dir.join(format!("{}.{kind}", conductor.name)));
    let clear = || files::remove(&certificate).and_then(|()| files::remove(&key));
    clear()?;
    make(dir, Some(conductor), now)?;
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
    files: &mut Files<'_>,
    renews: bool,
    layout: &Layout,
    now: WallMs,
) -> anyhow::Result<()> {
    let dir = authority(layout);
    if !layout.ca().exists() {
        if site.conductors.len() == 1 {
            provide_authority(&dir, now)?;
        }
        check_authority(layout)?;
        files.update(
            &layout.ca(),
            &files::read(&dir.join("ca.pem"))?,
            Readers::All,
        )?;
    }
    if renews && let Some(ca) = export_authority(layout)? {
        let trusted = config
            .cluster
            .ca_file
            .as_deref()
            .map(files::read)
            .transpose()?;
        ensure!(
            trusted.is_none_or(|trusted| trusted.contains(ca.certificate.trim())),
            "the conductors would refuse a new certificate, because `ca_file` does not have the authority in {}",
            dir.display()
        );
    }
    if !renews && layout.certificate().exists() && layout.key().exists() {
        report("kept", &layout.certificate());
    } else {
        install(&issue(site.own(), layout, now)?, files, layout)?;
    }
    if layout.users().exists() {
        report("kept", &layout.users());
    } else if config.default.http_basic_auth_user_file == layout.users() {
        let hash = bcrypt::hash(password(site, files, layout)?, BCRYPT_COST)?;
        files.update(
            &layout.users(),
            &format!("admin:{hash}\n"),
            Readers::Conductor,
        )?;
    }
    Ok(())
}

/// Returns the password in `clouds.yaml`. Without that file, writes one with a new password.
fn password(site: &Site, files: &mut Files<'_>, layout: &Layout) -> anyhow::Result<String> {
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
    files.update(&file, &text, Readers::Nobody)?;
    Ok(password)
}
