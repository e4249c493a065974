//! User edits of a node's record (PATCH, maintenance) and the rules they obey, with Ironic's texts.

use super::kept::Kept;
use super::protection::ProtectionKind;
use super::provision::ProvisionState;
use super::ramdisk::Ramdisk;
use super::record::NodeRecord;
use super::system::InstalledSystem;
use crate::hardware::Interfaces;
use crate::ids::NodeId;
use crate::json::Json;
use crate::level::Since;
use serde::{Deserialize, Serialize};
use std::fmt::Display;
use uuid::Uuid;

/// One field set to one value. Persisted in the log: append variants, never change one.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[expect(
    missing_docs,
    reason = "each variant sets the record's field of its name"
)]
pub enum NodeEdit {
    Name(Option<Box<str>>),
    Driver(Box<str>),
    Interfaces(Box<Interfaces>),
    DriverInfo(Json),
    Properties(Json),
    InstanceInfo(Json),
    TargetRaidConfig(Json),
    Traits(Vec<Box<str>>),
    InstanceUuid(Option<Uuid>),
    ChassisUuid(Option<Uuid>),
    ParentNode(Option<NodeId>),
    ConductorGroup(Box<str>),
    ResourceClass(Option<Box<str>>),
    Owner(Option<Box<str>>),
    Lessee(Option<Box<str>>),
    /// Manual maintenance. Setting it also clears `fault`, so baton no longer ends the maintenance
    /// automatically and only an operator can. Ending the maintenance clears `maintenance_reason`
    /// and `fault`.
    Maintenance {
        on: bool,
        reason: Option<Box<str>>,
    },
    AutomatedClean(Option<bool>),
    Protected(bool),
    Retired(bool),
    DisablePowerOff(bool),
    ConsoleEnabled(bool),
    BootMode(Option<Box<str>>),
    SecureBoot(Option<bool>),
    /// Sets fields that baton stores without acting on them, such as `description`; null removes a
    /// field.
    Keep(Kept),
    /// Assigns the node to the conductor with this host name, overriding the automatic choice. Only
    /// the admin API makes this edit.
    Pin(Option<Box<str>>),
    /// Records that the deploy agent of the current boot has fetched its token.
    TokenGiven,
    /// Sets `rack_name`. Only the admin API makes this edit.
    #[serde(serialize_with = "Since::<3>::variant")]
    Rack(Option<Box<str>>),
    /// Only a deployment and the report of its system make this edit.
    #[serde(serialize_with = "Since::<4>::variant")]
    System(Option<Box<InstalledSystem>>),
    /// Sets or removes what a qualification has to restore.
    #[serde(serialize_with = "Since::<4>::variant")]
    Qualification(Option<Json>),
    /// Adds a protection, with its reason.
    #[serde(serialize_with = "Since::<5>::variant")]
    Protect((ProtectionKind, Option<Box<str>>)),
    /// Ends the protection of this kind, and no other.
    #[serde(serialize_with = "Since::<5>::variant")]
    Lift(ProtectionKind),
    /// Adds or ends the fence of a reboot.
    #[serde(serialize_with = "Since::<6>::variant")]
    RebootFence(bool),
}

/// The key of [`NodeEdit::Qualification`] in `driver_internal_info`.
pub(crate) const QUALIFICATION: &str = "qualification";

/// The refusals that callers treat differently from others with the same status. Sent between
/// conductors; append variants only.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub enum RefusalKind {
    /// The status says all that a caller needs.
    #[default]
    Other,
    /// Other work holds the node's lock.
    Locked,
}

/// Why an edit or request is refused: an HTTP status and Ironic's text.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, thiserror::Error)]
#[error("{text}")]
pub struct Refused {
    /// The HTTP status of the response.
    pub status: u16,
    /// The `faultstring`.
    pub text: Box<str>,
    /// What callers decide by.
    #[serde(with = "Since::<4>")]
    pub kind: RefusalKind,
}

impl Refused {
    /// A refusal with this status and text.
    #[must_use]
    pub fn new(status: u16, text: impl Into<Box<str>>) -> Self {
        Self {
            status,
            text: text.into(),
            kind: RefusalKind::Other,
        }
    }

    /// 409, the lock is held by `host`.
    #[must_use]
    pub fn locked(node: NodeId, host: &str) -> Self {
        let text = format!(
            "Node {node} is locked by host {host}, please retry after the current operation is completed."
        );
        Self {
            kind: RefusalKind::Locked,
            ..Self::new(409, text)
        }
    }

    /// Whether other work holds the node's lock, so that a retry can succeed.
    #[must_use]
    pub fn is_locked(&self) -> bool {
        self.kind == RefusalKind::Locked
    }

    /// 409, the node is in a state transition.
    #[must_use]
    pub fn in_transition(node: NodeId) -> Self {
        Self::new(
            409,
            format!("Node {node} can not be updated while a state transition is in progress."),
        )
    }

    /// The response to a pushed Redfish event whose token is not that of the node's subscription.
    #[must_use]
    pub fn no_subscription() -> Self {
        Self::new(404, "There is no such event subscription.")
    }

    /// 404, there is no node of this uuid or name.
    #[must_use]
    pub fn no_such_node(ident: impl Display) -> Self {
        Self::new(404, format!("Node {ident} could not be found."))
    }

    /// 400, the node has no serial console that is enabled.
    #[must_use]
    pub fn no_console(node: NodeId) -> Self {
        Self::new(
            400,
            format!(
                "The serial console of node {node} is not enabled; see `baton console --enable`."
            ),
        )
    }

    /// 400, the state of a node does not allow what was asked for (`InvalidStateRequested`).
    #[must_use]
    pub fn in_state(node: NodeId, action: impl Display, state: impl Display) -> Self {
        Self::new(
            400,
            format!(
                "The requested action \"{action}\" can not be performed on node \"{node}\" while it is in state \"{state}\"."
            ),
        )
    }
}

/// Longest text kept in `last_error` and `maintenance_reason`, in characters
/// (`[DEFAULT]log_in_db_max_size`).
pub const TEXT_CHARS_MAX: usize = 4096;

/// Cuts a text to [`TEXT_CHARS_MAX`] characters.
#[must_use]
pub fn clip(text: &str) -> Box<str> {
    text.char_indices()
        .nth(TEXT_CHARS_MAX)
        .map_or(text, |(at, _)| text.get(..at).unwrap_or(text))
        .into()
}

/// States in which `driver`, interfaces and `resource_class` may change (Ironic `manager.py`,
/// `update_node`).
const RECONFIGURABLE: [ProvisionState; 5] = [
    ProvisionState::Enroll,
    ProvisionState::Inspecting,
    ProvisionState::InspectWait,
    ProvisionState::Manageable,
    ProvisionState::Available,
];

impl NodeEdit {
    /// Whether a running operation depends on the field, so that the edit has to wait until the
    /// node's lock is released. Edits of flags such as `maintenance` never wait.
    #[must_use]
    pub const fn needs_lock(&self) -> bool {
        matches!(
            self,
            Self::Driver(_) | Self::Interfaces(_) | Self::InstanceUuid(_) | Self::ConductorGroup(_)
        )
    }

    /// Whether the edit gives a resource class to a node that has none. That is allowed in every
    /// state, because Nova does not count a node without a class as a resource.
    #[must_use]
    pub const fn is_first_class(&self, node: &NodeRecord) -> bool {
        matches!(self, Self::ResourceClass(_)) && node.resource_class.is_none()
    }

    /// Checks the edit against the node's state. The uniqueness of names and instance UUIDs is
    /// checked later, by the code that applies the Raft log entry, which sees all nodes.
    ///
    /// # Errors
    /// Ironic's status and text.
    pub fn check(&self, node: &NodeRecord) -> Result<(), Refused> {
        let reconfigurable = RECONFIGURABLE.contains(&node.provision_state);
        match self {
            Self::Driver(_) | Self::Interfaces(_) if !reconfigurable && !node.maintenance => {
                Err(Refused::new(
                    409,
                    format!(
                        "Node {} can not have its driver or interfaces updated while it is in provision state \"{}\". \
                         Allowed states: enroll, manageable, inspecting, inspect wait, available, or any state in maintenance.",
                        node.id, node.provision_state
                    ),
                ))
            }
            Self::ResourceClass(class) if !reconfigurable && *class != node.resource_class => {
                Err(Refused::new(
                    409,
                    format!(
                        "Node {} can not have resource_class updated unless it is in one of allowed (enroll, manageable, \
                     inspecting, inspect wait, available) states.",
                        node.id
                    ),
                ))
            }
            Self::Protected(true)
                if !matches!(
                    node.provision_state,
                    ProvisionState::Active | ProvisionState::Rescue
                ) =>
            {
                Err(Refused::new(
                    409,
                    format!(
                        "Node {} can only be made protected in provision states 'active' or 'rescue', the current state \
                         is '{}'",
                        node.id, node.provision_state
                    ),
                ))
            }
            Self::Retired(true) if node.provision_state == ProvisionState::Available => {
                Err(Refused::new(
                    409,
                    format!(
                        "Node {} can not have retired set to True while it is in available state.",
                        node.id
                    ),
                ))
            }
            Self::InstanceUuid(Some(wanted)) => match node.instance_uuid {
                Some(has) if has != *wanted => Err(Refused::new(
                    409,
                    format!("Node {} is associated with instance {has}.", node.id),
                )),
                Some(_) | None => Ok(()),
            },
            Self::ParentNode(Some(parent)) if *parent == node.id => Err(Refused::new(
                400,
                format!("Node {} can not be its own parent.", node.id),
            )),
            _ => Ok(()),
        }
    }

    /// Sets the field.
    pub fn apply(self, node: &mut NodeRecord) {
        match self {
            Self::Name(v) => node.name = v,
            Self::Driver(v) => node.driver = v,
            Self::Interfaces(v) => node.interfaces = *v,
            Self::DriverInfo(v) => node.driver_info = v,
            Self::Properties(v) => node.properties = v,
            Self::InstanceInfo(v) => node.instance_info = v.into(),
            Self::TargetRaidConfig(v) => node.target_raid_config = v,
            Self::Traits(mut v) => {
                v.sort();
                v.dedup();
                node.traits = v;
            }
            Self::InstanceUuid(v) => node.instance_uuid = v,
            Self::ChassisUuid(v) => node.chassis_uuid = v,
            Self::ParentNode(v) => node.parent_node = v,
            Self::ConductorGroup(v) => node.conductor_group = v.to_lowercase().into(),
            Self::ResourceClass(v) => node.resource_class = v,
            Self::Owner(v) => node.owner = v,
            Self::Lessee(v) => node.lessee = v,
            Self::Maintenance { on, reason } => {
                node.maintenance = on;
                node.maintenance_reason = reason.filter(|_| on).map(|text| clip(&text));
                node.fault = None;
            }
            Self::Protect((kind, reason)) => node.protect(kind, reason.as_deref()),
            Self::Lift(ended) => node.lift(|kind| kind == ended),
            Self::RebootFence(is_set) => node.set_reboot_fence(is_set),
            Self::AutomatedClean(v) => node.automated_clean = v,
            Self::Protected(v) => {
                node.protected = v;
                if !v {
                    node.kept.remove("protected_reason");
                }
            }
            Self::Retired(v) => {
                node.retired = v;
                if !v {
                    node.kept.remove("retired_reason");
                }
            }
            Self::DisablePowerOff(v) => node.disable_power_off = v,
            Self::ConsoleEnabled(v) => node.console_enabled = v,
            Self::BootMode(v) => node.boot_mode = v,
            Self::SecureBoot(v) => node.secure_boot = v,
            Self::Keep(v) => node.kept.update(v),
            Self::Pin(v) => node.pin = v,
            Self::Rack(v) => node.rack_name = v,
            Self::System(v) => node.system = v,
            Self::Qualification(saved) => {
                let mut info = node.driver_internal_info.to_map();
                info.remove(QUALIFICATION);
                info.extend(saved.map(|saved| (QUALIFICATION.to_owned(), saved.to_map().into())));
                node.driver_internal_info = Json::from_map(&info);
            }
            Self::TokenGiven => {
                if let Some(ramdisk) = Ramdisk::of(node) {
                    node.driver_internal_info = ramdisk.after_lookup(node);
                }
            }
        }
    }
}

/// Checks that a state transition does not forbid edits of the node (Ironic
/// `api/controllers/v1/node.py`, `_check_update`).
///
/// # Errors
/// 409 with Ironic's text.
pub fn check_editable(node: &NodeRecord) -> Result<(), Refused> {
    let in_transition =
        node.target_provision_state.is_some() && !node.provision_state.allows_edit_in_transition();
    if in_transition && !node.maintenance {
        return Err(Refused::in_transition(node.id));
    }
    Ok(())
}

/// Checks Ironic's flag `protected`.
pub(super) fn check_unprotected(node: &NodeRecord) -> Result<(), Refused> {
    if !node.protected {
        return Ok(());
    }
    let text = format!(
        "Node {} is protected and cannot be undeployed, rebuilt or deleted",
        node.id
    );
    Err(Refused::new(403, text))
}

/// Checks that a node may be deleted. Whether the node is locked is not checked here.
/// `available_too` is `[conductor]allow_deleting_available_nodes`.
///
/// # Errors
/// Ironic's status and text, in Ironic's order.
pub fn check_deletable(node: &NodeRecord, available_too: bool) -> Result<(), Refused> {
    check_unprotected(node)?;
    if let Some(instance) = node.instance_uuid.filter(|_| !node.maintenance) {
        return Err(Refused::new(
            409,
            format!("Node {} is associated with instance {instance}.", node.id),
        ));
    }
    let state = node.provision_state;
    let deletable = match state {
        ProvisionState::Manageable | ProvisionState::Enroll | ProvisionState::AdoptFailed => true,
        ProvisionState::Available => available_too,
        _ => false,
    };
    if !deletable && !node.maintenance {
        let states = if available_too {
            "('manageable', 'enroll', 'adopt failed', 'available')"
        } else {
            "('manageable', 'enroll', 'adopt failed')"
        };
        return Err(Refused::new(
            409,
            format!(
                "Can not delete node \"{}\" while it is in provision state \"{state}\". Valid provision states to \
                 perform deletion are: \"{states}\", or set the node into maintenance mode",
                node.id
            ),
        ));
    }
    Ok(())
}
