//! Errors of requests to an agent, with messages that an operator can act on.

use baton_model::ids::NodeId;

/// A request to the agent that got no usable response.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("node {node}: `{attempted}` at the agent {address}: {trouble}")]
pub struct AgentError {
    /// The node whose agent was called.
    pub node: NodeId,
    /// The URL from the agent's heartbeat.
    pub address: Box<str>,
    /// The command that was attempted, including the name of its step, if any.
    pub attempted: Box<str>,
    /// The cause of the failure.
    pub trouble: AgentErrorKind,
}

impl AgentError {
    /// Whether the command was not started because the agent is running an earlier one.
    #[must_use]
    pub const fn is_busy(&self) -> bool {
        matches!(self.trouble, AgentErrorKind::Busy(_))
    }

    /// Whether the response was lost, so that it is unknown if the agent has started the command.
    /// The agent's list of commands shows whether it has.
    #[must_use]
    pub const fn is_unsure(&self) -> bool {
        matches!(self.trouble, AgentErrorKind::Lost { .. })
    }
}

/// The cause of a failed request to the agent.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum AgentErrorKind {
    /// The URL from the heartbeat is not usable.
    #[error("the agent's heartbeat named an address that is no http or https URL with a host")]
    Address,
    /// The heartbeat contained no usable certificate for an https URL.
    #[error(
        "the agent's heartbeat brought no certificate for its https address; leave the agent's automatic TLS on \
         (`enable_auto_tls`), or have it send the certificate that it was given"
    )]
    NoCertificate,
    /// No connection could be opened.
    #[error(
        "no connection in {attempts} attempts ({reason}); check that the machine is on and that this conductor reaches that \
         address and port"
    )]
    Unreachable {
        /// Number of connection attempts.
        attempts: u32,
        /// The system's error message for the last attempt.
        reason: Box<str>,
    },
    /// The agent's certificate differs from the one in its heartbeat.
    #[error(
        "it shows another TLS certificate than its heartbeat brought: the agent was started again, or another machine has its \
         address; its next heartbeat tells"
    )]
    CertificateMismatch,
    /// The TLS handshake failed.
    #[error(
        "no TLS 1.3 connection ({0}); the agent's `tls_certificate_curve` must be p256 or p384, and its `tls_min_version` at \
         most 1.3"
    )]
    Tls(Box<str>),
    /// The request was sent, but no complete response arrived.
    #[error("{reason}; the agent may have started it, which its list of commands tells")]
    Lost {
        /// Why the response is missing.
        reason: Box<str>,
    },
    /// The agent is running another command.
    #[error("it is busy ({0}); the command was not started")]
    Busy(Box<str>),
    /// The agent rejected the token.
    #[error(
        "it refused the agent token: the ramdisk was started again without baton; power the machine off, so that the next boot \
         gets a new one"
    )]
    TokenRefused,
    /// The agent rejected the command or its parameters.
    #[error(
        "it refused the command with HTTP {status} ({words}); check that the ramdisk has a current ironic-python-agent"
    )]
    Refused {
        /// The HTTP status.
        status: u16,
        /// The agent's error message.
        words: Box<str>,
    },
    /// The response cannot be parsed.
    #[error("its answer cannot be used: {0}")]
    Garbled(Box<str>),
}
