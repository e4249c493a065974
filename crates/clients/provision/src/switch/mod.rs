//! Networks without Neutron: baton sets the VLANs of the switch ports that a machine is cabled to
//! (ADR 30).
//!
//! baton keeps no state for a switch port. It always replaces all VLANs of the port. That operation
//! is idempotent, so any conductor can repeat it at any time.

mod openconfig;
mod plan;
mod restconf;

pub use plan::Machine;

use baton_config::sections::NetworkingSection;
use baton_model::machine::{Network, ProvisionError};
use futures_util::future::join_all;
use plan::{PortPlan, Site};

/// The switches of the configuration.
pub struct Switches(Site);

impl Switches {
    /// Reads the switch configuration file, if there is one. No switch is contacted.
    ///
    /// # Errors
    /// A message that describes what the operator has to change.
    pub fn open(options: &NetworkingSection) -> Result<Self, String> {
        let mut site = Site::new(options.clone());
        if let Some(path) = &options.switch_config_file {
            for (name, section) in baton_config::switches::read(path)? {
                site.add(&name, &section)
                    .map_err(|reason| format!("{}: [switch:{name}] {reason}", path.display()))?;
            }
        }
        Ok(Self(site))
    }

    /// Configures all switch ports of a machine.
    ///
    /// # Errors
    /// The failure of one port. If several ports fail, a transient failure is returned in
    /// preference to a permanent one.
    pub async fn connect(&self, machine: &Machine, wanted: Network) -> Result<(), ProvisionError> {
        let (plugs, mistake) = self.0.plan(machine, wanted);
        let mistake = mistake.map(ProvisionError::permanent);
        // A configuration error normally stops the call before any port is changed. When
        // disconnecting, continue with the valid ports, so that they do not stay in a tenant's
        // network.
        if let Some(mistake) = mistake.as_ref().filter(|_| wanted != Network::Nothing) {
            return Err(mistake.clone());
        }
        // Queue the requests for all ports at once, so that a later call for this machine cannot
        // overtake any of these requests.
        let results = join_all(plugs.iter().map(set)).await;
        let failures = results.into_iter().filter_map(Result::err).chain(mistake);
        let first = failures.min_by_key(|failure| failure.is_final);
        first.map_or(Ok(()), Err)
    }
}

async fn set(plug: &PortPlan<'_>) -> Result<(), ProvisionError> {
    let (switch, port, vlans) = (&plug.switch.name, plug.port, &plug.vlans);
    let work = async {
        let mut session = plug.switch.client.acquire().await?;
        if openconfig::set(&mut session, port, plug.group.is_some(), vlans).await? {
            tracing::info!(switch, port, %vlans, "changed the VLANs of a switch port");
        }
        Ok(())
    };
    work.await
        .map_err(|failure: ProvisionError| ProvisionError {
            text: format!("port {port} of switch {switch}: {}", failure.text).into(),
            ..failure
        })
}
