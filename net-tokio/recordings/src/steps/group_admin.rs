//! Steps that list, describe and delete groups, and delete their offsets.

use kacrab_protocol::generated as k;
use kacrab_protocol::generated::consumer_group_describe_response::{Assignment, Member};
use kacrab_protocol::generated::offset_delete_request::{
    OffsetDeleteRequestPartition, OffsetDeleteRequestTopic,
};
use verdict_core::wire::Request;

use super::consumer_protocol::{show_assignment, show_metadata, show_partitions};
use super::{VersionedRequest, code, each, named_text, optional, result, sorted, take_partitions};
use crate::args::{Args, StepError};
use crate::names::SymbolTable;

/// The type of a consumer group's member that uses the classic protocol.
const CLASSIC_MEMBER: i8 = 0;

/// `list-groups [state=S] [type=T]`: ListGroups.
pub(super) fn list(
    args: &mut Args<'_>,
    _: &mut SymbolTable,
) -> Result<VersionedRequest, StepError> {
    let data = k::ListGroupsRequestData::default()
        .with_states_filter(Vec::from_iter(named_text(args, "state")?))
        .with_types_filter(Vec::from_iter(named_text(args, "type")?));
    Ok(VersionedRequest::new(args.version(5), Request::ListGroups(data)))
}

pub(super) fn show_list(data: &k::ListGroupsResponseData, names: &SymbolTable) -> String {
    let groups = data.groups.iter().filter_map(|group| {
        let name = names.inside(group.group_id.as_str())?;
        Some(format!(
            "{name} {} {} type={}",
            group.group_type, group.group_state, group.protocol_type
        ))
    });
    result(data.error_code, || format!("[{}]", sorted(groups)))
}

/// `describe-group GROUP`: DescribeGroups.
pub(super) fn describe(
    args: &mut Args<'_>,
    names: &mut SymbolTable,
) -> Result<VersionedRequest, StepError> {
    let data = k::DescribeGroupsRequestData::default()
        .with_groups(vec![names.outside(args.word("a group")?)]);
    Ok(VersionedRequest::new(args.version(6), Request::DescribeGroups(data)))
}

pub(super) fn show_described(
    data: &k::DescribeGroupsResponseData,
    names: &mut SymbolTable,
) -> String {
    sorted(data.groups.iter().map(|group| {
        let members = sorted(group.members.iter().map(|member| {
            let id = names.member(member.member_id.as_str());
            let instance = optional("instance", member.group_instance_id.as_ref());
            let metadata = show_metadata(&member.member_metadata);
            let assignment = show_assignment(&member.member_assignment, names);
            format!("{id}{instance} {metadata} {assignment}").trim_end().to_owned()
        }));
        let protocol = format!("type={} protocol={}", group.protocol_type, group.protocol_data);
        result(group.error_code, || format!("{} {protocol} [{members}]", group.group_state))
    }))
}

/// `describe-consumers GROUP`: ConsumerGroupDescribe.
pub(super) fn describe_consumers(
    args: &mut Args<'_>,
    names: &mut SymbolTable,
) -> Result<VersionedRequest, StepError> {
    let data = k::ConsumerGroupDescribeRequestData::default()
        .with_group_ids(vec![names.outside(args.word("a group")?)]);
    Ok(VersionedRequest::new(args.version(1), Request::ConsumerGroupDescribe(data)))
}

pub(super) fn show_consumers(
    data: &k::ConsumerGroupDescribeResponseData,
    names: &mut SymbolTable,
) -> String {
    sorted(data.groups.iter().map(|group| {
        let members = sorted(group.members.iter().map(|member| show_consumer(member, names)));
        let epochs = format!("epoch={}/{}", group.group_epoch, group.assignment_epoch);
        result(group.error_code, || {
            format!("{} {epochs} {} [{members}]", group.group_state, group.assignor_name)
        })
    }))
}

fn show_consumer(member: &Member, names: &mut SymbolTable) -> String {
    let id = member.member_id.as_str();
    let mut shown =
        if member.member_type == CLASSIC_MEMBER { names.member(id) } else { id.to_owned() };
    shown += &optional("instance", member.instance_id.as_ref());
    shown += &optional("rack", member.rack_id.as_ref());
    let topics = member.subscribed_topic_names.iter().chain(&member.subscribed_topic_regex);
    let topics = topics.map(|topic| names.own(topic.as_str()).to_owned());
    let topics = sorted(topics.filter(|topic| !topic.is_empty()));
    let partitions = |assignment: &Assignment| {
        show_partitions(assignment.topic_partitions.iter().map(|topic| {
            (names.own(topic.topic_name.as_str()).to_owned(), topic.partitions.clone())
        }))
    };
    let owned = partitions(&member.assignment);
    let target = partitions(&member.target_assignment);
    shown += &format!(" epoch={} ({topics}) owns={owned}", member.member_epoch);
    if target != owned {
        shown += &format!(" target={target}");
    }
    shown
}

/// `delete-group GROUP`: DeleteGroups.
pub(super) fn delete(
    args: &mut Args<'_>,
    names: &mut SymbolTable,
) -> Result<VersionedRequest, StepError> {
    let data = k::DeleteGroupsRequestData::default()
        .with_groups_names(vec![names.outside(args.word("a group")?)]);
    Ok(VersionedRequest::new(args.version(2), Request::DeleteGroups(data)))
}

/// `delete-offsets GROUP t-0 …`: OffsetDelete.
pub(super) fn delete_offsets(
    args: &mut Args<'_>,
    names: &mut SymbolTable,
) -> Result<VersionedRequest, StepError> {
    let group = names.outside(args.word("a group")?);
    let partition = |index| OffsetDeleteRequestPartition::default().with_partition_index(index);
    let topics = take_partitions(args)?.into_iter().map(|(topic, indexes)| {
        OffsetDeleteRequestTopic::default()
            .with_name(names.outside(&topic))
            .with_partitions(indexes.into_iter().map(partition).collect())
    });
    let data =
        k::OffsetDeleteRequestData::default().with_group_id(group).with_topics(topics.collect());
    Ok(VersionedRequest::new(args.version(0), Request::OffsetDelete(data)))
}

pub(super) fn show_deleted_offsets(
    data: &k::OffsetDeleteResponseData,
    names: &SymbolTable,
) -> String {
    let results = data.topics.iter().flat_map(|topic| {
        let name = names.own(topic.name.as_str());
        topic.partitions.iter().map(move |partition| {
            (format!("{name}-{}", partition.partition_index), code(partition.error_code))
        })
    });
    if data.error_code == 0 { each(results.collect()) } else { code(data.error_code) }
}
