//! The machine port: how a machine is told and asked something. The sync pool calls it; `baton-bmc` and the simulations
//! implement it.
//!
//! A machine is reached through its BMC. What its deploy agent does has a port of its own, [`agent`](super::agent).

use super::BoxFuture;
use super::console::Terminal;
use crate::driver::BmcTarget;
use crate::driver::console::ConsoleTarget;
use crate::machine::{Answer, BmcError, Call};
use std::net::TcpStream;
use std::time::Duration;

/// Access to all machines. Implementations keep sessions and connections warm per target (a bounded number, for a bounded
/// time) and never run more than one conversation with a BMC for one call.
pub trait Machines: Send + Sync {
    /// Makes one call. It ends within `budget`, all its retransmissions, handshakes and re-logins included; dropping the
    /// future abandons it.
    ///
    /// A command leaves in the session that [`Call::Send`] names and in no other. [`BmcError::SessionOver`] says that the
    /// session is known to be over and that the command had no effect.
    fn call<'a>(
        &'a self,
        target: &'a BmcTarget,
        call: &'a Call,
        budget: Duration,
    ) -> BoxFuture<'a, Result<Answer, BmcError>>;

    /// Keeps the serial console of the machine connected to a terminal until the future is dropped. It ends if the BMC has no
    /// console, or refuses the login. Of a graphical console, it only finds the viewer.
    fn console<'a>(&'a self, _: &'a ConsoleTarget, _: &'a dyn Terminal) -> BoxFuture<'a, ()> {
        Box::pin(async {})
    }

    /// Connects a VNC client to the screen of the machine until one of them leaves. The client needs no password.
    fn vnc<'a>(
        &'a self,
        _: &'a ConsoleTarget,
        _client: TcpStream,
    ) -> BoxFuture<'a, Result<(), BmcError>> {
        Box::pin(async { Ok(()) })
    }

    /// Ends the warm session with this BMC, if there is one, and forgets what was learned about it.
    fn forget<'a>(&'a self, target: &'a BmcTarget) -> BoxFuture<'a, ()>;

    /// Ends every session, politely, within `budget`. For a graceful stop.
    fn close<'a>(&'a self, budget: Duration) -> BoxFuture<'a, ()>;
}
