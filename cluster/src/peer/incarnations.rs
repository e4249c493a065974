//! Ensures that a conductor runs in only one process at a time. For each peer, this member tracks
//! which process it has accepted: the peer's *current* process. A process is identified by its
//! nonce, a random number that it chooses at startup.
//!
//! A process stays current as long as it might be alive. A new process is accepted immediately if
//! this member has seen no other process of that conductor. Otherwise this member must probe the
//! conductor's address in the Raft membership ([`Handshake::Unsure`]). After a normal restart, the
//! new process responds there. If the new process is a duplicate that runs on a copy of the data,
//! the current process responds instead. A replaced process is never accepted again.
//!
//! Each process reports how often its conductor has been started (the start count) and its last
//! Raft log index. If either is lower than what this member knows of the conductor
//! ([`PeerRequirements`]), the process was started on an old copy of the data. That process must
//! not participate in Raft, because it has lost votes and log entries that the conductor had
//! acknowledged.
//!
//! Neither a closed connection nor silence proves that a process is gone. A process that is starved
//! of CPU time is silent too. It also closes its connections, because its own requests appear to
//! have timed out.

use crate::codec::peer::{Process, Refusal};
use crate::raft::types::RaftId;
use baton_model::ids::StartCount;
use baton_model::level::{self, LAST_RELEASE};
use baton_model::planted::planted;
use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::Duration;
use tokio::time::Instant;

/// A process on an unreachable machine is considered gone after this time without a message. A live
/// conductor is never silent for long: seven times a second it asks the leader to renew its session
/// (its right to manage nodes), which expires after 0.6 s. This limit is longer than 0.6 s because
/// a network outage can last a second or two.
pub const SILENCE: Duration = Duration::from_secs(3);

struct PeerProcess {
    process: Process,
    last_contact: Instant,
}

/// The minimum values that this member requires of a conductor's process. Lower values show that
/// the process has outdated data or runs too old a version.
#[derive(Clone, Copy, Default, PartialEq, Eq, Debug)]
pub struct PeerRequirements {
    /// The conductor's start count as recorded in the replicated state.
    pub starts: StartCount,
    /// The last log index that the conductor has acknowledged to this leader; zero if this member
    /// is not the leader.
    pub log_end: u64,
    /// The feature level (version of the data format) that the cluster uses.
    pub level: u32,
}

type RequirementsFn = Box<dyn Fn(RaftId) -> PeerRequirements + Send + Sync>;

/// The current process of each peer.
#[derive(Default)]
pub struct PeerProcesses {
    seen: Mutex<BTreeMap<RaftId, PeerProcess>>,
    requirements: OnceLock<RequirementsFn>,
}

/// The decision about a process that claims to be a conductor.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Handshake {
    /// The process is accepted as the conductor's current process.
    Accepted,
    /// Another process of the conductor is current. The conductor's address must be probed to see
    /// whether that process is gone.
    Unsure {
        /// The time since the last message from the other process.
        silent: Duration,
    },
    /// The process is refused. Either another process of the conductor had the same or a higher
    /// start count, or the data or baton version of the refused process is too old.
    Refused(Denied),
}

/// The result of probing a conductor's registered address.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum AddressProbe {
    /// A process of that conductor responded, with this nonce.
    Process(u64),
    /// The machine is reachable, but no process of that conductor listens there.
    NotRunning,
    /// The connection is accepted but there is no response, as with a suspended process.
    Unresponsive,
    /// The address is unreachable or unknown.
    Unreachable,
}

impl AddressProbe {
    /// Decides whether the new process, identified by `nonce`, is allowed to replace the current
    /// process. `silent` is the time since the last message of the current process.
    ///
    /// # Errors
    /// The reason for refusing the new process.
    pub fn judge(self, id: RaftId, nonce: u64, silent: Duration) -> Result<(), Denied> {
        match self {
            Self::Process(found) if found == nonce => Ok(()),
            Self::NotRunning => Ok(()),
            Self::Unreachable if silent >= SILENCE => Ok(()),
            Self::Process(_) => Err(Denied {
                reason: runs_already(id),
                refusal: Refusal::Twin,
            }),
            Self::Unresponsive => Err(Denied {
                reason: format!(
                    "another process of conductor {id} is running at its address but does not respond; stop it first"
                ),
                refusal: Refusal::Now,
            }),
            Self::Unreachable => Err(Denied {
                reason: format!(
                    "another process of conductor {id} was heard {} ms ago, and its machine cannot be reached now",
                    silent.as_millis()
                ),
                refusal: Refusal::Now,
            }),
        }
    }
}

/// The refusal of a peer process.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Denied {
    /// The message for the operator.
    pub reason: String,
    /// Whether the refused process should retry or exit.
    pub refusal: Refusal,
}

fn runs_already(id: RaftId) -> String {
    format!(
        "conductor {id} is already running in another process; use a different data directory for this one"
    )
}

impl PeerProcesses {
    /// Sets the function that returns the requirements for each conductor. Later calls have no
    /// effect.
    pub fn set_requirements(
        &self,
        lookup: impl Fn(RaftId) -> PeerRequirements + Send + Sync + 'static,
    ) {
        self.requirements.set(Box::new(lookup)).ok();
    }

    fn seen(&self) -> MutexGuard<'_, BTreeMap<RaftId, PeerProcess>> {
        self.seen.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Checks the process of an incoming connection. If accepted, it becomes the conductor's
    /// current process.
    pub fn greet(&self, id: RaftId, process: Process) -> Handshake {
        let mut all = self.seen();
        let seen = all.get(&id);
        if seen.is_some_and(|seen| seen.process.nonce == process.nonce) {
            return Handshake::Accepted;
        }
        if let Err(denied) = self.judge(id, seen, process) {
            return Handshake::Refused(denied);
        }
        match seen {
            Some(seen) => Handshake::Unsure {
                silent: seen.last_contact.elapsed(),
            },
            None => {
                all.insert(id, PeerProcess::now(process));
                Handshake::Accepted
            }
        }
    }

    /// Makes `process` the conductor's current process, unless `process` is outdated. Call this if
    /// `process` responded at the conductor's address in the Raft membership, or if the previous
    /// process was found to be gone.
    ///
    /// # Errors
    /// The reason for refusing the process.
    pub fn confirm(&self, id: RaftId, process: Process) -> Result<(), Denied> {
        let mut all = self.seen();
        let seen = all.get(&id);
        if seen.is_some_and(|seen| seen.process.nonce == process.nonce) {
            return Ok(());
        }
        self.judge(id, seen, process)?;
        all.insert(id, PeerProcess::now(process));
        Ok(())
    }

    fn known(&self, id: RaftId) -> PeerRequirements {
        let memory = self.requirements.get();
        memory.map_or(PeerRequirements::default(), |known| known(id))
    }

    /// Checks that the process supports the cluster's feature level (the version of its data
    /// format), and that of the last release.
    ///
    /// # Errors
    /// The process runs too old a version of baton.
    pub fn check_version(&self, process: Process) -> Result<(), Denied> {
        let level = self.known(0).level;
        // Both sides of the connection log the reason.
        let reason = if !level::is_supported(process.level) {
            format!(
                "a conductor of feature level {} cannot run beside a version after baton {LAST_RELEASE}. Upgrade \
                 all conductors to {LAST_RELEASE} first; or stop all conductors, install the new version, and start them",
                process.level
            )
        } else if process.level < level {
            format!(
                "the cluster uses feature level {level}, and this version of baton has {}; start a newer version",
                process.level
            )
        } else {
            return Ok(());
        };
        Err(Denied {
            reason,
            refusal: Refusal::Now,
        })
    }

    /// Checks whether a new process is allowed to become the conductor's current process.
    ///
    /// The caller must hold the lock on `self.seen`. Otherwise another connection could accept the
    /// same process meanwhile, and the process could acknowledge new log entries. That would raise
    /// the required `log_end`. But `process.log_end` is the value from the start of the process, so
    /// the process would wrongly look outdated.
    fn judge(
        &self,
        id: RaftId,
        seen: Option<&PeerProcess>,
        process: Process,
    ) -> Result<(), Denied> {
        self.check_version(process)?;
        if planted("believe-copies") {
            return Ok(());
        }
        let known = self.known(id);
        let starts = process.starts;
        let reason = if seen.is_some_and(|seen| starts < seen.process.starts)
            || starts < known.starts
        {
            "a newer process of this conductor has been started; this one is older, or uses an old copy of the data".to_owned()
        } else if seen.is_some_and(|seen| starts == seen.process.starts) {
            "this process uses a copy of the data directory".to_owned()
        } else if process.log_end < known.log_end {
            format!(
                "its log ends at entry {}, and it has confirmed entry {}; its data is an old copy, such as a restored disk \
                 image",
                process.log_end, known.log_end
            )
        } else {
            return Ok(());
        };
        Err(Denied {
            reason: format!("the data of conductor {id} is out of date: {reason}"),
            refusal: Refusal::Outdated,
        })
    }

    /// Returns the feature level (version of the data format) that the conductor supports, or
    /// `None` if the conductor has never connected.
    pub fn level(&self, id: RaftId) -> Option<u32> {
        self.seen().get(&id).map(|seen| seen.process.level)
    }

    /// Returns the time since the last message from the conductor, or `None` if it has never
    /// connected.
    pub fn silence(&self, id: RaftId) -> Option<Duration> {
        self.seen().get(&id).map(|seen| seen.last_contact.elapsed())
    }

    /// Waits until the process with `nonce` has been replaced as the current process of conductor
    /// `id`.
    pub async fn replaced(&self, id: RaftId, nonce: u64) {
        /// How often to check. A request to a replaced process stays pending for up to this long
        /// after the replacement.
        const POLL_INTERVAL: Duration = Duration::from_secs(1);
        let is_other = |seen: &PeerProcess| seen.process.nonce != nonce;
        while !self.seen().get(&id).is_some_and(is_other) {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// Records a message from the process with `nonce`. Returns `false` if another process is the
    /// conductor's current process.
    pub fn record_contact(&self, id: RaftId, nonce: u64) -> bool {
        match self.seen().get_mut(&id) {
            Some(seen) if seen.process.nonce == nonce => {
                seen.last_contact = Instant::now();
                true
            }
            Some(_) => false,
            None => true,
        }
    }
}

impl PeerProcess {
    fn now(process: Process) -> Self {
        Self {
            process,
            last_contact: Instant::now(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use baton_model::level::FLOOR;
    use std::sync::Arc;

    const fn process(starts: u64, life: u64) -> Process {
        Process {
            starts: StartCount(starts),
            nonce: life,
            log_end: 100,
            level: FLOOR,
        }
    }

    #[test]
    fn only_a_peer_older_than_the_last_release_is_refused_in_a_cluster_of_an_old_level() {
        let lives = PeerProcesses::default();
        let older = Process {
            level: FLOOR - 1,
            ..process(1, 11)
        };
        let reason = lives.confirm(7, older).unwrap_err().reason;
        assert!(reason.contains("Upgrade all conductors to 0.9.0 first"));
        assert!(reason.contains("or stop all conductors"));
        assert_eq!(lives.greet(7, process(2, 22)), Handshake::Accepted);
    }

    #[test]
    fn a_later_process_takes_the_place_only_once_it_was_seen_there() {
        let lives = PeerProcesses::default();
        let (first, second) = (process(1, 11), process(2, 22));
        assert_eq!(lives.greet(7, first), Handshake::Accepted);
        assert!(matches!(lives.greet(7, second), Handshake::Unsure { .. }));
        assert!(lives.record_contact(7, 11), "the first one was harmed");
        assert!(
            !lives.record_contact(7, 22),
            "the second one was heard unseen"
        );
        lives.confirm(7, second).unwrap();
        assert_eq!(lives.greet(7, second), Handshake::Accepted);
        assert!(
            !lives.record_contact(7, 11),
            "the older life is still heard"
        );
        assert!(matches!(lives.greet(7, first), Handshake::Refused(_)));
    }

    #[tokio::test(start_paused = true)]
    async fn whoever_waits_for_a_process_hears_that_another_one_has_taken_its_place() {
        let lives = PeerProcesses::default();
        lives.confirm(7, process(1, 11)).unwrap();
        let wait = |limit| tokio::time::timeout(limit, lives.replaced(7, 11));
        assert!(wait(Duration::from_secs(60)).await.is_err());
        lives.confirm(7, process(2, 22)).unwrap();
        assert!(wait(Duration::from_secs(2)).await.is_ok());
    }

    #[test]
    fn a_copy_that_counts_the_same_life_is_refused_for_good() {
        let lives = PeerProcesses::default();
        assert_eq!(lives.greet(7, process(1, 11)), Handshake::Accepted);
        let Handshake::Refused(denied) = lives.greet(7, process(1, 22)) else {
            panic!("it was not refused");
        };
        assert_eq!(denied.refusal, Refusal::Outdated);
        assert!(denied.reason.contains("copy of the data directory"));
        assert!(lives.confirm(7, process(1, 22)).is_err());
        lives.confirm(7, process(2, 33)).unwrap();
        assert!(lives.confirm(7, process(1, 11)).is_err());
    }

    #[test]
    fn data_that_has_forgotten_what_its_conductor_confirmed_is_refused_and_what_it_confirms_now_is_not_held_against_it()
     {
        let lives = Arc::new(PeerProcesses::default());
        let known = Arc::new(Mutex::new(PeerRequirements {
            starts: StartCount(3),
            log_end: 100,
            level: 1,
        }));
        let memory = known.clone();
        lives.set_requirements(move |_| *memory.lock().unwrap());
        assert!(lives.confirm(7, process(2, 11)).is_err(), "too few starts");
        let short = Process {
            log_end: 99,
            ..process(4, 22)
        };
        let denied = lives.confirm(7, short).unwrap_err();
        assert_eq!(denied.refusal, Refusal::Outdated);
        assert!(denied.reason.contains("entry 99"), "{}", denied.reason);
        assert!(matches!(lives.greet(7, short), Handshake::Refused(_)));
        lives.confirm(7, process(4, 33)).unwrap();
        known.lock().unwrap().log_end = 5000;
        lives.confirm(7, process(4, 33)).unwrap();
    }

    #[test]
    fn who_has_the_place_keeps_it_while_it_may_live() {
        let judged =
            |found: AddressProbe, silent| found.judge(7, 22, silent).map_err(|no| no.refusal);
        for silent in [Duration::ZERO, SILENCE * 20] {
            assert_eq!(judged(AddressProbe::Process(22), silent), Ok(()));
            assert_eq!(judged(AddressProbe::NotRunning, silent), Ok(()));
            assert_eq!(
                judged(AddressProbe::Process(11), silent),
                Err(Refusal::Twin)
            );
            // A suspended process may resume at any moment.
            assert_eq!(
                judged(AddressProbe::Unresponsive, silent),
                Err(Refusal::Now)
            );
        }
        assert_eq!(
            judged(AddressProbe::Unreachable, SILENCE / 2),
            Err(Refusal::Now)
        );
        assert_eq!(judged(AddressProbe::Unreachable, SILENCE), Ok(()));
    }
}
