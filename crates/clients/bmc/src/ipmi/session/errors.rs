//! Converts the status codes and completion codes of a BMC into errors of IPMI operations, with
//! messages for operators.

use super::job::Job;
use crate::ipmi::wire::code::{CompletionCode, RmcpStatus};
use baton_model::driver::ipmi::IpmiTarget;
use baton_model::machine::{BmcError, Delivery, Silence};
use std::fmt::Display;
use std::time::Duration;

/// The message that `ipmitool` prints when the HMAC in RAKP 2 does not match the configured
/// password. baton uses the same message because operators are familiar with it.
pub(super) const RAKP2_HMAC: &str = "RAKP 2 HMAC is invalid";
/// The message for a wrong check value in RAKP 4. The password has already been accepted at that
/// point, so the likely cause is a wrong BMC key (K_G).
pub(super) const RAKP4_CHECK: &str =
    "RAKP 4 message has invalid integrity check value; is ipmi_hex_kg_key right?";

/// Makes [`BmcError`]s for one target.
#[derive(Clone, Copy)]
pub(crate) struct ErrorBuilder<'a> {
    pub(crate) target: &'a IpmiTarget,
    pub(crate) operation: &'static str,
}

impl<'a> ErrorBuilder<'a> {
    pub(crate) const fn new(target: &'a IpmiTarget, job: Job) -> Self {
        Self {
            target,
            operation: job.operation(),
        }
    }

    /// Names the BMC for error messages: `address:port`, with brackets around an IPv6 address. With
    /// IPMI bridging, the bridged controller is appended.
    pub(crate) fn bmc(&self) -> Box<str> {
        let IpmiTarget { address, port, .. } = self.target;
        let behind = self
            .target
            .bridge
            .map(|bridge| format!(" ({bridge})"))
            .unwrap_or_default();
        if address.contains(':') {
            format!("[{address}]:{port}{behind}").into()
        } else {
            format!("{address}:{port}{behind}").into()
        }
    }

    pub(crate) fn silent(&self, within: Duration, attempts: u32, cause: Silence) -> BmcError {
        BmcError::Silent {
            bmc: self.bmc(),
            operation: self.operation,
            within,
            attempts,
            cause,
            delivery: Delivery::Unknown,
        }
    }

    pub(crate) fn session_over(&self) -> BmcError {
        BmcError::SessionOver {
            bmc: self.bmc(),
            operation: self.operation,
        }
    }

    pub(crate) fn unreachable(&self, reason: impl Display) -> BmcError {
        BmcError::Unreachable {
            bmc: self.bmc(),
            reason: reason.to_string().into(),
            delivery: Delivery::Unknown,
        }
    }

    pub(crate) fn refused(&self, reason: impl Display) -> BmcError {
        BmcError::Refused {
            bmc: self.bmc(),
            username: self.target.username.clone(),
            reason: reason.to_string().into(),
        }
    }

    pub(crate) fn busy(&self, reason: impl Display) -> BmcError {
        BmcError::Busy {
            bmc: self.bmc(),
            reason: reason.to_string().into(),
            retry_after: None,
        }
    }

    pub(crate) fn client_busy(&self, reason: impl Display) -> BmcError {
        BmcError::ClientBusy {
            bmc: self.bmc(),
            reason: reason.to_string().into(),
        }
    }

    pub(crate) fn garbled(&self, reason: impl Display) -> BmcError {
        BmcError::Garbled {
            bmc: self.bmc(),
            operation: self.operation,
            reason: reason.to_string().into(),
            delivery: Delivery::Unknown,
        }
    }

    pub(crate) fn declined(&self, reason: impl Display) -> BmcError {
        BmcError::Declined {
            bmc: self.bmc(),
            operation: self.operation,
            reason: reason.to_string().into(),
        }
    }

    pub(crate) fn unsupported(&self, reason: impl Display) -> BmcError {
        BmcError::Unsupported {
            bmc: self.bmc(),
            operation: self.operation,
            reason: reason.to_string().into(),
        }
    }

    pub(crate) fn misconfigured(&self, reason: impl Display) -> BmcError {
        BmcError::Misconfigured {
            bmc: self.bmc(),
            reason: reason.to_string().into(),
        }
    }

    /// Converts the error `status` of a handshake response. `message` is the name of that response,
    /// such as "RAKP 4".
    pub(super) fn status(&self, message: &'static str, status: RmcpStatus) -> BmcError {
        let reason = format!("Error in {message} message : {status}");
        match status {
            RmcpStatus::NO_RESOURCES if self.target.cipher_suite.is_some() => self.busy(format!(
                "{reason}; if that lasts, remove ipmi_cipher_suite, because some BMCs refuse a suite so"
            )),
            RmcpStatus::NO_RESOURCES
            | RmcpStatus::NO_RESOURCES_FOR_ROLE
            // The BMC has dropped the half-open session, because it is restarting or has too many
            // sessions.
            | RmcpStatus::INVALID_SESSION_ID
            | RmcpStatus::INACTIVE_SESSION_ID => self.busy(reason),
            RmcpStatus::UNAUTHORIZED_NAME
            | RmcpStatus::UNAUTHORIZED_ROLE
            | RmcpStatus::UNAUTHORIZED_GUID
            | RmcpStatus::INVALID_CHECK_VALUE
            | RmcpStatus::INVALID_NAME_LENGTH => self.refused(reason),
            RmcpStatus::INVALID_ROLE => self.misconfigured(format!(
                "{reason}; lower ipmi_priv_level or give the user more rights"
            )),
            other if other.is_cipher_refusal() => match self.target.cipher_suite {
                Some(_) => self.misconfigured(format!(
                    "{reason}; remove ipmi_cipher_suite to let baton choose"
                )),
                None => self.misconfigured(format!(
                    "{reason}; the BMC offers neither cipher suite 17 nor 3"
                )),
            },
            _ => self.declined(reason),
        }
    }

    /// Converts a completion code other than success.
    pub(super) fn code(&self, code: CompletionCode) -> BmcError {
        match code {
            busy if busy.is_busy() => self.busy(busy),
            CompletionCode::INVALID_COMMAND
            | CompletionCode::INVALID_LUN
            | CompletionCode::INVALID_FIELD
            | CompletionCode::OUT_OF_RANGE => self.unsupported(code),
            CompletionCode::INSUFFICIENT_PRIVILEGE => self.declined(format!(
                "{code}; the session has level {}",
                privilege_name(self.target)
            )),
            _ => self.declined(code),
        }
    }

    /// Converts a failure of Set Session Privilege Level. If the BMC is not busy, the failure means
    /// that the node's `ipmi_priv_level` is higher than the BMC account is allowed to use (§22.18:
    /// 80h, 81h).
    pub(super) fn privilege(&self, code: CompletionCode) -> BmcError {
        if code.is_busy() {
            return self.busy(code);
        }
        self.misconfigured(format!(
            "user `{}` may not have privilege level {} ({code}); lower ipmi_priv_level or give the \
             user more rights",
            self.target.username,
            privilege_name(self.target)
        ))
    }
}

fn privilege_name(target: &IpmiTarget) -> &'static str {
    use baton_model::driver::ipmi::Privilege;
    match target.privilege {
        Privilege::Callback => "CALLBACK",
        Privilege::User => "USER",
        Privilege::Operator => "OPERATOR",
        Privilege::Administrator => "ADMINISTRATOR",
    }
}
