//! Which process each peer is: a conductor lives in one process at a time.
//!
//! Whoever has the place keeps it for as long as it may live. A process with a later life is heard at once if the one
//! before it was never heard here. Otherwise somebody has to go and see who is at the conductor's own address
//! ([`Handshake::Unsure`]): a conductor that was started again is found there itself, and a second process on a copy of
//! the data finds the first one there. A life that was replaced is never heard again.
//!
//! A process that was started on an old copy of its data shows itself by its count of starts or by the end of its log: both
//! are compared with what this member knows of the conductor ([`Known`]). It must not take part: it has forgotten votes
//! and entries that it has confirmed.
//!
//! Neither a closed connection nor silence tells that a process is gone: one that gets no time to run is silent, and
//! closes connections on which it was answered late.

use crate::codec::peer::{Process, Refusal};
use crate::raft::types::RaftId;
use baton_model::ids::StartCount;
use baton_model::planted::planted;
use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::Duration;
use tokio::time::Instant;

/// A process on a machine that cannot be reached is taken for gone after this silence. Sessions are renewed seven times
/// a second and end after 0.6 s; the network may lose a neighbour for a second or two.
pub const SILENCE: Duration = Duration::from_secs(3);

struct Seen {
    process: Process,
    heard: Instant,
}

/// What a conductor's data must hold at least, as far as this member knows.
#[derive(Clone, Copy, Default, PartialEq, Eq, Debug)]
pub struct Known {
    /// So many starts of it were seen by the cluster.
    pub starts: StartCount,
    /// The last log entry that it has confirmed to this leader; zero if this member does not lead.
    pub log_end: u64,
    /// The feature level that the cluster uses.
    pub level: u32,
}

type Memory = Box<dyn Fn(RaftId) -> Known + Send + Sync>;

/// What is known of everybody's processes.
#[derive(Default)]
pub struct Lives {
    seen: Mutex<BTreeMap<RaftId, Seen>>,
    memory: OnceLock<Memory>,
}

/// What to do with a process that says that it is a conductor.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Handshake {
    /// It is.
    Heard,
    /// Another process was, so long ago. It has to be seen whether that one is gone.
    Unsure {
        /// Since it was heard.
        silent: Duration,
    },
    /// It is not: a later process was heard, or another one of the same life, or its data is old.
    Refused(Denied),
}

/// What is found at a conductor's own address.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Found {
    /// A process of that conductor; the number that it drew.
    Process(u64),
    /// The machine, and no such process.
    Nobody,
    /// Something that takes connections and says nothing: a process that is stopped.
    Mute,
    /// Nothing that could be reached.
    Nothing,
}

impl Found {
    /// Whether the process that drew `life` may take the place of another one that was `silent` for so long.
    ///
    /// # Errors
    /// Why not.
    pub fn judge(self, id: RaftId, life: u64, silent: Duration) -> Result<(), Denied> {
        match self {
            Self::Process(found) if found == life => Ok(()),
            Self::Nobody => Ok(()),
            Self::Nothing if silent >= SILENCE => Ok(()),
            Self::Process(_) => Err(Denied {
                reason: runs_already(id),
                refusal: Refusal::Twin,
            }),
            Self::Mute => Err(Denied {
                reason: format!(
                    "another process of conductor {id} is running at its address but does not respond; stop it first"
                ),
                refusal: Refusal::Now,
            }),
            Self::Nothing => Err(Denied {
                reason: format!(
                    "another process of conductor {id} was heard {} ms ago, and its machine cannot be reached now",
                    silent.as_millis()
                ),
                refusal: Refusal::Now,
            }),
        }
    }
}

/// Why a process is not heard.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Denied {
    /// In words.
    pub reason: String,
    /// Whether it ever will be.
    pub refusal: Refusal,
}

fn runs_already(id: RaftId) -> String {
    format!(
        "conductor {id} is already running in another process; use a different data directory for this one"
    )
}

impl Lives {
    /// Sets where the conductors' data is compared. Later calls change nothing.
    pub fn remember(&self, memory: impl Fn(RaftId) -> Known + Send + Sync + 'static) {
        self.memory.set(Box::new(memory)).ok();
    }

    fn seen(&self) -> MutexGuard<'_, BTreeMap<RaftId, Seen>> {
        self.seen.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Whether to hear this caller; if so, it is the conductor's life from now on.
    pub fn greet(&self, id: RaftId, process: Process) -> Handshake {
        let mut all = self.seen();
        let seen = all.get(&id);
        if seen.is_some_and(|seen| seen.process.life == process.life) {
            return Handshake::Heard;
        }
        if let Err(denied) = self.judge(id, seen, process) {
            return Handshake::Refused(denied);
        }
        match seen {
            Some(seen) => Handshake::Unsure {
                silent: seen.heard.elapsed(),
            },
            None => {
                all.insert(id, Seen::now(process));
                Handshake::Heard
            }
        }
    }

    /// Whether to believe that this process has a conductor's place: it answered at the conductor's own address, or the
    /// one before it was found to be gone. If so, it is the conductor's life from now on.
    ///
    /// # Errors
    /// Why not.
    pub fn answered(&self, id: RaftId, process: Process) -> Result<(), Denied> {
        let mut all = self.seen();
        let seen = all.get(&id);
        if seen.is_some_and(|seen| seen.process.life == process.life) {
            return Ok(());
        }
        self.judge(id, seen, process)?;
        all.insert(id, Seen::now(process));
        Ok(())
    }

    fn known(&self, id: RaftId) -> Known {
        let memory = self.memory.get();
        memory.map_or(Known::default(), |known| known(id))
    }

    /// Whether a process can do what the cluster uses.
    ///
    /// # Errors
    /// That its version is too old.
    pub fn check_version(&self, process: Process) -> Result<(), Denied> {
        let level = self.known(0).level;
        if process.level >= level {
            return Ok(());
        }
        Err(Denied {
            reason: format!(
                "the cluster uses feature level {level}, and this version of baton has {}; start a newer version",
                process.level
            ),
            refusal: Refusal::Now,
        })
    }

    /// Whether a process that was not heard yet may be the conductor's next life. Asked under the lock: what a process
    /// confirms once it is heard must not count against it.
    fn judge(&self, id: RaftId, seen: Option<&Seen>, process: Process) -> Result<(), Denied> {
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

    /// The feature level of this conductor's version; `None` if nothing ever came from it.
    pub fn level(&self, id: RaftId) -> Option<u32> {
        self.seen().get(&id).map(|seen| seen.process.level)
    }

    /// How long nothing came from this conductor; `None` if nothing ever did.
    pub fn silence(&self, id: RaftId) -> Option<Duration> {
        self.seen().get(&id).map(|seen| seen.heard.elapsed())
    }

    /// Returns when another process has taken the place of this one.
    pub async fn replaced(&self, id: RaftId, life: u64) {
        /// Whatever was asked of the former process waits this much longer at most.
        const LOOK_EVERY: Duration = Duration::from_secs(1);
        let is_other = |seen: &Seen| seen.process.life != life;
        while !self.seen().get(&id).is_some_and(is_other) {
            tokio::time::sleep(LOOK_EVERY).await;
        }
    }

    /// Something came from this life. Whether it is still the conductor's life.
    pub fn heard(&self, id: RaftId, life: u64) -> bool {
        match self.seen().get_mut(&id) {
            Some(seen) if seen.process.life == life => {
                seen.heard = Instant::now();
                true
            }
            Some(_) => false,
            None => true,
        }
    }
}

impl Seen {
    fn now(process: Process) -> Self {
        Self {
            process,
            heard: Instant::now(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::Arc;

    const fn process(starts: u64, life: u64) -> Process {
        Process {
            starts: StartCount(starts),
            life,
            log_end: 100,
            level: 1,
        }
    }

    #[test]
    fn a_later_process_takes_the_place_only_once_it_was_seen_there() {
        let lives = Lives::default();
        let (first, second) = (process(1, 11), process(2, 22));
        assert_eq!(lives.greet(7, first), Handshake::Heard);
        assert!(matches!(lives.greet(7, second), Handshake::Unsure { .. }));
        assert!(lives.heard(7, 11), "the first one was harmed");
        assert!(!lives.heard(7, 22), "the second one was heard unseen");
        lives.answered(7, second).unwrap();
        assert_eq!(lives.greet(7, second), Handshake::Heard);
        assert!(!lives.heard(7, 11), "the older life is still heard");
        assert!(matches!(lives.greet(7, first), Handshake::Refused(_)));
    }

    #[tokio::test(start_paused = true)]
    async fn whoever_waits_for_a_process_hears_that_another_one_has_taken_its_place() {
        let lives = Lives::default();
        lives.answered(7, process(1, 11)).unwrap();
        let wait = |limit| tokio::time::timeout(limit, lives.replaced(7, 11));
        assert!(wait(Duration::from_secs(60)).await.is_err());
        lives.answered(7, process(2, 22)).unwrap();
        assert!(wait(Duration::from_secs(2)).await.is_ok());
    }

    #[test]
    fn a_copy_that_counts_the_same_life_is_refused_for_good() {
        let lives = Lives::default();
        assert_eq!(lives.greet(7, process(1, 11)), Handshake::Heard);
        let Handshake::Refused(denied) = lives.greet(7, process(1, 22)) else {
            panic!("it was not refused");
        };
        assert_eq!(denied.refusal, Refusal::Outdated);
        assert!(denied.reason.contains("copy of the data directory"));
        assert!(lives.answered(7, process(1, 22)).is_err());
        lives.answered(7, process(2, 33)).unwrap();
        assert!(lives.answered(7, process(1, 11)).is_err());
    }

    #[test]
    fn data_that_has_forgotten_what_its_conductor_confirmed_is_refused_and_what_it_confirms_now_is_not_held_against_it()
     {
        let lives = Arc::new(Lives::default());
        let known = Arc::new(Mutex::new(Known {
            starts: StartCount(3),
            log_end: 100,
            level: 1,
        }));
        let memory = known.clone();
        lives.remember(move |_| *memory.lock().unwrap());
        assert!(lives.answered(7, process(2, 11)).is_err(), "too few starts");
        let short = Process {
            log_end: 99,
            ..process(4, 22)
        };
        let denied = lives.answered(7, short).unwrap_err();
        assert_eq!(denied.refusal, Refusal::Outdated);
        assert!(denied.reason.contains("entry 99"), "{}", denied.reason);
        assert!(matches!(lives.greet(7, short), Handshake::Refused(_)));
        lives.answered(7, process(4, 33)).unwrap();
        known.lock().unwrap().log_end = 5000;
        lives.answered(7, process(4, 33)).unwrap();
    }

    #[test]
    fn who_has_the_place_keeps_it_while_it_may_live() {
        let judged = |found: Found, silent| found.judge(7, 22, silent).map_err(|no| no.refusal);
        for silent in [Duration::ZERO, SILENCE * 20] {
            assert_eq!(judged(Found::Process(22), silent), Ok(()));
            assert_eq!(judged(Found::Nobody, silent), Ok(()));
            assert_eq!(judged(Found::Process(11), silent), Err(Refusal::Twin));
            // It is stopped, and may go on at any moment.
            assert_eq!(judged(Found::Mute, silent), Err(Refusal::Now));
        }
        assert_eq!(judged(Found::Nothing, SILENCE / 2), Err(Refusal::Now));
        assert_eq!(judged(Found::Nothing, SILENCE), Ok(()));
    }
}
