//! Enrolls machines in the observing conductor: at the start, and when a BMC or a node of Ironic
//! appears later.

use super::machine::{Kind, Machine};
use super::{Observation, node_of};
use crate::enroll::{certificates_text, untrusted};
use crate::screen::ask;
use crate::status::display_text;
use crate::{AdminClient, ClientError};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use baton_admin_types as wire;
use baton_model::secret::Secret;
use baton_model::state::StateView;
use baton_terminal::output::{print_error, warn};
use std::collections::{BTreeSet, HashMap};
use tokio::time::Instant;

/// An inventory file, until all its BMCs have responded.
pub(super) struct Batch {
    file: Secret<Vec<u8>>,
    /// The machines of Ironic that the rows stand for, until the first preview.
    listed: Vec<Machine>,
    /// The rows that are still to be enrolled; `None` before the first preview.
    pending: Option<Rows>,
}

/// The index of each row's machine, by place and name. A range of Ansible hosts has one place.
type Rows = HashMap<[String; 2], usize>;

impl Batch {
    pub(super) const fn new(file: Secret<Vec<u8>>, listed: Vec<Machine>) -> Self {
        Self {
            file,
            listed,
            pending: None,
        }
    }

    pub(super) fn is_done(&self) -> bool {
        self.pending.as_ref().is_some_and(HashMap::is_empty)
    }
}

impl Observation {
    /// Enrolls the pending rows, and returns the indexes of the machines that it is done with.
    pub(super) async fn enroll(
        &self,
        conductor: &AdminClient,
        state: &StateView,
        batch: &mut Batch,
    ) -> Result<Vec<usize>, ClientError> {
        let mut request = wire::EnrollRequest {
            file: STANDARD.encode(batch.file.expose()),
            username: self.args.username.clone(),
            password: self.password.as_ref().map(|one| one.expose().clone()),
            rows: batch
                .pending
                .as_ref()
                .map(|all| all.keys().cloned().collect()),
            lines: true,
            ..wire::EnrollRequest::default()
        };
        let (head, rows) = conductor.preview_enrollment(&request).await?;
        // Nobody waits at the terminal for a later question.
        let is_first = self.started.get().is_none();
        if is_first {
            head.warnings
                .iter()
                .for_each(|warning| warn(&display_text(warning)));
        }
        if is_first || self.args.yes {
            request.trust = self.trust(&rows).await?;
        }
        if is_first {
            self.started.set(Some(Instant::now()));
            print_error(&format!("dashboard  {}/", conductor.client.base()));
        }
        let pending = batch.pending.get_or_insert_default();
        self.add_rows(rows, std::mem::take(&mut batch.listed), pending);
        let on_line = |line| {
            if let wire::BulkLine::Result(result) = line
                && let Some(at) = result
                    .place
                    .and_then(|place| pending.get(&[place, result.node.to_string()]))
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
        conductor.checked(status, refusal)?;
        // Only silence is retried. Any other failure can be a login, which could lock the account.
        let is_silent = |machine: &Machine| match node_of(state, machine) {
            Some((_, target)) => self.calls.with(&target, |seen| seen.is_silent()),
            None => machine.node.is_none(),
        };
        let done = pending.extract_if(|_, at| !is_silent(&self.machines.borrow()[*at]));
        Ok(done.map(|(_, at)| at).collect())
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

    /// Notes the results of a preview. A new row gets the next of the `listed` machines.
    fn add_rows(&self, rows: Vec<wire::EnrollMachine>, listed: Vec<Machine>, known: &mut Rows) {
        let (mut machines, mut listed) = (self.machines.borrow_mut(), listed.into_iter());
        for row in rows {
            let at = *known
                .entry([row.place, row.node.clone()])
                .or_insert_with(|| {
                    machines.push(listed.next().unwrap_or_else(|| Machine {
                        name: row.node.clone(),
                        ..Machine::default()
                    }));
                    machines.len() - 1
                });
            let machine = &mut machines[at];
            // A row that has failed can have the name of another one.
            machine.node = row.error.is_none().then_some(row.node);
            machine.failure = row.error;
            machine
                .found
                .extend(row.warning.map(|text| (Kind::Note, text)));
        }
    }
}
