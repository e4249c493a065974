//! A power-off that no disk has taken is lost at a reboot, and leaves no trace. So if the cluster
//! had no majority during a reboot, corrections are held until each machine has been read.

use super::recovery::RETRY_DELAY;
use super::spare::Spare;
use crate::shared::{Lease, Shared};
use crate::start::Conductor;
use baton_config::Config;
use baton_config::resources::runtime_directory;
use baton_model::command::Command;
use baton_model::corrections::CorrectionsCommand;
use baton_model::duration::millis;
use baton_model::ids::WallMs;
use baton_model::level::Feature;
use baton_model::port::cluster::ProposeError;
use std::path::{Path, PathBuf};
use std::sync::atomic::Ordering::SeqCst;
use std::time::Duration;

/// Added to the length of the hold, for the start of the node actors and for calls that time out.
const MARGIN: Duration = Duration::from_secs(120);

/// The first start of a conductor since its host has booted.
pub struct Reboot {
    /// The file in the runtime directory that shows that this reboot has been dealt with.
    marker: PathBuf,
    /// After this time, a machine has been read, or its node has the fault `power failure`.
    length: Duration,
}

impl Reboot {
    /// Detects a reboot after which a hold may be needed, and then lets all conductors wait for
    /// [`Self::hold_corrections`]. Must be called before `EmergencySetup::load`.
    #[cfg_attr(
        check_file_calls,
        expect(clippy::disallowed_methods, reason = "runs during the start")
    )]
    pub fn detect(config: &Config, lease: &Lease) -> Option<Self> {
        let marker = Some(runtime_directory()?.join("started")).filter(|file| !file.exists())?;
        let options = &config.conductor;
        let has_run_before = Spare::in_directory(&config.cluster.data_dir).exists();
        let waits_for_operators = options.force_power_state_during_sync
            && options.power_sync_brake
            && !options.power_on_after_outage;
        if !has_run_before || !waits_for_operators {
            create(&marker);
            return None;
        }
        lease.pending_offs.may_be_lost.store(true, SeqCst);
        let reads = options.power_state_sync_max_retries.saturating_add(1);
        let length = options.sync_power_state_interval.unwrap_or_default() * reads + MARGIN;
        Some(Self { marker, length })
    }

    /// Commits the hold as soon as there is a majority. If the other conductors have a majority
    /// already, they have read the machines, and a hold would come too late.
    pub fn hold_corrections<F: Future<Output = bool>>(
        self,
        conductor: &Conductor,
        have_others_majority: F,
    ) -> impl Future<Output = ()> + use<F> {
        let shared = conductor.shared.clone();
        async move {
            if !have_others_majority.await {
                while self.commit(&shared).await.is_err() {
                    tokio::time::sleep(RETRY_DELAY).await;
                }
            }
            shared.lease.pending_offs.may_be_lost.store(false, SeqCst);
            tokio::task::spawn_blocking(move || create(&self.marker));
        }
    }

    async fn commit(&self, shared: &Shared) -> Result<(), ProposeError> {
        shared.proposer.barrier().await?;
        let until = WallMs(shared.env.clock.wall().0 + millis(self.length));
        let is_needed = {
            let state = shared.state.read();
            state.has(Feature::EmergencyOff) && state.corrections().hold_at(until).is_none()
        };
        if is_needed {
            let hold = CorrectionsCommand::Hold {
                reason: "a conductor was rebooted while there was no majority; \
                         machines may be off after an emergency stop"
                    .into(),
                until: Some(until),
            };
            shared.proposer.propose(Command::Corrections(hold)).await?;
        }
        Ok(())
    }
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
