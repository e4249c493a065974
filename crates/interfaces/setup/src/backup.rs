//! A backup of the site: a conductor's invitation to itself, followed by the records, in one
//! encrypted file.

use crate::configuration::{self, OF_ONE_CONDUCTOR};
use crate::credentials::{self, Issued};
use crate::files::{self, Draft, Readers, report};
use crate::invitation::{Header, Invitation, is_below};
use crate::layout::{self, Layout};
use crate::site::{Conductor, Site};
use crate::{ramdisk, sealed, services};
use anyhow::{Context as _, ensure};
use baton_cluster::keys::Keys;
use baton_config::{Config, Raw};
use baton_model::ids::WallMs;
use baton_terminal::output;
use std::collections::BTreeSet;
use std::io::Read as _;
use std::path::Path;

/// The records are often on the same disk, and `baton doctor` wants this much for them.
const FREE_BYTES_MIN: u64 = 2 << 30;

/// File names sort by their time.
const NAME: &str = "%Y-%m-%dT%H%M%S%.3fZ.backup";

/// Options that describe the lost cluster or its disk.
const NOT_RESTORED: [&str; 4] = ["join", "peers", "conductor_id", "data_dir"];

/// Creates the key and the directory, which the conductor can list.
pub(super) fn prepare(site: &Site, layout: &Layout) -> anyhow::Result<()> {
    // The operator keeps a copy of only one key.
    ensure!(
        site.position == 0 || layout.backup_key().exists(),
        "backups need the site's {}. Copy it from another conductor, or join again with a new invitation",
        layout.backup_key().display()
    );
    credentials::provide_backup_key(layout)?;
    if let Some(parent) = layout.backups.parent() {
        layout::create_directory(parent, 0o755, None, None)?;
    }
    layout::create_directory(
        &layout.backups,
        0o750,
        None,
        layout.account.map(|ids| ids.gid),
    )
}

/// Writes a backup, and then removes those that are too many.
pub(super) fn make(layout: &Layout, is_stale: bool, now: WallMs) -> anyhow::Result<()> {
    let site = Site::load(layout)?.context("this host is no conductor; run `baton setup`")?;
    // A timer must not replace a lost key by one of which nobody has a copy.
    ensure!(
        site.backups.is_none() || layout.backup_key().exists(),
        "{} is missing. Put it back, or run `baton setup` for a new one",
        layout.backup_key().display()
    );
    prepare(&site, layout)?;
    let lock = ramdisk::open(&layout.backups)?;
    lock.try_lock().context("another backup is running")?;
    let header = header(&site, &layout.load()?, layout)?;
    remove_all_but(0, &format!("{NAME}.part"), |_| true, layout)?;
    let check_space = |bytes: usize| {
        let disk = rustix::fs::fstatvfs(&lock)?;
        ensure!(
            disk.f_bavail.saturating_mul(disk.f_frsize) >= bytes as u64 + FREE_BYTES_MIN,
            "a backup would leave less than 2 GiB free in {}; make room there",
            layout.backups.display()
        );
        Ok(())
    };
    let time = jiff::Timestamp::from_millisecond(now.0.try_into()?)?;
    let path = layout.backups.join(time.strftime(NAME).to_string());
    let keys = Keys::read(Some(&layout.backup_key()))?;
    let mut writer =
        sealed::Writer::new(Draft::new(&path, Readers::Nobody, layout)?, keys.clone())?;
    let mut append = |piece: &[u8]| check_space(piece.len()).and_then(|()| writer.append(piece));
    header.write(layout, &mut append)?;
    // The records have the BMC passwords, so they reach no file before they are encrypted.
    let mut command = services::cluster("backup", layout)?;
    command
        .arg("/dev/stdout")
        .args(is_stale.then_some("--stale"));
    services::stream(&mut command, "the records", append)?;
    writer.commit()?;
    report("wrote", &path);
    if let Some(kept) = site.backups {
        // A former site on this host has left backups with another key.
        let is_earlier = |other: &Path| {
            other != path
                && sealed::Reader::open(other, keys.clone())
                    .is_ok_and(|mut file| file.read_exact(&mut [0]).is_ok())
        };
        remove_all_but(usize::from(kept.get()) - 1, NAME, is_earlier, layout)?;
    }
    output::print(&format!(
        "A restore needs it and a copy of {}.",
        layout.backup_key().display()
    ));
    Ok(())
}

/// Of the files whose names have this format, and that `may_go`, keeps the latest `count`.
fn remove_all_but(
    count: usize,
    format: &str,
    may_go: impl Fn(&Path) -> bool,
    layout: &Layout,
) -> anyhow::Result<()> {
    let entries = layout.backups.read_dir()?.flatten();
    let own = entries.filter(|entry| {
        jiff::civil::DateTime::strptime(format, entry.file_name().as_encoded_bytes()).is_ok()
    });
    let paths: BTreeSet<_> = own.map(|entry| entry.path()).collect();
    let others = paths.iter().rev().filter(|path| may_go(path));
    for path in others.skip(count) {
        files::remove(path).with_context(|| format!("could not remove {}", path.display()))?;
        report("removed ", path);
    }
    Ok(())
}

fn header(here: &Site, config: &Config, layout: &Layout) -> anyhow::Result<Header> {
    let mut site = here.clone();
    services::add_members(&mut site, layout);
    site.edits = configuration::edits(here, layout)?;
    site.edits
        .retain(|edit| edit.section != "cluster" || !NOT_RESTORED.contains(&&*edit.key));
    let issued = Issued {
        certificate: files::read(&layout.certificate())?,
        key: files::read(&layout.key())?,
    };
    let mut header = Header::new(site, issued, here, layout)?;
    let known = [
        layout.certificate(),
        layout.key(),
        layout.ca(),
        layout.users(),
    ];
    for spec in config.specs().filter(|spec| spec.section != "log") {
        if let Raw::Text(text) = config.get(spec.section, spec.key)
            && let path = Path::new(&text)
            && path.is_absolute()
            && path.is_file()
            && !known.iter().any(|known| known == path)
        {
            let below = path
                .strip_prefix(&layout.etc)
                .ok()
                .filter(|path| is_below(path));
            match below.and_then(|below| Some((below.to_owned(), files::read(path).ok()?))) {
                Some(file) => header.files.extend([file]),
                None => output::warn(&format!("{text} is not in the backup; keep a copy of it")),
            }
        }
    }
    Ok(header)
}

/// Opens a backup. It is first read to its end, so that a damaged one changes nothing.
pub(super) fn open(path: &Path, key: Option<&Path>, layout: &Layout) -> anyhow::Result<Invitation> {
    let own = layout.backup_key();
    let key = key.or(own.exists().then_some(&own));
    let keys = Keys::read(Some(
        key.context("give your copy of the site's backup.key with --key FILE")?,
    ))?;
    let reader = || sealed::Reader::open(path, keys.clone());
    ramdisk::for_each_piece(reader()?, &path.display().to_string(), |_| Ok(()))?;
    let backup = Invitation::read(path, Box::new(reader()?))?;
    ensure!(
        !layout.ca().exists() || credentials::has_ever_trusted(&backup.header.ca, layout)?,
        "{} is a backup of another site: this host has another certificate authority. {}",
        path.display(),
        layout.how_to_start_over()
    );
    Ok(backup)
}

/// Returns the settings for a restored site whose only conductor is `own`, if it is safe to start.
pub(super) fn site(
    backup: &Invitation,
    own: Conductor,
    earlier: Option<&Site>,
    layout: &Layout,
) -> anyhow::Result<Site> {
    let mut site = backup.header.site.clone();
    let data = match layout.config().exists() {
        true => layout.load()?.cluster.data_dir,
        false => layout.data.clone(),
    };
    ensure!(
        !layout::is_member(&data),
        "this conductor still has records. To replace them, stop baton on all conductors, and move {} away on each",
        data.display()
    );
    for Conductor { name, address } in &site.conductors {
        ensure!(
            !services::is_listening((*address, site.ports().cluster).into()),
            "the conductor {name} still runs at {address}, and two clusters would control the same machines. \
             Stop it, or have it invite this host with `baton setup --invite`"
        );
    }
    if own != *site.own() {
        ensure!(
            backup.has_authority()
                || credentials::check_authority(layout).is_ok()
                || layout.certificate().exists(),
            "the backup lacks the key of the certificate authority, so it can only become {} at {}",
            site.own().name,
            site.own().address
        );
        site.edits
            .retain(|edit| !OF_ONE_CONDUCTOR.contains(&edit.name()));
        warn_of_former_host(&site);
        site.bmc_address = earlier.and_then(|earlier| earlier.bmc_address);
    }
    if !layout.users().exists() {
        let lines = backup.header.users.iter().flat_map(|text| text.lines());
        let names = Vec::from_iter(lines.filter_map(|line| Some(line.split_once(':')?.0)));
        output::warn(&format!(
            "the backup brings back its certificate authority, and the passwords of these users: {}",
            names.join(", ")
        ));
    }
    (site.conductors, site.position) = (vec![own], 0);
    site.backups = earlier.and_then(|earlier| earlier.backups).or(site.backups);
    site.is_restoring = true;
    Ok(site)
}

/// Names the edits that mention the host of the backup. Its address may have moved to this host.
fn warn_of_former_host(site: &Site) {
    let Conductor { name, address } = site.own();
    for edit in &site.edits {
        let value = edit.value.as_ref().and_then(toml::Value::as_str);
        let mut words = value.unwrap_or_default().split(['/', ':']);
        if words.any(|word| word == name || word.parse() == Ok(*address)) {
            let (section, key) = edit.name();
            output::warn(&format!(
                "`[{section}] {key}` still names {name}; correct it in baton.toml"
            ));
        }
    }
}
