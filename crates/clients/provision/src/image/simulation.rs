//! Runs [`Claim`] and [`Room`] for four conductors in two groups, with small caches, slow and
//! failing mirrors, cancellations and takeovers. One step is a second, and a seed decides all.

use super::claim::{Claim, Next, Offer, STALLED_AFTER, Work};
use crate::store::room::{Room, Sizes, Usage};
use baton_model::ids::ConductorId;
use std::collections::BTreeMap;
use std::time::Duration;

const LIMIT: u64 = 100;
const DISK: u64 = 400;
const GROUPS: [u8; 4] = [0, 0, 0, 1];
/// The sizes of the originals. A conversion is a third larger.
const IMAGES: [u64; 5] = [6, 9, 12, 30, 45];
/// The names of the mirrors, and how many seconds a download takes.
const MIRRORS: [(&str, u64); 4] = [("quick", 3), ("slow", 600), ("failing", 5), ("hung", 90)];
/// The time for which a machine is erased, and for which it is written.
const STAGE_SECONDS: u64 = 40;

struct Random(u64);

impl Random {
    fn below(&mut self, count: usize) -> usize {
        self.0 = self
            .0
            .wrapping_mul(6_364_136_223_846_793_005)
            .wrapping_add(1);
        usize::try_from(self.0 >> 33).unwrap() % count
    }
}

/// The work of a conductor on an image, from a mirror. `None` is the conversion of an original.
type JobKey = (usize, Option<usize>);

struct Job {
    claim: Claim,
    /// The responses so far. One conductor is asked in each second, so they can be out of date.
    offers: Vec<Option<Offer>>,
    /// Whether one of them is from its own group, and about the same work that has not stalled.
    may_wait: bool,
    advanced_at: u64,
    /// When the download or the conversion has begun.
    begun_at: Option<u64>,
}

#[derive(Default)]
struct Conductor {
    room: Room,
    /// The time of the last use of each conversion.
    files: BTreeMap<usize, u64>,
    /// The images whose original it has, each with a reservation.
    originals: Vec<usize>,
    jobs: BTreeMap<JobKey, Job>,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Stage {
    Checking,
    Erasing,
    Fetching,
    Writing,
    Ended,
}

#[derive(Clone, Copy, Debug)]
struct Deployment {
    at: usize,
    image: usize,
    mirror: usize,
    stage: Stage,
    since: u64,
    /// After a takeover, the machine is on a conductor that was never asked for room.
    has_moved: bool,
}

#[derive(Default)]
struct World {
    seed: u64,
    now: u64,
    conductors: [Conductor; 4],
    deployments: Vec<Deployment>,
    /// How often each of the rare events has happened.
    seen: BTreeMap<&'static str, u32>,
}

const fn converted(image: usize) -> u64 {
    IMAGES[image] * 4 / 3
}

fn source(job: JobKey) -> &'static str {
    job.1.map_or("", |mirror| MIRRORS[mirror].0)
}

impl World {
    fn note(&mut self, event: &'static str) {
        *self.seen.entry(event).or_default() += 1;
    }

    fn is_written(&self, at: usize, image: usize) -> bool {
        let mut all = self.deployments.iter();
        all.any(|one| (one.at, one.image, one.stage) == (at, image, Stage::Writing))
    }

    /// Returns the size of a store, and its usage.
    fn usage(&self, at: usize) -> (u64, Usage) {
        let own = &self.conductors[at];
        let originals: u64 = own.originals.iter().map(|image| IMAGES[*image]).sum();
        let files = own.files.keys().copied();
        let written = files.clone().filter(|image| self.is_written(at, *image));
        let usage = Usage {
            limit: LIMIT,
            in_use: originals + written.map(converted).sum::<u64>(),
        };
        (originals + files.map(converted).sum::<u64>(), usage)
    }

    /// Stores a conversion as `Store::insert` does, and returns whether it was admitted.
    fn store(&mut self, at: usize, image: usize) -> bool {
        let (key, usage, now) = (image.to_string(), self.usage(at).1, self.now);
        let room = &mut self.conductors[at].room;
        let Some(others_max) = room.admit(&key, converted(image), usage, now) else {
            self.note("refusal");
            return false;
        };
        while self.usage(at).0 > others_max {
            let files = self.conductors[at].files.clone().into_iter();
            let unused = files.filter(|(other, _)| !self.is_written(at, *other));
            let Some((oldest, used_at)) = unused.min_by_key(|(_, used_at)| *used_at) else {
                self.note("excess");
                break;
            };
            let own = &mut self.conductors[at];
            own.files.remove(&oldest);
            own.room.note_eviction(&oldest.to_string(), used_at);
        }
        let own = &mut self.conductors[at];
        own.files.insert(image, now);
        if own.originals.contains(&image) {
            own.originals.retain(|other| *other != image);
            own.room.release(&key);
        }
        true
    }

    /// Keeps a downloaded original if there is room for its conversion, or else converts it.
    fn take_download(&mut self, at: usize, image: usize) -> bool {
        let (file, (_, mut usage)) = (IMAGES[image], self.usage(at));
        let (sizes, on_disk) = (Sizes { file, disk: 0 }, DISK - usage.in_use - file);
        usage.in_use += file;
        let own = &mut self.conductors[at];
        if !own.room.has_room_for(sizes, usage, on_disk) {
            return self.store(at, image);
        }
        assert!(own.room.hold(&image.to_string(), sizes, usage, on_disk));
        own.originals.push(image);
        self.note("reservation");
        true
    }

    fn offer(&self, to: usize, from: usize, job: JobKey) -> Option<Offer> {
        let other = &self.conductors[from];
        let is_pending = other.jobs.iter().any(|(key, one)| {
            let work = Work {
                source: source(*key),
                is_claimed: one.claim.is_claimed,
                idle: Duration::from_secs(self.now - one.advanced_at),
            };
            key.0 == job.0 && work.is_worth_waiting(Some(source(job)))
        });
        let key = other.files.contains_key(&job.0).then(|| "key".into());
        (from != to && (key.is_some() || is_pending)).then_some(Offer {
            from: ConductorId(from as u64),
            is_of_own_group: GROUPS[to] == GROUPS[from],
            key,
        })
    }

    fn advances(&self, job: &Job) -> bool {
        self.now - job.advanced_at < STALLED_AFTER.as_secs()
    }

    /// Advances a job, and returns whether it has succeeded once it has ended.
    fn work(&mut self, at: usize, key: JobKey, job: &mut Job) -> Option<bool> {
        let (image, seconds) = (key.0, key.1.map_or(10, |mirror| MIRRORS[mirror].1));
        if job.begun_at.is_none() || source(key) != "hung" {
            job.advanced_at = self.now;
        }
        if let Some(begun_at) = job.begun_at {
            return (self.now >= begun_at + seconds).then(|| match source(key) {
                "failing" | "hung" => false,
                "" => self.store(at, image),
                _ => self.take_download(at, image),
            });
        }
        let from = job.offers.len();
        let other = self.conductors[from].jobs.get(&key);
        job.may_wait |= GROUPS[from] == GROUPS[at] && other.is_some_and(|one| self.advances(one));
        job.offers.push(self.offer(at, from, key));
        if job.offers.len() < GROUPS.len() {
            return None;
        }
        let offers = Vec::from_iter(job.offers.drain(..).flatten());
        let (next, may_wait) = (job.claim.next(&offers), std::mem::take(&mut job.may_wait));
        assert!(next != Next::Wait || may_wait, "seed {}", self.seed);
        match next {
            Next::Copy(..) if self.store(at, image) => return Some(true),
            Next::Wait => self.note("wait"),
            Next::Copy(..) | Next::Ask => {}
            Next::Begin => {
                let group = (0..GROUPS.len()).filter(|other| GROUPS[*other] == GROUPS[at]);
                for other in group.filter_map(|other| self.conductors[other].jobs.get(&key)) {
                    let is_double = other.begun_at.is_some() && self.advances(other);
                    assert!(!is_double || source(key) == "hung", "seed {}", self.seed);
                }
                job.begun_at = Some(self.now);
            }
        }
        None
    }

    /// Returns the job that a deployment waits for.
    fn need_of(&self, one: &Deployment) -> Option<JobKey> {
        let own = &self.conductors[one.at];
        let has_it = own.files.contains_key(&one.image) || own.originals.contains(&one.image);
        let waits = matches!(one.stage, Stage::Checking | Stage::Fetching);
        (waits && !has_it).then_some((one.image, Some(one.mirror)))
    }

    fn run_jobs(&mut self, at: usize) {
        let own = self.deployments.iter().filter(|one| one.at == at);
        let mut needed = Vec::from_iter(own.filter_map(|one| self.need_of(one)));
        needed.extend(
            self.conductors[at]
                .originals
                .iter()
                .map(|image| (*image, None)),
        );
        needed.sort_unstable();
        needed.dedup();
        self.conductors[at]
            .jobs
            .retain(|key, _| needed.contains(key));
        for key in needed {
            let own = &mut self.conductors[at];
            if own.files.contains_key(&key.0) || key.1.is_some() && own.originals.contains(&key.0) {
                continue;
            }
            let mut job = own.jobs.remove(&key).unwrap_or_else(|| Job {
                claim: Claim::new(ConductorId(at as u64)),
                offers: Vec::new(),
                may_wait: false,
                advanced_at: self.now,
                begun_at: None,
            });
            match self.work(at, key, &mut job) {
                None => drop(self.conductors[at].jobs.insert(key, job)),
                Some(true) => {}
                Some(false) => self.fail(at, key),
            }
        }
    }

    fn fail(&mut self, at: usize, key: JobKey) {
        assert!(
            key.1.is_some(),
            "seed {}: a conversion is refused",
            self.seed
        );
        let has_no_room = matches!(source(key), "quick" | "slow");
        for one in &mut self.deployments {
            let waits = matches!(one.stage, Stage::Checking | Stage::Fetching);
            if waits && (one.at, one.image, Some(one.mirror)) == (at, key.0, key.1) {
                let is_erased = one.stage == Stage::Fetching && !one.has_moved;
                assert!(!(is_erased && has_no_room), "seed {}: {one:?}", self.seed);
                one.stage = Stage::Ended;
            }
        }
    }

    fn advance(&mut self, number: usize) {
        let (one, now) = (self.deployments[number], self.now);
        let is_verified = self.need_of(&one).is_none();
        let file = self.conductors[one.at].files.get_mut(&one.image);
        let stage = match (one.stage, file) {
            (Stage::Checking, _) if is_verified => Stage::Erasing,
            (Stage::Checking, _) => {
                // Each conductor of the group may have to wait for a round of requests.
                let is_late = MIRRORS[one.mirror].0 == "quick" && now - one.since > 45;
                assert!(!is_late, "seed {}: {one:?}", self.seed);
                return;
            }
            (Stage::Erasing, _) if now - one.since >= STAGE_SECONDS => Stage::Fetching,
            (Stage::Fetching, Some(used_at)) => {
                *used_at = now;
                Stage::Writing
            }
            (Stage::Writing, _) if now - one.since >= STAGE_SECONDS => Stage::Ended,
            _ => return,
        };
        self.deployments[number] = Deployment {
            stage,
            since: now,
            ..one
        };
    }

    fn disturb(&mut self, random: &mut Random) {
        let (at, now) = (random.below(GROUPS.len()), self.now);
        match random.below(200) {
            0..30 => self.deployments.push(Deployment {
                at,
                image: random.below(IMAGES.len()),
                mirror: random
                    .below(2 * MIRRORS.len())
                    .saturating_sub(MIRRORS.len()),
                stage: Stage::Checking,
                since: now,
                has_moved: false,
            }),
            30..34 => {
                let mut all = self.deployments.iter_mut();
                if let Some(one) = all.find(|one| one.at == at && one.stage == Stage::Checking) {
                    one.stage = Stage::Ended;
                }
            }
            34 if at < 3 => {
                self.conductors[at] = Conductor::default();
                for one in self.deployments.iter_mut().filter(|one| one.at == at) {
                    (one.at, one.since, one.has_moved) = ((at + 1) % 3, now, true);
                    if one.stage == Stage::Writing {
                        one.stage = Stage::Fetching;
                    }
                }
            }
            _ => {}
        }
    }
}

#[test]
fn no_erased_machine_lacks_room_and_no_quick_mirror_waits_for_a_slow_one() {
    let mut world = World::default();
    for seed in 0..60 {
        let (mut random, seen) = (Random(seed), world.seen);
        world = World {
            seed,
            seen,
            ..World::default()
        };
        while world.now < 400 || !world.deployments.is_empty() {
            assert!(world.now < 3000, "seed {seed}: {:?}", world.deployments);
            if world.now < 400 {
                world.disturb(&mut random);
            }
            (0..GROUPS.len()).for_each(|at| world.run_jobs(at));
            (0..world.deployments.len()).for_each(|number| world.advance(number));
            world.deployments.retain(|one| one.stage != Stage::Ended);
            world.now += 1;
        }
        for _ in 0..60 {
            (0..GROUPS.len()).for_each(|at| world.run_jobs(at));
            world.now += 1;
        }
        for own in &world.conductors {
            assert_eq!((own.room.reserved(), own.jobs.len()), (0, 0), "seed {seed}");
        }
    }
    assert_eq!(world.seen.len(), 4, "{:?}", world.seen);
}
