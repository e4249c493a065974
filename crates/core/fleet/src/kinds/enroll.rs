//! Enrolls the machine of one row. Each step is chosen from the node as it is, so a later run
//! continues an interrupted one, and finds nothing to do after a complete one.

mod address;
mod disk;
mod fields;
mod identity;
mod login;
mod matching;
mod plan;
mod ports;
mod relocation;
mod row;
mod serial;
mod trial;
mod unfinished;

pub use login::{Detector, Trust};
pub use matching::{Entry, entries};
pub use plan::Planner;
pub use row::Defaults;

use super::inspect::is_off;
use crate::backend::{Request, Response};
use crate::bulk::Operation;
use crate::kind::{Failure, Kind, Next, Step, View};
use crate::retry::Retries;
use crate::runner::Runner;
use baton_model::boot_report::has_port;
use baton_model::hardware::PowerDriver;
use baton_model::ids::NodeId;
use baton_model::machine::{Call, CallResponse, Inventory};
use baton_model::node::identity::names_lead_to_two_bmcs;
use baton_model::node::provision::ProvisionState::{Enroll, InspectFailed};
use baton_model::node::provision::Verb;
use baton_model::node::ramdisk::ENDS_OFF;
use baton_model::node::record::NodeRecord;
use login::{AUTH_TYPE, Found};
use matching::is_verified;
use plan::{Inspection, Node, Plan, can_be_inspected, is_enrolling, is_switching_off, refusal};
use ports::NewHardware;
use row::Wanted;
use serde_json::json;
use std::collections::BTreeSet;
use tokio::sync::Semaphore;
use trial::{Trials, Verification};

/// Maximum number of machines that one run has booted for an inspection: the default of the other
/// operations.
const BOOTS_MAX: usize = 50;

const EXPIRED: &str =
    "the BMC demands a new password; `baton enroll FILE --new-passwords NEW.csv` gives it one";

/// The reason not to inspect a machine that is on.
const IS_RUNNING: &str = "the machine is running, and is not restarted; `baton deploy` will find them, but an adopted machine needs one in its row";

const STILL_RUNS: &str = "its inspection has failed, and the machine is on; switch it off with `baton power off`, or add a MAC address to the row";

/// A BMC can serve its service root and nothing else, for example without a license.
const TRY_IPMI: &str = "to use IPMI instead, give the row the protocol `ipmi`";

impl Planner {
    /// Enrolls all rows.
    pub async fn run(self, operation: Operation<Entry>) {
        let (boots, trials) = (Semaphore::new(BOOTS_MAX), Trials::default());
        operation
            .run_each(|entry, runner| self.enroll(entry, runner, &boots, &trials))
            .await;
    }

    async fn enroll(
        &self,
        entry: Entry,
        runner: Runner,
        boots: &Semaphore,
        trials: &Trials,
    ) -> Result<(), Failure> {
        if let Some(node) = self.node(&entry).filter(|node| is_enrolling(node)) {
            runner.run(node.id, &Resume).await?;
        }
        let mut found = Found::default();
        let plan = self.plan(&entry, &mut found).await?;
        let (before, wanted) = (self.node(&entry), entry.wanted?);
        if let Some(sha256) = &plan.login.unaccepted {
            let text = "no known CA has issued the certificate of the BMC";
            return Err(format!("{text}; accept it with `--trust {sha256}`").into());
        }
        if let Some(node) = before.as_deref().filter(|_| entry.moves) {
            let check = relocation::check(&self.detector, &self.state, node, &plan.login);
            trials.try_password(&wanted, check).await??;
        }
        let has_new_hardware = plan.has_new_hardware;
        let verify = self.verify(&runner, plan, found.warning);
        let node = trials.run(&wanted, before.as_deref(), verify).await?;
        let is_check_due = ports::is_check_due(&*runner.record(node)?);
        self.identify(&runner, node, has_new_hardware || is_check_due)
            .await?;
        let end = unfinished::end(&*runner.current(node).await?, &wanted);
        send_all(&runner, node, Vec::from_iter(end)).await?;
        if self.logins_only {
            return Ok(());
        }
        if is_check_due || before.is_some_and(|node| self.checks(&node)) {
            self.check_hardware(&runner, node, &wanted).await?;
        }
        self.inspect(&runner, node, boots).await?;
        let warning = entry.serials.compare_inspected(&self.state.copy(), node)?;
        warning.inspect(|warning| runner.report(&format!("warning: {warning}")));
        Ok(())
    }

    /// Inspects a node that has not been inspected.
    async fn inspect(
        &self,
        runner: &Runner,
        node: NodeId,
        boots: &Semaphore,
    ) -> Result<(), Failure> {
        let record = runner.record(node)?;
        let inspection = self.inspection(&self.state.copy(), &record);
        let _permit = match inspection {
            Inspection::InBand => Some(boots.acquire().await),
            _ => None,
        };
        let result = runner.run(node, &Inspect::new(self)).await;
        // As in Ironic, an inspection stores nothing if the BMC reports no memory.
        if result.is_err()
            && inspection == Inspection::OutOfBand
            && let Ok(found) = read_inventory(runner, node).await
            && found.memory_mb.is_none()
            && !found.ports.is_empty()
        {
            let ports = ports::of_cards(&self.state.copy(), &found, &BTreeSet::new());
            send_all(runner, node, ports).await?;
            return runner.run(node, &Inspect::new(self)).await;
        }
        result
    }

    /// Creates or edits the node, and has it log in to its BMC.
    async fn verify(
        &self,
        runner: &Runner,
        plan: Plan,
        warning: Option<String>,
    ) -> Result<Verification, Failure> {
        let node = match plan.node.clone() {
            Node::Existing(node) => node,
            // Names are unique, so a retry creates no node twice.
            Node::New(body) => match runner
                .request(NodeId::default(), Request::Create(body), Retries::RESTART)
                .await?
            {
                Response::Created(node) => node,
                _ => return Err("the API has not named the new node".into()),
            },
        };
        if let Some(warning) = &warning {
            runner.report(warning);
        }
        let result = runner.run(node, &Verify(self, plan)).await;
        let node = runner.record(node)?;
        Ok(Verification { node, result })
    }

    /// Stores or compares the UUID of the machine, if its BMC tells one.
    async fn identify(
        &self,
        runner: &Runner,
        node: NodeId,
        has_new_hardware: bool,
    ) -> Result<(), Failure> {
        if let Ok(Response::Machine(response)) = runner
            .request(node, Request::Ask(Call::ReadSystemUuid), Retries::RESTART)
            .await
            && let CallResponse::SystemUuid(Some(found)) = *response
        {
            let record = runner.record(node)?;
            let state = self.state.copy();
            if let Some(twin) = state.twin_of(&record, found).and_then(|id| state.node(id)) {
                // Over IPMI, only the names can differ, and a power read can lack a slow UUID.
                if PowerDriver::of(&record) == PowerDriver::Ipmi
                    && !names_lead_to_two_bmcs(&*self.detector.machines, &record, twin).await
                {
                    return Err(record.twin_error(twin.id, found).to_string().into());
                }
                // The conductor refuses this read unless the two nodes are two machines.
                let read = Request::Ask(Call::ReadPower);
                runner.request(node, read, Retries::RESTART).await?;
            }
            let request = identity::request(&self.state.copy(), &record, found, has_new_hardware)?;
            send_all(runner, node, Vec::from_iter(request)).await?;
        }
        Ok(())
    }

    /// Makes a node follow its machine, if that has other network cards than at its inspection.
    async fn check_hardware(
        &self,
        runner: &Runner,
        node: NodeId,
        wanted: &Wanted,
    ) -> Result<(), Failure> {
        let found = match read_inventory(runner, node).await {
            Ok(found) => found,
            // A machine in maintenance can be unplugged.
            Err(Failure { text, .. }) if runner.record(node)?.maintenance => {
                runner.report(&format!(
                    "its hardware is not checked in maintenance: {text}"
                ));
                return Ok(());
            }
            Err(Failure { text, .. }) => {
                let advice = "its hardware is not checked yet, so run the command again";
                return Err(format!("{advice}: {text}").into());
            }
        };
        let record = runner.record(node)?;
        let new = NewHardware::of(&self.state.copy(), &record, &found);
        if let Some(new) = new {
            if let Some(mac) = wanted
                .macs()
                .find(|mac| new.removed.iter().any(|one| one == mac))
            {
                return Err(format!("the machine no longer has {mac}; correct the row").into());
            }
            runner.report(&match &new.removed[..] {
                [] => "has a new network card".to_owned(),
                removed => format!("has new network cards in place of {}", removed.join(" ")),
            });
            send_all(runner, node, new.deletions).await?;
            if can_be_inspected(&record) {
                let again = Inspect {
                    planner: self,
                    is_forced: true,
                };
                runner.run(node, &again).await?;
            } else {
                send_all(runner, node, new.creations).await?;
                runner.report("its inventory and properties stay until its next inspection");
            }
        } else if self.checks_hardware && can_be_inspected(&record) {
            // A disk or memory can be new.
            let again = Inspect {
                planner: self,
                is_forced: true,
            };
            runner.run(node, &again).await?;
        }
        let end = ports::is_check_due(&record).then(ports::end_of_check);
        send_all(runner, node, Vec::from_iter(end)).await
    }

    /// Returns why `verb` has not left the node `manageable`.
    fn error_of(&self, verb: Verb, node: &NodeRecord) -> String {
        // If the budget of refused logins has held a retry back, `last_error` says for how long.
        let refusal = refusal(node).filter(|_| !self.retries_logins);
        let error = refusal.or_else(|| node.last_error.as_deref().map(Into::into));
        let state = node.provision_state;
        error.unwrap_or_else(|| format!("`{verb}` has left the node in state `{state}`"))
    }
}

async fn read_inventory(runner: &Runner, node: NodeId) -> Result<Box<Inventory>, Failure> {
    let response = runner.request(node, Request::Ask(Call::ReadInventory), Retries::RESTART);
    if let Response::Machine(response) = response.await?
        && let CallResponse::Inventory(found) = *response
    {
        return Ok(found);
    }
    Err("the BMC has sent no inventory".into())
}

async fn send_all(runner: &Runner, node: NodeId, requests: Vec<Request>) -> Result<(), Failure> {
    for request in requests {
        runner.request(node, request, Retries::RESTART).await?;
    }
    Ok(())
}

/// Waits for the work of an interrupted run, whose result the plan depends on.
struct Resume;

impl Kind for Resume {
    type Stage = ();
    const FIRST: () = ();
    const RETRIES: Retries = Retries::RESTART;

    fn next(&self, (): &(), view: &View<'_>) -> Next<()> {
        activity(view).map_or(Ok(Step::Done), |activity| view.wait_for(activity))
    }
}

/// Like [`View::activity`], with the power-off that follows a failed inspection.
fn activity(view: &View<'_>) -> Option<&'static str> {
    let power_off = is_switching_off(view.node).then_some("switching off");
    view.activity().or(power_off)
}

/// Makes the node equal to its row, and has it log in to its BMC.
struct Verify<'a>(&'a Planner, Plan);

enum Verifying {
    /// The number of edits that are made.
    Edit(usize),
    Login,
    End,
}

impl Kind for Verify<'_> {
    type Stage = Verifying;
    const FIRST: Verifying = Verifying::Edit(0);
    const OUTLASTS_CLIENT: bool = true;
    const RETRIES: Retries = Retries::RESTART;

    fn next(&self, stage: &Verifying, view: &View<'_>) -> Next<Verifying> {
        let Self(planner, plan) = self;
        let is_new = view.node.provision_state == Enroll;
        Ok(match (stage, view.activity()) {
            (Verifying::Edit(made), _) => match plan.edits.get(*made) {
                // That state allows no other interface, which can be the correction of the row.
                Some(_) if view.node.provision_state == InspectFailed && !view.node.maintenance => {
                    Step::Send(Request::verb(Verb::Manage), Verifying::Edit(*made))
                }
                Some(edit) => Step::Send(edit.clone(), Verifying::Edit(made + 1)),
                None if is_new => Step::Send(Request::verb(Verb::Manage), Verifying::Login),
                None if !is_verified(view.node) => Step::Enter(Verifying::Login),
                None => Step::Done,
            },
            (Verifying::Login, Some(activity)) => view.wait_for(activity)?,
            (Verifying::Login, None) if is_new => {
                let error = planner.error_of(Verb::Manage, view.node);
                return Err(match view.node.login_refused {
                    None if view.node.has_expired_password() => EXPIRED.into(),
                    None if plan.may_try_ipmi => format!("{error}; {TRY_IPMI}").into(),
                    _ => error.into(),
                });
            }
            (Verifying::Login, None) if plan.login.has_no_fallback => {
                let patch = json!([{"op": "remove", "path": format!("/driver_info/{AUTH_TYPE}")}]);
                Step::Send(Request::Patch(patch), Verifying::End)
            }
            _ => Step::Done,
        })
    }
}

/// Finds the hardware and the ports of a verified node, and leaves it `manageable`.
struct Inspect<'a> {
    planner: &'a Planner,
    /// Whether a node that has been inspected is inspected again.
    is_forced: bool,
}

impl<'a> Inspect<'a> {
    const fn new(planner: &'a Planner) -> Self {
        let is_forced = false;
        Self { planner, is_forced }
    }
}

enum Inspecting {
    Start,
    Result,
    Manage,
    End,
}

impl Kind for Inspect<'_> {
    type Stage = Inspecting;
    const FIRST: Inspecting = Inspecting::Start;
    const RETRIES: Retries = Retries::RESTART;

    fn next(&self, stage: &Inspecting, view: &View<'_>) -> Next<Inspecting> {
        use Inspecting::{End, Manage, Result, Start};
        let (node, has_failed) = (view.node, view.node.provision_state == InspectFailed);
        let no_macs =
            |reason| Step::Report(format!("its MAC addresses are unknown: {reason}"), Manage);
        if let (Result, Some(activity)) = (stage, activity(view)) {
            return view.wait_for(activity);
        }
        Ok(match (stage, self.planner.inspection(view.state, node)) {
            (Start, _) if self.is_forced => Step::Send(Request::verb(Verb::Inspect), Result),
            // The recorded power state can be a minute old.
            (Start, Inspection::InBand) if view.response.is_none() => {
                Step::Ask(Request::Ask(Call::ReadPower))
            }
            (Start, Inspection::InBand) if view.response.is_some_and(is_off) => Step::Send(
                Request::verb_with(Verb::Inspect, ENDS_OFF, true.into()),
                Result,
            ),
            (Start, Inspection::InBand | Inspection::Running) if has_failed => {
                return Err(STILL_RUNS.into());
            }
            (Start, Inspection::InBand | Inspection::Running) => no_macs(IS_RUNNING),
            (Start, Inspection::OutOfBand) => Step::Send(Request::verb(Verb::Inspect), Result),
            (Result, _) if has_failed => {
                let error = self.planner.error_of(Verb::Inspect, node);
                if !has_port(view.state, node) {
                    return Err(format!("{error}; or add a MAC address to the row").into());
                }
                if self.is_forced {
                    return Err(format!("{error}; run the command again").into());
                }
                Step::Report(format!("its hardware stays unknown: {error}"), Manage)
            }
            (Start | Result, Inspection::NeedsAgent) if !has_failed => {
                let patch = json!([{"op": "add", "path": "/inspect_interface", "value": "agent"}]);
                Step::Send(Request::Patch(patch), Result)
            }
            (Start | Result, Inspection::Impossible(reason)) => no_macs(reason),
            (Start | Manage, _) if has_failed && !node.maintenance => {
                Step::Send(Request::verb(Verb::Manage), End)
            }
            _ => Step::Done,
        })
    }
}
