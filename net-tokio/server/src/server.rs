//! The server: starts the node and its workers, accepts connections, and joins all tasks at
//! shutdown.
//!
//! A clean shutdown has these steps:
//!
//! 1. A clustered broker verifies its objects in the bucket, and hands over the partitions that it leads.
//! 2. The listeners are closed, and so are the connections that are idle or wait for other clients.
//! 3. The other requests in flight get [`STOP_GRACE`] to complete.
//! 4. The node writes its final checkpoint.

use std::net::SocketAddr;
use std::num::NonZeroUsize;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::{mpsc, watch};
use verdict_core::cluster::BrokerRegistration;
use verdict_core::io::ConnId;
use verdict_core::node::Node;
use verdict_transport::listeners::SecurityProtocol;
use verdict_transport::runtime::WorkerHandle;
use verdict_transport::{listeners, runtime};

use crate::cluster::InterBrokerConfig;
use crate::cluster::process_locks::ProcessLocks;
use crate::cluster::short_lease;
use crate::cluster::{ClusterIo, ClusterIoConfig};
use crate::config::connection_limits::{ConnectionLimits, IpConnectionRates};
use crate::config::dynamic::DynamicConfig;
use crate::config::listener_security::ListenerSecurity;
use crate::config::{BoundListener, ServerConfig};
use crate::dispatch::combiner::Combiner;
use crate::dispatch::events::{NodeNotice, UrgentInput};
use crate::dispatch::io_workers::IoWorkers;
use crate::dispatch::scheduler::RequestScheduler;
pub use crate::error::{ExitCause, ServeError};
use crate::hooks::Hooks;
use crate::http::{self, BootstrapInfo};
pub use crate::lifecycle::LifecycleState;
use crate::lifecycle::reached;
use crate::metrics::ServerMetrics;
use crate::network::acceptor::{AcceptedConnection, Acceptor};
use crate::network::advertised_listener::AdvertisedListener;
use crate::network::connection::ConnectionContext;
use crate::network::connection_quotas::{ConnectionQuotas, QuotaRejection};
use crate::network::listener_state::{ListenerState, ListenerStates};
use crate::network::{connection, credential_reload, reconfiguration};
use crate::node_driver;
use crate::node_driver::{NodeDriver, NodeDriverParts};
use crate::shutdown::{AcceptLoopAction, AcceptLoopState, handover_timeout};
use crate::storage::FileSystem;

/// The time that requests in flight have to complete after shutdown begins.
pub(crate) const STOP_GRACE: Duration = Duration::from_secs(2);

/// The environment in which a server runs.
pub struct Env {
    /// The data directory.
    pub files: Arc<dyn FileSystem>,
    /// Random bits that must differ for each run of the server.
    pub entropy: u128,
    /// The signal to shut down or kill the server.
    pub phase: watch::Receiver<LifecycleState>,
    /// Called with the address of the first listener when the server is ready.
    pub on_ready: Box<dyn FnOnce(SocketAddr) + Send>,
}

/// Runs the server until `env.phase` requests a shutdown or a kill.
///
/// # Errors
/// Fails if a listener cannot be bound, a thread cannot be started, recovery fails, the data has ACLs
/// while `authorizer.class.name` is absent, or a clustered broker cannot stay in the cluster.
pub async fn serve(settings: ServerConfig, env: Env) -> Result<(), ServeError> {
    Ok(serve_with_exit_cause(settings, env).await?)
}

/// Like [`serve`], but reports whether the configuration caused a failure.
///
/// # Errors
/// See [`serve`].
#[doc(hidden)]
pub async fn serve_with_exit_cause(mut settings: ServerConfig, env: Env) -> Result<(), ExitCause> {
    settings.broker.rejects_unenforced_acls = true;
    run_boxed(settings, env, None).await
}

/// Like [`serve`], for a test broker: it takes optional hooks, and starts with ACLs that it does not
/// enforce.
///
/// # Errors
/// See [`serve`].
pub async fn serve_with_hooks(
    settings: ServerConfig,
    env: Env,
    hooks: Option<Arc<dyn Hooks>>,
) -> Result<(), ServeError> {
    Ok(run_boxed(settings, env, hooks).await?)
}

/// An `async fn` is compiled in each crate that awaits it. The box keeps the server in this crate,
/// which is also optimized more than the command line.
#[inline(never)]
fn run_boxed(
    settings: ServerConfig,
    env: Env,
    hooks: Option<Arc<dyn Hooks>>,
) -> futures_util::future::BoxFuture<'static, Result<(), ExitCause>> {
    Box::pin(run(settings, env, hooks))
}

async fn run(
    settings: ServerConfig,
    env: Env,
    hooks: Option<Arc<dyn Hooks>>,
) -> Result<(), ExitCause> {
    let securities = listener_security(&settings);
    let quotas = Arc::new(connection_quotas(&settings, &securities));
    let mut acceptor = Acceptor::open(&settings, &quotas).await?;
    let mut server = RunningServer::start(
        &settings,
        securities,
        quotas,
        &acceptor.local_addresses,
        &env,
        hooks,
    )?;
    log_start(&settings, &acceptor.local_addresses);
    let (ready, is_ready) = watch::channel(false);
    let http = match &settings.broker.verdict_http_listen {
        Some(address) => {
            let context = Arc::clone(&server.context);
            let about = bootstrap_info(&settings, &acceptor.local_addresses);
            let listeners = server.listeners.clone();
            Some(http::start(&address.0, context, is_ready, listeners, about).await?)
        }
        None => None,
    };
    let mut phase = env.phase.clone();
    let mut state = AcceptLoopState {
        local: acceptor.local_addresses[0],
        on_ready: Some(env.on_ready),
        ready,
        is_clustered: server.is_clustered,
        handover_deadline: None,
        fatal_error: None,
    };
    loop {
        let next = tokio::select! {
            biased;
            () = reached(&mut phase, state.next_phase()) => state.on_phase_reached(),
            next = handover_timeout(state.handover_deadline) => next,
            notice = server.notices.recv() => state.on_notice(notice),
            incoming = acceptor.next() => {
                server.spawn_connection(incoming);
                AcceptLoopAction::Continue
            }
        };
        match next {
            AcceptLoopAction::Continue => {}
            AcceptLoopAction::Leave => {
                // This fails only if the node has already stopped.
                let _ = server.node.submit_to_owner(UrgentInput::Stop);
            }
            AcceptLoopAction::End => break,
        }
    }
    // Dropping the sender stops the HTTP server.
    drop(state.ready);
    acceptor.close().await;
    if let Some(http) = http {
        http.ended().await;
    }
    // The work that a failed clustered broker still has in flight ends when the process exits.
    if state.fatal_error.is_none() || !server.is_clustered {
        server.shut_down(phase).await;
    }
    state.fatal_error.map_or(Ok(()), Err)
}

/// Logs the version and the effective listeners.
fn log_start(settings: &ServerConfig, local_addresses: &[SocketAddr]) {
    let (listeners, advertised) = effective_listeners(&settings.bound_listeners(local_addresses));
    let protocols = settings.listener_protocols().into_iter();
    let protocols: Vec<_> =
        protocols.map(|(name, protocol)| format!("{name}:{}", protocol.name())).collect();
    let version = env!("CARGO_PKG_VERSION");
    let protocols = protocols.join(",");
    tracing::info!(version, listeners, advertised, protocols, "starting Verdict");
}

/// Returns the command-line option that names the broker's bucket or data directory.
fn storage_option(settings: &ServerConfig) -> String {
    match settings.bucket() {
        Some(bucket) => format!("--bucket {}", crate::cluster::BucketAddress::name_of(bucket)),
        None => format!("--data {}", settings.broker.log_dir),
    }
}

/// Describes the first listener for the HTTP server.
fn bootstrap_info(settings: &ServerConfig, local_addresses: &[SocketAddr]) -> BootstrapInfo {
    let advertised_address =
        settings.bound_listeners(local_addresses).swap_remove(0).advertised_address;
    let is_plaintext = settings
        .guards
        .first()
        .is_none_or(|security| security.protocol == SecurityProtocol::Plaintext);
    let advertised =
        settings.bound_listeners(local_addresses).into_iter().map(|it| it.advertised_address.0);
    BootstrapInfo {
        hosts: advertised.chain(settings.asked.console_hosts()).collect(),
        bootstrap: listeners::address(&advertised_address),
        // A clustered broker does not start with an invalid configuration.
        inter_broker: settings.bucket().and_then(|_| InterBrokerConfig::read(settings).ok()),
        is_plaintext,
        has_authorizer: settings.broker.authorizer_class_name.is_some(),
        is_public: settings.asked.console_is_public(),
        shows_records: settings.asked.console_shows_records(),
    }
}

fn connection_quotas(
    settings: &ServerConfig,
    securities: &[Arc<ListenerSecurity>],
) -> ConnectionQuotas {
    let listener_limits = securities
        .iter()
        .map(|security| (security.connections_max, security.connection_rate_max))
        .collect();
    let (rates, max_connections) = (IpConnectionRates::default(), settings.connections_max);
    let limits = ConnectionLimits::read(&settings.broker, listener_limits, rates, max_connections);
    let mut quotas = ConnectionQuotas::new(limits);
    if let Some(listener) = separate_inter_broker_listener(settings) {
        quotas
            .reserve(listener, crate::config::resources::connections_for_brokers(max_connections));
    }
    quotas
}

/// Returns the index of the inter-broker listener, if clients have another one.
fn separate_inter_broker_listener(settings: &ServerConfig) -> Option<usize> {
    if settings.bucket().is_none() || settings.further.is_empty() {
        return None;
    }
    // A clustered broker does not start with an invalid configuration.
    let name = InterBrokerConfig::read(settings).ok()?.listener;
    settings.listener_protocols().iter().position(|(listener, _)| *listener == name)
}

/// A running server: the node, its worker threads and its connections.
struct RunningServer {
    context: Arc<ConnectionContext>,
    node: Arc<Combiner<NodeDriver>>,
    notices: mpsc::UnboundedReceiver<NodeNotice>,
    workers: Vec<WorkerHandle>,
    /// The lifecycle state that connections watch. It becomes `Kill` once the node has stopped.
    connections: watch::Sender<LifecycleState>,
    /// Each connection holds a sender, so the receiver closes when the last connection ends.
    alive: (mpsc::Sender<()>, mpsc::Receiver<()>),
    last_conn: u64,
    /// The current state of each listener.
    listeners: watch::Receiver<ListenerStates>,
    quotas: Arc<ConnectionQuotas>,
    /// Whether the broker is clustered and must hand over its partitions before it stops.
    is_clustered: bool,
}

impl RunningServer {
    fn start(
        settings: &ServerConfig,
        securities: Vec<Arc<ListenerSecurity>>,
        quotas: Arc<ConnectionQuotas>,
        locals: &[SocketAddr],
        env: &Env,
        hooks: Option<Arc<dyn Hooks>>,
    ) -> Result<Self, ServeError> {
        let served = settings.bound_listeners(locals);
        let (members, known) = watch::channel(Vec::new());
        let states = ListenerStates::new(gates(settings, securities, &served, &known));
        let (config_tx, config_rx) = watch::channel(None);
        let listeners = start_listener_updates(settings, states, config_rx, &quotas, &env.phase)
            .map_err(ServeError::Thread)?;
        let mut broker = settings.broker_config(locals[0], env.entropy);
        (broker.listeners, broker.advertised_listeners) = effective_listeners(&served);
        // When the queue is full, connections stop reading, which applies backpressure to clients.
        let queued_max = usize::try_from(broker.queued_max_requests).unwrap_or(1);
        let cluster_config = ClusterIoConfig::read(settings)?;
        broker.given_others.extend(cluster_config.iter().filter_map(ClusterIoConfig::journal));
        let is_clustered = cluster_config.is_some();
        broker.limits = settings.node_limits(is_clustered);
        let node = Arc::new(Combiner::new(queued_max));
        let (notice, notices) = mpsc::unbounded_channel();
        let names = served.into_iter().map(|served| served.name);
        let metrics = Arc::new(ServerMetrics::new(names).with_overload(&quotas.overload));
        let (io_workers, mut workers) = IoWorkers::start(&env.files, &node, &env.phase, &metrics)
            .map_err(ServeError::Thread)?;
        let io_hints = env.files.lights().unwrap_or_default();
        let context = Arc::new(ConnectionContext::new(
            settings,
            &broker,
            Arc::clone(&node),
            Arc::clone(&io_hints),
            Arc::clone(&metrics),
            hooks.clone(),
        ));
        let started = cluster_config.map(|config| {
            let files = Arc::clone(&env.files);
            let metrics = Arc::clone(&metrics);
            ClusterIo::start(config, &node, &env.phase, files, metrics, notice.clone(), members)
        });
        let (cluster_io, worker) = started.transpose().map_err(ServeError::Thread)?.unzip();
        workers.extend(worker);
        let processors = std::thread::available_parallelism().unwrap_or(NonZeroUsize::MIN);
        let scheduler = RequestScheduler::new(&broker, io_hints, processors);
        let locks = process_locks(settings, env);
        let driver = NodeDriver::new(NodeDriverParts {
            has_authorizer: broker.authorizer_class_name.is_some(),
            node: new_node(settings, broker, locks.as_ref())?,
            node_id: settings.broker.node_id,
            location: storage_option(settings),
            io_workers,
            scheduler,
            memory: Arc::clone(&context.memory),
            turns_clients_away: Arc::clone(&context.turns_clients_away),
            cluster_id: settings.asked.cluster_id().map(str::to_owned),
            cluster_io,
            metrics,
            notices: notice,
            dynamic_config: config_tx,
            phase: env.phase.clone(),
            hooks,
        });
        let owner = node_driver::own(driver, Arc::clone(&node), locks);
        workers.push(runtime::dedicated("node", owner).map_err(ServeError::Thread)?);
        Ok(Self {
            context,
            node,
            notices,
            workers,
            connections: watch::channel(LifecycleState::Run).0,
            alive: mpsc::channel(1),
            last_conn: 0,
            listeners,
            quotas,
            is_clustered,
        })
    }

    fn spawn_connection(&mut self, incoming: AcceptedConnection) {
        let AcceptedConnection { stream, peer, listener_index, permit, broker_permit } = incoming;
        let slot = match self.quotas.admit(broker_permit, peer.ip()) {
            Ok(slot) => slot,
            Err(QuotaRejection::TooMany) => {
                let reason = "the client address has reached max.connections.per.ip";
                tracing::warn!(%peer, reason, "rejected connection");
                return;
            }
            Err(QuotaRejection::TooFast(wait, slot)) => {
                let reason = "the client address exceeded its connection_creation_rate quota";
                tracing::warn!(%peer, reason, "rejected connection");
                let mut phase = self.connections.subscribe();
                tokio::spawn(async move {
                    tokio::select! {
                        biased;
                        () = reached(&mut phase, LifecycleState::Stop) => {}
                        () = tokio::time::sleep(wait) => {}
                    }
                    drop((stream, slot, permit));
                });
                return;
            }
        };
        self.last_conn += 1;
        let id = ConnId(self.last_conn);
        let context = Arc::clone(&self.context);
        let phase = self.connections.subscribe();
        let alive = self.alive.0.clone();
        let gates = self.listeners.clone();
        let metrics = Arc::clone(&context.metrics);
        metrics.record_opened(listener_index);
        tokio::spawn(async move {
            connection::serve(context, id, stream, peer, gates, listener_index, phase).await;
            metrics.record_closed(listener_index);
            drop((slot, permit));
            drop(alive);
        });
    }

    /// Stops the server: cleanly if the state is `Stop`, immediately if it is `Kill`.
    async fn shut_down(self, mut phase: watch::Receiver<LifecycleState>) {
        let Self { context, node, mut notices, workers, connections, alive, .. } = self;
        drop(context);
        let (own, mut others) = alive;
        drop(own);
        let clean = async {
            connections.send_replace(LifecycleState::Stop);
            tokio::time::timeout(STOP_GRACE, others.recv()).await.unwrap_or_else(|_| {
                tracing::info!(
                    "shutdown grace period expired; closing connections with requests in flight"
                );
                None
            });
            // This fails only if the node has already stopped.
            let _ = node.submit_to_owner(UrgentInput::Stop);
            while let Some(notice) = notices.recv().await {
                if notice == NodeNotice::Stopped {
                    break;
                }
            }
        };
        tokio::select! {
            biased;
            () = reached(&mut phase, LifecycleState::Kill) => {}
            () = clean => {}
        }
        connections.send_replace(LifecycleState::Kill);
        // The owner thread exits after `Stopped` or a kill. The I/O workers exit when the node is
        // dropped.
        for worker in workers {
            worker.ended().await;
        }
        others.recv().await;
    }
}

/// Starts the tasks that reload credentials and apply dynamic configuration. Returns a receiver for
/// the current state of each listener.
fn start_listener_updates(
    settings: &ServerConfig,
    initial: ListenerStates,
    dynamic_config: watch::Receiver<Option<DynamicConfig>>,
    quotas: &Arc<ConnectionQuotas>,
    phase: &watch::Receiver<LifecycleState>,
) -> std::io::Result<watch::Receiver<ListenerStates>> {
    let (sender, receiver) = watch::channel(initial);
    credential_reload::start(&receiver, phase)?;
    reconfiguration::start(
        settings.clone(),
        dynamic_config,
        sender,
        Arc::clone(quotas),
        phase.clone(),
    )?;
    Ok(receiver)
}

/// Returns the security configuration of each listener. The default is plaintext without
/// authentication.
fn listener_security(settings: &ServerConfig) -> Vec<Arc<ListenerSecurity>> {
    let configured = settings.guards.iter().cloned();
    let all = configured.chain(std::iter::repeat_with(|| Arc::new(ListenerSecurity::plaintext())));
    all.take(settings.further.len() + 1).collect()
}

/// Returns the initial state of each listener. The node already advertises the first listener's
/// address, so only responses on the other listeners need to be rewritten.
fn gates(
    settings: &ServerConfig,
    securities: Vec<Arc<ListenerSecurity>>,
    served: &[BoundListener],
    members: &watch::Receiver<Vec<BrokerRegistration>>,
) -> Vec<Arc<ListenerState>> {
    let gate = |(index, (BoundListener { name, local, advertised_address }, security)): (
        usize,
        (&BoundListener, Arc<ListenerSecurity>),
    )| {
        let advertised = (index > 0).then(|| {
            let address = listeners::address(advertised_address);
            // Scripts read the port of a further listener from this prefix.
            tracing::info!("{name} listens on {local}; advertised as {address}");
            AdvertisedListener::new(
                settings.broker.node_id,
                name,
                advertised_address.clone(),
                members.clone(),
            )
        });
        Arc::new(ListenerState { name: name.clone(), security, advertised })
    };
    served.iter().zip(securities).enumerate().map(gate).collect()
}

/// Returns the effective values of `listeners` and `advertised.listeners`.
fn effective_listeners(served: &[BoundListener]) -> (String, String) {
    let all = |one: &dyn Fn(&BoundListener) -> String| {
        served.iter().map(one).collect::<Vec<_>>().join(",")
    };
    (
        all(&|BoundListener { name, local, .. }| format!("{name}://{local}")),
        all(&|BoundListener { name, advertised_address, .. }| {
            format!("{name}://{}", listeners::address(advertised_address))
        }),
    )
}

fn process_locks(settings: &ServerConfig, env: &Env) -> Option<ProcessLocks> {
    settings.bucket().map(|bucket| match settings.test_bucket {
        Some(_) => ProcessLocks::in_process(&env.files),
        None => ProcessLocks::acquire(bucket, settings.broker.node_id, &env.files),
    })
}

fn new_node(
    settings: &ServerConfig,
    config: verdict_core::config::BrokerConfig,
    locks: Option<&ProcessLocks>,
) -> Result<Node, ServeError> {
    let topics = settings.asked.declared_topics();
    let topics = topics.map_err(|error| ServeError::Unusable(error.to_string()))?;
    let mut config = config.with_server_defaults();
    config.verdict_lease_short_ms = short_lease::configured_or_default(settings);
    let mut node = match locks {
        Some(locks) => Node::in_bucket(config, locks.names.clone()),
        None => Node::new(config),
    };
    node.declare_topics(topics);
    Ok(node)
}
