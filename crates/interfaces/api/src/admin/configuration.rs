//! What the admin API says about this conductor's configuration: the name of the site, and the
//! options of the file that are not in effect.

use super::error::AdminError;
use super::typed::{JsonReply, JsonResult};
use super::{Admin, AdminState};
use axum::extract::State;
use baton_admin_types as wire;
use baton_config::{Config, Environment, Unapplied};
use std::io::ErrorKind::NotFound;
use std::path::PathBuf;
use std::sync::Arc;
use tokio::sync::watch;

/// The configuration with which a conductor runs.
#[derive(Clone)]
pub struct RunningConfig {
    /// It changes with each reload.
    pub current: watch::Receiver<Arc<Config>>,
    /// The file that a reload reads.
    pub file: Option<PathBuf>,
}

impl RunningConfig {
    /// Compares the file with the options in effect. This reads the disk.
    #[must_use]
    #[cfg_attr(
        check_file_calls,
        expect(clippy::disallowed_methods, reason = "runs on a blocking thread")
    )]
    pub fn unapplied(&self) -> Unapplied {
        let (current, env) = (
            Arc::clone(&self.current.borrow()),
            Environment::of_process(),
        );
        // A start script can render the file with its secrets, and then remove it or use a pipe.
        let file = self.file.as_deref().filter(|file| {
            file.metadata()
                .map_or_else(|error| error.kind() != NotFound, |found| found.is_file())
        });
        file.map(|file| current.unapplied(file, &env))
            .unwrap_or_default()
    }
}

impl Admin {
    /// Returns `[cluster] site_name`, or else the first of the conductors' host names.
    pub(super) fn site(&self) -> Option<String> {
        let config = self.ports.config.as_ref();
        let named = config.and_then(|config| config.current.borrow().cluster.site_name.clone());
        named.or_else(|| {
            let state = self.ports.state.read();
            state
                .conductors()
                .values()
                .map(|one| &one.host)
                .min()
                .map(ToString::to_string)
        })
    }
}

/// `GET /admin/v1/config`
pub(super) async fn show(State(admin): AdminState) -> JsonResult<wire::ConfigStatus> {
    // If the file system hangs, further requests wait without a thread.
    static READ: tokio::sync::Mutex<()> = tokio::sync::Mutex::const_new(());
    let (config, read) = (admin.ports.config.clone(), READ.lock().await);
    let found = tokio::task::spawn_blocking(move || {
        let _read = read;
        config.map(|config| config.unapplied()).unwrap_or_default()
    });
    let found = found
        .await
        .map_err(|error| AdminError::conflict(error.to_string()))?;
    Ok(JsonReply::of(&wire::ConfigStatus {
        is_invalid: found.is_invalid,
        need_restart: found.need_restart,
        need_reload: found.need_reload,
    }))
}
