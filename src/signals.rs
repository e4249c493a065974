//! Handles signals.

use anyhow::Context as _;
use tokio::signal::unix::{Signal, SignalKind, signal};

/// The signals with which operators control a conductor. Until this value is created, they end the
/// process immediately.
pub(crate) struct ControlSignals {
    pub(crate) reload: Signal,
    pub(crate) report: Signal,
    pub(crate) drain: Signal,
}

impl ControlSignals {
    /// Installs the signal handlers.
    pub(crate) fn listen() -> anyhow::Result<Self> {
        Ok(Self {
            reload: signal(SignalKind::hangup()).context("cannot listen for SIGHUP")?,
            report: signal(SignalKind::user_defined1()).context("cannot listen for SIGUSR1")?,
            drain: signal(SignalKind::user_defined2()).context("cannot listen for SIGUSR2")?,
        })
    }
}

/// Catches Ctrl-C and SIGTERM. Until this value is created, these signals end the process
/// immediately.
pub(crate) struct StopSignal {
    interrupt: Signal,
    terminate: Signal,
}

impl StopSignal {
    /// Installs the signal handlers.
    pub(crate) fn listen() -> anyhow::Result<Self> {
        Ok(Self {
            interrupt: signal(SignalKind::interrupt()).context("cannot listen for SIGINT")?,
            terminate: signal(SignalKind::terminate()).context("cannot listen for SIGTERM")?,
        })
    }

    /// Waits for a stop signal.
    pub(crate) async fn received(&mut self) {
        tokio::select! {
            biased;
            _ = self.terminate.recv() => {}
            _ = self.interrupt.recv() => {}
        }
    }
}
