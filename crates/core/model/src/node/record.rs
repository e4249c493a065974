//! The replicated record of a node: Ironic's fields, and baton's own fields for locking and for
//! deciding which conductor manages the node.
//!
//! That conductor is called the node's *owner*, which is unrelated to Ironic's field `owner` (a
//! project). *Work* is an operation that needs exclusive use of the node, such as a power change or
//! a deployment. An *intent* is the node's lock together with a description of that work. The
//! *feature level* is the version of the cluster's data format, and `Since::<N>` marks a field that
//! level `N` has added.

use super::detour::Detour;
use super::error_info::ErrorInfo;
use super::held::Held;
use super::intent::{BmcWrite, Intent, IntentKind};
use super::kept::Kept;
use super::logins::{Logins, PreviousPassword, RequiredChange, Stage};
use super::power::{Caller, PowerCause, PowerState};
pub use super::protection::Fault;
use super::protection::Protection;
use super::provision::ProvisionState;
use super::queued::Queued;
use super::system::InstalledSystem;
use super::unfinished::Unfinished;
use crate::driver::layout::Layout;
use crate::hardware::Interfaces;
use crate::ids::{
    ConductorId, Epoch, Incarnation, IntentId, LogIndex, NodeId, RequestId, Revision, WallMs,
};
use crate::json::Json;
use crate::large::Large;
#[cfg(feature = "next-version")]
use crate::level::NEXT;
use crate::level::{Feature, Since};
use crate::machine::{BmcError, Health, LogAlarm};
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use uuid::Uuid;

/// The maximum number of request ids that a node stores to recognise retries. If the owner fails
/// before it responds, the conductor that forwarded the request sends it again within seconds, with
/// the same id. The id must still be stored then, although other requests can have run in between:
/// up to `QUEUE_MAX` (in `baton-engine`), the number that can wait for the lock. After a while
/// without requests the ids are dropped, so most nodes store only one.
pub const REQUESTS_REMEMBERED: usize = 128;

/// Where a recorded power state comes from: who recorded it last, when, and why.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct PowerSource {
    /// The cause of the state.
    pub cause: PowerCause,
    /// The conductor that observed the state.
    pub conductor: ConductorId,
    /// When it was recorded.
    pub at: WallMs,
}

/// The stored form of [`crate::machine::BmcError::Refused`].
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct RefusedLogin {
    /// Address and port.
    pub bmc: Box<str>,
    /// The user name that was tried.
    pub username: Box<str>,
    /// The protocol's error message.
    pub reason: Box<str>,
}

impl From<&RefusedLogin> for BmcError {
    fn from(refusal: &RefusedLogin) -> Self {
        Self::Refused {
            bmc: refusal.bmc.clone(),
            username: refusal.username.clone(),
            reason: refusal.reason.clone(),
        }
    }
}

impl RefusedLogin {
    /// The refusal that an error stands for, if any.
    #[must_use]
    pub fn of(error: &BmcError) -> Option<Self> {
        match error {
            BmcError::Refused {
                bmc,
                username,
                reason,
            } => Some(Self {
                bmc: bmc.clone(),
                username: username.clone(),
                reason: reason.clone(),
            }),
            _ => None,
        }
    }
}

/// When the problems of a node began.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Onsets {
    /// Since when the node has its `fault`.
    pub fault: Option<WallMs>,
    /// Since when the node's BMC has been refusing the login.
    pub login: Option<WallMs>,
    /// Since when the node has had its current `health`, if that value indicates a problem.
    pub health: Option<WallMs>,
}

/// The log positions of the last changes of a node that stop older fleet operations; 0 for none.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Interventions {
    /// A user's request to switch the machine off.
    pub power_off: u64,
    /// A reservation, deployment, rebuild or adoption.
    pub instance: u64,
    /// The start of a maintenance, or a new reason for it.
    pub maintenance: u64,
    /// The start of a protection.
    pub protection: u64,
}

/// The log positions of the last accepted requests; 0 for none, or for one below feature level 8.
/// They are in the node's record, so work keeps its position in a queue, while it is suspended, and
/// after a takeover. There are two, because a power request can suspend provision work.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct RequestPositions {
    /// Of a power request.
    pub power: u64,
    /// Of a provision request.
    pub provision: u64,
}

/// What baton remembers about the import of a node from Ironic.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Imported {
    /// Whether Ironic has verified the node. Verify steps can restart the BMC, so they do not run
    /// again.
    pub is_verified: bool,
    /// A SHA-256 of the secrets in Ironic's `driver_info`, which shows whether they are outdated.
    pub secrets: [u8; 32],
}

/// The record of one managed machine, which is the same on every conductor. [`crate::level`]
/// explains how to add a field.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct NodeRecord {
    /// `uuid`
    pub id: NodeId,
    /// Creation order; the default sort of lists.
    pub serial: u64,
    /// Grows with every change of this record.
    pub revision: Revision,
    /// Changes that are proposed with an older epoch are refused; see
    /// [`Epoch`].
    pub epoch: Epoch,
    /// The conductor that last acted as the node's owner, and the number of its cluster session at
    /// that time.
    pub acted: Option<(ConductorId, Incarnation)>,
    /// The node's lock (`reservation` in the API), with the work that holds it.
    pub intent: Option<Box<Intent>>,
    /// The id that the next intent gets.
    pub next_intent: IntentId,
    /// The API requests that were carried out last, the newest last; see [`REQUESTS_REMEMBERED`].
    pub requests: Vec<RequestId>,
    /// The last BMC command of a previous lock holder, which could still be in flight. Before any
    /// other command is sent, baton ends the BMC session of this one, so that it can no longer take
    /// effect.
    pub stale_write: Option<Box<BmcWrite>>,
    /// The host name of the conductor to which an operator has assigned (pinned) the node. That
    /// conductor owns the node as long as the conductor is up.
    pub pin: Option<Box<str>>,
    /// Where `power_state` comes from.
    pub power_source: Option<PowerSource>,
    /// Set if the BMC refused the login. All conductors then wait a long time before they try
    /// again, unless `login_reason` changes.
    pub login_refused: Option<Box<RefusedLogin>>,
    /// The index of the last Raft log entry that gave a reason to try the BMC login again: the node
    /// was created, its credentials were set, its maintenance was ended, a user asked for work
    /// after a refusal, or the login worked again.
    pub login_reason: LogIndex,
    /// The index of the Raft log entry at which the current tenant got the node's console; see
    /// [`Tenancy`](crate::console::Tenancy).
    #[serde(default, with = "Since::<2>")]
    pub tenant_since: LogIndex,
    /// When the node's problems began; see [`Onsets::of`].
    #[serde(default, with = "Since::<2>")]
    pub onsets: Option<Box<Onsets>>,
    /// The last critical entry in the event log of its BMC.
    #[serde(default, with = "Since::<2>")]
    pub log_alarm: Option<Box<LogAlarm>>,
    /// The id of the object that holds the node's BIOS attribute registry.
    #[serde(default, with = "Since::<2>")]
    pub bios_registry: Option<Uuid>,
    /// The clean-up that remains after interrupted work.
    #[serde(default, with = "Since::<3>")]
    pub unfinished: Unfinished,
    /// The rack that an operator has set; see [`Self::rack`].
    #[serde(default, with = "Since::<3>")]
    pub rack_name: Option<Box<str>>,
    /// Set if the machine is not in the expected power state, and baton waits for an operator's
    /// decision instead of switching it back.
    #[serde(default, with = "Since::<3>")]
    pub held: Option<Box<Held>>,
    /// The power change that waits in a queue, because the machines of a rack are powered on one at
    /// a time.
    #[serde(default, with = "Since::<3>")]
    pub queued: Option<Box<Queued>>,
    /// Refused logins, and the previous password of the BMC.
    #[serde(default, with = "Since::<3>")]
    pub logins: Option<Box<Logins>>,
    /// The conductors that cannot reach its BMC.
    #[serde(default, with = "Since::<3>")]
    pub detour: Option<Box<Detour>>,
    /// When the last power request or provision request was accepted; 0 if unknown. An emergency
    /// power-off that is committed late does not override a newer request.
    #[serde(default, with = "Since::<4>")]
    pub power_requested_at: WallMs,
    /// See [`crate::precondition`].
    #[serde(default, with = "Since::<4>")]
    pub interventions: Interventions,
    /// Set if `baton deploy` has installed the instance.
    #[serde(default, with = "Since::<4>")]
    pub system: Option<Box<InstalledSystem>>,
    /// `None` until the first change at feature level 5. Read it with [`Self::protections`].
    #[serde(default, with = "Since::<5>")]
    pub protections: Option<Box<[Protection]>>,
    /// The UUID that baton has learned from the machine. Read it with [`Self::system_uuid`].
    #[serde(default, with = "Since::<5>")]
    pub identity: Option<crate::machine::SystemUuid>,
    /// Set by `baton import`.
    #[serde(default, with = "Since::<5>")]
    pub imported: Option<Box<Imported>>,
    /// What the node's conductors have found in its Redfish BMC.
    #[serde(default, with = "Since::<5>")]
    pub layout: Option<Arc<Layout>>,
    /// The log position of the last reboot whose [possible stop](super::possible_stop) has ended.
    #[serde(default, with = "Since::<5>")]
    pub cleared_reboot: u64,
    /// The log position of the last such reboot that is older than the last provision request.
    #[serde(default, with = "Since::<5>")]
    pub reboot_before_provision: u64,
    /// Whether an operator has lifted the protection `leak`, and no read has been dry since.
    #[serde(default, with = "Since::<6>")]
    pub ignores_leak: bool,
    /// Whether a repair has ended, and the UUID of the machine has not been read since.
    #[serde(default, with = "Since::<6>")]
    pub may_have_new_mainboard: bool,
    /// Whether the BMC address of a machine with a unique UUID was edited, and no UUID has been
    /// learned since.
    #[serde(default, with = "Since::<6>")]
    pub has_new_address: bool,
    /// Whether the node was undeployed, and no step can have touched its disks since.
    #[serde(default, with = "Since::<6>")]
    pub has_intact_system: bool,
    /// The leak detectors that the node's conductors have found; `None` if there is none.
    #[serde(default, with = "Since::<7>")]
    pub leak_detectors: Option<Box<crate::machine::LeakDetectors>>,
    /// When power sync has last started the machine.
    #[serde(default, with = "Since::<7>")]
    pub sync_starts: Option<Box<crate::corrections::SyncStarts>>,
    /// Whether the machine has run with critical health because of a part that it can do without,
    /// such as a data disk. Many BMCs do not show that part while the machine is off.
    #[serde(default, with = "Since::<8>")]
    pub has_failed_part: bool,
    /// Whether the last accepted request for the machine's power was a stop, even a failed one.
    #[serde(default, with = "Since::<8>")]
    pub is_stop_requested: bool,
    /// When work has ended, or was taken over, whose last command was a start. A BMC can report
    /// "off" for some seconds after that.
    #[serde(default, with = "Since::<8>")]
    pub last_start: Option<WallMs>,
    /// See [`super::order`].
    #[serde(default, with = "Since::<8>")]
    pub positions: RequestPositions,
    /// The disks that an erasure has to find, and the last erasure.
    #[serde(default, with = "Since::<8>")]
    pub disks: Option<Arc<crate::disks::DiskRecord>>,
    /// Set if the last deployment has asked for kexec.
    #[serde(default, with = "Since::<10>")]
    pub kexec: Option<Box<super::system::Kexec>>,

    /// `name`
    pub name: Option<Box<str>>,
    /// `driver`
    pub driver: Box<str>,
    /// `*_interface`
    pub interfaces: Interfaces,
    /// `driver_info`, with its secrets
    pub driver_info: Json,
    /// `driver_internal_info`
    pub driver_internal_info: Json,
    /// `properties`
    pub properties: Json,
    /// `instance_info`
    pub instance_info: Large,
    /// `raid_config`
    pub raid_config: Json,
    /// `target_raid_config`
    pub target_raid_config: Json,
    /// `clean_step`
    pub clean_step: Json,
    /// `deploy_step`
    pub deploy_step: Json,
    /// `service_step`
    pub service_step: Json,
    /// `traits`, sorted
    pub traits: Vec<Box<str>>,
    /// The fields that baton only stores, such as `description` and `extra`
    pub kept: Kept,

    /// `instance_uuid`
    pub instance_uuid: Option<Uuid>,
    /// `allocation_uuid`
    pub allocation_uuid: Option<Uuid>,
    /// `chassis_uuid`
    pub chassis_uuid: Option<Uuid>,
    /// `parent_node`
    pub parent_node: Option<NodeId>,
    /// `conductor_group`, lower case
    pub conductor_group: Box<str>,
    /// `resource_class`
    pub resource_class: Option<Box<str>>,
    /// `owner`
    pub owner: Option<Box<str>>,
    /// `lessee`
    pub lessee: Option<Box<str>>,

    /// `power_state`
    pub power_state: Option<PowerState>,
    /// `target_power_state`
    pub target_power_state: Option<PowerState>,
    /// `provision_state`
    pub provision_state: ProvisionState,
    /// `target_provision_state`
    pub target_provision_state: Option<ProvisionState>,
    /// `provision_updated_at`
    pub provision_updated_at: Option<WallMs>,
    /// `last_error`
    pub last_error: Option<Box<str>>,
    /// Describes `last_error`, if its writer has done so. Read it with [`Self::error_info`].
    #[serde(with = "Since::<4>")]
    pub last_error_info: Option<ErrorInfo>,
    /// `maintenance`
    pub maintenance: bool,
    /// `maintenance_reason`
    pub maintenance_reason: Option<Box<str>>,
    /// `fault`
    pub fault: Option<Fault>,
    /// `automated_clean`
    pub automated_clean: Option<bool>,
    /// `protected`
    pub protected: bool,
    /// `retired`
    pub retired: bool,
    /// `console_enabled`
    pub console_enabled: bool,
    /// `disable_power_off`
    pub disable_power_off: bool,
    /// `boot_mode`
    pub boot_mode: Option<Box<str>>,
    /// `secure_boot`
    pub secure_boot: Option<bool>,
    /// `inspection_started_at`
    pub inspection_started_at: Option<WallMs>,
    /// `inspection_finished_at`
    pub inspection_finished_at: Option<WallMs>,
    /// `created_at`
    pub created_at: WallMs,
    /// `updated_at`
    pub updated_at: Option<WallMs>,
    /// Simulates a field of the next version.
    #[cfg(feature = "next-version")]
    #[serde(with = "Since::<NEXT>")]
    pub next_version: bool,
}

impl NodeRecord {
    /// Returns the name, or else the UUID.
    #[must_use]
    pub fn label(&self) -> Box<str> {
        let name = self.name.clone();
        name.unwrap_or_else(|| self.id.to_string().into())
    }

    /// Returns `login_reason`, or [`LogIndex`] 0 while the BMC is recorded as refusing the login.
    #[must_use]
    pub const fn reason_to_log_in(&self) -> LogIndex {
        match self.login_refused {
            None => self.login_reason,
            Some(_) => LogIndex(0),
        }
    }

    /// The password that was replaced in `driver_info`, until the new one has worked.
    #[must_use]
    pub fn previous_password(&self) -> Option<&PreviousPassword> {
        self.logins.as_ref()?.previous.as_ref()
    }

    /// Whether the BMC demands a new password, or has done so during the node's enrollment.
    #[must_use]
    pub fn required_change(&self) -> Option<RequiredChange> {
        self.logins.as_ref()?.required_change
    }

    /// Whether the BMC allows nothing but a change of its factory or expired password.
    #[must_use]
    pub fn has_expired_password(&self) -> bool {
        self.required_change() == Some(RequiredChange::Pending)
    }

    /// Returns when the password in `driver_info` was changed, if the BMC still has the previous
    /// password.
    #[must_use]
    pub fn relies_on_previous_password(&self) -> Option<WallMs> {
        let previous = self.previous_password()?;
        (previous.stage == Stage::InUse).then_some(previous.since)
    }

    /// Whether the next login uses the previous password, as far as the record says.
    #[must_use]
    pub fn uses_previous_password(&self) -> bool {
        self.previous_password().is_some_and(|one| match one.stage {
            Stage::Untried => false,
            Stage::InUse => true,
            Stage::Refused => self.login_refused.is_some(),
        })
    }

    /// Whether the node is locked for a check or a change of the BMC's password.
    #[must_use]
    pub fn has_password_lock(&self) -> bool {
        let kind = self.intent.as_ref().map(|intent| &intent.kind);
        matches!(kind, Some(IntentKind::Password(_)))
    }

    /// Whether the conductor of this name cannot reach the BMC, while another one can.
    #[must_use]
    pub fn avoids(&self, host: &str) -> bool {
        self.detour.as_ref().is_some_and(|one| one.avoids(host))
    }

    /// A node as `POST /v1/nodes` makes it when nothing but the driver is given.
    #[must_use]
    pub fn new(id: NodeId, driver: Box<str>, created_at: WallMs) -> Self {
        Self {
            id,
            revision: Revision(1),
            next_intent: IntentId(1),
            driver,
            created_at,
            ..Self::default()
        }
    }

    /// Returns the system that `baton deploy` has installed, once its deployment has succeeded.
    #[must_use]
    pub fn deployed_system(&self) -> Option<&InstalledSystem> {
        self.system
            .as_deref()
            .filter(|_| self.provision_state.is_deployed())
    }

    /// Whether power sync reads the node at all. Unlike in Ironic, child nodes are included.
    #[must_use]
    pub fn wants_power_sync(&self) -> bool {
        !self.maintenance
            && !self.provision_state.is_excluded_from_power_sync()
            && !self.has_other_machine()
    }

    /// Returns `health`. It is stored in `kept`, so that every version of baton can read the
    /// record.
    #[must_use]
    pub fn health(&self) -> Option<Health> {
        Health::from_name(self.kept.get("health")?.trim_matches('"'))
    }

    /// Whether some work holds the node's lock.
    #[must_use]
    pub const fn is_locked(&self) -> bool {
        self.intent.is_some()
    }

    /// Returns for whom the node is locked; `None` for baton's own work.
    #[must_use]
    pub fn lock_caller(&self) -> Option<Caller> {
        match self.intent.as_ref()?.kind {
            IntentKind::Power { caller, .. } => caller,
            IntentKind::Command(_) => Some(Caller::Operator),
            _ => None,
        }
    }

    /// Whether the lock is held for an emergency power-off.
    #[must_use]
    pub fn has_emergency_lock(&self) -> bool {
        self.lock_caller().is_some_and(Caller::is_emergency)
    }

    /// Whether the lock is held by provision work, and not by a power request or the like.
    #[must_use]
    pub fn has_provision_lock(&self) -> bool {
        let kind = self.intent.as_ref().map(|intent| &intent.kind);
        matches!(kind, Some(IntentKind::Provision { .. }))
    }

    /// Whether the lock is held by a provisioning operation in a waiting state, such as
    /// `clean wait`. Users see such a node as unlocked, as in Ironic.
    #[must_use]
    pub fn waits_with_lock(&self) -> bool {
        self.provision_state.is_waiting() && self.has_provision_lock()
    }

    /// Returns the lock if it keeps users from editing or deleting the node, its ports and its
    /// other objects. `level` is the cluster's feature level. From level 3 on, an operation in a
    /// waiting state, such as `clean wait`, does not block edits. This function runs when Raft log
    /// entries are applied, so all versions of baton must get the same result.
    #[must_use]
    pub fn lock_against_edits(&self, level: u32) -> Option<&Intent> {
        let gives_way = Feature::EditsWhileWaiting.is_in(level) && self.waits_with_lock();
        self.intent.as_deref().filter(|_| !gives_way)
    }
}
