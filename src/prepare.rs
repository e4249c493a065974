//! The part of a conductor's start that depends only on its configuration and on the files that the
//! configuration names. `baton config check` and `baton doctor` run the same code, so that a
//! configuration which passes them also starts.

#![cfg_attr(
    check_file_calls,
    expect(clippy::disallowed_methods, reason = "runs during the start")
)]

use crate::{clocks, logging};
use anyhow::Context as _;
use baton_api::{Certificates, Policy};
use baton_cluster::Options;
use baton_config::Config;
use baton_config::sections::Login;
use baton_engine::EngineRules;
use baton_model::env::Env;
use baton_model::ids::{NodeId, RequestId};
use baton_model::port::BoxFuture;
use baton_model::port::compute::Compute;
use baton_model::port::node::{NodeError, NodeGateway, NodeRequest, NodeResponse};
use baton_model::port::service::Service;
use baton_model::state::StateView;
use baton_openstack::{
    CinderClient, ComputeOptions, NeutronClient, NovaClient, RabbitClient, ServiceLogin,
};
use baton_provision::conductor::{Deployments, Services};
use baton_provision::drive_keeper::DriveKeeper;
use baton_provision::switch::Switches;
use rustix::fs::Access;
use std::path::Path;
use std::sync::Arc;
use std::{fmt, fs, io};
use tokio::runtime::Handle;

/// The context of an error that only a change of the configuration, or of a file that it names,
/// can correct.
#[derive(Debug)]
pub(crate) struct Misconfigured;

impl fmt::Display for Misconfigured {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a conductor cannot start with this configuration")
    }
}

/// The clients and files of a conductor. Creating them changes nothing and sends nothing.
pub(crate) struct Prepared {
    pub(crate) compute: Option<Arc<dyn Compute>>,
    pub(crate) services: Services,
    pub(crate) drives: DriveKeeper,
    pub(crate) certificates: Certificates,
    pub(crate) policy: Policy,
    pub(crate) broker: Option<RabbitClient>,
    pub(crate) options: Options,
}

impl Prepared {
    /// Reads the files and creates the clients, or returns the first error.
    pub(crate) fn new(config: &Config, env: &Env) -> anyhow::Result<Self> {
        let services = services(config)?;
        let drives = DriveKeeper::new(config, env.clock.clone(), services.swift.clone());
        let options = Options::from_config(config)?;
        options.member().context("cluster.advertise")?;
        Ok(Self {
            compute: compute_client(config, env)?,
            services,
            drives: drives.map_err(anyhow::Error::msg)?,
            certificates: Certificates::load(config).context(
                "could not set up TLS for a listener (cert_file and key_file of [api] or [admin])",
            )?,
            policy: Policy::load(config)?,
            broker: RabbitClient::from_config(config)
                .context("the TLS files of [oslo_messaging_rabbit] cannot be used")?,
            options,
        })
    }
}

/// Checks what a start reads. It needs a tokio runtime, and does not disturb a running conductor.
pub(crate) fn check(config: &Config) -> anyhow::Result<()> {
    let env = clocks::env();
    logging::parse(&config.log.level)?;
    let prepared = Prepared::new(config, &env)?;
    Switches::open(&config.ironic_networking).map_err(anyhow::Error::msg)?;
    if config.deploy.listen.is_some() {
        check_deployments(config, &env, prepared.services)?;
    }
    Ok(())
}

/// The check of `baton config check`, which returns warnings. Pipelines run that command on hosts
/// without the conductor's keys, so a failure of [`check`] is only a warning.
pub(crate) fn check_anywhere(config: &Config) -> anyhow::Result<Vec<String>> {
    ComputeOptions::from_section(&config.nova)?;
    Switches::open(&config.ironic_networking).map_err(anyhow::Error::msg)?;
    let mut warnings = [&config.warnings()[..], Policy::load(config)?.warnings()].concat();
    if let Err(error) = check(config) {
        warnings.push(format!(
            "a conductor would not start on this host: {error:#}"
        ));
    }
    Ok(warnings)
}

/// Checks that this user can create or write the files that a start opens for writing. The data
/// directory is not among them: `baton doctor` measures it.
pub(crate) fn check_writable(config: &Config) -> anyhow::Result<()> {
    if let Some(file) = &config.log.audit_file {
        // A start does not create the directory of the audit log.
        let checked = if file.exists() {
            fs::File::options().append(true).open(file).map(drop)
        } else {
            std::path::absolute(file).and_then(|file| may_write(file.parent().unwrap_or(&file)))
        };
        checked.with_context(|| format!("log.audit_file: cannot write {}", file.display()))?;
    }
    let images = config.pxe.instance_master_path.as_ref();
    if let Some(images) = images.filter(|_| config.deploy.listen.is_some()) {
        let whole = std::path::absolute(images)?;
        let nearest = whole.ancestors().find(|path| path.exists());
        may_write(nearest.unwrap_or(&whole)).with_context(|| {
            format!(
                "pxe.instance_master_path: cannot write {}",
                images.display()
            )
        })?;
    }
    Ok(())
}

/// Checks that `directory` is one, and that this user can create files in it.
fn may_write(directory: &Path) -> io::Result<()> {
    Ok(rustix::fs::access(directory.join("."), Access::WRITE_OK)?)
}

/// Opens the deployment service with an empty image store in a temporary directory, because a
/// running conductor has locked the real one.
fn check_deployments(config: &Config, env: &Env, services: Services) -> anyhow::Result<()> {
    let name = format!("baton-check-{:016x}", env.entropy.next_u64());
    // A container may have no writable directory but the data directory.
    let places = [std::env::temp_dir(), config.cluster.data_dir.clone()];
    let mut places = places.iter().map(|place| place.join(&name));
    let store = places.find(|place| fs::create_dir(place).is_ok());
    let store = store.context("could not create a temporary directory; set TMPDIR")?;
    let mut config = config.clone();
    config.pxe.instance_master_path = Some(store.clone());
    let opened = Deployments::open(
        &config,
        env,
        StateView::default(),
        Arc::new(NoNodes),
        &EngineRules,
        services,
        Handle::current(),
    );
    let opened = opened.map(drop).map_err(anyhow::Error::msg);
    fs::remove_dir_all(&store).with_context(|| format!("could not remove {}", store.display()))?;
    opened
}

/// The nodes of a deployment service that serves no machine, and so sends no request.
struct NoNodes;

impl NodeGateway for NoNodes {
    fn request(
        &self,
        _: NodeId,
        _: RequestId,
        _: NodeRequest,
    ) -> BoxFuture<'_, Result<NodeResponse, NodeError>> {
        Box::pin(std::future::pending())
    }
}

/// Returns the client of the compute service, or `None` if none is configured. A missing compute
/// service causes no warning, because baton also runs standalone.
fn compute_client(config: &Config, env: &Env) -> anyhow::Result<Option<Arc<dyn Compute>>> {
    let Some(options) = ComputeOptions::from_section(&config.nova)? else {
        return Ok(None);
    };
    let client = NovaClient::new(options, env.entropy.clone())?;
    Ok(Some(Arc::new(client)))
}

/// Creates the clients of the other OpenStack services for which a login is configured.
fn services(config: &Config) -> anyhow::Result<Services> {
    let plain = |login: Login| ServiceLogin::new(ComputeOptions::from_login(&login)?);
    let with_tls = |login: Login| {
        let options = ComputeOptions::from_login(&login)?;
        let tls = options.tls()?;
        let service: Arc<dyn Service> = Arc::new(ServiceLogin::new(options)?);
        anyhow::Ok((service, tls))
    };
    let neutron = config.network_login().map(plain).transpose()?;
    let cinder = config.volume_login().map(plain).transpose()?;
    Ok(Services {
        glance: config.image_login().map(with_tls).transpose()?,
        swift: config.swift_login().map(with_tls).transpose()?,
        neutron: neutron.map(|login| Arc::new(NeutronClient::new(login)) as _),
        cinder: cinder.map(|login| Arc::new(CinderClient::new(login)) as _),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use baton_model::ids::WallMs;
    use baton_model::json::Json;
    use baton_model::machine::{AgentCall, Flow, ProvisionCall};
    use baton_model::node::record::NodeRecord;
    use baton_model::port::provision::Provisioner as _;

    #[tokio::test(start_paused = true)]
    async fn a_deployment_service_without_a_lease_calls_no_agent() {
        let agent = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        agent.set_nonblocking(true).unwrap();
        let (address, store) = (agent.local_addr().unwrap(), tempfile::tempdir().unwrap());
        let mut config = Config::default();
        config.deploy.listen = Some(address);
        config.pxe.instance_master_path = Some(store.path().into());
        let services = Services {
            glance: None,
            swift: None,
            neutron: None,
            cinder: None,
        };
        let (env, state) = (clocks::env(), StateView::default());
        let service = Deployments::open(
            &config,
            &env,
            state,
            Arc::new(NoNodes),
            &EngineRules,
            services,
            Handle::current(),
        );
        let service = service.unwrap().unwrap();
        let mut node = NodeRecord::new(NodeId(uuid::Uuid::nil()), "ipmi".into(), WallMs(0));
        let info = format!(
            r#"{{"agent_boot": {{}}, "agent_secret_token": "a", "agent_url": "http://{address}"}}"#
        );
        node.driver_internal_info = Json::parse(&info).unwrap();
        for call in [
            AgentCall::ListSteps(Flow::Clean),
            AgentCall::FinishDisk,
            AgentCall::LockDown,
            AgentCall::StartKernel,
        ] {
            let result = service
                .call(Arc::new(node.clone()), ProvisionCall::Agent(call))
                .await;
            assert!(result.unwrap_err().text.contains("lease"));
            assert!(agent.accept().is_err());
        }
    }
}
