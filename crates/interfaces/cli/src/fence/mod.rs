//! `fence_baton`, the fence agent for Pacemaker. It is the `baton` program under another name.

mod options;

use super::args::load_for_client;
use super::batch::Outcome;
use super::{AdminClient, ClientError, parse};
use baton_admin_types as wire;
use baton_model::node::power::PowerState;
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
        Action::ValidateAll => drop(client(&options)?),
        Action::Monitor => {
            let client = connect(&options).await?;
            client.get("/admin/v1/cluster").await?;
            client.learn_conductors().await;
        }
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
            machine
                .switch("/admin/v1/bulk/fence?reboot=true", PowerState::Off)
                .await?;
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

fn client(options: &Options) -> Result<AdminClient, ClientError> {
    let admin = options.admin.as_deref().filter(|list| !list.is_empty());
    match &options.login_file {
        Some(file) => AdminClient::logged_in(file),
        None => AdminClient::new(&load_for_client(options.config.as_deref())?, admin),
    }
}

/// Returns a client whose conductor has a majority.
async fn connect(options: &Options) -> Result<AdminClient, ClientError> {
    let client = client(options)?;
    match client.send(Method::HEAD, "/readyz", None).await? {
        (200..300, _) => Ok(client),
        _ => Err(ClientError::new(
            "no conductor reaches a majority of the cluster",
        )),
    }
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
