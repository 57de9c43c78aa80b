//! The `verdict topic produce` subcommand: an idempotent producer that reads stdin.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;
use clap::{Args, ValueEnum};
use kacrab_protocol::generated::produce_response::PartitionProduceResponse;
use kacrab_protocol::generated::{
    AddPartitionsToTxnRequestData, AddPartitionsToTxnTopic, EndTxnRequestData,
    PartitionProduceData, ProduceRequestData, TopicProduceData,
};
use serde_json::json;
use tokio::signal::unix::{SignalKind, signal};
use verdict_client::partition_for_key;
use verdict_client::routing::has_moved;
use verdict_core::batch::{BatchBuilder, RecordHeader};
use verdict_core::batch::{Compression, recompressed};
use verdict_core::error::ErrorCode;
use verdict_core::types::TopicPartition;
use verdict_core::wire::Response;
use verdict_testkit::topics::TestRecord;
use verdict_transport::clock::wall_ms;

use super::cluster::{Cluster, Target, call, check};
use super::input::Splitting;
use super::output::Report;
use super::template::unescape;
use super::txn::ProducerIdentity;
use super::{failure, key_value, text, usage_error};
use crate::cli::{CliError, entropy};

/// The size up to which records share a batch.
const BATCH_BYTES: usize = 256 << 10;
/// The size up to which the batches for one broker share a request.
const REQUEST_BYTES: usize = 1 << 20;
/// The size after which records without a key go to the next partition: the Java producer's `batch.size`.
const KEYLESS_BYTES: usize = 16 << 10;
/// The size of the records that are collected before they are sent.
const BUFFER_BYTES: usize = 4 << 20;
/// The time for which a commit waits for a signal. Ctrl-C reaches all commands of a pipeline, and the
/// end of the input can arrive first.
const SIGNAL_GRACE: Duration = Duration::from_millis(50);

#[derive(Debug, Args)]
pub(super) struct Options {
    topic: String,
    /// Read these files instead of stdin. Each is one record, unless --delimiter, --key-separator or --json is given
    #[arg(value_name = "FILE")]
    files: Vec<std::path::PathBuf>,
    /// The text between records, with escapes such as \0 [default: \n]
    #[arg(long, short = 'D', value_name = "TEXT", value_parser = clap::builder::NonEmptyStringValueParser::new())]
    delimiter: Option<String>,
    /// Write an empty value as a tombstone
    #[arg(long, short = 'Z')]
    tombstone: bool,
    /// Compress the batches
    #[arg(long, short = 'z', value_name = "CODEC", value_parser = ["none", "gzip", "snappy", "lz4", "zstd"])]
    compression: Option<String>,
    /// Write all records in one transaction, and commit it, abort it or leave it open. If the
    /// command fails or is interrupted, it aborts the transaction
    #[arg(long, value_name = "OUTCOME", value_enum)]
    transaction: Option<Outcome>,
    /// The transactional id. Using an id aborts its open transaction [default: a random id]
    #[arg(long, value_name = "ID", requires = "transaction")]
    transactional_id: Option<String>,
    /// The time after which the broker aborts the transaction
    #[arg(long, value_name = "TIME", default_value = "1min", value_parser = humantime::parse_duration, requires = "transaction")]
    transaction_timeout: Duration,
    /// The partition of all records [default: chosen by the key, as by the Java producer]
    #[arg(long, short, value_name = "N")]
    partition: Option<i32>,
    /// The key of all records
    #[arg(long, short, conflicts_with = "key_separator")]
    key: Option<String>,
    /// Split each line into key and value at the first occurrence of this text, such as \t
    #[arg(long, short = 'K', value_name = "TEXT", value_parser = clap::builder::NonEmptyStringValueParser::new())]
    key_separator: Option<String>,
    /// Add a header to all records. Can be repeated
    #[arg(long, short = 'H', value_name = "KEY=VALUE", value_parser = key_value)]
    header: Vec<(String, String)>,
    /// Read one JSON object per line, as `consume --output json` prints them
    #[arg(long, conflicts_with = "key_separator")]
    json: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Outcome {
    Commit,
    Abort,
    Open,
}

impl Options {
    fn codec(&self) -> Compression {
        match self.compression.as_deref() {
            Some("gzip") => Compression::Gzip,
            Some("snappy") => Compression::Snappy,
            Some("lz4") => Compression::Lz4,
            Some("zstd") => Compression::Zstd,
            _ => Compression::None,
        }
    }
    fn parse_line(&self, line: Bytes) -> Result<TestRecord, String> {
        let mut record = TestRecord::default();
        if self.json {
            let text = line.strip_prefix("\u{feff}".as_bytes()).unwrap_or(&line);
            record = serde_json::from_slice(text)
                .map_err(|error| format!("invalid JSON record: {error}"))?;
        } else if let Some(typed) = &self.key_separator {
            let find = |separator: &[u8]| {
                let at = memchr::memmem::find(&line, separator)?;
                Some(at..at + separator.len())
            };
            let found = find(&unescape(typed)).or_else(|| find(typed.as_bytes()));
            let found = found.ok_or_else(|| format!("it has no key separator {typed:?}"))?;
            record.key = Some(line.slice(..found.start));
            record.value = Some(line.slice(found.end..));
        } else {
            record.value = Some(line);
        }
        record.value.take_if(|value| self.tombstone && value.is_empty());
        record.key = self.key.clone().map(Bytes::from).or(record.key);
        record.partition = self.partition.or(record.partition);
        let header = |(key, value): &(String, String)| RecordHeader {
            key: key.clone().into(),
            value: Some(value.clone().into()),
        };
        record.headers.extend(self.header.iter().map(header));
        Ok(record)
    }
}

/// The records of a partition that have not been sent.
#[derive(Default)]
struct PendingRecords {
    records: Vec<TestRecord>,
    bytes: usize,
}

/// A batch of the first pending records of a partition. Its retries must have the same records.
struct Batch {
    bytes: Bytes,
    records: usize,
}

struct Producer<'a> {
    cluster: &'a mut Cluster,
    topic: &'a str,
    partitions: i32,
    identity: ProducerIdentity,
    transactional_id: Option<String>,
    compression: Compression,
    /// The partition of the records without a key, and (next field) the bytes that it has had of them.
    default_partition: i32,
    keyless_bytes: usize,
    batches: BTreeMap<i32, PendingRecords>,
    /// The number of records in a batch. It shrinks when the broker rejects a batch as too large.
    batch_records_max: usize,
    /// The number of acknowledged records in each partition.
    written: BTreeMap<i32, u64>,
    in_transaction: BTreeSet<i32>,
}

pub(super) async fn run(cluster: &mut Cluster, options: Options) -> Result<Report, CliError> {
    let partitions = cluster.partitions(Some(std::slice::from_ref(&options.topic))).await?.len();
    let partitions = i32::try_from(partitions).unwrap_or(i32::MAX).max(1);
    if let Some(partition) = options.partition.filter(|it| !(0..partitions).contains(it)) {
        return Err(usage_error(format_args!(
            "topic {} has no partition {partition}",
            options.topic
        )));
    }
    let random = entropy().map_err(failure)?;
    let transactional_id = options.transaction.map(|_| {
        options
            .transactional_id
            .clone()
            .unwrap_or_else(|| format!("verdict-cli-{:012x}", random >> 80))
    });
    let identity =
        cluster.init_producer(transactional_id.as_deref(), options.transaction_timeout).await?;
    let mut producer = Producer {
        cluster,
        topic: &options.topic,
        partitions,
        identity,
        transactional_id,
        compression: options.codec(),
        default_partition: partition_for_key(&random.to_be_bytes(), partitions),
        keyless_bytes: 0,
        batches: BTreeMap::new(),
        batch_records_max: usize::MAX,
        written: BTreeMap::new(),
        in_transaction: BTreeSet::new(),
    };
    let mut interrupt = signal(SignalKind::interrupt()).map_err(failure)?;
    let mut terminate = signal(SignalKind::terminate()).map_err(failure)?;
    let hangup = crate::cli::hangup::listen();
    let copied = tokio::select! {
        biased;
        () = hangup => Err(failure("the terminal was closed")),
        _ = interrupt.recv() => Err(failure("interrupted")),
        _ = terminate.recv() => Err(failure("interrupted")),
        copied = producer.copy_input(&options) => copied,
    };
    let records: u64 = producer.written.values().sum();
    if let Err(error) = copied {
        return Err(producer.fail(&error, records).await);
    }
    let mut fields = vec![("topic", json!(options.topic)), ("records", json!(records))];
    if let Some(outcome) = options.transaction {
        let name = match outcome {
            _ if records == 0 => "empty",
            Outcome::Open => "open",
            Outcome::Commit => producer.end(true).await.map(|()| "committed")?,
            Outcome::Abort => producer.end(false).await.map(|()| "aborted")?,
        };
        fields.extend([
            ("transaction", json!(name)),
            ("transactional_id", json!(producer.transactional_id)),
        ]);
    }
    Ok(Report { fields, ..Report::default() })
}

impl Producer<'_> {
    async fn copy_input(&mut self, options: &Options) -> Result<(), CliError> {
        let has_lines = options.files.is_empty() || options.json || options.key_separator.is_some();
        let splitting = match &options.delimiter {
            Some(delimiter) => Splitting::Delimiter(unescape(delimiter)),
            None if has_lines => Splitting::Lines,
            None => Splitting::WholeFile,
        };
        let mut input = super::input::read(options.files.clone(), splitting);
        let mut number = 0_u64;
        while let Some(lines) = input.recv().await {
            for line in lines.map_err(failure)? {
                number += 1;
                let lacks_key = options.key_separator.is_some() && matches!(&line[..], b"" | b"\r");
                if lacks_key || (options.json && line.trim_ascii().is_empty()) {
                    continue;
                }
                match options
                    .parse_line(line)
                    .and_then(|record| Ok((self.partition_of(&record)?, record)))
                {
                    Ok((partition, record)) => self.add(partition, record).await?,
                    Err(problem) => {
                        // The user can then continue at this line.
                        self.flush().await?;
                        return Err(failure(format_args!("line {number}: {problem}")));
                    }
                }
            }
            if input.is_empty()
                || self.batches.values().map(|pending| pending.bytes).sum::<usize>() >= BUFFER_BYTES
            {
                self.flush().await?;
            }
        }
        self.flush().await?;
        if options.transaction.is_some() {
            tokio::time::sleep(SIGNAL_GRACE).await;
        }
        Ok(())
    }

    fn partition_of(&self, record: &TestRecord) -> Result<i32, String> {
        let by_key = || record.key.as_ref().map(|key| partition_for_key(key, self.partitions));
        let partition = record.partition.or_else(by_key).unwrap_or(self.default_partition);
        if partition < self.partitions {
            Ok(partition)
        } else {
            Err(format!("topic {} has no partition {partition}", self.topic))
        }
    }

    async fn add(&mut self, partition: i32, mut record: TestRecord) -> Result<(), CliError> {
        const RECORD_OVERHEAD: usize = 16;
        let size =
            RECORD_OVERHEAD + record.key.iter().chain(&record.value).map(Bytes::len).sum::<usize>();
        if self.batches.get(&partition).is_some_and(|pending| pending.bytes + size > BATCH_BYTES) {
            self.flush().await?;
        }
        if record.key.is_none() {
            self.keyless_bytes += size;
        }
        if self.keyless_bytes >= KEYLESS_BYTES {
            self.keyless_bytes = 0;
            self.default_partition = (self.default_partition + 1) % self.partitions;
        }
        record.timestamp.get_or_insert_with(wall_ms);
        let pending = self.batches.entry(partition).or_default();
        pending.bytes += size;
        pending.records.push(record);
        Ok(())
    }

    async fn flush(&mut self) -> Result<(), CliError> {
        self.add_to_transaction().await?;
        while !self.batches.is_empty() {
            let pending: Vec<_> =
                self.batches.keys().map(|index| TopicPartition::new(self.topic, *index)).collect();
            for partitions in self.cluster.by_leader(&pending) {
                let (mut request, mut size) = (BTreeMap::new(), 0);
                for partition in partitions {
                    let batch = self.next_batch(partition.partition)?;
                    if size + batch.bytes.len() > REQUEST_BYTES {
                        self.send(std::mem::take(&mut request)).await?;
                        size = 0;
                    }
                    size += batch.bytes.len();
                    request.insert(partition, batch);
                }
                self.send(request).await?;
            }
        }
        Ok(())
    }

    fn next_batch(&self, index: i32) -> Result<Batch, CliError> {
        let records = &self.batches[&index].records;
        let records = &records[..records.len().min(self.batch_records_max)];
        let mut batch = BatchBuilder::new(records[0].timestamp.unwrap_or(0));
        for record in records {
            batch = batch.at(record.timestamp.unwrap_or(0)).record(
                record.key.clone(),
                record.value.clone(),
                &record.headers,
            );
        }
        // Sequences wrap around after 31 bits.
        let sequence = self.written.get(&index).map_or(0, |written| (written % (1 << 31)) as i32);
        let batch = batch.producer(self.identity.id, self.identity.epoch, sequence);
        let batch = if self.transactional_id.is_some() { batch.transactional() } else { batch };
        let batch = match self.compression {
            Compression::None => batch.build(),
            codec => recompressed(&batch.build(), codec, None)
                .ok_or_else(|| failure("cannot compress a batch"))?,
        };
        Ok(Batch { bytes: batch.bytes().clone(), records: records.len() })
    }

    /// Sends batches, and retries those whose partitions have moved. The records of one that is too large stay
    /// pending.
    async fn send(&mut self, batches: BTreeMap<TopicPartition, Batch>) -> Result<(), CliError> {
        let (topic, id) = (self.topic, self.transactional_id.as_deref());
        let request = |partitions: &[TopicPartition]| {
            let data = partitions.iter().map(|it| {
                let data = PartitionProduceData::default().with_index(it.partition);
                data.with_records(Some(batches[it].bytes.clone()))
            });
            let data = TopicProduceData::default().with_partition_data(data.collect());
            ProduceRequestData::default()
                .with_transactional_id(id.map(text))
                .with_acks(-1)
                .with_timeout_ms(30_000)
                .with_topic_data(vec![data.with_name(text(topic))])
        };
        let mut results = BTreeMap::new();
        let collect = |response| {
            let Response::Produce(response) = response else {
                unreachable!("a response is decoded as the API of its request")
            };
            let mut moved = Vec::new();
            for result in response.responses.into_iter().flat_map(|it| it.partition_responses) {
                let partition = TopicPartition::new(topic, result.index);
                let Some(batch) = batches.get(&partition) else { continue };
                if has_moved(result.error_code) {
                    moved.push((partition, result.error_code));
                    continue;
                }
                // An interrupt can end the retries, and its message has this count.
                if result.error_code == 0 {
                    *self.written.entry(result.index).or_default() += batch.records as u64;
                }
                results.insert(partition, result);
            }
            moved
        };
        let partitions = Vec::from_iter(batches.keys().cloned());
        self.cluster.call_leaders(&partitions, 9, request, collect).await?;
        for (partition, batch) in &batches {
            let result = results.get(partition);
            let result = result.ok_or_else(|| failure("the Produce response lacks a partition"))?;
            self.on_result(partition, batch.records, result)?;
        }
        Ok(())
    }

    fn on_result(
        &mut self,
        partition: &TopicPartition,
        count: usize,
        result: &PartitionProduceResponse,
    ) -> Result<(), CliError> {
        let code = result.error_code;
        if count > 1
            && matches!(code.into(), ErrorCode::MessageTooLarge | ErrorCode::RecordListTooLarge)
        {
            self.batch_records_max = self.batch_records_max.min(count / 2);
            return Ok(());
        }
        let reason =
            result.record_errors.first().and_then(|it| it.batch_index_error_message.as_ref());
        check(
            format_args!("partition {partition}"),
            code,
            reason.or(result.error_message.as_ref()),
        )?;
        let pending = self.batches.get_mut(&partition.partition).expect("its records are pending");
        pending.records.drain(..count);
        if pending.records.is_empty() {
            self.batches.remove(&partition.partition);
        }
        Ok(())
    }

    /// Adds the partitions that have pending records.
    async fn add_to_transaction(&mut self) -> Result<(), CliError> {
        let new: Vec<i32> =
            self.batches.keys().copied().filter(|it| !self.in_transaction.contains(it)).collect();
        let Some(id) = self.transactional_id.as_ref().filter(|_| !new.is_empty()) else {
            return Ok(());
        };
        let topic = AddPartitionsToTxnTopic::default()
            .with_name(text(self.topic))
            .with_partitions(new.clone());
        let request = AddPartitionsToTxnRequestData::default()
            .with_v3_and_below_transactional_id(text(id))
            .with_v3_and_below_producer_id(self.identity.id)
            .with_v3_and_below_producer_epoch(self.identity.epoch)
            .with_v3_and_below_topics(vec![topic]);
        let response =
            call!(self.cluster, Target::TxnCoordinator(id.clone()), AddPartitionsToTxn 3, request);
        let mut results: Vec<_> = response
            .results_by_topic_v3_and_below
            .iter()
            .flat_map(|it| &it.results_by_partition)
            .collect();
        // The partition that has caused a failure has the error that explains it.
        results
            .sort_by_key(|it| it.partition_error_code == ErrorCode::OperationNotAttempted.code());
        for result in results {
            let partition = TopicPartition::new(self.topic, result.partition_index);
            check(format_args!("partition {partition}"), result.partition_error_code, None)?;
        }
        self.in_transaction.extend(new);
        Ok(())
    }

    /// Ends the transaction, and waits until consumers can see the outcome.
    async fn end(&mut self, commit: bool) -> Result<(), CliError> {
        let Some(id) = &self.transactional_id else { return Ok(()) };
        let request = EndTxnRequestData::default()
            .with_transactional_id(text(id))
            .with_producer_id(self.identity.id)
            .with_producer_epoch(self.identity.epoch)
            .with_committed(commit);
        let response = call!(self.cluster, Target::TxnCoordinator(id.clone()), EndTxn 3, request);
        check(format_args!("transactional id {id}"), response.error_code, None)?;
        let waited = self.cluster.wait_for_markers(id).await;
        let outcome = if commit { "committed" } else { "aborted" };
        waited.map_err(|error| {
            failure(format_args!(
                "the transaction is {outcome}, but its markers may be missing: {}",
                error.message
            ))
        })
    }

    /// Aborts the transaction after an error, and returns the error with what became of the records.
    async fn fail(&mut self, error: &CliError, records: u64) -> CliError {
        // An interrupt can leave a request in flight.
        self.cluster.disconnect();
        let effect = match self.transactional_id {
            None => format!("{records} records were acknowledged"),
            Some(_) if self.in_transaction.is_empty() => "nothing was written".to_owned(),
            Some(_) => match self.end(false).await {
                Ok(()) => "the transaction was aborted".to_owned(),
                Err(_) => "the transaction was not committed".to_owned(),
            },
        };
        failure(format_args!("{}; {effect}", error.message))
    }
}
