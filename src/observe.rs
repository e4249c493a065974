//! `baton observe`: runs one conductor that can only read, until it gets a stop signal.

use crate::logging;
use crate::runtimes::Runtimes;
use crate::signals::{ControlSignals, StopSignal};
use crate::wiring::{Mode, Process};
use anyhow::Context as _;
use baton_cli::{Observation, ObserveArgs};
use baton_config::{Config, Environment};
use baton_model::secret::Secret;
use baton_terminal::output;
use std::io::{IsTerminal as _, stderr};
use std::mem::ManuallyDrop;
use std::net::TcpListener;
use std::time::Duration;

/// With 256 logouts at a time, this suffices for 10,000 BMCs that each need a second.
const LOGOUT_BUDGET: Duration = Duration::from_secs(60);

/// Returns the configuration. No file and no variable of this host has a say, so it cannot name
/// Nova, Neutron, a switch, a broker or a directory of dnsmasq.
fn config(args: &ObserveArgs) -> anyhow::Result<Config> {
    let (port, interval, events) = (args.port, args.interval, args.events);
    // The ratio of a conductor's defaults.
    let sensor_interval = 5 * interval;
    let text = format!(
        r#"
        [DEFAULT]
        host = "observer"
        enabled_firmware_interfaces = ["redfish", "no-firmware"]
        [conductor]
        sync_power_state_interval = {interval}
        power_failure_recovery_interval = {sensor_interval}
        force_power_state_during_sync = false
        power_sync_brake = false
        [sensor_data]
        send_sensor_data = true
        enable_for_undeployed_nodes = true
        interval = {sensor_interval}
        [redfish]
        event_streams = {events}
        [cluster]
        conductor_id = 1
        peers = ["1@127.0.0.1:6387"]
        data_dir = "/nonexistent"
        # No other conductor waits to take over, so a pause of this one need not end its session.
        session_ttl_ms = 30000
        [api]
        host_ip = "127.0.0.1"
        port = 0
        [admin]
        listen = "127.0.0.1:{port}"
        [log]
        # The report has the problems of nodes. Their log would read as if baton had acted.
        level = "error,baton_bmc=warn,baton_actors::node=off"
        "#
    );
    Ok(Config::parse("observe", &text, &Environment::empty())?)
}

/// Observes until a signal or the end of `--duration`, logs out, and prints the report.
pub(crate) fn run(args: ObserveArgs) -> anyhow::Result<()> {
    // As in `run.rs`, the system is never dropped.
    let system = ManuallyDrop::new(actix_rt::System::new());
    let config = config(&args)?;
    let listen = config.admin.listen;
    TcpListener::bind(listen)
        .with_context(|| format!("could not listen on {listen}; choose another --port"))?;
    let _log = logging::start(&config)?;
    let observation = system.block_on(Observation::prepare(args, crate::wiring::keystone))?;
    let runtimes = Runtimes::start()?;
    let outcome = system.block_on(serve(&config, &observation, &runtimes));
    runtimes.shut_down();
    outcome
}

async fn serve(
    config: &Config,
    observation: &Observation,
    runtimes: &Runtimes,
) -> anyhow::Result<()> {
    let (mut stop, mut signals) = (StopSignal::listen()?, ControlSignals::listen()?);
    let has_terminal = stderr().is_terminal();
    let token = Secret::new(baton_cluster::keys::new_key());
    let mode = Mode::Observe(observation, token.clone());
    let process = Process::start(config, mode, runtimes).await?;
    let (state, admin) = (process.cluster.state(), process.listeners.admin);
    let mut running = Box::pin(observation.run(admin, token, &state, &*process.machines));
    let outcome = loop {
        tokio::select! {
            biased;
            () = stop.received() => break Ok(()),
            // The terminal has been closed. Under `nohup`, the observation goes on.
            _ = signals.reload.recv(), if has_terminal => break Ok(()),
            _ = signals.report.recv() => observation.print_report(&state),
            fatal = process.cluster.failed() => break Err(fatal.into()),
            ended = &mut running => break ended.map_err(Into::into),
        }
    };
    drop(running);
    // The report comes first, so that it does not count the calls that the logout cancels.
    observation.print_report(&state);
    if state.read().nodes().next().is_some() {
        output::print_error("logging out of the BMCs");
    }
    process.machines.close(LOGOUT_BUDGET).await;
    process.cluster.vitals().stopping();
    outcome
}
