//! The faults that can be injected into a simulated BMC. Faults are plain data, and are set and
//! cleared for single machines or for ranges of machines.
//!
//! The simulator's HTTP control endpoint accepts faults as JSON:
//! `{"kind": "slow", "min_ms": 50, "max_ms": 400}`. A BMC has at most one fault of each kind; a new
//! fault replaces the old fault of the same kind. The list of faults allocates no memory while it
//! is empty.

mod set;
#[cfg(test)]
mod tests;

use baton_model::machine::PowerReading;
use serde::{Deserialize, Serialize};
pub use set::Faults;

/// A power state that a faulty BMC reports instead of the true state.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Claim {
    /// On.
    On,
    /// Off.
    Off,
    /// Powering on. IPMI has no such state and reports off.
    PoweringOn,
    /// Powering off. IPMI has no such state and reports on.
    PoweringOff,
    /// Unknown: Redfish reports null, IPMI responds with "BMC initialization in progress".
    Unknown,
}

impl From<Claim> for PowerReading {
    fn from(claim: Claim) -> Self {
        match claim {
            Claim::On => Self::On,
            Claim::Off => Self::Off,
            Claim::PoweringOn => Self::PoweringOn,
            Claim::PoweringOff => Self::PoweringOff,
            Claim::Unknown => Self::Unknown,
        }
    }
}

/// The distribution of response delays.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Spread {
    /// All delays between the minimum and the maximum are equally likely.
    #[default]
    Uniform,
    /// Exponential: most delays are near the minimum, and all are capped at the maximum. The mean
    /// is about a fifth of the way from the minimum to the maximum.
    LongTail,
}

/// How a BMC treats the retransmission of a request that it is still processing.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Repeated {
    /// Executes the request again, after all earlier requests.
    #[default]
    Queued,
    /// Refuses the retransmission at once with completion code `CFh`, and responds to the original
    /// request when it is done.
    Refused,
}

/// A part of a machine that can fail.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Part {
    /// A fan has stopped.
    Fan,
    /// The processor is too hot.
    Cooling,
    /// The power supply.
    PowerSupply,
    /// The disk.
    Disk,
    /// A memory module.
    Memory,
}

/// What goes wrong with firmware updates, or what only some versions of a BMC do.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum UpdateFault {
    /// Every file is for another model.
    OtherModel,
    /// Every file is incomplete.
    TruncatedFile,
    /// No running job ends.
    EndlessTask,
    /// The BMC neither names nor lists the task of an update.
    NoTask,
    /// The BMC deletes a task as soon as it has the file. Dell's job stays.
    TaskVanishes,
    /// A Dell writes the file at once, and then asks for a restart in the state `UserIntervention`.
    UserIntervention,
    /// The network adapters cannot be read while the machine is off, as on an iLO.
    HiddenAdapters,
    /// The BMC closes the connection of the next update, and does not start it.
    LostRequest,
    /// The BMC starts the next update, and closes the connection without a response.
    LostResponse,
    /// The BMC starts the next update, and keeps the connection open without a response.
    NoResponse,
}

/// One injected misbehaviour.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
#[serde(tag = "kind", rename_all = "kebab-case", deny_unknown_fields)]
pub enum Fault {
    /// Accepts all requests and never responds.
    Silent,
    /// Delays its responses.
    Slow {
        /// Shortest delay.
        min_ms: u64,
        /// Longest delay.
        max_ms: u64,
        /// The distribution of the delays.
        #[serde(default)]
        spread: Spread,
    },
    /// Reports a fixed power state, regardless of the true state.
    WrongState {
        /// The reported state.
        reports: Claim,
    },
    /// Acknowledges every power command without executing it.
    IgnoresCommands,
    /// Reports on and off alternately, regardless of the true state.
    Flapping {
        /// Duration of one on phase plus one off phase.
        period_ms: u64,
    },
    /// Refuses new sessions, as if its session limit were reached.
    SessionFull,
    /// Is busy: HTTP 503, IPMI completion code `C0h`.
    Busy {
        /// Seconds for the `Retry-After` header; `None` omits the header.
        #[serde(default)]
        retry_after_s: Option<u32>,
    },
    /// Refuses power-on commands with a "busy" error for a while after the machine was powered off.
    RestsAfterOff {
        /// How long power-on is refused.
        for_ms: u64,
    },
    /// Takes `for_ms` to check a password over IPMI (RAKP message 1), and does nothing else
    /// meanwhile.
    SlowLogin {
        /// Duration of the password check.
        for_ms: u64,
    },
    /// Takes `for_ms` to process each command in an IPMI session.
    SlowCommands {
        /// Duration of each command.
        for_ms: u64,
        /// How a retransmission during that time is treated.
        #[serde(default)]
        repeated: Repeated,
    },
    /// Refuses all logins after repeated failed logins. Each login attempt during the lockout
    /// restarts the lockout.
    Lockout {
        /// Number of consecutive failed logins that starts the lockout.
        after: u32,
        /// Duration of the lockout.
        for_ms: u64,
    },
    /// The BMC restarts: it loses its sessions and is unreachable for a while. The fault then
    /// clears itself.
    Reboot {
        /// How long it is unreachable.
        for_ms: u64,
    },
    /// Drops datagrams in each direction with this probability. Redfish requests are delayed by a
    /// TCP retransmission instead.
    Loss {
        /// From 0 to 1.
        fraction: f64,
    },
    /// Responds with random bytes, with this probability.
    Garbage {
        /// From 0 to 1.
        #[serde(default = "always")]
        fraction: f64,
    },
    /// Closes the connection in the middle of a Redfish body, or truncates an IPMI response, with
    /// this probability.
    ResetMidBody {
        /// From 0 to 1.
        #[serde(default = "always")]
        fraction: f64,
    },
    /// Presents a certificate from another CA on new connections.
    ChangedCertificate,
    /// Speaks only TLS 1.0: refuses every modern handshake.
    OldTls,
    /// Fails Redfish `GET` requests with HTTP 500, with this probability.
    InternalError {
        /// From 0 to 1.
        #[serde(default = "always")]
        fraction: f64,
    },
    /// Acknowledges a request to insert or eject a virtual media image, but executes the request
    /// only after a delay. During an ejection the BMC accepts no other image.
    SlowMedia {
        /// The delay.
        for_ms: u64,
    },
    /// Serves only one request per Redfish connection: closes the connection when a second request
    /// arrives.
    OneRequest,
    /// Closes Redfish connections without requests. Connections that are open already stay.
    ClosesIdle {
        /// How long it waits for a request.
        after_ms: u64,
    },
    /// The system and the BIOS settings are as large as those of a real server.
    LargeResources,
    /// Reports a serial number of non-text bytes, like a machine whose serial number was never
    /// programmed.
    NoSerial,
    /// The disks of the RAID controller have a foreign configuration (RAID metadata from another
    /// controller). The BMC shows and clears that configuration as a Dell BMC does.
    ForeignDisks,
    /// Firmware updates take an unusual course.
    Update {
        /// Which one.
        problem: UpdateFault,
    },
    /// The BMC lists completed tasks that were no updates. Clearing the fault leaves them.
    OldTasks {
        /// How many.
        count: u16,
    },
    /// Somebody else begins a firmware update. Clearing the fault does not end it.
    OtherUpdate {
        /// How long the update runs.
        for_ms: u64,
    },
    /// The event streams that are open now stay open, but get no more events. New ones work.
    DeadStreams,
    /// The push subscriptions that exist now are deleted.
    LostSubscriptions,
    /// Sends hundreds of events a second which say that the machine was switched off.
    EventFlood,
    /// A part of the machine has failed, and the sensors report it.
    Broken {
        /// The failed part.
        part: Part,
    },
    /// Redfish allows nothing but the change of the password, which clears the fault.
    FactoryPassword,
    /// The BMC accepts a boot device, and forgets it.
    IgnoresBootDevice,
    /// A boot device for one boot stays for all boots.
    KeepsBootDevice,
    /// The machine boots from its disk, whatever its boot device is.
    NoBoot,
}

const fn always() -> f64 {
    1.0
}

/// The kind of a fault, without its parameters.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
#[expect(
    missing_docs,
    reason = "each is the kind of the fault of the same name"
)]
pub enum FaultKind {
    Silent,
    Slow,
    WrongState,
    IgnoresCommands,
    Flapping,
    SessionFull,
    Busy,
    RestsAfterOff,
    SlowLogin,
    SlowCommands,
    Lockout,
    Reboot,
    Loss,
    Garbage,
    ResetMidBody,
    ChangedCertificate,
    OldTls,
    InternalError,
    SlowMedia,
    OneRequest,
    ClosesIdle,
    LargeResources,
    NoSerial,
    ForeignDisks,
    Update,
    OldTasks,
    OtherUpdate,
    DeadStreams,
    LostSubscriptions,
    EventFlood,
    Broken,
    FactoryPassword,
    IgnoresBootDevice,
    KeepsBootDevice,
    NoBoot,
}

/// An invalid parameter of a fault.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum FaultError {
    /// A probability is not between 0 and 1.
    #[error("fault `{kind}`: `fraction` must be between 0 and 1")]
    Fraction {
        /// The kind's name.
        kind: &'static str,
    },
    /// The minimum delay is greater than the maximum.
    #[error("fault `slow`: `min_ms` {min_ms} is greater than `max_ms` {max_ms}")]
    Bounds {
        /// The given minimum.
        min_ms: u64,
        /// The given maximum.
        max_ms: u64,
    },
    /// A number is out of range.
    #[error("fault `{kind}`: `{field}` must be between 1 and {max}")]
    Range {
        /// The kind's name.
        kind: &'static str,
        /// The field.
        field: &'static str,
        /// The largest value.
        max: u64,
    },
}

/// Maximum duration in a fault: a day. To simulate a longer outage or delay, use the fault
/// `silent`.
const FAULT_MS_MAX: u64 = 86_400_000;

impl Fault {
    /// Its kind.
    #[must_use]
    pub const fn kind(&self) -> FaultKind {
        match self {
            Self::Silent => FaultKind::Silent,
            Self::Slow { .. } => FaultKind::Slow,
            Self::WrongState { .. } => FaultKind::WrongState,
            Self::IgnoresCommands => FaultKind::IgnoresCommands,
            Self::Flapping { .. } => FaultKind::Flapping,
            Self::SessionFull => FaultKind::SessionFull,
            Self::Busy { .. } => FaultKind::Busy,
            Self::RestsAfterOff { .. } => FaultKind::RestsAfterOff,
            Self::SlowLogin { .. } => FaultKind::SlowLogin,
            Self::SlowCommands { .. } => FaultKind::SlowCommands,
            Self::Lockout { .. } => FaultKind::Lockout,
            Self::Reboot { .. } => FaultKind::Reboot,
            Self::Loss { .. } => FaultKind::Loss,
            Self::Garbage { .. } => FaultKind::Garbage,
            Self::ResetMidBody { .. } => FaultKind::ResetMidBody,
            Self::ChangedCertificate => FaultKind::ChangedCertificate,
            Self::OldTls => FaultKind::OldTls,
            Self::InternalError { .. } => FaultKind::InternalError,
            Self::SlowMedia { .. } => FaultKind::SlowMedia,
            Self::OneRequest => FaultKind::OneRequest,
            Self::ClosesIdle { .. } => FaultKind::ClosesIdle,
            Self::LargeResources => FaultKind::LargeResources,
            Self::NoSerial => FaultKind::NoSerial,
            Self::ForeignDisks => FaultKind::ForeignDisks,
            Self::Update { .. } => FaultKind::Update,
            Self::OldTasks { .. } => FaultKind::OldTasks,
            Self::OtherUpdate { .. } => FaultKind::OtherUpdate,
            Self::DeadStreams => FaultKind::DeadStreams,
            Self::LostSubscriptions => FaultKind::LostSubscriptions,
            Self::EventFlood => FaultKind::EventFlood,
            Self::Broken { .. } => FaultKind::Broken,
            Self::FactoryPassword => FaultKind::FactoryPassword,
            Self::IgnoresBootDevice => FaultKind::IgnoresBootDevice,
            Self::KeepsBootDevice => FaultKind::KeepsBootDevice,
            Self::NoBoot => FaultKind::NoBoot,
        }
    }

    /// Checks that the parameters are in range.
    ///
    /// # Errors
    /// A parameter is out of range. The error names the fault kind, the field and its bounds.
    pub fn check(&self) -> Result<(), FaultError> {
        let fraction = |kind, fraction: f64| {
            if (0.0..=1.0).contains(&fraction) {
                Ok(())
            } else {
                Err(FaultError::Fraction { kind })
            }
        };
        let length = |kind, field, value: u64| {
            if (1..=FAULT_MS_MAX).contains(&value) {
                Ok(())
            } else {
                Err(FaultError::Range {
                    kind,
                    field,
                    max: FAULT_MS_MAX,
                })
            }
        };
        match *self {
            Self::Slow { min_ms, max_ms, .. } if min_ms > max_ms => {
                Err(FaultError::Bounds { min_ms, max_ms })
            }
            Self::Slow { max_ms, .. } => length("slow", "max_ms", max_ms),
            Self::Flapping { period_ms } => length("flapping", "period_ms", period_ms),
            Self::RestsAfterOff { for_ms } => length("rests-after-off", "for_ms", for_ms),
            Self::SlowLogin { for_ms } => length("slow-login", "for_ms", for_ms),
            Self::SlowCommands { for_ms, .. } => length("slow-commands", "for_ms", for_ms),
            Self::Reboot { for_ms } => length("reboot", "for_ms", for_ms),
            Self::Lockout { after: 0, .. } => Err(FaultError::Range {
                kind: "lockout",
                field: "after",
                max: u64::from(u32::MAX),
            }),
            Self::Lockout { for_ms, .. } => length("lockout", "for_ms", for_ms),
            Self::Loss { fraction: p } => fraction("loss", p),
            Self::Garbage { fraction: p } => fraction("garbage", p),
            Self::ResetMidBody { fraction: p } => fraction("reset-mid-body", p),
            Self::InternalError { fraction: p } => fraction("internal-error", p),
            Self::SlowMedia { for_ms } => length("slow-media", "for_ms", for_ms),
            Self::ClosesIdle { after_ms } => length("closes-idle", "after_ms", after_ms),
            Self::OtherUpdate { for_ms } => length("other-update", "for_ms", for_ms),
            Self::Silent
            | Self::WrongState { .. }
            | Self::IgnoresCommands
            | Self::SessionFull
            | Self::Busy { .. }
            | Self::ChangedCertificate
            | Self::OldTls
            | Self::ForeignDisks
            | Self::Update { .. }
            | Self::OldTasks { .. }
            | Self::OneRequest
            | Self::LargeResources
            | Self::DeadStreams
            | Self::LostSubscriptions
            | Self::EventFlood
            | Self::Broken { .. }
            | Self::FactoryPassword
            | Self::IgnoresBootDevice
            | Self::KeepsBootDevice
            | Self::NoBoot
            | Self::NoSerial => Ok(()),
        }
    }
}
