//! A member of a share group that writes a receipt for each order, for `verdict rehearse --service`.
//! It reads partition 0 with raw requests, because the `rdkafka` crate has no share consumer.
//!
//! With the argument `accept-first`, it accepts each order before it has written the receipt.

use std::error::Error;
use std::time::Duration;

use kacrab_protocol::generated as kafka;
use kacrab_protocol::generated::share_fetch_request::{
    AcknowledgementBatch, FetchPartition, FetchTopic,
};
use kacrab_protocol::{KafkaString, KafkaUuid};
use rdkafka::ClientConfig;
use rdkafka::producer::{FutureProducer, FutureRecord};
use verdict_client::{Client, check, unexpected};
use verdict_core::batch::{Record, batches, records};
use verdict_core::wire::{Request, Response, code_of};

type Result<T> = std::result::Result<T, Box<dyn Error>>;

const GROUP: KafkaString = KafkaString::from_static("receipts");
const ACCEPT: i8 = 1;

struct Member {
    client: Client,
    id: KafkaString,
    topic: KafkaUuid,
    session_epoch: i32,
}

impl Member {
    async fn join(brokers: &str) -> Result<Self> {
        let mut client = Client::connect(brokers, "receipts").await?;
        let id = KafkaString::from(std::process::id().to_string());
        // `rehearse` learns the names of topic ids from Metadata responses.
        let metadata = kafka::MetadataRequestData::default().with_topics(None);
        client.call(12, &Request::Metadata(metadata)).await?;
        let lookup = kafka::FindCoordinatorRequestData::default().with_key(GROUP);
        let heartbeat = kafka::ShareGroupHeartbeatRequestData::default()
            .with_group_id(GROUP)
            .with_member_id(id.clone())
            .with_subscribed_topic_names(Some(vec![KafkaString::from_static("orders")]));
        loop {
            client.call(1, &Request::FindCoordinator(lookup.clone())).await?;
            let response = client.call(1, &Request::ShareGroupHeartbeat(heartbeat.clone())).await?;
            if let Response::ShareGroupHeartbeat(data) = response
                && let Some(topic) = data.assignment.and_then(|mut it| it.topic_partitions.pop())
            {
                return Ok(Self { client, id, topic: topic.topic_id, session_epoch: 0 });
            }
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    }

    /// Accepts a record, or without one acquires the next record.
    async fn call(&mut self, accepted: Option<i64>) -> Result<Option<(i64, Record)>> {
        let batch = accepted.map(|offset| AcknowledgementBatch {
            first_offset: offset,
            last_offset: offset,
            acknowledge_types: vec![ACCEPT],
            ..Default::default()
        });
        let partition =
            FetchPartition::default().with_acknowledgement_batches(Vec::from_iter(batch));
        let data = kafka::ShareFetchRequestData {
            group_id: Some(GROUP),
            member_id: Some(self.id.clone()),
            share_session_epoch: self.session_epoch,
            max_wait_ms: 500,
            max_bytes: 1 << 20,
            max_records: accepted.is_none().into(),
            share_acquire_mode: 1,
            topics: vec![
                FetchTopic::default().with_topic_id(self.topic).with_partitions(vec![partition]),
            ],
            ..Default::default()
        };
        let response = self.client.call(2, &Request::ShareFetch(data)).await?;
        check(code_of(&response))?;
        self.session_epoch += 1;
        let Response::ShareFetch(data) = response else { return Err(unexpected(&response).into()) };
        let mut partitions = data.responses.into_iter().flat_map(|topic| topic.partitions);
        Ok(partitions.find_map(|partition| {
            let offset = partition.acquired_records.first()?.first_offset;
            let batch = batches(partition.records?).next()?.ok()?;
            let index = usize::try_from(offset - batch.header().base_offset).ok()?;
            Some((offset, records(&batch).nth(index)?.ok()?))
        }))
    }
}

/// Any error ends the process, and its supervisor starts it again.
#[tokio::main(flavor = "current_thread")]
#[expect(clippy::disallowed_methods, reason = "the example is configured by environment variables")]
async fn main() -> Result<()> {
    let accepts_first = std::env::args().nth(1).is_some_and(|it| it == "accept-first");
    let brokers = std::env::var("BROKERS")?;
    let producer: FutureProducer =
        ClientConfig::new().set("bootstrap.servers", &brokers).create()?;
    let mut member = Member::join(&brokers).await?;
    loop {
        let Some((offset, order)) = member.call(None).await? else { continue };
        if accepts_first {
            member.call(Some(offset)).await?;
        }
        let key = order.key.unwrap_or_default();
        let receipt = FutureRecord::to("receipts").key(&key[..]).payload("paid");
        producer.send(receipt, Duration::from_secs(30)).await.map_err(|(error, _)| error)?;
        if !accepts_first {
            member.call(Some(offset)).await?;
        }
    }
}
