//! A transactional producer, one batch at a time.

use std::collections::BTreeMap;

use kacrab_protocol::KafkaString;
use kacrab_protocol::generated::{
    AddPartitionsToTxnRequestData, AddPartitionsToTxnTopic, CreatableTopic,
    CreateTopicsRequestData, EndTxnRequestData, ErrorCode, InitProducerIdRequestData,
    PartitionProduceData, ProduceRequestData, TopicProduceData,
};
use verdict_core::wire::{Request, Response};
use verdict_transport::clock;

use super::batch::{self, Writer};
use super::{
    ATTEMPT_PAUSE, ATTEMPTS_MAX, Client, ClientError, Links, check, discovery, is_for_now,
    unexpected,
};
use crate::discovery::{FIND_COORDINATOR_VERSION, To};

/// Which transaction protocol a producer speaks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Protocol {
    /// Partitions are added by the client, epochs change with InitProducerId only.
    V1,
    /// KIP-890: partitions are added by Produce, each transaction has an epoch of its own.
    V2,
}

/// What a producer can call, by protocol: InitProducerId, Produce, EndTxn.
impl Protocol {
    const fn versions(self) -> (i16, i16, i16) {
        match self {
            Self::V1 => (4, 11, 3),
            Self::V2 => (5, 12, 5),
        }
    }
}

/// What kind of producer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Kind {
    /// The protocol it speaks.
    pub protocol: Protocol,
    /// Whether it sends a request again, over a new connection, whose answer was lost. Real
    /// clients do, and rely on the broker to carry it out once.
    pub resends: bool,
    /// Its transaction timeout.
    pub timeout_ms: i32,
}

/// A producer with a transactional id.
pub struct Producer {
    links: Links,
    coordinator: To,
    transactional_id: String,
    kind: Kind,
    producer_id: i64,
    producer_epoch: i16,
    /// Next sequence by topic and partition.
    sequences: BTreeMap<(String, i32), i32>,
    /// What was added to the open transaction, for the first protocol.
    added: Vec<(String, i32)>,
}

/// Sends a request again for as long as the broker says "not now".
macro_rules! persistently {
    ($links:expr, $attempt:expr) => {{
        let mut attempts = 0;
        loop {
            attempts += 1;
            match $attempt {
                Err(error) if is_for_now(&error) && attempts < ATTEMPTS_MAX => {
                    $links.forget();
                    tokio::time::sleep(ATTEMPT_PAUSE).await;
                }
                other => break other,
            }
        }
    }};
}

/// As [`persistently`], and over a new connection when the answer was lost, for those who resend.
macro_rules! resending {
    ($producer:ident, $attempt:expr) => {{
        let mut reconnects = 0;
        loop {
            match persistently!($producer.links, $attempt) {
                Err(error) if $producer.may_resend(&error) && reconnects < ATTEMPTS_MAX => {
                    reconnects += 1;
                    tokio::time::sleep(ATTEMPT_PAUSE).await;
                }
                other => break other,
            }
        }
    }};
}

impl Producer {
    /// Connects and initialises: whatever this transactional id left open is aborted, and every
    /// older producer of it fenced. Several addresses, with commas between them, are a cluster in which
    /// it finds its coordinator and the leaders.
    ///
    /// # Errors
    /// As the calls.
    pub async fn begin(
        address: &str,
        transactional_id: &str,
        kind: Kind,
    ) -> Result<Self, ClientError> {
        let mut links = Links::new(address, transactional_id);
        let coordinator = To::Coordinator(transactional_id.to_owned());
        persistently!(links, find_coordinator(&mut links, &coordinator, transactional_id).await)?;
        let request = Request::InitProducerId(
            InitProducerIdRequestData::default()
                .with_transactional_id(Some(KafkaString::from(transactional_id.to_owned())))
                .with_transaction_timeout_ms(kind.timeout_ms)
                .with_producer_id(-1)
                .with_producer_epoch(-1),
        );
        let (version, _, _) = kind.protocol.versions();
        let (producer_id, producer_epoch) =
            persistently!(links, init(&mut links, &coordinator, version, &request).await)?;
        Ok(Self {
            links,
            coordinator,
            transactional_id: transactional_id.to_owned(),
            kind,
            producer_id,
            producer_epoch,
            sequences: BTreeMap::new(),
            added: Vec::new(),
        })
    }

    /// Creates a topic; one that exists is no error.
    ///
    /// # Errors
    /// As the call.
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
            Response::CreateTopics(answer) => {
                let exists = ErrorCode::TopicAlreadyExists.code();
                let code = answer.topics.first().map_or(0, |topic| topic.error_code);
                if code == exists { Ok(()) } else { check(code) }
            }
            other => Err(unexpected(&other)),
        }
    }

    /// Its producer id and epoch.
    #[must_use]
    pub const fn identity(&self) -> (i64, i16) {
        (self.producer_id, self.producer_epoch)
    }

    /// Whether it sends again what was not answered.
    #[must_use]
    pub const fn resends(&self) -> bool {
        self.kind.resends
    }

    /// The sequence of the next record to a partition.
    #[must_use]
    pub fn next_sequence(&self, topic: &str, partition: i32) -> i32 {
        self.sequences.get(&(topic.to_owned(), partition)).copied().unwrap_or(0)
    }

    /// Writes records to a partition, in the open transaction or as the first of a new one; the
    /// offset of the first of them.
    ///
    /// # Errors
    /// As the calls. The transaction can then only be given up.
    pub async fn send(
        &mut self,
        topic: &str,
        partition: i32,
        apps: &[u64],
    ) -> Result<i64, ClientError> {
        self.join(topic, partition).await?;
        let base_sequence = self.next_sequence(topic, partition);
        let data = self.batch(topic, partition, base_sequence, apps);
        let base_offset =
            resending!(self, self.produce(&To::leader(topic, partition), &data).await)?;
        self.count(topic, partition, apps.len());
        Ok(base_offset)
    }

    /// Writes several batches to a partition, each sent before the one before it is answered, as real
    /// clients do. Where a connection breaks or the broker says "not now", what was not taken is sent
    /// again, in order. Gives back the offsets of those that were taken, and why the next one was not.
    pub async fn send_in_row(
        &mut self,
        topic: &str,
        partition: i32,
        batches: &[Vec<u64>],
    ) -> (Vec<i64>, Option<ClientError>) {
        if let Err(error) = self.join(topic, partition).await {
            return (Vec::new(), Some(error));
        }
        let mut sequence = self.next_sequence(topic, partition);
        let mut all = Vec::new();
        for apps in batches {
            all.push(self.batch(topic, partition, sequence, apps));
            sequence = sequence.wrapping_add(apps.len() as i32);
        }
        let (_, version, _) = self.kind.protocol.versions();
        let leader = To::leader(topic, partition);
        let mut offsets = Vec::new();
        let mut attempts = 0;
        while offsets.len() < all.len() {
            attempts += 1;
            let answers = self.links.produce_in_row(&leader, version, &all[offsets.len()..]).await;
            let mut refused = None;
            for answer in answers {
                match answer.and_then(|answer| base_offset(&answer)) {
                    Ok(offset) => offsets.push(offset),
                    Err(error) => {
                        // Those behind it were refused for its want, or are still to be answered.
                        refused = Some(error);
                        break;
                    }
                }
            }
            match refused {
                Some(error)
                    if attempts < ATTEMPTS_MAX
                        && (self.may_resend(&error) || is_for_now(&error)) =>
                {
                    self.links.forget();
                    tokio::time::sleep(ATTEMPT_PAUSE).await;
                }
                Some(error) => return (offsets, Some(error)),
                None => {}
            }
        }
        self.count(topic, partition, batches.iter().map(Vec::len).sum());
        (offsets, None)
    }

    /// Makes the partition one of the transaction, where that is the client's to do.
    async fn join(&mut self, topic: &str, partition: i32) -> Result<(), ClientError> {
        let key = (topic.to_owned(), partition);
        if self.kind.protocol == Protocol::V1 && !self.added.contains(&key) {
            resending!(self, self.add_partition(topic, partition).await)?;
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
        let writer = Writer {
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

    /// So many records more have a sequence.
    fn count(&mut self, topic: &str, partition: i32, records: usize) {
        let next = self.sequences.entry((topic.to_owned(), partition)).or_insert(0);
        *next = next.wrapping_add(i32::try_from(records).unwrap_or(i32::MAX));
    }

    /// Ends the transaction.
    ///
    /// # Errors
    /// As the call. Unless it says [`ClientError::Refused`], the outcome is unknown.
    pub async fn end(&mut self, commit: bool) -> Result<(), ClientError> {
        let request = Request::EndTxn(
            EndTxnRequestData::default()
                .with_transactional_id(KafkaString::from(self.transactional_id.clone()))
                .with_producer_id(self.producer_id)
                .with_producer_epoch(self.producer_epoch)
                .with_committed(commit),
        );
        resending!(self, self.end_once(&request).await)?;
        self.added.clear();
        Ok(())
    }

    fn may_resend(&self, error: &ClientError) -> bool {
        use ClientError::{Closed, Io, Timeout};
        self.kind.resends && matches!(error, Io(_) | Closed | Timeout)
    }

    async fn end_once(&mut self, request: &Request) -> Result<(), ClientError> {
        let (_, _, version) = self.kind.protocol.versions();
        let answer = match self.links.call(&self.coordinator, version, request).await? {
            Response::EndTxn(answer) => answer,
            other => return Err(unexpected(&other)),
        };
        check(answer.error_code)?;
        if self.kind.protocol == Protocol::V2 {
            self.producer_id = answer.producer_id;
            self.producer_epoch = answer.producer_epoch;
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
        match self.links.call(&self.coordinator, 3, &Request::AddPartitionsToTxn(data)).await? {
            Response::AddPartitionsToTxn(answer) => {
                let mut results = answer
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
        leader: &To,
        data: &ProduceRequestData,
    ) -> Result<i64, ClientError> {
        let (_, version, _) = self.kind.protocol.versions();
        base_offset(&self.links.produce(leader, version, data).await?)
    }
}

/// The offset of the first record that a Produce wrote.
fn base_offset(answer: &Response) -> Result<i64, ClientError> {
    let Response::Produce(answer) = answer else { return Err(unexpected(answer)) };
    let topic = answer.responses.first();
    let result = topic.and_then(|topic| topic.partition_responses.first());
    let result = result.ok_or_else(|| ClientError::Protocol("no result".to_owned()))?;
    check(result.error_code)?;
    Ok(result.base_offset)
}

/// Asks for the coordinator, as each producer does first: it is what creates the transaction log
/// of a new broker.
async fn find_coordinator(
    links: &mut Links,
    to: &To,
    transactional_id: &str,
) -> Result<(), ClientError> {
    let request = discovery::find_coordinator(transactional_id);
    match links.call(to, FIND_COORDINATOR_VERSION, &request).await? {
        Response::FindCoordinator(answer) => check(answer.error_code),
        other => Err(unexpected(&other)),
    }
}

async fn init(
    links: &mut Links,
    to: &To,
    version: i16,
    request: &Request,
) -> Result<(i64, i16), ClientError> {
    match links.call(to, version, request).await? {
        Response::InitProducerId(answer) => {
            check(answer.error_code)?;
            Ok((answer.producer_id, answer.producer_epoch))
        }
        other => Err(unexpected(&other)),
    }
}
