//! `baton dev`, `baton bmc-sim` and `baton compute-sim`: each runs until Ctrl-C.

use crate::signals::StopSignal;
use anyhow::Context as _;
use baton_bmc_sim::command::BmcSimArgs;
use baton_dev::DevArgs;
use baton_openstack_sim::ComputeSimArgs;
use baton_terminal::output::print;

/// Runs a cluster with simulated machines.
pub(crate) async fn dev(args: DevArgs) -> anyhow::Result<()> {
    let mut stop = StopSignal::listen()?;
    baton_dev::run(args, stop.received()).await
}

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
