//! The model of the records in the model topics: Produce, Fetch, ListOffsets and DeleteRecords.

use kacrab_protocol::generated as k;
use verdict_collections::ChunkMap;
use verdict_core::batch::{self, Compression, TimestampType};
use verdict_core::partition::LogConfig;
use verdict_core::wire::{FetchResponse, Request};

use super::topics::{During, Target, draw_topics};
use super::{Draws, ModelResult, code, outcome_of};
use crate::history::{OpOutcome, key_of};
use crate::requests::{fetch_data, fetch_partition, produce_request, text};
use crate::workloads::client::records::{NO_PRODUCER, padded, validated};

/// It is between the limits on timestamps, by more than any clock is wrong.
const SKEW_MS: i64 = 2 * 86_400_000;
/// No log gets this long.
const BEYOND_END: i64 = 1 << 40;
/// Two of these give a batch of exactly the lowest `max.message.bytes`, and of one byte more.
const PADDINGS: [usize; 6] = [0, 0, 0, 214, 215, 700];
const LATEST: i64 = -1;
const EARLIEST: i64 = -2;

/// A batch with one record.
#[derive(Clone, Debug)]
struct SentBatch {
    target: Target,
    key: u64,
    bytes: usize,
    skew_ms: i64,
    timestamp: i64,
    /// The codecs in which it may be stored.
    codecs: Vec<Compression>,
}

impl SentBatch {
    fn code_with(&self, config: &LogConfig) -> i16 {
        let is_skewed = self.skew_ms > config.timestamp_after_max_ms
            || -self.skew_ms > config.timestamp_before_max_ms;
        if self.bytes > config.max_message_bytes as usize {
            code::MESSAGE_TOO_LARGE
        } else if is_skewed && config.timestamp_type == TimestampType::CreateTime {
            code::INVALID_TIMESTAMP
        } else {
            code::NONE
        }
    }
}

#[derive(Clone, Debug, Default)]
struct Log {
    acknowledged: ChunkMap<i64, SentBatch>,
    /// The keys of the batches whose outcome is unknown.
    unknown: Vec<u64>,
    confirmed_start: i64,
    requested_start: i64,
}

impl Log {
    fn least_end(&self) -> i64 {
        self.acknowledged.keys().next_back().map_or(0, |last| last + 1)
    }

    fn check_end(&self, target: Target, end: i64) -> ModelResult {
        let possible = self.least_end()..=(self.acknowledged.len() + self.unknown.len()) as i64;
        if possible.contains(&end) {
            return Ok(());
        }
        Err(format!("shows that {target:?} ends at offset {end}, expected {possible:?}"))
    }

    fn check_start(&self, target: Target, start: i64) -> ModelResult {
        let possible = self.confirmed_start..=self.requested_start;
        if possible.contains(&start) {
            return Ok(());
        }
        Err(format!("shows that {target:?} starts at offset {start}, expected {possible:?}"))
    }

    /// Draws an offset from the start to the end, or sometimes one far beyond it.
    fn draw_offset(&self, draws: &mut Draws<'_>) -> i64 {
        if draws.one_in(6) {
            return BEYOND_END;
        }
        let count = (self.least_end() - self.requested_start + 1) as usize;
        self.requested_start + draws.below(count) as i64
    }

    fn check_records(&self, target: Target, from: i64, records: &[bytes::Bytes]) -> ModelResult {
        for (offset, found) in (from..).zip(batch::batches(batch::join(records))) {
            let found = found
                .map_err(|error| format!("returned an invalid batch of {target:?}: {error:?}"))?;
            let header = found.header();
            let key = batch::records(&found).flatten().next().and_then(|record| record.key);
            let has_key = |expected: &u64| key.as_deref() == Some(&expected.to_be_bytes());
            let sent = self.acknowledged.get(&offset);
            let is_expected = match sent {
                Some(sent) => {
                    has_key(&sent.key)
                        && header.max_timestamp == sent.timestamp
                        && header.compression().is_some_and(|codec| sent.codecs.contains(&codec))
                }
                None => self.unknown.iter().any(has_key),
            };
            if header.base_offset != offset || !is_expected {
                return Err(format!(
                    "returned {header:?} for offset {offset} of {target:?}, expected {sent:?}"
                ));
            }
        }
        Ok(())
    }

    fn check_lookup(&self, target: Target, timestamp: i64, found: i64) -> ModelResult {
        let mut kept = self.acknowledged.range(self.requested_start..);
        let first = kept.find(|(_, sent)| sent.timestamp >= timestamp).map(|(offset, _)| *offset);
        let is_too_late = first.is_some_and(|first| found < 0 || found > first);
        let is_too_early = (0..self.confirmed_start).contains(&found)
            || self.acknowledged.get(&found).is_some_and(|sent| sent.timestamp < timestamp);
        if is_too_late || is_too_early {
            return Err(format!(
                "returned offset {found} of {target:?} for timestamp {timestamp}, expected {first:?}"
            ));
        }
        Ok(())
    }
}

#[derive(Clone, Debug, Default)]
pub(super) struct LogModel {
    logs: ChunkMap<Target, Log>,
    in_flight: Vec<SentBatch>,
    last_record: u64,
}

impl LogModel {
    fn log(&mut self, target: Target) -> &mut Log {
        self.logs.entry(target).or_default()
    }

    pub(super) fn produce(&mut self, draws: &mut Draws<'_>) -> Request {
        self.in_flight.clear();
        let topics = draw_topics(draws, |draws, target| {
            // Each multiple of three has a key of its own.
            self.last_record += 3;
            let key = key_of(self.last_record);
            let skew_ms = draws.pick(&[0, 0, 0, 0, SKEW_MS, -SKEW_MS]);
            let timestamp = draws.env.wall_ms() + skew_ms;
            let writer = NO_PRODUCER;
            let batch = padded(writer, timestamp, &[self.last_record], draws.pick(&PADDINGS));
            self.log(target).unknown.push(key);
            self.in_flight.push(SentBatch {
                target,
                key,
                bytes: batch.len(),
                skew_ms,
                timestamp,
                codecs: Vec::new(),
            });
            (target.partition, validated(batch, 9))
        });
        Request::Produce(produce_request(None, 30_000, topics))
    }

    pub(super) fn on_produced(
        &mut self,
        response: &k::ProduceResponseData,
        during: During<'_>,
    ) -> ModelResult {
        for mut sent in core::mem::take(&mut self.in_flight) {
            let target = sent.target;
            let topics =
                response.responses.iter().filter(|topic| topic.name.as_str() == target.topic);
            let result = topics
                .flat_map(|topic| &topic.partition_responses)
                .find(|result| result.index == target.partition);
            let configs = during
                .configs
                .since(during.asked_us)
                .filter_map(|configs| configs.log(target.topic));
            let codes: Vec<_> = configs.clone().map(|config| sent.code_with(config)).collect();
            let outcome = outcome_of(
                &sent,
                result.map(|result| result.error_code),
                &target.codes(during, &codes),
            )?;
            let log = self.log(target);
            if outcome != OpOutcome::Maybe {
                log.unknown.pop();
            }
            let Some(result) = result.filter(|_| outcome == OpOutcome::Ok) else { continue };
            log.check_end(target, result.base_offset)?;
            let mut used = TimestampType::CreateTime;
            if result.log_append_time_ms >= 0 {
                used = TimestampType::LogAppendTime;
                sent.timestamp = result.log_append_time_ms;
            }
            if configs.clone().all(|config| config.timestamp_type != used) {
                return Err(format!(
                    "used {used:?} for {target:?}, which is not the topic's setting"
                ));
            }
            sent.codecs =
                configs.map(|config| config.compression.unwrap_or(Compression::None)).collect();
            log.acknowledged.insert(result.base_offset, sent);
        }
        Ok(())
    }

    pub(super) fn fetch(&mut self, draws: &mut Draws<'_>) -> Request {
        let topics = draw_topics(draws, |draws, target| {
            fetch_partition(target.partition, self.log(target).draw_offset(draws), 1 << 20)
        });
        let topics = topics.into_iter().map(|(name, partitions)| (text(name), partitions));
        Request::Fetch(fetch_data(draws.pick(&[0, 1]), 50 << 20, topics))
    }

    pub(super) fn on_fetched(
        &mut self,
        request: &k::FetchRequestData,
        response: &FetchResponse,
        during: During<'_>,
    ) -> ModelResult {
        if outcome_of(&"the request", Some(response.data.error_code), &[code::NONE])?
            != OpOutcome::Ok
        {
            return Ok(());
        }
        let mut results = ChunkMap::new();
        for (topic, records) in response.data.responses.iter().zip(&response.records) {
            for (data, records) in topic.partitions.iter().zip(records) {
                results.insert(
                    Target::of(topic.topic.as_str(), data.partition_index),
                    (data, records),
                );
            }
        }
        // A read that fails has used its share of the size limit.
        let has_read = results.values().any(|(data, records)| {
            data.error_code == code::KAFKA_STORAGE_ERROR
                || records.iter().any(|bytes| !bytes.is_empty())
        });
        for topic in &request.topics {
            for wanted in &topic.partitions {
                let target = Target::of(topic.topic.as_str(), wanted.partition);
                let from = wanted.fetch_offset;
                let actual = results.get(&target).map(|(data, _)| data.error_code);
                if outcome_of(&target, actual, &target.codes(during, &[code_at(from)]))?
                    != OpOutcome::Ok
                {
                    continue;
                }
                let (data, records) = results[&target];
                let log = self.log(target);
                log.check_start(target, data.log_start_offset)?;
                log.check_end(target, data.high_watermark)?;
                log.check_records(target, from, records)?;
                if !has_read && from < log.least_end() {
                    return Err(format!(
                        "returned no records, although {target:?} has offset {from}"
                    ));
                }
            }
        }
        Ok(())
    }

    pub(super) fn list_offsets(&mut self, draws: &mut Draws<'_>) -> Request {
        use k::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
        let topics = draw_topics(draws, |draws, target| {
            let log = self.log(target);
            let of_record =
                log.acknowledged.get(&log.draw_offset(draws)).map_or(0, |sent| sent.timestamp);
            ListOffsetsPartition {
                partition_index: target.partition,
                current_leader_epoch: -1,
                timestamp: draws.pick(&[LATEST, EARLIEST, of_record, of_record + 1]),
                ..Default::default()
            }
        });
        let topics = topics.into_iter().map(|(name, partitions)| ListOffsetsTopic {
            name: text(name),
            partitions,
            ..Default::default()
        });
        Request::ListOffsets(k::ListOffsetsRequestData {
            replica_id: -1,
            topics: topics.collect(),
            ..Default::default()
        })
    }

    pub(super) fn on_listed(
        &mut self,
        request: &k::ListOffsetsRequestData,
        response: &k::ListOffsetsResponseData,
        during: During<'_>,
    ) -> ModelResult {
        for topic in &request.topics {
            for wanted in &topic.partitions {
                let target = Target::of(topic.name.as_str(), wanted.partition_index);
                let results = response.topics.iter().filter(|result| result.name == topic.name);
                let result = results
                    .flat_map(|topic| &topic.partitions)
                    .find(|result| result.partition_index == target.partition);
                let outcome = outcome_of(
                    &target,
                    result.map(|result| result.error_code),
                    &target.codes(during, &[code::NONE]),
                )?;
                let Some(result) = result.filter(|_| outcome == OpOutcome::Ok) else { continue };
                match wanted.timestamp {
                    LATEST => self.log(target).check_end(target, result.offset)?,
                    EARLIEST => self.log(target).check_start(target, result.offset)?,
                    timestamp => self.log(target).check_lookup(target, timestamp, result.offset)?,
                }
            }
        }
        Ok(())
    }

    pub(super) fn delete_records(&mut self, draws: &mut Draws<'_>) -> Request {
        use k::delete_records_request::{DeleteRecordsPartition, DeleteRecordsTopic};
        let topics = draw_topics(draws, |draws, target| {
            let log = self.log(target);
            let offset = log.draw_offset(draws);
            if offset != BEYOND_END {
                log.requested_start = offset;
            }
            DeleteRecordsPartition {
                partition_index: target.partition,
                offset,
                ..Default::default()
            }
        });
        let topics = topics.into_iter().map(|(name, partitions)| DeleteRecordsTopic {
            name: text(name),
            partitions,
            ..Default::default()
        });
        Request::DeleteRecords(k::DeleteRecordsRequestData {
            topics: topics.collect(),
            timeout_ms: 5_000,
            ..Default::default()
        })
    }

    pub(super) fn on_deleted(
        &mut self,
        request: &k::DeleteRecordsRequestData,
        response: &k::DeleteRecordsResponseData,
        during: During<'_>,
    ) -> ModelResult {
        for topic in &request.topics {
            for wanted in &topic.partitions {
                let target = Target::of(topic.name.as_str(), wanted.partition_index);
                let results = response.topics.iter().filter(|result| result.name == topic.name);
                let result = results
                    .flat_map(|topic| &topic.partitions)
                    .find(|result| result.partition_index == target.partition);
                let allowed = target.codes(during, &[code_at(wanted.offset)]);
                let outcome =
                    outcome_of(&target, result.map(|result| result.error_code), &allowed)?;
                let Some(result) = result.filter(|_| outcome == OpOutcome::Ok) else { continue };
                self.log(target).confirmed_start = wanted.offset;
                self.log(target).check_start(target, result.low_watermark)?;
            }
        }
        Ok(())
    }
}

const fn code_at(offset: i64) -> i16 {
    if offset == BEYOND_END { code::OFFSET_OUT_OF_RANGE } else { code::NONE }
}
