//! A transactional producer that sends one batch per request.

use std::collections::BTreeMap;

use kacrab_protocol::KafkaString;
use kacrab_protocol::generated::AddOffsetsToTxnRequestData;
use kacrab_protocol::generated::{
    AddPartitionsToTxnRequestData, AddPartitionsToTxnTopic, CreatableTopic,
    CreateTopicsRequestData, EndTxnRequestData, ErrorCode, InitProducerIdRequestData,
    PartitionProduceData, ProduceRequestData, TopicProduceData,
};
use verdict_core::wire::{Request, Response};
use verdict_core::wire::{
    TxnOffsetCommitPartition, TxnOffsetCommitRequest, TxnOffsetCommitTopic, code_of,
};
use verdict_transport::clock;

use super::batch::{self, BatchProducer};
use super::{
    ATTEMPTS_MAX, Client, ClientError, ClusterClient, RETRY_BACKOFF, check, is_retriable,
    unexpected,
};
use crate::group_member::GroupMetadata;
use crate::routing::{FIND_COORDINATOR_VERSION, Target};

/// The version of the transaction protocol.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TxnProtocol {
    /// The client adds partitions explicitly, and the epoch changes only with InitProducerId.
    V1,
    /// KIP-890: Produce adds partitions implicitly, and each transaction has its own epoch.
    V2,
}

/// The versions of InitProducerId, Produce and EndTxn for each protocol.
impl TxnProtocol {
    const fn versions(self) -> (i16, i16, i16) {
        match self {
            Self::V1 => (4, 11, 3),
            Self::V2 => (5, 12, 5),
        }
    }
}

/// The options of a producer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ProducerOptions {
    /// The transaction protocol.
    pub protocol: TxnProtocol,
    /// Whether a request whose response was lost is resent over a new connection. Real clients do
    /// this and rely on the broker to deduplicate.
    pub resends: bool,
    /// The transaction timeout in milliseconds.
    pub timeout_ms: i32,
}

/// A producer with a transactional id.
pub struct Producer {
    cluster: ClusterClient,
    coordinator: Target,
    transactional_id: String,
    options: ProducerOptions,
    producer_id: i64,
    producer_epoch: i16,
    /// The next sequence for each topic and partition.
    sequences: BTreeMap<(String, i32), i32>,
    /// The partitions that were added to the open transaction. Used only with protocol V1.
    added: Vec<(String, i32)>,
}

/// Retries a request while it fails with a retriable error, up to the attempt limit.
macro_rules! retry {
    ($links:expr, $attempt:expr) => {{
        let mut attempts = 0;
        loop {
            attempts += 1;
            match $attempt {
                Err(error) if is_retriable(&error) && attempts < ATTEMPTS_MAX => {
                    $links.clear_routes();
                    tokio::time::sleep(RETRY_BACKOFF).await;
                }
                other => break other,
            }
        }
    }};
}

/// Like `retry!`, but also resends over a new connection after a lost response if the producer is
/// configured to.
macro_rules! retry_and_resend {
    ($producer:ident, $attempt:expr) => {{
        let mut reconnects = 0;
        loop {
            match retry!($producer.cluster, $attempt) {
                Err(error) if $producer.may_resend(&error) && reconnects < ATTEMPTS_MAX => {
                    reconnects += 1;
                    tokio::time::sleep(RETRY_BACKOFF).await;
                }
                other => break other,
            }
        }
    }};
}

impl Producer {
    /// Connects and initializes the producer. This aborts any open transaction of the transactional
    /// id and fences its older producers. A comma-separated list of addresses denotes a cluster, in
    /// which the producer discovers its coordinator and the leaders.
    ///
    /// # Errors
    /// Fails if FindCoordinator or InitProducerId fails.
    pub async fn begin(
        address: &str,
        transactional_id: &str,
        options: ProducerOptions,
    ) -> Result<Self, ClientError> {
        let mut links = ClusterClient::new(address, transactional_id);
        let coordinator = Target::TxnCoordinator(transactional_id.to_owned());
        retry!(links, find_coordinator(&mut links, &coordinator).await)?;
        let request = Request::InitProducerId(
            InitProducerIdRequestData::default()
                .with_transactional_id(Some(KafkaString::from(transactional_id.to_owned())))
                .with_transaction_timeout_ms(options.timeout_ms)
                .with_producer_id(-1)
                .with_producer_epoch(-1),
        );
        let (version, _, _) = options.protocol.versions();
        let (producer_id, producer_epoch) =
            retry!(links, init(&mut links, &coordinator, version, &request).await)?;
        Ok(Self {
            cluster: links,
            coordinator,
            transactional_id: transactional_id.to_owned(),
            options,
            producer_id,
            producer_epoch,
            sequences: BTreeMap::new(),
            added: Vec::new(),
        })
    }

    /// Creates a topic. An existing topic is not an error.
    ///
    /// # Errors
    /// Fails if the CreateTopics request fails.
    pub async fn create_topic(
        client: &mut Client,
        topic: &str,
        partitions: i32,
    ) -> Result<(), ClientError> {
        let creatable = CreatableTopic::default()
            .with_name(KafkaString::from(topic.to_owned()))
            .with_num_partitions(partitions)
            .with_replication_factor(1);
        let data =
            CreateTopicsRequestData::default().with_topics(vec![creatable]).with_timeout_ms(30_000);
        match client.call(5, &Request::CreateTopics(data)).await? {
            Response::CreateTopics(response) => {
                let exists = ErrorCode::TopicAlreadyExists.code();
                let code = response.topics.first().map_or(0, |topic| topic.error_code);
                if code == exists { Ok(()) } else { check(code) }
            }
            other => Err(unexpected(&other)),
        }
    }

    /// Returns the producer id and epoch.
    #[must_use]
    pub const fn identity(&self) -> (i64, i16) {
        (self.producer_id, self.producer_epoch)
    }

    /// Returns whether requests are resent after a lost response.
    #[must_use]
    pub const fn resends(&self) -> bool {
        self.options.resends
    }

    /// Returns the sequence of the next record for a partition.
    #[must_use]
    pub fn next_sequence(&self, topic: &str, partition: i32) -> i32 {
        self.sequences.get(&(topic.to_owned(), partition)).copied().unwrap_or(0)
    }

    /// Writes records to a partition, starting a transaction if none is open. Returns the offset of
    /// the first record.
    ///
    /// # Errors
    /// Fails if a request fails. The transaction must then be aborted.
    pub async fn send(
        &mut self,
        topic: &str,
        partition: i32,
        apps: &[u64],
    ) -> Result<i64, ClientError> {
        self.ensure_added(topic, partition).await?;
        let base_sequence = self.next_sequence(topic, partition);
        let data = self.batch(topic, partition, base_sequence, apps);
        let base_offset =
            retry_and_resend!(self, self.produce(&Target::leader(topic, partition), &data).await)?;
        self.advance_sequence(topic, partition, apps.len());
        Ok(base_offset)
    }

    /// Writes several batches to a partition with pipelined requests, as real clients do. After a
    /// disconnect or a retriable error, the unacknowledged batches are resent in order. Returns the
    /// offsets of the acknowledged batches, and the error of the first batch that failed.
    pub(crate) async fn send_pipelined(
        &mut self,
        topic: &str,
        partition: i32,
        batches: &[Vec<u64>],
    ) -> (Vec<i64>, Option<ClientError>) {
        if let Err(error) = self.ensure_added(topic, partition).await {
            return (Vec::new(), Some(error));
        }
        let mut sequence = self.next_sequence(topic, partition);
        let mut all = Vec::new();
        for apps in batches {
            all.push(self.batch(topic, partition, sequence, apps));
            sequence = sequence.wrapping_add(apps.len() as i32);
        }
        let (_, version, _) = self.options.protocol.versions();
        let leader = Target::leader(topic, partition);
        let mut offsets = Vec::new();
        let mut attempts = 0;
        while offsets.len() < all.len() {
            attempts += 1;
            let responses =
                self.cluster.produce_pipelined(&leader, version, &all[offsets.len()..]).await;
            let mut failure = None;
            for response in responses {
                match response.and_then(|response| base_offset(&response)) {
                    Ok(offset) => offsets.push(offset),
                    Err(error) => {
                        // The later batches were rejected as out of order, or are still in flight.
                        failure = Some(error);
                        break;
                    }
                }
            }
            match failure {
                Some(error)
                    if attempts < ATTEMPTS_MAX
                        && (self.may_resend(&error) || is_retriable(&error)) =>
                {
                    self.cluster.clear_routes();
                    tokio::time::sleep(RETRY_BACKOFF).await;
                }
                Some(error) => return (offsets, Some(error)),
                None => {}
            }
        }
        self.advance_sequence(topic, partition, batches.iter().map(Vec::len).sum());
        (offsets, None)
    }

    /// Adds the partition to the transaction if the protocol requires the client to do so.
    async fn ensure_added(&mut self, topic: &str, partition: i32) -> Result<(), ClientError> {
        let key = (topic.to_owned(), partition);
        if self.options.protocol == TxnProtocol::V1 && !self.added.contains(&key) {
            retry_and_resend!(self, self.add_partition(topic, partition).await)?;
            self.added.push(key);
        }
        Ok(())
    }

    fn batch(
        &self,
        topic: &str,
        partition: i32,
        base_sequence: i32,
        apps: &[u64],
    ) -> ProduceRequestData {
        let writer = BatchProducer {
            producer_id: self.producer_id,
            producer_epoch: self.producer_epoch,
            base_sequence,
        };
        let records = batch::transactional(writer, clock::wall_ms(), apps);
        let partition_data =
            PartitionProduceData::default().with_index(partition).with_records(Some(records));
        let topic_data = TopicProduceData::default()
            .with_name(KafkaString::from(topic.to_owned()))
            .with_partition_data(vec![partition_data]);
        ProduceRequestData::default()
            .with_transactional_id(Some(KafkaString::from(self.transactional_id.clone())))
            .with_acks(-1)
            .with_timeout_ms(30_000)
            .with_topic_data(vec![topic_data])
    }

    /// Advances the sequence of a partition.
    fn advance_sequence(&mut self, topic: &str, partition: i32, records: usize) {
        let next = self.sequences.entry((topic.to_owned(), partition)).or_insert(0);
        *next = next.wrapping_add(i32::try_from(records).unwrap_or(i32::MAX));
    }

    /// Adds the offset of a member's partition to the transaction.
    pub(crate) async fn send_offset(
        &mut self,
        member: GroupMetadata,
        partition: i32,
        offset: i64,
    ) -> Result<(), ClientError> {
        let transactional_id = KafkaString::from(self.transactional_id.clone());
        let Self { producer_id, producer_epoch, .. } = *self;
        if self.options.protocol == TxnProtocol::V1 {
            let request = Request::AddOffsetsToTxn(AddOffsetsToTxnRequestData {
                transactional_id: transactional_id.clone(),
                producer_id,
                producer_epoch,
                group_id: member.group.clone(),
                ..Default::default()
            });
            retry!(self.cluster, succeed(&mut self.cluster, &self.coordinator, 3, &request).await)?;
        }
        let partitions = vec![TxnOffsetCommitPartition {
            partition,
            committed_offset: offset,
            committed_leader_epoch: -1,
            committed_metadata: None,
        }];
        let request = Request::TxnOffsetCommit(TxnOffsetCommitRequest {
            transactional_id,
            group_id: member.group.clone(),
            producer_id,
            producer_epoch,
            generation_id: member.generation,
            member_id: member.id.clone(),
            group_instance_id: None,
            topics: vec![TxnOffsetCommitTopic {
                name: member.group.as_str().into(),
                topic_id: Default::default(),
                partitions,
            }],
        });
        let version = if self.options.protocol == TxnProtocol::V1 { 3 } else { 5 };
        let group = Target::GroupCoordinator(member.group.as_str().to_owned());
        retry_and_resend!(self, succeed(&mut self.cluster, &group, version, &request).await)
    }

    /// Commits or aborts the transaction.
    ///
    /// # Errors
    /// Fails if the EndTxn request fails. The outcome is unknown unless the error is
    /// [`ClientError::Refused`].
    pub async fn end(&mut self, commit: bool) -> Result<(), ClientError> {
        let request = Request::EndTxn(
            EndTxnRequestData::default()
                .with_transactional_id(KafkaString::from(self.transactional_id.clone()))
                .with_producer_id(self.producer_id)
                .with_producer_epoch(self.producer_epoch)
                .with_committed(commit),
        );
        retry_and_resend!(self, self.end_once(&request).await)?;
        self.added.clear();
        Ok(())
    }

    fn may_resend(&self, error: &ClientError) -> bool {
        use ClientError::{Closed, Io, Timeout};
        self.options.resends && matches!(error, Io(_) | Closed | Timeout)
    }

    async fn end_once(&mut self, request: &Request) -> Result<(), ClientError> {
        let (_, _, version) = self.options.protocol.versions();
        let response = match self.cluster.call(&self.coordinator, version, request).await? {
            Response::EndTxn(response) => response,
            other => return Err(unexpected(&other)),
        };
        check(response.error_code)?;
        if self.options.protocol == TxnProtocol::V2 {
            self.producer_id = response.producer_id;
            self.producer_epoch = response.producer_epoch;
            self.sequences.clear();
        }
        Ok(())
    }

    async fn add_partition(&mut self, topic: &str, partition: i32) -> Result<(), ClientError> {
        let topic = AddPartitionsToTxnTopic::default()
            .with_name(KafkaString::from(topic.to_owned()))
            .with_partitions(vec![partition]);
        let data = AddPartitionsToTxnRequestData::default()
            .with_v3_and_below_transactional_id(KafkaString::from(self.transactional_id.clone()))
            .with_v3_and_below_producer_id(self.producer_id)
            .with_v3_and_below_producer_epoch(self.producer_epoch)
            .with_v3_and_below_topics(vec![topic]);
        match self.cluster.call(&self.coordinator, 3, &Request::AddPartitionsToTxn(data)).await? {
            Response::AddPartitionsToTxn(response) => {
                let mut results = response
                    .results_by_topic_v3_and_below
                    .iter()
                    .flat_map(|topic| &topic.results_by_partition);
                results.try_for_each(|result| check(result.partition_error_code))
            }
            other => Err(unexpected(&other)),
        }
    }

    async fn produce(
        &mut self,
        leader: &Target,
        data: &ProduceRequestData,
    ) -> Result<i64, ClientError> {
        let (_, version, _) = self.options.protocol.versions();
        base_offset(&self.cluster.produce(leader, version, data).await?)
    }
}

async fn succeed(
    cluster: &mut ClusterClient,
    to: &Target,
    version: i16,
    request: &Request,
) -> Result<(), ClientError> {
    check(code_of(&cluster.call(to, version, request).await?))
}

/// Returns the base offset from a Produce response.
fn base_offset(response: &Response) -> Result<i64, ClientError> {
    let Response::Produce(response) = response else { return Err(unexpected(response)) };
    let topic = response.responses.first();
    let result = topic.and_then(|topic| topic.partition_responses.first());
    let result = result.ok_or_else(|| {
        ClientError::Protocol("the Produce response does not contain the partition".to_owned())
    })?;
    check(result.error_code)?;
    Ok(result.base_offset)
}

/// Sends FindCoordinator, as every producer does first. On a new broker this creates the
/// transaction log.
async fn find_coordinator(links: &mut ClusterClient, to: &Target) -> Result<(), ClientError> {
    match links.call(to, FIND_COORDINATOR_VERSION, &to.lookup_request()).await? {
        Response::FindCoordinator(response) => check(response.error_code),
        other => Err(unexpected(&other)),
    }
}

async fn init(
    links: &mut ClusterClient,
    to: &Target,
    version: i16,
    request: &Request,
) -> Result<(i64, i16), ClientError> {
    match links.call(to, version, request).await? {
        Response::InitProducerId(response) => {
            check(response.error_code)?;
            Ok((response.producer_id, response.producer_epoch))
        }
        other => Err(unexpected(&other)),
    }
}
