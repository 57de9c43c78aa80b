//! ConsumerGroupHeartbeat and ConsumerGroupDescribe (KIP-848).

use alloc::boxed::Box;
use alloc::format;
use alloc::string::ToString;
use alloc::sync::Arc;
use alloc::vec::Vec;

use kacrab_protocol::KafkaString;
use kacrab_protocol::generated::consumer_group_describe_response::{
    Assignment as DescribedAssignment, DescribedGroup, Member,
    TopicPartitions as DescribedPartitions,
};
use kacrab_protocol::generated::consumer_group_heartbeat_request::TopicPartitions as OwnedPartitions;
use kacrab_protocol::generated::consumer_group_heartbeat_response::{Assignment, TopicPartitions};
use kacrab_protocol::generated::{
    ConsumerGroupDescribeRequestData, ConsumerGroupDescribeResponseData,
    ConsumerGroupHeartbeatRequestData, ConsumerGroupHeartbeatResponseData,
};

use crate::access::{AclResource, Operation};
use crate::api::authorization::Permissions;
use crate::api::authorized_operations;
use crate::api::context::RequestContext;
use crate::api::delayed_request_state::{DelayedRequest, Handled};
use crate::api::groups::classic_groups::kafka_string;
use crate::api::groups::offsets::optional_str;
use crate::api::state::ApiBroker;
use crate::api::state::ApiState;
use crate::error::ErrorCode;
use crate::group::GroupCoordinator;
use crate::group::{
    ConsumerHeartbeat, ConsumerHeartbeatReply, DescribedConsumer, DescribedConsumerGroup,
    GroupError,
};
use crate::metadata::GROUP_VERSION;
use crate::metadata::MetadataImage;
use crate::time::Now;
use crate::types::{TopicId, TopicName};
use crate::wire::Response;

/// The member types for the classic protocol and the consumer protocol.
const MEMBER_CLASSIC: i8 = 0;
const MEMBER_CONSUMER: i8 = 1;

/// Returns whether the finalized `group.version` enables consumer groups.
fn is_enabled(meta: &MetadataImage) -> bool {
    meta.feature_level(GROUP_VERSION) >= 1
}

pub(crate) fn heartbeat(
    coordinator: &mut GroupCoordinator,
    api: &ApiState,
    meta: &MetadataImage,
    now: Now,
    context: &RequestContext,
    request: &ConsumerGroupHeartbeatRequestData,
) -> Handled {
    if !is_enabled(meta) {
        let data = ConsumerGroupHeartbeatResponseData::default()
            .with_error_code(ErrorCode::UnsupportedVersion.code());
        return Handled::Responded(Response::ConsumerGroupHeartbeat(data));
    }
    let topics = request.subscribed_topic_names.as_ref();
    let owned = request.topic_partitions.as_ref().map(|owned| {
        let topic = |one: &OwnedPartitions| (TopicId::from(one.topic_id), one.partitions.clone());
        owned.iter().map(topic).collect()
    });
    let beat = ConsumerHeartbeat {
        version: context.version,
        group: Arc::from(request.group_id.as_str()),
        member: Arc::from(request.member_id.as_str()),
        epoch: request.member_epoch,
        instance: optional_str(request.instance_id.as_ref()),
        rack: optional_str(request.rack_id.as_ref()),
        rebalance_timeout_ms: request.rebalance_timeout_ms,
        topics: topics
            .map(|topics| topics.iter().map(|name| TopicName::from(name.as_str())).collect()),
        regex: optional_str(request.subscribed_topic_regex.as_ref()),
        assignor: optional_str(request.server_assignor.as_ref()),
        owned,
        client_id: context.client_id.clone(),
        client_host: api.host(context.conn),
    };
    let permissions = Permissions::of(api, meta, context.conn);
    let may_describe = |topic: &TopicName| {
        permissions
            .as_ref()
            .is_none_or(|it| it.may(Operation::Describe, AclResource::topic(topic.as_str())))
    };
    coordinator.consumer_heartbeat(now, context.id, &beat, &may_describe);
    Handled::Waiting(DelayedRequest::ConsumerGroupHeartbeat)
}

/// Builds the response from the group coordinator's result.
pub(in crate::api) fn heartbeat_response(
    result: Result<ConsumerHeartbeatReply, GroupError>,
) -> Response {
    let data = ConsumerGroupHeartbeatResponseData::default();
    Response::ConsumerGroupHeartbeat(match result {
        Ok(beat) => data
            .with_member_id(Some(kafka_string(&beat.member)))
            .with_member_epoch(beat.epoch)
            .with_heartbeat_interval_ms(beat.interval_ms)
            .with_assignment(beat.assignment.map(|partitions| {
                let topics = partitions.into_iter().map(|(topic, partitions)| TopicPartitions {
                    topic_id: topic.to_kafka(),
                    partitions: partitions.into_iter().collect(),
                    ..Default::default()
                });
                Box::new(Assignment { topic_partitions: topics.collect(), ..Default::default() })
            })),
        Err(error) => data
            .with_error_code(ErrorCode::from(&error).code())
            .with_error_message(Some(KafkaString::from(error.to_string()))),
    })
}

pub(crate) fn describe(broker: &ApiBroker, request: &ConsumerGroupDescribeRequestData) -> Response {
    let enabled = is_enabled(&broker.meta);
    let operations = authorized_operations::if_requested(
        request.include_authorized_operations,
        authorized_operations::GROUP_OPERATIONS,
    );
    let groups = request.group_ids.iter().map(|id| {
        let found = match (enabled, id.as_str()) {
            (false, _) => Err(GroupError::UnsupportedVersion),
            (true, "") => Err(GroupError::InvalidGroupId),
            (true, group) => broker.group.describe_consumer(group),
        };
        match found {
            Ok(group) => DescribedGroup {
                authorized_operations: operations,
                ..described_group(id.clone(), &group)
            },
            Err(error) => error_group(broker, id, error),
        }
    });
    let data = ConsumerGroupDescribeResponseData { groups: groups.collect(), ..Default::default() };
    Response::ConsumerGroupDescribe(data)
}

fn error_group(broker: &ApiBroker, id: &KafkaString, error: GroupError) -> DescribedGroup {
    let is_classic = broker.group.state(id.as_str()).is_some();
    let message = (error == GroupError::GroupIdNotFound).then(|| match is_classic {
        true => format!("Group {} is not a consumer group.", id.as_str()),
        false => format!("Group {} not found.", id.as_str()),
    });
    DescribedGroup {
        group_id: id.clone(),
        error_code: ErrorCode::from(&error).code(),
        error_message: message.map(KafkaString::from),
        ..Default::default()
    }
}

fn described_group(group_id: KafkaString, group: &DescribedConsumerGroup) -> DescribedGroup {
    DescribedGroup {
        group_id,
        group_state: kafka_string(group.state.name()),
        group_epoch: group.epoch,
        assignment_epoch: group.target_epoch,
        assignor_name: kafka_string(&group.assignor),
        members: group.members.iter().map(member).collect(),
        ..Default::default()
    }
}

fn member(member: &DescribedConsumer) -> Member {
    Member {
        member_id: kafka_string(&member.id),
        instance_id: member.instance.as_deref().map(kafka_string),
        rack_id: member.rack.as_deref().map(kafka_string),
        member_epoch: member.epoch,
        client_id: kafka_string(&member.client_id),
        client_host: kafka_string(&member.client_host),
        subscribed_topic_names: member.topics.iter().map(TopicName::to_kafka).collect(),
        subscribed_topic_regex: member.regex.as_deref().map(kafka_string),
        assignment: assignment(&member.assignment),
        target_assignment: assignment(&member.target),
        member_type: if member.is_classic { MEMBER_CLASSIC } else { MEMBER_CONSUMER },
        ..Default::default()
    }
}

fn assignment(partitions: &[(TopicId, TopicName, Vec<i32>)]) -> DescribedAssignment {
    let topics = partitions.iter().map(|(topic_id, name, partitions)| DescribedPartitions {
        topic_id: topic_id.to_kafka(),
        topic_name: name.to_kafka(),
        partitions: partitions.clone(),
        ..Default::default()
    });
    DescribedAssignment { topic_partitions: topics.collect(), ..Default::default() }
}
