//! Runs brokers under fault injection, and restarts each on the same ports after a stop or a crash.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::try_join_all;
use tokio::net::lookup_host;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::Instant;
use verdict_core::access::Principal;
use verdict_server::config::{MemoryBucket, ServerConfig};
use verdict_server::lifecycle::{LifecycleState, reached};
use verdict_server::server::{Env, ServeError, serve_with_hooks};
use verdict_server::storage::MemoryDisk;
use verdict_transport::entropy::entropy;
use verdict_transport::listen_socket::{self, Families};
use verdict_transport::listeners::{self, Listener, SecurityProtocol};
use verdict_transport::reserved_port::ReservedPort;

use super::broker_status::BrokerStage;
use super::cluster::{CHANGE_TIMEOUT, node_id};
use super::file_system::FaultyFileSystem;
use super::hooks::BrokerHooks;
use super::parse::Trigger;
use super::placement::Placement;
use super::{Event, FaultInjector, bootstrap};

/// No takeover waits for the lease, and a busy machine must not cause one.
const LEASE_MS: u64 = 60_000;
/// The time after which a failed member of a cluster starts again.
const REPLACEMENT_DELAY: Duration = Duration::from_secs(1);

/// Runs and restarts the brokers until the fault injector stops them permanently. Calls `on_ready`
/// with the bootstrap address after the first start.
pub async fn supervise(
    mut settings: ServerConfig,
    injector: Arc<FaultInjector>,
    on_ready: impl FnOnce(SocketAddr) + Send + 'static,
) -> Result<(), ServeError> {
    crate::test_broker::default_to_kafka(&mut settings);
    let mut ports = Vec::new();
    let addresses = reserve_ports(&mut settings, &mut ports).await?;
    injector.state().further_addresses = addresses[1..].to_vec();
    if injector.brokers() == 1 {
        return supervise_broker(settings, &injector, 0, Box::new(on_ready)).await;
    }
    check_authorizer(&settings)?;
    let mut forwarders = JoinSet::new();
    for (listener, address) in addresses.iter().map(ToString::to_string).enumerate() {
        let bound = listen_socket::bind(&address, Families::Both).await;
        let (socket, _) = bound.map_err(|error| ServeError::Listen { address, error })?;
        forwarders.spawn(bootstrap::forward(socket, listener, Arc::clone(&injector)));
    }
    settings.test_bucket = Some(MemoryBucket::default());
    let mut brokers = Vec::new();
    for broker in 0..injector.brokers() {
        let mut settings = member_settings(&settings, &addresses, broker);
        let own = reserve_ports(&mut settings, &mut ports).await?;
        injector.state().brokers[broker].addresses = own;
        brokers.push(supervise_broker(settings, &injector, broker, Box::new(drop)));
    }
    let formation = async {
        let formed = injector.form_cluster().await;
        formed
            .map_err(|error| ServeError::Unusable(format!("the cluster did not form: {error}")))?;
        on_ready(addresses[0]);
        std::future::pending().await
    };
    let result = tokio::select! {
        biased;
        result = try_join_all(brokers) => result.map(drop),
        result = formation => result,
    };
    // After a failure, this ends the threads of the other brokers.
    injector.kill();
    forwarders.shutdown().await;
    result
}

/// Rejects an authorizer that would deny the requests between the brokers.
fn check_authorizer(settings: &ServerConfig) -> Result<(), ServeError> {
    let broker = &settings.broker;
    if broker.authorizer_class_name.is_none()
        || broker.super_users.names().contains(Principal::anonymous().as_str())
    {
        return Ok(());
    }
    let reason = "the brokers of a test cluster connect to each other without credentials; add \
                  User:ANONYMOUS to super.users";
    Err(ServeError::Unusable(reason.to_owned()))
}

/// Returns the configuration of one broker of a cluster. Its listeners have free ports on the hosts
/// of the bootstrap addresses, and one more is for the other brokers.
fn member_settings(
    cluster: &ServerConfig,
    bootstrap: &[SocketAddr],
    broker: usize,
) -> ServerConfig {
    let mut settings = cluster.clone();
    settings.broker.node_id = node_id(broker);
    settings.broker.keeps_partitions = true;
    if !settings.broker.given.contains("verdict.lease.ms") {
        settings.broker.verdict_lease_ms = LEASE_MS;
    }
    settings.broker.verdict_http_listen.take_if(|_| broker > 0);
    settings.listen = SocketAddr::new(bootstrap[0].ip(), 0).to_string();
    let advertised = settings.further.iter_mut().map(|listener| {
        listener.listen.1 = 0;
        &mut listener.advertise
    });
    advertised.chain([&mut settings.advertise]).flatten().for_each(|address| address.1 = 0);
    settings.further.push(Listener {
        name: "INTER_BROKER".to_owned(),
        protocol: SecurityProtocol::Plaintext,
        listen: ("127.0.0.1".to_owned(), 0),
        advertise: None,
    });
    settings
}

async fn supervise_broker(
    settings: ServerConfig,
    injector: &Arc<FaultInjector>,
    broker: usize,
    on_ready: Box<dyn FnOnce(SocketAddr) + Send>,
) -> Result<(), ServeError> {
    let mut on_ready = Some(on_ready);
    loop {
        let (phase_sender, mut phase) = watch::channel(LifecycleState::Run);
        let Some(files) = injector.on_starting(broker, phase_sender) else { return Ok(()) };
        let (first, shared_injector) = (on_ready.take(), Arc::clone(injector));
        let is_first = first.is_some();
        let env = Env {
            files: Arc::new(files),
            entropy: entropy().map_err(ServeError::Thread)?,
            phase: phase.clone(),
            on_ready: Box::new(move |address| {
                if let Some(first) = first {
                    first(address);
                }
                shared_injector.on_ready(broker);
            }),
        };
        let hooks = BrokerHooks::new(Arc::clone(injector), broker);
        match serve_with_hooks(settings.clone(), env, Some(Arc::new(hooks))).await {
            // A member whose disk has failed exits, and a deployment replaces it.
            Err(ServeError::Unusable(reason)) if injector.can_replace(broker, is_first) => {
                tracing::warn!(broker, reason, "a broker of the test cluster failed");
                injector.stop_brokers(Some(broker), LifecycleState::Kill, REPLACEMENT_DELAY);
            }
            // An injected disk fault can fail the start. The test decides when to try again.
            Err(ServeError::Unusable(reason)) if !is_first => {
                injector.on_failed_start(broker, reason);
                reached(&mut phase, LifecycleState::Stop).await;
            }
            result => result?,
        }
        injector.wait_while_down(broker).await;
    }
}

/// Gives each listener with port 0 one that stays free while the broker is down. Returns the addresses
/// of all listeners.
async fn reserve_ports(
    settings: &mut ServerConfig,
    ports: &mut Vec<ReservedPort>,
) -> Result<Vec<SocketAddr>, ServeError> {
    let first = reserve_port(&settings.listen, ports).await?;
    settings.listen = first.to_string();
    let mut addresses = vec![first];
    for listener in &mut settings.further {
        let local = reserve_port(&listeners::bind_address(&listener.listen), ports).await?;
        listener.listen.1 = local.port();
        addresses.push(local);
    }
    Ok(addresses)
}

async fn reserve_port(
    address: &str,
    ports: &mut Vec<ReservedPort>,
) -> Result<SocketAddr, ServeError> {
    let listen_error = |error| ServeError::Listen { address: address.to_owned(), error };
    let host = if address.starts_with(':') { "0.0.0.0" } else { "" };
    let mut reserved = format!("{host}{address}");
    ports.extend(ReservedPort::replace_zero(&mut reserved).map_err(listen_error)?);
    let local = lookup_host(reserved).await.map_err(listen_error)?.next();
    local.ok_or_else(|| listen_error(std::io::ErrorKind::AddrNotAvailable.into()))
}

impl FaultInjector {
    /// Returns the file system of a broker that is about to start, or `None` if it must stay down.
    fn on_starting(
        self: &Arc<Self>,
        broker: usize,
        phase: watch::Sender<LifecycleState>,
    ) -> Option<FaultyFileSystem> {
        let mut state = self.state();
        if state.is_stopped {
            return None;
        }
        if let Some(placement) = &mut state.placement {
            placement.on_member_changed(broker);
            // The disk of a clustered broker is only a cache.
            state.brokers[broker].disk = MemoryDisk::new();
        }
        let status = &mut state.brokers[broker];
        (status.stage, status.phase) = (BrokerStage::Starting, Some(phase));
        Some(FaultyFileSystem { files: status.disk.boot(|| 0), injector: Arc::clone(self), broker })
    }

    /// Waits for the downtime of a broker that has stopped, and until the others have taken over.
    async fn wait_while_down(&self, broker: usize) {
        let downtime = {
            let status = &mut self.state().brokers[broker];
            (status.stage, status.phase) = (BrokerStage::Down, None);
            status.downtime
        };
        let restart_at = Instant::now() + downtime;
        self.on_change_begun();
        let has_taken_over = || {
            let state = self.state();
            let is_pending = |it: &Placement| !it.is_settled() && !it.is_restarting();
            state.is_stopped
                || state.ready_brokers().is_empty()
                || !state.placement.as_ref().is_some_and(is_pending)
        };
        self.wait(CHANGE_TIMEOUT, has_taken_over).await;
        let rest = restart_at.saturating_duration_since(Instant::now());
        self.wait(rest, || self.state().is_stopped).await;
    }

    /// Returns whether a broker that has failed is a member of a cluster, with a valid configuration.
    fn can_replace(&self, broker: usize, is_first_start: bool) -> bool {
        let state = self.state();
        state.placement.is_some()
            && !(is_first_start && state.brokers[broker].stage == BrokerStage::Starting)
    }

    fn on_failed_start(&self, broker: usize, reason: String) {
        let mut state = self.state();
        let stage = &mut state.brokers[broker].stage;
        // A restart may already have been requested.
        if *stage != BrokerStage::Stopping {
            *stage = BrokerStage::Failed(reason);
        }
        drop(state);
        self.wake();
    }

    fn on_ready(&self, broker: usize) {
        let mut state = self.state();
        // The broker may already have been stopped or killed.
        if state.brokers[broker].stage != BrokerStage::Starting {
            return;
        }
        state.brokers[broker].stage = BrokerStage::Ready;
        state.events.add_for(broker, Event::Ready);
        drop(state);
        for (number, action) in self.fire(broker, |place| *place == Trigger::Ready).0 {
            self.apply_triggered(number, &action, broker);
        }
        self.on_change_begun();
    }
}
