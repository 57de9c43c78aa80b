//! The server: starts the node and its workers, accepts connections, and joins all tasks at
//! shutdown.
//!
//! A clean shutdown has these steps:
//!
//! 1. A clustered broker hands over the partitions that it leads.
//! 2. The listeners and the idle connections are closed.
//! 3. Requests in flight get [`STOP_GRACE`] to complete.
//! 4. The node writes its final checkpoint.

use std::net::SocketAddr;
use std::num::NonZeroUsize;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::{mpsc, watch};
use verdict_core::cluster::Contact;
use verdict_core::io::ConnId;
use verdict_core::node::Node;
use verdict_transport::listeners::Protocol;
use verdict_transport::runtime::Worker;
use verdict_transport::{listeners, runtime};

use crate::cluster::{Plan, Ways};
use crate::config::connection_limits::{AddressRates, Limits};
use crate::config::listener_security::Guard;
use crate::config::{Served, Settings};
use crate::dispatch::combiner::Driven;
use crate::dispatch::events::{Notice, Urgent};
use crate::dispatch::io_workers::Lanes;
use crate::dispatch::scheduler::Traffic;
pub use crate::error::ServeError;
use crate::hooks::Hooks;
use crate::http::{self, About};
pub use crate::lifecycle::Phase;
use crate::lifecycle::reached;
use crate::metrics::Meters;
use crate::network::acceptor::{Doors, Incoming};
use crate::network::advertised_listener::Advertised;
use crate::network::connection::{Gate, Shared};
use crate::network::connection_quotas::{Admission, Permit, Refused};
use crate::network::reconfiguration::Gates;
use crate::network::{connection, credential_reload, reconfiguration};
use crate::node_driver;
use crate::node_driver::NodeMachine;
use crate::shutdown::{Next, Serving, late};
use crate::storage::Files;

/// The time that requests in flight have to complete after shutdown begins.
pub const STOP_GRACE: Duration = Duration::from_secs(2);

/// The environment in which a server runs.
pub struct Env {
    /// The data directory.
    pub files: Arc<dyn Files>,
    /// Random bits that must differ for each run of the server.
    pub entropy: u128,
    /// The signal to shut down or kill the server.
    pub phase: watch::Receiver<Phase>,
    /// Called with the address of the first listener when the server is ready.
    pub on_ready: Box<dyn FnOnce(SocketAddr) + Send>,
}

/// Runs the server until `env.phase` requests a shutdown or a kill.
///
/// # Errors
/// Fails if a listener cannot be bound, a thread cannot be started, or a clustered broker cannot
/// stay in the cluster.
pub async fn serve(settings: Settings, env: Env) -> Result<(), ServeError> {
    serve_with_hooks(settings, env, None).await
}

/// Like [`serve`], with optional test hooks.
///
/// # Errors
/// See [`serve`].
pub async fn serve_with_hooks(
    settings: Settings,
    env: Env,
    hooks: Option<Arc<dyn Hooks>>,
) -> Result<(), ServeError> {
    let guards = guards(&settings);
    let of_doors =
        guards.iter().map(|guard| (guard.connections_max, guard.connection_rate_max)).collect();
    let (rates, most) = (AddressRates::default(), settings.connections_max);
    let limits = Limits::read(&settings.broker, of_doors, rates, most);
    let admission = Arc::new(Admission::new(limits));
    let mut doors = Doors::open(&settings, &admission).await?;
    let mut life = Life::start(&settings, (guards, admission), &doors.locals, (&env, hooks))?;
    let (ready, is_ready) = watch::channel(false);
    let http = match &settings.broker.verdict_http_listen {
        Some(address) => {
            let shared = Arc::clone(&life.shared);
            let told = settings.served(&doors.locals).swap_remove(0).told;
            let is_open =
                settings.guards.first().is_none_or(|guard| guard.protocol == Protocol::Plaintext);
            let about = About { bootstrap: listeners::address(&told), is_open };
            Some(http::start(&address.0, shared, is_ready, about).await?)
        }
        None => None,
    };
    let mut phase = env.phase.clone();
    let mut serving = Serving {
        local: doors.locals[0],
        on_ready: Some(env.on_ready),
        ready,
        is_member: life.is_member,
        leaves_until: None,
        unusable: None,
    };
    loop {
        let next = tokio::select! {
            biased;
            () = reached(&mut phase, serving.next_phase()) => serving.phase_came(),
            next = late(serving.leaves_until) => next,
            notice = life.notices.recv() => serving.heard(notice),
            (free, incoming) = next(&life.admission, &mut doors) => {
                life.welcome(free, incoming);
                Next::GoOn
            }
        };
        match next {
            Next::GoOn => {}
            Next::Leave => {
                // This fails only if the node has already stopped.
                let _ = life.node.urge_owner(Urgent::Stop);
            }
            Next::End => break,
        }
    }
    // Dropping the sender stops the HTTP server.
    drop(serving.ready);
    doors.shut().await;
    if let Some(http) = http {
        http.ended().await;
    }
    match serving.unusable {
        // Work that is still in flight ends when the process exits.
        Some(reason) => Err(ServeError::Unusable(reason)),
        None => {
            life.end(phase).await;
            Ok(())
        }
    }
}

/// Waits for a free connection slot and then for the next connection. Cancel safe.
async fn next(admission: &Admission, doors: &mut Doors) -> (Permit, Incoming) {
    (admission.free().await, doors.next().await)
}

/// A running server: the node, its worker threads and its connections.
struct Life {
    shared: Arc<Shared>,
    node: Arc<Driven<NodeMachine>>,
    notices: mpsc::UnboundedReceiver<Notice>,
    workers: Vec<Worker>,
    /// The lifecycle state that connections watch. It becomes `Kill` once the node has stopped.
    connections: watch::Sender<Phase>,
    /// Each connection holds a sender, so the receiver closes when the last connection ends.
    alive: (mpsc::Sender<()>, mpsc::Receiver<()>),
    last_conn: u64,
    /// The current state of each listener.
    gates: watch::Receiver<Gates>,
    admission: Arc<Admission>,
    /// Whether the broker is clustered and must hand over its partitions before it stops.
    is_member: bool,
}

impl Life {
    fn start(
        settings: &Settings,
        (guards, admission): (Vec<Arc<Guard>>, Arc<Admission>),
        locals: &[SocketAddr],
        (env, hooks): (&Env, Option<Arc<dyn Hooks>>),
    ) -> Result<Self, ServeError> {
        let served = settings.served(locals);
        let (members, known) = watch::channel(Vec::new());
        let doors = gates(settings, guards, &served, &known);
        let (gates, seen_gates) = watch::channel(Gates::new(doors));
        credential_reload::start(&seen_gates, &env.phase).map_err(ServeError::Thread)?;
        let (say, said) = watch::channel(None);
        reconfiguration::start(
            settings.clone(),
            said,
            gates,
            Arc::clone(&admission),
            env.phase.clone(),
        )
        .map_err(ServeError::Thread)?;
        let mut broker = settings.broker_config(locals[0], env.entropy);
        (broker.listeners, broker.advertised_listeners) = written(&served);
        // When the queue is full, connections stop reading, which applies backpressure to clients.
        let queued_max = usize::try_from(broker.queued_max_requests).unwrap_or(1);
        let plan = Plan::read(settings)?;
        let node = Arc::new(Driven::new(queued_max));
        let (notice, notices) = mpsc::unbounded_channel();
        let meters = Arc::new(Meters::new(served.into_iter().map(|served| served.name)));
        let (lanes, mut workers) =
            Lanes::start(&env.files, &node, &env.phase, &meters).map_err(ServeError::Thread)?;
        let lights = env.files.lights().unwrap_or_default();
        let known = (Arc::clone(&lights), Arc::clone(&meters), hooks.clone());
        let shared = Arc::new(Shared::new(settings, &broker, Arc::clone(&node), known));
        let has_authorizer = broker.authorizer_class_name.is_some();
        let is_member = plan.is_some();
        let ways = plan.map(|plan| {
            let reporting = (Arc::clone(&meters), notice.clone());
            let (ways, worker) = Ways::start(plan, &node, &env.phase, reporting, members)?;
            workers.push(worker);
            Ok(ways)
        });
        let ways = ways.transpose().map_err(ServeError::Thread)?;
        let processors = std::thread::available_parallelism().unwrap_or(NonZeroUsize::MIN);
        let traffic = Traffic::new(&broker, lights, processors);
        let core = if is_member { Node::in_bucket(broker) } else { Node::new(broker) };
        let machine = NodeMachine::new(
            (core, settings.broker.node_id, has_authorizer),
            (lanes, traffic, ways, meters),
            (notice, say),
            (env.phase.clone(), hooks),
        );
        let owner = node_driver::own(machine, Arc::clone(&node));
        workers.push(runtime::dedicated("node", owner).map_err(ServeError::Thread)?);
        let (connections, _) = watch::channel(Phase::Run);
        let alive = mpsc::channel(1);
        Ok(Self {
            shared,
            node,
            notices,
            workers,
            connections,
            alive,
            last_conn: 0,
            gates: seen_gates,
            admission,
            is_member,
        })
    }

    fn welcome(&mut self, free: Permit, incoming: Incoming) {
        let Incoming { stream, peer, door, permit } = incoming;
        let place = match self.admission.take(free, peer.ip()) {
            Ok(place) => place,
            Err(Refused::TooMany) => {
                let reason = "the client address has reached max.connections.per.ip";
                tracing::warn!(%peer, reason, "rejected connection");
                return;
            }
            Err(Refused::TooFast(wait, place)) => {
                let reason = "the client address exceeded its connection_creation_rate quota";
                tracing::warn!(%peer, reason, "rejected connection");
                let mut phase = self.connections.subscribe();
                tokio::spawn(async move {
                    tokio::select! {
                        biased;
                        () = reached(&mut phase, Phase::Stop) => {}
                        () = tokio::time::sleep(wait) => {}
                    }
                    drop((stream, place, permit));
                });
                return;
            }
        };
        self.last_conn += 1;
        let id = ConnId(self.last_conn);
        let shared = Arc::clone(&self.shared);
        let phase = self.connections.subscribe();
        let alive = self.alive.0.clone();
        let gates = self.gates.clone();
        let meters = Arc::clone(&shared.meters);
        meters.opened(door);
        tokio::spawn(async move {
            connection::serve(shared, id, (stream, peer), (gates, door), phase).await;
            meters.closed(door);
            drop((place, permit));
            drop(alive);
        });
    }

    /// Stops the server: cleanly if the state is `Stop`, immediately if it is `Kill`.
    async fn end(self, mut phase: watch::Receiver<Phase>) {
        let Self { shared, node, mut notices, workers, connections, alive, .. } = self;
        drop(shared);
        let (own, mut others) = alive;
        drop(own);
        let clean = async {
            connections.send_replace(Phase::Stop);
            tokio::time::timeout(STOP_GRACE, others.recv()).await.unwrap_or_else(|_| {
                tracing::info!(
                    "shutdown grace period expired; closing connections with requests in flight"
                );
                None
            });
            // This fails only if the node has already stopped.
            let _ = node.urge_owner(Urgent::Stop);
            while let Some(notice) = notices.recv().await {
                if notice == Notice::Stopped {
                    break;
                }
            }
        };
        tokio::select! {
            biased;
            () = reached(&mut phase, Phase::Kill) => {}
            () = clean => {}
        }
        connections.send_replace(Phase::Kill);
        // The owner thread exits after `Stopped` or a kill. The I/O workers exit when the node is
        // dropped.
        for worker in workers {
            worker.ended().await;
        }
        others.recv().await;
    }
}

/// Returns the security configuration of each listener. The default is plaintext without
/// authentication.
fn guards(settings: &Settings) -> Vec<Arc<Guard>> {
    let given = settings.guards.iter().cloned();
    let all = given.chain(std::iter::repeat_with(|| Arc::new(Guard::open())));
    all.take(settings.further.len() + 1).collect()
}

/// Returns the initial state of each listener. The node already advertises the first listener's
/// address, so only responses on the other listeners need to be rewritten.
fn gates(
    settings: &Settings,
    guards: Vec<Arc<Guard>>,
    served: &[Served],
    members: &watch::Receiver<Vec<Contact>>,
) -> Vec<Arc<Gate>> {
    let gate = |(index, (Served { name, local, told }, guard)): (usize, (&Served, Arc<Guard>))| {
        let advertised = (index > 0).then(|| {
            let address = listeners::address(told);
            // Scripts read the port of a further listener from this prefix.
            tracing::info!("{name} listens on {local}; advertised as {address}");
            Advertised::new((settings.broker.node_id, name), told.clone(), members.clone())
        });
        Arc::new(Gate { name: name.clone(), guard, advertised })
    };
    served.iter().zip(guards).enumerate().map(gate).collect()
}

/// Returns the effective values of `listeners` and `advertised.listeners`.
fn written(served: &[Served]) -> (String, String) {
    let all =
        |one: &dyn Fn(&Served) -> String| served.iter().map(one).collect::<Vec<_>>().join(",");
    (
        all(&|Served { name, local, .. }| format!("{name}://{local}")),
        all(&|Served { name, told, .. }| format!("{name}://{}", listeners::address(told))),
    )
}
