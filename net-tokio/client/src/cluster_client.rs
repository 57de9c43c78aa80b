//! Maintains connections to the brokers of a cluster and routes each request to the leader or
//! coordinator.
//!
//! With a single bootstrap address, all requests go to that broker without discovery. A
//! comma-separated list of addresses denotes a cluster.

use std::collections::BTreeMap;
use std::time::Duration;

use kacrab_protocol::generated::{ErrorCode, ProduceRequestData};
use tokio::time::{sleep, timeout};
use verdict_core::wire::{Request, Response};
use verdict_judge::history::Fetch;

use super::{Client, ClientError, Place, discovery};
use crate::discovery::{Node, To};

/// The timeouts for the two passes of a lookup. The first is short, so that a stalled broker does
/// not delay the lookup.
const LOOKUP_TIMEOUTS: [Duration; 2] = [Duration::from_millis(100), Duration::from_secs(2)];
/// The interval at which other brokers are queried for a leader change while a response is
/// outstanding. A client that waited for its own timeout would measure that timeout instead of the
/// cluster's recovery.
const DOUBT_PAUSE: Duration = Duration::from_millis(250);
/// The retriable error for a request that could not be sent to any broker.
const NOBODY: ClientError = ClientError::Refused(ErrorCode::LeaderNotAvailable);

/// The connections and routing state of one client.
pub(crate) struct Links {
    /// The brokers to use for lookups. The first is tried next.
    bootstrap: Vec<String>,
    client_id: String,
    known: BTreeMap<To, Node>,
    /// The connections without a request in flight, by address.
    idle: BTreeMap<String, Client>,
}

impl Links {
    /// Creates a client without connecting.
    pub(crate) fn new(addresses: &str, client_id: &str) -> Self {
        let mut bootstrap: Vec<_> = addresses.split(',').map(|one| one.trim().to_owned()).collect();
        // Shuffle, so that a restarted client does not always get stale metadata from the same
        // broker.
        fastrand::shuffle(&mut bootstrap);
        let client_id = client_id.to_owned();
        Self { bootstrap, client_id, known: BTreeMap::new(), idle: BTreeMap::new() }
    }

    /// Connects to the first broker that accepts a connection.
    pub(crate) async fn any(self) -> Result<Client, ClientError> {
        let mut connected = Err(NOBODY);
        for address in &self.bootstrap {
            connected = Client::connect(address, &self.client_id).await;
            if connected.is_ok() {
                break;
            }
        }
        connected
    }

    /// Clears the cached routes, so that the next request looks up its destination again.
    pub(crate) fn forget(&mut self) {
        self.known.clear();
    }

    /// Like [`Client::call`], on the broker for `to`.
    pub(crate) async fn call(
        &mut self,
        to: &To,
        version: i16,
        request: &Request,
    ) -> Result<Response, ClientError> {
        let (node, mut client) = self.take(to).await?;
        let answer = self.unless_moved(to, &node, client.call(version, request)).await.flatten();
        self.give_back(node, client, answer.is_ok());
        answer
    }

    /// Like [`Client::produce`], on the broker for `to`.
    pub(crate) async fn produce(
        &mut self,
        to: &To,
        version: i16,
        data: &ProduceRequestData,
    ) -> Result<Response, ClientError> {
        let (node, mut client) = self.take(to).await?;
        let answer = self.unless_moved(to, &node, client.produce(version, data)).await.flatten();
        self.give_back(node, client, answer.is_ok());
        answer
    }

    /// Like [`Client::produce_in_row`], on the broker for `to`.
    pub(crate) async fn produce_in_row(
        &mut self,
        to: &To,
        version: i16,
        all: &[ProduceRequestData],
    ) -> Vec<Result<Response, ClientError>> {
        let (node, mut client) = match self.take(to).await {
            Ok(taken) => taken,
            Err(error) => return vec![Err(error)],
        };
        let answers = self.unless_moved(to, &node, client.produce_in_row(version, all)).await;
        let answers = answers.unwrap_or_else(|error| vec![Err(error)]);
        self.give_back(node, client, answers.iter().all(Result::is_ok));
        answers
    }

    /// Like [`Client::fetch`], on the partition's leader. The result records that broker's id.
    pub(crate) async fn fetch(
        &mut self,
        topic: &str,
        place: Place,
        asked_us: u64,
    ) -> Result<Fetch, ClientError> {
        let to = To::leader(topic, place.part.into());
        let (node, mut client) = self.take(&to).await?;
        let fetch = client.fetch(topic, place, asked_us);
        let fetch = self.unless_moved(&to, &node, fetch).await.flatten();
        let broker = usize::try_from(node.id).unwrap_or(0);
        self.give_back(node, client, fetch.is_ok());
        Ok(Fetch { broker, ..fetch? })
    }

    async fn take(&mut self, to: &To) -> Result<(Node, Client), ClientError> {
        if let [only] = &self.bootstrap[..] {
            let node = Node { id: 0, address: only.clone() };
            return self.connection(&node.address).await.map(|client| (node, client));
        }
        if !self.known.contains_key(to) {
            self.look_up(to, None).await;
        }
        let node = self.known.get(to).cloned().ok_or(NOBODY)?;
        let client = self.connection(&node.address).await.map_err(|_| NOBODY);
        Ok((node, client.inspect_err(|_| self.forget())?))
    }

    fn give_back(&mut self, node: Node, client: Client, is_sound: bool) {
        if is_sound {
            self.idle.insert(node.address, client);
        } else {
            self.forget();
        }
    }

    async fn connection(&mut self, address: &str) -> Result<Client, ClientError> {
        match self.idle.remove(address) {
            Some(client) => Ok(client),
            None => Client::connect(address, &self.client_id).await,
        }
    }

    /// Waits for a response, but fails with a timeout if another broker reports that the
    /// destination has moved.
    async fn unless_moved<T>(
        &mut self,
        to: &To,
        asked: &Node,
        answer: impl Future<Output = T>,
    ) -> Result<T, ClientError> {
        if self.bootstrap.len() == 1 {
            return Ok(answer.await);
        }
        let moved = async {
            while self.known.get(to).is_none_or(|node| node == asked) {
                sleep(DOUBT_PAUSE).await;
                self.look_up(to, Some(&asked.address)).await;
            }
        };
        tokio::select! {
            biased;
            answer = answer => Ok(answer),
            () = moved => Err(ClientError::Timeout),
        }
    }

    /// Updates the routes from the next broker that responds. The brokers are used round-robin,
    /// because one may have stale metadata for a long time.
    async fn look_up(&mut self, to: &To, except: Option<&str>) {
        for patience in LOOKUP_TIMEOUTS {
            for _ in 0..self.bootstrap.len() {
                let address = self.bootstrap[0].clone();
                self.bootstrap.rotate_left(1);
                if except != Some(&address)
                    && let Ok(Ok(())) = timeout(patience, self.ask(address, to)).await
                {
                    return;
                }
            }
        }
    }

    async fn ask(&mut self, address: String, to: &To) -> Result<(), ClientError> {
        let mut client = self.connection(&address).await?;
        self.known.extend(discovery::ask(&mut client, to).await?);
        self.idle.insert(address, client);
        Ok(())
    }
}
