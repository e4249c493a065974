//! The jobs that a `Conversation` (the IPMI state machine for one BMC) can run, and their results.
//!
//! A "session" here is an RMCP+ session with the BMC. Its "BMC-side id" is the session id that the
//! BMC has assigned to it. Section numbers refer to the IPMI 2.0 specification.

use crate::ipmi::wire::boot::BootOption;
use crate::ipmi::wire::command::{Command, ControlAction};
use crate::ipmi::wire::raw::RawCommand;
use crate::ipmi::wire::user::SET_PASSWORD;
use baton_model::driver::ipmi::Privilege;

/// One request to a BMC.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Job {
    /// Read the power state.
    PowerState,
    /// Change the power state.
    Control(ControlAction),
    /// Change the power state, but only if the open session has this BMC-side id. So after that
    /// session has been closed, the command can no longer take effect.
    ControlIn(ControlAction, u32),
    /// Read the vendor, model and firmware version of the BMC (Get Device ID).
    Identify,
    /// Read the UUID of the machine (Get System GUID).
    SystemGuid,
    /// Read the boot flags.
    GetBoot,
    /// Set a boot option. If a BMC-side session id is given, the command is sent only in that
    /// session.
    SetBoot(BootOption, Option<u32>),
    /// Send a command that is given as raw bytes. If a BMC-side session id is given, the command is
    /// sent only in that session.
    Raw(RawCommand, Option<u32>),
    /// Send a read-only request for sensors or the event log.
    Sensors(RawCommand),
    /// Send a request about the BMC's users, but only in the session with this BMC-side id.
    Users(RawCommand, u32),
    /// Make sure that a session is open.
    Open,
    /// Close another session at this BMC, which is given by its BMC-side id.
    CloseById(u32),
    /// End our own session.
    Close,
}

/// The two ids of an open session.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct SessionIds {
    /// The id that the BMC puts into packets to us.
    pub console: u32,
    /// The id that we put into packets to the BMC. The Close Session command also names a session
    /// by this id.
    pub bmc: u32,
}

/// The result of a successful [`Job`]: the data of the BMC's response, or empty if no request was
/// needed. The caller decodes it.
pub type Reply = Box<[u8]>;

impl Job {
    /// Returns the name of the job for error messages. If `ipmitool` has an equivalent command, the
    /// name of that command is used.
    #[must_use]
    pub const fn operation(self) -> &'static str {
        match self {
            Self::PowerState => "power status",
            Self::Control(action) | Self::ControlIn(action, _) => match action {
                ControlAction::PowerUp => "power on",
                ControlAction::PowerDown => "power off",
                ControlAction::SoftShutdown => "power soft",
                ControlAction::HardReset => "power reset",
                ControlAction::PowerCycle => "power cycle",
                ControlAction::PulseDiagnostic => "power diag",
            },
            Self::Identify => "mc info",
            Self::SystemGuid => "mc guid",
            Self::GetBoot => "get boot device",
            Self::SetBoot(..) => "set boot device",
            Self::Raw(RawCommand::COLD_RESET | RawCommand::WARM_RESET, _) => "mc reset",
            Self::Raw(..) => "raw",
            Self::Sensors(_) => "get sensors",
            Self::Users(..) => "set password",
            Self::Open => "open session",
            Self::CloseById(_) | Self::Close => "close session",
        }
    }

    /// Whether the job must not run twice, because it is not idempotent. The command of such a job
    /// is retransmitted bit for bit, so that the BMC's replay protection (§6.12.13) drops the copy
    /// if the original has arrived. The command is never resent in a new session.
    #[must_use]
    pub const fn at_most_once(self) -> bool {
        match self {
            Self::Control(action) | Self::ControlIn(action, _) => matches!(
                action,
                ControlAction::HardReset
                    | ControlAction::PowerCycle
                    | ControlAction::PulseDiagnostic
            ),
            Self::Raw(RawCommand::ACTIVATE_CONSOLE | RawCommand::DEACTIVATE_CONSOLE, _) => false,
            // The effect of a raw command is unknown.
            Self::Raw(..) => true,
            Self::Users(raw, _) => raw.number == SET_PASSWORD,
            Self::PowerState
            | Self::Identify
            | Self::SystemGuid
            | Self::GetBoot
            | Self::Sensors(_)
            | Self::SetBoot(..)
            | Self::Open
            | Self::CloseById(_)
            | Self::Close => false,
        }
    }

    /// Whether its request or response can contain a secret, and so stays out of transcripts.
    pub(super) const fn may_have_secret(self) -> bool {
        match self {
            Self::Raw(RawCommand::ACTIVATE_CONSOLE | RawCommand::DEACTIVATE_CONSOLE, _) => false,
            _ => matches!(self, Self::Raw(..) | Self::Users(..)),
        }
    }

    /// Returns the BMC-side id of the only session in which the job may run, if it is restricted to
    /// one.
    pub(super) const fn bound_to(self) -> Option<u32> {
        match self {
            Self::ControlIn(_, id) | Self::Users(_, id) => Some(id),
            Self::SetBoot(_, session) | Self::Raw(_, session) => session,
            Self::PowerState
            | Self::Control(_)
            | Self::Identify
            | Self::SystemGuid
            | Self::GetBoot
            | Self::Sensors(_)
            | Self::Open
            | Self::CloseById(_)
            | Self::Close => None,
        }
    }

    /// Returns the privilege level that the job's command needs (appendix G).
    pub(super) const fn privilege(self) -> Privilege {
        match self {
            Self::PowerState | Self::Identify | Self::SystemGuid | Self::Sensors(_) => {
                Privilege::User
            }
            Self::Control(_) | Self::ControlIn(..) | Self::GetBoot | Self::SetBoot(..) => {
                Privilege::Operator
            }
            Self::CloseById(_) | Self::Raw(..) | Self::Users(..) => Privilege::Administrator,
            Self::Open | Self::Close => Privilege::Callback,
        }
    }

    /// Returns the command for this job; [`Job::Open`] needs none. `own` is the BMC-side id of the
    /// current session.
    pub(super) const fn command(self, own: u32) -> Option<Command> {
        match self {
            Self::PowerState => Some(Command::GetChassisStatus),
            Self::Control(action) | Self::ControlIn(action, _) => {
                Some(Command::ChassisControl(action))
            }
            Self::Identify => Some(Command::GetDeviceId),
            Self::SystemGuid => Some(Command::GetSystemGuid),
            Self::GetBoot => Some(Command::GetBootFlags),
            Self::SetBoot(option, _) => Some(Command::SetBootOption(option)),
            Self::Raw(raw, _) | Self::Sensors(raw) | Self::Users(raw, _) => Some(Command::Raw(raw)),
            Self::Open => None,
            Self::CloseById(id) => Some(Command::CloseSession(id)),
            Self::Close => Some(Command::CloseSession(own)),
        }
    }
}
