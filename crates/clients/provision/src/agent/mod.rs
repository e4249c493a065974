//! The client of ironic-python-agent, which runs in a machine while the machine is deployed,
//! cleaned, inspected or rescued.
//!
//! Each call sends one command. The caller decides how often to poll and what a failure means for
//! the machine. A command that is not idempotent is never retried if the request could have reached
//! the agent. The agent's list of commands (`GET /v1/commands`) tells the caller whether the
//! request arrived.

mod command;
mod error;
#[cfg(feature = "fuzz")]
pub mod fuzz;
mod report;
mod running_steps;
mod tls;

pub use command::{Command, InstallContainer, NodeDocument, StepSecrets, WriteImage};
pub use error::{AgentError, AgentErrorKind};
pub use report::{CommandFailure, CommandReport, CommandState};
pub use running_steps::RunningSteps;

use crate::net::{self, BodyError, Duplex, Endpoint, HttpResponse, printable};
use baton_model::causes::with_causes;
use baton_model::ids::NodeId;
use baton_model::json::parse_bounded;
use baton_model::secret::Secret;
use bytes::Bytes;
use http_body_util::Full;
use hyper::header::{self, HeaderValue};
use hyper::{Method, Request, StatusCode, Uri};
use rustls::pki_types::ServerName;
use serde_json::Value;
use std::sync::Arc;
use std::time::Duration;
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;

/// Maximum size of a response without logs. The inventory of 1,000 disks has under 1 MiB.
const RESPONSE_BYTES_MAX: usize = 16 << 20;
/// Maximum size of a response with logs. An archive of a ramdisk's whole systemd journal has 0.1 to
/// 5 MiB.
const LOGS_BYTES_MAX: usize = 64 << 20;
/// Timeout for the TCP connection and the TLS handshake. Both normally take milliseconds. The
/// timeout allows for three lost packets in a row, which TCP resends after 1 + 2 + 4 = 7 s.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
/// A request gets one more second for each of these, because a config drive takes time to send:
/// 400 machines that share 1 Gbit/s get this much in a second.
const BYTES_PER_SECOND_MIN: usize = 300_000;
/// Delay before a retry. An agent whose API is just starting responds a second later.
const RETRY_PAUSE: Duration = Duration::from_secs(1);
/// Maximum number of characters of the agent's message in an error.
const MESSAGE_CHARS_MAX: usize = 500;

/// Timeout and retry settings of the client.
#[derive(Clone, Copy, Debug)]
pub struct AgentOptions {
    /// `[agent]command_timeout`: timeout for one request and its response.
    pub command_timeout: Duration,
    /// `[agent]max_command_attempts`: maximum number of attempts for a request.
    pub attempts_max: u32,
}

impl Default for AgentOptions {
    /// Returns Ironic's defaults.
    fn default() -> Self {
        Self {
            command_timeout: Duration::from_secs(60),
            attempts_max: 3,
        }
    }
}

/// An agent, as its lookup and heartbeats described it.
#[derive(Clone, Debug)]
pub struct Agent {
    /// The node in whose machine the agent runs.
    pub node: NodeId,
    /// `callback_url` of its heartbeat.
    pub url: Box<str>,
    /// `agent_verify_ca` of its heartbeat: the certificate, in PEM.
    pub certificate: Option<Box<str>>,
    /// The agent token, which authenticates baton to the agent.
    pub token: Secret<Box<str>>,
}

/// Sends requests to agents. Holds no connection and no state of any machine.
#[derive(Clone, Debug)]
pub struct AgentClient {
    options: AgentOptions,
}

/// Why one attempt failed.
enum AttemptError {
    /// The request was not sent.
    Unsent(String),
    /// The agent may have received the request.
    Lost(String),
    /// A retry would fail in the same way.
    Final(AgentErrorKind),
}

/// A request to an agent, shared by all attempts of one call.
struct AgentRequest<'a> {
    agent: &'a Agent,
    attempted: &'a str,
    method: Method,
    /// Path and query, including the token.
    path: String,
    body: Bytes,
    repeatable: bool,
    bytes_max: usize,
}

impl AgentClient {
    /// Creates a client.
    #[must_use]
    pub fn new(options: AgentOptions) -> Self {
        Self { options }
    }

    /// Sends a command to the agent. A command that fails in the agent still returns `Ok`: see
    /// [`CommandState::Failed`].
    ///
    /// # Errors
    /// No response arrived within the attempts that the options allow, or the command was not
    /// started.
    pub async fn run(&self, agent: &Agent, command: &Command) -> Result<CommandReport, AgentError> {
        let attempted = command.to_string();
        let call = AgentRequest {
            agent,
            attempted: &attempted,
            method: Method::POST,
            path: format!(
                "/v1/commands/?wait={}&agent_token={}",
                command.waits(),
                net::escape(agent.token.expose())
            ),
            body: command.body().into(),
            repeatable: command.is_repeatable(),
            bytes_max: match command {
                Command::CollectSystemLogs => LOGS_BYTES_MAX,
                _ => RESPONSE_BYTES_MAX,
            },
        };
        let response = self.call(&call).await?;
        let report = CommandReport::read(&response)
            .map_err(|reason| call.error(AgentErrorKind::Garbled(reason.into())))?;
        match &report.state {
            // Agents before 9.0 respond with 200 when they are busy.
            CommandState::Failed(failure) if means_busy(&failure.to_string()) => {
                Err(call.error(AgentErrorKind::Busy(failure.to_string().into())))
            }
            CommandState::Failed(_)
            | CommandState::Running
            | CommandState::Succeeded(_)
            | CommandState::VersionMismatch => Ok(report),
        }
    }

    /// Returns all commands that the agent has received since it started, the newest last. An empty
    /// list means that the agent has just started.
    ///
    /// # Errors
    /// No usable response arrived.
    pub async fn commands(&self, agent: &Agent) -> Result<Vec<CommandReport>, AgentError> {
        let token = net::escape(agent.token.expose());
        let call = AgentRequest {
            agent,
            attempted: "list of commands",
            method: Method::GET,
            path: format!("/v1/commands/?agent_token={token}"),
            body: Bytes::new(),
            repeatable: true,
            // The list repeats the result of each command.
            bytes_max: LOGS_BYTES_MAX,
        };
        let response = self.call(&call).await?;
        let commands = response.get("commands").and_then(Value::as_array);
        let commands = commands.ok_or("it has no list `commands`");
        let commands = commands.and_then(|all| all.iter().map(CommandReport::read).collect());
        commands.map_err(|reason| call.error(AgentErrorKind::Garbled(reason.into())))
    }

    /// Returns the command with this id (`api/app.py`, `api_get_command`).
    ///
    /// # Errors
    /// No usable response arrived, or the agent has no such command.
    pub async fn command(&self, agent: &Agent, id: &str) -> Result<CommandReport, AgentError> {
        let token = net::escape(agent.token.expose());
        let call = AgentRequest {
            agent,
            attempted: "state of a command",
            method: Method::GET,
            path: format!("/v1/commands/{}?agent_token={token}", net::escape(id)),
            body: Bytes::new(),
            repeatable: true,
            bytes_max: RESPONSE_BYTES_MAX,
        };
        let response = self.call(&call).await?;
        CommandReport::read(&response)
            .map_err(|reason| call.error(AgentErrorKind::Garbled(reason.into())))
    }

    /// Has the agent collect its logs, and also returns logs that take longer than one request.
    ///
    /// # Errors
    /// The agent has not finished them while the attempts of another command have lasted.
    pub async fn wait_for_logs(&self, agent: &Agent) -> Result<CommandReport, AgentError> {
        let error = match self.run(agent, &Command::CollectSystemLogs).await {
            Err(error) if error.is_unsure() => error,
            result => return result,
        };
        // The agent runs one command at a time (`extensions/base.py`, `execute_command`), so the
        // logs are in its list when it has responded to the next one.
        self.run(agent, &Command::Sync).await?;
        let mut newest = self.commands(agent).await?.into_iter().rev();
        let previous = newest.find(|command| &*command.name != "sync");
        previous.filter(CommandReport::is_logs).ok_or(error)
    }

    async fn call(&self, call: &AgentRequest<'_>) -> Result<Value, AgentError> {
        let mut attempt = 1;
        loop {
            let miss = match self.attempt(call).await {
                Ok(value) => return Ok(value),
                Err(miss) => miss,
            };
            let is_last = attempt >= self.options.attempts_max.max(1);
            let kind = match miss {
                AttemptError::Final(kind) => kind,
                AttemptError::Unsent(reason) if is_last => AgentErrorKind::Unreachable {
                    attempts: attempt,
                    reason: reason.into(),
                },
                AttemptError::Lost(reason) if is_last || !call.repeatable => AgentErrorKind::Lost {
                    reason: reason.into(),
                },
                AttemptError::Unsent(reason) | AttemptError::Lost(reason) => {
                    let node = &call.agent.node;
                    tracing::debug!(%node, attempt, error = reason, "agent did not answer; trying again");
                    tokio::time::sleep(RETRY_PAUSE).await;
                    attempt += 1;
                    continue;
                }
            };
            return Err(call.error(kind));
        }
    }

    /// Sends the request once.
    async fn attempt(&self, call: &AgentRequest<'_>) -> Result<Value, AttemptError> {
        let agent = call.agent;
        let no_address = || AttemptError::Final(AgentErrorKind::Address);
        let uri: Uri = agent.url.parse().map_err(|_| no_address())?;
        let endpoint = Endpoint::of(&uri).ok_or_else(no_address)?;
        let authority = uri.authority().map_or("", |authority| authority.as_str());
        let host = HeaderValue::from_str(authority).map_err(|_| no_address())?;
        let mut request = Request::new(Full::new(call.body.clone()));
        *request.method_mut() = call.method.clone();
        *request.uri_mut() = call.path.parse().map_err(|_| no_address())?;
        request.headers_mut().insert(header::HOST, host);
        let json = HeaderValue::from_static("application/json");
        request.headers_mut().insert(header::ACCEPT, json.clone());
        request.headers_mut().insert(header::CONTENT_TYPE, json);

        let connecting = async {
            let address = (&*endpoint.host, endpoint.port);
            let tcp = TcpStream::connect(address)
                .await
                .map_err(|error| AttemptError::Unsent(error.to_string()))?;
            // Otherwise Nagle's algorithm may delay the body until the headers are acknowledged.
            drop(tcp.set_nodelay(true));
            if !endpoint.tls {
                return Ok(Box::new(tcp) as Box<dyn Duplex>);
            }
            let pem = agent.certificate.as_deref().unwrap_or_default();
            let config =
                tls::config(pem).ok_or(AttemptError::Final(AgentErrorKind::NoCertificate))?;
            let name = ServerName::try_from(&*endpoint.host).map_err(|_| no_address())?;
            let connector = TlsConnector::from(Arc::new(config));
            match connector.connect(name.to_owned(), tcp).await {
                Ok(tls) => Ok(Box::new(tls) as Box<dyn Duplex>),
                Err(error) if tls::is_certificate_mismatch(&error) => {
                    Err(AttemptError::Final(AgentErrorKind::CertificateMismatch))
                }
                // A broken connection is retried, because the agent may be just starting. TLS
                // errors are permanent.
                Err(error)
                    if error
                        .get_ref()
                        .is_some_and(|inner| inner.is::<rustls::Error>()) =>
                {
                    Err(AttemptError::Final(AgentErrorKind::Tls(
                        error.to_string().into(),
                    )))
                }
                Err(error) => Err(AttemptError::Unsent(error.to_string())),
            }
        };
        let connection = tokio::time::timeout(CONNECT_TIMEOUT, connecting)
            .await
            .map_err(|_| {
                AttemptError::Unsent(format!("no connection in {} s", CONNECT_TIMEOUT.as_secs()))
            })??;

        let lost = |error: hyper::Error| {
            AttemptError::Lost(format!(
                "the connection ended without an answer ({})",
                with_causes(&error)
            ))
        };
        let exchange = async {
            let response = net::exchange(connection, request).await.map_err(lost)?;
            read(response, call).await
        };
        let sending = Duration::from_secs((call.body.len() / BYTES_PER_SECOND_MIN) as u64);
        let limit = self.options.command_timeout + sending;
        let seconds = limit.as_secs_f32();
        let response = tokio::time::timeout(limit, exchange).await;
        response.map_err(|_| AttemptError::Lost(format!("no answer within {seconds} s")))?
    }
}

/// Reads the response and returns its JSON body, or the error that it stands for.
async fn read(response: HttpResponse, call: &AgentRequest<'_>) -> Result<Value, AttemptError> {
    let status = response.response.status();
    let garbled = |reason: String| AttemptError::Final(AgentErrorKind::Garbled(reason.into()));
    let body = response
        .read(call.bytes_max)
        .await
        .map_err(|unread| match unread {
            BodyError::TooLarge => {
                garbled(format!("it has more than {} MiB", call.bytes_max >> 20))
            }
            BodyError::Broken(reason) => {
                AttemptError::Lost(format!("the answer broke off ({reason})"))
            }
        })?;
    let Ok(text) = std::str::from_utf8(&body) else {
        return Err(garbled("it is no text".to_owned()));
    };
    // Mask the agent token in the response. With virtual media, the token is in the kernel command
    // line, and the agent's messages can quote that line.
    let token: &str = call.agent.token.expose();
    let value: Result<Value, _> = if !token.is_empty() && text.contains(token) {
        parse_bounded(text.replace(token, "***").as_bytes())
    } else {
        parse_bounded(&body)
    };
    if status == StatusCode::OK {
        return value.map_err(|error| garbled(format!("it is no JSON: {error}")));
    }
    let value = value.unwrap_or_default();
    let message = value["faultstring"].as_str().unwrap_or_default();
    let words = Box::<str>::from(printable(message, MESSAGE_CHARS_MAX));
    Err(AttemptError::Final(
        if status == StatusCode::CONFLICT || means_busy(&words) {
            AgentErrorKind::Busy(words)
        } else if status == StatusCode::UNAUTHORIZED {
            AgentErrorKind::TokenRefused
        } else {
            let status = status.as_u16();
            AgentErrorKind::Refused { status, words }
        },
    ))
}

impl AgentRequest<'_> {
    fn error(&self, trouble: AgentErrorKind) -> AgentError {
        AgentError {
            node: self.agent.node,
            address: printable(&self.agent.url, MESSAGE_CHARS_MAX).into(),
            attempted: self.attempted.into(),
            trouble,
        }
    }
}

fn means_busy(message: &str) -> bool {
    message.to_ascii_lowercase().contains("agent is busy")
}
