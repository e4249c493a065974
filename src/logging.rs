//! The log of a process. It goes to standard error. Its level can be changed by reloading the
//! configuration with SIGHUP.

use crate::log_queue::LogQueue;
use anyhow::Context as _;
use baton_config::Config;
use baton_config::sections::LogFormat;
use baton_terminal::output;
use std::io::{IsTerminal as _, stderr};
use std::sync::mpsc;
use std::time::Duration;
use tracing_subscriber::filter::Targets;
use tracing_subscriber::layer::SubscriberExt as _;
use tracing_subscriber::util::SubscriberInitExt as _;
use tracing_subscriber::{Registry, fmt, reload};

/// How long the end of the process waits for the last lines. A full queue needs a fraction of it.
const LAST_LINES_TIMEOUT: Duration = Duration::from_secs(2);

/// A running log. Dropping it waits for the lines that are not written yet.
pub(crate) struct Log {
    filter: reload::Handle<Targets, Registry>,
    queue: LogQueue,
}

impl Drop for Log {
    fn drop(&mut self) {
        self.queue.flush(LAST_LINES_TIMEOUT);
    }
}

impl Log {
    /// Sets the filter, such as `info` or `info,baton_bmc=debug`.
    pub(crate) fn set_level(&self, filter: &str) -> anyhow::Result<()> {
        self.filter
            .reload(parse(filter)?)
            .context("the logger has stopped")
    }
}

/// Starts the log.
pub(crate) fn start(config: &Config) -> anyhow::Result<Log> {
    let (filter, handle) = reload::Layer::new(parse(&config.log.level)?);
    let registry = tracing_subscriber::registry().with(filter);
    let queue = LogQueue::start(stderr()).context("could not start the thread of the log")?;
    let layer = fmt::layer().with_writer(queue.clone());
    match config.log.format {
        LogFormat::Text => registry
            .with(layer.with_ansi(stderr().is_terminal()))
            .try_init(),
        LogFormat::Json => registry.with(layer.json()).try_init(),
    }
    .context("could not start the log")?;
    Ok(Log {
        filter: handle,
        queue,
    })
}

/// Prints why a conductor exits. Standard error that blocks must not prevent the exit, because the
/// service manager then never starts the conductor again.
pub(crate) fn print_last_error(text: &str) {
    let (done, printed) = mpsc::sync_channel::<()>(0);
    let copy = text.to_owned();
    let print = move || {
        output::print_error(&copy);
        drop(done);
    };
    match std::thread::Builder::new().spawn(print) {
        Ok(_) => printed.recv_timeout(LAST_LINES_TIMEOUT).unwrap_or_default(),
        Err(_) => output::print_error(text),
    }
}

/// Parses a log filter, and reduces the output of openraft unless the filter names that crate.
///
/// openraft logs every action at `info`, and each unanswered vote request at `warn`, which happens
/// at every start. So only its errors are shown. The target `openraft::raft` is off entirely,
/// because it logs each refused request as an error, for example at a member that is not the leader
/// or was stopped. The baton code that made the request reports such errors itself.
pub(crate) fn parse(filter: &str) -> anyhow::Result<Targets> {
    let quiet = if filter.contains("openraft") {
        ""
    } else {
        ",openraft=error,openraft::raft=off"
    };
    // `russh` is always off, because this SSH library logs packets that contain passwords and keys.
    format!("{filter}{quiet},russh=off")
        .parse()
        .with_context(|| format!("`log.level` is not a log filter: `{filter}`"))
}
