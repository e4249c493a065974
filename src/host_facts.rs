//! Watches what a conductor keeps outside the records: options, deploy agent, certificates and
//! backups. The other conductors learn it from its health reports, and `baton status` judges it.

#![cfg_attr(
    check_file_calls,
    expect(clippy::disallowed_methods, reason = "runs on a blocking thread")
)]

use crate::crashes::Crashes;
use crate::host_network;
use baton_api::RunningConfig;
use baton_cluster::Cluster;
use baton_config::{Config, Raw, Unapplied};
use baton_model::port::cluster::{HostFacts, UnappliedFile};
use baton_model::url::strip_scheme;
use baton_setup::{OF_ONE_CONDUCTOR, sha256_of};
use sha2::{Digest as _, Sha256};
use std::collections::BTreeMap;
use std::fs::File;
use std::io::Read as _;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};

/// An operator who has corrected something soon sees the result. A round reads only a few KiB.
const INTERVAL: Duration = Duration::from_secs(5);

/// The facts must fit into a small packet.
const OPTIONS_NAMED_MAX: usize = 3;

const DAY_S: u64 = 86_400;

/// So many random bytes practically always have a control character.
const START_BYTES: u64 = 4096;

/// Options that are not compared, besides [`OF_ONE_CONDUCTOR`]: they name or size one host, or the
/// content of their files is compared.
const NOT_COMPARED: [&str; 17] = [
    "api.port",
    "api.public_endpoint",
    "cluster.backup_directory",
    "cluster.local_options",
    "cluster.quota_mib",
    "conductor.deploy_kernel",
    "conductor.deploy_kernel_by_arch",
    "conductor.deploy_ramdisk",
    "conductor.deploy_ramdisk_by_arch",
    "conductor.file_url_allowed_paths",
    "console.port_range",
    "console.socat_address",
    "deploy.external_callback_url",
    "deploy.external_http_url",
    "log.level",
    "log.otlp_endpoint",
    "redfish.event_url",
];

/// The SHA-256 of files by path, with the inode and the change time that they had.
type Checksums = BTreeMap<String, ((u64, i64, i64), String)>;

/// Keeps the facts of this member up to date, until the sender of the configuration is dropped.
pub(crate) async fn report(cluster: Cluster, running: RunningConfig) {
    let config = running.current.clone();
    let expiry = certificate_days(&config.borrow());
    let mut kept = (expiry, Checksums::new());
    let data_dir = config.borrow().cluster.data_dir.clone();
    let started_s = crate::clocks::env().clock.wall().0 / 1000;
    let crashes = tokio::task::spawn_blocking(move || Crashes::note_start(&data_dir, started_s));
    let crashes = crashes.await.unwrap_or_default();
    while config.has_changed().is_ok() {
        let config = Arc::clone(&config.borrow());
        let now_s = crate::clocks::env().clock.wall().0 / 1000;
        let crashes = crashes.recent(now_s);
        let running = running.clone();
        let round = tokio::task::spawn_blocking(move || {
            let (expiry, checksums) = &mut kept;
            let backups = config.cluster.backup_directory.as_deref();
            let facts = HostFacts {
                addresses: host_network::addresses(),
                macs: host_network::macs(),
                crashes,
                unapplied: summary(running.unapplied()),
                group: digest(&config.get("conductor", "conductor_group").to_string()),
                options: options(&config),
                agent: agent(&config, checksums),
                certificate_days: expiry(now_s),
                backup_days: backups.map(|dir| backup_days(dir, now_s).unwrap_or(u64::MAX)),
                api_urls: api_urls(&config),
                is_dnsmasq_stopped: baton_setup::is_dnsmasq_stopped(&config),
            };
            (facts, kept)
        });
        let Ok((facts, returned)) = round.await else {
            return;
        };
        kept = returned;
        cluster.set_host_facts(facts);
        tokio::time::sleep(INTERVAL).await;
    }
}

fn summary(file: Unapplied) -> Option<UnappliedFile> {
    if file.is_invalid {
        return Some(UnappliedFile::Invalid);
    }
    let needs_restart = !file.need_restart.is_empty();
    let mut names = file.need_restart.into_iter().chain(file.need_reload);
    let first = Vec::from_iter(names.by_ref().take(OPTIONS_NAMED_MAX));
    let more = u16::try_from(names.count()).unwrap_or(u16::MAX);
    (!first.is_empty()).then_some(UnappliedFile::Differs {
        first,
        more,
        needs_restart,
    })
}

fn api_urls(config: &Config) -> Vec<String> {
    let api = &config.api;
    let scheme = if api.cert_file.is_some() {
        "https"
    } else {
        "http"
    };
    let mut addresses = [api.host_ip, config.cluster.listen.ip()].into_iter();
    let address = addresses.find(|address| !address.is_unspecified());
    let address = address.map(|address| std::net::SocketAddr::new(address, api.port).to_string());
    let places = address
        .into_iter()
        .chain([format!("{}:{}", config.host(), api.port)]);
    let served = places.filter(|_| config.admin.on_api_port);
    served.map(|place| format!("{scheme}://{place}")).collect()
}

fn certificate_days(config: &Config) -> impl Fn(u64) -> Option<i64> + use<> {
    let expiry = baton_api::certificate_expiry(config);
    move |now_s| {
        let left_s = expiry()?.cast_signed() - now_s.cast_signed();
        Some(left_s.div_euclid(DAY_S.cast_signed()))
    }
}

fn digest(text: &str) -> u32 {
    let bytes = Sha256::digest(text);
    u32::from_be_bytes([bytes[0], bytes[1], bytes[2], bytes[3]])
}

/// Leaves out defaults, so that a version with further options has the same digests.
fn options(config: &Config) -> BTreeMap<Box<str>, u32> {
    let (defaults, mut sections) = (Config::default(), BTreeMap::new());
    for spec in config.specs() {
        let [value, default] = [config, &defaults].map(|one| one.get(spec.section, spec.key));
        let name = spec.name();
        // Of paths and secrets, it only counts whether they are set.
        let is_opaque = spec.secret || spec.kind == "path";
        if value == default
            || is_opaque && default != Raw::Unset
            || OF_ONE_CONDUCTOR.contains(&(spec.section, spec.key))
            || NOT_COMPARED.contains(&name.as_str())
            || config.cluster.local_options.contains(&name)
        {
            continue;
        }
        let value = if is_opaque { Raw::Unset } else { value };
        *sections.entry(spec.section.into()).or_default() ^= digest(&format!("{name}={value}"));
    }
    sections
}

/// A local file counts by its content, any other by its URL.
fn agent(config: &Config, checksums: &mut Checksums) -> Option<u32> {
    let mut all = String::new();
    let urls = config.conductor.agent_urls();
    for url in urls.filter(|_| config.deploy.listen.is_some()) {
        let Some(path) = strip_scheme(url, "file").map(Path::new) else {
            all += url;
            continue;
        };
        let file = path.metadata().ok().filter(|file| file.is_file())?;
        let version = (file.ino(), file.ctime(), file.ctime_nsec());
        let known = checksums.entry(url.clone()).or_default();
        if known.0 != version {
            *known = (version, sha256_of(path).ok()?);
        }
        all += &known.1;
    }
    Some(digest(&all))
}

/// Operators also compress and encrypt backups, so any complete binary file counts, and one that
/// the conductor must not read. A log or a list of checksums is text.
fn may_be_backup(path: &Path) -> bool {
    let has_content = path
        .metadata()
        .is_ok_and(|file| file.is_file() && file.len() > 0);
    if !has_content || path.extension().is_some_and(|ending| ending == "part") {
        return false;
    }
    let mut start = Vec::new();
    let read = File::open(path).and_then(|file| file.take(START_BYTES).read_to_end(&mut start));
    // `-----BEGIN` starts the ASCII armor of OpenPGP and age.
    read.is_err() || start.starts_with(b"-----BEGIN") || start.iter().any(|byte| *byte < b'\t')
}

/// Before the first backup, this is the age of the directory.
fn backup_days(dir: &Path, now_s: u64) -> Option<u64> {
    let paths = dir.read_dir().ok()?.flatten().map(|entry| entry.path());
    let backups = paths.filter(|path| may_be_backup(path));
    let times = backups.filter_map(|path| path.metadata().ok()?.modified().ok());
    let dir = dir.metadata().ok()?;
    let newest = times.max().or(dir.created().or(dir.modified()).ok())?;
    Some(now_s.saturating_sub(newest.duration_since(UNIX_EPOCH).ok()?.as_secs()) / DAY_S)
}

#[cfg(test)]
mod tests {
    use super::*;
    use baton_config::Environment;

    #[test]
    fn only_a_backup_counts_as_the_newest_one() {
        let dir = tempfile::tempdir().unwrap();
        let write =
            |name: &str, bytes: &[u8]| std::fs::write(dir.path().join(name), bytes).unwrap();
        let now_s = crate::clocks::env().clock.wall().0 / 1000 + 60;
        write("old", b"bt\x01\x0a");
        let then = UNIX_EPOCH + Duration::from_secs(now_s - 5 * DAY_S);
        File::open(dir.path().join("old"))
            .unwrap()
            .set_modified(then)
            .unwrap();
        write("empty.backup", b"");
        write("SHA256SUMS", b"0123  old\n");
        write("new.backup.part", b"bt\x01\x0a");
        std::fs::create_dir(dir.path().join("lost+found")).unwrap();
        assert_eq!(backup_days(dir.path(), now_s), Some(5));
        write("new.gz", b"\x1f\x8b\x08\x00");
        assert_eq!(backup_days(dir.path(), now_s), Some(0));
    }

    #[test]
    fn only_shared_options_are_compared() {
        let of = |text| options(&Config::parse("", text, &Environment::from_pairs([])).unwrap());
        for same in [
            "[DEFAULT]\nhost = 'c2'\n[api]\nport = 1\n[agent]\ndeploy_logs_local_path = '/x'",
            "[deploy]\nfast_track = false",
            "[deploy]\nfast_track = true\n[cluster]\nlocal_options = ['deploy.fast_track']",
        ] {
            assert_eq!(of(same), of(""), "{same}");
        }
        assert_ne!(of("[deploy]\nfast_track = true"), of(""));
        assert_ne!(of("[log]\naudit_file = '/a'"), of(""));
        assert_eq!(
            of("[log]\naudit_file = '/a'"),
            of("[log]\naudit_file = '/b'")
        );
        for name in NOT_COMPARED {
            assert!(
                Config::default().specs().any(|spec| spec.name() == name),
                "{name}"
            );
        }
    }
}
