//! Starts the actors whose failure must end the process.

use actix::dev::channel;
use actix::{Actor, Addr, Context};
use baton_model::port::vital::Vitals;

/// Starts `actor` on this thread. Its mailbox has the capacity `mailbox` even before the actor
/// first runs. The process exits if the actor ends.
pub(crate) fn start<A: Actor<Context = Context<A>>>(
    vitals: &Vitals,
    name: &'static str,
    mailbox: usize,
    actor: A,
) -> Addr<A> {
    let (sender, receiver) = channel::channel(mailbox);
    run(vitals, name, receiver, actor);
    Addr::new(sender)
}

/// Like `start`, for an actor whose mailbox exists already.
pub(crate) fn run<A: Actor<Context = Context<A>>>(
    vitals: &Vitals,
    name: &'static str,
    mailbox: channel::AddressReceiver<A>,
    actor: A,
) {
    let task = Context::with_receiver(mailbox).into_future(actor);
    actix_rt::spawn(vitals.keep(name, task));
}

#[cfg(test)]
pub(crate) use tests::Panic;

#[cfg(test)]
mod tests {
    use crate::conductor::ConductorActor;
    use crate::notifier::NotifierActor;
    use crate::sync_pool::SyncPoolActor;
    use actix::{Handler, Message};

    /// Makes a handler panic, to simulate a bug.
    #[derive(Clone, Copy, Debug, Message)]
    #[rtype(result = "()")]
    pub(crate) struct Panic;

    macro_rules! panics {
        ($($actor:ty),*) => {$(
            impl Handler<Panic> for $actor {
                type Result = ();

                fn handle(&mut self, _: Panic, _: &mut Self::Context) {
                    panic!("a bug that the test planted");
                }
            }
        )*};
    }

    panics!(ConductorActor, NotifierActor, SyncPoolActor);
}
