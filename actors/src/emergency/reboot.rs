//! A power-off that no disk has taken is lost at a reboot, and leaves no trace. So a conductor
//! commits its reboot if it has not shut down in order, and the cluster had no majority.
//! `baton_model::node::possible_stop` has the consequences.

use super::file::CLEAN_SHUTDOWN;
use super::recovery::RETRY_DELAY;
use super::spare::Spare;
use crate::shared::{Lease, Shared};
use crate::start::Conductor;
use baton_config::Config;
use baton_config::resources::runtime_directory;
use baton_model::port::cluster::ProposeError;
use std::path::{Path, PathBuf};
use std::sync::atomic::Ordering::SeqCst;

/// The first start of a conductor since its host has booted.
pub struct Reboot {
    /// The file in the runtime directory that shows that this reboot has been dealt with.
    marker: PathBuf,
}

impl Reboot {
    /// Detects a reboot that may have erased a power-off, and then lets all conductors wait for
    /// [`Self::commit`]. Must be called before `EmergencySetup::load`.
    #[cfg_attr(
        check_file_calls,
        expect(clippy::disallowed_methods, reason = "runs during the start")
    )]
    pub fn detect(config: &Config, lease: &Lease) -> Option<Self> {
        let directory = &config.cluster.data_dir;
        let was_clean = std::fs::remove_file(directory.join(CLEAN_SHUTDOWN))
            .and_then(|()| std::fs::File::open(directory)?.sync_all())
            .is_ok();
        let marker = Some(runtime_directory()?.join("started")).filter(|file| !file.exists())?;
        let options = &config.conductor;
        let has_run_before = Spare::in_directory(directory).exists();
        let waits_for_operators = options.power_sync_brake && !options.power_on_after_outage;
        if was_clean || !has_run_before || !waits_for_operators {
            create(&marker);
            return None;
        }
        lease.pending_offs.may_be_lost.store(true, SeqCst);
        Some(Self { marker })
    }

    /// Commits the reboot as soon as there is a majority. If the other conductors have a majority
    /// already, they have read the machines, and the commit would come too late.
    pub fn commit<F: Future<Output = bool>>(
        self,
        conductor: &Conductor,
        have_others_majority: F,
    ) -> impl Future<Output = ()> + use<F> {
        let shared = conductor.shared.clone();
        async move {
            if !have_others_majority.await {
                while propose(&shared).await.is_err() {
                    tokio::time::sleep(RETRY_DELAY).await;
                }
            }
            shared.lease.pending_offs.may_be_lost.store(false, SeqCst);
            tokio::task::spawn_blocking(move || create(&self.marker));
        }
    }
}

async fn propose(shared: &Shared) -> Result<(), ProposeError> {
    shared.proposer.barrier().await?;
    let command = shared.state.copy().reboot_command();
    shared.proposer.propose(command).await?;
    tracing::info!(
        "the host was rebooted while there was no majority; machines that are off now wait for a new request"
    );
    Ok(())
}

#[cfg_attr(
    check_file_calls,
    expect(clippy::disallowed_methods, reason = "runs where it may block")
)]
fn create(marker: &Path) {
    if let Err(error) = std::fs::write(marker, "") {
        let file = marker.display();
        tracing::warn!(%error, %file, "could not create the file; the next start counts as a reboot");
    }
}
