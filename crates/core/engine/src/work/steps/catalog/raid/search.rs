//! Finds physical disks for all logical disks of a layout, in one depth-first search.
//!
//! The search tries the disks in the order of Ironic's Redfish driver, so that a configuration
//! gives the same volumes under both. It skips the choices that Ironic makes but a controller would
//! refuse, or that would destroy data. `docs/how-to/raid.md` lists them.

use super::disk::LogicalDisk;
use baton_model::machine::{Controller, Drive, SizeRule, Volume};
use std::cmp::Reverse;

/// The unit in which Ironic counts the space that a volume needs on each disk.
const EXTENT_BYTES: u64 = 64 << 20;
/// The space on each disk that a controller may keep for itself. Broadcom's keep 512 MiB, and round
/// the rest down to whole gigabytes.
const RESERVED_BYTES: u64 = 1536 << 20;
/// How many sets of disks each [`Pass`] tries. The number of combinations is exponential, and the
/// search blocks a thread of the conductor. A layout that fits needs a few tries for each volume.
const TRIES_MAX: usize = 2000;

/// A physical disk.
struct Slot<'a> {
    controller: &'a Controller,
    drive: &'a Drive,
    contents: Contents,
    /// The new volumes on it, as indices into `Search::placed`.
    users: Vec<usize>,
}

/// The kinds of existing volumes that are on a disk, or may be.
#[derive(Default)]
struct Contents {
    jbod: bool,
    raid: bool,
    permanent: bool,
    unknown: bool,
    /// A RAID volume of the controller does not say which disks it is on.
    unplaced: bool,
}

/// Whether `volume` is on the disk, or could be because it lists none of the controller's disks.
pub(super) fn may_be_on(volume: &Volume, drive: &Drive, controller: &Controller) -> bool {
    let is_listed = |drive: &Drive| volume.drives.contains(&drive.path);
    is_listed(drive) || !controller.drives.iter().any(is_listed)
}

impl<'a> Slot<'a> {
    fn new(controller: &'a Controller, drive: &'a Drive) -> Self {
        let mut contents = Contents {
            jbod: drive.is_jbod,
            ..Contents::default()
        };
        let volumes = controller.volumes.iter();
        for volume in volumes.filter(|volume| may_be_on(volume, drive, controller)) {
            contents.jbod |= volume.is_jbod();
            contents.raid |= volume.is_raid();
            contents.permanent |= volume.is_raid() && volume.is_permanent;
            contents.unplaced |= volume.is_raid() && !volume.drives.contains(&drive.path);
            contents.unknown |= volume.raid_type.is_empty();
        }
        Self {
            controller,
            drive,
            contents,
            users: Vec::new(),
        }
    }

    fn is_on(&self, controller: &Controller) -> bool {
        std::ptr::eq(self.controller, controller)
    }

    /// Disks in one volume must have the same medium and protocol.
    fn kind(&self) -> (&str, &str) {
        (&self.drive.media, &self.drive.protocol)
    }
}

/// A logical disk with its physical disks.
pub(super) struct Placement<'a> {
    pub(super) disk: &'a LogicalDisk,
    pub(super) controller: &'a Controller,
    /// Indices into `Search::slots`, sorted.
    slots: Vec<usize>,
    /// The space that it takes on each disk; `None` for all that the other volumes leave.
    pub(super) share: Option<u64>,
}

/// The kinds of choices, in the order in which the search tries them.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Pass {
    /// Ironic's first attempt, which avoids the named disks of a shared volume of size `MAX`.
    SparingMax,
    /// Ironic's second attempt, with those disks.
    UsingMax,
    /// Also the choices that Ironic overlooks: equal disks on a later controller, or free disks
    /// where a shared one is full.
    Any,
}

/// Why a search has found nothing.
pub(super) enum Failure<'a> {
    /// The furthest attempt has found no disks for this logical disk. The text describes the disks
    /// at that point.
    NoFit(&'a LogicalDisk, String),
    TooManyCombinations,
}

/// The state of a search.
pub(super) struct Search<'a> {
    controllers: &'a [Controller],
    slots: Vec<Slot<'a>>,
    /// The indices of the disks with the same kind and size, in the order of the BMC.
    groups: Vec<Vec<usize>>,
    deletes: bool,
    pub(super) placed: Vec<Placement<'a>>,
    tries_left: usize,
    /// The first of the attempts that have placed the most logical disks, and how many.
    furthest: Option<(usize, Failure<'a>)>,
}

impl<'a> Search<'a> {
    /// Places all `disks`. With `deletes`, the disks of RAID volumes count as free.
    pub(super) fn run(
        controllers: &'a [Controller],
        mut disks: Vec<&'a LogicalDisk>,
        deletes: bool,
    ) -> Result<Self, Failure<'a>> {
        // Named disks leave no choice, and a volume of size `MAX` takes what the others leave.
        disks.sort_by_key(|disk| (disk.physical_disks.is_empty(), disk.bytes().is_none()));
        let mut search = Self::new(controllers, deletes);
        for pass in [Pass::SparingMax, Pass::UsingMax, Pass::Any] {
            search.tries_left = TRIES_MAX;
            if search.place_all(&disks, pass) {
                return Ok(search);
            }
        }
        match search.furthest {
            Some((_, failure)) if search.tries_left > 0 => Err(failure),
            _ => Err(Failure::TooManyCombinations),
        }
    }

    fn new(controllers: &'a [Controller], deletes: bool) -> Self {
        let (mut slots, mut groups) = (Vec::<Slot<'a>>::new(), Vec::<Vec<usize>>::new());
        for controller in controllers {
            for drive in &controller.drives {
                let slot = Slot::new(controller, drive);
                let is_equal = |at: usize| {
                    slots[at].kind() == slot.kind() && slots[at].drive.bytes == drive.bytes
                };
                match groups.iter_mut().find(|group| is_equal(group[0])) {
                    Some(group) => group.push(slots.len()),
                    None => groups.push(vec![slots.len()]),
                }
                slots.push(slot);
            }
        }
        Self {
            controllers,
            slots,
            groups,
            deletes,
            placed: Vec::new(),
            tries_left: 0,
            furthest: None,
        }
    }

    fn place_all(&mut self, disks: &[&'a LogicalDisk], pass: Pass) -> bool {
        let Some((&disk, rest)) = disks.split_first() else {
            return true;
        };
        for (order, count) in self.choices(disk, pass) {
            if self.tries_left == 0 {
                return false;
            }
            self.tries_left -= 1;
            if let Some(placement) = self.place(disk, &order[..count]) {
                for at in &placement.slots {
                    self.slots[*at].users.push(self.placed.len());
                }
                self.placed.push(placement);
                if self.has_room_for_last() && self.place_all(rest, pass) {
                    return true;
                }
                for at in self.placed.pop().into_iter().flat_map(|last| last.slots) {
                    self.slots[at].users.pop();
                }
            }
        }
        let depth = self.placed.len();
        if self.furthest.as_ref().is_none_or(|(most, _)| depth > *most) {
            self.furthest = Some((depth, Failure::NoFit(disk, self.describe(disk))));
        }
        false
    }

    /// Returns the sets of disks to try, each as a list and how many to take from its front.
    fn choices(
        &self,
        disk: &'a LogicalDisk,
        pass: Pass,
    ) -> impl Iterator<Item = (Vec<usize>, usize)> + use<'a> {
        let usable = |at: &usize| {
            disk.accepts(self.slots[*at].drive) && self.unfit_reason(disk, *at).is_none()
        };
        let by_controller = |all: &[usize]| {
            let parts =
                all.chunk_by(|one, next| self.slots[*one].is_on(self.slots[*next].controller));
            parts.map(<[usize]>::to_vec).collect::<Vec<_>>()
        };
        let mut lists = Vec::new();
        if disk.physical_disks.is_empty() {
            let mut groups = Vec::from_iter(&self.groups);
            if pass == Pass::Any {
                // Leave the large disks for the volumes that need them.
                groups.sort_by_key(|group| self.slots[group[0]].drive.bytes);
            }
            for group in groups {
                if pass == Pass::Any {
                    let mut usable: Vec<usize> = group.iter().copied().filter(usable).collect();
                    let arrays = self.placed.iter().map(|one| &one.slots);
                    lists.extend(arrays.filter(|slots| usable.contains(&slots[0])).cloned());
                    usable.retain(|at| self.users(*at).next().is_none());
                    lists.extend(by_controller(&usable));
                } else {
                    // Ironic offers a shared volume the disks of any volume that does not name
                    // them. `place` refuses these, but they decide which kind of disks comes next.
                    let is_offered = |at: usize| {
                        let is_exclusive = |one: &Placement<'_>| {
                            !one.disk.share_physical_disks && one.disk.physical_disks.is_empty()
                        };
                        disk.share_physical_disks && self.users(at).any(is_exclusive)
                    };
                    let mut list = group.clone();
                    list.retain(|at| usable(at) || is_offered(*at));
                    list.retain(|at| pass == Pass::UsingMax || !self.has_named_max(*at));
                    list.sort_by_cached_key(|at| {
                        (Reverse(self.taken(*at)), self.has_named_max(*at))
                    });
                    lists.push(list);
                }
            }
        } else {
            lists = by_controller(&Vec::from_iter((0..self.slots.len()).filter(usable)));
        }
        lists.dedup();
        lists.into_iter().flat_map(move |list| {
            let counts = (1..=list.len()).filter(move |count| {
                disk.count().is_none_or(|wanted| wanted == *count)
                    && disk.data_disks(*count).is_some()
            });
            counts.map(move |count| (list.clone(), count))
        })
    }

    /// Returns the new volumes on a disk.
    fn users(&self, at: usize) -> impl Iterator<Item = &Placement<'a>> {
        self.slots[at].users.iter().map(|user| &self.placed[*user])
    }

    /// Returns the space that the new volumes with a size take on a disk.
    fn taken(&self, at: usize) -> u64 {
        self.users(at).filter_map(|one| one.share).sum()
    }

    fn has_named_max(&self, at: usize) -> bool {
        let mut disks = self.users(at).map(|one| one.disk);
        disks.any(|disk| !disk.physical_disks.is_empty() && disk.bytes().is_none())
    }

    /// Returns why the logical disk cannot be on this physical disk.
    fn unfit_reason(&self, disk: &LogicalDisk, at: usize) -> Option<&str> {
        let Slot {
            drive, contents, ..
        } = &self.slots[at];
        let may_convert =
            disk.physical_disks.contains(&drive.id) && disk.raid_type() != Volume::JBOD;
        let shares = |other: &Placement<'_>| disk.shares_with(other.disk);
        if drive.unfit.is_some() {
            drive.unfit.as_deref()
        } else if !self.users(at).all(shares) {
            Some("is needed for another logical disk")
        } else if contents.jbod && !may_convert {
            Some("is a JBOD disk")
        } else if contents.unknown {
            Some("is in a volume without a RAID level")
        } else if contents.permanent {
            Some("is in a volume that cannot be deleted")
        } else if contents.unplaced && !disk.physical_disks.is_empty() && !disk.is_skipped {
            // Only the volumes on the named disks may be deleted.
            Some("may be in a volume that lists no disks")
        } else if contents.raid && !self.deletes && !disk.is_skipped {
            // For a skipped logical disk, the volume can be the one that an earlier step made.
            Some("is in a volume")
        } else {
            None
        }
    }

    /// Returns the space for volumes on each of these disks: what is certainly there, and the size
    /// of the smallest disk.
    fn space(&self, slots: &[usize]) -> (u64, u64) {
        let sizes = slots.iter().map(|at| self.slots[*at].drive.bytes);
        let raw = sizes.min().unwrap_or_default();
        (raw.saturating_sub(RESERVED_BYTES), raw)
    }

    /// Puts the logical disk on these disks, if their controller would accept that.
    fn place(&self, disk: &'a LogicalDisk, slots: &[usize]) -> Option<Placement<'a>> {
        let mut slots = slots.to_vec();
        slots.sort_unstable();
        let (at, data_disks) = (*slots.first()?, disk.data_disks(slots.len())?);
        let first = &self.slots[at];
        let controller = first.controller;
        let is_alike = |slot: &Slot<'_>| slot.is_on(controller) && slot.kind() == first.kind();
        // Controllers share whole groups of disks, between volumes of one level.
        let can_share = |other: &Placement<'_>| {
            other.slots == slots
                && other.disk.raid_level == disk.raid_level
                && disk.shares_with(other.disk)
        };
        if disk.refusal(controller).is_some()
            || !slots.iter().all(|at| is_alike(&self.slots[*at]))
            || !slots.iter().flat_map(|at| self.users(*at)).all(can_share)
        {
            return None;
        }
        let ((usable, raw), taken) = (self.space(&slots), self.taken(at));
        let needed = disk.bytes().unwrap_or(1);
        let needed = needed.div_ceil(data_disks * EXTENT_BYTES);
        let needed = needed.checked_mul(EXTENT_BYTES)?;
        let end = taken.checked_add(needed).filter(|end| *end <= raw)?;
        // A size that reaches into the reserved space might be refused, so it is not sent.
        let has_size = disk.bytes().is_some()
            && end < usable
            && disk.raid_type() != Volume::JBOD
            && controller.limits.size != SizeRule::Refused;
        let fits = match self.users(at).find(|one| one.share.is_none()) {
            // Only a volume of size `MAX` can do with less than the rest.
            Some(rest) => has_size && rest.disk.bytes().is_none(),
            None => taken < usable,
        };
        fits.then_some(Placement {
            disk,
            controller,
            slots,
            share: has_size.then_some(needed),
        })
    }

    /// Whether the controller of the last placement can have that many volumes.
    fn has_room_for_last(&self) -> bool {
        let Some(controller) = self.placed.last().map(|last| last.controller) else {
            return true;
        };
        controller.limits.volumes_max.is_none_or(|max| {
            let old = controller.volumes.iter();
            let kept = old.filter(|volume| !self.replaces(controller, volume));
            kept.count() + self.created_on(controller).count() <= max
        })
    }

    fn created_on(&self, controller: &Controller) -> impl Iterator<Item = &Placement<'a>> {
        let all = self.placed.iter();
        all.filter(move |one| !one.disk.is_skipped && std::ptr::eq(one.controller, controller))
    }

    /// Whether the layout replaces an existing volume. A logical disk that names physical disks
    /// replaces the volumes on those; any other one replaces all volumes of its controller.
    pub(super) fn replaces(&self, controller: &Controller, volume: &Volume) -> bool {
        let is_in_scope = |new: &Placement<'a>| {
            new.disk.physical_disks.is_empty()
                || self
                    .drives(new)
                    .any(|drive| may_be_on(volume, drive, controller))
        };
        self.deletes && volume.is_raid() && self.created_on(controller).any(is_in_scope)
    }

    pub(super) fn drives(&self, placement: &Placement<'a>) -> impl Iterator<Item = &'a Drive> {
        placement.slots.iter().map(|at| self.slots[*at].drive)
    }

    /// Returns the size to request for the volume.
    pub(super) fn bytes(&self, placement: &Placement<'a>) -> Option<u64> {
        let Placement { disk, slots, .. } = placement;
        if placement.share.is_some() {
            return disk.bytes();
        }
        let rest = self.space(slots).0 - self.taken(slots[0]);
        let rest = (rest - rest % EXTENT_BYTES).saturating_mul(disk.data_disks(slots.len())?);
        (placement.controller.limits.size == SizeRule::Required).then_some(rest)
    }

    /// Describes each controller and its disks as they are for this logical disk.
    fn describe(&self, disk: &LogicalDisk) -> String {
        let describe = |controller: &Controller| {
            let slots = self.slots.iter().enumerate();
            let drives = slots.filter(|(_, slot)| slot.is_on(controller));
            let drives = drives.map(|(at, Slot { drive, .. })| {
                let (id, gib) = (&drive.id, drive.bytes >> 30);
                let is_shared = self.users(at).next().is_some();
                let state = self.unfit_reason(disk, at);
                let state = state.unwrap_or(if is_shared { "is shared" } else { "is free" });
                format!(
                    "{id} ({gib} GiB {} {}) {state}",
                    drive.protocol, drive.media
                )
            });
            let state = disk.refusal(controller);
            let state = state.unwrap_or_else(|| drives.collect::<Vec<_>>().join(", "));
            let most = controller.limits.volumes_max;
            let most = most.map_or_else(String::new, |max| format!("; at most {max} volumes"));
            let (id, types) = (&controller.id, controller.types.join(", "));
            format!("Controller {id} ({types}{most}): {state}")
        };
        let all: Vec<String> = self.controllers.iter().map(describe).collect();
        all.join(". ")
    }
}
