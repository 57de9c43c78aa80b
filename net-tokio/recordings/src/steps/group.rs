//! Group membership steps for the classic and KIP-848 protocols.

use kacrab_protocol::generated::consumer_group_heartbeat_request::TopicPartitions;
use kacrab_protocol::generated::join_group_request::JoinGroupRequestProtocol;
use kacrab_protocol::generated::leave_group_request::MemberIdentity;
use kacrab_protocol::generated::sync_group_request::SyncGroupRequestAssignment;
use kacrab_protocol::generated::{
    ConsumerGroupHeartbeatRequestData, ConsumerGroupHeartbeatResponseData, HeartbeatRequestData,
    JoinGroupRequestData, JoinGroupResponseData, LeaveGroupRequestData, LeaveGroupResponseData,
    SyncGroupRequestData, SyncGroupResponseData,
};
use verdict_core::wire::Request;

use super::consumer_protocol::{
    assignment, parse_partitions, show_assignment, show_metadata, show_partitions, subscription,
};
use super::{VersionedRequest, code, each, named_text, optional, result, sorted};
use crate::args::{Args, StepError};
use crate::names::{SymbolTable, wire};

const PROTOCOL_TYPE: &str = "consumer";
const PROTOCOL: &str = "range";

fn member(
    args: &mut Args<'_>,
    names: &SymbolTable,
) -> Result<kacrab_protocol::KafkaString, StepError> {
    names.member_id(&args.named::<String>("member")?.unwrap_or_default())
}

/// Splits `a:1,b:2,c` into names and values.
fn pairs(list: &str) -> impl Iterator<Item = (&str, Option<&str>)> {
    list.split_terminator(',').map(|pair| match pair.split_once(':') {
        Some((name, value)) => (name, Some(value)),
        None => (pair, None),
    })
}

/// `join GROUP [member=M1] [instance=I] [session=MS] [rebalance=MS] [type=T] [protocols=NAME:METADATA,…]`:
/// JoinGroup. The default metadata is a consumer's [`subscription`].
pub(super) fn join(
    args: &mut Args<'_>,
    names: &mut SymbolTable,
) -> Result<VersionedRequest, StepError> {
    let subscription = subscription(args, names)?;
    let protocols = args.named("protocols")?.unwrap_or_else(|| PROTOCOL.to_owned());
    let protocols = pairs(&protocols).map(|(name, metadata)| {
        let metadata = metadata.map_or_else(|| subscription.clone(), |text| text.to_owned().into());
        JoinGroupRequestProtocol::default().with_name(wire(name)).with_metadata(metadata)
    });
    let data = JoinGroupRequestData::default()
        .with_group_id(names.outside(args.word("a group")?))
        .with_session_timeout_ms(args.named("session")?.unwrap_or(30_000))
        .with_rebalance_timeout_ms(args.named("rebalance")?.unwrap_or(30_000))
        .with_member_id(member(args, names)?)
        .with_group_instance_id(named_text(args, "instance")?)
        .with_protocol_type(named_text(args, "type")?.unwrap_or_else(|| wire(PROTOCOL_TYPE)))
        .with_protocols(protocols.collect());
    Ok(VersionedRequest::new(args.version(9), Request::JoinGroup(data)))
}

pub(super) fn show_join(data: &JoinGroupResponseData, names: &mut SymbolTable) -> String {
    let error = code(data.error_code);
    let member = names.member(data.member_id.as_str());
    let mut shown = match data.error_code {
        0 => {
            let leader = names.member(data.leader.as_str());
            format!("{error} {member} gen={} leader={leader}", data.generation_id)
        }
        79 => format!("{error} {member}"),
        _ => error,
    };
    if names.is_full {
        if data.error_code != 0 {
            shown += &format!(" gen={}", data.generation_id);
        }
        shown += &optional("type", data.protocol_type.as_ref());
        shown += &optional("protocol", data.protocol_name.as_ref());
        let members = sorted(data.members.iter().map(|member| {
            let id = names.member(member.member_id.as_str());
            let instance = optional("instance", member.group_instance_id.as_ref());
            format!("{id}{instance} {}", show_metadata(&member.metadata))
        }));
        shown += &format!(" [{members}]{}", if data.skip_assignment { " skip" } else { "" });
    }
    shown
}

/// `sync GROUP member=M1 gen=N [instance=I] [type=T] [protocol=P] [assign=M1:t-0+t-1,…] [data=TEXT]`:
/// SyncGroup. `data` is the user data of each assignment.
pub(super) fn sync(
    args: &mut Args<'_>,
    names: &mut SymbolTable,
) -> Result<VersionedRequest, StepError> {
    let user_data = args.named::<String>("data")?;
    let mut assignments = Vec::new();
    for (member, partitions) in pairs(&args.named::<String>("assign")?.unwrap_or_default()) {
        let assignment = assignment(partitions.unwrap_or_default(), user_data.as_deref(), names)?;
        assignments.push(
            SyncGroupRequestAssignment::default()
                .with_member_id(names.member_id(member)?)
                .with_assignment(assignment),
        );
    }
    let data = SyncGroupRequestData::default()
        .with_assignments(assignments)
        .with_group_id(names.outside(args.word("a group")?))
        .with_generation_id(args.named("gen")?.unwrap_or(-1))
        .with_member_id(member(args, names)?)
        .with_group_instance_id(named_text(args, "instance")?)
        .with_protocol_type(Some(named_text(args, "type")?.unwrap_or_else(|| wire(PROTOCOL_TYPE))))
        .with_protocol_name(Some(named_text(args, "protocol")?.unwrap_or_else(|| wire(PROTOCOL))));
    Ok(VersionedRequest::new(args.version(5), Request::SyncGroup(data)))
}

pub(super) fn show_sync(data: &SyncGroupResponseData, names: &SymbolTable) -> String {
    if !names.is_full {
        return code(data.error_code);
    }
    result(data.error_code, || {
        show_assignment(&data.assignment, names)
            + &optional("type", data.protocol_type.as_ref())
            + &optional("protocol", data.protocol_name.as_ref())
    })
}

/// `beat GROUP member=M1 gen=N [instance=I]`: Heartbeat.
pub(super) fn heartbeat(
    args: &mut Args<'_>,
    names: &mut SymbolTable,
) -> Result<VersionedRequest, StepError> {
    let data = HeartbeatRequestData::default()
        .with_group_id(names.outside(args.word("a group")?))
        .with_generation_id(args.named("gen")?.unwrap_or(-1))
        .with_member_id(member(args, names)?)
        .with_group_instance_id(named_text(args, "instance")?);
    Ok(VersionedRequest::new(args.version(4), Request::Heartbeat(data)))
}

/// `leave GROUP member=M1 [instance=I]`: LeaveGroup.
pub(super) fn leave(
    args: &mut Args<'_>,
    names: &mut SymbolTable,
) -> Result<VersionedRequest, StepError> {
    let version = args.version(5);
    let group = names.outside(args.word("a group")?);
    let member = member(args, names)?;
    let data = LeaveGroupRequestData::default().with_group_id(group);
    let data = if version < 3 {
        data.with_member_id(member)
    } else {
        let identity = MemberIdentity::default()
            .with_member_id(member)
            .with_group_instance_id(named_text(args, "instance")?);
        data.with_members(vec![identity])
    };
    Ok(VersionedRequest::new(version, Request::LeaveGroup(data)))
}

pub(super) fn show_leave(
    version: i16,
    data: &LeaveGroupResponseData,
    names: &mut SymbolTable,
) -> String {
    if version < 3 || data.error_code != 0 {
        return code(data.error_code);
    }
    let results = data
        .members
        .iter()
        .map(|left| (names.member(left.member_id.as_str()), code(left.error_code)));
    each(results.collect())
}

/// `member GROUP member=ID epoch=N [subscribe=TOPIC,…] [owns=t-0+t-1] [regex= assignor= instance= rack=
/// rebalance=]`: ConsumerGroupHeartbeat. Epoch 0 joins and -1 leaves. The recording chooses the member id.
pub(super) fn consumer_group_heartbeat(
    args: &mut Args<'_>,
    names: &mut SymbolTable,
) -> Result<VersionedRequest, StepError> {
    let epoch = args.named("epoch")?.unwrap_or(0);
    let topics = args.named::<String>("subscribe")?;
    let topics = topics.map(|list| list.split(',').map(|topic| names.outside(topic)).collect());
    let regex = args.named::<String>("regex")?.map(|regex| names.outside(&regex));
    let mut owned = (epoch == 0).then(Vec::new);
    if let Some(list) = args.named::<String>("owns")? {
        let topics = parse_partitions(&list)?.into_iter().map(|(topic, partitions)| {
            TopicPartitions::default()
                .with_topic_id(names.topic_id(&topic).to_kafka())
                .with_partitions(partitions)
        });
        owned = Some(topics.collect());
    }
    let rebalance_ms = args.named("rebalance")?.unwrap_or(if epoch == 0 { 30_000 } else { -1 });
    let data = ConsumerGroupHeartbeatRequestData::default()
        .with_group_id(names.outside(args.word("a group")?))
        .with_member_id(member(args, names)?)
        .with_member_epoch(epoch)
        .with_instance_id(named_text(args, "instance")?)
        .with_rack_id(named_text(args, "rack")?)
        .with_server_assignor(named_text(args, "assignor")?)
        .with_rebalance_timeout_ms(rebalance_ms)
        .with_topic_partitions(owned)
        .with_subscribed_topic_regex(regex)
        .with_subscribed_topic_names(topics);
    Ok(VersionedRequest::new(args.version(1), Request::ConsumerGroupHeartbeat(data)))
}

pub(super) fn show_member(
    data: &ConsumerGroupHeartbeatResponseData,
    names: &SymbolTable,
) -> String {
    let mut shown = format!("epoch={}", data.member_epoch);
    if names.is_full
        && let Some(assignment) = &data.assignment
    {
        let topics = assignment
            .topic_partitions
            .iter()
            .map(|topic| (names.topic("", topic.topic_id.into()), topic.partitions.clone()));
        shown += &format!(" [{}]", show_partitions(topics));
    }
    result(data.error_code, || shown)
}
