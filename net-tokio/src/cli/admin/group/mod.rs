//! The `verdict group` subcommand.

mod describe;
pub(super) mod share;
mod streams;

use std::collections::BTreeSet;

use bytes::Bytes;
use clap::{Args, Subcommand};
use kacrab_protocol::generated::{
    ApiKey, ConsumerGroupDescribeRequestData, DeleteGroupsRequestData, DescribeGroupsRequestData,
    ErrorCode, ListGroupsRequestData,
};
use kacrab_protocol::generated::{
    OffsetDeleteRequestData, OffsetDeleteRequestPartition, OffsetDeleteRequestTopic,
};
use verdict_client::consumer::IsolationLevel;
use verdict_core::types::TopicPartition;

use super::cluster::{Cluster, Target, call, check};
use super::offsets::{LATEST, Offsets, Position};
use super::output::{Report, Table, row};
use super::{CommonOptions, failure, names_or_stdin, text};
use crate::cli::CliError;

#[derive(Debug, Args)]
pub(in crate::cli) struct Options {
    #[command(subcommand)]
    command: Command,
    #[command(flatten)]
    common: CommonOptions,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// List the groups
    List,
    /// Show the members of a group, and its offset and lag in each partition
    Describe { group: String },
    /// Set the offsets of a group that has no members
    #[command(alias = "reset-offsets")]
    Reset(ResetOptions),
    /// Delete the offsets of a group for a topic to which no member subscribes
    #[command(alias = "offset-delete")]
    DeleteOffsets {
        group: String,
        /// The topic
        #[arg(long, short)]
        topic: String,
        /// Delete only the offset of this partition. Can be repeated
        #[arg(long, short, value_name = "N")]
        partition: Vec<i32>,
    },
    /// Delete groups that have no members, and their offsets
    Delete {
        /// The groups, or - to read their names from stdin
        #[arg(required = true, value_name = "GROUP")]
        groups: Vec<String>,
    },
}

#[derive(Debug, Args)]
struct ResetOptions {
    group: String,
    /// The new position: beginning, end, an offset, -N for N offsets before the end, a time such as
    /// 2026-01-31T09:30:00Z, or a time ago such as -15min
    #[arg(
        long,
        value_name = "POSITION",
        allow_hyphen_values = true,
        required_unless_present = "offsets"
    )]
    to: Option<Position>,
    /// Set exactly these offsets, as the audit log lists them, such as orders:0=17,orders:1=4
    #[arg(long, value_name = "TOPIC:PARTITION=OFFSET", value_delimiter = ',', value_parser = partition_offset, conflicts_with_all = ["to", "topic"])]
    offsets: Vec<(TopicPartition, i64)>,
    /// Reset this topic. Can be repeated [default: the topics for which the group has offsets]
    #[arg(long, short)]
    topic: Vec<String>,
    /// Reset only this partition of the topics. Can be repeated
    #[arg(long, short, value_name = "N", requires = "topic")]
    partition: Vec<i32>,
    /// Only show the new offsets
    #[arg(long)]
    dry_run: bool,
}

fn partition_offset(text: &str) -> Result<(TopicPartition, i64), &'static str> {
    let parse = || {
        let (topic, rest) = text.split_once(':')?;
        let (partition, offset) = rest.split_once('=')?;
        Some((TopicPartition::new(topic, partition.parse().ok()?), offset.parse().ok()?))
    };
    parse().ok_or("expected TOPIC:PARTITION=OFFSET")
}

/// A group of any type.
struct Group {
    kind: &'static str,
    state: String,
    assignor: String,
    members: Vec<Member>,
}

struct Member {
    id: String,
    instance_id: Option<String>,
    client_id: String,
    host: String,
    partitions: Vec<TopicPartition>,
}

pub(in crate::cli) fn run(Options { command, common }: Options) -> Result<(), CliError> {
    common.run(async |cluster| match command {
        Command::List => list(cluster).await,
        Command::DeleteOffsets { group, topic, partition } => {
            delete_offsets(cluster, &group, &topic, &partition).await
        }
        Command::Describe { group } => describe::describe(cluster, &group, common.output).await,
        Command::Reset(options) => reset(cluster, &options).await,
        Command::Delete { groups } => delete(cluster, names_or_stdin(&groups)?).await,
    })
}

async fn list(cluster: &mut Cluster) -> Result<Report, CliError> {
    let mut table = Table::new(&["group", "type", "state", "coordinator"]);
    for broker in cluster.brokers() {
        let response =
            call!(cluster, Target::Broker(broker), ListGroups 5, ListGroupsRequestData::default());
        check(format_args!("broker {broker}"), response.error_code, None)?;
        for group in response.groups {
            row!(
                table,
                group.group_id.as_str(),
                group.group_type.as_str().to_lowercase(),
                group.group_state.as_str(),
                broker
            );
        }
    }
    Ok(table.sorted().into())
}

/// Returns the group, or `None` if it does not exist.
async fn find(cluster: &mut Cluster, id: &str) -> Result<Option<Group>, CliError> {
    let coordinator = Target::GroupCoordinator(id.to_owned());
    let subject = format!("group {id}");
    if cluster.supports(ApiKey::ConsumerGroupDescribe) {
        let request = ConsumerGroupDescribeRequestData::default().with_group_ids(vec![text(id)]);
        let is_other = |code: i16| {
            matches!(code.into(), ErrorCode::GroupIdNotFound | ErrorCode::UnsupportedVersion)
        };
        let groups = call!(cluster, coordinator.clone(), ConsumerGroupDescribe 0, request).groups;
        if let Some(group) = groups.into_iter().find(|group| !is_other(group.error_code)) {
            check(&subject, group.error_code, None)?;
            let members = group.members.iter().map(|member| Member {
                id: member.member_id.to_string(),
                instance_id: member.instance_id.as_ref().map(ToString::to_string),
                client_id: member.client_id.to_string(),
                host: member.client_host.to_string(),
                partitions: member
                    .assignment
                    .topic_partitions
                    .iter()
                    .flat_map(|it| of_topic(it.topic_name.as_str(), &it.partitions))
                    .collect(),
            });
            let state = group.group_state.to_string();
            let assignor = group.assignor_name.to_string();
            return Ok(Some(Group {
                kind: "consumer",
                state,
                assignor,
                members: members.collect(),
            }));
        }
    }
    if let Some(group) = share::find(cluster, id).await? {
        return Ok(Some(group));
    }
    if let Some(group) = streams::find(cluster, id).await? {
        return Ok(Some(group));
    }
    let request = DescribeGroupsRequestData::default().with_groups(vec![text(id)]);
    let Some(group) = call!(cluster, coordinator, DescribeGroups 5, request).groups.pop() else {
        return Ok(None);
    };
    check(&subject, group.error_code, None)?;
    let is_consumer = group.protocol_type.as_str() == "consumer";
    let members = group.members.iter().map(|member| Member {
        id: member.member_id.to_string(),
        instance_id: member.group_instance_id.as_ref().map(ToString::to_string),
        client_id: member.client_id.to_string(),
        host: member.client_host.to_string(),
        partitions: if is_consumer {
            classic_assignment(member.member_assignment.clone())
        } else {
            Vec::new()
        },
    });
    let state = group.group_state.to_string();
    let assignor = group.protocol_data.to_string();
    Ok((state != "Dead").then(|| Group {
        kind: "classic",
        state,
        assignor,
        members: members.collect(),
    }))
}

fn of_topic(topic: &str, partitions: &[i32]) -> impl Iterator<Item = TopicPartition> {
    partitions.iter().map(move |partition| TopicPartition::new(topic, *partition))
}

/// Decodes an assignment of the consumer protocol. Later versions only append fields.
fn classic_assignment(bytes: Bytes) -> Vec<TopicPartition> {
    let assigned = verdict_client::assignments::classic(bytes);
    assigned.iter().flat_map(|(topic, indexes)| of_topic(topic.as_str(), indexes)).collect()
}

async fn reset(cluster: &mut Cluster, options: &ResetOptions) -> Result<Report, CliError> {
    let group = &options.group;
    let found = find(cluster, group).await?;
    if !options.dry_run && found.as_ref().is_some_and(|found| !found.members.is_empty()) {
        return Err(failure(format_args!("group {group} has members; stop its consumers first")));
    }
    let is_share = found.is_some_and(|found| found.kind == share::KIND);
    let before = if is_share {
        share::offsets(cluster, group).await?.0
    } else {
        cluster.committed_offsets(group).await?
    };
    let mut topics = options.topic.clone();
    if topics.is_empty() {
        topics = before.keys().map(|partition| partition.topic.to_string()).collect();
        topics.dedup();
    }
    if topics.is_empty() && options.to.is_some() {
        return Err(failure(format_args!(
            "group {group} has no offsets; name the topics with --topic"
        )));
    }
    let mut after = options.offsets.iter().cloned().collect();
    if let Some(position) = options.to {
        let partitions = cluster.select_partitions(&topics, &options.partition).await?;
        after = cluster.resolve(&partitions, position, IsolationLevel::Uncommitted).await?;
    } else {
        check_exact_offsets(cluster, &after).await?;
    }
    if !options.dry_run && is_share {
        share::alter(cluster, group, &after).await?;
    } else if !options.dry_run {
        cluster.commit_offsets(group, &after).await?;
    }
    let mut table = Table::new(&["topic", "partition", "old_offset", "new_offset", "result"]);
    for (key, offset) in &after {
        row!(
            table,
            key.topic.as_str(),
            key.partition,
            before.get(key),
            offset,
            if options.dry_run { "dry run" } else { "reset" }
        );
    }
    Ok(table.into())
}

/// Fails for an unknown partition. An offset beyond the end may be meant for records that are still being copied.
async fn check_exact_offsets(cluster: &mut Cluster, offsets: &Offsets) -> Result<(), CliError> {
    let mut topics: Vec<_> = offsets.keys().map(|it| it.topic.to_string()).collect();
    topics.dedup();
    let existing: BTreeSet<_> = cluster.partitions(Some(&topics)).await?.into_iter().collect();
    if let Some(unknown) = offsets.keys().find(|it| !existing.contains(it)) {
        return Err(failure(format_args!("partition {unknown} does not exist")));
    }
    let readable: Vec<_> = offsets.keys().filter(|it| cluster.has_leader(it)).cloned().collect();
    for (partition, end) in
        cluster.list_offsets(&readable, LATEST, IsolationLevel::Uncommitted).await?
    {
        if let Some(offset) = offsets.get(&partition).filter(|offset| **offset > end) {
            super::warn(format_args!(
                "offset {offset} of {partition} is beyond the end of the log, which is {end}; \
                 a consumer will apply its auto.offset.reset"
            ));
        }
    }
    Ok(())
}

async fn delete(cluster: &mut Cluster, groups: Vec<String>) -> Result<Report, CliError> {
    let mut table = Table::new(&["group", "result"]);
    let mut errors = Vec::new();
    for group in groups {
        let deleted = async {
            let request = DeleteGroupsRequestData::default().with_groups_names(vec![text(&group)]);
            let results =
                call!(cluster, Target::GroupCoordinator(group.clone()), DeleteGroups 2, request)
                    .results;
            results.iter().try_for_each(|result| {
                check(format_args!("group {group}"), result.error_code, None)
            })
        };
        match deleted.await {
            Ok(()) => row!(table, group, "deleted"),
            Err(error) => errors.push(error.message),
        }
    }
    Ok(Report::of_changes(table, errors))
}

async fn delete_offsets(
    cluster: &mut Cluster,
    group: &str,
    topic: &str,
    indexes: &[i32],
) -> Result<Report, CliError> {
    let mut offsets = cluster.committed_offsets(group).await?;
    offsets.retain(|it, _| {
        it.topic.as_str() == topic && (indexes.is_empty() || indexes.contains(&it.partition))
    });
    if offsets.is_empty() {
        if share::find(cluster, group).await?.is_some() {
            let advice = "use `group reset` or `group delete`";
            return Err(failure(format_args!("group {group} is a share group; {advice}")));
        }
        return Err(failure(format_args!("group {group} has no such offsets for topic {topic}")));
    }
    let partitions = offsets
        .keys()
        .map(|it| OffsetDeleteRequestPartition::default().with_partition_index(it.partition));
    let topics = vec![
        OffsetDeleteRequestTopic::default()
            .with_name(text(topic))
            .with_partitions(partitions.collect()),
    ];
    let request = OffsetDeleteRequestData::default().with_group_id(text(group)).with_topics(topics);
    let response =
        call!(cluster, Target::GroupCoordinator(group.to_owned()), OffsetDelete 0, request);
    check(format_args!("group {group}"), response.error_code, None)?;
    let mut table = Table::new(&["topic", "partition", "old_offset", "result"]);
    let mut errors = Vec::new();
    for result in response.topics.iter().flat_map(|topic| &topic.partitions) {
        let partition = TopicPartition::new(topic, result.partition_index);
        match check(format_args!("partition {partition}"), result.error_code, None) {
            Ok(()) => row!(table, topic, partition.partition, offsets.get(&partition), "deleted"),
            Err(error) => errors.push(error.message),
        }
    }
    Ok(Report::of_changes(table, errors))
}
