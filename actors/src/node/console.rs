//! Keeps the serial console of a node actor consistent with the node record.

use super::{HandleRequest, NodeActor};
use crate::console::{Console, LoginRefused, Service};
use actix::{AsyncContext as _, Context, Handler, ResponseFuture};
use baton_engine::interface::Input;
use baton_engine::login;
use baton_model::console::{Tenancy, is_enabled};
use baton_model::driver::console::ConsoleTarget;
use baton_model::driver::ipmi;
use baton_model::endpoint::{Endpoint, MachineKey};
use baton_model::hardware::{ConsoleInterface, PowerDriver};
use baton_model::ids::RequestId;
use baton_model::node::edit::Refused;
use baton_model::node::ramdisk::Ramdisk;
use baton_model::port::console::ConsoleRequest;
use baton_model::port::node::{NodeError, NodeRequest, NodeResponse};
use baton_model::timeline::{Entry, EntryKind};

impl Handler<LoginRefused> for NodeActor {
    type Result = ();

    fn handle(&mut self, LoginRefused(reason): LoginRefused, ctx: &mut Self::Context) {
        self.handle_input(Input::ConsoleRefused(reason), ctx);
    }
}

impl NodeActor {
    /// Opens or closes the connection to the BMC's console. A BMC allows few sessions, so the
    /// connection is open only while the console is enabled or the machine boots the agent's
    /// ramdisk.
    pub(super) fn update_console(&mut self, ctx: &Context<Self>) {
        let record = self.core.record().clone();
        let enabled = is_enabled(&record) && self.is_owner();
        // Do not read the boot output during maintenance, because an operator may need the BMC's
        // console for another program.
        let boots = !record.maintenance
            && Ramdisk::is_awaited(&record)
            && (enabled || PowerDriver::of(&record) == PowerDriver::Ipmi);
        self.console
            .take_if(|console| console.is_idle() || console.tenancy != Tenancy::of(&record));
        let is_needed = enabled || boots || self.console.is_some();
        let Some(all) = self.shared.consoles.get().filter(|_| is_needed) else {
            return;
        };
        let target = self.console_target(if enabled {
            &record.interfaces.console
        } else {
            &ConsoleInterface::Ipmi
        });
        let console = self
            .console
            .get_or_insert_with(|| Box::new(Console::new(all.clone(), Tenancy::of(&record))));
        if enabled {
            let service = match &target {
                Ok(vnc @ ConsoleTarget::Graphical(_, Some(_))) => Service::Vnc(vnc.clone()),
                _ if record.interfaces.console == ConsoleInterface::Graphical => Service::Nothing,
                _ => Service::Serial(ipmi::terminal_port(&record.driver_info.to_map())),
            };
            console.enable(self.id, service);
        } else {
            console.disable();
        }
        let node = ctx.address();
        console.report_boot((boots && target.is_ok()).then_some(move |lines| {
            let entry = Entry::new(EntryKind::Console, "the machine prints", lines);
            let request = NodeRequest::Observed(entry);
            let id = RequestId("console".into());
            // A lost report is harmless, because the next lines follow soon.
            drop(node.try_send(HandleRequest { id, request }));
        }));
        let (shared, core) = (&self.shared, &self.core);
        let admit = |target: &ConsoleTarget| {
            let target = target.bmc();
            let bmc = Endpoint::of(record.id, &target, shared.prefix).bmc;
            let (now, window) = (shared.env.clock.wall(), shared.settings().login_window);
            core.admit_console(&shared.state.read(), (&target, bmc), now, window)
        };
        console.connect(
            target,
            record.login_reason,
            admit,
            ctx.address().recipient(),
        );
    }

    fn is_owner(&self) -> bool {
        self.shared.state.read().owner(self.core.record()) == Some(self.shared.lease.me())
    }

    /// Returns the BMC to connect to, or the reason why the BMC must not be contacted. The BMC is
    /// taken from the `driver_info` fields of the console interface `interface`, regardless of the
    /// node's power interface.
    fn console_target(&self, interface: &ConsoleInterface) -> Result<ConsoleTarget, String> {
        let record = self.core.record();
        if record.login_refused.is_some() {
            return Err("the BMC has refused the login; see `baton password set`".to_owned());
        }
        if record.has_other_machine() {
            return Err("the address of the BMC leads to another machine".to_owned());
        }
        let node = login::with_password(record, self.core.uses_previous_password());
        let target = ConsoleTarget::parse(&node, interface).map_err(|error| error.to_string())?;
        let state = self.shared.state.read();
        match MachineKey::of(self.id, &target.bmc())
            .and_then(|machine| state.rival(machine, self.id))
        {
            Some(_) => Err("another node has the same BMC address".to_owned()),
            None => Ok(target),
        }
    }

    pub(super) fn handle_console_request(
        &mut self,
        id: RequestId,
        request: ConsoleRequest,
        ctx: &mut Context<Self>,
    ) -> ResponseFuture<Result<NodeResponse, NodeError>> {
        self.refresh(ctx);
        self.update_console(ctx);
        let line = if is_enabled(self.core.record()) {
            let console = self.console.as_ref().filter(|_| self.is_owner());
            console
                .map(|console| console.line.clone())
                .ok_or(NodeError::NotOwner(None))
        } else {
            Err(Refused::no_console(self.id).into())
        };
        Box::pin(async move {
            line?
                .handle_request(id, request)
                .await
                .map(NodeResponse::Console)
        })
    }
}
