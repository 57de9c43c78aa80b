//! Steps that create, grow and delete topics, and delete records.

use kacrab_protocol::generated::CreatePartitionsRequestData;
use kacrab_protocol::generated::create_partitions_request::CreatePartitionsTopic;
use kacrab_protocol::generated::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use kacrab_protocol::generated::delete_records_request::{
    DeleteRecordsPartition, DeleteRecordsTopic,
};
use kacrab_protocol::generated::{
    CreateTopicsRequestData, DeleteRecordsRequestData, DeleteRecordsResponseData,
    DeleteTopicsRequestData, DeleteTopicsResponseData,
};
use verdict_core::wire::Request;

use super::{VersionedRequest, code, each, result};
use crate::args::{Args, StepError, place};
use crate::names::{SymbolTable, wire};

const TIMEOUT_MS: i32 = 30_000;

/// `topic NAME [PARTITIONS] [setting=value …]`: returns the topic name and the CreateTopics
/// request.
pub(crate) fn create_topic(
    words: &[String],
    names: &SymbolTable,
) -> Result<(String, VersionedRequest), StepError> {
    let mut args = Args::new(words.iter().map(String::as_str));
    let name = args.word("a name")?;
    let partitions = args.find(|word| word.parse().ok()).unwrap_or(1);
    let settings = args.rest().map(|(key, value)| {
        CreatableTopicConfig::default().with_name(wire(key)).with_value(Some(wire(value)))
    });
    let topic = CreatableTopic::default()
        .with_name(names.outside(name))
        .with_num_partitions(partitions)
        .with_replication_factor(1)
        .with_configs(settings.collect());
    let data =
        CreateTopicsRequestData::default().with_topics(vec![topic]).with_timeout_ms(TIMEOUT_MS);
    args.finish()?;
    Ok((name.to_owned(), VersionedRequest::new(5, Request::CreateTopics(data))))
}

/// `partitions NAME COUNT`: CreatePartitions.
pub(super) fn create_partitions(
    args: &mut Args<'_>,
    names: &mut SymbolTable,
) -> Result<VersionedRequest, StepError> {
    let topic = CreatePartitionsTopic::default()
        .with_name(names.outside(args.word("a topic")?))
        .with_count(args.find(|word| word.parse().ok()).ok_or("a count is missing")?)
        .with_assignments(None);
    let data =
        CreatePartitionsRequestData::default().with_topics(vec![topic]).with_timeout_ms(TIMEOUT_MS);
    Ok(VersionedRequest::new(args.version(3), Request::CreatePartitions(data)))
}

/// `delete-topic NAME`: DeleteTopics.
pub(super) fn delete_topic(
    args: &mut Args<'_>,
    names: &mut SymbolTable,
) -> Result<VersionedRequest, StepError> {
    let data = DeleteTopicsRequestData::default()
        .with_topic_names(vec![names.outside(args.word("a topic")?)])
        .with_timeout_ms(TIMEOUT_MS);
    Ok(VersionedRequest::new(args.version(5), Request::DeleteTopics(data)))
}

pub(super) fn show_deleted_topics(data: &DeleteTopicsResponseData, names: &SymbolTable) -> String {
    let results = data.responses.iter().map(|topic| {
        let name = topic.name.as_ref().map_or("", kacrab_protocol::KafkaString::as_str);
        (names.own(name).to_owned(), code(topic.error_code))
    });
    each(results.collect())
}

/// `delete-records t-0@5 …`: DeleteRecords. `@-1` deletes up to the high watermark.
pub(super) fn delete_records(
    args: &mut Args<'_>,
    names: &mut SymbolTable,
) -> Result<VersionedRequest, StepError> {
    let all = args.all("t-0@OFFSET", |word| {
        let (name, offset) = word.split_once('@')?;
        Some((place(name)?, offset.parse().ok()?))
    })?;
    let topics = all.into_iter().map(|((topic, index), offset)| {
        let partition =
            DeleteRecordsPartition::default().with_partition_index(index).with_offset(offset);
        DeleteRecordsTopic::default()
            .with_name(names.outside(topic))
            .with_partitions(vec![partition])
    });
    let data = DeleteRecordsRequestData::default()
        .with_topics(topics.collect())
        .with_timeout_ms(TIMEOUT_MS);
    Ok(VersionedRequest::new(args.version(2), Request::DeleteRecords(data)))
}

pub(super) fn show_deleted_records(
    data: &DeleteRecordsResponseData,
    names: &SymbolTable,
) -> String {
    let results = data.topics.iter().flat_map(|topic| {
        topic.partitions.iter().map(|partition| {
            let name = names.own(topic.name.as_str());
            let low = format!("low={}", partition.low_watermark);
            (format!("{name}-{}", partition.partition_index), result(partition.error_code, || low))
        })
    });
    each(results.collect())
}
