//! The habits of real client libraries, and the oracle that a broker does not harm a client that has them.
//!
//! This table says what each library does. It does not use the broker's table, so a wrong row there fails a
//! seed here.

use verdict_core::error::ErrorCode;
use verdict_core::io::ConnId;
use verdict_core::wire::{ApiVersionsRequest, Request, code_name};

use super::Env;
use crate::history::ClientId;
use crate::oracles::HarnessCheck;
use crate::requests::text;

/// The library that a simulated client imitates.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum ClientLibrary {
    /// A client that states no software. It has Java's name, and retries every request.
    #[default]
    Ideal,
    Java,
    Librdkafka,
    FranzGo,
    Sarama,
    KafkaJs,
    KafkaGo,
    /// With its own client id, so that no broker can recognize it.
    AioKafka,
}

impl ClientLibrary {
    /// The values of the setting `software`.
    pub(crate) const NAMED: [(&str, Self); 7] = [
        ("java", Self::Java),
        ("franz-go", Self::FranzGo),
        ("librdkafka", Self::Librdkafka),
        ("sarama", Self::Sarama),
        ("kafkajs", Self::KafkaJs),
        ("kafka-go", Self::KafkaGo),
        ("aiokafka", Self::AioKafka),
    ];

    pub(crate) fn name(self) -> Option<&'static str> {
        Self::NAMED.iter().find(|(_, library)| *library == self).map(|(name, _)| *name)
    }

    /// Returns the request with which the library states its software, if it does.
    pub(crate) fn api_versions(self) -> Option<Request> {
        let name = match self {
            Self::Ideal | Self::Java => "apache-kafka-java",
            Self::Librdkafka => "librdkafka",
            Self::FranzGo => "kgo",
            Self::Sarama => "sarama",
            Self::KafkaJs | Self::KafkaGo | Self::AioKafka => return None,
        };
        Some(Request::ApiVersions(ApiVersionsRequest {
            client_software_name: text(name),
            client_software_version: text("1"),
            ..Default::default()
        }))
    }

    /// Returns the number of connections to one broker that the library uses in turn.
    pub(crate) const fn pool_size(self) -> u32 {
        if matches!(self, Self::KafkaGo) { 3 } else { 1 }
    }

    /// Returns whether the library sends a request again after its connection has closed. `is_first` is
    /// whether it was the first on that connection.
    pub(crate) const fn retries_after_close(self, request: &Request, is_first: bool) -> bool {
        let is_produce = matches!(request, Request::Produce(_));
        match self {
            Self::Ideal | Self::Librdkafka | Self::AioKafka => true,
            Self::Java | Self::Sarama => !matches!(request, Request::OffsetCommit(_)),
            Self::FranzGo => is_produce || !is_first,
            Self::KafkaJs => !matches!(
                request,
                Request::InitProducerId(_)
                    | Request::AddOffsetsToTxn(_)
                    | Request::TxnOffsetCommit(_)
                    | Request::EndTxn(_)
            ),
            Self::KafkaGo => false,
        }
    }

    /// Returns whether a retriable error is retried. kafka-go returns every error to its application, which
    /// retries those that it knows from Kafka.
    pub(crate) fn retries_error(self, code: i16) -> bool {
        self != Self::KafkaGo || is_routine(code)
    }

    /// Returns whether a new batch can reach a new leader before the last one that the former leader rejected.
    /// librdkafka has a thread for each broker, which stops counting a batch as in flight before it requeues it.
    pub(crate) const fn requeues_late(self) -> bool {
        matches!(self, Self::Librdkafka)
    }

    /// Returns whether the manual promises that a superseded connection is closed.
    pub(super) const fn is_listed(self) -> bool {
        !matches!(self, Self::KafkaJs | Self::KafkaGo | Self::AioKafka)
    }

    /// Returns whether the manual allows the broker to close a live connection at this request.
    pub(crate) const fn may_be_suspected(self, request: &Request) -> bool {
        matches!(request, Request::InitProducerId(_) | Request::EndTxn(_))
            && self.is_listed()
            && !matches!(self, Self::FranzGo)
    }
}

/// Returns whether a healthy Kafka cluster also returns this retriable error, while a transaction
/// completes, a broker starts or a leader moves.
fn is_routine(code: i16) -> bool {
    matches!(
        ErrorCode::from(code),
        ErrorCode::UnknownTopicOrPartition
            | ErrorCode::LeaderNotAvailable
            | ErrorCode::NotLeaderOrFollower
            | ErrorCode::CoordinatorLoadInProgress
            | ErrorCode::CoordinatorNotAvailable
            | ErrorCode::NotCoordinator
            | ErrorCode::NotEnoughReplicas
            | ErrorCode::ConcurrentTransactions
    )
}

impl Env {
    pub(crate) fn library_of(&self, client: ClientId) -> ClientLibrary {
        self.libraries.get(&client).copied().unwrap_or_default()
    }

    /// Returns the library at the client's end of a connection, or `None` for one between brokers.
    pub(crate) fn library_on(&self, conn: ConnId) -> Option<ClientLibrary> {
        Some(self.library_of(self.network.client_of(conn)?))
    }

    /// Notes that no process has accepted a connection. Every library tries again after that.
    pub(crate) fn note_refused(&mut self, conn: ConnId) {
        let has_habits = self.library_on(conn).is_some_and(|it| it != ClientLibrary::Ideal);
        if has_habits && self.network.is_open(conn) {
            self.refused.insert(conn);
        }
    }

    pub(crate) fn take_refused(&mut self, conn: ConnId) -> bool {
        self.refused.remove(&conn)
    }

    /// Fails the run if a client still awaits the request at which a healthy broker has closed its connection.
    pub(crate) fn check_close(&mut self, conn: ConnId, api: &str) {
        let Some(client) = self.network.client_of(conn) else { return };
        // A script can let two processes act as one producer, which no library does.
        let is_correct =
            self.library_of(client) != ClientLibrary::Ideal || self.profile.pacing.is_enabled();
        if is_correct && self.network.is_open(conn) {
            let what =
                format!("a healthy broker closed a connection while its client awaited {api}");
            self.judge(client, HarnessCheck::CLIENT_ERRORS, Err(what));
        }
    }

    /// Checks an error that a library would retry, in a world with only planned restarts and moves.
    pub(crate) fn check_retriable_error(&mut self, client: ClientId, code: i16) {
        if !self.has_faults
            && !self.scripted_faults.has_unplanned()
            && self.library_of(client) != ClientLibrary::Ideal
            && !is_routine(code)
        {
            let what = format!("the client got {}, although no fault fired", code_name(code));
            self.judge(client, HarnessCheck::CLIENT_ERRORS, Err(what));
        }
    }

    /// Checks an idempotent batch that was accepted after OUT_OF_ORDER_SEQUENCE_NUMBER. Simulated producers retry that
    /// error as Java's does, whereas librdkafka would have sent all unacknowledged batches again with a new epoch.
    pub(crate) fn check_needless_sequence_error(&mut self, client: ClientId) {
        if self.library_of(client) == ClientLibrary::Librdkafka {
            let what = "a batch got OUT_OF_ORDER_SEQUENCE_NUMBER, although its retry was accepted";
            self.judge(client, HarnessCheck::SEQUENCE_ERRORS, Err(what.to_owned()));
        }
    }
}
