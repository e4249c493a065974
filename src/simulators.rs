//! `baton bmc-sim`, `baton compute-sim` and `baton dev`: simulators with their sockets, until
//! Ctrl-C.

use crate::output::print;
use crate::signals::StopSignal;
use anyhow::Context as _;
use baton_bmc_sim::command::BmcSimArgs;
use baton_bmc_sim::dev::DevArgs;
use baton_openstack_sim::{ComputeSimArgs, Simulator, section};

/// Serves simulated BMCs.
pub(crate) async fn bmc_sim(args: BmcSimArgs) -> anyhow::Result<()> {
    let started = args.start().await;
    let (farm, text) = started.context("could not start the simulator")?;
    let mut stop = StopSignal::listen()?;
    print(&text);
    stop.received().await;
    farm.stop().await;
    Ok(())
}

/// Serves a simulated compute service.
pub(crate) async fn compute_sim(args: ComputeSimArgs) -> anyhow::Result<()> {
    let (started, listen) = (args.start().await, args.listen);
    let (_simulator, text) =
        started.with_context(|| format!("could not listen on {listen} (--listen)"))?;
    let mut stop = StopSignal::listen()?;
    print(&text);
    stop.received().await;
    Ok(())
}

/// Runs a cluster with simulated machines and a simulated compute service.
pub(crate) async fn dev(args: DevArgs) -> anyhow::Result<()> {
    let mut stop = StopSignal::listen()?;
    let ports = args.ports().map_err(anyhow::Error::from_boxed)?;
    let started = Simulator::start(([127, 0, 0, 1], ports.compute()).into()).await;
    let compute = started.context("could not start the simulated compute service")?;
    print(&format!(
        "compute        simulated; it receives the power events of nodes with an instance; http://{}/control/events",
        compute.address()
    ));
    let nova = section(&compute.auth_url());
    let outcome = args
        .run(ports, &nova, print, Box::pin(stop.received()))
        .await;
    outcome.map_err(anyhow::Error::from_boxed)
}
