//! The errors of BMC calls.

use super::{BmcSession, BootDevice, Discard};
use std::time::Duration;

/// How the caller should react to an error; see [`BmcError::class`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ErrorClass {
    /// May go away by itself; retry later.
    Transient,
    /// Somebody has to act (credentials, address, certificate); retrying makes it worse.
    NeedsOperator,
    /// The BMC understood the request and declined it; repeating the request is pointless.
    Declined,
}

/// What is known about the command of a failed call; see [`BmcError::delivery`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Delivery {
    /// The command has not left the conductor.
    NotSent,
    /// The BMC has responded that it does not carry the command out.
    Rejected,
    /// The BMC may have carried the command out.
    Unknown,
}

/// What is known about a missing response. The text continues the message of [`BmcError::Silent`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, thiserror::Error)]
pub enum Silence {
    /// Nothing has arrived.
    #[default]
    #[error("; check the network to the BMC, and reset the BMC if it hangs")]
    Total,
    /// The client knows of no earlier IPMI session. Operators search for the words of `ipmitool`.
    #[error(
        ". Unable to establish LAN session; check the address, and that IPMI over LAN is enabled in the BMC"
    )]
    FirstIpmiLogin,
    /// The number of datagrams that the call has discarded, and the reason for the last one.
    #[error(
        "; baton discarded {0} of its datagrams, the last because it {1}. If a reset of the BMC does not help, report this with `baton qualify --record`"
    )]
    Discarded(u32, Discard),
}

/// Why a BMC call failed. The messages end up in the node's `last_error`, so they name the BMC, the
/// attempted operation and any limit that was exceeded.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BmcError {
    /// No response within the timeout.
    #[error("BMC {bmc} did not respond to `{operation}` within {} ms ({attempts} attempts){cause}", within.as_millis())]
    Silent {
        /// Address and port.
        bmc: Box<str>,
        /// What was attempted.
        operation: &'static str,
        /// The total timeout of all attempts.
        within: Duration,
        /// Datagrams or connections tried.
        attempts: u32,
        /// What else is known.
        cause: Silence,
        /// Whether the command was sent.
        delivery: Delivery,
    },
    /// The connection could not be made, or was closed without a response.
    #[error("BMC {bmc} is unreachable: {reason}; check its address and the network")]
    Unreachable {
        /// Address and port.
        bmc: Box<str>,
        /// The error message of the operating system.
        reason: Box<str>,
        /// Whether the command was sent.
        delivery: Delivery,
    },
    /// The BMC refused the credentials. baton then stops logging in to this BMC for a while, so
    /// that the account is not locked.
    #[error("BMC {bmc} refused user `{username}` ({reason})")]
    Refused {
        /// Address and port.
        bmc: Box<str>,
        /// The user name that was tried.
        username: Box<str>,
        /// The protocol's error message, such as `RAKP 2 HMAC is invalid` or `HTTP 401`.
        reason: Box<str>,
    },
    /// The BMC has accepted a factory or expired password, and allows nothing but its change.
    #[error("BMC {bmc} demands a new password; `baton password rotate` gives it one")]
    PasswordChangeRequired {
        /// Address and port.
        bmc: Box<str>,
        /// The path of the Redfish resource that takes the password, if it is known.
        account: Option<Box<str>>,
        /// The BMC session in which the password can be changed.
        session: BmcSession,
    },
    /// The BMC has no free session, asks the client to retry later, or shows that it is not ready.
    #[error("BMC {bmc} is busy: {reason}")]
    Busy {
        /// Address and port.
        bmc: Box<str>,
        /// The protocol's error message, such as `insufficient resources for session`.
        reason: Box<str>,
        /// The delay before a retry, if the BMC sent one (`Retry-After`).
        retry_after: Option<Duration>,
    },
    /// A limit of baton's own client stops the call. That says nothing about the BMC.
    #[error("the call to BMC {bmc} has to wait: {reason}")]
    ClientBusy {
        /// Address and port.
        bmc: Box<str>,
        /// The limit.
        reason: Box<str>,
    },
    /// The TLS handshake failed or the certificate was not accepted.
    #[error("BMC {bmc} failed the TLS check: {reason}")]
    Tls {
        /// Address and port.
        bmc: Box<str>,
        /// The error message of rustls.
        reason: Box<str>,
    },
    /// The response is malformed.
    #[error("invalid response of BMC {bmc} to `{operation}`: {reason}")]
    Garbled {
        /// Address and port.
        bmc: Box<str>,
        /// What was attempted.
        operation: &'static str,
        /// What is wrong with the response.
        reason: Box<str>,
        /// Whether the command was sent.
        delivery: Delivery,
    },
    /// The BMC declined the command.
    #[error("BMC {bmc} rejected `{operation}`: {reason}")]
    Declined {
        /// Address and port.
        bmc: Box<str>,
        /// What was attempted.
        operation: &'static str,
        /// Completion code or HTTP status with its message.
        reason: Box<str>,
    },
    /// The BMC or protocol has no such operation.
    #[error("BMC {bmc} does not support `{operation}`: {reason}")]
    Unsupported {
        /// Address and port.
        bmc: Box<str>,
        /// What was attempted.
        operation: &'static str,
        /// The reason, with the allowed values.
        reason: Box<str>,
    },
    /// The BMC session in which the command had to be sent has ended; the command had no effect.
    #[error("`{operation}` was not sent to BMC {bmc}: the BMC session has ended")]
    SessionOver {
        /// Address and port.
        bmc: Box<str>,
        /// What was attempted.
        operation: &'static str,
    },
    /// The machine of the BMC does not have the UUID that is stored for the node. Nothing was sent.
    #[error(
        "BMC {bmc} belongs to another machine, with the UUID {found}; correct its address, or after a change of the mainboard {remedy}"
    )]
    OtherMachine {
        /// Address or name.
        bmc: Box<str>,
        /// The UUID of its machine.
        found: Box<str>,
        /// How an operator accepts that machine.
        remedy: Box<str>,
    },
    /// The BMC has accepted a boot device, and then reported another one. It may still use it.
    #[error("BMC {bmc} has accepted the boot device {device}, but does not show it")]
    BootDeviceNotShown {
        /// Address or name.
        bmc: Box<str>,
        /// The accepted device.
        device: BootDevice,
    },
    /// The configured host or resource does not exist.
    #[error("BMC {bmc} cannot be used as configured: {reason}")]
    Misconfigured {
        /// Address and port.
        bmc: Box<str>,
        /// Describes the invalid setting, and which key to change.
        reason: Box<str>,
    },
}

impl BmcError {
    /// Returns the class, which decides whether the call is retried and who is notified.
    #[must_use]
    pub const fn class(&self) -> ErrorClass {
        match self {
            Self::Silent { .. }
            | Self::Unreachable { .. }
            | Self::Busy { .. }
            | Self::ClientBusy { .. }
            | Self::Garbled { .. }
            | Self::SessionOver { .. } => ErrorClass::Transient,
            Self::Refused { .. } | Self::Tls { .. } | Self::Misconfigured { .. } => {
                ErrorClass::NeedsOperator
            }
            Self::Declined { .. }
            | Self::Unsupported { .. }
            | Self::OtherMachine { .. }
            | Self::BootDeviceNotShown { .. }
            | Self::PasswordChangeRequired { .. } => ErrorClass::Declined,
        }
    }

    /// Returns whether the command of the failed call can have had an effect.
    #[must_use]
    pub const fn delivery(&self) -> Delivery {
        match self {
            Self::Silent { delivery, .. }
            | Self::Unreachable { delivery, .. }
            | Self::Garbled { delivery, .. } => *delivery,
            Self::ClientBusy { .. } | Self::Tls { .. } | Self::OtherMachine { .. } => {
                Delivery::NotSent
            }
            Self::Refused { .. }
            | Self::PasswordChangeRequired { .. }
            | Self::Busy { .. }
            | Self::Declined { .. }
            | Self::Unsupported { .. }
            | Self::SessionOver { .. } => Delivery::Rejected,
            Self::BootDeviceNotShown { .. } | Self::Misconfigured { .. } => Delivery::Unknown,
        }
    }

    /// Marks the error of a call that has failed before its command, such as at the connection or
    /// at a read. Only the client that sends the command can know that.
    #[must_use]
    pub const fn not_sent(mut self) -> Self {
        if let Self::Silent { delivery, .. }
        | Self::Unreachable { delivery, .. }
        | Self::Garbled { delivery, .. } = &mut self
        {
            *delivery = Delivery::NotSent;
        }
        self
    }
}
