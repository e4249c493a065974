//! `baton run`: runs one conductor until it gets a stop signal.

use crate::crashes::Crashes;
use crate::data_owner;
use crate::logging::{self, Log};
use crate::prepare::Misconfigured;
use crate::runtimes::Runtimes;
use crate::signals::{ControlSignals, StopSignal};
use crate::state_report;
use crate::wiring::{Mode, Process};
use anyhow::Context as _;
use baton_config::tls::scheme;
use baton_config::{Config, Environment, diff_live};
use baton_terminal::output;
use sd_notify::NotifyState;
use std::mem::ManuallyDrop;
use std::path::{Path, PathBuf};
use std::pin::Pin;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

/// The interval of the systemd watchdog if systemd has set none. In that case the notifications to
/// the watchdog have no effect, so the interval is long.
const WATCHDOG_FALLBACK: Duration = Duration::from_secs(24 * 3600);

/// A reload delays the notifications to the watchdog, for which the packaged unit allows 15 s.
const RELOAD_TIMEOUT: Duration = Duration::from_secs(5);

/// Runs one conductor until a signal stops it, or it leaves the cluster.
#[cfg_attr(
    check_file_calls,
    expect(clippy::disallowed_methods, reason = "runs during the start")
)]
pub(crate) fn run(file: Option<&Path>) -> anyhow::Result<()> {
    let allocator = crate::allocator::configure();
    // The system is never dropped. Dropping it polls the remaining actors once more outside of any
    // runtime, and an actor that then sets a timer panics.
    let system = ManuallyDrop::new(actix_rt::System::new());
    let signals = system.block_on(async { ControlSignals::listen() })?;
    let config = Config::load(file, &Environment::of_process())?;
    data_owner::adopt(&config.cluster.data_dir).context("could not keep the rights of root")?;
    let log = logging::start(&config).context(Misconfigured)?;
    warn(&config);
    if let Err(error) = allocator {
        tracing::warn!("{error:#}");
    }
    let runtimes = Runtimes::start()?;
    let outcome = system.block_on(serve(config, file, &log, signals, &runtimes));
    // All remaining tasks were asked to stop, and none needs to finish.
    runtimes.shut_down();
    outcome
}

async fn serve(
    mut config: Config,
    file: Option<&Path>,
    log: &Log,
    mut signals: ControlSignals,
    runtimes: &Runtimes,
) -> anyhow::Result<()> {
    let mut stop = StopSignal::listen()?;
    let sources = Arc::new(OnceLock::new());
    runtimes
        .io()
        .spawn(state_report::log_on(signals.report, sources.clone()));
    let process = tokio::select! {
        biased;
        () = stop.received() => return Ok(()),
        _ = signals.drain.recv() => {
            tracing::info!("received SIGUSR2 during the start; there is nothing to drain, stopping");
            return Ok(());
        }
        process = Process::start(&config, Mode::Manage(file), runtimes) => process?,
    };
    sources.get_or_init(|| process.report_sources());
    let addresses = format!(
        "conductor {} serves {}://{}, operators {}://{}",
        config.host(),
        scheme(config.api.cert_file.is_some()),
        process.listeners.public,
        scheme(config.admin.cert_file.is_some()),
        process.listeners.admin
    );
    // Standard output can block like the log.
    tokio::task::spawn_blocking(move || output::print(&addresses));
    notify_systemd(NotifyState::Ready);
    // This loop runs on the thread of the conductor's actors, and lets an HTTP thread notify the
    // systemd watchdog. So systemd restarts the process if this thread or all HTTP threads hang.
    let watchdog = sd_notify::watchdog_enabled().unwrap_or(WATCHDOG_FALLBACK);
    let mut alive = tokio::time::interval(watchdog / 2);
    // A drain runs inside the loop, because it can take longer than systemd allows for a stop. Its
    // result is the time that running operations still get, or `None` to keep running.
    let mut drain: Option<Pin<Box<dyn Future<Output = Option<Duration>> + '_>>> = None;
    let timeout = loop {
        let graceful = config.conductor.graceful_shutdown_timeout;
        let is_draining = drain.is_some();
        tokio::select! {
            biased;
            () = stop.received() => break graceful,
            _ = alive.tick() => {
                runtimes.io().spawn(async { notify_systemd(NotifyState::Watchdog) });
            }
            fatal = process.cluster.failed() => {
                let why = if fatal.expelled {
                    "the cluster refuses this process"
                } else {
                    "this conductor stops immediately, so that others take over its nodes"
                };
                return Err(fatal).context(why);
            }
            drained = async { drain.as_mut()?.await }, if is_draining => match drained {
                Some(timeout) => break timeout,
                None => drain = None,
            },
            () = process.cluster.asked_to_leave(), if !is_draining => {
                drain = Some(Box::pin(drain_to_leave(&process, graceful)));
            }
            _ = signals.drain.recv(), if !is_draining => {
                let limit = config.default.drain_shutdown_timeout;
                drain = Some(Box::pin(drain_to_stop(&process, limit, graceful)));
            }
            _ = signals.reload.recv() => reload(&mut config, file, log, &process).await,
        }
    };
    drop(drain);
    tracing::info!("stopping");
    notify_systemd(NotifyState::Stopping);
    let stopped = process.stop(timeout).await;
    Crashes::note_stop(config.cluster.data_dir).await;
    stopped
}

async fn drain_to_leave(process: &Process, graceful: Duration) -> Option<Duration> {
    tracing::info!("leaving the cluster");
    process.drain(graceful).await;
    process
        .cluster
        .confirm_leave()
        .await
        .then_some(Duration::ZERO)
}

/// Waits for all running operations, for at most `limit`. As in Ironic, zero means no limit.
async fn drain_to_stop(process: &Process, limit: Duration, graceful: Duration) -> Option<Duration> {
    let timeout_s = limit.as_secs();
    tracing::info!(timeout_s, "received SIGUSR2; draining before the stop");
    tokio::select! {
        biased;
        // Operations are still running if the cluster did not confirm the drain.
        () = process.drain_until_idle() => Some(graceful),
        () = tokio::time::sleep(limit), if !limit.is_zero() => {
            tracing::warn!("`drain_shutdown_timeout` has passed; handing over the running operations");
            Some(Duration::ZERO)
        }
    }
}

/// Notifies systemd, if it started this process.
fn notify_systemd(state: NotifyState<'_>) {
    if let Err(error) = sd_notify::notify(&[state]) {
        tracing::warn!(%error, "could not notify the service manager");
    }
}

/// Logs the warnings that `baton config check` would print.
fn warn(config: &Config) {
    for warning in config.warnings() {
        tracing::warn!(warning, "warning about the configuration");
    }
}

/// Reads the configuration on another thread, because this one runs the conductor's actors.
#[cfg_attr(
    check_file_calls,
    expect(clippy::disallowed_methods, reason = "runs on a blocking thread")
)]
async fn load_again(file: Option<PathBuf>) -> anyhow::Result<Config> {
    let load = move || Config::load(file.as_deref(), &Environment::of_process());
    let loaded = tokio::time::timeout(RELOAD_TIMEOUT, tokio::task::spawn_blocking(load)).await;
    Ok(loaded.context("its file system does not respond")???)
}

/// Reloads the configuration atomically: a file with an error, or with a change that needs a
/// restart, changes nothing.
async fn reload(config: &mut Config, file: Option<&Path>, log: &Log, process: &Process) {
    let new = match load_again(file.map(Path::to_owned)).await {
        Ok(new) => new,
        Err(error) => {
            tracing::error!(%error, "did not reload the configuration");
            return;
        }
    };
    match diff_live(config, &new) {
        Ok(live) => {
            for change in &live.changes {
                let (section, key) = (change.section, change.key);
                tracing::info!(
                    section,
                    key,
                    from = change.from,
                    to = change.to,
                    "an option changed"
                );
            }
            if let Err(error) = log.set_level(&live.config.log.level) {
                tracing::error!(
                    error = format!("{error:#}"),
                    "could not change the log level"
                );
            }
            warn(&live.config);
            process.reload(&live.config);
            *config = live.config;
        }
        Err(refused) => {
            for reason in refused {
                tracing::error!(error = %reason, code = %reason.code(), "did not reload the configuration");
            }
        }
    }
}
