//! `baton observe`: enrolls a fleet in a conductor of the same process that can only read, compares
//! the machines with Ironic's records, and reports.

mod calls;
mod enrollment;
mod machine;
mod report;
mod shown;
mod source;

pub use shown::ShownState;
pub use source::ObserveArgs;

use crate::import::{IronicReader, Keystone};
use crate::{AdminClient, ClientError};
use baton_admin_types as wire;
use baton_config::Config;
use baton_model::causes::with_causes;
use baton_model::driver::BmcTarget;
use baton_model::hardware::bmc_target;
use baton_model::machine::Call;
use baton_model::node::record::{Fault, NodeRecord};
use baton_model::port::machine::Machines;
use baton_model::secret::Secret;
use baton_model::state::StateView;
use baton_terminal::output::{print, print_error, warn};
use calls::{Calls, Measured};
use enrollment::Batch;
use futures_util::{StreamExt as _, stream};
use machine::{Kind, Machine};
use report::{IronicReads, Report};
use serde_json::Value;
use std::cell::{Cell, RefCell};
use std::collections::{HashMap, HashSet};
use std::convert::Infallible;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout};

/// A new cluster is ready within seconds, also on a loaded host.
const START_LIMIT: Duration = Duration::from_secs(60);

/// Number of BMCs that are asked for their model at once: half of what the sync pool starts with.
const IDENTIFY_AT_ONCE: usize = 64;

/// Ironic allows each request of a BMC as long.
const IDENTIFY_LIMIT: Duration = Duration::from_secs(60);

/// Silent BMCs are tried again after this many intervals, as a conductor does with a power fault.
const RETRY_INTERVALS: u32 = 5;

/// One run of `baton observe`.
pub struct Observation {
    args: ObserveArgs,
    batches: RefCell<Vec<Batch>>,
    /// The UUIDs of Ironic's nodes that have a machine or are in a batch.
    known: RefCell<HashSet<Value>>,
    /// Whether Ironic has listed a node that is not `known`.
    has_new_nodes: Cell<bool>,
    /// The records for the APIs.
    pub shown: Arc<ShownState>,
    password: Option<Secret<String>>,
    ironic: Option<IronicReader>,
    ironic_reads: RefCell<IronicReads>,
    machines: RefCell<Vec<Machine>>,
    calls: Calls,
    /// When the logins began.
    started: Cell<Option<Instant>>,
}

/// Returns the node of a machine, and its BMC.
fn node_of(state: &StateView, machine: &Machine) -> Option<(Arc<NodeRecord>, BmcTarget)> {
    let node = state.read().node_by_name(machine.node.as_ref()?).cloned()?;
    bmc_target(&node).ok().map(|target| (node, target))
}

impl Observation {
    /// Reads the list of machines and the password. No BMC is contacted.
    ///
    /// # Errors
    /// A file or Ironic cannot be read, or the arguments do not suit the source.
    pub async fn prepare(args: ObserveArgs, keystone: Keystone) -> Result<Self, ClientError> {
        let (source, ironic) = args.read(keystone).await?;
        Ok(Self {
            password: args.password()?,
            args,
            batches: RefCell::new(Vec::from_iter(source.batch)),
            known: RefCell::new(source.uuids),
            has_new_nodes: Cell::default(),
            shown: Arc::default(),
            ironic,
            ironic_reads: RefCell::default(),
            machines: RefCell::new(source.unreadable),
            calls: Calls::default(),
            started: Cell::default(),
        })
    }

    /// Wraps the conductor's access to BMCs, so that the report covers all calls.
    #[must_use]
    pub fn measure(&self, inner: Arc<dyn Machines>) -> Arc<dyn Machines> {
        let calls = self.calls.clone();
        Arc::new(Measured { inner, calls })
    }

    /// Observes through the conductor at `admin` for `--duration`, or for ever.
    ///
    /// # Errors
    /// The list is unusable, the certificates are not accepted, or no BMC can be read.
    pub async fn run(
        &self,
        admin: SocketAddr,
        token: Secret<String>,
        state: &StateView,
        bmcs: &dyn Machines,
    ) -> Result<(), ClientError> {
        let mut config = Config::default();
        (config.admin.listen, config.admin.token) = (admin, Some(token));
        let conductor = AdminClient::new(&config, None)?;
        conductor.client.observer_noted.call_once(|| ());
        let is_ready = |members: &wire::Members| {
            let is_up = |one: &wire::Member| one.status == Some(wire::ConductorStatus::Up);
            members.members.iter().any(is_up)
        };
        conductor
            .poll_until("/admin/v1/members", START_LIMIT, is_ready)
            .await?;
        print_error("looking for the BMCs, without a login");
        self.enroll_batches(&conductor, state, bmcs).await?;
        let (read, all) = self.report(state).counts();
        if read == 0 {
            return Err(ClientError::new("no BMC could be read"));
        }
        print_error(&format!(
            "observing  {read} of {all} machines\nreport     at Ctrl-C, or meanwhile with: kill -USR1 {}",
            std::process::id()
        ));
        let interval = Duration::from_secs(self.args.interval.into());
        let comparisons = async {
            loop {
                self.compare(state).await;
                sleep(interval).await;
            }
        };
        let additions = async {
            loop {
                sleep(RETRY_INTERVALS * interval).await;
                let added = self.add_new_nodes().await;
                if let Err(error) = added.and(self.enroll_batches(&conductor, state, bmcs).await) {
                    warn(&format!(
                        "could not add further machines: {}",
                        with_causes(&error)
                    ));
                }
            }
        };
        let both = Box::pin(futures_util::future::join(comparisons, additions));
        let Err(_elapsed): Result<(Infallible, Infallible), _> =
            timeout(self.args.duration.unwrap_or(Duration::MAX), both).await;
        Ok(())
    }

    async fn add_new_nodes(&self) -> Result<(), ClientError> {
        if let Some(ironic) = self.ironic.as_ref().filter(|_| self.has_new_nodes.take()) {
            let mut nodes = ironic.nodes().await?;
            nodes.retain(|node| !self.known.borrow().contains(&node.fields["uuid"]));
            let source = self.args.source_of(nodes)?;
            self.known.borrow_mut().extend(source.uuids);
            self.machines.borrow_mut().extend(source.unreadable);
            self.batches.borrow_mut().extend(source.batch);
        }
        Ok(())
    }

    async fn enroll_batches(
        &self,
        conductor: &AdminClient,
        state: &StateView,
        bmcs: &dyn Machines,
    ) -> Result<(), ClientError> {
        let mut outcome = Ok(());
        for mut batch in self.batches.take() {
            match self.enroll(conductor, state, &mut batch).await {
                Ok(done) => {
                    let each = |at| self.first_look(conductor, state, bmcs, at);
                    stream::iter(done)
                        .for_each_concurrent(IDENTIFY_AT_ONCE, each)
                        .await;
                }
                Err(error) => outcome = Err(error),
            }
            self.batches
                .borrow_mut()
                .extend((!batch.is_done()).then_some(batch));
        }
        outcome
    }

    /// Asks a BMC that works for model and firmware, which the conductor does not keep. Also starts
    /// the reads of health and sensors, which the conductor would spread over minutes.
    async fn first_look(
        &self,
        conductor: &AdminClient,
        state: &StateView,
        bmcs: &dyn Machines,
        at: usize,
    ) {
        self.machines.borrow_mut()[at].is_enrolled = true;
        let found = node_of(state, &self.machines.borrow()[at]);
        if let Some((node, target)) = found
            && self.calls.with(&target, |seen| !seen.read_ms.is_empty())
        {
            // `bmcs` records the results of all three.
            drop(bmcs.call(&target, &Call::Identify, IDENTIFY_LIMIT).await);
            let path = format!("/admin/v1/nodes/{}", node.id);
            drop(conductor.post(&format!("{path}/sync"), Value::Null).await);
            drop(conductor.get(&format!("{path}/sensors")).await);
        }
    }

    /// Returns Ironic's nodes; none if it cannot be read.
    async fn read_ironic(&self) -> Vec<Value> {
        let Some(ironic) = &self.ironic else {
            return Vec::new();
        };
        let listed = ironic.states().await.map_err(|error| with_causes(&error));
        let mut reads = self.ironic_reads.borrow_mut();
        if let (Err(error), None) = (&listed, &reads.error) {
            warn(&format!(
                "power states are not compared with Ironic: {error}"
            ));
        }
        reads.reads += 1;
        reads.failed_reads += u64::from(listed.is_err());
        reads.error = listed.as_ref().err().cloned();
        listed.unwrap_or_default()
    }

    async fn compare(&self, state: &StateView) {
        let listed = self.read_ironic().await;
        let by_uuid: HashMap<_, _> = listed.iter().map(|node| (&node["uuid"], node)).collect();
        self.has_new_nodes.set(
            by_uuid
                .keys()
                .any(|uuid| !self.known.borrow().contains(uuid)),
        );
        let (now, grace) = (Instant::now(), Duration::from_secs(self.args.grace.into()));
        for machine in self.machines.borrow_mut().iter_mut() {
            let (node, target) = node_of(state, machine).unzip();
            if node
                .as_ref()
                .is_some_and(|node| node.fault == Some(Fault::Power))
            {
                let text = "set it to maintenance, because its power state could not be read";
                machine.found.insert((Kind::Correction, text.into()));
            }
            let uuid = machine.ironic.as_ref().map(|node| &node.fields["uuid"]);
            let fields = uuid.and_then(|uuid| by_uuid.get(uuid).copied());
            let power = target.and_then(|target| self.calls.with(&target, |seen| seen.power));
            machine.compare(fields.unwrap_or(&Value::Null), power, now, grace);
            // An enrollment decides by the shown state.
            match (node.filter(|_| machine.is_enrolled), &machine.ironic) {
                (Some(node), Some(ironic)) => self.shown.set(node.id, &ironic.fields),
                (Some(node), None) if power.is_some() => self.shown.set(node.id, &Value::Null),
                _ => {}
            }
        }
    }

    fn report(&self, state: &StateView) -> Report {
        let machines = self.machines.borrow();
        let machines = machines.iter().map(|machine| {
            let (node, target) = node_of(state, machine).unzip();
            let seen = target.map(|target| self.calls.with(&target, |seen| seen.clone()));
            let protocol = node.map(|node| (*node.driver).into());
            (machine, protocol, seen.unwrap_or_default())
        });
        let seconds = self.started.get().map_or(0, |at| at.elapsed().as_secs());
        let reads = self
            .ironic
            .as_ref()
            .map(|_| self.ironic_reads.borrow().clone());
        Report::new(seconds, reads, machines)
    }

    /// Prints the report on standard output, unless the observation has not begun.
    pub fn print_report(&self, state: &StateView) {
        if self.started.get().is_some() {
            let report = self.report(state);
            print(&self.args.form.either(&report, report.text()));
        }
    }
}
