//! `fence_baton`, the fence agent for Pacemaker. It is the `baton` program under another name.

mod options;

use super::args::load;
use super::batch::Outcome;
use super::{AdminClient, ClientError, parse};
use baton_admin_types as wire;
use baton_model::node::power::PowerState;
use futures_util::future::select_ok;
use hyper::Method;
use options::{Action, Options};
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::json;
use std::process::ExitCode;
use std::time::Duration;
use tokio::time::timeout;

pub use options::NAME;

/// The exit code of `status` for a machine that is off. No error may have this code.
const EXIT_OFF: u8 = 2;

/// How long `reboot` waits for the power-on, which can be queued behind other starts in the rack.
/// The cluster recovers nothing meanwhile, and Pacemaker allows the whole action 60 s by default.
const START_WAIT: Duration = Duration::from_secs(10);

/// Runs the action that the command line names or, without arguments, standard input.
///
/// # Errors
/// The action has failed, or its result could not be verified.
pub async fn run(print: &dyn Fn(&str), warn: &dyn Fn(&str)) -> Result<ExitCode, ClientError> {
    let options = Options::of_process()?;
    let machine = async || Machine::find(&options, warn).await;
    match options.action {
        Action::Metadata => print(include_str!("metadata.xml")),
        Action::ValidateAll => drop(clients(&options)?),
        Action::Monitor => drop(connect(&options).await?.get("/admin/v1/cluster").await?),
        Action::List => {
            for node in connect(&options).await?.selected("", warn).await? {
                print(&format!("{},", node.name));
            }
        }
        Action::Status => {
            if machine().await?.read().await? == PowerState::Off {
                print("Status: OFF");
                return Ok(ExitCode::from(EXIT_OFF));
            }
            print("Status: ON");
        }
        Action::On => machine().await?.on().await?,
        Action::Off => machine().await?.off().await?,
        Action::Reboot => {
            let machine = machine().await?;
            machine.off().await?;
            // The fencing has succeeded, whatever becomes of the start.
            match timeout(START_WAIT, machine.on()).await {
                Ok(Ok(())) => {}
                Ok(Err(_)) => warn("the machine was powered off, but its start has failed"),
                Err(_) => warn("the machine was powered off, and has not started yet"),
            }
        }
    }
    Ok(ExitCode::SUCCESS)
}

/// Returns a client for each conductor in the options, or else for the local one.
fn clients(options: &Options) -> Result<Vec<AdminClient>, ClientError> {
    let config = load(options.config.as_deref())?;
    let addresses = options
        .admin
        .iter()
        .flat_map(|list| list.split([',', ';', ' ']));
    let mut addresses: Vec<_> = addresses.filter(|one| !one.is_empty()).map(Some).collect();
    if addresses.is_empty() {
        addresses.push(None);
    }
    let client = |address| AdminClient::new(&config, address);
    addresses.into_iter().map(client).collect()
}

/// Returns the conductor that is the first to report a majority. All are asked at once, because one
/// of them can run on the machine that hangs.
async fn connect(options: &Options) -> Result<AdminClient, ClientError> {
    let ready = |client: AdminClient| {
        Box::pin(async move {
            match client.send(Method::HEAD, "/readyz", None).await? {
                (200..300, _) => Ok(client),
                _ => Err(ClientError::new(
                    "no conductor reaches a majority of the cluster",
                )),
            }
        })
    };
    let (first, _) = select_ok(clients(options)?.into_iter().map(ready)).await?;
    Ok(first)
}

struct Machine<'a> {
    client: AdminClient,
    uuid: String,
    warn: &'a dyn Fn(&str),
}

impl<'a> Machine<'a> {
    /// Resolves the name to a UUID, so that it is never taken for a selector of several nodes.
    async fn find(options: &Options, warn: &'a dyn Fn(&str)) -> Result<Self, ClientError> {
        let name = utf8_percent_encode(options.node()?, NON_ALPHANUMERIC);
        let client = connect(options).await?;
        let node: wire::Node = client.fetch(&format!("/admin/v1/nodes/{name}")).await?;
        let uuid = node.uuid.to_string();
        Ok(Self { client, uuid, warn })
    }

    async fn read(&self) -> Result<PowerState, ClientError> {
        let path = format!("/admin/v1/nodes/{}/power/read", self.uuid);
        let response = self.client.ask_bmc(Method::POST, &path, json!({})).await?;
        let wire::PowerRead { power_state } = parse(&response)?;
        serde_json::from_value(power_state.into())
            .map_err(ClientError::because("the BMC reports no power state"))
    }

    async fn on(&self) -> Result<(), ClientError> {
        self.switch("/admin/v1/bulk/unfence", PowerState::On).await
    }

    async fn off(&self) -> Result<(), ClientError> {
        self.switch("/admin/v1/bulk/fence", PowerState::Off).await
    }

    /// Runs a bulk action, and verifies its result at the BMC. The node's record is no proof: the
    /// power interface `fake` changes nothing else.
    async fn switch(&self, path: &str, wanted: PowerState) -> Result<(), ClientError> {
        let body = wire::BulkRequest::new(self.uuid.clone());
        let summary = self.client.follow_bulk(path, &body, self.warn).await?;
        Outcome::of(&summary).report(&|_| {})?;
        match self.read().await? {
            state if state == wanted => Ok(()),
            state => Err(ClientError::new(format!("the BMC reports {state}"))),
        }
    }
}
