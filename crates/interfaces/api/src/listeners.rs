//! The listeners of a conductor, each on its own address: the public API, the admin endpoint, and
//! the deploy listener for machines. The separate addresses keep the machines' network away from
//! everything else.

use crate::admin::compute_metrics::register_notifier_metrics;
use crate::admin::host_metrics::register_host_metrics;
use crate::admin::power_metrics::register_power_metrics;
use crate::admin::{AdminApi, AdminToken, ApiPorts, OnApiPort, dashboard};
use crate::audit::{AuditLog, log_members};
use crate::bmc_events::BmcEvents;
use crate::cluster::Cluster;
use crate::cluster::changes::Changes;
use crate::http::csrf::{name_of, refuse_foreign_page};
use crate::http::identity::{Peer, is_public};
use crate::http::origin::DeployListener;
use crate::http::service::{HEALTHCHECK, PublicApi};
use crate::listen::server::{ServeOptions, serve};
use crate::listen::tls::Certificate;
use crate::notifications::metrics::NotificationMetrics;
use crate::observing;
use crate::options::ApiOptions;
use crate::probes::Probes;
use crate::system_report;
use axum::body::{Body, Bytes};
use axum::response::{IntoResponse as _, Response};
use baton_config::Config;
use baton_config::sections::AuthStrategy;
use baton_config::tls::{self, CertificateError};
use baton_model::node::system::REPORT_PATH;
use baton_model::port::BoxFuture;
use hyper::body::Incoming;
use hyper::{Request, Uri};
use prometheus_client::registry::Registry;
use std::future::Future;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;
use std::sync::{Arc, Mutex};
use tokio::net::TcpListener;
use tokio::runtime::Handle;
use tokio::sync::watch;
use tokio::task::JoinHandle;

/// The certificates of the listeners, if configured.
pub struct Certificates {
    public: Option<Arc<Certificate>>,
    admin: Option<Arc<Certificate>>,
    deploy: Option<Arc<Certificate>>,
}

impl Certificates {
    /// Loads the configured certificates, and checks that Keystone's CA file can be read.
    ///
    /// # Errors
    /// [`CertificateError`]
    pub fn load(config: &Config) -> Result<Self, CertificateError> {
        if config.default.auth_strategy == AuthStrategy::Keystone {
            let keystone = &config.keystone_authtoken;
            tls::client(keystone.cafile.as_deref(), keystone.insecure)?;
        }
        let load = |chain: &Option<PathBuf>, key: &Option<PathBuf>| match (chain, key) {
            (Some(chain), Some(key)) => {
                Certificate::load(chain.clone(), key.clone()).map(|one| Some(Arc::new(one)))
            }
            _ => Ok(None),
        };
        let api = &config.api;
        let public = api
            .cert_file
            .clone()
            .zip(api.key_file.clone())
            .map(|(chain, key)| {
                Certificate::load_with_minimum(chain, key, api.server_tls_minimum_version)
            });
        Ok(Self {
            public: public.transpose()?.map(Arc::new),
            admin: load(&config.admin.cert_file, &config.admin.key_file)?,
            deploy: match &config.deploy.cert_file {
                _ if config.deploy.tls_listen.is_none() => None,
                Some(_) => load(&config.deploy.cert_file, &config.deploy.key_file)?,
                None => load(&config.api.cert_file, &config.api.key_file)?,
            },
        })
    }
}

/// The handler that serves boot files and images to machines.
#[derive(Clone)]
pub struct MachineFiles(Arc<FileHandler>, Handle);

type FileHandler = dyn Fn(IpAddr, Request<()>) -> BoxFuture<'static, Response> + Send + Sync;

impl MachineFiles {
    /// Wraps `handler`, which gets the client's address and the request. The listeners for machines
    /// run on `runtime`.
    pub fn new<F, A, B>(runtime: Handle, handler: F) -> Self
    where
        F: Fn(IpAddr, Request<()>) -> A + Send + Sync + 'static,
        A: Future<Output = hyper::Response<B>> + Send + 'static,
        B: hyper::body::Body<Data = Bytes> + Send + 'static,
        B::Error: Into<axum::BoxError>,
    {
        let handler: Arc<FileHandler> = Arc::new(move |peer, request| {
            let response = handler(peer, request);
            Box::pin(async move { response.await.map(Body::new) })
        });
        Self(handler, runtime)
    }
}

/// A listener could not be opened.
#[derive(Debug, thiserror::Error)]
pub enum ListenError {
    /// The address cannot be bound.
    #[error("could not listen on {address} ({option})")]
    Address {
        /// The address to listen on.
        address: SocketAddr,
        /// The configuration option that sets the address.
        option: &'static str,
        /// The error from the operating system.
        #[source]
        source: io::Error,
    },
    /// The audit log, which records changes made through the listeners, cannot be opened.
    #[error("could not open the audit log {} ([log] audit_file)", path.display())]
    Audit {
        /// The path of the audit log.
        path: PathBuf,
        /// The error from the operating system.
        #[source]
        source: io::Error,
    },
}

/// Handles a request to the admin listener, which also serves the Bare Metal API. `is_open` means
/// that the Bare Metal API needs no authentication.
///
/// Callers without the admin token authenticate as they do at the Bare Metal API. Cross-site
/// browser requests are refused.
pub async fn handle_admin_request<B>(
    operators: &AdminApi,
    api: &PublicApi,
    is_open: bool,
    request: Request<B>,
) -> Response
where
    B: hyper::body::Body<Data = Bytes> + Send + 'static,
    B::Error: Into<axum::BoxError>,
{
    let (mut parts, body) = request.into_parts();
    if let Err(refused) = refuse_foreign_page(&parts, &[name_of(&parts)]) {
        return refused.into_response();
    }
    if let Err(refused) = operators.admit(&mut parts, api, is_open).await {
        return refused;
    }
    let is_api = parts.uri.path().starts_with("/v1");
    parts.extensions.insert(api.clone());
    // A dry run makes the same checks as the Bare Metal API.
    parts.extensions.insert(api.options());
    let request = Request::from_parts(parts, body);
    if is_api {
        api.handle(request).await
    } else {
        operators.handle(request).await
    }
}

/// Handles a request to the port of the API, with `[admin] on_api_port`.
async fn handle_on_api_port(
    operators: &AdminApi,
    api: &PublicApi,
    mut request: Request<Incoming>,
) -> Response {
    let path = request.uri().path();
    if path.starts_with("/admin/") {
        request.extensions_mut().insert(OnApiPort);
        return handle_admin_request(operators, api, false, request).await;
    }
    // The dashboard's files contain no data, and show the form for the login.
    if let Some(name) = path.strip_prefix("/page/") {
        return dashboard::file(name);
    }
    match path {
        "/dashboard" | "/dashboard/" => return dashboard::file("index.html"),
        "/readyz" => *request.uri_mut() = Uri::from_static(HEALTHCHECK),
        _ => {}
    }
    api.handle(request).await
}

/// Wraps `handler` to write an audit log line for each audited request.
fn audited<F, A>(
    log: Option<Arc<AuditLog>>,
    handler: F,
) -> impl Fn(Request<Incoming>) -> BoxFuture<'static, Response> + Clone + Send + Sync + 'static
where
    F: Fn(Request<Incoming>) -> A + Clone + Send + Sync + 'static,
    A: Future<Output = Response> + Send + 'static,
{
    move |mut request: Request<Incoming>| {
        let log = log.clone();
        // The request carries the log, because the handler of a bulk action writes a line for each
        // node that it acts on.
        if let Some(log) = &log {
            request.extensions_mut().insert(Arc::clone(log));
        }
        let line = log.as_ref().and_then(|log| log.before(&request));
        let pending = handler(request);
        Box::pin(async move {
            let (Some(log), Some(line)) = (log, line) else {
                return pending.await;
            };
            // A separate task finishes the request and its audit line even if the client
            // disconnects.
            let task = tokio::spawn(async move {
                let response = pending.await;
                let written = log.after(line, &response);
                written.await;
                response
            });
            match task.await {
                Ok(response) => response,
                Err(failed) => std::panic::resume_unwind(failed.into_panic()),
            }
        })
    }
}

/// The listeners of a conductor that is starting: only the admin listener is open, for [`Probes`].
/// The port of the API stays closed, so that clients and load balancers try another conductor.
pub struct Startup {
    certificates: Certificates,
    probes: Probes,
    stop: watch::Sender<bool>,
    admin: Option<(SocketAddr, JoinHandle<()>)>,
}

impl Startup {
    /// Opens the admin listener at `address`, on the current runtime.
    ///
    /// If that fails, [`Listeners::open`] tries again and returns the error. The usual cause is a
    /// second process of this conductor, for which the start of the cluster has a better message.
    pub async fn begin(address: SocketAddr, certificates: Certificates, probes: Probes) -> Self {
        let mut startup = Self {
            certificates,
            probes,
            stop: watch::Sender::new(false),
            admin: None,
        };
        startup.admin = startup.open_admin(address).await.ok();
        startup
    }

    /// Returns the admin listener, and opens it if necessary.
    async fn open_admin(
        &mut self,
        address: SocketAddr,
    ) -> Result<(SocketAddr, JoinHandle<()>), ListenError> {
        if let Some(open) = self.admin.take() {
            return Ok(open);
        }
        let (probes, tls) = (self.probes.clone(), self.certificates.admin.clone());
        let handler = move |request| probes.clone().handle(request);
        listen(
            address,
            "[admin] listen",
            ServeOptions::admin(tls),
            handler,
            &self.stop,
        )
        .await
    }
}

/// The running listeners of a conductor.
pub struct Listeners {
    api: PublicApi,
    changes: Arc<Changes>,
    stop: watch::Sender<bool>,
    servers: Vec<JoinHandle<()>>,
    stop_admin: watch::Sender<bool>,
    admin_server: JoinHandle<()>,
    /// Where the public API listens.
    pub public: SocketAddr,
    /// Where the admin endpoint listens.
    pub admin: SocketAddr,
}

impl Listeners {
    /// Opens the listeners on the current runtime, and starts the driver of rollouts.
    ///
    /// # Errors
    /// [`ListenError`]
    pub fn open(
        config: &Config,
        mut startup: Startup,
        ports: ApiPorts,
        files: Option<MachineFiles>,
        notifications: NotificationMetrics,
    ) -> BoxFuture<'_, Result<Self, ListenError>> {
        Box::pin(async move {
            let (admin, admin_server) = startup.open_admin(config.admin.listen).await?;
            let Startup {
                certificates,
                probes,
                stop: stop_admin,
                ..
            } = startup;
            let stop = watch::Sender::new(false);
            let audit = match &config.log.audit_file {
                Some(path) => {
                    let clock = Arc::clone(&ports.env.clock);
                    match AuditLog::open(path, config.log.audit_reads, clock).await {
                        Ok(log) => Some(Arc::new(log)),
                        // The emergency power-off must work, and it is in the ordinary log too.
                        Err(error) if ports.cluster.report().write_error.is_some() => {
                            tracing::error!(%error, "this read-only conductor has no audit log");
                            None
                        }
                        Err(source) => {
                            return Err(ListenError::Audit {
                                path: path.clone(),
                                source,
                            });
                        }
                    }
                }
                None => None,
            };
            let mut metrics = Registry::default();
            let changes = ports.changes.clone();
            let events = BmcEvents::new(ports.nodes.clone());
            let api = PublicApi::new(ports.deps(), ApiOptions::from(config));
            let cluster = Arc::new(Cluster::new(ports.deps(), api.live_options()));
            let clock = Arc::clone(&ports.env.clock);
            api.register_metrics(&mut metrics);
            notifications.register(&mut metrics);
            register_notifier_metrics(&mut metrics, ports.notifier.clone());
            register_host_metrics(&mut metrics, config);
            register_power_metrics(&mut metrics, ports.power.clone(), ports.machines.clone());
            let members = log_members(audit.clone(), ports.cluster.clone());
            let observer = ports.observer.clone();
            let token = match observer.clone() {
                Some(token) => AdminToken::Generated(token),
                None => AdminToken::of_conductor(config, &*ports.env.entropy),
            };
            let operators = AdminApi::new(ports, token, Arc::new(Mutex::new(metrics)));
            let rollouts = operators.drive_audited(api.clone(), audit.clone());
            let stages = operators.measure_stages();
            let (shared_api, shared_observer) = (api.clone(), observer.clone());
            let is_open = config.default.auth_strategy == AuthStrategy::NoAuth;
            let on_api_port = (config.admin.on_api_port && !is_open).then(|| operators.clone());
            let handler = audited(audit.clone(), move |request| {
                let (operators, api) = (on_api_port.clone(), shared_api.clone());
                observing::guard(
                    shared_observer.clone(),
                    request,
                    move |request| async move {
                        match operators {
                            Some(operators) => {
                                Box::pin(handle_on_api_port(&operators, &api, request)).await
                            }
                            None => api.handle(request).await,
                        }
                    },
                )
            });
            let address = SocketAddr::new(config.api.host_ip, config.api.port);
            let option = "[api] host_ip, port";
            let (public, public_server) = listen(
                address,
                option,
                ServeOptions::api(certificates.public),
                handler,
                &stop,
            )
            .await?;
            let shared_api = api.clone();
            let admin_handler = audited(audit, move |request| {
                let (operators, api) = (operators.clone(), shared_api.clone());
                observing::guard(observer.clone(), request, move |request| async move {
                    handle_admin_request(&operators, &api, is_open, request).await
                })
            });
            let mut servers = vec![public_server];
            if let (Some(address), Some(files)) = (config.deploy.listen, files) {
                let MachineFiles(files, runtime) = files;
                let serving = |tls| ServeOptions::deploy(tls, runtime.clone());
                let files =
                    move |request: Request<Incoming>| files(peer_of(&request), request.map(drop));
                if let Some(address) = config.deploy.bmc_listen {
                    let (option, options) = ("[deploy] bmc_listen", serving(None));
                    servers.push(
                        listen(address, option, options, files.clone(), &stop)
                            .await?
                            .1,
                    );
                }
                let agents = api.clone();
                let handler = move |mut request: Request<Incoming>| {
                    request.extensions_mut().insert(DeployListener);
                    let (agents, files) = (agents.clone(), files.clone());
                    let (cluster, now) = (Arc::clone(&cluster), clock.wall());
                    async move {
                        if is_public(request.uri().path()) {
                            return agents.handle(request).await;
                        }
                        if request.uri().path().starts_with(REPORT_PATH) {
                            let (uri, peer) = (request.uri().clone(), peer_of(&request));
                            let stored = system_report::store(&cluster, &uri, peer, now).await;
                            return stored.into_response();
                        }
                        files(request).await
                    }
                };
                if let Some(address) = config.deploy.tls_listen {
                    let (option, tls) = ("[deploy] tls_listen", certificates.deploy);
                    let plain = handler.clone();
                    let handler = move |request: Request<Incoming>| {
                        let (events, plain) = (events.clone(), plain.clone());
                        async move {
                            match BmcEvents::address(&request) {
                                Some(to) => events.receive(to, request.into_body()).await,
                                None => plain(request).await,
                            }
                        }
                    };
                    let (_, server) = listen(address, option, serving(tls), handler, &stop).await?;
                    servers.push(server);
                }
                let (_, server) =
                    listen(address, "[deploy] listen", serving(None), handler, &stop).await?;
                servers.push(server);
            }
            probes.set_started(api.clone(), admin_handler);
            let mut stopping = stop.subscribe();
            servers.push(tokio::spawn(async move {
                tokio::select! {
                    () = rollouts => {}
                    () = members => {}
                    () = stages => {}
                    _ = stopping.wait_for(|stop| *stop) => {}
                }
            }));
            Ok(Self {
                api,
                changes,
                stop,
                servers,
                stop_admin,
                admin_server,
                public,
                admin,
            })
        })
    }

    /// Applies reloaded options.
    pub fn set_options(&self, options: ApiOptions) {
        self.api.set_options(options);
    }

    /// Reports this conductor as not ready from now on. Requests are still served.
    pub fn set_stopping(&self) {
        self.api.set_stopping();
    }

    /// Stops accepting requests, and waits for those in flight.
    pub fn close(mut self) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            self.stop_admin.send_replace(true);
            self.close_except_admin().await;
            wait_for(self.admin_server).await;
        })
    }

    /// Like [`Listeners::close`], but the admin endpoint keeps serving.
    pub async fn close_except_admin(&mut self) {
        self.stop.send_replace(true);
        self.changes.end();
        for server in self.servers.drain(..) {
            wait_for(server).await;
        }
    }
}

async fn wait_for(server: JoinHandle<()>) {
    if let Err(error) = server.await {
        tracing::error!(%error, "a listener stopped with an error");
    }
}

/// Serves requests on `address` with `handler` until `stop` is set.
async fn listen<F, A>(
    address: SocketAddr,
    option: &'static str,
    options: ServeOptions,
    handler: F,
    stop: &watch::Sender<bool>,
) -> Result<(SocketAddr, JoinHandle<()>), ListenError>
where
    F: Fn(Request<Incoming>) -> A + Clone + Send + Sync + 'static,
    A: Future<Output = Response> + Send + 'static,
{
    let failed = |source| ListenError::Address {
        address,
        option,
        source,
    };
    let runtime = options.runtime.clone().unwrap_or_else(Handle::current);
    // A socket belongs to the runtime that has opened it.
    let opened = runtime.spawn(TcpListener::bind(address)).await;
    let listener = opened.map_err(io::Error::from).flatten().map_err(failed)?;
    let bound = listener.local_addr().map_err(failed)?;
    let mut stopping = stop.subscribe();
    let shutdown = async move {
        drop(stopping.wait_for(|stop| *stop).await);
    };
    let server = serve(listener, handler, options, shutdown);
    Ok((bound, runtime.spawn(server)))
}

fn peer_of(request: &Request<Incoming>) -> IpAddr {
    let peer = request.extensions().get::<Peer>();
    peer.map_or(IpAddr::from([0, 0, 0, 0]), |peer| peer.0)
}
