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
use verdict_judge::history::ObservedFetch;

use super::{Client, ClientError, FetchPosition, discovery};
use crate::discovery::{BrokerAddress, Destination};

/// The timeouts for the two passes of a lookup. The first is short, so that a stalled broker does
/// not delay the lookup.
const LOOKUP_TIMEOUTS: [Duration; 2] = [Duration::from_millis(100), Duration::from_secs(2)];
/// The interval at which other brokers are queried for a leader change while a response is
/// outstanding. A client that waited for its own timeout would measure that timeout instead of the
/// cluster's recovery.
const LEADER_CHECK_INTERVAL: Duration = Duration::from_millis(250);
/// The retriable error for a request that could not be sent to any broker.
const NO_BROKER: ClientError = ClientError::Refused(ErrorCode::LeaderNotAvailable);

/// The connections and routing state of one client.
pub(crate) struct ClusterClient {
    /// The brokers to use for lookups. The first is tried next.
    bootstrap: Vec<String>,
    client_id: String,
    routes: BTreeMap<Destination, BrokerAddress>,
    /// The connections without a request in flight, by address.
    idle: BTreeMap<String, Client>,
}

impl ClusterClient {
    /// Creates a client without connecting.
    pub(crate) fn new(addresses: &str, client_id: &str) -> Self {
        let mut bootstrap: Vec<_> = addresses.split(',').map(|one| one.trim().to_owned()).collect();
        // Shuffle, so that a restarted client does not always get stale metadata from the same
        // broker.
        fastrand::shuffle(&mut bootstrap);
        let client_id = client_id.to_owned();
        Self { bootstrap, client_id, routes: BTreeMap::new(), idle: BTreeMap::new() }
    }

    /// Connects to the first broker that accepts a connection.
    pub(crate) async fn connect_any(self) -> Result<Client, ClientError> {
        let mut connected = Err(NO_BROKER);
        for address in &self.bootstrap {
            connected = Client::connect(address, &self.client_id).await;
            if connected.is_ok() {
                break;
            }
        }
        connected
    }

    /// Clears the cached routes, so that the next request looks up its destination again.
    pub(crate) fn clear_routes(&mut self) {
        self.routes.clear();
    }

    /// Like [`Client::call`], on the broker for `to`.
    pub(crate) async fn call(
        &mut self,
        to: &Destination,
        version: i16,
        request: &Request,
    ) -> Result<Response, ClientError> {
        let (node, mut client) = self.check_out(to).await?;
        let response = self.unless_moved(to, &node, client.call(version, request)).await.flatten();
        self.check_in(node, client, response.is_ok());
        response
    }

    /// Like [`Client::produce`], on the broker for `to`.
    pub(crate) async fn produce(
        &mut self,
        to: &Destination,
        version: i16,
        data: &ProduceRequestData,
    ) -> Result<Response, ClientError> {
        let (node, mut client) = self.check_out(to).await?;
        let response = self.unless_moved(to, &node, client.produce(version, data)).await.flatten();
        self.check_in(node, client, response.is_ok());
        response
    }

    /// Like [`Client::produce_pipelined`], on the broker for `to`.
    pub(crate) async fn produce_pipelined(
        &mut self,
        to: &Destination,
        version: i16,
        all: &[ProduceRequestData],
    ) -> Vec<Result<Response, ClientError>> {
        let (node, mut client) = match self.check_out(to).await {
            Ok(taken) => taken,
            Err(error) => return vec![Err(error)],
        };
        let responses = self.unless_moved(to, &node, client.produce_pipelined(version, all)).await;
        let responses = responses.unwrap_or_else(|error| vec![Err(error)]);
        self.check_in(node, client, responses.iter().all(Result::is_ok));
        responses
    }

    /// Like [`Client::fetch`], on the partition's leader. The result records that broker's id.
    pub(crate) async fn fetch(
        &mut self,
        topic: &str,
        position: FetchPosition,
        asked_us: u64,
    ) -> Result<ObservedFetch, ClientError> {
        let to = Destination::leader(topic, position.part.into());
        let (node, mut client) = self.check_out(&to).await?;
        let fetch = client.fetch(topic, position, asked_us);
        let fetch = self.unless_moved(&to, &node, fetch).await.flatten();
        let broker = usize::try_from(node.id).unwrap_or(0);
        self.check_in(node, client, fetch.is_ok());
        Ok(ObservedFetch { broker, ..fetch? })
    }

    async fn check_out(
        &mut self,
        to: &Destination,
    ) -> Result<(BrokerAddress, Client), ClientError> {
        if let [only] = &self.bootstrap[..] {
            let node = BrokerAddress { id: 0, address: only.clone() };
            return self.connection(&node.address).await.map(|client| (node, client));
        }
        if !self.routes.contains_key(to) {
            self.look_up(to, None).await;
        }
        let node = self.routes.get(to).cloned().ok_or(NO_BROKER)?;
        let client = self.connection(&node.address).await.map_err(|_| NO_BROKER);
        Ok((node, client.inspect_err(|_| self.clear_routes())?))
    }

    fn check_in(&mut self, node: BrokerAddress, client: Client, is_healthy: bool) {
        if is_healthy {
            self.idle.insert(node.address, client);
        } else {
            self.clear_routes();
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
        to: &Destination,
        target: &BrokerAddress,
        response: impl Future<Output = T>,
    ) -> Result<T, ClientError> {
        if self.bootstrap.len() == 1 {
            return Ok(response.await);
        }
        let moved = async {
            while self.routes.get(to).is_none_or(|node| node == target) {
                sleep(LEADER_CHECK_INTERVAL).await;
                self.look_up(to, Some(&target.address)).await;
            }
        };
        tokio::select! {
            biased;
            response = response => Ok(response),
            () = moved => Err(ClientError::Timeout),
        }
    }

    /// Updates the routes from the next broker that responds. The brokers are used round-robin,
    /// because one may have stale metadata for a long time.
    async fn look_up(&mut self, to: &Destination, except: Option<&str>) {
        for lookup_timeout in LOOKUP_TIMEOUTS {
            for _ in 0..self.bootstrap.len() {
                let address = self.bootstrap[0].clone();
                self.bootstrap.rotate_left(1);
                if except != Some(&address)
                    && let Ok(Ok(())) = timeout(lookup_timeout, self.discover(address, to)).await
                {
                    return;
                }
            }
        }
    }

    async fn discover(&mut self, address: String, to: &Destination) -> Result<(), ClientError> {
        let mut client = self.connection(&address).await?;
        self.routes.extend(discovery::look_up(&mut client, to).await?);
        self.idle.insert(address, client);
        Ok(())
    }
}
