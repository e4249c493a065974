//! The SSH server of a simulated Redfish BMC. SSH uses the same TCP port as Redfish, so that the
//! simulator needs no additional sockets.

use super::addressing::BoundEndpoints;
use super::shared::Shared;
use crate::serial::Shell;
use russh::keys::ssh_key::private::Ed25519Keypair;
use russh::server::{Auth, ChannelOpenHandle, Config, Handler, Msg, Session, start_stream};
use russh::{Channel, ChannelId, Error, MethodKind};
use std::sync::Arc;
use tokio::net::TcpStream;

/// Stores the SSH port in each BMC. If all BMCs share one listener and are selected by URL path,
/// they have no SSH port.
pub(super) fn assign_ports(shared: &Shared) {
    for machine in 0..shared.total() {
        if !matches!(shared.redfish, BoundEndpoints::Paths { .. })
            && let Some(ordinal) = shared.counts.redfish_ordinal(machine)
            && let Some(mut bmc) = shared.bmc(machine)
        {
            bmc.core.ssh_port = shared.redfish.of(ordinal).map(|at| at.port());
        }
    }
}

/// Whether the first byte from the client is the `S` of `SSH-`. Neither TLS nor an HTTP method of
/// Redfish begins with that byte.
pub(super) async fn is_ssh_client(stream: &TcpStream) -> bool {
    let mut first = [0];
    stream.peek(&mut first).await.is_ok() && first == *b"S"
}

pub(super) async fn serve(
    shared: Arc<Shared>,
    machine: u32,
    stream: TcpStream,
) -> Result<(), Error> {
    let mut config = Config::default();
    config.keys = vec![Ed25519Keypair::from_seed(&[1; 32]).into()];
    config.methods = [MethodKind::Password].as_slice().into();
    config.auth_rejection_time = std::time::Duration::ZERO;
    config.inactivity_timeout = None;
    let shell = Shell::of(
        shared
            .bmc(machine)
            .map_or("", |bmc| bmc.core.personality.file),
    );
    let handler = SshConnection {
        shared,
        machine,
        shell,
        is_one_command: false,
    };
    start_stream(Arc::new(config), stream, handler)
        .await?
        .1
        .await
}

struct SshConnection {
    shared: Arc<Shared>,
    machine: u32,
    shell: Shell,
    is_one_command: bool,
}

impl Handler for SshConnection {
    type Error = Error;

    async fn auth_password(&mut self, user: &str, password: &str) -> Result<Auth, Error> {
        let mut bmc = self.shared.bmc(self.machine).ok_or(Error::Disconnect)?;
        let (core, now) = (&mut bmc.core, self.shared.now());
        if core.admits(now)
            && core
                .account(user)
                .is_some_and(|account| **account.password.expose() == *password)
        {
            core.good_login();
            return Ok(Auth::Accept);
        }
        core.bad_login(now);
        Ok(Auth::reject())
    }

    async fn channel_open_session(
        &mut self,
        _: Channel<Msg>,
        reply: ChannelOpenHandle,
        _: &mut Session,
    ) -> Result<(), Error> {
        reply.accept().await;
        Ok(())
    }

    async fn shell_request(
        &mut self,
        channel: ChannelId,
        session: &mut Session,
    ) -> Result<(), Error> {
        session.channel_success(channel)?;
        session.data(channel, self.shell.prompt.as_bytes())
    }

    async fn exec_request(
        &mut self,
        channel: ChannelId,
        command: &[u8],
        session: &mut Session,
    ) -> Result<(), Error> {
        self.is_one_command = true;
        let printed = self.shell.run(command);
        if !self.shell.in_console {
            return session.channel_failure(channel);
        }
        session.channel_success(channel)?;
        session.data(channel, printed)
    }

    async fn data(
        &mut self,
        channel: ChannelId,
        keys: &[u8],
        session: &mut Session,
    ) -> Result<(), Error> {
        let mut printed = Vec::new();
        for key in keys {
            printed.extend_from_slice(self.shell.press(key));
            if self.is_one_command && !self.shell.in_console {
                return Err(Error::Disconnect);
            }
        }
        if std::mem::take(&mut self.shell.wants_power)
            && let Some(mut bmc) = self.shared.bmc(self.machine)
        {
            bmc.force_power(self.shared.now(), true);
        }
        session.data(channel, printed)
    }
}
