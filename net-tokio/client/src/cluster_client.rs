//! Connections to the brokers of a cluster, and which of them a request goes to.
//!
//! One address stands for one node: it gets everything, and is not asked who leads. Several, with
//! commas between them, stand for a cluster.

use std::collections::BTreeMap;
use std::time::Duration;

use kacrab_protocol::generated::{ErrorCode, ProduceRequestData};
use tokio::time::{sleep, timeout};
use verdict_core::wire::{Request, Response};
use verdict_judge::history::Fetch;

use super::{Client, ClientError, Place, discovery};
use crate::discovery::{Node, To};

/// How long a broker has to say who leads. First all get little time, so that one that stands still
/// holds up nobody.
const LOOKUP_TIMEOUTS: [Duration; 2] = [Duration::from_millis(100), Duration::from_secs(2)];
/// How often others are asked who leads, while an answer does not come. A client that sat out its own
/// time-out would measure that, and not the cluster.
const DOUBT_PAUSE: Duration = Duration::from_millis(250);
/// The request was sent to nobody, and may be tried again.
const NOBODY: ClientError = ClientError::Refused(ErrorCode::LeaderNotAvailable);

/// The ways of one client.
pub(crate) struct Links {
    /// Who is asked for the way, the first one next.
    bootstrap: Vec<String>,
    client_id: String,
    known: BTreeMap<To, Node>,
    /// Connections without a request under way, by address.
    idle: BTreeMap<String, Client>,
}

impl Links {
    /// Connects to nobody yet.
    pub(crate) fn new(addresses: &str, client_id: &str) -> Self {
        let mut bootstrap: Vec<_> = addresses.split(',').map(|one| one.trim().to_owned()).collect();
        // A client that starts anew must not be misled by the same broker each time.
        fastrand::shuffle(&mut bootstrap);
        let client_id = client_id.to_owned();
        Self { bootstrap, client_id, known: BTreeMap::new(), idle: BTreeMap::new() }
    }

    /// A connection to the first broker that takes one.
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

    /// The next request asks for its way anew.
    pub(crate) fn forget(&mut self) {
        self.known.clear();
    }

    /// As [`Client::call`].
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

    /// As [`Client::produce`].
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

    /// As [`Client::produce_in_row`].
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

    /// As [`Client::fetch`], and the answer says who gave it.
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

    /// Waits for an answer as long as nobody says that another broker is the one to ask.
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

    /// Learns what the next broker knows that answers. They take turns: one may be behind for long.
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
