//! The server: accepts connections, owns the phases of a life, joins everything at its end.
//!
//! A clean stop goes: no new connections, idle ones close; those with a request in the node have
//! [`STOP_GRACE`] to see its answer; then the node writes its last checkpoint; then all is over. One of
//! several brokers hands over what it leads before all that.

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

/// How long requests that are in the node when a stop begins may take to be answered.
pub const STOP_GRACE: Duration = Duration::from_secs(2);

/// What a server gets from the world it runs in.
pub struct Env {
    /// Its data directory.
    pub files: Arc<dyn Files>,
    /// 128 bits that differ in each life.
    pub entropy: u128,
    /// Ends its life.
    pub phase: watch::Receiver<Phase>,
    /// Told the address once it serves.
    pub on_ready: Box<dyn FnOnce(SocketAddr) + Send>,
}

/// Serves until the phase says otherwise.
///
/// # Errors
/// When it cannot listen, or start its threads.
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
            Next::Leave => life.node.urge_owner(Urgent::Stop).unwrap_or(()),
            Next::End => break,
        }
    }
    // Ends what is served over HTTP.
    drop(serving.ready);
    doors.shut().await;
    if let Some(http) = http {
        http.ended().await;
    }
    match serving.unusable {
        // What is still under way ends with the process.
        Some(reason) => Err(ServeError::Unusable(reason)),
        None => {
            life.end(phase).await;
            Ok(())
        }
    }
}

/// The next connection, as soon as there is a place for one. May be dropped half way.
async fn next(admission: &Admission, doors: &mut Doors) -> (Permit, Incoming) {
    (admission.free().await, doors.next().await)
}

/// One life of a broker: the node and its owner, its lanes, its connections.
struct Life {
    shared: Arc<Shared>,
    node: Arc<Driven<NodeMachine>>,
    notices: mpsc::UnboundedReceiver<Notice>,
    workers: Vec<Worker>,
    /// What connections obey: the life's phase, and a cut once the node has stopped.
    connections: watch::Sender<Phase>,
    /// Each connection holds a sender; the receiver ends with the last of them.
    alive: (mpsc::Sender<()>, mpsc::Receiver<()>),
    last_conn: u64,
    /// What holds for those who come by each door.
    gates: watch::Receiver<Gates>,
    admission: Arc<Admission>,
    /// Whether it is one of several, and has to hand over what it leads.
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
        // Beyond them connections wait, and so do their peers.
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
            let told = (Arc::clone(&meters), notice.clone());
            let (ways, worker) = Ways::start(plan, &node, &env.phase, told, members)?;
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
                let reason = "max.connections.per.ip are open from its address";
                tracing::warn!(%peer, reason, "refused a connection");
                return;
            }
            Err(Refused::TooFast(wait, place)) => {
                tracing::warn!(%peer, "refused a connection: too many a second from its address");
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

    /// Ends the life: cleanly when the phase is `Stop`, at once when it is `Kill`.
    async fn end(self, mut phase: watch::Receiver<Phase>) {
        let Self { shared, node, mut notices, workers, connections, alive, .. } = self;
        drop(shared);
        let (own, mut others) = alive;
        drop(own);
        let clean = async {
            connections.send_replace(Phase::Stop);
            tokio::time::timeout(STOP_GRACE, others.recv()).await.unwrap_or_else(|_| {
                tracing::info!("requests are left unanswered by the stop");
                None
            });
            node.urge_owner(Urgent::Stop).unwrap_or(());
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
        // `Stopped` or the kill has ended the node's owner. Its lanes end with the node.
        for worker in workers {
            worker.ended().await;
        }
        others.recv().await;
    }
}

/// One for each listener: those without settings ask for nothing.
fn guards(settings: &Settings) -> Vec<Arc<Guard>> {
    let given = settings.guards.iter().cloned();
    let all = given.chain(std::iter::repeat_with(|| Arc::new(Guard::open())));
    all.take(settings.further.len() + 1).collect()
}

/// What holds for the clients of each listener. The node itself speaks for the first of them, and tells
/// them its own address.
fn gates(
    settings: &Settings,
    guards: Vec<Arc<Guard>>,
    served: &[Served],
    members: &watch::Receiver<Vec<Contact>>,
) -> Vec<Arc<Gate>> {
    let gate = |(index, (Served { name, local, told }, guard)): (usize, (&Served, Arc<Guard>))| {
        let advertised = (index > 0).then(|| {
            let address = listeners::address(told);
            tracing::info!("{name} listens on {local}; its clients are told {address}");
            Advertised::new((settings.broker.node_id, name), told.clone(), members.clone())
        });
        Arc::new(Gate { name: name.clone(), guard, advertised })
    };
    served.iter().zip(guards).enumerate().map(gate).collect()
}

/// `listeners` and `advertised.listeners`, as they came out.
fn written(served: &[Served]) -> (String, String) {
    let all =
        |one: &dyn Fn(&Served) -> String| served.iter().map(one).collect::<Vec<_>>().join(",");
    (
        all(&|Served { name, local, .. }| format!("{name}://{local}")),
        all(&|Served { name, told, .. }| format!("{name}://{}", listeners::address(told))),
    )
}
