//! `baton observe`: enrolls a fleet in a conductor of the same process that can only read, compares
//! the machines with Ironic's records, and reports.

mod calls;
mod machine;
mod report;
mod source;

pub use source::ObserveArgs;

use crate::enroll::{certificates_text, untrusted};
use crate::import::{IronicReader, Keystone};
use crate::screen::ask;
use crate::status::display_text;
use crate::{AdminClient, ClientError};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use baton_admin_types as wire;
use baton_config::Config;
use baton_model::causes::with_causes;
use baton_model::driver::BmcTarget;
use baton_model::hardware::bmc_target;
use baton_model::level::Feature;
use baton_model::machine::Call;
use baton_model::node::record::{Fault, NodeRecord};
use baton_model::port::machine::Machines;
use baton_model::secret::Secret;
use baton_model::state::StateView;
use baton_terminal::output::{print, print_error, warn};
use calls::{Calls, Measured};
use futures_util::{StreamExt as _, stream};
use machine::{Kind, Machine};
use report::{IronicReads, Report};
use serde_json::Value;
use std::cell::{Cell, RefCell};
use std::collections::{BTreeSet, HashMap};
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

/// One run of `baton observe`.
pub struct Observation {
    args: ObserveArgs,
    file: Secret<Vec<u8>>,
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
        let source = args.read(keystone).await?;
        Ok(Self {
            password: args.password()?,
            args,
            file: source.file,
            ironic: source.ironic,
            ironic_reads: RefCell::default(),
            machines: RefCell::new(source.machines),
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
            members.members.iter().any(is_up) && state.read().has(Feature::SystemUuids)
        };
        conductor
            .poll_until("/admin/v1/members", START_LIMIT, is_ready)
            .await?;
        self.enroll(&conductor).await?;
        self.identify(state, bmcs).await;
        let (read, all) = self.report(state).counts();
        if read == 0 {
            return Err(ClientError::new("no BMC could be read"));
        }
        print_error(&format!(
            "observing  {read} of {all} machines\nreport     at Ctrl-C, or meanwhile with: kill -USR1 {}",
            std::process::id()
        ));
        let rounds = async {
            loop {
                self.compare(state).await;
                sleep(Duration::from_secs(self.args.interval.into())).await;
            }
        };
        let Err(_elapsed): Result<std::convert::Infallible, _> =
            timeout(self.args.duration.unwrap_or(Duration::MAX), rounds).await;
        Ok(())
    }

    async fn enroll(&self, conductor: &AdminClient) -> Result<(), ClientError> {
        let mut request = wire::EnrollRequest {
            file: STANDARD.encode(self.file.expose()),
            username: self.args.username.clone(),
            password: self.password.as_ref().map(|one| one.expose().clone()),
            lines: true,
            ..wire::EnrollRequest::default()
        };
        print_error("looking for the BMCs, without a login");
        let (head, rows) = conductor.preview_enrollment(&request).await?;
        for warning in &head.warnings {
            warn(&display_text(warning));
        }
        request.trust = self.trust(&rows).await?;
        let places = self.add_rows(rows);
        self.started.set(Some(Instant::now()));
        print_error(&format!("dashboard  {}/", conductor.client.base));
        let on_line = |line| {
            if let wire::BulkLine::Result(result) = line
                && let Some(at) = result.place.and_then(|place| places.get(&place))
            {
                let machine = &mut self.machines.borrow_mut()[*at];
                if result.error.is_none() {
                    machine.node = Some(result.node.into());
                }
                machine.failure = result.error;
            }
        };
        let sent = conductor
            .client
            .post_for_lines("/admin/v1/enroll", &request, on_line);
        let (status, refusal) = sent.await?;
        conductor.checked(status, refusal).map(drop)
    }

    /// Returns the certificates that the user accepts although no known CA has issued them.
    async fn trust(&self, rows: &[wire::EnrollMachine]) -> Result<Vec<String>, ClientError> {
        let unknown = rows.iter().filter_map(untrusted);
        let unknown = BTreeSet::from_iter(unknown.map(|one| one.sha256.clone()));
        if !unknown.is_empty() && !self.args.yes {
            print_error(&certificates_text(rows));
            let question = format!("Trust {} certificates?", unknown.len());
            // The conductor and the signal handlers need this thread.
            let answer = tokio::task::spawn_blocking(move || ask(&question)).await;
            if !matches!(answer, Ok(Some(true))) {
                return Err(ClientError::new(
                    "no password was sent; --yes trusts the certificates above",
                ));
            }
        }
        Ok(Vec::from_iter(unknown))
    }

    /// Connects the rows of the preview with machines. Returns the machine's index for each place.
    fn add_rows(&self, rows: Vec<wire::EnrollMachine>) -> HashMap<String, usize> {
        let mut machines = self.machines.borrow_mut();
        if self.ironic.is_none() {
            machines.extend(rows.iter().map(|row| Machine {
                name: row.node.clone(),
                node: Some(row.node.clone()),
                ..Machine::default()
            }));
        }
        let listed = machines.iter_mut().enumerate();
        let listed = listed.filter(|(_, machine)| machine.node.is_some());
        let places = listed.zip(rows).map(|((at, machine), row)| {
            // A row that has failed can have the name of another one.
            machine.node.take_if(|_| row.error.is_some());
            machine.failure = row.error;
            machine
                .found
                .extend(row.warning.map(|text| (Kind::Note, text)));
            (row.place, at)
        });
        places.collect()
    }

    /// Asks the BMCs that work for model and firmware, which the conductor does not keep.
    async fn identify(&self, state: &StateView, bmcs: &dyn Machines) {
        let nodes = Vec::from_iter(
            self.machines
                .borrow()
                .iter()
                .filter_map(|one| node_of(state, one)),
        );
        let each = async |(_, target): (_, BmcTarget)| {
            if self.calls.with(&target, |seen| !seen.read_ms.is_empty()) {
                // `bmcs` records the result.
                drop(bmcs.call(&target, &Call::Identify, IDENTIFY_LIMIT).await);
            }
        };
        stream::iter(nodes)
            .for_each_concurrent(IDENTIFY_AT_ONCE, each)
            .await;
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
        let (now, grace) = (Instant::now(), Duration::from_secs(self.args.grace.into()));
        for machine in self.machines.borrow_mut().iter_mut() {
            let (node, target) = node_of(state, machine).unzip();
            if node.is_some_and(|node| node.fault == Some(Fault::Power)) {
                let text = "set it to maintenance, because its power state could not be read";
                machine.found.insert((Kind::Correction, text.into()));
            }
            let uuid = machine.ironic.as_ref().map(|node| &node.fields["uuid"]);
            let fields = uuid.and_then(|uuid| by_uuid.get(uuid).copied());
            let power = target.and_then(|target| self.calls.with(&target, |seen| seen.power));
            machine.compare(fields.unwrap_or(&Value::Null), power, now, grace);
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
