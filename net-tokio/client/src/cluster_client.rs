//! Sends each request once to its leader or coordinator, for the clients that record a history.
//!
//! With a single bootstrap address, all requests go to that broker without discovery. A
//! comma-separated list of addresses denotes a cluster.

use std::time::Duration;

use kacrab_protocol::generated::{ErrorCode, ProduceRequestData};
use tokio::time::{sleep, timeout};
use verdict_core::wire::{Request, Response};
use verdict_judge::history::ObservedFetch;

use super::{Client, ClientError, ClientSecurity, FetchPosition, unexpected};
use crate::routing::{FIND_COORDINATOR_VERSION, Router, Target};

const METADATA_VERSION: i16 = 9;
/// The timeouts for the two passes of a lookup. The first is short, so that a stalled broker does
/// not delay the lookup.
const LOOKUP_TIMEOUTS: [Duration; 2] = [Duration::from_millis(100), Duration::from_secs(2)];
/// The interval at which other brokers are queried for a leader change while a response is
/// outstanding. A client that waited for its own timeout would measure that timeout instead of the
/// cluster's recovery.
const LEADER_CHECK_INTERVAL: Duration = Duration::from_millis(250);
/// The retriable error for a request that could not be sent to any broker.
const NO_BROKER: ClientError = ClientError::Refused(ErrorCode::LeaderNotAvailable);

#[derive(PartialEq, Eq)]
struct BrokerAddress {
    id: i32,
    address: String,
}

/// The connections and routing state of one client.
pub(crate) struct ClusterClient {
    /// The brokers to use for lookups. The first is tried next.
    bootstrap: Vec<String>,
    router: Router,
}

impl ClusterClient {
    /// Creates a client without connecting.
    pub(crate) fn new(addresses: &str, client_id: &str) -> Self {
        let mut bootstrap: Vec<_> = addresses.split(',').map(|one| one.trim().to_owned()).collect();
        // Shuffle, so that a restarted client does not always get stale metadata from the same
        // broker.
        fastrand::shuffle(&mut bootstrap);
        Self { bootstrap, router: Router::new(client_id, ClientSecurity::default()) }
    }

    /// Connects to the first broker that accepts a connection.
    pub(crate) async fn connect_any(mut self) -> Result<Client, ClientError> {
        let mut connected = Err(NO_BROKER);
        for address in &self.bootstrap {
            connected = self.router.check_out(address).await;
            if connected.is_ok() {
                break;
            }
        }
        connected
    }

    /// Clears the cached routes, so that the next request looks up its destination again.
    pub(crate) fn clear_routes(&mut self) {
        self.router.routes.clear();
    }

    /// Like [`Client::call`], on the broker for `to`.
    pub(crate) async fn call(
        &mut self,
        to: &Target,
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
        to: &Target,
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
        to: &Target,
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
        let to = Target::leader(topic, position.part.into());
        let (node, mut client) = self.check_out(&to).await?;
        let fetch = client.fetch(topic, position, asked_us);
        let fetch = self.unless_moved(&to, &node, fetch).await.flatten();
        let broker = usize::try_from(node.id).unwrap_or(0);
        self.check_in(node, client, fetch.is_ok());
        Ok(ObservedFetch { broker, ..fetch? })
    }

    async fn check_out(&mut self, to: &Target) -> Result<(BrokerAddress, Client), ClientError> {
        if let [only] = &self.bootstrap[..] {
            let node = BrokerAddress { id: 0, address: only.clone() };
            return self.router.check_out(&node.address).await.map(|client| (node, client));
        }
        if self.router.route(to).is_none() {
            self.look_up(to, None).await;
        }
        let node = self.route(to).ok_or(NO_BROKER)?;
        let client = self.router.check_out(&node.address).await.map_err(|_| NO_BROKER);
        Ok((node, client.inspect_err(|_| self.clear_routes())?))
    }

    fn check_in(&mut self, node: BrokerAddress, client: Client, is_healthy: bool) {
        if is_healthy {
            self.router.idle.insert(node.address, client);
        } else {
            self.clear_routes();
        }
    }

    fn route(&self, to: &Target) -> Option<BrokerAddress> {
        let id = self.router.route(to)?;
        Some(BrokerAddress { id, address: self.router.addresses.get(&id)?.clone() })
    }

    /// Waits for a response, but fails with a timeout if another broker reports that the
    /// destination has moved.
    async fn unless_moved<T>(
        &mut self,
        to: &Target,
        target: &BrokerAddress,
        response: impl Future<Output = T>,
    ) -> Result<T, ClientError> {
        if self.bootstrap.len() == 1 {
            return Ok(response.await);
        }
        let moved = async {
            while self.route(to).is_none_or(|node| node == *target) {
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
    async fn look_up(&mut self, to: &Target, except: Option<&str>) {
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

    async fn discover(&mut self, address: String, to: &Target) -> Result<(), ClientError> {
        let version = if matches!(to, Target::Leader(_)) {
            METADATA_VERSION
        } else {
            FIND_COORDINATOR_VERSION
        };
        match self.router.call(address, version, &to.lookup_request()).await? {
            Response::Metadata(response) => self.router.on_metadata(&response),
            Response::FindCoordinator(found) => self.router.on_coordinator(to, &found),
            other => return Err(unexpected(&other)),
        }
        Ok(())
    }
}
