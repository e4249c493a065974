//! An invitation is one file with everything that a further conductor needs: a first line that
//! names the format, a line of JSON, the kernel and the ramdisk. So all conductors boot the same
//! agent, and each has a copy of its own. A backup begins with the same content.

use crate::configuration::{self, OF_ONE_CONDUCTOR};
use crate::credentials::{self, Issued};
use crate::files::{self, Draft, Files, Readers, report};
use crate::layout::{self, Layout};
use crate::ramdisk::{self, Incoming};
use crate::services;
use crate::site::{Conductor, Site};
use anyhow::{Context as _, ensure};
use baton_cluster::{Cluster, Options};
use baton_config::Config;
use baton_model::ids::WallMs;
use baton_terminal::output;
use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};
use std::collections::BTreeMap;
use std::io::{BufRead as _, BufReader, Read};
use std::path::{Component, Path, PathBuf};

const FORMAT: &str = "baton invitation 1\n";

/// Maximum size of the line of JSON: enough for 50,000 API users.
const HEADER_BYTES_MAX: u64 = 4 << 20;

/// Stands for the path of `ca.pem` in `clouds.yaml`, which only the invited conductor knows.
const CA_PATH: &str = "@CA@";

#[derive(Serialize, Deserialize)]
pub(super) struct Header {
    pub(super) site: Site,
    pub(super) ca: String,
    certificate: String,
    key: String,
    pub(super) users: Option<String>,
    clouds: Option<String>,
    /// Size and SHA-256 of each of [`Site::agent_files`], or only of the first ones.
    agent: Vec<(u64, String)>,
    /// Since 0.4.0, like the following.
    authority: Option<Issued>,
    backup_keys: Option<String>,
    /// The position of the cluster's log at the time of the invitation, or 0. Since 0.5.0.
    #[serde(default)]
    log_index: u64,
    /// Further files, by their paths in the configuration's directory. A backup has those that
    /// options name.
    #[serde(default)]
    pub(super) files: BTreeMap<PathBuf, String>,
}

/// An invitation that has been read up to the kernel.
pub(super) struct Invitation {
    name: String,
    pub(super) header: Header,
    pub(super) rest: BufReader<Box<dyn Read>>,
}

impl Invitation {
    pub(super) fn open(path: &Path) -> anyhow::Result<Self> {
        Self::read(path, Box::new(ramdisk::open(path)?))
    }

    pub(super) fn read(path: &Path, content: Box<dyn Read>) -> anyhow::Result<Self> {
        let name = path.display().to_string();
        let mut rest = BufReader::new(content);
        let mut line = |limit: u64| {
            let mut line = Vec::new();
            let read = rest.by_ref().take(limit).read_until(b'\n', &mut line);
            read.map(|_| line)
                .with_context(|| format!("could not read {name}"))
        };
        ensure!(
            line(FORMAT.len() as u64)? == FORMAT.as_bytes(),
            "{name} is not a file that `baton setup --invite` of this version has written"
        );
        // The parser's message could quote a key.
        let header = serde_json::from_slice::<Header>(&line(HEADER_BYTES_MAX)?).ok();
        let header = header.filter(|header| {
            header.site.is_valid() && header.files.keys().all(|path| is_below(path))
        });
        let header = header.with_context(|| format!("{name} is damaged; copy it again"))?;
        Ok(Self { name, header, rest })
    }

    /// Whether this host has the same certificate authority, or none.
    fn is_of_this_site(&self, layout: &Layout) -> anyhow::Result<bool> {
        let ca = files::read_optional(&layout.ca())?;
        Ok(ca.is_none_or(|ca| ca.contains(&self.header.ca)))
    }

    /// Asks the other conductors whether the invited one has left since the invitation.
    pub(super) async fn check_not_ended(&self, layout: &Layout) -> anyhow::Result<()> {
        let (header, folder) = (&self.header, tempfile::tempdir_in(&layout.etc)?);
        let Conductor { name, address } = header.site.own();
        let file = |name: &str, text: &str| {
            let path = folder.path().join(name);
            files::write(&path, text, Readers::Nobody, layout).map(|()| Some(path))
        };
        let mut config = Config::default();
        config.default.host = Some(name.clone());
        config.cluster.ca_file = file("ca", &header.ca)?;
        config.cluster.cert_file = file("certificate", &header.certificate)?;
        config.cluster.key_file = file("key", &header.key)?;
        let options = Options::from_config(&config)?;
        ensure!(
            Cluster::last_departure(&options, &header.site.others()).await
                <= Some(header.log_index),
            "{name} has left the cluster, which has ended {}. For a new one, run `baton setup --invite {name}={address}` on a running conductor",
            self.name
        );
        Ok(())
    }

    pub(super) const fn has_authority(&self) -> bool {
        self.header.authority.is_some()
    }

    /// Returns the settings of the invited conductor. One that has joined `earlier` can use a newer
    /// invitation for itself, and keeps its own choice of DHCP and its address for BMCs.
    pub(super) fn site(&self, earlier: Option<Site>, layout: &Layout) -> anyhow::Result<Site> {
        let mut site = self.header.site.clone();
        if let Some(earlier) = earlier {
            ensure!(
                earlier.own() == site.own() && self.is_of_this_site(layout)?,
                "this host is already the conductor {}, and {} is for another conductor or cluster. {}",
                earlier.own().name,
                self.name,
                layout.how_to_start_over()
            );
            (site.dhcp, site.gateway, site.dns) = (earlier.dhcp, earlier.gateway, earlier.dns);
            (site.relays, site.bmc_address) = (earlier.relays, earlier.bmc_address);
            site.boots_known_only = earlier.boots_known_only;
            // A lower number would remove backups.
            site.backups = earlier.backups.or(site.backups);
        }
        Ok(site)
    }

    pub(super) fn unpack_ramdisk(&mut self, layout: &Layout) -> anyhow::Result<()> {
        let mut all = Vec::new();
        let targets = self.header.site.agent_files(layout);
        for ((bytes, sha256), target) in self.header.agent.iter().zip(targets) {
            let mut incoming =
                Incoming::new(&target, format!("the agent in {}", self.name), layout)?;
            incoming.append_all(self.rest.by_ref().take(*bytes))?;
            incoming.verify(sha256)?;
            all.push(incoming);
        }
        all.into_iter().try_for_each(Incoming::install)
    }

    /// Leaves out the certificate if `site` has another conductor than the one that it is for.
    pub(super) fn unpack_credentials(
        &self,
        site: &Site,
        files: &mut Files<'_>,
        layout: &Layout,
    ) -> anyhow::Result<()> {
        let header = &self.header;
        let ca_path = layout.ca().display().to_string();
        let clouds = header.clouds.as_ref().map(|text| {
            text.replace(CA_PATH, &ca_path)
                .replace(&header.site.api_url(), &site.api_url())
        });
        let is_own = site.own() == header.site.own();
        for (path, text, readers) in [
            (layout.users(), header.users.as_ref(), Readers::Conductor),
            (layout.clouds(), clouds.as_ref(), Readers::Nobody),
            (layout.ca(), Some(&header.ca), Readers::All),
            (
                layout.key(),
                is_own.then_some(&header.key),
                Readers::Conductor,
            ),
            (
                layout.certificate(),
                is_own.then_some(&header.certificate),
                Readers::All,
            ),
        ] {
            // A host that has survived may have renewed these since the backup.
            if let Some(text) = text.filter(|_| !(site.is_restoring && path.exists())) {
                files.update(&path, text, readers)?;
            }
        }
        for (path, text) in &header.files {
            let mut whole = layout.etc.clone();
            for part in path {
                layout::create_directory(&whole, 0o750, None, layout.account.map(|ids| ids.gid))?;
                whole.push(part);
            }
            if !whole.exists() {
                files::write(&whole, text, Readers::Conductor, layout)?;
                report("wrote", &whole);
            }
        }
        if let Some(authority) = &header.authority {
            credentials::import_authority(authority, layout)?;
        }
        if let Some(keys) = &header.backup_keys {
            credentials::import_backup_keys(keys, layout)?;
        }
        Ok(())
    }
}

/// Whether a path stays in the directory that it is joined to.
pub(super) fn is_below(path: &Path) -> bool {
    path.components()
        .all(|part| matches!(part, Component::Normal(_)))
}

/// Writes an invitation into the current directory for each of the arguments of `--invite`.
pub(super) fn write_all(
    invited: &[String],
    site: &Site,
    has_agent: bool,
    layout: &Layout,
    now: WallMs,
) -> anyhow::Result<()> {
    let invited = invited.iter().map(|text| text.parse());
    let invited = invited.collect::<anyhow::Result<Vec<Conductor>>>()?;
    let mut text =
        "\nAn invitation contains all keys of the site. Copy each one to its host with scp,\n\
                    delete it here, and run there as root:\n"
            .to_owned();
    for (position, conductor) in site.conductors.iter().enumerate() {
        if invited.contains(conductor) {
            let name = &conductor.name;
            let path = PathBuf::from(format!("{name}.invitation"));
            write(&path, position, site, has_agent, layout, now)?;
            report("wrote", &path);
            text += &format!("  {name}$ baton setup --join {name}.invitation\n");
        }
    }
    output::print(&text);
    Ok(())
}

fn write(
    path: &Path,
    position: usize,
    inviter: &Site,
    has_agent: bool,
    layout: &Layout,
    now: WallMs,
) -> anyhow::Result<()> {
    let mut site = Site {
        position,
        bmc_address: None,
        edits: configuration::edits(inviter, layout)?,
        ..inviter.clone()
    };
    site.edits
        .retain(|edit| !OF_ONE_CONDUCTOR.contains(&edit.name()));
    let issued = credentials::issue(site.own(), layout, now)?;
    let mut draft = Draft::new(path, Readers::Nobody, layout)?;
    let mut header = Header::new(site, issued, inviter, layout)?;
    if !has_agent {
        header.agent.clear();
    }
    header.log_index = services::status(layout).unwrap_or_default()["applied"]
        .as_u64()
        .unwrap_or(0);
    header.write(layout, |piece| draft.append(piece))?;
    draft.commit()
}

impl Header {
    /// Collects the files of this host, whose settings are `here`, for the conductor of `site`.
    pub(super) fn new(
        site: Site,
        issued: Issued,
        here: &Site,
        layout: &Layout,
    ) -> anyhow::Result<Self> {
        let clouds = files::read_optional(&layout.clouds())?.map(|text| {
            let text = text.replace(&here.api_url(), &site.api_url());
            text.replace(&layout.ca().display().to_string(), CA_PATH)
        });
        let describe = |path: &PathBuf| {
            let sha256 = ramdisk::sha256_of(path)?;
            anyhow::Ok((path.metadata()?.len(), sha256))
        };
        let agent = site.present_agent_files(layout);
        let former = files::read_optional(&layout.former_cas())?;
        Ok(Self {
            site,
            ca: files::read(&layout.ca())?,
            certificate: issued.certificate,
            key: issued.key,
            users: files::read_optional(&layout.users())?,
            clouds,
            agent: agent.iter().map(describe).collect::<Result<_, _>>()?,
            authority: credentials::export_authority(layout)?,
            backup_keys: files::read_optional(&layout.backup_key())?,
            log_index: 0,
            files: BTreeMap::from_iter(former.map(|text| (layout::FORMER_CAS.into(), text))),
        })
    }

    /// Writes all that [`Invitation`] reads.
    pub(super) fn write(
        &self,
        layout: &Layout,
        mut append: impl FnMut(&[u8]) -> anyhow::Result<()>,
    ) -> anyhow::Result<()> {
        let head = format!("{FORMAT}{}\n", serde_json::to_string(self)?);
        ensure!(
            head.len() as u64 <= HEADER_BYTES_MAX,
            "the files in {} have more than {} MiB",
            layout.etc.display(),
            HEADER_BYTES_MAX >> 20
        );
        append(head.as_bytes())?;
        for (file, (_, sha256)) in self.site.agent_files(layout).iter().zip(&self.agent) {
            let (name, mut digest) = (file.display().to_string(), Sha256::new());
            ramdisk::for_each_piece(ramdisk::open(file)?, &name, |piece| {
                digest.update(piece);
                append(piece)
            })?;
            ensure!(
                files::digits(digest) == *sha256,
                "{name} was replaced meanwhile; try again"
            );
        }
        Ok(())
    }
}
