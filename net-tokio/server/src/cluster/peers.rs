//! Sends requests to other brokers and reports exactly one response or error for each.
//!
//! A broker handles one request per connection at a time, and writing a marker waits for the
//! bucket. Each concurrent request therefore gets its own connection, which is kept open for reuse.
//! Failed connection attempts are retried with exponential backoff.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use kacrab_protocol::KafkaString;
use tokio::sync::{Semaphore, mpsc, watch};
use tokio::time::{Instant, timeout};
use verdict_client::{Client, ClientError};
use verdict_core::cluster::{ClusterInput, Contact, NodeId, PeerError, PeerRequestId};
use verdict_core::wire::{ApiVersionsRequest, Request, Response};

use super::Among;

/// The maximum number of connections to one broker: the core's limit on requests in flight, plus a
/// margin for requests that the core has abandoned.
const CONNECTIONS_MAX: usize = 96;
/// The backoff after a failed connection attempt. It doubles with each consecutive failure.
const PAUSE: Duration = Duration::from_millis(50);
const PAUSE_DOUBLED_MAX: u32 = 4;
/// The minimum interval between log lines about an unreachable broker.
const COMPLAINT_PAUSE: Duration = Duration::from_secs(10);
/// The ApiVersions version to send. All supported brokers accept it.
const API_VERSIONS: i16 = 3;

/// The state shared by all requests to other brokers.
pub(super) struct Others {
    /// The listener and security configuration.
    pub(super) among: Among,
    /// The request timeout.
    pub(super) patience: Duration,
    /// The brokers in the cluster and their addresses.
    pub(super) members: watch::Receiver<Vec<Contact>>,
}

/// A request to another broker.
pub(super) struct Errand {
    pub(super) id: PeerRequestId,
    pub(super) to: NodeId,
    pub(super) version: i16,
    pub(super) request: Box<Request>,
}

/// Sends requests until the node is dropped.
pub(super) async fn run(
    others: Others,
    mut errands: mpsc::UnboundedReceiver<Errand>,
    tell: impl Fn(ClusterInput) -> bool,
) {
    let mut links: BTreeMap<NodeId, Arc<Link>> = BTreeMap::new();
    let mut under_way = FuturesUnordered::new();
    loop {
        tokio::select! {
            biased;
            Some((id, result)) = under_way.next() => {
                if !tell(ClusterInput::Answer { id, result }) {
                    return;
                }
            }
            next = errands.recv() => {
                let Some(errand) = next else { return };
                let link = link(&mut links, &others, errand.to);
                under_way.push(go(&others, link, errand));
            }
        }
    }
}

/// Returns the connection pool for a broker. Drops the pools of brokers that have left the cluster
/// or changed their address.
fn link(links: &mut BTreeMap<NodeId, Arc<Link>>, others: &Others, to: NodeId) -> Option<Arc<Link>> {
    let members = others.members.borrow();
    links.retain(|_, link| members.contains(&link.member));
    let member = members.iter().find(|member| member.id == to)?;
    let link = links.entry(to).or_insert_with(|| Arc::new(Link::new(member.clone())));
    Some(Arc::clone(link))
}

async fn go(
    others: &Others,
    link: Option<Arc<Link>>,
    Errand { id, version, request, .. }: Errand,
) -> (PeerRequestId, Result<Response, PeerError>) {
    let Some(link) = link else { return (id, Err(PeerError::Disconnected)) };
    let mut members = others.members.clone();
    let result = tokio::select! {
        biased;
        answered = timeout(others.patience, link.ask(others, version, &request)) => {
            answered.unwrap_or_else(|_| {
                link.complain("the request timed out");
                Err(PeerError::Disconnected)
            })
        }
        // The broker left the cluster. Its host may have failed without closing the connection.
        _ = members.wait_for(|members| !members.contains(&link.member)) => {
            Err(PeerError::Disconnected)
        }
    };
    (id, result)
}

/// The pool of connections to one broker.
struct Link {
    member: Contact,
    places: Semaphore,
    now: Mutex<Now>,
}

/// The mutable state of a pool.
#[derive(Default)]
struct Now {
    /// Open connections without a request in flight.
    idle: Vec<Connection>,
    /// The number of consecutive failed connection attempts.
    failures: u32,
    /// The earliest time for the next connection attempt.
    rests_until: Option<Instant>,
    complained_at: Option<Instant>,
}

/// A connection to another broker.
struct Connection {
    client: Client,
    /// The broker's supported version range for each API key.
    known: BTreeMap<i16, (i16, i16)>,
}

impl Link {
    fn new(member: Contact) -> Self {
        Self { member, places: Semaphore::new(CONNECTIONS_MAX), now: Mutex::default() }
    }

    fn now(&self) -> MutexGuard<'_, Now> {
        self.now.lock().unwrap_or_else(PoisonError::into_inner)
    }

    async fn ask(
        &self,
        others: &Others,
        version: i16,
        request: &Request,
    ) -> Result<Response, PeerError> {
        let _place = self.places.acquire().await;
        let mut connection = match self.unused() {
            Some(connection) => connection,
            None => self.connect(others).await?,
        };
        let known = connection.known.get(&(request.api_key() as i16));
        if !known.is_some_and(|(from, to)| (*from..=*to).contains(&version)) {
            self.now().idle.push(connection);
            return Err(PeerError::UnsupportedVersion);
        }
        match connection.client.call(version, request).await {
            Ok(response) => {
                self.now().idle.push(connection);
                Ok(response)
            }
            Err(error) => {
                self.complain(&error.to_string());
                Err(PeerError::Disconnected)
            }
        }
    }

    /// Takes an idle connection that is still open.
    fn unused(&self) -> Option<Connection> {
        let mut now = self.now();
        while let Some(mut connection) = now.idle.pop() {
            if connection.client.is_quiet() {
                return Some(connection);
            }
        }
        None
    }

    async fn connect(&self, others: &Others) -> Result<Connection, PeerError> {
        let rests_until = self.now().rests_until;
        if let Some(until) = rests_until {
            tokio::time::sleep_until(until).await;
        }
        match self.greet(others).await {
            Ok(connection) => {
                let mut now = self.now();
                (now.failures, now.rests_until) = (0, None);
                Ok(connection)
            }
            Err(error) => {
                {
                    let mut now = self.now();
                    let pause = PAUSE.saturating_mul(1 << now.failures.min(PAUSE_DOUBLED_MAX));
                    now.failures += 1;
                    now.rests_until = Some(Instant::now() + pause);
                }
                self.complain(&error.to_string());
                Err(PeerError::Disconnected)
            }
        }
    }

    async fn greet(&self, others: &Others) -> Result<Connection, ClientError> {
        let address = others.among.address(&self.member).map_err(ClientError::Protocol)?;
        let mut client = Client::connect_by(&others.among.entry, &address, "").await?;
        client.be_patient(others.patience);
        let hello = ApiVersionsRequest {
            client_software_name: KafkaString::from_static("verdict"),
            client_software_version: KafkaString::from_static(env!("CARGO_PKG_VERSION")),
            ..Default::default()
        };
        match client.call(API_VERSIONS, &Request::ApiVersions(hello)).await? {
            Response::ApiVersions(data) if data.error_code == 0 => {
                let known = data
                    .api_keys
                    .iter()
                    .map(|api| (api.api_key, (api.min_version, api.max_version)));
                Ok(Connection { client, known: known.collect() })
            }
            _ => Err(ClientError::Protocol("the ApiVersions request failed".to_owned())),
        }
    }

    fn complain(&self, reason: &str) {
        let mut now = self.now();
        if now.complained_at.is_none_or(|at| at.elapsed() >= COMPLAINT_PAUSE) {
            now.complained_at = Some(Instant::now());
            let Contact { id, host, port, .. } = &self.member;
            tracing::warn!(
                node_id = id,
                %host,
                port = *port,
                reason,
                "request to another broker failed"
            );
        }
    }
}
