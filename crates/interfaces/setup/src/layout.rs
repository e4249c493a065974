//! [`Layout`]: where the files of a conductor are, and who owns them.

use anyhow::{Context as _, ensure};
use baton_cluster::identity::IDENTITY_FILE;
use baton_config::durable::rename_durably;
use baton_config::{Config, ConfigErrors, Environment};
use std::fs::{self, File, Permissions};
use std::os::unix::fs::{PermissionsExt as _, chown};
use std::path::{Path, PathBuf};
use std::process::Command;

/// The user that the package creates, and that `baton.service` runs as.
pub(super) const USER: &str = "baton";

/// The directory of the configuration, without `--dir`.
pub(super) const ETC: &str = "/etc/baton";

pub(super) const FORMER_CAS: &str = "former-cas.pem";

/// The ids of [`USER`].
#[derive(Clone, Copy)]
pub(super) struct Account {
    pub(super) uid: u32,
    pub(super) gid: u32,
}

/// The directories. All are absolute, and need no escapes between double quotes.
pub(super) struct Layout {
    pub(super) etc: PathBuf,
    pub(super) data: PathBuf,
    /// What machines boot. It is not in `data`, because dnsmasq must not read there, and because
    /// root must not write into a directory that another user controls.
    pub(super) boot: PathBuf,
    pub(super) backups: PathBuf,
    /// `None` with `--dir`: the caller then owns everything and runs the conductor.
    pub(super) account: Option<Account>,
}

impl Layout {
    /// Returns the directories of the system, or those below `dir`.
    pub(super) fn new(dir: Option<&Path>) -> anyhow::Result<Self> {
        let Some(dir) = dir else {
            ensure!(
                rustix::process::geteuid().is_root(),
                "run this as root, or try it in a directory of your own with --dir DIR"
            );
            return Ok(Self {
                etc: ETC.into(),
                data: "/var/lib/baton".into(),
                boot: "/var/lib/baton-boot".into(),
                backups: "/var/backups/baton".into(),
                account: Some(Account {
                    uid: id("-u")?,
                    gid: id("-g")?,
                }),
            });
        };
        let dir: PathBuf = std::path::absolute(dir)?.components().collect();
        let is_special = |c: char| c.is_control() || "\"'\\".contains(c);
        ensure!(
            dir.to_str().is_some_and(|text| !text.contains(is_special)),
            "the path of --dir must be UTF-8, without quotes and backslashes"
        );
        Ok(Self {
            etc: dir.clone(),
            data: dir.join("data"),
            backups: dir.join("backups"),
            boot: dir,
            account: None,
        })
    }

    /// Creates the missing directories. Until the returned file is closed, no other run can start.
    pub(super) fn create(&self) -> anyhow::Result<File> {
        let account = self.account;
        let (uid, gid) = (account.map(|ids| ids.uid), account.map(|ids| ids.gid));
        for (path, mode, uid, gid) in [
            (&self.boot, 0o755, None, None),
            (&self.etc, 0o750, None, gid),
            (&self.data, 0o700, uid, gid),
            (&self.images(), 0o755, None, None),
            (&self.hosts(), 0o755, uid, gid),
        ] {
            create_directory(path, mode, uid, gid)?;
        }
        self.lock()
    }

    pub(super) fn lock(&self) -> anyhow::Result<File> {
        let lock = File::open(&self.etc)
            .with_context(|| format!("could not open {}", self.etc.display()))?;
        lock.try_lock()
            .context("another `baton setup` is running")?;
        Ok(lock)
    }

    pub(super) fn config(&self) -> PathBuf {
        self.etc.join("baton.toml")
    }

    pub(super) fn load(&self) -> Result<Config, ConfigErrors> {
        Config::load(Some(&self.config()), &Environment::of_process())
    }

    pub(super) fn clouds(&self) -> PathBuf {
        self.etc.join("clouds.yaml")
    }

    pub(super) fn users(&self) -> PathBuf {
        self.etc.join("htpasswd")
    }

    pub(super) fn ca(&self) -> PathBuf {
        self.etc.join("ca.pem")
    }

    /// The authorities that `--rotate-ca` has replaced. They identify the site's older backups.
    pub(super) fn former_cas(&self) -> PathBuf {
        self.etc.join(FORMER_CAS)
    }

    pub(super) fn certificate(&self) -> PathBuf {
        self.etc.join("conductor.pem")
    }

    pub(super) fn key(&self) -> PathBuf {
        self.etc.join("conductor.key")
    }

    pub(super) fn backup_key(&self) -> PathBuf {
        self.etc.join("backup.key")
    }

    pub(super) fn dnsmasq(&self) -> PathBuf {
        self.etc.join("dnsmasq.conf")
    }

    pub(super) fn images(&self) -> PathBuf {
        self.boot.join("images")
    }

    /// The kernel and the ramdisk.
    pub(super) fn agent(&self) -> [PathBuf; 2] {
        ["agent.kernel", "agent.initramfs"].map(|name| self.images().join(name))
    }

    /// The kernel and the ramdisk for the ARM64 machines of a mixed fleet.
    pub(super) fn arm_agent(&self) -> [PathBuf; 2] {
        ["agent-aarch64.kernel", "agent-aarch64.initramfs"].map(|name| self.images().join(name))
    }

    pub(super) fn tftp(&self) -> PathBuf {
        self.boot.join("tftp")
    }

    /// The conductor lists its machines there, for dnsmasq.
    pub(super) fn hosts(&self) -> PathBuf {
        self.boot.join("hosts")
    }

    pub(super) fn leases(&self) -> PathBuf {
        self.boot.join("leases")
    }

    /// What other commands need to find the configuration, with a leading space.
    pub(super) fn config_option(&self) -> String {
        self.option("--config", &self.config())
    }

    /// What another run of `baton setup` needs to find the files, with a leading space.
    pub(super) fn dir_option(&self) -> String {
        self.option("--dir", &self.etc)
    }

    fn option(&self, name: &str, path: &Path) -> String {
        match self.account {
            Some(_) => String::new(),
            None => format!(" {name} {}", for_shell(path)),
        }
    }

    pub(super) fn how_to_start_over(&self) -> String {
        format!(
            "To start over, and lose all records here, stop baton and move {}, {} and {} away",
            self.data.display(),
            self.tftp().display(),
            self.etc.display()
        )
    }
}

/// Whether a data directory belongs to a cluster.
pub(super) fn is_member(data: &Path) -> bool {
    data.join(IDENTITY_FILE).exists()
}

/// Creates a directory with this mode and owner, unless it exists.
pub(super) fn create_directory(
    path: &Path,
    mode: u32,
    uid: Option<u32>,
    gid: Option<u32>,
) -> anyhow::Result<()> {
    if path.is_dir() {
        return Ok(());
    }
    // An interruption must not leave it with another mode.
    let draft = path.with_added_extension("part");
    fs::create_dir_all(&draft)
        .and_then(|()| chown(&draft, uid, gid))
        .and_then(|()| fs::set_permissions(&draft, Permissions::from_mode(mode)))
        .and_then(|()| rename_durably(&draft, path))
        .with_context(|| format!("could not create {}", path.display()))
}

/// Returns a path as one word of a command line.
pub(super) fn for_shell(path: &Path) -> String {
    let text = path.display().to_string();
    if text
        .chars()
        .all(|c| c.is_alphanumeric() || "/._-".contains(c))
    {
        text
    } else {
        format!("'{text}'")
    }
}

/// Asks the program `id`, which also knows users that are not in `/etc/passwd`.
fn id(option: &str) -> anyhow::Result<u32> {
    let output = Command::new("id").args([option, USER]).output();
    let output = output.context("could not run `id`")?;
    let id = String::from_utf8_lossy(&output.stdout).trim().parse().ok();
    id.with_context(|| format!("there is no user `{USER}`; install the package, which creates it"))
}
