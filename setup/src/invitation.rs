//! An invitation is one file with everything that a further conductor needs: a first line that
//! names the format, a line of JSON, the kernel and the ramdisk. So all conductors boot the same
//! agent, and each has a copy of its own.

use crate::files::{self, Draft, Files, Readers, report};
use crate::layout::Layout;
use crate::ramdisk::{self, Incoming};
use crate::site::{Conductor, Site};
use crate::{configuration, credentials};
use anyhow::{Context as _, ensure};
use baton_model::ids::WallMs;
use baton_terminal::output;
use serde::{Deserialize, Serialize};
use std::fs::File;
use std::io::{BufRead as _, BufReader, Read as _};
use std::path::{Path, PathBuf};

const FORMAT: &str = "baton invitation 1\n";

/// Maximum size of the line of JSON: enough for 50,000 API users.
const HEADER_BYTES_MAX: u64 = 4 << 20;

/// Stands for the path of `ca.pem` in `clouds.yaml`, which only the invited conductor knows.
const CA_PATH: &str = "@CA@";

#[derive(Serialize, Deserialize)]
struct Header {
    site: Site,
    ca: String,
    certificate: String,
    key: String,
    users: Option<String>,
    clouds: Option<String>,
    /// Size and SHA-256 of the kernel and of the ramdisk.
    agent: [(u64, String); 2],
}

/// An invitation that has been read up to the kernel.
pub(super) struct Invitation {
    name: String,
    header: Header,
    rest: BufReader<File>,
}

impl Invitation {
    pub(super) fn open(path: &Path) -> anyhow::Result<Self> {
        let name = path.display().to_string();
        let mut rest = BufReader::new(ramdisk::open(path)?);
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
        let header = header.filter(|header| header.site.is_valid());
        let header = header.with_context(|| format!("{name} is damaged; copy it again"))?;
        Ok(Self { name, header, rest })
    }

    /// Returns the settings of the invited conductor. One that has joined `earlier` can use a newer
    /// invitation for itself, and keeps its own choice of DHCP and its address for BMCs.
    pub(super) fn site(&self, earlier: Option<Site>, layout: &Layout) -> anyhow::Result<Site> {
        let mut site = self.header.site.clone();
        if let Some(earlier) = earlier {
            let ca = files::read_optional(&layout.ca())?;
            ensure!(
                earlier.own() == site.own() && ca.is_none_or(|ca| ca.contains(&self.header.ca)),
                "this host is already the conductor {}, and {} is for another conductor or cluster. {}",
                earlier.own().name,
                self.name,
                layout.how_to_start_over()
            );
            (site.dhcp, site.gateway, site.dns) = (earlier.dhcp, earlier.gateway, earlier.dns);
            (site.relays, site.bmc_address) = (earlier.relays, earlier.bmc_address);
            site.boots_known_only = earlier.boots_known_only;
        }
        Ok(site)
    }

    pub(super) fn unpack_ramdisk(&mut self, layout: &Layout) -> anyhow::Result<()> {
        let mut both = Vec::new();
        for ((bytes, sha256), target) in self.header.agent.iter().zip(layout.agent()) {
            let mut incoming =
                Incoming::new(&target, format!("the agent in {}", self.name), layout)?;
            incoming.append_all(self.rest.by_ref().take(*bytes))?;
            incoming.verify(sha256)?;
            both.push(incoming);
        }
        both.into_iter().try_for_each(Incoming::install)
    }

    pub(super) fn unpack_credentials(
        &self,
        files: &mut Files<'_>,
        layout: &Layout,
    ) -> anyhow::Result<()> {
        let header = &self.header;
        let ca_path = layout.ca().display().to_string();
        let clouds = header
            .clouds
            .as_ref()
            .map(|text| text.replace(CA_PATH, &ca_path));
        for (path, text, readers) in [
            (layout.users(), header.users.as_ref(), Readers::Conductor),
            (layout.clouds(), clouds.as_ref(), Readers::Nobody),
            (layout.ca(), Some(&header.ca), Readers::All),
            (layout.key(), Some(&header.key), Readers::Conductor),
            (
                layout.certificate(),
                Some(&header.certificate),
                Readers::All,
            ),
        ] {
            if let Some(text) = text {
                files.update(&path, text, readers)?;
            }
        }
        Ok(())
    }
}

/// Writes an invitation into the current directory for each of the arguments of `--invite`.
pub(super) fn write_all(
    invited: &[String],
    site: &Site,
    layout: &Layout,
    now: WallMs,
) -> anyhow::Result<()> {
    let invited = invited.iter().map(|text| text.parse());
    let invited = invited.collect::<anyhow::Result<Vec<Conductor>>>()?;
    let mut text = "\nAn invitation contains a key and the API's password. Copy each one to its host with scp,\n\
                    delete it here, and run there as root:\n"
        .to_owned();
    for (position, conductor) in site.conductors.iter().enumerate() {
        if invited.contains(conductor) {
            let name = &conductor.name;
            let path = PathBuf::from(format!("{name}.invitation"));
            write(&path, position, site, layout, now)?;
            report("wrote", &path);
            text += &format!("  {name}$ baton setup --join {name}.invitation\n");
        }
    }
    let (first, etc) = (&site.own().name, layout.etc.display());
    text +=
        &format!("\nOnly {first} can invite conductors, so keep a copy of {etc} in a safe place.");
    output::print(&text);
    Ok(())
}

fn write(
    path: &Path,
    position: usize,
    inviter: &Site,
    layout: &Layout,
    now: WallMs,
) -> anyhow::Result<()> {
    let site = Site {
        position,
        bmc_address: None,
        edits: configuration::edits(inviter, layout)?,
        ..inviter.clone()
    };
    let issued = credentials::issue(site.own(), layout, now)?;
    let clouds = files::read_optional(&layout.clouds())?.map(|text| {
        let text = text.replace(&inviter.api_url(), &site.api_url());
        text.replace(&layout.ca().display().to_string(), CA_PATH)
    });
    let describe = |path: &Path| anyhow::Ok((path.metadata()?.len(), ramdisk::sha256_of(path)?));
    let [kernel, initramfs] = layout.agent();
    let header = Header {
        site,
        ca: files::read(&layout.ca())?,
        certificate: issued.certificate,
        key: issued.key,
        users: files::read_optional(&layout.users())?,
        clouds,
        agent: [describe(&kernel)?, describe(&initramfs)?],
    };
    let mut draft = Draft::new(path, Readers::Nobody, layout)?;
    draft.append(format!("{FORMAT}{}\n", serde_json::to_string(&header)?).as_bytes())?;
    for file in [kernel, initramfs] {
        let name = file.display().to_string();
        ramdisk::for_each_piece(ramdisk::open(&file)?, &name, |piece| draft.append(piece))?;
    }
    draft.commit()
}
