//! The serial console of a node, on the conductor that manages the node. One BMC session serves all
//! users of the console. While the machine boots, the same session supplies output for the node's
//! timeline (its list of recent observations).
//!
//! The state of a console is derived from the node record, so a conductor that takes the node over
//! can rebuild it. The module `copies` supplies the history (the earlier output).

mod copies;
mod history;
mod line;
mod port;
mod screen;
mod shared;

pub(crate) use copies::Copies;
pub(crate) use port::Service;
pub(crate) use shared::Consoles;

use actix::{Message, Recipient};
use baton_model::console::Tenancy;
use baton_model::driver::console::ConsoleTarget;
use baton_model::ids::{LogIndex, NodeId};
use copies::LINGER;
use line::Line;
use shared::Task;
use std::sync::Arc;
use std::time::Duration;

/// Interval between reports of the output of a booting machine.
const REPORT_INTERVAL: Duration = Duration::from_secs(1);

/// The BMC has refused the login of the console, for this reason.
#[derive(Message)]
#[rtype(result = "()")]
pub(crate) struct LoginRefused(pub(crate) Box<str>);

/// The console of one machine for one tenant. Dropping it ends the BMC session and all client
/// connections.
pub(crate) struct Console {
    pub(crate) tenancy: Tenancy,
    pub(crate) line: Arc<Line>,
    /// The BMC session: its target, the node's `login_reason` when the session started, and its
    /// task. `login_reason` is the Raft log index of the latest event that justifies a login
    /// attempt, such as new credentials. A refused login is retried only after `login_reason`
    /// changes.
    session: Option<(ConsoleTarget, LogIndex, Task)>,
    boot: Option<Task>,
    /// The task that serves the TCP port. Set while the console is enabled.
    port: Option<(Service, Task)>,
    linger: Option<Task>,
}

impl Console {
    pub(crate) fn new(all: Arc<Consoles>, tenancy: Tenancy) -> Self {
        Self {
            tenancy,
            line: Arc::new(Line::new(all)),
            session: None,
            boot: None,
            port: None,
            linger: None,
        }
    }

    /// Whether the console can be dropped without losing anything.
    pub(crate) fn is_idle(&self) -> bool {
        self.boot.is_none()
            && self.port.is_none()
            && self.linger.as_ref().is_none_or(Task::is_finished)
    }

    /// Enables the console for users, unless the conductor has reached `consoles_max`.
    pub(crate) fn enable(&mut self, node: NodeId, port: Service) {
        if self.port.as_ref().is_none_or(|(has, _)| *has != port)
            && let Some(kept) = self.line.enable(node, self.tenancy.since)
        {
            self.linger = None;
            self.session.take_if(|(.., task)| task.is_finished());
            let (line, service) = (self.line.clone(), port.clone());
            let task = self.line.all.spawn(async move {
                line.fetch(&kept).await;
                tokio::join!(
                    port::serve(line.clone(), service),
                    line.all.copies.send(&kept)
                );
            });
            self.port = Some((port, task));
        }
    }

    pub(crate) fn disable(&mut self) {
        if self.port.take().is_some() {
            let line = self.line.clone();
            line.disable();
            self.linger = Some(self.line.all.spawn(async move {
                tokio::time::sleep(LINGER).await;
                line.drop_history();
            }));
        }
    }

    /// Calls `report` with the last lines of the booting machine's output whenever there is new
    /// output. `None` stops the reports.
    pub(crate) fn report_boot(&mut self, report: Option<impl Fn(String) + Send + 'static>) {
        let Some(report) = report else {
            self.boot = None;
            self.line.keep_last_lines(false);
            return;
        };
        if self.boot.is_none()
            && let Ok(permit) = self.line.all.boots.clone().try_acquire_owned()
        {
            let line = self.line.clone();
            line.keep_last_lines(true);
            self.boot = Some(self.line.all.spawn(async move {
                let _permit = permit;
                loop {
                    tokio::time::sleep(REPORT_INTERVAL).await;
                    if let Some(lines) = line.last_lines() {
                        report(lines);
                    }
                }
            }));
        }
    }

    /// Keeps a BMC session open while the console is enabled or boot output is being reported. An
    /// `Err` in `target` is the reason why opening a session is not allowed. `admit` checks the
    /// budget of refused logins before a new session, and `node` counts a refusal.
    pub(crate) fn connect(
        &mut self,
        target: Result<ConsoleTarget, String>,
        login: LogIndex,
        admit: impl FnOnce(&ConsoleTarget) -> Result<(), String>,
        node: Recipient<LoginRefused>,
    ) {
        match target {
            Ok(_) if self.boot.is_none() && self.port.is_none() => self.session = None,
            Ok(target) => {
                self.session.take_if(|(has, tried, task)| {
                    *has != target || (task.is_finished() && *tried != login)
                });
                if self.session.is_none()
                    && let Err(problem) = admit(&target)
                {
                    return self.line.set_problem(Some(problem));
                }
                self.session.get_or_insert_with(|| {
                    let (line, bmc) = (self.line.clone(), target.clone());
                    line.set_problem(Some(line::CONNECTING.to_owned()));
                    let session = async move {
                        line.fetched().await;
                        line.all.machines.console(&bmc, &*line).await;
                        if let Some(reason) = line.take_refusal() {
                            // This fails only if the actor has stopped.
                            node.send(LoginRefused(reason)).await.ok();
                        }
                    };
                    (target, login, self.line.all.spawn(session))
                });
            }
            Err(problem) => {
                self.session = None;
                self.line.set_problem(Some(problem));
            }
        }
    }
}

impl Drop for Console {
    fn drop(&mut self) {
        self.line.disable();
        self.line.drop_history();
    }
}
