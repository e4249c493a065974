//! `baton compute-sim`: its command-line options, and the summary printed at start.

use crate::{PASSWORD, Simulator, USER};
use baton_model::duration::counted_in;
use clap::Args;
use std::io;
use std::net::SocketAddr;

/// The options of `baton compute-sim`.
#[derive(Clone, Copy, Debug, Args)]
pub struct ComputeSimArgs {
    /// Address to listen on. Port 0 selects a free port.
    #[arg(long, value_name = "ADDRESS", default_value = "127.0.0.1:8774")]
    pub listen: SocketAddr,
    /// Delay before each response, in milliseconds.
    #[arg(long, value_name = "MS", default_value_t = 0)]
    #[arg(value_parser = counted_in::<u64>("ms", 0..=u64::MAX))]
    latency_ms: u64,
}

impl ComputeSimArgs {
    /// Starts the simulator, and returns it with usage instructions.
    ///
    /// # Errors
    /// The address is in use or not local.
    pub async fn start(self) -> io::Result<(Simulator, String)> {
        let simulator = Simulator::start(self.listen).await?;
        simulator.fault(|faults| faults.latency_ms = self.latency_ms);
        let text = describe(&simulator);
        Ok((simulator, text))
    }
}

/// Returns the `[nova]` section to use and the URL of the control endpoint, as text for the user.
fn describe(simulator: &Simulator) -> String {
    format!(
        "A simulated compute service and its identity service. For the conductors' configuration:\n\n{}\n\
         Fault injection and received events: http://{}/control\nCtrl-C stops it.",
        section(&simulator.auth_url()),
        simulator.address()
    )
}

/// The `[nova]` section for a simulator.
#[must_use]
pub fn section(auth_url: &str) -> String {
    format!(
        "[nova]\nauth_type = \"password\"\nauth_url = \"{auth_url}\"\nusername = \"{USER}\"\n\
         password = \"{PASSWORD}\"\nproject_name = \"service\"\ntimeout = 5\n"
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use baton_config::{Config, Environment};

    #[tokio::test]
    async fn what_it_prints_is_a_section_that_leads_to_it() {
        let simulator = Simulator::start(([127, 0, 0, 1], 0).into())
            .await
            .expect("a free port");
        let text = section(&simulator.auth_url());
        let whole = format!("[conductor]\nautomated_clean = false\n{text}");
        let config = Config::parse("nova.toml", &whole, &Environment::default()).expect("sound");
        assert_eq!(config.nova.auth_url, Some(simulator.auth_url()));
        assert_eq!(config.warnings(), Vec::<String>::new());
        assert!(describe(&simulator).contains(&text));
    }
}
