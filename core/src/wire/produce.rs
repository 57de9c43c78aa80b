//! Converts between the generated Produce request and one with validated record sets.

use bytes::Bytes;
use kacrab_protocol::KafkaString;
use kacrab_protocol::generated::{PartitionProduceData, ProduceRequestData, TopicProduceData};

use super::{ProduceRequest, ProduceTopic, WireError};
use crate::batch::{ValidatedRecords, ValidationLimits, validate};
use crate::types::TopicName;

/// Returns whether a record set should be copied because it is a small part of its frame. The set
/// is a slice of the frame, so caching it in the log would keep the whole frame in memory without
/// accounting for it.
const fn pins_too_much(records: &Bytes, frame_bytes: usize) -> bool {
    records.len() < frame_bytes / 2
}

impl ProduceRequest {
    /// Validates the CRC and structure of every record set. This runs in the connection task.
    /// `frame_bytes` is the size of the whole request.
    pub(super) fn validated(
        data: ProduceRequestData,
        version: i16,
        limits: &ValidationLimits,
        frame_bytes: usize,
    ) -> Self {
        let own = |records: Bytes| {
            if pins_too_much(&records, frame_bytes) {
                Bytes::copy_from_slice(&records)
            } else {
                records
            }
        };
        let topics = data
            .topic_data
            .into_iter()
            .map(|topic| ProduceTopic {
                name: TopicName::from(topic.name.as_str()),
                topic_id: topic.topic_id.into(),
                partitions: topic
                    .partition_data
                    .into_iter()
                    .map(|p| (p.index, validate(p.records.map(own), version, limits)))
                    .collect(),
            })
            .collect();
        Self {
            transactional_id: data.transactional_id,
            acks: data.acks,
            timeout_ms: data.timeout_ms,
            topics,
        }
    }

    /// Converts this request to the generated message that a client sends.
    pub(super) fn to_generated(&self) -> Result<ProduceRequestData, WireError> {
        let mut data = ProduceRequestData::default()
            .with_transactional_id(self.transactional_id.clone())
            .with_acks(self.acks)
            .with_timeout_ms(self.timeout_ms);
        for topic in &self.topics {
            let mut topic_data = TopicProduceData::default()
                .with_name(KafkaString::from(alloc::string::String::from(topic.name.as_str())))
                .with_topic_id(topic.topic_id.to_kafka());
            for (index, records) in &topic.partitions {
                let records = match records {
                    ValidatedRecords::Batch(batch) => Some(batch.bytes().clone()),
                    ValidatedRecords::Empty => None,
                    ValidatedRecords::Fault(_) => {
                        return Err(WireError::NotSendable(
                            "a rejected record set cannot be encoded",
                        ));
                    }
                };
                topic_data
                    .partition_data
                    .push(PartitionProduceData::default().with_index(*index).with_records(records));
            }
            data.topic_data.push(topic_data);
        }
        Ok(data)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn small_record_set_does_not_pin_its_frame() {
        let frame = Bytes::from(alloc::vec![0_u8; 1_000]);
        assert!(pins_too_much(&frame.slice(..499), frame.len()));
        assert!(!pins_too_much(&frame.slice(..500), frame.len()));
    }
}
