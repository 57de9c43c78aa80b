//! Helpers that read a topic with `read_committed`.

use std::time::Duration;

use rdkafka::ClientConfig;
use rdkafka::consumer::{BaseConsumer, Consumer};
use rdkafka::error::KafkaError;
use rdkafka::message::Message;
use rdkafka::topic_partition_list::{Offset, TopicPartitionList};

/// The number of attempts after which a test gives up. One poll takes up to 200 ms.
const POLLS_MAX: usize = 100;

/// Returns the values in partition 0, up to the last stable offset.
pub(crate) fn committed(bootstrap: &str, topic: &str) -> Vec<String> {
    let consumer: BaseConsumer = ClientConfig::new()
        .set("bootstrap.servers", bootstrap)
        .set("client.id", "reader")
        .set("group.id", "nobody")
        .set("enable.auto.commit", "false")
        .set("enable.partition.eof", "true")
        .set("isolation.level", "read_committed")
        .create()
        .expect("a consumer");
    let mut assignment = TopicPartitionList::new();
    assignment.add_partition_offset(topic, 0, Offset::Beginning).expect("an offset");
    consumer.assign(&assignment).expect("an assignment");
    let mut values = Vec::new();
    for _ in 0..POLLS_MAX {
        match consumer.poll(Duration::from_millis(200)) {
            Some(Ok(message)) => {
                values.push(String::from_utf8_lossy(message.payload().unwrap_or_default()).into());
            }
            Some(Err(KafkaError::PartitionEOF(_))) => return values,
            Some(Err(_)) | None => {}
        }
    }
    panic!("{topic} was not read to its end in time, only {values:?}");
}

/// Waits until the committed values equal `expected`.
pub(crate) fn until_committed(bootstrap: &str, topic: &str, expected: &[&str]) {
    let mut found = Vec::new();
    for _ in 0..POLLS_MAX {
        found = committed(bootstrap, topic);
        if found == expected {
            return;
        }
    }
    panic!("{found:?} instead of {expected:?}");
}
