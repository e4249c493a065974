//! A test hook that holds a power command back after the conductor has checked its lease (its
//! time-limited right to manage nodes) for the last time, and before the command is sent. The hook
//! exists only with the feature `testkit`, so it is not in released binaries.
//!
//! While the file named by `BATON_HOLD_WRITES` exists, power commands are not passed to the BMC
//! client. A held command is logged in `<file>.reached`, and is sent when the file is removed. A
//! test can thus suspend the process at exactly this point, let other conductors take over its
//! nodes, and resume the process. The result of the command is appended to `<file>.ended`.

#![cfg_attr(
    check_file_calls,
    expect(clippy::disallowed_methods, reason = "only tests have it")
)]

use baton_model::driver::BmcTarget;
use baton_model::driver::console::ConsoleTarget;
use baton_model::machine::{BmcError, Call, CallResponse, Delivery, DiscardCounts};
use baton_model::port::BoxFuture;
use baton_model::port::console::Terminal;
use baton_model::port::machine::{EventStream, Machines};
use std::fs::OpenOptions;
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

/// Interval for checking whether the file exists.
const POLL_INTERVAL: Duration = Duration::from_millis(5);

/// BMCs whose power commands can be held back.
struct HeldWrites {
    inner: Arc<dyn Machines>,
    file: PathBuf,
}

/// Wraps `bmc` so that power commands can be held back, if `BATON_HOLD_WRITES` is set.
pub(crate) fn holdable(bmc: Arc<dyn Machines>) -> Arc<dyn Machines> {
    match std::env::var_os("BATON_HOLD_WRITES") {
        Some(file) => Arc::new(HeldWrites {
            inner: bmc,
            file: file.into(),
        }),
        None => bmc,
    }
}

fn append_line(file: &Path, suffix: &str, line: &str) {
    let written = OpenOptions::new()
        .create(true)
        .append(true)
        .open(beside(file, suffix))
        .and_then(|mut file| writeln!(file, "{line}"));
    if let Err(error) = written {
        tracing::error!(%error, "could not write beside the file of BATON_HOLD_WRITES");
    }
}

fn beside(file: &Path, suffix: &str) -> PathBuf {
    let mut name = file.as_os_str().to_owned();
    name.push(suffix);
    name.into()
}

impl Machines for HeldWrites {
    fn addresses<'a>(&'a self, target: &'a BmcTarget) -> BoxFuture<'a, Vec<std::net::IpAddr>> {
        self.inner.addresses(target)
    }

    fn call<'a>(
        &'a self,
        target: &'a BmcTarget,
        call: &'a Call,
        budget: Duration,
    ) -> BoxFuture<'a, Result<CallResponse, BmcError>> {
        let Call::Send { command, session } = call else {
            return self.inner.call(target, call, budget);
        };
        Box::pin(async move {
            if !self.file.exists() {
                return self.inner.call(target, call, budget).await;
            }
            // Use a separate task, so that the command is sent even if the caller drops this
            // future.
            let (inner, file) = (self.inner.clone(), self.file.clone());
            let (target, call) = (target.clone(), call.clone());
            let description = format!("{command} in {session}");
            let held = tokio::runtime::Handle::current().spawn(async move {
                append_line(&file, ".reached", &description);
                while file.exists() {
                    tokio::time::sleep(POLL_INTERVAL).await;
                }
                let result = inner.call(&target, &call, budget).await;
                let ended = result.as_ref().map(drop);
                append_line(&file, ".ended", &format!("{description}: {ended:?}"));
                result
            });
            held.await.unwrap_or_else(|error| {
                Err(BmcError::Unreachable {
                    bmc: "held back".into(),
                    reason: error.to_string().into(),
                    delivery: Delivery::Unknown,
                })
            })
        })
    }

    fn may_have_power<'a>(
        &'a self,
        target: &'a BmcTarget,
        budget: Duration,
    ) -> BoxFuture<'a, bool> {
        self.inner.may_have_power(target, budget)
    }

    fn discarded(&self) -> DiscardCounts {
        self.inner.discarded()
    }

    fn console<'a>(
        &'a self,
        target: &'a ConsoleTarget,
        terminal: &'a dyn Terminal,
    ) -> BoxFuture<'a, ()> {
        self.inner.console(target, terminal)
    }

    fn vnc<'a>(
        &'a self,
        target: &'a ConsoleTarget,
        client: std::net::TcpStream,
    ) -> BoxFuture<'a, Result<(), BmcError>> {
        self.inner.vnc(target, client)
    }

    fn events<'a>(
        &'a self,
        target: &'a BmcTarget,
        path: &'a str,
    ) -> BoxFuture<'a, Result<Box<dyn EventStream>, Box<str>>> {
        self.inner.events(target, path)
    }

    fn forget<'a>(&'a self, target: &'a BmcTarget) -> BoxFuture<'a, ()> {
        self.inner.forget(target)
    }

    fn close<'a>(&'a self, budget: Duration) -> BoxFuture<'a, ()> {
        self.inner.close(budget)
    }
}
