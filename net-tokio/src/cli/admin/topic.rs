//! The `verdict topic` subcommand.

use clap::{ArgGroup, Args, Subcommand};
use kacrab_protocol::generated::create_partitions_request::CreatePartitionsTopic;
use kacrab_protocol::generated::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use kacrab_protocol::generated::{
    CreatePartitionsRequestData, CreateTopicsRequestData, DeleteTopicsRequestData, ErrorCode,
};
use kacrab_protocol::generated::{
    DeleteRecordsPartition, DeleteRecordsRequestData, DeleteRecordsTopic,
};
use verdict_client::consumer::IsolationLevel;
use verdict_core::types::{Offset, TopicPartition};

use super::cluster::{Cluster, Target, call, check, name, partitions_of};
use super::config_resource::ConfigResource;
use super::offsets::Position;
use super::offsets::{EARLIEST, LATEST};
use super::output::{Report, Table, row};
use super::{CommonOptions, consume, key_value, names_or_stdin, produce, text};
use crate::cli::CliError;

/// The time for which the controller may wait for a change to be durable.
const CHANGE_TIMEOUT_MS: i32 = 30_000;

#[derive(Debug, Args)]
pub(in crate::cli) struct Options {
    #[command(subcommand)]
    command: Command,
    #[command(flatten)]
    common: CommonOptions,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Create topics
    Create(CreateOptions),
    /// List the topics
    List {
        /// Include internal topics
        #[arg(long)]
        internal: bool,
    },
    /// Show the partitions, offsets and configs of a topic
    Describe {
        topic: String,
        /// Include the configs that are not set for this topic
        #[arg(long)]
        all_configs: bool,
    },
    /// Change the configs of a topic, or add partitions
    Alter(AlterOptions),
    /// Delete topics and all their records
    Delete {
        /// The topics, or - to read their names from stdin
        #[arg(required = true, value_name = "TOPIC")]
        topics: Vec<String>,
    },
    /// Delete the records before a position
    #[command(alias = "trim-prefix")]
    DeleteRecords(DeleteRecordsOptions),
    /// Write each line of stdin as a record, optionally in one transaction
    Produce(produce::Options),
    /// Print records, optionally with aborted records and transaction markers
    Consume(consume::Options),
}

#[derive(Debug, Args)]
struct CreateOptions {
    /// The topics, or - to read their names from stdin
    #[arg(required = true, value_name = "TOPIC")]
    topics: Vec<String>,
    /// Number of partitions [default: the broker's num.partitions]
    #[arg(long, short, value_name = "N", value_parser = clap::value_parser!(i32).range(1..))]
    partitions: Option<i32>,
    /// Number of replicas [default: the broker's default.replication.factor]
    #[arg(long, short, value_name = "N", value_parser = clap::value_parser!(i16).range(1..))]
    replication_factor: Option<i16>,
    /// Set a topic config. Can be repeated
    #[arg(long, short, value_name = "KEY=VALUE", value_parser = key_value)]
    config: Vec<(String, String)>,
    /// Succeed if a topic already exists, without changing it
    #[arg(long)]
    if_not_exists: bool,
}

#[derive(Debug, Args)]
#[command(group(ArgGroup::new("change").required(true).multiple(true)))]
struct AlterOptions {
    topic: String,
    /// Increase the number of partitions to N. This changes the partition of most keys
    #[arg(long, short, group = "change", value_name = "N")]
    partitions: Option<i32>,
    /// Set a topic config. Can be repeated
    #[arg(long, short, group = "change", value_name = "KEY=VALUE", value_parser = key_value)]
    config: Vec<(String, String)>,
    /// Restore the default of a topic config. Can be repeated
    #[arg(long, group = "change", value_name = "KEY")]
    delete_config: Vec<String>,
}

#[derive(Debug, Args)]
struct DeleteRecordsOptions {
    topic: String,
    /// The new start of each partition, in any form that `consume --from` takes
    #[arg(
        long,
        short = 'o',
        alias = "offset",
        value_name = "POSITION",
        allow_hyphen_values = true
    )]
    before: Position,
    /// Delete only in this partition. Can be repeated
    #[arg(long, short, value_name = "N")]
    partition: Vec<i32>,
    /// Only show the new start offsets
    #[arg(long)]
    dry_run: bool,
}

pub(in crate::cli) fn run(Options { command, common }: Options) -> Result<(), CliError> {
    common.run(async |cluster| match command {
        Command::Create(options) => create(cluster, &options).await,
        Command::List { internal } => list(cluster, internal).await,
        Command::Describe { topic, all_configs } => describe(cluster, topic, all_configs).await,
        Command::Alter(options) => alter(cluster, &options).await,
        Command::Delete { topics } => delete(cluster, &names_or_stdin(&topics)?).await,
        Command::DeleteRecords(options) => delete_records(cluster, &options).await,
        Command::Produce(options) => produce::run(cluster, options).await,
        Command::Consume(options) => consume::run(cluster, &options, common.output).await,
    })
}

async fn create(cluster: &mut Cluster, options: &CreateOptions) -> Result<Report, CliError> {
    let config = |(name, value): &(String, String)| {
        CreatableTopicConfig::default().with_name(text(name)).with_value(Some(text(value)))
    };
    let topic = |name: &String| {
        CreatableTopic::default()
            .with_name(text(name))
            .with_num_partitions(options.partitions.unwrap_or(-1))
            .with_replication_factor(options.replication_factor.unwrap_or(-1))
            .with_configs(options.config.iter().map(config).collect())
    };
    let topics = names_or_stdin(&options.topics)?.iter().map(topic).collect();
    let request =
        CreateTopicsRequestData::default().with_topics(topics).with_timeout_ms(CHANGE_TIMEOUT_MS);
    let mut table = Table::new(&["topic", "partitions", "result"]);
    let mut errors = Vec::new();
    for topic in call!(cluster, Target::Controller, CreateTopics 5, request).topics {
        let name = topic.name.as_str();
        match check(format_args!("topic {name}"), topic.error_code, topic.error_message.as_ref()) {
            Ok(()) => row!(table, name, Some(topic.num_partitions).filter(|it| *it > 0), "created"),
            Err(_)
                if options.if_not_exists
                    && topic.error_code == ErrorCode::TopicAlreadyExists.code() =>
            {
                row!(table, name, None::<i32>, "exists");
            }
            Err(error) => errors.push(error.message),
        }
    }
    Ok(Report::of_changes(table.sorted(), errors))
}

async fn list(cluster: &mut Cluster, internal: bool) -> Result<Report, CliError> {
    let mut table = Table::new(&["topic", "partitions", "replicas"]);
    for topic in cluster.topics(None).await?.iter().filter(|topic| internal || !topic.is_internal) {
        row!(
            table,
            name(topic),
            topic.partitions.len(),
            topic.partitions.first().map(|it| it.replica_nodes.len())
        );
    }
    Ok(table.into())
}

async fn describe(
    cluster: &mut Cluster,
    topic: String,
    all_configs: bool,
) -> Result<Report, CliError> {
    let mut report = Report::default();
    let mut table = Table::new(&[
        "partition",
        "leader",
        "replicas",
        "isr",
        "start_offset",
        "last_stable_offset",
        "end_offset",
    ]);
    for found in cluster.topics(Some(std::slice::from_ref(&topic))).await? {
        report.fields =
            vec![("topic", topic.clone().into()), ("id", found.topic_id.to_string().into())];
        let all: Vec<_> = partitions_of(&found).zip(&found.partitions).collect();
        let led: Vec<_> = all
            .iter()
            .filter(|(_, it)| it.leader_id >= 0)
            .map(|(partition, _)| partition.clone())
            .collect();
        // An offline partition must not hide the others.
        let mut starts = super::offsets::Offsets::new();
        let listed =
            cluster.collect_offsets(&led, EARLIEST, IsolationLevel::Uncommitted, &mut starts).await;
        report.errors.extend(listed.err().map(|error| error.message));
        let led = Vec::from_iter(starts.keys().cloned());
        let stable = cluster.list_offsets(&led, LATEST, IsolationLevel::Committed).await?;
        let ends = cluster.list_offsets(&led, LATEST, IsolationLevel::Uncommitted).await?;
        for (key, it) in &all {
            let leader = Some(it.leader_id).filter(|id| *id >= 0);
            row!(
                table,
                it.partition_index,
                leader,
                it.replica_nodes,
                it.isr_nodes,
                starts.get(key),
                stable.get(key),
                ends.get(key)
            );
        }
    }
    let configs = describe_configs(cluster, &topic, all_configs, &mut report).await;
    report.tables = vec![("partitions", table), ("configs", configs)];
    Ok(report)
}

async fn describe_configs(
    cluster: &mut Cluster,
    topic: &str,
    all_configs: bool,
    report: &mut Report,
) -> Table {
    let described = ConfigResource::Topic(topic).describe(cluster).await.unwrap_or_else(|error| {
        report.errors.push(error.message);
        Vec::new()
    });
    let mut configs = Table::new(&["config", "value", "source"]);
    for config in described.iter().filter(|config| all_configs || config.config_source == 1) {
        let source = match config.config_source {
            1 => "topic",
            5 => "default",
            _ => "broker",
        };
        row!(configs, config.name.as_str(), config.value.as_ref().map(ToString::to_string), source);
    }
    configs.sorted()
}

async fn alter(cluster: &mut Cluster, options: &AlterOptions) -> Result<Report, CliError> {
    let (topic, subject) = (&options.topic, format!("topic {}", options.topic));
    let mut table = Table::new(&["topic", "setting", "value"]);
    let mut errors = Vec::new();
    let sets = options.config.iter().map(|(name, value)| (&**name, Some(&**value)));
    let changes: Vec<_> =
        sets.chain(options.delete_config.iter().map(|name| (&**name, None))).collect();
    if !changes.is_empty() {
        ConfigResource::Topic(topic).alter(cluster, &changes).await?;
        changes.iter().for_each(|(name, value)| row!(table, topic, name, value));
    }
    if let Some(count) = options.partitions {
        let change = CreatePartitionsTopic::default()
            .with_name(text(topic))
            .with_count(count)
            .with_assignments(None);
        let request = CreatePartitionsRequestData::default()
            .with_topics(vec![change])
            .with_timeout_ms(CHANGE_TIMEOUT_MS);
        for result in call!(cluster, Target::Controller, CreatePartitions 2, request).results {
            match check(&subject, result.error_code, result.error_message.as_ref()) {
                Ok(()) => row!(table, topic, "partitions", count.to_string()),
                Err(error) => errors.push(error.message),
            }
        }
    }
    Ok(Report::of_changes(table, errors))
}

async fn delete(cluster: &mut Cluster, topics: &[String]) -> Result<Report, CliError> {
    let names = topics.iter().map(|name| text(name)).collect();
    let request = DeleteTopicsRequestData::default()
        .with_topic_names(names)
        .with_timeout_ms(CHANGE_TIMEOUT_MS);
    let mut table = Table::new(&["topic", "result"]);
    let mut errors = Vec::new();
    for topic in call!(cluster, Target::Controller, DeleteTopics 5, request).responses {
        let name = topic.name.unwrap_or_default();
        match check(format_args!("topic {name}"), topic.error_code, None) {
            Ok(()) => row!(table, name.as_str(), "deleted"),
            Err(error) => errors.push(error.message),
        }
    }
    Ok(Report::of_changes(table.sorted(), errors))
}

async fn delete_records(
    cluster: &mut Cluster,
    options: &DeleteRecordsOptions,
) -> Result<Report, CliError> {
    let partitions =
        cluster.select_partitions(std::slice::from_ref(&options.topic), &options.partition).await?;
    if options.before.is_in_the_future() {
        return Err(super::usage_error(
            "that time is in the future; to delete all records, write `end`",
        ));
    }
    // `resolve` would move a mistyped offset to the end, and everything would be deleted.
    if let Position::Offset(offset) = options.before {
        let ends = cluster.list_offsets(&partitions, LATEST, IsolationLevel::Uncommitted).await?;
        if let Some((partition, end)) = ends.iter().find(|(_, end)| **end < offset) {
            return Err(super::usage_error(format_args!(
                "{partition} ends at offset {end}; select partitions with --partition, or write `end` or @TIME"
            )));
        }
    }
    if let Some(first) = partitions.first().filter(|_| options.dry_run) {
        check_deletion_policy(cluster, first).await?;
    }
    let mut table = Table::new(&["topic", "partition", "start_offset", "result"]);
    let mut errors = Vec::new();
    for (partition, offset) in
        cluster.resolve(&partitions, options.before, IsolationLevel::Uncommitted).await?
    {
        if options.dry_run {
            row!(table, options.topic, partition.partition, offset, "dry run");
            continue;
        }
        let request = deletion_request(&partition, offset);
        let response = call!(cluster, Target::Leader(partition.clone()), DeleteRecords 2, request);
        for result in response.topics.iter().flat_map(|topic| &topic.partitions) {
            match check(format_args!("partition {partition}"), result.error_code, None) {
                Ok(()) => {
                    row!(
                        table,
                        options.topic,
                        partition.partition,
                        result.low_watermark,
                        "deleted"
                    );
                }
                Err(error) => errors.push(error.message),
            }
        }
    }
    Ok(Report::of_changes(table, errors))
}

fn deletion_request(partition: &TopicPartition, offset: Offset) -> DeleteRecordsRequestData {
    let start = DeleteRecordsPartition::default()
        .with_partition_index(partition.partition)
        .with_offset(offset);
    let topic = DeleteRecordsTopic::default()
        .with_name(text(partition.topic.as_str()))
        .with_partitions(vec![start]);
    DeleteRecordsRequestData::default().with_topics(vec![topic]).with_timeout_ms(CHANGE_TIMEOUT_MS)
}

/// Names the config that forbids DeleteRecords, if the user may read it.
async fn forbidding_config(cluster: &mut Cluster, topic: &str) -> String {
    let keys = ["verdict.deletion.protection", "cleanup.policy"];
    for config in ConfigResource::Topic(topic).describe(cluster).await.unwrap_or_default() {
        if let Some(value) = &config.value
            && keys.contains(&config.name.as_str())
            && matches!(value.as_str(), "true" | "compact")
        {
            return format!("{}={value}", config.name);
        }
    }
    "a config that forbids the deletion of records".to_owned()
}

/// Fails if the broker would reject DeleteRecords. It checks the permission and the topic's configs before
/// the offset, so an invalid offset shows that without deleting anything.
async fn check_deletion_policy(
    cluster: &mut Cluster,
    partition: &TopicPartition,
) -> Result<(), CliError> {
    const INVALID_OFFSET: Offset = -2;
    let request = deletion_request(partition, INVALID_OFFSET);
    let response = call!(cluster, Target::Leader(partition.clone()), DeleteRecords 2, request);
    let topic = &partition.topic;
    for result in response.topics.iter().flat_map(|topic| &topic.partitions) {
        if result.error_code == ErrorCode::PolicyViolation.code() {
            let cause = forbidding_config(cluster, topic.as_str()).await;
            return Err(super::failure(format_args!(
                "topic {topic} has {cause}, so this would fail with POLICY_VIOLATION"
            )));
        }
        if result.error_code != ErrorCode::OffsetOutOfRange.code() {
            check(format_args!("deleting records of {topic} would fail"), result.error_code, None)?;
        }
    }
    Ok(())
}
