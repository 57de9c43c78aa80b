//! An in-process node with in-memory files and virtual time. Requests and responses are still
//! encoded and decoded, so they contain only the fields that their version supports.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use bytes::BytesMut;
use verdict_core::config::{BrokerConfig, ConfigError};
use verdict_core::in_memory::{InMemoryDriver, InMemoryFiles, RequestOutcome};
use verdict_core::io::{ConnId, Input, RequestId};
use verdict_core::time::{Now, Timestamp};
use verdict_core::wire::{
    DecodeLimits, Request, SIZE_BYTES, client, decode_request, encode_response,
};

use super::{Peer, PeerError, PeerOutcome, RestartKind, SnapshotDamage};

/// The request timeout, in virtual time.
const REQUEST_TIMEOUT_MS: u64 = 120_000;
/// The wall-clock time at which the node starts.
const START_WALL_MS: i64 = 1_700_000_000_000;

struct InFlightRequest {
    id: RequestId,
    api_key: i16,
    version: i16,
}

/// A [`Peer`] backed by an in-process node.
pub struct NodePeer {
    machine: InMemoryDriver,
    limits: DecodeLimits,
    conns: BTreeMap<String, (u64, VecDeque<InFlightRequest>)>,
    next_conn: u64,
}

impl NodePeer {
    /// Starts a node that behaves as in the server, with no data and the given configs.
    ///
    /// # Errors
    /// Fails if a config is unknown or invalid.
    pub fn start<'a>(
        settings: impl IntoIterator<Item = (&'a str, &'a str)>,
    ) -> Result<Self, ConfigError> {
        Self::start_from(verdict_core::in_memory::small().with_server_defaults(), settings)
    }

    /// Like [`Self::start`], but applies the configs to `config`.
    ///
    /// # Errors
    /// Fails if a config is unknown or invalid.
    pub fn start_from<'a>(
        mut config: BrokerConfig,
        settings: impl IntoIterator<Item = (&'a str, &'a str)>,
    ) -> Result<Self, ConfigError> {
        for (name, value) in settings {
            config.set(name, value)?;
        }
        config.validate()?;
        let now = Now { at: Timestamp(1), wall_ms: START_WALL_MS };
        Ok(Self {
            limits: DecodeLimits::from(&config),
            machine: InMemoryDriver::start(config, InMemoryFiles::default(), now),
            conns: BTreeMap::new(),
            next_conn: 0,
        })
    }

    fn conn(&mut self, name: &str) -> u64 {
        if let Some((number, _)) = self.conns.get(name) {
            return *number;
        }
        self.next_conn += 1;
        self.conns.insert(name.to_owned(), (self.next_conn, VecDeque::new()));
        let host: Arc<str> = Arc::from("/127.0.0.1");
        self.machine.input(Input::ConnectionOpened { conn: ConnId(self.next_conn), host });
        self.next_conn
    }

    fn close(&mut self, name: &str) {
        if let Some((number, _)) = self.conns.remove(name) {
            self.machine.input(Input::ConnectionClosed { conn: ConnId(number) });
        }
    }
}

impl Peer for NodePeer {
    fn send(&mut self, conn: &str, version: i16, request: &Request) -> Result<(), PeerError> {
        let number = self.conn(conn);
        let frame = client::encode_request(request, version, 0, Some("recordings"))?;
        let decoded = decode_request(frame.slice(SIZE_BYTES..), &self.limits)?;
        let id = self.machine.send(number, version, decoded.request);
        let in_flight = InFlightRequest { id, api_key: decoded.header.api_key, version };
        self.conns.entry(conn.to_owned()).or_default().1.push_back(in_flight);
        Ok(())
    }

    fn receive(&mut self, conn: &str) -> Result<PeerOutcome, PeerError> {
        let oldest = self.conns.get_mut(conn).and_then(|(_, in_flight)| in_flight.pop_front());
        let in_flight = oldest.ok_or(PeerError::NothingAsked)?;
        let outcome = self.machine.await_outcome(in_flight.id, REQUEST_TIMEOUT_MS);
        if let Some(reason) = self.machine.faults.pop() {
            return Err(PeerError::Fault(reason));
        }
        match outcome.ok_or(PeerError::NoAnswer)? {
            RequestOutcome::Answer(response) => {
                let mut frame = BytesMut::new();
                encode_response(in_flight.version, 0, &response, &mut frame)?;
                let frame = frame.freeze().slice(SIZE_BYTES..);
                let (_, response) =
                    client::decode_response(in_flight.api_key, in_flight.version, frame)?;
                Ok(PeerOutcome::Response(Box::new(response)))
            }
            RequestOutcome::Silent => Ok(PeerOutcome::Silent),
            RequestOutcome::Disconnect => {
                self.close(conn);
                Ok(PeerOutcome::Closed)
            }
        }
    }

    fn wait_ms(&mut self, ms: u64) {
        self.machine.pass_ms(ms);
    }

    fn wall_ms(&self) -> i64 {
        self.machine.now.wall_ms
    }

    fn restart(&mut self, how: RestartKind, snapshots: SnapshotDamage) -> Result<(), PeerError> {
        self.conns.clear();
        if how == RestartKind::Clean {
            self.machine.input(Input::Stop);
        }
        self.machine.files.change(|path, bytes| {
            let length = if path.ends_with(".snapshot") {
                snapshots.length(bytes.len())
            } else {
                Some(bytes.len())
            };
            bytes.truncate(length.unwrap_or_default());
            length.is_some()
        });
        // A new process does not repeat the member ids of the last.
        self.machine.config.entropy = self.machine.config.entropy.wrapping_add(1);
        self.machine = self.machine.crashed();
        Ok(())
    }
}
