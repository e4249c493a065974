//! Stores the record of an erasure, and words it for the node's history.

use super::copies;
use crate::disks::{Disk, ErasureRecord, Fate, Unerased};
use crate::hardware::DeployInterface;
use crate::ids::WallMs;
use crate::node::protection::ProtectionKind;
use crate::node::provision::ProvisionState::{
    Active, Adopting, Available, CleanHold, CleanWait, Cleaning, Deleting, Deploying, Rescue,
};
use crate::node::record::NodeRecord;
use std::fmt;

impl NodeRecord {
    pub(crate) fn store_erasure(&mut self, erasure: ErasureRecord, at: WallMs) {
        let protections = self.protections();
        let owed = protections
            .iter()
            .find(|one| one.kind == ProtectionKind::Erasure);
        let holder = owed.and_then(|one| one.holder.clone());
        let is_owed = owed.is_some();
        self.edit_disks(|disks| {
            disks.skips_next_erasure = is_owed;
            disks.holders.is_adopted &= !is_owed || disks.holders.handover.is_some();
            disks.holders.follow_erasure(&erasure);
            let user = holder.or_else(|| disks.requester.clone());
            disks.erasure = Some(ErasureRecord {
                at,
                user,
                ..erasure
            });
        });
    }

    /// Updates the requester and the last erasure after the record has changed from `old`, by a
    /// request of `user` if any.
    pub(crate) fn follow_cleanings(&mut self, old: &Self, user: Option<&str>) {
        match (old.provision_state, self.provision_state) {
            (from, to) if from == to => {}
            (Deleting | Cleaning | CleanWait | CleanHold, Deleting | Cleaning) => {}
            (from, Deleting | Cleaning) => self.edit_disks(|disks| {
                let has_disk = old.interfaces.deploy != DeployInterface::Fake
                    && !copies::has_volumes(old)
                    && !copies::is_live(old);
                disks.has_run_system |= has_disk && matches!(from, Active | Rescue);
                disks.requester = user.map(Into::into);
            }),
            (_, Deploying | Adopting) => {
                self.edit_disks(|disks| (disks.requester, disks.erasure) = (None, None));
            }
            (_, Available) => self.edit_disks(|disks| disks.skips_next_erasure = false),
            _ => {}
        }
    }
}

fn describe(disk: &Disk) -> String {
    let size = match disk.size {
        0 => String::new(),
        size @ ..1_000_000_000 => format!("{} MB", size / 1_000_000),
        size => format!("{} GB", size / 1_000_000_000),
    };
    let serial = (!disk.serial.is_empty()).then(|| format!("serial number {}", disk.serial));
    let mut parts = vec![disk.model.to_string(), serial.unwrap_or_default(), size];
    parts.retain(|part| !part.is_empty());
    if parts.is_empty() {
        return disk.name.to_string();
    }
    format!("{} ({})", disk.name, parts.join(", "))
}

/// `apply` stores this text in the history.
impl fmt::Display for ErasureRecord {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let user = self.user.as_deref().unwrap_or("a caller without a login");
        let serial = Some(&*self.serial).filter(|serial| !serial.is_empty());
        write!(
            f,
            "The deploy agent has run deploy.erase_devices for {user}. Serial number of the machine: {}.",
            serial.unwrap_or("unknown")
        )?;
        if self.disks.is_empty() {
            f.write_str(" It has reported no disk.")?;
        }
        for (fate, title) in [
            (Fate::Erased, "Reported as erased"),
            (Fate::Kept, "Kept"),
            (Fate::Unknown, "Perhaps not erased"),
        ] {
            let disks = self.disks.iter().filter(|(_, own)| *own == fate);
            let disks = Vec::from_iter(disks.map(|(disk, _)| describe(disk))).join(", ");
            if !disks.is_empty() {
                write!(f, " {title}: {disks}.")?;
            }
        }
        for (disk, cause) in &self.unerased {
            let cause = match cause {
                Unerased::Missing(_) => "is missing",
                Unerased::ReadOnly => "is read-only",
                Unerased::BesideArray => "has other space beside a software RAID that stays",
                Unerased::Shared => "another machine may use",
            };
            write!(f, " Not erased: {}, which {cause}.", describe(disk))?;
        }
        for warning in &self.warnings {
            write!(f, " Warning: {warning}.")?;
        }
        let options = self.options.to_map();
        let options = options
            .iter()
            .map(|(name, value)| format!("{name}={value}"));
        write!(f, " Options: {}.", Vec::from_iter(options).join(" "))
    }
}
