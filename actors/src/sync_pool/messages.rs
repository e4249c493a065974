//! The messages that the sync pool (the actor that schedules all calls to BMCs) receives and sends.

use actix::{Message, Recipient};
use baton_engine::login::{self, Permit};
use baton_engine::pool::{Job, PoolStats, Report};
use baton_model::driver::BmcTarget;
use baton_model::endpoint::{BlockPrefix, BmcKey, Endpoint};
use baton_model::ids::NodeId;
use baton_model::machine::BmcError;
use baton_model::node::record::NodeRecord;
use baton_model::settings::PoolSettings;
use tokio::sync::oneshot;

// --- Submit --------------------------------------------------------------------------------------

/// Submits one call to a BMC. Exactly one [`BmcReport`] follows, unless the caller's mailbox is
/// closed.
#[derive(Debug, Message)]
#[rtype(result = "()")]
pub struct Submit {
    /// The call, its node, its priority and its deadline.
    pub job: Job,
    /// How to reach the BMC.
    pub target: BmcTarget,
    /// The recipient of the report. Must be a freshly created `Recipient`: actix lets each
    /// `Recipient` send one message beyond the mailbox capacity, so the report arrives even if the
    /// mailbox is full.
    pub reply_to: Recipient<BmcReport>,
}

/// The result of one submitted job.
#[derive(Clone, Debug, PartialEq, Eq, Message)]
#[rtype(result = "()")]
pub struct BmcReport(pub Report);

// --- Probe ---------------------------------------------------------------------------------------

/// Like [`Submit`], for a node that another conductor manages. Such a node has no actor here, so
/// the report goes to a channel.
#[derive(Debug, Message)]
#[rtype(result = "()")]
pub struct Probe {
    /// The call, its node, its priority and its deadline.
    pub job: Job,
    /// How to reach the BMC.
    pub target: BmcTarget,
    /// The channel for the report.
    pub reply_to: oneshot::Sender<Report>,
}

// --- Forget --------------------------------------------------------------------------------------

/// Tells the pool that a node no longer uses a BMC, because the node was deleted, was handed over,
/// or has another BMC now. The node's queued jobs are refused, and the pool's state for the BMC is
/// dropped.
#[derive(Clone, Debug, PartialEq, Eq, Message)]
#[rtype(result = "()")]
pub struct Forget {
    /// The BMC.
    pub bmc: BmcKey,
    /// The node that no longer uses the BMC.
    pub node: NodeId,
    /// The target whose cached BMC session is closed.
    pub target: BmcTarget,
}

// --- CredentialsChanged --------------------------------------------------------------------------

/// A node has other credentials, or retries refused ones. Its next job may log in with them, also
/// if the circuit breaker is open. Its queued jobs get these credentials.
#[derive(Clone, Debug, PartialEq, Eq, Message)]
#[rtype(result = "()")]
pub struct CredentialsChanged {
    /// The BMC.
    pub bmc: BmcKey,
    /// The node.
    pub node: NodeId,
    /// How the BMC is reached from now on.
    pub new: BmcTarget,
    /// The old target, whose cached BMC session is closed; `None` if it is not known.
    pub old: Option<BmcTarget>,
}

// --- BlockLogin ----------------------------------------------------------------------------------

/// Reports that, according to the node record, the BMC has refused a login. The login was attempted
/// by another conductor, or by this conductor before it last registered with the cluster. The pool
/// backs off as if its own login had been refused.
#[derive(Clone, Debug, PartialEq, Eq, Message)]
#[rtype(result = "()")]
pub struct BlockLogin {
    /// The node.
    pub node: NodeId,
    /// The BMC of the node.
    pub endpoint: Endpoint,
    /// The refusal.
    pub refusal: BmcError,
    /// The login that was refused.
    pub permit: Permit,
}

impl BlockLogin {
    /// Returns the message for a node whose record has a refused login, or `None`.
    #[must_use]
    pub fn of(record: &NodeRecord, prefix: BlockPrefix) -> Option<Self> {
        let refused = record.login_refused.as_ref()?;
        let target = login::target(record, record.uses_previous_password()).ok()?;
        Some(Self {
            node: record.id,
            endpoint: Endpoint::of(record.id, &target, prefix),
            refusal: BmcError::from(&**refused),
            permit: Permit {
                reason: record.login_reason,
                ..Permit::of(record, &target)
            },
        })
    }
}

// --- GetStats ------------------------------------------------------------------------------------

/// Requests the statistics of the pool. This iterates over all BMCs, so it is for operators and
/// metrics scrapers, not for every request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Message)]
#[rtype(result = "PoolStats")]
pub struct GetStats;

// --- Configure -----------------------------------------------------------------------------------

/// New pool settings, after a reload of the configuration.
#[derive(Clone, Debug, PartialEq, Eq, Message)]
#[rtype(result = "()")]
pub struct Configure(pub PoolSettings);
