//! The machine port: calls to BMCs. The sync pool calls it; `baton-bmc` and the simulations
//! implement it.
//!
//! The deploy agent has a port of its own, [`agent`](super::agent).

use super::BoxFuture;
use super::console::Terminal;
use crate::driver::BmcTarget;
use crate::driver::console::ConsoleTarget;
use crate::machine::{BmcError, Call, CallResponse};
use std::net::TcpStream;
use std::time::Duration;

/// Access to all machines. Implementations keep sessions and connections warm per target (a bounded
/// number, for a bounded time) and never run more than one conversation with a BMC for one call.
pub trait Machines: Send + Sync {
    /// Makes one call. It ends within `budget`, including all retransmissions, handshakes and
    /// re-logins; dropping the future abandons it.
    ///
    /// A command is sent only in the session that [`Call::Send`] names. [`BmcError::SessionOver`]
    /// means that the session is known to have ended and that the command had no effect.
    fn call<'a>(
        &'a self,
        target: &'a BmcTarget,
        call: &'a Call,
        budget: Duration,
    ) -> BoxFuture<'a, Result<CallResponse, BmcError>>;

    /// Keeps the serial console of the machine connected to a terminal until the future is dropped.
    /// It ends if the BMC has no console, or refuses the login. Of a graphical console, it only
    /// finds the viewer.
    fn console<'a>(&'a self, _: &'a ConsoleTarget, _: &'a dyn Terminal) -> BoxFuture<'a, ()> {
        Box::pin(async {})
    }

    /// Connects a VNC client to the screen of the machine until one of them leaves. The client
    /// needs no password.
    fn vnc<'a>(
        &'a self,
        _: &'a ConsoleTarget,
        _client: TcpStream,
    ) -> BoxFuture<'a, Result<(), BmcError>> {
        Box::pin(async { Ok(()) })
    }

    /// Ends the open session with this BMC, if there is one, and drops the cached data about it.
    fn forget<'a>(&'a self, target: &'a BmcTarget) -> BoxFuture<'a, ()>;

    /// Logs out of every session within `budget`, for a graceful stop.
    fn close<'a>(&'a self, budget: Duration) -> BoxFuture<'a, ()>;
}
