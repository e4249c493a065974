//! The deployment service of one conductor: serves files to machines and sends commands to their
//! agents, based on the node records.
//!
//! The service keeps no state per machine, so a conductor that takes over a node can continue from
//! the node's record.

mod agent_disks;
mod booted_machine;
mod connect;
mod dhcp_blocks;
mod dhcp_hosts;
mod disk_plan;
mod document;
mod erasure;
mod file_requests;
mod first_boot;
mod image_check;
mod kexec;
mod live;
mod lock;
mod medium;
mod networks;
mod ramdisks;
mod read_only;
mod records;
mod steps;
mod system_network;
mod volumes;

use crate::agent::{Agent, AgentClient, AgentOptions, Command, CommandReport, CommandState};
use crate::boot::{BootPreparer, Loaders};
use crate::drive_keeper;
use crate::flight::Flights;
use crate::image::{DirectDownloads, Glance, ImageRequest, ImageRules, Images, Peers, Registries};
use crate::logs::Logs;
use crate::need::while_needed;
use crate::objects::ServiceLogin;
use crate::serve::{Attempt, Fetch, Files, HttpLoader, Item, Served};
use crate::store::{Store, StoreOptions};
use crate::switch::Switches;
use crate::web::{HostPolicy, Web, WebOptions};
use baton_config::Config;
use baton_model::boot_report::{BootReporter, is_found_by_bmc};
use baton_model::causes::with_causes;
use baton_model::env::Env;
use baton_model::hardware::DeployInterface;
use baton_model::ids::{ConductorId, NodeId, RequestId};
use baton_model::machine::{AgentCall, CallResponse, ProvisionCall, ProvisionError};
use baton_model::node::architecture;
use baton_model::node::live::Source;
use baton_model::node::provision::ProvisionState::{Deploying, WaitCallBack};
use baton_model::node::ramdisk::{BootMethod, HASHED_PASSWORD, Ramdisk};
use baton_model::node::record::NodeRecord;
use baton_model::ownership::others;
use baton_model::port::BoxFuture;
use baton_model::port::cluster::Proposer;
use baton_model::port::lease::LeaseCheck;
use baton_model::port::network::Networks;
use baton_model::port::node::{NodeGateway, NodeRequest};
use baton_model::port::provision::{
    FilePeers, FileRequest, FileResponse, Preparation, Provisioner,
};
use baton_model::port::volume::Volumes;
use baton_model::port::work::WorkRules;
use baton_model::secret::Secret;
use baton_model::state::StateView;
use baton_model::stored_inventory::stored_inventory;
use baton_model::timeline::Entry;
use hyper::{Request, Response};
use networks::Neutron;
use ramdisks::Ramdisks;
use records::{Options, Records};
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, OnceLock, PoisonError};
use std::time::Duration;
use steps::DiskImage;
use tokio::runtime::Handle;
use tokio::time::Instant;

/// Minimum interval between two progress reports for the same file. A BMC makes hundreds of
/// requests to read one virtual CD.
const REPORT_EVERY: Duration = Duration::from_secs(1);
/// How often a node is told that the preparation of its image has advanced. Each report restarts
/// the node's timeout, which is far longer.
const PREPARATION_REPORT_EVERY: Duration = Duration::from_secs(3);
/// Maximum number of downloads whose last report time is kept.
const REPORTS_MAX: usize = 10_000;

/// The handle of the deployment service, which implements the `Provisioner` trait and serves boot
/// files and images.
#[derive(Clone)]
pub struct Deployments(Arc<Inner>);

/// Authenticated clients of the configured OpenStack services.
pub struct Services {
    /// For images.
    pub glance: Option<ServiceLogin>,
    /// For the logs of agents, and for temporary URLs of images.
    pub swift: Option<ServiceLogin>,
    /// The network service.
    pub neutron: Option<Arc<dyn Networks>>,
    /// The block storage service.
    pub cinder: Option<Arc<dyn Volumes>>,
}

struct Inner {
    records: Arc<Records>,
    client: AgentClient,
    running_steps: crate::agent::RunningSteps,
    images: Images,
    direct: DirectDownloads,
    boots: BootPreparer,
    files: Files,
    loader: HttpLoader,
    /// Fetches config drives.
    drives: Web,
    /// Sends the requests of inspection rules.
    web: Web,
    logs: Logs,
    neutron: Option<Neutron>,
    switches: Switches,
    work_rules: &'static dyn WorkRules,
    runtime: Handle,
    /// The work that conductors have requested, and are waiting for.
    requested: Flights<FileRequest, FileResponse>,
    /// The images that are completed in the background, and the conductors that get them.
    completions: Flights<(Box<str>, BTreeSet<ConductorId>), ()>,
    nodes: Arc<dyn NodeGateway>,
    /// `[deploy]dhcp_hosts_directory`.
    dhcp_hosts: Option<PathBuf>,
    /// Set by [`Deployments::start`].
    lease: OnceLock<Arc<dyn LeaseCheck>>,
}

impl Deployments {
    /// Opens the image store and reads the boot loaders. Returns `None` if this conductor is not
    /// configured to listen for requests from machines. When a machine downloads a file, the
    /// service reports the progress through `nodes` to the conductor that manages the machine's
    /// node.
    ///
    /// # Errors
    /// A message that describes what the operator has to change.
    pub fn open(
        config: &Config,
        env: &Env,
        state: StateView,
        nodes: Arc<dyn NodeGateway>,
        work_rules: &'static dyn WorkRules,
        services: Services,
        runtime: Handle,
    ) -> Result<Option<Self>, String> {
        let (Some(listen), Some(files_url)) = (config.deploy.listen, config.files_url()) else {
            return Ok(None);
        };
        let path = config.image_directory();
        let store = StoreOptions {
            bytes_max: config.pxe.image_cache_size << 20,
            age_max: Duration::from_secs(config.pxe.image_cache_ttl * 60),
            ..StoreOptions::new(path.clone())
        };
        let store = Store::open(store, env.clock.clone())
            .map_err(|error| format!("image store {}: {error}", path.display()))?;
        runtime.spawn(Store::keep_clean(Arc::downgrade(&store)));
        let allowed = &config.conductor.file_url_allowed_paths;
        let allowed: Vec<PathBuf> = allowed.iter().map(PathBuf::from).collect();
        let formats = &config.conductor.permitted_image_formats;
        let concurrency = config.default.image_download_concurrency;
        let rules = ImageRules {
            allowed_paths: allowed.clone(),
            permitted_formats: formats.iter().map(|name| name.as_str().into()).collect(),
            allow_md5: config.agent.allow_md5_checksum,
            force_raw: config.default.force_raw_images,
            concurrency: usize::try_from(concurrency).unwrap_or(1),
            ..ImageRules::default()
        };
        let tls = config.default.webserver_verify_ca.client();
        let tls =
            tls.map_err(|error| format!("[DEFAULT]webserver_verify_ca: {}", with_causes(&error)))?;
        let options = WebOptions {
            tls: Some(Arc::new(tls)),
            reach: HostPolicy {
                // A conductor that listens on loopback is a test setup, so it is allowed to use
                // image servers on loopback too.
                loopback: listen.ip().is_loopback(),
                private_redirects: config.deploy.allow_private_redirects,
            },
            ..WebOptions::default()
        };
        // Glance and the stores of config drives belong to the site, so they get no proxy.
        let proxied = WebOptions {
            proxy: config.deploy.proxy(),
            ..options.clone()
        };
        let web = Web::new(proxied.clone());
        let drives = drive_keeper::client(config, options.clone())?;
        let registries = Registries::new(&config.oci, proxied)?;
        let glance = services.glance.map(|(service, tls)| {
            let reach = HostPolicy {
                // The operator configures the address of Glance, so it is trusted.
                loopback: true,
                ..options.reach
            };
            let tls = Some(Arc::new(tls));
            let options = WebOptions {
                reach,
                tls,
                ..options
            };
            Glance::new(service, options)
        });
        let images = Images::new(
            web.clone(),
            glance,
            registries,
            Arc::clone(&store),
            rules.clone(),
        );
        let loaders = Loaders::read(config)?;
        let boots = BootPreparer::new(web.clone(), images.clone(), store, loaders, allowed);
        let has_bootc = |names: &[String]| names.iter().any(|name| name == "bootc");
        let records = Arc::new(Records {
            cluster: OnceLock::new(),
            state,
            neutron: services.neutron.clone(),
            cinder: services.cinder,
            reporter: BootReporter::new(Arc::clone(&nodes), env.clock.clone()),
            options: Options {
                files_url,
                append: config.pxe.kernel_append_params.as_str().into(),
                external_callback_url: config.external_callback_url(),
                external_http_url: config.external_http_url(),
                ramdisks: Ramdisks::new(config)?,
                detects_bootc: has_bootc(&config.default.autodetect_deploy_interfaces)
                    && has_bootc(&config.default.enabled_deploy_interfaces),
                inspection_append: config.inspector.extra_kernel_params.as_str().into(),
                discovers: config.auto_discovery.enabled,
                rules,
                collect: config.agent.deploy_logs_collect,
                deploy: config.deploy.clone(),
            },
        });
        let watch = reporter(Arc::clone(&nodes), runtime.clone());
        let files = Files::new(
            drives.clone(),
            boots.clone(),
            images.clone(),
            records.clone(),
            Arc::new(watch),
        );
        let client = AgentClient::new(AgentOptions {
            command_timeout: config.agent.command_timeout,
            attempts_max: config.agent.max_command_attempts,
        });
        Ok(Some(Self(Arc::new(Inner {
            records,
            client,
            direct: DirectDownloads::new(
                config,
                images.clone(),
                drives.clone(),
                services.swift.clone(),
                env.clock.clone(),
            ),
            images,
            boots,
            files,
            loader: HttpLoader::new(&config.pxe),
            drives,
            web,
            logs: Logs::new(config, env.clock.clone(), services.swift)?,
            neutron: services
                .neutron
                .map(|service| Neutron::new(service, config)),
            switches: Switches::open(&config.ironic_networking)?,
            work_rules,
            runtime,
            requested: Flights::default(),
            completions: Flights::default(),
            nodes,
            lease: OnceLock::new(),
            running_steps: crate::agent::RunningSteps::default(),
            dhcp_hosts: config.deploy.dhcp_hosts_directory.clone(),
        }))))
    }

    /// Begins to exchange images with the other conductors, and to tell dnsmasq about machines.
    pub fn start(
        &self,
        me: ConductorId,
        port: Arc<impl FilePeers + Proposer + 'static>,
        lease: Arc<dyn LeaseCheck>,
    ) {
        self.0.records.cluster.get_or_init(|| port.clone());
        self.0.lease.get_or_init(|| lease);
        let (inner, state) = (Arc::downgrade(&self.0), self.0.records.state.clone());
        port.set_file_handler(inner.clone());
        self.0
            .images
            .peers
            .get_or_init(|| Peers { me, state, port });
        if let Some(directory) = self.0.dhcp_hosts.clone() {
            self.0.runtime.spawn(dhcp_hosts::maintain(inner, directory));
        }
    }

    /// Opens the firmware file that is served at `address`, for an upload to a BMC.
    ///
    /// # Errors
    /// The reason why the file is not available.
    pub async fn firmware(self, address: Box<str>) -> Result<Served, String> {
        self.0.files.open_firmware(&address).await
    }

    /// Handles a request of a machine or its BMC.
    pub async fn serve<B>(&self, peer: IpAddr, request: &Request<B>) -> Response<Served> {
        match self.0.loader.serve(request).await {
            Some(response) => response,
            None => self.0.files.serve(peer, request).await,
        }
    }
}

impl Provisioner for Deployments {
    fn call(
        &self,
        node: Arc<NodeRecord>,
        call: ProvisionCall,
    ) -> BoxFuture<'static, Result<CallResponse, ProvisionError>> {
        let inner = Arc::clone(&self.0);
        let work = async move {
            match call {
                ProvisionCall::Agent(_) | ProvisionCall::Connect(_) => {
                    inner.call_with_lock(&node, call).await
                }
                _ => inner.call(&node, call).await,
            }
        };
        let work = self.0.runtime.spawn(work);
        Box::pin(async move {
            work.await.unwrap_or_else(|error| {
                Err(ProvisionError::transient(format!(
                    "Internal error: {error}; see the log of the conductor"
                )))
            })
        })
    }
}

impl From<crate::agent::AgentError> for ProvisionError {
    fn from(error: crate::agent::AgentError) -> Self {
        use crate::agent::AgentErrorKind::{
            CertificateMismatch, Lost, Refused, TokenRefused, Unreachable,
        };
        Self {
            text: error.to_string().into(),
            is_final: matches!(error.trouble, TokenRefused | Refused { .. }),
            is_agent_gone: matches!(
                error.trouble,
                Unreachable { .. } | Lost { .. } | CertificateMismatch | TokenRefused
            ),
        }
    }
}

impl Inner {
    async fn call(
        self: &Arc<Self>,
        node: &NodeRecord,
        call: ProvisionCall,
    ) -> Result<CallResponse, ProvisionError> {
        match call {
            ProvisionCall::PrepareImage => {
                let prepared = while_needed(|| self.needs_image(node), self.prepare_instance(node));
                let ended = || ProvisionError::transient("the deployment has ended");
                prepared.await.ok_or_else(ended)??;
                Ok(CallResponse::Done)
            }
            ProvisionCall::PrepareLive { is_served } => {
                let source = self.prepare_live(node, is_served).await?;
                Ok(CallResponse::LiveSource(Box::new(source)))
            }
            ProvisionCall::PrepareMedium(former) => self.prepare_medium(node, former).await,
            ProvisionCall::PrepareRamdisk => {
                if is_found_by_bmc(&self.records.state.read(), node) {
                    let is_arm = ramdisks::cpu_arch(node).as_deref() == Some(architecture::ARM64);
                    self.prepare_boot(node, self.records.for_unknown(is_arm))
                        .await?;
                } else if self.boots_own_files(node) {
                    self.prepare_boot(node, self.records.attempt(node)).await?;
                }
                Ok(CallResponse::Done)
            }
            ProvisionCall::Agent(call) => self.call_agent(node, call).await,
            ProvisionCall::CallWeb(call) => match self.web.call(&call).await {
                Ok(()) => Ok(CallResponse::Done),
                Err(reason) => Err(ProvisionError::permanent(format!(
                    "api-call of an inspection rule: {reason}"
                ))),
            },
            ProvisionCall::PrepareFirmware(source) => self
                .files
                .prepare_firmware(&source)
                .await
                .map(CallResponse::FirmwareFile),
            ProvisionCall::Connect(network) => {
                self.connect(node, network).await?;
                Ok(CallResponse::Done)
            }
            ProvisionCall::FindVif(query) => {
                let (vif, tenant) = *query;
                let neutron = self.neutron.as_ref();
                let neutron = neutron.ok_or_else(|| {
                    ProvisionError::permanent("the conductor of this node has no [neutron]")
                })?;
                let found = neutron.service.find_vif(vif, tenant).await;
                found.map(CallResponse::PhysicalNetworks)
            }
        }
    }

    /// Whether the node's ramdisk certainly comes from a conductor. For a network boot, a site's
    /// own PXE server can provide it, unless baton has files by architecture, or controls dnsmasq.
    fn boots_own_files(&self, node: &NodeRecord) -> bool {
        BootMethod::of(node) != Some(BootMethod::Network)
            || self.records.options.ramdisks.differ_by_arch()
            || self.dhcp_hosts.is_some()
    }

    /// Returns a handle that reports the progress of its work to a node.
    fn images_for(&self, node: NodeId) -> Images {
        let (nodes, runtime) = (Arc::clone(&self.nodes), self.runtime.clone());
        let report = move |now| report(&nodes, &runtime, node, Preparation::entry(now));
        self.images
            .observed(PREPARATION_REPORT_EVERY, Arc::new(report))
    }

    /// Whether the deployment of `node` goes on with the same image, here or after a takeover.
    fn needs_image(&self, node: &NodeRecord) -> bool {
        let image = |node: &NodeRecord| node.instance_info.summary_map().remove("image_source");
        let now = self.records.state.read().node(node.id).cloned();
        now.is_some_and(|now| {
            let is_deploying = matches!(now.provision_state, Deploying | WaitCallBack);
            is_deploying && image(&now) == image(node)
        })
    }

    /// Fetches and checks what a conductor has to serve for the node's instance.
    async fn prepare_instance(self: &Arc<Self>, node: &NodeRecord) -> Result<(), ProvisionError> {
        let is_container = match node.interfaces.deploy {
            DeployInterface::CustomAgent => false,
            DeployInterface::Bootc => true,
            _ => match self.find_image(node).await? {
                Some(DiskImage::Served(image)) => {
                    // No conductor has the id 0.
                    let all = others(self.records.state.read().conductors(), node, ConductorId(0));
                    let converts = self.converts_in_advance(&image, node);
                    self.complete_later(image, converts, all.into_iter().collect());
                    false
                }
                image => image.is_none(),
            },
        };
        if is_container {
            self.container(node).await?;
        }
        let attempt = self.records.attempt(node);
        let drive = attempt.map_err(ProvisionError::permanent)?.config_drive;
        let stored = drive_keeper::check_stored(&self.drives, node.id, drive);
        stored.await.map_err(ProvisionError::permanent)
    }

    /// Fetches or checks the files of a live instance, and returns them.
    async fn prepare_live(
        &self,
        node: &NodeRecord,
        is_served: bool,
    ) -> Result<Source, ProvisionError> {
        let source = match Source::of(node) {
            None => return Err(ProvisionError::permanent("the node has no boot_iso")),
            Some(Source::Image(id)) => self.images.live_source(id, node).await?,
            Some(source) => source,
        };
        if is_served {
            let served = baton_model::node::live::Served::new(String::new(), source.clone());
            let attempt = live::attempt(node, served, &self.records.options.append);
            self.prepare_boot(node, attempt).await?;
        } else {
            let checked = live::check_direct(&self.web, &source).await;
            checked.map_err(ProvisionError::permanent)?;
        }
        Ok(source)
    }

    /// Fetches the files that the machine will boot. An error is permanent, because the HTTP client
    /// has already retried.
    async fn prepare_boot(
        &self,
        node: &NodeRecord,
        attempt: Result<Attempt, String>,
    ) -> Result<(), ProvisionError> {
        let attempt = attempt.map_err(ProvisionError::permanent)?;
        let (image, parameters) = (&attempt.image, &attempt.parameters);
        // A damaged inventory must not prevent the inspection that replaces it.
        let inventory = stored_inventory(&self.records.state.copy(), node.id).unwrap_or_default();
        let prepared = async {
            self.boots
                .prepare(image, parameters, BootMethod::of(node))
                .await?;
            let architecture = architecture::certain(node, &inventory);
            self.boots.check_kernel(image, architecture).await
        };
        let failed = |error| format!("could not prepare the boot files: {error}");
        prepared
            .await
            .map_err(|error| ProvisionError::permanent(failed(error)))
    }

    async fn call_agent(
        &self,
        node: &NodeRecord,
        call: AgentCall,
    ) -> Result<CallResponse, ProvisionError> {
        match call {
            AgentCall::ReadInventory => {
                let command = Command::GetHardwareInfo;
                let report = self.run_command(node, &command).await?;
                let found = report.inventory().ok_or_else(|| {
                    ProvisionError::transient("the deploy agent sent no inventory")
                })?;
                self.check_machine(node, &found).await?;
                Ok(CallResponse::Inventory(Box::new(found)))
            }
            AgentCall::Rescue => {
                let info = node.instance_info.summary_map();
                let hash = info.get(HASHED_PASSWORD).and_then(Value::as_str);
                let hash = hash
                    .ok_or_else(|| ProvisionError::permanent("the node has no rescue password"))?;
                let command = Command::FinalizeRescue {
                    hashed_password: Secret::new(hash.into()),
                };
                self.run_command(node, &command).await?;
                Ok(CallResponse::Done)
            }
            AgentCall::LockDown => {
                // A failure is only logged: the agent could be locked down already, and the reboot
                // that follows stops the agent in any case.
                if let Err(error) = self.run_command(node, &Command::Lockdown).await {
                    tracing::warn!(node = %node.id, %error, "could not lock the deploy agent down");
                }
                Ok(CallResponse::Done)
            }
            AgentCall::ListSteps(flow) => self.list(node, flow).await.map(CallResponse::Steps),
            AgentCall::RunStep {
                flow,
                number,
                step,
                version,
            } => self.step(node, flow, number, step, version).await,
            AgentCall::LoadKernel => self.load_kernel(node).await,
            AgentCall::StartKernel => self.start_kernel(node).await,
            AgentCall::FinishDisk => self.finish_disk(node).await,
        }
    }

    /// Runs a command in the agent, and treats a failed command as a permanent failure.
    async fn run_command(
        &self,
        node: &NodeRecord,
        command: &Command,
    ) -> Result<CommandReport, ProvisionError> {
        let report = self.client.run(&agent(node)?, command).await?;
        match &report.state {
            CommandState::Failed(failure) => Err(ProvisionError::permanent(format!(
                "the deploy agent could not do {command}: {failure}"
            ))),
            _ => Ok(report),
        }
    }

    fn image_request(&self, node: &NodeRecord) -> Result<ImageRequest, ProvisionError> {
        let request = ImageRequest::read(
            node.id,
            node.instance_info.summary(),
            &self.records.options.rules,
        );
        request.map_err(|error| ProvisionError::permanent(error.to_string()))
    }
}

fn agent(node: &NodeRecord) -> Result<Agent, ProvisionError> {
    let ramdisk = Ramdisk::of(node);
    let ramdisk = ramdisk.ok_or_else(|| ProvisionError::permanent("the node has no ramdisk"))?;
    let url = ramdisk.url.clone();
    Ok(Agent {
        node: node.id,
        url: url.ok_or_else(|| ProvisionError::transient("the deploy agent has not called yet"))?,
        certificate: ramdisk.certificate.clone(),
        token: Secret::new(ramdisk.token().into()),
    })
}

/// Returns a rate-limited callback that reports the progress of a machine's downloads to the
/// conductor that manages its node.
fn reporter(nodes: Arc<dyn NodeGateway>, runtime: Handle) -> impl Fn(Fetch) + Send + Sync {
    let reported = Mutex::new(BTreeMap::<(NodeId, Item), Instant>::new());
    move |fetch| {
        let now = Instant::now();
        let position = fetch.start + fetch.sent;
        let is_complete = fetch.is_over && position >= fetch.bytes;
        {
            let mut reported = reported.lock().unwrap_or_else(PoisonError::into_inner);
            let last = reported.get(&(fetch.node, fetch.item));
            if !is_complete && last.is_some_and(|last| now.duration_since(*last) < REPORT_EVERY) {
                return;
            }
            if reported.len() >= REPORTS_MAX {
                reported.clear();
            }
            reported.insert((fetch.node, fetch.item), now);
        }
        let percent = (position * 100).checked_div(fetch.bytes).unwrap_or(100);
        let entry = Entry::fetched(fetch.peer, fetch.item, percent);
        report(&nodes, &runtime, fetch.node, entry);
    }
}

/// Sends an observation to the conductor that manages a node, and does not wait.
fn report(nodes: &Arc<dyn NodeGateway>, runtime: &Handle, node: NodeId, entry: Entry) {
    let nodes = Arc::clone(nodes);
    runtime.spawn(async move {
        let id = RequestId("fetch".into());
        if let Err(error) = nodes.request(node, id, NodeRequest::Observed(entry)).await {
            tracing::debug!(%node, %error, "could not tell the owner of a node about its files");
        }
    });
}
