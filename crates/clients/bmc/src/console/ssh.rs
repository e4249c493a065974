//! The serial console over SSH: the connection, the host key and the login.

use super::entry::{entry, uses_shell};
use super::logins::Attempts;
use super::shell::{Failure, Shell};
use super::tcp::interactive;
use crate::reconnect::keep_connected;
use crate::redfish::RedfishClient;
use crate::redfish::console::host;
use baton_model::driver::console::SshTarget;
use baton_model::driver::redfish::VerifyCa;
use baton_model::machine::{BmcError, Delivery};
use baton_model::port::console::Terminal;
use russh::client::{self, AuthResult, Config, Handle, KeyboardInteractiveAuthResponse as Asked};
use russh::keys::{HashAlg, PublicKeyOrCertificate};
use russh::{MethodKind, kex};
use socket2::{SockRef, Socket};
use std::convert::Infallible;
use std::net::Shutdown;
use std::sync::Arc;
use std::time::Duration;
use tokio::net::TcpStream;
use tokio::time::{sleep, timeout};

/// Timeout for each of three phases: connecting, logging in, and opening the console. A slow
/// Redfish request takes about as long.
const PHASE_TIMEOUT: Duration = Duration::from_secs(30);
/// Interval for polling `Terminal::has_priority`, which says whether this conductor is allowed to
/// disconnect another user of the serial console. The interval is about the time that a conductor
/// needs to take over the nodes of a failed conductor.
const PAUSE: Duration = Duration::from_secs(1);
/// Maximum number of server messages in a keyboard-interactive login: a notice, the password
/// prompt, another notice, and the result.
const ROUNDS_MAX: usize = 4;

/// Key exchange algorithms, cheapest to compute first. The default list of the SSH library is not
/// used, because it lacks the NIST curves and prefers Diffie-Hellman groups of 8,192 bits.
const KEY_EXCHANGES: &[kex::Name] = &[
    kex::CURVE25519,
    kex::CURVE25519_PRE_RFC_8731,
    kex::ECDH_SHA2_NISTP256,
    kex::ECDH_SHA2_NISTP384,
    kex::ECDH_SHA2_NISTP521,
    kex::DH_G14_SHA256,
    kex::DH_G16_SHA512,
    kex::DH_GEX_SHA256,
    kex::EXTENSION_OPENSSH_STRICT_KEX_AS_CLIENT,
];

/// Keeps the console connected to `terminal` until the future is dropped. Returns early on an error
/// that only an operator can fix.
pub(crate) async fn console(
    redfish: &RedfishClient,
    target: &Arc<SshTarget>,
    login: Attempts<'_>,
    terminal: &dyn Terminal,
) {
    let bmc = host(&target.redfish);
    keep_connected(terminal, || {
        login.guard(bmc, async {
            let Err(error) = Box::pin(session(redfish, target, login, terminal)).await;
            Err::<(), _>(match error.downcast() {
                Ok(error) => *error,
                Err(other) => BmcError::Unreachable {
                    bmc: bmc.into(),
                    reason: format!("SSH: {other}").into(),
                    delivery: Delivery::Unknown,
                },
            })
        })
    })
    .await;
}

async fn session(
    redfish: &RedfishClient,
    target: &Arc<SshTarget>,
    login: Attempts<'_>,
    terminal: &dyn Terminal,
) -> Result<Infallible, Failure> {
    while !terminal.has_priority() {
        sleep(PAUSE).await;
    }
    let (bmc, offer) = (
        host(&target.redfish),
        redfish.consoles(&target.redfish).await?,
    );
    let unsupported = |reason: &str| BmcError::Unsupported {
        bmc: bmc.into(),
        operation: "serial console",
        reason: reason.into(),
    };
    let (port, command) =
        entry(&offer, target.port, target.command.as_deref()).map_err(unsupported)?;
    if !target.may_use_shell && uses_shell(&offer, port, command) {
        let reason = "it is opened through the shell of the BMC, so a node of a project or of Nova needs a separate BMC user \
                      for it; set redfish_ssh_username and redfish_ssh_password";
        return Err(unsupported(reason).into());
    }
    let connected = timeout(PHASE_TIMEOUT, connect(target, port)).await;
    let (mut ssh, _hangup) = connected.map_err(|_| format!("port {port} does not answer"))??;
    let logged_in = timeout(PHASE_TIMEOUT, log_in(&mut ssh, target, login)).await;
    if !logged_in.map_err(|_| "the login got no answer")?? {
        return Err(BmcError::Refused {
            bmc: bmc.into(),
            username: target.username.as_str().into(),
            reason: "SSH login with a password".into(),
        }
        .into());
    }
    login.accepted();
    let shell = timeout(PHASE_TIMEOUT, async {
        Shell::enter(
            ssh.channel_open_session().await?,
            &offer.vendor.ssh,
            command,
        )
        .await
    })
    .await;
    let shell =
        shell.map_err(|_| format!("the BMC does not respond like {}", offer.vendor.title))??;
    shell.relay(terminal).await
}

/// Shuts the socket down when dropped. The SSH library runs the connection in a separate task.
/// Without the shutdown, that task would wait forever for an unresponsive BMC.
struct Hangup(Socket);

impl Drop for Hangup {
    fn drop(&mut self) {
        drop(self.0.shutdown(Shutdown::Both));
    }
}

async fn connect(target: &Arc<SshTarget>, port: u16) -> Result<(Handle<HostKey>, Hangup), Failure> {
    let stream = TcpStream::connect((host(&target.redfish), port)).await;
    let stream = stream
        .and_then(interactive)
        .map_err(|error| format!("port {port}: {error}"))?;
    let hangup = Hangup(SockRef::from(&stream).try_clone()?);
    let mut config = Config::default();
    config.gex = client::GexParams::new(2048, 3072, 8192)?;
    config.preferred.kex = KEY_EXCHANGES.into();
    let ssh = client::connect_stream(Arc::new(config), stream, HostKey(target.clone())).await?;
    Ok((ssh, hangup))
}

struct HostKey(Arc<SshTarget>);

impl client::Handler for HostKey {
    type Error = Failure;

    async fn check_server_key(&mut self, key: &PublicKeyOrCertificate) -> Result<bool, Failure> {
        let seen = key.public_key().fingerprint(HashAlg::Sha256).to_string();
        let is_trusted = match &self.0.host_keys {
            Some(keys) => keys.split(',').any(|key| key.trim() == seen),
            None => self.0.redfish.verify_ca == VerifyCa::Off,
        };
        if is_trusted {
            return Ok(true);
        }
        Err(BmcError::Unsupported {
            bmc: host(&self.0.redfish).into(),
            operation: "serial console",
            reason: format!("its SSH host key {seen} is not in redfish_ssh_host_key; add it if it is the key of this BMC").into(),
        }.into())
    }
}

/// Logs in with only one SSH authentication method and sends the password at most once, because the
/// BMC counts each refusal towards locking the account.
async fn log_in(
    ssh: &mut Handle<HostKey>,
    target: &SshTarget,
    login: Attempts<'_>,
) -> Result<bool, Failure> {
    let (user, password) = (&*target.username, &**target.password.expose());
    let AuthResult::Failure {
        remaining_methods, ..
    } = ssh.authenticate_none(user).await?
    else {
        return Ok(true);
    };
    if remaining_methods.contains(&MethodKind::Password) {
        if !login.may_send() {
            return Ok(false);
        }
        return match ssh.authenticate_password(user, password).await? {
            // The library reports a closed connection as a failure with no remaining methods.
            AuthResult::Failure {
                remaining_methods, ..
            } if remaining_methods.is_empty() => {
                Err("the connection ended during the login".into())
            }
            result => Ok(result.success()),
        };
    }
    let mut response = ssh
        .authenticate_keyboard_interactive_start(user, None)
        .await?;
    let mut is_sent = false;
    for _ in 0..ROUNDS_MAX {
        let answers = match response {
            Asked::Success => return Ok(true),
            Asked::InfoRequest { prompts, .. } if prompts.is_empty() => Vec::new(),
            Asked::InfoRequest { prompts, .. }
                if prompts.len() == 1 && !is_sent && login.may_send() =>
            {
                vec![password.to_owned()]
            }
            Asked::InfoRequest { .. } | Asked::Failure { .. } => break,
        };
        is_sent |= !answers.is_empty();
        response = ssh
            .authenticate_keyboard_interactive_respond(answers)
            .await?;
    }
    Ok(false)
}
