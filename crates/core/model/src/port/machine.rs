//! The trait for calls to BMCs. The sync pool, which schedules all BMC calls, uses it; `baton-bmc`
//! and the simulations implement it.
//!
//! The deploy agent has its own trait, in [`agent`](super::agent).

use super::BoxFuture;
use super::console::Terminal;
use crate::driver::BmcTarget;
use crate::driver::console::ConsoleTarget;
use crate::machine::{BmcError, Call, CallResponse, DiscardCounts};
use std::net::{IpAddr, TcpStream};
use std::time::Duration;

/// How long a client waits for the response to a login, whatever is left of the call. A refusal
/// that is not seen is not counted, so the password would be sent until the account is locked.
/// OpenBMC delays a refusal by about 2 s, and this leaves room for a BMC five times as slow.
pub const LOGIN_WAIT: Duration = Duration::from_secs(15);

/// What an IPMI or Redfish service shows without a login.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Service {
    /// False for a web server that demands a login even for the Redfish service root, and so
    /// might not have Redfish at all.
    pub is_confirmed: bool,
    /// Its TLS certificate.
    pub certificate: Option<Certificate>,
    /// Whether a wrong password would be refused twice: for a Redfish session, and then for the
    /// basic authentication to which `redfish_auth_type` `auto` falls back.
    pub tries_two_logins: bool,
}

/// The TLS certificate of a BMC.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Certificate {
    /// Its SHA-256, in lower-case hexadecimal digits.
    pub sha256: String,
    /// Its subject, as one printable line.
    pub subject: String,
    /// Whether the settings of the target accept it.
    pub is_trusted: bool,
}

/// An open stream of events from a BMC. Dropping it closes it.
pub trait EventStream: Send {
    /// Waits for one or more events. Fails with the reason when the stream has ended.
    fn next(&mut self) -> BoxFuture<'_, Result<(), Box<str>>>;
}

/// A running recording of the requests to one BMC. Dropping it ends it.
pub trait Recording: Send + Sync {
    /// Returns each [`Exchange`](crate::transcript::Exchange) as JSON without baton's secrets, and
    /// whether there was room for all of them.
    fn finish(self: Box<Self>) -> (Vec<serde_json::Value>, bool);
}

/// Access to all machines. Implementations keep a bounded number of BMC sessions and connections
/// open for reuse, for a bounded time. One call never talks to a BMC over several connections or
/// sessions at once.
pub trait Machines: Send + Sync {
    /// Makes one call. It ends within `budget`, including all retransmissions, handshakes and
    /// re-logins, or up to [`LOGIN_WAIT`] later; dropping the future abandons it.
    ///
    /// A command is sent only in the BMC session that [`Call::Send`] names.
    /// [`BmcError::SessionOver`] means that this BMC session is known to have ended and that the
    /// command had no effect.
    fn call<'a>(
        &'a self,
        target: &'a BmcTarget,
        call: &'a Call,
        budget: Duration,
    ) -> BoxFuture<'a, Result<CallResponse, BmcError>>;

    /// Whether a machine that [`Call::ReadPower`] has just reported as off may still have power.
    /// This can take a request, and ends within `budget`.
    fn may_have_power<'a>(
        &'a self,
        _target: &'a BmcTarget,
        _budget: Duration,
    ) -> BoxFuture<'a, bool> {
        Box::pin(async { false })
    }

    /// Returns the addresses of the BMC; none if its name cannot be resolved within a few seconds.
    fn addresses<'a>(&'a self, target: &'a BmcTarget) -> BoxFuture<'a, Vec<IpAddr>> {
        Box::pin(async { Vec::from_iter(target.ip()) })
    }

    /// Returns how many datagrams were discarded since the start.
    fn discarded(&self) -> DiscardCounts {
        DiscardCounts::default()
    }

    /// Checks within `budget` that the BMC responds to the protocol of `target`. Sends neither a
    /// user name nor a password.
    fn detect<'a>(
        &'a self,
        _target: &'a BmcTarget,
        _budget: Duration,
    ) -> BoxFuture<'a, Result<Service, BmcError>> {
        Box::pin(async {
            Err(BmcError::Unsupported {
                bmc: "simulation".into(),
                operation: "detect the protocol",
                reason: "it has no network".into(),
            })
        })
    }

    /// Keeps the serial console of the machine connected to a terminal until the future is dropped.
    /// The future ends by itself if the BMC has no console, or refuses the login. For a graphical
    /// console, it only looks up the URL of the BMC's viewer.
    fn console<'a>(&'a self, _: &'a ConsoleTarget, _: &'a dyn Terminal) -> BoxFuture<'a, ()> {
        Box::pin(async {})
    }

    /// Connects a VNC client to the screen of the machine until either side disconnects. The client
    /// needs no password.
    fn vnc<'a>(
        &'a self,
        _: &'a ConsoleTarget,
        _client: TcpStream,
    ) -> BoxFuture<'a, Result<(), BmcError>> {
        Box::pin(async { Ok(()) })
    }

    /// Opens the event stream whose path [`Call::WatchEvents`] has returned, in the open BMC
    /// session. Never logs in.
    fn events<'a>(
        &'a self,
        _: &'a BmcTarget,
        _path: &'a str,
    ) -> BoxFuture<'a, Result<Box<dyn EventStream>, Box<str>>> {
        Box::pin(async { Err("the BMC has no event stream".into()) })
    }

    /// Begins to record the requests to this BMC, if this implementation can.
    fn record(&self, _: &BmcTarget) -> Option<Box<dyn Recording>> {
        None
    }

    /// Logs in as another conductor would, and ends that session from this conductor's own, as in
    /// a takeover. Returns whether it has really ended, or `None` if there are no sessions. Each of
    /// the three calls gets `budget`.
    fn end_second_session<'a>(
        &'a self,
        _: &'a BmcTarget,
        _budget: Duration,
    ) -> BoxFuture<'a, Result<Option<bool>, BmcError>> {
        Box::pin(async { Ok(None) })
    }

    /// Ends baton's event subscription and the open session with this BMC, if there are any, and
    /// drops the cached data about it.
    fn forget<'a>(&'a self, target: &'a BmcTarget) -> BoxFuture<'a, ()>;

    /// Logs out of every BMC session within `budget`, for a graceful shutdown of the conductor.
    fn close<'a>(&'a self, budget: Duration) -> BoxFuture<'a, ()>;
}
