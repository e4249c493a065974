//! Records the events that Nova accepted, and checks them against the expected ones.

use super::*;
use baton_model::command::EventDone;

/// One event that Nova accepted.
#[derive(Clone, Copy, Debug)]
pub(super) struct AcceptedEvent {
    pub(super) at: u64,
    pub(super) seq: u64,
    pub(super) state: PowerState,
    pub(super) flight: u64,
}

#[derive(Default)]
pub(super) struct Ledger {
    accepted: BTreeMap<Uuid, Vec<AcceptedEvent>>,
    /// The requests whose response reached the sending conductor while it was alive and connected
    /// to the Raft log.
    answered: BTreeMap<u64, (u64, u64)>,
    /// The events that were marked as done in the Raft log.
    done: BTreeSet<(Uuid, u64)>,
    ended: BTreeMap<(Uuid, u64), usize>,
}

impl Ledger {
    pub(super) fn record(&mut self, instance: Uuid, event: AcceptedEvent) {
        self.accepted.entry(instance).or_default().push(event);
    }

    pub(super) fn answered(&mut self, flight: u64, sender: (u64, u64)) {
        self.answered.insert(flight, sender);
    }

    /// Records that these events are about to be marked as done in the Raft log.
    pub(super) fn done(&mut self, truth: &ClusterState, done: &[EventDone]) {
        for one in done {
            let accepted = self.accepted.get(&one.instance).map_or(0, Vec::len);
            if truth
                .outbox_of(one.instance)
                .is_some_and(|event| event.seq == one.seq)
            {
                self.done.insert((one.instance, one.seq));
                self.ended.insert((one.instance, one.seq), accepted);
            }
        }
    }

    /// Checks all invariants. Returns the number of accepted events, and how many of those were
    /// repeated deliveries. If an invariant is violated, returns a description instead.
    pub(super) fn check(&self, truth: &ClusterState) -> Result<(usize, usize), String> {
        let (mut events, mut repeats) = (0, 0);
        for node in truth.nodes() {
            let instance = node.instance_uuid.expect("each has one");
            let Some(accepted) = self.accepted.get(&instance) else {
                if node.power_state.is_some() {
                    return Err(format!("{instance} changed and was never told"));
                }
                continue;
            };
            events += accepted.len();
            for (at, pair) in accepted.windows(2).enumerate() {
                let [first, second] = pair else { continue };
                if first.seq > second.seq || first.at > second.at {
                    return Err(format!("{instance} out of order: {first:?}, {second:?}"));
                }
                if first.seq == second.seq {
                    repeats += 1;
                    self.check_repeat(instance, at, *first, *second)?;
                }
            }
            let last = accepted.last().expect("not empty");
            if Some(last.state) != node.power_state {
                return Err(format!("{instance}: {last:?} is not its machine's state"));
            }
        }
        Ok((events, repeats))
    }

    /// Checks a repeated delivery, which is allowed only if the outcome of the first was unknown.
    fn check_repeat(
        &self,
        instance: Uuid,
        at: usize,
        first: AcceptedEvent,
        second: AcceptedEvent,
    ) -> Result<(), String> {
        assert_eq!(first.state, second.state);
        let ended = self.ended.get(&(instance, first.seq));
        if ended.is_some_and(|accepted| *accepted <= at + 1) {
            return Err(format!(
                "{instance} was told again after the log had called event {} done",
                first.seq
            ));
        }
        let first_sender = self.answered.get(&first.flight);
        if first_sender.is_some() && first_sender == self.answered.get(&second.flight) {
            return Err(format!(
                "{instance}: one life told event {} twice though it was answered",
                first.seq
            ));
        }
        Ok(())
    }
}
