//! Follows a machine from its power-on to the first heartbeat of its deploy agent, and explains a
//! boot that does not get there. The inputs are the node's record and the reports of
//! [`baton_model::boot_report`].

use crate::interface::Context;
use baton_model::env::Mono;
use baton_model::inspection::report::is_inspecting;
use baton_model::node::ramdisk::{BootMethod, Ramdisk};
use baton_model::node::record::NodeRecord;
use baton_model::object::Kind;
use baton_model::timeline::{Entry, EntryKind, Item};
use std::time::Duration;

/// A boot without progress for this long is a problem, unless such machines usually take longer.
/// The self-test of most servers ends within this time.
const OVERDUE_AFTER: Duration = Duration::from_secs(300);

/// A download whose progress reports are further apart has paused. `REPORT_BYTES` of the file
/// server takes half as long on a crowded link.
const LOADING_GAP_MAX: Duration = Duration::from_secs(60);

/// The most time that downloads add to one wait: a ramdisk of 400 MiB, if 270 machines share
/// 1 Gbit/s. Without a limit, a BMC that keeps reading its medium would prevent the timeout.
const LOADING_MAX: Duration = Duration::from_secs(900);

/// Maximum number of log lines per wait, because callers without a login can cause them. A boot
/// rarely has more than two problems.
const LOGGED_MAX: usize = 8;

/// How far a boot has come.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
enum Stage {
    #[default]
    Nothing,
    Script,
    Kernel,
    /// The ramdisk was fetched, or a part of the boot ISO.
    Loaded,
    /// The agent has got its token by a lookup.
    LookedUp,
}

/// What the UUIDs of unknown machines say about the machine of a node without ports.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Recognition {
    #[default]
    Nothing,
    /// A machine was refused, and none had the UUID.
    Refused,
    /// A machine with the UUID was served.
    Served,
}

/// What is known about one wait for an agent, which includes the second boot.
#[derive(Clone, Debug, Default)]
pub(crate) struct BootWatch {
    /// `None` while the node waits for no boot. Refusals are then only logged.
    method: Option<BootMethod>,
    /// Whether the node is inspected without a port, so that its machine's downloads are anonymous.
    is_found_by_bmc: bool,
    recognition: Recognition,
    /// The furthest stage of all boots.
    stage: Stage,
    /// When the boot becomes overdue.
    due: Option<Mono>,
    is_overdue: bool,
    /// The last request that baton has refused or failed. It counts until the boot gets beyond the
    /// stage.
    error: Option<(Box<str>, Stage)>,
    /// The last report on an unknown machine that can be this one.
    unknown: Option<Entry>,
    logged: Vec<Box<str>>,
    /// The last progress report of a boot file.
    loaded_at: Option<Mono>,
    /// For how long the machine has loaded boot files, and how much of that has moved a deadline.
    loading: Duration,
    loading_granted: Duration,
}

impl BootWatch {
    /// Updates the watch of a node that boots a ramdisk.
    pub(crate) fn update(&mut self, node: &NodeRecord, context: Context<'_>) {
        let has = |kind| context.objects.iter().any(|object| object.kind == kind);
        self.method = BootMethod::of(node).or(Some(BootMethod::Network));
        self.is_found_by_bmc = is_inspecting(node) && !has(Kind::Port);
        let ramdisk = Ramdisk::of(node);
        if ramdisk.as_ref().is_some_and(Ramdisk::serves_any_machine) {
            self.recognition = Recognition::Nothing;
        }
        if ramdisk.as_ref().is_some_and(Ramdisk::was_looked_up) {
            self.advance(Stage::LookedUp);
        } else if has(Kind::Report) {
            self.advance(Stage::Loaded);
        }
        if self.due.is_some_and(|due| due <= context.now) {
            self.set_overdue();
        } else if node.provision_state.is_waiting() && !self.is_overdue {
            let span = context.usual_boot.unwrap_or_default().max(OVERDUE_AFTER);
            self.due.get_or_insert(context.now + span);
        }
    }

    /// Whether baton may have refused the node's own machine for its UUID.
    pub(crate) const fn may_be_refused(&self) -> bool {
        matches!(self.recognition, Recognition::Refused)
    }

    /// Takes an observation. Returns whether the timeline should show it.
    pub(crate) fn observe(&mut self, entry: &Entry, now: Mono) -> bool {
        use EntryKind::{
            AgentRefused, Fetched, NotServed, UnknownAgent, UnknownMachine, WrongToken,
        };
        if let Fetched { item, .. } = entry.kind
            && matches!(item, Item::Kernel | Item::Ramdisk | Item::Medium)
            && let Some(last) = self.loaded_at.replace(now)
            && now.since(last) <= LOADING_GAP_MAX
        {
            self.loading = LOADING_MAX.min(self.loading + now.since(last));
        }
        match entry.kind {
            WrongToken if self.error.is_some() => return false,
            WrongToken | NotServed => self.error = Some((entry.text().into(), self.stage)),
            // The report of a download can arrive later, through another conductor.
            AgentRefused => self.error = Some((entry.text().into(), self.stage.max(Stage::Loaded))),
            UnknownMachine | UnknownAgent => {
                let known = self.unknown.as_ref().map(|known| known.kind);
                let can_be_this = match (entry.kind, self.stage) {
                    (UnknownMachine, Stage::Nothing) => known != Some(UnknownAgent),
                    (UnknownAgent, Stage::Nothing) => self.is_found_by_bmc,
                    (UnknownAgent, Stage::Loaded) => true,
                    _ => false,
                };
                if can_be_this {
                    self.unknown = Some(entry.clone());
                }
                return false;
            }
            EntryKind::UnexpectedMachine => {
                if self.recognition == Recognition::Nothing {
                    self.recognition = Recognition::Refused;
                }
                return false;
            }
            EntryKind::ExpectedMachine => self.recognition = Recognition::Served,
            Fetched { item, is_complete } => match (item, is_complete) {
                (Item::Script, _) => self.advance(Stage::Script),
                (Item::Kernel, true) => self.advance(Stage::Kernel),
                (Item::Ramdisk, true) | (Item::Medium, _) => self.advance(Stage::Loaded),
                _ => {}
            },
            _ => {}
        }
        true
    }

    fn advance(&mut self, stage: Stage) {
        if stage > self.stage {
            (self.stage, self.due, self.is_overdue) = (stage, None, false);
            self.error.take_if(|(_, until)| *until < stage);
            self.unknown = None;
        }
    }

    /// Returns for how long the machine has loaded boot files since the last call. That time does
    /// not count toward the timeout of its boot.
    pub(crate) fn take_loading_time(&mut self) -> Duration {
        self.loading
            .saturating_sub(std::mem::replace(&mut self.loading_granted, self.loading))
    }

    /// Makes the lack of progress a problem.
    pub(crate) const fn set_overdue(&mut self) {
        (self.due, self.is_overdue) = (None, true);
    }

    /// Returns when [`Self::update`] has to be called.
    pub(crate) const fn due(&self) -> Option<Mono> {
        self.due
    }

    /// Returns what is missing, and what to check if it stays so.
    const fn missing(&self) -> (&'static str, &'static str) {
        match (self.stage, self.method) {
            (Stage::Nothing, Some(BootMethod::Media)) => (
                "the BMC has not fetched the boot ISO",
                "Check that the BMC reaches `http_url` of [deploy], and that the machine boots from the virtual CD",
            ),
            (Stage::Nothing, Some(BootMethod::Http)) => (
                "the machine has not fetched the boot ISO",
                "Check that its firmware boots over HTTP, gets an IP address, and reaches `http_url` of [deploy]",
            ),
            (Stage::Nothing, _) if self.may_be_refused() => (
                "no machine with the UUID that the BMC reports has requested its boot script",
                "The second boot serves every unknown machine. If that does not help, check the console, or create a port for the machine",
            ),
            (Stage::Nothing, _) if self.is_found_by_bmc && self.unknown.is_some() => (
                "no deploy agent has reported the address of this node's BMC",
                "Check on the console that the ramdisk starts, or create a port for the machine",
            ),
            (Stage::Nothing, _) => (
                "the machine has not requested its boot script",
                "Check that it boots from the network, that DHCP answers it and names boot.ipxe of a conductor, and that it reaches that URL",
            ),
            (Stage::Script, _) => (
                "the machine fetched its boot script, but not the kernel",
                "Check the messages of iPXE on its console",
            ),
            (Stage::Kernel, _) => (
                "the machine fetched the kernel, but not the whole ramdisk",
                "Check the messages of iPXE on its console, and its switch port",
            ),
            (Stage::Loaded, _) => (
                "the boot files were fetched, but the deploy agent has not called",
                "Check on the console that the ramdisk starts, gets an IP address, and reaches `http_url` of [deploy]",
            ),
            (Stage::LookedUp, _) => (
                "the deploy agent looked up its node, but has sent no heartbeat",
                "Check the log of the agent on the machine's console",
            ),
        }
    }

    /// Returns the problem without the reports on unknown machines, which keep changing.
    fn cause(&self) -> Option<String> {
        if let Some((error, _)) = &self.error {
            return Some(error.to_string());
        }
        let (missing, advice) = self.missing();
        self.is_overdue.then(|| format!("{missing}. {advice}"))
    }

    fn with_unknown(&self, text: String) -> String {
        // The script request of an unknown machine is expected while a node has no port.
        let is_expected = |kind| self.is_found_by_bmc && kind == EntryKind::UnknownMachine;
        let unknown = self.unknown.as_ref();
        match unknown.filter(|unknown| self.error.is_none() && !is_expected(unknown.kind)) {
            Some(unknown) => format!("{text}. Meanwhile, {}", unknown.text()),
            None => text,
        }
    }

    /// Returns why the boot does not proceed and what to check, if it needs an operator.
    pub(crate) fn problem(&self) -> Option<String> {
        let cause = self.method.and_then(|_| self.cause())?;
        Some(self.with_unknown(cause))
    }

    /// Returns how far a boot without a problem has come.
    pub(crate) fn progress(&self) -> String {
        self.with_unknown(format!("so far, {}", self.missing().0))
    }

    /// Returns the problem if it has not been logged yet.
    pub(crate) fn take_unlogged(&mut self) -> Option<Box<str>> {
        let cause = self.cause().filter(|_| self.logged.len() < LOGGED_MAX)?;
        if self.logged.iter().any(|known| **known == cause) {
            return None;
        }
        self.logged.push(cause.as_str().into());
        Some(self.with_unknown(cause).into())
    }
}
